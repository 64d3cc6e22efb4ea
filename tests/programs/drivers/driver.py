"""What the drivers in Python share. ../trial.py says what a driver is."""

import os
import random
import socket
import sys
import traceback

NODE = os.environ["TRIAL_NODE"]
URL = f"redis://127.0.0.1:{os.environ['TRIAL_PORT']}/{os.environ['TRIAL_DATABASE']}"
# After so long a silent worker's jobs are taken back. It is 0 if the defaults are wanted.
RETRY_SECONDS = int(os.environ.get("TRIAL_RETRY_SECONDS", 0))
# The same in every process, and of little use to a program that compresses it.
PADDING, RESULT = (
    random.Random(0).randbytes(int(os.environ[size]) // 2).hex()
    for size in ("TRIAL_JOB_BYTES", "TRIAL_RESULT_BYTES")
)
AWAITED_EVERY = 10  # jobs; few enough that producers stay ahead of the workers


def result_of(job):
    """Only a result that somebody waits for is long."""
    return f"{job}{RESULT if job % AWAITED_EVERY == 1 else ''}"


def perform_padded(job, padding):
    assert padding == PADDING
    return result_of(perform(job))


def perform(job):
    with socket.create_connection(("127.0.0.1", os.environ["TRIAL_WITNESS"])) as witness:
        witness.sendall(f"{NODE} {job}\n".encode())
        witness.recv(1)
    return job


def main(ask, work=None):
    if sys.argv[1] == "work":
        work()
        return
    for line in sys.stdin:
        try:
            word = "no" if ask(*map(int, line.split())) is False else "yes"
        except Exception:
            traceback.print_exc()
            word = "error"
        print(word, flush=True)
