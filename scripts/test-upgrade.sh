#!/usr/bin/env bash
# Upgrades clusters of an earlier release to this tree, while clients write, count, take locks and
# work on queues. All nodes are stopped at the same time, and started with the new program.
# Prints a Markdown table on standard output: errors by kind, what was lost, locks and jobs that two
# clients were given, and the longest time in which no node served a write, or a decision.
# With --node-by-node, a replaced node must serve no data and fail /readyz while an older member
# runs. One more member is down meanwhile; when it turns up with its old program, it must be refused
# and stop nobody. Exit status 0 if all that holds, nothing was lost and no lock was given twice.
# Ends what it starts. After a failure the nodes' logs stay, and it says where.
set -euo pipefail

usage() {
    cat <<'TEXT'
usage: scripts/test-upgrade.sh [--kill | --node-by-node] [--only CLUSTER] [REVISION] [-- FLAG...]
       scripts/test-upgrade.sh --record [--only CLUSTER] [REVISION]

  REVISION        what is upgraded: 186edef6 (0.2, the default), e69b8ac0 (0.1) or a93a078 (the preview)
  --kill          end the old nodes with SIGKILL instead of SIGTERM
  --node-by-node  replace one node after the other, as `helm upgrade` would
  CLUSTER         lone, full (three nodes), each-side (three with that rule) or sharded (five with
                  three replicas). The default is lone, full and sharded; node by node it is full
                  and each-side
  FLAG            further options of `netdb start` for all nodes, for example --durability always
  --record        write the samples of REVISION that tests/samples/REVISION lacks. Its clusters are
                  lone, pair, full, sharded and regions

Environment: NETDB_OLD_BIN and NETDB_BIN are programs to use instead of release builds of
REVISION and of this tree. The build of REVISION is kept in the target directory for the next
time. With both, nothing is built. It needs git and python3.

TEXT
    sed -n '2,/^set/s/^# //p' "$0"
}

die() {
    printf 'test-upgrade.sh: %s\n' "$1" >&2
    exit "${2:-1}"
}

revision=186edef6 way=stop clusters=''
while [ $# -gt 0 ]; do
    case $1 in
        -h | --help)
            usage
            exit 0
            ;;
        --record | --kill | --node-by-node) way=${1#--} ;;
        --only)
            [ $# -gt 1 ] || die '--only takes a cluster; see --help' 2
            clusters=$2
            shift
            ;;
        --)
            shift
            break
            ;;
        -*) die "no argument is called \`$1\`; see --help" 2 ;;
        *) revision=$1 ;;
    esac
    shift
done

case $way:$clusters in
    record: | record:lone | record:pair | record:regions) ;;
    *:full | *:sharded | stop:lone | kill:lone | stop:each-side | kill:each-side | node-by-node:each-side) ;;
    node-by-node:) clusters=full,each-side ;;
    *:) clusters=lone,full,sharded ;;
    *) die "no cluster is called \`$clusters\` here; see --help" 2 ;;
esac

here=$PWD
absolute() { case $1 in /*) printf '%s' "$1" ;; *) printf '%s/%s' "$here" "$1" ;; esac; }
old=${NETDB_OLD_BIN:+$(absolute "$NETDB_OLD_BIN")}
new=${NETDB_BIN:+$(absolute "$NETDB_BIN")}
cd "$(dirname "${BASH_SOURCE[0]}")/.."
commit=$(git rev-parse --verify --quiet --short=8 "$revision^{commit}") ||
    die "\`$revision\` is no revision of this repository" 2

work=$(mktemp -d "${TMPDIR:-/tmp}/netdb-upgrade.XXXXXX")
driver=''
cleanup() {
    status=$?
    trap - EXIT INT TERM
    # The driver leads a process group in which all nodes are; none outlives this script.
    if [ -n "$driver" ]; then kill -KILL -- "-$driver" 2>/dev/null || true; fi
    case $status in
        0 | 130 | 143) rm -rf "$work" ;;
        *) printf 'test-upgrade.sh: FAILED; the logs are in %s\n' "$work" >&2 ;;
    esac
    exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

target_directory() {
    cargo metadata --format-version 1 --no-deps | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p'
}
if [ -z "$old" ]; then
    target=$(target_directory)
    old=$target/revisions/$commit/release/netdb
    if [ ! -x "$old" ]; then
        mkdir "$work/source"
        git archive "$commit" | tar -x -C "$work/source"
        cargo build --quiet --release --locked --bin netdb \
            --manifest-path "$work/source/Cargo.toml" --target-dir "$target/revisions/$commit"
        rm -rf "$work/source"
    fi
fi
if [ "$way" = record ]; then
    set -- tests/upgrade/record.py "$old" "tests/samples/$revision" ${clusters:+"$clusters"}
else
    if [ -z "$new" ]; then
        cargo build --quiet --release --bin netdb
        new=$(target_directory)/release/netdb
    fi
    set -- tests/upgrade/upgrade.py "$old" "$new" "$work" "$way" "$clusters" "$@"
fi

set -m
TMPDIR=$work python3 -B "$@" &
driver=$!
set +m
wait "$driver"
