"""Writes what the gate reads of a release: the data directories of clusters that have everything.

    python3 tests/upgrade/record.py PROGRAM DIRECTORY [CLUSTER...]

Each cluster is filled and restarted, so that it has tables. Under load it is stopped, which gives
`CLUSTER-stopped.tar.gz`, and after a further start killed, which gives `CLUSTER-killed.tar.gz`.
An archive has the directories of the nodes and `expected.json`, and the first one also a backup.
Bytes are text in the JSON, each a character of Latin-1:

    flags     the options of each node
    login     the commands with which a connection begins
    data      commands with their answers, which the backup and the payloads must give too
    settings  the same for users, scripts and settings, and for what only the directories have
    load      commands, with the items that each answer must have and those that it may have
    payloads  commands that restore what DUMP and FUNCTION DUMP gave

`contents.txt` says what the journals of each node hold. A sample that lacks a state for which it is
made is not written. Samples of a release are written once and never changed.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time

import load
import nodes
from journals import Journals, mention

# Few, because each costs a file some bytes.
PARTITIONS = ["--partitions", "8"]
# Each with the first release that has it, and the options of its nodes.
CLUSTERS = {
    "lone": (0, [[]]),
    "pair": (1, [["--key-placement", "hash"]] * 2),
    "full": (1, [[]] * 3),
    "sharded": (1, [["--replicas", "3"]] * 4),
    # Five voters apply an entry later than they store it. With these fsyncs, a copy of a directory
    # trusts its log; the killed nodes of the other clusters must begin their groups again.
    "regions": (2, [["--region", name, "--durability", "always"] for name in "aabbc"]),
}
DECISIONS_OF_LOAD = 40  # before each end; each costs a journal some hundred bytes
FAR_MS = load.LOCK_ENDS_MS
BINARY = bytes(range(256))
LONG_KEY = "k" * 70_000  # more than a place in the database holds
SCRIPT = "return redis.call('GET', KEYS[1])"
SCRIPT_NAME = "d3c21d0c2b9ca22f82737626a27bcaf5d288f99f"
LIBRARY = "#!lua name=sample\nredis.register_function('length', function(keys) return redis.call('LLEN', keys[1]) end)"
# The decision that a killed cluster has logged and not applied.
UNAPPLIED = b"written by an entry that was not applied"
SET_BOTH = "redis.call('SET', KEYS[1], ARGV[1]) redis.call('RPUSH', KEYS[2], ARGV[1])"
LATE_KEYS = ["{late}:value", "{late}:list"]

# The lists below have one item for each release, with what that release added.
FILL = [
    [
        ["SET", "string", "value"],
        ["SET", "empty", ""],
        ["SET", BINARY, BINARY[::-1]],
        ["SET", "long", "0123456789" * 500],
        ["SET", "ends", "in 2100", "PXAT", FAR_MS],
        ["SET", "gone", "x"],
        ["DEL", "gone"],
        ["INCRBY", "number", 40],
        ["INCRBYFLOAT", "decimal", "1.25"],
        ["SADD", "set", "a", "b", BINARY, ""],
        ["SREM", "set", "b"],
        ["SADD", "set that ends", "member"],
        ["PEXPIREAT", "set that ends", FAR_MS],
        ["HSET", "hash", "field", "value", "empty", "", BINARY, BINARY],
        ["HINCRBY", "hash", "number", 40],
        ["HDEL", "hash", "empty"],
        ["SADD", "set that went", "member"],
        ["DEL", "set that went"],
        ["SADD", "large set", *range(40)],
    ],
    [
        ["RPUSH", "list", *range(100), BINARY],
        ["LREM", "list", 1, 7],
        ["LINSERT", "list", "BEFORE", 50, "inserted"],
        ["LSET", "list", 3, "changed"],
        ["LPOP", "list"],
        ["ZADD", "scores", "-inf", "least", *(word for n in range(60) for word in (n / 4, f"m{n}"))],
        ["ZINCRBY", "scores", "0.5", "m1"],
        ["ZPOPMAX", "scores"],
        *(["XADD", "stream", n, "field", n] for n in range(1, 9)),
        ["XDEL", "stream", 8],
        ["XTRIM", "stream", "MAXLEN", 6],
        ["XGROUP", "CREATE", "stream", "group", 0],
        ["XREADGROUP", "GROUP", "group", "ann", "COUNT", 3, "STREAMS", "stream", ">"],
        ["XACK", "stream", "group", 3],
        ["HSET", "fields", "z", 1, "y", 2, "x", 3],
        ["HPEXPIREAT", "fields", FAR_MS, "FIELDS", 1, "y"],
        ["SETBIT", "bits", 1000, 1],
        ["PFADD", "visitors", *range(30)],
        ["GEOADD", "places", "13.361389", "38.115556", "Palermo"],
        ["SELECT", 2],
        ["SET", "string", "of another database"],
        ["SWAPDB", 2, 3],
        ["SELECT", 0],
        ["SCRIPT", "LOAD", SCRIPT],
        ["FUNCTION", "LOAD", LIBRARY],
        ["ACL", "SETUSER", "app", "on", ">secret", "~app:*", "&news", "+@read", "-keys", "(+set ~own)"],
    ],
    [
        ["SET", LONG_KEY, "of a long key"],
        ["CONFIG", "SET", "notify-keyspace-events", "Kg"],
        ["CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "volatile-lru"],
        ["CONFIG", "SET", "database-limits", "1:256MB:allkeys-lru"],
    ],
]
# By another node, so that there is more than one actor.
CHANGE = [["INCRBY", "number", 2], ["INCRBYFLOAT", "decimal", "0.25"], ["HINCRBY", "hash", "number", 2]]

STRINGS = ["string", "empty", BINARY, "long", "ends", "gone", "number", "decimal", "siblings"]
SETS = ["set", "set that ends", "set that went", "large set"]
KEYS = [
    [*STRINGS, *SETS, "hash"],
    ["list", "scores", "stream", "twins", "fields", "bits", "visitors", "places"],
    [LONG_KEY],
]
DATA = [
    [
        *(["GET", key] for key in STRINGS),
        *(["SMEMBERS", key] for key in SETS),
        ["HKEYS", "hash"],
        ["HMGET", "hash", "field", "empty", BINARY, "number"],
    ],
    [
        ["LRANGE", "list", 0, -1],
        ["ZRANGE", "scores", 0, -1, "WITHSCORES"],
        ["XRANGE", "stream", "-", "+"],
        ["XPENDING", "stream", "group"],
        ["XRANGE", "twins", "-", "+"],
        ["HPEXPIRETIME", "fields", "FIELDS", 3, "x", "y", "z"],
        ["BITPOS", "bits", 1],
        ["PFCOUNT", "visitors"],
        ["GEOHASH", "places", "Palermo"],
        ["FCALL", "length", 1, "list"],
        ["SELECT", 3],
        ["GET", "string"],
        ["SELECT", 0],
    ],
    [["GET", LONG_KEY], ["XINFO", "GROUPS", "stream"]],
]
SETTINGS = [
    [],
    [
        ["EVALSHA", SCRIPT_NAME, 1, "string"],
        ["ACL", "USERS"],
        ["ACL", "DRYRUN", "app", "GET", "app:1"],
        ["ACL", "DRYRUN", "app", "SET", "own", "value"],
    ],
    [
        ["ACL", "GETUSER", "app"],
        ["HGETALL", "fields"],
        *(["CONFIG", "GET", name] for name in ["notify-keyspace-events", "maxmemory", "maxmemory-policy"]),
        ["CONFIG", "GET", "database-limits"],
    ],
]


def text(value):
    if isinstance(value, (list, tuple)):
        return [text(item) for item in value]
    return value.decode("latin-1") if isinstance(value, bytes) else value


def as_command(words):
    return [text(word) if isinstance(word, bytes) else str(word) for word in words]


class Recording:
    """One cluster of a release, and what its samples are expected to answer."""

    def __init__(self, program, name, work):
        self.program, self.name, self.work = program, name, work
        self.release = nodes.release_of(program)
        flags = [[*PARTITIONS, *own] for own in CLUSTERS[name][1]]
        # Ids of nodes are made of the cluster's name, so whoever goes on with the directories needs it.
        self.nodes = nodes.cluster(work, f"sample-{name}", flags)
        self.expected = {"flags": {node.name: list(node.flags) for node in self.nodes}, "login": []}
        self.has_groups = self.release > 1 and len(self.nodes) > 1

    def of_release(self, lists):
        return [item for items in lists[: self.release + 1] for item in items]

    def fill(self):
        if self.name == "pair":
            self.use_password("of the first start")
        nodes.found(self.nodes, self.program)
        client = self.nodes[0].connect()
        for words in self.of_release(FILL):
            client(*words)
        for words in CHANGE:
            self.nodes[-1].ask(*words)
        if self.name == "pair":
            self.change_password("of CONFIG SET")
            self.write_apart()
        nodes.stop_all(self.nodes)
        nodes.start_all(self.nodes, self.program)
        kinds = [[word, key] for key in self.of_release(KEYS) for word in ("TYPE", "PEXPIRETIME")]
        self.expected["data"] = self.agreed(self.of_release(DATA) + kinds)
        self.expected["settings"] = self.agreed(self.of_release(SETTINGS))
        self.expected["payloads"] = [as_command(words) for words in self.payloads()]

    def use_password(self, password):
        with open(os.open(f"{self.work}/password", os.O_CREAT | os.O_WRONLY, 0o600), "w") as file:
            file.write(password + "\n")
        for node in self.nodes:
            node.flags += ["--password-file", f"{self.work}/password"]
            node.password = password
        self.expected["login"] = [["AUTH", password]]

    def change_password(self, password):
        """A node that did not know the password of its last start would set that of its file again."""
        if self.release > 1:
            self.nodes[0].ask("CONFIG", "SET", "requirepass", password)
            for node in self.nodes:
                node.password = password
            self.expected["login"] = [["AUTH", password]]

    def write_apart(self):
        """Each of two nodes writes a key, and a stream's entry with one id, while the other is down."""
        for node in self.nodes:
            nodes.stop_all(self.nodes)
            node.start(self.program)
            node.await_true("does not decide alone", lambda: is_done(node, "SET", "alone", "", "GET"))
            node.ask("SET", "siblings", node.name)
            node.ask("XADD", "twins", "1-1", "by", node.name)

    def agreed(self, commands):
        """The commands with their answers, once all nodes give the same."""
        answers = []

        def do_agree():
            answers[:] = [answers_of(node, commands) for node in self.nodes]
            return all(own == answers[0] for own in answers)

        self.nodes[0].await_true("does not agree with the others", do_agree)
        return answers[0]

    def payloads(self):
        client = self.nodes[0].connect()
        for key in self.of_release(KEYS):
            if payload := client("DUMP", key):
                yield ["RESTORE", key, max(client("PEXPIRETIME", key), 0), payload, "ABSTTL"]
        if self.release > 0:
            yield ["FUNCTION", "RESTORE", client("FUNCTION", "DUMP")]
            client("SELECT", 3)
            yield from [["SELECT", 3], ["RESTORE", "string", 0, client("DUMP", "string")], ["SELECT", 0]]

    def back_up(self):
        node = self.nodes[0]
        words = [self.program, "backup", "--node", f"127.0.0.1:{node.client_port}", f"{self.work}/backup"]
        # Backups with users and without have formats of their own.
        self.expected["backup has users"] = self.release > 1 and len(self.nodes) < 4
        words += ["--users"] * self.expected["backup has users"]
        login = {"NETDB_PASSWORD": node.password} if node.password else {}
        subprocess.run(words, check=True, env=login, stdout=subprocess.DEVNULL)

    def end_under_load(self, is_killed):
        """Ends all nodes while clients work, and while a reply with popped items cannot be written."""
        first, keys = self.nodes[0], ["jobs", "members", "counter", "held", *load.SCRIPT_KEYS]
        for key in keys + first.ask("KEYS", "lock:*") + first.ask("KEYS", "value:*"):
            first.ask("DEL", key)
        self.agreed([["EXISTS", key] for key in keys])
        settings = list(self.expected["settings"])
        if self.release > 0:
            slow_client, items = load.hold_pop(self.nodes[-1], "held")
            settings.append([["LRANGE", "held", "0", "-1"], items])
        clients = load.Load(self.nodes, has_lists=self.release > 0)
        first.await_true("serves too little", lambda: len(clients.served("decisions")) > DECISIONS_OF_LOAD)
        if is_killed and self.has_groups:
            self.log_without_applying()
            settings += [[["GET", LATE_KEYS[0]], text(UNAPPLIED)], [["LLEN", LATE_KEYS[1]], 1]]
        nodes.stop_all(self.nodes, kill=is_killed)
        clients.end()
        if not clients.all("locks") or self.release > 0 and not clients.all("popped"):
            raise SystemExit(f"the clients of {self.name} got no lock or no job: record it again")
        return {**self.expected, "settings": settings, "load": [one[1:] for one in clients.expected()]}

    def log_without_applying(self):
        """Freezes nodes, so that a decision is in the primary's log and cannot be committed. Among
        five voters it gets into all logs, and the primary is frozen before it hears of that."""
        name = nodes.fields(self.nodes[0].ask("NETDB", "DECISIONS", "KEY", LATE_KEYS[0]))[b"primary"]
        primary = next(node for node in self.nodes if node.name == name.decode())
        others, client = [node for node in self.nodes if node is not primary], primary.connect()
        # EVAL would wait for the frozen nodes to store the script.
        script = client("SCRIPT", "LOAD", SET_BOTH)
        nodes.send_signal(others, signal.SIGSTOP)
        client.send("EVALSHA", script, 2, *LATE_KEYS, UNAPPLIED)
        primary.await_true("does not log the decision", lambda: mention(primary.data, UNAPPLIED))
        if len(self.nodes) == 5:
            time.sleep(0.1)  # The primary sends the entry after it has written it.
            nodes.send_signal([primary], signal.SIGSTOP)
            nodes.send_signal(others, signal.SIGCONT)
            for node in others:
                node.await_true("does not log the decision", lambda: mention(node.data, UNAPPLIED))

    def contents(self, is_killed):
        """A line for each node. Ends the recording if a killed cluster lacks a state."""
        journals = [Journals(node.data) for node in self.nodes]
        logged = sum(one.only_logs(UNAPPLIED) for one in journals)
        lacking = {
            "popped items": self.release > 0 and not any(one.claims() for one in journals),
            "patches": self.release > 1 and not all(one.patches for one in journals),
            "the decision in a log": self.has_groups and logged < (5 if len(self.nodes) == 5 else 1),
            "a decision that no node has applied": any(one.stores(UNAPPLIED) for one in journals),
        }
        if is_killed and any(lacking.values()):
            raise SystemExit(f"{self.name} lacks {', '.join(filter(lacking.get, lacking))}: record it again")
        for node, own in zip(self.nodes, journals):
            with open(f"{node.data}/store/FORMAT") as file:
                form = file.read().split()[-1]
            yield (
                f"{node.name}: format {form}, claimed rows {own.claims()}, patches {own.patches}, logs "
                f"{len(own.logs)}, entries not applied {len(own.unapplied())}"
                + ", among them a decision that no node has applied" * own.only_logs(UNAPPLIED)
            )

    def pack(self, to, end):
        expected = self.end_under_load(is_killed=end == "killed")
        name = f"{self.name}-{end}"
        lines = [f"{name} {line}\n" for line in self.contents(is_killed=end == "killed")]
        with open(f"{self.work}/expected.json", "w") as file:
            json.dump(expected, file)
        files = ["expected.json", *(node.name for node in self.nodes)]
        files += ["password"] * (self.name == "pair") + ["backup"] * (end == "stopped")
        # Journals are made as large as they may become, and are empty for the most part.
        tar = ["tar", "--owner=0", "--group=0", "--numeric-owner", "--sparse", "--hole-detection=raw"]
        subprocess.run([*tar, "-C", self.work, "-czf", f"{to}/{name}.tar.gz", *files], check=True)
        return lines


def is_done(node, *words):
    try:
        node.ask(*words)
    except nodes.Refused:
        return False
    return True


def answers_of(node, commands):
    client, answers = node.connect(), []
    for words in commands:
        answer = text(client(*words))
        # Nobody promises their order.
        answers.append([as_command(words), sorted(answer) if words[0] in ("SMEMBERS", "HKEYS") else answer])
    return answers


def record(program, to, name):
    with tempfile.TemporaryDirectory() as work:
        recording = Recording(program, name, work)
        try:
            recording.fill()
            recording.back_up()
            lines = recording.pack(to, "stopped")
            nodes.start_all(recording.nodes, program)
            return lines + recording.pack(to, "killed")
        finally:
            nodes.stop_all(recording.nodes, kill=True)


def main(program, to, *names):
    os.makedirs(to, exist_ok=True)
    for name in names or [name for name in CLUSTERS if CLUSTERS[name][0] <= nodes.release_of(program)]:
        if os.path.exists(f"{to}/{name}-killed.tar.gz"):
            print(f"{name} is recorded already", file=sys.stderr)
            continue
        lines = record(program, to, name)
        print(*lines, sep="", end="", flush=True)
        with open(f"{to}/contents.txt", "a") as file:
            file.writelines(lines)


main(*sys.argv[1:])
