"""Celery with the store as its broker and for its results. Its workers keep delays in memory."""

import driver
from celery import Celery

app = Celery("jobs", broker=driver.URL, backend=driver.URL)
if driver.RETRY_SECONDS:
    app.conf.update(
        task_acks_late=True,
        worker_prefetch_multiplier=1,
        broker_transport_options={"visibility_timeout": driver.RETRY_SECONDS},
    )
perform = app.task(driver.perform_padded)


def ask(job, _delay):
    queued = perform.delay(job, driver.PADDING)
    if driver.RESULT and job % driver.AWAITED_EVERY == 1:
        assert queued.get() == driver.result_of(job)


def work():
    name = f"n{driver.NODE}@localhost"
    app.worker_main(["worker", "--pool=solo", "--concurrency=1", f"--hostname={name}"])


driver.main(ask, work)
