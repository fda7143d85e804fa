"""A collector: signs events, and appends them to a Proofline ledger over gRPC.

It needs the program `proofline-guard`, which runs the privacy filter and the tool maps.
"""

try:
    from ._collector import Collector, Decision
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"proofline.collector needs the module {error.name}: "
        "install the package with its extra, as in pip install 'proofline[collector]'",
        name=error.name,
    ) from error

from ._errors import (
    CollectorError,
    ConfigError,
    EventIdReused,
    InvalidEvent,
    JournalError,
    Pending,
    ProofUndecided,
    ProofWrong,
    Refused,
    Rejected,
    SetAside,
    Unavailable,
)
from ._events import ARGUMENTS, PROMPT, RESULT, Content, Session
from ._journal import Failure
from ._results import Proof, Receipt

__all__ = [
    "ARGUMENTS",
    "PROMPT",
    "RESULT",
    "Collector",
    "CollectorError",
    "ConfigError",
    "Content",
    "Decision",
    "EventIdReused",
    "Failure",
    "InvalidEvent",
    "JournalError",
    "Pending",
    "Proof",
    "ProofUndecided",
    "ProofWrong",
    "Receipt",
    "Refused",
    "Rejected",
    "Session",
    "SetAside",
    "Unavailable",
]
