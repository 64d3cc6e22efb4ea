#!/usr/bin/env bash
# Runs queues, rate limiters and locks that people use with Redis on three real nodes. See --help.
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/../tests/programs/main.py" "$@"
