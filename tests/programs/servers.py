"""What the programs connect to: three nodes, or as the control three proxies of one Redis."""

import socket
import sys
from contextlib import suppress
from pathlib import Path

from processes import WAIT, Failure, Process, output_of, wait_until

HERE = Path(__file__).resolve().parent
NODES = (1, 2, 3)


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


class Cluster:
    """Three nodes with default settings and data on disk."""

    # An item goes back to its list if the node that was to hand it over dies.
    returns_items = True

    def __init__(self, logs, cleanup):
        self.directory = logs / "cluster"
        for node in NODES:
            cleanup.callback(self.kill_if_running, node)
        self.control("up")
        files = {node: self.directory / f"n{node}" / "ports" for node in NODES}
        self.ports = {node: int(file.read_text().split()[1]) for node, file in files.items()}

    def control(self, *words):
        script = HERE.parent.parent / "scripts" / "cluster.sh"
        output_of(script, "--dir", self.directory, "--wait", str(WAIT), *words)

    def primary(self, database, key):
        explained = fields(ask(self.ports[1], f"SELECT {database}", f"NETDB.EXPLAIN {key}"))
        for owner in map(fields, explained["owners"]):
            if owner["decides"]:
                return int(owner["name"].removeprefix("n"))
        raise Failure(f"no owner decides {key}")

    def start(self, node):
        self.control("start", str(node))

    def kill(self, node):
        self.control("kill", str(node))

    def kill_if_running(self, node):
        with suppress(Failure):
            self.kill(node)


class ProxiedRedis:
    """One Redis that never fails. Only the ways to it do."""

    returns_items = False

    def __init__(self, logs, cleanup):
        self.logs, self.cleanup, self.proxies = logs, cleanup, {}
        self.port = self.reserve_port()
        self.ports = {node: self.reserve_port() for node in NODES}
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(self.port), "--save", ""]
        self.launch("redis", command, self.port)
        for node in NODES:
            self.start(node)

    def reserve_port(self):
        """A socket that is bound and does not listen keeps the port while its proxy is dead."""
        holder = self.cleanup.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return holder.getsockname()[1]

    def launch(self, name, command, port):
        def answers():
            with suppress(ConnectionError):
                return ask(port, "PING") == "PONG"
            return False

        process = Process(command, self.logs / f"{name}.log")
        self.cleanup.callback(process.end)
        wait_until(answers, lambda: f"{name} does not answer")
        return process

    def primary(self, _database, _key):
        return NODES[0]

    def start(self, node):
        command = [sys.executable, HERE / "proxy.py", str(self.ports[node]), str(self.port)]
        self.proxies[node] = self.launch(f"proxy-{node}", command, self.ports[node])

    def kill(self, node):
        self.proxies[node].end()
