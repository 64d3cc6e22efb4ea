#!/usr/bin/env python3
"""redis-py and ioredis count through the node that Sentinel's answers name, which is then killed.
Prints the longest time without an answer. It uses the three nodes of bench-deployed.py."""

import argparse
import importlib
import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True
deployed = importlib.import_module("bench-deployed")
from install import Npm, Pip  # noqa: E402

COUNTS, ROUNDS = 10_000, 3  # more lines than a pipe holds, so some follow the kill
# Each prints the time of every answer. An error ends it, unless it is that of a lost connection.
PYTHON = """
import sys, time, redis
quick = {"socket_timeout": 0.5, "retry": None}
master = redis.Sentinel([("127.0.0.1", int(port)) for port in sys.argv[1:]], sentinel_kwargs=quick).master_for("mymaster")
while True:
    try:
        print(master.incr("n"), time.monotonic(), flush=True)
    except redis.ConnectionError:
        time.sleep(0.01)
"""
NODE = """
const sentinels = process.argv.slice(1).map((port) => ({ host: '127.0.0.1', port: Number(port) }))
const master = new (require('ioredis'))({ sentinels, name: 'mymaster' }).on('error', () => {})
;(async () => { for (;;) console.log(`${await master.incr('n')} ${performance.now() / 1000}`) })()
"""


def longest_wait(installed, code, folder):
    with ExitStack() as stack:
        netdb = deployed.Netdb("netdb", deployed.PROGRAM, Path(tempfile.mkdtemp(dir=folder)), stack)
        command = [*installed.interpreter, *code, *map(str, reversed(netdb.ports))]
        client = subprocess.Popen(command, env=os.environ | installed.environment, stdout=subprocess.PIPE)
        stack.callback(client.kill)
        read = lambda: [tuple(map(float, next(client.stdout).split())) for _ in range(COUNTS)]
        answers = read()
        netdb.kill(int(deployed.ask(netdb.ports[0], "SENTINEL", "get-master-addr-by-name", "mymaster")[1]))
        counts, times = zip(*answers, *read())
        assert list(counts) == sorted(set(counts)), "a count came twice"
        return max(later - earlier for earlier, later in zip(times, times[1:]))


def main():
    argparse.ArgumentParser(description=__doc__).parse_args()
    with tempfile.TemporaryDirectory(prefix="sentinel-") as folder:
        for name, source, code in [("redis-py", Pip("redis"), ["-c", PYTHON]), ("ioredis", Npm("ioredis"), ["-e", NODE])]:
            installed = source.install(Path(folder) / name)
            waits = ", ".join(f"{longest_wait(installed, code, folder):.2f}" for _ in range(ROUNDS))
            print(f"{name} {installed.version} goes on after {waits} s", flush=True)


if __name__ == "__main__":
    main()
