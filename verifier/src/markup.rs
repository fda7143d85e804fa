//! HTML escaping of untrusted text, and the page around a report.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};

use proofline_text::terminal;

/// Maximum length of untrusted text before truncation, in characters.
const CHARACTERS_MAX: usize = 240;

/// Escapes text for an element or a quoted attribute. Markup, control and bidirectional characters
/// become visible, and long text is truncated with a note of its length.
pub(crate) fn safe(text: &str) -> String {
    let count = text.chars().count();
    let shown: String = text.chars().take(CHARACTERS_MAX).collect();
    let more = if count > CHARACTERS_MAX {
        format!(" \u{2026} ({count} characters)")
    } else {
        String::new()
    };
    markup(&terminal::escape(&shown)) + &more
}

/// Like [`safe`], for text of a bounded length that must be read to its end.
pub(crate) fn whole(text: &str) -> String {
    markup(&terminal::escape(text))
}

/// Wraps a report in a page that allows nothing but its own style.
pub(crate) fn page(title: &str, style: &str, body: &str) -> String {
    let (title, style_hash) = (safe(title), STANDARD.encode(Sha256::digest(style)));
    format!(
        "<!DOCTYPE html>\n\
         <html lang=\"en\"><head><meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src \
         'sha256-{style_hash}'; base-uri 'none'; form-action 'none'\">\n\
         <meta name=\"viewport\" content=\"width=device-width\"><title>{title}</title>\n\
         <style>{style}</style></head><body>\n\
         {body}</body></html>\n"
    )
}

/// Like [`safe`], but truncates to the given number of characters.
pub(crate) fn short(text: &str, characters: usize) -> String {
    if text.chars().count() <= characters {
        return safe(text);
    }
    let shown: String = text.chars().take(characters.saturating_sub(1)).collect();
    markup(&terminal::escape(&shown)) + "\u{2026}"
}

/// Escapes text for a `pre` element. Line breaks and backslashes stay as they are.
pub(crate) fn block(text: &str) -> String {
    markup(&terminal::escape_json(&text.replace('\t', "    ")))
}

fn markup(text: &str) -> String {
    text.chars()
        .fold(String::with_capacity(text.len()), |mut safe, character| {
            match character {
                '&' => safe.push_str("&amp;"),
                '<' => safe.push_str("&lt;"),
                '>' => safe.push_str("&gt;"),
                '"' => safe.push_str("&quot;"),
                '\'' => safe.push_str("&#39;"),
                other => safe.push(other),
            }
            safe
        })
}

/// Formats a count with its noun: "1 finding", "2 findings".
pub(crate) fn count(number: u64, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}

pub(crate) fn capitalised(text: &str) -> String {
    let mut characters = text.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(characters).collect()
}

pub(crate) fn sentence(text: &str) -> String {
    capitalised(text) + "."
}
