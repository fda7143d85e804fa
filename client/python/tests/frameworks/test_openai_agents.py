"""Guarded agents of the OpenAI Agents SDK: with tools, agents as tools, handoffs and an
MCP server.
"""

import asyncio
import contextlib
import importlib
import json

import pytest
from agents import (
    Agent,
    AgentHooks,
    FunctionTool,
    Handoff,
    LocalShellTool,
    RunConfig,
    Runner,
    RunState,
    WebSearchTool,
    function_tool,
    handoff,
    set_trace_processors,
    tool_namespace,
)
from agents.mcp import MCPServer
from agents.testing import ScriptedModel, assistant_message, function_call
from mcp.types import CallToolResult, TextContent, Tool
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from proofline import access_token, session
from proofline.openai_agents import guard_agent

# The default processor exports traces to the model's provider.
set_trace_processors([])

TALK = RunConfig(group_id="run-1")


def script(*turns):
    """Return a model that calls a tool each turn, and then ends."""
    calls = [
        [function_call(name, arguments, call_id=id)] for name, arguments, id in turns
    ]
    return ScriptedModel([*calls, [assistant_message("Done.")]])


def tool_outputs(model):
    """Return the tool output that the model received for each call."""
    outputs = [
        item
        for item in model.last_call.input
        if item.get("type") == "function_call_output"
    ]
    return {item["call_id"]: item["output"] for item in outputs}


async def streamed(agent):
    result = Runner.run_streamed(agent, "Clean up.", run_config=TALK)
    async for _ in result.stream_events():
        pass


@pytest.mark.parametrize(
    "run", [lambda it: Runner.run(it, "Clean up.", run_config=TALK), streamed]
)
def test_only_allowed_calls_run_model_sees_why(relay, run):
    ran = []

    @function_tool
    def search(text: str) -> dict:
        ran.append(text)
        return {"found": 3}

    @function_tool
    def drop(table: str) -> str:
        ran.append(table)
        return "gone"

    model = script(
        ("search", {"text": "old"}, "call-1"),
        ("drop", {"table": "customers"}, "call-2"),
    )
    agent = guard_agent(
        Agent(name="cleaner", model=model, tools=[search, drop]), relay=relay.client()
    )
    assert guard_agent(agent, relay=relay.client()) is agent, (
        "guarding it twice asks once"
    )
    asyncio.run(run(agent))

    assert ran == ["old"]
    assert tool_outputs(model)["call-2"] == "drop: deny"
    asked, denied = relay.questions
    assert (asked["tool"], asked["arguments"], asked["session"]) == (
        "search",
        {"text": "old"},
        "run-1",
    )
    assert (asked["call_id"], denied["call_id"]) == ("call-1", "call-2")
    assert "agent" not in asked
    assert list(relay.outcomes) == [asked["id"]]
    assert relay.outcomes[asked["id"]]["status"] == "succeeded"
    assert relay.outcomes[asked["id"]]["result"] == {"found": 3}


@pytest.mark.parametrize(
    "package",
    [
        "openinference.instrumentation",
        "opentelemetry.instrumentation.genai",
        "opentelemetry.instrumentation",
    ],
)
def test_telemetry_has_call_id_and_denied_status(relay, package):
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    instrumentor = importlib.import_module(
        f"{package}.openai_agents"
    ).OpenAIAgentsInstrumentor()
    tools = [
        function_tool(lambda: "done", name_override=name) for name in ("search", "drop")
    ]
    model = script(("search", {}, "call-1"), ("drop", {}, "call-2"))
    agent = guard_agent(
        Agent(name="cleaner", model=model, tools=tools), relay=relay.client()
    )
    instrumentor.instrument(tracer_provider=provider)
    try:
        Runner.run_sync(agent, "Clean up.", run_config=TALK)
    finally:
        instrumentor.uninstrument()
        set_trace_processors([])

    spans = [span.attributes for span in exporter.get_finished_spans()]
    failed = {
        it["gen_ai.tool.call.id"]: "error.type" in it
        for it in spans
        if "gen_ai.tool.call.id" in it
    }
    assert failed == {"call-1": False, "call-2": True}


def test_runs_of_one_agent_keep_their_own_sessions(relay):
    tool = function_tool(
        lambda person: "found", name_override="search", strict_mode=False
    )
    agent = guard_agent(Agent(name="cleaner", tools=[tool]), relay=relay.client())

    async def run(person):
        async with session(f"of-{person}", subject=person):
            model = script(("search", {"person": person}, "call-1"))
            await Runner.run(
                agent, "Clean up.", run_config=RunConfig(model=model, group_id="unused")
            )

    async def both():
        await asyncio.gather(run("ada"), run("bob"))

    asyncio.run(both())
    asked = {
        it["arguments"]["person"]: (it["session"], it["subject"])
        for it in relay.questions
    }
    assert asked == {"ada": ("of-ada", "ada"), "bob": ("of-bob", "bob")}


def test_without_a_relay_nothing_runs(relay):
    ran, relay.reachable = [], False

    @function_tool
    def search(text: str) -> str:
        ran.append(text)
        return "found"

    model = script(("search", {"text": "old"}, "call-1"))
    agent = guard_agent(
        Agent(name="cleaner", model=model, tools=[search]),
        relay=relay.client(),
        timeout_s=0.1,
    )
    Runner.run_sync(agent, "Clean up.", run_config=TALK)
    assert "does not answer" in tool_outputs(model)["call-1"]
    assert not ran


def test_failure_caught_by_the_sdk_is_reported(relay):
    @function_tool
    def fail() -> str:
        raise KeyError("customer")

    async def break_off(context, arguments):
        raise OSError("broken")

    schema = {"type": "object", "properties": {}, "additionalProperties": False}
    broken = FunctionTool("broken", "", schema, break_off)
    model = script(("fail", {}, "call-1"), ("broken", {}, "call-2"))
    agent = guard_agent(
        Agent(name="cleaner", model=model, tools=[fail, broken]), relay=relay.client()
    )
    with pytest.raises(Exception, match="broken"):
        Runner.run_sync(agent, "Clean up.", run_config=TALK)
    assert "error" in tool_outputs(model)["call-1"]
    outcomes = [relay.outcomes[question["id"]] for question in relay.questions]
    assert [(it["status"], it["error_type"]) for it in outcomes] == [
        ("failed", "KeyError"),
        ("failed", "OSError"),
    ]


def test_downstream_agents_are_guarded(relay):
    ran = []

    @function_tool
    def drop(table: str) -> str:
        ran.append(table)
        return "gone"

    def dropping(name, call_id, **more):
        return Agent(
            name=name,
            model=script(("drop", {"table": name}, call_id)),
            tools=[drop],
            **more,
        )

    async def choose(context, arguments):
        return dropping("late", "call-5")

    late = Handoff("to_late", "", {}, choose, "late")
    model = script(("drop", {"table": "known"}, "call-4"), ("to_late", {}, "h-2"))
    known = Agent(name="known", model=model, tools=[drop], handoffs=[late])
    reader = dropping("reader", "call-2")
    turns = [
        ("ask_reader", {"input": "Drop it."}, "call-1"),
        ("drop", {"table": "lead"}, "call-3"),
        ("to_known", {}, "h-1"),
    ]
    tools = [drop, reader.as_tool("ask_reader", "Ask.")]
    lead = Agent(
        name="lead",
        model=script(*turns),
        tools=tools,
        handoffs=[handoff(known, tool_name_override="to_known")],
    )
    known.handoffs.append(lead)
    Runner.run_sync(
        guard_agent(lead, relay=relay.client(), name_agents=True),
        "Clean up.",
        run_config=TALK,
    )

    assert not ran
    asked = [
        (question["call_id"], question["agent"], question["session"])
        for question in relay.questions
    ]
    assert asked == [
        ("call-1", "lead", "run-1/lead"),
        ("call-2", "reader", "run-1/reader"),
        ("call-3", "lead", "run-1/lead"),
        ("call-4", "known", "run-1/known"),
        ("call-5", "late", "run-1/late"),
    ]
    assert relay.outcomes[relay.questions[0]["id"]]["status"] == "succeeded"


class Shelf(MCPServer):
    """An MCP server in this process."""

    def __init__(self):
        super().__init__()
        self.ran = []

    @property
    def name(self):
        return "shelf"

    async def connect(self):
        """It is here."""

    async def cleanup(self):
        """It leaves nothing."""

    async def list_tools(self, run_context=None, agent=None):
        schema = {"type": "object", "properties": {}}
        return [
            Tool.model_validate({"name": name, "inputSchema": schema})
            for name in ("look", "miss", "drop")
        ]

    async def call_tool(self, tool_name, arguments, meta=None):
        self.ran.append(tool_name)
        text = TextContent(type="text", text=json.dumps({"books": 2}))
        return CallToolResult.model_validate(
            {"content": [text], "isError": tool_name == "miss"}
        )

    async def list_prompts(self):
        raise NotImplementedError

    async def get_prompt(self, name, arguments=None):
        raise NotImplementedError


def test_mcp_server_tools_are_guarded(relay):
    shelf = Shelf()

    @function_tool
    async def count():
        await shelf.call_tool("look", {})
        raise KeyError("books")

    model = script(
        ("look", {}, "call-1"),
        ("miss", {}, "call-2"),
        ("drop", {}, "call-3"),
        ("count", {}, "call-4"),
    )
    agent = Agent(name="reader", model=model, tools=[count], mcp_servers=[shelf])
    Runner.run_sync(guard_agent(agent, relay=relay.client()), "Read.", run_config=TALK)

    assert shelf.ran == ["look", "miss", "look"]
    assert tool_outputs(model)["call-3"] == "drop: deny"
    look, miss, _, count = relay.questions
    assert (look["server"], look["call_id"]) == ("shelf", "call-1")
    assert relay.outcomes[look["id"]]["result"]["content"] == [
        {"type": "text", "text": '{"books": 2}'}
    ]
    assert relay.outcomes[miss["id"]]["status"] == "failed"
    assert relay.outcomes[count["id"]]["error_type"] == "KeyError", (
        "what a tool does with a server is not its outcome"
    )


def test_resumed_run_is_guarded(relay):
    ran = []

    @function_tool(needs_approval=True)
    def drop(table: str) -> str:
        ran.append(table)
        return "gone"

    def lead(*turns):
        # The other agent is found by its name, without the handoff.
        payer = Agent(name="payer", model=script(*turns), tools=[drop])
        model = script(("to_payer", {}, "h-1"))
        agent = Agent(
            name="lead",
            model=model,
            handoffs=[handoff(payer, tool_name_override="to_payer")],
        )
        return guard_agent(agent, relay=relay.client())

    async def run():
        paused = await Runner.run(
            lead(("drop", {"table": "old"}, "call-1")), "Clean up.", run_config=TALK
        )
        again = lead()
        state = await RunState.from_json(again, paused.to_state().to_json())
        state.approve(state.get_interruptions()[0])
        await Runner.run(again, state, run_config=TALK)

    asyncio.run(run())
    assert [question["call_id"] for question in relay.questions] == ["call-1"]
    assert not ran


def test_unguardable_tool_raises_at_once():
    shell = Agent(
        name="ops",
        tools=[WebSearchTool(), LocalShellTool(executor=lambda request: "done")],
    )
    with pytest.raises(TypeError, match="'local_shell' of 'ops'"):
        guard_agent(shell, unguarded=["web_search"])
    with pytest.raises(TypeError, match="not str"):
        guard_agent("ops")


def look() -> str:
    return "seen"


@pytest.mark.parametrize("shared", ["agent", "server", "late"])
def test_guarded_part_refuses_another_subject(shared):
    async def choose(context, arguments):
        raise NotImplementedError

    parts = {
        "agent": {"handoffs": [Agent(name="helper", tools=[function_tool(look)])]},
        "server": {"mcp_servers": [Shelf()]},
        "late": {"handoffs": [Handoff("to_late", "", {}, choose, "late")]},
    }

    def guard(person):
        return guard_agent(
            Agent(name="lead", **parts[shared]), subject=lambda context: person
        )

    guard("ada")
    guard("ada")
    with pytest.raises(ValueError, match="already guarded with another subject"):
        guard("bob")


def test_namespaces_are_servers_and_defaults_are_sent(relay):
    def delete(limit: int = 50) -> str:
        return "gone"

    names = ("crm", "cache")
    tool = function_tool(delete, strict_mode=False)
    tools = [
        it
        for name in names
        for it in tool_namespace(name=name, description=name, tools=[tool])
    ]
    calls = [
        [function_call("delete", {}, call_id=name, namespace=name)] for name in names
    ]
    agent = Agent(
        name="cleaner",
        model=ScriptedModel([*calls, [assistant_message("Done.")]]),
        tools=tools,
    )
    Runner.run_sync(
        guard_agent(agent, relay=relay.client()), "Clean up.", run_config=TALK
    )
    assert [(it["server"], it["defaults"]) for it in relay.questions] == [
        (name, {"limit": 50}) for name in names
    ]


def hand_off_and_back(relay, hooks=None):
    """The lead makes no call before it hands off."""
    tools = [function_tool(look)]
    helper = Agent(
        name="helper",
        model=script(("look", {}, "c-1"), ("transfer_to_lead", {}, "h-2")),
        tools=tools,
    )
    model = script(("transfer_to_helper", {}, "h-1"), ("look", {}, "c-2"))
    lead = Agent(name="lead", model=model, tools=tools, handoffs=[helper], hooks=hooks)
    helper.handoffs.append(lead)
    Runner.run_sync(
        guard_agent(lead, name_agents=True, relay=relay.client()),
        "Clean up.",
        run_config=TALK,
    )


@pytest.mark.parametrize("root", [None, "run-1"])
def test_hand_offs_are_recorded_and_link_the_sessions(relay, root):
    seen = []

    class Hooks(AgentHooks):
        async def on_start(self, context, agent):
            seen.append("start")

        async def on_handoff(self, context, agent, source):
            seen.append(agent.name)

    with session(root) if root else contextlib.nullcontext():
        hand_off_and_back(relay, Hooks())
    assert seen == ["start", "helper", "start"]
    asked = [(it["session"], it.get("parent_session")) for it in relay.questions]
    assert asked == [("run-1/helper", "run-1/lead"), ("run-1/lead", "run-1")]
    hand_offs = [
        (it["session"], it["handed_off"]["to_session_id"])
        for it in relay.events
        if "handed_off" in it
    ]
    assert hand_offs == [("run-1/lead", "run-1/helper"), ("run-1/helper", "run-1/lead")]
    spawned = [
        it["sub_agent_spawned"]["child_agent_id"]
        for it in relay.events
        if "sub_agent_spawned" in it
    ]
    assert spawned == ["lead", "helper"]


def test_agent_with_unlinked_session_can_call(relay):
    take = relay._take

    def reject_parents(path, body):
        if path == "/v1/ask" and "parent_session" in body:
            return 422, {
                "go": False,
                "error": "rejected",
                "message": "the ledger rejected the event (session_mismatch)",
            }
        return take(path, body)

    relay._take = reject_parents
    hand_off_and_back(relay)
    assert [it["session"] for it in relay.questions] == ["run-1/helper", "run-1/lead"]


def paying_agent(relay, hooks=None):
    @function_tool
    def pay() -> str:
        pytest.fail("the tool ran")

    model = script(("pay", {}, "call-1"))
    agent = Agent(name="payer", model=model, tools=[pay], hooks=hooks)
    return guard_agent(agent, relay=relay.client(), wait_s=600)


def test_allow_after_cancellation_is_reported(relay, cancel_while_waiting):
    run = Runner.run(paying_agent(relay), "Pay.", run_config=TALK)

    assert cancel_while_waiting(run) == [{"status": "cancelled"}]


def test_allowed_call_that_a_hook_stops_is_reported(relay):
    class Failing(AgentHooks):
        async def on_tool_start(self, *_):
            raise RuntimeError("broken")

    with pytest.raises(Exception, match="broken"):
        asyncio.run(Runner.run(paying_agent(relay, Failing()), "Pay.", run_config=TALK))

    assert relay.client().flush(30)
    assert list(relay.outcomes.values()) == [{"status": "cancelled"}]


def test_tool_gets_its_access_token(relay):
    seen = []

    @function_tool
    def search(text: str) -> str:
        seen.append(access_token())
        return "found"

    relay.tokens["search"] = "a-token"
    model = script(("search", {"text": "old"}, "call-1"))
    agent = Agent(name="cleaner", model=model, tools=[search])
    guard_agent(agent, relay=relay.client())
    asyncio.run(Runner.run(agent, "Clean up.", run_config=TALK))

    assert seen == ["a-token"]
    assert "a-token" not in repr(model.last_call.input)
