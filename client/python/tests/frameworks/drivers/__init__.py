"""An agent of each framework, with the tools and the model of `script`.

A driver takes the guard's options, and a directory in which a paused run is stored.
`run` and `resume` return the model's last words, or `script.PAUSED`.
"""

import asyncio
import contextlib
import importlib
import json
from pathlib import Path

import proofline

DRIVERS = {
    "langchain": ("langchain", "Driver"),
    "langchain-blocking": ("langchain", "BlockingDriver"),
    "deepagents": ("langchain", "DeepDriver"),
    "deepagents-blocking": ("langchain", "BlockingDeepDriver"),
    "openai-agents": ("openai_agents", "Driver"),
    "pydantic-ai": ("pydantic_ai", "Driver"),
    "google-adk": ("google_adk", "Driver"),
    "strands": ("strands", "Driver"),
}


def play(framework, request):
    """Make the `runs` of a request at once, and return the result of each."""
    module, name = DRIVERS[framework]
    kind = getattr(importlib.import_module(f"drivers.{module}"), name)
    driver = kind(request["options"], Path(request["store"]))

    async def one(run):
        id, person = run["conversation"], run.get("person")
        with proofline.session(id, subject=person) if person else NO_BLOCK:
            if "script" not in run:
                return await driver.resume(id)
            prompt = json.dumps(run["script"])
            return await driver.run(id, prompt, stream=run["stream"])

    async def together():
        return await asyncio.gather(*map(one, request["runs"]))

    return asyncio.run(together())


NO_BLOCK = contextlib.nullcontext()
