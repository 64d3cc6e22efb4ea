#!/usr/bin/env python3
"""The commands of a pipeline must take effect in their order, whichever way each takes through the cluster.

Clients send random pipelines of reads, plain writes, decisions, scripts and transactions, each pipeline
to another node. Each client has keys of its own, so its replies must equal those that a lone node gives
when it gets the same commands one by one. Many clients share a partition, so that their writes meet.
Needs NETDB_BIN.
"""

import argparse
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event

from harness.cluster import Cluster
from harness.processes import new_folder, run_main
from harness.resp import Client, Refused

# K and L are keys, E is one of a few elements, and N is a number. A semicolon separates commands.
OF_ANY_TYPE = [
    "DEL K", "DEL K L", "EXISTS K", "EXISTS K L", "EXPIRE K 5000", "PERSIST K", "RENAME K L", "COPY L K REPLACE", "TYPE K"]
TYPES = {
    "string": [
        "SET K N", "SET L N", "SET K N EX 5000", "SET K N NX", "GET K", "INCR K", "GETDEL K", "MSET K N L N", "MGET K L",
        "EVAL CALL 1 K GET K", "MULTI; INCR K; GET L; EXEC", "WATCH K; MULTI; SET K N; EXEC"],
    "hash": ["HSET K E N", "HSET K E N E N", "HDEL K E", "HGET K E", "HLEN K", "HINCRBY K E 1", "HSETNX K E N", "EVAL CALL 1 K HLEN K"],
    "set": ["SADD K E", "SADD L E E", "SREM K E", "SCARD K", "SISMEMBER K E", "SMOVE K L E", "SUNIONSTORE K K L", "SORT K ALPHA"],
    "sorted set": ["ZADD K N E", "ZADD K N E N E", "ZREM K E", "ZPOPMIN K", "ZINCRBY K 1 E", "ZRANGE K 0 -1 WITHSCORES", "ZCARD K"],
    "list": [
        "RPUSH K N", "LPUSH K N N", "RPUSHX K N", "RPOP K", "LLEN K", "LRANGE K 0 -1", "LTRIM K 0 2", "LMOVE K L LEFT RIGHT",
        "MULTI; RPUSH K N; LLEN L; EXEC", "RPUSH K N; BLPOP K 30"],
    "stream": ["XADD K N E N", "XADD K MAXLEN 2 N E N", "XLEN K", "XRANGE K - +", "XREAD STREAMS K 0", "XTRIM K MAXLEN 1"],
    "sketch": ["PFADD K N", "PFADD L N N", "PFCOUNT K", "PFCOUNT K L", "PFMERGE K L"],
    "long string": ["SET K LONG", "SET K N", "APPEND K N", "SETRANGE K N E", "SETBIT K N 1", "STRLEN K", "GETRANGE K 0 5", "BITCOUNT K"],
    "large set": ["SADD K MANY", "SADD K N", "SREM K N", "SCARD K", "SISMEMBER K N", "SMOVE K L N", "SET K N", "SET K N NX", "EXPIRE K 0"],
}

CONSTANTS = {"CALL": "return redis.call(unpack(ARGV))", "LONG": "x" * 100_000}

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


def record(number, ports, options, stop):
    """The histories of one client. Each is a list of the node, the commands and the replies of its pipelines."""
    histories = []
    with ExitStack() as cleanup:
        clients = [(node, cleanup.enter_context(Client(port, decode=True))) for node, port in ports.items()]
        while not stop.is_set():
            tag = random.choice(["{a}", "{b}"] if options.sharded else ["{a}", "{a}", ""])
            templates, prefix = OF_ANY_TYPE + 2 * TYPES[random.choice(options.type)], f"{tag}{number}:{len(histories)}"
            history = []
            # A client that stays with one node goes on while another node is paused.
            for node, client in random.choices(clients if number % 2 else [clients[number // 2 % len(clients)]], k=HISTORY):
                commands = random_pipeline(templates, prefix)
                history.append((node, commands, plain(client.pipeline(commands))))
            histories.append(history)
    return histories


def differs(lone, history):
    """Replays a history, and prints it up to the first pipeline with a reply that differs."""
    lines = []
    for node, commands, replies in history:
        right = [plain(lone.pipeline([command])[0]) for command in commands]
        calls = (
            f"{' '.join(map(str, command)):.70} = {reply}" + (f", NOT {expected}" if reply != expected else "")
            for command, reply, expected in zip(commands, replies, right))
        lines.append(f"  node {node}: {'; '.join(calls)}")
        if replies != right:
            print("WRONG", *lines, sep="\n", flush=True)
            return True
    return False


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=30, help="how long the clients work (30)")
    parser.add_argument("--clients", type=int, default=24, help="(24)")
    parser.add_argument("--type", nargs="+", choices=TYPES, default=list(TYPES), help="only these")
    parser.add_argument("--sharded", action="store_true", help="four nodes with three replicas")
    parser.add_argument("--pauses", action="store_true", help="pause one node at a time, for up to 5 s")
    parser.add_argument("flags", nargs="*", help="further flags of the nodes, after --")
    options = parser.parse_args()
    with ExitStack() as cleanup:
        folder, stop = new_folder(cleanup, "pipelines"), Event()
        size, flags = (4, ["--replicas", "3"]) if options.sharded else (3, [])
        cluster = Cluster(cleanup, folder / "cluster", size, flags + options.flags).found()
        cluster.steady_primary()
        pool = cleanup.enter_context(ThreadPoolExecutor(options.clients))
        cleanup.callback(stop.set)
        clients = [pool.submit(record, number, cluster.ports, options, stop) for number in range(options.clients)]
        end = time.monotonic() + options.seconds
        while time.monotonic() < end:
            time.sleep(min(3, options.seconds))
            if options.pauses:
                cluster.strike("pause", node := random.choice(list(cluster.ports)))
                time.sleep(random.choice([0.3, 1, 2, 5]))
                cluster.mend("pause", node)
        stop.set()
        histories = [history for client in clients for history in client.result()]
        lone = cleanup.enter_context(Client(Cluster(cleanup, folder / "lone", size=1).found().ports[1], decode=True))
        wrong = sum(differs(lone, history) for history in histories)
        print(f"{wrong} of {len(histories)} histories of {HISTORY} pipelines differ from a lone node")
        return int(wrong > 0)


run_main(main)
