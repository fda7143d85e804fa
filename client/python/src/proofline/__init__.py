"""Authorize tool calls, and record what an agent does, through a Proofline relay."""

from ._access import NoToken, access_token
from ._answer import Answer, ApprovalNeeded, Denied, NoAnswer, NotAllowed, SignInNeeded
from ._carry import carry
from ._core import Guard
from ._guard import guarded
from ._relay import Permit, Relay, ask, flush, lost, record
from ._session import session, using_prompt
from ._unguarded import Unguarded

__all__ = [
    "Answer",
    "ApprovalNeeded",
    "Denied",
    "Guard",
    "NoAnswer",
    "NoToken",
    "NotAllowed",
    "Permit",
    "Relay",
    "SignInNeeded",
    "Unguarded",
    "access_token",
    "ask",
    "carry",
    "flush",
    "guarded",
    "lost",
    "record",
    "session",
    "using_prompt",
]
