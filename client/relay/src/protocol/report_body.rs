//! Reads the JSON body of a report, however large a tool has made its result.
//!
//! Refusing such a body would lose the status and the resources of a call that has run. So beyond
//! the limit of other requests, its largest members are replaced while it streams in, in bounded
//! memory. So are all but the small ones if the relay has no room for it.

use axum::body::Body;
use futures::StreamExt as _;

use crate::protocol::{
    body_budget::{BODY_BYTES_MAX, BodyRoom, SMALL_BYTES_MAX},
    json_scan::{JsonScanner, VALUES_MAX, has_too_many_values},
    response::{ApiError, ErrorCode},
};

/// In a body beyond the limit, or with too many values, a larger member is replaced.
const MEMBER_BYTES_MAX: usize = 4 << 20;
const MEMBER_VALUES_MAX: usize = VALUES_MAX / 4;
/// Reading stops here.
const STREAM_BYTES_MAX: usize = 1 << 30;

pub(crate) struct ReportBody {
    pub(crate) json: Vec<u8>,
    /// The names and sizes of the members that were replaced by the text `[cut from N bytes]`.
    cut: Vec<(String, usize)>,
}

impl ReportBody {
    pub(crate) async fn read(body: Body, room: BodyRoom) -> Result<Self, ApiError> {
        let (whole_max, member_max, kept_max) = match room {
            BodyRoom::Taken => (BODY_BYTES_MAX, MEMBER_BYTES_MAX, BODY_BYTES_MAX),
            BodyRoom::Lacking => (SMALL_BYTES_MAX, SMALL_BYTES_MAX, 16 * SMALL_BYTES_MAX),
        };

        let mut chunks = body.into_data_stream();
        let mut whole = Vec::new();
        let mut pruner = JsonPruner::new(member_max);
        let mut bytes = 0;

        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| {
                ApiError::invalid("body", format!("the body did not arrive whole: {error}"))
            })?;
            bytes += chunk.len();
            whole.extend_from_slice(&chunk);
            if bytes > whole_max {
                pruner.feed(&std::mem::take(&mut whole));
            }
            if bytes > STREAM_BYTES_MAX || pruner.kept.len() > kept_max {
                return Err(ApiError::new(
                    ErrorCode::TooLarge,
                    format!(
                        "the body is too large even for a report: it has more than {bytes} bytes"
                    ),
                ));
            }
        }
        if bytes <= whole_max && !has_too_many_values(&whole) {
            return Ok(Self {
                json: whole,
                cut: Vec::new(),
            });
        }
        pruner.feed(&whole);
        Ok(Self {
            json: pruner.kept,
            cut: pruner.cut,
        })
    }

    pub(crate) fn is_cut(&self) -> bool {
        !self.cut.is_empty()
    }

    pub(crate) fn has_cut(&self, member: &str) -> bool {
        self.cut_bytes(member).is_some()
    }

    /// Returns the size that a member had before it was cut.
    pub(crate) fn cut_bytes(&self, member: &str) -> Option<u64> {
        self.cut
            .iter()
            .find_map(|(name, bytes)| (name == member).then_some(*bytes as u64))
    }
}

/// Copies a JSON object, and replaces the values that are too long. It only finds where values end;
/// the parser judges the result.
#[derive(Default)]
struct JsonPruner {
    member_bytes_max: usize,
    kept: Vec<u8>,
    cut: Vec<(String, usize)>,
    scanner: JsonScanner,
    /// Where the current member's name begins in `kept`.
    name_start: usize,
    /// Where its value begins there, and its length so far.
    value: Option<(usize, usize)>,
}

impl JsonPruner {
    fn new(member_bytes_max: usize) -> Self {
        Self {
            member_bytes_max,
            ..Self::default()
        }
    }

    fn feed(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            let is_top_level = self.scanner.is_top_level();
            if is_top_level && matches!(byte, b',' | b'}') {
                self.end_member();
            }
            self.scanner.step(byte);
            let length = self.value.as_mut().map_or(0, |(_, length)| {
                *length += 1;
                *length
            });
            if length <= self.member_bytes_max {
                self.kept.push(byte);
            }
            match (self.value, byte) {
                (None, b':') if is_top_level => self.value = Some((self.kept.len(), 0)),
                (None, b'{' | b',') if self.scanner.is_top_level() => {
                    self.name_start = self.kept.len()
                }
                _ => {}
            }
        }
    }

    fn end_member(&mut self) {
        let has_too_many = std::mem::take(&mut self.scanner.values) > MEMBER_VALUES_MAX;
        let Some((start, length)) = self
            .value
            .take()
            .filter(|(_, length)| has_too_many || *length > self.member_bytes_max)
        else {
            return;
        };
        // A name that does not parse fails the whole body later.
        self.cut.extend(
            self.kept
                .get(self.name_start..start - 1)
                .and_then(|name| Some((serde_json::from_slice(name).ok()?, length))),
        );
        self.kept.truncate(start);
        self.kept
            .extend_from_slice(format!("\"[cut from {length} bytes]\"").as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_long_values_are_replaced_across_chunks() {
        let tricky = json!({ "a,b": ["}", "\\\"", { "c": "\\" }] });
        let long = json!({ "text": "\"},".repeat(MEMBER_BYTES_MAX / 3) });
        let body =
            format!("{{ \"first:\" : {tricky},\n \"result\":{long}, \"status\": \"succeeded\"}}");
        let mut pruner = JsonPruner::new(MEMBER_BYTES_MAX);
        body.as_bytes()
            .chunks(4_093)
            .for_each(|chunk| pruner.feed(chunk));
        let mark = format!("[cut from {} bytes]", long.to_string().len());
        assert_eq!(
            serde_json::from_slice::<Value>(&pruner.kept).unwrap(),
            json!({ "first:": tricky, "result": mark, "status": "succeeded" })
        );
        assert!(
            matches!(&pruner.cut[..], [(name, bytes)] if name == "result" && *bytes > MEMBER_BYTES_MAX)
        );
    }
}
