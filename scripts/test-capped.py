#!/usr/bin/env python3
"""Three nodes with default settings, each under a cap of 256 MiB and on a volume of 256 MiB.

A cache is written and read all the time. Beside it, in rounds: a queue fills the disks and is drained, a
file is imported, and a backup is taken. The import and the backup have such a cap too.

The exit status is 1 if a process exceeds its cap or ends, a job is lost or comes twice, writes are refused
before the data takes a third of a volume, the space does not come back, or a command gets any error but
MISCONF for a write to full disks.

With --large-jobs the volumes are larger, and fifty clients store and fetch a job of 10 MB each, all at
once: in a list, as strings, as fields, by scripts and in a stream. One node is paused while the list fills.

It needs root, mkfs.ext4 and loop devices. NETDB_BIN is the program. Where no control group can be made,
nothing enforces the cap: the nodes get the settings that follow from it, and their peak memory is judged.
"""

import argparse
import os
import random
import shutil
import signal
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path

from harness.nodes import Node, netdb, without_settings
from harness.processes import (
    Failure,
    Process,
    memory_of,
    new_folder,
    output_of,
    run_main,
    wait_until,
)
from harness.resp import Client, Refused

MIB = 1 << 20
CAP = VOLUME = 256 * MIB
SETTINGS_OF_CAP = ["--memory-budget", "64MiB", "--client-memory", "160MB"]
QUEUE_DATABASE, CACHE_DATABASE, IMPORT_DATABASE = 0, 1, 2
# The values of all keys together are five times the limit.
CACHE_LIMIT, CACHE_KEYS, CACHE_VALUE_BYTES = 16 * MIB, 8_000, 10_000
CACHE_READS_PER_SECOND = 100
# Producers that go on after a refusal leave the least room for the drain.
REFUSALS_OF_PRODUCER = 10
WORKERS = 12
IMPORTED_ITEMS, IMPORTED_KEYS = 200_000, 5_000
# The manual promises the space back within two minutes. No other wait is longer.
WAIT_SECONDS = 120
PROGRAM_SECONDS = 600
POLL_SECONDS = 0.2
LARGE_JOBS, LARGE_JOB_BYTES, LARGE_VOLUME = 50, 10_000_000, 8 << 30
PAUSE_AFTER_SECONDS, PAUSE_SECONDS = 3, 5
ADDING = "redis.call('HSET', KEYS[1], 'data', ARGV[1]) return redis.call('LPUSH', 'waiting', KEYS[1])"
TAKING = "local key = redis.call('RPOP', 'waiting') return {redis.call('HGET', key, 'data'), redis.call('DEL', key)}"
# For the key of a job, the command that the job completes and the command that fetches a job.
WAYS_OF_JOBS = {
    "in a list": lambda key: (["RPUSH", "jobs"], ["LPOP", "jobs"]),
    "as strings": lambda key: (["SET", key], ["GETDEL", key]),
    "as fields": lambda key: (["HSET", key, "data"], ["HGET", key, "data"]),
    "by scripts": lambda key: (["EVAL", ADDING, 1, key], ["EVAL", TAKING, 0]),
    "in a stream": lambda key: (
        ["XADD", "stream", "*", "data"],
        ["XREADGROUP", "GROUP", "workers", key, "COUNT", 1, "BLOCK", 0, "STREAMS", "stream", ">"],
    ),
}


def reply_to(client, *words):
    """An error reply is a value here."""
    try:
        return client.pipeline([words])[0]
    except TimeoutError:
        raise Failure(f"{words[0]} got no reply within {WAIT_SECONDS} s") from None


def longest_in(reply):
    """The longest string of a reply."""
    if isinstance(reply, list):
        return max(map(longest_in, reply), key=len, default=b"")
    return reply if isinstance(reply, bytes) else b""


def capped_group(name, stack):
    """The list of processes of a new control group below this process's own; None if there can be none."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, own = line.split(":", 2)
        if controllers not in ("memory", ""):
            continue
        parent = Path("/sys/fs/cgroup", controllers, own.lstrip("/"))
        group = parent / f"netdb-{os.getpid()}-{name}"
        limit = group / ("memory.limit_in_bytes" if controllers else "memory.max")
        with suppress(OSError):
            if (parent / "cgroup.procs").exists():
                group.mkdir()
                stack.callback(group.rmdir)
                if limit.exists():
                    limit.write_text(str(CAP))
                    return group / "cgroup.procs"
    return None


class Capped:
    """A process under the cap. Its output goes to a file."""

    def __init__(self, name, folder, stack):
        self.name, self.log, self.stack = name, folder / f"{name}.log", stack
        self.group, self.process, self.peak = capped_group(name, stack), None, 0
        self.wrapper = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.group] if self.group else []

    def measure(self):
        if self.runs():
            self.peak = max(self.peak, memory_of(self.process.pid, "VmHWM"))

    def runs(self):
        return self.process is not None and self.process.poll() is None

    def ending(self):
        last = self.process.log_tail().strip().splitlines()[-1:]
        return f"{self.name} has ended with status {self.process.returncode}: {''.join(last)}"

    def run(self, *words):
        command = [*self.wrapper, netdb(), *words]
        self.process = self.stack.enter_context(Process(command, self.log, env=without_settings()))
        if self.process.wait(PROGRAM_SECONDS) != 0:
            raise Failure(self.ending())


class CappedNode(Capped):
    """Only the data is on the volume, so that the log can grow while the volume is full."""

    def __init__(self, name, folder, stack, volume_bytes):
        super().__init__(name, folder, stack)
        self.volume, self.disk_peak = folder / name, 0
        self.volume.mkdir()
        # The files of a tmpfs would count against the cap.
        image = folder / f"{name}.img"
        with image.open("wb") as file:
            file.truncate(volume_bytes)
        output_of("mkfs.ext4", "-q", "-m", "0", image)
        output_of("mount", "-o", "loop", image, self.volume)
        stack.callback(subprocess.run, ["umount", self.volume], check=False)
        flags = ["--http", "off", "--data", self.volume / "data", *([] if self.group else SETTINGS_OF_CAP)]
        self.node = stack.enter_context(Node(folder, f"capped-{os.getpid()}", name, flags))
        self.node.wrapper, self.port = self.wrapper, self.node.client_port

    def join(self, seed):
        self.node.seeds = [seed.node]
        self.node.launch()
        self.process = self.node.process
        self.node.await_ready()

    @contextmanager
    def connect(self, database):
        with Client(self.port, timeout=WAIT_SECONDS) as client:
            client("SELECT", database)
            yield client

    def disk(self):
        return shutil.disk_usage(self.volume).used

    def measure(self):
        super().measure()
        self.disk_peak = max(self.disk_peak, self.disk())


def rdb_file():
    """A long list and many strings. A checksum of zeros is not checked."""
    def word(text):
        return bytes([len(text)]) + text

    items = b"".join(word(b"%d" % number) for number in range(IMPORTED_ITEMS))
    strings = b"".join(b"\0" + word(b"key:%d" % number) + word(b"v" * 60) for number in range(IMPORTED_KEYS))
    head = b"REDIS0009\xfe" + bytes([IMPORT_DATABASE]) + b"\x01" + word(b"ids") + b"\x80" + IMPORTED_ITEMS.to_bytes(4, "big")
    return head + items + strings + b"\xff" + bytes(8)


class Run:
    def __init__(self, folder, stack, job_bytes, volume_bytes):
        self.folder, self.job_bytes, self.began = folder, job_bytes, time.monotonic()
        self.nodes = [CappedNode(f"node{number}", folder, stack, volume_bytes) for number in (1, 2, 3)]
        self.importer, self.backer = Capped("import", folder, stack), Capped("backup", folder, stack)
        self.processes = [*self.nodes, self.importer, self.backer]
        self.pool, self.is_over = ThreadPoolExecutor(max(WORKERS, LARGE_JOBS) + 2 * len(self.nodes)), threading.Event()
        stack.callback(self.pool.shutdown, wait=False)
        self.lock, self.answers, self.faults = threading.Lock(), Counter(), {}
        self.may_be_full, self.job_numbers = False, count()

    def ask(self, client, command, *arguments):
        """Counts the reply, and notes a fault for an error that the state of the disks does not excuse."""
        was_full = self.may_be_full
        reply = reply_to(client, command, *arguments)
        code = str(reply).split()[0] if isinstance(reply, Refused) else "no error"
        is_excused = code == "MISCONF" and command in ("SET", "RPUSH") and (was_full or self.may_be_full)
        with self.lock:
            self.answers[command, code] += 1
            if isinstance(reply, Refused) and not is_excused:
                self.faults.setdefault((command, code), f"{command} got {reply}")
        return reply

    def tell(self, words):
        memory = " ".join(str(node.peak // MIB) for node in self.nodes)
        disks = " ".join(str(node.disk() // MIB) for node in self.nodes)
        print(f"{time.monotonic() - self.began:4.0f} s  {words}; peak memory {memory}, disks {disks} MiB", flush=True)

    def watch(self):
        while not self.is_over.wait(0.05):
            for process in self.processes:
                process.measure()

    def cache(self, node):
        with node.connect(CACHE_DATABASE) as client:
            while not self.is_over.wait(1 / CACHE_READS_PER_SECOND):
                key = b"%d:" % random.randrange(CACHE_KEYS)
                value = self.ask(client, "GET", key)
                if value is None:
                    self.ask(client, "SET", key, key + os.urandom(CACHE_VALUE_BYTES))
                elif not isinstance(value, Refused) and not value.startswith(key):
                    raise Failure(f"the cache has the value of another key under {key}")

    def produce(self, node):
        """Returns the numbers of the jobs that were acknowledged."""
        pushed, refusals = [], 0
        with node.connect(QUEUE_DATABASE) as client:
            while refusals < REFUSALS_OF_PRODUCER and not self.is_over.is_set():
                number = next(self.job_numbers)
                if isinstance(self.ask(client, "RPUSH", "jobs", b"%d:" % number + os.urandom(self.job_bytes)), Refused):
                    refusals += 1
                    time.sleep(0.25)
                else:
                    pushed.append(number)
        return pushed

    def work(self, node):
        """Returns the numbers of the jobs that were popped."""
        popped, served = [], time.monotonic()
        with node.connect(QUEUE_DATABASE) as client:
            while (job := self.ask(client, "LPOP", "jobs")) is not None and not self.is_over.is_set():
                if not isinstance(job, Refused):
                    popped.append(int(job[: job.index(b":")]))
                    served = time.monotonic()
                elif time.monotonic() - served > WAIT_SECONDS:
                    raise Failure(f"the queue cannot be drained: {job}")
                else:
                    time.sleep(0.25)
        return popped

    def fill_and_drain(self):
        self.may_be_full = True
        pushed = [number for numbers in self.pool.map(self.produce, self.nodes) for number in numbers]
        held = len(pushed) * self.job_bytes
        self.tell(f"full with {len(pushed)} jobs, {held // MIB} MiB")
        if held + CACHE_LIMIT < VOLUME / 3:
            self.faults["early"] = f"writes were refused at {held // MIB} MiB of jobs beside the cache"
        workers = [self.nodes[number % len(self.nodes)] for number in range(WORKERS)]
        popped = Counter(number for numbers in self.pool.map(self.work, workers) for number in numbers)
        self.tell(f"drained {popped.total()} jobs")
        if wrong := sum(popped[number] != 1 for number in pushed):
            self.faults["jobs"] = f"{wrong} of {len(pushed)} jobs were lost or came twice"
        self.await_room()
        self.may_be_full = False
        self.tell("the space is back")

    def await_nodes(self, holds, complaint):
        """Waits until a condition holds for clients of all nodes."""
        with ExitStack() as stack:
            clients = [stack.enter_context(node.connect(QUEUE_DATABASE)) for node in self.nodes]
            wait_until(lambda: all(map(holds, clients)), complaint, WAIT_SECONDS, POLL_SECONDS)

    def await_room(self):
        self.await_nodes(
            lambda client: all(node.disk() < VOLUME / 3 for node in self.nodes)
            and reply_to(client, "SET", "probe", 1) == b"OK",
            "a volume is not two thirds free again, or a node takes no writes",
        )

    def import_and_back_up(self):
        file, backup = self.folder / "dump.rdb", self.folder / "backup.netdb"
        file.write_bytes(rdb_file())
        first, second, third = self.nodes
        self.importer.run("import", "--merge", "--node", f"127.0.0.1:{first.port}", file)
        with third.connect(IMPORT_DATABASE) as client:
            found = reply_to(client, "LLEN", "ids"), reply_to(client, "DBSIZE")
        if found != (IMPORTED_ITEMS, IMPORTED_KEYS + 1):
            self.faults["import"] = f"after the import, the length of the list and the number of keys are {found}"
        self.tell(f"imported {IMPORTED_ITEMS} items and {IMPORTED_KEYS} keys")
        self.backer.run("backup", "--node", f"127.0.0.1:{second.port}", backup)
        self.backer.run("verify", backup)
        self.tell(f"backed up {backup.stat().st_size // MIB} MiB")
        backup.unlink()
        with third.connect(IMPORT_DATABASE) as client:
            self.ask(client, "FLUSHDB")
        self.await_room()

    def move_large_jobs(self, way, commands_of):
        filling = os.urandom(LARGE_JOB_BYTES)

        def ask_alone(number, *words):
            with self.nodes[number % len(self.nodes)].connect(QUEUE_DATABASE) as client:
                return self.ask(client, *words)

        def store(number):
            ask_alone(number, *commands_of(f"{way} {number}")[0], b"%02d" % number + filling)

        def fetch(number):
            job = longest_in(ask_alone(number + 1, *commands_of(f"{way} {number}")[1]))
            return int(job[:2]) if job[2:] == filling else -1

        list(self.pool.map(store, range(LARGE_JOBS)))
        self.tell(f"stored {LARGE_JOBS} jobs {way}")
        if sorted(self.pool.map(fetch, range(LARGE_JOBS))) != list(range(LARGE_JOBS)):
            self.faults[way] = f"jobs {way} were lost, damaged or came twice"
        self.tell("fetched them")

    def pause(self, node):
        """The node then has to catch up, while further jobs arrive."""
        time.sleep(PAUSE_AFTER_SECONDS)
        os.kill(node.process.pid, signal.SIGSTOP)
        time.sleep(PAUSE_SECONDS)
        os.kill(node.process.pid, signal.SIGCONT)

    def play_large_jobs(self):
        self.pool.submit(self.watch)
        self.form()
        with self.nodes[0].connect(QUEUE_DATABASE) as client:
            self.ask(client, "XGROUP", "CREATE", "stream", "workers", 0, "MKSTREAM")
        self.pool.submit(self.pause, self.nodes[-1])
        for way, commands_of in WAYS_OF_JOBS.items():
            self.move_large_jobs(way, commands_of)

    def form(self):
        for node in self.nodes:
            node.join(self.nodes[0])
        self.await_nodes(lambda client: isinstance(reply_to(client, "INCR", "up"), int), "the nodes do not decide")

    def play(self, seconds):
        watcher = self.pool.submit(self.watch)
        self.form()
        with self.nodes[0].connect(QUEUE_DATABASE) as client:
            self.ask(client, "CONFIG", "SET", "database-limits", f"{CACHE_DATABASE}:{CACHE_LIMIT}:allkeys-lru")
        caches = [self.pool.submit(self.cache, node) for node in self.nodes]
        end = time.monotonic() + seconds
        # The cache alone, so that it is at its limit before the first round.
        time.sleep(seconds / 10)
        for number in count(1):
            self.tell(f"round {number}")
            self.fill_and_drain()
            self.import_and_back_up()
            if time.monotonic() >= end or any(cache.done() for cache in caches):
                break
        self.is_over.set()
        for task in [watcher, *caches]:
            task.result()

    def report(self):
        """Returns whether all bounds were kept."""
        is_capped = all(process.group for process in self.processes)
        print("\nControl groups enforced the cap." if is_capped else "\nNo control group enforced the cap.")
        print("\n| process | peak memory, MiB | peak disk, MiB |\n|---|--:|--:|")
        for process in (one for one in self.processes if one.process):
            process.measure()
            disk = process.disk_peak // MIB if process in self.nodes else ""
            print(f"| {process.name} | {process.peak // MIB} | {disk} |")
        print("\n| command | error | count |\n|---|---|--:|")
        for (command, code), number in sorted(self.answers.items()):
            print(f"| {command} | {code} | {number} |")
        faults = [
            *(node.ending() for node in self.nodes if node.process and not node.runs()),
            *(f"{one.name} took {one.peak // MIB} MiB" for one in self.processes if one.peak > CAP),
            *self.faults.values(),
        ]
        print("", *(f"FAILED: {fault}" for fault in faults), *([] if faults else ["All bounds were kept."]), sep="\n")
        return not faults


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=600, help="no round begins after this time; 1 runs one round (default: 600)")
    parser.add_argument("--job-bytes", type=int, default=50_000, help="the length of a job (default: 50000)")
    parser.add_argument("--large-jobs", action="store_true", help="run only fifty clients with jobs of 10 MB")
    options = parser.parse_args()
    if os.geteuid() != 0 or "NETDB_BIN" not in os.environ:
        parser.error("run it as root, by `scripts/x test capped` or with NETDB_BIN")
    with ExitStack() as stack:
        run = Run(new_folder(stack, "capped"), stack, options.job_bytes, LARGE_VOLUME if options.large_jobs else VOLUME)
        try:
            if options.large_jobs:
                run.play_large_jobs()
            else:
                run.play(options.seconds)
        except (Failure, OSError, subprocess.TimeoutExpired) as error:
            run.faults["end"] = f"the run has ended early: {error}"
        finally:
            run.is_over.set()
        return 0 if run.report() else 1


if __name__ == "__main__":
    run_main(main)
