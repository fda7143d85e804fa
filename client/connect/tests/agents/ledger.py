"""The development cluster of the sandbox, through the command line."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass

from agents import HOME, PROJECT
from model import Json

CLUSTER = HOME / ".local/state/proofline/cluster"


def run(*command: str, exit_code: int = 0) -> str:
    ended = subprocess.run(command, cwd=PROJECT, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert ended.returncode == exit_code, f"{command} ended with {ended.returncode}:\n{ended.stdout}{ended.stderr}"
    return ended.stdout


def admin(*arguments: str) -> Json:
    command = ["proofline", "--profile", str(CLUSTER / "clients/admin.toml"), "--output", "json", *arguments]
    document: Json = json.loads(run(*command, "--tenant", "acme"))
    return document


def approve(index: str) -> None:
    admin("approval", "grant", index, "--reason", "a test", "--signer", f"rita={CLUSTER}/keys/rita.key.pem")


@dataclass
class Record:
    """What the log has of one agent."""

    # Each call once, as "VERDICT OUTCOME", in the order of the sessions.
    calls: list[str]
    model_calls: int
    prompts: int
    sessions: int
    is_contained: bool


def sessions_of(agent: str) -> list[Json]:
    return [session for session in admin("session", "list")["sessions"] if session.get("agent_id") == agent]


def prompt_templates(agent: str) -> list[str]:
    """Returns the template of each prompt, which says whether a program sent it."""
    sessions = [admin("session", "show", session["session_id"], "--no-content") for session in sessions_of(agent)]
    events = [entry["core"]["event"]["event"] for session in sessions for entry in session["entries"]]
    return [event["intent_declared"].get("template", "") for event in events if "intent_declared" in event]


def findings(agent: str) -> list[str]:
    """Returns the findings that say who answered for a call, or that nobody did."""
    sessions = [admin("session", "show", session["session_id"], "--no-content") for session in sessions_of(agent)]
    decisions = [entry["core"]["decision"] for session in sessions for entry in session["entries"]]
    ids = [finding["rule_id"] for decision in decisions for finding in decision.get("findings", [])]
    return [it.removeprefix("built-in/") for it in ids if "confirm" in it or "ran-despite" in it]


def record(agent: str) -> Record:
    listed = sessions_of(agent)
    sessions = sorted(it["session_id"] for it in listed if not it["session_id"].startswith(("self-test-", "device-")))
    found = Record([], 0, 0, len(sessions), any(it["contained"] != "no" for it in listed))
    for session in sessions:
        first_report: dict[str, str] = {}
        calls: dict[str, list[str]] = {}
        for core in (entry["core"] for entry in admin("session", "show", session, "--no-content")["entries"]):
            event, decision = core["event"]["event"], core["decision"]
            found.model_calls += "model_call" in event
            found.prompts += "intent_declared" in event
            if "action_intent" in event:
                first_report[event["event_id"]] = decision.get("same_call_as", core["index"])
                calls.setdefault(first_report[event["event_id"]], [decision["verdict"]])
            if (outcome := event.get("action_outcome")) and outcome["status"] != "unknown":
                calls[first_report[outcome["intent_event_id"]]].append(outcome["status"])
        found.calls += [" ".join(words) for words in calls.values()]
    return found


def wait_until(is_so: Callable[[], bool]) -> None:
    """Gives up after a minute, and leaves it to the caller's assertion to say what is missing."""
    until = time.monotonic() + 60
    while time.monotonic() < until and not is_so():
        time.sleep(1)
