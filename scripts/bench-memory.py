#!/usr/bin/env python3
"""The memory that one more key or element takes on a node with --memory, beside a Redis.

It measures how the resident memory grows after a fifth of the writes, when the buffers and caches of
a server have their sizes. Needs redis-server in PATH, and NETDB_BIN.
"""

import argparse
import importlib
import secrets
from contextlib import ExitStack

from harness.nodes import Node
from harness.ports import free_port
from harness.processes import new_folder, run_main
from harness.servers import redis_command, start_server

sizes = importlib.import_module("test-sizes")


def word():
    """16 bytes that differ from those of the neighbours, because a node stores equal bytes only once."""
    return secrets.token_hex(8)


# The command that adds the n-th key or element.
SHAPES = {
    "string of 100 bytes": lambda n: f"SET key:{n:012} {'x' * 100}",
    "counter": lambda n: f"INCR key:{n:012}",
    "item of 16 bytes, one list": lambda n: f"LPUSH list {word()}",
    "item of 16 bytes, lists of 4": lambda n: f"LPUSH list:{n // 4:012} {word()}",
    "field of 16 bytes, hashes of 8": lambda n: f"HSET hash:{n // 8:012} field{n % 8} {word()}",
    "member of one sorted set": lambda n: f"ZADD board {n * 7919 % 200_000} member:{n:09}",
    "entry of 16 bytes, one stream": lambda n: f"XADD log * f {word()}",
}


def bytes_of_each(port, command, count):
    first = count // 4
    sizes.growth(port, "used_memory_rss", first, command)
    return sizes.growth(port, "used_memory_rss", count, lambda n: command(first + n)) / count


def measure(command, count):
    with ExitStack() as stack:
        folder, redis = new_folder(stack, "memory"), free_port()
        start_server(stack, redis_command(redis, folder), redis, folder / "redis.log")
        node = stack.enter_context(Node(folder, f"memory-{redis}", "netdb", ["--memory"]))
        node.start()
        return [bytes_of_each(port, command, count) for port in (node.client_port, redis)]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=200_000, help="of the measured writes of each shape (200000)")
    count = parser.parse_args().count
    print("| bytes for each | netdb | Redis |\n|---|--:|--:|")
    for name, command in SHAPES.items():
        netdb, redis = measure(command, count)
        print(f"| {name} | {netdb:.0f} | {redis:.0f} |", flush=True)


run_main(main)
