//! The table of approval requests, and those of the decisions which only a collector reports.

use proofline_proto::v1::{self, Verdict};

use super::calls::describe_call;
use super::{Table, joined, nonzero, optional, signers, time};
use crate::audit::Audit;
use crate::model::ApprovalFate;

pub(super) fn requests(audit: &Audit) -> Table {
    let fate = |request: &v1::Approval| ApprovalFate::at(request, audit.end_ns());
    let decision = |request: &v1::Approval| match fate(request) {
        ApprovalFate::Used | ApprovalFate::Unused => "approved",
        ApprovalFate::Confirmed => "confirmed",
        ApprovalFate::Refused => "refused",
        ApprovalFate::Withdrawn => "withdrawn",
        ApprovalFate::Expired | ApprovalFate::Waiting => "unanswered",
    };
    let state = |request: &v1::Approval| match fate(request) {
        ApprovalFate::Used => "used",
        ApprovalFate::Confirmed if request.used_by_index != 0 => "used",
        ApprovalFate::Unused | ApprovalFate::Confirmed => "not used",
        ApprovalFate::Refused => "refused",
        ApprovalFate::Withdrawn => "withdrawn",
        ApprovalFate::Expired => "expired",
        ApprovalFate::Waiting => "waiting",
    };
    let action = |request: &v1::Approval| {
        request
            .intent
            .as_ref()
            .map_or("requested before the period".to_owned(), describe_call)
    };

    Table::new(
        "approvals",
        &audit.approvals.requests,
        &[
            ("request_entry", &|request| request.intent_index.to_string()),
            ("requested", &|request| time(request.asked_unix_ns)),
            ("agent", &|request| request.agent_id.clone()),
            ("person", &|request| {
                optional(request.requester.as_ref().map(|person| &person.subject))
            }),
            ("session", &|request| request.session_id.clone()),
            ("action", &|request| action(request)),
            ("rules", &|request| joined(&request.rules)),
            ("decision", &|request| decision(request).to_owned()),
            ("decided_by", &|request| signers(last_answer(request))),
            ("decided", &|request| {
                optional(last_answer(request).map(|answer| time(answer.committed_unix_ns)))
            }),
            ("reason", &|request| {
                optional(last_answer(request).map(|answer| &answer.reason))
            }),
            ("decision_entry", &|request| {
                optional(last_answer(request).map(|answer| answer.index))
            }),
            ("used_by_entry", &|request| nonzero(request.used_by_index)),
            ("source", &|_| "ledger".to_owned()),
            ("state", &|request| state(request).to_owned()),
            ("withdrawn_answer_by", &|request| {
                signers(withdrawn_answer(request))
            }),
            ("withdrawn_answer_entry", &|request| {
                optional(withdrawn_answer(request).map(|answer| answer.index))
            }),
            ("scope_until", &|request| time(request.scope_until_unix_ns)),
        ],
    )
}

pub(super) fn claims(audit: &Audit) -> Table {
    let decision = |verdict| {
        if verdict == Verdict::Allow {
            "approved"
        } else {
            "refused"
        }
    };

    Table::new(
        "approval-claims",
        &audit.approvals.claims,
        &[
            ("entry", &|row| row.at.index.to_string()),
            ("committed", &|row| time(row.at.unix_ns)),
            ("agent", &|row| row.agent.clone()),
            ("session", &|row| row.session.clone()),
            ("claimed_decision", &|row| {
                decision(row.claim.verdict()).to_owned()
            }),
            ("claimed_decider", &|row| {
                optional(row.claim.approver.as_ref().map(|person| &person.subject))
            }),
            ("reason", &|row| row.claim.reason.clone()),
        ],
    )
}

pub(super) fn confirmations(audit: &Audit) -> Table {
    Table::new(
        "agent-confirmations",
        &audit.approvals.confirmations,
        &[
            ("outcome_entry", &|row| row.at.index.to_string()),
            ("committed", &|row| time(row.at.unix_ns)),
            ("agent", &|row| row.agent.clone()),
            ("person", &|row| row.person.clone()),
            ("session", &|row| row.session.clone()),
        ],
    )
}

fn last_answer(request: &v1::Approval) -> Option<&v1::OperatorDecision> {
    request.withdrawal.as_ref().or(request.resolution.as_ref())
}

fn withdrawn_answer(request: &v1::Approval) -> Option<&v1::OperatorDecision> {
    request.withdrawal.as_ref().and(request.resolution.as_ref())
}
