//! The strings in a JSON value, and how a value is found in a text, in any script.

use std::borrow::Cow;

use serde_json::Value;

/// The least length of a number that texts may group with spaces or hyphens, such as an IBAN or a
/// telephone number.
const GROUPED_BYTES_MIN: usize = 9;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keys {
    Included,
    Omitted,
}

/// Returns the strings and numbers in a value.
pub(crate) fn leaves(value: &Value) -> impl Iterator<Item = Cow<'_, str>> {
    strings(value, Keys::Omitted)
}

pub(crate) fn strings(value: &Value, keys: Keys) -> impl Iterator<Item = Cow<'_, str>> {
    let mut open = vec![(None::<&String>, value)];
    let nodes = std::iter::from_fn(move || {
        let (key, value) = open.pop()?;
        let leaf = match value {
            Value::String(text) => Some(Cow::Borrowed(text.as_str())),
            Value::Number(number) => Some(number.to_string().into()),
            Value::Array(_) | Value::Object(_) | Value::Null | Value::Bool(_) => None,
        };
        open.extend(
            value
                .as_array()
                .into_iter()
                .flatten()
                .rev()
                .map(|item| (None, item)),
        );
        open.extend(
            value
                .as_object()
                .into_iter()
                .flatten()
                .rev()
                .map(|(key, member)| (Some(key), member)),
        );
        Some([
            key.filter(|_| keys == Keys::Included)
                .map(|key| Cow::Borrowed(key.as_str())),
            leaf,
        ])
    });
    nodes.flatten().flatten()
}

/// Returns a text in lower case, with single spaces and one kind of path separator.
pub(crate) fn fold(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .to_lowercase()
        .replace(r"\\", "/")
        .replace('\\', "/")
}

/// No folded text has a line break, so no value is found across two strings.
pub(crate) fn folded<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    texts
        .into_iter()
        .map(|text| fold(text))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Folds a value, and drops what is optional in a link.
pub(crate) fn canonical(value: &str) -> String {
    let folded = fold(value);
    let bare = ["https://", "http://", "www."]
        .iter()
        .fold(folded.as_str(), |rest, prefix| {
            rest.strip_prefix(prefix).unwrap_or(rest)
        });
    bare.trim_end_matches(['/', '.']).to_owned()
}

pub(crate) fn mentions(text: &str, value: &str) -> bool {
    position(text, value).is_some() || mentions_grouped(text, value)
}

/// Finds a value that is not part of a longer word, address or domain.
pub(crate) fn position(text: &str, value: &str) -> Option<usize> {
    let first = value.chars().next()?;
    let last = value.chars().next_back()?;

    // Most texts lack the value, and only `contains` searches with vector instructions.
    if !text.contains(value) {
        return None;
    }

    text.match_indices(value)
        .map(|(start, _)| start)
        .find(|start| {
            let before = text.split_at(*start).0;
            let after = text.split_at(start + value.len()).1;
            !continues(
                first,
                before.strip_suffix("www.").unwrap_or(before).chars().rev(),
            ) && !continues(last, after.chars())
        })
}

/// Returns whether the characters beyond one end of a value belong to the same word.
fn continues(edge: char, mut beyond: impl Iterator<Item = char>) -> bool {
    let is_alike = |letter: char| {
        spaced_script(letter).is_some() && spaced_script(letter) == spaced_script(edge)
    };
    match beyond.next() {
        Some('.' | '-' | '+' | '@' | '_') => beyond.next().is_some_and(is_alike),
        next => next.is_some_and(is_alike),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Script {
    Latin,
    Other,
}

/// Returns the script of a letter or digit, if that script separates words. From Thai on, Unicode
/// has those that do not, or that join particles to a name.
fn spaced_script(letter: char) -> Option<Script> {
    match letter {
        _ if !letter.is_alphanumeric() => None,
        ..'\u{370}' | '\u{1e00}'..'\u{1f00}' => Some(Script::Latin),
        '\u{370}'..'\u{e00}' => Some(Script::Other),
        _ => None,
    }
}

/// Finds an account or telephone number that the text groups differently.
fn mentions_grouped(text: &str, value: &str) -> bool {
    if value.bytes().filter(u8::is_ascii_digit).count() < GROUPED_BYTES_MIN {
        return false;
    }

    let is_separator = |letter: char| " -()".contains(letter);
    let bare: String = value
        .chars()
        .filter(|letter| !is_separator(*letter))
        .collect();
    if bare.len() > 40
        || !bare
            .trim_start_matches('+')
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric())
    {
        return false;
    }
    let starts = text.char_indices().filter(|(start, _)| {
        !text
            .split_at(*start)
            .0
            .ends_with(|character: char| character.is_ascii_alphanumeric())
    });
    starts
        .filter(|(_, letter)| bare.starts_with(*letter))
        .any(|(start, _)| {
            let mut rest = text.split_at(start).1.chars();
            let has_all = bare.chars().all(|wanted| {
                rest.by_ref().take(3).find(|letter| !is_separator(*letter)) == Some(wanted)
            });
            has_all
                && !rest
                    .next()
                    .is_some_and(|letter| letter.is_ascii_alphanumeric())
        })
}
