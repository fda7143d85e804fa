//! The built-in findings that say how a decision came about. Clients act on them.

use crate::UNREADABLE_TAG;
use crate::v1::{ActionIntent, Decision, Finding, FindingKind, Verdict};

/// On a held intent: its agent asks its own user, and no approval was requested.
pub const AWAITS_CONFIRMATION: &str = "built-in/awaits-confirmation";
/// On an outcome: the call awaited a confirmation, and ran.
pub const CONFIRMED_IN_AGENT: &str = "built-in/confirmed-in-agent";
/// On an allowed intent: the person that it is made for confirmed it with a passkey.
pub const CONFIRMED_WITH_PASSKEY: &str = "built-in/confirmed-with-passkey";
/// On an intent: the tool maps in force have not read it, so it cannot be allowed.
pub const NOT_READ_BY_TOOL_MAPS: &str = "built-in/not-read-by-tool-maps";
/// On an intent: another collector of the tenant has used other keys.
pub const OTHER_TENANT_KEYS: &str = "built-in/other-tenant-keys";
/// On an outcome: it paid more than its intent named, or in another currency.
pub const PAID_ABOVE_AUTHORIZATION: &str = "built-in/paid-above-authorization";
/// On an intent: a rule limits records, and those that its tool returned could not be counted.
pub const RECORDS_UNKNOWN: &str = "built-in/records-unknown";
/// On a denied intent: entries were lost, and responders have not confirmed the recovery yet.
pub const RECOVERY_UNCONFIRMED: &str = "built-in/recovery-unconfirmed";
/// On an outcome: the ledger does not know its intent, or no longer does.
pub const UNMATCHED_OUTCOME: &str = "built-in/unmatched-outcome";
/// On a denied intent: its tool map cannot read an amount or a resource, and nobody has approved it.
pub const UNREADABLE_CALL: &str = "built-in/unreadable-call";
/// On a report: it names another person, agent or parent than its session has, and counts for nothing
/// there.
pub const SESSION_MISMATCH: &str = "built-in/session-mismatch";
/// On a self-test. It is critical if nothing else stops the call.
pub const SELF_TEST: &str = "built-in/self-test";

/// Returns whether a built-in finding is among `findings`.
pub fn is_among(id: &str, findings: &[Finding]) -> bool {
    findings
        .iter()
        .any(|finding| finding.kind() == FindingKind::BuiltIn && finding.rule_id == id)
}

/// Returns whether an intent that the rules have allowed must still be refused: it is unreadable,
/// and no person has approved it. Rules that do not know the tag would otherwise let it through.
/// From apply version 7, the ledger denies it itself.
pub fn needs_refusal(intent: &ActionIntent, findings: &[Finding]) -> bool {
    let mut tags = intent.resources.iter().flat_map(|resource| &resource.tags);
    let is_approval = |finding: &Finding| finding.kind() == FindingKind::Approved;
    tags.any(|tag| tag == UNREADABLE_TAG) && !findings.iter().any(is_approval)
}

impl Decision {
    /// Returns whether the decision has a built-in finding.
    pub fn has_built_in(&self, id: &str) -> bool {
        is_among(id, &self.findings)
    }

    /// Returns whether the call may run once the agent's own user has confirmed it.
    pub fn awaits_confirmation(&self) -> bool {
        self.verdict() == Verdict::RequireApproval && self.has_built_in(AWAITS_CONFIRMATION)
    }

    /// Returns whether the event contradicts its session, and so says nothing about it.
    pub fn is_mismatch(&self) -> bool {
        self.has_built_in(SESSION_MISMATCH)
    }

    /// Returns whether the entry shows that a person confirmed their own call.
    pub fn is_confirmed(&self) -> bool {
        self.has_built_in(CONFIRMED_IN_AGENT) || self.has_built_in(CONFIRMED_WITH_PASSKEY)
    }
}
