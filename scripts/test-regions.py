#!/usr/bin/env python3
"""Tries nine nodes in three regions, 80 ms apart, as scripts/cluster.sh starts them.

trips     round trips of each kind of command, from the home and from afar
msets     two clients overwrite the same keys by MSET, and MGET never shows a part of one
bytes     what crosses a far link for each byte written
verdicts  300 ms and 1 % loss: nobody is taken for failed, except a node that is frozen
takeover  the home is cut off with all voters, another region takes over, and the home returns
outage    under load the home moves, a region is cut off and returns, and then the home is killed

NETDB_BIN names the program; without it, scripts/cluster.sh builds one.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

from harness import processes
from harness.processes import ROOT, Failure, run_main
from harness.resp import Client, ask, fields

sys.path.append(str(ROOT / "benches"))
from round_trips import CASES, count_trips, print_table

TRIP = 0.08
NODES = range(1, 10)
VALUE = "v" * 1000
# The most bytes that may cross a far link for each byte of values.
OVERHEAD_MAX = 1.3
WAIT_SECONDS = 180


def region_of(node):
    return f"r{(node - 1) % 3 + 1}"


def wait_until(holds, what):
    """Returns the seconds that it took."""
    began = time.monotonic()
    processes.wait_until(holds, what, WAIT_SECONDS, poll=0.1)
    return time.monotonic() - began


class Cluster:
    def __init__(self, folder):
        self.folder = folder

    def run(self, *words):
        script = [ROOT / "scripts/cluster.sh", "--dir", self.folder, "--wait", "60"]
        subprocess.run([*script, *map(str, words)], check=True, stdout=subprocess.DEVNULL)

    def port(self, node):
        return int((self.folder / f"n{node}/ports").read_text().split()[1])

    def pid(self, node):
        return int((self.folder / f"n{node}/process").read_text().split()[0])

    def ask(self, node, *words):
        return ask(self.port(node), words)

    def status(self, node):
        return fields(self.ask(node, "NETDB", "STATUS"))

    def traffic(self):
        return Counter(json.loads((self.folder / "traffic").read_text()))

    def lag_ms(self, node):
        return max(int(one.split("=")[1]) for one in self.status(node)["regions_lag_ms"].split(","))

    def memory_mb(self):
        sizes = subprocess.check_output(["ps", "-o", "rss=", "-p", ",".join(str(self.pid(n)) for n in NODES)])
        return max(map(int, sizes.split())) // 1024

    def decide_in(self, home, voters):
        def has_moved():
            status = self.status(1)
            regions = lambda field: Counter(region_of(int(name[1:])) for name in (status[field] or "").split(",") if name)
            wanted = [3] if voters == "home" else [1, 2, 2]
            return home in regions("decisions_primary") and sorted(regions("decisions_voters").values()) == wanted

        self.ask(1, "NETDB", "REGIONS", "HOME", home, "VOTERS", voters)
        return wait_until(has_moved, "the decisions do not move")


def trips(cluster, _):
    cases = CASES | {
        "HSET": [["HSET", "h", "f", "v"]],
        "MSET": [["MSET", "a", "v", "b", "v"]],
        "DEL": [["SET", "d", "v"], ["DEL", "d"]],
        "SET, then INCR of it": [["SET", "s", "1"], ["INCR", "s"]],
        "SET, then NETDB.WAIT 2": [["SET", "w", "v"], ["NETDB.WAIT", "2", "0"]],
        "PUBLISH": [["PUBLISH", "c", "m"]],
    }
    places = {}
    for voters in ["home", "spread"]:
        cluster.decide_in("r1", voters)
        for place, node in [("from the home", 7), ("from afar", 8)]:
            places[f"voters {voters}, {place}"] = count_trips(cluster.port(node), TRIP, cases, rounds=3)
    print_table(TRIP, places)


def msets(cluster, _):
    keys, is_over = [f"together:{n}" for n in range(8)], threading.Event()

    def overwrite(node, keys):
        client = Client(cluster.port(node))
        for n in count():
            client("MSET", *(word for key in keys for word in (key, f"{node}:{n}")))
            if is_over.is_set():
                return

    readers, reads = [Client(cluster.port(node)) for node in (2, 5, 8)], 3_000
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(overwrite, 2, keys), pool.submit(overwrite, 5, keys[::-1])]
        try:
            shown = [set(readers[n % 3]("MGET", *keys)) for n in range(reads)]
        finally:
            is_over.set()
        for writer in writers:
            writer.result()
    torn, values = sum(len(one) > 1 for one in shown), set().union(*shown)
    print(f"{torn} of {reads} MGETs in r2 showed a part of an MSET; they saw {len(values)} values")
    assert torn == 0 and len(values) > 10


def far_bytes(cluster, _):
    clients, before, written = [Client(cluster.port(node)) for node in (2, 5, 8)], cluster.traffic(), 30_000
    began = time.monotonic()
    for first in range(0, written, 10):
        clients[first % 3].all(["SET", f"bytes:{n}", VALUE] for n in range(first, first + 10))
    rate = written / (time.monotonic() - began)
    assert [client("NETDB.WAIT", 2, 30_000) for client in clients] == [2] * 3
    time.sleep(1)
    crossed = {way: size / written / len(VALUE) for way, size in sorted((cluster.traffic() - before).items())}
    print(f"r2 wrote {rate:.0f} values of 1 kB a second; bytes for each of theirs:", *(f"{way} {it:.2f}" for way, it in crossed.items()))
    assert all(1 < crossed[f"r2>{far}"] + crossed[f"{far}>r2"] <= OVERHEAD_MAX for far in ["r1", "r3"])


def verdicts(cluster, options):
    names = ["suspicions", "verdicts", "links_closed"]
    total = lambda: [sum(int(cluster.status(node)[name]) for node in NODES) for name in names]
    cluster.run("up", "--round-trip", 300, "--loss", 1)
    is_measured = lambda node: all(int(fields(it)["round_trip_ms"] or 300) >= 290 for it in fields(cluster.ask(node, "NETDB", "REGIONS"))["regions"])
    wait_until(lambda: all(map(is_measured, NODES)), "the round trips are not measured")
    before = total()
    time.sleep(options.seconds)
    grown = {name: now - then for name, now, then in zip(names, total(), before)}
    print(f"{options.seconds} s at 300 ms with 1 % loss:", grown)
    assert grown["verdicts"] == 0
    state = lambda: {it["name"]: it["state"] for it in map(fields, cluster.ask(6, "NETDB", "MEMBERS"))}["n9"]
    for _ in range(3):
        os.kill(cluster.pid(9), signal.SIGSTOP)
        print(f"a frozen neighbour has failed after {wait_until(lambda: state() == 'failed', 'no verdict'):.1f} s")
        os.kill(cluster.pid(9), signal.SIGCONT)
        cluster.run("up")
    cluster.run("up", "--round-trip", int(TRIP * 1000), "--loss", 0)


def takeover(cluster, _):
    cluster.decide_in("r1", "home")
    cluster.run("cut", "r1")
    # RECOVER is refused while any member in reach still follows the primary.
    misses_home = lambda status: status["regions_absent"] == "r1" and not status["decisions_primary"]
    wait_until(lambda: all(misses_home(cluster.status(node)) for node in NODES if region_of(node) != "r1"), "the home is not missed")
    # The report of the last member that has lost the primary still has to cross to the other region.
    time.sleep(2 * TRIP)
    cluster.ask(2, "NETDB", "DECISIONS", "RECOVER")
    assert [cluster.ask(node, "INCR", "taken") for node in (2, 3, 1)] == [1, 2, 1]
    cluster.run("heal")
    told = lambda: {(it["regions_home"], it["decisions_primary"]) for it in map(cluster.status, NODES)}
    has_merged = lambda: {cluster.ask(node, "GET", "taken") for node in NODES} == {"3"}
    seconds = wait_until(lambda: told() in [{("r2", name)} for name in ("n2", "n5", "n8")] and has_merged(), "the former home does not follow")
    assert cluster.ask(1, "INCR", "taken") == 4
    print(f"the former home follows the new one after {seconds:.1f} s, and its addition counts")
    cluster.decide_in("r1", "spread")


class Load:
    """A writer, a reader and a counter in each region. No client repeats a request."""

    def __init__(self, cluster):
        self.took, self.errors, self.is_over = defaultdict(list), Counter(), False
        self.keys, self.numbers = defaultdict(list), []
        works = [(work, node) for work in (self.set, self.get, self.incr) for node in (7, 8, 9)]
        self.threads = [threading.Thread(target=self.run, args=(work, cluster.port(node), region_of(node)), daemon=True) for work, node in works]
        for thread in self.threads:
            thread.start()

    def run(self, work, port, region):
        client = Client(port)
        for number in count():
            began, kind = time.monotonic(), (work.__name__.upper(), region)
            try:
                if self.is_over:
                    return
                work(client, region, number)
                self.took[kind].append(time.monotonic() - began)
            except Failure:
                self.errors[kind] += 1
            except OSError:
                return
            time.sleep(0.01)

    def set(self, client, region, number):
        client("SET", f"{region}:{number}", VALUE)
        self.keys[region].append(f"{region}:{number}")

    def get(self, client, region, _):
        for key in self.keys[region][-1:]:
            if client("GET", key) is None:
                raise Failure("a write is missing on its node")

    def incr(self, client, *_):
        self.numbers.append(client("INCR", "counter"))

    def report(self, title, may_fail=()):
        took, errors, self.took, self.errors = self.took, self.errors, defaultdict(list), Counter()
        print(f"{title} (requests, p99 and longest ms, errors)")
        for kind in ["SET", "GET", "INCR"]:
            times = {region: sorted(took[kind, region]) for region in ["r1", "r2", "r3"]}
            shown = lambda it: f"{it[len(it) * 99 // 100] * 1000:.0f} {it[-1] * 1000:.0f}" if it else "- -"
            print(f"  {kind:5}", *(f"{region}: {len(it)} {shown(it)} {errors[kind, region]};" for region, it in times.items()), flush=True)
        assert set(errors) <= set(may_fail), errors

    def end(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()


def outage(cluster, options):
    load = Load(cluster)
    seconds = cluster.decide_in("r2", "home") + cluster.decide_in("r1", "spread")
    time.sleep(5)
    load.report(f"the home moved twice in {seconds:.1f} s")
    cluster.run("cut", "r3")
    memory = [cluster.memory_mb()]
    for _ in range(5):
        time.sleep(options.seconds / 5)
        memory.append(cluster.memory_mb())
    load.report(f"r3 cut off for {options.seconds} s, lag {cluster.lag_ms(1)} ms, largest node {memory} MB", [("INCR", "r3")])
    missed, before = (int(cluster.ask(1, "DBSIZE")), int(cluster.ask(3, "DBSIZE"))), cluster.traffic()
    cluster.run("heal")
    seconds = wait_until(lambda: all(cluster.lag_ms(node) < 1000 for node in NODES), "the regions do not catch up")
    fetched = sum(size for way, size in (cluster.traffic() - before).items() if way.endswith(">r3"))
    cluster.decide_in("r1", "spread")
    load.report(f"caught up from {missed} keys in {seconds:.1f} s, with {fetched / 1e6:.0f} MB to r3", [("INCR", "r3")])
    time.sleep(5)
    promised = list(load.keys["r1"])
    assert ask(cluster.port(7), ["SET", "last words", "v"], "NETDB.WAIT 1 0") in (1, 2)
    for node in (1, 4, 7):
        os.kill(cluster.pid(node), signal.SIGKILL)
    time.sleep(15)
    load.end()
    load.report("the home was killed", [(kind, "r1") for kind in ("SET", "GET", "INCR")])
    missing = lambda node, keys: len(keys) - int(cluster.ask(node, "EXISTS", *keys))
    promised += ["last words", *load.keys["r2"], *load.keys["r3"]]
    wait_until(lambda: not any(missing(node, promised) for node in (2, 3, 5, 6, 8, 9)), "writes are lost")
    assert len(set(load.numbers)) == len(load.numbers) and int(cluster.ask(2, "INCR", "counter")) > max(load.numbers)
    print(f"{len(promised)} writes are on all six nodes, {missing(2, load.keys['r1'])} last ones were lost with the home, and {len(load.numbers)} numbers are unique")


def main():
    parts = {"trips": trips, "msets": msets, "bytes": far_bytes, "verdicts": verdicts, "takeover": takeover, "outage": outage}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    parser.add_argument("--seconds", type=int, default=300, help="of the cut, and of the lossy network")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(parts):
        parser.error(f"there is no part {min(unknown)}")
    cluster = Cluster(Path(tempfile.mkdtemp(prefix="regions-")))
    try:
        cluster.run("up", "--regions", 3)
        cluster.decide_in("r1", "spread")
        for name in filter((options.parts or parts).__contains__, parts):
            parts[name](cluster, options)
    except BaseException:
        cluster.run("down")
        print(f"The logs are in {cluster.folder}", file=sys.stderr)
        raise
    cluster.run("wipe")


if __name__ == "__main__":
    run_main(main)
