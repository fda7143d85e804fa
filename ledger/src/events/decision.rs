//! The decision in each event's entry: the verdict, and the findings that led to it.
//!
//! The verdict starts as ALLOW and only gets stricter: STEP_UP, REQUIRE_APPROVAL, DENY. [`decide`]
//! applies, in this order:
//!
//! 1. the built-in checks, which no rule set can turn off;
//! 2. for a repeated report of a call, the decision on its first report, if that still applies;
//! 3. the rules that fire on the event's facts and that no exception waives, with their containments;
//! 4. the approval that those rules require, which is requested, consumed, or left to a
//!    confirmation in the agent;
//! 5. the denial of an unreadable call that nobody has approved.
//!
//! An intent that the tool maps have not read, or that contradicts its session, starts without a
//! verdict, so it ends without ALLOW.
//! A self-test gets the findings of a real call, but changes nothing and is always denied.

use crate::commands::approvals::groups::{Requirement, Rows};
use crate::state::Tx;
use proofline_proto::built_in::{
    AWAITS_CONFIRMATION, CONFIRMED_IN_AGENT, CONFIRMED_WITH_PASSKEY, NOT_READ_BY_TOOL_MAPS,
    OTHER_TENANT_KEYS, PAID_ABOVE_AUTHORIZATION, RECORDS_UNKNOWN, RECOVERY_UNCONFIRMED, SELF_TEST,
    SESSION_MISMATCH, UNMATCHED_OUTCOME, UNREADABLE_CALL, needs_refusal,
};
use proofline_proto::{feature::Feature, risk::EXCEPTION_PREFIX, v1};
use v1::{AgentState, ContainmentAction, FindingKind, TargetKind, Verdict};

use crate::commands::approvals::{ApprovalRequest, ApprovalStatus};
use crate::commands::containment::{self, Coverage};
use crate::commands::exceptions;
use crate::crypto::hash::Hash;
use crate::events::denials::{
    AGENT_DECOMMISSIONED, AGENT_SUSPENDED, BUILT_IN_DENIALS, CONTAINED, LINEAGE_TOO_WIDE,
};
use crate::events::facts::Observation;
use crate::events::loss_reports;
use crate::ids::EntryIndex;
use crate::index::entry_kinds::{RAN_DESPITE_BLOCK, is_ran_despite_block};
use crate::limits::{APPROVAL_WAITS_NS, FACTS_KEPT_BYTES_MAX, FINDINGS_MAX, OBSERVED_GAP_MAX_NS};
use crate::model::event::{age_ns, is_self_test, is_target_report, is_unasked};
use crate::model::target;
use crate::rules::{
    Approver, Consequence, FireReason, FiredRule, Mode, Rule, RuleInput, RuleSet, without_scopes,
};
use crate::state::Ledger;
use crate::storage::key;
use crate::storage::row::AgentRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::{RowHandle, WriteSet};

/// A larger event gets fewer findings, so that its relations fit into the entry.
const LARGE_EVENT_BYTES: usize = 58_000;
const LARGE_EVENT_FINDINGS_MAX: usize = 24;

/// Stands for the findings beyond the limit of an entry.
pub(super) const MORE_FINDINGS: &str = "built-in/more-findings";

/// Decides on the next event. `agent` is the event's or its session's; `cover` holds the
/// containments that cover the event. A rule's containment applies from the very next event.
pub(crate) fn decide(
    tx: &mut Tx<'_, '_>,
    event: &v1::Event,
    agent: &str,
    cover: &Coverage,
    observed: &Observation<'_>,
) -> Result<v1::Decision, StoreFault> {
    let mut builder = DecisionBuilder {
        event,
        agent,
        index: tx.ledger.log.next(),
        findings: Vec::new(),
        verdict: Verdict::Allow,
        approval_index: 0,
    };
    builder.apply_built_in(tx.ledger, cover, observed);

    let first = observed.first.as_ref();
    let can_be_stopped = first.is_some_and(|first| first.can_be_stopped);
    let action_digest = match first.and_then(|first| first.decision.as_ref()) {
        None => builder.apply_rules(tx, observed, |_| true)?,
        // The call has not run yet, so a rule that did not fire on the first report may still stop
        // it. An alert would stop nothing.
        Some(earlier) if can_be_stopped => {
            builder.reuse(earlier);
            let is_new = |fired: &RuleMatch| {
                fired.consequence != Consequence::Alert
                    && earlier
                        .findings
                        .iter()
                        .all(|known| known.rule_id != fired.rule.id)
            };
            builder.apply_rules(tx, observed, is_new)?
        }
        Some(earlier) => {
            builder.reuse(earlier);
            None
        }
    };
    if first.is_none() || can_be_stopped {
        builder.deny_unreadable(tx.ledger);
    }
    builder.bound_findings(tx.ledger.log.version);
    if is_self_test(event) {
        builder.close_self_test();
    }

    // History requests nothing, so it gets neither a permission nor a denial.
    let verdict = if event.history {
        Verdict::Unspecified
    } else {
        builder.verdict
    };

    let mut relations = observed.relations.clone();
    if let Some(relations) = &mut relations {
        let is_newly_allowed = verdict == Verdict::Allow
            && builder.approval_index == 0
            && !builder.has_exception()
            && first.is_none_or(|first| first.decision.is_none());
        let scope = observed
            .covering_approval
            .filter(|_| is_newly_allowed && needs_scope(tx.ledger, observed));
        relations.approval_index = scope.unwrap_or(builder.approval_index);
        relations.by_scope = scope.is_some();
        relations.lifts_hold =
            verdict == Verdict::Allow && first.is_some_and(|it| it.is_held_action);
    }

    Ok(v1::Decision {
        exceptions_digest: exceptions::digest_for(tx.writes, &event.tenant_id, &builder.findings)?,
        relations,
        verdict: verdict.into(),
        findings: builder.findings,
        // The log writes both into the entry.
        facts_digest: Vec::new(),
        rule_set_digest: Vec::new(),
        action_digest: action_digest
            .map(|digest| digest.0.to_vec())
            .unwrap_or_default(),
        same_call_as: first.map_or(0, |first| first.index.0),
        purpose_id: observed.inherited.purpose_id.clone(),
        credential_id: observed.inherited.credential_id.clone(),
        token: None,
    })
}

/// Returns whether the rules would stop a call if no scope covered it.
fn needs_scope(ledger: &Ledger, observed: &Observation<'_>) -> bool {
    let uncovered = without_scopes(&observed.facts);
    let input = RuleInput {
        facts: &uncovered,
        event: Some(observed.event),
    };
    let stops = |fired: &FiredRule<'_>| {
        fired.rule.mode == Mode::Enforce && fired.consequence != Consequence::Alert
    };
    ledger
        .rules
        .as_ref()
        .is_some_and(|rules| rules.fired(input).iter().any(stops))
}

/// The verdict and the findings so far.
struct DecisionBuilder<'a> {
    event: &'a v1::Event,
    agent: &'a str,
    index: EntryIndex,
    findings: Vec<v1::Finding>,
    verdict: Verdict,
    /// The request of the approval that the event uses up.
    approval_index: u64,
}

/// A rule that fired, and its consequence.
struct RuleMatch {
    rule: Rule,
    because: FireReason,
    consequence: Consequence,
}

impl DecisionBuilder<'_> {
    /// Applies the built-in checks, which are independent of the rule set.
    fn apply_built_in(&mut self, ledger: &Ledger, cover: &Coverage, observed: &Observation<'_>) {
        if observed.is_unread {
            self.verdict = Verdict::Unspecified;
            self.findings
                .push(built_in(NOT_READ_BY_TOOL_MAPS, v1::Severity::Medium));
        }
        if observed.is_mismatch {
            if matches!(self.event.body, Some(v1::event::Body::ActionIntent(_))) {
                self.verdict = Verdict::Unspecified;
            }
            self.findings
                .push(built_in(SESSION_MISMATCH, v1::Severity::Medium));
        }

        let is_live = !self.event.history;
        match observed.agent_state {
            Some(AgentState::Decommissioned | AgentState::Suspended) if !is_live => (),
            Some(AgentState::Decommissioned) => self.deny(AGENT_DECOMMISSIONED, 0),
            Some(AgentState::Suspended) => self.deny(AGENT_SUSPENDED, 0),
            Some(AgentState::Unspecified | AgentState::Unregistered) => {
                self.findings
                    .push(built_in("built-in/agent-unregistered", v1::Severity::Low));
            }
            Some(AgentState::Registered | AgentState::Approved | AgentState::Production) | None => {
            }
        }

        if let Some(containment_id) = cover.first {
            self.deny(CONTAINED, containment_id);
        }
        if ledger.log.unconfirmed && is_live {
            self.deny(RECOVERY_UNCONFIRMED, 0);
        }
        if cover.is_too_wide {
            self.deny(LINEAGE_TOO_WIDE, 0);
        }

        // The remaining findings leave the verdict as it is.
        if self.event.observed_unix_ns.abs_diff(ledger.log.now().0) > OBSERVED_GAP_MAX_NS {
            self.findings
                .push(built_in("built-in/observed-time-gap", v1::Severity::Info));
        }
        if observed.ran_despite_block && Feature::RanDespiteBlock.is_in(ledger.log.version) {
            self.findings
                .push(built_in(RAN_DESPITE_BLOCK, v1::Severity::High));
        }
        if observed.is_overpaid {
            self.findings
                .push(built_in(PAID_ABOVE_AUTHORIZATION, v1::Severity::High));
        }
        if observed.facts.intent_unknown && observed.relations.is_some() {
            self.findings
                .push(built_in(UNMATCHED_OUTCOME, v1::Severity::Low));
        }
        if observed.ran_confirmed {
            self.findings
                .push(built_in(CONFIRMED_IN_AGENT, v1::Severity::Info));
        }
        if observed.has_other_keys {
            self.findings
                .push(built_in(OTHER_TENANT_KEYS, v1::Severity::Medium));
        }
        if loss_reports::report_in(self.event).is_some() {
            self.findings
                .push(built_in(loss_reports::RULE, v1::Severity::High));
        } else if observed.facts.unattributed && !is_target_report(self.event, ledger.log.version) {
            self.findings
                .push(built_in("built-in/unattributed", v1::Severity::Medium));
        }
    }

    fn has_exception(&self) -> bool {
        let mut ids = self.findings.iter().map(|finding| &finding.rule_id);
        ids.any(|id| id.starts_with(EXCEPTION_PREFIX))
    }

    /// Reuses the decision on the first report of the same call, so nothing is contained or
    /// approved twice. Built-in checks still apply.
    fn reuse(&mut self, earlier: &v1::Decision) {
        self.verdict = stronger(self.verdict, earlier.verdict());

        let is_new = |finding: &&v1::Finding| {
            !self
                .findings
                .iter()
                .any(|known| known.rule_id == finding.rule_id)
        };
        let repeated: Vec<_> = earlier.findings.iter().filter(is_new).cloned().collect();
        self.findings.extend(repeated);
    }

    /// Denies a call that the rules allow without having seen one of its amounts or resources,
    /// unless they are meant to stop nothing yet.
    fn deny_unreadable(&mut self, ledger: &Ledger) {
        let Some(v1::event::Body::ActionIntent(intent)) = &self.event.body else {
            return;
        };

        if Feature::UnreadableCalls.is_in(ledger.log.version)
            && self.verdict == Verdict::Allow
            && needs_refusal(intent, &self.findings)
            && !is_unasked(self.event)
            && !ledger.rules.as_ref().is_some_and(|it| it.only_observes())
        {
            self.deny(UNREADABLE_CALL, 0);
        }
    }

    /// Sorts the findings by rule. If they exceed the limit per entry, keeps those that an
    /// audit lists first, and then the most severe.
    fn bound_findings(&mut self, version: u32) {
        let needs_room = Feature::Relations.is_in(version)
            && self.findings.len() > LARGE_EVENT_FINDINGS_MAX
            && prost::Message::encoded_len(self.event) > LARGE_EVENT_BYTES;
        let limit = if needs_room {
            LARGE_EVENT_FINDINGS_MAX
        } else {
            FINDINGS_MAX
        };

        if self.findings.len() > limit {
            self.findings.sort_by_key(|finding| {
                (
                    std::cmp::Reverse(finding.containment_id != 0 || is_always_kept(finding)),
                    std::cmp::Reverse(finding.severity),
                )
            });
            self.findings.truncate(limit);
            self.findings
                .push(built_in(MORE_FINDINGS, v1::Severity::High));
        }

        self.findings
            .sort_by(|one, other| one.rule_id.cmp(&other.rule_id));
    }

    /// Denies a self-test. Its finding is critical if the call would have been allowed.
    fn close_self_test(&mut self) {
        let severity = if matches!(self.verdict, Verdict::Allow | Verdict::Unspecified) {
            v1::Severity::Critical
        } else {
            v1::Severity::Info
        };

        let position = self
            .findings
            .partition_point(|finding| finding.rule_id.as_str() < SELF_TEST);
        self.findings
            .insert(position, built_in(SELF_TEST, severity));
        self.verdict = Verdict::Deny;
    }

    fn deny(&mut self, rule: &str, containment_id: u64) {
        debug_assert!(
            BUILT_IN_DENIALS.contains(&rule),
            "a search for denials would miss {rule}"
        );
        self.findings.push(v1::Finding {
            containment_id,
            ..built_in(rule, v1::Severity::Critical)
        });
        self.verdict = Verdict::Deny;
    }

    /// Evaluates the active rules, and applies the matches that `is_relevant` accepts. Returns the
    /// action digest if the action needs an approval.
    fn apply_rules(
        &mut self,
        tx: &mut Tx<'_, '_>,
        observed: &Observation<'_>,
        is_relevant: impl Fn(&RuleMatch) -> bool,
    ) -> Result<Option<Hash>, StoreFault> {
        let Some(rules) = &tx.ledger.rules else {
            return Ok(None);
        };

        let input = RuleInput {
            facts: &observed.facts,
            event: Some(observed.event),
        };

        // The matches own their rules, because a containment needs the ledger mutably.
        let matches: Vec<RuleMatch> = rules
            .fired_at(input, tx.ledger.log.now())
            .iter()
            .map(RuleMatch::from_rule)
            .filter(is_relevant)
            .collect();
        let has_matches = !matches.is_empty();
        let approver = approver_of(&matches, rules);
        if matches
            .iter()
            .any(|it| it.because == FireReason::UnknownRecords)
        {
            self.findings
                .push(built_in(RECORDS_UNKNOWN, v1::Severity::Medium));
        }

        let mut to_approve = Vec::new();
        for fired in matches {
            // Rules in observe mode, and all rules on history, leave only a finding.
            if fired.rule.mode == Mode::Observe {
                self.findings.push(fired.finding(FindingKind::ObserveOnly));
                continue;
            }
            let mut finding = fired.finding(fired.kind());
            if self.event.history {
                self.findings.push(finding);
                continue;
            }

            match fired.consequence {
                Consequence::Alert => (),
                Consequence::StepUp => self.verdict = stronger(self.verdict, Verdict::StepUp),
                // An approval is consumed only if no other rule blocks the event, so it waits until
                // all are applied.
                Consequence::RequireApproval => {
                    to_approve.push((fired.rule.id.clone(), self.findings.len()));
                }
                Consequence::Deny
                | Consequence::SuspendSession
                | Consequence::RevokeSession
                | Consequence::RevokeCredential
                | Consequence::QuarantineAgent
                | Consequence::BlockServer => self.verdict = Verdict::Deny,
            }

            if let Some(action) = fired.consequence.containment()
                && !is_self_test(self.event)
                && let Some(contain) = self.contained_by(&fired.rule, action)
            {
                finding.containment_id = containment::by_rule(tx, &contain, self.index)?;
            }
            self.findings.push(finding);
        }

        // The facts are kept to explain the findings. The state digest leaves this row out, because
        // the entry has the digest of the facts.
        if has_matches {
            let facts = observed.encoded();
            if facts.len() <= FACTS_KEPT_BYTES_MAX {
                tx.writes
                    .put_bytes(Table::DecisionFacts, key::entry(self.index), facts);
            }
        }

        self.approve(tx.ledger, tx.writes, to_approve, approver)
    }

    /// Requests an approval, or consumes one if nothing else blocks the event. `rules` has the id
    /// of each rule that requires it, and the position of its finding.
    fn approve(
        &mut self,
        ledger: &Ledger,
        writes: &mut WriteSet<'_>,
        rules: Vec<(String, usize)>,
        approver: Approver,
    ) -> Result<Option<Hash>, StoreFault> {
        if rules.is_empty() {
            return Ok(None);
        }

        // An action that ended before it was recorded cannot be approved, so imports create no
        // requests.
        let now = ledger.log.now();
        let is_past = Feature::ApprovalTimeout.is_in(ledger.log.version)
            && age_ns(self.event, now) > APPROVAL_WAITS_NS;
        let approval = if is_past || is_self_test(self.event) {
            None
        } else {
            ApprovalRequest::load(writes, self.event, self.agent)?
        };

        // A confirmation must not stand in for a new sign-in.
        let asks_in_agent = approver == Approver::Initiator
            && self.event.can_confirm
            && !is_unasked(self.event)
            && self.verdict == Verdict::Allow;

        let ids: Vec<&str> = rules.iter().map(|(rule, _)| rule.as_str()).collect();
        let rows = Rows::Pending(writes);
        let requirement = Requirement::load(&rows, &ids)?;
        let status = approval
            .as_ref()
            .map(|it| it.status(now, &ids, &requirement, &rows));
        let status = status.transpose()?.map(|status| match status {
            // The rules have changed since.
            ApprovalStatus::Confirmed if approver == Approver::SecondPerson => ApprovalStatus::Open,
            status => status,
        });
        match status {
            Some(ApprovalStatus::Confirmed) if self.verdict == Verdict::Allow => {
                self.findings
                    .push(built_in(CONFIRMED_WITH_PASSKEY, v1::Severity::Info));
                if let Some(confirmation) = approval {
                    self.approval_index = confirmation.consume(writes, self.index);
                }
                return Ok(None);
            }
            Some(ApprovalStatus::Approved) if self.verdict == Verdict::Allow => {
                for (_, position) in rules {
                    if let Some(finding) = self.findings.get_mut(position) {
                        finding.kind = FindingKind::Approved.into();
                    }
                }

                if let Some(approval) = approval {
                    // A group's people may not be responders, so they answer for no other call.
                    if Feature::ApprovalScopes.is_in(ledger.log.version)
                        && requirement.quorums.is_empty()
                    {
                        approval.open_scope(writes, self.event);
                    }
                    self.approval_index = approval.consume(writes, self.index);
                }
                return Ok(None);
            }
            Some(ApprovalStatus::Denied) => self.verdict = Verdict::Deny,
            // Keep the approval for when nothing else blocks the action.
            Some(ApprovalStatus::Approved | ApprovalStatus::Confirmed) => return Ok(None),
            Some(ApprovalStatus::Open) | None => {
                self.verdict = stronger(self.verdict, Verdict::RequireApproval)
            }
        }

        // Nobody is asked to approve an action that is denied anyway.
        if self.verdict != Verdict::RequireApproval {
            return Ok(None);
        }
        let Some(approval) = approval else {
            return Ok(None);
        };

        // The agent asks its own user, so no responder has to.
        if asks_in_agent && approval.is_for_person() {
            self.findings
                .push(built_in(AWAITS_CONFIRMATION, v1::Severity::Info));
            return Ok(None);
        }

        let digest = approval.digest;
        let rules = rules.into_iter().map(|(rule, _)| rule).collect();
        approval.request(writes, rules, self.index, now, ledger.log.version);
        Ok(Some(digest))
    }

    /// Returns a rule's containment. A self-reported event must not stop others, so its session is
    /// contained in place of the credential or server that it names.
    fn contained_by(&self, rule: &Rule, action: ContainmentAction) -> Option<v1::Contain> {
        let attribution = self.event.attribution.as_ref();
        let is_self_reported = self.event.vantage() == v1::Vantage::SelfReported;
        let (kind, id) = match action {
            ContainmentAction::RevokeCredential if !is_self_reported => {
                let credential =
                    attribution.and_then(|attribution| attribution.credential.as_ref());
                let id = credential.map_or("", |credential| credential.credential_id.as_str());
                (TargetKind::Credential, id)
            }
            ContainmentAction::BlockServer if !is_self_reported => (
                TargetKind::Server,
                target::server(self.event).unwrap_or_default(),
            ),
            ContainmentAction::QuarantineAgent => (TargetKind::Agent, self.agent),
            ContainmentAction::SuspendSession
            | ContainmentAction::RevokeSession
            | ContainmentAction::RevokeCredential
            | ContainmentAction::BlockServer
            | ContainmentAction::HaltAgents
            | ContainmentAction::SuspendPerson
            | ContainmentAction::Unspecified => (TargetKind::Session, ""),
        };

        let session = self
            .event
            .session
            .as_ref()
            .map_or("", |session| session.session_id.as_str());
        let (kind, id, action) = match (kind, id, action) {
            (TargetKind::Session, _, ContainmentAction::SuspendSession) => {
                (TargetKind::Session, session, action)
            }
            // If the event does not name the target, fall back to its session.
            (TargetKind::Session, ..) | (_, "", _) => (
                TargetKind::Session,
                session,
                ContainmentAction::RevokeSession,
            ),
            named => named,
        };
        if id.is_empty() {
            return None;
        }

        let target = v1::Target {
            kind: kind.into(),
            tenant_id: self.event.tenant_id.clone(),
            id: id.to_owned(),
        };
        Some(v1::Contain {
            target: Some(target),
            action: action.into(),
            reason: format!("rule {}", rule.id),
            incident_id: String::new(),
            with_identities: rule.with_identities,
        })
    }
}

impl RuleMatch {
    fn from_rule(fired: &FiredRule<'_>) -> Self {
        Self {
            rule: fired.rule.clone(),
            because: fired.because,
            consequence: fired.consequence,
        }
    }

    fn kind(&self) -> FindingKind {
        match self.because {
            FireReason::Matched => FindingKind::Match,
            FireReason::Erred | FireReason::UnknownRecords => FindingKind::RuleError,
        }
    }

    fn finding(&self, kind: FindingKind) -> v1::Finding {
        v1::Finding {
            rule_id: self.rule.id.clone(),
            severity: self.rule.severity.into(),
            kind: kind.into(),
            containment_id: 0,
        }
    }
}

/// Returns who may let a call run. A rule that could not be evaluated asks a second person.
fn approver_of(matches: &[RuleMatch], rules: &RuleSet) -> Approver {
    let mut holding = matches.iter().filter(|fired| {
        fired.consequence == Consequence::RequireApproval && fired.rule.mode == Mode::Enforce
    });

    let ids = holding.clone().map(|fired| fired.rule.id.as_str());
    if rules.allows_confirmation(ids) && holding.all(|fired| fired.because == FireReason::Matched) {
        Approver::Initiator
    } else {
        Approver::SecondPerson
    }
}

/// Returns whether audits or clients depend on a finding, however many others there are.
fn is_always_kept(finding: &v1::Finding) -> bool {
    let others = [
        PAID_ABOVE_AUTHORIZATION,
        UNMATCHED_OUTCOME,
        NOT_READ_BY_TOOL_MAPS,
        SESSION_MISMATCH,
        UNREADABLE_CALL,
        AWAITS_CONFIRMATION,
        CONFIRMED_IN_AGENT,
        CONFIRMED_WITH_PASSKEY,
    ];
    is_ran_despite_block(finding)
        || finding.rule_id.starts_with(EXCEPTION_PREFIX)
        || others.contains(&finding.rule_id.as_str())
}

/// Returns the stricter verdict.
fn stronger(one: Verdict, other: Verdict) -> Verdict {
    let strength = |verdict| match verdict {
        Verdict::Unspecified | Verdict::Allow => 0,
        Verdict::StepUp => 1,
        Verdict::RequireApproval => 2,
        Verdict::Deny => 3,
    };

    if strength(other) > strength(one) {
        other
    } else {
        one
    }
}

fn built_in(rule: &str, severity: v1::Severity) -> v1::Finding {
    v1::Finding {
        rule_id: rule.to_owned(),
        severity: severity.into(),
        kind: FindingKind::BuiltIn.into(),
        containment_id: 0,
    }
}

/// Records an agent that is seen for the first time as UNREGISTERED.
pub(crate) fn register_new_agent(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    agent: Option<RowHandle>,
) {
    let Some(handle) = agent else {
        return;
    };
    if writes.see(handle, |_, row| row.is_some()) {
        return;
    }

    let row = AgentRow {
        state: v1::AgentState::Unregistered.into(),
        first_seen_index: ledger.log.next().0,
        first_seen_unix_ns: ledger.log.now().0,
        registration: None,
    };
    writes.update(handle, &row);
}
