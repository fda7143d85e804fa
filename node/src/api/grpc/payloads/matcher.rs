//! Finds a text in a payload's content.

use std::borrow::Cow;

/// Characters on each side of a match in its excerpt.
const CONTEXT_CHARS: usize = 60;

/// Whether upper and lower case differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Case {
    Sensitive,
    Insensitive,
}

/// The text of a search. It may be a secret, so the type has no `Debug`.
pub(super) struct Matcher {
    text: String,
    case: Case,
}

impl Matcher {
    pub(super) fn new(text: &str, case: Case) -> Self {
        Self {
            text: fold(text, case).into_owned(),
            case,
        }
    }

    /// Returns the first match with its context. Content that looks like JSON, even if it is cut,
    /// is first compared with its escapes decoded, and then as it is stored.
    pub(super) fn excerpt(&self, content: &[u8]) -> Option<String> {
        let stored = String::from_utf8_lossy(content);
        let has_escapes = stored.trim_start().starts_with(['{', '[', '"']) && stored.contains('\\');
        has_escapes
            .then(|| self.find(&unescape(&stored)))
            .flatten()
            .or_else(|| self.find(&stored))
    }

    fn find(&self, content: &str) -> Option<String> {
        let folded = fold(content, self.case);
        // Folding keeps the number of characters, but not of bytes.
        let start = folded.get(..folded.find(&self.text)?)?.chars().count();

        let from = start.saturating_sub(CONTEXT_CHARS);
        let to = start + self.text.chars().count() + CONTEXT_CHARS;
        let mut rest = content.chars().skip(from);
        let excerpt: String = rest.by_ref().take(to - from).collect();

        let prefix = if from > 0 { "…" } else { "" };
        let suffix = rest.next().map_or("", |_| "…");
        Some([prefix, excerpt.as_str(), suffix].concat())
    }
}

fn fold(text: &str, case: Case) -> Cow<'_, str> {
    let lower = |letter: char| match letter {
        '\0'..='\x7f' | char::REPLACEMENT_CHARACTER => letter.to_ascii_lowercase(),
        'ς' => 'σ',
        _ => letter.to_lowercase().next().unwrap_or(letter),
    };
    match case {
        Case::Sensitive => text.into(),
        Case::Insensitive if text.is_ascii() => text.to_ascii_lowercase().into(),
        Case::Insensitive => text.chars().map(lower).collect(),
    }
}

/// Decodes JSON's escape sequences. An invalid or cut one stays as it is.
fn unescape(json: &str) -> String {
    let mut decoded = String::with_capacity(json.len());
    let mut rest = json;
    while let Some((plain, escape)) = rest.split_once('\\') {
        let (letter, after) = decode_escape(escape).unwrap_or(('\\', escape));
        decoded.push_str(plain);
        decoded.push(letter);
        rest = after;
    }
    decoded + rest
}

/// Decodes what follows a backslash, and returns it with the rest.
fn decode_escape(escape: &str) -> Option<(char, &str)> {
    let (kind, rest) = escape.split_at_checked(1)?;
    let letter = match kind {
        "\"" | "\\" | "/" => kind.chars().next()?,
        "n" => '\n',
        "t" => '\t',
        "r" => '\r',
        "b" => '\u{8}',
        "f" => '\u{c}',
        "u" => {
            let (first, rest) = code_unit(rest)?;
            if let Some(letter) = char::from_u32(first.into()) {
                return Some((letter, rest));
            }

            // A surrogate is a character only together with the next escape.
            let (second, rest) = code_unit(rest.strip_prefix("\\u")?)?;
            return Some((char::decode_utf16([first, second]).next()?.ok()?, rest));
        }
        _ => return None,
    };
    Some((letter, rest))
}

fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.split_at_checked(4)?;
    Some((u16::from_str_radix(digits, 16).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excerpt(text: &str, content: &str) -> Option<String> {
        Matcher::new(text, Case::Insensitive).excerpt(content.as_bytes())
    }

    #[test]
    fn json_matches_as_typed_and_as_stored() {
        let content =
            r#"{"command":"echo \"hi\" > C:\\new\\file; echo Gr\u00fc\u00dfe \ud83d\ude00"}"#;
        for text in [r#"echo "hi""#, r"C:\new\file", "grüße 😀", r#"\"hi\""#] {
            assert!(excerpt(text, content).is_some(), "{text}");
        }
        assert_eq!(
            excerpt("C:\new", content),
            None,
            "an escaped backslash does not begin another escape"
        );
    }

    #[test]
    fn cut_json_is_decoded_and_plain_text_is_not() {
        assert!(
            excerpt(
                "say \"a\"",
                r#"{"a":"say \"a\" \ud83d\u[cut from 9000 bytes]"#
            )
            .is_some()
        );
        assert_eq!(excerpt("a\nb", r"type a\nb"), None);
    }

    #[test]
    fn case_counts_only_on_request() {
        assert!(excerpt("ärger ΟΔΟΣ", "ÄRGER οδος").is_some());
        assert_eq!(
            Matcher::new("drop", Case::Sensitive).excerpt(b"DROP TABLE"),
            None
        );
    }

    #[test]
    fn excerpt_surrounds_match_despite_case_folding() {
        let found = excerpt(
            "needle",
            &format!("{}NEEDLE{}", "İ".repeat(100), "é".repeat(100)),
        )
        .unwrap();
        assert_eq!(
            found,
            format!("…{}NEEDLE{}…", "İ".repeat(60), "é".repeat(60))
        );
    }
}
