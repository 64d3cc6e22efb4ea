#!/usr/bin/env python3
"""What a user gets: three nodes on disk with default settings, asked through one that is not the
primary, beside Redis, Valkey and Kvrocks with two replicas each (`appendfsync everysec`).

Prints requests per second, latencies, and the CPU of all three servers per request: medians of
alternating rounds. A round of writes spans three checkpoints of netdb, and ends when all replicas
have caught up. Servers that are not on PATH are left out; conda-forge has all three. Needs
redis-benchmark, Linux's /proc, and for `bullmq` node and npm.

NETDB_BIN names the program; without it, a release build of this tree is measured. The nodes get
all other variables of netdb.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time
from collections import namedtuple
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from statistics import median

from harness import processes, resp
from harness.cluster import Cluster
from harness.install import Npm
from harness.ports import free_port
from harness.processes import Failure, new_folder, run_main
from harness.servers import start_server

# None stands for a release build of this tree.
PROGRAM = os.environ.get("NETDB_BIN")
VALUE = "x" * 100
JOB = (
    "local id = redis.call('INCR', 'q:id') "
    "redis.call('HSET', 'q:' .. id, 'data', ARGV[1], 'tries', 0) "
    "redis.call('LPUSH', KEYS[1], id) "
    "local job = redis.call('RPOP', KEYS[1]) "
    "return redis.call('DEL', 'q:' .. job)"
)
REQUESTS = {
    "set": ["SET", "k:__rand_int__", VALUE],
    "get": ["GET", "k:__rand_int__"],
    "hset": ["HSET", "h:__rand_int__", "f", VALUE],
    "lpush": ["LPUSH", "list", VALUE],
    "zadd": ["ZADD", "board", "__rand_int__", "m:__rand_int__"],
    "incr": ["INCR", "n:__rand_int__"],
    "lock": ["SET", "l:__rand_int__", "me", "NX", "PX", "500"],
    "xadd": ["XADD", "log", "*", "f", VALUE],
    "rpop": ["RPOP", "list"],
    "job": ["EVAL", JOB, "1", "q:wait", VALUE],
}
# Adds jobs in bulk, or lets a worker do them, 50 at once. Prints the milliseconds.
BULLMQ = """
const { Queue, Worker } = require('bullmq')
const [work, port, count] = process.argv.slice(1)
const connection = { host: '127.0.0.1', port: Number(port) }
const job = { name: 'job', data: { text: 'x'.repeat(100) }, opts: { removeOnComplete: true } }
const began = performance.now()
const end = () => process.stdout.write(`${performance.now() - began}\\n`, () => process.exit())
async function add() {
    const queue = new Queue('jobs', { connection })
    for (let n = 0; n < count; n += 100) await queue.addBulk(Array(100).fill(job))
    end()
}
let done = 0
if (work === 'add') add()
else new Worker('jobs', async () => {}, { connection, concurrency: 50 })
    .on('completed', () => ++done == count && end())
    .on('error', (error) => { throw error })
"""
BULLMQ_JOBS = 5_000  # about a second for the quickest server
UNIT = 3_200  # requests; a multiple of what each shape has in flight
CHECKPOINTS = 3
WAIT_SECONDS = 600  # for anything; far longer than the slowest round

Round = namedtuple("Round", "rate p50 p99 cpu")


def run(*command, **options):
    words = list(map(str, command))
    done = subprocess.run(words, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False, **options)
    return done.returncode, (done.stderr if done.returncode else done.stdout).strip()


def wait_until(condition, what):
    processes.wait_until(condition, what, WAIT_SECONDS, poll=0.001)


class Servers:
    """Three processes. Clients ask the first port."""

    def __init__(self, name, folder, stack):
        self.name, self.folder, self.stack = name, folder / name, stack
        self.ports, self.pids = [free_port() for _ in range(3)], []
        self.folder.mkdir()

    def cpu_seconds(self):
        stats = (Path(f"/proc/{pid}/stat").read_text() for pid in self.pids)
        ticks = sum(sum(map(int, stat.rsplit(")", 1)[1].split()[11:13])) for stat in stats)
        return ticks / os.sysconf("SC_CLK_TCK")

    def catch_up(self):
        """A plain write and a decision follow all earlier ones to each replica."""

        def has(port, mark):
            # A replica refuses commands while it starts.
            with suppress(ConnectionError, resp.Refused):
                return resp.ask(port, "GET mark") == mark

        mark = str(time.monotonic_ns())
        for options in ([], ["XX"]):
            mark += "."
            with resp.Client(self.ports[0], timeout=WAIT_SECONDS) as client:
                client("SET", "mark", mark, *options)
            for port in self.ports:
                wait_until(partial(has, port, mark), f"{self.name} stays behind")

    def measure(self, command, **options):
        """The output of a client, the seconds of catching up after it, and those of CPU."""
        cpu = self.cpu_seconds()
        status, output = run(*command, **options)
        if status:
            raise Failure(f"{self.name}: {output[-400:]}")
        ended = time.monotonic()
        self.catch_up()
        return output, time.monotonic() - ended, self.cpu_seconds() - cpu

    def bench(self, test, shape, count, keys=100_000):
        if test == "rpop":
            self.bench("lpush", (8, 16), count)
        options = ["-p", self.ports[0], "-n", count, "-c", shape[0], "-P", shape[1], "-r", keys]
        csv, late, cpu = self.measure(["redis-benchmark", "--csv", *options, *REQUESTS[test]])
        # The client's own rate leaves out its start, which would count most for the quickest server.
        rate, _, _, p50, _, p99, _ = map(float, csv.strip('"').split('","')[-7:])
        return Round(count / (count / rate + late), p50, p99, cpu * 1e6 / count)


class Netdb(Servers):
    """The primary has the last port."""

    def __init__(self, name, program, *more, in_memory=False):
        super().__init__(name, *more)
        cluster = Cluster(self.stack, self.folder, flags=["--memory"] * in_memory, program=program)
        self.nodes = list(cluster.nodes.values())
        for node in self.nodes:
            node.environment = dict(os.environ)
        self.nodes.append(self.nodes.pop(cluster.found().steady_primary() - 1))
        self.ports = [node.client_port for node in self.nodes]
        self.pids = [node.process.pid for node in self.nodes]

    def checkpoints(self):
        """Each begins a journal with the next number."""
        return max(int(path.stem) for path in self.nodes[0].data.glob("store/fjall/*.jnl"))

    def round_size(self, test, shape, seconds):
        """So many requests take these seconds, or else three checkpoints."""
        rate = self.bench(test, shape, 4 * UNIT).rate
        second = max(1, round(rate / UNIT)) * UNIT
        if seconds or test == "get":
            return second * (seconds or 2)
        count, first = 0, self.checkpoints()
        while self.checkpoints() <= first + CHECKPOINTS:
            self.bench(test, shape, second)
            count += second * (self.checkpoints() > first)
        return count


class Replicated(Servers):
    def __init__(self, name, program, *more):
        super().__init__(name, *more)
        is_kvrocks = name == "Kvrocks"
        for n, port in enumerate(self.ports):
            (own := self.folder / str(n)).mkdir()
            lines = ["bind 127.0.0.1", f"port {port}", f"dir {own}"]
            lines += [] if is_kvrocks else ['save ""', "appendonly yes"]
            lines += [f"slaveof 127.0.0.1 {self.ports[0]}"] if n else []
            (own / "conf").write_text("\n".join(lines) + "\n")
            command = [program, *["-c"] * is_kvrocks, own / "conf"]
            self.pids.append(start_server(self.stack, command, port, own / "log").pid)


def tell(what, rounds):
    """One line for each server, of rounds that are a result for each server."""
    ours = None
    for servers in rounds[0]:
        rate, p50, p99, cpu = map(median, zip(*(one[servers] for one in rounds)))
        ours = ours or rate
        latencies = f"{p50:.2f} | {p99:.2f}" if p99 else "– | –"
        figures = f"{rate:,.0f} | {ours / rate:.3f} | {latencies} | {cpu:,.1f}"
        print(f"| {what} | {servers.name} | {figures} |", flush=True)


def bench_bullmq(everyone, folder, rounds):
    installed = Npm("bullmq", "ioredis").install(folder / "bullmq")
    environment = os.environ | installed.environment

    def one(servers, work):
        node = ["node", "-e", BULLMQ, work, servers.ports[0], BULLMQ_JOBS]
        milliseconds, late, cpu = servers.measure(node, env=environment)
        seconds = float(milliseconds.split()[-1]) / 1000 + late
        return Round(BULLMQ_JOBS / seconds, 0, 0, cpu * 1e6 / BULLMQ_JOBS)

    both = lambda servers: [one(servers, "add"), one(servers, "do")]
    results = [{servers: both(servers) for servers in everyone} for _ in range(rounds)]
    for at, what in enumerate(["jobs added in bulk", "jobs done, 50 at once"]):
        own = [{servers: pair[at] for servers, pair in each.items()} for each in results]
        tell(f"BullMQ {installed.version} | {what}", own)


def parse_options():
    raw = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=raw)
    tests = ",".join([*REQUESTS, "bullmq"])
    parser.add_argument("tests", nargs="?", default=tests, help=f"some of {tests}")
    parser.add_argument("shapes", nargs="?", default="50x1,50x16,1x64", help="clients x in flight")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, help="rounds of about this length on netdb instead")
    parser.add_argument("--before", metavar="PROGRAM", help="another build of netdb to compare with")
    options = parser.parse_args()
    if unknown := set(options.tests.split(",")) - set(tests.split(",")):
        parser.error(f"there is no test {min(unknown)}; there are {tests}")
    return options


def main():
    options = parse_options()
    tests = options.tests.split(",")
    with ExitStack() as stack:
        folder = new_folder(stack, "deployed")
        everyone = [Netdb("netdb", PROGRAM, folder, stack)]
        if options.before:
            everyone.append(Netdb("before", options.before, folder, stack))
        others = {"Redis": "redis-server", "Valkey": "valkey-server", "Kvrocks": "kvrocks"}
        for name, program in others.items():
            if shutil.which(program):
                print(f"{name}: {run(program, '--version')[1]}", file=sys.stderr)
                everyone.append(Replicated(name, program, folder, stack))
        for servers in everyone:
            servers.catch_up()
        print("| request | clients x in flight | server | per second | netdb ÷ it "
              "| p50, ms | p99, ms | CPU, µs |\n|---|--:|---|--:|--:|--:|--:|--:|")
        for shape in (tuple(map(int, one.split("x"))) for one in options.shapes.split(",")):
            for test in filter(REQUESTS.get, tests):
                count = everyone[0].round_size(test, shape, options.seconds)
                rounds = [{one: one.bench(test, shape, count) for one in everyone} for _ in range(options.rounds)]
                tell(f"{test} | {shape[0]}x{shape[1]}", rounds)
        if "bullmq" in tests:
            # BullMQ does not start on Kvrocks.
            bench_bullmq([one for one in everyone if one.name != "Kvrocks"], folder, options.rounds)


if __name__ == "__main__":
    run_main(main)
