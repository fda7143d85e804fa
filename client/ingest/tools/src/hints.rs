//! What an MCP server says of a tool, and what the names of the tool and its arguments suggest.
//!
//! Invariant: hints never make a call look milder than a map says, and never make a result trusted.

use proofline_proto::v1::{self, ActionVerb, RiskTier};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    name,
    text_search::leaves,
    verbs::{has, verb_by_name, words},
};

const LINKS: &str = "endpoint host href link uri url webhook";
const PARTIES: &str = "account address assignee attendee bcc beneficiary cc channel destination \
                       email iban invitee member owner participant password payee phone receiver \
                       recipient repo repository to user username wallet";
const FILES: &str = "dir directory file filename filepath folder path";
const COMMANDS: &str = "bash cmd cmdline code command commands exec patch script shell";
/// How deep the objects of a schema are searched for targets.
const DEPTH_MAX: usize = 4;

/// What a tool's definition says about it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolHints {
    pub(crate) read_only: Option<bool>,
    pub(crate) destructive: Option<bool>,
    pub(crate) open_world: Option<bool>,
    /// The arguments that may choose a target, as JSON paths. `None` without a schema.
    pub(crate) arguments: Option<Vec<(String, ArgumentRole)>>,
}

/// What an argument's name or format suggests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ArgumentRole {
    /// It chooses a target even of a read.
    Link,
    /// A recipient, an account or the like.
    Party,
    /// The id of what a change applies to.
    Id,
    File,
}

impl ToolHints {
    /// Reads an element of the result of `tools/list`: its `annotations` and `inputSchema`.
    pub fn from_definition(definition: &Value) -> Self {
        let hint = |name: &str| definition.get("annotations")?.get(name)?.as_bool();
        let arguments = definition
            .get("inputSchema")
            .map(|schema| schema_roles(schema, schema, "arguments", DEPTH_MAX));
        Self {
            read_only: hint("readOnlyHint"),
            destructive: hint("destructiveHint"),
            open_world: hint("openWorldHint"),
            arguments,
        }
    }

    /// Returns the strictest that a definition could say, for one that was not seen.
    pub fn strictest() -> Self {
        Self {
            read_only: Some(false),
            destructive: Some(true),
            open_world: Some(true),
            arguments: None,
        }
    }

    /// Returns what a dispatcher's definition says of a tool that it runs: nothing that is mild.
    pub fn for_inner_tool(self) -> Self {
        Self {
            read_only: None,
            destructive: self.destructive.filter(|it| *it),
            open_world: self.open_world.filter(|it| *it),
            arguments: None,
        }
    }

    /// Returns one name for a tool, however an agent spells it and its server.
    pub fn key(server: &str, tool: &str) -> String {
        let (server, tool) = name::split(server, tool);
        format!("{}\n{tool}", name::normalize(server))
    }

    /// Returns the tier by the annotations, if they give one.
    pub(crate) fn annotated_tier(&self) -> Option<RiskTier> {
        match (self.read_only, self.destructive) {
            (Some(true), _) => Some(RiskTier::Read),
            (_, Some(false)) => Some(RiskTier::Write),
            // The protocol's default for a tool that writes.
            (Some(false), None) | (_, Some(true)) => Some(RiskTier::Destructive),
            (None, None) => None,
        }
    }

    /// Returns the tier of a tool that no map has. A name that says "delete" outweighs the
    /// annotations.
    pub(crate) fn tier(&self, name: &str) -> RiskTier {
        match (self.annotated_tier(), verb_by_name(name)) {
            (_, Some(ActionVerb::ResourceDelete)) => RiskTier::Destructive,
            (Some(tier), _) => tier,
            (None, Some(ActionVerb::ResourceRead)) => RiskTier::Read,
            (None, _) => RiskTier::Write,
        }
    }

    /// Fills in a tool that no map has.
    pub(crate) fn describe(&self, tool: &mut v1::Tool) {
        let tier = self.tier(&tool.name);
        let read_only = self.read_only == Some(true);
        let destructive = self.annotated_tier() == Some(RiskTier::Destructive);

        tool.tier = tier.into();
        tool.declared_hints = Some(v1::ToolHints {
            read_only,
            destructive,
            idempotent: false,
            open_world: self.open_world != Some(false),
        });
    }

    /// Returns what the server says explicitly, and only if it is stricter than a map may be.
    pub(crate) fn beside_map(&self) -> Option<v1::ToolHints> {
        let destructive = self.destructive == Some(true) && self.read_only != Some(true);
        let open_world = self.open_world == Some(true);
        (destructive || open_world).then(|| v1::ToolHints {
            destructive,
            open_world,
            ..Default::default()
        })
    }
}

/// The last word decides, as in `user_email`, unless it is `name` or `number`, as in
/// `channel_name`.
pub(crate) fn role_by_name(name: &str) -> Option<ArgumentRole> {
    let words = words(name);
    let word = words
        .iter()
        .rev()
        .find(|word| !has("list name number", word))?;
    let roles = [
        (LINKS, ArgumentRole::Link),
        (PARTIES, ArgumentRole::Party),
        (FILES, ArgumentRole::File),
        ("id", ArgumentRole::Id),
    ];
    let singulars = [
        Some(word.as_str()),
        word.strip_suffix('s'),
        word.strip_suffix("es"),
    ];
    roles
        .into_iter()
        .find(|(list, _)| singulars.iter().flatten().any(|word| has(list, word)))
        .map(|(_, role)| role)
}

/// Returns whether a call seems to carry a command or a path: by the name of an argument at any
/// depth, or by that of its tool.
pub(crate) fn has_command_or_path(tool: &str, arguments: &Value) -> bool {
    let names_command = |name: &str| words(name).iter().any(|word| has(COMMANDS, word));
    let has_text = |value: &Value| leaves(value).any(|text| !text.is_empty());

    // A free-form tool gets one text, which may be anything.
    if (arguments.is_string() || words(tool).last().is_some_and(|word| has(COMMANDS, word)))
        && has_text(arguments)
    {
        return true;
    }

    let mut pending = vec![arguments];
    while let Some(value) = pending.pop() {
        pending.extend(value.as_array().into_iter().flatten());
        for (name, member) in value.as_object().into_iter().flatten() {
            if !names_command(name) && role_by_name(name) != Some(ArgumentRole::File) {
                pending.push(member);
            } else if has_text(member) {
                return true;
            }
        }
    }
    false
}

/// Returns a schema with its alternatives, the schema of its elements, and what they refer to.
fn variants<'a>(schema: &'a Value, root: &'a Value) -> Vec<&'a Value> {
    const VARIANTS_MAX: usize = 16;

    let mut found = vec![schema];
    let mut next = 0;
    while found.len() < VARIANTS_MAX
        && let Some(schema) = found.get(next).copied()
    {
        next += 1;
        found.extend(
            ["anyOf", "oneOf", "allOf"]
                .iter()
                .filter_map(|key| schema.get(key)?.as_array())
                .flatten()
                .take(VARIANTS_MAX),
        );
        found.extend(schema.get("items"));
        found.extend(
            schema
                .get("$ref")
                .and_then(|target| root.pointer(target.as_str()?.strip_prefix('#')?)),
        );
    }
    found
}

fn schema_roles(
    schema: &Value,
    root: &Value,
    path: &str,
    depth: usize,
) -> Vec<(String, ArgumentRole)> {
    // References can make a small schema a huge tree.
    const PROPERTIES_MAX: usize = 2_000;

    let mut roles = Vec::new();
    let mut open = std::collections::VecDeque::from([(schema, path.to_owned(), depth)]);
    let mut budget = PROPERTIES_MAX;
    while let Some((schema, path, depth)) = open.pop_front() {
        let properties = variants(schema, root)
            .into_iter()
            .filter_map(|variant| variant.get("properties")?.as_object())
            .flatten();
        for (name, property) in properties
            .filter(|(name, _)| !name.is_empty() && !name.contains(['.', '{', '}']))
            .take(budget)
        {
            budget -= 1;
            let path = format!("{path}.{name}");
            let variants = variants(property, root);

            if variants
                .iter()
                .any(|variant| variant.get("properties").is_some())
            {
                if let Some(depth) = depth.checked_sub(1) {
                    open.push_back((property, path, depth));
                }
                continue;
            }

            let says = |key: &str, list: &str| {
                variants
                    .iter()
                    .filter_map(|variant| variant.get(key)?.as_str())
                    .any(|value| has(list, value))
            };
            let is_choice = variants.iter().any(|variant| variant.get("enum").is_some())
                || says("type", "boolean")
                || says("format", "date date-time");
            let role = if is_choice {
                None
            } else if says("format", "uri url iri hostname") {
                Some(ArgumentRole::Link)
            } else if says("format", "email idn-email") {
                Some(ArgumentRole::Party)
            } else {
                role_by_name(name)
            };
            roles.extend(role.map(|role| (path, role)));
        }
    }
    roles
}
