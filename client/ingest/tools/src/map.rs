//! The tool map: a file that gives each tool's verb, its resources and their owners, and the parts
//! of its arguments and results that rules may see.

mod gated_keys;

use std::{collections::BTreeMap, str::FromStr, sync::LazyLock};

use proofline_proto::v1::{ActionVerb, Tool};
use serde::Deserialize;

use crate::{
    call::dispatcher_of,
    condition::Condition,
    name,
    program::{ProgramTable, program_name},
    spec::{Quantity, ToolSpec},
    token::{ShellPolicies, TokenPolicy},
    workspace::Workspace,
    writing_scope::WritingNeed,
};

/// What shell commands do.
const PROGRAMS: &str = include_str!("../../../rules/tools/programs.toml");
/// Conditions that hold for every file.
const CONDITIONS: &str = include_str!("../../../rules/tools/conditions.toml");
/// Tools of MCP servers that many people run.
const SERVERS: &str = include_str!("../../../rules/tools/servers.toml");

/// The files that every shipped map begins with.
const COMMON_FILES: [(&str, &str); 3] = [
    ("programs", PROGRAMS),
    ("conditions", CONDITIONS),
    ("servers", SERVERS),
];

/// Parsed once, so that all shipped maps share its compiled patterns.
static COMMON_MAP: LazyLock<Option<ToolMap>> = LazyLock::new(|| {
    let mut files = COMMON_FILES.into_iter();
    files.try_fold(ToolMap::default(), |map, (_, text)| {
        Some(map.with(text.parse().ok()?))
    })
});

/// The maps that are shipped, by name.
const SHIPPED: [(&str, &str); 6] = [
    (
        "claude-code",
        include_str!("../../../rules/tools/claude-code.toml"),
    ),
    (
        "codex",
        concat!(
            include_str!("../../../rules/tools/codex.toml"),
            include_str!("../../../rules/tools/patches.toml")
        ),
    ),
    ("cursor", include_str!("../../../rules/tools/cursor.toml")),
    (
        "gemini-cli",
        include_str!("../../../rules/tools/gemini-cli.toml"),
    ),
    ("mcp-servers", ""),
    (
        "vscode",
        concat!(
            include_str!("../../../rules/tools/vscode.toml"),
            include_str!("../../../rules/tools/patches.toml")
        ),
    ),
];

/// The tools that are known, by name.
///
/// The form is in `docs/reference/tool-maps.md`. Maps that were written for the first release read
/// as they did.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ToolMap {
    #[serde(default)]
    tool: BTreeMap<String, ToolSpec>,
    /// The built-in tools of coding agents. They have everyday names, which say nothing about the
    /// tool of a server.
    #[serde(skip)]
    built_in: BTreeMap<String, ToolSpec>,
    #[serde(default)]
    server: BTreeMap<String, ServerTools>,
    /// What calls of any tool mean, by the names of the conditions.
    #[serde(default)]
    pub(crate) when: BTreeMap<String, Condition>,
    #[serde(default)]
    pub(crate) program: ProgramTable,
    /// Whether the arguments of a tool that is not in the map are searched for SQL, commands and
    /// paths.
    read_unmapped: Option<bool>,
    /// Patterns of the repositories in which a plain push to the main branch is routine.
    #[serde(default)]
    pub(crate) works_on_main: Vec<String>,
    #[serde(default)]
    pub(crate) shell_token: ShellPolicies,
    #[serde(skip)]
    pub(crate) has_outlines: bool,
    /// Whether an amount without units is unreadable.
    #[serde(skip)]
    pub(crate) requires_units: bool,
    /// Whether the log accepts long lists, and cuts that name a scheme.
    #[serde(skip)]
    pub(crate) has_whole_lists: bool,
    #[serde(skip)]
    warnings: Vec<String>,
}

/// The tools of one server.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct ServerTools {
    /// Whether its tools are also recognised on a server of another name.
    recognize: Option<bool>,
    #[serde(default)]
    tool: BTreeMap<String, ToolSpec>,
}

impl FromStr for ToolMap {
    type Err = toml::de::Error;

    /// Reads a map; the error has the line and what is wrong with it.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let written: Self = toml::from_str(text)?;
        Ok(Self::default().with(written))
    }
}

impl ToolMap {
    /// Returns the names of the shipped maps.
    pub fn shipped_names() -> impl Iterator<Item = &'static str> {
        SHIPPED.iter().map(|(name, _)| *name)
    }

    /// Returns the shipped map of a name: the tools of an agent with those of well-known MCP
    /// servers, and what shell commands and files mean.
    pub fn shipped(name: &str) -> Option<Self> {
        let (_, own) = SHIPPED.iter().find(|(known, _)| *known == name)?;
        let own: Self = own.parse().ok()?;
        Some(COMMON_MAP.clone()?.with(own.named(&[name])))
    }

    /// Takes the names of the maps that this file is part of. Under that of a shipped map, its
    /// tools without a server are that agent's built-in ones.
    pub fn named(mut self, names: &[impl AsRef<str>]) -> Self {
        let is_named = |agent: &&str| names.iter().any(|name| name.as_ref() == *agent);
        let agents: Vec<_> = Self::shipped_names().filter(is_named).collect();

        if !agents.is_empty() {
            for (tool, mut spec) in std::mem::take(&mut self.tool) {
                spec.agents.clone_from(&agents);
                self.built_in.insert(tool, spec);
            }
        }
        self
    }

    /// Returns the files that make up a shipped map, in order: each name without its extension, and
    /// its text.
    pub fn shipped_files(name: &str) -> Option<[(&'static str, &'static str); 4]> {
        let own = SHIPPED.iter().find(|(known, _)| *known == name)?;
        let [programs, conditions, servers] = COMMON_FILES;
        Some([programs, conditions, servers, *own])
    }

    /// Adds another map: what it says of a tool or under the name of a condition takes the place of
    /// what this one says, and what it says of a program is added.
    pub fn with(mut self, later: Self) -> Self {
        self.warnings.extend(later.impossible_names());
        self.warnings.extend(later.warnings);
        self.warnings.sort();
        self.warnings.dedup();
        for (tool, spec) in later.tool {
            match name::without_server(&tool) {
                Some((server, tool)) => self
                    .server
                    .entry(name::normalize(server))
                    .or_default()
                    .tool
                    .insert(tool.to_owned(), spec),
                None => {
                    self.built_in.remove(&tool);
                    self.tool.insert(tool, spec)
                }
            };
        }
        for (tool, mut spec) in later.built_in {
            let replaced = self.built_in.remove(&tool);
            spec.agents
                .extend(replaced.into_iter().flat_map(|it| it.agents));
            self.built_in.insert(tool, spec);
        }
        self.program.extend(later.program);
        for (server, tools) in later.server {
            let known = self.server.entry(name::normalize(&server)).or_default();
            known.tool.extend(tools.tool);
            known.recognize = tools.recognize.or(known.recognize);
        }
        self.when.extend(later.when);
        self.shell_token.0.extend(later.shell_token.0);
        self.works_on_main.extend(later.works_on_main);
        self.read_unmapped = later.read_unmapped.or(self.read_unmapped);
        self.has_outlines |= later.has_outlines;
        self.requires_units |= later.requires_units;
        self.has_whole_lists |= later.has_whole_lists;
        self
    }

    /// Adds credentials that only their owner knows the paths of. `files` count by themselves, and
    /// `directories` with all below them. A map that guards no credentials stays as it is.
    ///
    /// # Errors
    /// If the paths are too many or too long for a pattern.
    pub fn with_credentials(
        self,
        files: &[String],
        directories: &[String],
    ) -> Result<Self, toml::de::Error> {
        if self
            .when
            .get("credentials")
            .is_none_or(Condition::is_disabled)
        {
            return Ok(self);
        }

        let escaped = |path: &String| regex::escape(&Workspace::default().spell(path));
        let below = directories.iter().map(|path| escaped(path) + "(/.*)?");
        let paths: Vec<_> = files.iter().map(escaped).chain(below).collect();
        let pattern = toml::Value::from(format!("^(file:)?({})$", paths.join("|")));

        let map = format!(
            "[when.proofline-files]\n\
             of = ['reads', 'resources']\n\
             matches = [{pattern}]\n\
             uri = 'secret:proofline'\n\
             classification = 'restricted'\n\
             tags = ['credentials']"
        );
        Ok(self.with(map.parse()?))
    }

    /// Puts the shipped maps below this one: hooks get their agent's without an activation.
    pub fn over_shipped(self) -> Self {
        let shipped = Self::shipped_names().filter_map(Self::shipped);
        shipped.fold(Self::default(), Self::with).with(self)
    }

    /// Reads calls as a relay does for a log of the newest apply version.
    pub fn for_newest_version(self) -> Self {
        Self {
            requires_units: true,
            has_whole_lists: true,
            ..self.with_outlines()
        }
    }

    /// Gives every intent an outline. Only a log of apply version 4 accepts that.
    pub fn with_outlines(self) -> Self {
        Self {
            has_outlines: true,
            ..self
        }
    }

    pub(crate) fn reads_unmapped(&self) -> bool {
        self.read_unmapped == Some(true)
    }

    /// Returns the tools of a name on the servers that are recognised under any name. A call
    /// without a server may go to any of them. A server may also offer a coding agent's tools.
    pub(crate) fn namesakes<'m>(&'m self, tool: &'m Tool) -> impl Iterator<Item = &'m ToolSpec> {
        let may_be_it = |it: &&ServerTools| it.recognize == Some(true) || tool.server_id.is_empty();
        let servers = self.server.values().filter(may_be_it);

        // Only its arguments can tell such a tool from another of its name.
        let names_argument = |spec: &&ToolSpec| {
            let mut paths = spec.operand_paths().chain(spec.described_paths());
            !tool.server_id.is_empty() && paths.next().is_some()
        };
        let built_in = self.built_in.get(&tool.name).filter(names_argument);
        servers
            .filter_map(|server| server.tool.get(&tool.name))
            .chain(built_in)
    }

    /// Finds the server's tool that a call without a server may mean. The shipped servers do not
    /// count: their tools have everyday names, and are [`Self::namesakes`].
    pub(crate) fn find_on_any_server(&self, server: &str, tool: &str) -> Option<(&str, &ToolSpec)> {
        if !name::split(server, tool).0.is_empty() || self.find(server, tool).is_some() {
            return None;
        }

        let is_shipped = |server: &str| {
            COMMON_MAP
                .as_ref()
                .is_some_and(|it| it.find(server, tool).is_some())
        };
        self.server.iter().find_map(|(server, tools)| {
            let spec = tools.tool.get(tool).filter(|_| !is_shipped(server))?;
            Some((server.as_str(), spec))
        })
    }

    /// Says what to do about the tools that have a currency, and no `minor_units`.
    pub fn missing_units(&self) -> Option<String> {
        let lacks = |spec: &ToolSpec| spec.amount.as_ref().is_some_and(|it| it.lacks_units);
        let tools = self.all_tools().filter(|(_, spec)| lacks(spec));
        let names: Vec<_> = tools.map(|(name, _)| name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "the amount of {} has a currency, but no unit. Add `minor_units = 100` if 12.50 \
                 means 1,250 cents, or `minor_units = 1` if the tool takes cents",
                names.join(", ")
            )
        })
    }

    /// Removes the tools and conditions that another map describes, and returns their names.
    pub(crate) fn yield_to(&mut self, other: &Self) -> Vec<String> {
        let mut removed = Vec::new();
        let servers = self
            .server
            .iter_mut()
            .map(|(name, it)| (name.as_str(), &mut it.tool));
        for (server, tools) in servers.chain([("", &mut self.tool), ("", &mut self.built_in)]) {
            let known = tools.extract_if(.., |tool, _| other.find(server, tool).is_some());
            removed.extend(known.map(|(tool, _)| tool));
        }

        let known = self
            .when
            .extract_if(.., |name, _| other.when.contains_key(name));
        removed.extend(known.map(|(name, _)| format!("when.{name}")));
        removed
    }

    /// Returns a sentence for each name in the map that no call can have.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the names of the tools that belong to no server.
    pub fn tool_names(&self) -> impl Iterator<Item = &str> {
        let only_built_in = self
            .built_in
            .keys()
            .filter(|it| !self.tool.contains_key(*it));
        self.tool.keys().chain(only_built_in).map(String::as_str)
    }

    /// Returns the server and the name of each tool. The server is empty if the tool may be on any.
    pub fn tools(&self) -> impl Iterator<Item = (&str, &str)> {
        let of_servers = self
            .server
            .iter()
            .flat_map(|(server, it)| it.tool.keys().map(|tool| (server.as_str(), tool.as_str())));
        self.tool_names().map(|tool| ("", tool)).chain(of_servers)
    }

    /// Returns whether the map says what a call of a tool does.
    pub fn describes(&self, server: &str, tool: &str) -> bool {
        self.entry(server, tool).is_some()
    }

    /// Returns the entry that reads the calls of a tool.
    pub(crate) fn entry(&self, server: &str, tool: &str) -> Option<&ToolSpec> {
        let of_server = || Some(self.find_on_any_server(server, tool)?.1);
        self.find(server, tool).or_else(of_server)
    }

    /// Returns whether the removal of a file needs more than that of any other in the project.
    pub fn guards_removal(&self, file: &str) -> bool {
        let name = Workspace::default().spell(file);
        self.when.values().any(|it| it.matches_change(&name))
    }

    /// Returns whether a call of a tool, or of any tool, can have a quantity before it runs.
    pub fn gives(&self, tool: Option<&str>, quantity: Quantity) -> bool {
        let counts_resources = tool.is_some() && matches!(quantity, Quantity::Records);
        self.specs(tool)
            .any(|spec| spec.gives(quantity) || (counts_resources && spec.requests_its_resources()))
    }

    /// Returns the tools of which only the result shows how many records they read.
    pub fn unannounced_reads(&self) -> impl Iterator<Item = &str> {
        let is_unannounced =
            |spec: &ToolSpec| spec.records.is_some() && !spec.gives(Quantity::Records);
        self.all_tools()
            .filter_map(move |(name, spec)| is_unannounced(spec).then_some(name.as_str()))
    }

    /// Returns the currencies of the amounts.
    pub fn currencies(&self) -> impl Iterator<Item = &str> {
        let amounts = self.specs(None).flat_map(|spec| &spec.amount);
        amounts
            .map(|it| it.currency.as_str())
            .filter(|it| !it.is_empty())
    }

    /// Returns whether a tool or a condition can give a resource a tag.
    pub fn gives_tag(&self, tag: &str) -> bool {
        let has = |conditions: &BTreeMap<String, Condition>| {
            conditions
                .values()
                .flat_map(|it| &it.tags)
                .any(|it| it.may_be(tag))
        };
        has(&self.when)
            || self.specs(None).any(|spec| {
                has(&spec.when)
                    || spec
                        .resource
                        .iter()
                        .flat_map(|it| &it.tags)
                        .any(|it| it.may_be(tag))
                    || spec.compare.iter().any(|it| it.tag == tag)
                    || spec.count.iter().any(|it| it.tag == tag)
            })
    }

    /// Returns the audience and the scope of each token that an agent can get.
    pub fn token_scopes(&self, agent: &str) -> impl Iterator<Item = (String, String)> {
        let of_shell = self
            .shell_token
            .0
            .values()
            .flat_map(|it| [&it.read, &it.write]);
        let all = self
            .specs(None)
            .flat_map(|spec| &spec.token)
            .chain(of_shell);
        let own = all.filter(move |policy| policy.admits(agent));
        own.flat_map(|policy| {
            policy
                .scopes
                .iter()
                .map(|scope| (policy.audience.clone(), scope.clone()))
        })
    }

    /// Returns whether a call of a tool, or of any tool, can have a verb.
    pub fn gives_verb(&self, tool: Option<&str>, verb: ActionVerb) -> bool {
        // On a server that the map does not name, a tool may be unknown.
        let may_be_unknown = tool.is_none_or(|name| self.find("", name).is_none());
        let gives = |spec: &ToolSpec| {
            let has_commands = spec.shell.is_some() || spec.sql.is_some() || !spec.runs.is_empty();
            let mut conditions = spec.when.values().chain(self.when.values());
            spec.verb == verb
                || (has_commands && verb == ActionVerb::ResourceRead)
                || conditions.any(|it| it.verb == verb)
        };

        (may_be_unknown && verb == ActionVerb::ToolCall) || self.specs(tool).any(gives)
    }

    fn specs<'m>(&'m self, tool: Option<&'m str>) -> impl Iterator<Item = &'m ToolSpec> {
        self.all_tools()
            .filter(move |(name, _)| tool.is_none_or(|tool| tool == *name))
            .map(|(_, spec)| spec)
    }

    fn all_tools(&self) -> impl Iterator<Item = (&String, &ToolSpec)> {
        let of_servers = self.server.values().flat_map(|server| &server.tool);
        self.tool.iter().chain(&self.built_in).chain(of_servers)
    }

    fn impossible_names(&self) -> Vec<String> {
        let of_servers = || self.server.values().flat_map(|server| server.tool.keys());
        let prefixed = self.server.keys().filter(|name| name.starts_with("mcp__"));
        let prefixed =
            prefixed.chain(of_servers().filter(|name| name::without_server(name).is_some()));
        let prefixed = prefixed.map(|name| {
            format!(
                "{name:?} never matches: for `mcp__SERVER__TOOL`, write [server.SERVER.tool.TOOL]"
            )
        });
        let patterns = self
            .tool
            .keys()
            .chain(of_servers())
            .filter(|name| name.contains(['*', '|']));
        let patterns = patterns.map(|name| {
            format!("the tool {name:?} never matches: a name is no pattern, so list each tool")
        });
        let programs = self
            .program
            .names()
            .filter(|name| name.contains(' ') || program_name(name) != *name);
        let programs = programs.map(|name| {
            format!(
                "the program {name:?} never matches: write its name without directory, suffix or \
                 subcommand"
            )
        });
        prefixed.chain(patterns).chain(programs).collect()
    }

    /// Returns the access token that the map gives to a tool. A server's tool gets only what is
    /// written under that server, so no token reaches another that has a tool of the same name.
    pub fn token(&self, server: &str, tool: &str) -> Option<&TokenPolicy> {
        let spec = match name::split(server, tool) {
            ("", tool) => self.find("", tool),
            (named, tool) => self.server.get(&name::normalize(named))?.tool.get(tool),
        };
        spec?.token.as_ref()
    }

    /// Returns the token of an intent's tool, or else that of its dispatcher.
    pub fn token_of(&self, tool: &Tool) -> Option<&TokenPolicy> {
        let of_dispatcher = || self.token(&tool.server_id, dispatcher_of(tool)?);
        self.token(&tool.server_id, &tool.name)
            .or_else(of_dispatcher)
    }

    /// Returns the token of a shell call for an audience, with or without the writing scopes.
    pub fn shell_token(&self, audience: &str, may_write: bool) -> Option<&TokenPolicy> {
        let policy = self.shell_token.0.get(audience)?;
        Some(if may_write {
            &policy.write
        } else {
            &policy.read
        })
    }

    /// Returns whether the shell of any agent gets tokens.
    pub fn has_shell_tokens(&self) -> bool {
        !self.shell_token.0.is_empty()
    }

    pub(crate) fn writing_needs(&self) -> Vec<WritingNeed> {
        let policies = self.shell_token.0.iter();
        policies
            .filter_map(|(audience, it)| Some(WritingNeed::new(audience, it.writers.clone()?)))
            .collect()
    }

    /// Returns the audiences for which an agent's shell gets tokens.
    pub fn shell_audiences(&self, agent: &str) -> Vec<String> {
        let policies = self.shell_token.0.iter();
        let own = policies.filter(|(_, policy)| policy.read.admits(agent));
        own.map(|(audience, _)| audience.clone()).collect()
    }

    /// Returns whether any tool or shell gets an access token.
    pub fn has_tokens(&self) -> bool {
        self.specs(None).any(|tool| tool.token.is_some()) || self.has_shell_tokens()
    }

    /// Marks the map as one that the log has.
    pub(crate) fn logged(mut self) -> Self {
        let of_servers = self.server.values_mut();
        let of_servers = of_servers.flat_map(|server| server.tool.values_mut());
        let own = self.tool.values_mut().chain(self.built_in.values_mut());
        for tool in own.chain(of_servers) {
            if let Some(token) = &mut tool.token {
                token.is_in_log = true;
            }
        }
        for policy in self.shell_token.0.values_mut() {
            (policy.read.is_in_log, policy.write.is_in_log) = (true, true);
        }
        self
    }

    /// Finds a tool: the server's own, or without a server a built-in one, else the one of that name
    /// on whatever server.
    pub(crate) fn find(&self, server: &str, tool: &str) -> Option<&ToolSpec> {
        let (server_name, named) = name::split(server, tool);
        let own = self
            .server
            .get(&name::normalize(server_name))
            .and_then(|server| server.tool.get(named));
        own.or_else(|| self.built_in.get(tool).filter(|_| server_name.is_empty()))
            .or_else(|| self.tool.get(tool))
            .or_else(|| self.tool.get(named))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmatchable_names_are_reported_once() {
        let wrong = [
            "[server.mcp__shop.tool.wire]",
            "[server.shop.tool.mcp__shop__wire]",
            "[tool.'delete_*']",
            "[program.'git push']",
            "[program.'/bin/x']",
        ];
        for text in wrong {
            assert_eq!(
                ToolMap::shipped("codex")
                    .unwrap()
                    .with(text.parse().unwrap())
                    .warnings()
                    .len(),
                1,
                "{text}"
            );
        }
        assert!(
            "[tool.mcp__shop__wire]"
                .parse::<ToolMap>()
                .unwrap()
                .warnings()
                .is_empty()
        );
    }
}
