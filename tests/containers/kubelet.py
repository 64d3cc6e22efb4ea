"""Runs what the Helm chart renders as a kubelet would, beside a mock of the API."""

import json
import re
import ssl
import threading
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import yaml
from engine import GATEWAY, Container, eventually, run

API = "kubernetes.default.svc"


def render(chart, values, *options, name="netdb"):
    """The objects of a release, by kind and name."""
    text = run("helm", "template", name, chart, "--namespace=shop", "--values=-", *options, input=json.dumps(values))
    return {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(text) if one}


def each(work, items):
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(work, items))


class Release:
    """`secrets` are those that the user has made, as texts by name and key."""

    def __init__(self, chart, image, network, values, secrets=()):
        self.chart, self.image, self.network, self.values = chart, image, network, values
        self.pods, self.secrets = [], dict(secrets)
        self.upgrade(0)
        for (kind, name), one in self.objects.items():
            if kind == "Secret":
                self.secrets[name] = {key: b64decode(text).decode() for key, text in one["data"].items()}
        self.template = self.objects["StatefulSet", "netdb"]["spec"]["template"]
        self.node = self.template["spec"]["containers"][0]
        self.account = self.serve_api()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for pod in self.pods:
            pod.kill()
        self.api.shutdown()
        self.api.server_close()
        for volume in self.network.work.glob("*-netdb-*"):
            run("rm", "-r", volume)

    def upgrade(self, count):
        self.wanted, self.objects = count, render(self.chart, self.values | {"replicaCount": count})

    def publish(self, numbers=None):
        """Lets the Services list these pods, by default all."""
        addresses = [self.network.address(f"netdb-{n}") for n in numbers or range(len(self.pods))]
        self.network.name("netdb-nodes", *addresses)
        self.network.name("netdb", *addresses[:1])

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
        tls, release.api = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ThreadingHTTPServer((GATEWAY, 443), Scale)
        tls.load_cert_chain(account / "ca.crt", account / "key")
        release.api.socket = tls.wrap_socket(release.api.socket, server_side=True)
        threading.Thread(target=release.api.serve_forever, daemon=True).start()
        release.network.name(API, GATEWAY)
        return account

    def container(self, name, spec, zone=""):
        container, user, address = spec["containers"][0], spec["securityContext"]["runAsUser"], self.network.address(name)
        fields = {"status.podIP": address, "metadata.name": name, "metadata.labels['topology.kubernetes.io/zone']": zone}
        variables = {}

        def value(variable):
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": path}}:
                    return fields[path]
                case {"secretKeyRef": {"name": source, "key": key, **rest}}:
                    return self.secrets[source].get(key, "") if rest.get("optional") else self.secrets[source][key]
                case {"configMapKeyRef": {"name": source, "key": key}}:
                    return self.objects["ConfigMap", source]["data"][key]
            return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], variable["value"])

        for one in container["env"]:
            variables[one["name"]] = value(one)
        volume = lambda one: self.network.volume(f"{one['name']}-{name}", user)
        for one in filter(lambda one: "secret" in one, spec["volumes"]):
            for key, text in self.secrets[one["secret"]["secretName"]].items():
                run("install", "-g", user, "-m", f"{one['secret']['defaultMode']:o}", "/dev/stdin", volume(one) / key, input=text)
        mounts = {one["mountPath"]: volume(one) for one in container["volumeMounts"]}
        mounts["/var/run/secrets/kubernetes.io/serviceaccount"] = self.account
        return Container(self.network, name, self.image, variables, mounts, user)

    def job(self, name, *words, **variables):
        """Runs the command of a CronJob, or these words in its pod."""
        spec = self.objects["CronJob", f"netdb-{name}"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        pod = self.container("netdb-job", spec)
        pod.environment |= variables
        return pod.exec(*words or spec["containers"][0]["command"])

    def get(self, pod, path, port, scheme="HTTP"):
        number = next(one["containerPort"] for one in self.node["ports"] if one["name"] == port)
        connection = HTTPConnection(pod.address, number, timeout=5)
        if scheme == "HTTPS":
            # A kubelet checks no certificate.
            connection = HTTPSConnection(pod.address, number, timeout=5, context=ssl._create_unverified_context())
        connection.request("GET", path)
        assert (response := connection.getresponse()).status == 200, response.read()
        return response.read().decode()

    def probe(self, pod, kind):
        return self.get(pod, **self.node[f"{kind}Probe"]["httpGet"])

    def is_ready(self, pod):
        try:
            return bool(self.probe(pod, "readiness"))
        except (AssertionError, OSError):
            return False

    def launch(self, n):
        pod = self.container(f"netdb-{n}", self.template["spec"], ["north", "south", ""][n % 3])
        pod.start(self.node["command"])
        self.pods[n : n + 1] = [pod]
        return pod

    def stop(self, pod):
        # A pod that is deleted leaves the Service before its hook runs.
        pod.is_ending = True
        pod.exec(*self.node["lifecycle"]["preStop"]["exec"]["command"])
        pod.stop()

    def wipe(self, n):
        self.pods[n].kill()
        run("rm", "-r", self.pods[n].mounts["/data"])

    def resize(self, count):
        self.upgrade(count)
        assert self.objects["StatefulSet", "netdb"]["spec"]["template"] == self.template, "scaling would restart the pods"
        each(self.stop, self.pods[count:])
        del self.pods[count:]
        for n in range(len(self.pods), count):
            self.launch(n)

    def await_ready(self):
        for pod in self.pods:
            pod.wait_until(lambda: self.probe(pod, "liveness") and self.probe(pod, "readiness"))

    def scale(self, count):
        self.resize(count)
        self.publish()
        self.await_ready()
        if count:
            eventually(lambda: self.members().count(" alive ") == count)

    def netdb(self, *words, **options):
        """Runs a command in the first pod."""
        trust = ["--tls-ca=/tls/tls.crt"] * self.values.get("tls", {}).get("authClients", False)
        return self.pods[0].exec("netdb", words[0], *trust, *words[1:], **options)

    def members(self):
        return self.netdb("members")
