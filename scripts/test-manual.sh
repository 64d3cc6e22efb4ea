#!/usr/bin/env bash
# Runs the commands of the manual as pasted; see --help.
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/../tests/manual/main.py" "$@"
