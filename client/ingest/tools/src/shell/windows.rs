//! Splits a line of PowerShell or `cmd` into commands. A backslash is an ordinary character in
//! both.

use std::{iter::Peekable, str::Chars};

use super::{Dialect, Extent, WORDS_MAX, line::ShellCommand};
use crate::verbs::has;

/// Returns the commands of a line in the order in which they run. A group in brackets or braces is
/// read as commands of its own, and leaves the word `$(…)` in its place. Variables are spelled as
/// in a POSIX shell.
pub(super) fn read(text: &str, dialect: Dialect) -> (Vec<ShellCommand>, Extent) {
    let mut reader = Reader {
        rest: text.chars().peekable(),
        dialect,
        found: Vec::new(),
        current: PartialCommand::default(),
        outer: Vec::new(),
        word_count: 0,
    };
    let mut extent = Extent::Whole;
    while let Some(character) = reader.rest.next() {
        if reader.word_count + reader.outer.len() > WORDS_MAX {
            extent = Extent::TooLong;
            break;
        }
        reader.step(character);
    }

    while reader.close_group() {}
    reader.end_command();
    (reader.found, extent)
}

fn is_keyword(word: &str) -> bool {
    has(
        "% ? catch do else elseif finally for foreach foreach-object if param switch try where where-object while",
        &word.to_lowercase(),
    )
}

struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    dialect: Dialect,
    found: Vec<ShellCommand>,
    current: PartialCommand,
    /// The commands around the groups that are open.
    outer: Vec<PartialCommand>,
    word_count: usize,
}

#[derive(Default)]
struct PartialCommand {
    command: ShellCommand,
    word: Option<String>,
    is_quoted: bool,
    /// The next word is a file that it reads or writes.
    redirection: Option<char>,
    /// PowerShell's `&` makes even a variable or a string a command.
    is_called: bool,
    /// The program of the group's first command.
    first_program: Option<String>,
}

impl Reader<'_> {
    fn step(&mut self, character: char) {
        let is_powershell = self.dialect == Dialect::PowerShell;
        match character {
            '`' if is_powershell => self.escape(),
            '^' if !is_powershell => self.escape(),
            '%' if !is_powershell => self.cmd_variable(),
            '$' if is_powershell && self.rest.next_if_eq(&'(').is_some() => self.open_group(),
            '$' if is_powershell => self.powershell_variable(),
            '"' => self.current.is_quoted = !self.is_closing_quote(),
            _ if self.current.is_quoted => self.push(character),
            '\'' if is_powershell => {
                self.mark_data();
                let text: String = self.rest.by_ref().take_while(|it| *it != '\'').collect();
                self.current.word.get_or_insert_default().push_str(&text);
            }
            '@' if is_powershell && self.rest.next_if_eq(&'\'').is_some() => self.here_string(),
            '[' | '@' | '!' | '-' if is_powershell => {
                self.mark_data();
                self.push(character);
            }
            '#' if is_powershell && self.current.word.is_none() => {
                while self.rest.next_if(|it| *it != '\n').is_some() {}
            }
            ' ' | '\t' | '\r' | ',' => self.end_word(),
            '(' => self.open_group(),
            '{' if is_powershell => self.open_group(),
            ')' | '}' => drop(self.close_group()),
            '<' | '>' => {
                self.current
                    .word
                    .take_if(|word| word.len() == 1 && word.contains(['1', '2', '*']));
                self.end_word();
                self.rest.next_if_eq(&'>');
                let names_stream = self
                    .rest
                    .next_if_eq(&'&')
                    .and_then(|_| self.rest.next())
                    .is_some();
                self.current.redirection = (!names_stream).then_some(character);
            }
            '|' if self.rest.next_if_eq(&'|').is_none() => {
                self.end_command();
                self.current.command.upstream = self.found.len().checked_sub(1);
            }
            '&' if is_powershell
                && self.current.command.words.is_empty()
                && self.rest.peek() != Some(&'&') =>
            {
                self.current.is_called = true
            }
            '\n' | ';' | '&' | '|' => {
                self.rest.next_if_eq(&'&');
                self.end_command();
            }
            _ => self.push(character),
        }
    }

    fn is_closing_quote(&mut self) -> bool {
        self.mark_data();
        self.current.word.get_or_insert_default();
        self.current.is_quoted
    }

    /// A PowerShell statement that begins with a string or a variable is an expression.
    fn mark_data(&mut self) {
        let is_first = self.current.command.words.is_empty() && self.current.word.is_none();
        self.current.command.is_data |=
            is_first && self.dialect == Dialect::PowerShell && !self.current.is_called;
    }

    fn push(&mut self, character: char) {
        self.current.word.get_or_insert_default().push(character);
    }

    fn escape(&mut self) {
        self.rest.next_if_eq(&'\r');
        if let Some(character) = self.rest.next().filter(|it| *it != '\n') {
            self.push(character);
        }
    }

    fn name(&mut self, is_part: impl Fn(&char) -> bool) -> String {
        std::iter::from_fn(|| self.rest.next_if(&is_part)).collect()
    }

    fn cmd_variable(&mut self) {
        let name = self.name(|it| it.is_alphanumeric() || *it == '_');
        self.rest.next_if_eq(&'%');
        self.current
            .word
            .get_or_insert_default()
            .push_str(&format!("${}", name.to_uppercase()));
    }

    fn powershell_variable(&mut self) {
        self.mark_data();
        let is_braced = self.rest.next_if_eq(&'{').is_some();
        let name = self
            .name(|it| it.is_alphanumeric() || "_:".contains(*it))
            .to_uppercase();
        self.rest.next_if(|it| is_braced && *it == '}');
        self.current
            .word
            .get_or_insert_default()
            .push_str(&format!("${}", name.strip_prefix("ENV:").unwrap_or(&name)));
    }

    /// Reads what follows `@'`, up to a line that begins with `'@`.
    fn here_string(&mut self) {
        self.mark_data();

        let mut text = String::new();
        while !text.ends_with("\n'@")
            && let Some(character) = self.rest.next()
        {
            text.push(character);
        }
        self.current
            .word
            .get_or_insert_default()
            .push_str(text.trim_end_matches("'@"));
    }

    fn open_group(&mut self) {
        // A keyword needs no blank before its bracket.
        if self.dialect == Dialect::PowerShell && self.current.command.words.is_empty() {
            self.current.word.take_if(|word| is_keyword(word));
        }

        self.mark_data();
        self.outer.push(std::mem::take(&mut self.current));
    }

    /// Returns `false` if no group is open.
    fn close_group(&mut self) -> bool {
        let Some(outer) = self.outer.pop() else {
            return false;
        };
        self.end_command();
        let program = std::mem::replace(&mut self.current, outer)
            .first_program
            .unwrap_or_default();
        self.current
            .word
            .get_or_insert_default()
            .push_str(&format!("$({program})"));
        true
    }

    fn end_word(&mut self) {
        let PartialCommand {
            command,
            word,
            redirection,
            ..
        } = &mut self.current;
        let Some(word) = word.take() else { return };
        self.word_count += 1;

        match (redirection.take(), command.words.as_slice()) {
            (Some(way), _) => command.redirections.push((way, word)),
            // `$name = value` is an assignment, and `$name = command …` also a command.
            (None, [name, equals]) if command.is_data && equals == "=" => {
                let name = name.trim_start_matches('$').to_owned();
                let is_command =
                    word.starts_with(char::is_alphabetic) && !word.contains([':', '/', '\\', ' ']);
                command.words = if is_command {
                    vec![format!("{name}=$({word})"), word]
                } else {
                    vec![format!("{name}={word}")]
                };
                command.is_data = !is_command;
            }
            (None, [])
                if self.dialect == Dialect::PowerShell
                    && has("do else if while", &word.to_lowercase()) => {}
            (None, _) => command.words.push(word),
        }
    }

    fn end_command(&mut self) {
        self.end_word();
        let PartialCommand {
            command,
            first_program,
            ..
        } = std::mem::take(&mut self.current);
        self.current.first_program = first_program.or_else(|| {
            command
                .words
                .first()
                .map(|word| word.chars().take(64).collect())
        });
        if !command.words.is_empty() || !command.redirections.is_empty() {
            self.found.push(ShellCommand {
                position: self.found.len(),
                ..command
            });
        }
    }
}
