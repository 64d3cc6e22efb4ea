"""RQ's `enqueue_many`, which is one transaction of several commands for each job."""

import driver
from redis import Redis
from rq import Queue

queue = Queue("jobs", connection=Redis.from_url(driver.URL, socket_timeout=600))


def ask(added, expected):
    queue.enqueue_many([Queue.prepare_data(driver.perform, [job]) for job in range(added)])
    last = queue.get_jobs(expected - 1, 1)
    return queue.count == expected and [list(job.args) for job in last] == [[expected - 1]]


driver.main(ask)
