//! The cross-reference: for each control, the tables to examine.

use std::collections::BTreeMap;

use super::tables::title;
use crate::audit::Audit;
use crate::control::{Control, ControlRules, Topic, frameworks};
use crate::describe::grouped;
use crate::markup::{count, safe, sentence};

pub(super) fn cross_reference(audit: &Audit) -> String {
    let mut by_rule = BTreeMap::<&str, u64>::new();
    for row in &audit.calls.findings {
        *by_rule.entry(&row.finding.rule_id).or_default() += 1;
    }

    let mut rows = String::new();
    for framework in frameworks() {
        let controls = audit
            .controls
            .iter()
            .filter(|control| control.framework() == framework.id);
        let own: String = controls
            .map(|control| row(audit, control, &by_rule))
            .collect();
        if !own.is_empty() {
            let (name, limit) = (safe(framework.name), safe(framework.limit));
            rows += &format!(
                "<tr><th colspan=\"3\">{name} <span class=\"note\">{limit}</span></th></tr>{own}"
            );
        }
    }

    format!(
        "<div class=\"page\"><h2>Controls</h2><p class=\"note\">Where to look for each control. Nothing here says that a control is met. A pack only counts the events; <code>proofline evidence export --control ID</code> gives each.</p><table><thead><tr><th>Control</th><th>Source</th><th>See</th></tr></thead><tbody>{rows}</tbody></table></div>\n"
    )
}

fn row(audit: &Audit, control: &Control, by_rule: &BTreeMap<&str, u64>) -> String {
    let pointer = |topic| match topic {
        Topic::Findings => findings(audit, control, by_rule),
        _ => title(topic).to_lowercase(),
    };
    let pointers: Vec<_> = control.topics().into_iter().map(pointer).collect();

    // A pack has too many controls to describe each.
    let shows = if audit.scope.pack {
        String::new()
    } else {
        format!("{} ", safe(&sentence(control.shows)))
    };
    format!(
        "<tr><td class=\"t\">{}</td><td>{}</td><td>{shows}{}</td></tr>",
        safe(control.id),
        safe(control.source),
        sentence(&pointers.join(", "))
    )
}

/// Counts the findings of a control's rules. Without such a rule, that there are none proves
/// nothing.
fn findings(audit: &Audit, control: &Control, by_rule: &BTreeMap<&str, u64>) -> String {
    let codes = |id: &str| {
        audit
            .calls
            .rules
            .get(id)
            .map_or(&[][..], |rule| &rule.codes)
    };
    let own = by_rule
        .iter()
        .filter(|(id, _)| control.takes_coded(id, codes(id)));
    let found: u64 = own.map(|(_, findings)| findings).sum();

    match (audit.rules_for(control), &control.rules) {
        (Some(0), _) if found == 0 => "<b>no rule for this was in force</b>".to_owned(),
        (Some(rules), ControlRules::Codes(_)) => {
            format!(
                "findings ({} from {} in force)",
                grouped(found),
                count(rules as u64, "rule", "rules")
            )
        }
        (None, ControlRules::Codes(_)) => format!("findings ({} or more)", grouped(found)),
        (_, ControlRules::EveryEntry | ControlRules::EveryRule) => "findings".to_owned(),
    }
}
