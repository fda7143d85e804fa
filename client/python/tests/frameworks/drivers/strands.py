"""An agent of Strands."""

import json
import tempfile

import script
from strands import Agent, tool
from strands.models import Model
from strands.session import SnapshotSessionManager
from strands.storage import LocalFileStorage

from proofline.strands import ProoflinePlugin

TOOLS = [tool(function) for function in script.TOOLS]


class Scripted(Model):
    def update_config(self, **_):
        """It has none."""

    def get_config(self):
        return {}

    def structured_output(self, *_, **__):
        raise NotImplementedError

    async def stream(self, messages, *_, **__):
        blocks = [block for message in messages for block in message["content"]]
        results = [it["toolResult"]["content"] for it in blocks if "toolResult" in it]
        calls = script.next_calls(blocks[0]["text"], results)

        yield {"messageStart": {"role": "assistant"}}
        for id, name, arguments in calls:
            start = {"toolUse": {"toolUseId": id, "name": name}}
            yield {"contentBlockStart": {"start": start}}
            delta = {"toolUse": {"input": json.dumps(arguments)}}
            yield {"contentBlockDelta": {"delta": delta}}
            yield {"contentBlockStop": {}}
        if not calls:
            yield {"contentBlockDelta": {"delta": {"text": script.last_words(results)}}}
            yield {"contentBlockStop": {}}
        yield {"messageStop": {"stopReason": "tool_use" if calls else "end_turn"}}


def agent_of(name, tools, **options):
    return Agent(Scripted(), tools=tools, name=name, callback_handler=None, **options)


@tool
def delegate(task: str) -> str:
    """Delegate."""
    script.note("delegate")
    return str(agent_of("helper", TOOLS)(task))


class Driver:
    def __init__(self, options, store):
        self.plugin = ProoflinePlugin(**options)
        self.file = store / "interrupts.json"
        self.sessions = store if options.get("pause") else tempfile.mkdtemp(dir=store)

    async def run(self, id, prompt, stream):
        sessions = SnapshotSessionManager(
            id, storage=LocalFileStorage(str(self.sessions))
        )
        agent = agent_of(
            "lead", [*TOOLS, delegate], plugins=[self.plugin], session_manager=sessions
        )
        if stream:
            result = [event async for event in agent.stream_async(prompt)][-1]["result"]
        else:
            result = await agent.invoke_async(prompt)

        if not result.interrupts:
            return str(result)
        self.file.write_text(json.dumps([it.id for it in result.interrupts]))
        return script.PAUSED

    async def resume(self, id):
        responses = [
            {"interruptResponse": {"interruptId": interrupt, "response": "resume"}}
            for interrupt in json.loads(self.file.read_text())
        ]
        return await self.run(id, responses, stream=False)
