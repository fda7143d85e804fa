"""An agent of Google's Agent Development Kit."""

import script
from google.adk.agents import LlmAgent, RunConfig
from google.adk.agents.run_config import StreamingMode
from google.adk.apps import App
from google.adk.models import BaseLlm, LlmResponse
from google.adk.runners import Runner
from google.adk.sessions import InMemorySessionService
from google.adk.sessions.sqlite_session_service import SqliteSessionService
from google.genai.types import Content, FunctionCall, FunctionResponse, Part

from proofline.google_adk import ProoflinePlugin

CONFIRMATION = "adk_request_confirmation"


class Model(BaseLlm):
    model: str = "scripted"

    async def generate_content_async(self, llm_request, stream=False):
        parts = [part for content in llm_request.contents for part in content.parts]
        responses = [it.function_response for it in parts if it.function_response]
        results = [it.response for it in responses]
        prompt = next(part.text for part in parts if part.text)

        calls = [
            Part(function_call=FunctionCall(id=id, name=name, args=arguments))
            for id, name, arguments in script.next_calls(prompt, results)
        ]
        parts = calls or [Part(text=script.last_words(results))]
        if stream and not calls:
            yield LlmResponse(content=Content(role="model", parts=parts), partial=True)
        yield LlmResponse(content=Content(role="model", parts=parts))


def runner_of(agent, plugins=(), sessions=None):
    return Runner(
        app=App(name="shop", root_agent=agent, plugins=list(plugins)),
        session_service=sessions or InMemorySessionService(),
        auto_create_session=True,
    )


async def send(runner, id, parts, mode=StreamingMode.NONE):
    events = runner.run_async(
        user_id="user",
        session_id=id,
        new_message=Content(role="user", parts=parts),
        run_config=RunConfig(streaming_mode=mode),
    )
    events = [event async for event in events]
    if confirmations(events):
        return script.PAUSED
    return events[-1].content.parts[0].text


def confirmations(events):
    calls = (call for event in events for call in event.get_function_calls())
    return [call.id for call in calls if call.name == CONFIRMATION]


def confirmed(id, *, is_confirmed=True):
    response = {"confirmed": is_confirmed}
    return Part(
        function_response=FunctionResponse(id=id, name=CONFIRMATION, response=response)
    )


async def delegate(task: str) -> str:
    """Delegate."""
    script.note("delegate")
    helper = LlmAgent(name="helper", model=Model(), tools=script.TOOLS)
    return await send(runner_of(helper), "own", [Part(text=task)])


class Driver:
    def __init__(self, options, store):
        lead = LlmAgent(name="lead", model=Model(), tools=[*script.TOOLS, delegate])
        file = str(store / "sessions.sqlite")
        sessions = SqliteSessionService(file) if options.get("pause") else None
        self.runner = runner_of(lead, [ProoflinePlugin(**options)], sessions)

    async def run(self, id, prompt, stream):
        mode = StreamingMode.SSE if stream else StreamingMode.NONE
        return await send(self.runner, id, [Part(text=prompt)], mode)

    async def resume(self, id):
        session = await self.runner.session_service.get_session(
            app_name="shop", user_id="user", session_id=id
        )
        latest = confirmations(session.events)[-1]
        return await send(self.runner, id, [confirmed(latest)])
