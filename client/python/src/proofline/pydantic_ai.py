"""A capability that authorizes the tool calls of Pydantic AI's agents.

The capability only marks its runs. The verdict is requested where a function is entered
or an MCP server is called, because capabilities and toolsets may still change a call,
rename it, or repeat it.
"""

from __future__ import annotations

import functools
import importlib
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any

from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import as_received, with_schema_defaults
from ._call import Call, active, current_call, enclosing_call
from ._core import Guard, Translation, approval_request, inherited, server_name
from ._json import encodable
from ._loop import in_thread, succeeded
from ._results import failed, mcp_result, media_block, text_block
from ._session import is_in_plain_thread

try:
    from pydantic_ai import Agent, ModelRetry, ToolReturn, _output
    from pydantic_ai.capabilities import AbstractCapability
    from pydantic_ai.exceptions import ApprovalRequired, CallDeferred, ToolFailed
    from pydantic_ai.messages import is_multi_modal_content
    from pydantic_ai.tool_manager import ToolManager
    from pydantic_ai.toolsets import FunctionToolset
    from pydantic_ai.toolsets.function import FunctionToolsetTool
except ImportError as missing:
    raise ImportError(
        "proofline.pydantic_ai needs a recent Pydantic AI: pip install -U pydantic-ai"
    ) from missing


class _Capability(AbstractCapability):
    """Guards a run that has no `ProoflineCapability`, as a sub-agent."""

    async def before_model_request(self, ctx: Any, request_context: Any) -> Any:
        """Refuse the tools that cannot be guarded, unless they are listed."""
        parameters = request_context.model_request_parameters
        names = [tool.kind for tool in parameters.native_tools]
        names += [it.name for it in parameters.function_tools if it.kind == "external"]

        if names and (run := _GuardedRun.of(ctx)):
            admit = run.guard._authorizer.admit_unguarded
            for name in names:
                await in_thread(admit, name, "tool", run.call.conversation)
        return request_context


class ProoflineCapability(_Capability):
    """Requests authorization for each call of a tool or an output function, and reports
    its outcome.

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


@dataclass(frozen=True)
class _GuardedRun:
    """The guard of a run, and its current call as the model made it."""

    guard: Guard
    call: Call

    @staticmethod
    def of(ctx: Any) -> _GuardedRun | None:
        found: list[Any] = []
        if ctx.root_capability is not None:
            ctx.root_capability.apply(found.append)
        if not any(isinstance(it, _Capability) for it in found):
            return None

        own = next((it for it in found if isinstance(it, ProoflineCapability)), None)
        guard = own._guard if own else inherited(__name__)
        if guard is None:
            return None

        # A sub-agent's conversation has a random id, and its tool cannot be resumed.
        is_nested = enclosing_call() is not None
        call = Call(
            tool=ctx.tool_name,
            arguments=None,
            native=ctx,
            conversation=None if is_nested else ctx.conversation_id,
            agent=ctx.agent and ctx.agent.name,
            call_id=ctx.tool_call_id,
            adapter=__name__,
            can_pause=bool(own and own._pause and not is_nested),
        )
        return _GuardedRun(guard, call)

    async def enter(
        self,
        handler: Callable[[], Any],
        on_result: Callable[[Any], dict[str, Any]],
        refusal: type[Exception] = ToolFailed,
        **entered: Any,
    ) -> Any:
        """Run the handler if the call is allowed. `entered` says how it is made."""
        call = replace(self.call, **entered)

        def on_refusal(refused: NotAllowed) -> None:
            if call.can_pause and isinstance(refused, ApprovalNeeded):
                raise ApprovalRequired(approval_request(call, refused))
            raise refusal(str(refused))

        # What the tool itself calls is no further run of this call.
        token = _pending.set(None)
        try:
            translation = Translation(on_refusal, on_result, _on_error)
            return await self.guard._arun(call, handler, translation)
        finally:
            _pending.reset(token)


# The call that is on its way through the toolsets.
_pending: ContextVar[_GuardedRun | None] = ContextVar("proofline_pending", default=None)


def _arguments(sent: Any, received: dict[str, Any], schema: dict[str, Any]) -> Any:
    """Return the values that a function gets, under the names that the model uses."""
    properties = schema.get("properties", {})

    # The fields of a function's only parameter are the tool's parameters.
    if len(received) == 1 and not received.keys() & properties.keys():
        fields = encodable(*received.values())
        received = fields if isinstance(fields, dict) else received
    return as_received(sent, received, properties)


def _on_result(result: Any) -> dict[str, Any]:
    # The metadata of a `ToolReturn` is the application's, and the model never reads it.
    beside: list[Any] = []
    if isinstance(result, ToolReturn):
        result, content = result.return_value, result.content or []
        beside = [content] if isinstance(content, str) else list(content)

    parts = result if isinstance(result, list) else [result]
    if any(map(is_multi_modal_content, parts)):
        return succeeded(mcp_result(map(_block, [*parts, *beside])))
    return succeeded(mcp_result(map(_block, beside), result) if beside else result)


def _block(part: Any) -> dict[str, Any]:
    return media_block() if is_multi_modal_content(part) else text_block(part)


def _on_error(error: BaseException) -> dict[str, Any]:
    if isinstance(error, (ApprovalRequired, CallDeferred)):
        status = "cancelled" if isinstance(error, ApprovalRequired) else "unknown"
        return {"status": status, "error_type": type(error).__name__}
    return failed(error)


def _is_guarded_at_entry(tool: Any) -> bool:
    """Return whether a tool is a function or a server that this process calls."""
    toolsets = [tool.toolset]
    while hasattr(tool, "source_tool"):
        toolsets += [tool.source_toolset, tool.source_tool.toolset]
        tool = tool.source_tool

    is_guarded = isinstance(tool, FunctionToolsetTool)
    for toolset in toolsets:
        modules = [kind.__module__ for kind in type(toolset).__mro__]
        if any(name.startswith("pydantic_ai.durable_exec") for name in modules):
            return False
        if hasattr(toolset, "wrapped"):
            toolsets.append(toolset.wrapped)
        elif "pydantic_ai.mcp" in modules:
            _follow_servers()
            is_guarded = True
    return is_guarded


def _follow_tools() -> None:
    execute, call_function = ToolManager._raw_execute, FunctionToolset.call_tool

    @functools.wraps(execute)
    async def follow(manager: Any, validated: Any, **options: Any) -> Any:
        handler = functools.partial(execute, manager, validated, **options)
        run, tool = _GuardedRun.of(validated.ctx), validated.tool
        if run is not None:
            sent = validated.call.args_as_dict()
            run = replace(run, call=replace(run.call, arguments=sent))

        if run is not None and not _is_guarded_at_entry(tool):
            arguments = _arguments(sent, validated.validated_args, {})
            return await run.enter(handler, _on_result, arguments=arguments)

        token = _pending.set(run)
        try:
            return await handler()
        finally:
            _pending.reset(token)

    @functools.wraps(call_function)
    async def enter(
        toolset: Any, name: str, tool_args: Any, ctx: Any, tool: Any
    ) -> Any:
        handler = functools.partial(call_function, toolset, name, tool_args, ctx, tool)
        if (run := _pending.get()) is None:
            return await handler()

        schema = tool.tool_def.parameters_json_schema
        arguments = _arguments(run.call.arguments, tool_args, schema)
        return await run.enter(handler, _on_result, arguments=arguments)

    ToolManager._raw_execute, FunctionToolset.call_tool = follow, enter


@functools.cache
def _follow_servers() -> None:
    """Guard the calls of MCP servers, whose client is an optional dependency."""
    mcp = importlib.import_module("pydantic_ai.mcp")
    call_server = mcp.MCPToolset._call_tool_checked

    @functools.wraps(call_server)
    async def enter(toolset: Any, name: str, args: Any, **options: Any) -> Any:
        handler = functools.partial(call_server, toolset, name, args, **options)
        if (run := _pending.get()) is None:
            return await handler()

        return await run.enter(
            handler,
            lambda it: succeeded(mcp_result(it.content, it.structured_content)),
            tool=name,
            alias=run.call.tool,
            server=toolset._explicit_id or server_name(toolset),
            arguments=with_schema_defaults(args, {}),
        )

    mcp.MCPToolset._call_tool_checked = enter


def _follow_output_functions() -> None:
    execute = _output.execute_output_function

    @functools.wraps(execute)
    async def follow(schema: Any, *, run_context: Any, **options: Any) -> Any:
        run = _GuardedRun.of(run_context)
        if run is None:
            return await execute(schema, run_context=run_context, **options)

        # The run cannot pause here, so the model reads any refusal, and may try again.
        def call(args: dict[str, Any], ctx: Any) -> Any:
            return run.enter(
                functools.partial(schema.call, args, ctx),
                _on_result,
                ModelRetry,
                tool=schema.name,
                arguments=_arguments({}, args, schema.json_schema),
                can_pause=False,
            )

        guarded = SimpleNamespace(call=call)
        return await execute(guarded, run_context=run_context, **options)

    _output.execute_output_function = follow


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


_follow_tools()
_follow_output_functions()
_follow_runs()
