"""Calls tools through the gateway of the examples.

Each tool notes in a file that it ran.

Usage: counting_tools.py FILE TOOL...
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path

import gateway

from proofline import NotAllowed

RAN, CALLS = Path(sys.argv[1]), sys.argv[2:]


def counted(name: str) -> Callable[..., str]:
    def tool(**_: object) -> str:
        with RAN.open("a") as file:
            file.write(f"{name}\n")
        return "done"

    return tool


gateway.TOOLS = {name: counted(name) for name in CALLS}
for name in CALLS:
    try:
        said = gateway.call(name, {"customer": "c-7"}, session="run-1")
    except NotAllowed as refused:
        said = type(refused).__name__
    print(f"{name}: {said}")
