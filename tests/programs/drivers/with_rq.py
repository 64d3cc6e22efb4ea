"""RQ with its scheduler. It stores results in streams, and a caller waits for one with XREAD."""

from datetime import timedelta

import driver
from redis import Redis
from rq import Queue, Worker

# The default timeout of redis-py is shorter than a wait for a job or a result.
queue = Queue("jobs", connection=Redis.from_url(driver.URL, socket_timeout=None))


def ask(job, delay):
    call = driver.perform_padded, job, driver.PADDING
    if delay:
        return queue.enqueue_in(timedelta(seconds=delay), *call)
    queued = queue.enqueue(*call)
    if job % driver.AWAITED_EVERY == 1:
        # The worker of a crashed node stores no result. In other runs this wait outlasts the trial.
        result = queued.latest_result(timeout=driver.RETRY_SECONDS or 600)
        assert result is None or result.return_value == driver.result_of(job)
    return queued


def work():
    Worker([queue], connection=queue.connection).work(with_scheduler=True)


driver.main(ask, work)
