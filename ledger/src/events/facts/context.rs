//! A session's context: the purpose and the credential that apply to its later events and to its
//! descendants, from apply version 3 on.
//!
//! Invariant: nothing that an agent reports takes a declared purpose away from its session. Only a
//! gateway replaces one, and then the purposes of the ancestors still apply.

use crate::state::Tx;
use proofline_proto::{feature::Feature, v1};
use v1::event::Body;

use super::session::SessionState;
use crate::commands::containment::with_ancestors;
use crate::state::Ledger;
use crate::state::session::SessionClaim;
use crate::storage::fact_rows::{SessionTraits, TrackedRow};
use crate::storage::key::{self, RowKey};
use crate::storage::sets;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The context of one event.
#[derive(Debug, Default)]
pub(super) struct SessionContext<'a> {
    /// The purpose that the event itself names.
    pub(super) named_purpose: &'a str,
    /// The purpose that rules see by name.
    pub(super) purpose: String,
    /// The declarations of all purposes that apply.
    pub(super) limits: Vec<v1::DeclarePurpose>,
    /// The credential of the session or of its nearest ancestor, if the event names none.
    pub(super) inherited_credential: Option<v1::Credential>,
}

/// What a decision records of the context, because the event's attribution does not say it.
#[derive(Debug, Default)]
pub(crate) struct InheritedContext {
    pub(crate) purpose_id: String,
    pub(crate) credential_id: String,
}

impl<'a> SessionContext<'a> {
    /// Binds what an event names to its session, and returns what applies to the event. `tenant` is
    /// that of the session's rows.
    pub(super) fn bind(
        tx: &mut Tx<'_, '_>,
        event: &'a v1::Event,
        tenant: &str,
        session: Option<&mut SessionState>,
    ) -> Result<Self, StoreFault> {
        let mut context = Self {
            named_purpose: attributed_purpose(event),
            ..Self::default()
        };

        // The attribution's purpose comes first. If it is not declared, a declared one in the
        // event's body takes its place.
        let mut is_declared = context.limit_by(tx.writes, event, context.named_purpose)?;
        if let Some(Body::IntentDeclared(intent)) = &event.body
            && Feature::SessionContext.is_in(tx.ledger.log.version)
            && !is_declared
            && context.limit_by(tx.writes, event, &intent.declared_purpose)?
        {
            context.named_purpose = &intent.declared_purpose;
            is_declared = true;
        }
        context.named_purpose.clone_into(&mut context.purpose);

        let Some(session) = session else {
            return Ok(context);
        };
        let traits = &mut session.known.traits;
        if traits.purpose.is_empty() {
            traits.purpose = sets::short(context.named_purpose);
        }

        if !Feature::SessionContext.is_in(tx.ledger.log.version) {
            return Ok(context);
        }

        // A gateway's declared purpose begins a new task, so the bound one no longer limits the
        // event. For any other reporter it still does, and is replaced only if it is not declared.
        let names_another = is_declared && traits.bound_purpose() != context.named_purpose;
        let begins_task = names_another && event.vantage() == v1::Vantage::GatewayObserved;
        let keeps_bound_purpose =
            !begins_task && context.limit_by(tx.writes, event, traits.bound_purpose())?;
        if names_another && !keeps_bound_purpose {
            context.named_purpose.clone_into(&mut traits.later_purpose);
        }
        traits.bound_purpose().clone_into(&mut context.purpose);

        // The purposes of all ancestors apply, but only the nearest credential does.
        let mut credential_holder = (!traits.credential_id.is_empty()).then(|| session.key.clone());
        for key in ancestors(tx.ledger, tx.writes, event, session)? {
            let traits: SessionTraits = tx
                .writes
                .read(Table::SessionTraits, &key)?
                .unwrap_or_default();
            context.limit_by(tx.writes, event, traits.bound_purpose())?;
            if context.purpose.is_empty() {
                traits.bound_purpose().clone_into(&mut context.purpose);
            }
            if credential_holder.is_none() && !traits.credential_id.is_empty() {
                credential_holder = Some(key);
            }
        }

        let named_credential = event
            .attribution
            .as_ref()
            .and_then(|attribution| attribution.credential.as_ref());
        if let Some(named) = named_credential {
            bind_credential(tx.writes, &session.key, &mut session.known.traits, named);
        } else if let Some(holder) = credential_holder {
            context.inherited_credential = tx
                .writes
                .read(Table::Members, &sets::bound_credential(&holder))?;
        }
        bind_child(tx.writes, event, tenant)?;

        Ok(context)
    }

    /// Returns whether the event or its session names a purpose that is not declared, although the
    /// tenant has declared some. Such a name is a mistake, and would limit nothing.
    pub(super) fn has_unknown_purpose(
        &self,
        writes: &WriteSet<'_>,
        tenant: &str,
    ) -> Result<bool, StoreFault> {
        let is_known = |id: &str| id.is_empty() || self.limits.iter().any(|it| it.purpose_id == id);
        if is_known(self.named_purpose) && is_known(&self.purpose) {
            return Ok(false);
        }

        let prefix = key::text(tenant);
        let first = writes.keys_from(Table::Purposes, &prefix, 1)?;
        Ok(first.iter().any(|key| key.starts_with(&prefix)))
    }

    pub(super) fn into_inherited(self, event: &v1::Event) -> InheritedContext {
        InheritedContext {
            purpose_id: if self.purpose == attributed_purpose(event) {
                String::new()
            } else {
                self.purpose
            },
            credential_id: self
                .inherited_credential
                .map(|credential| credential.credential_id)
                .unwrap_or_default(),
        }
    }

    /// Adds the limits of a purpose, and returns whether it is declared.
    fn limit_by(
        &mut self,
        writes: &WriteSet<'_>,
        event: &v1::Event,
        purpose: &str,
    ) -> Result<bool, StoreFault> {
        if purpose.is_empty() {
            return Ok(false);
        }
        if self.limits.iter().any(|known| known.purpose_id == purpose) {
            return Ok(true);
        }

        let key = key::scoped(&event.tenant_id, purpose);
        let Some(declared) = writes.read::<v1::DeclarePurpose>(Table::Purposes, &key)? else {
            return Ok(false);
        };
        self.limits.push(declared);
        Ok(true)
    }
}

fn attributed_purpose(event: &v1::Event) -> &str {
    event
        .attribution
        .as_ref()
        .map_or("", |attribution| &attribution.purpose_id)
}

/// Returns the keys of a session's ancestors, nearest first. As for containment, every session that
/// spawned it counts beside the parent that it names, so that naming another parent is no escape.
fn ancestors(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
    event: &v1::Event,
    session: &SessionState,
) -> Result<Vec<RowKey>, StoreFault> {
    if let Some(claim) = SessionClaim::from_event(event)
        && !session.ancestors.is_empty()
        && !event.history
    {
        // The list begins with the session itself.
        let lineage = with_ancestors(&mut ledger.sessions, writes, claim)?;
        return Ok(lineage
            .iter()
            .skip(1)
            .map(|id| key::scoped(claim.tenant, id))
            .collect());
    }

    Ok(session
        .ancestors
        .iter()
        .map(|ancestor| ancestor.key.clone())
        .collect())
}

/// Tokens are renewed, so the newest credential applies.
fn bind_credential(
    writes: &mut WriteSet<'_>,
    session: &[u8],
    traits: &mut SessionTraits,
    credential: &v1::Credential,
) {
    if !credential.credential_id.is_empty() && credential.credential_id != traits.credential_id {
        traits.credential_id.clone_from(&credential.credential_id);
        writes.put(Table::Members, sets::bound_credential(session), credential);
    }
}

/// A child that is spawned with a credential of its own does not inherit its parent's.
fn bind_child(
    writes: &mut WriteSet<'_>,
    event: &v1::Event,
    tenant: &str,
) -> Result<(), StoreFault> {
    let Some(Body::SubAgentSpawned(v1::SubAgentSpawned {
        child_session_id,
        child_credential: Some(credential),
        ..
    })) = &event.body
    else {
        return Ok(());
    };

    // A spawn cannot change the credential of a session that has already started.
    if child_session_id.is_empty()
        || writes.has(
            Table::Sessions,
            &key::scoped(&event.tenant_id, child_session_id),
        )?
    {
        return Ok(());
    }

    let key = key::scoped(tenant, child_session_id);
    let mut traits = TrackedRow::<SessionTraits>::read(writes, Table::SessionTraits, &key)?;
    bind_credential(writes, &key, &mut traits.now, credential);
    traits.write(writes);
    Ok(())
}
