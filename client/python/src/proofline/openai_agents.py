"""Guards the agents of the OpenAI Agents SDK: each tool call is asked about first.

A tool input guardrail asks. So the SDK itself keeps a refused call from running, and
gives the model the reason. What came of a call is seen where the tool runs: behind
that, the SDK has made a text for the model of every failure.
"""

from __future__ import annotations

import copy
import functools
import inspect
import json
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from dataclasses import asdict
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

from ._arguments import with_schema_defaults
from ._asking import Asking, Call, calling_agent
from ._json import encodable
from ._loop import aside, reported, succeeded
from ._relay import NotAllowed, Permit, Relay
from ._results import unwrapped

try:
    from agents import (
        AgentBase,
        FunctionTool,
        Handoff,
        ToolGuardrailFunctionOutput,
        ToolInputGuardrail,
        ToolInputGuardrailData,
        get_current_span,
        get_current_trace,
    )
    from agents.tool_context import ToolContext

    from ._openai_handoffs import HandOffHooks, record_deferred
except ImportError as missing:
    raise ImportError(
        "proofline.openai_agents needs the OpenAI Agents SDK, 0.28 or later: pip install openai-agents"
    ) from missing

Agent = TypeVar("Agent")

GUARDRAIL = "proofline"
NO_TRACE = "no-op"
# The parts of tools that run in this process, but without guardrails.
RUNS_HERE = ("computer", "editor", "executor", "on_invoke_tool")

# The call that is about to run. The SDK runs guardrails and tool in one task, other
# calls in others.
_allowed: ContextVar[Permit | None] = ContextVar("proofline_allowed", default=None)
# The options of the guardrails and hand-off functions that this module has installed.
_installed: WeakKeyDictionary[Any, Asking] = WeakKeyDictionary()


def guard_agent(  # noqa: PLR0913 - all but the agent optional
    agent: Agent,
    *,
    session: str | Callable[[ToolContext[Any]], str] | None = None,
    subject: str | Callable[[ToolContext[Any]], str] | None = None,
    prompt: str | Callable[[ToolContext[Any]], str] | None = None,
    name_agents: bool = False,
    wait_s: float = 0,
    timeout_s: float = 3,
    relay: Relay | None = None,
) -> Agent:
    """Ask before each tool call of an agent, and of the agents that it hands over to or
    has as tools. Returns it.

    It counts for the tools, MCP servers and handoffs that they have now. Tools that the
    model's provider runs are not asked about.

    `session` is by default the enclosing `proofline.session`, or else the `group_id` of
    the run's configuration, or its trace. With `name_agents` each call names its agent:
    the relay's configuration must let the caller name it. Each agent then has a session
    of its own, `SESSION/NAME`. The rest is as for `ask`.

    Raises ValueError if one of these agents or servers is already guarded with other
    options.
    """
    if not isinstance(agent, AgentBase):
        raise TypeError(
            f"an agent of the OpenAI Agents SDK is needed, not {type(agent).__name__}"
        )
    _Guard(
        Asking(session, subject, name_agents, wait_s, timeout_s, relay, prompt)
    ).follow(agent)
    return agent


class _Guard:
    def __init__(self, asking: Asking) -> None:
        self._asking = asking

    def follow(self, first: Any) -> None:
        """Guard an agent, and every other one that it leads to."""
        found = [first]
        for agent in found:
            self._check(agent)
            called = [
                tool._agent_instance
                for tool in agent.tools
                if isinstance(tool, FunctionTool)
            ]
            for other in [*called, *map(_target, agent.handoffs)]:
                if other is not None and not any(other is known for known in found):
                    found.append(other)
        for agent in found:
            tools = [self._tool(tool, agent) for tool in agent.tools]
            # The SDK takes a new list for a change that other runs of the agent would
            # trip over.
            if any(guarded is not tool for guarded, tool in zip(tools, agent.tools)):
                agent.tools = tools
            for server in agent.mcp_servers:
                self._server(server)
            for handoff in agent.handoffs:
                self._handoff(handoff)
            if (
                self._asking.name_agents
                and agent.handoffs
                and not isinstance(agent.hooks, HandOffHooks)
            ):
                agent.hooks = HandOffHooks(self._asking, agent.hooks)

    def _check(self, agent: Any) -> None:
        """Refuse an agent that cannot be guarded, or a part of which would ask as
        another run.
        """
        if getattr(agent, "capabilities", None):
            raise TypeError(
                f"{agent.name!r} is a sandbox agent: tools that it gets when it runs cannot be guarded"
            )
        parts = [
            *(tool for tool in agent.tools if isinstance(tool, FunctionTool)),
            *agent.mcp_servers,
        ]
        earlier = [
            *(_guard_of(part) for part in parts),
            *(
                _options_of(handoff.on_invoke_handoff)
                for handoff in agent.handoffs
                if isinstance(handoff, Handoff)
            ),
            agent.hooks.asking if isinstance(agent.hooks, HandOffHooks) else None,
        ]
        for asking in earlier:
            if asking is not None and (names := self._asking.differences(asking)):
                raise ValueError(
                    f"{agent.name!r}, or a server or hand-off that it shares, is already guarded with another "
                    f"{' and '.join(names)}. Leave these options out, and run the agent within `proofline.session`"
                )

    def _tool(self, tool: Any, agent: Any) -> Any:
        if not isinstance(tool, FunctionTool):
            if any(getattr(tool, part, None) is not None for part in RUNS_HERE):
                raise TypeError(
                    f"{tool.name!r} of {agent.name!r} cannot be guarded: make it a function tool"
                )
            return tool
        if _guard_of(tool):
            return tool
        guarded = copy.copy(tool)
        invoker = guarded.on_invoke_tool
        # Only a tool that the SDK made of a function is known to apply the defaults of
        # its schema.
        properties = (
            tool.params_json_schema.get("properties", {})
            if hasattr(invoker, "_invoke_tool_impl")
            else {}
        )
        guarded.tool_input_guardrails = self._guardrails(tool, None, properties)
        if hasattr(invoker, "_invoke_tool_impl"):
            # Around this, the SDK turns what the tool raises into a text.
            guarded.on_invoke_tool = copy.copy(invoker)
            guarded.on_invoke_tool._invoke_tool_impl = _reporting(
                invoker._invoke_tool_impl, succeeded
            )
        elif not hasattr(invoker, "__agents_bind_function_tool__"):
            guarded.on_invoke_tool = _reporting(invoker, succeeded)
        # Another invoker of the SDK's own would hide failures: then the outcome stays
        # unknown.
        return guarded

    def _server(self, server: Any) -> None:
        """The tools of a server are made anew for each turn, with the guardrails that
        the server has.
        """
        if not _guard_of(server):
            # A name that is made of an address may hold a password.
            name = None if "://" in server.name else server.name
            server.tool_input_guardrails = self._guardrails(server, name, {})
            server.call_tool = _reporting(server.call_tool, _on_server_result)

    def _handoff(self, handoff: Any) -> None:
        """An agent that is chosen later is guarded when it is handed to."""
        if _target(handoff) is not None or _options_of(handoff.on_invoke_handoff):
            return
        choose = handoff.on_invoke_handoff

        @functools.wraps(choose)
        async def guarded(*args: Any, **kwargs: Any) -> Any:
            chosen = await choose(*args, **kwargs)
            self.follow(chosen)
            return chosen

        _installed[guarded] = self._asking
        handoff.on_invoke_handoff = guarded

    def _guardrails(
        self, of: Any, server: str | None, properties: Mapping[str, Any]
    ) -> list[Any]:
        """Return the guardrails of a tool or server, and ours behind them: what they
        refuse is not asked about.
        """

        async def ask(data: ToolInputGuardrailData) -> ToolGuardrailFunctionOutput:
            call = Call(
                tool=data.context.tool_name,
                arguments=with_schema_defaults(
                    _parsed(data.context.tool_arguments or "{}"), properties
                ),
                told=data.context,
                conversation=_conversation(data.context),
                agent=data.agent.name,
                call_id=data.context.tool_call_id,
                server=server or _namespace(data.context),
            )
            _annotate(call, "gen_ai.tool.call.id", call.call_id)
            await record_deferred(self._asking, call)
            try:
                _allowed.set(await aside(self._asking.ask, call))
            except NotAllowed as refused:
                _mark_refused(call, refused)
                return ToolGuardrailFunctionOutput.reject_content(
                    str(refused), asdict(refused.answer)
                )
            calling_agent.set(call.agent)
            return ToolGuardrailFunctionOutput.allow()

        _installed[ask] = self._asking
        return [
            *(of.tool_input_guardrails or []),
            ToolInputGuardrail(ask, name=GUARDRAIL),
        ]


def _mark_refused(call: Call, refused: NotAllowed) -> None:
    """The SDK traces a refused call as one that succeeded.

    To the ledger that is an agent that ignored a denial.
    """
    span = get_current_span()
    if span is not None and span.span_data.type == "function":
        span.set_error({"message": str(refused), "data": {"tool_name": call.tool}})
    # Not every instrumentation passes that error on.
    _annotate(call, "error.type", type(refused).__name__)


def _annotate(call: Call, name: str, value: str | None) -> None:
    """Add to the call's span what instrumentations leave out, if the program uses
    OpenTelemetry.
    """
    tracing = sys.modules.get("opentelemetry.trace")
    if tracing is None or not value:
        return
    span = tracing.get_current_span()
    # Without an instrumentation of the SDK, the current span is one of the program's
    # own.
    if getattr(span, "name", None) in (
        call.tool,
        f"execute_tool {call.tool}",
        f"{call.tool}.tool",
    ):
        span.set_attribute(name, value)


def _guard_of(part: Any) -> Asking | None:
    """Return the options with which a tool or server is guarded."""
    found = (
        _options_of(guardrail.guardrail_function)
        for guardrail in part.tool_input_guardrails or []
    )
    return next(filter(None, found), None)


def _options_of(function: Any) -> Asking | None:
    return _installed.get(function) if inspect.isfunction(function) else None


def _target(handoff: Any) -> Any:
    """Return the agent that a handoff leads to, unless it is chosen later."""
    return (
        (handoff._agent_ref and handoff._agent_ref())
        if isinstance(handoff, Handoff)
        else handoff
    )


def _namespace(context: ToolContext[Any]) -> str | None:
    # The API gives a tool that is loaded on demand its own name as a namespace.
    namespace: str | None = context.tool_namespace
    return None if namespace == context.tool_name else namespace


def _parsed(arguments: str) -> Any:
    """Return the object or list that a model's arguments have as JSON; any other text
    stays as it is.
    """
    try:
        value = json.loads(arguments)
    except ValueError:
        return arguments
    return value if isinstance(value, (dict, list)) else arguments


def _conversation(context: ToolContext[Any]) -> str | None:
    if context.run_config is not None and context.run_config.group_id:
        return str(context.run_config.group_id)
    trace = get_current_trace()
    return None if trace is None or trace.trace_id == NO_TRACE else str(trace.trace_id)


def _reporting(
    run: Callable[..., Awaitable[Any]], on_result: Callable[[Any], dict[str, Any]]
) -> Callable[..., Awaitable[Any]]:
    @functools.wraps(run)
    async def reporting(*args: Any, **kwargs: Any) -> Any:
        permit = _allowed.get()
        # What else runs within this call is not this call.
        _allowed.set(None)
        call = run(*args, **kwargs)
        return await (
            call if permit is None else reported(permit, call, on_result=on_result)
        )

    return reporting


def _on_server_result(result: Any) -> dict[str, Any]:
    """A tool of an MCP server fails by a result that says so."""
    envelope = encodable(result)
    return {
        "status": "failed" if envelope.get("isError") else "succeeded",
        "result": unwrapped(envelope),
    }
