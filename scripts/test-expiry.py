#!/usr/bin/env python3
"""The usual uses of a time to live, by clients on all nodes, just when their keys expire.

window   a write, and PEXPIRE if the reply says that the key is new: the key must not stay for good
refresh  a write and EXPIRE, beside clients that empty the key: the key must not stay for good
cover    SET beside an addition: the key must not show again when the value is taken away
sweep    keys are written and renewed while their expired data is removed: none must stay for good
rivals   two nodes set different times at once: the key must expire, with one event
tag      many keys with one tag expire together: each must have its event within seconds
absence  keys are renewed while a node is paused, killed or cut off: none must lose data or have an event
lock     clients wait for a lock during a failover: one at a time must get it

Needs NETDB_BIN.
"""

import argparse
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from itertools import count, pairwise

from harness.cluster import Cluster
from harness.processes import new_folder, run_main
from harness.resp import Client, errors

# A PEXPIRE that takes longer than its own time is known to differ from Redis: see concurrent-writes.md.
WINDOW_MS = 30

# Expired data is removed within 1.5 s on a machine that has time.
SWEPT_SECONDS = 4

# K is the key, and V differs between the clients. For each type: a write that answers 1 if the key is new,
# a write of the client's own element, and the removal of that element.
TYPES = {
    "number": ("INCR K", "INCR K", "DEL K"),
    "set": ("SADD K a", "SADD K V", "SREM K V"),
    "hash": ("HSET K a 1", "HSET K V 1", "HDEL K V"),
    "counts": ("HINCRBY K a 1", "HINCRBY K V 1", "HDEL K V"),
    "scores": ("ZADD K 1 a", "ZADD K 1 V", "ZREM K V"),
    "list": ("RPUSH K a", "RPUSH K V", "LPOP K"),
}

# How a key is made, renewed and read. An absence lasts longer than these times, and a failover does not.
RENEW, RENEW_FIELD, ABSENCE_SECONDS = "EXPIRE K 6", "HEXPIRE K 6 FIELDS 1 a", 10
RENEWED = [
    ("SET K v EX 6", RENEW, "GET K"), ("SET K 5 EX 6; INCR K", RENEW, "GET K"), ("SET K 5 EX 6; INCR K", "PERSIST K", "GET K"),
    (f"INCR K; {RENEW}", RENEW, "GET K"), ("SET K v EX 6; SETBIT K 400000 1", RENEW, "BITCOUNT K"),
    (f"SADD K a b; {RENEW}", RENEW, "SCARD K"), (f"HSET K a 1; {RENEW}", "PERSIST K", "HGETALL K"),
    (f"RPUSH K a b; {RENEW}", RENEW, "LLEN K"), (f"ZADD K 1 a; {RENEW}", RENEW, "ZCARD K"),
    (f"XADD K * a b; {RENEW}", RENEW, "XLEN K"), ("HSETEX K EX 6 FIELDS 1 a v", RENEW_FIELD, "HGETALL K"),
    (f"HINCRBY K a 7; {RENEW_FIELD}", RENEW_FIELD, "HGETALL K"),
]

CHANNEL, NUMBERS = "__keyevent@0__:expired", count()


def new_keys(number, tag=""):
    return [f"{tag}key:{next(NUMBERS)}" for _ in range(number)]


def words(command, key, value=""):
    return [{"K": key, "V": value}.get(word, word) for word in command.split()]


def run(client, commands, keys):
    return client.all(words(command, key) for key in keys for command in commands.split(";"))


class Events:
    """The `expired` events from now on."""

    def __init__(self, port):
        self.listener, self.port = Client(port, decode=True), port
        self.listener("SUBSCRIBE", CHANNEL)

    def counts(self, keys):
        with Client(self.port) as client:
            client("PUBLISH", CHANNEL, "end")
        heard = Counter(iter(lambda: self.listener.read()[2], "end"))
        return [heard[key] for key in keys]

    def close(self):
        self.listener.socket.close()


class Trial:
    """A cluster with a client on each node. Each check returns, for each key, whether it behaved as in Redis."""

    def __init__(self, cleanup, options, can_cut=False):
        size, flags = (4, ["--replicas", "3"]) if options.sharded else (3, [])
        flags += ["--notify-keyspace-events", "Ex"]
        self.cluster = Cluster(cleanup, new_folder(cleanup, "expiry"), size, flags, None, 0 if can_cut else None).found()
        self.cluster.steady_primary()
        self.clients = [cleanup.enter_context(Client(port, decode=True)) for port in self.cluster.ports.values()]
        self.pool, self.rounds = cleanup.enter_context(ThreadPoolExecutor(size)), options.rounds

    def race(self, key, work):
        """Calls `work(call, place)` for each client at once. The clients get their places by chance."""

        def call(client, place, command):
            (reply,) = client.pipeline([words(command, key, place)])
            for error in errors(reply):
                if not str(error).startswith("WRONGTYPE"):
                    raise error
            return reply

        places = random.sample(range(len(self.clients)), len(self.clients))
        list(self.pool.map(lambda client, place: work(partial(call, client, place), place), self.clients, places))

    def races(self, work):
        keys = new_keys(self.rounds)
        for key in keys:
            self.race(key, work)
        return keys

    def will_end(self, keys):
        return [left != -1 for left in run(self.clients[0], "TTL K", keys)]

    def window(self, first, *_):
        def hit(call, _):
            until = time.monotonic() + 3 * WINDOW_MS / 1000
            while time.monotonic() < until:
                if call(first) == 1:
                    call(f"PEXPIRE K {WINDOW_MS}")

        return self.will_end(self.races(hit))

    def refresh(self, _, add, remove):
        def use(call, place):
            for command in (add, "EXPIRE K 100", *[random.choice([remove, "DEL K"])] * (place > 0)):
                time.sleep(random.random() / 2000)
                call(command)

        return self.will_end(self.races(use))

    def cover(self, _, add, __):
        keys = self.races(lambda call, place: call(add if place else "SET K 5"))
        for key in keys:
            run(self.clients[0], random.choice(["PEXPIRE K 1", f"RENAME K {{{key}}}other", "GETDEL K"]), [key])
        time.sleep(0.01)
        return [not exists for exists in run(self.clients[0], "EXISTS K", keys)]

    def sweep(self, first, *_):
        keys = new_keys(20 * self.rounds)
        for command in (first, "PEXPIRE K 1", first):
            run(self.clients[0], command, keys)
        for at in range(self.rounds):
            run(random.choice(self.clients), "EXPIRE K 100", keys[at :: self.rounds])
            time.sleep(1 / self.rounds)
        return self.will_end(keys)

    def rivals(self, first, *_):
        keys = new_keys(self.rounds)
        run(self.clients[0], first, keys)
        with closing(Events(self.cluster.ports[1])) as events:
            for key in keys:
                self.race(key, lambda call, place: call("PEXPIRE K 2500" if place else "PEXPIRE K 500"))
            time.sleep(2.5 + SWEPT_SECONDS)
            return [ends and told == 1 for ends, told in zip(self.will_end(keys), events.counts(keys))]

    def tag(self, first, *_):
        keys = new_keys(100 * self.rounds, "{tag}")
        with closing(Events(self.cluster.ports[1])) as events:
            for at in range(100):
                run(self.clients[0], f"{first}; PEXPIRE K 100", keys[at::100])
            time.sleep(SWEPT_SECONDS)
            return [told == 1 for told in events.counts(keys)]

    def absence(self, fault):
        client, absent, kinds = self.clients[0], random.choice([2, 3]), [(new_keys(10), kind) for kind in RENEWED]

        def for_all(step):
            return [reply for keys, kind in kinds for reply in run(client, kind[step], keys)]

        def renew():
            for _ in range(ABSENCE_SECONDS):
                for_all(1)
                time.sleep(1)

        with closing(Events(self.cluster.ports[1])) as events:
            for_all(0)
            before = for_all(2)
            self.cluster.strike(fault, absent)
            renew()
            back = self.pool.submit(self.cluster.mend, fault, absent)
            renew()
            back.result()
            told = events.counts([key for keys, _ in kinds for key in keys])
            return [old == new and not event for old, new, event in zip(before, for_all(2), told)]

    def lock(self, fault):
        primary = self.cluster.steady_primary("lock")
        ports = [port for number, port in self.cluster.ports.items() if number != primary] * 5

        def acquire(client):
            return client("SET", "lock", "mine", "NX", "PX", 500) and time.monotonic()

        with ExitStack() as stack, ThreadPoolExecutor(len(ports)) as pool:
            clients = [stack.enter_context(Client(port, decode=True)) for port in ports]
            self.cluster.strike(fault, primary)
            # A primary that still runs may grant the lock, whose time then passes before the reply.
            time.sleep(0.1)
            granted = sorted(filter(None, pool.map(acquire, clients)))
        # A node may find the new primary only when the first holder's time is over.
        return [bool(granted) and all(later - earlier > 0.25 for earlier, later in pairwise(granted))]


def main():
    of_types, of_faults = ["window", "refresh", "cover", "sweep", "rivals", "tag"], ["absence", "lock"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", nargs="+", choices=of_types + of_faults, default=of_types + of_faults, help="only these")
    parser.add_argument("--type", nargs="+", choices=TYPES, default=list(TYPES), help="only these")
    parser.add_argument("--rounds", type=int, default=200, help="for each check and type (200)")
    parser.add_argument("--sharded", action="store_true", help="four nodes with three replicas")
    options = parser.parse_args()
    has_failed = False
    for check in options.check:
        results = {}
        for case in options.type if check in of_types else ["pause", "kill", "cut"]:
            with ExitStack() as cleanup:
                results[case] = getattr(Trial(cleanup, options, case == "cut"), check)(*TYPES.get(case, [case]))
        wrong = {case: result.count(False) for case, result in results.items() if not all(result)}
        print(f"{check}: {sum(wrong.values())} of {sum(map(len, results.values()))} keys differ from Redis", wrong or "", flush=True)
        has_failed |= bool(wrong)
    return int(has_failed)


run_main(main)
