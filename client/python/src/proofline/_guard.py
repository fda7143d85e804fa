"""A decorator that runs a function only if the ledger allows the call."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any, cast

from ._access import running
from ._arguments import CARRIED_PREFIX, bound_arguments, carried, signature_of
from ._call import enclosing_call
from ._carry import carry
from ._context import Id
from ._encoding import Encoding
from ._generators import reporting_async, streamed
from ._loop import authorized, reported
from ._relay import Permit, Relay, shared
from ._results import failed
from ._session import current

# The options that say nothing of a call that an adapter has not said.
_PLAIN_OPTIONS = {"wait_s", "timeout_s", "exclude", "encode"}


def guarded[Function: Callable[..., Any]](
    *,
    session: Id | Callable[[], Id] | None = None,
    tool: str | None = None,
    prompt: str | Callable[[], str | None] | None = None,
    relay: Relay | None = None,
    **options: Any,
) -> Callable[[Function], Function]:
    """Request authorization for each call of a function, and report its outcome.

    It also works on `async` functions and generators. Within the function,
    `proofline.access_token` returns the call's access token.

    `session` is the agent's run, or a function that returns it, and so is `prompt`. By
    default they are those of the `proofline.session` around each call. `tool` is the
    function's name unless it is given. Other options are those of `ask`.
    """

    def guard(function: Function) -> Function:
        signature = signature_of(function)
        name = tool or function.__name__
        _check_names(
            function,
            signature,
            Encoding.of(options.get("exclude", ()), options.get("encode")),
        )

        def prepare_request(
            args: tuple[Any, ...], kwargs: dict[str, Any]
        ) -> Callable[[], Permit]:
            arguments = bound_arguments(signature.bind(*args, **kwargs))
            arguments.add_carried(function)
            run = session() if callable(session) else session
            prompt_text = prompt() if callable(prompt) else prompt
            client = relay or shared()

            # A framework's adapter may have asked for this call, and reports it too.
            caller = enclosing_call()
            if (
                caller is not None
                and options.keys() <= _PLAIN_OPTIONS
                and run in (None, caller.placement.session.id)
                and client._endpoint == caller.permit.relay._endpoint
                and caller.claim(name, arguments)
            ):
                answer = caller.permit.answer
                return lambda: Permit(client, answer, _reported=True)

            return functools.partial(
                client.ask,
                name,
                arguments,
                session=run,
                prompt=prompt_text,
                **options,
            )

        def ask_now(args: tuple[Any, ...], kwargs: dict[str, Any]) -> Permit:
            return prepare_request(args, kwargs)()

        @functools.wraps(function)
        async def asynchronous(*args: Any, **kwargs: Any) -> Any:
            permit = await authorized(ask_now, args, kwargs)
            return await reported(permit, function(*args, **kwargs))

        @functools.wraps(function)
        def asynchronous_generator(*args: Any, **kwargs: Any) -> Any:
            # The call belongs to the session that makes it, whoever iterates later.
            ask = prepare_request(args, kwargs)
            start = functools.partial(function, *args, **kwargs)
            ask = ask if current() is None else carry(ask)
            return reporting_async(functools.partial(authorized, ask), start)

        @functools.wraps(function)
        def synchronous(*args: Any, **kwargs: Any) -> Any:
            permit = ask_now(args, kwargs)
            try:
                with running(permit.answer):
                    result = function(*args, **kwargs)
            except BaseException as error:
                permit.report(**failed(error))
                raise

            # These results are lazy: the outcome is known only when they finish.
            if stream := streamed(permit, result):
                return stream
            if inspect.iscoroutine(result):
                return reported(permit, result)

            permit.report("succeeded", result)
            return result

        if inspect.isasyncgenfunction(function):
            return cast(Function, asynchronous_generator)
        return cast(
            Function,
            asynchronous if inspect.iscoroutinefunction(function) else synchronous,
        )

    return guard


def _check_names(
    function: Callable[..., Any], signature: inspect.Signature, encoding: Encoding
) -> None:
    if any(
        parameter.kind is inspect.Parameter.VAR_KEYWORD
        for parameter in signature.parameters.values()
    ):
        return
    known = {*signature.parameters, *(name for name, _ in carried(function))}
    for name in (*encoding.exclude, *encoding.encode):
        if name.rpartition(CARRIED_PREFIX)[2] not in known:
            raise TypeError(
                f"`exclude` or `encode` names {name!r}, which is not a parameter of "
                f"the function. Its parameters are: {', '.join(sorted(known))}"
            )
