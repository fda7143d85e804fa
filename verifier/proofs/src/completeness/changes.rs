//! Verifies the list of the commands that change a ledger for all tenants, such as those about its
//! operators and nodes.

use std::ops::Range;

use proofline_proto::{logs, v1};
use thiserror::Error;

use super::record::{RecordError, RecordVerifier, Unproven};
use crate::{LogEntry, VerifiedCheckpoint};

/// A tenant's record has the changes for all tenants too, so any name will do.
const TENANT: &str = "trust-policy";

/// The commands of one log that apply to all tenants.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChangeList {
    /// The indexes among which none is missing. It begins with apply version 3, and ends with what
    /// a state commitment covers.
    pub complete: Range<u64>,
    /// In log order. Other entries are among them. The signatures of the commands are not checked.
    pub entries: Vec<LogEntry>,
}

/// Why the pages do not prove a [`ChangeList`].
#[derive(Clone, Debug, Error)]
#[error(transparent)]
pub struct ChangeListError(RecordError);

impl ChangeList {
    /// Returns the query for `Audit.ReadTenantRecord` whose pages prove the list of a log.
    pub fn query(log: u32) -> v1::TenantQuery {
        let kinds = vec![v1::EntryKind::Change.into()];
        v1::TenantQuery {
            tenant_id: TENANT.to_owned(),
            from_index: logs::first(log),
            kinds,
            ..Default::default()
        }
    }

    /// Verifies the pages under their checkpoint, which came in `note`.
    pub fn verify(
        pages: &[v1::LineagePage],
        checkpoint: &VerifiedCheckpoint,
        note: &[u8],
    ) -> Result<Self, ChangeListError> {
        let query = Self::query(checkpoint.log());
        let mut entries = Vec::new();
        let mut record = RecordVerifier::new(&query);
        for page in pages {
            entries.extend(
                record
                    .push(page, Vec::new(), checkpoint, note)
                    .map_err(ChangeListError)?
                    .into_iter()
                    .map(|included| included.entry),
            );
        }
        let (proof, _) = record
            .finish(checkpoint.log(), None)
            .map_err(ChangeListError)?;

        // The list is complete only after the last unproven stretch, and up to what the commitment
        // covers.
        let end = proof
            .commitment
            .map_or(query.from_index, |(_, size)| size.0);
        let after = |unproven: &Unproven| match unproven {
            Unproven::Unkeyed { indexes, .. } => indexes.end,
            Unproven::Log(log) => logs::first(log + 1),
        };

        entries.sort_by_key(|entry| entry.index);
        entries.dedup_by_key(|entry| entry.index);
        Ok(Self {
            complete: proof
                .unproven
                .iter()
                .map(after)
                .fold(query.from_index, u64::max)..end,
            entries,
        })
    }
}
