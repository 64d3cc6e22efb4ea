"""A cluster that is upgraded node by node while clients use it; scripts/test-upgrade.sh runs it.

    python3 tests/upgrade/rolling.py OLD NEW DIRECTORY CLUSTERS [FLAG...]

The nodes of the program OLD are restarted one after another. Then each is replaced by NEW; the first
one, and the last but one, go back to OLD once in between. Then the group must begin, and all are
restarted once more. What clients see is counted by these stages: OLD shows what a restart alone
costs. The flags are those of `netdb start`. CLUSTERS are some of these, with commas between:

    plain      three nodes
    sharded    five nodes with three replicas
    held-back  three nodes whose roster names a stopped member of a93a078, so that OLD has switched
               none of its features on. That member comes back with NEW after the load
"""

import collections
import functools
import os
import random
import subprocess
import sys
import threading
import time

import nodes
from queues import Queues

OLD, NEW = "earlier release restarted", "this release started in its place"
GROUP = "restarted in the group"
STAGES = (OLD, NEW, GROUP)
CALM = 2  # seconds of load between two restarts
CLIENTS = 3  # of each node
THINK = 0.005  # seconds between two commands of a client: the nodes share a machine with it
LOCKS_PER_SECOND = 5  # each is tried by all clients at about the same time
LOCK_MS = 3_600_000  # no lock ends during a run
COUNTERS = 4
READ_AT_ONCE = 200  # keys, when all are checked: a round trip for each would take minutes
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
# The modes of `NETDB DECISIONS` in which a group decides.
OF_GROUPS = {b"majority", b"each-side", b"few-voters"}


def steps(count):
    """Which node ends, and which program takes its place."""
    restarts = [(number, OLD) for number in range(count)]
    for number in range(count):
        goes_back = number in (0, count - 2)
        restarts += [(number, program) for program in ([NEW, OLD, NEW] if goes_back else [NEW])]
    return restarts


class Stage:
    """What all clients share: which program was started last, and what was acknowledged."""

    def __init__(self, has_lists):
        self.has_lists = has_lists
        self.last, self.over, self.began = OLD, False, time.monotonic()
        self.lock = threading.Lock()
        self.errors = {program: collections.Counter() for program in STAGES}
        self.restarting = None  # the node that was stopped last
        self.spared_errors = collections.Counter()  # of clients of the other nodes
        self.done, self.restarts = collections.Counter(), collections.Counter()
        self.queues = Queues()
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
        if self.stage.has_lists:
            actions += [self.push, self.transact]
            actions += [functools.partial(action, self) for action in self.stage.queues.actions()]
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
            self.count_error(program, code)
            return None, None if code in UNCERTAIN else False
        except LOST_CONNECTION:
            self.client = None
            self.count_error(program, "connection lost" if sent else "connection refused")
            return None, None if sent else False
        now = time.monotonic()
        with self.stage.lock:
            self.stage.done[program] += 1
            self.stage.pauses.append((program, self.node, self.last, now))
        self.last = now
        return answer, True

    def count_error(self, program, kind):
        with self.stage.lock:
            self.stage.errors[program][kind] += 1
            self.stage.spared_errors[program] += self.node is not self.stage.restarting

    def unique(self):
        self.count += 1
        return f"{self.number}:{self.count}"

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
                self.count_error(self.stage.last, f"GET answered {answer}")

    def add(self):
        counter = f"counter:{self.random.randrange(COUNTERS)}"
        _, done = self.call("INCR", counter)
        if done is not False:
            with self.stage.lock:
                (self.stage.added if done else self.stage.perhaps)[counter] += 1

    def join(self):
        member = self.unique()
        if self.call("SADD", "members", member)[1]:
            self.stage.members[member] = self.stage.last

    def push(self):
        item = self.unique()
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
    print(f"{node.name}: {stage.last}", file=sys.stderr)
    stage.restarting = node
    stage.restarts[stage.last] += 1
    node.stop()
    node.start(program)
    stage.away.append((node, since, time.monotonic()))
    nodes.await_whole(all_nodes)
    time.sleep(CALM)


def has_group(node):
    """Whether a group with a primary decides, in a sharded cluster one for each partition."""
    reply = node.ask("NETDB", "DECISIONS")
    decisions = dict(zip(reply[::2], reply[1::2]))
    is_divided = decisions.get(b"groups") and not decisions[b"without_primary"]
    return decisions[b"mode"] in OF_GROUPS and bool(decisions[b"primary"] or is_divided)


def await_group(all_nodes):
    for node in all_nodes:
        node.await_true("is in no group, though all are upgraded", lambda: has_group(node))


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
        keys = list(stage.values)
        for some in (keys[at : at + READ_AT_ONCE] for at in range(0, len(keys), READ_AT_ONCE)):
            for key, found in zip(some, client("MGET", *some)):
                value, program = stage.values[key]
                lost[program] += found != value.encode()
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


def lost_jobs(stage, all_nodes):
    lost = {}
    for node in all_nodes if stage.has_lists else []:
        lost |= stage.queues.lost(node.connect())
    if lost:
        print(f"lost jobs: {lost}", file=sys.stderr)
    return collections.Counter(lost.values())


def tell(stage, lost, twice, jobs_lost):
    """Prints the table; says whether the upgrade cost no more than restarts."""
    stages = [program for program in STAGES if stage.restarts[program]]
    print(f"| | {' | '.join(stages)} |\n|---|{'---|' * len(stages)}")

    def row(what, figure):
        print(f"| {what} | {' | '.join(str(figure(program)) for program in stages)} |")

    def counts(what, counter):
        row(what, lambda program: counter[program])

    counts("times", stage.restarts)
    counts("commands done", stage.done)
    for kind in sorted({kind for errors in stage.errors.values() for kind in errors}):
        row(kind, lambda program: stage.errors[program][kind])
    counts("errors of clients of other nodes", stage.spared_errors)
    row("longest pause of clients of other nodes", lambda program: f"{longest_pause(stage, program):.2f} s")
    counts("acknowledged writes lost", lost)
    counts("locks given to two clients", twice)
    handed_out, repeats = stage.queues.handed_out(), stage.queues.repeats()
    if stage.has_lists:
        counts("jobs handed out", handed_out)
        counts("jobs lost", jobs_lost)
        counts("jobs handed out again", repeats)
    of_restarts = {*stage.errors[OLD], *OF_RESTARTS}
    new = {*stage.errors[NEW], *stage.errors[GROUP]} - of_restarts
    # By the former rules an item goes back if its node ends before it has reported the reply written.
    allowed = CLIENTS * (stage.restarts[OLD] + stage.restarts[NEW])
    faults = {
        f"errors that restarts do not cause: {', '.join(sorted(new))}": new,
        "in the group, clients of nodes that stayed got errors": stage.spared_errors[GROUP],
        "writes or jobs were lost": lost.total() + jobs_lost.total(),
        "a lock was given twice": twice[NEW] + twice[GROUP],
        f"before the group, over {allowed} jobs came again": repeats[OLD] + repeats[NEW] > allowed,
        "in the group, a job was handed out again": repeats[GROUP],
        "no job was handed out": stage.has_lists and not all(handed_out[one] for one in stages),
    }
    for fault in filter(faults.get, faults):
        print(f"FAILED: {fault}", file=sys.stderr)
    return not any(faults.values())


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
        upgraded = set()
        for number, program in steps(len(all_nodes)):
            # A group would have no place for the nodes that are still to come, or to go back.
            if early := [all_nodes[one].name for one in upgraded if has_group(all_nodes[one])]:
                raise SystemExit(f"{early[0]} is in a group before all members are upgraded")
            stage.last = program
            replace(stage, all_nodes, number, old if program == OLD else new)
            (upgraded.add if program == NEW else upgraded.discard)(number)
        if not late:
            await_group(all_nodes)
            stage.last = GROUP
            for number in range(len(all_nodes)):
                replace(stage, all_nodes, number, new)
        stage.over = True
        for thread in threads:
            thread.join()
        if late:
            all_nodes = [*all_nodes, late]
            late.start(new)
            nodes.await_whole(all_nodes)
            late.await_true("does not catch up", lambda: not judge(stage, [late])[0].total())
        await_group(all_nodes)
        lost, twice = judge(stage, all_nodes)
        jobs_lost = lost_jobs(stage, all_nodes)
        for node in all_nodes:
            node.stop()
        whole = all(opens(new, node) for node in all_nodes)
        back = "opens" if all(opens(old, node) for node in all_nodes) else "refuses"
    finally:
        for node in all_nodes:
            node.stop(kill=True)
    is_right = tell(stage, lost, twice, jobs_lost) and whole
    print(f"\nThe directories are {'whole' if whole else 'DAMAGED'}; the earlier release {back} them.")
    return is_right


def plain(old, directory, flags):
    return nodes.start_cluster(directory, "upgrade", old, 3, flags), None


def sharded(old, directory, flags):
    return nodes.start_cluster(directory, "sharded", old, 5, ["--replicas", "3", *flags]), None


def held_back(old, directory, _flags):
    *running, late = nodes.without_the_third(directory, old)
    joining = nodes.Node(directory, late.cluster, "n4", late.flags)
    joining.seeds = late.seeds
    joining.start(old)
    running.append(joining)
    nodes.await_whole(running)
    return running, late


CLUSTERS = {
    "plain": ("Three nodes", plain),
    "sharded": ("Five nodes with three replicas", sharded),
    "held-back": ("With a stopped member of a93a078 in the roster", held_back),
}


def main(old, new, directory, clusters, *flags):
    is_right = True
    for name in clusters.split(","):
        title, start = CLUSTERS[name]
        print(f"{title}:\n", flush=True)
        os.mkdir(f"{directory}/{name}")
        is_right &= upgrade(old, new, *start(old, f"{directory}/{name}", flags))
        print(flush=True)
    return 0 if is_right else 1


sys.exit(main(*sys.argv[1:]))
