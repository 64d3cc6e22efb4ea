"""Random faults that hit one node of a cluster at a time, and clients that outlast them."""

from __future__ import annotations

import argparse
import random
import shutil
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from .cluster import Cluster
from .processes import WAIT
from .resp import Client, Command, Refused, errors

FAULTS = {
    "pause": "a node is paused",
    "kill": "a node is killed, and starts again",
    "stop": "a node stops in order, and starts again",
    "link": "the link between two nodes is cut",
    "bridge": "a node keeps only one link, and has no clients meanwhile",
    "leave": "a node leaves, and joins again without data",
}

# A fault lasts one of these times, and then the cluster is left alone for a while.
FAULT_SECONDS = (0.3, 1, 2, 5)
CALM_SECONDS = 3

# The errors of a node whose process ends or has just begun.
NO_REPLY = "no reply"
REFUSALS = (NO_REPLY, "SHUTDOWN", "LOADING", "NOTREADY", "TIMEOUT")


class Restarting(Exception):
    """A node has not served a client, because its process ends or has just begun, or because it is cut off."""


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of a `FaultyCluster`."""
    faults = "; ".join(f"{name}: {what}" for name, what in FAULTS.items())
    parser.add_argument("--seconds", type=float, default=30, help="how long the clients work (30)")
    parser.add_argument("--nodes", type=int, help="(3, or 4 if sharded)")
    parser.add_argument("--sharded", action="store_true", help="each key has three replicas")
    parser.add_argument("--fault", nargs="+", choices=FAULTS, default=[], help=faults)
    parser.add_argument("flags", nargs="*", help="further flags of the nodes, after --")


class FaultyCluster:
    def __init__(self, cleanup: ExitStack, folder: Path, options: argparse.Namespace) -> None:
        size, flags = (4, ["--replicas", "3"]) if options.sharded else (3, [])
        round_trip_ms = 0 if {"link", "bridge"} & set(options.fault) else None
        self.cluster = Cluster(cleanup, folder, options.nodes or size, flags + options.flags, None, round_trip_ms)
        self.cluster.found().steady_primary()
        self.options, self.began, self.nodes = options, time.monotonic(), list(self.cluster.nodes)
        # For each node, the time from which its present process has been ready.
        self.ready = dict.fromkeys(self.nodes, 0.0)

    def now(self) -> float:
        return time.monotonic() - self.began

    def run(self) -> None:
        """Makes faults until the time is over."""
        while self.now() < self.options.seconds:
            time.sleep(min(CALM_SECONDS, self.options.seconds))
            if self.options.fault:
                self.strike(random.choice(self.options.fault), random.choice(FAULT_SECONDS))

    def strike(self, fault: str, seconds: float) -> None:
        number, other = random.sample(self.nodes, 2)
        cluster, node = self.cluster, self.cluster.nodes[number]
        place = f"{number} to {other}" if fault in ("link", "bridge") else number
        print(f"{self.now():.1f} s: {fault} {place} for {seconds} s", flush=True)
        if fault == "pause":
            cluster.strike("pause", number)
            time.sleep(seconds)
            cluster.mend("pause", number)
        elif fault == "link":
            cluster.relay.cut(node, cluster.nodes[other])
            time.sleep(seconds)
            cluster.relay.cut()
        elif fault == "bridge":
            # An isolated node may answer with old data, so its clients finish their commands before the cut.
            self.nodes = [one for one in self.nodes if one != number]
            time.sleep(CALM_SECONDS)
            cluster.cut_except(number, other)
            time.sleep(seconds)
            cluster.relay.cut()
            time.sleep(CALM_SECONDS)
            self.nodes = list(cluster.nodes)
        else:
            self.ready[number] = float("inf")
            if fault == "leave":
                node.ask("NETDB", "LEAVE")
                node.process.wait(WAIT)
                shutil.rmtree(node.data)
            node.stop(kill=fault == "kill")
            time.sleep(seconds)
            cluster.start(number)
            self.ready[number] = self.now()
        cluster.await_whole()


class Connections(ExitStack):
    """The connections of one client: one to each node's present process."""

    def __init__(self, faulty: FaultyCluster) -> None:
        super().__init__()
        self.faulty = faulty
        self.clients: dict[tuple[int, float], Client] = {}

    def pipeline(self, node: int, commands: Sequence[Command]) -> list[Any]:
        """The replies of a node. Any error is a value, unless the node is `Restarting`."""
        faulty = self.faulty
        if node not in faulty.nodes:
            time.sleep(0.2)
            raise Restarting
        began, process = faulty.now(), (node, faulty.ready[node])
        replies = [Refused(NO_REPLY)] * len(commands)
        with suppress(OSError):
            if process not in self.clients:
                self.clients[process] = self.enter_context(Client(faulty.cluster.ports[node], decode=True))
            replies = self.clients[process].pipeline(commands)
        if began < faulty.ready[node] and any(str(error).startswith(REFUSALS) for error in errors(replies)):
            self.clients.pop(process, None)
            time.sleep(0.2)
            raise Restarting
        return replies
