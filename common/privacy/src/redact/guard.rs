//! Keeps visible what an approver has to see, whatever a rule matched.
//!
//! A mask never covers whitespace, shell syntax, a path, a recipient or a command word. In a text
//! that decodes or runs data, it covers only what cannot flow there.

use std::{cell::OnceCell, collections::HashSet, ops::Range, sync::LazyLock};

use regex::bytes::Regex;

use super::{evidence::Evidence, names, rules::Secret, words};
use crate::text::{after, before, is_listed, leading, trailing, window};

/// How far to look back for the start of a command.
const COMMAND_BYTES_MAX: usize = 512;

/// Shell syntax that decodes data, or runs it as a command.
static RUNS_DATA: LazyLock<Regex> = LazyLock::new(|| {
    let shells = words::SHELLS.replace(' ', "|");
    let interpreters = words::INTERPRETERS.replace(' ', "|");
    let pattern = format!(
        r#"(?imx) \| &? \s* (?: (?:sudo|env|exec|busybox|command) \s+ (?:-\S+\s+)* )* ["']? (?:[\w/.]*/)?
                (?: (?:{shells}|xargs|source|at|crontab) \b | \$ | (?:{interpreters}) [\ \t]* (?: $ | -\s | -$ | [;&|)"'] ) )
            | \b (?:eval|iex|invoke-expression) \s
            | (?: \b(?:{shells}|{interpreters}|source) | (?:^|\s)\. ) \s+ (?:-\w+\s+)* (?: <[<(] | ["']?[$`] )
            | (?: ^ | [;&|] ) [\ \t]* "? \$\(
            | \b (?:base64|base32|basenc|openssl) \b [^\n;|&]* \s -(?:d|di|-decode) \b | \b xxd \s+ (?:-\w+\s+)* -r | \s -enc(?:odedcommand)? \s"#
    );
    words::compile(&pattern).expect("the constant pattern is valid")
});
/// The same in other languages, and ways to read a variable without naming it.
static RUNS_ANYTHING: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?x) (?:^|[^.\w]) (?:eval|exec) \( | \b (?:os\.system|popen|execSync) \( \s* [^"'\s] | \$\{! | \b (?:env|printenv|set) \b [\ \w]* \|[^|]"#;
    words::compile(pattern).expect("the constant pattern is valid")
});

/// The texts of one call, which may refer to each other.
pub(super) struct Guard<'t> {
    texts: Vec<&'t str>,
    flow: OnceCell<Flow<'t>>,
}

/// Whether a shell expands the variables in a value.
#[derive(Clone, Copy)]
enum QuoteStyle {
    Literal,
    Expanded,
}

/// What the texts do with data.
struct Flow<'t> {
    runs_data: bool,
    runs_anything: bool,
    /// Variables that are expanded somewhere other than in the position of a secret.
    expanded: HashSet<&'t str>,
}

impl<'t> Guard<'t> {
    pub(super) fn new(texts: impl IntoIterator<Item = &'t str>) -> Self {
        Self {
            texts: texts.into_iter().collect(),
            flow: OnceCell::new(),
        }
    }

    /// Returns the parts of a secret that may be masked.
    pub(super) fn maskable(&self, text: &str, secret: &Secret<'_>) -> Vec<Range<usize>> {
        if secret.evidence == Evidence::Ambiguous {
            return Vec::new();
        }

        let head = window(text, secret.range.start, COMMAND_BYTES_MAX);
        let value = text.get(secret.range.clone()).unwrap_or_default();
        if self.may_be_used(head, assigned_variable(head), value) {
            return Vec::new();
        }

        // No command has the format of a built-in token, so the mask cannot hide one.
        if secret.evidence == Evidence::Format {
            return vec![secret.range.clone()];
        }

        // An operator's pattern may match any word, and only a flag says that the word after it is
        // a value.
        let is_argument = head.ends_with(char::is_whitespace)
            && !head
                .split_whitespace()
                .last()
                .is_some_and(|word| word.starts_with('-'));
        let is_word = is_command_position(head, secret.evidence)
            || (secret.evidence == Evidence::Pattern && is_argument);
        if is_word && words::is_program_like(value) {
            return Vec::new();
        }

        // A final `$` belongs to the `$(` or `${` that follows the value.
        let value = if after(text, secret.range.end).starts_with(['(', '{']) {
            value.trim_end_matches('$')
        } else {
            value
        };
        let quoting = if head.ends_with('\'') {
            QuoteStyle::Literal
        } else {
            QuoteStyle::Expanded
        };
        pieces(value, secret.range.start, quoting)
    }

    /// Returns the parts of a JSON member's value that may be masked.
    pub(super) fn maskable_member(&self, name: &str, value: &str) -> Vec<Range<usize>> {
        if self.may_be_used("", Some(name), value) {
            Vec::new()
        } else {
            pieces(value, 0, QuoteStyle::Literal)
        }
    }

    /// Returns whether a value may end up as a command, or as an argument that is no credential.
    fn may_be_used(&self, head: &str, variable: Option<&str>, value: &str) -> bool {
        let flow = self.flow.get_or_init(|| Flow::from_texts(&self.texts));
        let is_expanded = variable.is_some_and(|name| flow.expanded.contains(name));

        if flow.runs_data || flow.runs_anything {
            let is_sent = command(head)
                .split_whitespace()
                .next()
                .is_some_and(|program| is_listed("curl wget", program));
            return !is_sent && (flow.runs_anything || variable.is_none() || is_expanded);
        }

        is_expanded
            && (!words::is_random(value) || (value.contains('/') && !words::is_base64(value)))
    }
}

impl<'t> Flow<'t> {
    fn from_texts(texts: &[&'t str]) -> Self {
        let mut expanded = HashSet::new();
        for text in texts {
            for (at, _) in text.match_indices(['$', '%']) {
                let rest = after(text, at + 1).trim_start_matches('{');
                let name = leading(
                    rest.strip_prefix("env:").unwrap_or(rest),
                    words::is_name_char,
                );
                if !name.is_empty() && !is_secret_position(window(text, at, 64)) {
                    expanded.insert(name);
                }
            }
        }

        let matches = |regex: &Regex| texts.iter().any(|text| regex.is_match(text.as_bytes()));
        Self {
            runs_data: matches(&RUNS_DATA),
            runs_anything: matches(&RUNS_ANYTHING),
            expanded,
        }
    }
}

/// Splits a value at shell syntax. One word is masked whole; of several, only those that cannot be
/// part of a command line.
fn pieces(value: &str, start: usize, quoting: QuoteStyle) -> Vec<Range<usize>> {
    let is_visible = |word: &str| {
        word.is_empty()
            || words::is_command(word)
            || words::is_path(word)
            || words::is_recipient(word)
    };

    // `Pa$$w0rd` is one word, and `a$HOME` is two. Outer quotes may expand what looks literal.
    let expands = |at: usize| {
        let name = leading(after(value, at + 1), words::is_name_char);
        let is_variable = match quoting {
            QuoteStyle::Literal => name.bytes().take(2).filter(u8::is_ascii_uppercase).count() == 2,
            QuoteStyle::Expanded => {
                name.starts_with(|first: char| !first.is_ascii_digit())
                    && trailing(window(value, at, 8), |character| character == '$')
                        .len()
                        .is_multiple_of(2)
            }
        };
        at == 0 || is_variable || after(value, at + 1).starts_with(['(', '{', '\''])
    };
    let is_syntax = |&(at, character): &(usize, char)| {
        character.is_whitespace()
            || character.is_control()
            || "\"'`;|&<>(){}\\".contains(character)
            || (character == '$' && expands(at))
    };

    if !value.char_indices().any(|indexed| is_syntax(&indexed)) {
        return Vec::from_iter((!is_visible(value)).then_some(start..start + value.len()));
    }

    let is_line = value.contains(char::is_whitespace)
        || value.contains(['`', '{'])
        || value.contains("$(")
        || value.contains("$IFS");
    // The extra space ends the last word.
    let separators = value
        .char_indices()
        .filter(is_syntax)
        .chain([(value.len(), ' ')]);

    let mut pieces = Vec::new();
    let mut from = 0;
    for (at, syntax) in separators {
        let word = value.get(from..at).unwrap_or_default();
        let is_secret = if is_line {
            words::is_random(word) && !word.contains('.')
        } else {
            !words::is_program_like(word)
        };
        let is_target = before(value, from).ends_with(['$', '<', '>'])
            || (word.contains('/') && !words::is_base64(word));
        if is_secret && !is_target && !is_visible(word) {
            pieces.push(start + from..start + at);
        }
        from = at + syntax.len_utf8();
    }
    pieces
}

/// Returns the start of the simple command that a text ends in.
fn command(head: &str) -> &str {
    let start =
        head.rmatch_indices([';', '|', '&', '(', '`', '\n'])
            .find(|(at, sign)| match *sign {
                "\n" => !before(head, *at).ends_with('\\'),
                // In a query string.
                "&" => {
                    !trailing(before(head, *at), |character| !character.is_whitespace())
                        .contains('?')
                        || after(head, at + 1).starts_with([' ', '&'])
                }
                _ => true,
            });
    after(head, start.map_or(0, |(at, _)| at + 1))
}

/// Returns whether the word after a text may be run.
fn is_command_position(head: &str, evidence: Evidence) -> bool {
    let command = command(head).trim_end_matches(['"', '\'', '\\']);
    if !command.is_empty() && !command.ends_with(char::is_whitespace) {
        // The middle of a word: an operator's pattern may match the end of a program's name.
        let word = trailing(command, |character| !character.is_whitespace());
        return evidence == Evidence::Pattern
            && !word.contains(['=', ':'])
            && command.trim_start() == word;
    }

    let words: Vec<&str> = command
        .split_whitespace()
        .map(|word| word.trim_matches(['"', '\'', '{', '!']))
        .collect();
    let is_wrapper =
        |word: &&str| is_listed(words::WRAPPERS, word.rsplit('/').next().unwrap_or(word));
    let after_wrapper = words.rsplit(is_wrapper).next().unwrap_or_default();
    let is_wrapped = after_wrapper.len() < words.len();

    // As long as no program is named, as in `env -u --password rm`, the next word may be one.
    let mut previous = "";
    after_wrapper.iter().all(|word| {
        let is_option = is_wrapped
            && (word.starts_with('-')
                || previous.starts_with('-')
                || word.starts_with(char::is_numeric));
        previous = word;
        word.is_empty() || word.contains('=') && !word.starts_with('=') || is_option
    })
}

/// Returns the variable whose value starts after a text.
fn assigned_variable(head: &str) -> Option<&str> {
    let target = head
        .trim_end_matches(['"', '\'', '\\', ' '])
        .strip_suffix(['=', ':'])?
        .trim_end_matches(['"', '\'', '\\', ' ']);
    let name = trailing(target, words::is_name_char);

    // `echo token=…` prints the value, and assigns nothing.
    let mut earlier = command(before(target, target.len() - name.len())).split_whitespace();
    let is_printed = earlier.any(|word| is_listed("echo printf", word) || word.starts_with("<<<"));
    (!name.is_empty() && !is_printed).then_some(name)
}

/// Returns whether a credential is expected after a text, as after `Bearer ` or `--password=`.
fn is_secret_position(head: &str) -> bool {
    let head = head.trim_end_matches(['"', '\'', '\\']);
    let word = trailing(head.trim_end_matches([' ', '=', ':']), |character| {
        words::is_name_char(character) || character == '-'
    });
    let is_in_uri = head.ends_with(':')
        && trailing(head, |character| !character.is_whitespace()).contains("://");
    let is_named = is_listed("bearer basic -p", word)
        || names::kind_of_ending(word.trim_start_matches('-')).is_some();

    // `SECRET=$TOKEN` only moves the value, and `TOKEN= $TOKEN` runs it.
    let is_assignment = head.trim_end().ends_with('=')
        && !word.starts_with('-')
        && !trailing(head, |character| character != ' ').contains('?');
    (is_in_uri || is_named) && !is_assignment && !is_command_position(head, Evidence::Position)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_patterns_compile() {
        LazyLock::force(&RUNS_DATA);
        LazyLock::force(&RUNS_ANYTHING);
    }
}
