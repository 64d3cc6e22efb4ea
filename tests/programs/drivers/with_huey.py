"""Huey with its scheduler and stored results."""

import logging

import driver
from huey import RedisHuey

logging.basicConfig()
huey = RedisHuey("jobs", url=driver.URL)
perform = huey.task()(driver.perform)


def ask(job, delay):
    return perform.schedule((job,), delay=delay) if delay else perform(job)


driver.main(ask, lambda: huey.create_consumer(workers=1).run())
