"""The relay's response to an authorization request, and the matching exceptions."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


class NotAllowed(Exception):
    """The call must not run. `str()` gives the reason, in a form that suits a model."""

    def __init__(self, answer: Answer) -> None:
        super().__init__(answer.for_model())
        self.answer = answer

    @property
    def why(self) -> list[str]:
        """The rules that stopped the call."""
        return self.answer.rules


class Denied(NotAllowed):
    """A rule forbids the call, or the session or the agent is contained."""


class ApprovalNeeded(NotAllowed):
    """This exact call needs an approval. Retry once it is granted."""


class SignInNeeded(NotAllowed):
    """The user must sign in again at `answer.sign_in`. Retry after that."""


class NoAnswer(NotAllowed):
    """No verdict: the relay or the ledger is unreachable, or the request is invalid."""


REFUSALS: dict[str, type[NotAllowed]] = {
    "deny": Denied,
    "require_approval": ApprovalNeeded,
    "step_up": SignInNeeded,
}


@dataclass(frozen=True)
class Answer:
    """The response to an authorization request."""

    id: str
    go: bool
    verdict: str
    message: str
    rules: list[str] = field(default_factory=list)
    index: str | None = None
    sign_in: str | None = None
    explanation: str | None = None
    token: str | None = field(default=None, repr=False)
    token_error: str | None = None
    grant: str | None = None
    approval: str | None = None

    @classmethod
    def of(cls, id: str, said: Mapping[str, Any]) -> Answer:
        """Parse the body of a response."""
        return cls(
            id,
            # Only the JSON value `true` lets a call run.
            said.get("go") is True,
            str(said.get("verdict", said.get("error", ""))),
            str(said.get("message", "")),
            [str(finding.get("rule")) for finding in said.get("why", [])],
            said.get("index"),
            said.get("sign_in"),
            said.get("explanation"),
            said.get("token"),
            said.get("token_error"),
            said.get("grant"),
            said.get("approval"),
        )

    def for_model(self) -> str:
        """Return why the call was stopped, and what to do instead."""
        if not self.explanation:
            return self.message
        if self.verdict == "deny":
            return self.explanation
        # Only the message names the groups that must approve.
        if self.grant and " must grant it " not in self.message:
            return (
                f"{self.explanation} A responder can grant it with `{self.grant}`. "
                "Then repeat the call."
            )
        return f"{self.explanation} {self.message}"

    def refusal(self) -> NotAllowed:
        """Return the exception for this verdict."""
        return REFUSALS.get(self.verdict, NoAnswer)(self)
