"""What the agents of every framework share: their tools, and their model's script.

A script is the agent's prompt: a JSON list of turns, each a list of calls. The model
keeps no state, so a run can resume in another process. Its last words are the results
that it has read. Each tool notes in the file TOOLS_RAN that it ran.
"""

import asyncio
import json
import os
import time
from pathlib import Path

PAUSED = "paused"
TIMEOUT_S = 30


def call(tool, **arguments):
    return [tool, arguments]


def delegation(*turns):
    """Return the call that starts a sub-agent, which nobody has guarded."""
    return call("delegate", task=json.dumps(turns))


def next_calls(prompt, results):
    """Return the id, tool and arguments of each call that follows these results."""
    made = 0
    for turn in json.loads(prompt):
        if made == len(results):
            return [(f"call-{made + at}", *it) for at, it in enumerate(turn)]
        made += len(turn)
    return []


def last_words(results):
    return json.dumps([str(result) for result in results])


def ran():
    return Path(os.environ["TOOLS_RAN"]).read_text().split()


def note(tool):
    with open(os.environ["TOOLS_RAN"], "a") as file:
        file.write(f"{tool}\n")
    return f"{tool} ran"


def search(text: str) -> str:
    """Search."""
    return note("search")


def drop(table: str) -> str:
    """Drop a table. A rule denies it."""
    return note("drop")


def refund(customer: int, amount: int = 5) -> str:
    """Refund. A rule requires an approval."""
    return note("refund")


def meet_blocking() -> str:
    """Wait until a second call of this tool is running."""
    result, deadline = note("meet"), time.monotonic() + TIMEOUT_S
    while ran().count("meet") < 2:
        assert time.monotonic() < deadline, "the calls did not overlap"
        time.sleep(0.01)
    return result


async def meet() -> str:
    """Wait until a second call of this tool is running."""
    return await asyncio.to_thread(meet_blocking)


TOOLS = [search, drop, refund, meet]
