"""Nodes of any release on loopback, and clients of them, with Python's standard library only."""

import functools
import http.client
import os
import random
import signal
import socket
import subprocess
import time

START_WAIT = 90  # seconds until a node is ready, and until all see each other; a busy machine needs some
# Seconds. A client must not give up before its node: a late reply to a pop would lose its job.
ANSWER_WAIT = 90
# Below the ports of outgoing connections, which could take that of a stopped node, and above those of
# `cargo test`, whose nodes dial the addresses that a sample remembers.
PORTS = range(20_000, 30_000)


class Refused(Exception):
    """An error that a node answered; its first word says which."""


def encoded(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    command = b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
    return b"*%d\r\n%s" % (len(words), command)


class Client:
    """One connection that speaks RESP2. A narrow one holds only some dozen KiB of unread replies."""

    def __init__(self, port, tls=None, is_narrow=False):
        self.socket = socket.socket()
        self.socket.settimeout(ANSWER_WAIT)
        if is_narrow:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
            # The system sizes the node's buffer by the length of a segment.
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
        self.socket.connect(("127.0.0.1", port))
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.file = self.socket.makefile("rb")

    def __call__(self, *words):
        self.send(*words)
        answer = self.read()
        if isinstance(answer, Refused):
            raise answer
        return answer

    def send(self, *words):
        self.socket.sendall(encoded(words))

    def read(self):
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("connection closed")
        kind, rest = line[:1], line[1:-2]
        if kind == b"-":
            return Refused(rest.decode())
        if kind == b"+":
            return rest
        if kind == b":":
            return int(rest)
        if kind == b"$":
            return None if rest == b"-1" else self.file.read(int(rest) + 2)[:-2]
        return None if rest == b"-1" else [self.read() for _ in range(int(rest))]

    def close(self):
        self.file.close()
        self.socket.close()


UNTRIED_PORTS = iter(random.sample(PORTS, len(PORTS)))


def free_port():
    """A port that neither TCP nor UDP has in use, and that no earlier call has returned."""
    for port in UNTRIED_PORTS:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
    raise SystemExit("no port is free")


@functools.cache
def has_option(program, command, option):
    """The options of a program tell its release."""
    return option in subprocess.check_output([program, command, "--help"], text=True).split()


def release_of(program):
    """0 for the preview, 1 for 0.1, and 2 for 0.2 and later."""
    return has_option(program, "start", "--http") + has_option(program, "start", "--region")


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


class Node:
    """One node: its name, ports and data stay the same whatever program runs it."""

    def __init__(self, directory, cluster, name, flags):
        self.cluster, self.name, self.flags = cluster, name, flags
        self.port, self.client_port, self.http_port = free_port(), free_port(), free_port()
        self.seeds = []
        self.data = f"{directory}/{name}"
        self.password = None
        self.process = None

    def start(self, program):
        """Starts `program` and waits until it is ready."""
        self.launch(program)
        self.await_true("is not ready", self.is_ready)

    def launch(self, program):
        words = [program, "start", "--no-repl", "--name", self.name]
        words += [] if "--memory" in self.flags else ["--data", self.data]
        words += ["--cluster", self.cluster, "--listen", f":{self.port}"]
        words += ["--client", f":{self.client_port}", *self.flags]
        if "--http" not in self.flags and release_of(program) > 0:
            words += ["--http", f"127.0.0.1:{self.http_port}"]
        words += [word for seed in self.seeds for word in ("--seed", f":{seed}")]
        settings = {k: v for k, v in os.environ.items() if not k.startswith("NETDB_")}
        with open(f"{self.data}.out", "wb") as out, open(f"{self.data}.log", "ab") as log:
            self.process = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=out, stderr=log, env=settings
            )

    def is_ready(self):
        if self.process.poll() is not None:
            raise SystemExit(f"{self.name} ended:\n{self.log_tail()}")
        with open(f"{self.data}.out", "rb") as out:
            return b" is ready: " in out.read()

    def readyz(self):
        """The status and the text of `/readyz`; no status if the port is closed."""
        connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=ANSWER_WAIT)
        try:
            connection.request("GET", "/readyz")
            response = connection.getresponse()
            return response.status, response.read().decode().strip()
        except OSError as error:
            return None, str(error)
        finally:
            connection.close()

    def await_true(self, otherwise, condition):
        end = time.monotonic() + START_WAIT
        while not condition():
            if time.monotonic() > end:
                raise SystemExit(f"{self.name} {otherwise}:\n{self.log_tail()}")
            time.sleep(0.05)

    def log_tail(self):
        with open(f"{self.data}.log", errors="replace") as log:
            return "".join(log.readlines()[-20:])

    def stop(self, kill=False):
        stop_all([self], kill)

    def connect(self, is_narrow=False):
        client = Client(self.client_port, is_narrow=is_narrow)
        if self.password:
            client("AUTH", self.password)
        return client

    def ask(self, *words):
        client = self.connect()
        try:
            return client(*words)
        finally:
            client.close()

    def alive(self):
        """How many members it sees alive."""
        return sum(fields(member)[b"state"] == b"alive" for member in self.ask("NETDB", "MEMBERS"))

    def has_group(self):
        """Whether a group with a primary decides, in a sharded cluster one for each partition."""
        decisions = fields(self.ask("NETDB", "DECISIONS"))
        is_divided = decisions.get(b"groups") and not decisions[b"without_primary"]
        is_formed = decisions[b"mode"] in (b"majority", b"each-side", b"few-voters")
        return is_formed and bool(decisions[b"primary"] or is_divided)


def send_signal(all_nodes, number):
    for node in all_nodes:
        node.process.send_signal(number)


def stop_all(all_nodes, kill=False):
    """Ends those that run, all at the same time."""
    running = [node for node in all_nodes if node.process]
    send_signal(running, signal.SIGKILL if kill else signal.SIGTERM)
    for node in running:
        status = node.process.wait(START_WAIT)
        node.process = None
        if status != 0 and not kill:
            raise SystemExit(f"{node.name} ended with status {status}:\n{node.log_tail()}")


def cluster(directory, name, flags):
    """A node for each list of flags, not started. Each has all others for seeds: one that is its own
    only seed serves alone for a moment when it starts again."""
    all_nodes = [Node(directory, name, f"n{number}", own) for number, own in enumerate(flags, 1)]
    for node in all_nodes:
        node.seeds = [other.port for other in all_nodes if other is not node] or [node.port]
    return all_nodes


def found(all_nodes, program):
    """Starts a new cluster node by node, and waits until no data moves and its group has formed."""
    first, seeds = all_nodes[0], all_nodes[0].seeds
    first.seeds = [first.port]
    for node in all_nodes:
        node.start(program)
    first.seeds = seeds
    await_settled(all_nodes, program)


def start_all(all_nodes, program):
    """Starts the members of a cluster at the same time."""
    for node in all_nodes:
        node.launch(program)
    for node in all_nodes:
        node.await_true("is not ready", node.is_ready)
    await_settled(all_nodes, program)


def await_settled(all_nodes, program):
    await_whole(all_nodes)
    for node in all_nodes:
        node.await_true("still moves data", lambda: not fields(node.ask("NETDB", "REBALANCE"))[b"copies"])
        if release_of(program) > 1 and len(all_nodes) > 1:
            node.await_true("is in no group", node.has_group)


def await_whole(all_nodes):
    for node in all_nodes:
        node.await_true("does not see all others", lambda: node.alive() == len(all_nodes))
