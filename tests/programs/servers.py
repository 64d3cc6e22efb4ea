"""What the programs connect to: a cluster, or as the control three proxies of one Redis."""

import functools
import json
import os
import random
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path

from processes import WAIT, Failure, Process, output_of, wait_until
from relay import Relay

HERE = Path(__file__).resolve().parent
NODES = (1, 2, 3)
SHARDED_NODES, REPLICAS = (1, 2, 3, 4, 5), 3
# Below the ports that the system hands out, so that no connection sits on that of a killed node.
PORTS = range(10_000, 30_000)


def read_reply(stream):
    line = stream.readline().decode().rstrip()
    kind, rest = line[:1], line[1:]
    if kind in ("", "-"):
        raise Failure(f"the server answers {rest or 'nothing'}")
    if kind == "*":
        return [read_reply(stream) for _ in range(int(rest))]
    if kind == "$":
        return None if rest == "-1" else stream.read(int(rest) + 2)[:-2].decode(errors="replace")
    return int(rest) if kind == ":" else rest


def ask(port, *commands):
    """The reply to the last of some commands on one connection."""
    with socket.create_connection(("127.0.0.1", port), WAIT) as connection:
        connection.sendall("".join(f"{command}\r\n" for command in commands).encode())
        with connection.makefile("rb") as stream:
            return [read_reply(stream) for _ in commands][-1]


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


@functools.cache
def netdb():
    """The program to test."""
    if given := os.environ.get("NETDB_BIN"):
        return Path(given).resolve()
    output_of("cargo", "build", "--quiet", "--release", "--bin", "netdb", cwd=HERE)
    about = json.loads(output_of("cargo", "metadata", "--format-version=1", "--no-deps", cwd=HERE))
    return Path(about["target_directory"]) / "release" / "netdb"


def free_ports():
    for port in random.sample(PORTS, len(PORTS)):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


def start_server(command, port, log, cleanup):
    def answers():
        with suppress(ConnectionError):
            return ask(port, "PING") == "PONG"
        return False

    process = Process(command, log)
    cleanup.callback(process.end)
    wait_until(answers, lambda: f"{log.stem} does not answer")
    return process


def start_proxy(port, targets, log, cleanup):
    command = [sys.executable, HERE / "proxy.py", *map(str, (port, *targets))]
    return start_server(command, port, log, cleanup)


def start_balancer(servers, logs, cleanup):
    """Returns one port that gives each new connection to the next node."""
    port = next(free_ports())
    start_proxy(port, servers.ports.values(), logs / "balancer.log", cleanup)
    return port


class Cluster:
    """Nodes with default settings and data on disk: three, or five with three replicas."""

    # An item goes back to its list if the node that was to hand it over dies.
    returns_items = True

    def __init__(self, logs, cleanup, is_sharded=False, is_relayed=False, nodes=None):
        self.directory, self.is_sharded = logs / "cluster", is_sharded
        nodes, free = nodes or (SHARDED_NODES if is_sharded else NODES), free_ports()
        self.ports = {node: next(free) for node in nodes}
        self.listening = self.advertised = {node: next(free) for node in nodes}
        self.processes, self.pids = {}, {}
        if is_relayed:
            self.relay = Relay(self.listening, self.pids)
            self.advertised = self.relay.ports
            cleanup.callback(self.relay.close)
        for node in nodes:
            cleanup.callback(self.kill_if_running, node)
            self.start(node)
        self.await_whole()

    def program(self):
        return netdb()

    def launch(self, node):
        home = self.directory / f"n{node}"
        home.mkdir(parents=True, exist_ok=True)
        command = [self.program(), "start", "--no-repl", "--name", f"n{node}", "--data", home / "data"]
        command += ["--cluster", f"programs-{self.listening[1]}", "--http", "off"]
        command += ["--listen", f":{self.listening[node]}", "--client", f":{self.ports[node]}"]
        command += ["--advertise", f":{self.advertised[node]}"]
        command += ["--replicas", str(REPLICAS)] if self.is_sharded else []
        # The first node has no seed at first, and so founds the cluster without waiting for one.
        for other in self.processes.keys() - {node}:
            command += ["--seed", f":{self.advertised[other]}"]
        settings = {name: text for name, text in os.environ.items() if not name.startswith("NETDB_")}
        with (home / "out").open("w") as out:
            self.processes[node] = Process(command, home / "log", env=settings, stdout=out)
        self.pids[node] = self.processes[node].pid
        (home / "process").write_text(f"{self.pids[node]}\n")

    def await_ready(self, node):
        def is_ready():
            if self.processes[node].poll() is not None:
                raise Failure(f"n{node} has ended")
            return " is ready: " in (self.directory / f"n{node}" / "out").read_text()

        wait_until(is_ready, lambda: f"n{node} is not ready")

    def await_whole(self):
        """Until all see each other, no data moves, and the rule for a split holds."""

        def is_whole(port):
            states = [fields(member)["state"] for member in ask(port, "NETDB MEMBERS")]
            if states != ["alive"] * len(self.ports):
                return False
            # The previous release, on which these runs must fail, knows no such command.
            with suppress(Failure):
                if fields(ask(port, "NETDB DECISIONS"))["mode"] in ("forming", "few-voters"):
                    return False
            return fields(ask(port, "NETDB REBALANCE"))["is_settled"]

        wait_until(lambda: all(map(is_whole, self.ports.values())), lambda: "the cluster is not whole")

    def owners(self, database, key, asked=1):
        """Whether each owner of a key decides it, as one node sees it."""
        reply = fields(ask(self.ports[asked], f"SELECT {database}", f"NETDB OWNERS {key}"))
        return {int(one["name"][1:]): one["decides"] for one in map(fields, reply["owners"])}

    def primary(self, database, key):
        """The node that decides a key now, once all agree."""
        named = set()

        def is_agreed():
            named.clear()
            for asked in self.ports:
                owners = self.owners(database, key, asked)
                named.add(next((node for node in owners if owners[node]), None))
            return len(named) == 1 and None not in named

        wait_until(is_agreed, lambda: f"the nodes do not agree on the primary of {key}: {named}")
        return named.pop()

    def beside(self, primary, database, key):
        """Two other nodes: an owner of the key and, if there is one, a node that is none."""
        owners = self.owners(database, key)
        others = sorted(self.ports.keys() - {primary}, key=lambda node: node not in owners)
        return others[0], others[-1]

    def start(self, node):
        self.launch(node)
        self.await_ready(node)

    def kill(self, node):
        self.processes[node].end()

    def kill_if_running(self, node):
        if node in self.processes:
            self.kill(node)

    def strike(self, fault, node):
        if fault == "kill":
            self.kill(node)
        elif fault == "pause":
            self.processes[node].send_signal(signal.SIGSTOP)
        else:
            self.relay.cut(node)

    def mend(self, fault, node):
        if fault == "kill":
            self.start(node)
        elif fault == "pause":
            self.processes[node].send_signal(signal.SIGCONT)
        else:
            self.relay.heal()


class ProxiedRedis:
    """One Redis that never fails. Only the ways to it do."""

    returns_items = is_sharded = False

    def __init__(self, logs, cleanup):
        self.logs, self.cleanup, self.proxies = logs, cleanup, {}
        self.port = self.reserve_port()
        self.ports = {node: self.reserve_port() for node in NODES}
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(self.port), "--save", ""]
        start_server(command, self.port, logs / "redis.log", cleanup)
        for node in NODES:
            self.start(node)

    def reserve_port(self):
        """A socket that is bound and does not listen keeps the port while its proxy is dead."""
        holder = self.cleanup.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return holder.getsockname()[1]

    def primary(self, _database, _key):
        return NODES[0]

    def start(self, node):
        log = self.logs / f"proxy-{node}.log"
        self.proxies[node] = start_proxy(self.ports[node], [self.port], log, self.cleanup)

    def kill(self, node):
        self.proxies[node].end()
