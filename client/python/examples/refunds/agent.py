"""A LangGraph agent that uses the MCP server `crm.py`, guarded by Proofline.

    python agent.py CHAT TASK...

The variable MODEL names the model, as `create_agent` takes it. Without one, each task
is a call such as `refund {"customer": "c7", "euros": 20}`, and all run in parallel.
"""

import asyncio
import json
import os
import sys
import uuid
from pathlib import Path
from typing import Any

from fastmcp.client.transports import StdioTransport
from langchain.agents import create_agent
from langchain.mcp import MCPAdapter
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, BaseMessage
from langchain_core.outputs import ChatGeneration, ChatResult

from proofline.langchain import ProoflineMiddleware

SHOWN_CHARACTERS = 200


class LiteralModel(BaseChatModel):
    """Makes the calls that the prompt spells out, and answers with their results."""

    @property
    def _llm_type(self) -> str:
        return "literal"

    def bind_tools(self, *_: Any, **__: Any) -> LiteralModel:
        return self

    def _generate(self, messages: list[BaseMessage], *_: Any, **__: Any) -> ChatResult:
        results = [" ".join(it.text.split()) for it in messages if it.type == "tool"]
        tasks = [] if results else messages[0].text.splitlines()
        calls = [
            {"id": uuid.uuid4().hex, "name": name, "args": json.loads(arguments)}
            for name, arguments in (task.split(" ", 1) for task in tasks)
        ]
        words = "\n".join(result[:SHOWN_CHARACTERS] for result in results)
        message = AIMessage(words, tool_calls=calls)
        return ChatResult(generations=[ChatGeneration(message=message)])


async def main(chat: str, *tasks: str) -> None:
    crm = StdioTransport(sys.executable, [str(Path(__file__).with_name("crm.py"))])
    async with MCPAdapter(crm) as adapter:
        agent = create_agent(
            os.environ.get("MODEL") or LiteralModel(),
            await adapter.list_tools(),
            middleware=[ProoflineMiddleware()],
        )
        state = await agent.ainvoke(
            {"messages": [("user", "\n".join(tasks))]},
            {"configurable": {"thread_id": chat}},
        )
    print(state["messages"][-1].text)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
