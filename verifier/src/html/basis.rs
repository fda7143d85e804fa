//! The section that says who vouches for the times, and what the reader's policy requires.

use crate::markup::{sentence, whole};
use crate::report::{Fact, Report};
use crate::verify::{POLICY, TIME, TIME_DOUBT};

/// Renders the section; empty for a format that has no such facts.
pub(super) fn section(report: &Report) -> String {
    let Some(policy) = report.facts.iter().find(|fact| fact.name == POLICY) else {
        return String::new();
    };

    let line = |fact: &Fact| match fact.name {
        TIME => Some(format!("<p>{}</p>", whole(&sentence(&fact.value)))),
        TIME_DOUBT => Some(format!(
            "<p class=\"wait\">{}</p>",
            whole(&sentence(&fact.value))
        )),
        _ => None,
    };
    let time: String = report.facts.iter().filter_map(line).collect();
    let has_doubt = report.facts.iter().any(|fact| fact.name == TIME_DOUBT);

    format!(
        "<section class=\"basis{}\"><h2>When this was recorded</h2>{time}<h2>Whom this \
         trusts</h2><p>The trust policy has the fingerprint {}.</p></section>\n",
        if has_doubt { " doubt" } else { "" },
        whole(&policy.value)
    )
}
