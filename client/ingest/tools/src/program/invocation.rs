//! Splits the words of a command into options and operands.

use std::borrow::Cow;

use super::ProgramSpec;
use crate::shell::Dialect;

/// A command's arguments, as its program reads them.
#[derive(Debug, Default)]
pub(crate) struct Invocation<'w> {
    pub(crate) options: Vec<CommandOption<'w>>,
    pub(crate) operands: Vec<Operand<'w>>,
}

#[derive(Debug)]
pub(crate) struct CommandOption<'w> {
    /// With its dashes.
    pub(crate) name: Cow<'w, str>,
    pub(crate) value: Option<&'w str>,
    /// The name and the value may both be part of another option's value, as `-h` and `unter2` are
    /// in `-phunter2`.
    pub(crate) is_ambiguous: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Operand<'w> {
    pub(crate) text: &'w str,
    /// Its position among the words.
    pub(crate) position: usize,
    /// It follows an option that the table does not know, and may be that option's value.
    pub(crate) may_be_value: bool,
}

impl CommandOption<'_> {
    fn flag(name: String) -> Self {
        Self {
            name: name.into(),
            value: None,
            is_ambiguous: false,
        }
    }
}

impl<'w> Invocation<'w> {
    pub(crate) fn parse(spec: &ProgramSpec, words: &'w [String], dialect: Dialect) -> Self {
        let mut parsed = Self::default();
        let mut has_ended = false;
        let mut follows_option = false;

        let mut words = words.iter().map(String::as_str).enumerate();
        while let Some((position, word)) = words.next() {
            let is_switch = dialect != Dialect::Posix
                && word.starts_with('/')
                && word.split('/').skip(1).all(|letter| letter.len() == 1);
            if is_switch {
                parsed.options.extend(
                    word.split('/')
                        .skip(1)
                        .map(|letter| CommandOption::flag(format!("/{}", letter.to_lowercase()))),
                );
                continue;
            }

            if has_ended || !word.starts_with('-') || word == "-" {
                parsed.operands.push(Operand {
                    text: word,
                    position,
                    may_be_value: std::mem::take(&mut follows_option),
                });
                continue;
            }

            has_ended = word == "--";
            let is_long = word.starts_with("--") || spec.single_dash;
            let (name, value) = if is_long {
                let (name, value) = word
                    .split_once('=')
                    .map_or((word, None), |(name, value)| (name, Some(value)));
                let name = if spec.single_dash {
                    Cow::Owned(format!("-{}", name.trim_start_matches('-').to_lowercase()))
                } else {
                    Cow::Borrowed(name)
                };
                (name, value)
            } else {
                parsed.split_cluster(spec, word)
            };

            let is_ambiguous =
                !is_long && value.is_some() && (follows_option || !word.starts_with(name.as_ref()));
            let takes_next = value.is_none() && spec.takes_value(&name);
            follows_option = value.is_none() && !takes_next && !has_ended;
            let value = if takes_next {
                words.next().map(|(_, value)| value)
            } else {
                value
            };
            parsed.options.push(CommandOption {
                name,
                value,
                is_ambiguous,
            });
        }
        parsed
    }

    /// Adds the options of a word such as `-fdx` except the last, which it returns with the value
    /// that is attached to it.
    fn split_cluster(
        &mut self,
        spec: &ProgramSpec,
        word: &'w str,
    ) -> (Cow<'w, str>, Option<&'w str>) {
        let mut letters = word.char_indices().skip(1).peekable();
        while let Some((_, letter)) = letters.next() {
            let name = format!("-{letter}");
            match letters.peek() {
                Some((rest, _)) if spec.takes_value(&name) => {
                    return (
                        name.into(),
                        word.get(*rest..).map(|value| value.trim_start_matches('=')),
                    );
                }
                Some(_) => self.options.push(CommandOption::flag(name)),
                None => return (name.into(), None),
            }
        }
        (word.into(), None)
    }

    pub(crate) fn has(&self, names: &[&str]) -> bool {
        self.options
            .iter()
            .any(|option| names.contains(&option.name.as_ref()))
    }

    /// Returns the values of some options.
    pub(crate) fn values<'s>(
        &'s self,
        names: &'s [impl AsRef<str>],
    ) -> impl Iterator<Item = &'w str> + 's {
        self.options
            .iter()
            .filter(|option| names.iter().any(|name| name.as_ref() == option.name))
            .filter_map(|option| option.value)
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &'w str> + '_ {
        self.operands.iter().map(|operand| operand.text)
    }

    /// Returns whether the command only prints its help, or what it would do.
    pub(crate) fn is_rehearsal(&self) -> bool {
        self.options
            .iter()
            .any(|option| match option.name.trim_start_matches('-') {
                "help" | "whatif" => option.value.is_none(),
                name if name == "dryrun"
                    || (name.starts_with("dry") && "dry-run".starts_with(name)) =>
                {
                    !matches!(option.value, Some("false" | "none" | "0"))
                }
                _ => false,
            })
    }
}
