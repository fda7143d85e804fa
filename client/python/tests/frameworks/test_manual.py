"""The manual's table of versions, its server and its adapter, as they are printed."""

import asyncio
import contextlib
import contextvars
import json
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from pathlib import Path

import httpx
import ledger
import pydantic_ai
import pytest
import script
import uvicorn
from drivers import langchain as lc
from drivers.pydantic_ai import MODEL
from fastapi import FastAPI, Header
from fastapi.responses import StreamingResponse
from langchain.agents import create_agent
from ledger import DEFAULT_PERSON as YOU
from script import call

import proofline
from proofline.langchain import ProoflineMiddleware

ROOT = Path(__file__).parents[4]
PAGE = (ROOT / "docs/guides/guard-a-framework.md").read_text()
SEARCH = call("search", text="old")


def example(heading, **names):
    """Run the first example under a heading, and return what it defines."""
    section = PAGE.partition(f"\n## {heading}\n")[2]
    exec(section.partition("```python\n")[2].partition("```")[0], names)
    return names


def test_table_has_the_tested_versions():
    shown = dict(re.findall(r"^\| `([\w-]+)`[^|]*\| (\d[\d.]+) \|", PAGE, re.MULTILINE))
    node = json.loads(
        (ROOT / "client/typescript/tests/frameworks/package.json").read_text()
    )

    assert shown.pop("ai") == node["dependencies"]["ai"]
    assert len(shown) == 6
    assert shown == {name: version(name) for name in shown}


def test_adapter_of_the_manual_works(conversation):
    adapter = example("Write an adapter")["Guarded"]()
    agent = pydantic_ai.Agent(MODEL, tools=script.TOOLS, capabilities=[adapter])
    prompt = json.dumps([[call("drop", table="old")], [SEARCH]])

    result = asyncio.run(agent.run(prompt, conversation_id=conversation))

    assert json.loads(result.output) == ["denied by no-drop", "search ran"]
    assert ledger.allowed(conversation) == [("", YOU, "search")]


def signed_in(person: str = Header()):
    return person


@pytest.fixture
def agent():
    middleware = [ProoflineMiddleware(timeout_s=script.TIMEOUT_S)]
    return create_agent(lc.Model(), lc.TOOLS, middleware=middleware)


@contextlib.contextmanager
def serving(app):
    """Yield a function that sends a script as a person, and returns the response."""
    server = uvicorn.Server(uvicorn.Config(app, log_level="critical", lifespan="off"))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"

        def send(path, person, *turns):
            return httpx.post(
                address + path,
                params={"question": json.dumps(turns)},
                headers={"person": person},
                timeout=script.TIMEOUT_S,
                trust_env=False,
            ).text

        # A server's loop has the context of the main thread.
        context = contextvars.copy_context()
        thread = threading.Thread(target=context.run, args=(server.run, [listener]))
        thread.start()
        try:
            yield send
        finally:
            server.should_exit = True
            thread.join()


def blocking_answer(agent, question, chat):
    steps = agent.stream(lc.task(question), lc.thread(chat), stream_mode="messages")
    for message, _ in steps:
        yield message.text


@pytest.mark.parametrize("route", ["chats", "blocking", "within"])
def test_concurrent_streams_are_recorded_for_their_persons(conversation, agent, route):
    app = FastAPI()
    example("Serve several persons", app=app, agent=agent, signed_in=signed_in)

    @app.post("/blocking/{chat}")
    def blocking(chat: str, question: str, person: str = Header()):
        with proofline.session(f"{person}/{chat}", subject=person):
            answer = blocking_answer(agent, question, chat)
            return StreamingResponse(proofline.carry(answer))

    @app.post("/within/{chat}")
    def within(chat: str, question: str, person: str = Header()):
        def answer():
            with proofline.session(f"{person}/{chat}", subject=person):
                yield from blocking_answer(agent, question, chat)

        return StreamingResponse(proofline.carry(answer()))

    ada, bob = f"{conversation}-ada", f"{conversation}-bob"
    with serving(app) as send, ThreadPoolExecutor() as pool:
        one = pool.submit(send, f"/{route}/1", ada, [call("meet")], [SEARCH])
        other = pool.submit(send, f"/{route}/1", bob, [call("meet")])
        assert "search ran" in one.result()
        assert "meet ran" in other.result()

    assert ledger.allowed(conversation) == [
        ("-ada/1", ada, "meet"),
        ("-ada/1", ada, "search"),
        ("-bob/1", bob, "meet"),
    ]


def test_stream_that_was_not_carried_runs_no_tool(conversation, agent):
    app = FastAPI()

    @app.post("/")
    def respond(question: str, person: str = Header()):
        with proofline.session(conversation, subject=person):
            return StreamingResponse(blocking_answer(agent, question, conversation))

    with serving(app) as send, pytest.raises(httpx.RemoteProtocolError):
        send("/", "ada", [SEARCH])

    assert ledger.calls(conversation) == script.ran() == []


def test_run_with_only_a_thread_works_beside_an_open_block(conversation, agent):
    app = FastAPI()
    example("Serve several persons", app=app, agent=agent, signed_in=signed_in)

    @app.post("/plain")
    def plain(question: str):
        return lc.result_of(agent.invoke(lc.task(question), lc.thread(conversation)))

    ada = f"{conversation}-ada"
    with serving(app) as send, ThreadPoolExecutor() as pool:
        first = pool.submit(send, "/chats/1", ada, [call("meet")])
        ledger.wait_for(script.ran)
        send("/plain", "nobody", [call("meet")])
        first.result()

    assert ledger.allowed(conversation) == [("", YOU, "meet"), ("-ada/1", ada, "meet")]
