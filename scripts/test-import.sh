#!/usr/bin/env bash
# Imports a real Redis under writes, exports the data again, and lets Redis compare. See --help.
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/../tests/import/main.py" "$@"
