"""What a node cannot make a collector believe."""

import pytest
from fake_ledger import (
    LOG_KEY,
    NODE_KEY,
    ORIGIN,
    NoteKey,
    b64,
    policy_text,
    prove,
)

from proofline.collector import Pending, ProofUndecided, ProofWrong, Session
from proofline.collector._checkpoint import Checkpoint
from proofline.collector._logs import follow_end
from proofline.collector._policy import Policy
from proofline.collector._proofs import _decode_known
from proofline.v1 import api_pb2, entry_pb2
from proofline.v1 import event_pb2 as pb

SESSION = Session("run-42", agent="billing-01", subject="00u1")
NOTE = SESSION.event(pb.Annotation(key="note"))
INTENT = SESSION.event(pb.ActionIntent(tool=pb.Tool(name="refund")))

SUCCESSOR_KEY = NoteKey("", 1, seed=9).public
SUCCESSOR = f"{ORIGIN}/log-1-{SUCCESSOR_KEY[:4].hex()}"
GENESIS = entry_pb2.EntryCore(genesis=entry_pb2.Genesis(origin=ORIGIN))
ENDED = entry_pb2.EntryCore(
    index=1,
    log_ended=entry_pb2.LogEnded(
        successor_origin=SUCCESSOR, log_public_key=SUCCESSOR_KEY
    ),
)


def summary(cores, index, signers=(LOG_KEY, NODE_KEY)):
    proof = prove(cores, index, signers)
    end = entry_pb2.Predecessor(checkpoint=proof.checkpoint)
    return api_pb2.LogSummary(origin=ORIGIN, end=end, last=proof.entry)


def edit_receipts(ledger, edit):
    def hook(request, handle):
        response = handle(request)
        edit(response)
        return response

    ledger.hooks["Append"] = hook


def test_receipt_that_allows_a_denied_action_is_wrong(ledger, collector):
    ledger.verdict = pb.VERDICT_DENY
    edit_receipts(ledger, lambda it: setattr(it.events[0], "verdict", pb.VERDICT_ALLOW))

    with pytest.raises(ProofWrong, match="verdict"):
        collector.propose(INTENT)


def test_receipt_that_names_another_entry_is_wrong(ledger, collector):
    first = collector.append(NOTE)
    edit_receipts(ledger, lambda it: setattr(it, "first_index", first.index))

    with pytest.raises(ProofWrong, match="does not hold the event"):
        collector.append(NOTE)


def test_invented_duplicate_is_wrong(ledger, collector):
    first = collector.append(NOTE)
    duplicate = api_pb2.EventReceipt(
        rejection=entry_pb2.REJECTION_REASON_DUPLICATE, duplicate_of=first.index
    )
    edit_receipts(ledger, lambda it: it.events[0].CopyFrom(duplicate))

    with pytest.raises(ProofWrong, match="no duplicate"):
        collector.append(SESSION.event(pb.Annotation(), event_id=bytes(16)))


def test_proof_of_another_entry_is_wrong(ledger, collector):
    ledger.hooks["ProveOwnEntry"] = lambda *_: prove(ledger.cores, 0)
    with pytest.raises(ProofWrong, match="not of entry 1"):
        collector.append(NOTE)


# Field 99 with the value 1, and an empty message as field 98.
INVENTED_FIELD = b"\x98\x06\x01"
INVENTED_KIND = b"\x92\x06\x00"


def edit_entries(ledger, edit):
    def hook(request, handle):
        edit(ledger.cores[request.index])
        return handle(request)

    ledger.hooks["ProveOwnEntry"] = hook


def add_invented_fields(core):
    for message in (core, core.decision, core.event.at):
        message.MergeFromString(INVENTED_FIELD)


def test_entry_with_unknown_fields_is_verified(ledger, collector):
    edit_entries(ledger, add_invented_fields)
    edit_receipts(ledger, lambda it: it.events[0].MergeFromString(INVENTED_FIELD))

    decision = collector.propose(INTENT)
    assert decision.allowed
    assert decision.receipt.proof


def test_unknown_fields_excuse_no_false_verdict(ledger, collector):
    ledger.verdict = pb.VERDICT_DENY
    edit_entries(ledger, add_invented_fields)
    edit_receipts(ledger, lambda it: setattr(it.events[0], "verdict", pb.VERDICT_ALLOW))

    with pytest.raises(ProofWrong, match="verdict"):
        collector.propose(INTENT)


def test_unknown_fields_excuse_no_entry_outside_the_log(ledger, collector):
    def forge(request, handle):
        response = handle(request)
        response.entry.entry += INVENTED_FIELD
        return response

    ledger.hooks["ProveOwnEntry"] = forge
    with pytest.raises(ProofWrong, match="not under its checkpoint"):
        collector.append(NOTE)


def test_unknown_fields_excuse_no_second_verdict():
    two_verdicts = b"\x08\x02\x08\x01"
    with pytest.raises(ProofUndecided, match="not canonical"):
        _decode_known(entry_pb2.Decision, two_verdicts + INVENTED_FIELD)


def test_entry_of_an_unknown_kind_is_undecided(ledger, collector):
    def replace_body(core):
        core.ClearField("event")
        core.MergeFromString(INVENTED_KIND)

    edit_entries(ledger, replace_body)
    with pytest.raises(ProofUndecided, match="written by a later release"):
        collector.propose(INTENT)


def test_unknown_verdict_does_not_allow(ledger, collector):
    ledger.verdict = 99
    decision = collector.propose(INTENT)
    assert decision.receipt.proof
    assert not decision


def test_unverifiable_permission_is_cancelled(ledger, collector):
    ledger.signers = [LOG_KEY]
    with pytest.raises(ProofWrong):
        collector.propose(INTENT)

    collector.flush()
    assert ledger.events()[1].action_outcome.status == pb.OUTCOME_STATUS_CANCELLED


def test_changed_nodes_are_undecided_until_the_policy_is_replaced(ledger, collector):
    new_node = NoteKey("node-4", 4, seed=4)
    ledger.signers = [LOG_KEY, new_node]
    with pytest.raises(ProofUndecided, match=r"node-4.*cluster trust-policy") as raised:
        collector.append(NOTE)

    ledger.profile.with_name("ledger.policy").write_text(policy_text(new_node))
    assert collector.verify(raised.value.receipts[0]).proof


@pytest.mark.parametrize(
    ("logs", "message"),
    [
        ([], "none proves it"),
        ([summary([GENESIS, ENDED], 1, signers=[LOG_KEY])], "too few"),
        ([summary([GENESIS], 0)], "names no successor"),
        ([summary([GENESIS, ENDED, GENESIS], 1)], "not the last"),
        ([api_pb2.LogSummary(origin=ORIGIN, end={})], "majority was lost"),
    ],
)
def test_unproven_successor_is_not_followed(ledger, collector, logs, message):
    ledger.logs = logs
    ledger.refuse("OpenLane", "LOG_ENDED")
    with pytest.raises(Pending, match=message):
        collector.append(NOTE)


def test_proven_end_replaces_the_log_key():
    policy = follow_end(Policy.parse(policy_text()), summary([GENESIS, ENDED], 1))
    assert [(key.name, key.public_key) for key in policy.logs] == [
        (SUCCESSOR, SUCCESSOR_KEY)
    ]


def ended_policy(suffix=""):
    last = Checkpoint.parse(prove([GENESIS, ENDED], 1).checkpoint)
    end = f"#proofline-ended {LOG_KEY.vkey} 2 {b64(last.root)}{suffix}\n"
    successor = NoteKey(SUCCESSOR, 1, seed=9)
    return Policy.parse(policy_text().replace(LOG_KEY.vkey, successor.vkey) + end)


def test_last_checkpoint_of_an_ended_log_needs_no_quorum():
    note = prove([GENESIS, ENDED], 1, signers=[NoteKey(SUCCESSOR, 1, 9)]).checkpoint
    assert ended_policy().trust(note).size == 2


@pytest.mark.parametrize(
    ("cores", "suffix", "error"),
    [
        ([GENESIS], "", ProofUndecided),
        ([GENESIS, GENESIS], "", ProofWrong),
        ([GENESIS, ENDED, GENESIS], "", ProofWrong),
        ([GENESIS, ENDED, GENESIS], f" lost 1 {b64(bytes(32))}", ProofUndecided),
    ],
)
def test_other_checkpoints_of_an_ended_log_are_not_trusted(cores, suffix, error):
    with pytest.raises(error):
        ended_policy(suffix).trust(prove(cores, 0).checkpoint)


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ("", "no quorum"),
        ("quorum absent\n", "not defined"),
        ("quorum a\nquorum none\n", "unexpected"),
        ("quorum a\r\n", "LF"),
        ("group g 0 a\nquorum g\n", "threshold"),
        ("group g 2 a a\nquorum g\n", "member twice"),
        (f"witness b {NODE_KEY.vkey}\nquorum a\n", "occurs twice"),
        (f"witness b {LOG_KEY.vkey}\nquorum a\n", "right type"),
    ],
)
def test_malformed_policy_is_refused(lines, message):
    with pytest.raises(ValueError, match=message):
        Policy.parse(f"log {LOG_KEY.vkey}\nwitness a {NODE_KEY.vkey}\n{lines}")
