"""Dramatiq, which does everything in one script."""

import logging
import signal

import dramatiq
import driver
from dramatiq.brokers.redis import RedisBroker

logging.basicConfig()
# One command in ten looks for dead workers. The default of one in a thousand would take minutes.
retries = {"heartbeat_timeout": driver.RETRY_SECONDS * 1000, "maintenance_chance": 100_000}
broker = RedisBroker(url=driver.URL, **(retries if driver.RETRY_SECONDS else {}))
dramatiq.set_broker(broker)


@dramatiq.actor
def perform(job):
    driver.perform(job)


def ask(job, delay):
    perform.send_with_options(args=(job,), delay=delay * 1000 or None)


def work():
    dramatiq.Worker(broker, worker_threads=1, worker_timeout=100).start()
    signal.pause()


driver.main(ask, work)
