#!/usr/bin/env bash
# Real nodes on loopback under kill -9, SIGSTOP, SIGTERM, cut links, lost disks, leaves and
# joins, while clients put, get, delete and ask for decisions; then everything is healed, all
# nodes must agree, and a checker judges what the clients saw. Exit status 0 if it finds
# nothing: no acknowledged write lost, no replaced or deleted value back, no node that forgot
# what it had, the replies of one Redis through changing nodes, no isolation without cause,
# all decisions linearizable, no job lost or done twice, all nodes equal.
# Prints a table in Markdown on standard output. Ends what it starts. After a failure the
# history and the logs stay, and it says where.
set -euo pipefail

usage() {
    cat <<'TEXT'
usage: scripts/chaos.sh [--seconds N] [--nodes N] [--replicas N] [--clients N] [--seed S]
       scripts/chaos.sh --check HISTORY

  --seconds N     how long faults and clients go on (default 120); starting, healing and
                  reading everything takes some 15 s more
  --nodes N       how many nodes (default 5)
  --replicas N    how many nodes hold each key (default: all); 3 of 5 is a sharded cluster.
                  With 2 each side of a split decides, so decisions are not checked
                  for linearizability, and no member leaves or loses its disk
  --clients N     how many clients of plain keys stay with one node each (default 8)
  --seed S        what faults and load are drawn from (default: another one each time)
  --check FILE    judge a history of an earlier run again

Environment: NETDB_BIN is the program to attack instead of a build of this tree. It must
have been built for tests, as target/debug/netdb is by `cargo test`: links are cut by a
switch that no other build has.

TEXT
    sed -n '2,/^set/s/^# //p' "$0"
}

case " $* " in
    *' --help '* | *' -h '*)
        usage
        exit 0
        ;;
esac

here=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target_dir() {
    cargo metadata --format-version 1 --no-deps | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p'
}

case ${1:-} in
    --check)
        case ${2:-} in /*) history=$2 ;; *) history=$here/${2:-} ;; esac
        exec cargo bench --quiet --profile test --bench chaos -- --check "$history"
        ;;
esac

if [ -z "${NETDB_BIN:-}" ]; then
    # Cargo builds the program beside a bench, with the tests' features.
    cargo bench --quiet --profile measure --bench chaos --no-run
    NETDB_BIN=$(target_dir)/measure/netdb
fi
export NETDB_BIN
cargo bench --quiet --profile test --bench chaos --no-run

work=$(mktemp -d "${TMPDIR:-/tmp}/netdb-chaos.XXXXXX")
driver=''
cleanup() {
    status=$?
    trap - EXIT INT TERM
    # The driver leads a process group in which all nodes are; none outlives this script.
    if [ -n "$driver" ]; then kill -KILL -- "-$driver" 2>/dev/null || true; fi
    case $status in
        0 | 130 | 143) rm -rf "$work" ;;
        *) printf 'chaos.sh: FAILED; history and logs are in %s\n' "$work" >&2 ;;
    esac
    exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

set -m
cargo bench --quiet --profile test --bench chaos -- --dir "$work" "$@" &
driver=$!
set +m
wait "$driver"
