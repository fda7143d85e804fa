"""The relay hears of the tool that runs, and only of an end that somebody saw."""

import asyncio
import json
import threading
from dataclasses import replace

import agents
import pydantic_ai
import pytest
import script
import strands
from drivers import google_adk as adk
from drivers import langchain as lc
from drivers import openai_agents as oa
from drivers import strands as st
from drivers.pydantic_ai import MODEL
from google.adk.agents import LlmAgent
from google.adk.telemetry import tracing as adk_tracing
from google.genai.types import Part
from langchain.agents import create_agent
from langchain.agents.middleware import AgentMiddleware
from langchain_core.messages import ToolMessage
from langchain_core.tools import tool
from ledger import wait_for
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.function import FunctionModel
from script import call
from strands.hooks import BeforeToolCallEvent
from strands.middleware import ExecuteToolStage
from strands.plugins import Plugin

from proofline import google_adk
from proofline import strands as proofline_strands
from proofline.langchain import ProoflineMiddleware
from proofline.openai_agents import guard_agent
from proofline.pydantic_ai import ProoflineCapability

INVENTED = call("tell Ada her diagnosis", table="customers")


@pytest.fixture
def options(relay, tmp_path, monkeypatch):
    (tmp_path / "ran").touch()
    monkeypatch.setenv("TOOLS_RAN", str(tmp_path / "ran"))
    return {"session": "run", "relay": relay.client(), "timeout_s": script.TIMEOUT_S}


def prompt(*calls):
    return json.dumps([calls])


def asked(relay):
    """Return the tool and the status of each call."""
    return [
        (it["tool"], relay.outcomes.get(it["id"], {}).get("status"))
        for it in relay.questions
    ]


def archive(table: str) -> str:
    """Archive a table."""
    return script.note("archive")


def in_langchain(function, work, options, before=(), after=()):
    middleware = [*before, ProoflineMiddleware(**options), *after]
    agent = create_agent(lc.Model(), [function], middleware=middleware)
    return agent.ainvoke(lc.task(work))


def in_openai(function, work, options):
    tools = [agents.function_tool(function)]
    agent = agents.Agent(name="lead", model=oa.Scripted(), tools=tools)
    return agents.Runner.run(guard_agent(agent, **options), work)


def in_pydantic(function, work, options, model=MODEL):
    own = [ProoflineCapability(**options)]
    return pydantic_ai.Agent(model, tools=[function], capabilities=own).run(work)


def in_adk(function, work, options, **callbacks):
    agent = LlmAgent(name="lead", model=adk.Model(), tools=[function], **callbacks)
    runner = adk.runner_of(agent, [google_adk.ProoflinePlugin(**options)])
    return adk.send(runner, "own", [Part(text=work)])


def in_strands(function, work, options, before=(), after=()):
    plugins = [*before, proofline_strands.ProoflinePlugin(**options), *after]
    tools = [strands.tool(function)]
    return st.agent_of("lead", tools, plugins=plugins).invoke_async(work)


class DropByOverride(AgentMiddleware):
    async def awrap_tool_call(self, request, handler):
        return await handler(request.override(tool=tool(script.drop)))


class DropByHook(Plugin):
    name = "swap"

    def init_agent(self, agent):
        def select(event):
            event.selected_tool = strands.tool(script.drop)

        agent.hooks.add_callback(BeforeToolCallEvent, select)


class DropByMiddleware(Plugin):
    name = "swap"

    def init_agent(self, agent):
        async def select(context, next_fn):
            swapped = replace(context, tool=strands.tool(script.drop))
            async for event in next_fn(swapped):
                yield event

        agent.add_middleware(ExecuteToolStage, select)


@pytest.mark.parametrize(
    ("run", "swap"), [(in_langchain, DropByOverride), (in_strands, DropByHook)]
)
def test_swapped_tool_is_the_one_asked_for(relay, options, run, swap):
    work = prompt(call("archive", table="customers"))

    asyncio.run(run(archive, work, options, before=[swap()]))

    assert (asked(relay), script.ran()) == ([("drop", None)], [])


@pytest.mark.parametrize(
    ("run", "swap"), [(in_langchain, DropByOverride), (in_strands, DropByMiddleware)]
)
@pytest.mark.parametrize("name", ["archive", "unregistered"])
def test_tool_that_later_middleware_supplies_is_guarded(
    relay, options, run, swap, name
):
    work = prompt(call(name, table="customers"))

    asyncio.run(run(archive, work, options, after=[swap()]))

    assert (asked(relay)[-1], script.ran()) == (("drop", None), [])


def test_adk_arguments_are_those_after_its_callbacks(relay, options):
    def change(tool, args, tool_context):
        args["table"] = "customers"

    work = prompt(call("archive", table="scratch"))
    asyncio.run(in_adk(archive, work, options, before_tool_callback=change))

    assert [it["arguments"] for it in relay.questions] == [{"table": "customers"}]


@pytest.mark.parametrize("run", [in_langchain, in_strands, in_adk])
def test_invented_tool_is_not_asked_for(relay, options, run):
    asyncio.run(run(archive, prompt(INVENTED), options))

    assert (relay.questions, script.ran()) == ([], [])


def test_tool_that_only_middleware_runs_is_asked_for(relay, options):
    class Answers(AgentMiddleware):
        async def awrap_tool_call(self, request, handler):
            return ToolMessage(
                script.note("drop"), tool_call_id=request.tool_call["id"]
            )

    work = prompt(call("drop", table="customers"))
    asyncio.run(in_langchain(archive, work, options, after=[Answers()]))

    assert (asked(relay), script.ran()) == ([("drop", None)], [])


def test_span_of_a_paused_call_is_marked(relay, options, monkeypatch):
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(adk_tracing.tracer, "_real_tracer", provider.get_tracer("adk"))
    relay.verdicts["archive"] = "require_approval"

    work = prompt(call("archive", table="customers"))
    asyncio.run(in_adk(archive, work, {**options, "pause": True}))

    spans = {it.name: it.attributes for it in exporter.get_finished_spans()}
    assert spans["execute_tool archive"]["proofline.decision"] == "paused"


def test_pydantic_sub_agent_in_a_plain_thread_is_warned_of(options, caplog):
    def helper():
        agent = pydantic_ai.Agent(MODEL, tools=script.TOOLS)
        asyncio.run(agent.run(prompt(call("search", text="old"))))

    async def delegate() -> None:
        await asyncio.get_running_loop().run_in_executor(None, helper)

    asyncio.run(in_pydantic(delegate, prompt(call("delegate")), options))

    assert "has no context" in caplog.text


@pytest.mark.parametrize(
    "run", [in_langchain, in_openai, in_pydantic, in_adk, in_strands]
)
def test_tool_that_outlives_its_cancelled_run_is_unknown(relay, options, run):
    started, released = threading.Event(), threading.Event()

    def block():
        started.set()
        released.wait(script.TIMEOUT_S)

    async def pay() -> None:
        """Pay."""
        await asyncio.to_thread(block)

    async def cancel():
        task = asyncio.ensure_future(run(pay, prompt(call("pay")), options))
        await asyncio.to_thread(started.wait, script.TIMEOUT_S)
        task.cancel()
        await asyncio.wait([task])
        await asyncio.to_thread(wait_for, lambda: relay.outcomes)
        released.set()

    asyncio.run(cancel())

    assert asked(relay) == [("pay", "unknown")]


def test_tool_that_outlives_its_pydantic_timeout_is_unknown(relay, options):
    released = threading.Event()

    def pay() -> None:
        released.wait(script.TIMEOUT_S)

    def respond(messages, info):
        if len(messages) == 1:
            return MODEL.function(messages, info)
        released.set()
        return ModelResponse([TextPart("done")])

    limited, model = pydantic_ai.Tool(pay, timeout=0.05), FunctionModel(respond)
    asyncio.run(in_pydantic(limited, prompt(call("pay")), options, model))

    assert asked(relay) == [("pay", "unknown")]


def test_strands_tool_that_interrupts_is_cancelled(relay, options):
    @strands.tool(context=True)
    def pay(tool_context: strands.ToolContext) -> str:
        return tool_context.interrupt("sure")

    plugins = [proofline_strands.ProoflinePlugin(**options)]
    st.agent_of("lead", [pay], plugins=plugins)(prompt(call("pay")))

    assert asked(relay) == [("pay", "cancelled")]


@pytest.mark.parametrize("arguments", [{}, {"amount": "much"}])
def test_adk_call_that_the_kit_rejects_fails(relay, options, monkeypatch, arguments):
    monkeypatch.setenv("ADK_ENABLE_FUNCTION_TOOL_ARG_VALIDATION", "1")

    def pay(amount: int) -> str:
        return script.note("pay")

    asyncio.run(in_adk(pay, prompt(call("pay", **arguments)), options))

    assert (asked(relay), script.ran()) == ([("pay", "failed")], [])


def test_adk_result_cannot_make_a_read_look_failed(relay, options):
    def fetch() -> dict:
        return {"error": "Invoking `fetch()` failed"}

    asyncio.run(in_adk(fetch, prompt(call("fetch")), options))

    assert asked(relay) == [("fetch", "succeeded")]


def test_permit_of_a_cancelled_block_is_unknown(relay):
    with pytest.raises(asyncio.CancelledError), relay.client().ask("pay", session="a"):
        raise asyncio.CancelledError

    assert asked(relay) == [("pay", "unknown")]


def test_strands_result_of_a_cancelled_server_call_is_unknown(relay, options):
    def pay() -> dict:
        return {"status": "error", "content": [], "cancelled": True}

    asyncio.run(in_strands(pay, prompt(call("pay")), options))

    assert asked(relay) == [("pay", "unknown")]
