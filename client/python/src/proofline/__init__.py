"""Ask before a tool runs, and record what an agent does, through a Proofline relay."""

from ._guard import guarded
from ._relay import (
    Answer,
    ApprovalNeeded,
    Denied,
    NoAnswer,
    NotAllowed,
    Permit,
    Relay,
    SignInNeeded,
    ask,
    lost,
    record,
)
from ._session import carry, session, using_prompt

__all__ = [
    "Answer",
    "ApprovalNeeded",
    "Denied",
    "NoAnswer",
    "NotAllowed",
    "Permit",
    "Relay",
    "SignInNeeded",
    "ask",
    "carry",
    "guarded",
    "lost",
    "record",
    "session",
    "using_prompt",
]
