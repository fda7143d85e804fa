//! A section for each control: what the ledger shows for it, and the figures.

use std::collections::BTreeMap;

use super::parts::{badge, proof_badge, sentence};
use crate::layout1::contents::Audit;
use crate::layout1::control::{Control, ControlRules, Topic, frameworks};
use crate::layout1::describe::{count, grouped};
use crate::layout1::escape::safe;
use crate::layout1::figures::Figure;

/// Rules that the section of a control names.
const RULES_MAX: usize = 5;

pub(super) fn sections(audit: &Audit) -> String {
    let mut by_rule = BTreeMap::<&str, u64>::new();
    audit
        .tables
        .findings
        .rows()
        .for_each(|row| *by_rule.entry(row.get("rule")).or_default() += 1);
    let figures: BTreeMap<_, _> = Topic::in_pack()
        .chain([Topic::Events])
        .map(|topic| (topic, audit.figure(topic)))
        .collect();
    let mut html = String::new();
    for framework in frameworks() {
        let controls = audit
            .controls
            .iter()
            .filter(|control| control.framework == framework.id);
        let controls: String = controls
            .map(|control| section(audit, control, &figures, &by_rule))
            .collect();
        if !controls.is_empty() {
            html += &format!(
                "<h2>{}</h2><p class=\"note\">{}</p>{controls}\n",
                safe(framework.name),
                safe(framework.limit)
            );
        }
    }
    let caution = "Each section says what to examine for a control. “Proven” is about the figure, and does not say that the control is met.";
    format!("<div class=\"page\"><p>{caution}</p>{html}</div>")
}

fn section(
    audit: &Audit,
    control: &Control,
    figures: &BTreeMap<Topic, Figure>,
    by_rule: &BTreeMap<&str, u64>,
) -> String {
    let line = |topic: Topic| {
        let Figure {
            name,
            value,
            detail,
            is_proven,
        } = figures.get(&topic)?;
        if topic == Topic::Findings {
            return Some(findings(audit, control, by_rule));
        }
        let elsewhere = (topic == Topic::Events && audit.scope.pack).then(|| {
            format!(
                ". The pack counts them; <code>proofline evidence export --control {} --period PERIOD --out FILE</code> gives each",
                control.id
            )
        });
        let detail = if detail.is_empty() {
            String::new()
        } else {
            format!(" ({})", safe(detail))
        };
        Some(format!(
            "<li>{} {name}: {}{detail}{}</li>",
            proof_badge(*is_proven),
            grouped(*value),
            elsewhere.unwrap_or_default()
        ))
    };
    let lines: String = control.topics.iter().copied().filter_map(line).collect();
    let (id, source, shows) = (
        safe(control.id),
        safe(control.source),
        safe(&sentence(control.shows)),
    );
    format!(
        "<section class=\"control\"><h3>{id} <span class=\"note\">{source}</span></h3><p>{shows}</p><ul>{lines}</ul></section>"
    )
}

/// Counts the findings of a control's rules. Without such a rule, that there are none proves
/// nothing.
fn findings(audit: &Audit, control: &Control, by_rule: &BTreeMap<&str, u64>) -> String {
    let mut found: Vec<_> = by_rule
        .iter()
        .filter(|(rule, _)| audit.rules.is_for(control, rule))
        .collect();
    found.sort_by_key(|(_, findings)| std::cmp::Reverse(**findings));
    let total: u64 = found.iter().map(|(_, findings)| **findings).sum();
    let in_force = audit.rules.in_force_for(control);
    let mut line = if total == 0 && in_force.as_ref().is_some_and(Vec::is_empty) {
        format!(
            "{} Findings: none, but no rule for this was in force",
            badge("open", "Not checked")
        )
    } else {
        let is_selective = matches!(control.rules, ControlRules::Codes(_));
        let is_proven = audit.is_proven(Topic::Findings)
            && (audit.proof.unproven_before.is_empty() || (total > 0 && !is_selective));
        let rules = in_force
            .map(|rules| {
                format!(
                    ", from {} in force",
                    count(rules.len() as u64, "rule", "rules")
                )
            })
            .unwrap_or_default();
        let named: Vec<_> = found
            .iter()
            .take(RULES_MAX)
            .map(|(rule, findings)| format!("{} {}", safe(rule), grouped(**findings)))
            .collect();
        let more = if found.len() > RULES_MAX {
            ", and others"
        } else {
            ""
        };
        let named = if named.is_empty() {
            String::new()
        } else {
            format!(" ({}{more})", named.join(", "))
        };
        format!(
            "{} Findings: {}{rules}{named}",
            proof_badge(is_proven),
            grouped(total)
        )
    };
    let unclassified = by_rule.iter().filter(|(rule, _)| {
        !audit.rules.is_for(control, rule) && audit.rules.is_unclassified(rule)
    });
    let unclassified: u64 = unclassified.map(|(_, findings)| *findings).sum();
    if unclassified > 0 && !audit.scope.pack {
        line += &format!(
            ". The table also has {} of own rules that name no <code>@asi</code> code",
            count(unclassified, "finding", "findings")
        );
    }
    format!("<li>{line}</li>")
}
