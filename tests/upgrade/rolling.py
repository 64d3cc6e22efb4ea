"""A cluster that is upgraded node by node while clients use it; scripts/test-upgrade.sh runs it.

    python3 tests/upgrade/rolling.py OLD NEW DIRECTORY [FLAG...]

Three nodes of the program OLD are restarted one after another. Then each is replaced by NEW; the first one
goes back to OLD once in between. What clients see is counted by which program was started last: OLD
shows what a restart alone costs. The flags are those of `netdb start`.

Without flags, the same is then done to a cluster whose roster names a stopped member of a93a078, so
that OLD has switched none of its features on. That member comes back with NEW in the end.
"""

import collections
import os
import random
import subprocess
import sys
import threading
import time

import nodes

OLD, NEW = "earlier release restarted", "this release started in its place"
# Which node ends, and which program takes its place.
STEPS = [(0, OLD), (1, OLD), (2, OLD), (0, NEW), (0, OLD), (0, NEW), (1, NEW), (2, NEW)]
CALM = 2  # seconds of load between two restarts
CLIENTS = 3  # of each node
THINK = 0.005  # seconds between two commands of a client: the nodes share a machine with it
LOCKS_PER_SECOND = 5  # each is tried by all clients at about the same time
LOCK_MS = 3_600_000  # no lock ends during a run
COUNTERS = 4
SET_BOTH = "for _, key in ipairs(KEYS) do redis.call('SET', key, ARGV[1]) end"
# What a client gets that has a connection to a node that ends, or none to one that is away.
LOST_CONNECTION = (ConnectionError, TimeoutError, BrokenPipeError)
# Answers after which a write may stand or not.
UNCERTAIN = {"TIMEOUT", "IOERR", "SHUTDOWN"}
# What any restart may cause, if seldom.
OF_RESTARTS = {
    "connection lost", "connection refused", "TIMEOUT", "LOADING", "CLUSTERDOWN", "SHUTDOWN",
    "NOOWNER", "NOTREADY",
}


class Stage:
    """What all clients share: which program was started last, and what was acknowledged."""

    def __init__(self, has_lists):
        self.has_lists = has_lists
        self.last, self.over, self.began = OLD, False, time.monotonic()
        self.lock = threading.Lock()
        self.errors = {OLD: collections.Counter(), NEW: collections.Counter()}
        self.done = collections.Counter()
        self.values = {}  # key: (value, program), acknowledged, written once
        self.members = {}  # member: program
        self.items = {}  # item of the list: program
        self.added = collections.Counter()  # counter: acknowledged
        self.perhaps = collections.Counter()  # counter: what may have been added beside
        self.locks = collections.defaultdict(list)  # lock: (token, program), each told that it has it
        self.away = []  # (node, from, until), times when a node was not ready
        self.pauses = []  # (program, node, from, until) of clients


class Session:
    """One client of one node. It goes on whatever happens to that."""

    def __init__(self, stage, node, number):
        self.stage, self.node, self.number = stage, node, number
        self.client, self.last, self.count, self.own = None, time.monotonic(), 0, []
        self.random = random.Random(number)

    def run(self):
        actions = [self.put, self.put, self.read, self.read, self.add, self.join, self.take]
        actions += [self.push, self.transact] if self.stage.has_lists else []
        while not self.stage.over:
            self.random.choice(actions)()
            time.sleep(THINK)

    def call(self, *words):
        """The answer, and whether it was done: None if that is uncertain."""
        program, sent = self.stage.last, False
        try:
            self.client = self.client or self.node.connect()
            sent = True
            answer = self.client(*words)
        except nodes.Refused as error:
            code = str(error).split()[0]
            with self.stage.lock:
                self.stage.errors[program][code] += 1
            return None, None if code in UNCERTAIN else False
        except LOST_CONNECTION:
            self.client = None
            with self.stage.lock:
                self.stage.errors[program]["connection lost" if sent else "connection refused"] += 1
            return None, None if sent else False
        now = time.monotonic()
        with self.stage.lock:
            self.stage.done[program] += 1
            self.stage.pauses.append((program, self.node, self.last, now))
        self.last = now
        return answer, True

    def put(self):
        self.count += 1
        key, value = f"own:{self.number}:{self.count}", f"value {self.count}"
        if self.call("SET", key, value)[1]:
            self.own.append((key, value))
            self.stage.values[key] = (value, self.stage.last)

    def read(self):
        """What this client wrote through this node. Later it is read on all."""
        if self.own:
            key, value = self.random.choice(self.own)
            answer, done = self.call("GET", key)
            if done and answer != value.encode():
                with self.stage.lock:
                    self.stage.errors[self.stage.last][f"GET answered {answer}"] += 1

    def add(self):
        counter = f"counter:{self.random.randrange(COUNTERS)}"
        _, done = self.call("INCR", counter)
        if done is not False:
            with self.stage.lock:
                (self.stage.added if done else self.stage.perhaps)[counter] += 1

    def join(self):
        self.count += 1
        member = f"{self.number}:{self.count}"
        if self.call("SADD", "members", member)[1]:
            self.stage.members[member] = self.stage.last

    def push(self):
        self.count += 1
        item = f"{self.number}:{self.count}"
        if self.call("RPUSH", "items", item)[1]:
            self.stage.items[item] = self.stage.last

    def transact(self):
        """A script over two keys, which the primary runs whatever its release."""
        self.count += 1
        keys, value = [f"{{{self.count}}}:{self.number}:{side}" for side in "ab"], f"value {self.count}"
        if self.call("EVAL", SET_BOTH, 2, *keys, value)[1]:
            for key in keys:
                self.stage.values[key] = (value, self.stage.last)

    def take(self):
        number = int((time.monotonic() - self.stage.began) * LOCKS_PER_SECOND)
        lock, token = f"lock:{number}", f"{self.number}:{self.count}"
        self.count += 1
        answer, done = self.call("SET", lock, token, "NX", "PX", LOCK_MS)
        if done and answer == b"OK":
            with self.stage.lock:
                self.stage.locks[lock].append((token, self.stage.last))


def replace(stage, all_nodes, number, program):
    """Ends a node, starts `program` in its place, and lets the load go on for a while."""
    node, since = all_nodes[number], time.monotonic()
    node.stop()
    node.start(program)
    stage.away.append((node, since, time.monotonic()))
    nodes.await_whole(all_nodes)
    time.sleep(CALM)


def longest_pause(stage, program):
    """Of clients of nodes that were there all the while."""

    def is_spared(node, since, until):
        return not any(away is node and a < until and b > since for away, a, b in stage.away)

    mine = [pause for pause in stage.pauses if pause[0] == program]
    return max((b - a for _, node, a, b in mine if is_spared(node, a, b)), default=0)


def judge(stage, all_nodes):
    """What was acknowledged and is not on every node, and locks that two clients were given."""
    lost, twice = collections.Counter(), collections.Counter()
    for node in all_nodes:
        client = node.connect()
        for key, (value, program) in stage.values.items():
            lost[program] += client("GET", key) != value.encode()
        members = set(client("SMEMBERS", "members"))
        for member, program in stage.members.items():
            lost[program] += member.encode() not in members
        items = set(client("LRANGE", "items", 0, -1))
        for item, program in stage.items.items():
            lost[program] += item.encode() not in items
        for counter in {*stage.added, *stage.perhaps}:
            least = stage.added[counter]
            value = int(client("GET", counter) or 0)
            if not least <= value <= least + stage.perhaps[counter]:
                print(f"{node.name}: {counter} is {value}, {least} was added", file=sys.stderr)
                lost[NEW] += 1
    for lock, won in stage.locks.items():
        if len(won) > 1:
            print(f"{lock} was given to {won}", file=sys.stderr)
            twice[won[-1][1]] += 1
    return lost, twice


def tell(stage, lost, twice):
    """Prints the table; says whether the upgrade cost no more than restarts."""
    print(f"| | {OLD} | {NEW} |\n|---|---|---|")

    def row(what, figure):
        print(f"| {what} | {figure(OLD)} | {figure(NEW)} |")

    row("times", lambda program: [last for _, last in STEPS].count(program))
    row("commands done", lambda program: stage.done[program])
    kinds = sorted({*stage.errors[OLD], *stage.errors[NEW]})
    for kind in kinds:
        row(kind, lambda program: stage.errors[program][kind])
    row("longest pause of clients of other nodes", lambda program: f"{longest_pause(stage, program):.2f} s")
    row("acknowledged writes lost", lambda program: lost[program])
    row("locks given to two clients", lambda program: twice[program])
    of_restarts = {*stage.errors[OLD], *OF_RESTARTS}
    new = [kind for kind in stage.errors[NEW] if kind not in of_restarts]
    if new:
        print(f"errors that restarts do not cause: {', '.join(new)}", file=sys.stderr)
    return not new and not lost.total() and not twice[NEW]


def opens(program, node):
    return subprocess.run([program, "verify", node.data], capture_output=True).returncode == 0


def upgrade(old, new, all_nodes, late=None):
    """Says whether all went well. `late` is a member that is started only after the load."""
    stage = Stage(has_lists=not late)
    places = [node for node in all_nodes for _ in range(CLIENTS)]
    sessions = [Session(stage, node, number) for number, node in enumerate(places)]
    threads = [threading.Thread(target=session.run, daemon=True) for session in sessions]
    try:
        for thread in threads:
            thread.start()
        time.sleep(CALM)
        for number, program in STEPS:
            print(f"{all_nodes[number].name}: {program}", file=sys.stderr)
            stage.last = program
            replace(stage, all_nodes, number, old if program == OLD else new)
        stage.over = True
        for thread in threads:
            thread.join()
        if late:
            all_nodes = [*all_nodes, late]
            late.start(new)
            nodes.await_whole(all_nodes)
            late.await_true("does not catch up", lambda: not judge(stage, [late])[0].total())
        lost, twice = judge(stage, all_nodes)
        for node in all_nodes:
            node.stop()
        whole = all(opens(new, node) for node in all_nodes)
        back = "opens" if all(opens(old, node) for node in all_nodes) else "refuses"
    finally:
        for node in all_nodes:
            node.stop(kill=True)
    is_right = tell(stage, lost, twice) and whole
    print(f"\nThe directories are {'whole' if whole else 'DAMAGED'}; the earlier release {back} them.")
    return is_right


def main(old, new, directory, *flags):
    is_right = upgrade(old, new, nodes.start_cluster(directory, "upgrade", old, 3, flags))
    if not flags:
        print("\nWith a stopped member of a93a078 in the roster:\n")
        directory = f"{directory}/held-back"
        os.mkdir(directory)
        *running, late = nodes.without_the_third(directory, old)
        joining = nodes.Node(directory, late.cluster, "n4", late.flags)
        joining.seeds = late.seeds
        joining.start(old)
        running.append(joining)
        nodes.await_whole(running)
        is_right &= upgrade(old, new, running, late)
    return 0 if is_right else 1


sys.exit(main(*sys.argv[1:]))
