//! The rows of a table of calls, of which only the order is in memory.

use std::{cmp::Reverse, collections::BTreeSet, ops::Range, sync::Arc};

use anyhow::{Context as _, Result};
use proofline_verifier::{LogEntry, model::fold::Call};
use prost::Message;
use serde::{
    Serialize, Serializer,
    ser::{Error as _, SerializeSeq as _},
};

use super::{deciding::RuleCatalog, row::CallRow, targets::TargetNotes};
use crate::spool::{Span, Spool};

#[derive(Clone, PartialEq, Message)]
struct StoredCall {
    /// The exact entry of its first report.
    #[prost(bytes = "vec", tag = "1")]
    entry: Vec<u8>,
    #[prost(message, required, tag = "2")]
    call: Call,
}

/// The calls that may be rows, and what must be fetched for them.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    spool: Spool,
    /// With the time and the entry.
    pub(super) order: Vec<(Reverse<(u64, u64)>, Span)>,
    pub(super) sessions: BTreeSet<String>,
    pub(super) unclear_rule_sets: BTreeSet<String>,
    pub(super) rules: RuleCatalog,
    pub(super) targets: TargetNotes,
}

impl Candidates {
    pub(super) fn push(&mut self, row: CallRow, entry: &[u8]) -> Result<()> {
        let position = Reverse((row.happened_unix_ns.0, row.index.0));
        self.unclear_rule_sets
            .extend(RuleCatalog::unclear_sets(&row));
        self.sessions.insert(row.session);

        let stored = StoredCall {
            entry: entry.to_vec(),
            call: row.call,
        };
        self.order
            .push((position, self.spool.push(&stored.encode_to_vec())?));
        Ok(())
    }

    /// Also returns the entry of its first report.
    pub(super) fn row(&self, span: Span) -> Result<(CallRow, LogEntry)> {
        let stored = StoredCall::decode(&self.spool.get(span)?[..])?;
        let entry = LogEntry::parse(&stored.entry)?;
        let head = CallRow::head(&entry).context("a temporary file is damaged")?;

        let mut row = head.with(stored.call);
        self.rules.narrow_all(std::slice::from_mut(&mut row));
        self.targets.annotate(&mut row);
        Ok((row, entry))
    }
}

/// Rows, the newest first.
#[derive(Clone, Debug)]
pub struct CallRows(pub(super) Arc<Candidates>);

impl CallRows {
    pub fn len(&self) -> usize {
        self.0.order.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.order.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = Result<CallRow>> {
        self.with_entries().map(|it| Ok(it?.0))
    }

    pub fn page(&self, positions: Range<usize>) -> Result<Vec<CallRow>> {
        let page = self.0.order.get(positions).unwrap_or_default();
        page.iter()
            .map(|(_, span)| Ok(self.0.row(*span)?.0))
            .collect()
    }

    pub(super) fn with_entries(&self) -> impl Iterator<Item = Result<(CallRow, LogEntry)>> {
        self.0.order.iter().map(|(_, span)| self.0.row(*span))
    }
}

impl Serialize for CallRows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.len()))?;
        for row in self.iter() {
            list.serialize_element(&row.map_err(S::Error::custom)?)?;
        }
        list.end()
    }
}
