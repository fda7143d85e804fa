//! The sampled actions, each as its chain.

use proofline_proto::v1::Verdict;

use super::proof_badge;
use super::tables::minute;
use crate::audit::Audit;
use crate::audit::sample::{Excerpt, Link, SampledAction};
use crate::audit::tables::{amount, time};
use crate::control::Topic;
use crate::describe::grouped;
use crate::markup::{block, count, safe};

pub(super) fn section(audit: &Audit) -> String {
    let Some(asked) = &audit.scope.sample else {
        return String::new();
    };
    let unproven = if audit.proof.unproven.is_empty() {
        ""
    } else {
        " Actions in the stretches that are not proven complete could not be drawn."
    };

    let chains: String = audit.sample.iter().zip(1..).map(chain).collect();
    format!(
        "<h2>Sample {}</h2><p class=\"note\">{} of a population of {}, chosen by the seed <code>{}</code>. The verifier recomputes the population and the choice.{unproven} A link that is not in the pack is not proven to be absent from the log.</p>{chains}<p class=\"note\">All columns: <code>tables/sample.csv</code>.</p>\n",
        proof_badge(audit.is_proven(Topic::Events)),
        count(audit.sample.len() as u64, "call", "calls"),
        grouped(audit.population),
        safe(&asked.seed),
    )
}

fn chain((action, number): (&SampledAction, u64)) -> String {
    let call = &action.call;
    let rules = if call.rules.is_empty() {
        String::new()
    } else {
        format!(" ({})", safe(&call.rules))
    };
    let is_blocked = !call.is_unasked
        && !call.awaits_confirmation
        && !matches!(call.verdict, Verdict::Allow | Verdict::Unspecified);
    let outcome = match &action.outcome {
        None if is_blocked => String::new(),
        outcome => link(outcome.as_ref()),
    };

    let links = [
        ("Prompt", link(action.prompt.as_ref())),
        ("Credential", safe(&action.credential)),
        ("Call", step(&call.action, call.at.index, &action.arguments)),
        ("Verdict", safe(&call.verdict_cell()) + &rules),
        ("Approval", safe(&action.approval)),
        (
            "Access",
            safe(action.token.as_ref().map_or("", |(_, words)| words)),
        ),
        ("Outcome", outcome),
        ("Paid", paid(action)),
    ];
    let links: String = links
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("<dt>{name}</dt><dd>{value}</dd>"))
        .collect();

    let person = if call.person.is_empty() {
        String::new()
    } else {
        format!(" for {}", safe(&call.person))
    };
    format!(
        "<section class=\"chain\"><h3>{number}. {}{person} <span class=\"note\">{}, session {}</span></h3><dl>{links}</dl></section>",
        safe(&call.agent),
        minute(&time(call.observed_unix_ns)),
        safe(&call.session)
    )
}

fn paid(action: &SampledAction) -> String {
    let paid = action.outcome.as_ref().map(|outcome| outcome.quantities);
    paid.map_or_else(String::new, |paid| {
        safe(&amount(paid.amount_minor, paid.currency))
    })
}

fn link(link: Option<&Link>) -> String {
    match link {
        Some(link) => step(&link.detail, link.index.0, &link.content),
        None => "<span class=\"note\">Not in the pack</span>".to_owned(),
    }
}

fn step(detail: &str, index: u64, content: &Excerpt) -> String {
    let text = if content.readable.is_empty() {
        String::new()
    } else {
        format!("<pre>{}</pre>", block(&content.readable))
    };
    match detail {
        "" => format!("Entry {index}{text}"),
        _ => format!("{} (entry {index}){text}", safe(detail)),
    }
}
