"""A client that speaks RESP2. It never repeats a command and never reconnects, so it hides no fault."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator
from ssl import SSLContext
from typing import Any

from .ports import LOOPBACK
from .processes import WAIT, Failure

# The words of a command, or a line in which spaces separate them.
Command = Iterable[object]


class Refused(Failure):
    """An error reply. Its first word is the code."""


def encoded(command: Command) -> bytes:
    parts = command.split() if isinstance(command, str) else command
    words = [word if isinstance(word, bytes) else str(word).encode() for word in parts]
    return b"*%d\r\n%b" % (len(words), b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words))


def comparable(reply: object) -> object:
    """A reply that can be compared and counted. Of an error only the code counts."""
    if isinstance(reply, Refused):
        return "-" + str(reply).split()[0]
    return tuple(map(comparable, reply)) if isinstance(reply, list) else reply


def errors(reply: object) -> Iterator[Refused]:
    """All errors in a reply, at any depth."""
    if isinstance(reply, Refused):
        yield reply
    elif isinstance(reply, list):
        for item in reply:
            yield from errors(item)


def fields(reply: list[Any]) -> dict[Any, Any]:
    """A reply in which names and values alternate."""
    return dict(zip(reply[::2], reply[1::2]))


class Client:
    """One connection. Strings in replies are bytes, or text with `decode`.

    A narrow client holds only some dozen KiB of unread replies, so the server cannot write a long one.
    """

    def __init__(
        self,
        port: int,
        host: str = LOOPBACK,
        *,
        decode: bool = False,
        timeout: float = WAIT,
        connect_timeout: float | None = None,
        tls: SSLContext | None = None,
        is_narrow: bool = False,
    ) -> None:
        self.port, self.decode = port, decode
        self.socket = socket.socket()
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if is_narrow:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
            # The system sizes the server's buffer by the length of a segment.
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
        self.socket.settimeout(connect_timeout or timeout)
        self.socket.connect((host, port))
        self.socket.settimeout(timeout)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.file = self.socket.makefile("rb")

    def __enter__(self) -> Client:  # noqa: PYI034, because Python 3.9 has no typing.Self
        return self

    def __exit__(self, *_: object) -> None:
        self.file.close()
        self.socket.close()

    def __call__(self, *words: object) -> Any:
        """The reply to one command. Raises an error reply."""
        return self.all([words])[0]

    def all(self, commands: Iterable[Command]) -> list[Any]:
        """The replies to a pipeline. Raises the first error reply, once all replies are read."""
        replies = self.pipeline(commands)
        for error in errors(replies):
            raise error
        return replies

    def pipeline(self, commands: Iterable[Command]) -> list[Any]:
        """Writes all commands, and then reads their replies. An error reply is a value here."""
        requests = list(map(encoded, commands))
        self.socket.sendall(b"".join(requests))
        return [self.read() for _ in requests]

    def send(self, *words: object) -> None:
        self.socket.sendall(encoded(words))

    def read(self) -> Any:
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("the server has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"-":
            return Refused(rest.decode(errors="replace"))
        if kind == b":":
            return int(rest)
        if kind in b"*$" and rest == b"-1":
            return None
        if kind == b"*":
            return [self.read() for _ in range(int(rest))]
        if kind == b"$":
            length = int(rest)
            rest = self.file.read(length)
            if self.file.read(2) != b"\r\n":
                raise ConnectionResetError(f"the reply ends after {len(rest)} of {length} bytes")
        elif kind != b"+":
            raise Failure(f"this is no reply of RESP2: {line[:80]!r}")
        return rest.decode(errors="replace") if self.decode else rest

    def knows(self, command: str) -> bool:
        return bool(self("COMMAND", "INFO", command) != [None])


def ask(port: int, *commands: Command, host: str = LOOPBACK) -> Any:
    """The reply to the last of some commands on a new connection, with strings as text."""
    with Client(port, host, decode=True) as client:
        return client.all(commands)[-1]


def info(client: Client, section: str) -> dict[str, str]:
    """The fields of a section of INFO."""
    reply = client("INFO", section)
    lines = (reply if client.decode else reply.decode()).splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)
