"""Servers on loopback that end with their `with`, and a client for them."""

import contextlib
import os
import pathlib
import shutil
import socket
import subprocess
import time

START_SECONDS = 300


class Refused(Exception):
    pass


class Client:
    def __init__(self, port):
        self.port = port
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.input = self.socket.makefile("rb")

    def __call__(self, *words):
        return self.all([words])[0]

    def all(self, commands):
        """The replies to a pipeline, whose commands are lines or lists of words."""
        out = bytearray()
        for words in commands:
            words = words.split() if isinstance(words, str) else words
            out += b"*%d\r\n" % len(words)
            for word in words:
                word = word if isinstance(word, bytes) else str(word).encode()
                out += b"$%d\r\n%s\r\n" % (len(word), word)
        self.socket.sendall(out)
        return [self.reply() for _ in commands]

    def reply(self):
        line = self.input.readline()
        kind, rest = line[:1], line[1:-2]
        if kind in (b"-", b""):
            raise Refused(rest.decode())
        if kind == b"+":
            return rest
        if kind == b":":
            return int(rest)
        if rest == b"-1":
            return None
        if kind == b"$":
            return self.input.read(int(rest) + 2)[:-2]
        return [self.reply() for _ in range(int(rest))]

    def knows(self, command):
        return self("COMMAND", "INFO", command) != [None]


def program():
    """The netdb to test. It will find none of its variables."""
    path = os.environ.get("NETDB_BIN")
    if not path:
        root = pathlib.Path(__file__).resolve().parents[2]
        subprocess.run(["cargo", "build", "--quiet", "--release"], cwd=root, check=True)
        path = root / os.environ.get("CARGO_TARGET_DIR", "target") / "release/netdb"
    for name in [name for name in os.environ if name.startswith("NETDB_")]:
        del os.environ[name]
    return os.path.abspath(shutil.which(path) or path)


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@contextlib.contextmanager
def process(words, **options):
    child = subprocess.Popen([str(word) for word in words], stdin=subprocess.DEVNULL, **options)
    try:
        yield child
    finally:
        child.kill()
        child.wait()


@contextlib.contextmanager
def server(words, port, directory):
    log = directory / f"{port}.log"
    with log.open("w") as out, process(words, stdout=out, stderr=out) as child:
        deadline = time.monotonic() + START_SECONDS
        while True:
            try:
                client = Client(port)
                client("EXISTS", "key")
                break
            except (OSError, Refused):
                if child.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"{words[0]} does not start:\n{log.read_text()}")
                time.sleep(0.05)
        yield client


def redis(directory, file, *more):
    port = free_port()
    words = [os.environ.get("REDIS_SERVER", "redis-server"), "--bind", "127.0.0.1", "--port", port]
    words += ["--dir", directory, "--dbfilename", file, "--save", "", "--repl-diskless-sync-delay", 0]
    words += ["--enable-debug-command", "local", "--sanitize-dump-payload", "yes", *more]
    return server(words, port, directory)


def netdb(program, directory):
    port = free_port()
    words = [program, "start", "--no-repl", "--cluster", f"import-{port}", "--data", directory / str(port)]
    words += ["--listen", f"127.0.0.1:{free_port()}", "--client", f"127.0.0.1:{port}"]
    return server(words, port, directory)
