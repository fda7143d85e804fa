"""What a collector hashes and signs: sections 2 to 4 of the format specification."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import dataclass

from blake3 import blake3
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from proofline.v1.entry_pb2 import Batch, SignedOpenLane


@dataclass(frozen=True)
class Position:
    """Where a batch goes in its lane's chain."""

    origin: str
    epoch: int
    sequence: int
    previous: bytes


@dataclass(frozen=True)
class SignedBatch:
    batch: Batch
    digest: bytes
    """The `previous` of the next batch."""


class Signer:
    """Signs for one lane of one collector."""

    def __init__(self, seed: bytes, collector_id: str, lane: int) -> None:
        self.collector_id = collector_id
        self.lane = lane
        self._key = Ed25519PrivateKey.from_private_bytes(seed)
        self._public_key = self._key.public_key().public_bytes_raw()
        self._salt_key = _derive("proofline/v1 collector argument salts", seed)

    def sign_opening(self, origin: str, nonce: bytes) -> SignedOpenLane:
        statement = self._header("proofline/open-lane/v1", origin) + nonce
        return SignedOpenLane(
            public_key=self._public_key,
            collector_id=self.collector_id,
            lane=self.lane,
            nonce=nonce,
            signature=self._key.sign(statement),
        )

    def sign_batch(self, position: Position, events: Sequence[bytes]) -> SignedBatch:
        statement = (
            self._header("proofline/batch/v1", position.origin)
            + struct.pack(">QQ", position.epoch, position.sequence)
            + position.previous
            + struct.pack(">I", len(events))
            + _tree_root([event_leaf(event) for event in events])
        )

        batch = Batch(
            public_key=self._public_key,
            collector_id=self.collector_id,
            lane=self.lane,
            epoch=position.epoch,
            sequence=position.sequence,
            previous=position.previous,
            events=events,
            signature=self._key.sign(statement),
        )
        return SignedBatch(batch, _derive("proofline/v1 batch statement", statement))

    def arguments_salt(self, session_id: str, arguments: bytes) -> bytes:
        """Returns a salt that is the same for the same call, so an approval fits it."""
        return blake3(_string(session_id) + arguments, key=self._salt_key).digest()

    def _header(self, domain: str, origin: str) -> bytes:
        return (
            _string(domain)
            + _string(origin)
            + self._public_key
            + _string(self.collector_id)
            + struct.pack(">I", self.lane)
        )


def event_leaf(event: bytes) -> bytes:
    return _derive("proofline/v1 tree leaf", event)


def _tree_root(leaves: Sequence[bytes]) -> bytes:
    if len(leaves) == 1:
        return leaves[0]

    children = b""
    if leaves:
        split = 1 << ((len(leaves) - 1).bit_length() - 1)
        children = _tree_root(leaves[:split]) + _tree_root(leaves[split:])
    return _derive("proofline/v1 tree node", children)


def _derive(context: str, material: bytes) -> bytes:
    return blake3(material, derive_key_context=context).digest()


def _string(text: str) -> bytes:
    encoded = text.encode()
    return struct.pack(">H", len(encoded)) + encoded
