//! Repairs JSON with half an emoji, which JavaScript writes when it cuts a text inside one.

use std::borrow::Cow;

/// Replaces each escape of half a surrogate pair with that of U+FFFD. Positions stay the same.
pub fn replace_lone_surrogates(json: &[u8]) -> Cow<'_, [u8]> {
    const ESCAPE_BYTES: usize = 6;
    let unit = |at: usize| {
        u16::from_str_radix(
            str::from_utf8(json.get(at..at + ESCAPE_BYTES)?.strip_prefix(br"\u")?).ok()?,
            16,
        )
        .ok()
    };

    let mut repaired = Cow::Borrowed(json);
    let mut at = 0;
    while let Some(byte) = json.get(at) {
        at += match unit(at) {
            Some(0xD800..0xDC00) if matches!(unit(at + ESCAPE_BYTES), Some(0xDC00..0xE000)) => {
                2 * ESCAPE_BYTES
            }
            Some(0xD800..0xE000) => {
                repaired.to_mut().splice(at..at + ESCAPE_BYTES, *br"\ufffd");
                ESCAPE_BYTES
            }
            _ if *byte == b'\\' => 2,
            _ => 1,
        };
    }
    repaired
}

#[cfg(test)]
mod tests {
    use crate::{InputPosition, read_json};

    #[test]
    fn span_with_lone_surrogate_parses() {
        let span = r#"{"traceId": "5b8efff798038103d269b633813fc60c", "spanId": "eee19b7ec3c1b170", "name": "cut \ud83d",
            "startTimeUnixNano": "1798268704000000000", "endTimeUnixNano": "1798268705000000000"}"#;
        let document =
            format!(r#"{{"resourceSpans": [{{"scopeSpans": [{{"spans": [{span}]}}]}}]}}"#);
        assert_eq!(
            read_json(&document, InputPosition { file: 0, line: 1 })
                .unwrap()
                .spans
                .len(),
            1
        );
    }
}
