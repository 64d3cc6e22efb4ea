#!/usr/bin/env python3
"""netdb as a cache, on the three nodes of bench-deployed.py, which says what it needs.

misses  reads that fill on a miss, beside a Redis with allkeys-lru and room for as many keys; the nodes
        take turns, and keys are chosen by Zipf's law over a fixed order, or with the newest as the hottest;
        for the latter, netdb gets as many bytes as the keys of Redis take
rate    writes of new keys into a full cache, and into an empty one
beside  ten times the limit is written while BullMQ works in another database; a node is down for half of it
"""

import argparse
import importlib
import os
import random
import time
from contextlib import ExitStack, suppress
from itertools import accumulate, cycle
from statistics import median

from harness.install import Npm
from harness.ports import free_port
from harness.processes import Process, new_folder, run_main, wait_until
from harness.resp import Client, Refused, ask, info
from harness.servers import redis_command, start_server

deployed = importlib.import_module("bench-deployed")

READS, KEYS, ROOM = 400_000, 100_000, 5_000
IN_FLIGHT = 20
# Where the newest keys are the hottest, so many reads pass until the next one takes the first rank.
READS_PER_NEW_KEY = 10
# Redis's clock of uses counts seconds, so in a quick run it would evict nearly at random.
READS_PER_SECOND = 4_000
LIMIT_MB, JOBS = 64, 5_000
QUEUE = """
const { Queue, Worker } = require('bullmq')
const connection = { host: '127.0.0.1', port: Number(process.argv[1]), db: 1 }, count = Number(process.argv[2])
const queue = new Queue('jobs', { connection }), done = new Set()
new Worker('jobs', async () => {}, { connection, concurrency: 10 }).on('completed', (job) => {
    if (done.has(job.data)) process.exit(1)
    if (done.add(job.data).size == count) process.exit()
})
;(async () => { for (let n = 1; n <= count; n++) await queue.add('job', n) })()
"""


def memory(port, field):
    with Client(port) as client:
        return int(info(client, "memory")[field])


def configure(port, *words):
    assert (reply := ask(port, ["CONFIG", "SET", *words])) == "OK", reply


def is_up(port):
    with suppress(ConnectionError, Refused):
        return ask(port, "PING") == "PONG"
    return False


class Cache:
    """Asks its ports in turn."""

    def __init__(self, ports, stack):
        self.port, self.missed, self.sizes = ports[0], [], []
        self.servers = cycle([stack.enter_context(Client(port)) for port in ports])

    def read(self, keys):
        values = (server := next(self.servers)).all(["GET", key] for key in keys)
        missed = {key for key, value in zip(keys, values) if value is None}
        # Every other fill goes through another node than its read.
        server = next(self.servers) if len(self.missed) % 2 else server
        replies = server.all(["SET", key, deployed.VALUE] for key in missed)
        assert replies == [b"OK"] * len(missed), replies
        self.missed.append(len(missed))

    def size(self):
        """Asked on an open connection: for the buffers of a new one, a full Redis evicts hundreds of keys."""
        return next(self.servers)("DBSIZE")

    def used(self, field):
        return int(info(next(self.servers), "memory")[field])

    def limit(self, field, keys):
        """Makes the memory of so many keys its limit. Returns the bytes of these keys."""
        configure(self.port, "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
        ask(self.port, "FLUSHALL")
        empty = self.used(field)
        for at in range(0, keys, IN_FLIGHT):
            self.read([f"f{n:07}" for n in range(at, at + IN_FLIGHT)])
        configure(self.port, "maxmemory", full := self.used(field))
        ask(self.port, "FLUSHALL")
        self.missed.clear()
        return full - empty


def misses(netdb):
    redis, connections = free_port(), netdb.stack.enter_context(ExitStack())
    command = [*redis_command(redis, netdb.folder), "--latency-tracking", "no"]
    start_server(netdb.stack, command, redis, netdb.folder / "redis.log")
    weights = list(accumulate(1 / rank for rank in range(1, KEYS + 1)))
    print("| hottest | one-time keys | nodes asked | netdb: misses | keys | Redis: misses | keys |\n|---" + "|--:" * 6 + "|")
    for prefix, (hottest, once, nodes) in zip("abcd", [("fixed", 0, 1), ("fixed", 0, 3), ("fixed", 0.25, 3), ("newest", 0, 3)]):
        both, chance = [Cache(netdb.ports[:nodes], connections), Cache([redis], connections)], random.Random(1)
        both[0].limit("maxmemory_used", ROOM)
        in_redis = both[1].limit("used_memory", ROOM)
        if hottest == "newest":
            # Here the misses differ least, so this row shows that the same limit is enough.
            configure(netdb.ports[0], "maxmemory", in_redis)
        began = time.monotonic()
        for at in range(0, READS, IN_FLIGHT):
            ranks = enumerate(chance.choices(range(KEYS), cum_weights=weights, k=IN_FLIGHT), KEYS + at)
            first = KEYS + at // READS_PER_NEW_KEY if hottest == "newest" else KEYS - 1
            keys = [f"{prefix}{new if chance.random() < once else first - rank:07}" for new, rank in ranks]
            for cache in both:
                cache.read(keys)
                cache.sizes += [cache.size()] if at % (READS // 20) == 0 else []
            time.sleep(max(0, began + at / READS_PER_SECOND - time.monotonic()))
        # The first quarter warms the caches.
        shares = [sum(one.missed[len(one.missed) // 4 :]) / (0.75 * READS) for one in both]
        cells = [f"{share:.1%} | {median(one.sizes):,.0f}" for share, one in zip(shares, both)]
        print(f"| {hottest} | {once:.0%} | {nodes} | {' | '.join(cells)} |", flush=True)
        assert shares[0] < shares[1]
        # Redis shrinks the buffers of idle connections, which would give the next row room for more keys.
        connections.close()


def rate(netdb):
    write = lambda shape: netdb.bench("set", shape, 30 * deployed.UNIT, keys=10**9).rate
    print("| clients x in flight | empty, per second | full | full ÷ empty |\n" + "|--:" * 4 + "|")
    for shape in [(50, 1), (50, 16)]:
        rounds, port = [], netdb.ports[0]
        for _ in range(5):
            configure(port, "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
            ask(port, "FLUSHALL")
            netdb.catch_up()
            empty = write(shape)
            configure(port, "maxmemory", memory(port, "maxmemory_used"))
            rounds.append((empty, full := write(shape), full / empty))
        print("| {}x{} | {:,.0f} | {:,.0f} | {:.2f} |".format(*shape, *map(median, zip(*rounds))), flush=True)


def beside(netdb):
    port, environment = netdb.ports[0], Npm("bullmq", "ioredis").install(netdb.folder / "npm").environment
    configure(port, "database-limits", f"0:{LIMIT_MB}MiB:allkeys-lru")
    command = ["node", "-e", QUEUE, port, JOBS]
    queue = netdb.stack.enter_context(Process(command, env=os.environ | environment))
    primary = netdb.nodes[-1]
    print("| written, MB | nodes | data, MB | memory, MB |\n" + "|--:" * 4 + "|")
    for tenth in range(1, 11):
        if tenth == 3:
            primary.stop(kill=True)
        elif tenth == 8:
            primary.launch(deployed.PROGRAM)
        # It ends at the first error.
        status, said = deployed.run(*f"redis-benchmark -p {port} -t set -d 1024 -n {LIMIT_MB << 10} -r {10**9} -c 8 -P 16".split())
        assert status == 0, said
        up = list(filter(is_up, netdb.ports))
        data, resident = (max(memory(one, field) for one in up) >> 20 for field in ("maxmemory_used", "used_memory_rss"))
        print(f"| {tenth * LIMIT_MB} | {len(up)} | {data} | {resident} |", flush=True)
    assert queue.wait(deployed.WAIT_SECONDS) == 0, "a job has failed, or ran twice"
    primary.await_ready()
    contents = lambda: {frozenset(ask(one, "KEYS *")) for one in netdb.ports}
    wait_until(lambda: len(contents()) == 1, "the replicas differ", deployed.WAIT_SECONDS)
    size = ask(port, "DBSIZE")
    assert 0 < size < LIMIT_MB << 10
    for one in netdb.ports:
        assert ask(one, "SELECT 1", "ZCARD bull:jobs:completed") == JOBS
    print(f"No write was refused. All replicas have the same {size:,} keys. {JOBS:,} jobs ran once each.")


def main():
    parts = {part.__name__: part for part in (misses, rate, beside)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=parts)
    parser.add_argument("--memory", action="store_true", help="nodes without a disk")
    options = parser.parse_args()
    with ExitStack() as stack:
        folder = new_folder(stack, "cache")
        parts[options.part](deployed.Netdb("netdb", deployed.PROGRAM, folder, stack, in_memory=options.memory))


if __name__ == "__main__":
    run_main(main)
