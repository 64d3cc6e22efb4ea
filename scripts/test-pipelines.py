#!/usr/bin/env python3
"""The commands of a pipeline must take effect in their order, whichever way each takes through the cluster.

Clients send random pipelines of reads, plain writes, decisions, scripts and transactions, each pipeline
to another node. Each client has keys of its own, so its replies must equal those that a lone node gives
when it gets the same commands one by one. Many clients share a partition, so that their writes meet.
Faults hit one node at a time. No command may fail, except on a node whose process ends or has just begun.
Needs NETDB_BIN.
"""

import argparse
import random
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from threading import Event

from harness.cluster import Cluster
from harness.processes import WAIT, new_folder, run_main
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

FAULTS = {
    "pause": "a node is paused for up to 5 s",
    "kill": "a node is killed, and starts again",
    "stop": "a node stops in order, and starts again",
    "link": "the link between two nodes is cut",
    "leave": "a node leaves, and joins again without data",
}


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


class Faults:
    """Strikes the nodes of a cluster, and tells which node may refuse its clients."""

    def __init__(self, cluster):
        self.cluster, self.began = cluster, time.monotonic()
        # For each node, the time from which its present process has been ready.
        self.ready = dict.fromkeys(cluster.nodes, 0.0)

    def now(self):
        return time.monotonic() - self.began

    def strike(self, fault):
        cluster, seconds = self.cluster, random.choice([0.3, 1, 2, 5])
        number, other = random.sample(list(cluster.nodes), 2)
        node = cluster.nodes[number]
        print(f"{self.now():.1f} s: {fault} {number}{f' to {other}' * (fault == 'link')} for {seconds} s", flush=True)
        if fault == "pause":
            cluster.strike("pause", number)
            time.sleep(seconds)
            cluster.mend("pause", number)
        elif fault == "link":
            cluster.relay.cut(node, cluster.nodes[other])
            time.sleep(seconds)
            cluster.relay.cut()
        else:
            self.ready[number] = float("inf")
            if fault == "leave":
                node.ask("NETDB", "LEAVE")
                node.process.wait(WAIT)
                shutil.rmtree(node.data)
            node.stop(kill=fault == "kill")
            time.sleep(seconds)
            cluster.start(number)
            self.ready[number] = self.now()
        cluster.await_whole()


def record(number, faults, options, stop):
    """The histories of one client. Each is a list of the place, the commands and the replies of its pipelines."""
    histories, clients, nodes = [], {}, list(faults.ready)
    with ExitStack() as cleanup:
        while not stop.is_set():
            tag = random.choice(["{a}", "{b}"] if options.sharded else ["{a}", "{a}", ""])
            templates, prefix = OF_ANY_TYPE + 2 * TYPES[random.choice(options.type)], f"{tag}{number}:{len(histories)}"
            histories.append(history := [])
            # A client that stays with one node goes on while another node is paused.
            for node in random.choices(nodes if number % 2 else [nodes[number // 2 % len(nodes)]], k=HISTORY):
                commands, began, process = random_pipeline(templates, prefix), faults.now(), (node, faults.ready[node])
                replies = ["-no reply"] * len(commands)
                with suppress(OSError):
                    if process not in clients:
                        clients[process] = cleanup.enter_context(Client(faults.cluster.ports[node], decode=True))
                    replies = plain(clients[process].pipeline(commands))
                if began < faults.ready[node] and any(map(is_refusal, replies)):
                    clients.pop(process, None)
                    stop.wait(0.2)
                    break
                history.append((f"node {node}, {began:.1f} to {faults.now():.1f} s", commands, replies))
    return list(filter(None, histories))


def is_refusal(reply):
    return str(reply).startswith(("-no reply", "-SHUTDOWN", "-LOADING", "-NOTREADY", "-TIMEOUT"))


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
    parser.add_argument("--seconds", type=float, default=30, help="how long the clients work (30)")
    parser.add_argument("--clients", type=int, default=24, help="(24)")
    parser.add_argument("--type", nargs="+", choices=TYPES, default=list(TYPES), help="only these")
    parser.add_argument("--nodes", type=int, help="(3, or 4 if sharded)")
    parser.add_argument("--sharded", action="store_true", help="each key has three replicas")
    parser.add_argument(
        "--fault", nargs="+", choices=FAULTS, help="; ".join(f"{name}: {what}" for name, what in FAULTS.items()))
    parser.add_argument("flags", nargs="*", help="further flags of the nodes, after --")
    options = parser.parse_args()
    with ExitStack() as cleanup:
        folder, stop = new_folder(cleanup, "pipelines"), Event()
        size, flags = (4, ["--replicas", "3"]) if options.sharded else (3, [])
        round_trip_ms = 0 if "link" in (options.fault or []) else None
        cluster = Cluster(cleanup, folder / "cluster", options.nodes or size, flags + options.flags, None, round_trip_ms)
        cluster.found().steady_primary()
        faults = Faults(cluster)
        pool = cleanup.enter_context(ThreadPoolExecutor(options.clients))
        cleanup.callback(stop.set)
        clients = [pool.submit(record, number, faults, options, stop) for number in range(options.clients)]
        while faults.now() < options.seconds:
            time.sleep(min(3, options.seconds))
            if options.fault:
                faults.strike(random.choice(options.fault))
        stop.set()
        histories = [history for client in clients for history in client.result()]
        lone = cleanup.enter_context(Client(Cluster(cleanup, folder / "lone", size=1).found().ports[1], decode=True))
        wrong = sum(differs(lone, history) for history in histories)
        print(f"{wrong} of {len(histories)} histories of up to {HISTORY} pipelines differ from a lone node")
        return int(wrong > 0)


run_main(main)
