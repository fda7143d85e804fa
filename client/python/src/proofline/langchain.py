"""Middleware that authorizes the tool calls of LangChain agents and LangGraph nodes."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager
from typing import Any

from ._access import running
from ._adapter import Authorizer, Call, calling_agent
from ._answer import NotAllowed
from ._arguments import with_schema_defaults
from ._encoding import Encoders, Encoding
from ._loop import authorized, failed, reported
from ._relay import Permit, Relay
from ._results import parsed, repeats, texts_of

try:
    from langchain.agents.middleware import AgentMiddleware, ToolCallRequest
    from langchain_core.messages import ToolMessage
    from langgraph.errors import GraphBubbleUp, ParentCommand
except ImportError as missing:
    raise ImportError(
        "proofline.langchain needs LangChain 1.0 or later: pip install langchain"
    ) from missing


class ProoflineMiddleware(AgentMiddleware):
    """Requests authorization for each tool call, and reports its outcome.

    A refused call does not run: the model reads why.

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
    ) -> None:
        """Configure the middleware.

        `session` is by default the enclosing `proofline.session`, or else the graph's
        `thread_id`.

        With `name_agents` each call names its agent, by the `name` of `create_agent`:
        the relay's configuration must let the caller name it. Each agent then has a
        session of its own in the thread, `THREAD/NAME`. `server` is by default the name
        that a tool's MCP server gives itself. Other options are as for `ask`.
        """
        super().__init__()
        self._authorizer = Authorizer(
            session,
            subject,
            name_agents,
            wait_s,
            timeout_s,
            relay,
            prompt,
            Encoding.of(exclude, encode),
        )
        self._server = server

    def wrap_tool_call(
        self, request: ToolCallRequest, handler: Callable[[ToolCallRequest], Any]
    ) -> Any:
        """Run a tool only if the ledger allows the call."""
        try:
            permit = self._ask(request)
        except NotAllowed as refused:
            return _refusal(request, refused)

        try:
            with running(permit.answer), _running(request) as (observed, on_result):
                result = handler(observed)
        except BaseException as error:
            permit.report(**_on_error(error))
            raise
        permit.report(**on_result(result))
        return result

    async def awrap_tool_call(
        self,
        request: ToolCallRequest,
        handler: Callable[[ToolCallRequest], Awaitable[Any]],
    ) -> Any:
        """Run a tool only if the ledger allows the call."""
        try:
            permit = await authorized(self._ask, request)
        except NotAllowed as refused:
            return _refusal(request, refused)

        with _running(request) as (observed, on_result):
            return await reported(
                permit, handler(observed), on_result=on_result, on_error=_on_error
            )

    def _ask(self, request: ToolCallRequest) -> Permit:
        call, config = request.tool_call, request.runtime.config
        server = self._server(request) if callable(self._server) else self._server
        # Only a model class applies its defaults here. A plain schema, as of an MCP
        # server, merely claims them.
        has_model = isinstance(getattr(request.tool, "args_schema", None), type)
        return self._authorizer.ask(
            Call(
                tool=call["name"],
                arguments=with_schema_defaults(
                    call["args"], request.tool.args if has_model else {}
                ),
                native=request,
                conversation=config.get("configurable", {}).get("thread_id"),
                agent=_agent(request),
                call_id=call["id"],
                server=server or _mcp_server(request.tool),
            )
        )


def _agent(request: ToolCallRequest) -> str | None:
    name: str | None = request.runtime.config.get("metadata", {}).get("lc_agent_name")
    return name


def _mcp_server(tool: Any) -> str | None:
    name: Any = getattr(tool, "metadata", None)
    for key in ("mcp", "server", "name"):
        name = name.get(key) if isinstance(name, dict) else None
    return name if isinstance(name, str) else None


@contextmanager
def _running(
    request: ToolCallRequest,
) -> Iterator[tuple[ToolCallRequest, Callable[[Any], dict[str, Any]]]]:
    """Yield the request to run, and the function that returns its outcome."""
    returned: list[Any] = []
    token = calling_agent.set(_agent(request))
    try:
        yield (
            request.override(tool=_observed(request.tool, returned)),
            functools.partial(_on_result, returned),
        )
    finally:
        calling_agent.reset(token)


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


def _refusal(request: ToolCallRequest, refused: NotAllowed) -> ToolMessage:
    call = request.tool_call
    return ToolMessage(
        str(refused), name=call["name"], tool_call_id=call["id"], status="error"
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
