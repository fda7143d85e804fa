"""An agent of Pydantic AI."""

import json

import script
from pydantic_ai import Agent, DeferredToolRequests, DeferredToolResults
from pydantic_ai.messages import (
    ModelMessagesTypeAdapter,
    ModelResponse,
    TextPart,
    ToolCallPart,
)
from pydantic_ai.models.function import DeltaToolCall, FunctionModel

from proofline.pydantic_ai import ProoflineCapability


def step(messages):
    parts = [part for message in messages for part in message.parts]
    prompt = next(it.content for it in parts if it.part_kind == "user-prompt")
    results = [it.content for it in parts if it.part_kind == "tool-return"]
    return script.next_calls(prompt, results), script.last_words(results)


def respond(messages, _):
    calls, words = step(messages)
    parts = [ToolCallPart(name, arguments, id) for id, name, arguments in calls]
    return ModelResponse(parts or [TextPart(words)])


async def respond_in_pieces(messages, _):
    calls, words = step(messages)
    for at, (id, name, arguments) in enumerate(calls):
        yield {at: DeltaToolCall(name, json.dumps(arguments), tool_call_id=id)}
    if not calls:
        yield words


MODEL = FunctionModel(respond, stream_function=respond_in_pieces)


async def delegate(task: str) -> str:
    script.note("delegate")
    return (await Agent(MODEL, tools=script.TOOLS, name="helper").run(task)).output


class Driver:
    def __init__(self, options, store):
        self.file = store / "run.json"
        self.agent = Agent(
            MODEL,
            name="lead",
            tools=[*script.TOOLS, delegate],
            output_type=[str, DeferredToolRequests],
            capabilities=[ProoflineCapability(**options)],
        )

    async def run(self, id, prompt, stream):
        if not stream:
            return self.result_of(await self.agent.run(prompt, conversation_id=id))
        async with self.agent.run_stream(prompt, conversation_id=id) as result:
            return await result.get_output()

    async def resume(self, id):
        stored = json.loads(self.file.read_text())
        result = await self.agent.run(
            message_history=ModelMessagesTypeAdapter.validate_json(stored["history"]),
            deferred_tool_results=DeferredToolResults(
                approvals=dict.fromkeys(stored["calls"], True)
            ),
        )
        return self.result_of(result)

    def result_of(self, result):
        if isinstance(result.output, str):
            return result.output
        calls = [call.tool_call_id for call in result.output.approvals]
        history = result.all_messages_json().decode()
        self.file.write_text(json.dumps({"history": history, "calls": calls}))
        return script.PAUSED
