"""The ten ways in which a call of an MCP server's tool reaches the ledger.

Each makes some calls of `shop_server.py`, one after the other, in one session.
"""

import json
import subprocess
import sys
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import agents
import fastmcp
import httpx2
import ledger
import pydantic_ai
import script
from agents.mcp import MCPServerStreamableHttp
from drivers import google_adk, langchain, openai_agents, strands
from drivers import pydantic_ai as pydantic_driver
from google.adk.tools.mcp_tool import McpToolset, StreamableHTTPConnectionParams
from langchain.mcp import MCPAdapter
from mcp import Client, StdioServerParameters
from mcp.client.streamable_http import streamable_http_client
from pydantic_ai.mcp import MCPToolset
from strands.tools.mcp import MCPClient
from test_scenarios import node_driver

import proofline

SERVER = Path(__file__).with_name("shop_server.py")

type Calls = list[tuple[str, dict[str, Any]]]


@dataclass(frozen=True)
class Shop:
    """The server's URL, and the environment of the relay's clients."""

    url: str
    environment: dict[str, str]

    @property
    def token(self) -> str:
        return Path(self.environment["PROOFLINE_TOKEN_FILE"]).read_text().strip()

    @property
    def relay(self) -> proofline.Relay:
        return proofline.Relay(self.environment["PROOFLINE_RELAY"], self.token)

    def options(self, session: str) -> dict[str, Any]:
        return {"session": session, "relay": self.relay, "timeout_s": script.TIMEOUT_S}

    def http(self, **headers: str) -> httpx2.AsyncClient:
        return httpx2.AsyncClient(
            base_url=self.environment["PROOFLINE_RELAY"],
            headers={"Authorization": f"Bearer {self.token}", **headers},
            timeout=script.TIMEOUT_S,
        )


def prompt(calls: Calls) -> str:
    return json.dumps([[call] for call in calls])


async def on_the_wire(client: Client, tool: str, arguments: dict[str, Any]) -> Any:
    result = await client.call_tool(tool, arguments)
    return result.model_dump(mode="json", by_alias=True, exclude_none=True)


async def http_api(shop: Shop, session: str, calls: Calls) -> None:
    common = {"session": session, "server": "shop", "timeout_ms": 30_000}
    async with Client(shop.url) as client, shop.http() as http:
        for tool, arguments in calls:
            request = {**common, "tool": tool, "arguments": arguments}
            answer = (await http.post("/v1/ask", json=request)).json()

            result = await on_the_wire(client, tool, arguments)
            outcome = {"status": "succeeded", "result": result}
            await http.post(f"/v1/ask/{answer['id']}/outcome", json=outcome)


async def hook(shop: Shop, session: str, calls: Calls) -> None:
    async with Client(shop.url) as client, shop.http() as http:
        for tool, arguments in calls:
            call = {
                "session_id": session,
                "tool_name": f"mcp__shop__{tool}",
                "tool_input": arguments,
                "tool_use_id": uuid.uuid4().hex,
            }
            before = {**call, "hook_event_name": "PreToolUse"}
            assert (await http.post("/v1/hooks/codex", json=before)).json() == {}

            result = await on_the_wire(client, tool, arguments)
            after = {**call, "hook_event_name": "PostToolUse", "tool_response": result}
            await http.post("/v1/hooks/codex", json=after)


async def call_all(transport: Any, calls: Calls) -> None:
    async with Client(transport) as client:
        for tool, arguments in calls:
            await client.call_tool(tool, arguments)


async def stdio_proxy(shop: Shop, session: str, calls: Calls) -> None:
    own = ["mcp", "--name", "shop", "--session", session]
    proxy = StdioServerParameters(
        command=str(ledger.program("proofline-relay")),
        args=[*own, "--", sys.executable, str(SERVER)],
        env=shop.environment,
    )
    await call_all(proxy, calls)


async def http_proxy(shop: Shop, session: str, calls: Calls) -> None:
    url = f"{shop.environment['PROOFLINE_RELAY']}/mcp/shop"
    async with shop.http(**{"Proofline-Session": session}) as http:
        await call_all(streamable_http_client(url, http_client=http), calls)


async def with_langchain(shop: Shop, session: str, calls: Calls) -> None:
    guard = langchain.ProoflineMiddleware(**shop.options(session))
    async with MCPAdapter(fastmcp.Client(shop.url)) as adapter:
        tools = await adapter.list_tools()
        agent = langchain.create_agent(langchain.Model(), tools, middleware=[guard])
        await agent.ainvoke(langchain.task(prompt(calls)))


async def with_openai_agents(shop: Shop, session: str, calls: Calls) -> None:
    async with MCPServerStreamableHttp(
        {"url": shop.url}, name="shop", client_session_timeout_seconds=script.TIMEOUT_S
    ) as server:
        model = openai_agents.Scripted()
        agent = agents.Agent(name="lead", model=model, mcp_servers=[server])
        agent = openai_agents.guard_agent(agent, **shop.options(session))
        await agents.Runner.run(agent, prompt(calls), max_turns=len(calls) + 1)


async def with_pydantic_ai(shop: Shop, session: str, calls: Calls) -> None:
    agent = pydantic_ai.Agent(
        pydantic_driver.MODEL,
        toolsets=[MCPToolset(shop.url, init_timeout=script.TIMEOUT_S)],
        capabilities=[pydantic_driver.ProoflineCapability(**shop.options(session))],
    )
    await agent.run(prompt(calls))


async def with_google_adk(shop: Shop, session: str, calls: Calls) -> None:
    connection = StreamableHTTPConnectionParams(url=shop.url, timeout=script.TIMEOUT_S)
    tools = McpToolset(connection_params=connection)
    agent = google_adk.LlmAgent(name="lead", model=google_adk.Model(), tools=[tools])
    plugin = google_adk.ProoflinePlugin(**shop.options(session))
    runner = google_adk.runner_of(agent, [plugin])
    await google_adk.send(runner, session, [google_adk.Part(text=prompt(calls))])
    await tools.close()


async def with_strands(shop: Shop, session: str, calls: Calls) -> None:
    plugin = strands.ProoflinePlugin(**shop.options(session))
    with MCPClient(url=shop.url) as client:
        tools = list(client.list_tools_sync())
        agent = strands.agent_of("lead", tools, plugins=[plugin])
        await agent.invoke_async(prompt(calls))


async def with_vercel_ai(shop: Shop, session: str, calls: Calls) -> None:
    run = {"conversation": session, "script": [[it] for it in calls], "stream": False}
    options = {"timeout_s": script.TIMEOUT_S}
    request = {"runs": [run], "server": shop.url, "options": options}
    command = [*node_driver(), json.dumps(request)]
    subprocess.run(command, env=shop.environment, check=True, capture_output=True)


WAYS: dict[str, Callable[[Shop, str, Calls], Awaitable[None]]] = {
    "http-api": http_api,
    "hook": hook,
    "stdio-proxy": stdio_proxy,
    "http-proxy": http_proxy,
    "langchain": with_langchain,
    "openai-agents": with_openai_agents,
    "pydantic-ai": with_pydantic_ai,
    "google-adk": with_google_adk,
    "strands": with_strands,
    "vercel-ai": with_vercel_ai,
}
