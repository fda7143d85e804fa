//! The entries that quote a result. A relay copies the words around each untrusted target from the
//! result that it came from, for an approver.

use anyhow::Result;
use proofline_client::{PayloadRead, UntrustedTarget};
use proofline_proto::{
    content::UNTRUSTED_TARGETS,
    v1::{self, Dimension, LineageDirection},
};
use proofline_verifier::{
    DEPTH_MAX, EntryIndex, LogEntry,
    model::{call, fold::Calls},
};

use crate::{
    connection::Connection,
    lineage::{self, Completeness, Window},
};

const PURPOSE: &str = "the entries that quote an erased one";

/// A payload that quotes another, and its entry.
pub struct Quote {
    pub index: u64,
    pub payload: v1::QuotingPayload,
}

/// Returns the payloads that quote that of an entry. One that this reader may not read counts
/// too. The log records the query and each read.
pub async fn quoting(index: u64, connection: &Connection) -> Result<Vec<Quote>> {
    let quoted = LogEntry::parse(&connection.client.entry(EntryIndex(index)).await?)?;
    let Some(place) = quoted
        .session
        .as_ref()
        .filter(|_| call::outcome(&quoted).is_some())
    else {
        return Ok(Vec::new());
    };

    // A relay has one memory for a session and its sub-agents.
    let window = Window {
        purpose: PURPOSE.to_owned(),
        ..Window::default()
    };
    let start = lineage::key(&place.tenant_id, Dimension::Session, &place.session_id);
    let mut query = window.query(vec![start], LineageDirection::Both, DEPTH_MAX);
    query.kinds = vec![Dimension::Session.into()];
    let (entries, result) = lineage::entries_of_query(query, &window, connection).await?;
    anyhow::ensure!(
        result.completeness() == Completeness::Complete,
        "{}",
        result.detail()
    );

    let calls = Calls::from_iter(&entries);
    let reports = calls.attempt_of(index).map_or(&[][..], |it| &it.reports);
    let is_quote = |target: &UntrustedTarget| {
        let source = target.source.as_ref();
        source.is_some_and(|it| {
            it.index
                .is_none_or(|call| reports.iter().any(|it| it.index == call))
        })
    };

    let mut found = Vec::new();
    for entry in &entries {
        let mut payloads = entry.event.iter().flat_map(|it| &it.payloads);
        let Some(commitment) = payloads.find(|it| it.name == UNTRUSTED_TARGETS) else {
            continue;
        };
        let quotes = match connection
            .client
            .payload(entry.index, commitment, PURPOSE)
            .await
        {
            Ok(PayloadRead::Given { content, .. }) => serde_json::from_slice::<Vec<_>>(&content)
                .map_or(true, |targets| targets.iter().any(is_quote)),
            Ok(PayloadRead::Erased { .. }) => false,
            Ok(_) | Err(_) => true,
        };
        found.extend(quotes.then(|| Quote {
            index: entry.index.0,
            payload: v1::QuotingPayload {
                session_id: call::session_id(entry).to_owned(),
                digest: commitment.digest.clone(),
            },
        }));
    }
    Ok(found)
}
