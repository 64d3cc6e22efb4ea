"""Passes the connections of one port of this machine on to others, in turn: proxy.py FROM TO..."""

import asyncio
import itertools
import sys
from contextlib import closing, suppress

CHUNK = 64 * 1024  # bytes; more than any command of these programs
TARGETS = itertools.cycle(sys.argv[2:])


async def copy(reader, writer):
    with closing(writer), suppress(ConnectionError):
        while data := await reader.read(CHUNK):
            writer.write(data)
            await writer.drain()


async def serve(from_client, to_client):
    from_server, to_server = await asyncio.open_connection("127.0.0.1", next(TARGETS))
    await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))


async def main():
    server = await asyncio.start_server(serve, "127.0.0.1", sys.argv[1])
    await server.serve_forever()


asyncio.run(main())
