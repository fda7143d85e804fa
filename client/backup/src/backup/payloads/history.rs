//! What a backup's own entries say about erasure, retention and holds.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use bytes::Bytes;
use proofline_proto::{
    content,
    feature::Feature,
    logs,
    units::DAY_NS,
    v1::{self, ContainmentChange, command::Action, entry_core::Body},
};
use proofline_verifier::{
    DataSubject, Frontier, LogEntry, LogHash, TreeHash as _, TreeSize, parse_hash,
};

use super::{
    committed::{ArchivedEntries, CommittedPayload},
    holds::Holds,
    summary::{Summary, SummaryFile},
};
use crate::TileArchiveError;

/// The state after the backup's last entry.
#[derive(Default)]
pub(super) struct PayloadHistory {
    /// By tenant and scope: the entries whose payloads are erased.
    erased: HashMap<(String, ErasureScope), Range<u64>>,
    /// The entry that carried out each tenant's last erasure.
    last_erasures: HashMap<String, u64>,
    /// The genesis after the last loss of entries.
    last_loss: u64,
    /// The entry that is being applied.
    index: u64,
    /// The first entry whose payloads the erasure of an owner covers.
    owners_from: Option<u64>,
    /// The standing erasures that a hold has deferred, by their entries.
    deferred: BTreeMap<u64, Action>,
    retention_days: BTreeMap<String, u32>,
    holds: Holds,
    misdated: Vec<v1::MisdatedStretch>,
    /// After a loss, the entry that placed a hold may be missing.
    is_unconfirmed: bool,
    last_committed_ns: u64,
    /// The exact bytes of the entries from which all of the above follows.
    sources: Vec<Bytes>,
}

#[derive(PartialEq, Eq, Hash)]
enum ErasureScope {
    Subject { issuer: String, subject: String },
    Owner { issuer: String, subject: String },
    Session(String),
    Content { session: String, digest: Vec<u8> },
    Entry(u64),
}

impl PayloadHistory {
    /// Reads the entries that the summary lacks, and brings it up to date. All entries are read if it
    /// does not fit the backup, and for a new hold on an identity.
    pub(super) fn read(
        entries: &ArchivedEntries,
        file: &SummaryFile,
    ) -> Result<Self, TileArchiveError> {
        let continued = file
            .read()
            .map(|summary| Self::continuing(summary, entries));
        let (mut history, size, tree) = match continued.transpose()?.flatten() {
            Some(continued) => continued,
            None => Self::continuing(Summary::default(), entries)?.ok_or_else(|| {
                let file = "the checkpoint of a log".to_owned();
                TileArchiveError::Differs { file }
            })?,
        };
        if !history.retention_days.is_empty() {
            history.holds.extend_to_sessions(entries)?;
        }

        let summary = Summary {
            size,
            peaks: tree
                .peaks()
                .iter()
                .map(|it| it.as_bytes().to_vec())
                .collect(),
            entries: std::mem::take(&mut history.sources),
            last_committed_ns: history.last_committed_ns,
            sessions: history.holds.saved(),
        };
        if let Err(error) = file.write(&summary) {
            tracing::warn!(%error, "cannot save what was read, so the next run reads it again");
        }
        Ok(history)
    }

    /// Also returns where the entries end, and their last log's tree. `None` if the summary is of other
    /// entries.
    fn continuing(
        summary: Summary,
        entries: &ArchivedEntries,
    ) -> Result<Option<(Self, u64, Frontier<LogHash>)>, TileArchiveError> {
        let peaks = summary
            .peaks
            .iter()
            .map_while(|it| parse_hash(it).ok())
            .collect();
        let Some(tree) = Frontier::from_peaks(TreeSize(logs::within(summary.size)), peaks) else {
            return Ok(None);
        };

        let mut history = Self::default();
        for exact in &summary.entries {
            let Ok(entry) = LogEntry::parse(exact) else {
                return Ok(None);
            };
            history.add(&entry, exact)?;
        }
        history.last_committed_ns = summary.last_committed_ns;
        history.holds.restore(summary.sessions);

        let add = |entry: &LogEntry, exact: &Bytes| history.add(entry, exact);
        let end = entries.continue_from(summary.size, tree, add)?;
        Ok(end.map(|(size, tree)| (history, size, tree)))
    }

    fn add(&mut self, entry: &LogEntry, exact: &Bytes) -> Result<(), TileArchiveError> {
        entry.event.iter().for_each(|it| self.holds.add_event(it));
        if self.apply(entry)? {
            // A slice would keep its whole segment in memory.
            self.sources.push(Bytes::copy_from_slice(exact));
        }
        Ok(())
    }

    /// Returns whether a payload of a segment may have been erased, lost or expired since the nodes last
    /// kept them all.
    pub(super) fn may_affect(&self, segment: &v1::PayloadSegment, now_ns: u64) -> bool {
        let erased = self.last_erasures.get(&segment.tenant_id).copied();
        let may_have_expired = |days: &u32| {
            let cutoff = now_ns.saturating_sub(u64::from(*days).saturating_mul(DAY_NS));
            segment.oldest_unix_ns < cutoff || !self.misdated.is_empty()
        };

        erased.unwrap_or(0).max(self.last_loss) >= segment.kept_at
            || self
                .retention_days
                .get(&segment.tenant_id)
                .is_some_and(may_have_expired)
    }

    /// Returns whether an erasure that was carried out covers the payload.
    pub(super) fn is_erased(&self, payload: &CommittedPayload) -> bool {
        let mut scopes = vec![ErasureScope::Entry(payload.index)];
        if let Some(DataSubject {
            issuer, subject, ..
        }) = DataSubject::from_event(&payload.event, &payload.commitment)
        {
            let owner = |subject| ErasureScope::Owner {
                issuer: issuer.clone(),
                subject,
            };
            scopes.extend(content::owners(&payload.commitment).map(owner));
            scopes.push(ErasureScope::Subject { issuer, subject });
        }
        if let Some(session) = &payload.event.session {
            scopes.push(ErasureScope::Session(session.session_id.clone()));
            scopes.push(ErasureScope::Content {
                session: session.session_id.clone(),
                digest: payload.commitment.digest.clone(),
            });
        }

        scopes.into_iter().any(|scope| {
            let erased = self.erased.get(&(payload.tenant.clone(), scope));
            erased.is_some_and(|entries| entries.contains(&payload.index))
        })
    }

    /// Returns whether no hold keeps the payload, and its retention has passed both at `now_ns` and
    /// by the log's own time.
    pub(super) fn is_expired(&self, payload: &CommittedPayload, now_ns: u64) -> bool {
        let Some(days) = self.retention_days.get(&payload.tenant) else {
            return false;
        };
        let cutoff = now_ns
            .min(self.last_committed_ns)
            .saturating_sub(u64::from(*days).saturating_mul(DAY_NS));

        let misdated = v1::MisdatedStretch::for_log(
            logs::log_of(payload.index),
            self.misdated.iter().copied(),
        );
        let committed = payload.committed_unix_ns;
        let retained_from = misdated.map_or(committed, |stretch| stretch.latest(committed));

        retained_from < cutoff && !self.is_unconfirmed && !self.holds.covers(&payload.event)
    }

    /// Returns whether the entry bears on erasure. An unknown command is an error, because it may place
    /// a hold.
    fn apply(&mut self, entry: &LogEntry) -> Result<bool, TileArchiveError> {
        let index = entry.index.0;
        let action_of = |signed: &v1::SignedCommand| {
            signed
                .decode_action()
                .map_err(|error| TileArchiveError::File {
                    path: format!("entry {index}").into(),
                    source: std::io::Error::other(error),
                })
        };
        self.last_committed_ns = entry.committed_unix_ns;
        self.index = index;

        match &entry.body {
            Body::Command(signed) => return Ok(self.apply_command(action_of(signed)?, index)),
            Body::Containment(change) if change.change() == ContainmentChange::Began => {
                self.holds.place_for(change)
            }
            Body::Containment(change) if change.released_hold_id != 0 => {
                self.holds.release(change.released_hold_id)
            }
            Body::ErasureDeferred(deferred) => {
                let order = deferred.command.as_ref().map(action_of).transpose()?;
                let standing = order.filter(Action::is_standing_erasure);
                self.deferred.extend(standing.map(|order| (index, order)));
            }
            // It erases what its order would have erased in its own entry.
            Body::ErasureCarriedOut(done) => {
                if let Some(order) = self.deferred.remove(&done.order_index) {
                    self.apply_command(order, done.order_index);
                }
            }
            Body::Genesis(genesis) => {
                self.record_version(genesis.apply_version, index);
                let Some(predecessor) = &genesis.predecessor else {
                    return Ok(true);
                };

                self.misdated.extend(predecessor.misdated);
                let order = predecessor.order.as_ref().map(action_of).transpose()?;
                if let Some(Action::EndLog(v1::EndLog {
                    loss: Some(loss), ..
                })) = order
                {
                    self.last_loss = index;
                    self.is_unconfirmed |= loss.from_backup || !loss.lost().is_empty();
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn apply_command(&mut self, action: Action, index: u64) -> bool {
        match action {
            Action::EraseSubject(order) => self.erase_subject(order, index),
            Action::ErasePayloads(order) => self.erase_payloads(order, index),
            Action::SetRetention(order) => {
                self.retention_days.insert(order.tenant_id, order.days);
            }
            Action::PlaceHold(order) => self.holds.place(order.target),
            Action::ReleaseHold(order) => self.holds.release(order.hold_id),
            Action::ConfirmRecovery(_) => self.is_unconfirmed = false,
            Action::RaiseApplyVersion(order) => self.record_version(order.to, index),
            _ => return false,
        }
        true
    }

    fn record_version(&mut self, version: u32, index: u64) {
        if Feature::OwnerErasure.is_in(version) {
            self.owners_from.get_or_insert(index);
        }
    }

    fn erase_subject(&mut self, order: v1::EraseSubject, index: u64) {
        let v1::EraseSubject {
            tenant_id,
            issuer,
            subject,
            ..
        } = order;
        if let Some(first) = self.owners_from {
            let owner = ErasureScope::Owner {
                issuer: issuer.clone(),
                subject: subject.clone(),
            };
            self.erase(&tenant_id, owner, first..index);
        }
        self.erase(
            &tenant_id,
            ErasureScope::Subject { issuer, subject },
            0..index,
        );
    }

    /// A later order may have been carried out first, and covers more.
    fn erase(&mut self, tenant: &str, scope: ErasureScope, entries: Range<u64>) {
        self.last_erasures.insert(tenant.to_owned(), self.index);
        let known = self.erased.entry((tenant.to_owned(), scope)).or_default();
        *known = entries.start..entries.end.max(known.end);
    }

    fn erase_payloads(&mut self, order: v1::ErasePayloads, index: u64) {
        let mut erase = |scope, entries| self.erase(&order.tenant_id, scope, entries);
        if order.entry_index == 0 {
            for session in order.session_ids {
                erase(ErasureScope::Session(session), 0..index);
            }
            return;
        }

        // Content stays erased when its call is repeated afterwards.
        erase(ErasureScope::Entry(order.entry_index), 0..index);
        for v1::QuotingPayload { session_id, digest } in order.quotes {
            let session = session_id;
            erase(ErasureScope::Content { session, digest }, 0..u64::MAX);
        }
        for session in &order.session_ids {
            for digest in &order.digests {
                erase(
                    ErasureScope::Content {
                        session: session.clone(),
                        digest: digest.clone(),
                    },
                    0..u64::MAX,
                );
            }
        }
    }
}
