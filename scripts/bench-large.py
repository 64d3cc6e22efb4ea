#!/usr/bin/env python3
"""Large keys and much data on the three nodes of bench-deployed.py, which says what it needs.

keys       times commands on keys of many elements, beside Redis with two replicas
pipelines  times one client's pipelines of commands that the primary decides, beside the same Redis
steady     writes values for minutes, among keys of ten times the memory budget
"""

import argparse
import importlib
import os
import re
import time
from contextlib import ExitStack

from harness.processes import memory_of, new_folder, run_main
from harness.resp import Client, Refused, encoded

deployed = importlib.import_module("bench-deployed")

IN_FLIGHT = 500
REPEATS = 5_000
BUDGET_MB = 128
VALUE_BYTES = 1_000
SLICE_SECONDS = 10  # redis-benchmark takes a count, so a minute is measured in slices


def timed(servers, commands, in_flight=IN_FLIGHT):
    """The seconds until all commands have their replies."""
    with Client(servers.ports[0], timeout=deployed.WAIT_SECONDS) as client:
        # Encoded beforehand, so that the time is not that of this client.
        requests, began = list(map(encoded, commands)), time.monotonic()
        for at in range(0, len(requests), in_flight):
            some = requests[at : at + in_flight]
            client.socket.sendall(b"".join(some))
            for _ in some:
                if isinstance(reply := client.read(), Refused):
                    raise reply
        return time.monotonic() - began


def bench_keys(everyone, size):
    def many(command):
        words = lambda first: " ".join(f"e{n}" for n in range(first, first + 20))
        return [f"{command} {words(first)}" for first in range(0, size, 20)]

    adds = lambda key: [f"PFADD {key} {n}" for n in range(20_000)]
    cases = [
        ("LPOS of the last item", many("RPUSH l"), [f"LPOS l e{size - 1}"], 1),
        ("LREM of the last item", [], [f"LREM l 1 e{size - 1}"], 1),
        ("20,000 PFADD, one by one", [], adds("one"), 1),
        ("20,000 PFADD, pipelined", [], adds("all"), IN_FLIGHT),
        ("SRANDMEMBER of 100 members", many("SADD s"), ["SRANDMEMBER s 100"], 1),
        ("SPOP of 3,000 members", [], ["SPOP s 3000"], 1),
        ("DEL of a set", [], ["DEL s"], 1),
        ("XTRIM of half a stream", ["XADD x * f v"] * size, [f"XTRIM x MAXLEN {size // 2}"], 1),
        ("DEL of the other half", [], ["DEL x"], 1),
    ]
    compare(everyone, f"{size:,} elements", cases)


def bench_pipelines(everyone):
    patterns = [
        "LPUSH capped N; LTRIM capped 0 99", "ZADD feed N N; ZREMRANGEBYRANK feed 0 -101", "XADD log MAXLEN 100 * f N",
        "INCR calls:N; EXPIRE calls:N 600; TTL calls:N", "SET new:N v; RENAME new:N live:N", "SETBIT seen N 1",
        "PFADD page:N u", "PFADD day:N u; EXPIRE day:N 600", "MSET a:N v b:N v; MGET a:N b:N",
        "GET a:N; EXPIRE a:N 600", "GETEX a:N EX 600",
    ]
    names = lambda pattern: ", ".join(command.split()[0] for command in pattern.split(";"))
    repeated = lambda pattern: [
        " ".join(re.sub(r"\bN$", str(n), word) for word in command.split())
        for n in range(REPEATS) for command in pattern.split(";")]
    compare(everyone, f"{REPEATS:,} times", [(names(one), [], repeated(one), IN_FLIGHT) for one in patterns])


def compare(everyone, title, cases):
    """A case is its name, the commands that prepare it, those that are timed, and how many are in flight."""
    print(f"| {title} | netdb, ms | Redis, ms | ratio |\n|---|--:|--:|--:|")
    for what, before, commands, in_flight in cases:
        seconds = []
        for servers in everyone:
            timed(servers, before)
            servers.catch_up()
            seconds.append(timed(servers, commands, in_flight))
        ours, theirs = (1000 * one for one in seconds)
        print(f"| {what} | {ours:,.0f} | {theirs:,.1f} | {ours / theirs:,.1f} |", flush=True)


def megabytes(nodes):
    """The memory of the largest process, and the journals and all files of the first node."""

    def used(path):
        try:
            return path.stat().st_blocks * 512
        except FileNotFoundError:
            return 0

    memory = max(memory_of(pid, "VmRSS") for pid in nodes.pids)
    files = [sum(map(used, nodes.nodes[0].data.rglob(name))) for name in ("*.jnl", "*")]
    return [size / 1e6 for size in (memory, *files)]


def bench_steady(nodes, minutes):
    # Each of these becomes a number of its own, so the values do not compress to nothing.
    value = ("__rand_int__" * VALUE_BYTES)[:VALUE_BYTES]
    deployed.REQUESTS["steady"] = ["SET", "k:__rand_int__", value]
    keys, count, began = 10 * BUDGET_MB * 2**20 // VALUE_BYTES, deployed.UNIT, time.monotonic()
    print("| minute | per second | p99, ms | memory, MB | journals, MB | disk, MB |")
    print("|--:|--:|--:|--:|--:|--:|")
    for minute in range(1, minutes + 1):
        written, since, worst = 0, time.monotonic(), [0] * 4
        while time.monotonic() < began + 60 * minute:
            result = nodes.bench("steady", (50, 16), count, keys)
            written, worst = written + count, list(map(max, worst, [result.p99, *megabytes(nodes)]))
            count = max(1, round(result.rate * SLICE_SECONDS / deployed.UNIT)) * deployed.UNIT
        figures = [minute, written / (time.monotonic() - since), *worst]
        print("|", " | ".join(f"{figure:,.0f}" for figure in figures), "|", flush=True)


def main():
    raw = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=raw)
    parser.add_argument("what", choices=["keys", "pipelines", "steady"])
    parser.add_argument("--elements", type=int, default=1_000_000)
    parser.add_argument("--minutes", type=int, default=10)
    options = parser.parse_args()
    with ExitStack() as stack:
        folder = new_folder(stack, "large")
        if options.what == "steady":
            os.environ["NETDB_MEMORY_BUDGET"] = f"{BUDGET_MB}MiB"
            return bench_steady(deployed.Netdb("netdb", deployed.PROGRAM, folder, stack), options.minutes)
        nodes = deployed.Netdb("netdb", deployed.PROGRAM, folder, stack)
        redis = deployed.Replicated("Redis", "redis-server", folder, stack)
        if options.what == "pipelines":
            return bench_pipelines([nodes, redis])
        bench_keys([nodes, redis], options.elements)


if __name__ == "__main__":
    run_main(main)
