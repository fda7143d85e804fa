"""Signatures and proofs against the project's published vectors."""

import base64
import json
import re
from pathlib import Path

import pytest

from proofline.collector import ProofUndecided, ProofWrong
from proofline.collector._policy import Policy
from proofline.collector._proofs import check_proof
from proofline.collector._signing import Position, Signer
from proofline.v1.entry_pb2 import ProvenEntry
from proofline.v1.event_pb2 import Event

ROOT = Path(__file__).parents[4]
VECTORS = ROOT / "verifier/vectors"
ORIGIN = "ledger.example/agents"

# A collector gets proofs as messages, not files, and holds no earlier checkpoint.
PROOFS = [
    vector
    for vector in json.loads((VECTORS / "index.json").read_text())["vectors"]
    if vector["file"].endswith(".tlog-proof")
    and vector.get("failing_check") not in ("format", "consistency")
]


def guide(label):
    text = (ROOT / "docs/guides/write-a-collector.md").read_text()
    row = re.search(rf"^\| {re.escape(label)}[^|]*\| `([0-9a-f]+)` \|$", text, re.M)
    return bytes.fromhex(row[1])


def test_opening_has_the_signature_of_the_guide():
    signer = Signer(guide("private key"), "gateway", 3)
    opening = signer.sign_opening(ORIGIN, guide("`nonce` of the opening"))
    assert opening.signature == guide("`signature` of the opening")


def test_batch_has_the_bytes_and_digest_of_the_guide():
    signer = Signer(guide("private key"), "gateway", 3)
    event = Event.FromString(guide("the event")).SerializeToString()

    signed = signer.sign_batch(Position(ORIGIN, 1, 1, bytes(32)), [event])

    assert signed.batch.SerializeToString() == guide("the batch as protobuf")
    assert signed.digest == guide("`previous` of the next batch")


def check(vector):
    head, _, note = (VECTORS / vector["file"]).read_bytes().partition(b"\n\n")
    _, extra, index, *path = head.split(b"\n")
    proven = ProvenEntry(
        index=int(index.split()[1]),
        entry=base64.b64decode(extra.split()[1]),
        log_path=[base64.b64decode(line) for line in path],
    )
    policy = Policy.parse((VECTORS / vector["policy"]).read_text())
    return check_proof(proven, note, policy, ORIGIN)


def vectors(exit_code):
    chosen = [vector for vector in PROOFS if vector["exit_code"] == exit_code]
    assert chosen
    return pytest.mark.parametrize("vector", chosen, ids=lambda it: it["file"])


@vectors(exit_code=0)
def test_valid_proof_is_accepted_and_written_back_unchanged(vector):
    assert check(vector).tlog_proof == (VECTORS / vector["file"]).read_bytes()


@vectors(exit_code=3)
def test_tampered_proof_is_wrong(vector):
    with pytest.raises(ProofWrong):
        check(vector)


@vectors(exit_code=4)
def test_undecidable_proof_is_undecided(vector):
    with pytest.raises(ProofUndecided):
        check(vector)
