"""Makes the images of packaging/Dockerfile around the program NETDB_BIN (target/release/netdb), and runs
the services of services.yaml and the pods of the Helm chart in them.

Needs root, debootstrap and iproute2, and for the chart helm and openssl.
"""

import argparse
import os
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/programs"))
from install import Pip  # noqa: E402

import engine  # noqa: E402
import images  # noqa: E402


def main():
    parser = argparse.ArgumentParser(prog="test-containers.sh", description=__doc__)
    parser.add_argument("part", nargs="?", choices=["compose", "chart"], help="only this one")
    parser.add_argument("--keep", metavar="DIR", type=Path, help="keep the images there, for the next run")
    options = parser.parse_args()
    program = Path(os.environ.get("NETDB_BIN", ROOT / "target/release/netdb")).resolve()
    with tempfile.TemporaryDirectory(prefix="containers-") as work:
        kept = (options.keep or Path(work)).resolve()
        Pip("pyyaml").install(kept / "python")
        sys.path.append(str(kept / "python"))
        built = images.build(ROOT, program, kept)
        with engine.Network(Path(work)) as network:
            for part in [options.part] if options.part else ["compose", "chart"]:
                __import__(part).check(ROOT, built, network)


if __name__ == "__main__":
    main()
