//! The shells in which agents run a hook's command.

use std::{io, process::Stdio};

use anyhow::{Context as _, Result, bail};
use proofline_text::shell::quote;
use tokio::process::{Child, Command};

/// Without it, PowerShell takes a quoted program for a string.
const CALL_OPERATOR: &str = "& ";
/// PowerShell ends a literal string at any of these.
const SINGLE_QUOTES: [char; 5] = ['\'', '\u{2018}', '\u{2019}', '\u{201a}', '\u{201b}'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shell {
    Posix,
    /// The one shell that all agents and editors share on Windows. Lines must also suit version
    /// 5.1, which has no `||`, and Cursor, which pipes the input into their first statement.
    PowerShell,
}

impl Shell {
    /// Returns the shell of the system on which a program has this path.
    pub(crate) fn for_program(path: &str) -> Self {
        let is_for_windows = cfg!(windows)
            || has_drive(path)
            || path.contains('\\')
            || path.to_ascii_lowercase().ends_with(".exe");

        if is_for_windows && !path.starts_with('/') {
            Self::PowerShell
        } else {
            Self::Posix
        }
    }

    /// Returns the shell for which a line is written.
    pub(crate) fn from_syntax(line: &str) -> Self {
        if line.starts_with(CALL_OPERATOR) {
            Self::PowerShell
        } else {
            Self::Posix
        }
    }

    /// Returns the shell that an installed line gets, whichever it is written for.
    pub(crate) fn running(line: &str) -> Self {
        if cfg!(windows) || has_drive(line.trim_start_matches('"')) {
            Self::PowerShell
        } else {
            Self::from_syntax(line)
        }
    }

    /// Returns the line that runs a program with its arguments.
    pub(crate) fn line(self, words: &[&str]) -> String {
        let (start, quoted): (_, fn(&str) -> String) = match self {
            Self::Posix => ("", quote),
            Self::PowerShell => (CALL_OPERATOR, quote_for_powershell),
        };
        let words: Vec<_> = words.iter().copied().map(quoted).collect();
        format!("{start}{}", words.join(" "))
    }

    /// The end of a line that turns any failure into the exit code that blocks a call, also if the
    /// program is missing or killed. By itself, PowerShell turns every failure into 1.
    pub(crate) const fn or_block(self) -> &'static str {
        match self {
            Self::Posix => " || exit 2",
            Self::PowerShell => "; if ($LASTEXITCODE -ne 0) { exit 2 }",
        }
    }

    /// Starts a line, with pipes for its three streams.
    pub(crate) fn spawn(self, line: &str) -> Result<Child> {
        let (programs, options): (&[&str], &[&str]) = match self {
            Self::Posix => (&["/bin/sh"], &["-c"]),
            Self::PowerShell => (
                &["pwsh", "powershell"],
                &["-NoProfile", "-NonInteractive", "-Command"],
            ),
        };

        for program in programs {
            let spawned = Command::new(program)
                .args(options)
                .arg(line)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .kill_on_drop(true)
                .spawn();
            match spawned {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => return other.with_context(|| format!("cannot start {program}")),
            }
        }
        bail!(
            "the hook's shell is missing: install {}",
            programs.join(" or ")
        )
    }
}

fn has_drive(path: &str) -> bool {
    matches!(path.as_bytes(), [drive, b':', b'\\' | b'/', ..] if drive.is_ascii_alphabetic())
}

/// Double quotes would expand `$`, and not survive every agent's way to start the shell.
fn quote_for_powershell(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter == '-';
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }

    let mut escaped = String::new();
    for letter in word.chars() {
        escaped.push(letter);
        if SINGLE_QUOTES.contains(&letter) {
            escaped.push(letter);
        }
    }
    format!("'{escaped}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_of_the_program_selects_the_shell() {
        for path in [
            r"C:\a\guard.exe",
            "d:/guard",
            r"\\host\share\guard",
            "guard.EXE",
        ] {
            assert_eq!(Shell::for_program(path), Shell::PowerShell, "{path}");
        }
        for path in ["/usr/bin/guard", "/mnt/c/guard.exe", "guard"] {
            assert_eq!(Shell::for_program(path), Shell::Posix, "{path}");
        }
    }

    #[test]
    fn powershell_gets_literal_words() {
        assert_eq!(
            Shell::PowerShell.line(&[r"C:\O'Neil’s $dir\guard.exe", "--relay", "http://[::1]", ""]),
            r"& 'C:\O''Neil’’s $dir\guard.exe' --relay 'http://[::1]' ''"
        );
    }
}
