"""The guard that every adapter uses: it asks, runs the tool, and reports the outcome.

No framework passes an agent's hooks on to an agent that one of its tools starts. So
each adapter also wraps the one method through which all of its framework's tools run,
and there applies the guard of the enclosing call. Outside a guarded call, that wrapper
only delegates.
"""

from __future__ import annotations

import copy
import functools
import inspect
import logging
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, replace
from typing import Any

from ._adapter import Authorizer
from ._answer import ApprovalNeeded, NotAllowed
from ._call import AllowedCall, Call, active, current_call
from ._context import Id
from ._encoding import Encoders, Encoding
from ._generators import streamed
from ._loop import authorized, in_thread, succeeded
from ._relay import Relay
from ._results import failed
from ._session import is_in_plain_thread
from ._spans import current_span, mark_paused

_log = logging.getLogger("proofline")


@dataclass(frozen=True)
class Translation:
    """Turns a refusal into a framework's result, and a result into an outcome."""

    on_refusal: Callable[[NotAllowed], Any]
    on_result: Callable[[Any], dict[str, Any]] = succeeded
    on_error: Callable[[BaseException], dict[str, Any]] = failed


class Guard:
    """Runs the tool calls of an agent only if the ledger allows them.

    Call it from the hook that a framework has around its tools.
    """

    def __init__(  # noqa: PLR0913 - all optional
        self,
        *,
        session: str | Callable[[Any], str] | None = None,
        subject: str | Callable[[Any], str] | None = None,
        prompt: str | Callable[[Any], str] | None = None,
        server: str | Callable[[Any], str | None] | None = None,
        name_agents: bool = False,
        wait_s: float = 0,
        timeout_s: float = 3,
        relay: Relay | None = None,
        exclude: Collection[str] = (),
        encode: Encoders | None = None,
        unguarded: Collection[str] = (),
    ) -> None:
        """Configure the guard. A function receives the `context` of each call.

        `session` is by default the enclosing `proofline.session`, or else the call's
        `conversation`. With `name_agents` each call names its `agent`, which then has
        the session `SESSION/NAME`. `unguarded` names the hosted tools and remote agents
        that may run without a verdict: the log records that gap, and any other raises
        `Unguarded`. Other options are as for `ask`.
        """
        if isinstance(unguarded, str):
            raise TypeError("`unguarded` is a list of names")

        self._authorizer = Authorizer(
            session=session,
            subject=subject,
            prompt=prompt,
            server=server,
            name_agents=name_agents,
            wait_s=wait_s,
            timeout_s=timeout_s,
            relay=relay,
            encoding=Encoding.of(exclude, encode),
            unguarded=frozenset(unguarded),
        )

    def call[Result](  # noqa: PLR0913 - all after the handler optional
        self,
        tool: str,
        arguments: Any,
        handler: Callable[[], Result],
        *,
        call_id: str | None = None,
        conversation: Id | None = None,
        agent: str | None = None,
        context: Any = None,
        on_refusal: Callable[[NotAllowed], Any] = str,
    ) -> Result | Any:
        """Return the result of `handler()`, or the text of the refusal.

        `arguments` are those that the handler runs with. `on_refusal` turns the refusal
        into what the framework expects instead of a text. An exception of the handler
        is reported, and raised again. A generator stays within the call until it ends.
        """
        _check(tool, handler)
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler is asynchronous: use `await guard.acall`")

        call = Call(tool, arguments, context, conversation, agent, call_id)
        return self._run(call, handler, Translation(on_refusal))

    async def acall[Result](  # noqa: PLR0913 - all after the handler optional
        self,
        tool: str,
        arguments: Any,
        handler: Callable[[], Awaitable[Result] | Result],
        *,
        call_id: str | None = None,
        conversation: Id | None = None,
        agent: str | None = None,
        context: Any = None,
        on_refusal: Callable[[NotAllowed], Any] = str,
    ) -> Result | Any:
        """Like `call`, without blocking the event loop."""
        _check(tool, handler)

        call = Call(tool, arguments, context, conversation, agent, call_id)
        return await self._arun(call, handler, Translation(on_refusal))

    def _run(
        self, call: Call, handler: Callable[[], Any], translation: Translation
    ) -> Any:
        try:
            allowed = self._ask(call)
        except NotAllowed as refused:
            return translation.on_refusal(refused)

        try:
            with allowed.running():
                result = handler()
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the handler returned a coroutine: use `guard.acall`")
        except BaseException as error:
            allowed.permit.report(**translation.on_error(error))
            raise

        if stream := streamed(allowed, result):
            return stream
        allowed.permit.report(**translation.on_result(result))
        return result

    async def _arun(
        self, call: Call, handler: Callable[[], Any], translation: Translation
    ) -> Any:
        try:
            allowed = await authorized(self._ask, call)
        except NotAllowed as refused:
            return translation.on_refusal(refused)
        return await run_allowed(allowed, handler, translation)

    def _ask(self, call: Call) -> AllowedCall:
        """Request a verdict, for a hook that cannot hand over the tool as a handler."""
        return AllowedCall(call, *self._authorizer.ask(call), guard=self)


async def run_allowed(
    allowed: AllowedCall, handler: Callable[[], Any], translation: Translation
) -> Any:
    """Run a call that has its permit, and report its outcome."""
    try:
        with allowed.running():
            result = handler()
            result = await result if inspect.isawaitable(result) else result
    except BaseException as error:
        await in_thread(allowed.permit.report, **translation.on_error(error))
        raise

    if stream := streamed(allowed, result):
        return stream
    await in_thread(allowed.permit.report, **translation.on_result(result))
    return result


def inherited(adapter: str) -> Guard | None:
    """Return the guard for an agent that has none, if it runs within a guarded call."""
    caller = current_call.get()
    if caller is None:
        if active and is_in_plain_thread():
            _warn_once(
                "an agent without a guard runs in a thread that has no context. If a "
                "guarded tool started it, wrap its function in `proofline.carry`"
            )
        return None

    if caller.has_ended:
        _warn_once(
            f"an agent without a guard has outlived the call of {caller.call.tool!r} "
            "that started it. Its calls are recorded below that call's session"
        )

    # The application's callbacks expect the objects of their own framework. Session and
    # person come from the caller, but the tools, and so their servers, may be the same.
    authorizer: Authorizer = caller.guard._authorizer
    guard: Guard = copy.copy(caller.guard)
    guard._authorizer = replace(
        authorizer,
        session=None,
        subject=None,
        prompt=None,
        server=authorizer.server if caller.call.adapter == adapter else None,
        is_inherited=True,
    )
    return guard


def approval_request(call: Call, refused: ApprovalNeeded) -> dict[str, Any]:
    """Mark the call's span, and return what the paused run tells the application."""
    mark_paused(current_span(call.tool))
    return {
        "tool": call.tool,
        "call_id": call.call_id,
        "approval": refused.answer.approval,
        "message": str(refused),
    }


def server_name(session: Any) -> str | None:
    """Return the name that the server of an MCP client's session gives itself."""
    name = getattr(getattr(session, "server_info", None), "name", None)
    return name if isinstance(name, str) and name else None


@functools.lru_cache(maxsize=1024)
def _warn_once(message: str) -> None:
    _log.warning("Proofline: %s", message)


def _check(tool: object, handler: object) -> None:
    if not isinstance(tool, str) or not callable(handler):
        raise TypeError(
            "a guard takes a tool's name, its arguments, and a function that runs it"
        )
