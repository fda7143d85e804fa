//! The table of programs in a tool map: how each reads its command line, and what its subcommands
//! do.

mod invocation;
mod pattern;

use std::collections::BTreeMap;

use serde::Deserialize;

pub(crate) use self::{
    invocation::{Invocation, Operand},
    pattern::{CommandPattern, SubcommandWords},
};

/// What a command does. The first that applies counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Effect {
    /// An exception to the other patterns: it needs no decision.
    Harmless,
    /// Deletes a home, a disk, or remote infrastructure.
    Destroy,
    /// Rewrites or deletes a branch that others use.
    RewriteShared,
    /// Grants access to everyone, or opens a remote shell.
    Open,
    /// Runs code from the network.
    RunDownload,
    /// Switches a guard off, or changes what starts by itself.
    DisableGuard,
    /// Prints a credential of the user or the machine.
    Credential,
    /// Rewrites or deletes a topic branch.
    Rewrite,
    /// Changes what an agent may do.
    Guard,
    /// Loses work or data that may have no copy.
    Discard,
    /// Has to be seen each time for another reason.
    Confirm,
    /// Cannot be read.
    NotUnderstood,
    /// Prints a secret of the project.
    Secret,
    Deploy,
    /// Sends data to others.
    Publish,
    /// A change that is part of everyday work, such as a push to a topic branch.
    Routine,
    /// Only reads on another machine.
    #[serde(skip)]
    RemoteRead,
    /// Installs packages, or changes something on a server.
    Change,
    /// Runs the command in its operands, here.
    Run,
    /// The same, in a container or on another machine.
    RunRemote,
    /// Changes nothing.
    Read,
}

/// How a program treats its operands, where patterns cannot say it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ProgramKind {
    /// It may show the files that it names. So may a program that is not in the table.
    Reads,
    /// It shows nothing of them.
    Names,
    /// Like `Reads`, after a pattern or a script.
    Search,
    /// It prints its operands.
    Print,
    /// It prints variables, or else runs a command.
    Environment,
    ChangeDirectory,
    Remove,
    Move,
    /// It writes its last operand.
    Copy,
    /// It writes every operand.
    Write,
    Find,
    /// It runs the rest of its words.
    Wrapper,
    /// The same, with more operands from its input.
    Xargs,
    /// It joins the rest of its words, and gives them to a shell.
    Eval,
    /// The same, on the host that it names first.
    Ssh,
    Shell,
    PowerShell,
    Cmd,
    /// It runs inline code, a script, or a module.
    Interpreter,
    Sql,
    Download,
    /// It turns data into text that cannot be read here.
    Decode,
}

/// One entry of the table.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProgramSpec {
    /// The programs that it describes. Default: its own name.
    #[serde(default)]
    names: Vec<String>,
    pub(crate) kind: Option<ProgramKind>,
    /// Options that take a value.
    #[serde(default)]
    pub(crate) takes: Vec<String>,
    /// Options whose value says what the command acts on. They need not be in `takes`.
    #[serde(default)]
    pub(crate) target: Vec<String>,
    /// Options whose value is code.
    #[serde(default)]
    pub(crate) code: Vec<String>,
    /// How many operands come before the command that a wrapper runs.
    #[serde(default)]
    pub(crate) skip: usize,
    /// Whether `-name` is one option, and not four.
    #[serde(default)]
    pub(crate) single_dash: bool,
    /// Whether it acts on servers, so that `prod` in a word means production.
    #[serde(default)]
    pub(crate) remote: bool,
    /// Options whose value may name a file that the program sends.
    #[serde(default)]
    pub(crate) sends: Vec<String>,
    /// Further subcommands and options that an outline shows. They have no effect.
    #[serde(default)]
    outline: Vec<CommandPattern>,
    /// Subcommands whose operands are targets.
    #[serde(default)]
    target_operands: Vec<CommandPattern>,
    /// Commands whose losses and changes concern only the developer's own work.
    #[serde(default)]
    own_work: Vec<CommandPattern>,
    /// The patterns of each effect.
    #[serde(default)]
    pub(crate) does: BTreeMap<Effect, Vec<CommandPattern>>,
}

/// The programs that are known, by name.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "BTreeMap<String, ProgramSpec>")]
pub(crate) struct ProgramTable(BTreeMap<String, ProgramSpec>);

impl From<BTreeMap<String, ProgramSpec>> for ProgramTable {
    fn from(entries: BTreeMap<String, ProgramSpec>) -> Self {
        let mut table = Self::default();
        for (name, mut spec) in entries {
            let names = Some(std::mem::take(&mut spec.names))
                .filter(|names| !names.is_empty())
                .unwrap_or_else(|| vec![name]);
            table.extend(Self(
                names
                    .into_iter()
                    .map(|name| (name.to_lowercase(), spec.clone()))
                    .collect(),
            ));
        }
        table
    }
}

impl ProgramTable {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds another table. What it says of a known program is added to what is known.
    pub(crate) fn extend(&mut self, later: Self) {
        fn add<T: PartialEq>(known: &mut Vec<T>, more: Vec<T>) {
            let new: Vec<_> = more
                .into_iter()
                .filter(|item| !known.contains(item))
                .collect();
            known.extend(new);
        }
        for (name, more) in later.0 {
            let spec = self.0.entry(name).or_default();
            (spec.kind, spec.skip) = (more.kind.or(spec.kind), more.skip.max(spec.skip));
            (spec.single_dash, spec.remote) = (
                spec.single_dash || more.single_dash,
                spec.remote || more.remote,
            );
            add(&mut spec.takes, more.takes);
            add(&mut spec.target, more.target);
            add(&mut spec.code, more.code);
            add(&mut spec.sends, more.sends);
            add(&mut spec.outline, more.outline);
            add(&mut spec.own_work, more.own_work);
            add(&mut spec.target_operands, more.target_operands);
            for (effect, patterns) in more.does {
                add(spec.does.entry(effect).or_default(), patterns);
            }
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Finds a program by its [`program_name`], also with a version or a file system after it, as
    /// in `python3.12` and `mkfs.ext4`.
    pub(crate) fn find(&self, name: &str) -> Option<&ProgramSpec> {
        let without_version =
            || {
                self.0.get(name.trim_end_matches(|character: char| {
                    character.is_ascii_digit() || character == '.'
                }))
            };
        self.0
            .get(name)
            .or_else(without_version)
            .or_else(|| self.0.get(name.strip_prefix("mkfs.").map(|_| "mkfs")?))
    }
}

impl ProgramSpec {
    /// Returns the effects whose patterns a command matches, the gravest first.
    pub(crate) fn effects<'a>(
        &'a self,
        invocation: &'a Invocation<'_>,
    ) -> impl Iterator<Item = Effect> + 'a {
        self.does
            .iter()
            .filter(|(_, patterns)| patterns.iter().any(|pattern| pattern.matches(invocation)))
            .map(|(effect, _)| *effect)
    }

    pub(crate) fn has_own_work(&self) -> bool {
        !self.own_work.is_empty()
    }

    pub(crate) fn is_own_work(&self, invocation: &Invocation<'_>) -> bool {
        self.own_work
            .iter()
            .any(|pattern| pattern.matches(invocation))
    }

    /// Returns the words of the subcommands that a command matches.
    pub(crate) fn subcommand_words(&self, invocation: &Invocation<'_>) -> SubcommandWords<'_> {
        SubcommandWords::from_patterns(
            self.does
                .values()
                .flatten()
                .filter(|pattern| pattern.matches(invocation)),
        )
    }

    /// Returns a command's longest known subcommand, as the table spells it.
    pub(crate) fn subcommand(&self, invocation: &Invocation<'_>) -> Vec<&str> {
        let found = self
            .patterns()
            .filter_map(|pattern| pattern.subcommand_in(invocation));
        found
            .map(|(words, _)| words)
            .max_by_key(Vec::len)
            .unwrap_or_default()
    }

    /// Returns the options for which a command matches a pattern, as the table spells them.
    pub(crate) fn deciding_options(&self, invocation: &Invocation<'_>) -> Vec<String> {
        let matching = self
            .patterns()
            .filter(|pattern| pattern.matches(invocation));
        matching
            .flat_map(|pattern| pattern.options_in(invocation))
            .collect()
    }

    /// Returns the operands that the table declares as targets.
    pub(crate) fn target_operands<'i, 'w>(
        &self,
        invocation: &'i Invocation<'w>,
    ) -> &'i [Operand<'w>] {
        let matching = self
            .target_operands
            .iter()
            .filter(|pattern| pattern.matches(invocation));
        let end = matching
            .filter_map(|pattern| Some(pattern.subcommand_in(invocation)?.1))
            .max();
        end.and_then(|end| invocation.operands.get(end..))
            .unwrap_or_default()
    }

    fn patterns(&self) -> impl Iterator<Item = &CommandPattern> {
        self.does
            .values()
            .flatten()
            .chain(&self.outline)
            .chain(&self.target_operands)
    }

    /// Returns whether a pattern names a word as a subcommand.
    pub(crate) fn names_subcommand(&self, word: &str) -> bool {
        SubcommandWords::from_patterns(self.does.values().flatten())
            .find(word)
            .is_some()
    }

    /// Returns the index of the operand after the subcommand, if that subcommand runs another
    /// command.
    pub(crate) fn command_start(&self, invocation: &Invocation<'_>) -> Option<usize> {
        let patterns = [Effect::Run, Effect::RunRemote]
            .into_iter()
            .filter_map(|effect| self.does.get(&effect))
            .flatten();
        patterns
            .filter(|pattern| pattern.matches(invocation))
            .map(|pattern| pattern.subcommand_end(invocation))
            .max()
    }

    pub(crate) fn takes_value(&self, option: &str) -> bool {
        [&self.takes, &self.target, &self.code]
            .into_iter()
            .flatten()
            .any(|known| known == option)
    }
}

/// Returns the name of a program, wherever it is installed and whichever version of its package is
/// asked for.
pub(crate) fn program_name(word: &str) -> String {
    let name = word
        .rsplit(['/', '\\'])
        .next()
        .unwrap_or(word)
        .to_lowercase();
    let name = name.split('@').next().unwrap_or(&name);
    [".exe", ".cmd", ".com"]
        .into_iter()
        .find_map(|suffix| name.strip_suffix(suffix))
        .unwrap_or(name)
        .to_owned()
}
