#!/usr/bin/env python3
"""The network between regions on one machine, for scripts/cluster.sh: scripts/relay.py DIR

Each node advertises a port of this relay, which holds back what comes from another region. It follows
these files below DIR, and ends when `network` is gone:

  network      "ROUND_TRIP_MS LOSS_PERCENT". A stream stalls for a lost packet as TCP would.
  cut          the regions that are cut off
  nI/ports     "CLUSTERPORT CLIENTPORT ADVERTISEDPORT"
  nI/region    the region of node I
  nI/process   begins with its pid, which tells whose a stream is

It writes `traffic`: the bytes from each region to each other so far, as JSON.

Datagrams have a process of their own. Behind the work for streams, the probes of a busy machine would
wait so long that healthy nodes declare each other failed.
"""

import asyncio
import json
import os
import random
import socket
import subprocess
import sys
from collections import Counter, deque
from contextlib import suppress
from glob import glob
from pathlib import Path

HOST = "127.0.0.1"
LOOK_SECONDS = 0.1
PACKET_BYTES = 1400
DATAGRAM_BYTES_MAX = 2048
# Where the process for datagrams leaves its counts.
DATAGRAM_TRAFFIC = "n-relay/datagrams"
# What Linux adds to the round trip before it sends a packet again.
RESEND_SECONDS = 0.2


def words(path):
    with suppress(OSError):
        return path.read_text().split()
    return []


class Network:
    """The streams, or in the child of the process `parent` the datagrams."""

    def __init__(self, folder, parent):
        self.folder, self.parent, self.loop = folder, parent, asyncio.get_running_loop()
        self.nodes, self.streams, self.traffic = {}, set(), Counter()
        self.callers = None
        self.reporting = asyncio.create_task(self.report())

    async def follow(self):
        while (self.folder / "network").exists() and self.parent in (None, os.getppid()):
            if told := words(self.folder / "network"):
                self.trip, self.loss = float(told[0]) / 1000, float(told[1]) / 100
            self.cut = set(words(self.folder / "cut"))
            for folder in self.folder.glob("n[0-9]*"):
                ports = list(map(int, words(folder / "ports")))
                if len(ports) == 3 and ports[0] not in self.nodes:
                    self.nodes[ports[0]] = await Node(self, folder, ports[0]).listen(ports[2])
            for stream in list(self.streams):
                stream.deliver()
            await asyncio.sleep(LOOK_SECONDS)

    async def report(self):
        def write(traffic):
            path = self.folder / (DATAGRAM_TRAFFIC if self.parent else "traffic")
            if not self.parent:
                traffic.update(json.loads("".join(words(self.folder / DATAGRAM_TRAFFIC)) or "{}"))
            with suppress(FileNotFoundError):
                path.with_suffix(".new").write_text(json.dumps(traffic))
                path.with_suffix(".new").replace(path)

        while True:
            await asyncio.to_thread(write, self.traffic.copy())
            await asyncio.sleep(LOOK_SECONDS)

    def is_cut(self, way):
        return way[0] != way[1] and not self.cut.isdisjoint(way)

    def carry(self, way, data):
        """Counts bytes between two regions. Returns how often a packet of them is lost."""
        self.traffic[">".join(way)] += len(data)
        losses, chance = 0, 1 - (1 - self.loss) ** (len(data) // PACKET_BYTES + 1)
        while random.random() < chance:
            losses, chance = losses + 1, self.loss
        return losses

    def caller(self, port, called):
        """The node that has opened a stream from this port."""
        pids = {pid: node for node in self.nodes.values() for pid in words(node.folder / "process")[:1]}
        if not os.path.exists("/proc/net/tcp"):
            found = subprocess.run(["lsof", "-t", f"-iTCP@{HOST}:{port}"], capture_output=True, text=True)
            return next(filter(None, map(pids.get, found.stdout.split())), None)
        # One search serves all streams that came together: a region that is cut off calls again and again.
        if self.callers is None:
            owners = {}
            for pid, node in pids.items():
                for descriptor in glob(f"/proc/{pid}/fd/*"):
                    with suppress(OSError):
                        owners[os.readlink(descriptor)] = node
            rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
            self.callers = {(row[1][-4:], row[2][-4:]): owners.get(f"socket:[{row[9]}]") for row in rows}
        return self.callers.get((f"{port:04X}", f"{called:04X}"))


class Node:
    """The advertised port of a node."""

    def __init__(self, network, folder, port):
        self.network, self.folder, self.port = network, folder, port
        [self.region] = words(folder / "region")

    async def listen(self, port):
        loop, self.advertised = self.network.loop, port
        if self.network.parent:
            self.socket = socket.socket(type=socket.SOCK_DGRAM)
            self.socket.bind((HOST, port))
            loop.add_reader(self.socket, self.drain)
        else:
            self.server = await loop.create_server(lambda: Stream(self.network, self), HOST, port)
        return self

    def drain(self):
        """asyncio would read one datagram in each turn of its loop, and so never catch up."""
        with suppress(BlockingIOError):
            while True:
                self.datagram_received(*self.socket.recvfrom(DATAGRAM_BYTES_MAX, socket.MSG_DONTWAIT))

    def datagram_received(self, data, address):
        network = self.network
        if not (sender := network.nodes.get(address[1])):
            return
        way = (sender.region, self.region)
        if way[0] == way[1]:
            sender.socket.sendto(data, (HOST, self.port))
        elif not network.is_cut(way) and not network.carry(way, data):
            network.loop.call_later(network.trip / 2, sender.socket.sendto, data, (HOST, self.port))


class Stream(asyncio.Protocol):
    """One socket of a relayed stream, and the bytes on their way from it to the other."""

    def __init__(self, network, called=None, other=None):
        self.network, self.called, self.other = network, called, other
        self.way, self.late, self.is_full = other and other.way[::-1], deque(), False

    def connection_made(self, transport):
        self.transport = transport
        self.network.streams.add(self)
        if self.called:
            self.network.callers = None
            self.calling = asyncio.create_task(self.call())

    async def call(self):
        network, port = self.network, self.transport.get_extra_info("peername")[1]
        try:
            caller = network.caller(port, self.called.advertised)
            self.way = ((caller or self.called).region, self.called.region)
            if network.is_cut(self.way) or network.cut and not caller:
                raise ConnectionRefusedError
            answerer = lambda: Stream(self.network, other=self)
            _, self.other = await self.network.loop.create_connection(answerer, HOST, self.called.port)
            self.deliver()
        except OSError:
            self.network.streams.discard(self)
            self.transport.abort()

    def data_received(self, data):
        network, delay = self.network, 0
        if self.way[0] != self.way[1]:
            delay = network.trip / 2 + (network.trip + RESEND_SECONDS) * (2 ** network.carry(self.way, data) - 1)
        self.late.append((network.loop.time() + delay, data))
        if delay:
            network.loop.call_later(delay, self.deliver)
        else:
            self.deliver()

    def deliver(self):
        if not self.other or self.other.is_full or self.network.is_cut(self.way):
            return self.transport.pause_reading()
        self.transport.resume_reading()
        while self.late and self.late[0][0] <= self.network.loop.time():
            if not (data := self.late.popleft()[1]):
                self.network.streams.discard(self)
                self.other.transport.close()
            elif not self.other.transport.is_closing():
                self.other.transport.write(data)

    def pause_writing(self):
        self.is_full = True

    def resume_writing(self):
        self.is_full = False
        self.other.deliver()

    def connection_lost(self, _):
        self.is_full = False
        self.data_received(b"")


async def main(folder, parent):
    await Network(folder, parent).follow()


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        print(__doc__)
    else:
        first = os.getpid()
        asyncio.run(main(Path(sys.argv[1]), None if os.fork() else first))
