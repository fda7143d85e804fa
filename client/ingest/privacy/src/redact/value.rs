//! Reads the value after a name, a flag or a marker, and decides whether it is a secret or ordinary
//! code.

use std::{ops::Range, sync::LazyLock};

use regex::bytes::Regex;

use super::words;
use crate::text::{after, before, is_listed, leading, trailing, window};

/// Names of variables, flags, headers and members that hold a secret. A name counts if it ends with
/// one of these.
pub(super) const NAMES: &str = r"(?i)(?:pass(?:word|wd|phrase|code)?|pwd|secret|token|credentials?|authorization|(?:api|access|account|app|auth|client|encryption|license|master|private|secret|signing|subscription)[_-]?key(?:_base|-data)?|_auth)(?:[0-9]|_(?:prod|production|staging|dev|test|value))?";
pub(super) const NAME_KEYWORDS: &str = "pass pwd secret token credential authorization key _auth";
/// Nothing is searched for inside a value above this length, so that nested names cost linear time.
const NESTED_BYTES_MAX: usize = 256;
/// An RSA key of 16,384 bits takes less, even with line numbers.
const PRIVATE_KEY_BYTES_MAX: usize = 16 << 10;
/// Tokens that are positions or words, and authorize nothing.
const ORDINARY_TOKENS: [&str; 11] = [
    "page",
    "next",
    "continuation",
    "pagination",
    "sync",
    "cursor",
    "idempotency",
    "cancellation",
    "eos",
    "bos",
    "pad",
];
const TYPES: &str =
    "any bool boolean bytes int number optional required str string text unknown varchar";

static NAME: LazyLock<Regex> =
    LazyLock::new(|| words::compile(&format!("{NAMES}$")).expect("the constant pattern is valid"));

/// Returns the kind of secret that a variable, flag or member of this name holds.
pub(super) fn kind_of_name(name: &str) -> Option<&'static str> {
    let lower = name.to_ascii_lowercase();
    if !NAME_KEYWORDS
        .split(' ')
        .any(|keyword| lower.contains(keyword))
    {
        return None;
    }

    let found = NAME.find(name.as_bytes())?;
    let head = before(&lower, found.start());
    let keyword = after(&lower, found.start());

    if keyword.starts_with("pass") || keyword.starts_with("pwd") {
        // Not "bypass", "OLDPWD", or the "PASS:" of a test runner.
        let is_short = keyword == "pass" || keyword == "pwd";
        let is_word = head.ends_with(['_', '-', '.'])
            || is_listed("db ssh", head)
            || (head.is_empty() && name != "PASS" && name != "PWD");
        return (!is_short || is_word).then_some("password");
    }

    if keyword.starts_with("token") {
        let qualifier = head.trim_end_matches(['_', '-']);
        let is_ordinary = ORDINARY_TOKENS
            .iter()
            .any(|ordinary| qualifier.ends_with(ordinary));
        return (!is_ordinary).then_some("token");
    }

    Some("secret")
}

/// Returns whether the literal value of a secret's name is a secret.
pub(super) fn is_secret(kind: &str, value: &str) -> bool {
    let is_word = value.len() < 8 && value.chars().all(char::is_alphabetic);
    let is_small_number = value.len() < 6 && value.bytes().all(|byte| byte.is_ascii_digit());
    let is_plausible = kind == "password"
        || !(is_word || is_small_number || value.len() < 4 || value.contains(char::is_whitespace));
    is_plausible
        && !words::is_placeholder(value)
        && !words::is_path(value)
        && !words::is_recipient(value)
}

/// Reads values in one text, from left to right.
pub(super) struct Scanner<'t> {
    text: &'t str,
    passed: usize,
}

struct Value<'t> {
    range: Range<usize>,
    text: &'t str,
    is_quoted: bool,
}

impl<'t> Scanner<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Self { text, passed: 0 }
    }

    pub(super) fn has_passed(&self, offset: usize) -> bool {
        offset < self.passed
    }

    pub(super) fn after_prefix(&mut self, start: usize) -> Option<Range<usize>> {
        let value = self.value(start, "")?;
        (is_secret("password", value.text) && (value.is_quoted || !value.text.starts_with('-')))
            .then_some(value.range)
    }

    pub(super) fn after_bearer(&mut self, start: usize) -> Option<Range<usize>> {
        let value = self.value(start, ",")?;
        let is_token = words::is_random(value.text)
            || (value.text.len() >= 8 && words::count(value.text, u8::is_ascii_digit) > 0);
        (is_token && is_secret("token", value.text)).then_some(value.range)
    }

    /// `found` is the end of a name, and the separator after it.
    pub(super) fn after_name(
        &mut self,
        found: Range<usize>,
    ) -> Option<(Range<usize>, &'static str)> {
        let is_part = |character: char| words::is_name_char(character) || character == '-';
        let name_end = found.start + leading(self.text.get(found.clone())?, is_part).len();
        let name = trailing(window(self.text, name_end, 96), is_part);
        let head = before(self.text, name_end - name.len());
        let separator = self
            .text
            .get(name_end..found.end)?
            .trim_start_matches(['\\', '"', '\'', ']']);

        // A space introduces a value only after a flag, and `>` only after an opening tag.
        let is_flag =
            name.starts_with('-') && !name.starts_with("--no-") && !name.starts_with("--ask-");
        if (separator.trim().is_empty() && !(is_flag && separator == " "))
            || (separator == ">" && !head.ends_with('<'))
        {
            return None;
        }

        let kind = kind_of_name(name.trim_start_matches('-'))?;
        // `secret:prod/db` names a resource, and is no secret itself.
        let is_scheme = separator == ":"
            && name_end + 1 == found.end
            && kind != "password"
            && !name.starts_with(['x', 'X']);
        if is_scheme && !after(self.text, found.end).starts_with(['"', '\'']) {
            return None;
        }

        let is_in_query = separator == "=" && head.ends_with(['?', '&', '#']);
        let Value {
            range,
            text: value,
            is_quoted,
        } = self.value(found.end, if is_in_query { "#" } else { "" })?;
        if is_in_query {
            return (!words::is_placeholder(value) && !value.contains("://"))
                .then_some((range, kind));
        }

        let rest = after(self.text, range.end);
        let is_literal = if is_quoted || separator == ">" {
            // `Kind::ApiKey => "api_key"`
            kind == "password"
                || !value
                    .replace(['_', '-'], "")
                    .eq_ignore_ascii_case(&name.replace(['_', '-'], ""))
        } else if value.starts_with(['=', ':', '-', '[', '*']) || rest.starts_with(['(', '{']) {
            false
        } else if is_flag || (separator == "=" && !name.contains(char::is_lowercase)) {
            // In a usage line, `--token TOKEN`.
            !name
                .trim_start_matches('-')
                .replace('-', "_")
                .eq_ignore_ascii_case(value)
                || !value.contains(char::is_uppercase)
        } else {
            is_bare_literal(kind, separator, value, rest)
        };

        let value = if is_quoted {
            value
        } else {
            value.trim_end_matches(',')
        };
        (is_literal && is_secret(kind, value))
            .then(|| (range.start..range.start + value.len(), kind))
    }

    /// `found` is `?name=`. A `code` or a `key` is an ordinary id unless it looks random.
    pub(super) fn query_value(&mut self, found: Range<usize>) -> Option<Range<usize>> {
        let name = self.text.get(found.start + 1..found.end - 1)?;
        let Value {
            range, text: value, ..
        } = self.value(found.end, "#")?;
        let is_uuid = value.len() == 36 && value.split('-').count() == 5;
        let is_file = value.contains('/') && value.contains('.')
            || value.contains("%2F") && value.contains('.');
        let is_id = is_listed("code key", name) && (!words::is_random(value) || is_uuid || is_file);
        (!is_id && !words::is_placeholder(value)).then_some(range)
    }

    /// `start` is the position of `://`. A user name alone is a secret if it looks random.
    pub(super) fn uri_password(&mut self, start: usize) -> Option<Range<usize>> {
        let start = start + "://".len();
        let rest = after(self.text, start);
        let uri = leading(before(rest, rest.floor_char_boundary(2_048)), |character| {
            !character.is_whitespace() && !"\"<>\\`".contains(character)
        });
        let authority = leading(uri, |character| !"/?#".contains(character));

        let end = match (authority.rfind('@'), authority.split_once(':')) {
            (Some(at), _) => at,
            // What follows the colon is no port, so it is a password with a character that should
            // have been encoded.
            (None, Some((host, port)))
                if !host.starts_with('[')
                    && port.starts_with(|character: char| !"$%{".contains(character)) =>
            {
                let is_port = leading(port, char::is_alphanumeric)
                    .bytes()
                    .all(|byte| byte.is_ascii_digit());
                let at = uri
                    .find('@')
                    .filter(|at| !is_port && !before(uri, *at).contains("://") && *at < 128);
                at.filter(|at| {
                    !before(uri, *at).ends_with('/') && !before(uri, *at).contains(['=', '.'])
                })?
            }
            (None, _) => return None,
        };

        let user_info = before(uri, end);
        match user_info.split_once(':') {
            Some((user, "" | "x-oauth-basic")) => {
                words::is_random(user).then_some(start..start + user.len())
            }
            Some((user, password)) => {
                (!words::is_placeholder(password)).then_some(start + user.len() + 1..start + end)
            }
            None => (words::is_random(user_info) && !user_info.contains(['.', '%']))
                .then_some(start..start + end),
        }
    }

    /// `found` is a whole header.
    pub(super) fn cookies(&self, found: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let mut start = found.start;
        self.text
            .get(found)
            .unwrap_or_default()
            .split_inclusive(';')
            .filter_map(move |cookie| {
                start += cookie.len();
                let (_, rest) = cookie.split_once('=')?;
                let value = leading(rest, is_bare_char);
                (value.len() >= 8 && is_secret("cookie", value))
                    .then(|| start - rest.len()..start - rest.len() + value.len())
            })
    }

    /// Returns the lines of base64 after the first marker of a private key. The second marker may
    /// be missing.
    pub(super) fn private_key(&mut self, start: usize) -> Vec<Range<usize>> {
        let rest = after(self.text, start);
        let body = before(rest, rest.floor_char_boundary(PRIVATE_KEY_BYTES_MAX));
        let body = before(body, body.find("-----").unwrap_or(body.len()));
        self.passed = start + body.len();

        let mut lines = Vec::<Range<usize>>::new();
        let mut offset = start;
        let mut has_seen_short_word = false;
        for piece in body.split_inclusive(|character| !words::is_base64_char(character)) {
            // The letter of an escaped line break is in the alphabet of base64, but not in the key.
            let is_escaped =
                before(self.text, offset).ends_with('\\') && piece.starts_with(['n', 'r']);
            let skipped = usize::from(is_escaped);
            let word = leading(after(piece, skipped), words::is_base64_char);
            let range = offset + skipped..offset + skipped + word.len();
            offset += piece.len();

            if words::is_base64(word) && !words::is_path(word) {
                lines.push(range);
                has_seen_short_word = false;
            } else if !has_seen_short_word
                && !lines.is_empty()
                && word.contains(|character: char| !character.is_ascii_digit())
            {
                // The last line of a key is shorter, so one short word after a full line may be
                // part of it.
                let is_whole_line = after(self.text, range.end)
                    .chars()
                    .next()
                    .is_none_or(|next| "\r\n\\-[".contains(next));
                let is_near = lines.last().is_some_and(|line| range.start - line.end < 16);
                let is_key = is_whole_line
                    && is_near
                    && !words::is_program_like(word)
                    && !words::is_command(word)
                    && !words::is_path(word);
                lines.extend(is_key.then_some(range));
                has_seen_short_word = true;
            }
        }
        lines
    }

    /// Reads a quoted string, or else a word that also ends at `ends`.
    fn value(&mut self, start: usize, ends: &str) -> Option<Value<'t>> {
        let rest = after(self.text, start);
        let unescaped = rest.trim_start_matches('\\');
        let opening_quote = unescaped
            .chars()
            .next()
            .filter(|first| "\"'".contains(*first));

        let (start, text) = match opening_quote {
            Some(quote) => {
                let inner = after(unescaped, 1);
                let text = leading(inner, |character| character != quote && character != '\n');

                // In `"password: " + name + "…"`, the quote ends a string.
                let is_string = !after(inner, text.len()).starts_with('\n')
                    && !text.starts_with([' ', ',', ')', ';', '+']);
                if !is_string {
                    self.skip_if_long(start, text);
                    return None;
                }

                // If the opening quote is escaped, so is the closing one.
                let value = if unescaped.len() < rest.len() {
                    text.trim_end_matches('\\')
                } else {
                    text
                };
                (self.text.len() - inner.len(), value)
            }
            None => {
                let word = leading(rest, |character| {
                    is_bare_char(character) && !ends.contains(character)
                });
                (start, word)
            }
        };

        self.skip_if_long(start, text);
        (!text.is_empty()).then(|| Value {
            range: start..start + text.len(),
            text,
            is_quoted: opening_quote.is_some(),
        })
    }

    fn skip_if_long(&mut self, start: usize, value: &str) {
        if value.len() > NESTED_BYTES_MAX {
            self.passed = start + value.len();
        }
    }
}

fn is_bare_char(character: char) -> bool {
    !character.is_whitespace() && !character.is_control() && !"\"'`;|&<>(){}\\".contains(character)
}

/// Tells `password: hunter2` in a configuration from `password: String,` and `token = args.token`
/// in a program, and from prose.
fn is_bare_literal(kind: &str, separator: &str, value: &str, rest: &str) -> bool {
    let is_argument = value.ends_with(',') || rest.starts_with(')');
    let value = value.trim_end_matches(',');
    if words::is_random(value) && !value.contains('[') {
        return true;
    }

    let is_identifier = value
        .chars()
        .all(|character| words::is_name_char(character) || ".[]?!:".contains(character));
    let is_expression = is_identifier
        && (value.contains(['.', '[', ':'])
            || (value.contains('_') && !value.contains(char::is_numeric)));
    let is_type = is_listed(TYPES, value.trim_end_matches(char::is_numeric))
        || is_listed("u i uint", value.trim_end_matches(char::is_numeric));
    if is_expression || is_type || separator.contains(":=") {
        return false;
    }

    let next = rest.trim_start_matches([' ', '\t']);
    let ends_line = next.is_empty() || next.starts_with(['\n', '\r', '#', '"', '\'', '\\', '}']);
    let is_word = value.chars().all(char::is_alphabetic);
    match separator {
        "=" => !(is_word && is_argument),
        ":" => !is_word || (kind == "password" && !is_argument),
        _ if is_word => {
            kind == "password"
                && ends_line
                && !is_argument
                && separator.contains(':')
                && !value.contains(char::is_uppercase)
        }
        _ => {
            ends_line
                || kind == "password"
                    && value.contains(char::is_numeric)
                    && value.contains(char::is_alphabetic)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_pattern_compiles() {
        LazyLock::force(&NAME);
    }
}
