//! What a backup's own entries say about erasure, retention and holds.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use proofline_proto::{
    content,
    feature::Feature,
    logs,
    units::DAY_NS,
    v1::{self, ContainmentChange, command::Action, entry_core::Body},
};
use proofline_verifier::{DataSubject, LogEntry};

use super::{
    committed::{ArchivedEntries, CommittedPayload},
    holds::Holds,
};
use crate::TileArchiveError;

/// The state after the backup's last entry.
#[derive(Default)]
pub(super) struct PayloadHistory {
    /// By tenant and scope: the entries whose payloads are erased.
    erased: HashMap<(String, ErasureScope), Range<u64>>,
    /// The first entry whose payloads the erasure of an owner covers.
    owners_from: Option<u64>,
    retention_days: BTreeMap<String, u32>,
    holds: Holds,
    misdated: Vec<v1::MisdatedStretch>,
    /// After a loss, the entry that placed a hold may be missing.
    is_unconfirmed: bool,
    last_committed_ns: u64,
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
    /// Reads all entries, and once more if a hold reaches further than its own events.
    pub(super) fn read(entries: &ArchivedEntries) -> Result<Self, TileArchiveError> {
        let mut history = Self::default();
        entries.for_each(|entry| history.apply(entry))?;

        if !history.retention_days.is_empty() {
            history.holds.extend_to_sessions(entries)?;
        }
        Ok(history)
    }

    /// Returns whether an erasure that was carried out covers the payload. One that a hold deferred
    /// is another kind of entry.
    pub(super) fn is_erased(&self, payload: &CommittedPayload) -> bool {
        let mut scopes = vec![ErasureScope::Entry(payload.index)];
        if let Some(DataSubject {
            issuer, subject, ..
        }) = DataSubject::of(&payload.event, &payload.commitment)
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

        let misdated =
            v1::MisdatedStretch::of_log(logs::log_of(payload.index), self.misdated.iter().copied());
        let committed = payload.committed_unix_ns;
        let retained_from = misdated.map_or(committed, |stretch| stretch.latest(committed));

        retained_from < cutoff && !self.is_unconfirmed && !self.holds.covers(&payload.event)
    }

    /// An unknown command is an error, because it may place a hold.
    fn apply(&mut self, entry: &LogEntry) -> Result<(), TileArchiveError> {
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

        match &entry.body {
            Body::Command(signed) => self.apply_command(action_of(signed)?, index),
            Body::Containment(change) if change.change() == ContainmentChange::Began => {
                self.holds.place_for(change)
            }
            Body::Genesis(genesis) => {
                self.note_version(genesis.apply_version, index);
                let Some(predecessor) = &genesis.predecessor else {
                    return Ok(());
                };

                self.misdated.extend(predecessor.misdated);
                let order = predecessor.order.as_ref().map(action_of).transpose()?;
                if let Some(Action::EndLog(v1::EndLog {
                    loss: Some(loss), ..
                })) = order
                {
                    self.is_unconfirmed |= loss.from_backup || !loss.lost().is_empty();
                }
            }
            _ => (),
        }
        Ok(())
    }

    fn apply_command(&mut self, action: Action, index: u64) {
        match action {
            Action::EraseSubject(order) => self.erase_subject(order, index),
            Action::ErasePayloads(order) => self.erase_payloads(order, index),
            Action::SetRetention(order) => {
                self.retention_days.insert(order.tenant_id, order.days);
            }
            Action::PlaceHold(order) => self.holds.place(order.target),
            Action::ReleaseHold(order) => self.holds.release(order.hold_id),
            Action::ConfirmRecovery(_) => self.is_unconfirmed = false,
            Action::RaiseApplyVersion(order) => self.note_version(order.to, index),
            _ => (),
        }
    }

    fn note_version(&mut self, version: u32, index: u64) {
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
            self.erased.insert((tenant_id.clone(), owner), first..index);
        }
        self.erased.insert(
            (tenant_id, ErasureScope::Subject { issuer, subject }),
            0..index,
        );
    }

    fn erase_payloads(&mut self, order: v1::ErasePayloads, index: u64) {
        let mut erase = |scope, entries| {
            self.erased
                .insert((order.tenant_id.clone(), scope), entries)
        };
        if order.entry_index == 0 {
            for session in order.session_ids {
                erase(ErasureScope::Session(session), 0..index);
            }
            return;
        }

        // Content stays erased when its call is repeated afterwards.
        erase(ErasureScope::Entry(order.entry_index), 0..index);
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
