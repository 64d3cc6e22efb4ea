"""RQ with its scheduler. It stores results in streams, and a caller waits for one with XREAD."""

from datetime import timedelta

import driver
from redis import Redis, ResponseError
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from rq import Queue, Worker

AWAITED_EVERY = 10  # few enough that producers stay ahead of the workers

# The default timeout of redis-py is shorter than a wait for a job or a result.
queue = Queue("jobs", connection=Redis.from_url(driver.URL, socket_timeout=None))


def ask(job, delay):
    if delay:
        return queue.enqueue_in(timedelta(seconds=delay), driver.perform, job)
    queued = queue.enqueue(driver.perform, job)
    if job % AWAITED_EVERY == 1:
        # The worker of a killed node stores no result. In a calm run this wait outlasts the trial.
        result = queued.latest_result(timeout=driver.RETRY_SECONDS)
        assert result is None or result.return_value == job
    return queued


def work():
    # RQ ends a worker at any error reply, such as the TIMEOUT of a transaction whose primary dies.
    retries = {"retry": Retry(ConstantBackoff(0.2), 5), "retry_on_error": [ResponseError]}
    connection = Redis.from_url(driver.URL, socket_timeout=None, **retries)
    Worker(["jobs"], connection=connection).work(with_scheduler=True)


driver.main(ask, work)
