"""Keys, signed notes and checkpoints: section 7 of the format specification."""

from __future__ import annotations

import base64
import hashlib
import re
from dataclasses import dataclass

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from ._errors import ProofWrong

LOG_KEY = 0x01
COSIGNER_KEY = 0x04
POST_QUANTUM_KEY = 0x06

LOG_SPAN = 10**12
"""An index is the log's number times this, plus the position in that log."""

HASH_BYTES = 32
_KEY_BYTES = 32
_NOTE_BYTES_MAX = 256 << 10
_SIGNATURES_MAX = 64
_LOG_NUMBER_MAX = 9_000

_NAME = r"[^\s+\x00-\x1f\x7f-\x9f]+"
_TEXT = re.compile(rf"({_NAME})\n(0|[1-9][0-9]{{0,11}})\n(\S+)\n")
_SIGNATURE = re.compile(rf"— ({_NAME}) (\S+)")
_VKEY = re.compile(rf"({_NAME})\+([0-9a-f]{{8}})\+(\S+)")
_SUCCESSOR = re.compile(r"(.*)/log-([1-9][0-9]{0,3})-[0-9a-f]{8}")

_PRIME = 2**255 - 19
_ORDER_8_Y = 0x7A03AC9277FDC74EC6CC392CFA53202A0F67100D760B3CBA4FD84D3D706A17C7
_SMALL_ORDER_Y = {0, 1, _PRIME - 1, _ORDER_8_Y, _PRIME - _ORDER_8_Y}


@dataclass(frozen=True)
class Key:
    name: str
    kind: int
    public_key: bytes

    @classmethod
    def parse(cls, vkey: str, *kinds: int) -> Key:
        match = _VKEY.fullmatch(vkey)
        encoded = decode_base64(match[3]) if match else b""
        if not match or not encoded or encoded[0] not in kinds:
            raise ValueError(f"{vkey!r} is not a verifier key of the right type")

        key = cls(match[1], encoded[0], encoded[1:])
        is_usable = key.kind == POST_QUANTUM_KEY or _is_strong_point(key.public_key)
        if key.id.hex() != match[2] or not is_usable:
            raise ValueError(f"the key of {key.name} is weak, or has another id")
        return key

    @property
    def id(self) -> bytes:
        named = self.name.encode() + b"\n" + bytes([self.kind]) + self.public_key
        return hashlib.sha256(named).digest()[:4]


@dataclass(frozen=True)
class Checkpoint:
    """A parsed note. Only a trust policy says whether it counts."""

    origin: str
    size: int
    root: bytes
    text: bytes
    signatures: dict[tuple[str, bytes], bytes]
    """By the name and id of their key."""

    @classmethod
    def parse(cls, note: bytes) -> Checkpoint:
        text, _, lines = note.decode().rpartition("\n\n")
        match = _TEXT.fullmatch(text + "\n")
        if not match or not lines.endswith("\n") or len(note) > _NOTE_BYTES_MAX:
            raise ValueError("it is not a signed note of three lines")

        signatures = {}
        for line in lines[:-1].split("\n"):
            signed = _SIGNATURE.fullmatch(line)
            if not signed:
                raise ValueError(f"{line[:80]!r} is not a signature line")
            encoded = decode_base64(signed[2])
            if (signed[1], encoded[:4]) in signatures:
                raise ValueError(f"{signed[1]} signs twice")
            signatures[signed[1], encoded[:4]] = encoded[4:]

        root = decode_base64(match[3])
        if len(root) != HASH_BYTES or len(signatures) > _SIGNATURES_MAX:
            raise ValueError("it has a malformed root, or too many signatures")
        return cls(match[1], int(match[2]), root, match[0].encode(), signatures)

    def is_signed_by(self, key: Key) -> bool:
        """Returns whether the key has a signature line. Raises if that is wrong."""
        signature = self.signatures.get((key.name, key.id))
        if signature is None or key.kind == POST_QUANTUM_KEY:
            return False

        message, seconds = self.text, 0
        if key.kind == COSIGNER_KEY:
            seconds, signature = int.from_bytes(signature[:8], "big"), signature[8:]
            message = b"cosignature/v1\ntime %d\n" % seconds + self.text

        if seconds >= 2**63 or not _verifies(key.public_key, signature, message):
            raise ProofWrong(f"the checkpoint has a wrong signature of {key.name}")
        return True


def split_origin(origin: str) -> tuple[str, int]:
    """Returns the origin of the ledger's first log, and the number of this one."""
    match = _SUCCESSOR.fullmatch(origin)
    if match and int(match[2]) <= _LOG_NUMBER_MAX:
        return match[1], int(match[2])
    return origin, 0


def decode_base64(text: str) -> bytes:
    decoded = base64.b64decode(text, validate=True)
    if base64.b64encode(decoded).decode() != text:
        raise ValueError(f"{text[:80]!r} is not canonical base64")
    return decoded


def _verifies(public_key: bytes, signature: bytes, message: bytes) -> bool:
    # OpenSSL accepts points of small order, which the specification does not.
    if not (_is_strong_point(public_key) and _is_strong_point(signature[:_KEY_BYTES])):
        return False

    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(signature, message)
    except InvalidSignature:
        return False
    return True


def _is_strong_point(point: bytes) -> bool:
    y = int.from_bytes(point, "little") % 2**255
    return len(point) == _KEY_BYTES and y < _PRIME and y not in _SMALL_ORDER_Y
