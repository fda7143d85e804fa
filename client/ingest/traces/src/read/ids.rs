//! Ids and times, as they are written in JSON.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json_borrow::Value;

use crate::error::SpanError;

/// Reads an id: hex by OTLP; base64, as protobuf's own mapping and Tempo have it; hex that begins
/// with `0x`, or without its leading zeros, as SDKs and Jaeger print it. Missing, empty and zero
/// are none.
pub(super) fn id<const N: usize>(
    field: &'static str,
    value: &Value<'_>,
) -> Result<Option<[u8; N]>, SpanError> {
    let text = match value {
        Value::Null => return Ok(None),
        Value::Str(text) => text.trim(),
        other => return Err(wrong(field, N, &other.to_string())),
    };
    let digits = text.strip_prefix("0x").unwrap_or(text);
    let padded = if digits.len() < 2 * N {
        format!("{digits:0>width$}", width = 2 * N)
    } else {
        digits.to_owned()
    };
    let bytes = match text.ends_with('=') {
        true => BASE64_STANDARD.decode(text).ok(),
        false => hex::decode(padded).ok(),
    };
    let bytes: Option<[u8; N]> = bytes.and_then(|bytes| bytes.try_into().ok());
    bytes
        .map(|bytes| (bytes != [0; N]).then_some(bytes))
        .ok_or_else(|| wrong(field, N, text))
}

fn wrong(field: &'static str, bytes: usize, found: &str) -> SpanError {
    SpanError::Id {
        field,
        bytes,
        found: found.chars().take(40).collect(),
    }
}

/// Reads a whole number, which JSON may hold as a text.
pub(super) fn number(field: &'static str, value: &Value<'_>) -> Result<u64, SpanError> {
    let wrong = || SpanError::Value {
        field,
        expected: "64-bit number",
        found: value.to_string().chars().take(40).collect(),
    };
    match value {
        Value::Null => Ok(0),
        Value::Str(text) if text.trim().is_empty() => Ok(0),
        Value::Str(text) => text.trim().parse().map_err(|_| wrong()),
        other => other
            .as_u64()
            .or_else(|| other.as_f64().and_then(whole))
            .ok_or_else(wrong),
    }
}

/// JavaScript writes large numbers with an exponent.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn whole(number: f64) -> Option<u64> {
    (0.0..1.8e19).contains(&number).then_some(number as u64)
}
