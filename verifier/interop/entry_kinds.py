"""The tenant, the kinds and the activity of an entry (formats.md section 22.1)."""

import unicodedata
from enum import IntEnum

from entry_keys import part
from formats import message
from logs import Message
from protobuf import COMMAND
from verify_evidence import decoded
from verify_tlog_proof import Entry, Undecided


class Kind(IntEnum):
    EVENT = 1
    ACTION = 2
    FINDING = 3
    REFUSAL = 4
    APPROVAL = 5
    CONTAINMENT = 6
    INCIDENT = 7
    CHANGE = 8
    REVIEW = 9
    GAP = 10
    SEAL = 11
    READ = 12
    RAN_DESPITE_BLOCK = 13
    ATTESTATION = 14
    NOT_RUN = 15
    EXCESS = 16
    UNMATCHED_OUTCOME = 17
    SCOPE_USE = 18
    HOLD_LIFTED = 19


ALL_TENANTS = "*"
KEYED_APPLY_VERSION = 3
MAX_PURPOSE_BYTES = 256
FINDING_BUILT_IN, FINDING_APPROVED = 4, 5
ACCESS_TENANT_RECORD, ACCESS_ATTESTATION = 8, 9
RAN_DESPITE_BLOCK = "built-in/ran-despite-block"
AWAITS_CONFIRMATION = "built-in/awaits-confirmation"
PAID_ABOVE_AUTHORIZATION = "built-in/paid-above-authorization"
UNMATCHED_OUTCOME = "built-in/unmatched-outcome"
RESULT_NOT_RUN = 2
SELF_TEST = "built-in/self-test"
CONFIRMED = ("built-in/confirmed-in-agent", "built-in/confirmed-with-passkey")
VERDICTS = {1: "ALLOW", 2: "DENY", 3: "REQUIRE_APPROVAL", 4: "STEP_UP"}

TENANTLESS_COMMANDS = {"release", "release_hold", "revoke_collector", "remove_outlet", "resume_outlet", "verify_outlet"}
COMMAND_KINDS = {
    "resolve_approval": Kind.APPROVAL,
    "withdraw_approval": Kind.APPROVAL,
    "contain": Kind.CONTAINMENT,
    "release": Kind.CONTAINMENT,
    "open_incident": Kind.INCIDENT,
    "advance_incident": Kind.INCIDENT,
    "sign_off_review": Kind.REVIEW,
    "seal_session": Kind.SEAL,
}
DUPLICATE = 13
STALE_MEMORY = 14
STALE_TOOL_MAPS = 17
BODY_KINDS = {
    "containment": Kind.CONTAINMENT,
    "erasure_deferred": Kind.CHANGE,
    "erasure_carried_out": Kind.CHANGE,
    "rejection": Kind.GAP,
    "equivocation": Kind.GAP,
}


def tenant_of(entry: Entry) -> str:
    """Returns the empty text for an entry without a tenant."""
    named = ""
    if entry.event:
        named = entry.event["tenant_id"]
    elif entry.kind in ("rejection", "inherited_collector"):
        named = entry.body["tenant_id"]
    elif entry.kind == "containment" and entry.body["targets"]:
        named = entry.body["targets"][0]["tenant_id"]
    elif is_record_read(entry):
        named = decoded(message("TenantQuery"), entry.body["question"])["tenant_id"]
    elif is_attestation(entry):
        named = ALL_TENANTS
    elif entry.kind == "command":
        named = command_tenant(entry.body)
    elif entry.kind == "erasure_deferred" and entry.body["command"]:
        named = command_tenant(entry.body["command"])
    return named or str(entry.core["tenant_id"])


def kinds_of(entry: Entry) -> set[Kind]:
    if entry.event:
        return event_kinds(entry.event, decision_of(entry))
    if entry.kind == "command":
        return {COMMAND_KINDS.get(command_of(entry.body)[0], Kind.CHANGE)}
    if is_record_read(entry):
        return {Kind.READ}
    if is_attestation(entry):
        return {Kind.ATTESTATION}
    if entry.kind == "rejection" and entry.body["reason"] in (DUPLICATE, STALE_MEMORY, STALE_TOOL_MAPS):
        return set()
    return {BODY_KINDS[entry.kind]} if entry.kind in BODY_KINDS else set()


def activity_of(entry: Entry) -> str | None:
    """Returns None for an entry that is not an event."""
    event, decision = entry.event, decision_of(entry)
    if not event:
        return None
    agent = part(event["attribution"], "agent", "agent_id")
    if Kind.ACTION not in kinds_of(entry):
        return f"OTHER\n{agent}\n\n"
    if not decision["verdict"] or event["history"] or event["unasked"] or part(event["correlation"], "protocol") == "otlp":
        activity_class = "UNASKED"
    elif VERDICTS.get(decision["verdict"]) == "REQUIRE_APPROVAL" and has_built_in(decision, AWAITS_CONFIRMATION):
        activity_class = "CONFIRMATION"
    elif decision["verdict"] in VERDICTS:
        activity_class = VERDICTS[decision["verdict"]]
    else:
        raise Undecided("keys-carried", f"entry {entry.index} has the unknown verdict {decision['verdict']}")
    purpose = decision["purpose_id"] or part(event["attribution"], "purpose_id")
    if len(purpose.encode()) > MAX_PURPOSE_BYTES or any(unicodedata.category(one) == "Cc" for one in purpose):
        purpose = ""
    return "\n".join((activity_class, agent, purpose, part(event["action_intent"], "tool", "name")))


def starts_keys(entry: Entry) -> bool:
    """Whether this entry and all later ones of its log are keyed."""
    return raised_version(entry) >= KEYED_APPLY_VERSION


def raised_version(entry: Entry) -> int:
    """Returns the apply version that an entry sets, or 0."""
    if entry.kind == "genesis":
        return int(entry.body["apply_version"])
    if entry.kind != "command":
        return 0
    name, command = command_of(entry.body)
    return int(command["to"]) if name == "raise_apply_version" else 0


def has_built_in(decision: Message, *ids: str) -> bool:
    return any(finding["kind"] == FINDING_BUILT_IN and finding["rule_id"] in ids for finding in decision["findings"])


def event_kinds(event: Message, decision: Message) -> set[Kind]:
    if has_built_in(decision, SELF_TEST):
        return {Kind.EVENT}
    is_call = event["one_of"] == "action_intent"
    rule_findings = [finding for finding in decision["findings"] if finding["kind"] != FINDING_BUILT_IN]
    conditions = {
        Kind.EVENT: True,
        Kind.ACTION: is_call and not decision["same_call_as"],
        Kind.FINDING: rule_findings,
        Kind.REFUSAL: is_call and VERDICTS.get(decision["verdict"]) in ("DENY", "REQUIRE_APPROVAL", "STEP_UP"),
        Kind.APPROVAL: decision["action_digest"]
        or any(finding["kind"] == FINDING_APPROVED for finding in rule_findings)
        or has_built_in(decision, *CONFIRMED)
        or event["one_of"] in ("approval_requested", "approval_resolved"),
        Kind.CONTAINMENT: any(finding["containment_id"] for finding in rule_findings),
        Kind.GAP: reports_gap(event),
        Kind.RAN_DESPITE_BLOCK: any(
            (finding["kind"], finding["rule_id"]) == (FINDING_BUILT_IN, RAN_DESPITE_BLOCK)
            for finding in decision["findings"]
        ),
        Kind.NOT_RUN: part(decision, "relations", "result") == RESULT_NOT_RUN,
        Kind.EXCESS: part(decision, "relations", "exceeded") or has_built_in(decision, PAID_ABOVE_AUTHORIZATION),
        Kind.UNMATCHED_OUTCOME: has_built_in(decision, UNMATCHED_OUTCOME),
        Kind.SCOPE_USE: part(decision, "relations", "by_scope"),
        Kind.HOLD_LIFTED: part(decision, "relations", "lifts_hold"),
    }
    return {kind for kind, holds in conditions.items() if holds}


def reports_gap(event: Message) -> bool:
    if annotation := event["annotation"]:
        return annotation["key"] == "proofline.watch" and '"lost"' in annotation["value"]
    if decision := event["policy_decision"]:
        return (decision["engine"], decision["policy_id"]) == ("proofline-relay", "when_away")
    return event["loss_report"] is not None or bool(part(event["heartbeat"], "dropped_since_last"))


def decision_of(entry: Entry) -> Message:
    decision: Message = entry.core["decision"] or decoded(message("Decision"), b"")
    return decision


def is_record_read(entry: Entry) -> bool:
    return bool(entry.kind == "access_recorded" and entry.body["kind"] == ACCESS_TENANT_RECORD)


def is_attestation(entry: Entry) -> bool:
    return bool(entry.kind == "access_recorded" and entry.body["kind"] == ACCESS_ATTESTATION)


def command_of(signed: Message) -> tuple[str, Message]:
    command = decoded(COMMAND, signed["command"])
    if command["one_of"] is None:
        raise Undecided("entries", "a command without an action")
    return command["one_of"], command[command["one_of"]]


def command_tenant(signed: Message) -> str:
    name, command = command_of(signed)
    if name in TENANTLESS_COMMANDS:
        return ""
    for holder in (command, *(command[field] for field in ("target", "grant", "outlet") if field in command)):
        if holder is None or holder.get("tenant_id") is not None:
            return str(part(holder, "tenant_id"))
    return ALL_TENANTS
