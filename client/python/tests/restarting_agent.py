"""An agent that may be killed at any moment and then resumes.

It keeps two files: the verdicts that it received, and the calls that ran.
"""

from __future__ import annotations

import itertools
import sys
import time
from pathlib import Path

from proofline import NotAllowed, Relay

NAME, DIRECTORY = sys.argv[1], Path(sys.argv[2])
RETRY_S = 0.05


def lines(kind: str) -> list[str]:
    path = DIRECTORY / f"{NAME}.{kind}"
    return path.read_text().splitlines() if path.exists() else []


def note(kind: str, line: str) -> None:
    with (DIRECTORY / f"{NAME}.{kind}").open("a") as file:
        file.write(f"{line}\n")


def answer(relay: Relay, id: str, tool: str) -> bool:
    """Retry until the call is allowed or denied."""
    while True:
        try:
            relay.ask(tool, {"id": id}, session=NAME, id=id, timeout_s=5)
            return True
        except NotAllowed as refused:
            if refused.answer.verdict == "deny":
                return False
        time.sleep(RETRY_S)


def main() -> None:
    relay = Relay()
    for number in itertools.count(len(lines("answered"))):
        id = f"{NAME}-{number}"
        event = {"model_call": {"provider": "example", "request_model": id}}
        while not relay.record(event, session=NAME, id=f"{id}-event"):
            time.sleep(RETRY_S)
        tool = "drop" if number % 3 == 2 else "search"
        # A call that has run needs only its outcome. It would get no second permission.
        go = id in lines("ran") or answer(relay, id, tool)
        if go:
            if id not in lines("ran"):
                note("ran", id)
            while not relay.report(id, {"status": "succeeded"}):
                time.sleep(RETRY_S)
        note("answered", f"{id} {'go' if go else 'no'}")
        # Checked last, so that a call that was begun before a restart is finished.
        if (DIRECTORY / "stop").exists():
            return


main()
