//! Splits a shell line into commands: words, quotes, operators, substitutions and here-documents.

use super::{Extent, WORDS_MAX};

/// Deepest substitution that is read as one; the commands of what lies deeper are found as if it
/// stood beside it.
const DEPTH_MAX: usize = 32;
/// What ends a compound command, and is none itself.
const ENDS: [&str; 4] = ["}", "done", "esac", "fi"];

/// One command, without its quotes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShellCommand {
    pub(crate) words: Vec<String>,
    /// The files that it reads (`<`) and writes (`>`).
    pub(crate) redirections: Vec<(char, String)>,
    /// What it is given to read in the line itself.
    pub(crate) texts: Vec<String>,
    /// It reads what the command before it writes.
    pub(super) is_piped: bool,
    /// Here-documents that it reads, by their places.
    pub(super) documents: Vec<usize>,
    /// The index of the command that writes into its pipe.
    pub(crate) upstream: Option<usize>,
    /// Commands run in the order of their positions.
    pub(crate) position: usize,
    /// The subshells that it runs in, the outermost first.
    pub(crate) subshells: Vec<usize>,
    /// It is arithmetic, the elements of an array, or an expression of PowerShell.
    pub(crate) is_data: bool,
}

/// A here-document, whose text starts on the line after its operator.
#[derive(Debug)]
struct HereDocument {
    ends: String,
    /// Commands in it are run.
    is_open: bool,
    text: String,
}

/// A left-to-right parser of one line.
#[derive(Debug)]
pub(super) struct LineParser<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    found: Vec<ShellCommand>,
    documents: Vec<HereDocument>,
    /// Here-documents whose text was read.
    documents_read: usize,
    /// The positions of the brackets that are open, and whether each holds data.
    subshells: Vec<(usize, bool)>,
    /// Something was nested too deeply to be read as it would run.
    is_too_deep: bool,
    /// The words so far, with those of the lines around this one.
    word_count: usize,
}

/// Whether a list of commands is inside `$(...)`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ListKind {
    Substitution,
    Plain,
}

impl<'a> LineParser<'a> {
    /// Returns the commands of a line, those inside of others first.
    pub(super) fn read(text: &'a str) -> (Vec<ShellCommand>, Extent) {
        let mut line = Self::new(text, 0);
        line.list(ListKind::Plain);
        let extent = if line.word_count > WORDS_MAX {
            Extent::TooLong
        } else if line.is_too_deep {
            Extent::TooDeep
        } else {
            Extent::Whole
        };

        let mut commands = line.finish();
        commands
            .iter_mut()
            .enumerate()
            .for_each(|(index, command)| {
                command.upstream = index.checked_sub(1).filter(|_| command.is_piped)
            });
        (commands, extent)
    }

    fn new(text: &'a str, depth: usize) -> Self {
        Self {
            text,
            at: 0,
            depth,
            found: Vec::new(),
            documents: Vec::new(),
            documents_read: 0,
            subshells: Vec::new(),
            is_too_deep: false,
            word_count: 0,
        }
    }

    fn finish(mut self) -> Vec<ShellCommand> {
        for command in &mut self.found {
            let documents = command
                .documents
                .drain(..)
                .filter_map(|at| self.documents.get(at));
            command.texts.extend(documents.map(|it| it.text.clone()));
        }
        self.found
    }

    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn bump(&mut self) -> Option<char> {
        let it = self.peek()?;
        self.at += it.len_utf8();
        Some(it)
    }

    /// Steps over a text if it comes next.
    fn eat(&mut self, text: &str) -> bool {
        let comes = self.rest().starts_with(text);
        self.at += if comes { text.len() } else { 0 };
        comes
    }

    /// Reads commands up to the end, or up to the bracket that closes a substitution.
    fn list(&mut self, list_kind: ListKind) {
        let (mut commands, mut command, mut open) = (Vec::new(), ShellCommand::default(), 0_usize);
        let outer = self.subshells.len();
        while let Some(it) = self.peek() {
            match it {
                _ if self.word_count > WORDS_MAX => self.at = self.text.len(),
                ' ' | '\t' | '\r' => drop(self.bump()),
                // A line continuation.
                '\\' if self.eat("\\\n") => (),
                '#' => self.at += self.rest().find('\n').unwrap_or(self.rest().len()),
                '<' | '>' if !self.opens_process() => self.redirection(&mut command),
                '&' if self.rest().starts_with("&>") => drop(self.bump()),
                '\n' | ';' | '&' | '|' | '(' | ')' => {
                    self.bump();
                    let is_pipe = it == '|' && !self.eat("|");
                    self.place(&mut command);
                    end(&mut commands, &mut command, is_pipe);
                    match it {
                        '\n' => self.read_documents(),
                        '(' => {
                            open += 1;
                            self.open_subshell();
                        }
                        ')' if list_kind == ListKind::Substitution && open == 0 => break,
                        ')' => {
                            open = open.saturating_sub(1);
                            self.subshells.truncate(outer + open);
                        }
                        // `&&`, and `|&`, which is a pipe, too.
                        _ => drop(self.eat("&")),
                    }
                }
                _ => {
                    let word = self.word();
                    command.words.push(word);
                }
            }
        }
        self.place(&mut command);
        end(&mut commands, &mut command, false);
        self.subshells.truncate(outer);
        self.found.append(&mut commands);
    }

    /// Notes the bracket that was just read.
    fn open_subshell(&mut self) {
        let holds_data = self
            .text
            .get(..self.at)
            .is_some_and(|before| before.ends_with("((") || before.ends_with("=("));
        self.is_too_deep |= self.subshells.len() >= DEPTH_MAX;
        self.subshells
            .extend((self.subshells.len() < DEPTH_MAX).then_some((self.at, holds_data)));
    }

    /// Gives a command that ends here its position and its subshells.
    fn place(&self, command: &mut ShellCommand) {
        (command.position, command.is_data) = (
            self.at,
            self.subshells
                .last()
                .is_some_and(|(_, holds_data)| *holds_data),
        );
        command.subshells = self
            .subshells
            .iter()
            .map(|(position, _)| *position)
            .collect();
    }

    fn opens_process(&self) -> bool {
        self.depth < DEPTH_MAX && (self.rest().starts_with("<(") || self.rest().starts_with(">("))
    }

    fn word(&mut self) -> String {
        self.word_count += 1;

        let mut word = String::new();
        while let Some(it) = self.peek() {
            match it {
                ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '(' | ')' => break,
                '<' | '>' if !self.opens_process() => break,
                '<' | '>' => {
                    self.bump();
                    word.push(it);
                    self.substitution(&mut word);
                }
                '$' if self.eat("$'") => self.verbatim(&mut word, Escapes::Read),
                // A text that may be translated: otherwise like any other in quotes.
                '$' if self.eat("$\"") => self.quoted(&mut word, Some('"')),
                '$' => self.expansion(&mut word),
                '`' => self.old_substitution(&mut word),
                '\'' => {
                    self.bump();
                    self.verbatim(&mut word, Escapes::AsTheyAre);
                }
                '"' => {
                    self.bump();
                    self.quoted(&mut word, Some('"'));
                }
                '\\' => {
                    self.bump();
                    word.extend(self.bump().filter(|it| *it != '\n'));
                }
                it => {
                    self.bump();
                    word.push(it);
                }
            }
        }
        word
    }

    fn verbatim(&mut self, word: &mut String, escapes: Escapes) {
        while let Some(it) = self.bump() {
            match it {
                '\'' => break,
                '\\' if escapes == Escapes::Read => word.extend(
                    self.bump()
                        .map(|it| if matches!(it, 'n' | 't') { ' ' } else { it }),
                ),
                it => word.push(it),
            }
        }
    }

    /// Reads a text in which commands are run, up to the quote that ends it.
    fn quoted(&mut self, word: &mut String, ends: Option<char>) {
        while let Some(it) = self.peek() {
            match it {
                '$' => self.expansion(word),
                '`' => self.old_substitution(word),
                it => {
                    self.bump();
                    match it {
                        it if Some(it) == ends => break,
                        '\\' => match self.bump() {
                            Some('\n') | None => (),
                            Some(it @ ('"' | '\\' | '$' | '`')) => word.push(it),
                            Some(it) => word.extend(['\\', it]),
                        },
                        it => word.push(it),
                    }
                }
            }
        }
    }

    /// Parses a `$` expansion. A variable is kept literally, because its value is unknown.
    fn expansion(&mut self, word: &mut String) {
        self.bump();
        word.push('$');
        if self.peek() == Some('(') && self.depth < DEPTH_MAX {
            self.substitution(word);
        } else if self.eat("{") {
            let inside = self.rest().split('}').next().unwrap_or_default();
            self.at += inside.len();
            self.eat("}");
            // A default may hold a substitution.
            if inside.contains("$(") || inside.contains('`') {
                self.read_inside(inside, |line| line.quoted(&mut String::new(), None));
            }
            let is_name = inside
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || it == '_');
            word.push_str(&if is_name {
                inside.to_owned()
            } else {
                format!("{{{inside}}}")
            });
        }
    }

    /// Reads the commands in brackets, whose text stays in the word.
    fn substitution(&mut self, word: &mut String) {
        let from = self.at;
        self.bump();
        let outer = self.subshells.len();
        self.depth += 1;
        self.open_subshell();
        self.is_too_deep |= self.depth == DEPTH_MAX;
        self.list(ListKind::Substitution);
        self.subshells.truncate(outer);
        self.depth -= 1;
        word.push_str(self.text.get(from..self.at).unwrap_or_default());
    }

    /// Reads commands between backticks, and writes them in brackets.
    fn old_substitution(&mut self, word: &mut String) {
        self.bump();
        let mut inside = String::new();
        while let Some(it) = self.bump() {
            match it {
                '`' => break,
                '\\' => inside.extend(self.bump()),
                it => inside.push(it),
            }
        }
        self.read_inside(&inside, |line| line.list(ListKind::Plain));
        word.push_str(&format!("$({inside})"));
    }

    fn read_inside(&mut self, text: &str, read: impl FnOnce(&mut LineParser<'_>)) {
        if self.depth < DEPTH_MAX {
            let mut line = LineParser::new(text, self.depth + 1);
            line.word_count = self.word_count;
            read(&mut line);
            self.word_count = line.word_count;
            self.is_too_deep |= line.is_too_deep || self.depth + 1 == DEPTH_MAX;
            for mut command in line.finish() {
                let is_data = command.is_data;
                self.place(&mut command);
                command.subshells.push(self.at);
                self.found.push(ShellCommand { is_data, ..command });
            }
        }
    }

    fn redirection(&mut self, command: &mut ShellCommand) {
        // A number right in front of it says which stream is meant.
        let before = self
            .text
            .get(..self.at)
            .and_then(|text| text.chars().next_back());
        if before.is_some_and(|it| it.is_ascii_digit())
            && command.words.last().is_some_and(|word| is_number(word))
        {
            command.words.pop();
        }
        if self.eat("<<<") {
            let text = self.next_word();
            command.texts.push(text);
        } else if self.eat("<<") {
            self.eat("-");
            let from = self.at;
            let ends = self.next_word();
            let is_open = !self
                .text
                .get(from..self.at)
                .unwrap_or_default()
                .contains(['\'', '"', '\\']);
            command.documents.push(self.documents.len());
            self.documents.push(HereDocument {
                ends,
                is_open,
                text: String::new(),
            });
        } else {
            let way = if self.bump() == Some('<') { '<' } else { '>' };
            let names_stream = [">", "|", "&"]
                .map(|sign| self.eat(sign))
                .ends_with(&[true]);
            let file = self.next_word();
            if !file.is_empty() && !(names_stream && (is_number(&file) || file == "-")) {
                command.redirections.push((way, file));
            }
        }
    }

    fn next_word(&mut self) -> String {
        while self.eat(" ") || self.eat("\t") {}
        self.word()
    }

    fn read_documents(&mut self) {
        while let Some(document) = self.documents.get(self.documents_read) {
            let (ends, is_open) = (document.ends.clone(), document.is_open);
            let mut text = String::new();
            while !self.rest().is_empty() {
                let line = self.rest().split_inclusive('\n').next().unwrap_or_default();
                self.at += line.len();
                if line.trim_start_matches('\t').trim_end_matches(['\r', '\n']) == ends {
                    break;
                }
                text.push_str(line);
            }
            if is_open {
                self.read_inside(&text, |line| line.quoted(&mut String::new(), None));
            }
            if let Some(document) = self.documents.get_mut(self.documents_read) {
                document.text = text;
            }
            self.documents_read += 1;
        }
    }
}

/// Whether a backslash in single quotes means something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Escapes {
    Read,
    AsTheyAre,
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|it| it.is_ascii_digit())
}

fn end(commands: &mut Vec<ShellCommand>, command: &mut ShellCommand, pipes: bool) {
    let mut ended = std::mem::take(command);
    if matches!(ended.words.as_slice(), [word] if ENDS.contains(&word.as_str())) {
        ended.words.clear();
    }
    // Brackets and ends of loops lie between a pipe and what writes into it.
    command.is_piped = pipes || (ended.words.is_empty() && ended.is_piped);
    match commands.last_mut() {
        // Their suffix applies to their content.
        Some(last) if ended.words.is_empty() => last.redirections.append(&mut ended.redirections),
        None if ended.words.is_empty() && ended.redirections.is_empty() => (),
        Some(_) | None => commands.push(ended),
    }
}
