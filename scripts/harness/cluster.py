"""A new cluster on loopback, and its faults."""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from . import relay
from .nodes import Node
from .ports import free_port
from .processes import WAIT, Process, wait_until
from .resp import ask, fields

# The founder of a group soon hands the group over, so a primary counts only after this many seconds.
STEADY_SECONDS = 1.5


class Relay:
    """Runs relay.py between nodes that are not started yet. Each node is a region of the relay."""

    def __init__(self, cleanup: ExitStack, folder: Path, nodes: Sequence[Node], round_trip_ms: float) -> None:
        self.folder = folder
        (folder / relay.OWN_FOLDER).mkdir(parents=True)
        (folder / "network").write_text(f"{round_trip_ms} 0 {WAIT}")
        for node in nodes:
            node.advertised = free_port()
            (own := folder / node.name).mkdir()
            (own / "region").write_text(node.name)
            (own / "ports").write_text(f"{node.port} {node.client_port} {node.advertised}")
            # The relay must know the process before the node opens a stream, or it could not cut that stream.
            node.wrapper = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', own / "process"]
        command = [sys.executable, relay.__file__, folder]
        self.process = cleanup.enter_context(Process(command, folder / "relay.log", with_children=True))
        self.cut()

    def cut(self, *ends: Node) -> None:
        """Cuts all links of one node, or the link between two, and heals the others. Returns when that holds."""
        self.cut_each([ends])

    def cut_each(self, cuts: Sequence[Sequence[Node]]) -> None:
        """Makes several such cuts at once."""
        cut = " ".join("+".join(node.name for node in ends) for ends in cuts)
        (self.folder / "cut.new").write_text(cut)
        (self.folder / "cut.new").replace(self.folder / "cut")
        applied = [self.folder / name for name in relay.APPLIED_CUTS]
        self.process.await_true(
            "does not apply the cut", lambda: all(path.exists() and path.read_text() == cut for path in applied)
        )


class Cluster:
    """Nodes with the numbers 1, 2, ... and the names n1, n2, ..., which `cleanup` kills.

    With a round trip, which may be 0, a relay stands between the nodes, and links can be cut. A relay
    accepts connections for a dead node, so a test that kills nodes should do without one.
    Change `nodes` as needed, and then call `found`.
    """

    def __init__(
        self,
        cleanup: ExitStack,
        folder: Path,
        size: int = 3,
        flags: Sequence[object] = (),
        program: str | None = None,
        round_trip_ms: float | None = None,
    ) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.program, name = program, f"test-{free_port()}"
        self.nodes = {n: cleanup.enter_context(Node(folder, name, f"n{n}", flags)) for n in range(1, size + 1)}
        self.ports = {n: node.client_port for n, node in self.nodes.items()}
        if round_trip_ms is not None:
            self.relay = Relay(cleanup, folder / "relay", list(self.nodes.values()), round_trip_ms)

    def found(self, at_once: bool = False) -> Cluster:
        """Starts the first node, and then the others, one by one or at once. Returns the whole cluster."""
        nodes = list(self.nodes.values())
        for at, node in enumerate(nodes):
            # The first node has no seed, and so founds the cluster without waiting for one.
            node.seeds = nodes[:at]
            node.launch(self.program)
            if at == 0 or not at_once:
                node.await_ready()
        for node in nodes:
            node.await_ready()
            node.seeds = [other for other in nodes if other is not node]
        self.await_whole()
        return self

    def await_whole(self) -> None:
        """Waits until all nodes see each other, no data moves, and the rule for a split is in force."""

        def is_whole(node: Node) -> bool:
            return (
                [state for state in node.member_states() if state != "left"] == ["alive"] * len(self.nodes)
                and node.report("DECISIONS")["mode"] not in ("forming", "few-voters")
                and bool(node.report("REBALANCE")["is_settled"])
            )

        wait_until(lambda: all(map(is_whole, self.nodes.values())), "the cluster is not whole")

    def owners(self, database: int, key: str, asked: int = 1) -> dict[int, bool]:
        """The owners of a key as one node sees them, and whether each is the key's primary."""
        node = self.nodes[asked]
        reply = fields(ask(node.client_port, ["SELECT", database], ["NETDB", "OWNERS", key], host=node.host))
        return {int(one["name"][1:]): bool(one["decides"]) for one in map(fields, reply["owners"])}

    def primary(self, database: int = 0, key: str = "key") -> int:
        """The primary of a key, once all nodes name the same one."""
        named: set[int] = set()

        def is_agreed() -> bool:
            named.clear()
            for asked in self.nodes:
                owners = self.owners(database, key, asked)
                named.add(next((number for number in owners if owners[number]), 0))
            return len(named) == 1 and 0 not in named

        wait_until(is_agreed, lambda: f"the nodes do not agree on the primary of {key}: {named}")
        return named.pop()

    def steady_primary(self, key: str = "key") -> int:
        """The primary of a key in a new cluster, once it has stopped changing."""
        last, since = 0, 0.0

        def is_steady() -> bool:
            nonlocal last, since
            if (now := self.primary(0, key)) != last:
                last, since = now, time.monotonic()
            return time.monotonic() - since > STEADY_SECONDS

        wait_until(is_steady, "the primary still changes", poll=0.1)
        return last

    def start(self, number: int) -> None:
        self.nodes[number].start(self.program)

    def kill(self, number: int) -> None:
        self.nodes[number].stop(kill=True)

    def strike(self, fault: str, number: int) -> None:
        """The faults are kill, pause and cut."""
        if fault == "kill":
            self.kill(number)
        elif fault == "pause":
            self.nodes[number].process.send_signal(signal.SIGSTOP)
        else:
            self.relay.cut(self.nodes[number])

    def cut_except(self, number: int, peer: int) -> None:
        """Cuts all links of a node but the one to `peer`."""
        others = self.nodes.keys() - {number, peer}
        self.relay.cut_each([(self.nodes[number], self.nodes[other]) for other in others])

    def mend(self, fault: str, number: int) -> None:
        if fault == "kill":
            self.start(number)
        elif fault == "pause":
            self.nodes[number].process.send_signal(signal.SIGCONT)
        else:
            self.relay.cut()
