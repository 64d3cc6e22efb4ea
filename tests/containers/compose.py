"""Starts services on the volume of a Redis, checks their health, uses them, and starts them again."""

import shlex
import shutil
from pathlib import Path

import yaml
from engine import Container, eventually


def spellings(conf):
    quoted = lambda line: " ".join(f'"{word}"' for word in shlex.split(line, comments=True))
    yield "a byte order mark", {"redis.conf": "\ufeff" + conf}
    yield "CR LF", {"redis.conf": conf.replace("\n", "\r\n")}
    yield "quotes", {"redis.conf": "\n".join(map(quoted, conf.splitlines()))}
    yield "include", {"redis.conf": "include /config/*.inc", "all.inc": conf}


def try_service(network, image, name, service, files, snapshot):
    data, config = network.volume(name, service.get("user", 0)), network.volume("config")
    shutil.copy(snapshot, data / "dump.rdb")
    for file, text in files.items():
        (config / file).write_bytes(text.encode())
    mounts = {service.get("volume", "/data"): data, "/config": config}
    server = Container(network, name, image, service.get("environment", {}), mounts, service.get("user"))
    command, test = service.get("command", image.commands["CMD"]), service["test"]
    command = image.commands["ENTRYPOINT"] + (shlex.split(command) if isinstance(command, str) else command)
    test = ["sh", "-c", test] if isinstance(test, str) else test
    client, login = Container(network, "client", image), service.get("login", "")
    ask = lambda line, login=login: client.exec("redis-cli", "-h", name, *shlex.split(f"{login} {line}"))
    for start in "12":
        server.start(command, lambda: "LOADING" not in server.exec(*test))
        assert (count := ask("incr starts")) == start, count
        assert int(ask("dbsize")) > 2, server.log.read_text()
        assert "-a" not in login or "NOAUTH" in ask("dbsize", "")
        for line, part in service.get("expect", {}).items():
            assert part in (answer := ask(line)), answer
        server.stop()
    assert (data / "dump.rdb.before-netdb").read_bytes() == snapshot.read_bytes()
    assert "-c" in command or (data / "netdb").stat().st_uid != 0
    shutil.rmtree(data)


def try_cluster(network, image):
    """The first has run alone, without a key."""
    key, nodes = {"NETDB_CLUSTER_KEY": "5a" * 32}, []
    for name, environment, more in [("a", {}, []), ("a", key, []), *((n, key, ["--seed", "a:7979"]) for n in "bc")]:
        node = Container(network, name, image, environment, {"/data": network.volume(name)})
        count = str(len(nodes) + 1)
        node.start([*image.commands["ENTRYPOINT"], "--appendonly", "yes", *more], lambda: node.exec("redis-cli", "ping") == "PONG")
        assert (answer := node.exec("redis-cli", "incr", "starts")) == count, answer
        nodes.append(node)
        if not environment:
            node.stop()
    eventually(lambda: nodes[-1].exec("netdb", "members").count(" alive ") == 3)
    for node in nodes[1:]:
        node.stop()


def try_first_image(network, images):
    image, client = images["netdb"], Container(network, "client", images["redis"])
    for environment, answer in [({}, "DENIED"), ({"NETDB_PASSWORD": "secret"}, "NOAUTH")]:
        node = Container(network, "alone", image, environment, {"/data": network.volume("alone", image.user)})
        node.start(image.commands["ENTRYPOINT"] + image.commands["CMD"], lambda: node.exec(*image.commands["HEALTHCHECK"]))
        assert answer in (said := client.exec("redis-cli", "-h", "alone", "-p", "7379", "dbsize")), said
        node.stop()


def check(repository, images, network):
    services = yaml.safe_load(Path(__file__).with_name("services.yaml").read_text())
    snapshot = repository / "tests/import/redis-7.0.rdb"
    for name, service in services.items():
        conf = service.get("conf", "")
        for how, files in [("", {"redis.conf": conf}), *(spellings(conf) if "\n" in conf else [])]:
            try_service(network, images["redis"], name, service, files, snapshot)
            print("ok", name, *["with", how] * bool(how), flush=True)
    try_cluster(network, images["redis"])
    print("ok a seed and the key make members")
    try_first_image(network, images)
    print("ok the image without a shell")
