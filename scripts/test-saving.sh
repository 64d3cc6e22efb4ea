#!/usr/bin/env bash
# Has real servers load what netdb saves: after changes of the image, kills, and under load. See --help.
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/../tests/import/saving.py" "$@"
