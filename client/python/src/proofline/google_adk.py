"""A plugin that authorizes the tool calls of Google's Agent Development Kit.

The plugin's callback only marks the call. The verdict is requested around the tool
itself, because another callback may still change the call after the plugin, or stop
it, which would use up its approval. So may the kit's own confirmation.
"""

from __future__ import annotations

import copy
import functools
from typing import Any

from ._answer import ApprovalNeeded, NotAllowed
from ._arguments import as_received, signature_of, with_schema_defaults
from ._call import Call, enclosing_call
from ._core import Guard, Translation, approval_request, inherited, server_name
from ._loop import in_thread, succeeded
from ._results import mcp_result, media_block

try:
    from google.adk.flows.llm_flows import functions
    from google.adk.plugins import BasePlugin
    from google.adk.plugins.plugin_manager import PluginManager
except ImportError as missing:
    raise ImportError(
        "proofline.google_adk needs the Agent Development Kit: pip install google-adk"
    ) from missing

# On a call's `ToolContext`: the function that runs its tool within the guard.
_GUARDED = "_proofline_guarded"


class ProoflinePlugin(BasePlugin):
    """Requests authorization for each tool call of a runner, and reports its outcome.

    A refused call does not run: the model reads why. An agent that runs within a
    guarded tool is guarded too, in a session below its parent's.
    """

    def __init__(self, *, pause: bool = False, **options: Any) -> None:
        """Take the options of `proofline.Guard`, whose functions get the `ToolContext`.

        The default session is the kit's. With `pause`, a call that needs an approval
        ends the run with a request for a confirmation.
        """
        super().__init__(name="proofline")
        self._pause = pause
        self._guard = Guard(**options)

    async def before_run_callback(self, *, invocation_context: Any) -> None:
        """Refuse the agents and the code that cannot be guarded, unless listed."""
        session = invocation_context.session
        agents = [invocation_context.agent]
        for agent in agents:
            tools = getattr(agent, "tools", ())
            called = [tool.agent for tool in tools if hasattr(tool, "agent")]
            for other in [*getattr(agent, "sub_agents", ()), *called]:
                if not any(other is known for known in agents):
                    agents.append(other)

            if any(kind.__name__ == "RemoteA2aAgent" for kind in type(agent).__mro__):
                await self._admit(agent.name, "agent", session)
            if getattr(agent, "code_executor", None) is not None:
                await self._admit("code_executor", "tool", session)

    async def before_model_callback(
        self, *, callback_context: Any, llm_request: Any
    ) -> None:
        """Refuse the tools that the model's provider runs, unless they are listed."""
        for tool in llm_request.config.tools or ():
            for name, value in vars(tool).items():
                if value is not None and name != "function_declarations":
                    await self._admit(name, "tool", callback_context.session)

    async def _admit(self, name: str, kind: str, session: Any) -> None:
        conversation = None if enclosing_call() else session.id
        admit = self._guard._authorizer.admit_unguarded
        await in_thread(admit, name, kind, conversation)

    async def before_tool_callback(
        self, *, tool: Any, tool_args: dict[str, Any], tool_context: Any
    ) -> None:
        """Have the tool run only if the ledger allows the call."""
        # An `AgentTool` passes this plugin on to a run with a random session, which
        # cannot be resumed.
        if enclosing_call() is not None and (guard := inherited(__name__)):
            _prepare(guard, tool, tool_context, pause=False)
        else:
            _prepare(self._guard, tool, tool_context, pause=self._pause)


def _prepare(guard: Guard, tool: Any, context: Any, *, pause: bool) -> None:
    _intercept(tool if "run_async" in vars(tool) else type(tool))
    run = functools.partial(_run, guard, tool, context, pause=pause)
    setattr(context, _GUARDED, run)


async def _run(
    guard: Guard, tool: Any, context: Any, handler: Any, *, pause: bool
) -> Any:
    arguments = handler.keywords["args"]
    of_server = getattr(tool, "raw_mcp_tool", None)
    call = Call(
        tool=(of_server or tool).name,
        alias=tool.name,
        server=of_server and _server(tool),
        arguments=_arguments(tool, copy.deepcopy(arguments)),
        native=context,
        conversation=context.session.id,
        agent=context.agent_name,
        call_id=context.function_call_id,
        adapter=__name__,
    )

    def on_refusal(refused: NotAllowed) -> dict[str, str]:
        # The kit asks for a call's confirmation only once.
        is_first = context.tool_confirmation is None
        if pause and is_first and isinstance(refused, ApprovalNeeded):
            request = approval_request(call, refused)
            context.request_confirmation(hint=str(refused), payload=request)
            context.actions.skip_summarization = True
        return {"error": str(refused)}

    def on_result(result: Any) -> dict[str, Any]:
        # The result alone proves nothing: a tool may return what a stranger wrote.
        if isinstance(result, dict) and "error" in result and _rejects(tool, arguments):
            return {"status": "failed", "result": result}
        return succeeded(_of_server(result) if of_server else _of_function(result))

    confirmation = context.tool_confirmation
    if pause and confirmation is not None and not confirmation.confirmed:
        return {"error": "The user did not confirm this call."}
    return await guard._arun(call, handler, Translation(on_refusal, on_result))


def _of_server(result: Any) -> Any:
    """The kit puts the message of an exception into an object of its own."""
    is_message = isinstance(result, dict) and result.keys() == {"error"}
    return result["error"] if is_message else result


def _of_function(result: Any) -> Any:
    """Older kits show the model no media from a result."""
    extract = getattr(functions, "_extract_multimodal_parts", None)
    rest, media = extract(result) if extract else (result, None)
    return mcp_result([media_block()], rest) if media else result


def _server(tool: Any) -> str | None:
    pooled = tool._mcp_session_manager._sessions.values()
    return next(filter(None, (server_name(session) for session, *_ in pooled)), None)


def _arguments(tool: Any, sent: dict[str, Any]) -> Any:
    validate = getattr(tool, "_preprocess_args_with_validation", None)
    if validate is None:
        return with_schema_defaults(sent, _properties(tool))
    return as_received(sent, validate(copy.deepcopy(sent))[0], _properties(tool))


def _rejects(tool: Any, arguments: dict[str, Any]) -> bool:
    """Return whether the kit answers these arguments without calling the function."""
    required: list[str] = getattr(tool, "_get_mandatory_args", list)()
    validate = getattr(tool, "_preprocess_args_with_validation", None)
    return bool(required - arguments.keys() or (validate and validate(arguments)[1]))


def _properties(tool: Any) -> dict[str, Any]:
    """Return the plain defaults of a function's parameters, as in a JSON Schema."""
    try:
        parameters = signature_of(tool.func).parameters
    except AttributeError, TypeError, ValueError:
        return {}
    return {
        name: {"default": parameter.default}
        for name, parameter in parameters.items()
        if isinstance(parameter.default, (str, int, float, list, dict))
    }


def _intercept(owner: Any) -> None:
    """Make a tool's `run_async` go through the guard of its call, if it has one."""
    run_async = owner.run_async
    if getattr(run_async, _GUARDED, None) is run_async:
        return

    @functools.wraps(run_async)
    async def intercepted(*args: Any, **kwargs: Any) -> Any:
        context = kwargs.get("tool_context")
        run = getattr(context, "__dict__", {}).get(_GUARDED)
        handler = functools.partial(run_async, *args, **kwargs)

        # A tool may delegate to its base class, or to another tool.
        caller = enclosing_call()
        if run is None or (caller is not None and caller.call.native is context):
            return await handler()
        return await run(handler)

    # A mark that names its function, because decorators copy attributes.
    setattr(intercepted, _GUARDED, intercepted)
    owner.run_async = intercepted


def _follow_runners() -> None:
    """Guard each runner without the plugin that runs within a guarded call."""
    before_tool = PluginManager.run_before_tool_callback

    @functools.wraps(before_tool)
    async def follow(manager: Any, **call: Any) -> Any:
        has_own = any(isinstance(plugin, ProoflinePlugin) for plugin in manager.plugins)
        if not has_own and (guard := inherited(__name__)):
            _prepare(guard, call["tool"], call["tool_context"], pause=False)
        return await before_tool(manager, **call)

    PluginManager.run_before_tool_callback = follow


_follow_runners()
