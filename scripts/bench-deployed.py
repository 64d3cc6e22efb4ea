#!/usr/bin/env python3
"""What a user gets: three nodes on disk with default settings, beside a Redis with two replicas and
`appendfsync everysec`. The client talks to a node that is not the primary, and to the primary.
Requests per second, and the CPU of all three servers per request, medians of three alternating rounds.
usage: NETDB_BIN=target/release/netdb scripts/bench-deployed.py [get,set,incr,...] [50x1,50x16,1x64]   (clients x in flight)
REDIS names another redis-server or valkey-server; MEMORY=1 runs both without a disk."""
import atexit, os, shutil, socket, subprocess, sys, tempfile, time

if {"-h", "--help"} & set(sys.argv):
    print(__doc__)
    sys.exit()

BIN = os.environ.get("NETDB_BIN", "target/release/netdb")
REDIS = os.environ.get("REDIS", "redis-server")
MEMORY = bool(os.environ.get("MEMORY"))
VALUE = "x" * 100
JOB = ("local id = redis.call('INCR', 'q:id'); redis.call('HSET', 'q:' .. id, 'data', ARGV[1], 'tries', 0); "
       "redis.call('LPUSH', KEYS[1], id); local job = redis.call('RPOP', KEYS[1]); return redis.call('DEL', 'q:' .. job)")
TESTS = {
    "set": ["SET", "k:__rand_int__", VALUE], "get": ["GET", "k:__rand_int__"], "incr": ["INCR", "n:__rand_int__"],
    "hset": ["HSET", "h:__rand_int__", "f", VALUE], "lpush": ["LPUSH", "list", VALUE], "rpop": ["RPOP", "list"],
    "zadd": ["ZADD", "board", "__rand_int__", "m:__rand_int__"], "xadd": ["XADD", "log", "*", "f", VALUE],
    "lock": ["SET", "l:__rand_int__", "me", "NX", "PX", "500"], "job": ["EVAL", JOB, "1", "q:wait", VALUE],
}
tests = sys.argv[1].split(",") if len(sys.argv) > 1 else list(TESTS)
shapes = [tuple(map(int, s.split("x"))) for s in (sys.argv[2] if len(sys.argv) > 2 else "50x1,50x16,1x64").split(",")]
tmp = tempfile.mkdtemp(prefix="deployed-")
atexit.register(shutil.rmtree, tmp, True)

def port():
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return s.getsockname()[1]

def cli(at, *words):
    return subprocess.run(["redis-cli", "-p", str(at), *words], capture_output=True, text=True).stdout

def cpu(pids):
    fields = [open(f"/proc/{pid}/stat").read().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(f[11]) + int(f[12]) for f in fields) / os.sysconf("SC_CLK_TCK")

def start(command):
    p = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    atexit.register(lambda: (p.kill(), p.wait()))
    return p.pid

seed, clients, ours = port(), {f"n{i}": port() for i in range(3)}, []
for name, at in clients.items():
    ours.append(start([BIN, "start", "--no-repl", "--http", "off", "--name", name, "--cluster", f"deployed-{os.getpid()}",
                       "--client", f"127.0.0.1:{at}", "--listen", f"127.0.0.1:{port() if ours else seed}", "--seed", f"127.0.0.1:{seed}",
                       *(["--memory"] if MEMORY else ["--data", f"{tmp}/{name}"])]))
master, theirs = port(), []
for i in range(3):
    os.mkdir(f"{tmp}/r{i}")
    theirs.append(start([REDIS, "--port", str(port() if i else master), "--bind", "127.0.0.1", "--save", "", "--dir", f"{tmp}/r{i}",
                         "--appendonly", "no" if MEMORY else "yes", *(["--replicaof", "127.0.0.1", str(master)] if i else [])]))
time.sleep(9)
primary = next(word for word in cli(clients["n0"], "NETDB", "OWNERS", "list").split() if word in clients)
other = next(name for name in clients if name != primary)
sides = {"other": (clients[other], ours), "primary": (clients[primary], ours), "redis": (master, theirs)}

def run(side, test, shape, n):
    at, pids = sides[side]
    def bench(words, shape):
        return subprocess.run(["redis-benchmark", "-p", str(at), "-n", str(n), "-c", str(shape[0]), "-P", str(shape[1]), "--csv",
                               "-r", "100000", *words], capture_output=True, text=True)
    if test == "rpop": bench(TESTS["lpush"], (8, 16))
    before, began = cpu(pids), time.time()
    out = bench(TESTS[test], shape)
    if out.returncode: sys.exit(f"{test} on {side}: {out.stderr.strip()[-200:]}")
    return float(out.stdout.splitlines()[-1].split('","')[-7]), (cpu(pids) - before) * 1e6 / n, time.time() - began

print("| test | clients x in flight | req/s, not the primary | on the primary | Redis | ratio | on the primary | µs CPU | Redis | ratio |")
print("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|")
for shape in shapes:
    for test in tests:
        # About a second a round, whatever the speed.
        size = {side: max(3200, int(run(side, test, shape, 3200)[0]) // 3200 * 3200) for side in sides}
        rounds = [{side: run(side, test, shape, min(size[side], 320000)) for side in sides} for _ in range(3)]
        rate, cost = ({side: sorted(r[side][i] for r in rounds)[1] for side in sides} for i in (0, 1))
        print(f"| {test} | {shape[0]}x{shape[1]} | {rate['other']:.0f} | {rate['primary']:.0f} | {rate['redis']:.0f} | {rate['other'] / rate['redis']:.3f} | "
              f"{rate['primary'] / rate['redis']:.3f} | {cost['other']:.1f} | {cost['redis']:.1f} | {cost['other'] / max(cost['redis'], .01):.1f} |", flush=True)
