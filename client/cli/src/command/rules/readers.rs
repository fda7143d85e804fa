//! Finds the clients that may not parse the rules or tool maps of an activation.

use proofline_ledger::{BundleFile, RuleSet};
use proofline_proto::{
    feature::Feature,
    v1::{ClientStatus, Role},
};
use proofline_views::Connection;
use toml::{Table, Value};

use crate::command::older_clients;

/// A client that does not tell its release is taken for the oldest that reads activations.
const OLDEST_READER: u32 = Feature::RuleBundles.version();

/// The keys that tool maps have gained since, each with the newest apply version of the first
/// release that parses it. A path is given by its end.
const LATER_KEYS: [(&[&str], u32); 15] = [
    (&["token"], 4),
    (&["amount", "currency"], 4),
    (&["does", "routine"], 4),
    (&["outline"], 4),
    (&["own_work"], 4),
    (&["read_unmapped"], 4),
    (&["recognize"], 4),
    (&["runs"], 4),
    (&["sends"], 4),
    (&["sql"], 4),
    (&["target_operands"], 4),
    (&["works_on_main"], 5),
    (&["token", "type"], 5),
    (&["token", "claims"], 5),
    (&["shell_token"], 6),
];

/// Warns of them, and returns whether there are any. Pass only what the activation changes.
pub(super) async fn warn(
    rules: Option<&RuleSet>,
    maps: &[BundleFile],
    connection: &Connection,
) -> bool {
    let of_maps = maps.iter().map(|file| map_version(&file.text)).max();
    let of_maps = of_maps.unwrap_or(OLDEST_READER);
    let of_rules = rules.map_or(OLDEST_READER, rules_version);
    if of_maps.max(of_rules) == OLDEST_READER {
        return false;
    }

    let clients = older_clients::read(connection).await;
    let lacks = |client: &ClientStatus, version| {
        client.reads_rules && client.apply_version_known.max(OLDEST_READER) < version
    };
    let risk = "may not parse the tool maps, and would then keep their former ones";
    let for_maps = older_clients::warn(&clients, risk, |client| {
        lacks(client, of_maps) && client.roles().any(|role| role == Role::Collector)
    });
    let risk = "may not parse the rules, and could then not show them, or approve calls";
    let for_rules = older_clients::warn(&clients, risk, |client| lacks(client, of_rules));
    for_maps || for_rules
}

fn rules_version(rules: &RuleSet) -> u32 {
    (OLDEST_READER..Feature::NEWEST_VERSION)
        .find(|version| RuleSet::parse_under(rules.text(), *version).is_ok())
        .unwrap_or(Feature::NEWEST_VERSION)
}

fn map_version(text: &str) -> u32 {
    text.parse::<Table>()
        .map_or(Feature::NEWEST_VERSION, |map| {
            version_below(&[], &Value::Table(map))
        })
}

fn version_below(path: &[&str], value: &Value) -> u32 {
    // The keys in these tables are names that the author chose.
    let is_name = matches!(path, [.., "tool" | "server" | "program" | "when", _]);
    let own = LATER_KEYS
        .iter()
        .filter(|(keys, _)| !is_name && path.ends_with(keys))
        .map(|(_, version)| *version);

    // One value is new too: a condition on what a call changes.
    let is_changes = |value: &Value| value.as_str() == Some("changes");
    let listed = value.as_array().into_iter().flatten();
    if path.last() == Some(&"of") && listed.chain([value]).any(is_changes) {
        return 4;
    }

    let members = value.as_table().into_iter().flatten();
    let below = members.map(|(key, member)| version_below(&[path, &[key]].concat(), member));
    own.chain(below).max().unwrap_or(OLDEST_READER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_needs_the_release_of_its_newest_key() {
        for (text, version) in [
            ("[tool.search]\ntier = 'low'", 3),
            ("[tool.token]\ntier = 'low'", 3),
            ("[tool.pay]\namount = { paid = 'a', currency = 'EUR' }", 4),
            ("[server.crm.tool.read.token]\naudience = 'crm'", 4),
            ("[server.crm.tool.read.token]\ntype = 'JWT'", 5),
            ("[when.edits]\nof = ['changes']", 4),
            ("works_on_main = ['~/notes']", 5),
            ("[shell_token.k8s]\nread = ['view']", 6),
        ] {
            assert_eq!(map_version(text), version, "{text}");
        }
    }
}
