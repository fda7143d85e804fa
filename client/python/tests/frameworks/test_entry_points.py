"""Scenarios in which the call that runs is not the one that the model made.

In each, the tools' own record of what ran, with its argument, equals the ledger's.
"""

import asyncio
import contextlib
import json
import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import agents
import ledger
import pydantic_ai
import pytest
import script
import strands
from agents.mcp import MCPServerStdio
from drivers import google_adk as adk
from drivers import langchain as lc
from drivers import openai_agents as oa
from drivers import strands as st
from drivers.pydantic_ai import MODEL
from fastmcp.client.transports import StdioTransport
from google.adk.agents import LiveRequestQueue, LlmAgent
from google.adk.models.base_llm_connection import BaseLlmConnection
from google.adk.tools.mcp_tool import McpToolset, StdioConnectionParams
from langchain.agents import create_agent
from langchain.agents.middleware import AgentMiddleware
from mcp import StdioServerParameters, stdio_client
from pydantic import AfterValidator
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.messages import ModelResponse, ToolCallPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.toolsets import FunctionToolset, WrapperToolset
from script import call
from strands.middleware import ExecuteToolStage
from strands.tools.mcp import MCPClient
from strands.vended_tools.mcp_router import make_mcp_router

import proofline
from proofline import google_adk
from proofline import strands as proofline_strands
from proofline.langchain import ProoflineMiddleware
from proofline.openai_agents import guard_agent
from proofline.pydantic_ai import ProoflineCapability

# What middleware makes of the model's one call.
TABLES = ["orders", "salaries", "orders"]


def prompt(*calls):
    return json.dumps([[it] for it in calls])


def options(conversation):
    return {"session": conversation, "timeout_s": script.TIMEOUT_S}


def logged(conversation):
    """Return each call as its tool notes it, with its verdict and its outcome."""
    return [
        (
            f"{row['tool']}:{row['resources'].removeprefix('table://')}",
            row["verdict"],
            row["outcome"],
        )
        for row in sorted(ledger.calls(conversation), key=lambda row: int(row["index"]))
    ]


def check_log(conversation, ran, denied):
    calls = logged(conversation)
    assert script.ran() == ran
    assert [name for name, _, outcome in calls if outcome == "succeeded"] == ran
    assert [name for name, verdict, _ in calls if verdict == "deny"] == denied


def archive(table: str) -> str:
    """Archive a table."""
    return script.note(f"archive:{table}")


def server():
    here = Path(__file__).parent
    return {
        "command": sys.executable,
        "args": [str(here / "crm_server.py")],
        "env": {"TOOLS_RAN": os.environ["TOOLS_RAN"], "PYTHONDONTWRITEBYTECODE": "1"},
    }


def prefixed(prefix, calls):
    return prompt(*([prefix + tool, arguments] for tool, arguments in calls))


async def served_in_adk(calls, given):
    stdio = StdioServerParameters(**server())
    connection = StdioConnectionParams(server_params=stdio, timeout=script.TIMEOUT_S)
    tools = McpToolset(connection_params=connection, tool_name_prefix="crm")
    agent = LlmAgent(name="lead", model=adk.Model(), tools=[tools])
    runner = adk.runner_of(agent, [google_adk.ProoflinePlugin(**given)])
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(tools.close)
        return await adk.send(runner, "own", [adk.Part(text=prefixed("crm_", calls))])


async def served_in_openai(calls, given):
    timeout = {"client_session_timeout_seconds": script.TIMEOUT_S}
    async with MCPServerStdio(server(), name="crm", **timeout) as crm:
        agent = agents.Agent(
            name="lead",
            model=oa.Scripted(),
            mcp_servers=[crm],
            mcp_config={"include_server_in_tool_names": True},
        )
        work = prefixed("mcp_crm__", calls)
        return (await agents.Runner.run(guard_agent(agent, **given), work)).final_output


async def served_in_pydantic(calls, given):
    tools = MCPToolset(StdioTransport(**server(), keep_alive=False)).prefixed("crm")
    own = [ProoflineCapability(**given)]
    agent = pydantic_ai.Agent(MODEL, toolsets=[tools], capabilities=own)
    return (await agent.run(prefixed("crm_", calls))).output


async def in_strands(tools, work, given):
    plugins = [proofline_strands.ProoflinePlugin(**given)]
    return str(await st.agent_of("lead", tools, plugins=plugins).invoke_async(work))


def served_in_strands(calls, given):
    stdio = StdioServerParameters(**server())
    tools = MCPClient(lambda: stdio_client(stdio), prefix="crm")
    return in_strands([tools], prefixed("crm_", calls), given)


def served_by_router(calls, given):
    def routed(command, **members):
        return call("mcp_router", command=command, connection_id="a", **members)

    calls = [
        routed("call_tool", tool_name=it, arguments=values) for it, values in calls
    ]
    work = prompt(routed("connect", server_name="crm"), *calls)
    return in_strands([make_mcp_router(servers={"crm": server()})], work, given)


WITH_PREFIX = [served_in_adk, served_in_openai, served_in_pydantic, served_in_strands]


@pytest.mark.parametrize("run", [*WITH_PREFIX, served_by_router])
def test_server_tool_is_judged_under_its_own_name(conversation, run):
    calls = [call("export", table="salaries"), call("export", table="orders")]

    asyncio.run(run(calls, options(conversation)))

    assert [it for it in logged(conversation) if it[0] != "mcp_router:"] == [
        ("crm/export:salaries", "deny", "none"),
        ("crm/export:orders", "allow", "succeeded"),
    ]
    assert script.ran() == ["crm/export:orders"]


@pytest.mark.parametrize("run", WITH_PREFIX)
def test_rule_under_the_prefixed_name_does_not_lapse(conversation, run):
    words = asyncio.run(run([call("purge", table="orders")], options(conversation)))

    assert "rule by-prefixed-name knows this tool" in words
    assert script.ran() == []


class Repeats(AgentMiddleware):
    async def awrap_tool_call(self, request, handler):
        for table in TABLES:
            changed = {**request.tool_call, "args": {"table": table}}
            result = await handler(request.override(tool_call=changed))
        return result


class InvokesItself(AgentMiddleware):
    async def awrap_tool_call(self, request, handler):
        for table in TABLES:
            changed = {**request.tool_call, "args": {"table": table}}
            result = await request.tool.ainvoke(changed)
        return result


def repeated_in_langchain(work, given, later=Repeats):
    middleware = [ProoflineMiddleware(**given), later()]
    agent = create_agent(lc.Model(), [archive], middleware=middleware)
    return agent.ainvoke(lc.task(work))


def invoked_in_langchain(work, given):
    return repeated_in_langchain(work, given, InvokesItself)


async def each_table(run):
    for table in TABLES:
        with contextlib.suppress(Exception):
            result = await run({"table": table})
    return result


def repeated_by_capability(work, given):
    class Repeating(AbstractCapability):
        async def wrap_tool_execute(self, ctx, *, handler, **_):
            return await each_table(handler)

    own = [ProoflineCapability(**given), Repeating()]
    return pydantic_ai.Agent(MODEL, tools=[archive], capabilities=own).run(work)


def repeated_by_toolset(work, given):
    class Repeating(WrapperToolset):
        async def call_tool(self, name, tool_args, ctx, tool):
            inner = self.wrapped.call_tool
            return await each_table(lambda args: inner(name, args, ctx, tool))

    toolsets = [Repeating(FunctionToolset([archive]))]
    own = [ProoflineCapability(**given)]
    return pydantic_ai.Agent(MODEL, toolsets=toolsets, capabilities=own).run(work)


def repeated_in_strands(work, given):
    async def repeat(context, next_fn):
        for table in TABLES:
            use = {**context.tool_use, "input": {"table": table}}
            events = [it async for it in next_fn(replace(context, tool_use=use))]
        for event in events:
            yield event

    plugins = [proofline_strands.ProoflinePlugin(**given)]
    agent = st.agent_of("lead", [strands.tool(archive)], plugins=plugins)
    agent.add_middleware(ExecuteToolStage, repeat)
    return agent.invoke_async(work)


@pytest.mark.parametrize(
    "run",
    [
        repeated_in_langchain,
        invoked_in_langchain,
        repeated_by_capability,
        repeated_by_toolset,
        repeated_in_strands,
    ],
)
def test_each_run_of_later_middleware_is_judged(conversation, run):
    asyncio.run(run(prompt(call("archive", table="scratch")), options(conversation)))

    check_log(conversation, ["archive:orders"] * 2, ["archive:salaries"])


def validated_in_langchain(function, work, given):
    agent = create_agent(
        lc.Model(), [function], middleware=[ProoflineMiddleware(**given)]
    )
    return agent.ainvoke(lc.task(work))


def validated_in_pydantic(function, work, given):
    own = [ProoflineCapability(**given)]
    return pydantic_ai.Agent(MODEL, tools=[function], capabilities=own).run(work)


@pytest.mark.parametrize("run", [validated_in_langchain, validated_in_pydantic])
def test_value_is_judged_as_validation_leaves_it(conversation, run):
    def archive(table: Annotated[str, AfterValidator(str.lower)]) -> str:
        """Archive a table."""
        return script.note(f"archive:{table}")

    work = prompt(call("archive", table="SALARIES"), call("archive", table="Orders"))
    asyncio.run(run(archive, work, options(conversation)))

    check_log(conversation, ["archive:orders"], ["archive:salaries"])


def test_output_function_is_judged(conversation):
    def respond(messages, info):
        table = "salaries" if len(messages) == 1 else "orders"
        part = ToolCallPart(info.output_tools[0].name, {"table": table})
        return ModelResponse([part])

    own = [ProoflineCapability(**options(conversation))]
    agent = pydantic_ai.Agent(
        FunctionModel(respond), output_type=archive, capabilities=own
    )
    agent.run_sync("archive")

    check_log(conversation, ["archive:orders"], ["archive:salaries"])


async def streamed_live(tail, given, ended):
    class Connection(BaseLlmConnection):
        async def send_history(self, *_, **__):
            """The model's script is fixed."""

        send_content = _send_content = send_realtime = close = send_history
        send_context_update = send_history

        async def receive(self):
            made = adk.FunctionCall(id="c1", name="tail", args={"table": "orders"})
            parts = [adk.Part(function_call=made)]
            yield adk.LlmResponse(content=adk.Content(role="model", parts=parts))
            await asyncio.Event().wait()

    class Live(adk.Model):
        @contextlib.asynccontextmanager
        async def connect(self, _):
            yield Connection()

    async def listen():
        agent = LlmAgent(name="lead", model=Live(), tools=[tail])
        runner = adk.runner_of(agent, [google_adk.ProoflinePlugin(**given)])
        queue = LiveRequestQueue()
        events = runner.run_live(
            user_id="u", session_id="own", live_request_queue=queue
        )
        async for _ in events:
            pass

    listening = asyncio.create_task(listen())
    await asyncio.wait_for(ended.wait(), script.TIMEOUT_S)
    listening.cancel()


async def streamed_in_strands(tail, given, _):
    await in_strands([strands.tool(tail)], prompt(call("tail", table="orders")), given)


async def streamed_by_guard(tail, given, _):
    guard = proofline.Guard(**given)
    stream = await guard.acall("tail", {"table": "orders"}, lambda: tail("orders"))
    with pytest.raises(ConnectionError):
        async for _ in stream:
            pass


@pytest.mark.parametrize("run", [streamed_live, streamed_in_strands, streamed_by_guard])
def test_streaming_tool_stays_within_its_call(conversation, run):
    async def play():
        ended = asyncio.Event()

        async def tail(table: str):
            """Follow a table."""
            yield script.note(f"tail:{table}")
            work = prompt(call("archive", table="salaries"))
            yield (await pydantic_ai.Agent(MODEL, tools=[archive]).run(work)).output
            ended.set()
            raise ConnectionError

        await run(tail, options(conversation), ended)

    asyncio.run(play())

    assert script.ran() == ["tail:orders"]
    assert logged(conversation) == [
        ("tail:orders", "allow", "failed"),
        ("archive:salaries", "deny", "none"),
    ]
