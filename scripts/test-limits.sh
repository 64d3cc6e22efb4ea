#!/usr/bin/env bash
# Tries the limits of the manual on three real nodes, under a cap on memory. See --help.
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/../tests/programs/limits.py" "$@"
