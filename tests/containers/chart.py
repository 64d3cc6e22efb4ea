"""Runs what the Helm chart renders as a kubelet would, beside a mock of the API."""

import json
import ssl
import threading
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import yaml
from engine import GATEWAY, Container, eventually, run

API = "kubernetes.default.svc"
KEYS = 2_000
# With one replica, keys are lost unless they are handed off.
VALUES = (
    "replicaCount=5,settings.replicas=1,settings.maxmemory=1000000000,sentinel.enabled=true,"
    "backup.enabled=true,backup.keep=2,metrics.podMonitor.enabled=true"
)


class Release:
    def __init__(self, chart, image, network):
        self.image, self.network, self.pods = image, network, []
        rendered = run("helm", "template", "netdb", chart, "--namespace", "shop", "--set", VALUES)
        self.kinds = {one["kind"]: one for one in yaml.safe_load_all(rendered)}
        self.spec = self.kinds["StatefulSet"]["spec"]["template"]["spec"]
        self.node, self.wanted = self.spec["containers"][0], self.kinds["StatefulSet"]["spec"]["replicas"]
        for n in range(self.wanted):
            network.name(self.kinds["StatefulSet"]["spec"]["serviceName"], network.address(f"netdb-{n}"))
        network.name("netdb", network.address("netdb-0"))
        self.account = self.serve_api()

    def serve_api(release):
        class Scale(BaseHTTPRequestHandler):
            def do_GET(self):
                asked = (self.path, self.headers["Authorization"])
                if asked != ("/apis/apps/v1/namespaces/shop/statefulsets/netdb/scale", "Bearer token"):
                    return self.send_error(403)
                spec = {"replicas": release.wanted} if release.wanted else {}
                body = json.dumps({"spec": spec, "status": {"replicas": 1}}, indent=2).encode()
                self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

        account = release.network.volume("account")
        (account / "token").write_text("token")
        run(*f"openssl req -x509 -nodes -subj /CN={API} -keyout key -out ca.crt".split(), cwd=account)
        tls, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ThreadingHTTPServer((GATEWAY, 443), Scale)
        tls.load_cert_chain(account / "ca.crt", account / "key")
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        release.network.name(API, GATEWAY)
        return account

    def pod(self, name, spec, zone=""):
        container, user, address = spec["containers"][0], spec["securityContext"]["runAsUser"], self.network.address(name)
        fields = {"status.podIP": address, "metadata.name": name, "metadata.labels['topology.kubernetes.io/zone']": zone}

        def value(variable):
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    return fields[path]
                case {"valueFrom": {"secretKeyRef": {"name": "netdb", "key": key}}}:
                    return b64decode(self.kinds["Secret"]["data"][key]).decode()
            return variable["value"].replace("$(POD_IP)", address)

        mounts = {one["mountPath"]: self.network.volume(f"{one['name']}-{name}", user) for one in container["volumeMounts"]}
        mounts["/var/run/secrets/kubernetes.io/serviceaccount"] = self.account
        return Container(self.network, name, self.image, {one["name"]: value(one) for one in container["env"]}, mounts, user)

    def get(self, pod, path, port):
        number = next(one["containerPort"] for one in self.node["ports"] if one["name"] == port)
        (connection := HTTPConnection(pod.address, number, timeout=5)).request("GET", path)
        assert (response := connection.getresponse()).status == 200, response.read()
        return response.read().decode()

    def start(self, n):
        pod = self.pod(f"netdb-{n}", self.spec, ["north", "south", ""][n % 3])
        pod.start(self.node["command"])
        pod.wait_until(lambda: all(self.get(pod, **self.node[f"{probe}Probe"]["httpGet"]) for probe in ("liveness", "readiness")))
        return pod

    def stop(self, pod):
        pod.exec(*self.node["lifecycle"]["preStop"]["exec"]["command"])
        pod.stop()

    def scale(self, count):
        self.wanted = count
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.stop, self.pods[count:]))
            self.pods = self.pods[:count] + list(pool.map(self.start, range(len(self.pods), count)))
        if count:
            eventually(lambda: self.members().count(" alive ") == count)

    def members(self):
        return self.pods[0].exec("netdb", "members")

    def ask(self, lines):
        return self.pods[0].exec("sh", "-c", "REDISCLI_AUTH=$NETDB_PASSWORD redis-cli", input="\n".join(lines)).splitlines()


def check(repository, images, network):
    chart = repository / "packaging/helm"
    for values in ("", VALUES):
        run("helm", "lint", "--strict", chart, "--set", values)
    release = Release(chart, images["redis"], network)
    release.scale(release.wanted)
    first = release.pods[0]
    assert set(said := release.ask(f"set k{n} {n}" for n in range(KEYS))) == {"OK"}, set(said)
    assert "south" in first.exec("netdb", "placement")
    assert "netdb_keys" in release.get(first, **release.kinds["PodMonitor"]["spec"]["podMetricsEndpoints"][0])
    named = first.exec(*"redis-cli -p 26379 sentinel get-master-addr-by-name mymaster".split())
    assert named in [f"{pod.address}\n6379" for pod in release.pods], named
    print("ok five pods, with zones, probes, metrics and Sentinel's port", flush=True)

    release.stop(release.pods.pop())
    eventually(lambda: " stopped " in release.members())
    print("ok a pod that restarts keeps its place", flush=True)
    for count in (5, 3, 4, 0, 4):
        release.scale(count)
        if count:
            said = release.ask(f"get k{n}" for n in range(KEYS))
            assert said == list(map(str, range(KEYS))), {one for one in said if not one.isdigit()}
        print(f"ok scaled to {count}", *["with all keys"] * bool(count), flush=True)

    spec = release.kinds["CronJob"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    job = release.pod("backup", spec)
    job.exec("touch", "/backups/netdb-2001.backup", "/backups/netdb-2002.backup")
    job.exec(*spec["containers"][0]["command"])
    older, newest = job.exec("ls", "/backups").split()
    assert older == "netdb-2002.backup"
    print("ok", job.exec("netdb", "verify", f"/backups/{newest}"))
