#!/usr/bin/env bash
# Writes per second that two of three replicas have before they are answered: three netdb nodes
# at the default strength, beside a Redis with two replicas and WAIT 1 and three members of etcd,
# measured alternately on loopback with 1, 16 and 64 clients, in memory and with every replica
# forcing each write to disk. In memory three nodes that do as little as possible (benches/bare)
# show what the machine allows. Prints tables in Markdown on standard output, with the median of
# the rounds and the ratios of netdb to the others. NETDB_BENCH_SECONDS (3) is the length of a
# round, NETDB_BENCH_ROUNDS (5) how many there are. NETDB_BESIDE is another build of netdb to
# compare with. NETDB_BIN is a program to measure instead of a release build; clients and bare
# nodes are then built like the tests. Needs redis-server, and leaves etcd out if it is missing
# (Debian: redis-server, etcd-server). Builds what it measures; ends what it starts.
set -euo pipefail

case ${1:-} in
    '') ;;
    -h | --help)
        printf 'usage: scripts/bench-replicas.sh\n\n'
        sed -n '2,/^set/s/^# //p' "$0"
        exit 0
        ;;
    *)
        printf 'bench-replicas.sh: takes no argument, not `%s`; see --help\n' "$1" >&2
        exit 2
        ;;
esac
if ! command -v redis-server >/dev/null; then
    printf 'bench-replicas.sh: redis-server is missing; Debian has it in redis-server\n' >&2
    exit 1
fi
command -v etcd >/dev/null ||
    printf 'bench-replicas.sh: goes on without etcd; Debian has it in etcd-server\n' >&2
[ -z "${NETDB_BIN:-}" ] || NETDB_BIN=$(realpath -- "$NETDB_BIN")
[ -z "${NETDB_BESIDE:-}" ] || NETDB_BESIDE=$(realpath -- "$NETDB_BESIDE")

cd "$(dirname "${BASH_SOURCE[0]}")/.."
profile=measure
[ -z "${NETDB_BIN:-}" ] || profile=test
exec cargo bench --quiet --profile "$profile" --bench replicas
