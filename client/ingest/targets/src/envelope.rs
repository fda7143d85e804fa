//! Recognizes a record's format, inside whatever a delivery has wrapped around it.

use std::io::Read as _;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use flate2::read::MultiGzDecoder;
use serde_json::Value;

use crate::{
    cloudtrail,
    fields::Fields,
    kubernetes,
    record::{AuditRecord, RecordError},
    vault,
};

/// The members of envelopes that hold a list of records.
pub const LIST_MEMBERS: [&str; 6] = [
    "Records",
    "records",
    "logEvents",
    "Events",
    "events",
    "items",
];

/// The members that hold one record, as an object or as text.
const RECORD_MEMBERS: [&str; 14] = [
    "CloudTrailEvent",
    "detail",
    "properties.log",
    "event.original",
    "_raw",
    "message",
    "@message",
    "log",
    "line",
    "jsonPayload",
    "textPayload",
    "_source",
    "result",
    "event",
];

/// The members that hold a document in Base64, which CloudWatch also compresses.
const ENCODED_MEMBERS: [&str; 3] = ["awslogs.data", "kinesis.data", "data"];

/// Other logs, by members that all their records have.
const OTHER_FORMATS: [(&[&str], &str); 10] = [
    (&["protoPayload"], "a Google Cloud audit log"),
    (&["data.protoPayload"], "a Google Cloud audit log"),
    (&["eventType", "published"], "Okta's System Log"),
    (&["action", "_document_id"], "a GitHub audit log"),
    (&["action", "actor", "created_at"], "a GitHub audit log"),
    (&["activityDisplayName"], "a Microsoft Entra audit log"),
    (
        &["userPrincipalName", "createdDateTime"],
        "a Microsoft Entra sign-in log",
    ),
    (&["operationName", "correlationId"], "an Azure activity log"),
    (&["Workload", "Operation"], "a Microsoft 365 audit log"),
    (
        &["resourceSpans"],
        "a trace for `proofline event import otlp`",
    ),
];

const DEPTH_MAX: usize = 8;
const DECODED_BYTES_MAX: u64 = 16 << 20;

type Records = Vec<Result<AuditRecord, RecordError>>;

/// Returns the records in a JSON document. A bad one costs no other.
#[must_use]
pub fn read(document: &Value) -> Records {
    unwrap(Fields(document), 0)
}

fn unwrap(document: Fields<'_>, depth: usize) -> Records {
    if let Some(record) = bare_record(document) {
        return vec![record];
    }
    if depth == DEPTH_MAX {
        return vec![Err(RecordError::UnknownFormat)];
    }

    let mut lists = LIST_MEMBERS
        .into_iter()
        .chain(["hits.hits", "entries", "value"]);
    if let Some(name) = lists.find(|name| document.at(name).0.is_array()) {
        return document
            .list(name)
            .flat_map(|it| unwrap(it, depth + 1))
            .collect();
    }

    let plain = RECORD_MEMBERS
        .into_iter()
        .filter_map(|name| match document.at(name).0 {
            Value::Object(_) => Some(unwrap(document.at(name), depth + 1)),
            Value::String(text) => from_text(name, text, depth),
            _ => None,
        });
    let encoded = ENCODED_MEMBERS
        .into_iter()
        .filter_map(|name| from_text(name, &decode(document.text(name)?)?, depth));
    let is_known = |records: &Records| !matches!(records[..], [Err(RecordError::UnknownFormat)]);

    plain.chain(encoded).find(is_known).unwrap_or_else(|| {
        let other = OTHER_FORMATS
            .iter()
            .find(|(names, _)| names.iter().all(|it| document.has(it)));
        vec![Err(other
            .map_or(RecordError::UnknownFormat, |(_, name)| {
                RecordError::OtherFormat(name)
            }))]
    })
}

fn bare_record(record: Fields<'_>) -> Option<Result<AuditRecord, RecordError>> {
    let begins = |name, prefix| record.text(name).is_some_and(|it| it.starts_with(prefix));

    Some(
        if record.has("class_uid") || begins("schema", "proofline.") {
            Ok(AuditRecord::Ocsf(record.0.clone()))
        } else if record.has("auditID") || (record.has("requestURI") && record.has("verb")) {
            kubernetes::read(record)
        } else if record.has("request")
            && matches!(record.text("type"), Some("request" | "response"))
        {
            vault::read(record)
        } else if cloudtrail::is_record(record) {
            cloudtrail::read(record)
        } else if record.has("digestStartTime") || begins("message", "CWL CONTROL MESSAGE") {
            Ok(AuditRecord::Skipped("digests and tests of the delivery"))
        } else {
            return None;
        },
    )
}

/// A shipper may put a time or a host before the record.
fn from_text(member: &'static str, text: &str, depth: usize) -> Option<Records> {
    let documents =
        serde_json::Deserializer::from_str(text.get(text.find('{')?..)?).into_iter::<Value>();
    let records = documents.flat_map(|document| match document {
        Ok(document) => unwrap(Fields(&document), depth + 1),
        Err(error) => vec![Err(RecordError::Envelope(member, error.to_string()))],
    });
    Some(records.collect())
}

fn decode(text: &str) -> Option<String> {
    let bytes = BASE64_STANDARD.decode(text).ok()?;
    if !bytes.starts_with(&[0x1f, 0x8b]) {
        return String::from_utf8(bytes).ok();
    }

    let mut plain = String::new();
    let mut decoder = MultiGzDecoder::new(bytes.as_slice()).take(DECODED_BYTES_MAX);
    decoder.read_to_string(&mut plain).ok()?;
    (decoder.limit() > 0).then_some(plain)
}
