"""Runs queues, rate limiters and locks that people use with Redis, unmodified, on three nodes.

Each run has a new cluster, with clients on every node. It is `calm`; or `kill`, in which the
primary is killed with -9 and later started again; or `large`, with jobs of 1 MB and results of
10 MB. Prints one line for each run. The logs of a run that fails stay.

Environment:
  NETDB_BIN             the program to test instead of a release build of this tree
  NETDB_PROGRAMS_CACHE  where programs are installed and kept; without it, every call installs
                        the newest ones into a temporary directory
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from catalog import MODES, PROGRAMS
from install import Lacking
from processes import Failure
from servers import Cluster, ProxiedRedis


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="scripts/test-programs.sh",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", metavar="NAME", nargs="*", help=", ".join(PROGRAMS))
    parser.add_argument("--mode", choices=MODES, help="only the runs of this kind")
    for flag, meaning in {
        "--all": "a program that this machine lacks something for is a failure, not skipped",
        "--redis": "the control: one redis-server, with three proxies in the place of nodes",
        "--logs": "keep the logs and INFO commandstats of runs that pass too",
    }.items():
        parser.add_argument(flag, action="store_true", help=meaning)
    options = parser.parse_args()
    for name in options.names:
        if name not in PROGRAMS:
            parser.error(f"there is no program `{name}`; see --help")
    return options


def run_once(program, installed, mode, options):
    """Prints the line of one run, and returns how it counts."""
    logs = Path(tempfile.mkdtemp(prefix=f"netdb-programs.{program.name}.{mode}."))
    began = time.monotonic()
    try:
        with ExitStack() as cleanup:
            servers = (ProxiedRedis if options.redis else Cluster)(logs, cleanup)
            summary = program.trial(program, installed, servers, logs, mode).run()
        outcome, text = "passed", f"passed: {summary}"
    except (Failure, OSError) as failure:
        outcome, text = "failed", f"FAILED: {failure}"
    text += f" ({time.monotonic() - began:.0f} s)"
    if outcome == "failed" or options.logs:
        text += f"; logs in {logs}"
    else:
        shutil.rmtree(logs)
    print(f"{program.name} {installed.version}, db {program.database}, {mode}: {text}", flush=True)
    return outcome


def run_program(program, cache, options):
    modes = [mode for mode in program.modes if options.mode in (mode, None)]
    if not modes:
        return []
    try:
        installed = program.source.install(cache / program.name)
    except (Lacking, Failure) as reason:
        outcome = "skipped" if isinstance(reason, Lacking) and not options.all else "failed"
        print(f"{program.name}: NOT INSTALLED, {outcome}: {reason}", flush=True)
        return [outcome] * len(modes)
    return [run_once(program, installed, mode, options) for mode in modes]


def main():
    options = parse_arguments()
    # As an exception, a signal ends on its way out everything that was started.
    for ending in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, lambda number, _: sys.exit(128 + number))
    counts = Counter()
    with tempfile.TemporaryDirectory(prefix="netdb-programs.") as temporary:
        cache = Path(os.environ.get("NETDB_PROGRAMS_CACHE") or temporary).resolve()
        for name in options.names or PROGRAMS:
            counts.update(run_program(PROGRAMS[name], cache, options))
    print(f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
    return 0 if counts["passed"] and not counts["failed"] else 1


if __name__ == "__main__":
    sys.exit(main())
