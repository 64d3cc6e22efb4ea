"""The network between the nodes, in which one node can be cut off, or one link cut.

Each node advertises a port of the relay, which passes datagrams and streams on. While a node is cut
off, its datagrams are dropped and its streams stand still, in both directions: as with a pulled
cable, nobody is told. This needs no privileges and no test build, but Linux's /proc.
"""

import os
import socket
import threading
from contextlib import suppress
from pathlib import Path

LOOPBACK = "127.0.0.1"
CHUNK = 64 * 1024  # bytes; more than any datagram


def in_background(function, *arguments):
    def run():
        # Every loop here ends when its socket does.
        with suppress(OSError):
            function(*arguments)

    threading.Thread(target=run, daemon=True).start()


def bound_pair():
    """A socket for streams and one for datagrams, on the same port."""
    while True:
        streams, datagrams = socket.socket(), socket.socket(type=socket.SOCK_DGRAM)
        streams.bind((LOOPBACK, 0))
        with suppress(OSError):
            datagrams.bind(streams.getsockname())
            return streams, datagrams
        streams.close()
        datagrams.close()


def shut(*sockets):
    """Unlike `close`, this wakes the threads that wait for them."""
    for one in sockets:
        with suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)


class Relay:
    def __init__(self, listening, pids):
        """Both tell of each node: its own cluster port, and its process once it runs."""
        self.listening, self.pids = listening, pids
        self.fronts = {node: bound_pair() for node in listening}
        self.ports = {node: front.getsockname()[1] for node, (front, _) in self.fronts.items()}
        self.apart, self.whole, self.is_open = None, threading.Event(), True
        for node, (streams, _) in self.fronts.items():
            streams.listen()
            in_background(self.accept, node)
            in_background(self.pass_datagrams, node)

    def cut(self, *ends):
        """Cuts all links of one node, or the link between two."""
        self.whole.clear()
        self.apart = set(ends)

    def heal(self):
        self.apart = None
        self.whole.set()

    def close(self):
        self.is_open = False
        self.heal()
        for front in self.fronts.values():
            shut(*front)
            for one in front:
                one.close()

    def is_cut(self, ends):
        apart = self.apart
        return apart is not None and apart.issubset(ends)

    def pass_datagrams(self, to):
        senders = {(LOOPBACK, port): node for node, port in self.listening.items()}
        while self.is_open:
            data, address = self.fronts[to][1].recvfrom(CHUNK)
            sender = senders.get(address)
            if sender and not self.is_cut((sender, to)):
                # From the sender's advertised port, so that an answer comes this way too.
                self.fronts[sender][1].sendto(data, (LOOPBACK, self.listening[to]))

    def accept(self, to):
        while self.is_open:
            in_background(self.join, self.fronts[to][0].accept()[0], to)

    def join(self, near, to):
        with near:
            if not (sender := self.node_behind(near)):
                return
            with socket.create_connection((LOOPBACK, self.listening[to])) as far:
                in_background(self.pass_stream, far, near, (sender, to))
                self.pass_stream(near, far, (sender, to))

    def pass_stream(self, source, sink, ends):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            while data := source.recv(CHUNK):
                self.await_link(ends)
                sink.sendall(data)
        finally:
            self.await_link(ends)
            shut(source, sink)

    def await_link(self, ends):
        if self.is_cut(ends):
            self.whole.wait()

    def node_behind(self, stream):
        """The node whose process has the other end of an accepted stream."""
        ports = [f"{port:04X}" for _, port in (stream.getpeername(), stream.getsockname())]
        rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
        names = {f"socket:[{row[9]}]" for row in rows if [row[1][-4:], row[2][-4:]] == ports}
        for node, pid in list(self.pids.items()):
            for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
                with suppress(OSError):
                    if os.readlink(descriptor) in names:
                        return node
        return None
