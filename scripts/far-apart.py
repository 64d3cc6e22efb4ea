#!/usr/bin/env python3
"""Nodes with a delay between them, on loopback: what a command costs in round trips.
Each node advertises a relay that holds its datagrams and streams back; clients are next to their nodes.
usage: NETDB_BIN=target/release/netdb scripts/far-apart.py [ROUND_TRIP_MS] [--nodes 3|5] [--replicas N] [flags for all nodes ...]
With fewer replicas than nodes the cluster is sharded. All keys have one tag, so they have one primary."""
import argparse, asyncio, atexit, os, shutil, socket, statistics, subprocess, sys, tempfile, threading, time

if {"-h", "--help"} & set(sys.argv):
    print(__doc__)
    sys.exit()

BIN = os.environ.get("NETDB_BIN", "target/release/netdb")
TRIP = float(sys.argv.pop(1) if sys.argv[1:] and not sys.argv[1].startswith("-") else 40) / 1000
parser = argparse.ArgumentParser(allow_abbrev=False)
parser.add_argument("--nodes", type=int, choices=(3, 5), default=3)
parser.add_argument("--replicas", type=int)
options, FLAGS = parser.parse_known_args()
if options.replicas: FLAGS += ["--replicas", str(options.replicas)]
tmp = tempfile.mkdtemp(prefix="far-")
atexit.register(shutil.rmtree, tmp, True)
loop = asyncio.new_event_loop()

def port():
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return s.getsockname()[1]

async def pump(reader, writer):
    late = asyncio.Queue()
    async def deliver():
        while (item := await late.get())[1]:
            await asyncio.sleep(max(0, item[0] - loop.time()))
            writer.write(item[1])
        writer.close()
    delivery = asyncio.create_task(deliver())
    try:
        while data := await reader.read(1 << 16): late.put_nowait((loop.time() + TRIP / 2, data))
    except OSError: pass
    late.put_nowait((0, b""))
    await delivery

class Datagrams(asyncio.DatagramProtocol):
    """Passes datagrams on from a port of its own for each sender, and the answers back."""
    def __init__(self, to): self.to, self.senders = to, {}
    def connection_made(self, transport): self.transport = transport
    def datagram_received(self, data, sender):
        if sender not in self.senders:
            s = self.senders[sender] = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            s.bind(("127.0.0.1", 0))
            loop.add_reader(s, lambda: loop.call_later(TRIP / 2, self.transport.sendto, s.recv(1 << 16), sender))
        loop.call_later(TRIP / 2, self.senders[sender].sendto, data, ("127.0.0.1", self.to))

async def relay(at, to):
    async def stream(reader, writer):
        try: their_reader, their_writer = await asyncio.open_connection("127.0.0.1", to)
        except OSError: return writer.close()
        await asyncio.gather(pump(reader, their_writer), pump(their_reader, writer))
    await asyncio.start_server(stream, "127.0.0.1", at)
    await loop.create_datagram_endpoint(lambda: Datagrams(to), local_addr=("127.0.0.1", at))

class Client:
    def __init__(self, at):
        self.socket = socket.create_connection(("127.0.0.1", at), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
    def read(self):
        line = self.file.readline()
        kind, rest = line[:1], line[1:-2].decode()
        if kind == b"-": raise RuntimeError(rest)
        if kind == b"$": return None if rest == "-1" else self.file.read(int(rest) + 2)[:-2].decode()
        return [self.read() for _ in range(int(rest))] if kind == b"*" else rest
    def __call__(self, *commands):
        self.socket.sendall("".join(f"*{len(c)}\r\n" + "".join(f"${len(w)}\r\n{w}\r\n" for w in c) for c in commands).encode())
        return [self.read() for _ in commands]

threading.Thread(target=loop.run_forever, daemon=True).start()
nodes = {f"n{i}": (port(), port(), port()) for i in range(options.nodes)}
for name, (listen, advertised, client) in nodes.items():
    asyncio.run_coroutine_threadsafe(relay(advertised, listen), loop).result()
    p = subprocess.Popen([BIN, "start", "--no-repl", "--http", "off", "--name", name, "--zone", name, "--cluster", f"far-{os.getpid()}",
                          "--data", f"{tmp}/{name}", "--listen", f"127.0.0.1:{listen}", "--advertise", f"127.0.0.1:{advertised}",
                          "--client", f"127.0.0.1:{client}", "--seed", f"127.0.0.1:{nodes['n0'][1]}", *FLAGS],
                         stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    atexit.register(lambda p=p: (p.kill(), p.wait()))
    time.sleep(.5)
# Until the nodes have handed over their partitions and elected a primary.
time.sleep(12)

def words(value): return [value] if isinstance(value, str) else [w for v in value or [] for w in words(v)]
K, N, Q, LOCK, Z, S = (f"{{far}}{key}" for key in ("k", "n", "q", "lock", "z", "s"))
told = Client(nodes["n0"][2])(["NETDB", "OWNERS", Q])[0]
owners = [w for text in words(told[told.index("owners") + 1]) for w in text.split() if w in nodes]
places = {"on the primary": owners[:1], "on another owner": owners[1:2], "on a node without a copy": [n for n in nodes if n not in owners][:1]}
places = {place: names[0] for place, names in places.items() if names}
SCRIPT = ["EVAL", "redis.call('INCR', KEYS[1]); return redis.call('LPUSH', KEYS[2], 'job')", "2", N, Q]
TRANSACTION = [["MULTI"], ["INCR", N], ["EXPIRE", N, "60"], ["EXEC"]]
CASES = {
    "GET": [["GET", K]], "SET": [["SET", K, "v"]], "INCR": [["INCR", N]], "SET NX PX": [["SET", LOCK, "me", "NX", "PX", "1"]],
    "LPUSH": [["LPUSH", Q, "job"]], "RPOP": [["RPOP", Q]], "ZADD": [["ZADD", Z, "1", "m"]], "XADD": [["XADD", S, "*", "f", "v"]],
    "XRANGE": [["XRANGE", S, "-", "+", "COUNT", "1"]], "script": [SCRIPT], "MULTI INCR EXPIRE EXEC": TRANSACTION,
    "pipeline of 20 SET": [["SET", f"{K}{i}", "v"] for i in range(20)], "pipeline of 20 INCR": [["INCR", f"{N}{i}"] for i in range(20)],
    "pipeline of 20 LPUSH": [["LPUSH", Q, "job"]] * 20, "pipeline of 20 RPOP": [["RPOP", Q]] * 20,
    "pipeline of 20 XADD": [["XADD", S, "*", "f", "v"]] * 20, "pipeline of 20 scripts": [SCRIPT] * 20,
    "pipeline of 20 transactions": TRANSACTION * 20,
    "a script from each of 20 clients": None,
}
print(f"| round trips of {TRIP * 1000:.0f} ms | {' | '.join(places)} |\n|---|{'--:|' * len(places)}")
for case, commands in CASES.items():
    trips = []
    for name in places.values():
        crowd, took = [Client(nodes[name][2]) for _ in range(1 if commands else 20)], []
        for _ in range(5):
            began = time.perf_counter()
            calls = [threading.Thread(target=c, args=commands or CASES["script"]) for c in crowd] if not commands else []
            for call in calls: call.start()
            for call in calls: call.join()
            if commands: crowd[0](*commands)
            took.append(time.perf_counter() - began)
        trips.append(statistics.median(took) / TRIP)
    print(f"| {case} |" + "".join(f" {count:.1f} |" for count in trips), flush=True)
