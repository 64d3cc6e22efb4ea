#!/usr/bin/env python3
"""Two commands that reach two nodes at the same moment must end as one of their two orders.

For each type it takes every pair of the commands below, on a key that exists, on one that does not, and on
one that has just expired.
It runs both orders through one connection, and then sends the pair to two nodes at once, many times.
The two replies and the data on all nodes must be those of one order.
Changes of expiry also meet each command on a key that expires already. Commands of different types meet on
a missing key, and three plain writes of one collection reach three nodes at once.

Next, each command runs in a slow script, and each plain write reaches some node while that script runs.
Each command also meets the deletion of a key that is large enough for a range.

Then clients on all nodes add and remove the same elements for a while, and their counts must add up.
Last, one node writes all elements of a key, or deletes several keys, again and again, and no node may show a part of a write.
Needs NETDB_BIN.
"""

import argparse
import random
import re
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import (
    combinations,
    combinations_with_replacement,
    count,
    permutations,
    product,
)

from harness.cluster import Cluster
from harness.processes import new_folder, run_main, wait_until
from harness.resp import Client, comparable, encoded

# K is the key, L is a second key with the same tag, and V is a value that differs between the two commands.
OF_ANY_TYPE = [
    "DEL K", "DEL K L K", "SET K V", "EXPIRE K 2000", "EXPIRE K 4000 NX", "EXPIRE K 0", "PERSIST K", "RENAME K L", "COPY K L REPLACE",
    "MOVE K 1"]

# What the key has at first, and the commands.
TYPES = {
    "string": ("SET K old EX 9000", [
        "SET K V EX 7000", "SET K V NX", "SET K V XX", "SET K V KEEPTTL", "SET K V GET", "GETDEL K",
        "GETEX K EX 3000", "APPEND K V", "SETRANGE K 1 V", "SETBIT K 3 1", "MSET K V L V", "MSETNX K V L V"]),
    # A renewal of its expiry divides this string into pages.
    "long string": (f"SET K {'x' * 17_000} EX 9000", [
        "SET K V EX 7000", "SET K V NX", "SET K V KEEPTTL", "GETDEL K", "GETEX K EX 3000", "GETEX K PERSIST", "APPEND K V"]),
    "number": ("INCRBY K 5", ["INCR K", "INCRBYFLOAT K 0.5", "SET K 100", "GETSET K 200", "GETDEL K", "APPEND K 1"]),
    "set": ("SADD K a b", [
        "SADD K a", "SADD K c", "SADD K c d", "SREM K a", "SREM K c", "SREM K a b", "SMOVE K L a",
        "SUNIONSTORE L K", "SINTERSTORE K K L"]),
    "hash": ("HSET K a 1 b 2", [
        "HSET K a 10", "HSET K c V", "HSET K a V b V", "HSET K b V a V", "EVAL TOUCH 1 K V", "HSETNX K c V", "HDEL K a", "HDEL K a b", "HDEL K c",
        "HINCRBY K a 5", "HINCRBY K c 5", "HEXPIRE K 3000 FIELDS 1 a", "HGETDEL K FIELDS 1 a"]),
    "sorted set": ("ZADD K 1 a 2 b", [
        "ZADD K 5 a", "ZADD K 0 c", "ZADD K 7 a 8 c", "ZADD K NX 3 c", "ZADD K CH 4 a", "ZADD K XX CH 4 a", "ZADD K GT CH 6 a",
        "ZINCRBY K 10 a", "ZREM K a", "ZREM K c", "ZPOPMIN K", "ZREMRANGEBYSCORE K 0 1", "ZREMRANGEBYRANK K 0 -1"]),
    "list": ("RPUSH K a b", [
        "RPUSH K V", "LPUSH K V", "RPUSHX K V", "LPOP K", "RPOP K 2", "LSET K 0 V", "LREM K 0 a", "LTRIM K 0 0",
        "LINSERT K AFTER a V", "LMOVE K L LEFT RIGHT", "SORT K ALPHA DESC STORE K"]),
    "stream": ("XADD K 1 f a", ["XADD K 2 f V", "XADD K NOMKSTREAM 3 f V", "XDEL K 1", "XTRIM K MAXLEN 0"]),
    "sketch": ("PFADD K a b", ["PFADD K V", "PFADD K c", "PFMERGE K L", "PFMERGE L K"]),
}

# The form of the further elements of a large key, and their number.
FILLERS, LARGE = {"set": " m#", "hash": " m# 1", "sorted set": " 99 m#", "list": " m#"}, 600

TOUCH = "return redis.call('EXISTS', KEYS[1]) == 1 and redis.call('HSET', KEYS[1], 'seen', ARGV[1])"

# Runs a command, and then waits for 30 ms. Such a script gets a thread of its own, so writes pass it.
SLOW = """local reply = redis.pcall(unpack(ARGV))
local function ms() local time = redis.call('TIME') return time[1] * 1e3 + time[2] / 1e3 end
local began = ms() while ms() < began + 30 do end return reply"""

PLAIN_WRITE = re.compile(r"(DEL|SADD|SREM|HSET|HDEL|ZREM|.PUSH|PERSIST) .*|(EXPIRE|ZADD) K \d.*|SET K V")

READS = {
    "none": "EXISTS K", "string": "GET K", "set": "SORT K ALPHA", "hash": "HGETALL K",
    "zset": "ZRANGE K 0 -1 WITHSCORES", "list": "LRANGE K 0 -1", "stream": "XRANGE K - +",
}

PUSHES = {"LPUSH", "RPUSH", "RPUSHX"}

# Commands that add and remove an element and count that in their replies, and the command for the total.
COUNTED = [
    ("SADD K V", "SREM K V", "SCARD K"), ("HSET K V 1", "HDEL K V", "HLEN K"), ("ZADD K 1 V", "ZREM K V", "ZCARD K"),
    ("HSETNX K V 1", "HDEL K V", "HLEN K"), ("SETNX K V", "DEL K", "EXISTS K"), ("SADD K a", "DEL K", "EXISTS K"),
]

# The rows of an expired key stay for a second or more.
EXPIRE_NOW = "; PEXPIRE K 1"

# The value V of each command that is sent at once.
VALUES = "xyz"

TAGS = count()


def words(command, tag, value=""):
    names = {"K": f"{{{tag}}}k", "L": f"{{{tag}}}l", "V": value, "TOUCH": TOUCH, "SLOW": SLOW}
    return [names.get(word, word) for word in command.split()]


def data(client, tags):
    """For each tag, the value of both keys and their expiry in thousands of seconds."""
    keys = [(tag, name) for tag in tags for name in "KL"]
    kinds = client.all(words(f"TYPE {name}", tag) for tag, name in keys)
    expiries = client.all(words(f"TTL {name}", tag) for tag, name in keys)
    reads = (words(READS[kind].replace(" K", f" {name}"), tag) for kind, (tag, name) in zip(kinds, keys))
    states = []
    for kind, value, expiry in zip(kinds, client.pipeline(reads), expiries):
        value = sorted(zip(value[::2], value[1::2])) if kind == "hash" else value
        states.append(None if kind == "none" else (comparable(value), round(expiry / 1000)))
    return list(zip(states[::2], states[1::2]))


def prepared(clients, before, number):
    tags = [next(TAGS) for _ in range(number)]
    clients[0].all(words(command, tag) for tag in tags for command in before.split(";"))
    if before.endswith(EXPIRE_NOW):
        # The clocks of the nodes differ by a millisecond or so.
        keys = [words("K", tag)[0] for tag in tags]
        wait_until(lambda: not any(client("EXISTS", *keys) for client in clients), "the keys do not expire", poll=0.001)
    return tags


def orders(clients, before, group):
    """The replies and the data after each order of some commands."""
    turns = list(permutations(range(len(group))))
    tags, client = prepared(clients, before, len(turns)), clients[0]
    replies = []
    for tag, turn in zip(tags, turns):
        answers = {at: client.pipeline([words(group[at], tag, VALUES[at])])[0] for at in turn}
        replies.append(comparable([answers[at] for at in sorted(answers)]))
    ends = data(client, tags)
    if sum(command.split()[0] in PUSHES for command in group) < 2:
        return set(zip(replies, ends))
    # The items of two pushes may stand in either order, whatever lengths the replies have.
    return {(reply, other) for reply, end in zip(replies, ends) for other in ends if items_of(other) == items_of(end)}


def items_of(end):
    return end[0] and sorted(end[0][0])


def overlaps(clients, before, group, rounds):
    """The replies to some commands, with the data that a node shows afterwards, for each route and round."""
    routes = list(permutations(clients, len(group))) * rounds
    tags, replies = prepared(clients, before, len(routes)), []
    for tag, route in zip(tags, routes):
        for client, command, value in random.sample(list(zip(route, group, VALUES)), len(group)):
            client.send(*words(command, tag, value))
        replies.append(comparable([client.read() for client in route]))
    shown = zip(*(data(client, tags) for client in clients))
    return [(reply, states[0] if len(set(states)) == 1 else str(states)) for reply, states in zip(replies, shown)]


def beside_script(clients, others, before, pair):
    """Like `overlaps`, for one route. The second command follows when the script of the first one runs."""
    (tag,) = prepared(clients, before, 1)
    first, second = random.choice(clients), random.choice(others)
    first.send(*words(pair[0], tag, "x"))
    time.sleep(0.01)
    second.send(*words(pair[1], tag, "y"))
    return [(comparable([first.read(), second.read()]), data(clients[0], [tag])[0])]


def pairs_of(commands):
    return combinations_with_replacement(commands, 2)


def slow_pairs_of(commands):
    scripts = [f"EVAL SLOW 2 K L {command}" for command in commands if not command.startswith("EVAL")]
    return product(scripts, filter(PLAIN_WRITE.fullmatch, commands))


def triples_of(commands):
    writes = [command for command in commands if re.match(r"DEL K$|SADD|SREM|HSET |HDEL|.PUSH |ZADD K \d", command)]
    return [*combinations_with_replacement(writes, 3), *(("SET K V", *pair) for pair in pairs_of(writes))]


def fits_beside_read(clients, before, triple, end):
    """Whether two commands fit an order, and the third is a removal that has found nothing.

    Such a removal is a read, and may see one of the two writes before the primary has ordered them.
    """
    replies, state = end
    for at, command in enumerate(triple):
        if re.match("DEL|SREM|HDEL", command) and replies[at] == 0:
            others = orders(clients, before, [*triple[:at], "PING", *triple[at + 1:]])
            if ((*replies[:at], "PONG", *replies[at + 1:]), state) in others:
                return True
    return False


def small(name):
    """A key with only the first of its two elements."""
    existing, commands = TYPES[name]
    return re.sub(" (b 2|2 b|b)$", "", existing), commands


def large(name):
    existing, commands = TYPES[name]
    return existing + "".join(FILLERS[name].replace("#", str(at)) for at in range(LARGE)), commands


def expiring(name):
    existing, commands = TYPES[name]
    return f"{existing}; EXPIRE K 9000", commands + ["EXPIRE K 4000 LT", "EXPIRE K 12000 GT"]


def check_other_types(clients, names, run):
    """Checks `DEL K L` beside a RENAME, where L has another type than K."""
    wrong = 0
    for one, other in permutations(names, 2):
        before = f"{TYPES[one][0]}; {TYPES[other][0].replace(' K ', ' L ')}"
        pair = ("DEL K L", "RENAME K L")
        right = orders(clients, before, pair)
        wrong += sum(end not in right for end in run(before, pair))
    print(f"{wrong} deletions beside a RENAME to another type fit no order")
    return wrong


def check_creations(clients, names, run):
    """Checks pairs of commands that would create one key with different types."""
    wrong = total = 0
    for one, other in combinations(names, 2):
        for pair in product(TYPES[one][1][:3], TYPES[other][1][:3]):
            right, ends = orders(clients, "DEL K", pair), run("DEL K", pair)
            wrong, total = wrong + sum(end not in right for end in ends), total + len(ends)
    print(f"{wrong} of {total} commands of different types fit no order")
    return wrong


def check_pairs(clients, types, what, pairs, run, expiries=("", EXPIRE_NOW)):
    wrong = early = total = 0
    for existing, commands in types:
        for pair, before in product(pairs(OF_ANY_TYPE + commands), ["DEL K", *(existing + expiry for expiry in expiries)]):
            right = orders(clients, before, pair)
            for end, times in Counter(run(before, pair)).items():
                total += times
                if end in right:
                    continue
                if len(pair) > 2 and fits_beside_read(clients, before, pair, end):
                    early += times
                else:
                    wrong += times
                    print(f"{times} times: {before:.20} ... {before[-20:]}; {' | '.join(pair)}: {end!s:.200}", flush=True)
    print(f"{wrong} of {total} {what} fit no order" + (f"; {early} more only without a removal that found nothing" if early else ""))
    return wrong


def balance(commands, tag, depth, client):
    """The additions less the removals that the replies to some pipelines have counted."""
    total = 0
    for _ in range(10):
        choices = [random.randrange(2) for _ in range(depth)]
        replies = client.all(words(commands[choice], tag, random.choice("abc")) for choice in choices)
        total += sum(-reply if choice else reply for choice, reply in zip(choices, replies))
    return total


def check_counts(clients, rounds):
    wrong, cases = 0, list(product(COUNTED, (1, 8), range(10 * rounds)))
    with ThreadPoolExecutor(len(clients)) as pool:
        for commands, depth, _ in cases:
            tag = next(TAGS)
            wrong += sum(pool.map(partial(balance, commands, tag, depth), clients)) != clients[0](*words(commands[2], tag))
    print(f"in {wrong} of {len(cases)} rounds the counts of {len(clients)} clients did not add up")
    return wrong


def check_parts(clients, rounds):
    parts = reads = 0
    for size, writer in product((5, 400), clients):
        names, key = [f"element:{at}" for at in range(size)], f"whole:{next(TAGS)}"
        fields = [word for name in names for word in (name, 1)]
        for write, length in ((["SADD", key, *names], "SCARD"), (["RPUSH", key, *names], "LLEN"), (["HSET", key, *fields], "HLEN")):
            for command in [write, ["DEL", key]] * 25 * rounds:
                writer.send(*command)
                lengths = [reader.all([(length, key)] * 20) for reader in clients if reader is not writer]
                writer.read()
                reads += 20 * len(lengths)
                parts += sum(shown not in (0, size) for some in lengths for shown in some)
    for writer in clients:
        keys = [f"{{{tag}}}{name}" for tag in [next(TAGS)] for name in range(20)]
        for _ in range(100 * rounds):
            writer("MSET", *(word for key in keys for word in (key, 1)))
            writer.send("DEL", *keys)
            counts = [reader.all([("EXISTS", *keys)] * 20) for reader in clients if reader is not writer]
            writer.read()
            reads += 20 * len(counts)
            parts += sum(shown not in (0, len(keys)) for some in counts for shown in some)
    print(f"{parts} of {reads} reads showed a part of a command")
    return parts


def check_pipelines(cluster, clients, rounds):
    """A lock that a pipeline has deleted must be free, although another deletion has yet to reach the primary."""
    refused = tried = 0
    key = "lock"
    primary = cluster.steady_primary(key)
    others = [clients[number - 1] for number in cluster.owners(0, key) if number != primary]
    for holder, other in list(permutations(others, 2)) * 10 * rounds:
        holder("SET", key, "old")
        cluster.strike("pause", primary)
        other.send("DEL", key)
        wait_until(partial(is_absent, holder, key), "the deletion has not come", poll=0.001)
        holder.socket.sendall(encoded(["DEL", key]) + encoded(["SET", key, "new", "NX"]))
        # Both commands get the time to leave their node.
        time.sleep(0.005)
        cluster.mend("pause", primary)
        other.read()
        holder.read()
        refused, tried = refused + (holder.read() is None), tried + 1
    print(f"{refused} of {tried} pipelines of DEL and SET NX found the key")
    return refused


def is_absent(client, key):
    return not client("EXISTS", key)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--type", nargs="+", choices=TYPES, default=list(TYPES), help="only these")
    parser.add_argument("--rounds", type=int, default=2, help="for each pair of commands and of nodes (2)")
    parser.add_argument("--sharded", action="store_true", help="four nodes with three replicas")
    options = parser.parse_args()
    with ExitStack() as cleanup:
        shape = {"size": 4, "flags": ["--replicas", "3"]} if options.sharded else {"size": 3}
        cluster = Cluster(cleanup, new_folder(cleanup, "overlaps"), **shape).found()
        cluster.steady_primary()
        clients, others = (
            [cleanup.enter_context(Client(node.client_port, decode=True)) for node in cluster.nodes.values()] for _ in range(2))
        check = partial(check_pairs, clients, [TYPES[name] for name in options.type])
        wrong = check("overlapping pairs", pairs_of, partial(overlaps, clients, rounds=options.rounds))
        wrong += check_pairs(clients, map(expiring, options.type), "changes of expiry",
                             partial(product, ["EXPIRE K 2000", "PERSIST K"]), partial(overlaps, clients, rounds=options.rounds))
        wrong += check_other_types(clients, options.type, partial(overlaps, clients, rounds=options.rounds))
        wrong += check_creations(clients, options.type, partial(overlaps, clients, rounds=options.rounds))
        collections = [name for name in options.type if name in FILLERS]
        wrong += check_pairs(clients, map(small, collections), "triples", triples_of, partial(overlaps, clients, rounds=1), [""])
        wrong += check("writes beside a slow script", slow_pairs_of, partial(beside_script, clients, others))
        wrong += check_pairs(clients, map(large, collections),
                             "deletions of large keys", partial(product, ["DEL K", "SET K V"]), partial(overlaps, clients, rounds=1))
        wrong += check_counts(clients + others, options.rounds)
        return int(wrong + check_parts(clients, options.rounds) + check_pipelines(cluster, clients, options.rounds) > 0)


run_main(main)
