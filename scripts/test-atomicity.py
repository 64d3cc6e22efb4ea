#!/usr/bin/env python3
"""A read through any node must see its keys at one moment, however many elements they have.

In each case one client switches some keys between two states, through changing nodes. Meanwhile a client
on each node reads them, and every reply must be that of one of the two states.
Needs NETDB_BIN.
"""

import argparse
import re
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import cycle

from harness.cluster import Cluster
from harness.processes import new_folder, run_main
from harness.resp import Client, Refused


def cases(size, batch):
    """Each case has the commands that fill the keys, the two writes, and the reads. K and L share a tag."""

    def each(form, count=size):
        return " ".join(form.replace("#", str(number)) for number in range(count))

    def script(*calls):
        return ["EVAL", " ".join(f"redis.call({call})" for call in calls), 1, "K"]

    spread = range(0, size, size // 8)
    return {
        "hash": ([f"HSET K {each('# 0')}"], ["HSET K " + " ".join(f"{at} {to}" for at in spread) for to in "ab"],
                 ["HGETALL K", "HVALS K", f"HMGET K {each('#')}", "DUMP K"]),
        "list": ([f"RPUSH K {each('#')}"], ["LPUSH K 5", "LPOP K"], ["LRANGE K 0 -1", "SORT K"]),
        "sorted set": ([f"ZADD K {each('# #')}"], ["ZADD K -1 a 1e9 b", "ZADD K 1e9 a -1 b"],
                       ["ZRANGE K 0 -1", "ZUNION 2 K L WITHSCORES", f"ZMSCORE K a {each('#')} b"]),
        "sets": ([f"SADD K x {each('k#')}", f"SADD L {each('l#')}"], ["SMOVE K L x", "SMOVE L K x"],
                 ["SUNION K L", "SINTER K L", "SINTERCARD 2 L K"]),
        "small sets": (["SADD K x k", "SADD L l"], ["SMOVE K L x", "SMOVE L K x"], ["SUNION K L", "SINTER K L"]),
        "places": ([f"GEOADD K {each('1.# 1.# #')}"], ["GEOADD K 1 1 a 2 2 b", "GEOADD K 2 2 a 1 1 b"],
                   ["GEOSEARCH K FROMLONLAT 1 1 BYRADIUS 500 km"]),
        "strings": ([f"MSET {each('K# 0')}"], [f"MSET K0 {to} K{size - 1} {to}" for to in "ab"],
                    [f"MGET {each('K#')}", f"LCS K0 K{size - 1}"]),
        "stream": ([], [script("'DEL', KEYS[1]", *(f"'XADD', KEYS[1], {at}, 'f', {to}" for at in range(1, 300))) for to in "12"],
                   ["XRANGE K - +"]),
        "names": (["SET one 1", f"MSET {each('K# 0')}"], ["RENAME one Two", "RENAME Two one"], ["KEYS *", "DBSIZE"]),
        "long SADD": ([], [f"SADD K {each('#', batch)}", f"SREM K {each('#', batch)}"], ["SCARD K"]),
        "long HSET": ([], [f"HSET K {each('# v', batch)}", f"HDEL K {each('#', batch)}"], ["HLEN K"]),
        "long ZADD": ([], [f"ZADD K {each('# #', batch)}", f"ZREM K {each('#', batch)}"], ["ZCARD K"]),
        "long RPUSH": ([], [f"RPUSH K {each('#', batch)}", "LTRIM K 1 0"], ["LLEN K"]),
        "DEL of a hash": ([], [f"HSET K {each('# v', batch)}", "DEL K"], ["HLEN K", "HKEYS K"]),
        "DEL of a list": ([], [f"RPUSH K {each('#', batch)}", "UNLINK L K"], ["LLEN K", "LINDEX K -1"]),
        "DEL of a sorted set": ([], [f"ZADD K {each('# #', batch)}", "EXPIRE K 0"], ["ZCARD K", "ZRANGE K 0 9"]),
    }


def words(command):
    return [re.sub(r"^[KL]\d*$", r"{tag}\g<0>", str(word)) for word in (command.split() if isinstance(command, str) else command)]


def repeat(calls, until, judge):
    """Makes the calls in turn until a time. Returns the counts of their verdicts, and the longest call."""
    counts, longest = Counter(), 0.0
    for client, command in calls:
        if (began := time.monotonic()) > until:
            break
        (reply,) = client.pipeline([command])
        longest = max(longest, time.monotonic() - began)
        counts[str(reply).split()[0] if isinstance(reply, Refused) else judge(reply)] += 1
    return counts, longest


def check(cluster, clients, writes, read, options):
    """Returns a line about one read beside the writes, and whether all replies were right."""
    writers, readers = clients
    states = [writers[0].all([write, read])[1] for write in writes]
    until = time.monotonic() + options.seconds + options.pause

    def judge(reply):
        return "right" if reply in states else "PART"

    with ThreadPoolExecutor(len(readers) + 1) as pool:
        # The first node may be paused, and the writes must go on.
        writing = pool.submit(repeat, zip(cycle(writers[bool(options.pause):]), cycle(writes)), until, lambda _: "written")
        reading = [pool.submit(repeat, cycle([(reader, read)]), until, judge) for reader in readers]
        if options.pause:
            time.sleep(options.seconds / 2)
            cluster.strike("pause", 1)
            time.sleep(options.pause)
            cluster.mend("pause", 1)
    counts = sum((job.result()[0] for job in [writing, *reading]), Counter())
    if counts["written"] % 2:
        writers[0](*writes[1])
    longest = max(job.result()[1] for job in reading[bool(options.pause):])
    line = f"{dict(counts)}; longest read {longest:.2f} s, write {writing.result()[1]:.2f} s"
    return line, set(counts) == {"written", "right"}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--case", default="", help="only the cases whose names match this pattern")
    parser.add_argument("--size", type=int, default=20_000, help="elements of a key (20000)")
    parser.add_argument("--batch", type=int, default=10_000, help="elements of a long write (10000; more are not atomic)")
    parser.add_argument("--seconds", type=float, default=3, help="for each read (3)")
    parser.add_argument("--pause", type=float, default=0, help="pause the first node for so many seconds beside each read")
    parser.add_argument("--sharded", action="store_true", help="four nodes with three replicas")
    options = parser.parse_args()
    results = []
    with ExitStack() as cleanup:
        shape = {"size": 4, "flags": ["--replicas", "3"]} if options.sharded else {"size": 3}
        cluster = Cluster(cleanup, new_folder(cleanup, "atomicity"), **shape).found()
        cluster.steady_primary()
        clients = [[cleanup.enter_context(Client(port)) for port in cluster.ports.values()] for _ in range(2)]
        for name, (filling, writes, reads) in cases(options.size, options.batch).items():
            # In a sharded cluster, keys without a common tag share no moment.
            if not re.search(options.case, name) or options.sharded and name == "names":
                continue
            clients[0][0].all(map(words, ["FLUSHALL", *filling]))
            for read in map(words, reads):
                line, is_right = check(cluster, clients, list(map(words, writes)), read, options)
                print(f"{name}, {read[0]}: {line}", flush=True)
                results.append(is_right)
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return int(not results or not all(results))


run_main(main)
