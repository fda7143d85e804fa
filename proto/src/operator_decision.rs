//! Reads who signed a command, when, and why.

use prost::Message as _;

use crate::v1::{self, command::Action, entry_core::Body};

impl v1::OperatorDecision {
    /// Returns `None` unless the entry is a command. Only decisions on approvals, rules, containments and
    /// agents get their reason.
    pub fn new(index: u64, committed_unix_ns: u64, body: &Body) -> Option<Self> {
        let Body::Command(signed) = body else {
            return None;
        };
        let reason = match v1::Command::decode(signed.command.as_slice()).ok()?.action {
            Some(Action::ResolveApproval(it)) => it.reason,
            Some(Action::WithdrawApproval(it)) => it.reason,
            Some(Action::ActivateRules(it)) => it.reason,
            Some(Action::Contain(it)) => it.reason,
            Some(Action::Release(it)) => it.reason,
            Some(Action::ChangeAgentState(it)) => it.reason,
            _ => String::new(),
        };
        Some(Self {
            index,
            committed_unix_ns,
            operator_ids: signed
                .signatures
                .iter()
                .map(|it| it.operator_id.clone())
                .collect(),
            reason,
        })
    }
}
