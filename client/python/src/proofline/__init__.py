"""Ask before a tool runs, and record what an agent does, through a Proofline relay."""

from ._guard import guarded
from ._prompt import using_prompt
from ._relay import Answer, ApprovalNeeded, Denied, NoAnswer, NotAllowed, Permit, Relay, SignInNeeded, ask, lost, record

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
    "guarded",
    "lost",
    "record",
    "using_prompt",
]
