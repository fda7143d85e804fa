"""A capability that authorizes the tool calls of Pydantic AI's agents."""

from __future__ import annotations

import functools
from typing import Any

from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import with_schema_defaults
from ._call import Call, active, current_call, enclosing_call
from ._core import Guard, Translation, approval_request, inherited, warn_unguarded
from ._loop import succeeded
from ._results import failed, parsed
from ._session import is_in_plain_thread

try:
    from pydantic_ai import Agent, ToolReturn
    from pydantic_ai.capabilities import AbstractCapability, CapabilityOrdering
    from pydantic_ai.exceptions import ApprovalRequired, CallDeferred, ToolFailed
except ImportError as missing:
    raise ImportError(
        "proofline.pydantic_ai needs a recent Pydantic AI: pip install -U pydantic-ai"
    ) from missing


class _Capability(AbstractCapability):
    """Guards a run that has no `ProoflineCapability`, as a sub-agent."""

    _pause = False

    def get_ordering(self) -> CapabilityOrdering:
        """No other capability may run an allowed call again."""
        return CapabilityOrdering(position="innermost")

    async def before_model_request(self, ctx: Any, request_context: Any) -> Any:
        """Warn of the tools that cannot be guarded."""
        parameters = request_context.model_request_parameters
        for tool in parameters.native_tools:
            warn_unguarded(f"the tool {tool.kind!r}")
        for tool in parameters.function_tools:
            if tool.kind == "external":
                warn_unguarded(f"the tool {tool.name!r}")
        return request_context

    async def wrap_tool_execute(
        self, ctx: Any, *, call: Any, tool_def: Any, args: Any, handler: Any
    ) -> Any:
        """Run a tool only if the ledger allows the call."""
        guard = self._guard_for(ctx)
        if guard is None:
            return await handler(args)

        # Validation applies a function's defaults. An MCP server merely claims its own.
        sent, schema = call.args_as_dict(), tool_def.parameters_json_schema
        properties = {} if args.keys() == sent.keys() else schema.get("properties", {})

        # A sub-agent's conversation has a random id, and its tool cannot be resumed.
        is_nested = enclosing_call() is not None
        described = Call(
            tool=call.tool_name,
            arguments=with_schema_defaults(sent, properties),
            native=ctx,
            conversation=None if is_nested else ctx.conversation_id,
            agent=ctx.agent and ctx.agent.name,
            call_id=call.tool_call_id,
            adapter=__name__,
        )

        def on_refusal(refused: NotAllowed) -> None:
            if self._pause and not is_nested and isinstance(refused, ApprovalNeeded):
                raise ApprovalRequired(approval_request(described, refused))
            raise ToolFailed(str(refused))

        translation = Translation(on_refusal, _on_result, _on_error)
        return await guard._arun(described, lambda: handler(args), translation)

    def _guard_for(self, ctx: Any) -> Guard | None:
        found: list[Any] = []
        ctx.root_capability.apply(found.append)
        if any(isinstance(capability, ProoflineCapability) for capability in found):
            return None
        return inherited(__name__)


class ProoflineCapability(_Capability):
    """Requests authorization for each tool call, and reports its outcome.

    A refused call does not run: the model reads why. An agent that runs within a
    guarded tool is guarded too, in a session below its parent's.
    """

    def __init__(self, *, pause: bool = False, **options: Any) -> None:
        """Take the options of `proofline.Guard`, whose functions get the `RunContext`.

        The default session is the run's `conversation_id`. With `pause`, a call that
        needs an approval ends the run with `DeferredToolRequests`.
        """
        self._pause = pause
        self._guard = Guard(**options)

    @classmethod
    def get_serialization_name(cls) -> None:
        """An agent's specification cannot hold its options."""

    def _guard_for(self, ctx: Any) -> Guard:
        return self._guard


def _on_result(result: Any) -> dict[str, Any]:
    # The metadata of a `ToolReturn` is the application's, and the model never reads it.
    if isinstance(result, ToolReturn):
        value, content = result.return_value, result.content
        result = {"return_value": value, "content": content} if content else value
    return succeeded(parsed(result))


def _on_error(error: BaseException) -> dict[str, Any]:
    if isinstance(error, (ApprovalRequired, CallDeferred)):
        status = "cancelled" if isinstance(error, ApprovalRequired) else "unknown"
        return {"status": status, "error_type": type(error).__name__}
    return failed(error)


def _follow_runs() -> None:
    """Add a capability to each run that starts within a guarded call, or may have."""
    start = Agent.iter

    @functools.wraps(start)
    def follow(agent: Any, *args: Any, **kwargs: Any) -> Any:
        if current_call.get() is not None or (active and is_in_plain_thread()):
            given = kwargs.get("capabilities") or ()
            kwargs["capabilities"] = [*given, _Capability()]
        return start(agent, *args, **kwargs)

    Agent.iter = follow


_follow_runs()
