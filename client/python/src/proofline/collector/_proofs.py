"""Proofs that an entry is in the log: sections 3.1 and 9.1 of the specification."""

from __future__ import annotations

import base64
import hashlib

from google.protobuf.message import DecodeError, Message

from proofline.v1.api_pb2 import ProveOwnEntryResponse
from proofline.v1.entry_pb2 import Entry, EntryCore, ProvenEntry
from proofline.v1.event_pb2 import Event

from ._checkpoint import HASH_BYTES, LOG_SPAN, Checkpoint, split_origin
from ._errors import ProofUndecided, ProofWrong
from ._policy import Policy
from ._results import Proof


def check_proof(proven: ProvenEntry, note: bytes, policy: Policy, ledger: str) -> Proof:
    return check_under(proven, policy.trust(note), note, ledger)


def check_under(
    proven: ProvenEntry, checkpoint: Checkpoint, note: bytes, ledger: str
) -> Proof:
    """Like `check_proof`, for a note that the policy has accepted."""
    log, position = divmod(proven.index, LOG_SPAN)
    if split_origin(checkpoint.origin) != (ledger, log):
        raise ProofWrong(f"entry {proven.index} cannot be in {checkpoint.origin}")
    if not _is_included(proven, position, checkpoint):
        raise ProofWrong(f"entry {proven.index} is not under its checkpoint")

    entry = _decode_known(Entry, proven.entry)
    core = _decode_known(EntryCore, entry.core)
    event = _decode_known(Event, core.event.event)

    root_bytes = HASH_BYTES if core.HasField("session") else 0
    fits = core.index == proven.index and len(entry.session_root) == root_bytes
    known = (entry.ByteSize(), core.ByteSize(), event.ByteSize())
    has_later_fields = known != (
        len(proven.entry),
        len(entry.core),
        len(core.event.event),
    )

    # A field that this package does not know may explain what does not fit.
    if core.WhichOneof("body") is None or (has_later_fields and not fits):
        raise ProofUndecided(
            f"entry {proven.index} was written by a later release: upgrade this package"
        )
    if not fits:
        raise ProofWrong(f"entry {proven.index} has a wrong index or session root")

    lines = [
        b"c2sp.org/tlog-proof@v1",
        b"extra " + base64.b64encode(proven.entry),
        b"index %d" % position,
        *(base64.b64encode(sibling) for sibling in proven.log_path),
        b"",
        note,
    ]
    return Proof(checkpoint.origin, checkpoint.size, core, b"\n".join(lines))


def split_run(response: ProveOwnEntryResponse, size: int) -> list[ProvenEntry]:
    """Gives each entry of a response its own path in a tree of this size.

    It checks nothing: a wrong response gives paths that `check_proof` refuses.
    """
    head = response.entry
    first = head.index % LOG_SPAN
    if not response.following or first + len(response.following) >= size:
        return [head]

    entries = [
        ProvenEntry(index=index, entry=exact)
        for index, exact in enumerate([head.entry, *response.following], head.index)
    ]

    def within(start: int, end: int) -> list[ProvenEntry]:
        return entries[max(start - first, 0) : max(end - first, 0)]

    def subtree(start: int, end: int, depth: int) -> bytes:
        # One without any of the entries is a sibling on the first or the last path.
        if end <= first or start >= first + len(entries):
            path = head.log_path if end <= first else response.last_path
            return path[-depth] if 0 < depth <= len(path) else b""
        if end - start == 1:
            return hashlib.sha256(b"\x00" + entries[start - first].entry).digest()

        middle = start + (1 << (end - start - 1).bit_length() - 1)
        left, right = subtree(start, middle, depth + 1), subtree(middle, end, depth + 1)
        for entry in within(start, middle):
            entry.log_path.append(right)
        for entry in within(middle, end):
            entry.log_path.append(left)
        return hashlib.sha256(b"\x01" + left + right).digest()

    subtree(0, size, 0)
    return entries


def _is_included(proven: ProvenEntry, position: int, checkpoint: Checkpoint) -> bool:
    """RFC 9162, section 2.1.3.2."""
    if position >= checkpoint.size:
        return False

    node, last = position, checkpoint.size - 1
    root = hashlib.sha256(b"\x00" + proven.entry).digest()
    for sibling in proven.log_path:
        if last == 0 or len(sibling) != HASH_BYTES:
            return False

        if node % 2 == 1 or node == last:
            root = hashlib.sha256(b"\x01" + sibling + root).digest()
            while node % 2 == 0 and node != 0:
                node, last = node >> 1, last >> 1
        else:
            root = hashlib.sha256(b"\x01" + root + sibling).digest()
        node, last = node >> 1, last >> 1

    return last == 0 and root == checkpoint.root


def _decode_known[M: Message](kind: type[M], encoded: bytes) -> M:
    """Drops the fields that a later release has added. The proof covers them."""
    try:
        message = kind.FromString(encoded)
    except DecodeError as error:
        raise ProofUndecided(f"cannot decode the proven {kind.__name__}") from error

    # Unknown fields move to the end, so only sizes can be compared. A repeated field,
    # or any other second encoding that could change a value, is longer.
    whole_bytes = message.ByteSize()
    message.DiscardUnknownFields()
    known = message.SerializeToString()
    if known != encoded and not len(known) < whole_bytes == len(encoded):
        raise ProofUndecided(f"the proven {kind.__name__} is not canonical")
    return message
