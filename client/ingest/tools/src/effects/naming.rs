//! Names commands and files in the URIs of resources, which stay in the log for ever.
//!
//! Invariant: a URI shows only the program, words of the table of programs, and values that the
//! table declares as targets. A digest stands for every other operand, so commands that differ in
//! one have different URIs, and an approval of one does not cover the other.

use std::collections::HashSet;

use proofline_privacy::with_digest;

use super::{Command, Walker};
use crate::{
    program::{Effect, Operand},
    workspace::{FilePath, Location},
};

/// The most operands that a command's name has one by one.
const OPERANDS_MAX: usize = 8;
/// Long options of the programs that change files which are known to take no value.
const FILE_FLAGS: [&str; 12] = [
    "append",
    "archive",
    "compress",
    "delete",
    "dir",
    "force",
    "in-place",
    "no-clobber",
    "progress",
    "recurse",
    "recursive",
    "verbose",
];

/// The words of a URI, as the log shows them and as the command has them.
#[derive(Debug)]
pub(super) struct CommandName {
    shown: Vec<String>,
    exact: Vec<String>,
}

impl CommandName {
    pub(super) fn new(program: &str) -> Self {
        Self {
            shown: vec![program.to_owned()],
            exact: vec![program.to_owned()],
        }
    }

    /// Adds a word, with the part of it that may be shown.
    pub(super) fn push(&mut self, exact: &str, shown: Option<&str>) {
        self.exact.push(exact.to_owned());
        self.shown.extend(shown.map(str::to_owned));
    }

    pub(super) fn uri(&self, scheme: &str, suffix: &str) -> String {
        let uri = format!("{scheme}:{}{suffix}", self.shown.join(" "));
        // The name of a directory could imitate the digest of an approved command.
        if self.shown == self.exact && !suffix.contains('#') {
            uri
        } else {
            with_digest(&uri, &self.exact.join(" "))
        }
    }
}

/// An option or a variable that says what a command acts on.
pub(super) struct NamedTarget {
    /// As `NAME=VALUE`.
    exact: String,
    /// The same, as far as the log may show it.
    pub(super) shown: Option<String>,
    pub(super) form: TargetForm,
}

#[derive(Clone, Copy)]
pub(super) enum TargetForm {
    Option,
    /// A short option with its value in the same word. That may as well be another option, as
    /// `-run` is no `-r`.
    Attached,
    Variable,
}

impl Command<'_> {
    /// Returns whether an operand may be the value of a long option that the table lacks, such as
    /// `--password`. The short options of the programs whose operands are targets take no secrets.
    pub(super) fn may_be_secret(&self, operand: &Operand<'_>) -> bool {
        let option = operand
            .position
            .checked_sub(1)
            .and_then(|position| self.words.get(position))
            .filter(|_| operand.may_be_value);
        option.is_some_and(|option| {
            let is_long = option.starts_with("--") || self.spec.single_dash;
            is_long && !FILE_FLAGS.contains(&option.trim_start_matches('-').to_lowercase().as_str())
        })
    }

    /// Returns the last step of each word that the program may take for a file, although it may be
    /// something else.
    pub(super) fn hidden_names(&self) -> HashSet<String> {
        let is_doubtful = |operand: &&Operand<'_>| {
            let is_address =
                operand.text.contains("://") || (self.spec.remote && operand.text.contains(':'));
            is_address || operand.text.starts_with('-') || self.may_be_secret(operand)
        };
        let operands = self
            .invocation
            .operands
            .iter()
            .filter(is_doubtful)
            .map(|operand| operand.text);
        let values = self
            .invocation
            .options
            .iter()
            .filter(|option| option.is_ambiguous)
            .filter_map(|option| option.value);

        operands
            .chain(values)
            .filter_map(last_step)
            .map(str::to_owned)
            .collect()
    }
}

impl Walker<'_> {
    /// Names a command by its program, its subcommand and its target, and by the directory if that
    /// decides what it acts on.
    pub(super) fn command_uri(&self, command: &Command<'_>, effect: Effect) -> String {
        if matches!(effect, Effect::Harmless | Effect::Read) {
            return format!("command:{}", command.name);
        }

        let invocation = &command.invocation;
        let is_change = matches!(effect, Effect::Change | Effect::Routine);
        let mut name = CommandName::new(&command.name);

        let subcommand_words = command.spec.subcommand_words(invocation);
        for operand in invocation.texts().filter(is_name).take(OPERANDS_MAX) {
            // A routine change to one issue or comment is like that to the next, in the same
            // repository.
            let exact = if is_change {
                without_numbers(operand)
            } else {
                operand.to_owned()
            };
            name.push(&exact, subcommand_words.find(operand));
        }
        if invocation.operands.len() > OPERANDS_MAX {
            name.push(&invocation.texts().collect::<String>(), None);
        }

        for target in self.named_targets(command) {
            name.push(&target.exact, target.shown.as_deref());
        }

        let is_in_project = self.workspace.locate(&self.workspace.cwd) == Location::InProject;
        let directory = self
            .workspace
            .project()
            .filter(|_| is_in_project && is_change)
            .unwrap_or(&self.workspace.cwd);
        let suffix = if directory.is_absolute() {
            format!(" in {directory}")
        } else {
            String::new()
        };
        let scheme = if matches!(effect, Effect::Secret | Effect::Credential) {
            "secret"
        } else {
            "command"
        };
        name.uri(scheme, &suffix)
    }

    pub(super) fn named_targets(&self, command: &Command<'_>) -> Vec<NamedTarget> {
        let short_words = command
            .words
            .iter()
            .map(String::as_str)
            .filter(|word| word.len() == 2);
        let separate: HashSet<_> = short_words.collect();
        let target = |name: &str, value: &str, is_ambiguous: bool| NamedTarget {
            exact: format!("{name}={value}"),
            shown: self
                .shown_target(value)
                .filter(|_| !is_ambiguous)
                .map(|shown| format!("{name}={shown}")),
            form: if name.len() > 2 || separate.contains(name) {
                TargetForm::Option
            } else {
                TargetForm::Attached
            },
        };

        let options = command.invocation.options.iter();
        let options =
            options.filter(|option| command.spec.target.iter().any(|name| *name == option.name));
        let options = options.filter_map(|option| {
            Some(target(
                &option.name,
                option.value.filter(is_name)?,
                option.is_ambiguous,
            ))
        });
        let variables = self.variables.targets().map(|(name, value)| NamedTarget {
            form: TargetForm::Variable,
            ..target(name, value, false)
        });
        options.chain(variables).collect()
    }

    pub(super) fn file_uri(&self, path: &FilePath) -> String {
        if !self.is_guessing && !path.steps().any(|step| self.hidden_names.contains(step)) {
            return format!("file:{path}");
        }

        // A purpose that allows the working directory must still allow this file.
        let cwd = &self.workspace.cwd;
        let directory = if cwd.is_absolute() && path.starts_with(cwd) {
            format!("{cwd}/")
        } else {
            String::new()
        };
        with_digest(&format!("file:{directory}?"), &path.to_string())
    }

    /// Returns what the log may show of a declared target: a plain name, or the scheme and host of
    /// a URL. Anything else is withheld because it could be a password, as in `-e KEY=VALUE`.
    ///
    /// Nothing is shown if we only guessed that these words are a command. They may really be the
    /// operands of another program, so any of them could be a password.
    pub(super) fn shown_target(&self, value: &str) -> Option<String> {
        if self.is_guessing {
            return None;
        }

        let Some((scheme, rest)) = value.split_once("://") else {
            return is_plain(value).then(|| value.to_owned());
        };

        // With a `@` further on, the authority may end in the middle of a password.
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let host = authority.rsplit('@').next()?;
        let is_scheme = !scheme.is_empty()
            && scheme
                .chars()
                .all(|letter| letter.is_ascii_lowercase() || letter == '+');
        (is_scheme && is_plain(host) && !path.contains('@')).then(|| format!("{scheme}://{host}"))
    }
}

pub(super) fn last_step(word: &str) -> Option<&str> {
    word.rsplit(['/', '\\']).find(|step| !step.is_empty())
}

/// A colon belongs to a port or to an ARN. Elsewhere it may follow the name of a header or a user.
pub(crate) fn is_plain(text: &str) -> bool {
    let without_port = text
        .rsplit_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok())
        .map_or(text, |(host, _)| host);
    let may_have_colons = text.starts_with("arn:") || text.starts_with('[');

    let is_allowed = |letter: char| {
        letter.is_alphanumeric()
            || "._-/~,[]".contains(letter)
            || (letter == ':' && may_have_colons)
    };
    !without_port.is_empty() && without_port.chars().all(is_allowed)
}

fn is_name(word: &&str) -> bool {
    !word.contains(char::is_whitespace)
}

fn without_numbers(word: &str) -> String {
    let is_number = |step: &str| !step.is_empty() && step.bytes().all(|byte| byte.is_ascii_digit());
    word.split('/')
        .map(|step| if is_number(step) { "#" } else { step })
        .collect::<Vec<_>>()
        .join("/")
}
