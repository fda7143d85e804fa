"""Middleware that authorizes the tool calls of LangChain agents and LangGraph nodes."""

from __future__ import annotations

import functools
import re
from collections.abc import Awaitable, Callable, Collection
from contextvars import ContextVar
from dataclasses import replace
from typing import Any

from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import with_schema_defaults
from ._call import AllowedCall, Call, current_call, enclosing_call
from ._core import Guard, Translation, approval_request, inherited, warn_unguarded
from ._encoding import Encoders
from ._relay import Relay
from ._results import failed, parsed, repeats, texts_of

try:
    from langchain.agents.middleware import AgentMiddleware, ToolCallRequest
    from langchain_core.messages import ToolMessage
    from langchain_core.tools import BaseTool
    from langgraph.errors import GraphBubbleUp, ParentCommand
    from langgraph.prebuilt import ToolNode
    from langgraph.types import interrupt
except ImportError as missing:
    raise ImportError(
        "proofline.langchain needs LangChain 1.0 or later: pip install langchain"
    ) from missing

# The tool with which Deep Agents starts a sub-agent on another server.
_REMOTE_TASK = "start_async_task"
# What the providers of models accept as the name of a tool.
_TOOL_NAME = re.compile(r"[\w.:-]{1,128}", re.ASCII)
# On the runtime of a call that names no possible tool: the middleware that did not ask
# for it. Later middleware may still supply a tool.
_DEFERRED = "_proofline_deferred"

# The call whose own tool has started. Any further tool within it is another call.
_entered: ContextVar[AllowedCall | None] = ContextVar("proofline_entered", default=None)

_Handler = Callable[[ToolCallRequest], Any]
_Step = tuple[Call, Callable[[], Any], Translation]


class ProoflineMiddleware(AgentMiddleware):
    """Requests authorization for each tool call, and reports its outcome.

    A refused call does not run: the model reads why. An agent or a tool that runs
    within a guarded tool is guarded too, in a session below its parent's.

    Put it last in `middleware`: middleware after it could change a call that is
    allowed, or run it again. For a graph of your own, give its `wrap_tool_call` and
    `awrap_tool_call` to the `ToolNode`.
    """

    def __init__(  # noqa: PLR0913 - all optional
        self,
        *,
        session: str | Callable[[ToolCallRequest], str] | None = None,
        subject: str | Callable[[ToolCallRequest], str] | None = None,
        prompt: str | Callable[[ToolCallRequest], str] | None = None,
        server: str | Callable[[ToolCallRequest], str | None] | None = None,
        name_agents: bool = False,
        wait_s: float = 0,
        timeout_s: float = 3,
        relay: Relay | None = None,
        exclude: Collection[str] = (),
        encode: Encoders | None = None,
        pause: bool = False,
    ) -> None:
        """Configure the middleware.

        `session` is by default the enclosing `proofline.session`, or else the graph's
        `thread_id`.

        With `name_agents` each call names its agent, by the `name` of `create_agent`:
        the relay's configuration must let the caller name it. Each agent then has a
        session of its own in the thread, `THREAD/NAME`. `server` is by default the name
        that a tool's MCP server gives itself.

        With `pause`, a call that needs an approval interrupts the graph, which needs a
        checkpointer. Other options are as for `ask`.
        """
        super().__init__()
        self._pause = pause
        self._guard = Guard(
            session=session,
            subject=subject,
            prompt=prompt,
            server=server,
            name_agents=name_agents,
            wait_s=wait_s,
            timeout_s=timeout_s,
            relay=relay,
            exclude=exclude,
            encode=encode,
        )

    def wrap_tool_call(
        self, request: ToolCallRequest, handler: Callable[[ToolCallRequest], Any]
    ) -> Any:
        """Run a tool only if the ledger allows the call."""
        if _is_mere_text(request):
            setattr(request.runtime, _DEFERRED, self)
            return handler(request)
        return self._guard._run(*_node_step(request, handler, pause=self._pause))

    async def awrap_tool_call(
        self,
        request: ToolCallRequest,
        handler: Callable[[ToolCallRequest], Awaitable[Any]],
    ) -> Any:
        """Run a tool only if the ledger allows the call."""
        if _is_mere_text(request):
            setattr(request.runtime, _DEFERRED, self)
            return await handler(request)
        return await self._guard._arun(*_node_step(request, handler, pause=self._pause))

    def wrap_model_call(self, request: Any, handler: Callable[[Any], Any]) -> Any:
        """Warn of the tools that cannot be guarded."""
        _warn_of_remote(request.tools)
        return handler(request)

    async def awrap_model_call(
        self, request: Any, handler: Callable[[Any], Awaitable[Any]]
    ) -> Any:
        """Warn of the tools that cannot be guarded."""
        _warn_of_remote(request.tools)
        return await handler(request)


def _warn_of_remote(tools: list[Any]) -> None:
    for tool in tools:
        if isinstance(tool, dict):
            name = tool.get("name") or tool.get("type") or ", ".join(tool)
            warn_unguarded(f"the tool {name!r}")
        elif getattr(tool, "name", None) == _REMOTE_TASK:
            warn_unguarded(f"a sub-agent that {_REMOTE_TASK!r} starts")


def _is_mere_text(request: ToolCallRequest) -> bool:
    """Return whether a call's name must stay out of the log. Any other unregistered
    name is asked for, because later middleware may run that call itself.
    """
    return request.tool is None and not _TOOL_NAME.fullmatch(request.tool_call["name"])


def _node_step(request: ToolCallRequest, handler: _Handler, *, pause: bool) -> _Step:
    """Describe a call of a `ToolNode`. A sub-agent pauses if its parent can."""
    config, caller = request.runtime.config, enclosing_call()
    has_checkpointer = (
        config.get("configurable", {}).get("__pregel_checkpointer") is not None
    )
    if pause and caller is None and not has_checkpointer:
        raise ValueError("the option `pause` needs a graph with a checkpointer")

    is_wanted = pause if caller is None else caller.call.can_pause
    can_pause = is_wanted and has_checkpointer and _is_alone_in_node(request)
    return _step(request, handler, replace(_call(request, config), can_pause=can_pause))


def _step(request: ToolCallRequest, handler: _Handler, call: Call) -> _Step:
    returned: list[Any] = []
    return (
        call,
        lambda: handler(request.override(tool=_observed(request.tool, returned))),
        Translation(
            functools.partial(_on_refusal, call),
            functools.partial(_on_result, returned),
            _on_error,
        ),
    )


def _call(request: ToolCallRequest, config: Any) -> Call:
    # Only a model class applies its defaults here. A plain schema, as of an MCP
    # server, merely claims them.
    has_model = isinstance(getattr(request.tool, "args_schema", None), type)
    return Call(
        tool=request.tool.name if request.tool else request.tool_call["name"],
        arguments=with_schema_defaults(
            request.tool_call["args"], request.tool.args if has_model else {}
        ),
        native=request,
        conversation=config.get("configurable", {}).get("thread_id"),
        agent=config.get("metadata", {}).get("lc_agent_name"),
        call_id=request.tool_call["id"],
        server=_mcp_server(request.tool),
        adapter=__name__,
    )


def _is_alone_in_node(request: ToolCallRequest) -> bool:
    """A node that resumes starts again, and would repeat its other calls."""
    path = request.runtime.config.get("metadata", {}).get("langgraph_path", ())
    if "__pregel_push" in path:
        # `create_agent` sends each call to a task of its own.
        return True

    state = request.state
    if isinstance(state, dict):
        state = state.get("messages")
    messages = state if isinstance(state, list) else getattr(state, "messages", [])
    calls = (getattr(message, "tool_calls", None) for message in reversed(messages))
    return len(next(filter(None, calls), ())) == 1


def _mcp_server(tool: Any) -> str | None:
    name: Any = getattr(tool, "metadata", None)
    for key in ("mcp", "server", "name"):
        name = name.get(key) if isinstance(name, dict) else None
    return name if isinstance(name, str) else None


def _observed(tool: Any, returned: list[Any]) -> Any:
    """Return a copy of a tool that captures its result: LangChain keeps only the
    `str()` of a model or a date.
    """
    # A class with its own entry points would change its copy instead of itself.
    entries = [
        getattr(type(tool), name, None) for name in ("invoke", "ainvoke", "run", "arun")
    ]
    if not all(
        entry is not None and entry.__module__.startswith("langchain_core.")
        for entry in entries
    ):
        return tool

    def note(value: Any) -> Any:
        has_artifact = tool.response_format == "content_and_artifact" and isinstance(
            value, tuple
        )
        returned.extend(value[:1] if has_artifact else [value])
        return value

    @functools.wraps(tool._run)
    def run(*args: Any, **kwargs: Any) -> Any:
        return note(tool._run(*args, **kwargs))

    @functools.wraps(tool._arun)
    async def arun(*args: Any, **kwargs: Any) -> Any:
        return note(await tool._arun(*args, **kwargs))

    observed = tool.model_copy()
    vars(observed).update(_run=run, _arun=arun)
    return observed


def _on_refusal(call: Call, refused: NotAllowed) -> Any:
    # `interrupt` returns the value of each earlier resumption before it raises. No such
    # value is an approval: only the ledger gives one.
    while call.can_pause and isinstance(refused, ApprovalNeeded):
        interrupt(approval_request(call, refused))

    if call.call_id is None and call.native.runtime is None:
        return str(refused)
    return ToolMessage(
        str(refused), name=call.tool, tool_call_id=call.call_id, status="error"
    )


def _on_result(returned: list[Any], result: Any) -> dict[str, Any]:
    """Return the outcome. A tool can also fail by returning an error message."""
    if not isinstance(result, ToolMessage):
        return {"status": "succeeded", "result": result}
    content = (
        returned[-1]
        if returned and not isinstance(returned[-1], ToolMessage)
        else result.content
    )
    if isinstance(result.artifact, dict) and "structured_content" in result.artifact:
        # LangChain has taken an MCP result apart.
        texts, structured = (
            texts_of(content) or [],
            result.artifact["structured_content"],
        )
        if len(texts) != 1 or not repeats(texts, structured):
            content = {"content": content, "structuredContent": structured}
    return {
        "status": "failed" if result.status == "error" else "succeeded",
        "result": parsed(content),
    }


def _on_error(error: BaseException) -> dict[str, Any]:
    """Return the outcome. LangGraph also uses exceptions for control flow: a hand-off,
    or an interrupt after which the tool runs again.
    """
    if isinstance(error, ParentCommand):
        return {"status": "succeeded"}
    if isinstance(error, GraphBubbleUp):
        return {"status": "cancelled", "error_type": type(error).__name__}
    return failed(error)


def _follow_node(name: str, run: Callable[..., Any]) -> None:
    """Guard the `ToolNode` of a sub-agent, within any middleware that it has."""
    execute = getattr(ToolNode, name)

    @functools.wraps(execute)
    def follow(node: Any, request: ToolCallRequest, *args: Any, **kwargs: Any) -> Any:
        def handler(request: ToolCallRequest) -> Any:
            return execute(node, request, *args, **kwargs)

        # Its own middleware has asked already.
        caller = current_call.get()
        if caller and getattr(caller.call.native, "runtime", None) is request.runtime:
            return handler(request)

        own = getattr(request.runtime, _DEFERRED, None)
        guard, pause = (own._guard, own._pause) if own else (inherited(__name__), False)
        if guard is None or request.tool is None:
            return handler(request)
        return run(guard, *_node_step(request, handler, pause=pause))

    setattr(ToolNode, name, follow)


def _direct_step(
    tool: Any, tool_input: Any, options: dict[str, Any], handler: _Handler
) -> tuple[Guard, _Step] | None:
    """Describe a call that code makes without a `ToolNode`, if it needs a verdict."""
    caller, call_id = current_call.get(), options.get("tool_call_id")
    if (
        caller is not None
        and caller is not _entered.get()
        and (caller.call.adapter, caller.call.tool, caller.call.call_id)
        == (__name__, tool.name, call_id)
    ):
        return None

    guard = inherited(__name__)
    if guard is None:
        return None

    if isinstance(tool_input, dict):
        tool_input = tool._filter_injected_args(tool_input)
    elif len(tool.args) == 1:
        tool_input = dict.fromkeys(tool.args, tool_input)
    request = ToolCallRequest(
        tool_call={"name": tool.name, "args": tool_input, "id": call_id},
        tool=tool,
        state=None,
        runtime=None,
    )

    call = _call(request, options.get("config") or {})
    if caller is not None and caller.claim(call.tool, call.arguments):
        return None
    return guard, _step(request, handler, call)


def _follow_tools() -> None:
    """Guard the tools that a sub-agent's own nodes, or a tool's code, invoke."""
    run, arun = BaseTool.run, BaseTool.arun

    @functools.wraps(run)
    def follow(tool: Any, tool_input: Any, *args: Any, **kwargs: Any) -> Any:
        def enter(tool: Any) -> Any:
            token = _entered.set(current_call.get())
            try:
                return run(tool, tool_input, *args, **kwargs)
            finally:
                _entered.reset(token)

        found = _direct_step(tool, tool_input, kwargs, lambda it: enter(it.tool))
        return enter(tool) if found is None else found[0]._run(*found[1])

    @functools.wraps(arun)
    async def afollow(tool: Any, tool_input: Any, *args: Any, **kwargs: Any) -> Any:
        async def enter(tool: Any) -> Any:
            token = _entered.set(current_call.get())
            try:
                return await arun(tool, tool_input, *args, **kwargs)
            finally:
                _entered.reset(token)

        found = _direct_step(tool, tool_input, kwargs, lambda it: enter(it.tool))
        return await (enter(tool) if found is None else found[0]._arun(*found[1]))

    BaseTool.run, BaseTool.arun = follow, afollow


_follow_node("_execute_tool_sync", Guard._run)
_follow_node("_execute_tool_async", Guard._arun)
_follow_tools()
