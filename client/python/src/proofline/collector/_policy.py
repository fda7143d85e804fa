"""The trust policy: sections 8 and 21.3 of the format specification.

It skips the lines about former nodes and prefixes, as section 8 allows. They vouch for
old checkpoints, and a collector only sees the newest one of each log.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace

from ._checkpoint import (
    COSIGNER_KEY,
    LOG_KEY,
    POST_QUANTUM_KEY,
    Checkpoint,
    Key,
    decode_base64,
    split_origin,
)
from ._errors import ProofUndecided, ProofWrong

NEW_POLICY_HINT = (
    "Have an operator run `proofline cluster trust-policy`, and replace the policy "
    "file that the profile names"
)

_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")


@dataclass(frozen=True)
class LogEnd:
    key: Key
    size: int
    root: bytes
    is_loss: bool = False


@dataclass(frozen=True)
class Group:
    threshold: int
    members: list[str]


@dataclass
class Policy:
    """Never changes once it is parsed."""

    logs: list[Key] = field(default_factory=list)
    ended: dict[str, LogEnd] = field(default_factory=dict)
    witnesses: dict[str, Key] = field(default_factory=dict)
    groups: dict[str, Group] = field(default_factory=dict)
    quorum: str = ""

    @classmethod
    def parse(cls, text: str) -> Policy:
        if _CONTROL.search(text) or not text.endswith("\n"):
            raise ValueError("every line must end with LF, and no other control code")

        policy = cls()
        for number, line in enumerate(text.split("\n"), start=1):
            try:
                policy._add_line(re.findall(r"[^ \t]+", line))
            except ValueError as error:
                raise ValueError(f"line {number}: {error}") from error

        # A key or a member that appeared twice would count twice toward the quorum.
        members = [name for group in policy.groups.values() for name in group.members]
        for keys in (policy.logs, list(policy.witnesses.values())):
            if len({key.public_key for key in keys}) < len(keys):
                raise ValueError("a public key occurs twice")
        if len(set(members)) < len(members):
            raise ValueError("a name is a member twice")
        if not policy.quorum:
            raise ValueError("there is no quorum line")
        return policy

    def newest_origin(self, ledger: str) -> str | None:
        """Returns the origin of the ledger's current log."""
        origins = [key.name for key in self.logs if split_origin(key.name)[0] == ledger]
        return max(origins, key=split_origin, default=None)

    def with_successor(self, last: Checkpoint, successor: Key) -> Policy:
        """Returns the policy after a planned end. Witnesses and quorum stay."""
        key = next(key for key in self.logs if last.is_signed_by(key))
        return replace(
            self,
            logs=[log for log in self.logs if log.name != last.origin] + [successor],
            ended={**self.ended, last.origin: LogEnd(key, last.size, last.root)},
        )

    def trust(self, note: bytes) -> Checkpoint:
        """Returns the checkpoint of a signed note, if the policy trusts it."""
        try:
            checkpoint = Checkpoint.parse(note)
        except ValueError as error:
            raise ProofUndecided(f"cannot read the checkpoint: {error}") from error

        end = self.ended.get(checkpoint.origin)
        is_last = end and (checkpoint.size, checkpoint.root) == (end.size, end.root)
        keys = [end.key] if end else self.logs
        keys = [key for key in keys if key.name == checkpoint.origin]

        # Lists, not generators: a wrong signature counts even beside enough right ones.
        log_signers = [key for key in keys if checkpoint.is_signed_by(key)]
        if not log_signers and not is_last:
            raise _unsigned_error(checkpoint, keys)
        cosigners = [
            name for name, key in self.witnesses.items() if checkpoint.is_signed_by(key)
        ]

        if end is None and not self._is_met(self.quorum, cosigners):
            raise self._quorum_error(checkpoint)
        if end is not None and not is_last:
            raise _not_last_error(checkpoint, end)
        return checkpoint

    def _is_met(self, name: str, cosigners: list[str]) -> bool:
        if group := self.groups.get(name):
            met = sum(self._is_met(member, cosigners) for member in group.members)
            return met >= group.threshold
        return name == "none" or name in cosigners

    def _quorum_error(self, checkpoint: Checkpoint) -> Exception:
        known = {
            (key.name, key.id)
            for key in self.witnesses.values()
            if key.kind == COSIGNER_KEY
        }
        unknown = {name for name, _ in checkpoint.signatures.keys() - known}
        unknown.discard(checkpoint.origin)

        if not unknown:
            return ProofWrong("too few nodes or witnesses cosigned the checkpoint")
        return ProofUndecided(
            f"the trust policy lacks usable keys of {', '.join(sorted(unknown))}, and "
            f"its quorum is not met without them. {NEW_POLICY_HINT}"
        )

    def _add_line(self, items: list[str]) -> None:
        keyword, *values = items or ["#"]
        if keyword == "log" and len(values) in (1, 2):
            self.logs.append(Key.parse(values[0], LOG_KEY))
        elif keyword == "witness" and len(values) in (2, 3):
            key = Key.parse(values[1], COSIGNER_KEY, POST_QUANTUM_KEY)
            self.witnesses[self._new_name(values[0])] = key
        elif keyword == "group":
            self._add_group(values)
        elif keyword == "quorum" and len(values) == 1 and not self.quorum:
            self.quorum = "none" if values == ["none"] else self._known_name(values[0])
        elif keyword == "#proofline-ended":
            self._add_end(values)
        elif not keyword.startswith("#"):
            raise ValueError(f"unexpected or malformed {keyword!r} line")

    def _add_group(self, values: list[str]) -> None:
        name, count, *members = values
        threshold = {"any": 1, "all": len(members)}.get(count) or int(count)
        if not 1 <= threshold <= len(members):
            raise ValueError(f"group {name} cannot have the threshold {count}")

        group = Group(threshold, [self._known_name(member) for member in members])
        self.groups[self._new_name(name)] = group

    def _add_end(self, values: list[str]) -> None:
        vkey, size, root, *rest = values
        key = Key.parse(vkey, LOG_KEY)
        if key.name in self.ended:
            raise ValueError(f"{key.name} ends twice")

        is_loss = rest[:1] == ["lost"]
        self.ended[key.name] = LogEnd(key, int(size), decode_base64(root), is_loss)

    def _new_name(self, name: str) -> str:
        if name == "none" or name in self.witnesses or name in self.groups:
            raise ValueError(f"the name {name} is taken")
        return name

    def _known_name(self, name: str) -> str:
        if name not in self.witnesses and name not in self.groups:
            raise ValueError(f"{name} is not defined above")
        return name


def _unsigned_error(checkpoint: Checkpoint, keys: list[Key]) -> Exception:
    ledger, number = split_origin(checkpoint.origin)
    signers = [split_origin(name) for name, _ in checkpoint.signatures]
    if keys and not any(name == ledger and log >= number for name, log in signers):
        return ProofWrong(f"the log {checkpoint.origin} did not sign its checkpoint")
    return ProofUndecided(
        f"the trust policy lacks the key of {checkpoint.origin}. {NEW_POLICY_HINT}"
    )


def _not_last_error(checkpoint: Checkpoint, end: LogEnd) -> Exception:
    message = (
        f"{checkpoint.origin} ended at size {end.size}, and this checkpoint of size "
        f"{checkpoint.size} is not its last"
    )
    if checkpoint.size < end.size:
        return ProofUndecided(f"{message}: verify again, at a node that has the end")
    if checkpoint.size > end.size and end.is_loss:
        return ProofUndecided(f"{message}: the entries after the end are lost")
    return ProofWrong(message)
