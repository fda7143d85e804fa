//! The decision in each event's entry: the verdict, and the findings that led to it.

use proofline_proto::{feature::Feature, v1};
use v1::{AgentState, ContainmentAction, FindingKind, TargetKind, Verdict};

use crate::commands::approvals::{ApprovalRequest, ApprovalStatus};
use crate::commands::containment::{self, Coverage};
use crate::crypto::hash::Hash;
use crate::events::facts::Observation;
use crate::events::loss_reports;
use crate::ids::EntryIndex;
use crate::limits::{APPROVAL_WAITS_NS, FACTS_KEPT_BYTES_MAX, FINDINGS_MAX, OBSERVED_GAP_MAX_NS};
use crate::model::event::age_ns;
use crate::model::target;
use crate::rules::{Consequence, FireReason, FiredRule, Mode, Rule};
use crate::state::Ledger;
use crate::storage::key;
use crate::storage::row::AgentRow;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowHandle, WriteSet};

const AGENT_DECOMMISSIONED: &str = "built-in/agent-decommissioned";
const AGENT_SUSPENDED: &str = "built-in/agent-suspended";
const CONTAINED: &str = "built-in/contained";
const RECOVERY_UNCONFIRMED: &str = "built-in/recovery-unconfirmed";
const LINEAGE_TOO_WIDE: &str = "built-in/lineage-too-wide";
/// The findings with which the ledger denies an event by itself.
pub(crate) const BUILT_IN_DENIALS: [&str; 5] = [
    AGENT_DECOMMISSIONED,
    AGENT_SUSPENDED,
    CONTAINED,
    RECOVERY_UNCONFIRMED,
    LINEAGE_TOO_WIDE,
];

/// Decides on the next event. `agent` is the event's or its session's; `cover` holds the
/// containments that cover the event. A rule's containment applies from the very next event.
pub(crate) fn decide<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    event: &v1::Event,
    agent: &str,
    cover: &Coverage,
    observed: &Observation<'_>,
) -> Result<v1::Decision, StoreFault> {
    let mut deciding = DecisionBuilder {
        event,
        agent,
        index: ledger.log.next(),
        findings: Vec::new(),
        verdict: Verdict::Allow,
    };
    deciding.built_in(ledger, cover, observed);
    let ruled = match observed
        .first
        .as_ref()
        .and_then(|first| first.decision.as_ref())
    {
        Some(before)
            if observed
                .first
                .as_ref()
                .is_some_and(|first| first.can_be_stopped) =>
        {
            deciding.as_before(before);
            let is_new = |it: &RuleMatch| {
                it.consequence != Consequence::Alert
                    && before
                        .findings
                        .iter()
                        .all(|known| known.rule_id != it.rule.id)
            };
            deciding.by_rules(ledger, writes, observed, is_new)?
        }
        Some(before) => deciding.as_before(before),
        None => deciding.by_rules(ledger, writes, observed, |_| true)?,
    };
    deciding.bound_findings();
    Ok(v1::Decision {
        // Nothing was asked, so history is neither a permission nor a denial.
        verdict: if event.history {
            Verdict::Unspecified
        } else {
            deciding.verdict
        }
        .into(),
        findings: deciding.findings,
        // The log writes both into the entry.
        facts_digest: Vec::new(),
        rule_set_digest: Vec::new(),
        action_digest: ruled.map(|digest| digest.0.to_vec()).unwrap_or_default(),
        same_call_as: observed.first.as_ref().map_or(0, |first| first.index.0),
        purpose_id: observed.inherited.purpose_id.clone(),
        credential_id: observed.inherited.credential_id.clone(),
    })
}

struct DecisionBuilder<'a> {
    event: &'a v1::Event,
    agent: &'a str,
    index: EntryIndex,
    findings: Vec<v1::Finding>,
    verdict: Verdict,
}

/// A rule that fired, and its consequence.
struct RuleMatch {
    rule: Rule,
    because: FireReason,
    consequence: Consequence,
}

impl DecisionBuilder<'_> {
    /// Applies the built-in checks, which are independent of the rule set.
    fn built_in(&mut self, ledger: &Ledger, cover: &Coverage, observed: &Observation<'_>) {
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
                ()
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
        if self.event.observed_unix_ns.abs_diff(ledger.log.now().0) > OBSERVED_GAP_MAX_NS {
            self.findings
                .push(built_in("built-in/observed-time-gap", v1::Severity::Info));
        }
        if loss_reports::of(self.event).is_some() {
            self.findings
                .push(built_in(loss_reports::RULE, v1::Severity::High));
        } else if observed.facts.unattributed {
            self.findings
                .push(built_in("built-in/unattributed", v1::Severity::Medium));
        }
    }

    /// Reuses the decision on the first report of the same call, so nothing is contained or
    /// approved twice. Built-in checks still apply.
    fn as_before(&mut self, before: &v1::Decision) -> Option<Hash> {
        self.verdict = stronger(self.verdict, before.verdict());
        let is_new = |it: &&v1::Finding| {
            !self
                .findings
                .iter()
                .any(|known| known.rule_id == it.rule_id)
        };
        let again: Vec<_> = before.findings.iter().filter(is_new).cloned().collect();
        self.findings.extend(again);
        None
    }

    /// Sorts the findings, keeping the most severe if they exceed the limit per entry.
    fn bound_findings(&mut self) {
        if self.findings.len() > FINDINGS_MAX {
            self.findings.sort_by_key(|it| {
                (
                    std::cmp::Reverse(it.containment_id != 0),
                    std::cmp::Reverse(it.severity),
                )
            });
            self.findings.truncate(FINDINGS_MAX);
            self.findings
                .push(built_in("built-in/more-findings", v1::Severity::High));
        }
        self.findings
            .sort_by(|one, other| one.rule_id.cmp(&other.rule_id));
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

    /// Evaluates the active rules, and applies the matches that count. Returns the action digest if
    /// the action needs an approval.
    fn by_rules<S: Store>(
        &mut self,
        ledger: &mut Ledger,
        writes: &mut WriteSet<'_, S>,
        observed: &Observation<'_>,
        counts: impl Fn(&RuleMatch) -> bool,
    ) -> Result<Option<Hash>, StoreFault> {
        let Some(rules) = &ledger.rules else {
            return Ok(None);
        };
        let mut to_approve = Vec::new();
        let mut spoke = false;
        let fired: Vec<RuleMatch> = rules
            .fired(&observed.facts)
            .iter()
            .map(RuleMatch::of)
            .filter(counts)
            .collect();
        for it in fired {
            spoke = true;
            if it.rule.mode == Mode::Observe {
                self.findings.push(it.finding(FindingKind::ObserveOnly));
                continue;
            }
            let mut finding = it.finding(it.kind());
            if self.event.history {
                self.findings.push(finding);
                continue;
            }
            match it.consequence {
                Consequence::Alert => (),
                Consequence::StepUp => self.verdict = stronger(self.verdict, Verdict::StepUp),
                Consequence::RequireApproval => {
                    to_approve.push((it.rule.id.clone(), self.findings.len()));
                }
                Consequence::Deny
                | Consequence::SuspendSession
                | Consequence::RevokeSession
                | Consequence::RevokeCredential
                | Consequence::QuarantineAgent
                | Consequence::BlockServer => self.verdict = Verdict::Deny,
            }
            if let Some(action) = it.consequence.containment()
                && let Some(contain) = self.contained_by(&it.rule, action)
            {
                finding.containment_id =
                    containment::by_rule(ledger, writes, &contain, self.index)?;
            }
            self.findings.push(finding);
        }
        if spoke {
            let facts = observed.encoded();
            // Not digested: the facts digest is in the entry.
            if facts.len() <= FACTS_KEPT_BYTES_MAX {
                writes.put_bytes(Table::DecisionFacts, key::entry(self.index), facts);
            }
        }
        self.approve(ledger, writes, to_approve)
    }

    /// Requests an approval, or consumes one if nothing else blocks the event.
    fn approve<S: Store>(
        &mut self,
        ledger: &Ledger,
        writes: &mut WriteSet<'_, S>,
        rules: Vec<(String, usize)>,
    ) -> Result<Option<Hash>, StoreFault> {
        if rules.is_empty() {
            return Ok(None);
        }
        let now = ledger.log.now();
        // An action that ended before it was recorded cannot be approved, so imports create no
        // requests.
        let is_past = Feature::ApprovalTimeout.is_in(ledger.log.version)
            && age_ns(self.event, now) > APPROVAL_WAITS_NS;
        let asked = if is_past {
            None
        } else {
            ApprovalRequest::of(writes, self.event, self.agent)?
        };
        let ids: Vec<&str> = rules.iter().map(|(rule, _)| rule.as_str()).collect();
        match asked.as_ref().map(|asked| asked.status(now, &ids)) {
            Some(ApprovalStatus::Approved) if self.verdict == Verdict::Allow => {
                for (_, at) in rules {
                    if let Some(finding) = self.findings.get_mut(at) {
                        finding.kind = FindingKind::Approved.into();
                    }
                }
                if let Some(asked) = asked {
                    if Feature::ApprovalScopes.is_in(ledger.log.version) {
                        asked.open_scope(writes, self.event);
                    }
                    asked.consume(writes, self.index);
                }
                return Ok(None);
            }
            Some(ApprovalStatus::Denied) => self.verdict = Verdict::Deny,
            // Keep the approval for when nothing else blocks the action.
            Some(ApprovalStatus::Approved) => return Ok(None),
            Some(ApprovalStatus::Open) | None => {
                self.verdict = stronger(self.verdict, Verdict::RequireApproval)
            }
        }
        let digest = asked.as_ref().map(|asked| asked.digest);
        if let Some(asked) = asked.filter(|_| self.verdict == Verdict::RequireApproval) {
            let rules = rules.into_iter().map(|(rule, _)| rule).collect();
            asked.request(writes, rules, self.index, (now, ledger.log.version));
        }
        Ok(digest.filter(|_| self.verdict == Verdict::RequireApproval))
    }

    /// Returns a rule's containment. A self-reported event must not stop others, so only its
    /// session is contained.
    fn contained_by(&self, rule: &Rule, action: ContainmentAction) -> Option<v1::Contain> {
        let tenant = &self.event.tenant_id;
        let attribution = self.event.attribution.as_ref();
        let is_own_word = self.event.vantage() == v1::Vantage::SelfReported;
        let (kind, id) = match action {
            ContainmentAction::RevokeCredential if !is_own_word => (
                TargetKind::Credential,
                attribution
                    .and_then(|it| it.credential.as_ref())
                    .map_or("", |it| &it.credential_id),
            ),
            ContainmentAction::BlockServer if !is_own_word => (
                TargetKind::Server,
                target::server(self.event).unwrap_or_default(),
            ),
            ContainmentAction::QuarantineAgent => (TargetKind::Agent, self.agent),
            ContainmentAction::SuspendSession
            | ContainmentAction::RevokeSession
            | ContainmentAction::RevokeCredential
            | ContainmentAction::BlockServer
            | ContainmentAction::HaltAgents
            | ContainmentAction::Unspecified => (TargetKind::Session, ""),
        };
        let session = self
            .event
            .session
            .as_ref()
            .map_or("", |it| it.session_id.as_str());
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
        let target = v1::Target {
            kind: kind.into(),
            tenant_id: tenant.clone(),
            id: id.to_owned(),
        };
        (!id.is_empty()).then(|| v1::Contain {
            target: Some(target),
            action: action.into(),
            reason: format!("rule {}", rule.id),
            incident_id: String::new(),
            with_identities: rule.with_identities,
        })
    }
}

impl RuleMatch {
    fn of(fired: &FiredRule<'_>) -> Self {
        Self {
            rule: fired.rule.clone(),
            because: fired.because,
            consequence: fired.consequence(),
        }
    }

    fn kind(&self) -> FindingKind {
        match self.because {
            FireReason::Matched => FindingKind::Match,
            FireReason::Erred => FindingKind::RuleError,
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
pub(crate) fn note_agent<S: Store>(
    ledger: &Ledger,
    writes: &mut WriteSet<'_, S>,
    agent: Option<RowHandle>,
) {
    let Some(found) = agent.filter(|found| writes.see(*found, |_, row| row.is_none())) else {
        return;
    };
    let row = AgentRow {
        state: v1::AgentState::Unregistered.into(),
        first_seen_index: ledger.log.next().0,
        first_seen_unix_ns: ledger.log.now().0,
        registration: None,
    };
    writes.update(found, &row);
}
