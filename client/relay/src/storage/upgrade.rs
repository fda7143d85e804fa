//! Takes over a tenant's directory from release 0.2.0, which kept content in clear text and did not
//! key the digest of arguments.

use std::{
    fs::{self},
    io::{self},
    path::Path,
};

use anyhow::{Context as _, Result};
use proofline_client::Content;
use proofline_proto::v1::{self, event::Body};
use proofline_util::durable;
use prost::Message as _;
use serde_json::Value;

use crate::{
    clock::now_s,
    storage::{
        content::TenantContent,
        queued_event::QueuedEvent,
        spool::DocumentKeys,
        store::{StoreRow, copy_legacy_store},
    },
};

/// The prefix of the records that name the calls whose approval was requested before the upgrade.
pub(crate) const LEGACY: &str = "legacy:";
/// Longer than any approval request or approval lasts.
const LEGACY_KEPT_S: u64 = 7 * 24 * 3_600;

/// A queued event as release 0.2.0 wrote it: with its payloads, which were not redacted and are
/// committed to already.
#[derive(Clone, PartialEq, prost::Message)]
struct LegacyContents {
    #[prost(message, repeated, tag = "2")]
    contents: Vec<LegacyPayload>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LegacyPayload {
    #[prost(bytes = "vec", tag = "2")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    content: Vec<u8>,
}

/// Rewrites a store of release 0.2.0 without its content, and overwrites the old file, whose free
/// pages hold everything that it ever had. A run that is interrupted can be repeated.
pub(crate) async fn upgrade_store(
    path: &Path,
    content: &TenantContent,
    documents: &DocumentKeys,
) -> Result<()> {
    let upgraded = path.with_extension("new");
    let retired = path.with_extension("old");
    let context = || {
        format!(
            "cannot upgrade {}, which needs as much free space as its queue takes",
            path.display()
        )
    };

    if copy_legacy_store(path, &upgraded, |row| convert(row, content, documents))
        .with_context(context)?
    {
        // What has moved out of the store must be durable before the store is replaced.
        content.queue.sync().await.with_context(context)?;
        documents.sync().await.with_context(context)?;

        let replace = || {
            // An earlier run may have left a link to the file itself.
            fs::remove_file(&retired).or_else(|error| {
                if error.kind() == io::ErrorKind::NotFound {
                    Ok(())
                } else {
                    Err(error)
                }
            })?;

            // The link keeps the old file reachable, so that it can be overwritten after a crash
            // too.
            fs::hard_link(path, &retired)?;
            durable::rename(&upgraded, path)
        };
        replace().with_context(context)?;
    }

    if retired.try_exists().with_context(context)? {
        overwrite_and_remove(&retired).with_context(context)?;
    }
    Ok(())
}

fn convert(
    row: StoreRow,
    content: &TenantContent,
    documents: &DocumentKeys,
) -> Result<Vec<StoreRow>> {
    let marker = |key: String, record: Vec<u8>| StoreRow::IdempotencyRecord {
        key: format!("{LEGACY}{key}"),
        record,
        at_s: Some(now_s() + LEGACY_KEPT_S),
    };

    Ok(match row {
        StoreRow::Event(position, row) => {
            for LegacyPayload {
                salt,
                content: bytes,
            } in LegacyContents::decode(row.as_slice())?.contents
            {
                let salt = salt
                    .try_into()
                    .ok()
                    .with_context(|| format!("a payload of event {position} has no salt"))?;
                content
                    .queue
                    .restore("", Content::verbatim("", "", salt, bytes));
            }

            // Encoding the event again leaves out the payloads, whose tag it no longer has.
            vec![StoreRow::Event(
                position,
                QueuedEvent::decode(row.as_slice())?.encode_to_vec(),
            )]
        }
        StoreRow::Document(number, row) => vec![StoreRow::Document(
            number,
            documents.seal_legacy(number, &row)?,
        )],
        StoreRow::IdempotencyRecord { key, record, at_s } if key.starts_with("action:") => {
            vec![
                marker(key.clone(), Vec::new()),
                StoreRow::IdempotencyRecord { key, record, at_s },
            ]
        }
        StoreRow::IdempotencyRecord { key, record, at_s } => {
            // The records of events are bare fingerprints.
            let mut json = serde_json::from_slice::<Value>(&record).unwrap_or(Value::Null);
            let Some(waits) = json.get_mut("waits").and_then(Value::as_object_mut) else {
                return Ok(vec![StoreRow::IdempotencyRecord { key, record, at_s }]);
            };

            waits.remove("arguments");
            let event: Vec<u8> =
                serde_json::from_value(waits.get("event").cloned().unwrap_or(Value::Null))?;
            vec![
                marker(call_key(&v1::Event::decode(event.as_slice())?), event),
                StoreRow::IdempotencyRecord {
                    key,
                    record: serde_json::to_vec(&json)?,
                    at_s,
                },
            ]
        }
    })
}

fn overwrite_and_remove(path: &Path) -> io::Result<()> {
    durable::overwrite_with_zeros(path)?;
    fs::remove_file(path)
}

/// Returns what identifies a call of release 0.2.0 across its retries.
pub(crate) fn call_key(intent: &v1::Event) -> String {
    let Some(Body::ActionIntent(action)) = &intent.body else {
        return String::new();
    };
    let (server, tool) = action
        .tool
        .as_ref()
        .map_or(("", ""), |tool| (&tool.server_id, &tool.name));
    format!(
        "{}\n{server}\n{tool}\n{}",
        hex::encode(&action.action_digest),
        intent
            .session
            .as_ref()
            .map_or("", |session| &session.session_id)
    )
}
