"""Follows a ledger from log to log, and proves entries in any of them.

A successor counts only if the policy file names it, or if the last entry under a
trusted checkpoint of its predecessor does. No node's word is enough.
"""

from __future__ import annotations

import threading

from proofline.v1 import api_pb2
from proofline.v1.entry_pb2 import ProvenEntry

from ._checkpoint import LOG_KEY, LOG_SPAN, Checkpoint, Key, split_origin
from ._errors import ConfigError, ProofUndecided, ProofWrong, Refused
from ._nodes import Deadline, Nodes
from ._policy import NEW_POLICY_HINT, Policy
from ._profile import Profile, read_file
from ._proofs import check_proof, check_under, split_run
from ._results import Proof

# A call needs one attempt more each time that a log ends under it.
_PROOF_ATTEMPTS_MAX = 3


class Logs:
    """The trust policy, as followed to the newest log. Thread-safe."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._mutex = threading.Lock()
        self._proven_ends: dict[str, api_pb2.LogSummary] = {}
        self._policy = self._read_policy()

    @property
    def origin(self) -> str:
        """The origin of the newest log, for which batches are signed."""
        return self._policy.newest_origin(self._profile.origin) or self._profile.origin

    def newest(self) -> int:
        return split_origin(self.origin)[1]

    def follow(self, nodes: Nodes, ended: str, deadline: Deadline) -> None:
        """Moves on from the log `ended`, for which a node has returned LOG_ENDED."""
        self._reload()
        problem: Exception = ProofUndecided(
            f"a node says that {ended} has ended, but none proves it"
        )

        request = api_pb2.ListLogsRequest()
        for _ in range(len(nodes)):
            listed = nodes.call(
                "Logs/ListLogs", request, api_pb2.ListLogsResponse, deadline
            )
            try:
                for summary in listed.logs:
                    self._accept_end(summary)
            except (ProofWrong, ProofUndecided) as error:
                problem = error

            if self.origin != ended:
                return
            nodes.fail_over()
        raise problem

    def prove(
        self,
        nodes: Nodes,
        index: int,
        deadline: Deadline,
        entry: bytes = b"",
        following: int = 0,
    ) -> list[Proof]:
        """Waits until an entry is under a trusted checkpoint.

        Returns its proof, and those of up to `following` of the next entries. Unless it
        is one of the collector's own, `entry` must have its bytes.
        """
        for _ in range(_PROOF_ATTEMPTS_MAX):
            # Taken before the call: another thread may follow a successor meanwhile.
            origin, policy = self.origin, self._policy
            try:
                response = _fetch_proof(nodes, index, entry, following, deadline)
            except Refused as refusal:
                if refusal.reason == "UNIMPLEMENTED":
                    raise ConfigError(
                        "the nodes are too old to prove a collector's entries: "
                        "upgrade them, or pass verify=False"
                    ) from refusal
                if refusal.reason != "LOG_ENDED":
                    raise
                self.follow(nodes, origin, deadline)
                continue

            if response.entry.index != index:
                raise ProofWrong(f"the proof is not of entry {index}")
            return self._check(response, policy)

        raise ProofUndecided(f"logs kept ending while entry {index} was being proven")

    def _check(
        self, response: api_pb2.ProveOwnEntryResponse, policy: Policy
    ) -> list[Proof]:
        note, ledger = response.checkpoint, self._profile.origin
        try:
            checkpoint = policy.trust(note)
        except ProofUndecided:
            # An operator may have replaced the file since it was read.
            self._reload()
            checkpoint = self._policy.trust(note)

        entries = split_run(response, checkpoint.size)
        return [check_under(entry, checkpoint, note, ledger) for entry in entries]

    def _accept_end(self, summary: api_pb2.LogSummary) -> None:
        with self._mutex:
            if summary.origin == self.origin and summary.HasField("end"):
                self._policy = follow_end(self._policy, summary)
                self._proven_ends[summary.origin] = summary

    def _reload(self) -> None:
        with self._mutex:
            policy = self._read_policy()
            for origin, summary in self._proven_ends.items():
                if origin == policy.newest_origin(self._profile.origin):
                    policy = follow_end(policy, summary)
            self._policy = policy

    def _read_policy(self) -> Policy:
        path = self._profile.policy
        try:
            policy = Policy.parse(read_file(path).decode())
        except ValueError as error:
            raise ConfigError(f"{path}: {error}") from error

        if policy.newest_origin(self._profile.origin) is None:
            raise ConfigError(f"{path} has no log key for {self._profile.origin}")
        return policy


def _fetch_proof(
    nodes: Nodes, index: int, entry: bytes, following: int, deadline: Deadline
) -> api_pb2.ProveOwnEntryResponse:
    log = index // LOG_SPAN
    if not entry:
        own = api_pb2.ProveOwnEntryRequest(index=index, following=following)
        return nodes.call(
            "Audit/ProveOwnEntry", own, api_pb2.ProveOwnEntryResponse, deadline, log
        )

    request = api_pb2.GetInclusionProofRequest(index=index)
    path = nodes.call(
        "Audit/GetInclusionProof",
        request,
        api_pb2.GetInclusionProofResponse,
        deadline,
        log,
    )
    proven = ProvenEntry(index=index, entry=entry, log_path=path.log_path)
    return api_pb2.ProveOwnEntryResponse(entry=proven, checkpoint=path.checkpoint)


def follow_end(policy: Policy, summary: api_pb2.LogSummary) -> Policy:
    """Returns the policy after the planned end that `summary` proves."""
    if not summary.HasField("last"):
        raise ProofUndecided(
            f"a node says that {summary.origin} ended when a majority was lost, which "
            f"no checkpoint can prove. {NEW_POLICY_HINT}"
        )

    ledger, number = split_origin(summary.origin)
    proof = check_proof(summary.last, summary.end.checkpoint, policy, ledger)
    is_last = proof.core.index == number * LOG_SPAN + proof.tree_size - 1
    if proof.origin != summary.origin or not is_last:
        raise ProofWrong(f"the proven entry is not the last of {summary.origin}")

    ended = proof.core.log_ended
    origin = f"{ledger}/log-{number + 1}-{ended.log_public_key[:4].hex()}"
    if ended.successor_origin != origin:
        raise ProofWrong(f"the last entry of {summary.origin} names no successor")

    successor = Key(origin, LOG_KEY, ended.log_public_key)
    return policy.with_successor(Checkpoint.parse(summary.end.checkpoint), successor)
