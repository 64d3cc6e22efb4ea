"""The pods and jobs of the Helm chart: scaling with hand-offs, TLS, users, a backup and its restore."""

from engine import eventually, run
from kubelet import Release

KEYS = 2_000
# With one replica, keys are lost unless they are handed off.
SHARDED = {
    "settings": {"replicas": 1, "maxmemory": 1_000_000_000},
    "sentinel": {"enabled": True},
    "backup": {"enabled": True, "keep": 2},
    "metrics": {"podMonitor": {"enabled": True}},
}
SECURED = {
    "auth": {"password": "sesame"},
    "acl": {"users": "user default off\nuser admin on >sesame ~* &* +@all\nuser app on >other ~app:* +@all", "adminUser": "admin"},
    "backup": {"enabled": True},
}


def check(repository, images, network):
    chart = repository / "packaging/helm"
    with Release(chart, images["redis"], network, SHARDED) as release:
        sharded(release)
    for is_strict in (False, True):
        tls = {"enabled": True, "existingSecret": "tls", "authClients": is_strict, "http": is_strict}
        with Release(chart, images["redis"], network, SECURED | {"tls": tls}, {"tls": certificate(network)}) as release:
            secured(release)
        print("ok TLS", *["with client certificates"] * is_strict, "and users: a hand-off, a backup, a restore", flush=True)


def sharded(release):
    def ask(lines):
        return release.pods[0].exec("sh", "-c", "REDISCLI_AUTH=$NETDB_PASSWORD redis-cli", input="\n".join(lines)).splitlines()

    release.scale(5)
    first = release.pods[0]
    assert set(said := ask(f"set k{n} {n}" for n in range(KEYS))) == {"OK"}, set(said)
    assert "south" in release.netdb("placement")
    assert "netdb_keys" in release.get(first, **release.objects["PodMonitor", "netdb"]["spec"]["podMetricsEndpoints"][0])
    named = first.exec(*"redis-cli -p 26379 sentinel get-master-addr-by-name mymaster".split())
    assert named in [f"{pod.address}\n6379" for pod in release.pods], named
    print("ok five pods, with zones, probes, metrics and Sentinel's port", flush=True)

    release.stop(release.pods.pop())
    eventually(lambda: " stopped " in release.members())
    print("ok a pod that restarts keeps its place", flush=True)
    for count in (5, 3, 4, 0, 4):
        release.scale(count)
        if count:
            said = ask(f"get k{n}" for n in range(KEYS))
            assert said == list(map(str, range(KEYS))), {one for one in said if not one.isdigit()}
        print(f"ok scaled to {count}", *["with all keys"] * bool(count), flush=True)

    release.job("backup", "touch", "/backups/netdb-2001.backup", "/backups/netdb-2002.backup")
    release.job("backup")
    older, newest = release.job("backup", "ls", "/backups").split()
    assert older == "netdb-2002.backup"
    print("ok", release.job("backup", "netdb", "verify", f"/backups/{newest}"))


def certificate(network):
    folder, new = network.volume("authority"), "openssl req -x509 -nodes -newkey rsa:2048"
    run(*f"{new} -subj /CN=authority -keyout ca.key -out ca.crt".split(), cwd=folder)
    names = "-addext subjectAltName=DNS:netdb.shop.svc -addext basicConstraints=CA:FALSE"
    run(*f"{new} -subj /CN=node {names} -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt".split(), cwd=folder)
    return {name: (folder / name).read_text() for name in ("ca.crt", "tls.crt", "tls.key")}


def secured(release):
    release.scale(3)
    app = "redis-cli --tls --cacert /tls/ca.crt --cert /tls/tls.crt --key /tls/tls.key --user app --pass other".split()
    assert release.pods[1].exec(*app, "set", "app:greeting", "hello") == "OK"
    assert "NOPERM" in release.pods[1].exec(*app, "get", "foreign")
    release.scale(2)
    eventually(lambda: " left " in release.members())
    release.job("backup")
    for n in range(2):
        release.wipe(n)
    release.pods.clear()
    release.scale(2)
    release.job("restore")
    eventually(lambda: release.pods[1].exec(*app, "get", "app:greeting") == "hello")
    release.netdb("del", "app:greeting")
    release.job("restore", FILE=release.job("backup", "ls", "/backups"), OPTIONS="--overwrite --yes --match *")
    assert release.pods[1].exec(*app, "get", "app:greeting") == "hello"
