//! Splits shell lines into commands, and normalizes them for the conditions of a map that match
//! `commands`.
//!
//! This is not a shell: commands that are only assembled at run time are not found. Any input,
//! valid or not, is parsed in linear time.

mod line;
mod windows;

use std::collections::VecDeque;

use serde::Deserialize;
use serde_json::Value;

use self::line::LineParser;
pub(crate) use self::line::ShellCommand;
use crate::workspace::Workspace;

/// The most words of a call that are read. Each takes about a kilobyte until the call is judged.
pub(crate) const WORDS_MAX: usize = 20_000;
/// Stands for a blank inside a word: `\s` matches it, a plain blank does not.
const BLANK_WITHIN: char = '\u{a0}';
/// Commands in a pipe that are shown in front of one that reads from it.
const UPSTREAM_MAX: usize = 8;
/// How many times the length of a line may be read again, because there are lines in it.
const REPARSE_FACTOR_MAX: usize = 16;
/// Places at which one command may begin.
const START_POSITIONS_MAX: usize = 32;
/// Words behind a program that runs another one among which that begins: options come first.
const REACH: usize = 12;

/// Programs that run what their arguments say.
const RUNNERS: [&str; 23] = [
    "builtin", "busybox", "chroot", "command", "doas", "env", "exec", "ionice", "nice", "nohup",
    "nsenter", "parallel", "runuser", "setsid", "ssh", "stdbuf", "strace", "su", "sudo", "time",
    "timeout", "unbuffer", "xargs",
];
/// Programs of which an argument with blanks is a line of its own.
const RUNNERS_OF_LINES: [&str; 8] = [
    "parallel", "runuser", "script", "ssh", "su", "trap", "watch", "wsl",
];
const SHELLS: [&str; 10] = [
    "ash",
    "bash",
    "dash",
    "fish",
    "ksh",
    "powershell",
    "pwsh",
    "sh",
    "tcsh",
    "zsh",
];
/// Options behind which a command begins.
const RUNNING_OPTIONS: [&str; 5] = ["--exec", "-exec", "-execdir", "-ok", "-okdir"];
/// Words of the shell itself in front of a command.
const BEFORE_COMMANDS: [&str; 9] = [
    "!", "do", "elif", "else", "if", "then", "until", "while", "{",
];

/// The language of a shell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Dialect {
    #[default]
    Posix,
    PowerShell,
    Cmd,
    /// PowerShell if the working directory is on a Windows drive, and POSIX otherwise.
    Native,
}

/// How much of a line was read as it would run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    Whole,
    TooDeep,
    /// What follows the first [`WORDS_MAX`] words is left out.
    TooLong,
}

/// Returns the commands of a line.
pub(crate) fn parse(line: &str, dialect: Dialect) -> (Vec<ShellCommand>, Extent) {
    match dialect {
        Dialect::Posix | Dialect::Native => LineParser::read(line),
        Dialect::PowerShell | Dialect::Cmd => windows::read(line, dialect),
    }
}

/// Returns the commands of what a tool hands to a shell: a line, or the words of one command.
///
/// A command is its program name and arguments, separated by single spaces, unquoted and with
/// normalized paths. After `sudo` and similar wrappers, each possible start is also listed alone. A
/// command that reads from a pipe is also listed after its producer, joined by ` | `. Redirections
/// are listed as `< PATH` and `> PATH`.
pub(crate) fn commands(given: &Value) -> Vec<String> {
    let mut spelling = CommandNormalizer::default();
    let mut budget = 0;
    match given {
        Value::String(line) => {
            budget = line.len().saturating_mul(REPARSE_FACTOR_MAX);
            spelling.lines.push_back(line.clone());
        }
        Value::Array(words) => {
            let words: Vec<String> = words
                .iter()
                .filter_map(Value::as_str)
                .take(WORDS_MAX)
                .map(str::to_owned)
                .collect();
            budget = words
                .iter()
                .map(String::len)
                .sum::<usize>()
                .saturating_mul(REPARSE_FACTOR_MAX);
            spelling.add(&[ShellCommand {
                words,
                ..ShellCommand::default()
            }]);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => (),
    }
    while spelling.commands.len() <= WORDS_MAX * START_POSITIONS_MAX
        && let Some(line) = spelling.lines.pop_front()
    {
        let Some(left) = budget.checked_sub(line.len()) else {
            break;
        };
        budget = left;
        spelling.add(&LineParser::read(&line).0);
    }
    spelling.commands
}

/// The normalized commands so far, and the nested lines that remain to be parsed.
#[derive(Debug, Default)]
struct CommandNormalizer {
    commands: Vec<String>,
    lines: VecDeque<String>,
}

impl CommandNormalizer {
    fn add(&mut self, line: &[ShellCommand]) {
        for (at, command) in line.iter().enumerate() {
            self.commands.extend(
                command
                    .redirections
                    .iter()
                    .map(|(way, path)| format!("{way} {}", normalize_word(path))),
            );
            let upstream = upstream(line, at);
            for beginning in start_positions(&command.words) {
                let words = command.words.get(beginning..).unwrap_or_default();
                let Some((first, rest)) = words.split_first() else {
                    continue;
                };
                let alone = std::iter::once(normalize_word(program(first)))
                    .chain(rest.iter().map(|word| normalize_word(word)));
                let alone = alone.collect::<Vec<_>>().join(" ");
                self.commands
                    .extend((!upstream.is_empty()).then(|| format!("{upstream}{alone}")));
                self.commands.push(alone);
                self.lines
                    .extend(lines(program(first), rest, &command.texts));
            }
        }
    }
}

/// Returns what a command reads from a pipe, with the pipe behind it.
fn upstream(line: &[ShellCommand], at: usize) -> String {
    let before = line.get(..=at).unwrap_or_default().iter().rev();
    let piped = before
        .clone()
        .take(UPSTREAM_MAX)
        .take_while(|command| command.is_piped)
        .count();
    let mut shown: Vec<String> = before
        .skip(1)
        .take(piped)
        .map(|command| format!("{} | ", from_beginning(command)))
        .collect();
    shown.reverse();
    shown.concat()
}

fn from_beginning(command: &ShellCommand) -> String {
    let beginning = start_positions(&command.words)
        .first()
        .copied()
        .unwrap_or_default();
    let words = command.words.iter().skip(beginning).enumerate();
    words
        .map(|(at, word)| normalize_word(if at == 0 { program(word) } else { word }))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns the places of the words with which a command may begin.
fn start_positions(words: &[String]) -> Vec<usize> {
    let is_before =
        |word: &&String| BEFORE_COMMANDS.contains(&word.as_str()) || is_assignment(word);
    let mut found = vec![words.iter().take_while(is_before).count()];
    found.extend(
        words
            .iter()
            .enumerate()
            .filter(|(_, word)| RUNNING_OPTIONS.contains(&word.as_str()))
            .map(|(at, _)| at + 1),
    );
    let mut next = 0;
    while let Some(&at) = found
        .get(next)
        .filter(|_| found.len() < START_POSITIONS_MAX)
    {
        next += 1;
        if words
            .get(at)
            .is_some_and(|word| RUNNERS.contains(&program(word)))
        {
            let behind = words
                .iter()
                .enumerate()
                .skip(at + 1)
                .take(REACH)
                .filter(|(_, word)| !word.starts_with('-'));
            let new: Vec<usize> = behind
                .map(|(at, _)| at)
                .filter(|at| !found.contains(at))
                .collect();
            found.extend(new);
        }
    }
    found
}

pub(crate) fn is_assignment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| {
        !name.is_empty()
            && name
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || it == '_')
    })
}

/// Returns the lines that a program is given to run.
fn lines(program: &str, words: &[String], texts: &[String]) -> Vec<String> {
    let has_blanks = |word: &&String| word.contains(char::is_whitespace);
    if SHELLS.contains(&program) {
        let is_command_option =
            |word: &String| word.starts_with('-') && word.to_ascii_lowercase().contains('c');
        let behind = |at: usize| {
            words
                .iter()
                .skip(at + 1)
                .find(|word| !word.starts_with('-'))
        };
        let options = words
            .iter()
            .enumerate()
            .filter(|(_, word)| is_command_option(word));
        return options
            .filter_map(|(at, _)| behind(at))
            .chain(texts)
            .cloned()
            .collect();
    }
    match program {
        "eval" => vec![words.join(" ")],
        _ if RUNNERS_OF_LINES.contains(&program) => words
            .iter()
            .filter(has_blanks)
            .chain(texts)
            .cloned()
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the name of a program, wherever it lies.
fn program(word: &str) -> &str {
    if word.contains(char::is_whitespace) || word.contains("$(") {
        return word;
    }
    let name = word.rsplit(['/', '\\']).next().unwrap_or(word);
    name.strip_suffix(".exe").unwrap_or(name)
}

fn normalize_word(word: &str) -> String {
    if word.contains(char::is_whitespace) {
        return word.replace(char::is_whitespace, &BLANK_WITHIN.to_string());
    }
    let (option, value) = word
        .split_once('=')
        .map_or((None, word), |(option, value)| (Some(option), value));
    let is_path =
        !value.contains("://") && (value.contains('/') || value.starts_with(['~', '.', '$']));
    match option {
        _ if !is_path => word.to_owned(),
        Some(option) => format!("{option}={}", Workspace::default().spell(value)),
        None => Workspace::default().spell(value),
    }
}

#[cfg(test)]
mod tests;
