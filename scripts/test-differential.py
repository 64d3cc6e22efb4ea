#!/usr/bin/env python3
"""Random commands on keys of all sizes get the replies of a real Redis, while nodes are killed.

One client sends each command to a random one of three nodes, and then to Redis. Keys grow to tens of
thousands of elements and to megabytes, expire, and change their type. After each round some or all nodes
are killed and started again, or one node stays down for the next round. Before each round, every node
that runs must have the data of Redis.

Needs NETDB_BIN, and a Redis 8: the program REDIS_8_SERVER, or else redis-server in PATH.
"""

import argparse
import os
import random
import time
from contextlib import ExitStack
from itertools import count

from harness.cluster import Cluster
from harness.nodes import stop_all
from harness.ports import free_port
from harness.processes import Failure, new_folder, run_main
from harness.resp import Client, comparable
from harness.servers import redis_command, start_server

COMMANDS_PER_ROUND = 400
# In this share of the steps, several keys expire. The next commands then meet rows that are not removed yet.
EXPIRIES_SHARE = 0.02

# A word in braces stands for the result of the method of `Arguments` with that name.
OF_ANY_TYPE = [
    "DEL {key}", "UNLINK {key} {any_key} {any_key}", "EXISTS {key} {any_key}", "TYPE {key}", "PEXPIREAT {key} {late}",
    "PEXPIREAT {key} {late} {condition}", "PEXPIREAT {key} {soon}", "PERSIST {key}", "PEXPIRETIME {key}",
    "RENAME {key} {key}", "RENAME {key} {any_key}", "RENAMENX {key} {key}", "COPY {key} {key} REPLACE",
    "COPY {key} {any_key}", "SET {key} {value} XX", "EVAL {restore} 2 {key} {key}"]
OF_TYPE = {
    "string": [
        "SET {key} {text}", "SET {key} {text} PXAT {late}", "SET {key} {text} KEEPTTL GET", "SET {key} {text} NX",
        "GET {key}", "GETDEL {key}", "GETEX {key} PXAT {late}", "GETEX {key} PERSIST", "APPEND {key} {text}",
        "SETRANGE {key} {size} {value}", "GETRANGE {key} {index} {index}", "STRLEN {key}", "SETBIT {key} {size} 1",
        "BITCOUNT {key}", "BITPOS {key} 1 {index}", "BITFIELD {key} INCRBY i13 {size} {index}",
        "BITOP XOR {key} {key} {key}", "MSET {key} {text} {key} {value}", "MGET {key} {any_key}",
        "SET {key} {index}", "INCRBY {key} {index}", "MSETNX {key} {text} {key} {value}", "GETSET {key} {text}",
        "GETBIT {key} {size}", "BITCOUNT {key} {index} {index} BIT", "BITOP NOT {key} {key}",
        "BITFIELD {key} GET u7 {size} OVERFLOW SAT SET i9 {size} {index}", "SETRANGE {key} {size} {text}"],
    "list": [
        "RPUSH {key} {names}", "LPUSH {key} {names}", "RPUSH {key} {value}", "LPUSHX {key} {value}", "LPOP {key}",
        "RPOP {key} {size}", "LLEN {key}", "LRANGE {key} {index} {index}", "LINDEX {key} {index}",
        "LSET {key} {index} {value}", "LTRIM {key} {index} {index}", "LREM {key} {index} {name}",
        "LINSERT {key} BEFORE {name} {value}", "LPOS {key} {name} COUNT 0", "LMOVE {key} {key} LEFT RIGHT",
        "LMPOP 2 {key} {key} LEFT COUNT 3", "SORT {key} ALPHA STORE {key}", "RPOPLPUSH {key} {key}",
        "LPOS {key} {name} RANK -2 MAXLEN {size}", "LINSERT {key} AFTER {name} {name}", "RPUSH {key} {text}",
        "LMPOP 1 {key} RIGHT COUNT {size}"],
    "set": [
        "SADD {key} {names}", "SADD {key} {value}", "SREM {key} {names}", "SCARD {key}", "SMISMEMBER {key} {names}",
        "SMOVE {key} {key} {name}", "SUNIONSTORE {key} {key} {key}", "SINTERSTORE {key} {key} {key}",
        "SDIFFSTORE {key} {key} {key}", "SINTERCARD 2 {key} {key}", "SORT {key} ALPHA LIMIT {size} 5"],
    "hash": [
        "HSET {key} {pairs}", "HSET {key} {name} {text}", "HSETNX {key} {name} {value}", "HDEL {key} {names}",
        "HLEN {key}", "HMGET {key} {names}", "HINCRBY {key} {name} {index}", "HSTRLEN {key} {name}",
        "HPEXPIREAT {key} {late} {fields}", "HPEXPIREAT {key} {soon} {fields}", "HPERSIST {key} {fields}",
        "HPEXPIRETIME {key} {fields}", "HGETDEL {key} {fields}", "HGETEX {key} PXAT {late} {fields}",
        "HSETEX {key} KEEPTTL FIELDS 1 {name} {value}", "HSETEX {key} FXX PXAT {late} FIELDS 1 {name} {index}",
        "HPEXPIREAT {key} {late} {condition} {fields}", "HGETEX {key} PERSIST {fields}", "HEXISTS {key} {name}"],
    "zset": [
        "ZADD {key} {scored}", "ZADD {key} GT CH {scored}", "ZADD {key} {index} {value}", "ZREM {key} {names}",
        "ZINCRBY {key} {index} {name}", "ZCARD {key}", "ZRANK {key} {name}", "ZCOUNT {key} {index} {index}",
        "ZRANGE {key} {index} {index} WITHSCORES", "ZRANGE {key} {index} -inf BYSCORE REV LIMIT {size} 9",
        "ZPOPMIN {key}", "ZPOPMAX {key} {size}", "ZREMRANGEBYRANK {key} {index} {index}",
        "ZREMRANGEBYSCORE {key} {index} {index}", "ZUNIONSTORE {key} 2 {key} {key} AGGREGATE MAX",
        "ZRANGESTORE {key} {key} {index} {index}", "ZDIFFSTORE {key} 2 {key} {key}", "ZADD {key} XX LT {scored}",
        "ZADD {key} NX {scored}", "ZMSCORE {key} {names}", "ZREVRANK {key} {name} WITHSCORE",
        "ZINTERSTORE {key} 2 {key} {any_key} WEIGHTS 1 2", "ZINTERCARD 2 {key} {key} LIMIT {size}",
        "ZMPOP 2 {key} {key} MAX COUNT {size}", "ZRANGESTORE {key} {key} {index} +inf BYSCORE LIMIT {size} {size}"],
    "stream": [
        "XADD {key} {new_id} f {value}", "XADD {key} MAXLEN {size} {new_id} f {value}", "EVAL {fill} 1 {key} {new_ids}",
        "XLEN {key}", "XRANGE {key} {id} + COUNT {size}", "XREVRANGE {key} {id} - COUNT 3", "XDEL {key} {id} {id}",
        "XTRIM {key} MAXLEN {size}", "XTRIM {key} MINID {id}", "XGROUP CREATE {key} g 0 MKSTREAM",
        "XREADGROUP GROUP g c COUNT {size} STREAMS {key} >", "XACK {key} g {id} {id}", "XPENDING {key} g",
        "XREADGROUP GROUP g {name} COUNT {size} STREAMS {key} >", "XREADGROUP GROUP g c COUNT 9 STREAMS {key} {id}",
        "XAUTOCLAIM {key} g d 0 {id} COUNT {size} JUSTID", "XCLAIM {key} g c 0 {id} {id} FORCE",
        "XGROUP SETID {key} g {id}", "XGROUP DELCONSUMER {key} g c", "XGROUP DESTROY {key} g",
        "XREAD COUNT {size} STREAMS {key} {key} {id} {id}"],
}
CONTENTS = {
    b"string": "GET K", b"list": "LRANGE K 0 -1", b"set": "SORT K ALPHA", b"hash": "HGETALL K",
    b"zset": "ZRANGE K 0 -1 WITHSCORES", b"stream": "XRANGE K - +", b"none": "EXISTS K"}
# One tag, because a sharded cluster needs it for transactions.
KEYS = {kind: [f"{{t}}{kind}:{number}" for number in range(3)] for kind in OF_TYPE}
ALL_KEYS = [key for keys in KEYS.values() for key in keys]

FILL = "for id = ARGV[1], ARGV[2] do redis.call('XADD', KEYS[1], id, 'f', id) end"
RESTORE = """local payload = redis.call('DUMP', KEYS[1])
return payload and redis.call('RESTORE', KEYS[2], 0, payload, 'REPLACE')"""
CALL = "local words = {} for at = 1, #ARGV do words[at] = ARGV[at] end return redis.pcall(unpack(words))"
# Lua unpacks about 8,000 values.
CALL_WORDS_MAX = 7_000


class Arguments:
    """Random arguments. Sizes are spread evenly over the orders of magnitude, so they cross every threshold."""

    def __init__(self, seed, elements_max):
        self.dice, self.elements_max = random.Random(seed), elements_max
        self.kind, self.last_id, self.expiry_ms = "string", 0, 0

    def command(self, may_expire=True):
        templates = OF_ANY_TYPE if self.dice.random() < 0.12 else OF_TYPE[self.kind]
        template = self.dice.choice([one for one in templates if may_expire or "{soon}" not in one])
        words = []
        for word in template.split():
            made = getattr(self, word[1:-1])() if word.startswith("{") else word
            words += made if isinstance(made, list) else [made]
        return words

    def step(self):
        """One command, also in a script, or a pipeline or transaction of several."""
        self.kind, way = self.dice.choice(list(OF_TYPE)), self.dice.randrange(10)
        if self.dice.random() < EXPIRIES_SHARE:
            at_ms = self.soon()
            return [["PEXPIREAT", key, at_ms] for key in self.dice.sample(ALL_KEYS, len(KEYS))]
        if way > 2:
            return [self.command()]
        commands = [self.command(may_expire=False) for _ in range(self.dice.randint(1, 6))]
        if way == 0 and commands[0][0] != "EVAL" and len(commands[0]) < CALL_WORDS_MAX:
            return [["EVAL", CALL, 1, self.key(), *commands[0]]]
        return [["MULTI"], *commands, ["EXEC"]] if way == 1 else commands

    def key(self):
        return self.dice.choice(KEYS[self.kind])

    def any_key(self):
        return self.dice.choice(ALL_KEYS)

    def size(self):
        return int(self.elements_max ** self.dice.random())

    def index(self):
        return (self.size() - 1) * self.dice.choice((1, -1))

    def name(self):
        return f"e{self.size()}"

    def names(self):
        first = self.size()
        return [f"e{number}" for number in range(first, first + self.size())]

    def pairs(self):
        return [word for name in self.names() for word in (name, self.index())]

    def scored(self):
        return [word for name in self.names() for word in (self.index(), name)]

    def fields(self):
        names = self.names()
        return ["FIELDS", len(names), *names]

    def value(self):
        return self.dice.randbytes(self.size()).hex()

    def text(self):
        return self.value() * self.dice.choice((1, 1, 40))

    def late(self):
        return 4_000_000_000_000 + self.size()

    def soon(self):
        """A second from now. The round waits for that time after the command, so no command runs at the expiry."""
        self.expiry_ms = int(time.time() * 1000) + 1000
        return self.expiry_ms

    def condition(self):
        return self.dice.choice(("NX", "XX", "GT", "LT"))

    def id(self):
        return max(1, self.last_id - self.size())

    def new_id(self):
        self.last_id += 1
        return self.last_id

    def new_ids(self):
        first = self.new_id()
        self.last_id += self.size()
        return [first, self.last_id]

    def fill(self):
        return FILL

    def restore(self):
        return RESTORE


def content(client, key):
    kind, expiry = client.all([("TYPE", key), ("PEXPIRETIME", key)])
    elements = client(*CONTENTS[kind].replace(" K", f" {key}").split())
    if kind == b"hash":
        elements = sorted(zip(elements[::2], elements[1::2]))
        elements += client("HPEXPIRETIME", key, "FIELDS", len(elements), *(name for name, _ in elements))
    if kind == b"stream":
        elements += comparable(client.pipeline([("XPENDING", key, "g")]))
    return kind, expiry, elements


def compare(what, ours, theirs, history):
    if ours != theirs:
        while isinstance(ours, (list, tuple)) and isinstance(theirs, (list, tuple)) and len(ours) == len(theirs):
            ours, theirs = next(pair for pair in zip(ours, theirs) if pair[0] != pair[1])
        print(*history[-40:], sep="\n")
        raise Failure(f"{what}: netdb has {ours!s:.300}, and Redis {theirs!s:.300}")


def run_round(nodes, redis, arguments, history):
    with ExitStack() as cleanup:
        clients = {node.name: cleanup.enter_context(Client(node.client_port)) for node in nodes}
        for name, client in clients.items():
            for key in ALL_KEYS:
                compare(f"{key} on {name}", content(client, key), content(redis, key), history)
        for _ in range(COMMANDS_PER_ROUND):
            name, commands = arguments.dice.choice(list(clients)), arguments.step()
            lines = (f"{' '.join(f'{word!s:.20}' for word in words[:8])} ({len(words)} words)" for words in commands)
            history.append(f"{name}: {'; '.join(lines)}")
            theirs, ours = comparable(redis.pipeline(commands)), comparable(clients[name].pipeline(commands))
            # HPEXPIREAT has another reply for a time that has passed, as it may have on a busy machine.
            if commands[0][0] != "HPEXPIREAT" or commands[0][2] > time.time() * 1000:
                compare("the last reply", ours, theirs, history)
            time.sleep(max(0, arguments.expiry_ms / 1000 + 0.05 - time.time()))


def next_fault(cluster, down, dice, history):
    """Starts the nodes that are down, or else kills some. Returns the nodes that stay down."""
    if not down:
        down = dice.sample(list(cluster.nodes.values()), dice.choice((1, 1, 2, len(cluster.nodes))))
        history.append(f"killed {', '.join(node.name for node in down)}")
        stop_all(down, kill=True)
        if len(down) == 1:
            return down
    for node in down:
        node.launch()
    for node in down:
        node.await_ready()
    cluster.await_whole()
    history.append("all nodes run")
    return []


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=300, help="no round begins after this time (300)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the commands (random)")
    parser.add_argument("--elements", type=int, default=30_000, help="the most in one command (30000)")
    parser.add_argument("--sharded", action="store_true", help="five nodes with three replicas")
    parser.add_argument("flags", nargs="*", help="further options of all nodes, after --")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    with ExitStack() as cleanup:
        folder, port = new_folder(cleanup, "differential"), free_port()
        program = os.environ.get("REDIS_8_SERVER", "redis-server")
        # Redis shows a hash whose fields have all expired until its next background cycle.
        start_server(cleanup, [*redis_command(port, folder, program=program), "--hz", 500], port, folder / "redis.log")
        redis = cleanup.enter_context(Client(port))
        if not redis.knows("HGETDEL"):
            raise Failure(f"{program} is older than Redis 8: set REDIS_8_SERVER to a newer one")
        flags = [*options.flags, *["--replicas", 3] * options.sharded]
        cluster = Cluster(cleanup, folder, size=5 if options.sharded else 3, flags=flags).found()
        arguments, history, end = Arguments(options.seed, options.elements), [], time.monotonic() + options.seconds
        down = []
        for rounds in count(1):
            run_round([node for node in cluster.nodes.values() if node not in down], redis, arguments, history)
            if time.monotonic() > end:
                print(f"{rounds * COMMANDS_PER_ROUND} steps and {rounds - 1} faults: no difference from Redis")
                return
            down = next_fault(cluster, down, arguments.dice, history)


run_main(main)
