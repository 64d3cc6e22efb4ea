"""A pipeline of which some keys are refused changes the others once, though redis-py repeats whole
pipelines on some errors. Takes the arguments of a story of scripts/test-clients.sh: a node is killed,
and what it owned is refused to a connection that wants every write on a majority of the owners."""

import sys
import time

import redis

node, _, _, protocol, prefix = sys.argv[1:]
host, port = node.split(":")
KEYS = [f"{prefix}:{n}" for n in range(64)]
SOON = 20


def told(line):
    print(line, flush=True)
    sys.stdin.readline()


def counted(client, keys):
    """What each key was answered: its number, or the code of an error."""
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.incr(key)
    answers = pipeline.execute(raise_on_error=False)
    return [a if isinstance(a, int) else str(a).split()[0] for a in answers]


# A decision may wait for its group longer than redis-py does by default, which would send it again.
settings = {"protocol": int(protocol), "max_connections": 1, "socket_timeout": None}
client = redis.Redis(connection_pool=redis.ConnectionPool(host=host, port=int(port), **settings))
client.execute_command("NETDB", "CONSISTENCY", "write=strict-quorum")
told("kill 3")
# Until the failure is noticed a decision may be in a log, and gets TIMEOUT. Each partition's group
# notices it by itself, so the probes lie where the keys do.
end = time.monotonic() + SOON
probes = [f"{{{key}}}:probe" for key in KEYS]
while time.monotonic() < end:
    codes = {answer for answer in counted(client, probes) if isinstance(answer, str)}
    if codes == {"NOQUORUM"}:
        break
assert codes == {"NOQUORUM"}, codes
answers = counted(client, KEYS)
assert set(answers) == {1, "NOQUORUM"}, answers
told("start 3")
expected = [b"1" if answer == 1 else None for answer in answers]
found = client.mget(KEYS)
assert found == expected, found
print("checks 3", flush=True)
