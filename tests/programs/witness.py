"""The record of what ran, outside the store.

A job is a connection to the witness: it sends its node and its number, and lasts until the witness
closes. So the witness sees which jobs overlap, and can keep a worker inside a job.
"""

import threading
import time
from socketserver import StreamRequestHandler, ThreadingTCPServer

JOB_SECONDS = 0.005  # long enough that two holders of a lock would meet


class Visit(StreamRequestHandler):
    def handle(self):
        if words := self.rfile.readline().split():
            self.server.attend(*map(int, words))


class Witness(ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, note):
        super().__init__(("127.0.0.1", 0), Visit)
        self.note, self.lock = note, threading.Lock()
        self.runs = []  # of (node, job)
        self.running = self.overlaps = 0
        self.node_to_hold = None
        self.holding, self.released = threading.Event(), threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def attend(self, node, job):
        with self.lock:
            self.note(f"n{node} runs {job}")
            self.runs.append((node, job))
            self.overlaps += self.running > 0
            self.running += 1
        if node == self.node_to_hold:
            self.holding.set()
            self.released.wait()
        time.sleep(JOB_SECONDS)
        with self.lock:
            self.running -= 1

    def close(self):
        self.released.set()
        self.shutdown()
        self.server_close()
