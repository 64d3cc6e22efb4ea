#!/usr/bin/env bash
# Upgrades a cluster of an earlier revision to this tree, node by node, while clients write, count,
# take locks, work on queues, run scripts and read. First its nodes are restarted with their own
# program, which shows what restarts alone cost. Then each is replaced; the first and the last but
# one go back once in between. Then the group must begin, and each node is restarted in it.
# Prints a Markdown table on standard output: errors by kind, the longest pause of a client whose
# node stayed, writes and jobs that were lost, and locks and jobs that two clients were given.
# Exit status 0 if nothing was lost, no lock was given twice, no error came that restarts alone do
# not cause, and in the group no job came twice and no client of another node got an error.
# Ends what it starts. After a failure the nodes' logs stay, and it says where.
set -euo pipefail

usage() {
    cat <<'TEXT'
usage: scripts/test-upgrade.sh [--only CLUSTER] [REVISION] [-- FLAG...]
       scripts/test-upgrade.sh --record [REVISION]

  REVISION    what is upgraded, a revision of this repository (default e69b8ac0, the previous release)
  CLUSTER     plain (three nodes), sharded (five with three replicas) or held-back (its roster names
              a stopped member of a93a078). The default is all three, and with FLAGs plain
  FLAG        further options of `netdb start` for all nodes, for example --replicas 2
  --record    write the samples of REVISION that the tests read, to tests/samples/REVISION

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

revision=e69b8ac0 record='' clusters=''
while [ $# -gt 0 ]; do
    case $1 in
        -h | --help)
            usage
            exit 0
            ;;
        --record) record=yes ;;
        --only)
            case ${2:-} in
                plain | sharded | held-back) clusters=$2 ;;
                *) die '--only takes plain, sharded or held-back' 2 ;;
            esac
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

if [ -z "$clusters" ]; then
    if [ $# -gt 0 ]; then clusters=plain; else clusters=plain,sharded,held-back; fi
fi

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
if [ -n "$record" ]; then
    python3 -B tests/upgrade/record.py "$old" "tests/samples/$commit"
    exit
fi
if [ -z "$new" ]; then
    cargo build --quiet --release --bin netdb
    new=$(target_directory)/release/netdb
fi

set -m
python3 -B tests/upgrade/rolling.py "$old" "$new" "$work" "$clusters" "$@" &
driver=$!
set +m
wait "$driver"
