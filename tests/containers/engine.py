"""As much of a container engine as the tests need. Its network reaches nothing else."""

import ctypes
import itertools
import shlex
import subprocess
import time
from contextlib import ExitStack

NEW_MOUNTS_AND_NETWORK = 0x00020000 | 0x40000000
GATEWAY = "10.79.0.1"
WAIT_SECONDS = 90  # for anything; a busy machine starts five nodes


def run(*words, **options):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, **options)
    assert done.returncode == 0, f"{words[-4:]}: {done.stdout[-900:]}{done.stderr[-900:]}"
    return done.stdout.strip()


def eventually(check):
    """Waits until a function returns something true, and fails no assertion."""
    end = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            assert (result := check())
            return result
        except (AssertionError, OSError):
            if time.monotonic() > end:
                raise
        time.sleep(0.1)


class Network(ExitStack):
    """Moves this process into a network of its own, for good."""

    def __init__(self, work):
        super().__init__()
        self.work, self.addresses, self.names, self.numbers = work, {}, {}, itertools.count(2)
        assert ctypes.CDLL(None).unshare(NEW_MOUNTS_AND_NETWORK) == 0, "only root can make namespaces"
        run("sh", "-ec", f"""mount --make-rprivate /; mount -t tmpfs none /run; ip link set lo up
            ip link add hub up address 02:00:00:00:00:01 type bridge; ip addr add {GATEWAY}/24 dev hub""")
        self.name("localhost", "127.0.0.1")

    def name(self, name, *addresses):
        self.names[name] = addresses
        # In place, because containers have mounted this very file.
        (self.work / "hosts").write_text("".join(f"{address} {one}\n" for one in self.names for address in self.names[one]))

    def move(self, name):
        """Gives a container that does not run a new address."""
        self.addresses[name] = f"10.79.0.{next(self.numbers)}"
        self.name(name, self.addresses[name])
        run("sh", "-ec", f"ip -n {name} addr flush dev eth0; ip -n {name} addr add {self.addresses[name]}/24 dev eth0")

    def address(self, name):
        if name not in self.addresses:
            n = next(self.numbers)
            self.addresses[name] = f"10.79.0.{n}"
            self.name(name, self.addresses[name])
            run("sh", "-ec", f"""ip netns add {name}; ip link add v{n} type veth peer name eth0 netns {name}
                ip link set v{n} master hub up; ip -n {name} addr add 10.79.0.{n}/24 dev eth0
                ip -n {name} link set eth0 up; ip -n {name} link set lo up""")
        return self.addresses[name]

    def volume(self, name, owner=0):
        run("install", "-d", "-o", owner, self.work / name)
        return self.work / name


class Container:
    """Its root is read-only."""

    def __init__(self, network, name, image, environment=(), mounts=(), user=None):
        self.network, self.name, self.image, self.address = network, name, image, network.address(name)
        self.environment = image.environment | dict(environment)
        self.mounts = {"/dev": "/dev", "/proc": "/proc", "/etc/hosts": network.work / "hosts"} | image.mounts | dict(mounts)
        self.user, self.log = image.user if user is None else user, network.work / f"{name}.log"
        self.is_ending = False

    def command(self, words):
        top = self.network.volume("top")
        root = top / "root"
        steps = [["hostname", self.name], ["mount", "-t", "tmpfs", "none", top], ["mkdir", root]]
        steps += [["cp", "-P", one, root] for one in self.image.root.iterdir() if one.is_symlink()]
        own = {f"/{one.name}": one for one in self.image.root.iterdir() if not one.is_symlink()}
        for target, source in [*own.items(), *self.mounts.items()]:
            # The link /var/run would lead out of the root.
            place = root / target.replace("/var/run", "/run")[1:]
            steps += [["mkdir", "-p", place.parent], ["touch", place] if target == "/etc/hosts" else ["mkdir", "-p", place]]
            steps += [["mount", "--rbind", source, place]]
        steps += [["mount", "-o", "remount,bind,ro", f"{root}{one}"] for one in own.keys() - self.mounts]
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        enter = ["unshare", "-R", root, "-w", self.image.workdir, "-S", self.user, "-G", self.user]
        steps += [["exec", "env", "-i", *variables, *enter]]
        script = "\n".join(shlex.join(map(str, step)) for step in steps) + ' "$@"'
        return ["ip", "netns", "exec", self.name, "unshare", "-mu", "sh", "-ec", script, "-", *words]

    def exec(self, *words, **options):
        return run(*self.command(words), timeout=WAIT_SECONDS, **options)

    def start(self, words, is_healthy=None):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command(words), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.network.callback(self.process.wait)
        self.network.callback(self.process.kill)
        if is_healthy:
            self.wait_until(is_healthy)

    def wait_until(self, is_healthy):
        eventually(lambda: self.process.poll() is not None or is_healthy())
        assert self.process.poll() is None, self.log.read_text()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        """Signals all its processes: a shell passes nothing on."""
        processes = lambda: run("ip", "netns", "pids", self.name).split()
        subprocess.run(["kill", *processes()], capture_output=True)
        self.process.wait(WAIT_SECONDS)
        eventually(lambda: not processes())
