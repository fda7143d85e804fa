//! How layout 1 escapes untrusted text in CSV and in HTML.

use proofline_text::terminal::{escape, escape_json};

/// Maximum length of untrusted text in the report, in characters.
const CHARACTERS_MAX: usize = 240;

/// Formats one record as in RFC 4180. A cell that a spreadsheet would run as a formula gets a
/// leading apostrophe.
pub(super) fn csv_record(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let cell = |text: &str| {
        let guard = if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
            "'"
        } else {
            ""
        };
        format!("\"{guard}{}\"", escape(text).replace('"', "\"\""))
    };
    cells
        .into_iter()
        .map(|text| cell(text.as_ref()))
        .collect::<Vec<_>>()
        .join(",")
        + "\r\n"
}

/// Escapes text for an element or a quoted attribute. Long text is truncated with a note of its
/// length.
pub(super) fn safe(text: &str) -> String {
    let count = text.chars().count();
    let shown: String = text.chars().take(CHARACTERS_MAX).collect();
    let more = if count > CHARACTERS_MAX {
        format!(" \u{2026} ({count} characters)")
    } else {
        String::new()
    };
    whole(&shown) + &more
}

/// Like [`safe`], for text of a bounded length that must be read to its end.
pub(super) fn whole(text: &str) -> String {
    entities(&escape(text))
}

/// Like [`safe`], but truncates to the given number of characters.
pub(super) fn short(text: &str, characters: usize) -> String {
    if text.chars().count() <= characters {
        return safe(text);
    }

    let shown: String = text.chars().take(characters.saturating_sub(1)).collect();
    whole(&shown) + "\u{2026}"
}

/// Escapes text for a `pre` element. Line breaks and backslashes stay as they are.
pub(super) fn block(text: &str) -> String {
    entities(&escape_json(&text.replace('\t', "    ")))
}

fn entities(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&#39;")
}
