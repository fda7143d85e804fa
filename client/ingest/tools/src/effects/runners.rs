//! Finds the command that a program runs among its operands.
//!
//! The table says where that command begins for a runner such as `npx`. Anywhere else, an operand
//! that names a known program may as well be a subcommand or a file, so its effects are only a
//! guess. A guess can hold a call, but never denies one.

use super::{Command, Context, LineEffects, Stream, Walker};
use crate::program::{Effect, Operand, ProgramKind, program_name};

/// A program may run one that is among this many operands.
const OPERANDS_SEARCHED_MAX: usize = 12;
/// Options whose value may be a line for a shell.
const LINE_OPTIONS: [&str; 4] = ["-c", "--command", "--run", "--"];
/// Only a shell knows these names. As an operand, or as the name of a script, they are something
/// else.
const SHELL_BUILTINS: [&str; 3] = [".", "source", "start"];

pub(super) fn is_shell_builtin(name: &str) -> bool {
    SHELL_BUILTINS.contains(&name)
}

impl Walker<'_> {
    /// Runs the command among a program's operands, and returns what it prints. Returns `None` if
    /// no operand names a known program.
    ///
    /// `declared` is the operand at which the table says that the command begins.
    pub(super) fn run_operand(
        &mut self,
        command: &Command<'_>,
        declared: Option<usize>,
    ) -> Option<Stream> {
        let context = Context {
            is_production: command.is_production || command.context.is_production,
            ..command.context.clone()
        };
        let operands = &command.invocation.operands;
        let command_at = |operand: &Operand<'_>| {
            command
                .words
                .get(operand.position..)
                .filter(|words| self.is_command(words))
        };

        // An operand that may be an option's value leaves open where the command begins.
        let up_to_command = declared.and_then(|index| operands.get(..=index));
        let certain = up_to_command
            .filter(|operands| operands.iter().all(|operand| !operand.may_be_value))
            .and_then(<[_]>::last);
        if let Some(words) = certain.and_then(command_at) {
            return Some(self.run(words, &context));
        }

        let mut candidates: Vec<_> = operands
            .iter()
            .take(OPERANDS_SEARCHED_MAX)
            .filter_map(command_at)
            .collect();
        // In `git rm`, the second word is no program.
        if let Some(index) = candidates
            .iter()
            .position(|words| self.has_known_subcommand(words))
        {
            candidates.truncate(index + 1);
        }
        let lines: Vec<_> = command
            .words
            .windows(2)
            .filter_map(|pair| self.line_after_option(pair))
            .collect();
        if candidates.is_empty() && lines.is_empty() {
            return None;
        }

        self.guess(|walker| {
            for words in candidates {
                walker.run(words, &context);
            }
            for line in lines {
                walker.subshell(line, walker.dialect);
            }

            // It may also run none of them, and show the files that it names. Wrappers load such
            // files by an option.
            for operand in operands
                .iter()
                .filter(|operand| command.spec.kind.is_none() && !operand.may_be_value)
            {
                walker.read_file(walker.workspace.resolve(operand.text));
            }
        });
        Some(Stream::Unknown)
    }

    /// Keeps the effects that `read` finds apart from those that are certain.
    pub(super) fn guess(&mut self, read: impl FnOnce(&mut Self)) {
        if self.is_guessing {
            return read(self);
        }

        let earlier = self
            .effects
            .guessed
            .take()
            .map_or_else(LineEffects::default, |earlier| *earlier);
        let certain = std::mem::replace(self.effects, earlier);
        self.is_guessing = true;
        read(self);
        self.is_guessing = false;

        let guessed = std::mem::replace(self.effects, certain);
        self.effects.set_guessed(guessed);
    }

    fn line_after_option<'w>(&self, pair: &'w [String]) -> Option<&'w str> {
        let [option, line] = pair else { return None };
        let is_line = LINE_OPTIONS.contains(&option.as_str())
            && self.is_command(&line.split_whitespace().take(2).collect::<Vec<_>>());
        is_line.then_some(line)
    }

    pub(super) fn has_known_subcommand(&self, words: &[String]) -> bool {
        let [program, subcommand, ..] = words else {
            return false;
        };
        self.programs
            .find(&program_name(program))
            .is_some_and(|spec| spec.names_subcommand(subcommand))
    }

    /// Returns whether words are a known program that can have an effect, with its arguments.
    pub(super) fn is_command(&self, words: &[impl AsRef<str>]) -> bool {
        let [program, _, ..] = words else {
            return false;
        };
        if program.as_ref().contains(char::is_whitespace) {
            return false;
        }

        let name = program_name(program.as_ref());
        // Windows' `format` needs a drive. Without one, the word is the subcommand of a code
        // formatter.
        let is_formatter = name == "format"
            && !words
                .iter()
                .take(OPERANDS_SEARCHED_MAX)
                .any(|word| is_volume(word.as_ref()));
        let Some(spec) = self
            .programs
            .find(&name)
            .filter(|_| !is_shell_builtin(&name) && !is_formatter)
        else {
            return false;
        };

        match spec.kind {
            None | Some(ProgramKind::Names) => {
                spec.does.keys().any(|effect| *effect != Effect::Read)
            }
            // Many programs have subcommands of these names.
            Some(
                ProgramKind::Print
                | ProgramKind::Environment
                | ProgramKind::Write
                | ProgramKind::Eval
                | ProgramKind::ChangeDirectory,
            ) => false,
            Some(_) => true,
        }
    }
}

fn is_volume(word: &str) -> bool {
    matches!(word.trim_end_matches('\\').as_bytes(), [_, b':']) || word.starts_with(r"\\?\Volume")
}
