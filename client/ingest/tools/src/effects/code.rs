//! Programs that run code: shells and interpreters.

use std::sync::LazyLock;

use regex::bytes::Regex;

use super::{Command, Context, Stream, Walker, secret_names::is_secret_name};
use crate::{
    file_url,
    program::{Effect, Invocation, ProgramKind, program_name},
    shell::Dialect,
    verbs::has,
    workspace::FilePath,
};

/// A constant pattern, which is compiled on first use.
struct Pattern(LazyLock<Regex>);

macro_rules! pattern {
    ($($part:literal)+) => {
        Pattern(LazyLock::new(|| {
            Regex::new(concat!("(?-u)", $($part),+)).expect("the constant pattern is valid")
        }))
    };
}

impl Pattern {
    fn is_in(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }
}

static DOWNLOAD: Pattern = pattern!(
    r"(?i)[$<]\(\s*(sudo\s+)?(curl|wget|irm|iwr|invoke-restmethod|invoke-webrequest|new-object)\b|\.downloadstring\b"
);
/// These three are matched against code without its strings and comments.
static DELETES: Pattern = pattern!(
    r"\b(rmtree|removedirs|rmdir|rmdirSync|rmSync|unlink|unlinkSync|rimraf|send2trash|rm_rf?|remove_tree|emptyDir(Sync)?|removeSync)\b"
    r"|\b(os|Deno|fse?|File)\.(remove|delete)\b|\brm\s*\(|\bimport\b[\w\s,{]*\b(rm|remove)\b"
);
static STARTS_PROGRAMS: Pattern = pattern!(
    r"\b(subprocess|popen|Popen|execSync|execFile(Sync)?|spawn(Sync|[lv]p?e?)?|posix_spawn|execa|exec[lv]p?e?|shell_exec|passthru|proc_open|pexpect|Open3)\b"
    r"|(^|[^.\w]|\bos\.|Kernel\.)system\b\s*[(\x22']|\bfrom\s+os\s+import\b[\w\s,]*(system|\*)|\b(Deno\.(Command|run)|Bun\.\$)"
);
static RUNS_TEXT: Pattern = pattern!(
    r"(^|[^.\w])(eval|exec|__import__|Function)\s*\(|\b(importlib|ctypes|runInThisContext|runInNewContext)\b"
    r"|\bgetattr\s*\(\s*(os|shutil|__builtins__)|\brequire\s*\(\s*[\w`]"
);
/// JavaScript's way to name a module's function at run time. In Python it indexes a list.
static COMPUTED_MEMBER: Pattern = pattern!(r"\b(fs|os)\s*\[");
static WRITES: Pattern = pattern!(
    r#"\b(write_text|write_bytes|writeFile|appendFile|copyFile|rename|shutil\.(copy|move))|\bopen\s*\(.*['"][wa]"#
);
static PRINTS_ENVIRONMENT: Pattern = pattern!(r"\b(os\.environ|process\.env)\s*(\)|\.items|$|;|:)");
static RUNS_SQL: Pattern = pattern!(r"\.(exec|execute\w*|prepare|query|run)\s*\(");
static DOTNET_CALL: Pattern =
    pattern!(r"(?i)\]::(delete|start|invoke|create|load)|\.(delete|kill|invoke)\$\(");

/// Code that decodes text, uses the network or the registry, or names files that are not in its strings.
static REACHES_OUT: Pattern = pattern!(
    r"(?i)base64|b64decode|fromhex|\b(atob|chr|fromCharCode|codecs|zlib|requests|urllib\d?|https?|httpx|socket|fetch|axios|net|boto3|paramiko|smtplib)\b"
    r"|\b(home|homedir|stdin|input|argv|read\w*|registry)\b|io\.(file|directory)\b"
);

/// The .NET types whose static methods only compute.
const PURE_TYPES: &str = "array char datetime datetimeoffset decimal double guid int int32 int64 math path regex string timespan uri version";

fn calls_unknown_type(word: &str) -> bool {
    let mut calls = word.match_indices("]::").map(|(end, _)| word.split_at(end));
    calls.any(|(before, after)| {
        let name = before.rsplit(['[', '.', ':']).next().unwrap_or(before);
        after.contains("$(") && !has(PURE_TYPES, &name.to_lowercase())
    })
}

pub(super) fn is_download(text: &str) -> bool {
    DOWNLOAD.is_in(text)
}

impl Walker<'_> {
    /// Handles a program that is not named by a plain word: a variable, a substitution, or a script
    /// that the line has written.
    pub(super) fn run_indirect(
        &mut self,
        program: &str,
        words: &[String],
        context: &Context<'_>,
    ) -> bool {
        let name = program.rsplit(['/', '\\']).next().unwrap_or(program);
        if program.starts_with(['$', '<']) && is_download(program) {
            self.run_script(&Stream::Download, self.dialect);
        } else if self.workspace.resolve(program) == FilePath::unknown().join(["_selected_"]) {
            // `xargs` makes a command of its input.
            self.not_understood("generated code");
        } else if name.contains('$') || (name.contains(')') && program.contains("$(")) {
            // The variable is often named after its program.
            let guessed = [&[name.trim_start_matches('$').to_lowercase()], words].concat();

            // Without arguments, the variable may hold a whole line.
            let is_generated = words.is_empty()
                || program.contains("$(")
                || matches!(context.input, Stream::Download);
            let is_local = !is_generated && self.seems_local(&guessed);
            self.unread("a program in a variable", is_local);
        } else if program.contains(' ') && !program.contains(['/', '\\'])
            || program
                .split_once(' ')
                .is_some_and(|(first, _)| self.programs.find(first).is_some())
        {
            // The value of a variable, which the shell splits into words.
            let words: Vec<_> = program
                .split_whitespace()
                .map(str::to_owned)
                .chain(words.iter().cloned())
                .collect();
            self.run(&words, &Context::default());
        } else if let Some(script) = self
            .written
            .get(&self.workspace.resolve(program))
            .filter(|_| program != name)
            .cloned()
        {
            match &script {
                Stream::Text(code)
                    if code.starts_with("#!")
                        && !code.lines().next().is_some_and(|line| line.contains("sh")) =>
                {
                    self.inline_code(name, code)
                }
                // It may be a program that the line has built.
                Stream::ExistingFile => return false,
                _ => self.run_script(
                    &script,
                    if name.ends_with(".ps1") {
                        Dialect::PowerShell
                    } else {
                        Dialect::Posix
                    },
                ),
            }
        } else {
            return false;
        }
        true
    }

    /// Reads what is no command: an assignment or expression of PowerShell, arithmetic, or the
    /// elements of an array.
    pub(super) fn expression(&mut self, words: &[String]) -> Stream {
        self.assign_all(words);
        if words.iter().any(|word| DOTNET_CALL.is_in(word)) {
            self.not_understood("a .NET call");
        } else if words.first().is_some_and(|word| word.starts_with('['))
            && words.iter().any(|word| calls_unknown_type(word))
        {
            self.unread(
                "a .NET call",
                !words.iter().any(|word| REACHES_OUT.is_in(word)),
            );
        }
        match words {
            [name]
                if self.dialect == Dialect::PowerShell
                    && name.starts_with('$')
                    && is_secret_name(name)
                    && !name.contains('(') =>
            {
                self.secret_variable(name.trim_start_matches('$'));
            }
            [word] if is_download(word) => return Stream::Download,
            [word] if !word.starts_with(['$', '[', '@']) => {
                return Stream::Text(word.as_str().into());
            }
            _ => {}
        }
        Stream::Unknown
    }

    pub(super) fn run_script(&mut self, script: &Stream, dialect: Dialect) {
        match script {
            Stream::Text(text) => self.subshell(text, dialect),
            Stream::Terminal | Stream::ExistingFile => {}
            Stream::Download => self.effects.add(
                Effect::RunDownload,
                "command:downloaded code".to_owned(),
                false,
            ),
            Stream::Paths(_) | Stream::Unknown => self.not_understood("generated code"),
        }
    }

    /// Returns the script that an operand names, or else the command's input.
    pub(super) fn script(&mut self, command: &Command<'_>, operand: Option<&str>) -> Stream {
        match operand.filter(|operand| !["-", "/dev/stdin"].contains(operand)) {
            Some(word) if word.starts_with("<(") => {
                if is_download(word) {
                    Stream::Download
                } else {
                    Stream::Unknown
                }
            }
            Some(word) => self
                .written
                .get(&self.workspace.resolve(word))
                .cloned()
                .unwrap_or(Stream::ExistingFile),
            None => command.context.input.clone(),
        }
    }

    pub(super) fn shell(&mut self, command: &Command<'_>) -> Stream {
        let first = command.invocation.operands.first();
        let options = Invocation::parse(
            command.spec,
            command
                .words
                .get(..first.map_or(usize::MAX, |it| it.position))
                .unwrap_or(command.words),
            self.dialect,
        );
        let operand = first.map(|operand| operand.text);
        match operand {
            _ if options.has(&["-n"]) => {}
            Some(line) if options.has(&["-c", "--command"]) => {
                for (number, value) in command.invocation.texts().skip(1).take(10).enumerate() {
                    self.assign(&number.to_string(), &[value.to_owned()]);
                }

                self.subshell(line, Dialect::Posix);
            }
            _ => {
                // `source .env` shows nothing, but the commands after it can.
                if let Some(file) =
                    operand.filter(|_| ["source", "."].contains(&command.name.as_str()))
                {
                    self.effects.record_read(&self.workspace.resolve(file));
                }
                let script = self.script(command, operand.filter(|_| !options.has(&["-s"])));
                self.run_script(&script, self.dialect);
            }
        }
        Stream::Unknown
    }

    pub(super) fn windows_shell(&mut self, command: &Command<'_>) -> Stream {
        let dialect = if command.spec.kind == Some(ProgramKind::Cmd) {
            Dialect::Cmd
        } else {
            Dialect::PowerShell
        };
        let is = |word: &String, option: &str| {
            word.len() > 1 && option.starts_with(&word.to_lowercase().replace("//", "/"))
        };
        let find = |options: &[&str]| {
            command
                .words
                .iter()
                .position(|word| options.iter().any(|option| is(word, option)))
        };
        let rest = |position: usize| command.words.get(position..).unwrap_or_default();
        let first_operand = command
            .invocation
            .operands
            .first()
            .map(|operand| operand.position);
        match (
            find(&["-encodedcommand", "-ec"]),
            find(&["-command", "/c", "/k"]),
            find(&["-file"]),
            first_operand,
        ) {
            (Some(encoded), line, ..) if line.is_none_or(|line| encoded < line) => {
                self.not_understood("an encoded command")
            }
            (_, Some(option), ..) if rest(option + 1) != ["-"] => {
                self.subshell(&rest(option + 1).join(" "), dialect)
            }
            (_, None, None, Some(first))
                if !rest(first)
                    .first()
                    .is_some_and(|word| word.ends_with(".ps1")) =>
            {
                self.subshell(&rest(first).join(" "), dialect)
            }
            _ => {
                let script = self.script(command, command.invocation.texts().next());
                self.run_script(&script, dialect);
            }
        }
        Stream::Unknown
    }

    pub(super) fn eval(&mut self, command: &Command<'_>) -> Stream {
        let line = command
            .invocation
            .values(&command.spec.code)
            .next()
            .map_or_else(|| Self::wrapped(command).join(" "), str::to_owned);
        match line.as_str() {
            "" => self.run_script(&command.context.input, self.dialect),
            _ if is_download(&line) => self.run_script(&Stream::Download, self.dialect),
            _ if line.starts_with('$') && self.dialect != Dialect::Posix => {
                self.not_understood("generated code")
            }
            _ => self.line(&line, self.dialect),
        }
        Stream::Unknown
    }

    pub(super) fn interpret(&mut self, command: &Command<'_>) -> Stream {
        let invocation = &command.invocation;
        let end = invocation
            .operands
            .first()
            .map_or(command.words.len(), |operand| operand.position);
        let (own, rest) = command.words.split_at(end);
        let own = Invocation::parse(command.spec, own, self.dialect);
        let subcommand = rest
            .first()
            .filter(|word| ["eval", "run"].contains(&word.as_str()));
        let operand = invocation.texts().nth(usize::from(subcommand.is_some()));
        let code: Vec<_> = own
            .values(&command.spec.code)
            .chain(operand.filter(|_| subcommand.is_some_and(|word| word == "eval")))
            .collect();
        if let Some(module) = command
            .words
            .iter()
            .position(|word| word == "-m")
            .filter(|position| *position < end && command.name.starts_with("py"))
        {
            return self.run(command.words.split_at(module + 1).1, command.context);
        }
        if !code.is_empty() {
            code.into_iter()
                .for_each(|code| self.inline_code(&command.name, code));
            // For Python and Node.js, `-i` means interactive.
            let edits_in_place = own.has(&["-i"])
                && ["perl", "ruby"]
                    .iter()
                    .any(|name| command.name.starts_with(name));
            for path in invocation
                .texts()
                .map(|word| self.workspace.resolve(word))
                .collect::<Vec<_>>()
            {
                if edits_in_place {
                    self.write_file(path, Stream::ExistingFile)
                } else {
                    drop(self.read_file(path))
                }
            }
        } else if operand.is_some_and(|script| self.programs.find(&program_name(script)).is_some())
            && subcommand.is_none()
        {
            return self.run(rest, command.context);
        } else {
            match self.script(command, operand) {
                Stream::Text(code) => self.inline_code(&command.name, &code),
                script => self.run_script(&script, self.dialect),
            }
        }
        Stream::Unknown
    }

    /// Inline code passes unless it deletes files, starts programs, reads secrets, or runs text
    /// that it builds.
    pub(super) fn inline_code(&mut self, interpreter: &str, text: &str) {
        if !self.spend(text.len()) {
            return;
        }
        let (code, strings) = split_strings(text);
        self.inline_requests(interpreter, text, &code, &strings);
        if is_download(text) && text.starts_with("$(") {
            self.run_script(&Stream::Download, self.dialect);
        }
        let has_backticks = ["perl", "php", "ruby"].contains(&interpreter) && code.contains('`');
        if DELETES.is_in(&code) {
            self.effects.add(
                Effect::Discard,
                format!("command:{interpreter} deletes files"),
                false,
            );
        }
        if STARTS_PROGRAMS.is_in(&code)
            || has_backticks
            || strings
                .iter()
                .any(|string| string.ends_with("child_process"))
        {
            let is_local = !has_backticks && !REACHES_OUT.is_in(text) && self.seems_local(&strings);
            self.add_doubt(
                Effect::Confirm,
                format!("command:{interpreter} starts a program"),
                is_local,
            );
        }
        // A database in memory holds nothing of value.
        if RUNS_SQL.is_in(&code) && !strings.iter().any(|string| string.contains(":memory:")) {
            self.inline_sql(interpreter, &strings);
        }
        let computes_member = !interpreter.starts_with("py") && COMPUTED_MEMBER.is_in(&code);
        if RUNS_TEXT.is_in(&code)
            || computes_member
            || text.starts_with('$') && !text.contains([' ', ';'])
        {
            self.not_understood("generated code");
        }
        if PRINTS_ENVIRONMENT.is_in(&code) {
            self.effects
                .add(Effect::Secret, "secret:environment".to_owned(), false);
        }
        let (writes, reads_variables) = (
            WRITES.is_in(text),
            ["environ", "getenv", ".env", "ENV"]
                .iter()
                .any(|word| code.contains(word)),
        );
        let members = code.split("env.").skip(1).filter_map(|rest| {
            rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '_')
                .next()
        });
        for word in strings
            .into_iter()
            .filter(|string| string.len() < 256 && !string.contains(char::is_whitespace))
            .chain(members)
        {
            if reads_variables && is_secret_name(word) && !word.contains(char::is_lowercase) {
                self.secret_variable(word);
            } else if word.contains(['.', '/']) || word.starts_with("id_") {
                if !self.count_words(1) {
                    return;
                }

                // The code may join it to any directory.
                let file = file_url::path(word);
                let path = self.workspace.resolve(file.as_deref().unwrap_or(word));
                self.effects.record_read(&path);
                self.effects.writes.extend(writes.then(|| path.to_string()));
            }
        }
    }
}

/// Returns code with its strings emptied, and those strings. A string with substitutions stays
/// code, and so does one that is not closed.
fn split_strings(text: &str) -> (String, Vec<&str>) {
    let (mut code, mut strings, mut rest) = (String::new(), Vec::new(), text);
    while let Some(start) = rest.find(['"', '\'']) {
        let (before, from) = rest.split_at(start);
        let quote = ["\"\"\"", "'''", "\"", "'"]
            .into_iter()
            .find(|quote| from.starts_with(quote))
            .unwrap_or("'");
        let inside = from.split_at(quote.len()).1;
        let mut is_escaped = false;
        let end = inside.char_indices().find(|(position, it)| {
            let ends = !is_escaped
                && (inside.split_at(*position).1.starts_with(quote)
                    || (quote.len() == 1 && *it == '\n'));
            is_escaped = !is_escaped && *it == '\\';
            ends
        });
        let (string, after) = inside.split_at(end.map_or(inside.len(), |(position, _)| position));
        let is_closed = after.starts_with(quote);
        code.extend([before, "\""]);
        if !is_closed || before.ends_with('f') && string.contains('{') || string.contains("#{") {
            code.push_str(string);
        }
        code.push('"');
        strings.push(string);
        rest = after.strip_prefix(quote).unwrap_or(after);
    }
    (code + rest, strings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_patterns_compile() {
        let patterns = [
            &DOWNLOAD,
            &DELETES,
            &STARTS_PROGRAMS,
            &RUNS_TEXT,
            &COMPUTED_MEMBER,
            &WRITES,
            &PRINTS_ENVIRONMENT,
            &RUNS_SQL,
            &DOTNET_CALL,
        ];
        for pattern in patterns {
            LazyLock::force(&pattern.0);
        }
    }
}
