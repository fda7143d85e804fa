"""A plugin that authorizes the tool calls of Strands agents."""

from __future__ import annotations

import functools
import itertools
from collections.abc import AsyncGenerator, Callable
from typing import Any

from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import with_schema_defaults
from ._call import Call, enclosing_call
from ._core import Guard, approval_request, inherited, warn_unguarded
from ._loop import authorized, in_thread
from ._results import failed, parsed

try:
    from strands.interrupt import InterruptException
    from strands.middleware import ExecuteToolStage, ToolResultEvent
    from strands.middleware._registry import MiddlewareRegistry
    from strands.plugins import Plugin
    from strands.tools.decorator import DecoratedFunctionTool
    from strands.types._events import ToolInterruptEvent
except ImportError as missing:
    raise ImportError(
        "proofline.strands needs a recent Strands Agents: pip install -U strands-agents"
    ) from missing

# The name of an agent that was given none.
_UNNAMED = "Strands Agents"
# On an agent that has the plugin: its middleware.
_GUARDED = "_proofline_guarded"

_Events = Callable[[Any], AsyncGenerator[Any, None]]


class ProoflinePlugin(Plugin):
    """Requests authorization for each tool call, and reports its outcome.

    A refused call does not run: the model reads why. An agent that runs within a
    guarded tool is guarded too, in a session below its parent's.

    Put it last in `plugins`: middleware after it could change a call that is allowed.
    """

    name = "proofline"

    def __init__(self, *, pause: bool = False, **options: Any) -> None:
        """Take the options of `proofline.Guard`, whose functions get the
        `ExecuteToolContext`.

        The default session is the agent's `session_id`. With `pause`, a call that needs
        an approval interrupts the agent.
        """
        super().__init__()
        self._pause = pause
        self._guard = Guard(**options)

    def init_agent(self, agent: Any) -> None:
        """Guard an agent, and warn of the tools that its model's provider runs."""
        run = functools.partial(_run, self._guard, pause=self._pause)
        agent.add_middleware(ExecuteToolStage, run)
        setattr(agent, _GUARDED, run)

        config = agent.model.get_config()
        if isinstance(config, dict):
            own = [value for name, value in config.items() if name.endswith("_tools")]
            if any(own) or (config.get("params") or {}).get("tools"):
                warn_unguarded(f"a tool in the model's configuration of {agent.name!r}")


async def _run(
    guard: Guard, context: Any, next_fn: _Events, *, pause: bool
) -> AsyncGenerator[Any, None]:
    """A tool is a stream of events, so each of its steps runs within the call."""
    if context.tool is None:
        # No tool has this name, which is only the model's text.
        async for event in next_fn(context):
            yield event
        return

    is_nested = enclosing_call() is not None
    call = _call(context, is_nested=is_nested)
    try:
        allowed = await authorized(guard._ask, call)
    except NotAllowed as refused:
        if pause and not is_nested and isinstance(refused, ApprovalNeeded):
            # An interrupt that was answered returns. Only the ledger can approve.
            for attempt in itertools.count():
                reason = approval_request(call, refused)
                context.interrupt(f"proofline-{attempt}", reason=reason)

        content = [{"text": str(refused)}]
        yield ToolResultEvent(
            {"toolUseId": call.call_id, "status": "error", "content": content}
        )
        return

    outcome: dict[str, Any] = {"status": "unknown"}
    try:
        events = next_fn(context)
        while True:
            with allowed.running():
                event = await events.__anext__()
            if isinstance(event, ToolResultEvent):
                await in_thread(allowed.permit.report, **_outcome(event))
            elif isinstance(event, ToolInterruptEvent):
                outcome = {"status": "cancelled"}
            yield event
    except StopAsyncIteration:
        return
    except Exception as error:
        is_interrupt = isinstance(error, InterruptException)
        outcome = {"status": "cancelled"} if is_interrupt else failed(error)
        raise
    finally:
        if not allowed.has_ended:
            await in_thread(allowed.permit.report, **outcome)


def _call(context: Any, *, is_nested: bool) -> Call:
    # Only a function applies its defaults. An MCP server merely claims its own.
    tool, use, agent = context.tool, context.tool_use, context.agent
    is_function = isinstance(tool, DecoratedFunctionTool)
    schema = tool.tool_spec["inputSchema"].get("json", {}) if is_function else {}
    return Call(
        tool=tool.tool_name,
        arguments=with_schema_defaults(use["input"], schema.get("properties", {})),
        native=context,
        # A sub-agent's session has a random id.
        conversation=None if is_nested else getattr(agent, "session_id", None),
        agent=None if agent.name == _UNNAMED else agent.name,
        call_id=use["toolUseId"],
        adapter=__name__,
    )


def _identity(context: Any) -> tuple[Any, Any]:
    """Return the agent and the tool's name, of any framework's context."""
    tool = getattr(context, "tool", None)
    return getattr(context, "agent", None), getattr(tool, "tool_name", None)


def _outcome(event: Any) -> dict[str, Any]:
    if event.exception is not None:
        return failed(event.exception)
    if event.tool_result.get("cancelled"):
        # An MCP server may finish the call all the same.
        return {"status": "unknown"}

    blocks = [
        parsed(block["text"]) if "text" in block else block.get("json", block)
        for block in event.tool_result["content"]
    ]
    result = blocks[0] if len(blocks) == 1 else blocks
    structured = event.tool_result.get("structuredContent")
    if structured is not None and structured != result:
        result = [*blocks, structured]

    is_failed = event.tool_result["status"] == "error"
    return {"status": "failed" if is_failed else "succeeded", "result": result}


def _follow_agents() -> None:
    """Guard each agent without the plugin that runs within a guarded call, and each
    tool that middleware chooses after the plugin.
    """
    compose = MiddlewareRegistry.compose

    @functools.wraps(compose)
    def follow(registry: Any, stage: Any, terminal: _Events) -> Any:
        async def innermost(context: Any) -> AsyncGenerator[Any, None]:
            run, caller = getattr(context.agent, _GUARDED, None), enclosing_call()
            if run is None and (guard := inherited(__name__)):
                run = functools.partial(_run, guard, pause=False)
            elif caller and _identity(caller.call.native) == _identity(context):
                run = None

            tool = terminal(context)
            events = run(context, lambda _: tool) if run else tool
            try:
                async for event in events:
                    yield event
            finally:
                for stream in (events, tool):
                    await stream.aclose()

        is_tool = stage is ExecuteToolStage
        return compose(registry, stage, innermost if is_tool else terminal)

    MiddlewareRegistry.compose = follow


_follow_agents()
