//! Payload status for the payload store: what is committed to, erased, past retention, or held.

use std::ops::Range;

use proofline_proto::units::DAY_NS;
use proofline_proto::{content, v1};
use thiserror::Error;
use v1::entry_core::Body;

use crate::commands::erasure::standing;
pub use crate::commands::erasure::{erasure_of_entry, retention_floor};
use crate::commands::holds;
use crate::entry;
use crate::ids::{EntryIndex, UnixNanos};
use crate::index::entry_keys::ParsedEntry;
use crate::limits::{APPLY_VERSION, OWNERS_PER_EVENT_MAX};
use crate::model::erasure_scope::ErasureScope;
use crate::model::event::facts_tenant;
use crate::model::subject::Subject;
pub use crate::reads::erasure_scope::{overlooked_hold, preview_release, with_sub_agents};
use crate::reads::listing;
use crate::storage::key;
use crate::storage::row::{self, ErasureRow, HoldRow, RetentionRow, decode};
use crate::storage::scan;
use crate::storage::session_scope;
use crate::storage::sets::{self, IntentAllowed};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

/// A commitment in an entry.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedPayload {
    /// The entry.
    pub index: EntryIndex,
    /// When it was committed.
    pub committed: UnixNanos,
    /// The collector of the event.
    pub collector: String,
    /// Tenant of the event.
    pub tenant: String,
    /// The data subject; `None` if the entry names none.
    pub subject: Option<Subject>,
    /// The commitment.
    pub commitment: v1::Commitment,
    event: v1::Event,
    verdict: v1::Verdict,
    inherited_credential: String,
    entry: Vec<u8>,
}

/// Why a payload does not match its commitment.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WrongPayload {
    /// The length differs.
    #[error("the content has {actual} bytes, the commitment says {committed}")]
    Size {
        /// The actual length.
        actual: u64,
        /// The committed length.
        committed: u64,
    },
    /// The salt is not 32 bytes.
    #[error("the salt has {0} bytes, and must have 32")]
    Salt(usize),
    /// The content or the salt differs.
    #[error("content and salt do not give the digest of the commitment")]
    Digest,
}

impl CommittedPayload {
    /// Finds the commitment with a digest in an event; `None` if the entry is not an event or has
    /// no such commitment.
    pub fn find(
        store: &impl Store,
        index: EntryIndex,
        digest: &[u8],
    ) -> Result<Option<Self>, StoreFault> {
        let entry = listing::entry(store, index)?;
        Ok(entry.and_then(|entry| Self::from_entry(&entry, digest)))
    }

    /// Like [`Self::find`], in the exact bytes of an entry.
    pub fn from_entry(entry: &[u8], digest: &[u8]) -> Option<Self> {
        Self::all_of(entry, |_, commitment| commitment.digest == digest)
            .into_iter()
            .next()
    }

    /// Returns the wanted commitments in the exact bytes of an entry.
    pub fn all_of(
        entry: &[u8],
        is_wanted: impl Fn(&v1::Event, &v1::Commitment) -> bool,
    ) -> Vec<Self> {
        let Some((_, core)) = entry::parse(entry) else {
            return Vec::new();
        };
        let Some(Body::Event(recorded)) = core.body else {
            return Vec::new();
        };
        let Ok(event) = recorded.decode_event() else {
            return Vec::new();
        };

        let payload = |commitment: &v1::Commitment| Self {
            index: EntryIndex(core.index),
            committed: UnixNanos(core.committed_unix_ns),
            collector: recorded
                .at
                .as_ref()
                .map_or_else(String::new, |at| at.collector_id.clone()),
            tenant: event.tenant_id.clone(),
            subject: Subject::from_event(&event, commitment),
            commitment: commitment.clone(),
            event: event.clone(),
            verdict: core
                .decision
                .as_ref()
                .map_or(v1::Verdict::Unspecified, v1::Decision::verdict),
            inherited_credential: core
                .decision
                .as_ref()
                .map_or_else(String::new, |it| it.credential_id.clone()),
            entry: entry.to_vec(),
        };

        event
            .payloads
            .iter()
            .filter(|commitment| is_wanted(&event, commitment))
            .map(payload)
            .collect()
    }

    /// Returns the exact bytes of the entry.
    pub fn entry(&self) -> &[u8] {
        &self.entry
    }

    /// Returns the event.
    pub fn event(&self) -> &v1::Event {
        &self.event
    }

    /// Returns the verdict on the event.
    pub fn verdict(&self) -> v1::Verdict {
        self.verdict
    }

    /// Returns the tool that its event calls, or reports the outcome of; `None` for other events,
    /// and if the intent is unknown.
    pub fn tool(&self, store: &impl Store) -> Result<Option<v1::Tool>, StoreFault> {
        let tool_of = |body| {
            if let Some(v1::event::Body::ActionIntent(intent)) = body {
                intent.tool
            } else {
                None
            }
        };
        let Some(v1::event::Body::ActionOutcome(outcome)) = &self.event.body else {
            return Ok(tool_of(self.event.body.clone()));
        };

        let session = self.event.session_id();
        let scope = session_scope::read(store, &facts_tenant(&self.event), session)?;
        for allowed in [IntentAllowed::Yes, IntentAllowed::No] {
            let key = sets::intent(&scope, &outcome.intent_event_id, allowed);
            if let Some(index) = store.get(Table::Intents, &key)? {
                let intent = store
                    .get(Table::Entries, &index)?
                    .and_then(|entry| ParsedEntry::parse(entry.into())?.event);
                return Ok(intent.and_then(|event| tool_of(event.body)));
            }
        }

        Ok(None)
    }

    /// Returns whether its collector dropped it for good. A dropped payload may still be uploaded
    /// for an approver.
    pub fn is_abandoned(&self) -> bool {
        self.verdict != v1::Verdict::RequireApproval
            && content::DroppedPayload::from_commitment(&self.commitment).is_some()
    }

    /// Returns whether its event names more owners than holds are tracked for.
    pub fn has_too_many_owners(&self) -> bool {
        Subject::owners(&self.event, &self.event.payloads).len() > OWNERS_PER_EVENT_MAX
    }

    /// Returns every scope that it is in.
    pub fn scopes(&self) -> Vec<ErasureScope> {
        let tenant = || self.tenant.clone();
        let mut scopes = ErasureScope::for_people(&self.event, &self.commitment);
        let owners = scopes.split_off(usize::from(self.subject.is_some()));
        scopes.push(ErasureScope::Entry {
            tenant: tenant(),
            index: self.index,
        });

        if let Some(v1::SessionRef { session_id, .. }) = &self.event.session {
            scopes.push(ErasureScope::Session {
                tenant: tenant(),
                session: session_id.clone(),
            });
            scopes.push(ErasureScope::Content {
                tenant: tenant(),
                session: session_id.clone(),
                digest: self.commitment.digest.clone(),
            });
        }
        scopes.extend(owners);

        scopes
    }

    /// Checks that content and salt are what was committed to.
    pub fn check(&self, salt: &[u8], content: &[u8]) -> Result<(), WrongPayload> {
        let actual = content.len() as u64;
        let committed = content::content_bytes(&self.commitment);
        if actual != committed {
            return Err(WrongPayload::Size { actual, committed });
        }

        let salt: &[u8; 32] = salt
            .try_into()
            .map_err(|_| WrongPayload::Salt(salt.len()))?;
        let matches_digest =
            blake3::keyed_hash(salt, content).as_bytes()[..] == self.commitment.digest[..];
        if matches_digest {
            Ok(())
        } else {
            Err(WrongPayload::Digest)
        }
    }

    /// Returns an active hold that covers it.
    pub fn held(&self, store: &impl Store) -> Result<Option<u64>, StoreFault> {
        let mut memory = RowCache::default();
        let writes = WriteSet::new(store, &mut memory);
        // No entry depends on this, so a hold reaches as far on a log of an earlier version.
        holds::on_event(
            &writes,
            &self.event,
            &self.inherited_credential,
            APPLY_VERSION,
        )
    }

    /// Returns the earliest erasure of any kind that covers it.
    pub fn erased_by(&self, store: &impl Store) -> Result<Option<ScopeErasure>, StoreFault> {
        let mut covering = Vec::new();
        for scope in self.scopes() {
            covering.extend(
                scope_erasure(store, scope)?
                    .filter(|erasure| erasure.entries.contains(&self.index.0)),
            );
        }
        Ok(covering.into_iter().min_by_key(|erasure| erasure.index))
    }

    /// Returns the time from which its retention counts: that of its entry, or that of the repair
    /// if the entry is misdated.
    pub fn retained_from(&self, store: &impl Store) -> Result<UnixNanos, StoreFault> {
        let head: row::HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
        let misdated = v1::MisdatedStretch::for_log(
            proofline_proto::logs::log_of(self.index.0),
            head.misdated,
        );
        Ok(misdated.map_or(self.committed, |stretch| {
            UnixNanos(stretch.latest(self.committed.0))
        }))
    }

    /// Returns its retention status. It may be deleted once it is past retention and no hold covers
    /// it.
    pub fn standing(&self, store: &impl Store) -> Result<RetentionStatus, StoreFault> {
        self.standing_at(store, listing::last_committed(store)?)
    }

    /// Like [`Self::standing`], but counts back from `now` instead of the committed time.
    pub fn standing_at(
        &self,
        store: &impl Store,
        now: UnixNanos,
    ) -> Result<RetentionStatus, StoreFault> {
        let Some(retention) = retention(store, &self.tenant)? else {
            return Ok(RetentionStatus::InTime);
        };
        if self.retained_from(store)? >= retention.cutoff(now) {
            return Ok(RetentionStatus::InTime);
        }
        // The entry that placed a hold may be lost.
        if listing::is_unconfirmed(store)? {
            return Ok(RetentionStatus::InTime);
        }
        Ok(self
            .held(store)?
            .map_or(RetentionStatus::Past, |_| RetentionStatus::Held))
    }
}

/// The retention status of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionStatus {
    /// It is kept.
    InTime,
    /// It is past retention, but a hold preserves it.
    Held,
    /// It is past retention and may be deleted.
    Past,
}

/// Returns the entry from which the encryption key for a subject's payload in an entry is in use:
/// that of the newest order before it. An order destroys only the keys from before itself.
pub fn key_generation(
    store: &impl Store,
    subject: &Subject,
    entry: EntryIndex,
) -> Result<u64, StoreFault> {
    let erased = row::read::<ErasureRow>(store, Table::Erasures, &subject.key())?;
    let waiting = standing::newest_before(store, subject, entry)?;
    Ok(erased.map_or(0, |row| row.index).max(waiting))
}

/// Lists the erasures of a tenant among the next thousand of all tenants.
pub fn erasures_of_tenant(
    store: &impl Store,
    tenant: &str,
    after: u64,
) -> Result<v1::ListErasuresResponse, StoreFault> {
    let page = erasure_log(store, after, 1_000)?;
    let next_after = page.last().map_or(after, |(ordinal, _)| *ordinal);

    let summary = |(_, row): (u64, ErasureRow)| {
        let (tenant_id, session_ids) = match row.payloads {
            Some(command) => (command.tenant_id, command.session_ids),
            None => (row.tenant_id, Vec::new()),
        };
        (tenant_id == tenant).then_some(v1::ErasureSummary {
            committed_unix_ns: row.at_unix_ns,
            subject: row.subject,
            session_ids,
        })
    };

    Ok(v1::ListErasuresResponse {
        erasures: page.into_iter().filter_map(summary).collect(),
        next_after,
    })
}

/// The erasure of one scope.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScopeErasure {
    /// What was erased.
    pub scope: ErasureScope,
    /// The entry that carried it out.
    pub index: EntryIndex,
    /// The entry with its signed command: the same one, unless a hold had deferred it.
    pub order: EntryIndex,
    /// When it was committed.
    pub committed: UnixNanos,
    /// The entries whose payloads it covers.
    pub entries: Range<u64>,
}

impl ScopeErasure {
    fn new(scope: ErasureScope, row: &ErasureRow) -> Self {
        let order = EntryIndex(row.index);
        Self {
            entries: scope.covered(order, row.owners_from.unwrap_or(0)),
            scope,
            index: row.carried_out_by.map_or(order, EntryIndex),
            order,
            committed: UnixNanos(row.at_unix_ns),
        }
    }
}

/// Returns the latest erasure of a scope.
pub fn scope_erasure(
    store: &impl Store,
    scope: ErasureScope,
) -> Result<Option<ScopeErasure>, StoreFault> {
    Ok(
        row::read::<ErasureRow>(store, Table::Erasures, &scope.key())?
            .map(|row| ScopeErasure::new(scope, &row)),
    )
}

/// Returns the erasure commands of every kind after the ordinal `after`, in log order: each one's
/// ordinal, and the scopes that it erased.
pub fn scope_erasures(
    store: &impl Store,
    after: u64,
    limit: usize,
) -> Result<Vec<(u64, Vec<ScopeErasure>)>, StoreFault> {
    let erased = |row: ErasureRow| {
        let subject = || Subject {
            tenant: row.tenant_id.clone(),
            issuer: row.issuer.clone(),
            subject: row.subject.clone(),
        };
        let scopes = match (&row.payloads, row.owners_from) {
            (Some(command), _) => ErasureScope::from_command(command),
            (None, Some(_)) => vec![
                ErasureScope::Subject(subject()),
                ErasureScope::Owner(subject()),
            ],
            (None, None) => vec![ErasureScope::Subject(subject())],
        };
        scopes
            .into_iter()
            .map(|scope| ScopeErasure::new(scope, &row))
            .collect()
    };

    Ok(erasure_log(store, after, limit)?
        .into_iter()
        .map(|(ordinal, row)| (ordinal, erased(row)))
        .collect())
}

fn erasure_log(
    store: &impl Store,
    after: u64,
    limit: usize,
) -> Result<Vec<(u64, ErasureRow)>, StoreFault> {
    let rows = scan::page(
        store,
        Table::ErasureLog,
        &[],
        &after.saturating_add(1).to_be_bytes(),
        limit,
    )?;
    rows.iter()
        .map(|row| {
            let ordinal = row.key.as_slice().try_into().map(u64::from_be_bytes);
            let ordinal = ordinal.map_err(|_| Table::ErasureLog.damaged(&row.key))?;
            Ok((ordinal, decode(Table::ErasureLog, &row.key, &row.value)?))
        })
        .collect()
}

/// How long payloads of a tenant are kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Tenant.
    pub tenant: String,
    /// Days.
    pub days: u32,
    /// The entry that set it.
    pub set_by: EntryIndex,
}

impl Retention {
    /// Returns the time before which payloads are past retention, counted from the latest commit
    /// time.
    pub fn cutoff(&self, now: UnixNanos) -> UnixNanos {
        UnixNanos(
            now.0
                .saturating_sub(u64::from(self.days).saturating_mul(DAY_NS)),
        )
    }

    fn from_row(row: RetentionRow) -> Self {
        Self {
            tenant: row.tenant_id,
            days: row.days,
            set_by: EntryIndex(row.set_by),
        }
    }
}

/// Returns the retention of a tenant; `None` while nothing is set, and then nothing is deleted by
/// age.
pub fn retention(store: &impl Store, tenant: &str) -> Result<Option<Retention>, StoreFault> {
    Ok(
        row::read::<RetentionRow>(store, Table::Retention, &key::text(tenant))?
            .map(Retention::from_row),
    )
}

/// Lists the retention settings of the tenants after `after`, in key order.
pub fn retentions(
    store: &impl Store,
    after: &str,
    limit: usize,
) -> Result<Vec<Retention>, StoreFault> {
    let from = if after.is_empty() {
        Vec::new()
    } else {
        [&key::text(after)[..], &[0]].concat()
    };
    let rows = scan::page(store, Table::Retention, &[], &from, limit)?;
    rows.iter()
        .map(|row| {
            Ok(Retention::from_row(decode(
                Table::Retention,
                &row.key,
                &row.value,
            )?))
        })
        .collect()
}

/// Returns the active holds within a tenant and the global ones, at most `limit` of each.
pub fn holds(
    store: &impl Store,
    tenant: &str,
    limit: usize,
) -> Result<Vec<v1::HoldSummary>, StoreFault> {
    let mut found = Vec::new();
    for tenant in std::iter::once("*").chain((tenant != "*").then_some(tenant)) {
        let from = key::text(tenant);
        let rows = scan::first_page(store, Table::HeldTargets, &from, limit)?;
        for id in rows.iter().filter_map(|row| row.key.last_chunk::<8>()) {
            let row: HoldRow = row::read(store, Table::Holds, id)?.unwrap_or_default();
            found.push(row.summary(u64::from_be_bytes(*id)));
        }
    }

    Ok(found)
}

// The name in earlier releases.
