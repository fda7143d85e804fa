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
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextvars import ContextVar
from dataclasses import asdict, dataclass, field
from typing import Any
from weakref import WeakKeyDictionary, finalize

from ._adapter import Authorizer
from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import with_schema_defaults
from ._call import AllowedCall, Call, enclosing_call
from ._core import Guard, Translation, inherited, run_allowed
from ._json import encodable
from ._loop import authorized, in_thread, succeeded
from ._relay import Relay
from ._results import mcp_result, renamed
from ._spans import mark_paused
from ._unguarded import check_listed

try:
    from agents import (
        AgentBase,
        FunctionTool,
        Handoff,
        ItemHelpers,
        ToolGuardrailFunctionOutput,
        ToolInputGuardrail,
        ToolInputGuardrailData,
        get_current_trace,
    )
    from agents.tool_context import ToolContext

    from ._openai_handoffs import HandOffHooks, record_deferred
    from ._openai_spans import CallSpans
except ImportError as missing:
    raise ImportError(
        "proofline.openai_agents needs the OpenAI Agents SDK, 0.28 or later: "
        "pip install openai-agents"
    ) from missing


GUARDRAIL = "proofline"
NO_TRACE = "no-op"
# The parts of tools that run in this process, but without guardrails.
RUNS_HERE = ("computer", "editor", "executor", "on_invoke_tool")


@dataclass
class _Verdict:
    """A call between its verdict and its tool, where the SDK awaits hooks.

    Without an `answer`, the call has not been asked for, and must not run.
    """

    context: Any
    answer: AllowedCall | NotAllowed | None
    has_started: bool = False

    def is_for(self, context: Any) -> bool:
        """A realtime session gives one call several contexts."""
        names = ("tool_call_id", "tool_name", "tool_arguments")
        return self.answer is not None and all(
            getattr(context, name) == getattr(self.context, name) for name in names
        )

    def cancel_unless_started(self, _: object) -> None:
        if isinstance(self.answer, AllowedCall) and not self.has_started:
            self.answer._cancel()


# The call that is about to run, and its context. The SDK handles the approval, the
# guardrails and the tool of a call in one task, and other calls in others.
_verdict: ContextVar[_Verdict | None] = ContextVar("proofline_verdict", default=None)
_starting: ContextVar[CallSpans | None] = ContextVar("proofline_spans", default=None)
# The options of the hand-off functions that this module has installed.
_installed: WeakKeyDictionary[Any, Authorizer] = WeakKeyDictionary()
# The options that list each hosted tool as unguarded, by the tool's identity.
_hosting: dict[int, Authorizer] = {}


def guard_agent[Agent](  # noqa: PLR0913 - all but the agent optional
    agent: Agent,
    *,
    session: str | Callable[[ToolContext[Any]], str] | None = None,
    subject: str | Callable[[ToolContext[Any]], str] | None = None,
    prompt: str | Callable[[ToolContext[Any]], str] | None = None,
    name_agents: bool = False,
    wait_s: float = 0,
    timeout_s: float = 3,
    relay: Relay | None = None,
    pause: bool = False,
    unguarded: Collection[str] = (),
) -> Agent:
    """Guard an agent, and those that it hands off to or uses as tools. Returns it.

    This covers the tools, MCP servers and hand-offs that they have now, and any agent
    that runs within their tools. A tool that the model's provider runs cannot be
    guarded, and raises `Unguarded` unless `unguarded` has its name.

    `session` is by default the enclosing `proofline.session`, or else the `group_id` of
    the run's configuration, or its trace. With `name_agents` each call names its agent:
    the relay's configuration must let the caller name it. Each agent then has a session
    of its own, `SESSION/NAME`.

    With `pause`, a call that needs an approval becomes one of the run's
    `interruptions`. Other options are as for `ask`.

    Raises ValueError if one of these agents or servers is already guarded with other
    options.
    """
    if not isinstance(agent, AgentBase):
        raise TypeError(
            "`guard_agent` takes an agent of the OpenAI Agents SDK, "
            f"not {type(agent).__name__}"
        )
    guard = Guard(
        session=session,
        subject=subject,
        prompt=prompt,
        name_agents=name_agents,
        wait_s=wait_s,
        timeout_s=timeout_s,
        relay=relay,
        unguarded=unguarded,
    )
    _Installer(guard, pause=pause).follow(agent)
    return agent


class _Installer:
    def __init__(self, guard: Guard, *, pause: bool) -> None:
        self._guard = guard
        self._authorizer = guard._authorizer
        self._pause = pause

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
            tools = [self.tool(tool, agent) for tool in agent.tools]
            # Keep the list if nothing changed: the SDK treats a new one as a change,
            # which would break concurrent runs of the agent.
            if any(
                guarded is not tool
                for guarded, tool in zip(tools, agent.tools, strict=False)
            ):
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
            *(it.guard._authorizer for it in map(_guardrail_of, parts) if it),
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

    def tool(self, tool: Any, agent: Any) -> Any:
        """Return a guarded copy of a tool, or the tool if there is nothing to do."""
        if not isinstance(tool, FunctionTool):
            if any(getattr(tool, part, None) is not None for part in RUNS_HERE):
                raise TypeError(
                    f"{tool.name!r} of {agent.name!r} cannot be guarded: make it a "
                    "function tool"
                )
            check_listed(tool.name, "tool", self._authorizer.unguarded)
            _hosting[id(tool)] = self._authorizer
            finalize(tool, _hosting.pop, id(tool), None)
            return tool
        if _guardrail_of(tool):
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
                invoker._invoke_tool_impl, _on_result
            )
            if self._pause and not callable(tool.needs_approval):
                # With this, the SDK would interrupt any call whose arguments it
                # converts, instead of consulting our `needs_approval`.
                wrapper = guarded.on_invoke_tool._invoke_tool_impl
                vars(wrapper).pop("__agents_prepare_arguments__", None)
        elif not hasattr(invoker, "__agents_bind_function_tool__"):
            guarded.on_invoke_tool = _reporting(invoker, _on_result)

        # The SDK's other invokers hide failures, so their outcomes stay unknown.
        guarded.tool_input_guardrails = self._guardrails(
            tool, None, properties, is_observed=guarded.on_invoke_tool is not invoker
        )
        return guarded

    def server_tool(self, tool: Any, agent: Any) -> Any:
        """Return a guarded copy of a server's tool, for one turn of a sub-agent."""
        for server in agent.mcp_servers:
            _observe(server)

        guarded = copy.copy(tool)
        name = tool._tool_origin and tool._tool_origin.mcp_server_name
        guarded.tool_input_guardrails = self._guardrails(
            tool, _server_name(name), {}, is_observed=True
        )
        return guarded

    def _server(self, server: Any) -> None:
        """Guard a server. Each turn rebuilds its tools, with its guardrails."""
        if not _guardrail_of(server):
            server.tool_input_guardrails = self._guardrails(
                server, _server_name(server.name), {}, is_observed=True
            )
            _observe(server)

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
        guardrail = _Guardrail(
            self._guard,
            server,
            properties,
            pause=self._pause,
            is_observed=is_observed,
            is_agent=getattr(owner, "_is_agent_tool", False),
        )
        return [
            *(owner.tool_input_guardrails or []),
            ToolInputGuardrail(guardrail.check, name=GUARDRAIL),
        ]


@dataclass(frozen=True)
class _Guardrail:
    """Requests the verdicts for one tool or server, once for each call."""

    guard: Guard
    server: str | None
    properties: Mapping[str, Any]
    pause: bool
    is_observed: bool
    is_agent: bool
    # A server's own name for each tool, by the name that the model sees.
    own_names: dict[str, str] = field(default_factory=dict, compare=False)

    async def check(self, data: ToolInputGuardrailData) -> ToolGuardrailFunctionOutput:
        spans = _spans_of(data.context.tool_call_id) or CallSpans(data.context)
        spans.add_call_id()

        if self.is_observed and _is_before_approval(data.context):
            # The SDK runs the guardrails again before the tool.
            _verdict.set(_Verdict(data.context, None))
            return ToolGuardrailFunctionOutput.allow()

        verdict = _verdict.get()
        if verdict is None or not verdict.is_for(data.context):
            verdict = await self._ask(data.context, data.agent)
        if not isinstance(verdict.answer, NotAllowed):
            return ToolGuardrailFunctionOutput.allow()

        spans.mark_refused(verdict.answer)
        return ToolGuardrailFunctionOutput.reject_content(
            str(verdict.answer), asdict(verdict.answer.answer)
        )

    def pausing(self, tool: Any) -> Any:
        """Return a copy of a tool whose `needs_approval` requests the verdict."""
        own = tool.needs_approval

        async def needs_approval(run: Any, arguments: Any, call_id: str) -> bool:
            needed = own(run, arguments, call_id) if callable(own) else own
            if await needed if inspect.isawaitable(needed) else needed:
                return True

            # Otherwise the guardrail asks. Of the tools that run an agent, only the
            # SDK's own pass an interruption on.
            spans, caller = _spans_of(call_id), enclosing_call()
            if spans is None or (caller and not caller.call.shares_session):
                return False

            verdict = await self._ask(spans.context, spans.context.agent)
            if isinstance(verdict.answer, ApprovalNeeded):
                spans.add_call_id()
                spans.mark_refused(verdict.answer)
                mark_paused(spans.exported)
            return isinstance(verdict.answer, ApprovalNeeded)

        pausing = copy.copy(tool)
        pausing.needs_approval = needs_approval
        return pausing

    async def _ask(self, context: ToolContext[Any], agent: Any) -> _Verdict:
        call = Call(
            tool=self.own_names.get(context.tool_name, context.tool_name),
            alias=context.tool_name,
            arguments=with_schema_defaults(
                _parsed(context.tool_arguments or "{}"), self.properties
            ),
            native=context,
            conversation=_conversation(context),
            agent=agent.name,
            call_id=context.tool_call_id,
            server=self.server or _namespace(context),
            adapter=__name__,
            shares_session=self.is_agent,
        )
        await record_deferred(self.guard._authorizer, call)

        verdict = _Verdict(context, None)
        try:
            verdict.answer = await authorized(self.guard._ask, call)
        except NotAllowed as refused:
            verdict.answer = refused

        if self.is_observed and (task := asyncio.current_task()):
            task.add_done_callback(verdict.cancel_unless_started)
        _verdict.set(verdict)
        return verdict


def _spans_of(call_id: str) -> CallSpans | None:
    spans = _starting.get()
    return spans if spans and spans.context.tool_call_id == call_id else None


def _is_before_approval(context: ToolContext[Any]) -> bool:
    """Return whether the SDK runs the guardrails only to decide on asking its user."""
    execution = getattr(context.run_config, "tool_execution", None)
    record = getattr(context, "_tool_invocations", {}).get(context.tool_call_id)
    return (
        getattr(execution, "pre_approval_tool_input_guardrails", False)
        and getattr(record, "executed", None) is False
    )


def _guardrail_of(part: Any) -> _Guardrail | None:
    """Return our guardrail of a tool or server."""
    owners = (
        getattr(guardrail.guardrail_function, "__self__", None)
        for guardrail in part.tool_input_guardrails or []
    )
    return next((owner for owner in owners if isinstance(owner, _Guardrail)), None)


def _server_name(name: str | None) -> str | None:
    """A name that is derived from a URL may contain a password."""
    return None if name is None or "://" in name else name


def _observe(server: Any) -> None:
    if not hasattr(server.call_tool, "_proofline"):
        server.call_tool = _reporting(server.call_tool, _on_server_result)
        server.call_tool._proofline = True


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


def _traced_conversation() -> str | None:
    """Return a run's conversation before it has a call, if its trace tells."""
    trace = get_current_trace()
    if trace is None or trace.trace_id == NO_TRACE:
        return None
    return str(getattr(trace, "group_id", None) or trace.trace_id)


def _reporting(
    run: Callable[..., Awaitable[Any]], on_result: Callable[[Any], dict[str, Any]]
) -> Callable[..., Awaitable[Any]]:
    @functools.wraps(run)
    async def reporting(*args: Any, **kwargs: Any) -> Any:
        verdict = _verdict.get()
        if verdict is None:
            return await run(*args, **kwargs)
        if not isinstance(verdict.answer, AllowedCall):
            raise RuntimeError("the SDK started a tool without running its guardrails")
        if verdict.answer.has_ended:
            raise asyncio.CancelledError

        # A nested call must not use this permit.
        _verdict.set(None)
        _starting.set(None)
        verdict.has_started = True
        return await run_allowed(
            verdict.answer, lambda: run(*args, **kwargs), Translation(str, on_result)
        )

    return reporting


def _on_result(result: Any) -> dict[str, Any]:
    """Return the outcome. A function may return content blocks instead of a value."""
    is_block = ItemHelpers._maybe_get_output_as_structured_function_output
    parts = result if isinstance(result, (list, tuple)) else [result]
    if not parts or not all(map(is_block, parts)):
        return succeeded(result)
    return succeeded(mcp_result(renamed(encodable(part)) for part in parts))


def _on_server_result(result: Any) -> dict[str, Any]:
    """Return the outcome. An MCP tool reports a failure in its result."""
    envelope = encodable(result)
    return {
        "status": "failed" if envelope.get("isError") else "succeeded",
        "result": mcp_result(envelope["content"], envelope.get("structuredContent")),
    }


def _follow_tools() -> None:
    """Adapt the tools of each turn: guard those of a sub-agent, and let calls pause."""
    get_all_tools = AgentBase.get_all_tools
    from_agent_context = ToolContext.from_agent_context.__func__

    @functools.wraps(get_all_tools)
    async def follow(agent: Any, *args: Any, **kwargs: Any) -> list[Any]:
        tools = await get_all_tools(agent, *args, **kwargs)
        tools = [_for_turn(tool, agent) for tool in tools]

        for tool in tools:
            if not isinstance(tool, FunctionTool):
                if authorizer := _hosting.get(id(tool)):
                    admit = authorizer.admit_unguarded
                    await in_thread(admit, tool.name, "tool", _traced_conversation())
            elif tool._mcp_tool_binding and (guardrail := _guardrail_of(tool)):
                guardrail.own_names[tool.name] = tool._mcp_tool_binding[1]
        return tools

    # `needs_approval` is not given the call's context, which names the run's group. The
    # SDK creates it within the call's task and span.
    @functools.wraps(from_agent_context)
    def note(*args: Any, **kwargs: Any) -> Any:
        context = from_agent_context(*args, **kwargs)
        _starting.set(CallSpans(context))
        return context

    AgentBase.get_all_tools = follow
    ToolContext.from_agent_context = classmethod(note)


def _for_turn(tool: Any, agent: Any) -> Any:
    is_function = isinstance(tool, FunctionTool)
    if is_function and (guardrail := _guardrail_of(tool)):
        return guardrail.pausing(tool) if guardrail.pause else tool

    guard = inherited(__name__)
    if guard is None:
        return tool

    installer = _Installer(guard, pause=False)
    if is_function and tool._mcp_tool_binding and tool.name not in _names(agent):
        return installer.server_tool(tool, agent)
    return installer.tool(tool, agent)


def _names(agent: Any) -> list[str]:
    return [tool.name for tool in agent.tools]


_follow_tools()
