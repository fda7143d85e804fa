//! Finds the script, task or program that a command starts, and guesses by the verbs of tasks and subcommands.

use super::{Command, Walker, names_production};
use crate::{
    program::{Effect, Operand, ProgramKind, ProgramSpec, program_name},
    shell::is_assignment,
    verbs::{NamedRisk, has, is_inquiry, risk_by_name, verb_by_name, words},
};

/// Each operand of these is a task.
const TASK_RUNNERS: &str = "gmake gradle gradlew invoke just mage make rake task";

/// These start a task after one of [`RUN_WORDS`].
const SCRIPT_RUNNERS: &str = "bun composer deno hatch mise npm nx pdm pixi pnpm turbo yarn";
const RUN_WORDS: &str = "run run-script task";

/// The operands of these select tests and files, or what they remove can be installed again.
const LOCAL_PROGRAMS: &str = "adb asdf biome code ctest cypress defaults eslint flutter fnm jest \
                              mocha mypy nvm ollama open phpunit playwright pm2 pre-commit \
                              prettier pyenv pytest rbenv rspec ruff shellcheck tar tmux vitest \
                              xcodebuild xcrun zip";

/// Verbs without a risk that tools' names do not have.
const PLAIN_VERBS: &str = "build checkout checks diff g generate help lint ls new port-forward \
                           serve switch test watch";

/// Options of launchers that take no value.
const FLAGS: &str = "-q -y --frozen --if-present --no-install --no-sync --quiet --silent --yes";

/// A subcommand has at most this many words.
const SUBCOMMAND_WORDS_MAX: usize = 4;

impl Command<'_> {
    /// Returns the index of the operand that names what the command starts.
    fn launched(&self) -> Option<usize> {
        let (spec, invocation) = (self.spec, &self.invocation);
        let has_code = invocation.values(&spec.code).next().is_some();
        let run_word = invocation
            .texts()
            .take(2)
            .position(|word| has(RUN_WORDS, word));

        match (spec.kind, run_word) {
            _ if has_code => None,
            (_, Some(index)) if has(SCRIPT_RUNNERS, &self.name) => Some(index + 1),
            _ if has(TASK_RUNNERS, &self.name) => {
                invocation.texts().position(|word| !is_assignment(word))
            }
            (Some(ProgramKind::Shell), _) => {
                (!invocation.has(&["-c", "-s", "--command"])).then_some(0)
            }
            _ => {
                let start = spec
                    .command_start(invocation)
                    .map(|index| index + usize::from(self.runs_remotely()));
                let start = start.or((spec.kind == Some(ProgramKind::Interpreter)).then_some(0));

                // `yarn remove` is the program's own subcommand.
                start.filter(|index| *index > 0 || spec.subcommand(invocation).is_empty())
            }
        }
    }

    /// Returns that operand, unless it or one before it may be the value of an option.
    pub(super) fn launched_name(&self) -> Option<&str> {
        // What follows an image may be an argument of its entry point.
        if self.runs_remotely() {
            return None;
        }

        let own_flags = match self.spec.kind {
            Some(ProgramKind::Shell) => "-e -eu -ex -n -x",
            Some(ProgramKind::Interpreter) => "-B -u --check --test --watch",
            _ if has("make npm pnpm yarn", &self.name) => "-s",
            _ => "",
        };
        let is_certain = |operand: &Operand<'_>| {
            self.option_before(operand)
                .is_none_or(|option| has(FLAGS, option) || has(own_flags, option))
        };

        let operands = self.invocation.operands.get(..=self.launched()?)?;
        operands
            .last()
            .filter(|_| operands.iter().all(is_certain))
            .map(|operand| operand.text)
    }

    fn runs_remotely(&self) -> bool {
        self.spec
            .effects(&self.invocation)
            .any(|effect| effect == Effect::RunRemote)
    }

    /// Returns the unknown option whose value an operand may be.
    fn option_before(&self, operand: &Operand<'_>) -> Option<&str> {
        let before = self.words.get(operand.position.checked_sub(1)?)?;
        operand.may_be_value.then_some(before)
    }
}

impl Walker<'_> {
    /// Holds a command that the table says nothing about, if a verb of its task or subcommand, or a
    /// statement among its operands, shows a risk. Returns whether the developer answers for one.
    pub(super) fn guess_risk(
        &mut self,
        command: &Command<'_>,
        known: Option<&ProgramSpec>,
    ) -> bool {
        let invocation = &command.invocation;
        let is_rehearsal = invocation.is_rehearsal()
            || command.words.last().is_some_and(|word| word == "-h")
            || (command.name.ends_with("make") && invocation.has(&["-n"]));

        // A map without programs, as in release 0.2, judges commands by its own conditions.
        if self.programs.is_empty() || is_rehearsal {
            return false;
        }

        let by_verb = self.named_risk(command, known);
        if let Some((_, verb)) = by_verb
            && !command
                .launched_name()
                .is_some_and(|name| name.contains(verb))
        {
            self.effects.outline.add_word(verb);
        }
        let loses_data =
            self.may_take_statements(command, known) && self.find_lossy_statement(command);
        let effect = match by_verb {
            None if !loses_data => return false,
            Some((NamedRisk::Deploys, _)) if !loses_data => Effect::Deploy,
            _ => Effect::Discard,
        };
        self.effects.outline.add_effect(effect.in_outline());

        let is_production = command.context.is_production
            || command.words.iter().any(|word| names_production(word));
        let is_local = !is_production && !self.names_host(command);

        // The step shows only the first verb, and no operand.
        let verbs = invocation.operands.iter().filter_map(risk_of).count();
        let risk = self
            .risk_of_step(command, effect)
            .filter(|_| is_local && verbs <= 1);
        let uri = self.command_uri(command, effect);
        self.guess(|walker| {
            walker.record_owner(&uri, is_local);
            walker.effects.add_named(effect, uri, false, risk);
        });
        is_local
    }

    fn may_take_statements(&self, command: &Command<'_>, known: Option<&ProgramSpec>) -> bool {
        if known.is_some() {
            return command.spec.remote && is_client(command);
        }

        // A wrapper may hand them to a search, or to a client that judges them itself.
        let mut operands = command
            .invocation
            .operands
            .iter()
            .take(SUBCOMMAND_WORDS_MAX);
        let wraps =
            operands.any(|it| self.has_own_operands(command.words.split_at(it.position).1, ""));
        !wraps && !has(LOCAL_PROGRAMS, &command.name)
    }

    fn named_risk(
        &self,
        command: &Command<'_>,
        known: Option<&ProgramSpec>,
    ) -> Option<(NamedRisk, &'static str)> {
        let operands = command.invocation.operands.as_slice();
        let is_task_runner = has(TASK_RUNNERS, &command.name);
        if is_task_runner && known.is_none() {
            let is_task = |operand: &&Operand<'_>| {
                !command
                    .option_before(operand)
                    .is_some_and(|option| has("-C -d -f", option))
            };
            return operands.iter().filter(is_task).find_map(risk_of);
        }

        let start = match command.launched() {
            // A module is judged as a program of its own.
            Some(_)
                if command.spec.kind == Some(ProgramKind::Interpreter)
                    && command.invocation.has(&["-m"]) =>
            {
                return None;
            }
            Some(index) => index,
            None if has(LOCAL_PROGRAMS, &command.name) => return None,
            None if known.is_none() || is_client(command) => 0,
            None => return None,
        };

        let is_launcher = command.launched().is_some() && !command.runs_remotely();
        let (mut previous, mut has_subcommand) = ("", false);
        let subcommand = operands
            .get(start..)?
            .iter()
            .filter(|operand| !is_assignment(operand.text));
        for operand in subcommand.take(SUBCOMMAND_WORDS_MAX) {
            let rest = command.words.get(operand.position..)?;
            if !is_client(command) && self.has_own_operands(rest, previous) {
                return None;
            }

            // In `sessionctl attach drop-legacy-api`, the last word is a name. `delete-all` names nothing.
            let is_name = has_subcommand
                && !is_launcher
                && !is_client(command)
                && operand.text.contains(['-', '_'])
                && operand.text.rsplit(['-', '_']).next() != Some("all")
                && !operand.text.contains(':')
                && !starts_task(previous);
            has_subcommand |= !operand.may_be_value;

            match risk_of(operand).filter(|_| !is_name) {
                // Applying migrations is ordinary work under every other name.
                Some((NamedRisk::Deploys, _)) if previous == "migrate" => return None,
                // After a task or a script, `delete-user` is more likely the name of a test or a branch.
                Some(_)
                    if is_launcher && !previous.is_empty() && operand.text.contains(['-', '_']) =>
                {
                    return None;
                }
                Some(risk) => return Some(risk),
                None if !operand.may_be_value && ends_subcommand(operand.text) => return None,
                None => previous = operand.text,
            }
        }
        None
    }

    /// Returns whether some words are another program, whose operands are no verbs of this one.
    fn has_own_operands(&self, words: &[String], previous: &str) -> bool {
        use ProgramKind::{Find, Interpreter, Print, Reads, Remove, Search, Sql};

        let name = program_name(words.first().map_or("", String::as_str));
        let follows_noun = previous.starts_with(char::is_alphabetic) && !has("exec run", previous);
        let has_operands = |spec: &ProgramSpec| match spec.kind {
            Some(Remove) => !follows_noun || words.get(1).is_some_and(|word| word.starts_with('-')),
            Some(Find | Interpreter | Print | Reads | Search | Sql) => true,
            _ => self.has_known_subcommand(words) || spec.has_own_work(),
        };
        has(LOCAL_PROGRAMS, &name) || self.programs.find(&name).is_some_and(has_operands)
    }
}

/// Returns whether the table says that a program's subcommands act on servers.
fn is_client(command: &Command<'_>) -> bool {
    let spec = command.spec;
    (spec.remote || !spec.sends.is_empty()) && matches!(spec.kind, None | Some(ProgramKind::Names))
}

/// Returns whether the operand after this one is a task.
fn starts_task(word: &str) -> bool {
    [TASK_RUNNERS, SCRIPT_RUNNERS, RUN_WORDS, "exec"]
        .iter()
        .any(|list| has(list, word))
}

/// A path or a sentence is no verb, and an option's value only if it is nothing else.
fn risk_of(operand: &Operand<'_>) -> Option<(NamedRisk, &'static str)> {
    let text = operand.text;
    let is_name = text
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_:".contains(letter));
    if !is_name || words(text).first().is_some_and(|word| is_inquiry(word)) {
        return None;
    }
    risk_by_name(text).filter(|(_, verb)| !operand.may_be_value || *verb == text)
}

/// What follows another verb is its object.
fn ends_subcommand(word: &str) -> bool {
    let is_verb = |first: &String| has(PLAIN_VERBS, first) || verb_by_name(first).is_some();
    !word.contains(['/', '.'])
        && (has(PLAIN_VERBS, word) || words(word).first().is_some_and(is_verb))
}
