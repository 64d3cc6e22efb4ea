#!/usr/bin/env python3
"""What usual shapes of data count towards maxmemory, beside the memory that they take in a Redis.

For each shape it starts a Redis and one node, and writes the same keys to both. It fails if netdb
counts over 1.3 times as much as Redis, or under 1/1.3. Needs redis-server 7.2 in PATH, and NETDB_BIN.
"""

import argparse
from contextlib import ExitStack
from itertools import islice

from harness.nodes import Node
from harness.ports import free_port
from harness.processes import new_folder, run_main, wait_until
from harness.resp import Client, ask, info
from harness.servers import redis_command, start_server

RATIO_MAX = 1.3
IN_FLIGHT = 100
ID, MS = 10**6, 1_700_000_000_000


def words(count, word):
    return " ".join(map(word, range(count)))


# The number of commands, and the n-th one.
SHAPES = {
    "strings of 100 bytes": (50_000, lambda n: f"SET page:{ID + n} {'x' * 100}"),
    "sessions of 900 bytes, with an expiry": (10_000, lambda n: f"SET session:{n:032} {'x' * 900} EX 9000"),
    "counters": (50_000, lambda n: f"INCRBY views:{ID + n} {ID + n}"),
    "hashes of 20 short fields": (5_000, lambda n: f"HSET user:{ID + n} " + words(20, lambda at: f"field{at} value{at}")),
    "sessions: 5 short fields and 100 bytes": (10_000, lambda n: f"HSET session:{n:032} token {'x' * 100} " + words(5, lambda at: f"field{at} value{at}")),
    "jobs: 10 short fields and 300 bytes": (5_000, lambda n: f"HSET bull:jobs:{ID + n} data {'x' * 300} " + words(10, lambda at: f"field{at} {MS + at}")),
    "hashes of 20 fields of 100 bytes": (2_000, lambda n: f"HSET texts:{ID + n} " + words(20, lambda at: f"field{at} {'x' * 100}")),
    "one hash of 100,000 fields": (1_000, lambda n: "HSET names " + words(100, lambda at: f"user:{n}:{at} name-{n}-{at}")),
    "sets of 100 numbers": (2_000, lambda n: f"SADD friends:{ID + n} " + words(100, lambda at: str(ID + n + at))),
    "sets of 50 strings": (2_000, lambda n: f"SADD tags:{ID + n} " + words(50, lambda at: f"tag:{ID + at}")),
    "sets of 200 strings": (500, lambda n: f"SADD tags:{ID + n} " + words(200, lambda at: f"tag:{ID + at}")),
    "one set of 100,000 tokens": (1_000, lambda n: "SADD seen " + words(100, lambda at: f"t{n:015}{at:016}")),
    "sorted sets of 50": (2_000, lambda n: f"ZADD feed:{ID + n} " + words(50, lambda at: f"{MS + at} post:{ID + at}")),
    "one sorted set of 100,000": (1_000, lambda n: "ZADD board " + words(100, lambda at: f"{n * at} player:{n}:{at}")),
    "one sorted set of 20,000 jobs of 200 bytes": (2_000, lambda n: "ZADD schedule " + words(10, lambda at: f"{MS + n} {n:0199}{at}")),
    "one list of 200,000 ids": (2_000, lambda n: "RPUSH ids " + words(100, lambda at: str(ID + 100 * n + at))),
    "one stream of 50,000 entries": (50_000, lambda n: f"XADD events * user {ID + n} action click page /items/{n}"),
}


def number(port, section, field):
    with Client(port) as client:
        return int(info(client, section)[field])


def settled_memory(port, field):
    """Redis counts the buffers of a connection until it has noticed the end of that connection."""
    wait_until(lambda: number(port, "clients", "connected_clients") == 1, "a client stays")
    return number(port, "memory", field)


def growth(port, field, count, command):
    """How much a field of INFO grows by the commands."""
    assert ask(port, "SET warm 1") == "OK"
    before, commands = settled_memory(port, field), map(command, range(count))
    with Client(port) as client:
        while some := list(islice(commands, IN_FLIGHT)):
            client.all(some)
    return settled_memory(port, field) - before


def measure(shape, flags):
    """The bytes of a shape in Redis, those that netdb counts, and the memory of netdb's process."""
    with ExitStack() as stack:
        folder, redis = new_folder(stack, "sizes"), free_port()
        command = [*redis_command(redis, folder), "--latency-tracking", "no", "--slowlog-max-len", 0]
        start_server(stack, command, redis, folder / "redis.log")
        node = stack.enter_context(Node(folder, f"sizes-{redis}", "netdb", flags))
        node.start()
        in_redis, counted = growth(redis, "used_memory", *shape), growth(node.client_port, "maxmemory_used", *shape)
        return in_redis, counted, number(node.client_port, "memory", "used_memory_rss")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--memory", action="store_true", help="a node without a disk, in place of one with a budget of 64 MiB")
    flags, far = ["--memory"] if parser.parse_args().memory else ["--memory-budget", "64MiB"], []
    print("| shape | Redis: `used_memory`, MB | netdb: `maxmemory_used`, MB | netdb ÷ Redis | netdb: resident, MB |\n|---" + "|--:" * 4 + "|")
    for name, shape in SHAPES.items():
        redis, counted, resident = measure(shape, flags)
        print(f"| {name} | {redis / 1e6:.2f} | {counted / 1e6:.2f} | {counted / redis:.2f} | {resident / 1e6:.0f} |", flush=True)
        far += [] if 1 / RATIO_MAX <= counted / redis <= RATIO_MAX else [name]
    return f"not within {RATIO_MAX} times of Redis: {'; '.join(far)}" if far else 0


if __name__ == "__main__":
    run_main(main)
