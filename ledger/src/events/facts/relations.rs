//! How an event relates to earlier entries. Its decision states that, so that no reader has to work
//! it out from the entries that it has.

use crate::state::Tx;
use crate::state::hand_offs;
use proofline_proto::{feature::Feature, v1};
use v1::event::Body;
use v1::{CallResult, ExceededLimit, OutcomeStatus};

use super::Observation;
use super::intents::{self, IntentRecord};
use crate::commands::approvals::{approval_digest, consume_by_run};
use crate::ids::{EntryIndex, UnixNanos};
use crate::index::link_keys;
use crate::limits::MEMBERS_PER_EVENT_MAX;
use crate::model::event::{is_self_test, is_unasked};
use crate::model::outcome::shows_run;
use crate::model::purpose::{PurposeLimit, exceeded_limits};
use crate::state::Ledger;
use crate::state::blocked_calls::{self, BlockedCallRow};
use crate::state::intent_cache::StoredIntent;
use crate::state::session::{OpenSession, Slot};
use crate::storage::key;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// What the other steps of an observation have found.
pub(super) struct Sources<'a> {
    pub(super) slot: Option<Slot>,
    /// The intent that an outcome names.
    pub(super) intent: Option<&'a IntentRecord>,
    /// The purposes that apply.
    pub(super) purposes: Vec<v1::DeclarePurpose>,
    /// The entry and the session that wrote the memory record that the event reads.
    pub(super) writer: Option<(u64, String)>,
}

impl Observation<'_> {
    /// Resolves the relations that do not depend on the verdict.
    pub(super) fn relate(
        &mut self,
        tx: &mut Tx<'_, '_>,
        sources: Sources<'_>,
    ) -> Result<(), StoreFault> {
        let event = self.event;
        let mut relations = v1::Relations::default();

        if let Some(session) = sources
            .slot
            .and_then(|slot| tx.ledger.sessions.at_mut(slot))
        {
            let digest = identity_digest(event, &self.inherited.credential_id);
            relations.new_identity = session.record_identity(tx.writes, &digest);
        }
        let names_parent = event
            .session
            .as_ref()
            .is_some_and(|it| !it.parent_session_id.is_empty());
        if relations.new_identity
            && !names_parent
            && let Some(above) = self.session.as_ref().and_then(|it| it.ancestors.first())
        {
            relations.spawned_by.clone_from(&above.id);
        }
        if relations.new_identity && Feature::ContainmentFollowsWork.is_in(tx.ledger.log.version) {
            let (tenant, session) = (&event.tenant_id, event.session_id());
            let senders = hand_offs::senders(&mut tx.ledger.sessions, tx.writes, tenant, session)?;
            relations.handed_off_by = senders.into_iter().next().unwrap_or_default();
        }

        // A gateway may have begun another task since the intent, whose own purpose still counts.
        let mut purposes = sources.purposes;
        if let Some(intent) = sources
            .intent
            .filter(|it| self.amount > 0 && it.purpose != self.facts.purpose)
        {
            purposes.retain(|purpose| purpose.purpose_id != self.facts.purpose);
            purposes.extend(tx.writes.read(
                Table::Purposes,
                &key::scoped(&event.tenant_id, &intent.purpose),
            )?);
        }
        if let Some((purpose, limit)) = exceeded(event, &purposes, self.now) {
            purpose.clone_into(&mut relations.exceeded_purpose_id);
            relations.set_exceeded(limit);
        }
        if let Some(writer) = sources.writer {
            (relations.writer_index, relations.writer_session_id) = writer;
        }

        let consumes_approval =
            !event.history && Feature::RunningCalls.is_in(tx.ledger.log.version);
        let log = &tx.ledger.log;
        match (&event.body, sources.intent) {
            (Some(Body::ActionIntent(_)), _) => {
                let session = sources.slot.and_then(|slot| tx.ledger.sessions.at(slot));
                let own =
                    session.filter(|_| Feature::OutcomesByPosition.is_in(tx.ledger.log.version));
                relations.call_position = match &self.first {
                    Some(first) => first.position,
                    None => own.map(OpenSession::size),
                };
            }
            (Some(Body::ActionOutcome(outcome)), Some(intent)) => {
                relations.call_index = intent.resolves().0;
                relations.call_position = intent.call_position;
                relations.set_result(self.end_call(tx.writes, outcome, intent));

                if self.ran_despite_block && consumes_approval {
                    let (tenant, session) = (&event.tenant_id, event.session_id());
                    let digest =
                        approval_digest(tenant, session, &self.facts.agent, &intent.action);
                    consume_by_run(tx.writes, event, &digest.0, log)?;
                }
            }
            (Some(Body::DataAccess(access)), _) => {
                if let Some((first, intent)) = self.blocked_call_of(tx.ledger, tx.writes, access)? {
                    relations.call_index = first;
                    relations.call_position = intent.call_position();
                    relations.set_result(CallResult::Ran);
                    self.ran_despite_block = true;

                    if consumes_approval {
                        consume_by_run(tx.writes, event, &intent.decision.action_digest, log)?;
                    }
                }
            }
            _ => (),
        }

        self.relations = Some(relations);
        Ok(())
    }

    /// Compares an outcome with its intent, and returns what became of the call.
    fn end_call(
        &mut self,
        writes: &mut WriteSet<'_>,
        outcome: &v1::ActionOutcome,
        intent: &IntentRecord,
    ) -> CallResult {
        if intent.awaited_confirmation && !self.event.history {
            writes.remove(
                Table::Members,
                blocked_calls::prompt_key(&self.event.tenant_id, intent.resolves()),
            );
        }

        let authorized = &intent.action;
        let is_other_currency = !outcome.currency.is_empty()
            && !authorized.currency.is_empty()
            && outcome.currency != authorized.currency;
        self.is_overpaid =
            paid(outcome) > authorized.amount_minor || (paid(outcome) > 0 && is_other_currency);

        if shows_run(outcome) {
            if let Some(mut call) = intent.blocked_call.clone().filter(|_| !self.event.history) {
                call.has_run = true;
                call.write(writes, intent.resolves());
            }
            return CallResult::Ran;
        }

        let is_given_up = matches!(
            outcome.status(),
            OutcomeStatus::Denied | OutcomeStatus::Cancelled
        );
        if is_given_up && !intent.was_blocked {
            CallResult::NotRun
        } else {
            CallResult::Unspecified
        }
    }

    /// If a target served a resource whose newest call in the session was blocked, returns the
    /// index of that call's first report, and the blocked report.
    fn blocked_call_of(
        &self,
        ledger: &Ledger,
        writes: &WriteSet<'_>,
        access: &v1::DataAccess,
    ) -> Result<Option<(u64, StoredIntent)>, StoreFault> {
        let is_served = self.event.vantage() == v1::Vantage::TargetObserved
            && (access.status() == OutcomeStatus::Succeeded
                || (access.records > 0 && access.status() != OutcomeStatus::Denied));
        let Some(resource) = access.resource.as_ref().filter(|_| is_served) else {
            return Ok(None);
        };

        let key = blocked_calls::resource_key(writes, &self.session_scope, &resource.uri);
        let Some(index) = writes.read(Table::Members, &key)?.map(EntryIndex) else {
            return Ok(None);
        };
        if BlockedCallRow::find(writes, index, ledger.log.now())?.is_none() {
            return Ok(None);
        }

        // Targets report late, so the access may be that of an earlier call, which was allowed.
        let intent = intents::read(ledger, writes, index)?;
        let earlier = intent.filter(|intent| {
            intent.observed_unix_ns <= self.event.observed_unix_ns
                && may_cause(&intent.action, access)
        });
        Ok(earlier.map(|intent| match intent.decision.same_call_as {
            0 => (index.0, intent),
            first => (first, intent),
        }))
    }

    /// Remembers an intent that was not allowed, or notes that one allows what was blocked.
    pub(super) fn settle_blocked(
        &mut self,
        writes: &mut WriteSet<'_>,
        index: EntryIndex,
        decision: &v1::Decision,
    ) -> Result<(), StoreFault> {
        let (Some(Body::ActionIntent(intent)), Some(session)) =
            (&self.event.body, &mut self.session)
        else {
            return Ok(());
        };
        let is_allowed = matches!(
            decision.verdict(),
            v1::Verdict::Allow | v1::Verdict::Unspecified
        );
        let has_blocked_calls = &mut session.counts.now.has_blocked_calls;
        if self.event.history || is_self_test(self.event) || (is_allowed && !*has_blocked_calls) {
            return Ok(());
        }
        *has_blocked_calls = true;

        // A verdict on a call that has already run neither blocks nor allows anything.
        let is_asked = !is_unasked(self.event);
        let resources = intent
            .resources
            .iter()
            .filter(|it| is_asked && !it.uri.is_empty());
        let keys: Vec<_> = resources
            .take(MEMBERS_PER_EVENT_MAX)
            .map(|it| blocked_calls::resource_key(writes, &self.session_scope, &it.uri))
            .collect();
        if !is_allowed && !decision.awaits_confirmation() {
            return blocked_calls::remember(writes, index, self.now, keys);
        }

        for key in keys {
            if writes.has(Table::Members, &key)? {
                writes.remove(Table::Members, key);
            }
        }

        if is_allowed {
            let Some(first) = &self.first else {
                return Ok(());
            };
            let Some(mut call) = BlockedCallRow::find(writes, first.index, self.now)? else {
                return Ok(());
            };
            call.is_allowed_since |= first.is_held_action;
            call.write(writes, first.index);
        }
        let prompt = (!is_allowed && is_asked && self.first.is_none())
            .then(|| blocked_calls::prompt_key(&self.event.tenant_id, index));
        blocked_calls::remember(writes, index, self.now, Vec::from_iter(prompt))
    }
}

/// A call that only reads causes no write, and one that writes or deletes explains no read.
fn may_cause(intent: &v1::ActionIntent, access: &v1::DataAccess) -> bool {
    use v1::ActionVerb::{ResourceDelete, ResourceRead, ResourceWrite};

    !matches!(
        (intent.verb(), access.verb()),
        (ResourceRead, ResourceWrite | ResourceDelete)
            | (ResourceWrite | ResourceDelete, ResourceRead)
    )
}

/// A payment that timed out may have been made.
fn paid(outcome: &v1::ActionOutcome) -> u64 {
    match outcome.status() {
        OutcomeStatus::Failed | OutcomeStatus::Denied | OutcomeStatus::Cancelled => 0,
        OutcomeStatus::Succeeded
        | OutcomeStatus::TimedOut
        | OutcomeStatus::Unknown
        | OutcomeStatus::Unspecified => outcome.amount_minor,
    }
}

/// Returns the first purpose that a call or its payment exceeds, and the limit.
fn exceeded<'a>(
    event: &v1::Event,
    purposes: &'a [v1::DeclarePurpose],
    now: UnixNanos,
) -> Option<(&'a str, ExceededLimit)> {
    let limit_of = |purpose: &v1::DeclarePurpose| match event.body.as_ref()? {
        Body::ActionIntent(_) if (1..now.0).contains(&purpose.expires_unix_ns) => {
            Some(ExceededLimit::Expiry)
        }
        Body::ActionIntent(intent) => Some(match exceeded_limits(purpose, intent).first()? {
            PurposeLimit::Tools => ExceededLimit::Tool,
            PurposeLimit::Resources => ExceededLimit::Resource,
            PurposeLimit::Classification => ExceededLimit::Classification,
            PurposeLimit::Regions => ExceededLimit::Region,
            PurposeLimit::Amount => ExceededLimit::Amount,
        }),
        Body::ActionOutcome(outcome) => (1..paid(outcome))
            .contains(&purpose.amount_max_minor)
            .then_some(ExceededLimit::Amount),
        _ => None,
    };
    purposes
        .iter()
        .find_map(|purpose| Some((purpose.purpose_id.as_str(), limit_of(purpose)?)))
}

/// Hashes everything by which an event links its session to a parent or to an identity.
fn identity_digest(event: &v1::Event, inherited_credential: &str) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&event.vantage.to_be_bytes());
    // No UTF-8 text has the byte that ends each.
    let mut add = |text: &str| {
        hasher.update(text.as_bytes()).update(&[0xff]);
    };

    add(event
        .session
        .as_ref()
        .map_or("", |it| &it.parent_session_id));
    add(inherited_credential);
    if let Some(attribution) = &event.attribution {
        add(attribution.agent.as_ref().map_or("", |it| &it.agent_id));
        add(attribution.agent.as_ref().map_or("", |it| &it.instance_id));
        add(attribution
            .credential
            .as_ref()
            .map_or("", |it| &it.credential_id));
        for principal in link_keys::principals(attribution) {
            add(&principal.issuer);
            add(&principal.subject);
        }
    }

    let mut digest = [0; 16];
    hasher.finalize_xof().fill(&mut digest);
    digest
}
