#!/usr/bin/env bash
# Runs one measurement of whole nodes from benches/.
set -euo pipefail

usage() {
    cat <<'TEXT'
usage: scripts/measure.sh NAME

  beside       How long a PING and a GET take on one node while other clients have it do something
               long: read, write or delete much with one command.
  connections  Opens 10,000 connections (NETDB_CONNECTIONS) to one node, which say nothing: the
               memory that the node takes without and with them, and how long a PING takes meanwhile
               on one more. Raises the number of files that a process may have open as far as it has
               to and may; where that is not far enough, it says so and opens as many connections as
               it can.
  join         100,000 keys (NETDB_KEYS, of NETDB_VALUE_BYTES bytes) on two nodes, then a third
               joins empty: how long until it holds all of them, and what travels.
  lists        Commands on a short list and sorted set and on ones of a million elements
               (NETDB_ITEMS), and on a queue that a million jobs have gone through (NETDB_JOBS);
               on three nodes, what the way to the primary costs and how soon a
               blocked client has its item.
  membership   Ten nodes (NETDB_NODES) from one seed on loopback: how soon all see all, how soon a
               killed node is shown as failed by all others (NETDB_KILLS, default 20), how soon one
               that stops is shown as stopped (NETDB_LEAVES, default 5), and bytes per second of an
               idle node.
  queue        What a job costs that goes through a set used as a queue (SADD, SPOP), for each tenth
               of a million jobs (NETDB_JOBS), and after a restart.
  sharding     Five nodes under constant writes by sixteen clients (NETDB_KEYS keys each, 10,000, of
               NETDB_VALUE_BYTES bytes): two join, one leaves, one is killed with -9 and replaced.
               How long clients pause, how much moves, how even it is; then what a request costs at
               a node that has to ask an owner.
  storage      Fills a node with NETDB_KEYS keys (10,000,000) of NETDB_VALUE_BYTES (100) and a
               memory budget of NETDB_BUDGET_MB (512), and prints, for a tenth of them and for all:
               how long that took, the memory and the disk that it takes, how long it takes to start
               again after `kill -9`, and how fast it serves what is in memory and what is not.
               Takes about ten minutes and 4 GB of disk. NETDB_BESIDE is another build of netdb
               to measure afterwards and compare with.

For lists, membership and storage, NETDB_BIN is a program to use instead of a release build.

Prints tables in Markdown on standard output, progress on standard error. Builds the release binary
if needed; ends what it starts.
TEXT
}

allow_connections() {
    # Before the limit is raised: a compiler needs none of it.
    cargo bench --quiet --profile measure --bench connections --no-run

    # The node and the measurement each hold one end, beside what else they have open.
    needed=$((${NETDB_CONNECTIONS:-10000} + 500))
    limit=$(ulimit -n)
    if [ "$limit" != unlimited ] && [ "$limit" -lt "$needed" ]; then
        if ! ulimit -n "$needed" 2>/dev/null; then
            ulimit -S -n "$(ulimit -H -n)"
            printf 'measure.sh: ulimit -n %s is not allowed here, %s is\n' \
                "$needed" "$(ulimit -n)" >&2
        fi
        limit=$(ulimit -n)
    fi
    [ "$limit" = unlimited ] || export NETDB_FILES_MAX=$limit
}

[ -z "${NETDB_BIN:-}" ] || NETDB_BIN=$(realpath -- "$NETDB_BIN")
[ -z "${NETDB_BESIDE:-}" ] || NETDB_BESIDE=$(realpath -- "$NETDB_BESIDE")

cd "$(dirname "${BASH_SOURCE[0]}")/.."
case $* in
    beside | join | queue | sharding) ;;
    lists | membership | storage)
        [ -z "${NETDB_BIN:-}" ] || exec cargo bench --quiet --profile test --bench "$1"
        ;;
    connections) allow_connections ;;
    -h | --help) usage && exit ;;
    *) usage >&2 && exit 2 ;;
esac
exec cargo bench --quiet --profile measure --bench "$1"
