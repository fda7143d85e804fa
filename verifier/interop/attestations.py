"""Timestamps and witnessed checkpoints in an evidence or audit file (formats.md section 23)."""

import copy
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from formats import message
from protobuf import NotCanonical, decode
from timestamps import CHECK, check_token
from verify_tlog_proof import BadPath, Checkpoint, Policy, Registry, Undecided, Wrong, check_consistency

NAMES = re.compile(r"attestations/[0-9]{6}\.binpb")
AUTHORITY, WITNESS = "authority", "witness"


@dataclass(frozen=True)
class Attestation:
    """An outsider's statement that the first `size` entries of a log existed by a time."""

    kind: str
    attester: str
    origin: str
    size: int
    unix_ns: int


class AttestedNote(Checkpoint):
    """A note that needs no log signature and no quorum: a path ties it to a trusted checkpoint."""

    def __init__(self, note: bytes) -> None:
        try:
            self.parse(note.decode("utf-8"))
        except ValueError as error:
            raise Undecided(CHECK, f"an attested note is no checkpoint: {error}") from error


def check_attestations(
    files: dict[str, bytes], logs: list[tuple[Checkpoint, Registry]], policy: Policy
) -> list[Attestation]:
    """Returns the attestations of a file, with the outside cosignatures on its own checkpoints."""
    return check_listed(read_lists(files), logs, policy)


def check_listed(
    listed: Iterable[dict[str, Any]], logs: list[tuple[Checkpoint, Registry | None]], policy: Policy
) -> list[Attestation]:
    checkpoints = {checkpoint.origin: checkpoint for checkpoint, _ in logs}
    node_keys = {key for _, registry in logs if registry for key in registry.node_keys}
    nodes = {member for name, _, members in policy.groups if name == "nodes" for member in members}
    # Without a registry, only that group tells a witness from a node.
    if not nodes and not any(registry for _, registry in logs):
        nodes = set(policy.witnesses)
    nodes |= {name for name, key in policy.witnesses.items() if key.public in node_keys}

    found = []
    for proven in listed:
        note, token = AttestedNote(proven["attestation"]["checkpoint"]), proven["attestation"]["timestamp_token"]
        check_prefix(note, checkpoints.get(note.origin), proven["path"])
        if token:
            stamp = check_token(token, note.text.encode())
            found.append(Attestation(AUTHORITY, stamp.authority, note.origin, note.size, stamp.latest_unix_ns))
        else:
            found.extend(outside_cosignatures(note, policy, nodes))

    for checkpoint in checkpoints.values():
        found.extend(outside_cosignatures(checkpoint, policy, nodes))
    return found


def not_checked(attestations: list[Attestation]) -> Iterator[str]:
    if any(attestation.kind == AUTHORITY for attestation in attestations):
        yield "certificates of timestamps are not checked against any root: anybody may have made them, at any time"
    if attestations:
        yield "commit times are not compared with the attestations: entries may be stamped late, or not at all"
    else:
        yield "commit times are not checked: nobody outside vouches for them"


def read_lists(files: dict[str, bytes]) -> Iterator[dict[str, Any]]:
    for name in sorted(filter(NAMES.fullmatch, files)):
        try:
            listed = decode(message("AttestationList"), files[name])["attestations"]
        except NotCanonical as error:
            raise Undecided(CHECK, f"{name}: {error}") from error
        for proven in listed:
            if proven["attestation"] is None:
                raise Undecided(CHECK, f"{name} has a path without an attestation")
            yield proven


def check_prefix(note: AttestedNote, checkpoint: Checkpoint | None, path: list[bytes]) -> None:
    if checkpoint is None:
        raise Wrong(CHECK, f"an attested checkpoint is of {note.origin}, which is no log of the file")
    try:
        if any(len(sibling) != len(note.root) for sibling in path):
            raise BadPath("a hash is not 32 bytes")
        check_consistency(note.size, note.root, checkpoint.size, checkpoint.root, path)
    except BadPath as error:
        raise Wrong(CHECK, f"the attested checkpoint of size {note.size} is no prefix: {error}") from error


def outside_cosignatures(note: Checkpoint, policy: Policy, nodes: set[str]) -> Iterator[Attestation]:
    # Without a quorum, what is left of that check is that every known cosignature verifies.
    without_quorum = copy.copy(policy)
    without_quorum.quorum = "none"
    try:
        Checkpoint.check_quorum(note, without_quorum)
    except Wrong as error:
        raise Wrong(CHECK, f"the witnessed checkpoint of size {note.size}: {error}") from error

    for name, key in policy.witnesses.items():
        cosignature = note.lines.get((key.name, key.id))
        if cosignature and name not in nodes:
            unix_s = int.from_bytes(cosignature[:8], "big")
            yield Attestation(WITNESS, name, note.origin, note.size, (unix_s + 1) * 10**9)
