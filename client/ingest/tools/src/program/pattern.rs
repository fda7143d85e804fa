//! Patterns over the options and operands of a command, such as `clean -f|--force !-n`.

use proofline_format::matches_glob;
use regex::Regex;
use serde::Deserialize;
use thiserror::Error;

use super::invocation::{CommandOption, Invocation};

/// Only this many operands can be part of a subcommand.
const SUBCOMMAND_WORDS_MAX: usize = 16;
/// Many programs take any unambiguous beginning of a long option.
const ABBREVIATION_BYTES_MIN: usize = 4;

/// The conditions that a command must all meet.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct CommandPattern {
    text: String,
    /// The first operands, in order. Each has alternatives; `**` stands for any number of operands.
    subcommand: Vec<Vec<String>>,
    conditions: Vec<Condition>,
}

/// The words of some patterns' subcommands, without those that match any operand.
#[derive(Debug)]
pub(crate) struct SubcommandWords<'p>(Vec<&'p str>);

#[derive(Clone, Debug)]
enum Condition {
    /// One of these options is given, with a value that matches if the pattern has one.
    Option(Vec<(String, Option<String>)>),
    /// Some operand matches.
    Operand(Regex),
    /// There are at least this many operands.
    Operands(usize),
    Not(Box<Condition>),
}

#[derive(Debug, Error)]
pub(crate) enum PatternError {
    #[error(transparent)]
    Regex(#[from] regex::Error),
    #[error("{0:?}: `!` must be followed by an option, `~REGEX` or `#COUNT`")]
    Negation(String),
    #[error("{0:?}: `#` must be followed by a number of operands")]
    Count(String),
    #[error("an empty pattern: write `**` for every command of the program")]
    Empty,
}

impl TryFrom<String> for CommandPattern {
    type Error = PatternError;

    fn try_from(text: String) -> Result<Self, PatternError> {
        let (mut subcommand, mut conditions) = (Vec::new(), Vec::new());
        for word in text.split_whitespace() {
            match (
                word.strip_prefix('!'),
                Condition::parse(word.trim_start_matches('!'))?,
            ) {
                (Some(_), Some(condition)) => conditions.push(Condition::Not(Box::new(condition))),
                (Some(_), None) => return Err(PatternError::Negation(word.to_owned())),
                (None, Some(condition)) => conditions.push(condition),
                (None, None) => subcommand.push(word.split('|').map(str::to_owned).collect()),
            }
        }
        if subcommand.is_empty() && conditions.is_empty() {
            Err(PatternError::Empty)
        } else {
            Ok(Self {
                text,
                subcommand,
                conditions,
            })
        }
    }
}

impl PartialEq for CommandPattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl CommandPattern {
    pub(crate) fn matches(&self, invocation: &Invocation<'_>) -> bool {
        self.has_subcommand(invocation)
            && self
                .conditions
                .iter()
                .all(|condition| condition.holds(invocation))
    }

    /// Returns the index of the first operand after the subcommand, or 0 if the pattern leaves the
    /// subcommand's end open.
    pub(super) fn subcommand_end(&self, invocation: &Invocation<'_>) -> usize {
        let last_words = SubcommandWords::new(self.subcommand.last().into_iter().flatten());
        invocation
            .texts()
            .position(|operand| last_words.find(operand).is_some())
            .map_or(0, |index| index + 1)
    }

    /// Returns the words of the subcommand as the pattern spells them, and the index of the operand
    /// after it. Returns `None` if a command has another subcommand.
    pub(super) fn subcommand_in(&self, invocation: &Invocation<'_>) -> Option<(Vec<&str>, usize)> {
        if !self.has_subcommand(invocation) {
            return None;
        }

        let mut words = Vec::new();
        let mut end = 0;
        for alternatives in &self.subcommand {
            let known = SubcommandWords::new(alternatives.iter());
            let mut operands = invocation
                .texts()
                .enumerate()
                .take(SUBCOMMAND_WORDS_MAX)
                .skip(end);
            if let Some((index, word)) =
                operands.find_map(|(index, text)| Some((index, known.find(text)?)))
            {
                words.push(word);
                end = index + 1;
            }
        }
        Some((words, end))
    }

    /// Returns the options that a command has among those which the pattern asks for.
    pub(super) fn options_in(&self, invocation: &Invocation<'_>) -> Vec<String> {
        let wanted = self
            .conditions
            .iter()
            .flat_map(|condition| match condition {
                Condition::Option(alternatives) => alternatives.as_slice(),
                Condition::Operand(_) | Condition::Operands(_) | Condition::Not(_) => &[],
            });
        wanted
            .filter(|wanted| {
                invocation
                    .options
                    .iter()
                    .any(|given| is_option(given, wanted))
            })
            .map(|(name, value)| match value {
                Some(value) => format!("{name}={value}"),
                None => name.clone(),
            })
            .collect()
    }

    /// An operand that may be an unknown option's value may also be skipped, so that no such option
    /// hides the subcommand.
    fn has_subcommand(&self, invocation: &Invocation<'_>) -> bool {
        let operands = invocation
            .operands
            .get(..SUBCOMMAND_WORDS_MAX)
            .unwrap_or(&invocation.operands);
        // Bit `n` is set if the words so far can have used `n` operands.
        let mut reached = 1_u32;
        for alternatives in &self.subcommand {
            let (is_gap, mut next) = (alternatives.first().is_some_and(|word| word == "**"), 0);
            for (position, operand) in operands.iter().enumerate() {
                if reached & (1 << position) == 0 {
                    continue;
                }
                if is_gap || operand.may_be_value {
                    reached |= 2 << position;
                }
                if alternatives
                    .iter()
                    .any(|word| matches_glob(word, operand.text))
                {
                    next |= 2 << position;
                }
            }
            reached = if is_gap { reached } else { next };
        }
        reached != 0
    }
}

impl<'p> SubcommandWords<'p> {
    pub(super) fn from_patterns(patterns: impl Iterator<Item = &'p CommandPattern>) -> Self {
        Self::new(patterns.flat_map(|pattern| pattern.subcommand.iter().flatten()))
    }

    fn new(words: impl Iterator<Item = &'p String>) -> Self {
        Self(
            words
                .map(String::as_str)
                .filter(|word| !word.trim_matches(['*', '?']).is_empty())
                .collect(),
        )
    }

    /// Returns the word that an operand matches, as the table spells it: `delete-*` for
    /// `delete-bucket`.
    pub(crate) fn find(&self, operand: &str) -> Option<&'p str> {
        self.0
            .iter()
            .copied()
            .find(|word| matches_glob(word, operand))
    }
}

impl Condition {
    /// Returns `None` for a word of the subcommand.
    fn parse(word: &str) -> Result<Option<Self>, PatternError> {
        let option = |text: &str| {
            text.split_once('=')
                .map_or((text.to_owned(), None), |(name, value)| {
                    (name.to_owned(), Some(value.to_owned()))
                })
        };
        Ok(match word.strip_prefix('~') {
            Some(regex) => Some(Self::Operand(Regex::new(regex)?)),
            None if word.starts_with('#') => Some(Self::Operands(
                word.trim_start_matches('#')
                    .parse()
                    .map_err(|_| PatternError::Count(word.to_owned()))?,
            )),
            None => word
                .starts_with(['-', '/'])
                .then(|| Self::Option(word.split('|').map(option).collect())),
        })
    }

    fn holds(&self, invocation: &Invocation<'_>) -> bool {
        match self {
            Self::Option(alternatives) => invocation
                .options
                .iter()
                .any(|given| alternatives.iter().any(|wanted| is_option(given, wanted))),
            Self::Operand(regex) => invocation.texts().any(|operand| regex.is_match(operand)),
            Self::Operands(count) => invocation.operands.len() >= *count,
            Self::Not(condition) => !condition.holds(invocation),
        }
    }
}

fn is_option(given: &CommandOption<'_>, (name, value): &(String, Option<String>)) -> bool {
    let is_abbreviation = given.name.len() >= ABBREVIATION_BYTES_MIN
        && name.starts_with(given.name.as_ref())
        && !name.split_at(given.name.len()).1.contains('-');
    (given.name == *name || is_abbreviation)
        && value
            .as_ref()
            .is_none_or(|value| given.value.is_some_and(|given| matches_glob(value, given)))
}
