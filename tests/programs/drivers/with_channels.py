"""The layer of Django Channels, used as its consumers do: each has a channel of its own.

Receivers of one shared channel take each other's messages back, and so repeat them on Redis too.
"""

import asyncio

import driver
from channels_redis.core import RedisChannelLayer

# The default timeout of redis-py is no longer than the layer's wait for a message.
layer = RedisChannelLayer(hosts=[{"address": driver.URL, "socket_timeout": None}], expiry=3600)
loop = asyncio.new_event_loop()


async def ask(job, node):
    message = {"type": "job", "job": job}
    if job % 2:
        await layer.send(f"n{node}", message)
    else:
        await layer.group_add(f"group{node}", f"n{node}")
        await layer.group_send(f"group{node}", message)


async def work():
    while True:
        driver.perform((await layer.receive(f"n{driver.NODE}"))["job"])


driver.main(
    lambda job, node: loop.run_until_complete(ask(job, node)),
    lambda: loop.run_until_complete(work()),
)
