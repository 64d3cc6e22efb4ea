"""Two queues under load, and the count of their jobs that were lost or handed out twice."""

import collections
import threading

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


class Queues:
    """Each action takes a client's session, and is counted under the stage at which it ends."""

    def __init__(self):
        self.lock = threading.Lock()
        self.added = {}  # job: stage, acknowledged
        self.taken = collections.defaultdict(list)  # job: the stage of each time that a client got it

    def actions(self):
        return [self.push, self.pop, self.wait, self.add, self.take, self.take]

    def push(self, session):
        job = f"pushed:{session.unique()}"
        if session.call("RPUSH", "jobs", job)[1]:
            self.added[job] = session.stage.last

    def pop(self, session):
        self.note(session, session.call("LPOP", "jobs")[0])

    def wait(self, session):
        if answer := session.call("BLPOP", "jobs", BLOCK)[0]:
            self.note(session, answer[1])

    def add(self, session):
        job = f"added:{session.unique()}"
        if self.script(session, ADD, job)[1]:
            self.added[job] = session.stage.last

    def take(self, session):
        if answer := self.script(session, TAKE)[0]:
            number, job = answer
            self.note(session, job)
            self.script(session, FINISH, number)

    @staticmethod
    def script(session, text, *arguments):
        return session.call("EVAL", text, len(SCRIPT_KEYS), *SCRIPT_KEYS, *arguments)

    def note(self, session, job):
        if job:
            with self.lock:
                self.taken[job.decode()].append(session.stage.last)

    def lost(self, client):
        """The acknowledged jobs that no client got and no list of a node has, with their stages."""
        kept = client("LRANGE", "jobs", 0, -1)
        _, data, *lists = SCRIPT_KEYS
        kept += [client("HGET", data, number) for key in lists for number in client("LRANGE", key, 0, -1)]
        found = {job.decode() for job in kept if job} | self.taken.keys()
        return {job: stage for job, stage in self.added.items() if job not in found}

    def repeats(self):
        return collections.Counter(stage for stages in self.taken.values() for stage in stages[1:])

    def handed_out(self):
        return collections.Counter(stages[0] for stages in self.taken.values())
