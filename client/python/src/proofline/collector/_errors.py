"""The errors of a collector."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ._results import Receipt


class CollectorError(Exception):
    """The base of all errors. After one, a proposed action must not run."""

    receipts: Sequence[Receipt] = ()
    """Set if a node acknowledged the call's events before the error."""


class ConfigError(CollectorError):
    """The profile, a key, the policy or the filter fails, or the ledger is too old."""


class JournalError(CollectorError):
    """The journal is locked, closed, damaged or not writable."""


class InvalidEvent(CollectorError, ValueError):
    """The input cannot be appended. Nothing was journaled or signed."""


class Refused(CollectorError):
    """A node refused a request. The manual's list of errors explains `reason`."""

    def __init__(
        self, message: str, reason: str = "", metadata: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.reason = reason
        self.metadata = dict(metadata or {})


class Unavailable(CollectorError):
    """The deadline passed. `reason` is that of the last refusal, if there was one."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason


class Pending(CollectorError):
    """The events or their content are in the journal. Do not append them again."""


class Rejected(CollectorError):
    """The ledger recorded a rejection in place of an event. See `receipts`."""


class EventIdReused(CollectorError):
    """The log has a different event with this id, so this one was not recorded."""


class SetAside(CollectorError):
    """Something that no caller was waiting for has failed. See `Collector.failures`."""


class ProofWrong(CollectorError):
    """A node's proof is false, or contradicts its receipt."""


class ProofUndecided(CollectorError):
    """A proof cannot be read, or the trust policy does not suffice to judge it."""
