//! Drafts a tool map from an MCP server's list of tools.

use std::fmt::Write as _;

use proofline_proto::v1::{ActionVerb, RiskTier};
use serde_json::Value;

use crate::{
    dispatch::{ARGUMENTS_MEMBERS, CALL_TOOL, NAME_MEMBERS},
    hints::{ArgumentRole, ToolHints},
    verbs::{has, verb_by_name, words},
};

const HEADER: &str = "\
# A draft from the server's own list of tools. Check every line marked `guess` before you use it, and remember that annotations are
# the server's claims. Add `system`, `classification` and `environment` to the resources. The form is in docs/reference/tool-maps.md.
";
const DISPATCHER_NOTE: &str = "\
# It runs other tools, and each call is judged as the tool that it names. The server may not list those: add their entries.
";
/// Words in the names of dispatchers.
const DISPATCHES: &str = "call dispatch exec execute invoke run use";

/// Returns the text of a map for these elements of `tools/list`, each with its `name`. With a
/// server, the map applies only to that one.
pub fn draft_map(server: Option<&str>, definitions: &[(&str, &Value)]) -> String {
    let table = server.map_or_else(
        || "tool".to_owned(),
        |server| format!("server.{}.tool", key(server)),
    );
    let mut text = HEADER.to_owned();
    for (name, definition) in definitions {
        let _ = write!(
            text,
            "\n[{table}.{}]\n{}",
            key(name),
            lines(name, definition).concat()
        );
    }
    text
}

fn lines(name: &str, definition: &Value) -> Vec<String> {
    if name == CALL_TOOL {
        return vec![DISPATCHER_NOTE.to_owned()];
    }
    if let Some(setting) = dispatch_setting(name, definition) {
        let why = "guess: from the name and the arguments";
        return vec![DISPATCHER_NOTE.to_owned(), line(setting, why)];
    }

    let hints = ToolHints::from_definition(definition);
    let named = verb_by_name(name);
    let tier = hints.tier(name);
    let has_amount = definition
        .pointer("/inputSchema/properties/amount")
        .is_some();
    let verb = match (tier, named) {
        (RiskTier::Read, _) => Some(ActionVerb::ResourceRead),
        (_, Some(ActionVerb::ResourceDelete)) => named,
        _ if has_amount => Some(ActionVerb::Payment),
        (_, Some(ActionVerb::ResourceRead)) => None,
        _ => named,
    };
    let is_annotated = hints.annotated_tier() == Some(tier);

    let mut lines = Vec::new();
    if let Some(verb) = verb {
        let why = if is_annotated && tier == RiskTier::Read {
            "annotation"
        } else {
            "guess: from the name and the arguments"
        };
        lines.push(line(
            format!("verb = \"{}\"", verb.label().to_ascii_lowercase()),
            why,
        ));
    }

    let why = match named {
        _ if is_annotated => "annotation",
        Some(_) => "guess: from the name",
        None => "guess: the name does not say",
    };
    lines.push(line(
        format!("tier = \"{}\"", tier.label().to_ascii_lowercase()),
        why,
    ));

    if verb == Some(ActionVerb::Payment) && has_amount {
        lines.push(line(
            "# amount = { paid = \"arguments.amount\", minor_units = 100 }".to_owned(),
            "guess: set the unit, then enable it",
        ));
    }

    let targets = arguments_with(&hints, |role| {
        role == ArgumentRole::Link || (tier != RiskTier::Read && role != ArgumentRole::File)
    });
    if hints.arguments.is_some() && (tier != RiskTier::Read || !targets.is_empty()) {
        lines.push(line(
            format!("targets = {}", toml::Value::from(targets)),
            "guess: from the names and formats of the arguments",
        ));
    }

    let resources = resource_lines(name, &hints, tier);
    if !resources.is_empty() {
        lines.push(format!("resource = [\n{}]\n", resources.concat()));
    }
    lines
}

/// Returns the key `dispatches` for a tool that seems to run others.
fn dispatch_setting(name: &str, definition: &Value) -> Option<String> {
    let properties = definition.pointer("/inputSchema/properties")?;
    let find = |members: &[&'static str]| {
        let mut members = members.iter().copied();
        members.find(|member| properties.get(member).is_some())
    };
    let (tool, arguments) = (find(&NAME_MEMBERS)?, find(&ARGUMENTS_MEMBERS)?);

    let words = words(name);
    let names_tool = tool != "name" || words.iter().any(|word| word == "tool");
    (names_tool && words.iter().any(|word| has(DISPATCHES, word))).then(|| {
        format!(
            "dispatches = {{ tool = \"arguments.{tool}\", arguments = \"arguments.{arguments}\" }}"
        )
    })
}

fn resource_lines(name: &str, hints: &ToolHints, tier: RiskTier) -> Vec<String> {
    let resource =
        |uri: String, rest: &str| format!("{{ uri = {}, {rest} }}", toml::Value::from(uri));
    let mut resources = Vec::new();

    // What a write returns is free text anyway.
    if hints.open_world.unwrap_or(tier == RiskTier::Read) {
        let why = if hints.open_world.is_some() {
            "annotation"
        } else {
            "guess: others may have written what it returns"
        };
        let uri = format!("tool:{}", name.replace(['{', '}'], "_"));
        resources.push(line(
            format!("  {},", resource(uri, "tags = [\"untrusted\"]")),
            why,
        ));
    }

    for path in arguments_with(hints, |role| role == ArgumentRole::File) {
        let file = resource(
            format!("file:{{path({path})}}"),
            "kind = \"file\", optional = true",
        );
        resources.push(line(
            format!("  {file},"),
            "guess: from the name of the argument",
        ));
    }
    resources
}

/// Returns the JSON paths of the arguments that have a wanted role.
fn arguments_with(hints: &ToolHints, is_wanted: impl Fn(ArgumentRole) -> bool) -> Vec<String> {
    hints
        .arguments
        .iter()
        .flatten()
        .filter(|(_, role)| is_wanted(*role))
        .map(|(path, _)| path.clone())
        .collect()
}

fn line(setting: String, why: &str) -> String {
    format!("{setting} # {why}\n")
}

fn key(name: &str) -> String {
    let is_bare = !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    // A JSON string is a TOML key, unlike the multi-line string that TOML would choose for a name
    // with a line break.
    if is_bare {
        name.to_owned()
    } else {
        Value::from(name).to_string().replace('\u{7f}', "\\u007f")
    }
}
