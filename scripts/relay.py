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
"""

import asyncio
import json
import os
import random
import subprocess
import sys
from collections import Counter, deque
from contextlib import suppress
from pathlib import Path

HOST = "127.0.0.1"
LOOK_SECONDS = 0.1
PACKET_BYTES = 1400
# What Linux adds to the round trip before it sends a packet again.
RESEND_SECONDS = 0.2


def words(path):
    with suppress(OSError):
        return path.read_text().split()
    return []


class Network:
    def __init__(self, folder):
        self.folder, self.loop = folder, asyncio.get_running_loop()
        self.nodes, self.streams, self.traffic = {}, set(), Counter()

    async def follow(self):
        while (self.folder / "network").exists():
            if told := words(self.folder / "network"):
                self.trip, self.loss = float(told[0]) / 1000, float(told[1]) / 100
            self.cut = set(words(self.folder / "cut"))
            for folder in self.folder.glob("n[0-9]*"):
                ports = list(map(int, words(folder / "ports")))
                if len(ports) == 3 and ports[0] not in self.nodes:
                    self.nodes[ports[0]] = await Node(self, folder, ports[0]).listen(ports[2])
            for stream in list(self.streams):
                stream.deliver()
            (self.folder / "traffic.new").write_text(json.dumps(self.traffic))
            (self.folder / "traffic.new").replace(self.folder / "traffic")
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
        ends = f":{port:04X} 0100007F:{called:04X} "
        sockets = {f"socket:[{line.split()[9]}]" for line in open("/proc/net/tcp") if ends in line}
        for pid, node in pids.items():
            for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
                with suppress(OSError):
                    if os.readlink(descriptor) in sockets:
                        return node
        return None


class Node(asyncio.DatagramProtocol):
    """The advertised port of a node."""

    def __init__(self, network, folder, port):
        self.network, self.folder, self.port = network, folder, port
        [self.region] = words(folder / "region")

    async def listen(self, port):
        loop, self.advertised = self.network.loop, port
        self.transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=(HOST, port))
        self.server = await loop.create_server(lambda: Stream(self.network, self), HOST, port)
        return self

    def datagram_received(self, data, address):
        network = self.network
        if not (sender := network.nodes.get(address[1])):
            return
        way = (sender.region, self.region)
        if way[0] == way[1]:
            sender.transport.sendto(data, (HOST, self.port))
        elif not network.is_cut(way) and not network.carry(way, data):
            network.loop.call_later(network.trip / 2, sender.transport.sendto, data, (HOST, self.port))


class Stream(asyncio.Protocol):
    """One socket of a relayed stream, and the bytes on their way from it to the other."""

    def __init__(self, network, called=None, other=None):
        self.network, self.called, self.other = network, called, other
        self.way, self.late, self.is_full = other and other.way[::-1], deque(), False

    def connection_made(self, transport):
        self.transport = transport
        self.network.streams.add(self)
        if self.called:
            caller = self.network.caller(transport.get_extra_info("peername")[1], self.called.advertised)
            self.way = ((caller or self.called).region, self.called.region)
            self.calling = asyncio.create_task(self.call())

    async def call(self):
        try:
            if self.network.is_cut(self.way):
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


async def main(folder):
    await Network(folder).follow()


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        print(__doc__)
    else:
        asyncio.run(main(Path(sys.argv[1])))
