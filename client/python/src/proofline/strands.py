"""A plugin that authorizes the tool calls of Strands agents."""

from __future__ import annotations

import functools
import inspect
import itertools
from collections.abc import AsyncGenerator, Callable
from typing import Any

from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import as_received, with_schema_defaults
from ._call import Call, enclosing_call
from ._core import Guard, approval_request, inherited, server_name
from ._generators import Items, streamed
from ._loop import authorized
from ._results import failed, mcp_result, renamed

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
# The module of the tool through which a model calls any tool of several MCP servers.
_ROUTER = "strands.vended_tools.mcp_router"
# On an agent that has the plugin: the function that runs a tool within the guard.
_GUARDED = "_proofline_guarded"

_Events = Callable[[Any], AsyncGenerator[Any]]


class ProoflinePlugin(Plugin):
    """Requests authorization for each tool call, and reports its outcome.

    A refused call does not run: the model reads why. An agent that runs within a
    guarded tool is guarded too, in a session below its parent's.

    It asks each time that a tool is entered, after all middleware.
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
        """Guard an agent. Tools that its model's provider runs must be listed."""
        config = agent.model.get_config()
        config = config if isinstance(config, dict) else {}
        hosted = [name for name in config if name.endswith("_tools") and config[name]]
        for tool in (config.get("params") or {}).get("tools") or ():
            members = tool if isinstance(tool, dict) else {}
            hosted.append(members.get("name") or members.get("type") or "tools")
        for name in hosted:
            session = None if enclosing_call() else getattr(agent, "session_id", None)
            self._guard._authorizer.admit_unguarded(name, "tool", session)

        run = functools.partial(_run, self._guard, pause=self._pause)
        setattr(agent, _GUARDED, run)


class _ToolEvents(Items):
    """A tool is a stream of events, one of which has its result."""

    _outcome: dict[str, Any] | None = None

    def add(self, item: Any) -> None:
        if isinstance(item, ToolResultEvent):
            self._outcome, self.is_final = _outcome(item), True
        elif isinstance(item, ToolInterruptEvent):
            self._outcome = {"status": "cancelled"}

    def outcome(self, error: BaseException | None = None) -> dict[str, Any]:
        if isinstance(error, InterruptException):
            return {"status": "cancelled"}
        if isinstance(error, Exception):
            return failed(error)
        return self._outcome or {"status": "unknown"}


async def _run(
    guard: Guard, context: Any, tool: AsyncGenerator[Any], *, pause: bool
) -> AsyncGenerator[Any]:
    """Return the events of a tool within its call, or those of its refusal."""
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

        return _refusal(call, refused)

    events: AsyncGenerator[Any] = streamed(allowed, tool, _ToolEvents)
    return events


async def _refusal(call: Call, refused: NotAllowed) -> AsyncGenerator[Any]:
    content = [{"text": str(refused)}]
    yield ToolResultEvent(
        {"toolUseId": call.call_id, "status": "error", "content": content}
    )


def _call(context: Any, *, is_nested: bool) -> Call:
    tool, use, agent = context.tool, context.tool_use, context.agent
    name, arguments, client = _target(tool, _arguments(tool, use["input"]), agent)
    return Call(
        tool=name,
        alias=tool.tool_name,
        server=server_name(getattr(client, "_background_thread_session", None)),
        arguments=arguments,
        native=context,
        # A sub-agent's session has a random id.
        conversation=None if is_nested else getattr(agent, "session_id", None),
        agent=None if agent.name == _UNNAMED else agent.name,
        call_id=use["toolUseId"],
        adapter=__name__,
    )


def _arguments(tool: Any, sent: Any) -> Any:
    # Only a function validates, and applies its defaults. An MCP server merely claims
    # its own.
    if not isinstance(tool, DecoratedFunctionTool):
        return with_schema_defaults(sent, {})

    properties = tool.tool_spec["inputSchema"].get("json", {}).get("properties", {})
    try:
        return as_received(sent, tool._metadata.validate_input(sent), properties)
    except ValueError:
        # The tool reports that itself.
        return with_schema_defaults(sent, properties)


def _target(tool: Any, arguments: Any, agent: Any) -> tuple[str, Any, Any]:
    """Return a call's name and arguments as they arrive, and its MCP client."""
    if hasattr(tool, "mcp_tool"):
        return tool.mcp_tool.name, arguments, tool.mcp_client

    function = getattr(tool, "_tool_func", None)
    is_router = getattr(function, "__module__", "").startswith(_ROUTER)
    if function and is_router and arguments.get("command") == "call_tool":
        connections = inspect.getclosurevars(function).nonlocals["connections_map"]
        client = connections.get(agent, {}).get(arguments.get("connection_id"))
        if client is not None and arguments.get("tool_name"):
            return arguments["tool_name"], arguments.get("arguments") or {}, client
    return tool.tool_name, arguments, None


def _outcome(event: Any) -> dict[str, Any]:
    if event.exception is not None:
        return failed(event.exception)
    if event.tool_result.get("cancelled"):
        # An MCP server may finish the call all the same.
        return {"status": "unknown"}

    blocks = map(renamed, event.tool_result["content"])
    result = mcp_result(blocks, event.tool_result.get("structuredContent"))
    is_failed = event.tool_result["status"] == "error"
    return {"status": "failed" if is_failed else "succeeded", "result": result}


def _follow_agents() -> None:
    """Guard the point at which an agent enters a tool, if the agent has the plugin or
    runs within a guarded call.
    """
    compose = MiddlewareRegistry.compose

    @functools.wraps(compose)
    def follow(registry: Any, stage: Any, terminal: _Events) -> Any:
        async def innermost(context: Any) -> AsyncGenerator[Any]:
            run = getattr(context.agent, _GUARDED, None)
            if run is None and (guard := inherited(__name__)):
                run = functools.partial(_run, guard, pause=False)

            # Without a tool, the name is only the model's text.
            events = tool = terminal(context)
            if run is not None and context.tool is not None:
                events = await run(context, tool)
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
