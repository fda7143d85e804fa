"""An agent of the OpenAI Agents SDK."""

import script
from agents import (
    Agent,
    Model,
    RunConfig,
    Runner,
    RunState,
    function_tool,
    set_trace_processors,
)
from agents.testing import ScriptedModel, assistant_message, function_call

from proofline.openai_agents import guard_agent

# The default processor exports traces to the model's provider.
set_trace_processors([])

TOOLS = [function_tool(tool, strict_mode=False) for tool in script.TOOLS]


class Scripted(Model):
    async def get_response(self, system_instructions, input, *args, **kwargs):
        respond = step(input).get_response
        return await respond(system_instructions, input, *args, **kwargs)

    def stream_response(self, system_instructions, input, *args, **kwargs):
        return step(input).stream_response(system_instructions, input, *args, **kwargs)


def step(input):
    results = [it["output"] for it in input if it.get("type") == "function_call_output"]
    calls = [
        function_call(name, arguments, call_id=id)
        for id, name, arguments in script.next_calls(input[0]["content"], results)
    ]
    return ScriptedModel([calls or [assistant_message(script.last_words(results))]])


@function_tool
async def delegate(task: str) -> str:
    script.note("delegate")
    helper = Agent(name="helper", model=Scripted(), tools=TOOLS)
    return (await Runner.run(helper, task)).final_output


class Driver:
    def __init__(self, options, store):
        lead = Agent(name="lead", model=Scripted(), tools=[*TOOLS, delegate])
        self.agent = guard_agent(lead, **options)
        self.file = store / "state.json"

    async def run(self, id, prompt, stream):
        config = RunConfig(group_id=id)
        if stream:
            result = Runner.run_streamed(self.agent, prompt, run_config=config)
            async for _ in result.stream_events():
                pass
        else:
            result = await Runner.run(self.agent, prompt, run_config=config)

        if not result.interruptions:
            return result.final_output
        self.file.write_text(result.to_state().to_string())
        return script.PAUSED

    async def resume(self, id):
        state = await RunState.from_string(self.agent, self.file.read_text())
        for interruption in state.get_interruptions():
            state.approve(interruption)
        return await self.run(id, state, stream=False)
