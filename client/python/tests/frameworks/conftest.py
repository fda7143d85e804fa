"""Fixtures for agents of the real frameworks, with scripted models.

The tests can connect only to loopback.
"""

import asyncio
import os
import sys
import threading
import uuid
from pathlib import Path

import ledger
import pytest

from proofline._core import _warn_once
from proofline.testing import Relay

LOOPBACK = "127.0.0.1"
TIMEOUT_S = 30

os.environ["LANGSMITH_TRACING"] = "false"
os.environ["PYDANTIC_AI_NO_BANNER"] = "1"


def stay_here(event, arguments):
    if event == "socket.connect" and arguments[1][0] != LOOPBACK:
        raise PermissionError(f"a test may not connect to {arguments[1]}")


sys.addaudithook(stay_here)


@pytest.fixture(autouse=True)
def fresh_warnings():
    _warn_once.cache_clear()


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    """A real relay and node, which the default client uses."""
    root = tmp_path_factory.mktemp("cluster")
    with ledger.cluster(root) as environment, pytest.MonkeyPatch.context() as patch:
        for name, value in environment.items():
            patch.setenv(name, value)
        rules = Path(__file__).with_name("rules.cedar")
        options = ["--tools", rules.with_name("tools.toml"), "--reason", "tests"]
        ledger.run("proofline", "rules", "activate", rules, *options)
        yield root


@pytest.fixture
def conversation(cluster, tmp_path, monkeypatch):
    """The id of a new conversation, in which no tool has run."""
    (tmp_path / "ran").touch()
    monkeypatch.setenv("TOOLS_RAN", str(tmp_path / "ran"))
    return f"talk-{uuid.uuid4().hex[:12]}"


@pytest.fixture
def relay():
    with Relay({"drop": "deny"}) as relay:
        yield relay


@pytest.fixture
def cancel_while_waiting(relay):
    """Cancel a run while its call of `pay` polls, and then allow that call."""
    relay.verdicts["pay"] = "require_approval"
    respond, cancelled = relay._again, threading.Event()

    async def cancel(run):
        loop, task = asyncio.get_running_loop(), asyncio.ensure_future(run)

        def poll(id):
            loop.call_soon_threadsafe(task.cancel)
            cancelled.wait(TIMEOUT_S)
            relay.verdicts["pay"] = "allow"
            return respond(id)

        relay._again = poll
        with pytest.raises(asyncio.CancelledError):
            await task

    def outcomes(run):
        asyncio.run(cancel(run))
        cancelled.set()
        for thread in threading.enumerate():
            if thread.name == "proofline":
                thread.join(TIMEOUT_S)
        assert relay.client().flush(TIMEOUT_S)
        return list(relay.outcomes.values())

    return outcomes
