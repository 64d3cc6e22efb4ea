"""Follows the stages of the Dockerfile in directories. The compiler's result is given."""

import json
import re
import shlex
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from engine import run

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
NONROOT = 65532


@dataclass
class Image:
    root: Path
    user: int = 0
    workdir: str = "/"
    environment: dict = field(default_factory=lambda: {"PATH": PATH})
    commands: dict = field(default_factory=dict)
    mounts: dict = field(default_factory=dict)


def of_host(program, root):
    """Stands in for the image `redis`, with the shell, curl and redis-cli of this machine."""
    run("install", "-D", program, root / "opt/netdb")
    run("mkdir", root / "etc", root / "var")
    (root / "var/run").symlink_to("/run")
    (root / "etc/nsswitch.conf").write_text("hosts: files\n")
    (root / "etc/host.conf").write_text("multi on\n")
    for name in ("bin", "lib", "lib64"):
        (root / name).symlink_to(f"usr/{name}")
    return Image(root, environment={"PATH": f"/opt:{PATH}"}, mounts={"/usr": "/usr"})


def make_context(repository, program, context):
    """Copies what the engine would see, which must be enough for the build."""
    for name in re.findall(r"^!(.*)", (repository / "packaging/Dockerfile.dockerignore").read_text(), re.M):
        run("cp", "-R", "--parents", name, context, cwd=repository)
    run("cargo", "metadata", "--locked", "--format-version=1", cwd=context)
    run("scripts/pgo.sh", "--help", cwd=context)
    run("python3", "-B", "-c", "import training", cwd=context / "benches")
    run("install", "-D", program, context / "built/netdb")
    run("install", "-d", "-m", "700", context / "built/volume/data")


def base(name, root, program):
    if name.startswith("debian:"):
        if not root.exists():
            run("debootstrap", "--variant=minbase", re.split("[:-]", name)[1], root)
        return Image(root)
    # Distroless has little but the libraries of C.
    root.mkdir(exist_ok=True)
    run("cp", "-L", "--parents", *re.findall(r"/\S+", run("ldd", program)), root)
    return Image(root, NONROOT)


def follow(image, verb, rest, context):
    if verb == "RUN":
        done = image.root.with_suffix(".done")
        if not done.exists() or done.read_text() != rest:
            run("chroot", image.root, "sh", "-c", rest)
            done.write_text(rest)
    elif verb == "COPY":
        *flags, source, target = rest.split()
        source, target = context / source.lstrip("/"), image.root / target.lstrip("/")
        if "--chown=nonroot:nonroot" in flags:
            run("chown", "-R", f"{NONROOT}:{NONROOT}", source)
        target.parent.mkdir(parents=True, exist_ok=True)
        run("cp", "-aT", source, target)
    elif verb == "ENV":
        image.environment.update(one.split("=", 1) for one in shlex.split(rest))
    elif verb == "WORKDIR":
        image.workdir = rest
    elif verb in ("ENTRYPOINT", "CMD", "HEALTHCHECK"):
        image.commands[verb] = json.loads(rest[rest.index("[") :])
    else:
        assert verb in ("VOLUME", "EXPOSE"), verb


def build(repository, program, folder):
    """The images by the names of their stages."""
    text, built = (repository / "packaging/Dockerfile").read_text().replace("\\\n", ""), {}
    with tempfile.TemporaryDirectory() as context:
        make_context(repository, program, Path(context))
        for stage in text.split("\nFROM ")[2:]:
            origin, _, name = stage.split()[:3]
            built[name] = base(origin, folder / name, program)
            for verb, rest in re.findall(r"^([A-Z]+) (.*)", stage, re.M):
                follow(built[name], verb, rest, Path(context))
    return built
