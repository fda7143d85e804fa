"""A gateway between an agent and its tools: a tool runs only if the ledger allows the
call.
"""

import sys
from collections.abc import Callable
from typing import Any

from proofline import NotAllowed, ask

TOOLS: dict[str, Callable[..., str]] = {
    "search": lambda text: f"3 customers match {text!r}",
    "refund": lambda customer, amount: f"{amount} to {customer}",
}


def call(tool: str, arguments: dict[str, Any], *, session: str) -> str:
    with ask(tool, arguments, session=session, wait_s=60):
        return TOOLS[tool](**arguments)


if __name__ == "__main__":
    try:
        print(call("refund", {"customer": "c-7", "amount": 1200}, session=sys.argv[1]))
    except NotAllowed as refused:
        print(f"not allowed: {refused}")
