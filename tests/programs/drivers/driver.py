"""What the drivers in Python share. ../trial.py says what a driver is."""

import os
import socket
import sys
import traceback

NODE = os.environ["TRIAL_NODE"]
URL = f"redis://127.0.0.1:{os.environ['TRIAL_PORT']}/{os.environ['TRIAL_DATABASE']}"
RETRY_SECONDS = int(os.environ["TRIAL_RETRY_SECONDS"])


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
