//! The steps from an admitted event to its entry.
//!
//! | step | may write |
//! |---|---|
//! | `cover` | whom the event connects: identities, spawns, hand-offs, and the collector's memory |
//! | `observe` | what holds whatever the verdict is: the session's facts, keys in use, the subjects of holds |
//! | `decide` | what the verdict causes: approvals, containments, tokens and messages |
//! | `settle` | what had to wait for the verdict: the request, counters, and the event's id |
//! | `write_entry` | the entry, and the session's tree |
//!
//! A step reads what the earlier ones wrote, and the entry's state digest covers all of it. So moving a
//! write changes old entries on replay, and needs a new apply version.

use crate::state::Tx;
use crate::state::hand_offs;
use std::borrow::Cow;

use proofline_proto::{
    feature::Feature,
    v1::{self, event::Body},
};
use prost::bytes::Bytes;

use super::collector::{CollectorRegistration, is_agent_in_scope, named_agent};
use super::tool_maps::MapReading;
use crate::commands::containment::{self, Coverage};
use crate::commands::{holds, pseudonym_keys};
use crate::events::facts::{self, DeniedByContainment, Membership, Observation};
use crate::events::requests::{self, RequestMatch};
use crate::events::{collector_memory, decision, duplicates, loss_reports, notices, tokens};
use crate::rules::RuleSet;
use crate::state::Ledger;
use crate::state::intent_cache::StoredIntent;
use crate::state::log::{EventEntry, InSession};
use crate::state::session::{SessionClaim, Slot};
use crate::storage::store::StoreFault;

/// The next event to record, with its exact bytes and its existing session.
#[derive(Clone, Copy)]
pub(super) struct AdmittedEvent<'a> {
    pub(super) event: &'a v1::Event,
    pub(super) exact: &'a Bytes,
    pub(super) session: Option<Slot>,
    pub(super) reading: MapReading,
    /// It is a report that contradicts its session.
    pub(super) is_mismatch: bool,
}

/// What every step knows of an event.
pub(super) struct EventContext<'a> {
    admitted: AdmittedEvent<'a>,
    /// The event as the rules see it. A report that contradicts its session is listed there, but judged
    /// as if it had none.
    judged: Cow<'a, v1::Event>,
    /// The event's agent, or else its session's.
    agent: Cow<'a, str>,
    collector: &'a v1::RegisterCollector,
    statement: &'a v1::BatchStatement,
}

impl<'a> EventContext<'a> {
    pub(super) fn new(
        ledger: &Ledger,
        collector: &CollectorRegistration<'a>,
        statement: &'a v1::BatchStatement,
        admitted: AdmittedEvent<'a>,
    ) -> Self {
        let event = admitted.event;
        let named = named_agent(event);
        let session = admitted
            .session
            .filter(|_| named.is_empty())
            .and_then(|slot| ledger.sessions.at(slot));

        let mut judged = Cow::Borrowed(event);
        if admitted.is_mismatch {
            judged.to_mut().session = None;
        }
        Self {
            admitted,
            judged,
            agent: session.map_or(Cow::Borrowed(named), |it| Cow::Owned(it.agent().to_owned())),
            collector: collector.registration,
            statement,
        }
    }

    /// Decides on the event, and appends its entry. `offset` is its position in the batch.
    pub(super) fn apply(
        &self,
        tx: &mut Tx<'_, '_>,
        offset: u32,
    ) -> Result<v1::EventReceipt, StoreFault> {
        let mut cover = self.cover(tx)?;
        let (request, observed) = self.observe(tx, &mut cover)?;
        let decision = self.decide(tx, &cover, &observed)?;
        let facts = self.settle(tx, request, observed, &cover, &decision)?;
        Ok(self.write_entry(tx, offset, decision, facts))
    }

    /// Finds the containments that apply. History has already happened, so none does.
    fn cover(&self, tx: &mut Tx<'_, '_>) -> Result<Coverage, StoreFault> {
        let (event, judged) = (self.admitted.event, &*self.judged);
        let version = tx.ledger.log.version;

        let mut cover = Coverage::default();
        if !event.history {
            cover = containment::cover(tx.ledger, tx.writes, event, &self.agent)?;
            containment::record_identities(tx, judged, &self.agent, &cover)?;
        }

        match &judged.body {
            Some(Body::SubAgentSpawned(spawned))
                if is_agent_in_scope(self.collector, &spawned.child_agent_id) =>
            {
                containment::record_spawn(tx.writes, judged, spawned)?;
            }
            Some(Body::HandedOff(hand_off)) if Feature::ContainmentFollowsWork.is_in(version) => {
                hand_offs::record_hand_off(&mut tx.ledger.sessions, tx.writes, judged, hand_off)?;
            }
            _ => (),
        }

        // Later versions wait for the credential that the event inherits.
        if !Feature::EffectiveIdentities.is_in(version) {
            holds::link_subjects(tx, event, &self.agent, "")?;
        }
        collector_memory::record(
            &mut tx.ledger.sessions,
            tx.writes,
            self.collector_id(),
            judged,
        )?;
        Ok(cover)
    }

    /// Computes the facts, and adds the containments that only they show.
    fn observe(
        &self,
        tx: &mut Tx<'_, '_>,
        cover: &mut Coverage,
    ) -> Result<(RequestMatch, Observation<'_>), StoreFault> {
        let AdmittedEvent {
            event,
            session,
            reading,
            is_mismatch,
            ..
        } = self.admitted;

        let mut request = requests::find(&tx.ledger.log, tx.writes, event)?;
        let membership = if is_mismatch {
            Membership::Mismatch
        } else {
            Membership::Session(session)
        };
        let mut observed = facts::observe(tx, &self.judged, &self.agent, membership)?;
        if is_mismatch && observed.facts.intent_unknown {
            request = RequestMatch::Unrelated;
        }

        observed.is_unread = reading == MapReading::Missing;

        observed.has_other_keys =
            collector_memory::record_keys(tx.writes, self.collector_id(), event)?;
        if let Some(mark) = &event.filtered {
            observed.has_other_keys |= pseudonym_keys::record_use(
                tx.writes,
                self.collector,
                &mark.pseudonym_key,
                tx.ledger.log.next(),
            )?;
        }

        if Feature::EffectiveIdentities.is_in(tx.ledger.log.version) {
            // The credential that the decision states counts for holds and containments too.
            let inherited = &observed.inherited.credential_id;
            holds::link_subjects(tx, event, &self.agent, inherited)?;
            let may_be_contained = tx.ledger.log.contained > 0 && !event.history;
            if may_be_contained && !inherited.is_empty() {
                cover.add_credential(tx.writes, &event.tenant_id, inherited)?;
            }

            // Only its intent names the server of an outcome.
            let server = &observed.facts.server;
            if may_be_contained && !server.is_empty() {
                cover.add_server(tx.writes, &event.tenant_id, server)?;
            }
        }
        Ok((request, observed))
    }

    /// Runs the rules, grants a token, and queues the messages.
    fn decide(
        &self,
        tx: &mut Tx<'_, '_>,
        cover: &Coverage,
        observed: &Observation<'_>,
    ) -> Result<v1::Decision, StoreFault> {
        let (event, judged) = (self.admitted.event, &*self.judged);

        let mut decision = decision::decide(tx, judged, &self.agent, cover, observed)?;
        decision.token = tokens::grant(tx, self.collector_id(), event, &decision, observed)?;
        if let Some(kept) = &mut tx.ledger.observed {
            kept.push((tx.ledger.log.next(), (*observed.facts).clone()));
        }

        match loss_reports::report_in(event) {
            Some(report) => loss_reports::record(tx, event, self.collector_id(), report.log)?,
            None => notices::enqueue(tx, judged, &self.agent, &decision)?,
        }
        Ok(decision)
    }

    /// Writes what had to wait for the verdict, and returns the facts.
    fn settle(
        &self,
        tx: &mut Tx<'_, '_>,
        request: RequestMatch,
        observed: Observation<'_>,
        cover: &Coverage,
        decision: &v1::Decision,
    ) -> Result<Box<v1::Facts>, StoreFault> {
        let AdmittedEvent { event, exact, .. } = self.admitted;
        let index = tx.ledger.log.next();

        request.record(&tx.ledger.log, tx.writes, event, decision)?;
        decision::register_new_agent(tx.ledger, tx.writes, observed.agent_row);
        let contained = if cover.is_empty() {
            DeniedByContainment::No
        } else {
            DeniedByContainment::Yes
        };
        let facts = observed.settle(tx, decision, contained)?;

        containment::index_covered(tx.writes, cover, index);
        duplicates::remember(tx.writes, self.collector_id(), event, index);
        if let Some(intent) = StoredIntent::from_event(event, decision) {
            tx.ledger.intents.insert(index, intent, exact.len());
        }
        Ok(facts)
    }

    /// Writes the entry, which advances the state digest over the writes of the other steps.
    fn write_entry(
        &self,
        tx: &mut Tx<'_, '_>,
        offset: u32,
        decision: v1::Decision,
        facts: Box<v1::Facts>,
    ) -> v1::EventReceipt {
        let AdmittedEvent {
            event,
            exact,
            session,
            ..
        } = self.admitted;

        let grown = session.and_then(|slot| tx.ledger.sessions.grow_at(slot));
        let session = SessionClaim::from_event(event)
            .zip(grown)
            .map(|(claim, session)| InSession {
                tenant: claim.tenant,
                id: claim.id,
                session,
            });
        let session_position = session.as_ref().map_or(0, |joined| joined.session.size());

        let recorded = EventEntry {
            event,
            exact,
            statement: self.statement,
            offset,
            decision: &decision,
            facts: &facts,
            rule_set: tx.ledger.rules.as_ref().map(RuleSet::digest),
        };
        tx.ledger.log.append_event(tx.writes, &recorded, session);
        tx.ledger.scratch.facts = Some(facts);

        v1::EventReceipt {
            verdict: decision.verdict,
            session_position,
            findings: decision.findings,
            action_digest: decision.action_digest,
            token: decision.token,
            ..Default::default()
        }
    }

    fn collector_id(&self) -> &'a str {
        &self.statement.collector_id
    }
}
