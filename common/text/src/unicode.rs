//! The classes of characters in Unicode 17.
//!
//! Verifiers compare the escaped tables of an audit pack byte for byte, so these never change. Those
//! of the standard library do, with each release of Unicode and some of Rust.

use std::sync::LazyLock;

/// Each word is the first code point of a run, in hexadecimal, and the letter of its class.
const RUNS: &str = include_str!("unicode_17.txt");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// A letter or a digit.
    Letter,
    /// Any other character that is printed by itself, or the space.
    Symbol,
    /// A combining mark that is alphabetic, such as a vowel sign.
    AlphabeticMark,
    /// Any other combining mark.
    Mark,
    /// A control, format or private character, another space, or an unassigned code point.
    Unprintable,
}

pub(crate) fn class(character: char) -> Class {
    static PARSED: LazyLock<Vec<(u32, Class)>> =
        LazyLock::new(|| RUNS.split_whitespace().filter_map(parse_run).collect());

    match character {
        '0'..='9' | 'A'..='Z' | 'a'..='z' => Class::Letter,
        ' '..='~' => Class::Symbol,
        _ => {
            let begun = PARSED.partition_point(|(first, _)| *first <= u32::from(character));
            let run = PARSED.get(..begun).and_then(<[_]>::last);
            run.map_or(Class::Unprintable, |(_, class)| *class)
        }
    }
}

/// Like [`char::is_alphanumeric`].
pub fn is_alphanumeric(character: char) -> bool {
    matches!(class(character), Class::Letter | Class::AlphabeticMark)
}

fn parse_run(word: &str) -> Option<(u32, Class)> {
    let (first, letter) = word.split_at_checked(word.len() - 1)?;
    let class = match letter {
        "L" => Class::Letter,
        "S" => Class::Symbol,
        "V" => Class::AlphabeticMark,
        "M" => Class::Mark,
        _ => Class::Unprintable,
    };
    Some((u32::from_str_radix(first, 16).ok()?, class))
}
