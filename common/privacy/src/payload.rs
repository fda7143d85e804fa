//! Redacts a whole payload, and cuts it to the ledger's limit.

use std::borrow::Cow;

use proofline_proto::content::cut_mark;
use serde_json::Value;

use crate::Redactor;

/// The ledger's size limit for a payload.
pub const PAYLOAD_BYTES_MAX: usize = 1 << 20;

impl Redactor {
    /// Returns what is stored of a payload. Bytes that are not UTF-8 are cut, but cannot be
    /// redacted.
    pub fn redact_payload(&self, bytes: &[u8]) -> Vec<u8> {
        match std::str::from_utf8(bytes).map(|text| self.redact_document(text)) {
            Ok(text) if text.len() > PAYLOAD_BYTES_MAX => {
                cut_text(&text, PAYLOAD_BYTES_MAX, bytes.len())
            }
            Ok(text) => text.into_owned().into_bytes(),
            Err(_) if bytes.len() > PAYLOAD_BYTES_MAX => {
                let mark = cut_mark(bytes.len() as u64);
                let (kept, _) = bytes.split_at(PAYLOAD_BYTES_MAX - mark.len());
                [kept, mark.as_bytes()].concat()
            }
            Err(_) => bytes.to_vec(),
        }
    }

    /// Redacts a text that may be JSON. That is redacted value by value, since its escapes would
    /// hide the boundaries of a secret.
    pub fn redact_document<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let json = text
            .trim_start()
            .starts_with(['{', '[', '"'])
            .then(|| serde_json::from_str::<Value>(text).ok())
            .flatten();
        let Some(mut json) = json else {
            return self.redact(text);
        };

        let exact = json.clone();
        self.redact_json(&mut json);
        if json == exact {
            Cow::Borrowed(text)
        } else {
            Cow::Owned(json.to_string())
        }
    }
}

/// Cuts a text to `limit` bytes, of which the last say how many the original had.
pub fn cut_text(text: &str, limit: usize, original_bytes: usize) -> Vec<u8> {
    let mark = cut_mark(original_bytes as u64);
    let (kept, _) = text.split_at(text.floor_char_boundary(limit - mark.len()));
    [kept, &mark].concat().into_bytes()
}
