//! Names a command in the outline of its call.
//!
//! Invariant: only words of the table of programs, declared targets, and the plain names of
//! programs, scripts and tasks are shown.

use super::{Command, Walker, naming::TargetForm};
use crate::{
    outline::OuterStep,
    program::{Operand, ProgramKind, ProgramSpec, program_name},
};

/// Stands for a program whose name may be a secret.
const UNNAMED: &str = "?";
const NAME_BYTES_MAX: usize = 40;
/// A word with more digits is no plain word.
const DIGITS_MAX: usize = 2;
const SCRIPT_ENDINGS: [&str; 14] = [
    ".bash", ".bat", ".cjs", ".js", ".mjs", ".mts", ".php", ".pl", ".ps1", ".py", ".rb", ".sh",
    ".ts", ".tsx",
];

impl Walker<'_> {
    /// `known` is the command's entry in the table.
    pub(super) fn open_step(
        &mut self,
        command: &Command<'_>,
        known: Option<&ProgramSpec>,
    ) -> OuterStep {
        let (spec, invocation) = (command.spec, &command.invocation);
        let shows_names = !self.is_guessing && !self.effects.hides_names;
        let program = match known {
            // The resources say where a command acts.
            Some(_) if spec.kind == Some(ProgramKind::ChangeDirectory) => "",
            Some(_) if command.name.len() <= NAME_BYTES_MAX => &command.name,
            None if shows_names
                && !command.name.contains(':')
                && plain_name(command.program).is_some() =>
            {
                &command.name
            }
            Some(_) | None => UNNAMED,
        };
        let outer = self.effects.outline.open(program.to_owned());

        // The options and operands of a wrapper end where those of its command begin.
        if matches!(
            spec.kind,
            Some(ProgramKind::Wrapper | ProgramKind::Xargs | ProgramKind::Environment)
        ) {
            return outer;
        }

        let options = spec.deciding_options(invocation);
        let subcommand = spec.subcommand(invocation);
        for word in subcommand
            .into_iter()
            .chain(options.iter().map(String::as_str))
        {
            self.effects.outline.add_word(word);
        }

        let work = command
            .launched_name()
            .filter(|_| shows_names)
            .and_then(plain_name);
        if let Some(work) = work {
            self.effects.outline.add_word(&work);
        }

        let operands = spec.target_operands(invocation).iter().enumerate();
        let operands = operands.filter(|(_, operand)| {
            !command.may_be_secret(operand) || follows_one_of(command, operand, &options)
        });
        let operands = operands.filter_map(|(index, operand)| match index {
            0 => self.shown_target(operand.text),
            _ => self.shown_target(destination(operand.text)),
        });
        let named = self.named_targets(command).into_iter();
        let named = named.filter(|target| match target.form {
            TargetForm::Option => true,
            // Any program gets the variables of the line.
            TargetForm::Variable => spec.remote,
            TargetForm::Attached => false,
        });
        let targets: Vec<_> = operands
            .chain(named.filter_map(|target| target.shown))
            .collect();

        for target in targets {
            self.effects.outline.add_target(&target);
        }
        outer
    }
}

/// Returns what the log may show of a program, a script, or a task such as `db:seed`.
fn plain_name(word: &str) -> Option<String> {
    let file = word.rsplit(['/', '\\']).next()?;
    let is_data =
        word.contains("://") || word.contains('=') || (file.contains(':') && file.contains('@'));

    let name = program_name(word);
    let is_plain = !file.contains(char::is_uppercase) && may_be_named(&name.replace(':', "-"));
    (is_plain && !is_data).then_some(name)
}

/// An unknown program is named if it is a script's file name, or a plain word in lower case.
fn may_be_named(name: &str) -> bool {
    let stem = SCRIPT_ENDINGS
        .iter()
        .find_map(|ending| name.strip_suffix(ending));
    let is_plain = |letter: char| {
        letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-_".contains(letter)
    };

    name.len() <= NAME_BYTES_MAX
        && stem.unwrap_or(name).chars().all(is_plain)
        && name.starts_with(char::is_alphanumeric)
        && (stem.is_some() || name.matches(char::is_numeric).count() <= DIGITS_MAX)
}

/// Returns whether an operand follows an option that the table knows to take no value.
fn follows_one_of(command: &Command<'_>, operand: &Operand<'_>, options: &[String]) -> bool {
    let before = operand
        .position
        .checked_sub(1)
        .and_then(|position| command.words.get(position));
    before.is_some_and(|before| options.contains(before))
}

/// Returns the branch that a refspec such as `+HEAD:main` writes to.
fn destination(operand: &str) -> &str {
    match operand.rsplit_once(':') {
        Some((source, branch)) if !source.contains([':', '@']) && !branch.starts_with('/') => {
            branch
        }
        Some(_) | None => operand.trim_start_matches('+'),
    }
}
