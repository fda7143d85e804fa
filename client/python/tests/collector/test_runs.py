"""One response proves consecutive entries."""

import hashlib
from itertools import combinations_with_replacement

from proofline.collector._proofs import split_run
from proofline.v1.api_pb2 import ProveOwnEntryResponse
from proofline.v1.entry_pb2 import ProvenEntry


def halves(entries):
    middle = max(2**power for power in range(9) if 2**power < len(entries))
    return entries[:middle], entries[middle:]


def root(entries):
    if len(entries) == 1:
        return hashlib.sha256(b"\x00" + entries[0]).digest()
    return hashlib.sha256(b"\x01" + b"".join(map(root, halves(entries)))).digest()


def path(entry, entries):
    if len(entries) == 1:
        return []
    own, other = sorted(halves(entries), key=lambda half: entry not in half)
    return [*path(entry, own), root(other)]


def test_each_entry_of_a_run_gets_its_path():
    for size in range(1, 20):
        entries = [b"entry %d" % number for number in range(size)]
        paths = [path(entry, entries) for entry in entries]

        for first, last in combinations_with_replacement(range(size), 2):
            head = ProvenEntry(
                index=10**12 + first, entry=entries[first], log_path=paths[first]
            )
            response = ProveOwnEntryResponse(
                entry=head,
                following=entries[first + 1 : last + 1],
                last_path=paths[last],
            )
            run = split_run(response, size)
            assert [list(it.log_path) for it in run] == paths[first : last + 1]
