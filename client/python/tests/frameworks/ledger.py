"""A real node and relay, as the command line shows them.

PROOFLINE_PROGRAMS names the directory with the programs. Its default is that of `make`.
"""

import contextlib
import csv
import json
import os
import subprocess
import time
import uuid
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import script

import proofline

DEFAULT_PERSON = "you"


def program(name: str) -> Path:
    directory = os.environ.get("PROOFLINE_PROGRAMS") or Path(
        os.environ["CARGO_TARGET_DIR"], "debug"
    )
    return Path(directory, name)


def run(name, *arguments):
    command = [program(name), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@contextlib.contextmanager
def cluster(root):
    """Run a cluster, and yield the environment of its clients."""
    try:
        run("proofline-cluster", "up", "--dir", root, "--nodes", "1")
        yield {
            "PROOFLINE_PROFILE": f"{root}/clients/admin.toml",
            "PROOFLINE_TENANT": "acme",
            "PROOFLINE_RELAY": f"http://{(root / 'relay/address').read_text().strip()}",
            "PROOFLINE_TOKEN_FILE": f"{root}/relay/token",
        }
    finally:
        run("proofline-cluster", "down", "--dir", root)


def wait_for(condition):
    deadline = time.monotonic() + script.TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out after {script.TIMEOUT_S} s"
        time.sleep(0.2)
    return value


def calls(conversation):
    """Return the calls of every session whose id starts with the conversation's."""
    assert proofline.flush(script.TIMEOUT_S)
    marker = str(uuid.uuid4())
    proofline.ask("marker", {}, session=marker, timeout_s=script.TIMEOUT_S).report()

    def published():
        table = run("proofline", "log", "calls", "--format", "csv")
        rows = list(csv.DictReader(table.splitlines()))
        own = [row for row in rows if row["session"].startswith(conversation)]
        is_complete = any(row["session"] == marker for row in rows) and not any(
            _was_let_through(row) and row["outcome"] == "none" for row in own
        )
        return is_complete and [own]

    return wait_for(published)[0]


def allowed(conversation):
    """Return the session's suffix, the person and the tool of each allowed call.

    Those must be exactly the tools that ran.
    """
    rows = [row for row in calls(conversation) if _was_let_through(row)]
    assert sorted(row["tool"] for row in rows) == sorted(script.ran())
    assert {row["outcome"] for row in rows} <= {"succeeded"}
    return sorted(_brief(row, conversation) for row in rows)


def denied(conversation):
    rows = [row for row in calls(conversation) if row["verdict"] == "deny"]
    return sorted(_brief(row, conversation) for row in rows)


def _was_let_through(row):
    """The retry after an approval is in the row of the call that was held."""
    is_retried = row["approval"].startswith("approved") and int(row["reports"]) > 1
    return row["verdict"] == "allow" or is_retried


def _brief(row, conversation):
    return (row["session"].removeprefix(conversation), row["person"], row["tool"])


def gaps(conversation, directory):
    """Return the lines about a session in the table of gaps of an audit pack."""
    pack = directory / "year.audit.zip"
    run("proofline", "audit", "--period", time.strftime("%Y"), "--out", pack)
    lines = zipfile.ZipFile(pack).read("tables/gaps.csv").decode().splitlines()
    return [line for line in lines if conversation in line]


def pending(conversation):
    listed = json.loads(run("proofline", "approval", "list", "--output", "json"))
    return [
        request["intent_index"]
        for request in listed.get("approvals", [])
        if request["session_id"].startswith(conversation)
    ]


def answer(conversation, verb="grant"):
    """Answer the conversation's one approval request, and return its number."""
    [index] = wait_for(lambda: pending(conversation))
    run("proofline", "approval", verb, index, "--reason", "a test")
    return index


@contextlib.contextmanager
def approving_once(conversation):
    with ThreadPoolExecutor(1) as pool:
        granted = pool.submit(answer, conversation)
        yield
        granted.result()


def contain(conversation):
    run("proofline", "contain", "revoke", conversation, "--reason", "a test")
