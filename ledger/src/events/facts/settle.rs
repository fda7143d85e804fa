//! The state changes of an event that have to wait for its verdict.

use crate::state::Tx;
use proofline_proto::{feature::Feature, v1};

use super::call_totals::CallTotalsRow;
use super::intents::teaches_baseline;
use super::{Observation, add};
use crate::events::denials::BUILT_IN_DENIALS;
use crate::ids::EntryIndex;
use crate::model::event::{facts_tenant, is_self_test, is_unasked, is_vouched_for};
use crate::rules::Consequence;
use crate::state::Ledger;
use crate::storage::agent_sets;
use crate::storage::fact_rows::RefusedTool;
use crate::storage::sets::{self, InsertOutcome, IntentAllowed, Set};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Whether an existing containment denied the event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeniedByContainment {
    Yes,
    No,
}

/// What a decision means for the counters. The two are not opposites: an intent that waits for an
/// approval is neither allowed nor denied.
#[derive(Clone, Copy)]
struct CounterUpdate {
    is_allowed: bool,
    is_denied: bool,
}

impl Observation<'_> {
    /// Writes the event's state changes for its verdict, as part of its entry, and returns the
    /// facts.
    ///
    /// Pending approvals do not count as denials. Neither do denials by a containment or for an
    /// unknown purpose, which say nothing new about the agent.
    pub(crate) fn settle(
        mut self,
        tx: &mut Tx<'_, '_>,
        decision: &v1::Decision,
        contained: DeniedByContainment,
    ) -> Result<Box<v1::Facts>, StoreFault> {
        let index = tx.ledger.log.next();
        let is_denied = decision.verdict() == v1::Verdict::Deny;
        let is_first_denial = self.add_to_call(tx.ledger, tx.writes, decision)?;
        let counted = CounterUpdate {
            // History has no verdict, nor has a report that no rule stops and no map has read.
            is_allowed: matches!(
                decision.verdict(),
                v1::Verdict::Allow | v1::Verdict::Unspecified
            ),
            is_denied: self.is_intent
                && (self.first.is_none() || is_first_denial)
                && !is_self_test(self.event)
                && is_denied
                && contained == DeniedByContainment::No
                && !(self.facts.purpose_unknown() && is_only_for_purpose(tx.ledger, decision)),
        };

        // An approved access counts as known, even if it is self-reported.
        let is_approved = Feature::ApprovedAccessIsKnown.is_in(tx.ledger.log.version)
            && decision
                .findings
                .iter()
                .any(|finding| finding.kind() == v1::FindingKind::Approved);
        let is_known = is_approved || is_vouched_for(self.event, tx.ledger.log.version);
        if counted.is_allowed && is_known && self.may_teach && teaches_baseline(tx.ledger, decision)
        {
            self.learn(tx.writes, tx.ledger.log.version)?;
        }

        // A call that its agent's user confirms runs without another report.
        let may_run = !self.is_intent || counted.is_allowed || decision.awaits_confirmation();
        if let Some(daily) = self.daily.take().filter(|_| may_run) {
            if let Some(session) = &mut self.session {
                let reserved = &mut session.counts.now.reserved_records;
                *reserved = daily.reserved_records(*reserved);
            }
            daily.commit(tx.writes)?;
        }

        self.count_in_session(counted, tx.ledger.log.version);
        self.remember_call(decision);
        if let Some(row) = &mut self.agent {
            row.now.denied = add(row.now.denied, u64::from(counted.is_denied));
        }

        if self.is_intent {
            self.record_intent(tx.writes, index, counted);
        }
        if self.relations.is_some() {
            self.settle_blocked(tx.writes, index, decision)?;
        }
        if let Some(intent) = self.resolves
            && !self.event.history
        {
            tx.writes.remove(
                Table::Unresolved,
                sets::unresolved(&self.event.tenant_id, intent),
            );
        }

        if let Some(session) = self.session {
            session.write(tx);
        }
        if let Some(row) = &self.agent {
            row.write(tx.writes);
        }

        Ok(self.facts)
    }

    /// Notes the verdict on a later report with its call. Returns whether it denies a call that no
    /// earlier report was denied.
    fn add_to_call(
        &self,
        ledger: &Ledger,
        writes: &mut WriteSet<'_>,
        decision: &v1::Decision,
    ) -> Result<bool, StoreFault> {
        let is_asked = self.is_intent && !is_unasked(self.event) && self.session.is_some();
        let Some(first) = self
            .first
            .as_ref()
            .filter(|it| is_asked && !it.is_permitted_request)
        else {
            return Ok(false);
        };
        if !Feature::WholeCallCounters.is_in(ledger.log.version) {
            return Ok(false);
        }

        let tenant = facts_tenant(self.event);
        let row = CallTotalsRow::open(ledger, writes, &tenant, &self.session_scope, first.index)?;
        let was_denied = first
            .decision
            .as_ref()
            .is_some_and(|it| it.verdict() == v1::Verdict::Deny);
        Ok(row.add_report(writes, ledger.log.next(), decision) && !was_denied)
    }

    /// Updates the session's denials, requested amount, refused tools and turn.
    fn count_in_session(&mut self, counted: CounterUpdate, version: u32) {
        let CounterUpdate {
            is_allowed,
            is_denied,
        } = counted;
        let Some(session) = &mut self.session else {
            return;
        };

        session.counts.now.denied = add(session.counts.now.denied, u64::from(is_denied));
        if is_denied && Feature::DenialMemory.is_in(version) {
            session.count_denial();
        }

        if self.is_intent && is_allowed && self.first.is_none() {
            session.counts.now.asked = add(session.counts.now.asked, self.amount);
        }

        if self.has_failed || is_denied {
            let refused = RefusedTool {
                times: 1,
                failures: u64::from(self.has_failed),
                denied: is_denied,
                ..Default::default()
            };
            session.record_refusal(&refused, &self.facts.tool, &self.facts.resources);
        }

        if self.ends_turn {
            let counts = &mut session.counts.now;
            counts.turn = add(counts.turn, 1);
            counts.turn_calls = 0;
            counts.turn_writes = 0;
        }
    }

    /// Stores where the intent's entry is, so that its outcome can find it. An allowed call is also
    /// listed as unresolved until that outcome arrives.
    fn record_intent(&self, writes: &mut WriteSet<'_>, index: EntryIndex, counted: CounterUpdate) {
        let granted = if counted.is_allowed {
            IntentAllowed::Yes
        } else {
            IntentAllowed::No
        };
        let key = sets::intent(&self.session_scope, &self.event.event_id, granted);
        writes.put_bytes(Table::Intents, key, index.0.to_be_bytes());

        if counted.is_allowed && self.first.is_none() && !self.event.history {
            writes.put_bytes(
                Table::Unresolved,
                sets::unresolved(&self.event.tenant_id, index),
                self.now.0.to_be_bytes(),
            );
        }
    }

    /// Records what the agent was allowed to access. Denied and unapproved self-reported accesses
    /// stay first-seen.
    fn learn(&mut self, writes: &mut WriteSet<'_>, version: u32) -> Result<(), StoreFault> {
        let Some(row) = &mut self.agent else {
            return Ok(());
        };
        let counts = &mut row.now;

        for (set, member) in self.first_uses.iter().copied() {
            let entered = if Feature::RollingAgentSets.is_in(version) {
                let added = counts.added.get_or_insert_default();
                let added = match set {
                    Set::AgentResources => &mut added.resources,
                    Set::AgentTools => &mut added.tools,
                    Set::AgentServers => &mut added.servers,
                    _ => &mut added.credentials,
                };
                agent_sets::enter(writes, set, &self.scope, member, added)?
            } else {
                let entered = sets::enter(writes, set, &self.scope, member, counts.seen)?;
                counts.seen = add(counts.seen, u64::from(entered == InsertOutcome::New));
                entered
            };

            let new_this_hour = match set {
                Set::AgentTools => &mut counts.new_tools,
                Set::AgentResources => &mut counts.new_resources,
                Set::AgentCredentials => &mut counts.new_credentials,
                _ => continue,
            };
            *new_this_hour = add(*new_this_hour, u64::from(entered == InsertOutcome::New));
        }

        Ok(())
    }
}

/// Returns whether a call was denied only by rules that read `purpose_unknown`.
fn is_only_for_purpose(ledger: &Ledger, decision: &v1::Decision) -> bool {
    let Some(rules) = &ledger.rules else {
        return false;
    };

    let denies = |finding: &&v1::Finding| {
        let consequence = rules.consequence_of(finding, ledger.log.version);
        consequence.is_some_and(Consequence::denies)
            || BUILT_IN_DENIALS.contains(&finding.rule_id.as_str())
    };
    let mut denying = decision.findings.iter().filter(denies).peekable();
    denying.peek().is_some() && denying.all(|it| rules.rule_reads(&it.rule_id, "purpose_unknown"))
}
