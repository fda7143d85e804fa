//! Who has read or searched the content in the ledger.

use anyhow::Result;
use proofline_proto::v1::{self, AccessKind, entry_core::Body};
use proofline_verifier::LogEntry;
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    connection::Connection,
    describe,
    json::Decimal,
    lineage::{self, QueryResult, Window},
};

/// The recorded reads of prompts, arguments, results and other payloads.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ContentReads {
    /// Oldest first.
    pub reads: Vec<ContentRead>,
    pub summary: QueryResult,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ContentRead {
    pub index: Decimal,
    /// RFC 3339.
    pub committed: String,
    /// The certificate's identity, and after it the person at a team's console.
    pub reader: String,
    /// Empty for a single payload, whose record has only its digest.
    pub tenant: String,
    /// What was read, in words.
    pub content: String,
    /// As the reader gave it.
    pub reason: String,
}

/// Such records have no key, so this reads every entry of the window, which takes a reader of all tenants.
pub async fn content_reads(window: &Window, connection: &Connection) -> Result<ContentReads> {
    let mut reads = Vec::new();
    let walk = lineage::walk_of(window.entries_of(Vec::new()));
    let summary = lineage::trace(walk, window.purpose.clone(), connection, |page| {
        for entry in page.verified.entries() {
            reads.extend(ContentRead::from_entry(entry)?);
        }
        Ok(())
    });
    let summary = summary.await?;
    Ok(ContentReads { reads, summary })
}

impl ContentRead {
    fn from_entry(entry: &LogEntry) -> Result<Option<Self>> {
        let Body::AccessRecorded(access) = &entry.body else {
            return Ok(None);
        };

        let (tenant, content) = match access.kind() {
            AccessKind::PayloadRead => (
                String::new(),
                format!("the payload {}", hex::encode(&access.question)),
            ),
            AccessKind::PayloadBatchRead => {
                let read = v1::PayloadSelection::decode(&access.question[..])?;
                let payloads = describe::count(read.payloads, "payload");
                (
                    read.tenant_id,
                    format!(
                        "{payloads} of entries {} to {}",
                        read.first_index, read.last_index
                    ),
                )
            }
            AccessKind::PayloadSearch => (
                v1::SearchScope::decode(&access.question[..])?.tenant_id,
                "a search".to_owned(),
            ),
            _ => return Ok(None),
        };
        Ok(Some(Self {
            index: entry.index.into(),
            committed: describe::time(entry.committed_unix_ns),
            reader: access.reader.clone(),
            tenant,
            content,
            reason: access.purpose.clone(),
        }))
    }
}
