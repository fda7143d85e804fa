"""Authorize tool calls, and record what an agent does, through a Proofline relay."""

from ._answer import Answer, ApprovalNeeded, Denied, NoAnswer, NotAllowed, SignInNeeded
from ._guard import guarded
from ._relay import Permit, Relay, ask, flush, lost, record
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
    "flush",
    "guarded",
    "lost",
    "record",
    "session",
    "using_prompt",
]
