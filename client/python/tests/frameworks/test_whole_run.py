"""Each framework's own ways to nest, pause and inject, against a real relay."""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor

import agents
import ledger
import pydantic_ai
import pytest
import script
import strands
from agents.run_config import ToolExecutionConfig
from deepagents import create_deep_agent
from drivers import google_adk as adk
from drivers import langchain as lc
from drivers import openai_agents as oa
from drivers import strands as st
from drivers.pydantic_ai import MODEL
from google.adk.agents import LlmAgent
from google.adk.code_executors import UnsafeLocalCodeExecutor
from google.adk.tools import AgentTool, FunctionTool, ToolContext, google_search
from google.genai.types import Part
from langchain.agents import create_agent
from langchain_core.messages import AIMessage
from langchain_core.tools import tool
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command
from ledger import DEFAULT_PERSON as YOU
from pydantic_ai.capabilities import NativeTool
from script import call, delegation
from test_openai_agents import Shelf

import proofline
from proofline import google_adk
from proofline import strands as proofline_strands
from proofline.langchain import ProoflineMiddleware
from proofline.openai_agents import guard_agent
from proofline.pydantic_ai import ProoflineCapability

SEARCH, DROP = call("search", text="old"), call("drop", table="customers")
REFUND = call("refund", customer=7)
PATIENT = {"timeout_s": script.TIMEOUT_S}


def prompt(*turns):
    return json.dumps(turns)


def task_for(name, *turns):
    return call("task", description=prompt(*turns), subagent_type=name)


def run_langchain(tools, conversation, *turns, **options):
    middleware = [ProoflineMiddleware(**PATIENT, **options)]
    agent = create_agent(lc.Model(), tools, middleware=middleware)
    return lc.result_of(agent.invoke(lc.task(prompt(*turns)), lc.thread(conversation)))


def run_adk(agent, conversation, *turns, **options):
    runner = adk.runner_of(agent, [google_adk.ProoflinePlugin(**PATIENT, **options)])
    return asyncio.run(adk.send(runner, conversation, [Part(text=prompt(*turns))]))


def recorded(conversation):
    return sorted(
        (row["session"].removeprefix(conversation), row["tool"], row["verdict"])
        for row in ledger.calls(conversation)
    )


@pytest.mark.parametrize("name_agents", [False, True])
def test_declared_deep_sub_agents_are_asked_for_once(conversation, name_agents):
    middleware = [ProoflineMiddleware(name_agents=name_agents, **PATIENT)]
    subagents = [
        {"name": "plain", "system_prompt": "Help."},
        {"name": "guarded", "system_prompt": "Help.", "middleware": middleware},
        {"name": "compiled", "runnable": create_agent(lc.Model(), lc.TOOLS)},
    ]
    agent = create_deep_agent(
        lc.Model(),
        lc.TOOLS,
        middleware=middleware,
        subagents=[{**it, "description": "Helps."} for it in subagents],
    )
    calls = [task_for(it["name"], [DROP], [SEARCH]) for it in subagents]

    agent.invoke(lc.task(prompt(calls)), lc.thread(conversation))

    assert script.ran() == ["search"] * 3
    assert recorded(conversation) == [("", "task", "allow")] * 3 + [
        (f"/{name}", *call)
        for name in ("compiled", "guarded", "plain")
        for call in (("drop", "deny"), ("search", "allow"))
    ]


@pytest.mark.parametrize("resume", [None, Command(resume="anything")])
def test_deep_sub_agent_pauses_with_its_parent(conversation, resume):
    saver, thread = InMemorySaver(), lc.thread(conversation)

    def agent():
        middleware = [ProoflineMiddleware(pause=True, **PATIENT)]
        return create_deep_agent(
            lc.Model(), lc.TOOLS, middleware=middleware, checkpointer=saver
        )

    work = prompt([task_for("general-purpose", [SEARCH], [REFUND])])
    [request] = agent().invoke(lc.task(work), thread)["__interrupt__"]
    [again] = agent().invoke(resume, thread)["__interrupt__"]
    index = ledger.answer(conversation)

    assert "refund ran" in lc.result_of(agent().invoke(resume, thread))
    assert script.ran() == ["search", "refund"]
    assert request.value["approval"] == again.value["approval"] == index


def test_parallel_held_calls_resume_one_by_one(conversation):
    middleware = [ProoflineMiddleware(pause=True, **PATIENT)]
    agent = create_agent(
        lc.Model(), lc.TOOLS, middleware=middleware, checkpointer=InMemorySaver()
    )
    work, thread = prompt([REFUND, call("refund", customer=8)]), lc.thread(conversation)

    results = []
    for request in agent.invoke(lc.task(work), thread)["__interrupt__"]:
        number = request.value["approval"]
        ledger.run("proofline", "approval", "grant", number, "--reason", "a test")
        results.append(lc.result_of(agent.invoke(None, thread)))

    assert results == [script.PAUSED, json.dumps(["refund ran"] * 2)]
    assert ledger.allowed(conversation) == [("", YOU, "refund")] * 2


def test_pause_needs_a_checkpointer(conversation):
    with pytest.raises(ValueError, match="needs a graph with a checkpointer"):
        run_langchain(lc.TOOLS, conversation, [SEARCH], pause=True)


@pytest.mark.parametrize("calls", [[REFUND], [SEARCH, REFUND]])
def test_tool_node_pauses_only_if_no_other_call_would_repeat(conversation, calls):
    guard, graph = ProoflineMiddleware(pause=True, **PATIENT), StateGraph(MessagesState)
    graph.add_node(ToolNode(lc.TOOLS, wrap_tool_call=guard.wrap_tool_call))
    graph.add_edge(START, "tools")
    calls = [{"name": name, "args": args, "id": name} for name, args in calls]

    state = graph.compile(InMemorySaver()).invoke(
        {"messages": [AIMessage("", tool_calls=calls)]}, lc.thread(conversation)
    )

    expected = script.PAUSED if len(calls) == 1 else "requires an approval"
    assert expected in lc.result_of(state)


@pytest.mark.parametrize(
    "invoke",
    [
        lambda drop: drop.invoke({"table": "old"}),
        lambda drop: drop.invoke("old"),
        lambda drop: asyncio.run(drop.ainvoke({"table": "old"})),
    ],
)
def test_tool_that_code_invokes_is_guarded(conversation, invoke):
    def helper() -> str:
        """Help."""
        return invoke(tool(script.drop))

    assert "denied by no-drop" in run_langchain(
        [helper], conversation, [call("helper")]
    )
    assert ledger.denied(conversation) == [("/helper", YOU, "drop")]

    assert not script.ran()
    assert invoke(tool(script.drop)) == "drop ran", "outside a run, nothing is guarded"


def test_sub_agent_in_a_thread_is_carried_or_warned_of(conversation, caplog):
    def delegate(task: str) -> str:
        """Delegate."""
        invoke = create_agent(lc.Model(), lc.TOOLS).invoke
        with ThreadPoolExecutor(1) as pool:
            pool.submit(proofline.carry(invoke), lc.task(task)).result()
            assert "has no context" not in caplog.text
            pool.submit(invoke, lc.task(prompt([SEARCH]))).result()
        return "done"

    run_langchain([delegate], conversation, [delegation([DROP])])

    assert ledger.denied(conversation) == [("/delegate", YOU, "drop")]
    assert "has no context" in caplog.text


def test_sub_agent_of_another_framework_is_guarded(conversation):
    def delegate(task: str) -> str:
        """Delegate."""
        helper = pydantic_ai.Agent(MODEL, tools=script.TOOLS, name="typed")
        return asyncio.run(helper.run(task)).output

    def subject(request):
        return request.tool_call["id"]

    run_langchain([delegate], conversation, [delegation([DROP])], subject=subject)

    assert ledger.denied(conversation) == [("/typed", "call-0", "drop")]
    assert not script.ran()


def test_decorated_tool_in_a_guarded_agent_needs_one_approval(conversation):
    tools = [proofline.guarded()(script.refund)]

    with ledger.approving_once(conversation):
        run_langchain(tools, conversation, [REFUND], wait_s=script.TIMEOUT_S)

    assert ledger.allowed(conversation) == [("", YOU, "refund")]


async def approved_in_the_sdk(agent, work, config):
    result = await agents.Runner.run(agent, work, run_config=config)
    state = await agents.RunState.from_string(agent, result.to_state().to_string())
    [interruption] = state.get_interruptions()
    state.approve(interruption)
    return state


def test_pre_approval_guardrails_use_no_approval_up(conversation):
    refund = agents.function_tool(script.refund, needs_approval=True)
    agent = agents.Agent(name="lead", model=oa.Scripted(), tools=[refund])
    guard_agent(agent, wait_s=script.TIMEOUT_S, **PATIENT)
    execution = ToolExecutionConfig(pre_approval_tool_input_guardrails=True)
    config = agents.RunConfig(group_id=conversation, tool_execution=execution)

    with ledger.approving_once(conversation):
        state = asyncio.run(approved_in_the_sdk(agent, prompt([REFUND]), config))
        asyncio.run(agents.Runner.run(agent, state, run_config=config))

    assert ledger.allowed(conversation) == [("", YOU, "refund")]


@pytest.mark.parametrize("name_agents", [False, True])
def test_agent_as_a_tool_pauses_with_its_parent(conversation, name_agents):
    def lead():
        helper = agents.Agent(name="helper", model=oa.Scripted(), tools=oa.TOOLS)
        tools = [helper.as_tool("ask", "Ask.")]
        agent = agents.Agent(name="lead", model=oa.Scripted(), tools=tools)
        # A new client remembers as little as another process.
        options = {"name_agents": name_agents, "relay": proofline.Relay(), **PATIENT}
        return guard_agent(agent, pause=True, **options)

    async def run():
        config = agents.RunConfig(group_id=conversation)
        work = prompt([call("ask", input=prompt([REFUND]))])
        paused = await agents.Runner.run(lead(), work, run_config=config)
        ledger.answer(conversation)

        agent = lead()
        state = await agents.RunState.from_string(agent, paused.to_state().to_string())
        state.approve(state.get_interruptions()[0])
        return await agents.Runner.run(agent, state, run_config=config)

    assert "refund ran" in asyncio.run(run()).final_output
    assert script.ran() == ["refund"]


def test_server_of_an_undeclared_openai_agent_is_guarded(conversation):
    shelf = Shelf()

    @agents.function_tool
    async def delegate(task: str) -> str:
        helper = agents.Agent(name="helper", model=oa.Scripted(), mcp_servers=[shelf])
        return (await agents.Runner.run(helper, task)).final_output

    lead = agents.Agent(name="lead", model=oa.Scripted(), tools=[delegate])
    work = prompt([delegation([call("drop")], [call("miss")])])
    guard_agent(lead, session=conversation, **PATIENT)
    asyncio.run(agents.Runner.run(lead, work))

    assert shelf.ran == ["miss"]
    outcomes = {row["tool"]: row["outcome"] for row in ledger.calls(conversation)}
    assert outcomes == {
        "delegate": "succeeded",
        "shelf/drop": "none",
        "shelf/miss": "failed",
    }


def test_openai_server_tool_pauses(conversation, relay):
    relay.verdicts["look"], shelf = "require_approval", Shelf()
    agent = agents.Agent(name="lead", model=oa.Scripted(), mcp_servers=[shelf])
    guard_agent(agent, session=conversation, pause=True, relay=relay.client())

    state = asyncio.run(approved_in_the_sdk(agent, prompt([call("look")]), None))
    relay.verdicts["look"] = "allow"
    asyncio.run(agents.Runner.run(agent, state))

    assert (shelf.ran, len(relay.questions)) == (["look"], 2)


def test_pydantic_sub_agent_with_its_own_guard_is_asked_for_once(conversation):
    own = [ProoflineCapability(**PATIENT)]
    helper = pydantic_ai.Agent(MODEL, tools=script.TOOLS, capabilities=own, name="own")

    async def delegate(task: str) -> str:
        script.note("delegate")
        return (await helper.run(task)).output

    lead = pydantic_ai.Agent(MODEL, tools=[delegate], capabilities=own)
    asyncio.run(lead.run(prompt([delegation([SEARCH])]), conversation_id=conversation))

    assert ledger.allowed(conversation) == [
        ("", YOU, "delegate"),
        ("/own", YOU, "search"),
    ]


@pytest.mark.parametrize("include_plugins", [True, False])
def test_adk_agent_tool_is_guarded(conversation, include_plugins):
    helper = LlmAgent(name="helper", model=adk.Model(), tools=script.TOOLS)
    tools = [AgentTool(helper, include_plugins=include_plugins)]
    lead = LlmAgent(name="lead", model=adk.Model(), tools=tools)

    run_adk(lead, conversation, [call("helper", request=prompt([DROP], [SEARCH]))])

    assert script.ran() == ["search"]
    assert recorded(conversation) == [
        ("", "helper", "allow"),
        ("/helper", "drop", "deny"),
        ("/helper", "search", "allow"),
    ]


def test_adk_call_that_the_kit_holds_back_is_not_asked_for(conversation):
    tools = [FunctionTool(script.refund, require_confirmation=True)]
    lead = LlmAgent(name="lead", model=adk.Model(), tools=tools)

    assert run_adk(lead, conversation, [REFUND]) == script.PAUSED
    assert recorded(conversation) == []


def test_strands_agent_as_a_tool_is_guarded(conversation):
    plugins = [proofline_strands.ProoflinePlugin(session=conversation, **PATIENT)]
    tools = [st.agent_of("helper", st.TOOLS).as_tool()]
    lead = st.agent_of("lead", tools, plugins=plugins)

    lead(prompt([call("helper", input=prompt([DROP]))]))

    assert recorded(conversation) == [
        ("", "helper", "allow"),
        ("/helper", "drop", "deny"),
    ]


def pay_in_pydantic(decorate, options):
    def pay(ctx: pydantic_ai.RunContext[dict], customer: int, amount: int = 5) -> str:
        raise KeyError(customer)

    own = [ProoflineCapability(**options)] if options else []
    agent = pydantic_ai.Agent(MODEL, tools=[decorate(pay)], capabilities=own)
    with pytest.raises(KeyError):
        asyncio.run(agent.run(prompt([call("pay", customer=7)]), deps={"key": "zebra"}))


def pay_in_adk(decorate, options):
    def pay(tool_context: ToolContext, customer: int, amount: int = 5) -> str:
        raise KeyError(customer)

    agent = LlmAgent(name="lead", model=adk.Model(), tools=[decorate(pay)])
    own = [google_adk.ProoflinePlugin(**options)] if options else []
    work = [Part(text=prompt([call("pay", customer=7)]))]
    with pytest.raises(KeyError):
        asyncio.run(adk.send(adk.runner_of(agent, own), "own", work))


def pay_in_strands(decorate, options):
    def pay(tool_context: strands.ToolContext, customer: int, amount: int = 5) -> str:
        raise KeyError(customer)

    own = [proofline_strands.ProoflinePlugin(**options)] if options else []
    tools = [strands.tool(context=True)(decorate(pay))]
    st.agent_of("lead", tools, plugins=own)(prompt([call("pay", customer=7)]))


@pytest.mark.parametrize("pay", [pay_in_pydantic, pay_in_adk, pay_in_strands])
@pytest.mark.parametrize("by", ["adapter", "decorator", "both"])
def test_context_is_no_argument_and_a_failure_is_reported(relay, pay, by):
    options = {"session": "run", "relay": relay.client()}
    decorate = (lambda it: it) if by == "adapter" else proofline.guarded(**options)

    pay(decorate, None if by == "decorator" else options)

    [asked], [outcome] = relay.questions, relay.outcomes.values()
    arguments = {**asked["arguments"], **asked.get("defaults", {})}
    assert arguments == {"customer": 7, "amount": 5}
    assert "arguments_incomplete" not in asked
    assert (outcome["status"], outcome["error_type"]) == ("failed", "KeyError")


def hosted_in_langchain(options):
    middleware = [ProoflineMiddleware(**options)]
    agent = create_agent(lc.Model(), [{"type": "web_search"}], middleware=middleware)
    agent.invoke(lc.task(prompt()))


def remote_in_deep_agent(options):
    remote = {"name": "far", "description": "Is far.", "graph_id": "far"}
    middleware = [ProoflineMiddleware(**options)]
    deep = create_deep_agent(lc.Model(), middleware=middleware, subagents=[remote])
    asyncio.run(deep.ainvoke(lc.task(prompt())))


def hosted_in_openai(options):
    tools = [agents.WebSearchTool()]
    agent = agents.Agent(name="hosted", model=oa.Scripted(), tools=tools)
    asyncio.run(agents.Runner.run(guard_agent(agent, **options), prompt()))


def external_in_pydantic(options):
    external = pydantic_ai.ExternalToolset([pydantic_ai.ToolDefinition(name="locate")])
    own = [ProoflineCapability(**options)]
    pydantic_ai.Agent(MODEL, toolsets=[external], capabilities=own).run_sync(prompt())


def hosted_in_pydantic(options):
    own = [ProoflineCapability(**options), NativeTool(pydantic_ai.CodeExecutionTool())]
    pydantic_ai.Agent(MODEL, capabilities=own).run_sync(prompt())


def in_adk(options, **parts):
    agent = LlmAgent(name="lead", model=adk.Model(model="gemini-scripted"), **parts)
    runner = adk.runner_of(agent, [adk.ProoflinePlugin(**options)])
    asyncio.run(adk.send(runner, "own", [adk.Part(text=prompt())]))


def executor_in_adk(options):
    in_adk(options, code_executor=UnsafeLocalCodeExecutor())


def hosted_in_adk(options):
    in_adk(options, tools=[google_search])


def hosted_in_strands(options):
    class Searching(st.Scripted):
        def get_config(self):
            return {"params": {"tools": [{"type": "web_search"}]}}

    strands.Agent(Searching(), plugins=[proofline_strands.ProoflinePlugin(**options)])


@pytest.mark.parametrize(
    ("run", "name"),
    [
        (hosted_in_langchain, "web_search"),
        (remote_in_deep_agent, "start_async_task"),
        (hosted_in_openai, "web_search"),
        (external_in_pydantic, "locate"),
        (hosted_in_pydantic, "code_execution"),
        (executor_in_adk, "code_executor"),
        (hosted_in_adk, "google_search"),
        (hosted_in_strands, "web_search"),
    ],
)
def test_unguarded_part_must_be_listed_and_is_a_gap(relay, run, name):
    options = {"session": "run", "relay": relay.client()}
    with pytest.raises(RuntimeError, match=rf"unguarded=\['{name}'\]"):
        run(options)

    run({**options, "unguarded": [name]})

    assert options["relay"].flush(script.TIMEOUT_S)
    [gap] = [it["annotation"] for it in relay.events if "annotation" in it]
    assert json.loads(gap["value"])["connector"] == f"unguarded: {name}"
