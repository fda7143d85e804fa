"""The middleware in real agents of LangChain, and in a graph of LangGraph."""

import asyncio
import datetime
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from langchain.agents import create_agent
from langchain.tools import ToolRuntime
from langchain_core.language_models.fake_chat_models import FakeMessagesListChatModel
from langchain_core.messages import AIMessage
from langchain_core.runnables import RunnableConfig
from langchain_core.tools import BaseTool, StructuredTool
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command, interrupt
from pydantic import BaseModel

from proofline import access_token, carry, guarded, session
from proofline.langchain import ProoflineMiddleware

TASK = {"messages": [("user", "Clean up.")]}
THREAD = {"configurable": {"thread_id": "run-1"}}


class Script(FakeMessagesListChatModel):
    def bind_tools(self, *_, **__):
        return self


def script(*turns):
    """Return a model that calls a tool each turn, and then ends."""
    calls = [
        AIMessage("", tool_calls=[{"name": name, "args": args, "id": id}])
        for name, args, id in turns
    ]
    return Script(responses=[*calls, AIMessage("Done.")])


def last_tool_message(state):
    return next(
        message for message in reversed(state["messages"]) if message.type == "tool"
    )


async def called(agent, config):
    return await agent.ainvoke(TASK, config)


@pytest.mark.parametrize(
    "invoke",
    [lambda *it: it[0].invoke(TASK, it[1]), lambda *it: asyncio.run(called(*it))],
)
def test_only_allowed_calls_run_model_sees_why(relay, invoke):
    ran = []

    def search(text: str) -> dict:
        """Search."""
        ran.append(text)
        return {"found": 3}

    def drop(table: str) -> str:
        """Drop a table."""
        ran.append(table)
        return "gone"

    turns = [
        ("search", {"text": "old"}, "call-1"),
        ("drop", {"table": "customers"}, "call-2"),
    ]
    ask = ProoflineMiddleware(relay=relay.client())
    said = last_tool_message(
        invoke(create_agent(script(*turns), [search, drop], middleware=[ask]), THREAD)
    )

    assert ran == ["old"]
    assert (said.content, said.status, said.tool_call_id) == (
        "drop: deny",
        "error",
        "call-2",
    )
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


def test_without_a_relay_nothing_runs(relay):
    ran = []

    def search(text: str) -> str:
        """Search."""
        ran.append(text)
        return "found"

    relay.reachable = False
    ask = ProoflineMiddleware(relay=relay.client(), timeout_s=0.1)
    agent = create_agent(
        script(("search", {"text": "old"}, "call-1")), [search], middleware=[ask]
    )
    assert "does not answer" in last_tool_message(agent.invoke(TASK, THREAD)).content
    assert not ran


def test_run_without_a_thread_needs_a_session(relay):
    def search(text: str) -> str:
        """Search."""
        return "found"

    def agent(**options):
        ask = ProoflineMiddleware(relay=relay.client(), **options)
        return create_agent(
            script(("search", {"text": "old"}, "call-1")), [search], middleware=[ask]
        )

    with pytest.raises(ValueError, match="no session"):
        agent().invoke(TASK)
    assert not relay.questions
    agent(
        session=lambda request: f"of-{request.tool_call['id']}", subject="00u1"
    ).invoke(TASK)
    assert (relay.questions[0]["session"], relay.questions[0]["subject"]) == (
        "of-call-1",
        "00u1",
    )


def test_each_named_agent_has_a_session(relay):
    def search(text: str) -> str:
        """Search."""
        return "found"

    ask = ProoflineMiddleware(relay=relay.client(), name_agents=True)
    reader = create_agent(
        script(("search", {"text": "old"}, "call-1")),
        [search],
        middleware=[ask],
        name="reader",
    )

    def ask_reader() -> str:
        """Ask the reader."""
        return reader.invoke(TASK)["messages"][-1].content

    lead = create_agent(
        script(("ask_reader", {}, "call-2")),
        [ask_reader],
        middleware=[ask],
        name="lead",
    )
    lead.invoke(TASK, THREAD)
    asked = [
        (question["tool"], question["agent"], question["session"])
        for question in relay.questions
    ]
    assert asked == [
        ("ask_reader", "lead", "run-1/lead"),
        ("search", "reader", "run-1/reader"),
    ]


def test_failures_and_interrupts_are_reported(relay):
    ran = []

    def fail() -> str:
        """Fail."""
        raise KeyError("customer")

    def pay(amount: int) -> str:
        """Pay."""
        answer = interrupt("Sure?")
        ran.append(amount)
        return answer

    ask = ProoflineMiddleware(relay=relay.client())
    with pytest.raises(KeyError):
        create_agent(script(("fail", {}, "call-1")), [fail], middleware=[ask]).invoke(
            TASK, THREAD
        )
    turns = [("pay", {}, "call-2"), ("pay", {"amount": 5}, "call-3")]
    agent = create_agent(
        script(*turns), [pay], middleware=[ask], checkpointer=InMemorySaver()
    )
    agent.invoke(TASK, THREAD)
    assert not ran
    agent.invoke(Command(resume="yes"), THREAD)

    assert ran == [5]
    outcomes = [
        (question["call_id"], relay.outcomes[question["id"]])
        for question in relay.questions
    ]
    assert [
        (id, outcome["status"], outcome.get("error_type")) for id, outcome in outcomes
    ] == [
        ("call-1", "failed", "KeyError"),
        ("call-2", "failed", None),
        ("call-3", "cancelled", "GraphInterrupt"),
        ("call-3", "succeeded", None),
    ]


def test_custom_graph_tool_node_is_guarded(relay):
    ran = []

    def drop(table: str) -> str:
        """Drop a table."""
        ran.append(table)
        return "gone"

    ask = ProoflineMiddleware(relay=relay.client())
    graph = StateGraph(MessagesState)
    graph.add_node(
        ToolNode(
            [drop],
            wrap_tool_call=ask.wrap_tool_call,
            awrap_tool_call=ask.awrap_tool_call,
        )
    )
    graph.add_edge(START, "tools")
    call = {"name": "drop", "args": {"table": "customers"}, "id": "call-1"}
    state = graph.compile().invoke(
        {"messages": [AIMessage("", tool_calls=[call])]}, THREAD
    )
    assert last_tool_message(state).content == "drop: deny"
    assert not ran


@pytest.mark.parametrize(
    "invoke",
    [lambda *it: it[0].invoke(TASK, it[1]), lambda *it: asyncio.run(called(*it))],
)
def test_session_reaches_graph_threads(relay, invoke):
    def search(text: str) -> str:
        """Search."""
        return text

    ask = ProoflineMiddleware(relay=relay.client())
    with session("night-7", subject="dana", prompt="Clean up."):
        invoke(
            create_agent(
                script(("search", {"text": "old"}, "call-1")),
                [search],
                middleware=[ask],
            ),
            THREAD,
        )
    asked = [
        (question["session"], question["subject"], question["prompt"])
        for question in relay.questions
    ]
    assert asked == [("night-7", "dana", "Clean up.")]


def test_missing_session_never_uses_thread_id(
    relay,
):
    def search(text: str) -> str:
        """Search."""
        return text

    def run():
        ask = ProoflineMiddleware(relay=relay.client())
        create_agent(
            script(("search", {"text": "old"}, "call-1")), [search], middleware=[ask]
        ).invoke(TASK, THREAD)

    with session("night-7", purpose="invoices"), ThreadPoolExecutor(1) as pool:
        with pytest.raises(ValueError, match="no session"):
            pool.submit(run).result()
        pool.submit(carry(run)).result()
    assert [
        (question["session"], question["purpose"]) for question in relay.questions
    ] == [("night-7", "invoices")]


class Customer(BaseModel):
    id: int
    since: datetime.date


@pytest.mark.parametrize(
    "invoke",
    [lambda *it: it[0].invoke(TASK, it[1]), lambda *it: asyncio.run(called(*it))],
)
def test_defaults_and_typed_results_are_sent_as_json(relay, invoke):
    def look(config: RunnableConfig, id: int = 7) -> Customer:
        """Look."""
        assert config["configurable"]["thread_id"] == thread
        return Customer(id=id, since=datetime.date(2020, 1, 1))

    class Counter(BaseTool):
        calls: int = 0

        def _run(self):
            self.calls += 1
            return {"day": datetime.date(2020, 1, 2)}

    thread, counter = uuid.uuid4(), Counter(name="count", description="Count.")
    model = script(("look", {}, "call-1"), ("count", {}, "call-2"))
    agent = create_agent(
        model, [look, counter], middleware=[ProoflineMiddleware(relay=relay.client())]
    )
    invoke(agent, {"configurable": {"thread_id": thread}})
    assert counter.calls == 1
    assert (relay.questions[0]["session"], relay.questions[0]["defaults"]) == (
        str(thread),
        {"id": 7},
    )
    results = [outcome["result"] for outcome in relay.outcomes.values()]
    assert results == [{"id": 7, "since": "2020-01-01"}, {"day": "2020-01-02"}]


@pytest.mark.parametrize(("given", "server"), [(None, "crm"), ("own", "own")])
def test_mcp_tool_reports_server_and_full_result(relay, given, server):
    blocks = [{"type": "text", "text": "Ada"}]
    # As `langchain.mcp` makes it.
    tool = StructuredTool(
        name="look",
        args_schema={
            "type": "object",
            "properties": {"amount": {"type": "integer", "default": 1}},
        },
        func=lambda: (blocks, {"structured_content": {"id": 7}}),
        response_format="content_and_artifact",
        metadata={"mcp": {"server": {"name": "crm"}}},
    )
    ask = ProoflineMiddleware(relay=relay.client(), server=given)
    create_agent(script(("look", {}, "call-1")), [tool], middleware=[ask]).invoke(
        TASK, THREAD
    )
    (asked,) = relay.questions
    assert (asked["server"], "defaults" in asked) == (server, False)
    assert relay.outcomes[asked["id"]]["result"] == {
        "content": blocks,
        "structuredContent": {"id": 7},
    }


def test_text_stays_and_blocks_are_renamed(relay):
    blocks = [{"type": "text", "text": '{"id": 7}'}]

    def text() -> str:
        """Look."""
        return blocks[0]["text"]

    def both():
        """Look."""
        return [*blocks, {"type": "image_url", "image_url": {"url": "docs://a.png"}}]

    model = script(("text", {}, "call-1"), ("both", {}, "call-2"))
    create_agent(
        model, [text, both], middleware=[ProoflineMiddleware(relay=relay.client())]
    ).invoke(TASK, THREAD)
    media = {"type": "resource", "resource": {"blob": ""}}
    assert [outcome["result"] for outcome in relay.outcomes.values()] == [
        '{"id": 7}',
        {"content": [*blocks, media], "structuredContent": None},
    ]


def test_injected_arguments_are_not_sent(relay):
    @guarded(session="run-1", relay=relay.client())
    def search(text: str, runtime: ToolRuntime, config: RunnableConfig) -> str:
        """Search."""
        return runtime.tool_call_id

    state = create_agent(
        script(("search", {"text": "old"}, "call-1")), [search]
    ).invoke(TASK)
    assert last_tool_message(state).content == "call-1"
    assert relay.questions[0]["arguments"] == {"text": "old"}


def test_sub_agents_are_children_with_own_prompts(
    relay,
):
    def search() -> str:
        """Search."""
        return "found"

    ask = ProoflineMiddleware(
        relay=relay.client(),
        name_agents=True,
        prompt=lambda it: it.state["messages"][0].content,
    )

    def delegate() -> str:
        """Ask two readers."""
        for name in ("one", "two"):
            reader = create_agent(
                script(("search", {}, name)), [search], middleware=[ask], name=name
            )
            reader.invoke({"messages": [("user", "Written by the lead.")]})
        return "done"

    with session("run", subject="dana", prompt="Clean up."):
        create_agent(
            script(("delegate", {}, "call-1")),
            [delegate],
            middleware=[ask],
            name="lead",
        ).invoke(TASK)
    asked = [
        (it["session"], it["parent_session"], it["subject"]) for it in relay.questions
    ]
    assert asked == [
        ("run/lead", "run", "dana"),
        ("run/one", "run/lead", "dana"),
        ("run/two", "run/lead", "dana"),
    ]
    assert [
        it["prompt"] for it in relay.events if it["session"] == "run" and "prompt" in it
    ] == ["Clean up."]


def test_argument_can_be_excluded_or_encoded(relay):
    def search(text: str, cursor: str) -> str:
        """Search."""
        return text + cursor

    ask = ProoflineMiddleware(
        relay=relay.client(), exclude=["cursor"], encode={"text": str.upper}
    )
    model = script(("search", {"text": "old", "cursor": "7"}, "call-1"))

    assert (
        last_tool_message(
            create_agent(model, [search], middleware=[ask]).invoke(TASK, THREAD)
        ).content
        == "old7"
    )
    assert relay.questions[0]["arguments"] == {"text": "OLD"}


def test_allow_after_cancellation_is_reported(relay, cancel_while_waiting):
    def pay() -> str:
        """Pay."""
        pytest.fail("the tool ran")

    ask = ProoflineMiddleware(relay=relay.client(), wait_s=600)
    agent = create_agent(script(("pay", {}, "call-1")), [pay], middleware=[ask])

    assert cancel_while_waiting(called(agent, THREAD)) == [{"status": "cancelled"}]


@pytest.mark.parametrize(
    "invoke",
    [lambda *it: it[0].invoke(TASK, it[1]), lambda *it: asyncio.run(called(*it))],
)
def test_tool_gets_its_access_token(relay, invoke):
    seen = []

    def search(text: str) -> str:
        """Search."""
        seen.append(access_token())
        return "found"

    relay.tokens["search"] = "a-token"
    model = script(("search", {"text": "old"}, "call-1"))
    ask = ProoflineMiddleware(relay=relay.client())
    state = invoke(create_agent(model, [search], middleware=[ask]), THREAD)

    assert seen == ["a-token"]
    assert "a-token" not in repr(state)
