"""One table of scenarios for every adapter, against a real relay and node.

`ledger.allowed` compares the ledger's allowed calls with the tools' own record.
"""

import functools
import json
import subprocess
import sys
from pathlib import Path

import drivers
import ledger
import pytest
import script
from ledger import DEFAULT_PERSON as YOU
from script import call, delegation

import proofline

HERE = Path(__file__).parent
NODE = "vercel-ai"

SEARCH, DROP = call("search", text="old"), call("drop", table="customers")
REFUND, MEET = call("refund", customer=7), call("meet")


@functools.cache
def node_driver():
    prepare = HERE / "../../../typescript/tests/frameworks/environment.sh"
    done = subprocess.run([prepare], check=True, stdout=subprocess.PIPE, text=True)
    return done.stdout.splitlines()


class Agent:
    def __init__(self, framework, conversation, store):
        self.framework = framework
        self.conversation = conversation
        self.store = str(store)

    @property
    def sub_agent(self):
        """The tool that starts a sub-agent, and that agent's name."""
        is_deep = self.framework.startswith("deepagents")
        return ("task", "general-purpose") if is_deep else ("delegate", "helper")

    def run(self, *turns, stream=False, **options):
        """Return what the model has read, or `script.PAUSED`."""
        run = {"conversation": self.conversation, "script": turns, "stream": stream}
        return self.play([run], options)[0]

    def resume(self, *, elsewhere):
        run = {"conversation": self.conversation}
        return self.play([run], {"pause": True}, elsewhere=elsewhere)[0]

    def play(self, runs, options, *, elsewhere=False):
        options = {"timeout_s": script.TIMEOUT_S, **options}
        request = {"runs": runs, "options": options, "store": self.store}
        if self.framework == NODE:
            results = self._in_process(node_driver(), request)
        elif elsewhere:
            python = [sys.executable, "-m", "drivers", self.framework]
            results = self._in_process(python, request)
        else:
            results = drivers.play(self.framework, request)
        return [it if it == script.PAUSED else json.loads(it) for it in results]

    def _in_process(self, program, request):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PYTHONPATH", f"{HERE}:{HERE / '../../src'}")
            command = [*program, json.dumps(request)]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)


def agents(*frameworks):
    return pytest.mark.parametrize("agent", frameworks, indirect=True)


everywhere = agents(*drivers.DRIVERS, NODE)
in_python = agents(*drivers.DRIVERS)
streamed_or_not = pytest.mark.parametrize("stream", [False, True], ids=["", "stream"])


@pytest.fixture
def agent(request, conversation, tmp_path):
    return Agent(request.param, conversation, tmp_path)


@everywhere
@streamed_or_not
def test_denial_reaches_the_model_and_the_run_continues(agent, conversation, stream):
    refusal, result = agent.run([DROP], [SEARCH], stream=stream)

    assert "denied by no-drop" in refusal
    assert "search ran" in result
    assert ledger.allowed(conversation) == [("", YOU, "search")]
    assert ledger.denied(conversation) == [("", YOU, "drop")]


@everywhere
def test_one_approval_lets_one_call_run(agent, conversation):
    with ledger.approving_once(conversation):
        [result] = agent.run([REFUND], wait_s=script.TIMEOUT_S)
    [refusal] = agent.run([REFUND])

    assert "refund ran" in result
    assert "requires an approval" in refusal
    assert ledger.allowed(conversation) == [("", YOU, "refund")]


@in_python
def test_paused_run_resumes_in_another_process(agent, conversation):
    assert agent.run([SEARCH, REFUND], pause=True) == script.PAUSED
    assert script.ran() == ["search"]

    ledger.answer(conversation)

    assert any("refund ran" in result for result in agent.resume(elsewhere=True))
    assert ledger.allowed(conversation) == [("", YOU, "refund"), ("", YOU, "search")]
    assert not ledger.pending(conversation)


@in_python
def test_paused_call_that_was_refused_does_not_run(agent, conversation):
    assert agent.run([REFUND], pause=True) == script.PAUSED
    ledger.answer(conversation, "deny")

    [refusal] = agent.resume(elsewhere=False)

    assert "an approver denied" in refusal
    assert ledger.allowed(conversation) == []


@in_python
def test_resuming_is_no_approval(agent, conversation):
    assert agent.run([REFUND], pause=True) == script.PAUSED

    early = agent.resume(elsewhere=False)

    assert script.ran() == []
    assert len(ledger.pending(conversation)) == 1
    if agent.framework in ("openai-agents", "google-adk"):
        # They interrupt a call only once.
        assert "requires an approval" in early[0]
        return
    assert early == script.PAUSED
    ledger.answer(conversation)
    assert "refund ran" in agent.resume(elsewhere=False)[0]
    assert ledger.allowed(conversation) == [("", YOU, "refund")]


@in_python
@streamed_or_not
def test_undeclared_sub_agent_is_guarded_below_its_parent(agent, conversation, stream):
    tool, name = agent.sub_agent

    report, _ = agent.run([delegation([DROP], [SEARCH])], [SEARCH], stream=stream)

    assert "denied by no-drop" in report
    assert ledger.allowed(conversation) == [
        *sorted([("", YOU, tool), ("", YOU, "search")]),
        (f"/{name}", YOU, "search"),
    ]
    assert ledger.denied(conversation) == [(f"/{name}", YOU, "drop")]

    # Only the session's parent makes this containment reach it.
    ledger.contain(conversation)
    with pytest.raises(proofline.Denied):
        proofline.ask("search", {}, session=f"{conversation}/{name}")


@agents(NODE)
@streamed_or_not
def test_unguarded_sub_agent_runs_only_if_it_is_listed(agent, stream):
    [refusal] = agent.run([delegation([DROP])], stream=stream)

    assert "of a sub-agent does not come from `guardTools`" in refusal
    assert script.ran() == ["delegate"]

    listed = ["search", "drop", "refund", "meet"]
    agent.run([delegation([DROP])], stream=stream, unguarded=listed)

    assert script.ran() == ["delegate", "delegate", "drop"]


@everywhere
def test_list_of_unguarded_parts_is_a_gap_in_the_audit(agent, conversation, tmp_path):
    agent.run([SEARCH], [SEARCH], unguarded=["web_search"])
    assert len(ledger.allowed(conversation)) == 2

    [gap] = ledger.gaps(conversation, tmp_path)
    assert "unguarded: web_search" in gap


@everywhere
def test_parallel_calls_get_their_own_verdicts(agent, conversation):
    results = agent.run([MEET, DROP, MEET])

    assert sorted("meet ran" in result for result in results) == [False, True, True]
    assert ledger.allowed(conversation) == [("", YOU, "meet")] * 2
    assert ledger.denied(conversation) == [("", YOU, "drop")]


@everywhere
@streamed_or_not
def test_two_persons_at_once(agent, conversation, stream):
    tool, name = agent.sub_agent
    last = {"ada": [SEARCH], "bob": [delegation([DROP])]}
    if agent.framework == NODE:
        last["bob"] = [DROP]
    runs = [
        {
            "conversation": f"{conversation}-{person}",
            "person": person,
            "script": [[MEET], turn],
            "stream": stream,
        }
        for person, turn in last.items()
    ]

    agent.play(runs, {})

    expected = [
        ("-ada", "ada", "meet"),
        ("-ada", "ada", "search"),
        ("-bob", "bob", "meet"),
    ]
    if agent.framework == NODE:
        assert ledger.denied(conversation) == [("-bob", "bob", "drop")]
    else:
        expected.append(("-bob", "bob", tool))
        assert ledger.denied(conversation) == [(f"-bob/{name}", "bob", "drop")]
    assert ledger.allowed(conversation) == sorted(expected)


@everywhere
def test_containing_the_conversation_stops_its_named_agent(agent, conversation):
    agent.run([SEARCH], name_agents=True)
    ledger.contain(conversation)

    [refusal] = agent.run([SEARCH], name_agents=True)

    assert "contain" in refusal
    assert ledger.allowed(conversation) == [("/lead", YOU, "search")]
    assert ledger.denied(conversation) == [("/lead", YOU, "search")]
