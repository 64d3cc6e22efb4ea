#!/usr/bin/env python3
"""Unmodified tools for Redis on three nodes with a password, a user and TLS.

Needs openssl, npm, and Debian's redis-tools and prometheus-redis-exporter. Installs the clients of
scripts/test-clients.sh into a directory of its own, and ends what it starts.
"""

import argparse
import contextlib
import importlib
import os
import re
import shutil
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "scripts"))
from harness.cluster import Cluster
from harness.install import need
from harness.ports import free_port
from harness.processes import WAIT, Process, output_of, run_main

LOGINS = [("default", "sesame"), ("worker", "s3cret")]

# The series from which the panels of redis_exporter's dashboard for Grafana are drawn.
SERIES = """blocked_clients commands_duration_seconds_total commands_total connected_clients db_keys
db_keys_expiring evicted_keys_total expired_keys_total keyspace_hits_total keyspace_misses_total
memory_max_bytes memory_used_bytes net_input_bytes_total net_output_bytes_total
uptime_in_seconds""".split()


def run(line):
    return output_of(*line.split())


def eventually(work):
    deadline = time.monotonic() + WAIT
    while time.monotonic() < deadline:
        with contextlib.suppress(Exception):
            return work()
        time.sleep(0.2)
    return work()


def install():
    version = dict(re.findall(r"(\w+)=([\d.]+)", (HERE / "../../scripts/test-clients.sh").read_text()))
    run(f"python3 -m pip install -qqq --target python redis=={version['REDIS_PY']}")
    run(f"npm install --silent --prefix . redis@{version['NODE_REDIS']} ioredis@{version['IOREDIS']}")
    shutil.copy(HERE / "secured.mjs", ".")
    sys.path.insert(0, os.path.abspath("python"))
    return importlib.import_module("redis")


def start_nodes(cleanup, program):
    """The processes, by their ports for TLS."""
    run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=netdb"
        " -addext subjectAltName=IP:127.0.0.1,DNS:localhost -keyout key -out cert")
    Path("password").write_text("sesame")
    flags = ["--tls-cert", "cert", "--tls-key", "key", "--password-file", "password", "--cluster-enabled"]
    cluster = Cluster(cleanup, Path("nodes"), flags=flags, program=program)
    nodes = {free_port(): node for node in cluster.nodes.values()}
    for port, node in nodes.items():
        node.flags += ["--tls-client", f"127.0.0.1:{port}"]
        node.password = "sesame"
    cluster.found()
    return {port: node.process for port, node in nodes.items()}


def cli(port, login, command):
    return run(f"redis-cli --tls --cacert cert -p {port} --no-auth-warning"
               f" --user {login[0]} --pass {login[1]} {command}")


def scrape(cleanup, port, login):
    address = f"127.0.0.1:{free_port()}"
    exporter = f"""prometheus-redis-exporter -redis.addr rediss://127.0.0.1:{port} -redis.user {login[0]}
        -redis.password {login[1]} -tls-ca-cert-file cert -web.listen-address {address}"""
    cleanup.enter_context(Process(exporter.split()))
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return eventually(lambda: direct.open(f"http://{address}/metrics").read().decode())


def story(cleanup, program):
    redis, nodes = install(), start_nodes(cleanup, program)
    first, _, port = nodes
    admin, worker = LOGINS
    assert cli(first, admin, "acl setuser worker on >s3cret ~jobs:* +@all") == "OK"
    assert "NOPERM" in eventually(lambda: cli(port, worker, "-e ping") and cli(port, worker, "get other"))
    for login in LOGINS:
        user, password = login
        assert cli(port, login, "set jobs:cli 1 ex 600") == "OK"
        options = dict(host="127.0.0.1", port=port, username=user, password=password, ssl=True, ssl_ca_certs="cert")
        assert redis.Redis(**options).acl_whoami() in (user, user.encode())
        run(f"node secured.mjs {port} {user} {password}")
        page = scrape(cleanup, port, login)
        assert "\nredis_up 1" in page
        assert [name for name in SERIES if not re.search(f"^redis_{name}[ {{]", page, re.M)] == []
        print(f"ok  as {user}: redis-cli, redis-py, node-redis, ioredis; {len(SERIES)} series of redis_exporter")

    assert "All 16384 slots covered" in cli(port, admin, f"--cluster check 127.0.0.1:{port}")
    cluster = redis.RedisCluster(**options)
    for n in range(100):
        cluster.set(f"jobs:n{n}", n)
    assert len(list(cluster.scan_iter("jobs:n*"))) == 100
    nodes[cluster.get_primaries()[0].port].kill()
    assert eventually(lambda: cluster.get("jobs:n7")) == b"7"
    print("ok  redis-cli --cluster check; RedisCluster scans each key once and outlives its node")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath, help="the netdb to test")
    program = parser.parse_args().program
    need("openssl", "npm", "redis-cli", "prometheus-redis-exporter")
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        os.chdir(directory)
        story(stack, program)


if __name__ == "__main__":
    run_main(main)
