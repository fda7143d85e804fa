"""The container `.dated-proof` (formats.md section 23.5). The caller verifies the proof in it."""

import copy
import io
import zipfile
import zlib
from dataclasses import dataclass
from itertools import pairwise

import attestations
from formats import message
from logs import HASH_BYTES, LedgerPolicy, LogCheckpoint, Message, ledger_of, note_tree
from protobuf import SESSION_EVIDENCE, SESSION_PROOF, NotCanonical, decode
from verify_tlog_proof import BadPath, Entry, Undecided, Wrong, check_consistency, check_first_log

HEADER = b"proofline/dated-proof/v1\n"
ZIP_PREFIX, TLOG_PREFIX = b"PK\x03\x04", b"c2sp.org/tlog-proof@"
MAX_NOTE_BYTES = 256 << 10


@dataclass
class DatedProof:
    """A checked container. `policy` is the reader's, with the path to the end of the proof's log."""

    proof: bytes
    policy: LedgerPolicy
    attested: list[attestations.Attestation]

    def checkpoint(self, note: bytes, _policy: object) -> LogCheckpoint:
        """Trusts the checkpoint of a proof that is no zip file. Sessions are checked only in log 0."""
        checkpoint = LogCheckpoint(note, self.policy)
        if not self.proof.startswith(TLOG_PREFIX):
            check_first_log(checkpoint.origin)
        return checkpoint

    def not_checked(self, own: list[str]) -> list[str]:
        """Adds the container's limits to those of the proof."""
        if not self.attested:
            return own or list(attestations.not_checked([]))
        kept = [line for line in own if line not in attestations.not_checked([])]
        return list(dict.fromkeys([*kept, *attestations.not_checked(self.attested)]))


def check(data: bytes, policy: LedgerPolicy) -> DatedProof:
    start = len(HEADER) + 8
    stop = start + int.from_bytes(data[len(HEADER) : start], "big")
    proof = data[stop:]
    try:
        dates = decode(message("ProofDates"), data[start:stop])
        origin, size, root = note_tree(note_in(proof))
    except (NotCanonical, Undecided, KeyError, ValueError, EOFError, RuntimeError, zipfile.BadZipFile, zlib.error) as error:
        raise Undecided("format", f"no dates, or no proof with a checkpoint: {error}") from error

    logs = [check_log(log, policy) for log in dates["logs"]]
    later = next((log for log in logs if log.origin == origin), None)
    is_one_history = all(log.end and log.number < successor.number for log, successor in pairwise(logs))
    if later is None or not is_one_history or any(log.ledger != ledger_of(origin) for log in logs):
        raise Undecided("format", f"the logs are not one history with {origin}")

    try:
        if any(len(sibling) != HASH_BYTES for sibling in dates["path"]):
            raise BadPath("a hash is not 32 bytes")
        check_consistency(size, root, later.size, later.root, dates["path"])
    except BadPath as error:
        raise Wrong("consistency", f"the proof's checkpoint is no prefix: {error}") from error
    listed = [proven for log in dates["logs"] for proven in log["attestations"]]
    if any(proven["attestation"] is None for proven in listed):
        raise Undecided("consistency", "a path without an attestation")
    attested = attestations.check_listed(listed, [(log, None) for log in logs], policy.policy)

    if later.is_last:
        policy = copy.deepcopy(policy)
        policy.ends[origin].tree.prefixes[size] = dates["path"]
    return DatedProof(proof, policy, attested)


def check_log(log: Message, policy: LedgerPolicy) -> LogCheckpoint:
    checkpoint = LogCheckpoint(log["checkpoint"], policy)
    if log["genesis"]:
        checkpoint.include("genesis", log["genesis"], 0, log["genesis_path"])
        entry = Entry("genesis", log["genesis"])
        if (entry.kind, entry.index) != ("genesis", checkpoint.first):
            raise Undecided("genesis", f"the first entry of {checkpoint.origin} is no genesis")
    return checkpoint


def note_in(proof: bytes) -> bytes:
    if proof.startswith(ZIP_PREFIX):
        with zipfile.ZipFile(io.BytesIO(proof)) as archive, archive.open("checkpoint") as member:
            return member.read(MAX_NOTE_BYTES + 1)
    if proof.startswith(TLOG_PREFIX):
        return proof.partition(b"\n\n")[2]
    is_evidence = proof[2:].startswith(b"proofline/session-evidence/")
    return bytes(decode(SESSION_EVIDENCE if is_evidence else SESSION_PROOF, proof)["checkpoint"])
