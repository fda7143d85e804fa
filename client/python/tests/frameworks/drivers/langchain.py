"""Agents of LangChain and of Deep Agents, with `ainvoke` and with `invoke`."""

import asyncio
import contextlib

import script
from deepagents import create_deep_agent
from langchain.agents import create_agent
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langchain_core.tools import StructuredTool
from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.checkpoint.sqlite.aio import AsyncSqliteSaver
from langgraph.config import get_config

from proofline.langchain import ProoflineMiddleware

TOOLS = [
    script.search,
    script.drop,
    script.refund,
    StructuredTool.from_function(script.meet_blocking, script.meet, name="meet"),
]


class Model(BaseChatModel):
    delegates_with_task: bool = False

    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, *_, **__):
        return self

    def _generate(self, messages, *_, **__):
        prompt = next(it.text for it in messages if it.type == "human")
        results = [it.text for it in messages if it.type == "tool"]
        calls = [self._call(*it) for it in script.next_calls(prompt, results)]
        words = "" if calls else script.last_words(results)
        message = AIMessage(words, tool_calls=calls)
        return ChatResult(generations=[ChatGeneration(message=message)])

    def _call(self, id, name, args):
        if name == "delegate" and self.delegates_with_task:
            name = "task"
            args = {"description": args["task"], "subagent_type": "general-purpose"}
        return {"id": id, "name": name, "args": args}


def task(prompt):
    return {"messages": [("user", prompt)]}


def thread(id):
    return {"configurable": {"thread_id": id}}


def result_of(state):
    return script.PAUSED if "__interrupt__" in state else state["messages"][-1].text


def delegating_tool():
    helper = create_agent(Model(), TOOLS, name="helper")

    def delegate(task: str) -> str:
        """Delegate."""
        script.note("delegate")
        return result_of(helper.invoke({"messages": [("user", task)]}))

    async def adelegate(task: str) -> str:
        script.note("delegate")
        return result_of(await helper.ainvoke({"messages": [("user", task)]}))

    return StructuredTool.from_function(delegate, adelegate)


class Driver:
    def __init__(self, options, store):
        self.middleware = [ProoflineMiddleware(**options)]
        self.file = str(store / "threads.sqlite") if options.get("pause") else None

    def agent(self, checkpointer):
        return create_agent(
            Model(),
            [*TOOLS, delegating_tool()],
            middleware=self.middleware,
            checkpointer=checkpointer,
            name="lead",
        )

    async def run(self, id, prompt, stream):
        return await self.play(id, task(prompt), stream)

    async def resume(self, id):
        return await self.play(id, None, stream=False)

    async def play(self, id, input, stream):
        saver = self.file and AsyncSqliteSaver.from_conn_string(self.file)
        async with saver or contextlib.nullcontext() as checkpointer:
            agent = self.agent(checkpointer)
            if not stream:
                return result_of(await agent.ainvoke(input, thread(id)))
            steps = agent.astream(input, thread(id), stream_mode="values")
            return result_of([state async for state in steps][-1])


class BlockingDriver(Driver):
    async def play(self, id, input, stream):
        return await asyncio.to_thread(self.play_blocking, id, input, stream)

    def play_blocking(self, id, input, stream):
        saver = self.file and SqliteSaver.from_conn_string(self.file)
        with saver or contextlib.nullcontext() as checkpointer:
            agent = self.agent(checkpointer)
            if not stream:
                return result_of(agent.invoke(input, thread(id)))
            steps = agent.stream(input, thread(id), stream_mode="values")
            return result_of(list(steps)[-1])


class DeepDriver(Driver):
    def agent(self, checkpointer):
        class NotingModel(Model):
            """The built-in tool `task` shows that it ran by its sub-agent's start."""

            def _generate(self, messages, *args, **kwargs):
                is_sub_agent = get_config()["metadata"]["lc_agent_name"] != "lead"
                if is_sub_agent and messages[-1].type == "human":
                    script.note("task")
                return super()._generate(messages, *args, **kwargs)

        return create_deep_agent(
            NotingModel(delegates_with_task=True),
            TOOLS,
            middleware=self.middleware,
            checkpointer=checkpointer,
            name="lead",
        )


class BlockingDeepDriver(DeepDriver, BlockingDriver):
    pass
