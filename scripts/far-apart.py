#!/usr/bin/env python3
"""Nodes with a delay between them, on loopback: what a command costs in round trips.
Each node is a site of scripts/relay.py, and none has a --region; clients are next to their nodes.
usage: NETDB_BIN=target/release/netdb scripts/far-apart.py [ROUND_TRIP_MS] [--nodes 3|5] [--replicas N] [flags for all nodes ...]
With fewer replicas than nodes the cluster is sharded. All keys have one tag, so they have one primary."""
import argparse, atexit, os, pathlib, shutil, socket, subprocess, sys, tempfile, time

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "benches"))
from round_trips import Client, Q, count_trips, print_table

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

def port():
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return s.getsockname()[1]

pathlib.Path(tmp, "network").write_text(f"{TRIP * 1000} 0")
relay = subprocess.Popen([sys.executable, "-B", pathlib.Path(__file__).with_name("relay.py"), tmp])
atexit.register(lambda: (relay.kill(), relay.wait()))
nodes = {f"n{i}": (port(), port(), port()) for i in range(options.nodes)}
for name, (listen, advertised, client) in nodes.items():
    (folder := pathlib.Path(tmp, name)).mkdir()
    (folder / "region").write_text(name)
    (folder / "ports").write_text(f"{listen} {client} {advertised}")
    p = subprocess.Popen([BIN, "start", "--no-repl", "--http", "off", "--name", name, "--zone", name, "--cluster", f"far-{os.getpid()}",
                          "--data", folder / "data", "--listen", f"127.0.0.1:{listen}", "--advertise", f"127.0.0.1:{advertised}",
                          "--client", f"127.0.0.1:{client}", "--seed", f"127.0.0.1:{nodes['n0'][1]}", *FLAGS],
                         stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    atexit.register(lambda p=p: (p.kill(), p.wait()))
    (folder / "process").write_text(str(p.pid))
    time.sleep(.5)
# Until the nodes have handed over their partitions and elected a primary.
time.sleep(12)

def words(value): return [value] if isinstance(value, str) else [w for v in value or [] for w in words(v)]
told = Client(nodes["n0"][2])(["NETDB", "OWNERS", Q])[0]
owners = [w for text in words(told[told.index("owners") + 1]) for w in text.split() if w in nodes]
places = {"on the primary": owners[:1], "on another owner": owners[1:2], "on a node without a copy": [n for n in nodes if n not in owners][:1]}
places = {place: names[0] for place, names in places.items() if names}
print_table(TRIP, {place: count_trips(nodes[name][2], TRIP) for place, name in places.items()})
