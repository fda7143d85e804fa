//! Names a command in the outline of its call, and as a risk.
//!
//! Invariant: only words of the table of programs, declared targets, and the plain names of
//! programs, scripts and tasks are shown.

use proofline_proto::risk::Risk;

use super::{Command, Walker, database::HOST_VARIABLES, naming::TargetForm};
use crate::{
    outline::OuterStep,
    program::{Effect, Operand, ProgramKind, ProgramSpec, program_name},
};

/// Stands for a program whose name may be a secret.
const UNNAMED: &str = "?";
const NAME_BYTES_MAX: usize = 40;
/// A word with more digits is no plain word.
const DIGITS_MAX: usize = 2;
/// With these a command reaches more than its step names, or something else.
const WIDENING_GIT_OPTIONS: [&str; 7] = [
    "-c",
    "--all",
    "--branches",
    "--exec",
    "--follow-tags",
    "--receive-pack",
    "--repo",
];
const REROUTING_OPTIONS: [&str; 6] = [
    "-K",
    "-x",
    "--config",
    "--connect-to",
    "--proxy",
    "--resolve",
];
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

        let mut options = spec.deciding_options(invocation);
        let subcommand = spec.subcommand(invocation);

        // `git push origin :topic` deletes that branch.
        let deletes = |word: &str| {
            word.trim_start_matches('+')
                .strip_prefix(':')
                .is_some_and(|it| !it.is_empty())
        };
        if command.name == "git"
            && invocation.texts().next() == Some("push")
            && invocation.texts().any(deletes)
        {
            options.push("--delete".to_owned());
        }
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

    /// Names the risk of a command by its step so far. Returns `None` if the step leaves out what
    /// the command acts on, because the same name would then stand for any target.
    pub(super) fn risk_of_step(&self, command: &Command<'_>, effect: Effect) -> Option<Risk> {
        if self.is_guessing || self.is_on_server || self.hides_a_target(command) {
            return None;
        }
        let step = self.effects.outline.current_step()?;
        if step.is_empty() || step.starts_with(UNNAMED) {
            return None;
        }

        // `git push origin +v1` has the step of `git push origin v1`.
        let suffix = if effect == Effect::Rewrite {
            " (rewrite)"
        } else {
            ""
        };
        Some(Risk {
            name: format!("{step}{suffix}"),
            repository: self.repository_of(command),
        })
    }

    fn hides_a_target(&self, command: &Command<'_>) -> bool {
        let (spec, invocation) = (command.spec, &command.invocation);
        let is_download = spec.kind == Some(ProgramKind::Download);
        let is_unshown = |word: &str| {
            word.starts_with(['$', '`'])
                || word.contains("host=")
                || (word.contains("://") && !is_download)
        };

        let declared = spec.target_operands(invocation);
        let has_hidden_operand = declared.iter().any(|operand| {
            command.may_be_secret(operand) || self.shown_target(destination(operand.text)).is_none()
        });
        let has_hidden_option = self.named_targets(command).iter().any(|target| {
            target.shown.is_none()
                || match target.form {
                    TargetForm::Option => false,
                    TargetForm::Variable => !spec.remote,
                    TargetForm::Attached => true,
                }
        });

        has_hidden_operand
            || has_hidden_option
            || (command.name == "git" && invocation.has(&WIDENING_GIT_OPTIONS))
            || (is_download && invocation.has(&REROUTING_OPTIONS))
            || invocation.texts().any(is_unshown)
            || invocation
                .values(&spec.target)
                .any(|it| it.contains(char::is_whitespace))
            || HOST_VARIABLES
                .iter()
                .any(|name| self.variables.is_set(name))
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
