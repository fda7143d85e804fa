//! The recent calls on which tool maps are tried, and the result for each tool.

use std::{collections::BTreeMap, ops::Range};

use anyhow::Result;
use proofline_client::{EntryReader, ErrorKind, OperationError as _, PayloadState, ReadMode};
use proofline_proto::{
    content::{self, ContentKind},
    logs,
};
use proofline_verifier::{
    EntryIndex, LogEntry,
    model::{call, fold::Calls},
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{connection::Connection, json::Decimal};

/// The calls come from this many entries at the end of a window.
pub const ENTRIES_MAX: u64 = 20_000;
const PURPOSE: &str = "trial of tool maps";

pub(super) fn entries_in_ended_logs(connection: &Connection) -> Result<u64> {
    let ended = connection.ended_logs()?;
    Ok(ended.iter().map(|log| log.last().size.within_log().0).sum())
}

/// How candidate maps read the recent calls, and what candidate rules then decide.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct MapTrial {
    /// Those that were called, and those of the own maps.
    pub tools: Vec<ToolTrial>,
    pub calls: Decimal,
    /// The calls whose arguments or result are not stored. That part is judged as it was recorded.
    pub without_content: Decimal,
    /// The same for those of which only the beginning is stored.
    pub partial_content: Decimal,
    /// The same for those whose content the caller may not read.
    pub forbidden_content: Decimal,
}

#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct ToolTrial {
    /// Empty for a tool of the agent itself.
    pub server: String,
    pub tool: String,
    pub calls: Decimal,
    /// Whether a candidate or a shipped map describes it.
    pub mapped: bool,
    /// The minor units that its calls ask for, by currency.
    pub amounts: BTreeMap<String, Decimal>,
    /// The records that its calls ask for.
    pub requested_records: Decimal,
    /// The records that its results show.
    pub records: Decimal,
    /// Its calls in which the map misses a value, by the path of that value.
    pub unreadable: BTreeMap<String, Decimal>,
    /// Its calls whose verdict changes, by a text such as `ALLOW to DENY`.
    pub changed_verdicts: BTreeMap<String, Decimal>,
}

/// The tools that ran, and that no activated or shipped map describes.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UnmappedTools {
    /// The number of calls that ran, by `SERVER/NAME` or the name alone.
    pub tools: BTreeMap<String, Decimal>,
    /// The proof that no call is missing. Null if one node reported them, without a proof.
    pub summary: Option<crate::lineage::QueryResult>,
}

/// A call once, however often it was asked for.
#[derive(Debug)]
pub struct RecordedCall {
    pub intent: LogEntry,
    pub outcome: Option<LogEntry>,
}

/// The arguments or the result of a call.
#[derive(Debug, PartialEq, Eq)]
pub enum StoredContent {
    Whole(Vec<u8>),
    Partial,
    Forbidden,
}

/// Returns the calls at the end of a window, as one node reports them.
pub async fn recent_calls(
    window: Range<u64>,
    connection: &Connection,
) -> Result<Vec<RecordedCall>> {
    // Indexes jump at the end of a log, so an earlier one is read only with all that precede it.
    let ended = entries_in_ended_logs(connection)?;
    let first = match logs::within(window.end) {
        own if own + ended <= ENTRIES_MAX => window.start,
        own => window.start.max(window.end - own.min(ENTRIES_MAX)),
    };

    let mut calls = Calls::default();
    let mut entries = BTreeMap::new();
    let until = ReadMode::Until(EntryIndex(window.end));
    let mut reader = EntryReader::new(connection.client.clone(), EntryIndex(first), until);
    while let Some(run) = reader.next().await? {
        for exact in &run.entries {
            let entry = LogEntry::parse(exact)?;
            calls.add(&entry);
            if call::intent(&entry).is_some() || call::outcome(&entry).is_some() {
                entries.insert(entry.index.0, entry);
            }
        }
    }

    let whole = calls.whole().into_iter().filter(|it| !it.is_self_test());
    let mut found = Vec::from_iter(whole.filter_map(|call| {
        Some(RecordedCall {
            intent: entries.remove(&call.first_report()?.index)?,
            outcome: call.ends.iter().find_map(|end| entries.remove(&end.index)),
        })
    }));
    found.sort_by_key(|it| (crate::entry::happened(&it.intent), it.intent.index));
    Ok(found)
}

/// Reads the arguments and results of calls, by their entries. The log records the access.
pub async fn read_content(
    calls: &[RecordedCall],
    connection: &Connection,
) -> Result<BTreeMap<u64, StoredContent>> {
    let mut by_tenant = BTreeMap::<_, Vec<_>>::new();
    for entry in calls
        .iter()
        .flat_map(|it| [&it.intent].into_iter().chain(&it.outcome))
    {
        let tenant = entry.event.as_ref().map(|event| &event.tenant_id);
        by_tenant.entry(tenant).or_default().push(entry);
    }

    let mut found = BTreeMap::new();
    for entries in by_tenant.into_values() {
        let kinds = [ContentKind::Arguments, ContentKind::Result];
        let items = match connection
            .client
            .read_content(entries.iter().copied(), &kinds, PURPOSE)
            .await
        {
            Err(error) if error.kind() == ErrorKind::Denied => {
                found.extend(
                    entries
                        .iter()
                        .map(|it| (it.index.0, StoredContent::Forbidden)),
                );
                continue;
            }
            read => read?,
        };

        for item in items {
            if let PayloadState::Given { content, .. } = item.state {
                let stored = content::cut_from(&content)
                    .map_or(StoredContent::Whole(content), |_| StoredContent::Partial);
                found.insert(item.index.0, stored);
            }
        }
    }
    Ok(found)
}
