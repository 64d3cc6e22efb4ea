#!/usr/bin/env bash
# Tries the images and the Helm chart without a container engine: in chroots and network namespaces.
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/../tests/containers/main.py" "$@"
