#!/usr/bin/env python3
"""The commands of a pipeline must take effect in their order, whichever way each takes through the cluster.

Clients send random pipelines of reads, plain writes, decisions, scripts and transactions, each pipeline
to another node. Each client has keys of its own, so its replies must equal those that a lone node gives
when it gets the same commands one by one. Many clients share a partition, so that their writes meet.
In the end each key is read again, because a write that arrives late must not change it.
Faults hit one node at a time. No command may fail, except on a node whose process ends or has just begun.
Needs NETDB_BIN.
"""

import argparse
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event

from harness.cluster import Cluster
from harness.faults import Connections, FaultyCluster, Restarting, add_options
from harness.processes import new_folder, run_main
from harness.resp import Client, Refused

# K and L are keys, E is one of a few elements, and N is a number. A semicolon separates commands.
OF_ANY_TYPE = [
    "DEL K", "DEL K L", "EXISTS K", "EXISTS K L", "EXPIRE K 5000", "PERSIST K", "RENAME K L", "COPY L K REPLACE", "TYPE K"]
TYPES = {
    "string": [
        "SET K N", "SET L N", "SET K N EX 5000", "SET K N NX", "GET K", "INCR K", "GETDEL K", "MSET K N L N", "MGET K L",
        "GETEX K EX 5000", "EVAL CALL 1 K GET K", "MULTI; INCR K; GET L; EXEC", "WATCH K; MULTI; SET K N; EXEC"],
    "hash": ["HSET K E N", "HSET K E N E N", "HDEL K E", "HGET K E", "HLEN K", "HINCRBY K E 1", "HSETNX K E N", "EVAL CALL 1 K HLEN K"],
    "set": ["SADD K E", "SADD L E E", "SREM K E", "SCARD K", "SISMEMBER K E", "SMOVE K L E", "SUNIONSTORE K K L", "SORT K ALPHA"],
    "sorted set": ["ZADD K N E", "ZADD K N E N E", "ZREM K E", "ZPOPMIN K", "ZINCRBY K 1 E", "ZRANGE K 0 -1 WITHSCORES", "ZCARD K"],
    "list": [
        "RPUSH K N", "LPUSH K N N", "RPUSHX K N", "RPOP K", "LLEN K", "LRANGE K 0 -1", "LTRIM K 0 2", "LMOVE K L LEFT RIGHT",
        "MULTI; RPUSH K N; LLEN L; EXEC", "RPUSH K N; BLPOP K 30"],
    "stream": ["XADD K N E N", "XADD K MAXLEN 2 N E N", "XLEN K", "XRANGE K - +", "XREAD STREAMS K 0", "XTRIM K MAXLEN 1"],
    "group": [
        "XADD K N E N", "XGROUP CREATE K g 0 MKSTREAM", "XREADGROUP GROUP g E COUNT 1 STREAMS K >", "XPENDING K g",
        "XREADGROUP GROUP g E STREAMS K 0", "XAUTOCLAIM K g E 0 0 JUSTID", "XGROUP DELCONSUMER K g E", "XLEN K"],
    "expiring fields": [
        "HSET K E N", "HSETEX K EXAT FAR FIELDS 1 E N", "HEXPIREAT K FAR FIELDS 1 E", "HPERSIST K FIELDS 1 E",
        "HEXPIRETIME K FIELDS 1 E", "HGETDEL K FIELDS 1 E", "HEXPIRE K 0 FIELDS 1 E", "HMGET K a b c"],
    "places": ["GEOADD K 1 2 E", "GEOADD K 3 4 E", "GEOHASH K E", "GEOSEARCHSTORE L K FROMLONLAT 1 2 BYRADIUS N km", "ZCARD L"],
    "keys": [
        "SET K N", "SADD K a", "KEYS K", "SSCAN K 0", "TOUCH K L", "UNLINK K", "MOVE K 1", "SELECT 1; DEL K; SELECT 0",
        "EXPIREAT K FAR; EXPIRETIME K", "RENAMENX K L", "OBJECT REFCOUNT K", "PUBLISH K N"],
    "sketch": ["PFADD K N", "PFADD L N N", "PFCOUNT K", "PFCOUNT K L", "PFMERGE K L"],
    "capped": [
        "LPUSH K N; LTRIM K 0 3; RPUSH L N; LTRIM L -3 -1", "LREM K 0 N; LPUSH K N; EXPIRE K 5000", "LSET K 0 N", "RPOP K 2",
        "LINSERT L BEFORE N N", "LRANGE K 0 -1", "LRANGE L 0 -1"],
    "bits": ["SETBIT K N 1", "SETBIT L N 1", "BITFIELD K INCRBY u8 N 1", "BITFIELD K GET u8 N", "BITOP OR K K L", "BITCOUNT K"],
    "long string": ["SET K LONG", "SET K N", "APPEND K N", "SETRANGE K N E", "SETBIT K N 1", "STRLEN K", "GETRANGE K 0 5", "BITCOUNT K"],
    "large set": ["SADD K MANY", "SADD K N", "SREM K N", "SCARD K", "SISMEMBER K N", "SMOVE K L N", "SET K N", "SET K N NX", "EXPIRE K 0"],
}

CONSTANTS = {"CALL": "return redis.call(unpack(ARGV))", "LONG": "x" * 100_000, "FAR": 4_000_000_000}

# What a key of any type holds. The bytes of equal sketches may differ, and so may the order of fields.
CONTENT = """local function call(name, ...) return redis.call(name, KEYS[1], ...) end
local kind = call('TYPE').ok
if kind == 'string' then
    local start = call('GETRANGE', 0, 1023)
    return start:sub(1, 4) == 'HYLL' and call('PFCOUNT') or {call('STRLEN'), redis.sha1hex(start)}
end
local reads = {none = {'EXISTS'}, set = {'SCARD'}, hash = {'HMGET', 'a', 'b', 'c'}, list = {'LRANGE', 0, -1},
    zset = {'ZRANGE', 0, -1, 'WITHSCORES'}, stream = {'XRANGE', '-', '+'}}
return call(unpack(reads[kind]))"""

# How many pipelines use the same keys. After a difference the rest of such a history says nothing.
HISTORY = 10


def random_pipeline(templates, prefix):
    def filled(word):
        if word == "MANY":
            return range(600)
        words = {"K": f"{prefix}k", "L": f"{prefix}l", "E": random.choice("abc"), "N": random.randrange(1000), **CONSTANTS}
        return [words.get(word, word)]

    chosen = ";".join(random.choices(templates, k=random.randint(2, 8)))
    return [[part for word in command.split() for part in filled(word)] for command in chosen.split(";")]


def plain(reply):
    if isinstance(reply, Refused):
        return f"-{reply}"
    return [plain(part) for part in reply] if isinstance(reply, list) else reply


def record(number, faulty, options, stop):
    """The histories of one client. Each is a list of the place, the commands and the replies of its pipelines."""
    histories, finished, nodes = [], {}, faulty.nodes
    with Connections(faulty) as connections:
        while not stop.is_set():
            tag = random.choice(["{a}", "{b}"] if options.sharded else ["{a}", "{a}", ""])
            templates, prefix = OF_ANY_TYPE + 2 * TYPES[random.choice(options.type)], f"{tag}{number}:{len(histories)}"
            histories.append(history := [])
            finished[prefix] = history
            # A client that stays with one node goes on while another node is paused.
            for node in random.choices(nodes if number % 2 else [nodes[number // 2 % len(nodes)]], k=HISTORY):
                commands, began = random_pipeline(templates, prefix), faulty.now()
                try:
                    replies = plain(connections.pipeline(node, commands))
                except Restarting:
                    del finished[prefix]
                    break
                history.append((f"node {node}, {began:.1f} to {faulty.now():.1f} s", commands, replies))
        for prefix, history in finished.items():
            node, commands = random.choice(nodes), [["EVAL", CONTENT, 1, prefix + key] for key in "kl"]
            history.append((f"node {node}, in the end", commands, plain(connections.pipeline(node, commands))))
    return list(filter(None, histories))


def differs(lone, history):
    """Replays a history, and prints it up to the first pipeline with a reply that differs."""
    lines = []
    for place, commands, replies in history:
        right = [plain(lone.pipeline([command])[0]) for command in commands]
        calls = (
            f"{' '.join(map(str, command)):.70} = {reply}" + (f", NOT {expected}" if reply != expected else "")
            for command, reply, expected in zip(commands, replies, right))
        lines.append(f"  {place}: {'; '.join(calls)}")
        if replies != right:
            print("WRONG", *lines, sep="\n", flush=True)
            return True
    return False


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--clients", type=int, default=24, help="(24)")
    parser.add_argument("--type", nargs="+", choices=TYPES, default=list(TYPES), help="only these")
    add_options(parser)
    options = parser.parse_args()
    with ExitStack() as cleanup:
        folder, stop = new_folder(cleanup, "pipelines"), Event()
        faulty = FaultyCluster(cleanup, folder / "cluster", options)
        pool = cleanup.enter_context(ThreadPoolExecutor(options.clients))
        cleanup.callback(stop.set)
        clients = [pool.submit(record, number, faulty, options, stop) for number in range(options.clients)]
        faulty.run()
        stop.set()
        histories = [history for client in clients for history in client.result()]
        lone = cleanup.enter_context(Client(Cluster(cleanup, folder / "lone", size=1).found().ports[1], decode=True))
        wrong = sum(differs(lone, history) for history in histories)
        print(f"{wrong} of {len(histories)} histories of up to {HISTORY} pipelines differ from a lone node")
        return int(wrong > 0)


run_main(main)
