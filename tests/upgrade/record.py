"""Writes what the gate reads of an earlier release: data directories of clusters that have
everything, what their nodes answered, a backup, and what DUMP gave.

    python3 tests/upgrade/record.py PROGRAM DIRECTORY

For each cluster there is `NAME.tar.gz` with the directories of its nodes, `NAME.jsonl` with
commands and their answers, one a line, and `NAME.backup`. Bytes are text there, each a character
of Latin-1. `held-back.tar.gz` has two directories of a93a078 after the release has run on them
without their third member. Samples of a release are written once and never changed.
"""

import json
import os
import subprocess
import sys
import tempfile

import nodes

# Ids of nodes are made of it, so whoever goes on with the directories needs it.
CLUSTER = "sample"
# Few, because each costs a file some bytes.
PARTITIONS = 8
CLUSTERS = {"replicated": 3, "sharded": 2}
FAR_MS = 4_102_444_800_000  # the year 2100
BINARY = bytes(range(256))

FILL = [
    ["SET", "string", "value"],
    ["SET", "empty", ""],
    ["SET", BINARY, BINARY[::-1]],
    ["SET", "long", "0123456789" * 500],
    ["SET", "ends", "in 2100", "PXAT", FAR_MS],
    ["SET", "gone", "x"],
    ["DEL", "gone"],
    ["INCRBY", "number", 40],
    ["INCRBYFLOAT", "decimal", "1.25"],
    ["SADD", "set", "a", "b", BINARY, ""],
    ["SREM", "set", "b"],
    ["SADD", "set that ends", "member"],
    ["PEXPIREAT", "set that ends", FAR_MS],
    ["HSET", "hash", "field", "value", "empty", "", BINARY, BINARY],
    ["HINCRBY", "hash", "number", 40],
    ["HDEL", "hash", "empty"],
    ["SADD", "set that went", "member"],
    ["DEL", "set that went"],
    ["SADD", "large set", *range(40)],
]
# By another node, so that there is more than one actor.
CHANGE = [["INCRBY", "number", 2], ["INCRBYFLOAT", "decimal", "0.25"], ["HINCRBY", "hash", "number", 2]]

KEYS = ["string", "empty", BINARY, "long", "ends", "gone", "number", "decimal", "siblings"]
SETS = ["set", "set that ends", "set that went", "large set"]
ASK = [
    ["DBSIZE"],
    ["KEYS", "*"],
    *(["GET", key] for key in KEYS),
    *(["SMEMBERS", key] for key in SETS),
    ["HKEYS", "hash"],
    ["HMGET", "hash", "field", "empty", BINARY, "number"],
    *([word, key] for word in ["TYPE", "PEXPIRETIME"] for key in [*KEYS, *SETS, "hash"]),
]
DUMP = ["string", BINARY, "number", "set", "hash"]


def apart(all_nodes, program):
    """Has two nodes write one key, neither of which knows of the other's write."""
    for node in all_nodes[1:]:
        node.stop()
    all_nodes[0].ask("SET", "siblings", "first")
    all_nodes[0].stop()
    for node in all_nodes[1:]:
        node.start(program)
    all_nodes[1].await_true("does not write alone", lambda: wrote(all_nodes[1]))
    all_nodes[0].start(program)
    nodes.await_whole(all_nodes)


def wrote(node):
    try:
        return node.ask("SET", "siblings", "second")
    except nodes.Refused:
        return False


def text(answer):
    if isinstance(answer, list):
        return [text(item) for item in answer]
    return answer.decode("latin-1") if isinstance(answer, bytes) else answer


def ask(node, words):
    answer = text(node.ask(*words))
    # Nobody promises their order.
    unordered = words[0] in ("KEYS", "SMEMBERS", "HKEYS")
    words = [text(word) if isinstance(word, bytes) else str(word) for word in words]
    return json.dumps([words, sorted(answer) if unordered else answer])


def record(program, to, name, replicas):
    with tempfile.TemporaryDirectory() as work:
        flags = ["--partitions", str(PARTITIONS), "--replicas", str(replicas)]
        all_nodes = nodes.start_cluster(work, CLUSTER, program, 3, flags)
        try:
            for words in FILL:
                all_nodes[0].ask(*words)
            for words in CHANGE:
                all_nodes[1].ask(*words)
            apart(all_nodes, program)
            lines = {ask(node, words): None for words in ASK for node in all_nodes}
            if len(lines) != len(ASK):
                raise SystemExit(f"{name}: the nodes do not agree yet:\n" + "\n".join(lines))
            lines = [*lines, *(ask(all_nodes[0], ["DUMP", key]) for key in DUMP)]
            node = f"127.0.0.1:{all_nodes[0].client_port}"
            backup = f"{to}/{name}.backup"
            subprocess.run([program, "backup", "--force", "--node", node, backup], check=True)
            # One of them without a goodbye.
            for node in all_nodes:
                node.stop(kill=node is all_nodes[2])
        finally:
            for node in all_nodes:
                node.stop(kill=True)
        with open(f"{to}/{name}.jsonl", "w") as file:
            file.write("\n".join(lines) + "\n")
        directories = [node.name for node in all_nodes]
        archive = f"{to}/{name}.tar.gz"
        # Journals are made as large as they may become, and are empty for the most part.
        subprocess.run(["tar", "-C", work, "-czSf", archive, *directories], check=True)


def record_held_back(program, to):
    with tempfile.TemporaryDirectory() as work:
        for node in nodes.without_the_third(work, program):
            node.stop()
        subprocess.run(["tar", "-C", work, "-czSf", f"{to}/held-back.tar.gz", "n1", "n2"], check=True)


def main(program, to):
    os.makedirs(to, exist_ok=True)
    for name, replicas in CLUSTERS.items():
        record(program, to, name, replicas)
    record_held_back(program, to)


main(*sys.argv[1:])
