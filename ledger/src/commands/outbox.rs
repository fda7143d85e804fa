//! The outbox: messages that apply queues for the leader to send, and the delivery results that
//! return as entries.
//!
//! Invariant: the outbox is derived from the entries, and a message is dequeued by the entry that
//! records its result. Nothing is sent here.

use crate::state::Tx;
use proofline_proto::v1;
use sha2::{Digest as _, Sha256};
use v1::entry_core::Body;
use v1::outlet::Kind;
use v1::{
    ContainmentAction, ContainmentChange, DeliveryResult, SignalKind, SubjectForm, TargetKind,
};

use crate::commands::outlet_rows;
use crate::commands::registry;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::outbox_max;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::PreparedDelivery;
use crate::state::Ledger;
use crate::state::log::EntryDraft;
use crate::storage::key;
use crate::storage::row::{CaseRow, OutboxRow, OutletRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Returns a message's idempotency id, which is the same across nodes, retries and logs of the
/// ledger.
pub fn message_id(origin: &str, entry: EntryIndex, outlet: &str, ordinal: u32) -> String {
    let mut input = key::text(proofline_proto::logs::split(origin).0);
    input.extend(&key::entry(entry));
    key::push_text(&mut input, outlet);
    input.extend(ordinal.to_be_bytes());
    let digest = Sha256::digest(&input);
    digest
        .iter()
        .take(16)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Enqueues the messages for the change that becomes entry `index`, for every outlet of the tenant.
pub(crate) fn enqueue(
    tx: &mut Tx<'_, '_>,
    change: &v1::Containment,
    index: EntryIndex,
) -> Result<(), StoreFault> {
    let case: CaseRow = tx
        .writes
        .read(
            Table::ContainmentCases,
            &change.containment_id.to_be_bytes(),
        )?
        .unwrap_or_default();
    let Some(main) = case.targets.first() else {
        return Ok(());
    };

    for (_, mut row) in outlet_rows::all(tx.writes)? {
        let Some(outlet) = row
            .outlet
            .clone()
            .filter(|outlet| is_subscribed(outlet, main))
        else {
            continue;
        };

        let before = row.clone();
        let about = SignalSubject::new(tx.ledger, tx.writes, main)?;
        let waiting = OutboxRow {
            containment_id: change.containment_id,
            change: change.change,
            committed_unix_ns: tx.ledger.log.now().0,
            ..OutboxRow::default()
        };

        for (ordinal, route) in (0..).zip(signals(&outlet, change, main, &about)) {
            let mut waiting = waiting.clone();
            match route {
                SignalRoute::Here(mut signal) => {
                    if signal.kind() == SignalKind::TokenClaimsChange {
                        signal.token_issuer = signal
                            .target
                            .as_ref()
                            .and_then(|token| case.issuers.get(&token.id))
                            .cloned()
                            .unwrap_or_default();
                    }
                    waiting.signal = Some(signal);
                    put(tx.writes, &mut row, index, ordinal, &waiting);
                }
                SignalRoute::Elsewhere(signal) => {
                    waiting.signal = Some(signal);
                    row.not_addressable += 1;
                    if is_webhook(outlet_rows::find(tx.writes, &outlet.escalate_to)?.as_ref()) {
                        forward(tx.writes, &outlet, index, ordinal, &waiting)?;
                    }
                }
            }
        }

        if row != before {
            tx.writes
                .put(Table::Outlets, key::text(&outlet.outlet_id), &row);
            tx.ledger.outlet_generation += 1;
        }
    }
    Ok(())
}

/// A webhook can address any subject; another stream of the same form could not address it either.
fn is_webhook(row: Option<&OutletRow>) -> bool {
    matches!(
        row.and_then(|row| row.outlet.as_ref())
            .and_then(|outlet| outlet.kind.as_ref()),
        Some(Kind::Webhook(_))
    )
}

fn is_subscribed(outlet: &v1::Outlet, main: &v1::Target) -> bool {
    !outlet.escalations_only
        && (outlet.tenant_id == "*" || main.tenant_id == "*" || outlet.tenant_id == main.tenant_id)
}

pub(crate) fn put(
    writes: &mut WriteSet<'_>,
    outlet_row: &mut OutletRow,
    index: EntryIndex,
    ordinal: u32,
    row: &OutboxRow,
) {
    if is_update(row) {
        // Exempt from the queue limit, because at most one is queued: a second would be a
        // duplicate.
        if outlet_row.update_waits {
            return;
        }
        outlet_row.update_waits = true;
    } else if outlet_row.pending >= outbox_max() {
        outlet_row.dropped += 1;
        return;
    }

    outlet_row.pending += 1;
    writes.put(
        Table::Outbox,
        key::outbox(outlet_row.id(), index, ordinal),
        row,
    );
}

fn is_update(row: &OutboxRow) -> bool {
    row.signal
        .as_ref()
        .is_some_and(|signal| signal.kind() == SignalKind::StreamEnabled)
}

/// Enqueues a message about the stream itself.
pub(crate) fn put_about_stream(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    outlet_row: &mut OutletRow,
    kind: SignalKind,
    index: EntryIndex,
) {
    let signal = v1::Signal {
        kind: kind.into(),
        ..v1::Signal::default()
    };
    let waiting = OutboxRow {
        committed_unix_ns: ledger.log.now().0,
        signal: Some(signal),
        ..OutboxRow::default()
    };
    put(writes, outlet_row, index, 0, &waiting);
}

/// Enqueues a message about the next entry for every webhook of a tenant, whatever the webhook
/// subscribes to.
pub(crate) fn put_for_all_webhooks(
    tx: &mut Tx<'_, '_>,
    tenant: &str,
    signal: &v1::Signal,
) -> Result<(), StoreFault> {
    let waiting = OutboxRow {
        committed_unix_ns: tx.ledger.log.now().0,
        signal: Some(signal.clone()),
        ..OutboxRow::default()
    };
    let is_wanted = |outlet: &v1::Outlet| {
        (outlet.tenant_id == "*" || outlet.tenant_id == tenant) && !outlet.escalations_only
    };

    for (id, mut row) in outlet_rows::all(tx.writes)? {
        if is_webhook(Some(&row)) && row.outlet.as_ref().is_some_and(is_wanted) {
            put(tx.writes, &mut row, tx.ledger.log.next(), 0, &waiting);
            tx.writes.put(Table::Outlets, key::text(&id), &row);
            tx.ledger.outlet_generation += 1;
        }
    }
    Ok(())
}

/// Discards an outlet's queued messages.
pub(crate) fn forget(writes: &mut WriteSet<'_>, outlet: &str) -> Result<(), StoreFault> {
    // A `stream-updated` may be queued beyond the limit.
    let limit = usize::try_from(outbox_max() + 1).unwrap_or(usize::MAX);
    for key in writes
        .scan_prefix(Table::Outbox, &key::text(outlet), limit)?
        .into_keys()
    {
        writes.remove(Table::Outbox, key);
    }
    Ok(())
}

/// The subject of a message, as far as the ledger knows it.
#[derive(Default)]
pub(crate) struct SignalSubject {
    issuer: String,
    subject: String,
    session: String,
    agent: String,
}

impl SignalSubject {
    pub(crate) fn new(
        ledger: &mut Ledger,
        writes: &WriteSet<'_>,
        main: &v1::Target,
    ) -> Result<Self, StoreFault> {
        let session = match main.kind() {
            TargetKind::Session => ledger
                .sessions
                .find(writes, &key::scoped(&main.tenant_id, &main.id))?,
            _ => None,
        };
        Ok(Self::from_target(
            main,
            session.as_ref().map_or("", |session| session.agent()),
            session.as_ref().and_then(|session| session.initiator()),
        ))
    }

    fn from_target(main: &v1::Target, agent: &str, initiator: Option<&v1::Principal>) -> Self {
        match main.kind() {
            TargetKind::Session => {
                let initiator = initiator.cloned().unwrap_or_default();
                Self {
                    issuer: initiator.issuer,
                    subject: initiator.subject,
                    session: main.id.clone(),
                    agent: agent.to_owned(),
                }
            }
            TargetKind::Agent => Self {
                agent: main.id.clone(),
                ..Self::default()
            },
            TargetKind::AgentInstance => {
                let agent = main.id.split_once('/').map_or("", |(agent, _)| agent);
                Self {
                    agent: agent.to_owned(),
                    ..Self::default()
                }
            }
            TargetKind::Person => {
                let (issuer, subject) = main.id.split_once(' ').unwrap_or(("", &main.id));
                Self {
                    issuer: issuer.to_owned(),
                    subject: subject.to_owned(),
                    ..Self::default()
                }
            }
            TargetKind::Credential
            | TargetKind::Server
            | TargetKind::Tenant
            | TargetKind::Unspecified => Self::default(),
        }
    }

    fn has_principal(&self) -> bool {
        !self.issuer.is_empty() && !self.subject.is_empty()
    }

    pub(crate) fn signal(&self, kind: SignalKind, target: Option<&v1::Target>) -> v1::Signal {
        v1::Signal {
            kind: kind.into(),
            target: target.cloned(),
            principal_issuer: self.issuer.clone(),
            principal_subject: self.subject.clone(),
            session_id: self.session.clone(),
            agent_id: self.agent.clone(),
            ..v1::Signal::default()
        }
    }
}

/// Returns the messages that an outlet would get about a change. `session` describes the first
/// target, if that is a session.
pub fn foretell(
    outlet: &v1::Outlet,
    change: &v1::Containment,
    session: &v1::SessionSummary,
) -> Vec<SignalRoute> {
    let main = change
        .targets
        .first()
        .filter(|main| is_subscribed(outlet, main));
    main.map_or_else(Vec::new, |main| {
        signals(
            outlet,
            change,
            main,
            &SignalSubject::from_target(main, &session.agent_id, session.initiator.as_ref()),
        )
    })
}

/// Which outlet delivers a signal.
#[derive(Clone, Debug, PartialEq)]
pub enum SignalRoute {
    /// The outlet itself.
    Here(v1::Signal),
    /// Its escalation outlet, because this outlet's subject form cannot express the signal.
    Elsewhere(v1::Signal),
}

/// Returns the signals for a change, in target order.
fn signals(
    outlet: &v1::Outlet,
    change: &v1::Containment,
    main: &v1::Target,
    about: &SignalSubject,
) -> Vec<SignalRoute> {
    let form = match &outlet.kind {
        Some(Kind::Webhook(_)) => {
            return vec![SignalRoute::Here(
                about.signal(SignalKind::ContainmentChange, None),
            )];
        }
        // A release does not undo a revocation at an identity provider.
        Some(Kind::SharedSignals(_)) if change.change() == ContainmentChange::Released => {
            return Vec::new();
        }
        Some(Kind::SharedSignals(stream)) => stream.subject_form(),
        None => return Vec::new(),
    };

    let routes = change.targets.iter().filter_map(|target| {
        let signal = about.signal(signal_kind(change.action(), target, main)?, Some(target));
        Some(if is_addressable(form, target, main, about) {
            SignalRoute::Here(signal)
        } else {
            SignalRoute::Elsewhere(signal)
        })
    });
    routes.collect()
}

/// Returns the signal kind for one target of a containment; `None` for targets unknown to identity
/// providers.
fn signal_kind(
    action: ContainmentAction,
    target: &v1::Target,
    main: &v1::Target,
) -> Option<SignalKind> {
    match target.kind() {
        // Also for a suspension: CAEP has no event for one, and a session that is not revoked would
        // continue.
        TargetKind::Session | TargetKind::Agent | TargetKind::Person | TargetKind::Tenant => {
            Some(SignalKind::SessionRevoked)
        }
        // An instance contained along with its session is covered by the signals for its
        // credentials.
        TargetKind::AgentInstance => (target == main).then_some(SignalKind::SessionRevoked),
        TargetKind::Credential => Some(match action {
            // Reversible: the credential stays, but loses all permissions.
            ContainmentAction::SuspendSession => SignalKind::TokenClaimsChange,
            ContainmentAction::Unspecified
            | ContainmentAction::RevokeSession
            | ContainmentAction::RevokeCredential
            | ContainmentAction::QuarantineAgent
            | ContainmentAction::BlockServer
            | ContainmentAction::SuspendPerson
            | ContainmentAction::HaltAgents => SignalKind::CredentialChange,
        }),
        TargetKind::Server | TargetKind::Unspecified => None,
    }
}

fn is_addressable(
    form: SubjectForm,
    target: &v1::Target,
    main: &v1::Target,
    about: &SignalSubject,
) -> bool {
    match form {
        // Without its user, the subject would be the whole tenant.
        SubjectForm::Complex => target.kind() != TargetKind::Person || about.has_principal(),
        SubjectForm::Simple | SubjectForm::Unspecified => match target.kind() {
            // Addressed by its own id when its principal is unknown.
            TargetKind::Credential => target == main || about.has_principal(),
            TargetKind::Session | TargetKind::Person => about.has_principal(),
            TargetKind::Agent
            | TargetKind::AgentInstance
            | TargetKind::Server
            | TargetKind::Tenant
            | TargetKind::Unspecified => false,
        },
    }
}

/// Records a delivery result. Idempotent: a result that is already recorded changes nothing.
pub(crate) fn deliver(
    tx: &mut Tx<'_, '_>,
    prepared: &PreparedDelivery,
) -> Result<EntryIndex, ApplyError> {
    let delivery = &prepared.delivery;
    registry::check_node(tx.writes, delivery.node_id, &delivery.public_key)?;

    let Some(mut outlet_row) = outlet_rows::find(tx.writes, &delivery.outlet_id)? else {
        return Err(outlet_rows::unknown(&delivery.outlet_id).into());
    };
    let message_key = key::outbox(
        &delivery.outlet_id,
        EntryIndex(delivery.entry_index),
        delivery.ordinal,
    );
    let Some(mut waiting) = tx.writes.read::<OutboxRow>(Table::Outbox, &message_key)? else {
        return Err(Refusal::AlreadyDone {
            what: "message",
            name: delivery.jti.clone(),
            state: "settled",
        }
        .into());
    };

    let id = message_id(
        &tx.ledger.log.origin,
        EntryIndex(delivery.entry_index),
        &delivery.outlet_id,
        delivery.ordinal,
    );
    if delivery.jti != id || delivery.containment_id != waiting.containment_id {
        return Err(Refusal::Malformed("the delivery names another message").into());
    }

    let index = tx.ledger.log.next();
    settle(
        tx.ledger,
        tx.writes,
        delivery,
        &mut outlet_row,
        &mut waiting,
    )?;
    match delivery.result() {
        DeliveryResult::Delivered | DeliveryResult::DeadLetter => {
            outlet_row.pending = outlet_row.pending.saturating_sub(1);
            outlet_row.update_waits &= !is_update(&waiting);
            tx.writes.remove(Table::Outbox, message_key);
        }
        DeliveryResult::Escalated => tx.writes.put(Table::Outbox, message_key, &waiting),
        DeliveryResult::Paused | DeliveryResult::Disabled | DeliveryResult::Unspecified => (),
    }

    outlet_row.last_index = index.0;
    tx.writes
        .put(Table::Outlets, key::text(&delivery.outlet_id), &outlet_row);

    if delivery.containment_id != 0 {
        tx.writes.put_bytes(
            Table::AfterContainment,
            key::after_containment(delivery.containment_id, index),
            Vec::new(),
        );
    }
    tx.writes.put_bytes(
        Table::Deliveries,
        key::delivery(&delivery.outlet_id, index),
        Vec::new(),
    );

    tx.ledger.outlet_generation += 1;
    Ok(tx.ledger.log.append(
        tx.writes,
        EntryDraft::from_body(Body::OutletDelivery(delivery.clone())),
    ))
}

/// Applies a delivery result to its outlet and, on escalation, to the escalation outlet.
fn settle(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    delivery: &v1::OutletDelivery,
    outlet_row: &mut OutletRow,
    waiting: &mut OutboxRow,
) -> Result<(), ApplyError> {
    let state = match delivery.result() {
        DeliveryResult::Delivered => return Ok(()),
        DeliveryResult::DeadLetter => {
            // Dead letter: escalate now instead of waiting for the timeout.
            escalate(writes, delivery, outlet_row, waiting)?;
            return Ok(());
        }
        DeliveryResult::Escalated => {
            return escalate_late(ledger, writes, delivery, outlet_row, waiting);
        }
        DeliveryResult::Paused => v1::OutletState::Paused,
        DeliveryResult::Disabled => v1::OutletState::Disabled,
        DeliveryResult::Unspecified => {
            return Err(Refusal::Malformed("the delivery has no result").into());
        }
    };

    if outlet_row.state() != v1::OutletState::Active {
        return Err(Refusal::AlreadyDone {
            what: "outlet",
            name: delivery.outlet_id.clone(),
            state: "paused or disabled",
        }
        .into());
    }

    outlet_row.set_state(state);
    outlet_row.state_by = ledger.log.next().0;
    Ok(())
}

/// Escalates a message whose acknowledgement timed out.
fn escalate_late(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    delivery: &v1::OutletDelivery,
    outlet_row: &OutletRow,
    waiting: &mut OutboxRow,
) -> Result<(), ApplyError> {
    let due = outlet_row
        .outlet
        .as_ref()
        .and_then(|outlet| escalation_due(outlet, waiting));
    if waiting.escalated {
        return Err(Refusal::AlreadyDone {
            what: "message",
            name: delivery.jti.clone(),
            state: "escalated",
        }
        .into());
    }
    if due.is_none_or(|due| due > ledger.log.now()) {
        return Err(Refusal::Malformed("the message is not due to be escalated").into());
    }

    match escalate(writes, delivery, outlet_row, waiting)? {
        Escalation::Passed => Ok(()),
        Escalation::Nowhere => {
            Err(Refusal::Malformed("the outlet has nowhere to escalate to").into())
        }
    }
}

/// Returns when an unacknowledged message escalates. `None` if there is no escalation outlet, for
/// releases, and for messages about the stream itself.
pub(crate) fn escalation_due(outlet: &v1::Outlet, waiting: &OutboxRow) -> Option<UnixNanos> {
    let is_about_stream = waiting.signal.as_ref().is_some_and(|signal| {
        matches!(
            signal.kind(),
            SignalKind::Verification | SignalKind::StreamEnabled
        )
    });
    if outlet.escalate_to.is_empty()
        || waiting.escalated
        || is_about_stream
        || waiting.change() == ContainmentChange::Released
    {
        return None;
    }

    Some(UnixNanos(waiting.committed_unix_ns.saturating_add(
        u64::from(outlet.escalate_after_s) * 1_000_000_000,
    )))
}

/// Whether a message was forwarded to another outlet.
enum Escalation {
    Passed,
    Nowhere,
}

fn escalate(
    writes: &mut WriteSet<'_>,
    delivery: &v1::OutletDelivery,
    outlet_row: &OutletRow,
    waiting: &mut OutboxRow,
) -> Result<Escalation, StoreFault> {
    let Some(from) = outlet_row
        .outlet
        .as_ref()
        .filter(|from| escalation_due(from, waiting).is_some())
    else {
        return Ok(Escalation::Nowhere);
    };

    let passed = forward(
        writes,
        from,
        EntryIndex(delivery.entry_index),
        delivery.ordinal,
        waiting,
    )?;
    waiting.escalated = matches!(passed, Escalation::Passed);
    Ok(passed)
}

/// Enqueues a message for the escalation outlet, unless it is already queued there.
fn forward(
    writes: &mut WriteSet<'_>,
    from: &v1::Outlet,
    index: EntryIndex,
    ordinal: u32,
    waiting: &OutboxRow,
) -> Result<Escalation, StoreFault> {
    let to = if from.escalate_to.is_empty() {
        None
    } else {
        outlet_rows::find(writes, &from.escalate_to)?
    };
    let Some(mut to) = to.filter(|to| {
        to.outlet
            .as_ref()
            .is_some_and(|target| outlet_rows::can_take(target, from))
    }) else {
        return Ok(Escalation::Nowhere);
    };

    let message_key = key::outbox(&from.escalate_to, index, ordinal);
    if writes.bytes(Table::Outbox, &message_key)?.is_none() {
        let passed = OutboxRow {
            escalated_from: from.outlet_id.clone(),
            ..waiting.clone()
        };
        put(writes, &mut to, index, ordinal, &passed);
        writes.put(Table::Outlets, key::text(&from.escalate_to), &to);
    }
    Ok(Escalation::Passed)
}
