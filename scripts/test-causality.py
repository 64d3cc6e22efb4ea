#!/usr/bin/env python3
"""A client that has been told of a write must find that write, through any node.

Each producer writes a rising number, and then tells its consumer: by a second key, a queue, a stream, a
message or a keyspace event. The consumer reads the number, in the same pipeline or through another node.
Faults hit one node at a time. No command may fail, except on a node whose process ends or has just begun.
Needs NETDB_BIN.
"""

import argparse
import random
import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count, product
from threading import Event

from harness.faults import Connections, FaultyCluster, Restarting, add_options
from harness.processes import new_folder, run_main
from harness.resp import Client, Refused, errors

# How the number N is written to the key K, and how it is read.
DATA = {
    "string": ("SET K N", "GET K"),
    "field": ("HSET K f N", "HGET K f"),
    "decision": ("SET K N GET", "GET K"),
}

# How a producer tells the number by the key L, how its consumer asks, and where the reply has the number.
SIGNALS = {
    "key": ("SET L N", "GET L", lambda reply: reply),
    "queue": ("RPUSH L N", "BRPOP L 0.5", lambda reply: reply[1]),
    "stream": ("XADD L MAXLEN 1 * n N", "XREAD BLOCK 500 STREAMS L $", lambda reply: reply[0][1][-1][1][1]),
    "message": ("PUBLISH L N", "SUBSCRIBE L", lambda reply: reply[2]),
    "event": ("SET L:N v EX 5", "PSUBSCRIBE __keyspace@0__:L:*", lambda reply: reply[2].rpartition(":")[2]),
}

# A consumer asks and reads so many times in one pipeline.
DEPTH = 4


class Pair:
    """A producer and its consumer. Both count how their commands end."""

    def __init__(self, faulty, stop, number, data, signal):
        self.faulty, self.stop, self.name = faulty, stop, f"{data} by {signal}"
        *templates, self.number_in = DATA[data] + SIGNALS[signal]
        names = {"K": f"data:{number}", "L": f"signal:{number}"}
        self.write, self.read, self.tell, self.ask = (substituted(template, names) for template in templates)
        # A message or a job may follow its write in one pipeline. Two plain writes may show in either order.
        self.may_pipeline = signal in ("message", "queue")

    def repeat(self, step):
        ends = Counter()
        with Connections(self.faulty) as connections:
            for number in count(1):
                if self.stop.is_set():
                    break
                try:
                    ends.update(step(connections, number))
                except Restarting:
                    continue
                except Refused as error:
                    ends[self.report("FAILED", error)] += 1
        return ends

    def report(self, end, what):
        print(f"{end} at {self.faulty.now():.1f} s, {self.name}: {what}\n", end="", flush=True)
        return end

    def call(self, connections, commands):
        """Sends a pipeline to any node. Returns that node and its replies."""
        node = random.choice(self.faulty.nodes)
        replies = connections.pipeline(node, commands)
        for error in errors(replies):
            raise Refused(f"node {node}: {commands[replies.index(error)]}: {error}")
        return node, replies

    def produce(self, connections, number):
        write, tell = (substituted(template, {"N": number}) for template in (self.write, self.tell))
        for commands in [[write, tell]] if self.may_pipeline and number % 2 else [[write], [tell]]:
            self.call(connections, commands)
        return []

    def consume(self, connections, _):
        if "SUBSCRIBE" in self.ask:
            yield from self.listen(connections)
            return
        node, replies = self.call(connections, [self.ask, self.read] * DEPTH)
        for told, found in zip(replies[::2], replies[1::2]):
            if told:
                yield self.compare(told, found, f"a pipeline on node {node}")
        if told := replies[-2]:
            yield self.read_elsewhere(connections, node, told)

    def listen(self, connections):
        node = random.choice(self.faulty.nodes)
        with suppress(OSError), Client(self.faulty.cluster.ports[node], decode=True, timeout=1) as subscriber:
            subscriber.pipeline([self.ask])
            for _ in range(DEPTH):
                yield self.read_elsewhere(connections, node, subscriber.read())
            return
        self.stop.wait(0.2)

    def read_elsewhere(self, connections, teller, told):
        node, (found,) = self.call(connections, [self.read])
        return self.compare(told, found, f"node {teller}, then node {node}")

    def compare(self, reply, found, place):
        told = int(self.number_in(reply))
        return "right" if int(found or 0) >= told else self.report("STALE", f"{place}: told {told}, found {found}")


def substituted(template, names):
    return re.sub(r"\b[KLN]\b", lambda name: str(names.get(name[0], name[0])), template)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pairs", type=int, default=2, help="for each kind of data and of signal (2)")
    parser.add_argument("--signal", nargs="+", choices=SIGNALS, default=list(SIGNALS), help="only these")
    add_options(parser)
    options = parser.parse_args()
    with ExitStack() as cleanup:
        faulty, stop = FaultyCluster(cleanup, new_folder(cleanup, "causality"), options), Event()
        if "event" in options.signal:
            faulty.cluster.nodes[1].ask("CONFIG", "SET", "notify-keyspace-events", "K$")
        kinds = list(product(DATA, options.signal)) * options.pairs
        pairs = [Pair(faulty, stop, number, *kind) for number, kind in enumerate(kinds)]
        pool = cleanup.enter_context(ThreadPoolExecutor(2 * len(pairs)))
        cleanup.callback(stop.set)
        clients = [(pair.name, pool.submit(pair.repeat, step)) for pair in pairs for step in (pair.produce, pair.consume)]
        faulty.run()
        stop.set()
        ends = sum((client.result() for _, client in clients), Counter())
        if untold := {name for name, _ in clients} - {name for name, client in clients if client.result()}:
            print(f"nothing was checked of: {', '.join(sorted(untold))}")
        print(f"{ends['STALE']} of {ends['STALE'] + ends['right']} reads missed a write, and {ends['FAILED']} commands failed")
        return int(bool(ends["STALE"] or ends["FAILED"] or untold))


run_main(main)
