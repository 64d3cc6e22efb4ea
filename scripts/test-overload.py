#!/usr/bin/env python3
"""A cluster that gets more work than it can do must only get slower.

Each loader writes many keys or elements at once, counts them and deletes them, each time through any node.
Every reply must be that of Redis. Needs NETDB_BIN.
"""

import argparse
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count
from threading import Event

from harness.faults import Connections, FaultyCluster, Restarting, add_options
from harness.processes import new_folder, run_main


def collection(add, size, element):
    """One command fills a key."""

    def steps(key, n):
        yield [[add, key, *(word for at in range(n) for word in element(at))]], [n]
        yield [[size, key]], [n]
        yield [["DEL", key]], [1]
        yield [[size, key]], [0]

    return steps


def strings(key, n):
    keys = [f"{key}:{at}" for at in range(n)]
    yield [["SET", one, "v"] for one in keys], ["OK"] * n
    yield [["GET", one] for one in keys], ["v"] * n
    yield [["DEL", one] for one in keys], [1] * n


def members(key, n):
    yield [["SADD", key, at] for at in range(n)], [1] * n
    yield [["SREM", key, at] for at in range(n)], [1] * n


def jobs(key, n):
    yield [["RPUSH", key, at] for at in range(n)], list(range(1, n + 1))
    yield [["LPOP", key]] * n, [str(at) for at in range(n)]


# Each load yields pipelines with their expected replies, for a new key and a size.
LOADS = {
    "set": collection("SADD", "SCARD", lambda at: [at]),
    "hash": collection("HSET", "HLEN", lambda at: [at, "v"]),
    "sorted-set": collection("ZADD", "ZCARD", lambda at: [at, at]),
    "list": collection("RPUSH", "LLEN", lambda at: [at]),
    "strings": strings,
    "members": members,
    "jobs": jobs,
}


def run_steps(faulty, connections, steps):
    for commands, expected in steps:
        node, began = random.choice(faulty.nodes), faulty.now()
        replies = connections.pipeline(node, commands)
        for command, reply, right in zip(commands, replies, expected):
            if reply != right:
                what = f"node {node}: {command[0]} {command[1]}: {reply}, not {right}"
                print(f"FAILED from {began:.1f} to {faulty.now():.1f} s, {what}\n", end="", flush=True)
                return "failed"
    return "right"


def repeat(faulty, stop, number, load, size):
    ends = Counter()
    with Connections(faulty) as connections:
        for turn in count():
            with suppress(Restarting):
                ends[run_steps(faulty, connections, LOADS[load](f"{load}:{number}:{turn}", size))] += 1
            if stop.is_set():
                break
    return ends


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--loaders", type=int, default=4, help="for each load (4)")
    parser.add_argument("--size", type=int, default=5000, help="keys or elements at once (5000)")
    parser.add_argument("--load", nargs="+", choices=LOADS, default=list(LOADS), help="only these")
    add_options(parser)
    options = parser.parse_args()
    with ExitStack() as cleanup:
        faulty, stop = FaultyCluster(cleanup, new_folder(cleanup, "overload"), options), Event()
        loads = options.load * options.loaders
        pool = cleanup.enter_context(ThreadPoolExecutor(len(loads)))
        cleanup.callback(stop.set)
        loaders = [pool.submit(repeat, faulty, stop, *load, options.size) for load in enumerate(loads)]
        faulty.run()
        stop.set()
        ends = sum((loader.result() for loader in loaders), Counter())
        print(f"{ends['failed']} of {ends['failed'] + ends['right']} loads failed, in {faulty.now():.0f} s")
        return int(bool(ends["failed"] or not ends["right"]))


run_main(main)
