//! Finds the user names in home paths.

use std::{ops::Range, sync::LazyLock};

use regex::Regex;

use crate::text::{after, before, is_listed, leading, trailing, window};

/// What a replaced name starts with; twelve hex digits follow.
pub(crate) const PSEUDONYM_PREFIX: &str = "user-";
/// Folders beside the homes that belong to nobody.
const SHARED: &str = "Default Public Shared linuxbrew";

/// Matches up to the name. A path must start at the home's root: `src/home/index.ts` and
/// `https://idp.example/Users/7` have no user name.
static HOME: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?x-u)
        (?: (?: ^ | [\s"'=(,;:<>\[] | file://[\w.$-]* ) (?: SEP (?: var | usr | export | nfs | host | System SEP Volumes SEP Data ) )?
          | (?: SEP (?: mnt | cygdrive | host_mnt ) | ^ | [\s"'=:] | :// ) SEP [A-Za-z]
          | \b [A-Za-z] (?: : | \$ | %3[Aa] ) | SEP Volumes SEP [\w\x20.-]+ | wsl (?: \$ | \.localhost ) SEP [\w.-]+ )
        SEP (?: home | Users ) SEP
        | \b [A-Za-z] : SEP (?i: users | documents\x20and\x20settings ) SEP
        | SEP mnt SEP [a-z] SEP users SEP
        | (?: ^ | [/\\:\s] ) (?: [A-Za-z]- | -mnt-[a-z] | -var )? - (?: home | Users ) -
        | (?: ^ | [\s"'=:] ) ~"#;
    Regex::new(&pattern.replace("SEP", r"(?:/|\\{1,2}|%2[Ff]|%5[Cc])"))
        .expect("the constant pattern is valid")
});

/// Returns whether bytes have a word that every home path with a name has.
pub(crate) fn may_occur_in(bytes: &[u8]) -> bool {
    let is_separator = |byte: &u8| b"/\\-%".contains(byte);
    bytes.windows(5).any(|five| match five {
        [b'h', b'o', b'm', b'e', next]
        | [b's' | b'S', b'e' | b'E', b'r' | b'R', b's' | b'S', next]
        | [b'i', b'n', b'g', b's', next] => is_separator(next),
        _ => false,
    }) || bytes
        .windows(2)
        .any(|two| matches!(two, [b'~', next] if next.is_ascii_lowercase()))
}

/// Returns the positions of the user names, in ascending order.
pub(crate) fn ranges(text: &str) -> Vec<Range<usize>> {
    if !may_occur_in(text.as_bytes()) {
        return Vec::new();
    }

    let mut names = Vec::new();
    let mut from = 0;
    while let Some(found) = HOME.find_at(text, from) {
        let rest = after(text, found.end());
        let name = name(rest);
        let is_name = match found.as_str().chars().last() {
            Some('~') => {
                name.starts_with(|first: char| first.is_ascii_lowercase())
                    && after(rest, name.len()).starts_with('/')
            }
            _ => !is_api_path(window(text, found.start(), 8), name),
        };

        if is_name
            && name.contains(char::is_alphabetic)
            && !is_listed(SHARED, name)
            && !is_pseudonym(name)
        {
            names.push(found.end()..found.end() + name.len());
        }
        from = found.end() + name.len();
    }
    names
}

/// In a path that was flattened with dashes, the name cannot be told from the folders after it, so
/// it includes them.
fn name(rest: &str) -> &str {
    let is_part = |character: char| character.is_alphanumeric() || "._-@+".contains(character);
    let mut end = leading(rest, is_part).len();

    // "Dana Smith", "Dana%20Smith", "O'Brien"
    while let Some(next) = [" ", "%20", "\\ ", "'", "%40"].iter().find_map(|joint| {
        after(rest, end)
            .strip_prefix(joint)
            .filter(|next| end > 0 && (*joint == "%40" || next.starts_with(char::is_uppercase)))
    }) {
        end = rest.len() - next.len() + leading(next, is_part).len();
    }
    before(rest, end).trim_end_matches('.')
}

/// SCIM has `/Users/ID`.
fn is_api_path(head: &str, name: &str) -> bool {
    let is_uuid = name.len() == 36
        && name
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    is_uuid
        || is_listed(
            "api scim GET POST PUT PATCH DELETE",
            trailing(head, |character| character.is_ascii_alphabetic()),
        )
}

fn is_pseudonym(name: &str) -> bool {
    name.strip_prefix(PSEUDONYM_PREFIX).is_some_and(|digits| {
        digits.len() == 12 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_pattern_compiles() {
        LazyLock::force(&HOME);
    }
}
