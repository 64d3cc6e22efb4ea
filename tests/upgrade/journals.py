"""Reads the journals of a data directory of 0.1 or 0.2, to show which states a sample holds.

It shares no code with the program. src/disk/journal/fjall_batch.rs describes a journal, and
src/core/codec.rs the values in its records.
"""

import pathlib
import struct

PATCH = 1 << 63  # in the keyspace of an item
ROWS = 1  # the number of the first keyspace
LOG = struct.pack(">H", (1 << 14) + 1)  # the partition whose rows are the logs of decisions
CLAIM = 4  # among the kinds of versions
SAMPLE_BYTES_MAX = 4 << 20  # of the journal of a sample; zeros follow


def paths(directory):
    return sorted(pathlib.Path(directory, "store/fjall").glob("*.jnl"), key=lambda path: int(path.stem))


def mention(directory, value):
    """Whether the youngest journal has these bytes. It is quick enough to watch a running node."""
    with open(paths(directory)[-1], "rb") as file:
        return value in file.read(SAMPLE_BYTES_MAX)


def items(directory):
    """Keyspace, place and record of each item of a whole batch. A removal has no record."""
    for path in paths(directory):
        with open(path, "rb") as file:
            while file.read(1) == b"\x01":
                count, _ = struct.unpack("<IQ", file.read(12))
                batch = [item(file) for _ in range(count)]
                if file.read(13)[-4:] != b"FJL\x03":
                    break
                yield from batch


def item(file):
    _, removes, compressed, keyspace, place, _, length = struct.unpack("<BBBQHII", file.read(21))
    place, record = file.read(place), file.read(length)
    # 0.1 compresses long records. The states of a sample show in short ones.
    return keyspace, place, None if removes or compressed else record


class Values:
    """The values of a record, one after the other."""

    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, count):
        self.at += count
        return self.data[self.at - count : self.at]

    def number(self):
        first = self.take(1)[0]
        return first if first < 251 else int.from_bytes(self.take(2 << (first - 251)), "little")

    def numbers(self, count):
        return [self.number() for _ in range(count)]

    def bytes(self):
        return self.take(self.number())


def versions(record):
    """The value and the kind of a row's versions, up to the first one that is no plain value."""
    row = Values(record[1:])
    if row.number():
        row.bytes()  # a long name
    for _ in range(row.number()):
        row.numbers(4)  # the dot and the timestamp
        row.numbers((0, 1, 1, 2)[row.number()])  # when it expires, and when it was added
        value = row.bytes()
        kind = row.number() if row.number() else None
        yield value, kind
        if kind is not None:
            return


def last_applied(state):
    state = Values(state[1:])
    if state.number():  # the latest group and its fate
        state.numbers(2)
        state.numbers(2 * (state.number() == 1))
    if state.number():  # the node's group, term, vote and incarnation
        state.numbers(3)
        state.numbers(state.number() + 1)
    state.numbers(state.number() == 1)  # the trust in the log
    state.numbers(2)  # the base of the log and its voters
    state.numbers(2 * state.number() + 1)
    return state.number()


class Journals:
    """The last state of what one node has written since its last checkpoint."""

    def __init__(self, directory):
        self.patches, rows = 0, {}
        for keyspace, place, record in items(directory):
            self.patches += bool(keyspace & PATCH)
            if keyspace == ROWS:
                rows[place] = record
        rows = {place: record for place, record in rows.items() if record}
        self.rows = [record for place, record in rows.items() if not place.startswith(LOG)]
        self.logs = {}  # the name of a log: its records by their numbers
        for place, record in rows.items():
            if place.startswith(LOG):
                number = int.from_bytes(place[-8:], "big")
                self.logs.setdefault(place[:-8], {})[number] = next(versions(record))[0]

    def claims(self):
        """How many rows of lists and sorted sets are popped, and not reported as delivered."""
        return sum(any(kind == CLAIM for _, kind in versions(row)) for row in self.rows)

    def unapplied(self):
        """The entries after the last one that their log calls applied."""
        applied = {name: last_applied(log[0]) for name, log in self.logs.items()}
        return [entry for name, log in self.logs.items() for at, entry in log.items() if at > applied[name]]

    def only_logs(self, value):
        """Whether an entry that waits has this value, and no row has."""
        return any(value in entry for entry in self.unapplied()) and not self.stores(value)

    def stores(self, value):
        return any(value in row for row in self.rows)
