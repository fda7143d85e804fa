//! Finds the tools, servers, tags and currencies in rules that no map and no recent call has.

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_ledger::RuleSet;
use proofline_proto::{risk::TAG_PREFIX, v1};
use proofline_tools::ToolMap;
use proofline_verifier::{escape, model::call};
use proofline_views::{Connection, error::could_not_check, rules::trial};

use super::pack;
use crate::command::suggestion::nearest;

/// Each name with the fact that has it.
type Names = BTreeSet<(&'static str, String)>;

/// Returns a line for each such name. Recent calls are read only if the maps lack one.
pub(super) async fn warnings(
    set: &RuleSet,
    maps: &ToolMap,
    connection: Option<&Connection>,
) -> String {
    let mut compared = set.compared_texts();
    compared.retain(|it| {
        kind_of(&it.fact).is_some() && !it.text.is_empty() && !pack::is_general(&it.rule)
    });
    if compared.is_empty() {
        return String::new();
    }

    let maps = maps.clone().over_shipped();
    let mut known = Names::new();
    for (server, tool) in maps.tools() {
        known.extend([("server", server.to_owned()), ("tool", tool.to_owned())]);
    }
    known.extend(maps.currencies().map(|it| ("currency", it.to_owned())));

    let is_tag = |text: &str| {
        maps.gives_tag(text)
            || pack::mentions(text)
            || ["owner:", TAG_PREFIX].iter().any(|it| text.starts_with(it))
    };
    let is_known = |known: &Names, kind, text: &str| {
        known.contains(&(kind, text.to_owned())) || (kind == "tag" && is_tag(text))
    };
    let unknown = |known: &Names| {
        let named = compared
            .iter()
            .filter_map(|it| Some((it, kind_of(&it.fact)?)));
        Vec::from_iter(named.filter(|(it, kind)| !is_known(known, *kind, &it.text)))
    };

    let mut lines = Vec::new();
    let mut sources = "no tool map";
    if let Some(connection) = connection.filter(|_| !unknown(&known).is_empty()) {
        match recent_names(&connection.with_short_timeout()).await {
            Ok(recent) => {
                known.extend(recent);
                sources = "no tool map and no recent call";
            }
            Err(error) => lines.push(format!(
                "note: {}",
                could_not_check("the recent calls", &error)
            )),
        }
    }

    for (it, kind) in unknown(&known) {
        let of_kind = known
            .iter()
            .filter(|(other, _)| *other == kind)
            .map(|(_, name)| name.clone());
        let hint = match it.text.split_once('/') {
            Some((server, tool)) if kind == "tool" => {
                format!(". Write context.server == {server:?} && context.tool == {tool:?}")
            }
            _ => nearest(&it.text, of_kind.collect())
                .map_or_else(String::new, |name| format!(". Did you mean {name:?}?")),
        };
        lines.push(format!(
            "warning: rule {}: {sources} has the {kind} {:?}{hint}",
            it.rule, it.text
        ));
    }
    lines
        .iter()
        .map(|line| format!("{}\n", escape(line)))
        .collect()
}

fn kind_of(fact: &str) -> Option<&'static str> {
    match fact {
        "tool" | "session_tool_names" => Some("tool"),
        "tags" | "session_tags" => Some("tag"),
        "server" => Some("server"),
        "currency" => Some("currency"),
        _ => None,
    }
}

async fn recent_names(connection: &Connection) -> Result<Names> {
    connection.catch_up().await;
    let mut names = Names::new();
    for recent in trial::recent_calls(0..connection.published_size().await?, connection).await? {
        let intent = call::intent(&recent.intent).cloned().unwrap_or_default();
        let v1::Tool {
            server_id, name, ..
        } = intent.tool.unwrap_or_default();
        names.extend([
            ("server", server_id),
            ("tool", name),
            ("currency", intent.currency),
        ]);

        let accesses = recent
            .outcome
            .iter()
            .filter_map(call::outcome)
            .flat_map(|it| &it.accesses);
        let resources = intent
            .resources
            .iter()
            .chain(accesses.flat_map(|it| &it.resource));
        names.extend(
            resources
                .flat_map(|it| &it.tags)
                .map(|tag| ("tag", tag.clone())),
        );
    }
    Ok(names)
}
