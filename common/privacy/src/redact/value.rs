//! Reads the value after a name, a flag or a marker, and decides whether it is a secret or ordinary
//! code.

use std::ops::Range;

use super::{
    evidence::Evidence,
    names::{self, SecretName, Strength},
    words::{self, may_be_secret},
};
use crate::text::{after, before, is_listed, leading, trailing, window};

/// Nothing is searched for inside a value above this length, so that nested names cost linear time.
const NESTED_BYTES_MAX: usize = 256;
/// An RSA key of 16,384 bits takes less, even with line numbers.
const PRIVATE_KEY_BYTES_MAX: usize = 16 << 10;
/// Words after which a `pass` is a round of work.
const ROUNDS: &str = "1st 2nd 3rd another cleanup final first fourth initial last next quick \
                      review second single third";
/// Words of a command that manages secrets, and so refers to them by name.
const MANAGEMENT_WORDS: &str =
    "credentials delete describe destroy disable remove revoke rotate secrets";
const COOKIE_ATTRIBUTES: &str = "domain expires max-age path samesite";
const TYPES: &str =
    "any bool boolean bytes int number optional required str string text unknown varchar";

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

/// A value that a name gives away.
pub(super) struct Found {
    pub(super) range: Range<usize>,
    pub(super) kind: &'static str,
    pub(super) evidence: Evidence,
}

impl Found {
    fn new(start: usize, value: &str, kind: &'static str) -> Self {
        Self {
            range: start..start + value.len(),
            kind,
            evidence: Evidence::Position,
        }
    }
}

impl<'t> Value<'t> {
    /// Returns the text without the punctuation that follows a bare word.
    fn without_ending(&self, punctuation: &[char]) -> &'t str {
        if self.is_quoted {
            self.text
        } else {
            self.text.trim_end_matches(punctuation)
        }
    }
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
        (may_be_secret("password", value.text) && (value.is_quoted || !value.text.starts_with('-')))
            .then_some(value.range)
    }

    pub(super) fn after_bearer(&mut self, start: usize) -> Option<Range<usize>> {
        let value = self.value(start, ",")?;
        let is_token = words::is_random(value.text)
            || (value.text.len() >= 8 && words::count(value.text, u8::is_ascii_digit) > 0);
        (is_token && may_be_secret("token", value.text)).then_some(value.range)
    }

    /// `start` follows `name: NAME, value:`.
    pub(super) fn after_pair(&mut self, name: &str, start: usize) -> Option<Found> {
        let name = SecretName::parse(name)?;
        let value = self.value(start, "")?;
        let is_code = !value.is_quoted
            && (after(self.text, value.range.end).starts_with(['(', '{'])
                || value.text.starts_with(['[', '*', '-'])
                || (is_expression(value.text.trim_end_matches(','))
                    && !words::is_generated(value.text)));

        let text = value.without_ending(&[',']);
        (!is_code && name.holds(text)).then(|| Found::new(value.range.start, text, name.kind))
    }

    /// `start` follows `the password is`. Most such sentences continue with an ordinary word.
    pub(super) fn after_statement(&mut self, noun: &str, start: usize) -> Option<Found> {
        let kind = names::kind_of_ending(&noun.replace(' ', "_"))?;
        let value = self.value(start, "")?;
        let text = value.without_ending(&['.', ',', ':', '?']);

        let has_form = if kind == "password" {
            let is_pin = text.len() >= 4 && text.bytes().all(|byte| byte.is_ascii_digit());
            let is_quoted_word = value.is_quoted && !text.contains(' ');
            is_pin || is_quoted_word || words::is_password_like(text)
        } else {
            words::is_generated(text)
        };
        (has_form && may_be_secret(kind, text)).then(|| Found::new(value.range.start, text, kind))
    }

    /// `start` follows a label, whose noun ends at `noun_end`.
    pub(super) fn after_label(&self, noun_end: usize, start: usize) -> Option<Found> {
        let label = trailing(window(self.text, noun_end, 48), |character| {
            character.is_ascii_alphanumeric() || character == ' '
        });
        let separator = self.text.get(noun_end..start)?;

        // A single name has its own rule. So have `let key = …`, `get key=…` and `get secret:…`.
        let is_name = !label.trim_start().contains(' ')
            && !separator.contains(|it: char| it.is_alphanumeric() || it == '*');
        let is_title = label.contains(char::is_uppercase);
        if is_name || (!is_title && (separator == ":" || separator.contains('='))) {
            return None;
        }

        let name = SecretName::from_words(label)?;
        let value = self.short_value(start, "")?;
        let text = value.without_ending(&['.', ',', '*']);
        let is_code = after(self.text, value.range.end).starts_with(['(', '{'])
            || (is_expression(text) && !words::is_generated(text));
        (!is_code && name.holds(text)).then(|| Found::new(value.range.start, text, name.kind))
    }

    /// `found` is the end of a name, and the separator after it.
    pub(super) fn after_name(&mut self, found: Range<usize>) -> Option<Found> {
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

        let secret_name = SecretName::parse(name.trim_start_matches('-'))?;
        let kind = secret_name.kind;

        // `secret:prod/db` names a resource, and is no secret itself.
        let is_scheme = separator == ":"
            && name_end + 1 == found.end
            && kind != "password"
            && !name.starts_with(['x', 'X']);
        if is_scheme && !after(self.text, found.end).starts_with(['"', '\'']) {
            return None;
        }

        let is_in_query = separator == "=" && head.ends_with(['?', '&', '#']);

        // Reading a long value skips the names inside it, which a weak name does not justify.
        let ends = if is_in_query { "#" } else { "" };
        let value = match secret_name.strength {
            Strength::Strong => self.value(found.end, ends),
            Strength::Weak => self.short_value(found.end, ends),
        };
        let Value {
            range,
            text: value,
            is_quoted,
        } = value?;
        if is_in_query && secret_name.strength == Strength::Strong {
            return (!words::is_placeholder(value) && !value.contains("://"))
                .then(|| Found::new(range.start, value, kind));
        }

        // `First pass: refactor`
        let previous = trailing(window(head, head.len(), 16).trim_end_matches(' '), is_part);
        let is_prose = name.eq_ignore_ascii_case("pass")
            && separator == ": "
            && is_listed(ROUNDS, previous)
            && !words::is_password_like(value)
            && value.starts_with(char::is_alphabetic);
        if is_prose {
            return None;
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
        if !is_literal || !secret_name.holds(value) {
            return None;
        }

        let mut secret = Found::new(range.start, value, kind);
        if is_flag && names::is_target(name, value) && manages_secrets(head) {
            secret.evidence = Evidence::Ambiguous;
        }
        Some(secret)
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

    /// Reads a value that is short enough to skip nothing.
    fn short_value(&self, start: usize, ends: &str) -> Option<Value<'t>> {
        let end = self.text.floor_char_boundary(start + NESTED_BYTES_MAX);
        let value = Self::new(before(self.text, end)).value(start, ends)?;
        (value.range.end < end || end == self.text.len()).then_some(value)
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

/// Returns the secret values in `a=1; b=2`, which is at `found`.
pub(super) fn cookies(text: &str, found: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let mut start = found.start;
    text.get(found)
        .unwrap_or_default()
        .split_inclusive(';')
        .filter_map(move |cookie| {
            start += cookie.len();
            let (name, rest) = cookie.split_once('=')?;
            let value = leading(rest, is_bare_char);
            let is_attribute = is_cookie_attribute(name.trim()) && !words::is_generated(value);
            (!is_attribute && is_secret_cookie(value))
                .then(|| start - rest.len()..start - rest.len() + value.len())
        })
}

pub(super) fn is_cookie_attribute(name: &str) -> bool {
    is_listed(COOKIE_ATTRIBUTES, name)
}

/// Short cookies are settings, such as `theme=dark`.
pub(super) fn is_secret_cookie(value: &str) -> bool {
    value.len() >= 8 && may_be_secret("cookie", value)
}

/// Returns whether the command that a text ends in manages secrets.
fn manages_secrets(head: &str) -> bool {
    let command = trailing(window(head, head.len(), 256), |character| {
        !";|&\n".contains(character)
    });
    let has_word = |list| command.split(' ').any(|word| is_listed(list, word));
    // A command that stores a secret needs its value.
    has_word(MANAGEMENT_WORDS) && !has_word("add create put set store update")
}

/// Returns whether a bare value is a variable or a member of a program, such as `args.token`.
fn is_expression(value: &str) -> bool {
    let is_identifier = value
        .chars()
        .all(|character| words::is_name_char(character) || ".[]?!:".contains(character));
    is_identifier
        && (value.contains(['.', '[', ':'])
            || (value.contains('_') && !value.contains(char::is_numeric)))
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

    let is_type = is_listed(TYPES, value.trim_end_matches(char::is_numeric))
        || is_listed("u i uint", value.trim_end_matches(char::is_numeric));
    if is_expression(value) || is_type || separator.contains(":=") {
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
