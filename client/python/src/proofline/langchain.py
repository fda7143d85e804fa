"""Middleware that authorizes the tool calls of LangChain agents and LangGraph nodes."""

from __future__ import annotations

import contextlib
import copy
import functools
import re
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextvars import ContextVar
from dataclasses import replace
from typing import Any

from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import as_received, with_schema_defaults
from ._call import AllowedCall, Call, current_call, enclosing_call
from ._core import Guard, Translation, approval_request, inherited
from ._encoding import Encoders
from ._loop import in_thread
from ._relay import Relay
from ._results import failed, mcp_result, renamed, text_block

try:
    from langchain.agents.middleware import AgentMiddleware, ToolCallRequest
    from langchain_core.messages import ToolMessage
    from langchain_core.runnables import ensure_config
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
# On the runtime of a call: the middleware that it has passed.
_MIDDLEWARE = "_proofline_middleware"

# The same for later middleware that invokes a tool itself, with the call around both.
_passed: ContextVar[tuple[Guard, AllowedCall | None] | None] = ContextVar(
    "proofline_passed", default=None
)
# The call whose own tool has started. Any further tool within it is another call.
_entered: ContextVar[AllowedCall | None] = ContextVar("proofline_entered", default=None)

_Handler = Callable[[ToolCallRequest], Any]
_Step = tuple[Call, Callable[[], Any], Translation]


class ProoflineMiddleware(AgentMiddleware):
    """Requests authorization for each tool call, and reports its outcome.

    A refused call does not run: the model reads why. An agent or a tool that runs
    within a guarded tool is guarded too, in a session below its parent's.

    It asks each time that a tool is entered, after all other middleware. For a graph
    of your own, give its `wrap_tool_call` and `awrap_tool_call` to the `ToolNode`.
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
        unguarded: Collection[str] = (),
    ) -> None:
        """Configure the middleware.

        `session` is by default the enclosing `proofline.session`, or else the graph's
        `thread_id`.

        With `name_agents` each call names its agent, by the `name` of `create_agent`:
        the relay's configuration must let the caller name it. Each agent then has a
        session of its own in the thread, `THREAD/NAME`. `server` is by default the name
        that a tool's MCP server gives itself.

        With `pause`, a call that needs an approval interrupts the graph, which needs a
        checkpointer. Other options are as for `proofline.Guard`.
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
            unguarded=unguarded,
        )

    def wrap_tool_call(
        self, request: ToolCallRequest, handler: Callable[[ToolCallRequest], Any]
    ) -> Any:
        """Run a tool only if the ledger allows the call."""
        with self._passing(request):
            if _may_run_in_middleware(request, handler):
                return self._guard._run(*self._unregistered_step(request, handler))
            return handler(request)

    async def awrap_tool_call(
        self,
        request: ToolCallRequest,
        handler: Callable[[ToolCallRequest], Awaitable[Any]],
    ) -> Any:
        """Run a tool only if the ledger allows the call."""
        with self._passing(request):
            if _may_run_in_middleware(request, handler):
                step = self._unregistered_step(request, handler)
                return await self._guard._arun(*step)
            return await handler(request)

    def wrap_model_call(self, request: Any, handler: Callable[[Any], Any]) -> Any:
        """Refuse the tools that cannot be guarded, unless they are listed."""
        self._check_remote(request.tools)
        return handler(request)

    async def awrap_model_call(
        self, request: Any, handler: Callable[[Any], Awaitable[Any]]
    ) -> Any:
        """Refuse the tools that cannot be guarded, unless they are listed."""
        if any(_remote_names(request.tools)):
            await in_thread(self._check_remote, request.tools)
        return await handler(request)

    def _check_remote(self, tools: list[Any]) -> None:
        for name in _remote_names(tools):
            thread = ensure_config().get("configurable", {}).get("thread_id")
            self._guard._authorizer.admit_unguarded(name, "tool", thread)

    @contextlib.contextmanager
    def _passing(self, request: ToolCallRequest) -> Iterator[None]:
        setattr(request.runtime, _MIDDLEWARE, self)
        token = _passed.set((self._guard, current_call.get()))
        try:
            yield
        finally:
            _passed.reset(token)

    def _unregistered_step(self, request: ToolCallRequest, handler: _Handler) -> _Step:
        call, run, translation = _node_step(request, handler, pause=self._pause)
        return replace(call, shares_session=True), run, translation


def _remote_names(tools: list[Any]) -> Iterator[str]:
    for tool in tools:
        if isinstance(tool, dict):
            # The agent's own code runs a function, through some middleware.
            if tool.get("type") != "function":
                yield tool.get("name") or tool.get("type") or ", ".join(tool)
        elif getattr(tool, "name", None) == _REMOTE_TASK:
            yield _REMOTE_TASK


def _may_run_in_middleware(request: ToolCallRequest, handler: _Handler) -> bool:
    """Return whether later middleware may run a call for which no tool is entered.

    Any other unregistered name is the model's invention, and stays out of the log.
    """
    is_last = getattr(handler, "__qualname__", "").startswith("ToolNode.")
    is_plausible = _TOOL_NAME.fullmatch(request.tool_call["name"])
    return request.tool is None and not is_last and bool(is_plausible)


def _guard_of_passed() -> Guard | None:
    """Return the guard of the middleware that this code runs behind, if any."""
    guard, caller = _passed.get() or (None, None)
    return guard if caller is current_call.get() else None


def _node_step(
    request: ToolCallRequest, handler: _Handler, given: Any = None, *, pause: bool
) -> _Step:
    """Describe a call of a `ToolNode`. A sub-agent pauses if its parent can."""
    config, caller = request.runtime.config, enclosing_call()
    has_checkpointer = (
        config.get("configurable", {}).get("__pregel_checkpointer") is not None
    )
    if pause and caller is None and not has_checkpointer:
        raise ValueError("the option `pause` needs a graph with a checkpointer")

    is_wanted = pause if caller is None else caller.call.can_pause
    can_pause = is_wanted and has_checkpointer and _is_alone_in_node(request)
    call = replace(_call(request, config, given), can_pause=can_pause)
    return _step(request, handler, call)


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


def _call(request: ToolCallRequest, config: Any, given: Any) -> Call:
    """`given` is the tool's input with its injected arguments."""
    return Call(
        tool=request.tool.name if request.tool else request.tool_call["name"],
        arguments=_arguments(request, given),
        native=request,
        conversation=config.get("configurable", {}).get("thread_id"),
        agent=config.get("metadata", {}).get("lc_agent_name"),
        call_id=request.tool_call["id"],
        server=_mcp_server(request.tool),
        adapter=__name__,
    )


def _arguments(request: ToolCallRequest, given: Any) -> Any:
    # Only a model class validates, and applies its defaults. A plain schema, as of an
    # MCP server, merely claims them.
    tool, sent = request.tool, request.tool_call["args"]
    if not isinstance(getattr(tool, "args_schema", None), type):
        return with_schema_defaults(sent, {})

    try:
        values = tool._parse_input(copy.copy(given), request.tool_call["id"])
        received = tool._filter_injected_args(values)
    except Exception:
        # The tool reports that itself.
        return with_schema_defaults(sent, tool.args)
    return as_received(sent, received, tool.args)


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

    content, artifact = result.content, result.artifact
    has_blocks = isinstance(content, list) and all(
        isinstance(it, dict) for it in content
    )
    blocks = map(renamed, content) if has_blocks else [text_block(content)]
    if isinstance(artifact, dict) and "structured_content" in artifact:
        # LangChain has taken an MCP result apart.
        content = mcp_result(blocks, artifact["structured_content"])
    elif has_blocks:
        content = mcp_result(blocks)
    elif returned and not isinstance(returned[-1], ToolMessage):
        content = returned[-1]

    status = "failed" if result.status == "error" else "succeeded"
    return {"status": status, "result": content}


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
    """Guard the point at which a `ToolNode` enters a tool, after all middleware."""
    execute = getattr(ToolNode, name)

    @functools.wraps(execute)
    def follow(node: Any, request: ToolCallRequest, *args: Any, **kwargs: Any) -> Any:
        def handler(request: ToolCallRequest) -> Any:
            return execute(node, request, *args, **kwargs)

        own = getattr(request.runtime, _MIDDLEWARE, None)
        guard = own._guard if own else _guard_of_passed() or inherited(__name__)
        if guard is None or request.tool is None:
            return handler(request)

        injected = node._inject_tool_args(
            request.tool_call, request.runtime, request.tool
        )
        pause = bool(own and own._pause)
        step = _node_step(request, handler, injected["args"], pause=pause)

        # The middleware has asked for a name that later middleware gave its tool.
        caller, call = enclosing_call(), step[0]
        if (
            caller is not None
            and getattr(caller.call.native, "runtime", None) is request.runtime
            and caller.claim(call.tool, call.arguments)
        ):
            return handler(request)
        return run(guard, *step)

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

    guard = _guard_of_passed() or inherited(__name__)
    if guard is None:
        return None

    given = tool_input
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

    call = _call(request, ensure_config(options.get("config")), given)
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
