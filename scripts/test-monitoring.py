#!/usr/bin/env python3
"""Checks packaging/monitoring with a real Prometheus in front of three nodes: promtool accepts the
alerts and /metrics, each panel of the dashboard has data, and a killed node raises its alerts.

Needs prometheus and promtool (Debian: prometheus), and what bench-deployed.py needs.
"""

import importlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import quote
from urllib.request import ProxyHandler, build_opener

sys.dont_write_bytecode = True
deployed = importlib.import_module("bench-deployed")
deployed.WAIT_SECONDS = 60
FILES = Path(__file__).resolve().parent.parent / "packaging/monitoring"
fetch = build_opener(ProxyHandler({})).open


def check(nodes):
    subprocess.run(["promtool", "check", "rules", "alerts.yaml"], cwd=FILES, check=True)
    nodes.bench("incr", (4, 4), 320)
    subprocess.run(["promtool", "check", "metrics"], input=fetch(f"http://{nodes.pages[0]}/metrics").read(), check=True)
    address, config = f"127.0.0.1:{deployed.free_port()}", nodes.folder / "prometheus.json"
    job = {"job_name": "netdb", "static_configs": [{"targets": nodes.pages}]}
    often = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config.write_text(json.dumps({"global": often, "rule_files": [f"{FILES}/alerts.yaml"], "scrape_configs": [job]}))
    nodes.start("prometheus", "--config.file", config, "--web.listen-address", address, "--storage.tsdb.path", nodes.folder / "tsdb")

    def series(query):
        time.sleep(0.05)
        with suppress(OSError):
            return json.load(fetch(f"http://{address}/api/v1/query?query={quote(query)}"))["data"]["result"]

    panels = json.loads((FILES / "dashboard.json").read_text())["panels"]
    for target in (target for panel in panels for target in panel["targets"]):
        query = target["expr"].replace("$job", "netdb").replace("$__rate_interval", "1m")
        deployed.wait_until(lambda: series(query), f"no data: {query}")
    print(f"ok  {len(panels)} panels have data")
    # Seconds of data predict nothing.
    alerts = lambda: {one["metric"]["alertname"] for one in series("ALERTS")} - {"NetdbDiskFillsUp"}
    deployed.wait_until(lambda: not alerts(), "a healthy cluster has alerts")
    for pid in nodes.pids[:2]:
        os.kill(pid, signal.SIGKILL)
    expected = {"NetdbNodeDown", "NetdbMemberMissing", "NetdbNoPrimary"}
    deployed.wait_until(lambda: alerts() == expected, "two dead nodes raise other alerts")
    print("ok  two killed nodes raise", ", ".join(sorted(expected)))


if len(sys.argv) > 1:
    sys.exit(__doc__)
with ExitStack() as stack:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="monitoring-")))
    check(deployed.Netdb("netdb", deployed.PROGRAM, folder, stack))
