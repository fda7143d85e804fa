"""Authorizes the tool calls of agents in the OpenAI Agents SDK.

A tool input guardrail requests the verdict, so the SDK itself stops a refused call and
gives the model the reason. The outcome is captured directly around the tool, because
further out the SDK has turned every failure into text for the model.
"""

from __future__ import annotations

import asyncio
import copy
import functools
import inspect
import json
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from dataclasses import asdict, dataclass
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

from ._adapter import Authorizer, Call, calling_agent
from ._answer import NotAllowed
from ._arguments import with_schema_defaults
from ._json import encodable
from ._loop import authorized, reported, succeeded
from ._relay import Permit, Relay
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
        "proofline.openai_agents needs the OpenAI Agents SDK, 0.28 or later: "
        "pip install openai-agents"
    ) from missing

Agent = TypeVar("Agent")

GUARDRAIL = "proofline"
NO_TRACE = "no-op"
# The parts of tools that run in this process, but without guardrails.
RUNS_HERE = ("computer", "editor", "executor", "on_invoke_tool")


@dataclass
class _AllowedCall:
    """A call between its guardrail and its tool, where the SDK awaits hooks."""

    permit: Permit
    has_started: bool = False
    is_cancelled: bool = False

    def cancel_unless_started(self, task: asyncio.Task[Any]) -> None:
        if not self.has_started and (task.cancelled() or task.exception()):
            self.is_cancelled = True
            self.permit._cancel()


# The call that is about to run. The SDK runs guardrails and tool in one task, other
# calls in others.
_allowed: ContextVar[_AllowedCall | None] = ContextVar(
    "proofline_allowed", default=None
)
# The options of the guardrails and hand-off functions that this module has installed.
_installed: WeakKeyDictionary[Any, Authorizer] = WeakKeyDictionary()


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
    """Guard an agent, and those that it hands off to or uses as tools. Returns it.

    This covers the tools, MCP servers and hand-offs that they have now. Tools that the
    model's provider runs are not guarded.

    `session` is by default the enclosing `proofline.session`, or else the `group_id` of
    the run's configuration, or its trace. With `name_agents` each call names its agent:
    the relay's configuration must let the caller name it. Each agent then has a session
    of its own, `SESSION/NAME`. Other options are as for `ask`.

    Raises ValueError if one of these agents or servers is already guarded with other
    options.
    """
    if not isinstance(agent, AgentBase):
        raise TypeError(
            "`guard_agent` takes an agent of the OpenAI Agents SDK, "
            f"not {type(agent).__name__}"
        )
    _Guard(
        Authorizer(session, subject, name_agents, wait_s, timeout_s, relay, prompt)
    ).follow(agent)
    return agent


class _Guard:
    def __init__(self, authorizer: Authorizer) -> None:
        self._authorizer = authorizer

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
            # Keep the list if nothing changed: the SDK treats a new one as a change,
            # which would break concurrent runs of the agent.
            if any(guarded is not tool for guarded, tool in zip(tools, agent.tools)):
                agent.tools = tools
            for server in agent.mcp_servers:
                self._server(server)
            for handoff in agent.handoffs:
                self._handoff(handoff)
            if (
                self._authorizer.name_agents
                and agent.handoffs
                and not isinstance(agent.hooks, HandOffHooks)
            ):
                agent.hooks = HandOffHooks(self._authorizer, agent.hooks)

    def _check(self, agent: Any) -> None:
        """Refuse an agent that cannot be guarded, or is guarded with other options."""
        if getattr(agent, "capabilities", None):
            raise TypeError(
                f"{agent.name!r} is a sandbox agent, whose tools are added at run time "
                "and cannot be guarded. Use a plain agent with function tools"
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
            agent.hooks.authorizer if isinstance(agent.hooks, HandOffHooks) else None,
        ]
        for authorizer in earlier:
            if authorizer is not None and (
                names := self._authorizer.differences(authorizer)
            ):
                raise ValueError(
                    f"{agent.name!r}, or a server or hand-off that it shares, is "
                    f"already guarded with another {' and '.join(names)}. Omit these "
                    "options, and run the agent within `proofline.session`"
                )

    def _tool(self, tool: Any, agent: Any) -> Any:
        if not isinstance(tool, FunctionTool):
            if any(getattr(tool, part, None) is not None for part in RUNS_HERE):
                raise TypeError(
                    f"{tool.name!r} of {agent.name!r} cannot be guarded: make it a "
                    "function tool"
                )
            return tool
        if _guard_of(tool):
            return tool

        guarded = copy.copy(tool)
        invoker = guarded.on_invoke_tool
        # Only a tool that the SDK built from a function is known to apply the defaults
        # of its schema.
        properties = (
            tool.params_json_schema.get("properties", {})
            if hasattr(invoker, "_invoke_tool_impl")
            else {}
        )

        if hasattr(invoker, "_invoke_tool_impl"):
            # Outside this function, the SDK turns the tool's exceptions into text.
            guarded.on_invoke_tool = copy.copy(invoker)
            guarded.on_invoke_tool._invoke_tool_impl = _reporting(
                invoker._invoke_tool_impl, succeeded
            )
        elif not hasattr(invoker, "__agents_bind_function_tool__"):
            guarded.on_invoke_tool = _reporting(invoker, succeeded)

        # The SDK's other invokers hide failures, so their outcomes stay unknown.
        guarded.tool_input_guardrails = self._guardrails(
            tool, None, properties, is_observed=guarded.on_invoke_tool is not invoker
        )
        return guarded

    def _server(self, server: Any) -> None:
        """Guard a server. Each turn rebuilds its tools, with its guardrails."""
        if not _guard_of(server):
            # A name that is derived from a URL may contain a password.
            name = None if "://" in server.name else server.name
            server.tool_input_guardrails = self._guardrails(
                server, name, {}, is_observed=True
            )
            server.call_tool = _reporting(server.call_tool, _on_server_result)

    def _handoff(self, handoff: Any) -> None:
        """Guard a dynamically chosen agent at the time of the hand-off."""
        if _target(handoff) is not None or _options_of(handoff.on_invoke_handoff):
            return
        choose = handoff.on_invoke_handoff

        @functools.wraps(choose)
        async def guarded(*args: Any, **kwargs: Any) -> Any:
            chosen = await choose(*args, **kwargs)
            self.follow(chosen)
            return chosen

        _installed[guarded] = self._authorizer
        handoff.on_invoke_handoff = guarded

    def _guardrails(
        self,
        owner: Any,
        server: str | None,
        properties: Mapping[str, Any],
        *,
        is_observed: bool,
    ) -> list[Any]:
        """Return the guardrails of a tool or server, followed by ours.

        A call that they refuse never reaches the relay. `is_observed` says whether
        `_reporting` wraps the tool.
        """

        async def ask(data: ToolInputGuardrailData) -> ToolGuardrailFunctionOutput:
            call = Call(
                tool=data.context.tool_name,
                arguments=with_schema_defaults(
                    _parsed(data.context.tool_arguments or "{}"), properties
                ),
                native=data.context,
                conversation=_conversation(data.context),
                agent=data.agent.name,
                call_id=data.context.tool_call_id,
                server=server or _namespace(data.context),
            )
            _annotate(call, "gen_ai.tool.call.id", call.call_id)
            await record_deferred(self._authorizer, call)

            try:
                permit = await authorized(self._authorizer.ask, call)
            except NotAllowed as refused:
                _mark_refused(call, refused)
                return ToolGuardrailFunctionOutput.reject_content(
                    str(refused), asdict(refused.answer)
                )

            allowed = _AllowedCall(permit)
            if is_observed and (task := asyncio.current_task()):
                task.add_done_callback(allowed.cancel_unless_started)
            _allowed.set(allowed)
            calling_agent.set(call.agent)
            return ToolGuardrailFunctionOutput.allow()

        _installed[ask] = self._authorizer
        return [
            *(owner.tool_input_guardrails or []),
            ToolInputGuardrail(ask, name=GUARDRAIL),
        ]


def _mark_refused(call: Call, refused: NotAllowed) -> None:
    """Mark the span of a refused call as failed.

    The SDK traces it as a success, which the ledger would read as an ignored denial.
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


def _guard_of(part: Any) -> Authorizer | None:
    """Return the options with which a tool or server is guarded."""
    found = (
        _options_of(guardrail.guardrail_function)
        for guardrail in part.tool_input_guardrails or []
    )
    return next(filter(None, found), None)


def _options_of(function: Any) -> Authorizer | None:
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
    """Parse arguments that are a JSON object or list. Return other text as it is."""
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
        allowed = _allowed.get()
        if allowed is None:
            return await run(*args, **kwargs)
        if allowed.is_cancelled:
            raise asyncio.CancelledError

        # A nested call must not use this permit.
        _allowed.set(None)
        allowed.has_started = True
        return await reported(allowed.permit, run(*args, **kwargs), on_result=on_result)

    return reporting


def _on_server_result(result: Any) -> dict[str, Any]:
    """Return the outcome. An MCP tool reports a failure in its result."""
    envelope = encodable(result)
    return {
        "status": "failed" if envelope.get("isError") else "succeeded",
        "result": unwrapped(envelope),
    }
