"""Clients that write, count, take locks and work on queues, and what they were acknowledged."""

import collections
import random
import socket
import threading
import time

import nodes

CLIENTS = 2  # of each node
THINK = 0.01  # seconds between two commands of a client: the nodes share a machine with it
LOCKS_PER_SECOND = 5  # each new lock is tried by all clients at about the same time
LOCK_ENDS_MS = 4_102_444_800_000  # the year 2100, so that a sample keeps its locks
# Answers after which a write may stand or not.
UNCERTAIN = {"TIMEOUT", "IOERR", "SHUTDOWN"}

# As job libraries do it: a counter names the job, and a job that is taken stays until it is done.
SCRIPT_KEYS = [f"{{script}}:{name}" for name in ("id", "data", "waiting", "active")]
ADD = """
local id = redis.call('INCR', KEYS[1])
redis.call('HSET', KEYS[2], id, ARGV[1])
return redis.call('RPUSH', KEYS[3], id)
"""
TAKE = """
local id = redis.call('LMOVE', KEYS[3], KEYS[4], 'LEFT', 'RIGHT')
return id and {id, redis.call('HGET', KEYS[2], id)}
"""
FINISH = "redis.call('LREM', KEYS[4], 1, ARGV[1]) return redis.call('HDEL', KEYS[2], ARGV[1])"
BLOCK = 0.02  # seconds that a worker waits for a job: it has other things to do


class Expected(collections.namedtuple("Expected", "what command must may")):
    """The reply to `command` has each item of `must`, and besides only items of `may`."""

    def faults(self, client):
        """The items that are lost, and the items that must not be there."""
        found = collections.Counter(item and item.decode() for item in client(*self.command))
        must = collections.Counter(self.must)
        lost, surplus = must - found, found - must - collections.Counter(self.may)
        # A null in the place of a lost value is no second fault.
        return list(lost.elements()), [item for item in surplus.elements() if item or not lost]


class Load:
    """The clients of some nodes. Each goes on whatever happens to its node."""

    def __init__(self, all_nodes, has_lists):
        self.has_lists = has_lists
        self.is_over, self.began = False, time.monotonic()
        places = [node for node in all_nodes for _ in range(CLIENTS)]
        self.sessions = [Session(self, node, number) for number, node in enumerate(places)]
        self.threads = [threading.Thread(target=one.run, daemon=True) for one in self.sessions]
        for thread in self.threads:
            thread.start()

    def end(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()

    def all(self, what):
        """The items of one list of all sessions."""
        return [item for session in self.sessions for item in session.seen[what]]

    def served(self, kind, since=0, node=None):
        """The times at which commands of this kind that were sent after `since` succeeded."""
        sessions = [one for one in self.sessions if node in (None, one.node)]
        return sorted(end for one in sessions for sent, end in one.seen[kind] if sent >= since)

    def holders(self):
        """For each lock, the tokens of the clients that were told that they have it."""
        holders = collections.defaultdict(list)
        for lock, token in self.all("locks"):
            holders[lock].append(token)
        return holders

    def expected(self):
        """What any node must show once the load has ended."""
        values, holders = self.all("values"), self.holders()
        count, perhaps = len(self.all("counted")), len(self.all("perhaps counted"))
        sums = [str(sum) for sum in range(count, count + perhaps + 1)]
        expected = [
            Expected("values", ["MGET", *(f"value:{value}" for value in values)], values, []),
            Expected("members", ["SMEMBERS", "members"], self.all("members"), self.all("perhaps members")),
            Expected("counter", ["MGET", "counter"], [], sums),
            Expected("locks", ["MGET", *holders], [tokens[0] for tokens in holders.values()], []),
        ]
        if not self.has_lists:
            return expected
        # A job comes again if its node ended before it had reported the reply as written.
        unreported = self.all("popped last")
        pushed = set(self.all("pushed")) - set(self.all("popped"))
        perhaps = set(self.all("perhaps pushed")) - set(self.all("popped"))
        added = set(self.all("added")) - set(self.all("taken"))
        unfinished = set(self.all("perhaps added")) | set(self.all("taken"))
        unfinished -= set(self.all("finished"))
        return expected + [
            Expected("jobs", ["LRANGE", "jobs", "0", "-1"], sorted(pushed), sorted({*perhaps, *unreported})),
            Expected("jobs of scripts", ["HVALS", SCRIPT_KEYS[1]], sorted(added), sorted(unfinished)),
        ]


class Session:
    """One client of one node. Only its own thread changes it."""

    def __init__(self, load, node, number):
        self.load, self.node, self.number = load, node, number
        self.client, self.count, self.random = None, 0, random.Random(number)
        self.seen = collections.defaultdict(list)
        self.last_job = None

    def run(self):
        actions = [self.put, self.join, self.count_up, self.lock]
        if self.load.has_lists:
            # More jobs come than go, so that some wait at any time.
            actions += [self.push] * 3 + [self.pop, self.wait] + [self.add, self.add, self.take]
        while not self.load.is_over:
            self.random.choice(actions)()
            time.sleep(THINK)
        self.note_failure()

    def call(self, kind, *words):
        """The answer, and whether the command was done: None if that is uncertain."""
        sent = None
        try:
            self.client = self.client or self.node.connect()
            sent = time.monotonic()
            answer = self.client(*words)
        except nodes.Refused as error:
            code = str(error).split()[0]
            self.note_failure(code)
            return None, None if code in UNCERTAIN else False
        except OSError as error:
            self.client = None
            cause = "connection lost" if sent else "connection refused"
            self.note_failure("no answer" if isinstance(error, TimeoutError) else cause)
            return None, None if sent else False
        self.seen[kind].append((sent, time.monotonic()))
        return answer, True

    def note_failure(self, kind=None):
        self.seen["errors"] += [kind] if kind else []
        self.seen["popped last"] += [self.last_job] if self.last_job else []
        self.last_job = None

    def write(self, what, kind, words_of):
        """Writes an item that no other command has, and notes what became of it."""
        self.count += 1
        item = f"{self.number}:{self.count}"
        _, is_done = self.call(kind, *words_of(item))
        if is_done is not False:
            self.seen[what if is_done else f"perhaps {what}"].append(item)

    def put(self):
        self.write("values", "writes", lambda item: ["SET", f"value:{item}", item])

    def join(self):
        self.write("members", "writes", lambda item: ["SADD", "members", item])

    def count_up(self):
        self.write("counted", "decisions", lambda _: ["INCR", "counter"])

    def lock(self):
        """Tries the newest lock, as all clients do now, or one that may have been taken long ago."""
        newest = int((time.monotonic() - self.load.began) * LOCKS_PER_SECOND)
        lock = f"lock:{self.random.choice([newest, self.random.randint(0, newest)])}"
        self.count += 1
        token = f"{self.number}:{self.count}"
        if self.call("decisions", "SET", lock, token, "NX", "PXAT", LOCK_ENDS_MS)[0]:
            self.seen["locks"].append((lock, token))

    def push(self):
        self.write("pushed", "pushes", lambda item: ["RPUSH", "jobs", item])

    def pop(self):
        self.note_job(self.call("decisions", "LPOP", "jobs")[0])

    def wait(self):
        # A wait that ends without a job does not show that the node can decide.
        if answer := self.call("waits", "BLPOP", "jobs", BLOCK)[0]:
            self.note_job(answer[1])

    def note_job(self, job):
        if job:
            self.last_job = job.decode()
            self.seen["popped"].append(self.last_job)

    def add(self):
        self.write("added", "decisions", lambda item: script(ADD, item))

    def take(self):
        if answer := self.call("decisions", *script(TAKE))[0]:
            number, job = answer
            self.seen["taken"].append(job.decode())
            if self.call("decisions", *script(FINISH, number))[1]:
                self.seen["finished"].append(job.decode())


def script(text, *arguments):
    return ["EVAL", text, len(SCRIPT_KEYS), *SCRIPT_KEYS, *arguments]


def hold_pop(node, key):
    """Pushes three items, and pops two for a client that reads nothing, so that the node cannot
    write the reply. Returns that client and the items."""
    items = ["first", "long " * 50_000, "last"]
    node.ask("RPUSH", key, *items)
    client = node.connect(is_narrow=True)
    client.send("LPOP", key, 2)
    # Until the reply has begun, a new primary could repeat the pop, and deliver the short last item.
    if not b"*2\r\n".startswith(begin := client.socket.recv(4, socket.MSG_PEEK)):
        raise SystemExit(f"{node.name} does not pop two items: its reply begins with {begin}")
    node.await_true("does not hide the popped items", lambda: node.ask("LLEN", key) == 1)
    return client, items
