//! Escapes untrusted text for terminals. The tables of audit packs use it too, so its results must
//! never change.

use crate::unicode::{self, Class};

/// More combining marks in a row could cover the lines around them.
const MARKS_MAX: usize = 4;

/// Escapes terminal control characters in a JSON document. The value is unchanged, because such
/// characters occur only in strings.
pub fn escape_json(document: &str) -> String {
    escape_with(document, |safe, character| match character {
        '\n' => safe.push(character),
        _ => safe.extend(
            character
                .encode_utf16(&mut [0; 2])
                .iter()
                .map(|unit| format!("\\u{unit:04x}")),
        ),
    })
}

/// Escapes what could move the cursor, hide text or reverse its direction. Everything else stays as
/// it is, backslashes too, so escaping twice changes nothing.
pub fn escape(text: &str) -> String {
    escape_with(text, |safe, character| match character {
        '\0' => safe.push_str(r"\0"),
        _ => safe.extend(character.escape_default()),
    })
}

fn escape_with(text: &str, write_escaped: impl Fn(&mut String, char)) -> String {
    let mut safe = String::with_capacity(text.len());
    // The letter that marks may follow, and how many have.
    let mut base: Option<(char, usize)> = None;
    for character in text.chars() {
        let class = unicode::class(character);
        if matches!(class, Class::Letter | Class::Symbol) {
            safe.push(character);
            base = (class == Class::Letter).then_some((character, 0));
        } else if let Some((_, marks)) = base
            .as_mut()
            .filter(|(letter, marks)| *marks < MARKS_MAX && belongs_to(*letter, character))
        {
            safe.push(character);
            *marks += 1;
        } else {
            write_escaped(&mut safe, character);
            base = None;
        }
    }
    safe
}

/// Returns whether a character is part of how a letter is written: a visible combining mark, or a
/// joiner in an Arabic or Indic script.
fn belongs_to(letter: char, character: char) -> bool {
    match character {
        '\u{200c}' | '\u{200d}' => ('\u{600}'..='\u{dff}').contains(&letter),
        '\u{34f}'
        | '\u{17b4}'
        | '\u{17b5}'
        | '\u{180b}'..='\u{180f}'
        | '\u{fe00}'..='\u{fe0f}'
        | '\u{e0000}'..='\u{e0fff}' => false,
        _ => unicode::class(character) != Class::Unprintable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_any_script_stays_as_written() {
        for text in [
            "ग्राहक-7",
            "คืนเงินลูกค้า",
            "می\u{200c}خواهم",
            "cafe\u{301}",
            r#"C:\Users\dana "a" 'b'"#,
        ] {
            assert_eq!([escape(text), escape_json(text)], [text; 2]);
        }
    }

    #[test]
    fn hiding_characters_are_escaped_once() {
        let cases = [
            (
                "a\u{200d}b\u{fe0f}c\u{e0041}",
                r"a\u{200d}b\u{fe0f}c\u{e0041}",
            ),
            ("\u{301}a\u{1b}\u{301}\n", r"\u{301}a\u{1b}\u{301}\n"),
            (
                "a\u{301}\u{301}\u{301}\u{301}\u{301}",
                "a\u{301}\u{301}\u{301}\u{301}\\u{301}",
            ),
        ];
        for (text, escaped) in cases {
            assert_eq!([escape(text), escape(escaped)], [escaped; 2]);
        }
    }

    /// The checksum is of what release 0.6.0 gives.
    #[test]
    fn every_character_is_escaped_as_in_released_packs() {
        let mut checksum = 0_u64;
        for character in '\0'..=char::MAX {
            let text = String::from_iter([character, '\u{301}', 'a', character]);
            let is_alphanumeric = u8::from(unicode::is_alphanumeric(character));
            for byte in escape(&text).bytes().chain([is_alphanumeric]) {
                checksum = checksum.wrapping_mul(31).wrapping_add(byte.into());
            }
        }
        assert_eq!(checksum, 0x1db7_4e3b_a94b_1706);
    }

    #[test]
    fn json_strings_escape_terminal_controls() {
        assert_eq!(
            escape_json("{\"a\": \"x\u{202e}é\u{1F600}\"}"),
            "{\"a\": \"x\\u202eé\u{1F600}\"}"
        );
    }
}
