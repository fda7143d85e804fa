//! How layout 1 escapes untrusted text in CSV and in HTML.

/// Maximum length of untrusted text in the report, in characters.
const CHARACTERS_MAX: usize = 240;
/// More combining marks in a row could cover the lines around them.
const MARKS_MAX: usize = 4;

/// Formats one record as in RFC 4180. A cell that a spreadsheet would run as a formula gets a
/// leading apostrophe.
pub(super) fn csv_record(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let cell = |text: &str| {
        let guard = if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
            "'"
        } else {
            ""
        };
        format!("\"{guard}{}\"", visible(text).replace('"', "\"\""))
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
    entities(&visible(text))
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
    entities(&escape_with(
        &text.replace('\t', "    "),
        |escaped, character| match character {
            '\n' => escaped.push(character),
            _ => escaped.extend(
                character
                    .encode_utf16(&mut [0; 2])
                    .iter()
                    .map(|unit| format!("\\u{unit:04x}")),
            ),
        },
    ))
}

fn entities(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&#39;")
}

/// Escapes what could move the cursor, hide text or reverse its direction.
fn visible(text: &str) -> String {
    escape_with(text, |escaped, character| {
        escaped.extend(character.escape_debug())
    })
}

fn escape_with(text: &str, write_escaped: impl Fn(&mut String, char)) -> String {
    let mut escaped = String::with_capacity(text.len());
    // The letter that marks may follow, and how many have.
    let mut base: Option<(char, usize)> = None;

    for character in text.chars() {
        if character.is_ascii_graphic() || character.escape_debug().len() == 1 {
            escaped.push(character);
            base = character.is_alphanumeric().then_some((character, 0));
        } else if let Some((_, marks)) = base
            .as_mut()
            .filter(|(letter, marks)| *marks < MARKS_MAX && belongs_to(*letter, character))
        {
            escaped.push(character);
            *marks += 1;
        } else {
            write_escaped(&mut escaped, character);
            base = None;
        }
    }
    escaped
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
        // After the start of a text, only unprintable characters are escaped.
        _ => String::from_iter(['a', character]).escape_debug().count() == 2,
    }
}
