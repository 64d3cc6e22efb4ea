"""Starting, ending and waiting."""

import os
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

WAIT = 60  # seconds for one step of a run; an idle machine needs a few
POLL = 0.01  # seconds between two looks at a condition: about one job


class Failure(Exception):
    """Why a run does not pass."""


def wait_until(condition, complaint):
    """Both are functions, because a complaint tells of the state at the end."""
    deadline = time.monotonic() + WAIT
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"after {WAIT} s {complaint()}")
        time.sleep(POLL)


def output_of(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        said = " ".join((done.stderr or done.stdout).strip().splitlines()[-3:])
        raise Failure(f"{Path(command[0]).name} failed: {said}")
    return done.stdout.strip()


class Process(subprocess.Popen):
    """A process in a group of its own, so that what it forks ends with it."""

    def __init__(self, command, log, **options):
        self.name, self.ended = log.stem, False
        with log.open("a") as file:
            streams = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
            super().__init__(command, cwd=log.parent, start_new_session=True, **streams | options)

    def end(self):
        if not self.ended:
            self.ended = True
            with suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
            self.wait()
