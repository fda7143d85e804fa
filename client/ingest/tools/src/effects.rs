//! Finds what a shell line does, program by program, and follows its directory, its variables and
//! the files that it writes.
//!
//! Invariants: what cannot be read is reported as not understood, the time is linear in the
//! length of the line, and the memory is bounded by [`shell::WORDS_MAX`].

mod code;
mod database;
mod files;
mod forge;
mod git;
mod launchers;
mod loopback;
mod naming;
mod network;
mod report;
mod requests;
mod runners;
mod secret_names;
mod steps;
mod unread;
mod variables;

use std::{
    collections::{HashMap, HashSet},
    sync::LazyLock,
};

use regex::bytes::Regex;
use serde_json::Value;

use self::variables::Variables;
pub(crate) use self::{
    database::DatabaseLocation,
    naming::is_plain,
    report::{LineEffects, mark},
};
use crate::{
    program::{Effect, Invocation, ProgramKind, ProgramSpec, ProgramTable, program_name},
    shell::{self, Dialect, Extent, ShellCommand},
    workspace::{FilePath, Workspace},
};

/// How many times its length a line may cost, because of the lines in it and the values of its
/// variables.
const BUDGET_FACTOR: usize = 24;
const BUDGET_BYTES_MIN: usize = 64 << 10;
/// A long line may cost only this much more than its length.
const BUDGET_SURPLUS_MAX: usize = 16 << 20;
/// How deep commands may be nested in wrappers and shells.
const DEPTH_MAX: usize = 16;
const KEYWORDS: [&str; 10] = [
    "!", "do", "elif", "else", "if", "then", "until", "while", "{", "call",
];

static PRODUCTION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("(?i-u)(^|[^a-z])(prd|prod|production)([^a-z]|$)")
        .expect("the constant pattern is valid")
});
static UNKNOWN_PROGRAM: LazyLock<ProgramSpec> = LazyLock::new(ProgramSpec::default);

/// Returns the effects of what a tool hands to a shell: a line, or the words of one command.
pub(crate) fn read(
    given: &Value,
    dialect: Dialect,
    programs: &ProgramTable,
    workspace: &Workspace,
    effects: &mut LineEffects,
) {
    let words: Option<Vec<_>> = given.as_array().and_then(|words| {
        words
            .iter()
            .take(shell::WORDS_MAX + 1)
            .map(|word| word.as_str().map(str::to_owned))
            .collect()
    });
    let bytes = given.as_str().map_or(0, str::len)
        + words
            .iter()
            .flatten()
            .map(|word| word.len() + 1)
            .sum::<usize>();
    let mut walker = Walker::new(programs, workspace, effects, bytes);
    walker.dialect = dialect;

    match (given, words) {
        (Value::String(line), _) => walker.line(line, dialect),
        (_, Some(words)) => {
            walker.run(&words, &Context::default());
            walker.count_words(words.len());
        }
        (Value::Null, None) => {}
        (_, None) => walker.not_understood("a command that is not text"),
    }
    walker.effects.word_count = walker.word_count;
}

/// Notes the effects of code that a tool runs. Its language is not parsed, and where it runs is not known.
pub(crate) fn read_code(
    code: &str,
    programs: &ProgramTable,
    workspace: &Workspace,
    effects: &mut LineEffects,
) {
    effects.may_be_shared = true;
    effects.outline.is_unparsed = true;
    Walker::new(programs, workspace, effects, code.len()).inline_code("code", code);
}

/// What a command writes to a pipe or a file.
#[derive(Clone, Debug, Default)]
enum Stream {
    /// There is no pipe.
    #[default]
    Terminal,
    Text(std::rc::Rc<str>),
    /// The names of files.
    Paths(std::rc::Rc<[FilePath]>),
    /// A file that existed before the line, like any script of the project.
    ExistingFile,
    /// It comes from the network, or was decoded.
    Download,
    Unknown,
}

impl Stream {
    fn join(self, other: Self) -> Self {
        match (self, other) {
            (Self::Download, _) | (_, Self::Download) => Self::Download,
            (Self::Text(one), Self::Text(other)) => Self::Text(format!("{one}\n{other}").into()),
            (Self::Paths(one), Self::Paths(other)) => Self::Paths([one, other].concat().into()),
            (Self::ExistingFile | Self::Terminal, any) | (any, Self::ExistingFile) => any,
            _ => Self::Unknown,
        }
    }
}

/// What surrounds a command.
#[derive(Clone, Debug, Default)]
struct Context<'c> {
    input: Stream,
    /// The words of the command that reads its output.
    downstream: Option<&'c [String]>,
    is_redirected: bool,
    /// A variable that is set for it names production.
    is_production: bool,
}

/// A command of a program.
struct Command<'c> {
    /// As it is written.
    program: &'c str,
    name: String,
    spec: &'c ProgramSpec,
    /// Without the program.
    words: &'c [String],
    invocation: Invocation<'c>,
    context: &'c Context<'c>,
    is_production: bool,
}

#[allow(clippy::struct_excessive_bools)]
struct Walker<'a> {
    programs: &'a ProgramTable,
    effects: &'a mut LineEffects,
    workspace: Workspace,
    dialect: Dialect,
    variables: Variables,
    /// The files that the line has written so far.
    written: HashMap<FilePath, Stream>,
    /// Steps of paths that may be secrets among the words of the current command.
    hidden_names: HashSet<String>,
    /// The current command may be only an operand of another.
    is_guessing: bool,
    /// What the current command prints goes into a variable or an authorization header.
    is_token_passed: bool,
    /// The line may have switched branches.
    has_switched_branch: bool,
    /// The line may have made a repository, of which its hook knows nothing.
    has_new_repository: bool,
    /// The line may have forwarded a port of this machine to another.
    has_tunnel: bool,
    /// The current command runs on another machine, and not in a local container.
    is_on_server: bool,
    /// The line has switched branches, and may be on one that others use.
    may_be_on_shared_branch: bool,
    budget: usize,
    /// The words of the call so far, with those that loops, braces and pipes have made.
    word_count: usize,
    depth: usize,
}

impl<'a> Walker<'a> {
    /// Prepares to read a text of this many bytes.
    fn new(
        programs: &'a ProgramTable,
        workspace: &Workspace,
        effects: &'a mut LineEffects,
        bytes: usize,
    ) -> Self {
        Self {
            programs,
            word_count: effects.word_count,
            effects,
            workspace: workspace.clone(),
            dialect: Dialect::Posix,
            variables: Variables::default(),
            written: HashMap::new(),
            hidden_names: HashSet::new(),
            is_guessing: false,
            is_token_passed: false,
            has_switched_branch: false,
            has_new_repository: false,
            has_tunnel: false,
            is_on_server: false,
            may_be_on_shared_branch: false,
            budget: bytes
                .saturating_mul(BUDGET_FACTOR)
                .clamp(BUDGET_BYTES_MIN, bytes.saturating_add(BUDGET_SURPLUS_MAX)),
            depth: 0,
        }
    }

    /// Takes from the budget, or reports that the rest is not read.
    fn spend(&mut self, bytes: usize) -> bool {
        let left = self
            .budget
            .checked_sub(bytes)
            .filter(|_| self.depth < DEPTH_MAX);
        self.budget = left.unwrap_or(self.budget);
        if left.is_none() {
            self.not_understood("too deeply nested");
        }
        left.is_some()
    }

    /// Returns whether more may be read. If not, it reports that.
    fn count_words(&mut self, words: usize) -> bool {
        self.word_count = self.word_count.saturating_add(words);
        let has_room = self.word_count <= shell::WORDS_MAX;
        if !has_room {
            self.effects.mark_too_long();
        }
        has_room
    }

    /// Reads a line in a shell of its own, which has no effect on the directory of this one.
    fn subshell(&mut self, text: &str, dialect: Dialect) {
        let cwd = self.workspace.cwd.clone();
        self.line(text, dialect);
        self.workspace.cwd = cwd;
    }

    fn line(&mut self, text: &str, dialect: Dialect) {
        if !self.count_words(0) || !self.spend(text.len()) {
            return;
        }
        let (commands, extent) = shell::parse(text, dialect);
        match extent {
            Extent::Whole => {}
            Extent::TooDeep => self.not_understood("too deeply nested"),
            Extent::TooLong => self.effects.mark_too_long(),
        }
        // Some agents run PowerShell through a tool that they call Bash.
        let is_cmdlet = |word: &String| {
            word.contains('-')
                && self
                    .programs
                    .find(&program_name(word))
                    .is_some_and(|spec| spec.single_dash && spec.kind.is_some())
        };
        if dialect == Dialect::Posix
            && commands
                .iter()
                .any(|command| command.words.first().is_some_and(is_cmdlet))
        {
            self.subshell(text, Dialect::PowerShell);
        }
        let outer_dialect = std::mem::replace(&mut self.dialect, dialect);
        self.depth += 1;
        let mut order: Vec<_> = commands.iter().enumerate().collect();
        order.sort_by_key(|(_, command)| command.position);
        let downstream: HashMap<_, _> = commands
            .iter()
            .filter_map(|command| Some((command.upstream?, command.words.as_slice())))
            .collect();
        // Each subshell that is open, with the directory in which it began.
        let (mut outputs, mut subshells) = (HashMap::new(), Vec::<(usize, FilePath)>::new());
        for (index, command) in order {
            let common = subshells
                .iter()
                .zip(&command.subshells)
                .take_while(|((open, _), id)| open == *id)
                .count();
            if let Some((_, cwd)) = subshells.drain(common..).next() {
                self.workspace.cwd = cwd;
            }
            subshells.extend(
                command
                    .subshells
                    .iter()
                    .skip(common)
                    .map(|id| (*id, self.workspace.cwd.clone())),
            );
            let input = command
                .upstream
                .map(|upstream| outputs.remove(&upstream).unwrap_or(Stream::Unknown))
                .unwrap_or_default();
            self.is_token_passed = dialect == Dialect::Posix && is_passed_on(command, text);
            let output = self.command(command, input, downstream.get(&index).copied());
            outputs.extend(downstream.contains_key(&index).then_some((index, output)));

            // The words count afterwards, so that a long command keeps the risks of its start.
            if !self.count_words(command.words.len() + command.redirections.len()) {
                break;
            }
        }
        if let Some((_, cwd)) = subshells.into_iter().next() {
            self.workspace.cwd = cwd;
        }
        (self.depth, self.dialect) = (self.depth - 1, outer_dialect);
    }

    fn command(
        &mut self,
        command: &ShellCommand,
        mut input: Stream,
        downstream: Option<&[String]>,
    ) -> Stream {
        let mut outputs = Vec::new();
        for (way, word) in &command.redirections {
            let paths: Vec<_> = self
                .expand(word)
                .iter()
                .map(|word| self.workspace.resolve(word))
                .collect();
            for path in paths {
                if *way == '<' {
                    input = self.read_file(path);
                } else {
                    outputs.push(path);
                }
            }
        }
        if !command.texts.is_empty() {
            input = Stream::Text(command.texts.join("\n").into());
        }
        let is_redirected = outputs.iter().any(|path| path.name() != "null");

        let words = match command.words.as_slice() {
            [keyword, _, rest @ ..] if keyword == "function" => rest,
            words => words,
        };
        let keywords = words
            .iter()
            .take_while(|word| KEYWORDS.contains(&word.as_str()))
            .count();

        let output = match words.split_at(keywords).1 {
            [keyword, name, _, values @ ..] if keyword == "for" || keyword == "select" => {
                self.assign(name, values)
            }
            [keyword, assignments @ ..]
                if ["declare", "export", "local", "readonly", "typeset"]
                    .contains(&keyword.as_str())
                    && assignments.iter().any(|word| !word.starts_with('-')) =>
            {
                self.assign_all(assignments);
                Stream::Unknown
            }
            [keyword, ..] if keyword == "case" || keyword == "[[" => Stream::Unknown,
            // The rest of a test, after `&&` or `||`.
            [.., last] if last == "]]" => Stream::Unknown,
            // A function that is piped into itself is a fork bomb.
            [name]
                if downstream == Some(std::slice::from_ref(name))
                    && self.programs.find(name).is_none() =>
            {
                self.effects
                    .add(Effect::Destroy, "command:fork bomb".to_owned(), false);
                Stream::Unknown
            }
            words if command.is_data => self.expression(words),
            words => {
                let assigned = words
                    .iter()
                    .take_while(|word| shell::is_assignment(word))
                    .count();
                let (assignments, words) = words.split_at(assigned);
                self.assign_all(assignments);

                let turns = self.expand_turns(words, &input);
                let context = Context {
                    input,
                    downstream,
                    is_redirected,
                    is_production: self.variables.names_production,
                };
                self.run_turns(&turns, &context)
            }
        };

        for path in outputs {
            self.write_file(path, output.clone());
        }
        output
    }

    /// Runs a command for each turn of a loop, from the same directory. Returns what all print.
    fn run_turns(&mut self, turns: &[Vec<String>], context: &Context<'_>) -> Stream {
        let Some((first, later)) = turns.split_first() else {
            return Stream::Terminal;
        };

        let mut outputs = Vec::new();
        for words in later {
            if !self.count_words(words.len()) {
                break;
            }
            let cwd = self.workspace.cwd.clone();
            outputs.push(self.run(words, context));
            self.workspace.cwd = cwd;
        }
        outputs
            .into_iter()
            .fold(self.run(first, context), Stream::join)
    }

    /// Runs a program with its arguments, and returns what it prints.
    fn run(&mut self, words: &[String], context: &Context<'_>) -> Stream {
        let Some((program, words)) = words.split_first() else {
            return Stream::Terminal;
        };
        if !self.spend(program.len() + words.iter().map(|word| word.len() + 1).sum::<usize>()) {
            return Stream::Unknown;
        }
        self.depth += 1;
        let output = if self.run_indirect(program, words, context) {
            self.effects.mark_unread_code();
            Stream::Unknown
        } else {
            self.run_program(program, words, context)
        };
        self.depth -= 1;
        output
    }

    fn run_program(&mut self, program: &str, words: &[String], context: &Context<'_>) -> Stream {
        let name = program_name(program);
        let is_script = program.contains(['/', '\\']) && runners::is_shell_builtin(&name);
        let known = self.programs.find(&name).filter(|_| !is_script);
        let spec = known.unwrap_or(&UNKNOWN_PROGRAM);
        let is_production = spec.remote
            && (context.is_production || words.iter().any(|word| names_production(word)));
        let command = Command {
            program,
            name,
            spec,
            words,
            invocation: Invocation::parse(spec, words, self.dialect),
            context,
            is_production,
        };

        let outer = self.open_step(&command, known);
        let output = self.judge(&command, known);
        let effect = self.effects.outline.current_effect();
        for need in &mut self.effects.writing_needs {
            need.add(program, &command.invocation, effect);
        }
        self.effects.outline.close(&outer);
        output
    }

    /// Notes the effects of a command, and returns what it prints. `known` is its entry in the
    /// table.
    fn judge(&mut self, command: &Command<'_>, known: Option<&ProgramSpec>) -> Stream {
        let (spec, is_production) = (command.spec, command.is_production);

        // A program with a kind may pass `--help` on to another, or take it for a file.
        if matches!(spec.kind, None | Some(ProgramKind::Names))
            && known.is_some()
            && command.invocation.is_rehearsal()
        {
            let is_help = command.invocation.has(&["--help", "-help"]);
            self.effects
                .outline
                .add_word(if is_help { "--help" } else { "--dry-run" });
            return Stream::Unknown;
        }

        self.read_sent_files(command);
        self.read_addresses(command);

        let mut effects: Vec<_> = spec.effects(&command.invocation).collect();
        if effects.first() == Some(&Effect::Harmless) && command.only_seems_to_read() {
            effects.remove(0);
        }
        let gravest = self.in_repository(command, effects.first().copied());
        self.has_tunnel |= command.opens_tunnel();
        let is_on_loopback = self.is_on_loopback(command);
        let is_local_guess = matches!(gravest, None | Some(Effect::Run | Effect::RunRemote))
            && self.guess_risk(command, known);

        match gravest {
            Some(Effect::Harmless) => {
                self.effects.has_other_commands = true;
                return Stream::Unknown;
            }
            Some(Effect::Read) => self.effects.add(
                Effect::Read,
                self.command_uri(command, Effect::Read),
                is_production,
            ),
            // A person may approve that a program gets a token. Nobody needs to see one.
            Some(Effect::Credential) if self.is_token_passed => {
                let uri = self.command_uri(command, Effect::Secret);
                self.effects.add(Effect::Secret, uri.clone(), is_production);
                self.effects.add(Effect::Confirm, uri, is_production);
            }
            Some(Effect::Run) => {}
            None if matches!(
                spec.kind,
                Some(ProgramKind::Sql | ProgramKind::Wrapper | ProgramKind::ChangeDirectory)
            ) => {}
            None | Some(Effect::RunRemote) => self.effects.add(
                Effect::Harmless,
                self.command_uri(command, Effect::Harmless),
                is_production,
            ),
            Some(Effect::Destroy | Effect::Discard) if is_on_loopback => {
                self.add_own_work(command, Effect::Discard);
            }
            Some(Effect::Deploy) if is_on_loopback => self.add_own_work(command, Effect::Deploy),
            // Strangers read it, and the developer knows whether that is the task.
            Some(Effect::Routine)
                if command.is_forge_client() && self.may_leave_origin(command) =>
            {
                self.effects.uses_network = true;
                self.add_own_work(command, Effect::Change);
            }
            Some(effect) => {
                let uri = self.command_uri(command, effect);
                let is_own_work = self.is_own_work(command, effect)
                    && effect != Effect::Deploy
                    && (effect != Effect::NotUnderstood || self.seems_local(command.words));
                if is_own_work {
                    self.effects.own_commands.insert(uri.clone());
                } else if effect != Effect::Routine {
                    self.effects.may_be_shared = true;
                }
                let risk = self.risk_of_step(command, effect);
                self.effects.add_named(effect, uri, is_production, risk);
            }
        }

        self.effects.may_be_shared |= (spec.remote && !is_on_loopback && !is_local_guess)
            || spec.kind == Some(ProgramKind::Ssh)
            || effects.contains(&Effect::RunRemote);

        let command_start = spec.command_start(&command.invocation);
        if effects.contains(&Effect::RunRemote) {
            let local = std::mem::replace(&mut self.workspace, Workspace::remote());
            let was_on_server = self.is_on_server;
            self.is_on_server |= spec.remote
                || command.invocation.has(&["--context", "-H"])
                || self.variables.targets().next().is_some();

            // The container or the machine comes first.
            self.run_operand(command, command_start.map(|index| index + 1));
            (self.workspace, self.is_on_server) = (local, was_on_server);
        } else if known.is_none() || effects.contains(&Effect::Run) {
            if let Some(output) = self.run_operand(command, command_start) {
                return output;
            }
            self.effects.add(
                Effect::Harmless,
                self.command_uri(command, Effect::Harmless),
                is_production,
            );
        }
        self.run_kind(command)
    }

    /// Notes an effect for which the developer answers.
    fn add_own_work(&mut self, command: &Command<'_>, effect: Effect) {
        let uri = self.command_uri(command, effect);
        let risk = self.risk_of_step(command, effect);
        self.effects.own_commands.insert(uri.clone());
        self.effects.add_named(effect, uri, false, risk);
    }

    fn run_kind(&mut self, command: &Command<'_>) -> Stream {
        let outer_names = std::mem::replace(&mut self.hidden_names, command.hidden_names());
        let output = self.read_by_kind(command);
        self.hidden_names = outer_names;
        output
    }

    fn read_by_kind(&mut self, command: &Command<'_>) -> Stream {
        match command.spec.kind.unwrap_or(ProgramKind::Reads) {
            ProgramKind::Reads => self.read_operands(command, 0),
            ProgramKind::Search => self.search(command),
            ProgramKind::Names => self.list(command),
            ProgramKind::Print => self.print(command),
            ProgramKind::Environment => self.environment(command),
            ProgramKind::ChangeDirectory => self.change_directory(command),
            ProgramKind::Remove => self.remove_operands(command),
            ProgramKind::Move | ProgramKind::Copy => self.copy(command),
            ProgramKind::Write => self.write_operands(command),
            ProgramKind::Find => self.find(command),
            ProgramKind::Wrapper => self.wrap(command),
            ProgramKind::Xargs => self.xargs(command),
            ProgramKind::Eval => self.eval(command),
            ProgramKind::Ssh => self.ssh(command),
            ProgramKind::Shell => self.shell(command),
            ProgramKind::PowerShell | ProgramKind::Cmd => self.windows_shell(command),
            ProgramKind::Interpreter => self.interpret(command),
            ProgramKind::Sql => self.sql(command),
            ProgramKind::Download => self.download(command),
            ProgramKind::Decode => {
                self.read_operands(command, 0);
                Stream::Download
            }
        }
    }

    /// Returns the words of the command that a wrapper runs.
    fn wrapped<'c>(command: &Command<'c>) -> &'c [String] {
        let first = command
            .invocation
            .operands
            .iter()
            .filter(|operand| !shell::is_assignment(operand.text))
            .nth(command.spec.skip);
        first
            .and_then(|first| command.words.get(first.position..))
            .unwrap_or_default()
    }

    fn wrap(&mut self, command: &Command<'_>) -> Stream {
        let words = Self::wrapped(command);
        let own = command.words.split_at(command.words.len() - words.len()).0;
        let options = Invocation::parse(command.spec, own, self.dialect);
        self.assign_all(own);
        for line in options.values(&command.spec.code) {
            self.subshell(line, Dialect::Posix);
        }
        let cwd = self.workspace.cwd.clone();
        if let Some(directory) = options.values(&command.spec.target).last() {
            self.workspace.cwd = self.workspace.resolve(directory);
        }
        let is_known = words
            .first()
            .is_none_or(|program| self.programs.find(&program_name(program)).is_some());
        let context = Context {
            is_production: self.variables.names_production,
            ..command.context.clone()
        };
        let output = match words {
            // `command -v` only looks a program up.
            _ if command.name == "command" && options.has(&["-v", "-V"]) => Stream::Unknown,
            [line] if !is_known && line.contains(' ') => self.eval(command),
            _ => self.run(words, &context),
        };
        self.workspace.cwd = cwd;
        output
    }
}

/// Returns whether a command is the whole of a substitution that follows `NAME=` or the scheme of
/// an authorization header.
fn is_passed_on(command: &ShellCommand, line: &str) -> bool {
    let start = command
        .subshells
        .last()
        .and_then(|start| line.get(..*start));
    let before = start.and_then(|start| start.strip_suffix("$("));
    before.is_some_and(|before| {
        let before = before.trim_end_matches('"');
        command
            .redirections
            .iter()
            .all(|(_, file)| file == "/dev/null")
            && ["=", "Bearer ", "token "]
                .iter()
                .any(|end| before.ends_with(end))
    })
}

fn names_production(word: &str) -> bool {
    !word.contains(char::is_whitespace) && PRODUCTION.is_match(word.as_bytes())
}

#[cfg(test)]
mod tests;
