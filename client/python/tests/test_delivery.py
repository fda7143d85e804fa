"""A call is owned until its outcome: retries, the queue, cancellation and limits."""

import asyncio
import http.client
import os
import signal
import subprocess
import sys
import threading
import time

import pytest

import proofline
from proofline import NoAnswer, Relay, _outbox, guarded, session
from proofline._transport import Endpoint, Response
from proofline.testing import Relay as Double

TIMEOUT_S = 30
RUN = {"session": "run-1", "timeout_s": TIMEOUT_S}
WAIT = {**RUN, "wait_s": 600}
BUSY = 503, {"error": "ledger_away", "message": "no leader", "retry": True}
UNKNOWN_ID = 404, {"error": "unknown_id", "message": "no such id", "retry": False}
DISCONNECT = object()


class Scripted(Double):
    """A mock relay that calls `script[kind]` first, and responds with its result."""

    def __init__(self):
        super().__init__({"pay": "require_approval"})
        self.script, self.received, self.accepted = {}, [], []

    def fail(self, kind, *replies):
        replies = iter(replies)
        self.script[kind] = lambda: next(replies, None)

    def _take(self, path, body):
        kind = path.rsplit("/", 1)[1]
        return self._scripted(kind, body) or super()._take(path, body)

    def _again(self, id):
        return self._scripted("poll", id) or super()._again(id)

    def _scripted(self, kind, body):
        self.received.append((kind, body))
        reply = self.script.get(kind, lambda: None)()
        if reply is DISCONNECT:
            raise ConnectionResetError
        if reply is None:
            self.accepted.append(kind)
        return reply


@pytest.fixture
def relay():
    with Scripted() as relay:
        yield relay
        relay.script.clear()
        relay.reachable = True
        assert proofline.flush(TIMEOUT_S)


def wait_for(condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {TIMEOUT_S} s"
        time.sleep(0.01)


def record(client, id):
    return client.record({"model_call": {}}, session="run-1", id=id)


def event_ids(relay):
    """The relay ignores a repeated id."""
    return list(dict.fromkeys(event["id"] for event in relay.events))


def test_request_is_retried_under_the_same_id(relay):
    relay.fail("ask", DISCONNECT, BUSY)

    relay.client().ask("read", **RUN)

    assert relay.received == [relay.received[0]] * 3


def test_final_error_is_not_retried(relay):
    relay.fail("ask", (401, {"error": "unknown_caller", "retry": False}))

    with pytest.raises(NoAnswer):
        relay.client().ask("read", **RUN)
    assert len(relay.received) == 1


def test_invalid_address_is_named():
    with pytest.raises(NoAnswer, match="'relay:7460' is neither"):
        Relay("relay:7460").ask("read", **RUN)


def test_wait_survives_a_relay_that_restarts_without_its_state(relay):
    replies = [DISCONNECT, BUSY, UNKNOWN_ID]
    relay.script["poll"] = lambda: replies.pop(0) if replies else relay.verdicts.clear()

    relay.client().ask("pay", **WAIT)

    kinds = [kind for kind, _ in relay.received]
    assert kinds == ["ask", "poll", "poll", "poll", "ask", "poll"]
    assert relay.questions[0] == relay.questions[1]


def test_wait_opens_no_long_poll(relay, monkeypatch):
    paths, send = [], Endpoint.send
    monkeypatch.setattr(
        Endpoint, "send", lambda *given: paths.append(given[1]) or send(*given)
    )
    relay.script["poll"] = relay.verdicts.clear

    relay.client().ask("pay", id="call-1", **WAIT)

    assert paths == ["/v1/ask", "/v1/ask/call-1?wait_s=0"]


def test_outcome_is_retried_in_the_background(relay):
    client = relay.client()

    @guarded(relay=client, **RUN)
    def read():
        relay.reachable = False
        return 7

    assert read() == 7
    relay.reachable = True

    wait_for(lambda: relay.outcomes)
    assert [outcome["result"] for outcome in relay.outcomes.values()] == [7]
    wait_for(lambda: client.lost() == 0)


def test_verdict_does_not_overtake_a_queued_outcome_of_its_session_tree(relay):
    relay.script["outcome"] = lambda: BUSY
    with session("run-1"), session("child"):
        relay.client().ask("read").report()

    with pytest.raises(NoAnswer, match="'run-1' is not delivered yet: no leader"):
        relay.client().ask("send", session="run-1", timeout_s=0.1)
    relay.client().ask("send", session="unrelated")

    relay.script.clear()
    relay.client().ask("send", **RUN)
    assert relay.accepted[:4] == ["events", "ask", "ask", "outcome"]


def test_queued_events_are_delivered_in_order(relay):
    client, relay.reachable = relay.client(), False
    assert not any(record(client, id) for id in "aba")
    assert not client.flush(0.05)
    assert (client.lost(), relay.client().lost()) == (2, 0)

    # An attempt that failed may still be under way, and then this event is queued too.
    relay.reachable = True
    record(client, "c")
    assert client.flush(TIMEOUT_S)
    assert (event_ids(relay), client.lost()) == (["a", "b", "c"], 0)


def test_event_does_not_overtake_an_outcome(relay):
    client = relay.client()
    relay.script["outcome"] = lambda: BUSY
    client.ask("read", **RUN).report()

    assert not record(client, "a")
    assert not client.flush(0.05)
    assert not relay.events


def test_outcome_overtakes_a_refused_event(relay):
    client = relay.client()
    permit = client.ask("read", **RUN)
    relay.script["events"] = lambda: BUSY
    record(client, "a")

    assert permit.report()


def test_refused_outcome_is_counted_with_a_warning(relay, caplog):
    client = relay.client()
    relay.fail("outcome", UNKNOWN_ID)

    assert not client.report("call-1", {"status": "failed"})

    assert client.lost() == 1
    assert "outcome of the call 'call-1': no such id" in caplog.text


@pytest.mark.parametrize(("limit", "value"), [("MESSAGES_MAX", 2), ("BYTES_MAX", 130)])
def test_full_queue_drops_events_before_outcomes(
    relay, monkeypatch, caplog, limit, value
):
    monkeypatch.setattr(_outbox, limit, value)
    client, relay.reachable = relay.client(), False

    for id in "abc":
        record(client, id)
    client.report("call-1", {"status": "failed"})
    relay.reachable = True

    assert client.flush(TIMEOUT_S)
    assert (event_ids(relay), list(relay.outcomes)) == (["a"], ["call-1"])
    assert (client.lost(), caplog.text.count("retry queue is full")) == (2, 1)


def test_message_expires(relay, monkeypatch, caplog):
    monkeypatch.setattr(_outbox, "RETRY_FOR_S", 0)
    client, relay.reachable = relay.client(), False

    record(client, "a")

    wait_for(lambda: "retries failed for 0 s" in caplog.text and client.lost() == 1)
    assert client.flush(0)


def run_agent(relay, source):
    """Run a script in a new process, and return its stderr."""
    return subprocess.run(
        [sys.executable, "-c", f"import asyncio, proofline\n{source}"],
        env={**os.environ, "PROOFLINE_RELAY": relay.address},
        stderr=subprocess.PIPE,
        text=True,
        check=True,
        timeout=TIMEOUT_S,
    ).stderr


REPORT = "proofline.Relay().report('call-1', {'status': 'failed'})"


def test_queue_is_flushed_at_exit(relay):
    relay.fail("outcome", BUSY, BUSY, BUSY)

    assert run_agent(relay, REPORT) == ""
    assert list(relay.outcomes) == ["call-1"]


def test_process_exits_with_a_warning_if_the_relay_stays_unreachable(relay):
    relay.reachable = False

    stderr = run_agent(relay, f"proofline._outbox.FLUSH_TIMEOUT_S = 0.1\n{REPORT}")

    assert "lost the outcome of the call 'call-1': the process is exiting" in stderr


def test_abandoned_wait_does_not_keep_the_process_alive(relay):
    run_agent(
        relay,
        "@proofline.guarded(session='run-1', wait_s=600)\n"
        "async def pay(): ...\n"
        "loop = asyncio.new_event_loop()\n"
        "loop.run_until_complete(asyncio.wait([loop.create_task(pay())], timeout=0.1))",
    )


async def call_function(client):
    @guarded(relay=client, **WAIT)
    async def pay():
        pytest.fail("the tool ran")

    await pay()


async def call_generator(client):
    @guarded(relay=client, **WAIT)
    async def pay():
        yield pytest.fail("the tool ran")

    await pay().__anext__()


def cancel_during_poll(relay, call, reply):
    """Cancel a call while its first poll is open. `reply` then answers that poll."""

    async def run():
        loop, cancelled = asyncio.get_running_loop(), threading.Event()
        task = asyncio.ensure_future(call(relay.client()))

        def poll():
            loop.call_soon_threadsafe(task.cancel)
            cancelled.wait(TIMEOUT_S)
            return reply()

        relay.script["poll"] = poll
        with pytest.raises(asyncio.CancelledError):
            await task
        cancelled.set()

    asyncio.run(run())
    wait_for(lambda: all(it.name != "proofline" for it in threading.enumerate()))
    assert proofline.flush(TIMEOUT_S)


@pytest.mark.parametrize("call", [call_function, call_generator])
def test_cancelled_wait_stops_polling(relay, call):
    cancel_during_poll(relay, call, lambda: None)

    assert relay.accepted == ["ask", "poll"]


@pytest.mark.parametrize("call", [call_function, call_generator])
@pytest.mark.parametrize("reply", [None, DISCONNECT], ids=["allow", "no response"])
def test_possible_allow_after_cancellation_is_reported(relay, call, reply):
    cancel_during_poll(relay, call, lambda: relay.verdicts.clear() or reply)

    assert list(relay.outcomes.values()) == [{"status": "cancelled"}]


def test_allow_after_keyboard_interrupt_is_reported(relay):
    client, interrupted = relay.client(), threading.Event()

    def poll():
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        interrupted.wait(TIMEOUT_S)
        relay.verdicts.clear()

    relay.script["poll"] = poll
    # A shell's background job starts with SIGINT ignored.
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        client.ask("pay", **WAIT)
    signal.signal(signal.SIGINT, handler)
    interrupted.set()

    assert client.flush(TIMEOUT_S)
    assert list(relay.outcomes.values()) == [{"status": "cancelled"}]


def nested(depth):
    value = 0
    for _ in range(depth):
        value = [value]
    return value


def circular():
    row = {"id": 7}
    row["owner"] = row
    return row


@pytest.mark.parametrize(
    ("make", "problem"),
    [
        (lambda: "x" * 40_000_000, "is too large: it has 40,000,000 bytes"),
        (lambda: bytes(40_000_000), "is too large: it has 40,000,000 bytes"),
        (lambda: "é" * 5_000_000, "is too large: it has 30,000,002 bytes"),
        (lambda: [0] * 5_000_000, "is too large"),
        (lambda: [0] * 499_999, "is too large"),
        (lambda: nested(126), "is nested too deeply"),
        (lambda: nested(100_000), "is nested too deeply"),
    ],
)
def test_oversized_argument_is_refused_by_name(relay, make, problem):
    with pytest.raises(NoAnswer, match=f"^the argument `file` {problem}"):
        relay.client().ask("save", {"id": 7, "file": make()}, **RUN)
    assert not relay.received


def test_circular_and_excluded_arguments_are_sent(relay):
    arguments = {"row": circular(), "text": "x" * 40_000_000}

    relay.client().ask("save", arguments, exclude=["text"], **RUN)

    assert relay.questions[0]["arguments"] == {"row": {"id": 7, "owner": "<cycle>"}}


@pytest.mark.parametrize(
    ("make", "sent"),
    [
        (circular, {"id": 7, "owner": "<cycle>"}),
        (lambda: nested(127), "[" * 127 + "0" + "]" * 127),
    ],
    ids=["circular", "nested"],
)
def test_unencodable_result_does_not_lose_its_outcome(relay, make, sent):
    assert relay.client().report("call-1", {"status": "succeeded", "result": make()})
    assert relay.outcomes["call-1"]["result"] == sent


def test_unencodable_event_is_lost_by_name(relay, caplog):
    client = relay.client()

    assert not client.record({"model_call": circular()}, session="run-1")

    assert "`model_call` cannot be encoded as JSON" in caplog.text
    assert (client.lost(), relay.received) == (1, [])


def test_token_file_is_read_for_each_request(relay, tmp_path, monkeypatch):
    sent = []
    request = http.client.HTTPConnection.request

    def noting(connection, method, path, body, headers):
        sent.append(headers["Authorization"])
        request(connection, method, path, body, headers)

    file = tmp_path / "token"
    file.write_text("first\n")
    monkeypatch.delenv("PROOFLINE_TOKEN", raising=False)
    monkeypatch.setenv("PROOFLINE_TOKEN_FILE", str(file))
    monkeypatch.setattr(http.client.HTTPConnection, "request", noting)
    client = Relay(relay.client()._endpoint.address)

    record(client, "a")
    file.write_text("second\n")
    record(client, "b")
    assert sent == ["Bearer first", "Bearer second"]


def test_retry_gets_the_time_that_a_large_body_needs(monkeypatch):
    def send_at_2_mbit(_endpoint, _path, body, timeout_s):
        if timeout_s < len(body) / 250_000:
            return Response.failure("relay_away", "timed out", retry=True)
        return Response(202, {})

    monkeypatch.setattr(Endpoint, "send", send_at_2_mbit)
    endpoint, body = Endpoint("unix:unused", None), bytes(3_000_000)
    message = _outbox.Message(endpoint, "event", "/", body, "", frozenset(), print)
    outbox = _outbox.Outbox()

    assert not outbox.submit(message)
    assert outbox.flush(_outbox.everything, TIMEOUT_S)
