"""What the Helm chart renders for odd, wrong, unknown and changed values. No pod runs."""

import json
import re
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import yaml
from engine import run
from kubelet import render

NUMBER = 12345678
ALL = {
    "image": {"tag": NUMBER, "pullSecrets": [{"name": NUMBER}]},
    "auth": {"existingSecret": NUMBER},
    "tls": {"enabled": True, "existingSecret": NUMBER, "http": True},
    "acl": {"existingSecret": NUMBER},
    "backup": {"enabled": True, "existingClaim": NUMBER},
    "persistence": {"storageClass": NUMBER},
    "networkPolicy": {"enabled": True},
    "metrics": {"podMonitor": {"enabled": True}},
    "priorityClassName": NUMBER,
    **dict.fromkeys(["annotations", "podAnnotations", "podLabels", "nodeSelector"], {"team": NUMBER}),
    "affinity": {"nodeAffinity": {}},
    "settings": {"bootstrap-expect": 5, "http-host": "example.com"},
    "extraEnv": [{"name": "TEAM", "value": NUMBER}],
    "extraEnvFrom": [{"configMapRef": {"name": "more"}}],
    "extraVolumes": [{"name": "more", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
}


def template(objects):
    return next(one for (kind, _), one in objects.items() if kind == "StatefulSet")["spec"]["template"]


def check(repository, _, network):
    chart = repository / "packaging/helm"
    run("helm", "lint", "--strict", chart)
    for name in ("a.b", "123", "1.netdb", "true", "x" * 44 + ".y"):
        for values in (ALL, {"backup": {"enabled": True}}):
            objects = render(chart, values, name=name)
            for kind, called in objects:
                assert re.fullmatch("[a-z]([-a-z0-9]*[a-z0-9])?", called) and len(called) <= (52 if kind == "CronJob" else 63), called
            assert not re.search(rf": {NUMBER}|e\+07", json.dumps(list(objects.values())))
    pod = template(render(chart, ALL))["spec"]
    node = pod["containers"][0]
    names = [one["name"] for one in node["env"]]
    assert len(set(names)) == len(names) and {"TEAM", "NETDB_ANNOUNCE_HOSTNAME"} < set(names)
    assert {one["name"] for one in node["volumeMounts"]} == {one["name"] for one in pod["volumes"]} | {"data", "more"}
    assert set(pod["affinity"]) == {"nodeAffinity", "podAntiAffinity"}
    live = node["livenessProbe"]
    assert live["periodSeconds"] * live["failureThreshold"] + live["timeoutSeconds"] + live["terminationGracePeriodSeconds"] < 60
    print("ok names with dots, numeric names, further volumes and variables")

    defaults = yaml.safe_load((chart / "values.yaml").read_text())
    assert defaults.keys() == json.loads((chart / "values.schema.json").read_text())["properties"].keys()
    for wrong in ("replicaCount=three", "backup.keep=0", "service.port=70000", "tls.enabled=true", "persistence.size=20GB"):
        done = subprocess.run(["helm", "template", chart, "--set", wrong], capture_output=True, text=True)
        assert done.returncode and re.split("[.=]", wrong)[-2] in done.stderr, wrong
    notes = lambda values: run("helm", "install", "netdb", chart, "--dry-run=client", "--set", values).split("NOTES:")[1]
    assert "WARNING" not in notes("settings.maxmemory=1GB")
    assert notes("replicas=5,metrics.podMonitor.on=true").endswith(": metrics.podMonitor.on replicas")
    # With --reuse-values, the values that an earlier chart lacked are missing.
    newer = "tls acl networkPolicy clusterDomain affinity annotations podAnnotations podLabels extraEnv extraEnvFrom extraVolumes"
    render(chart, dict.fromkeys(newer.split()) | {"backup": {"enabled": True, "deadlineSeconds": None, "resources": None}})
    run("helm", "package", chart, "--destination", network.work)
    [package] = network.work.glob("netdb-*.tgz")
    assert template(render(package, {}))["spec"]["containers"][0]["image"].endswith(":" + package.stem.removeprefix("netdb-"))
    print("ok wrong values are refused, unknown ones named; a package has its version as the tag")
    restarts(chart)


def restarts(chart):
    """Renders beside a mock of the API, in which the chart looks up its Secret."""
    secrets = {"name": "secrets", "kind": "Secret", "namespaced": True, "verbs": ["get"]}
    pages = {"/version": {"gitVersion": "v1.33.0", "major": "1", "minor": "33"}, "/api": {"versions": ["v1"]}, "/apis": {"groups": []}}
    pages["/api/v1"] = {"kind": "APIResourceList", "groupVersion": "v1", "resources": [secrets]}
    for (kind, _), one in render(chart, {}).items():
        version = one["apiVersion"]
        if "/" in version and f"/apis/{version}" not in pages:
            pages["/apis"]["groups"].append({"name": version.split("/")[0], "versions": [{"groupVersion": version, "version": "v1"}]})
        page = pages.setdefault(f"/apis/{version}" if "/" in version else "/api/v1", pages["/api/v1"] | {"groupVersion": version, "resources": []})
        if all(known["kind"] != kind for known in page["resources"]):
            page["resources"].append(secrets | {"name": f"{kind.lower()}s", "kind": kind})

    class Api(BaseHTTPRequestHandler):
        def do_GET(self):
            page = pages.get(self.path.split("?")[0])
            self.wfile.write(b"HTTP/1.0 %d -\r\nContent-Type: application/json\r\n\r\n" % (200 if page else 404))
            self.wfile.write(json.dumps(page or {}).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Api) as api:
        threading.Thread(target=api.serve_forever, daemon=True).start()
        options = f"--kube-apiserver=http://127.0.0.1:{api.server_port} --kubeconfig=/dev/null --dry-run=server --is-upgrade --disable-openapi-validation"
        path = "/api/v1/namespaces/shop/secrets/netdb"

        def upgrade(values):
            objects = render(chart, values, *options.split())
            pages[path] = objects.get(("Secret", "netdb")) or pages[path]
            return template(objects)

        for values, password in [({}, "bmV3"), ({"auth": {"existingSecret": "netdb"}}, "bmV4dA==")]:
            before = upgrade(values)
            assert upgrade(values | {"replicaCount": 5}) == before
            assert upgrade(values | {"settings": {"maxmemory": "1GB"}}) != before
            pages[path]["data"]["password"] = password
            assert before != upgrade(values) == upgrade(values)
        assert upgrade({}) != upgrade({"auth": {"password": "another"}}) == upgrade({"auth": {"password": "another"}})
        api.shutdown()
    print("ok a changed secret or setting restarts the pods, and scaling does not")
