"""Nodes of any revision on loopback, and clients of them, with Python's standard library only."""

import os
import socket
import subprocess
import time

START_WAIT = 90  # seconds until a node is ready, and until all see each other; a busy machine needs some
ANSWER_WAIT = 10  # seconds; longer than a node lets any request wait


class Refused(Exception):
    """An error that a node answered; its first word says which."""


def encoded(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    command = b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
    return b"*%d\r\n%s" % (len(words), command)


class Client:
    """One connection that speaks RESP2."""

    def __init__(self, port, tls=None):
        self.socket = socket.create_connection(("127.0.0.1", port), ANSWER_WAIT)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.file = self.socket.makefile("rb")

    def __call__(self, *words):
        self.socket.sendall(encoded(words))
        answer = self.read()
        if isinstance(answer, Refused):
            raise answer
        return answer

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


def free_port():
    """A port that neither TCP nor UDP has in use."""
    while True:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.bind(("127.0.0.1", 0))
            try:
                udp.bind(tcp.getsockname())
            except OSError:
                continue
            return tcp.getsockname()[1]


class Node:
    """One node: its name, ports and data stay the same whatever program runs it."""

    def __init__(self, directory, cluster, name, flags):
        self.cluster, self.name, self.flags = cluster, name, flags
        self.port, self.client_port = free_port(), free_port()
        self.seeds = []
        self.data = f"{directory}/{name}"
        self.process = None

    def start(self, program):
        """Starts `program` and waits until it is ready."""
        words = [program, "start", "--no-repl", "--name", self.name]
        words += [] if "--memory" in self.flags else ["--data", self.data]
        words += ["--cluster", self.cluster, "--listen", f":{self.port}"]
        words += ["--client", f":{self.client_port}", *self.flags]
        words += [word for seed in self.seeds for word in ("--seed", f":{seed}")]
        settings = {k: v for k, v in os.environ.items() if not k.startswith("NETDB_")}
        with open(f"{self.data}.out", "wb") as out, open(f"{self.data}.log", "ab") as log:
            self.process = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=out, stderr=log, env=settings
            )
        self.await_true("is not ready", self.is_ready)

    def is_ready(self):
        if self.process.poll() is not None:
            raise SystemExit(f"{self.name} ended:\n{self.log_tail()}")
        with open(f"{self.data}.out", "rb") as out:
            return b" is ready: " in out.read()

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
        if self.process is None:
            return
        (self.process.kill if kill else self.process.terminate)()
        status = self.process.wait(START_WAIT)
        self.process = None
        if status != 0 and not kill:
            raise SystemExit(f"{self.name} ended with status {status}:\n{self.log_tail()}")

    def connect(self):
        return Client(self.client_port)

    def ask(self, *words):
        client = self.connect()
        try:
            return client(*words)
        finally:
            client.close()

    def alive(self):
        """How many members it sees alive."""
        members = self.ask("NETDB", "MEMBERS")
        return sum(dict(zip(fields[::2], fields[1::2]))[b"state"] == b"alive" for fields in members)


def start_cluster(directory, name, program, count, flags):
    """`count` nodes that all see each other. Each has all others for seeds: one that is its own
    only seed serves alone for a moment when it starts again."""
    nodes = [Node(directory, name, f"n{number}", flags) for number in range(1, count + 1)]
    for node in nodes:
        node.seeds = [other.port for other in nodes if other is not node]
        node.start(program)
    await_whole(nodes)
    return nodes


def without_the_third(directory, program):
    """The three nodes of the sample of a93a078, of which `program` runs the first two. The roster
    names the third, which is not started."""
    archive = os.path.join(os.path.dirname(__file__), "../samples/a93a078/replicated.tar.gz")
    subprocess.run(["tar", "-C", directory, "-xzf", archive], check=True)
    nodes = [Node(directory, "sample", f"n{number}", ["--partitions", "8"]) for number in (1, 2, 3)]
    for node in nodes:
        node.seeds = [other.port for other in nodes[:2] if other is not node]
    for node in nodes[:2]:
        node.start(program)
    await_whole(nodes[:2])
    return nodes


def await_whole(nodes):
    for node in nodes:
        node.await_true("does not see all others", lambda: node.alive() == len(nodes))
