//! The documentation shows the tables of the code.

use std::{collections::BTreeMap, fs, path::PathBuf};

use crate::{ACTS, FIELDS, Field, RuleScope, SpanRole};

const BEGINS: &str = "<!-- from the code: ";

/// Makes words of a name: `AgentId` is "agent id".
fn words(name: &str) -> String {
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}

fn fields() -> String {
    let mut by_field: BTreeMap<Field, Vec<String>> = BTreeMap::new();
    for row in FIELDS {
        let on = match row.on {
            RuleScope::Any => "",
            RuleScope::Runs => " of runs",
            RuleScope::ToolCalls => " of tool calls",
            RuleScope::ModelCalls => " of model calls",
            RuleScope::HandOvers => " of hand-overs",
            RuleScope::Steps => " of steps",
            RuleScope::Resource => " of the resource",
        };
        by_field
            .entry(row.field)
            .or_default()
            .push(format!("`{}`{on} ({})", row.attribute, row.dialect));
    }
    let rows = by_field.iter().map(|(field, from)| {
        format!(
            "| {} | {} |\n",
            words(&format!("{field:?}")),
            from.join(", ")
        )
    });
    format!(
        "| field | attributes, the first that is there counts |\n|---|---|\n{}",
        rows.collect::<String>()
    )
}

fn acts() -> String {
    let mut by_act: Vec<(String, Vec<String>)> = Vec::new();
    for sign in ACTS {
        let act = match sign.act {
            SpanRole::Memory(_) => "memory".to_owned(),
            act => words(&format!("{act:?}")),
        };
        let shown = format!(
            "{} `{}` ({})",
            if sign.attribute.contains(' ') {
                sign.attribute.to_owned()
            } else {
                format!("`{}`", sign.attribute)
            },
            sign.value,
            sign.dialect
        );
        match by_act.iter_mut().find(|(known, _)| *known == act) {
            Some((_, signs)) => signs.push(shown),
            None => by_act.push((act, vec![shown])),
        }
    }
    let rows = by_act
        .iter()
        .map(|(act, signs)| format!("| {act} | {} |\n", signs.join(", ")));
    format!(
        "| what it tells of | by |\n|---|---|\n{}",
        rows.collect::<String>()
    )
}

/// `UPDATE_DOCS=1` writes the tables into the page.
#[test]
fn trace_docs_tables_match_the_code() {
    let path = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR").unwrap())
        .join("../../../docs/reference/telemetry.md");
    let mut page = fs::read_to_string(&path).unwrap();
    for (name, table) in [("acts", acts()), ("fields", fields())] {
        let begins = format!("{BEGINS}{name} -->\n");
        let from = page.find(&begins).unwrap() + begins.len();
        let to = from + page[from..].find("\n\n").unwrap_or(page.len() - from) + 1;
        if std::env::var_os("UPDATE_DOCS").is_some() {
            page.replace_range(from..to.min(page.len()), &table);
        }
        assert!(
            page[from..].starts_with(&table),
            "docs/reference/telemetry.md differs from the table of {name}; UPDATE_DOCS=1 writes it"
        );
    }
    fs::write(path, page).unwrap();
}
