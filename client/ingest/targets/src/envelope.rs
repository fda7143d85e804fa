//! Recognizes a record's format, inside whatever a delivery has wrapped around it.
//!
//! An inner record wins over its wrapper, which may repeat some of its members and omit the error.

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

/// Makes a text valid JSON, where that needs no guess.
type Repair = fn(&[u8]) -> Vec<u8>;

/// Returns the records in a JSON document. A bad one costs no other. `repair` does for a record in
/// a text what the caller has done for the document.
pub fn read(document: &Value, repair: Repair) -> Records {
    Unwrapper { depth: 0, repair }.records(Fields(document))
}

#[derive(Clone, Copy)]
struct Unwrapper {
    depth: usize,
    repair: Repair,
}

impl Unwrapper {
    fn records(self, document: Fields<'_>) -> Records {
        let begins = |name, prefix| document.text(name).is_some_and(|it| it.starts_with(prefix));
        // Its `message` is free text.
        if document.has("class_uid") || begins("schema", "proofline.") {
            return vec![Ok(AuditRecord::Ocsf(document.0.clone()))];
        }
        if document.has("digestStartTime") || begins("message", "CWL CONTROL MESSAGE") {
            return vec![Ok(AuditRecord::Skipped(
                "digests and tests of the delivery",
            ))];
        }
        if self.depth > DEPTH_MAX {
            return vec![Err(RecordError::UnknownFormat)];
        }

        let inner = Self {
            depth: self.depth + 1,
            ..self
        };
        inner
            .wrapped(document)
            .or_else(|| Some(vec![Ok(bare_record(document)?)]))
            .or_else(|| inner.listed(document))
            .unwrap_or_else(|| vec![Err(other_format(document))])
    }

    fn wrapped(self, wrapper: Fields<'_>) -> Option<Records> {
        let plain = RECORD_MEMBERS
            .into_iter()
            .filter_map(|name| match wrapper.at(name).0 {
                Value::Object(_) => Some(self.records(wrapper.at(name))),
                Value::String(text) => self.in_text(name, text),
                _ => None,
            });
        let encoded = ENCODED_MEMBERS
            .into_iter()
            .filter_map(|name| self.in_base64(name, wrapper.text(name)?));

        let is_known =
            |records: &Records| !matches!(records[..], [Err(RecordError::UnknownFormat)]);
        plain.chain(encoded).find(is_known)
    }

    fn listed(self, envelope: Fields<'_>) -> Option<Records> {
        let mut lists = LIST_MEMBERS
            .into_iter()
            .chain(["hits.hits", "entries", "value"]);
        let name = lists.find(|name| envelope.at(name).0.is_array())?;
        Some(
            envelope
                .list(name)
                .flat_map(|it| self.records(it))
                .collect(),
        )
    }

    /// A shipper may put a time or a host before the record, and anything after it.
    fn in_text(self, member: &'static str, text: &str) -> Option<Records> {
        let repaired = (self.repair)(from_first_object(text)?.as_bytes());
        let text = String::from_utf8_lossy(&repaired);

        let mut records = Vec::new();
        let mut rest = Some(&*text);
        while let Some(text) = rest {
            let mut documents = serde_json::Deserializer::from_str(text).into_iter::<Value>();
            match documents.next()? {
                Ok(document) => records.extend(self.records(Fields(&document))),
                Err(error) => {
                    records.push(Ok(unreadable(member, &error, text)));
                    break;
                }
            }
            rest = text
                .get(documents.byte_offset()..)
                .and_then(from_first_object);
        }
        Some(records)
    }

    fn in_base64(self, member: &'static str, text: &str) -> Option<Records> {
        let bytes = BASE64_STANDARD.decode(text).ok()?;
        if !bytes.starts_with(&[0x1f, 0x8b]) {
            return self.in_text(member, str::from_utf8(&bytes).ok()?);
        }

        let mut plain = String::new();
        let mut decoder = MultiGzDecoder::new(bytes.as_slice()).take(DECODED_BYTES_MAX);
        let record = match decoder.read_to_string(&mut plain) {
            Ok(_) if decoder.limit() > 0 => return self.in_text(member, &plain),
            Ok(_) => unreadable(member, &"it has more than 16 MiB", text),
            Err(error) => unreadable(member, &error, text),
        };
        Some(vec![Ok(record)])
    }
}

fn bare_record(record: Fields<'_>) -> Option<AuditRecord> {
    let read = if record.has("auditID") || (record.has("requestURI") && record.has("verb")) {
        kubernetes::read(record)
    } else if record.has("request") && matches!(record.text("type"), Some("request" | "response")) {
        vault::read(record)
    } else if cloudtrail::is_record(record) {
        cloudtrail::read(record)
    } else {
        return None;
    };

    let lost = |error| AuditRecord::Unreadable(error, AuditRecord::remains(record.0.clone()));
    Some(read.unwrap_or_else(lost))
}

fn other_format(document: Fields<'_>) -> RecordError {
    let mut formats = OTHER_FORMATS.iter();
    let other = formats.find(|(names, _)| names.iter().all(|it| document.has(it)));
    other.map_or(RecordError::UnknownFormat, |(_, name)| {
        RecordError::OtherFormat(name)
    })
}

fn unreadable(member: &'static str, reason: &dyn ToString, text: &str) -> AuditRecord {
    AuditRecord::Unreadable(
        RecordError::Envelope(member, reason.to_string()),
        text.to_owned(),
    )
}

/// Returns a text from where an object begins. Other braces are those of a message.
fn from_first_object(text: &str) -> Option<&str> {
    let mut braces = text.match_indices('{').filter_map(|(at, _)| text.get(at..));
    braces.find(|it| {
        it.get(1..)
            .is_some_and(|it| it.trim_start().starts_with('"'))
    })
}
