//! What the targets' logs say, as every page shows it.

use std::time::Duration;

use anyhow::Result;
use maud::{Html, html};
use proofline_proto::v1::{self, Dimension};
use proofline_views::targets::{AccessClass, CreatedCredential, TargetAccess, TargetReport};

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, table, text, time},
};

/// A page starts streaming only after every panel has loaded.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
const ROWS_MAX: usize = 20;

/// Gives a reconciliation as long as a page can wait.
pub(crate) async fn in_time(
    query: impl Future<Output = Result<Option<TargetReport>>>,
) -> Result<Option<TargetReport>> {
    let result = tokio::time::timeout(QUERY_TIMEOUT, Box::pin(query)).await;
    result.unwrap_or_else(|_| Ok(Some(timed_out())))
}

fn timed_out() -> TargetReport {
    TargetReport::unchecked("there are too many for this page, so use the command line".to_owned())
}

/// Shows a class by its name, or that a call was not seen.
pub(crate) fn class(name: &str) -> Html {
    let label = name.replace('-', " ");
    match AccessClass::ALL.into_iter().find(|it| it.name() == name) {
        None => html! { span.muted { (label) } },
        Some(AccessClass::Confirmed | AccessClass::Refused) => html! { (label) },
        Some(AccessClass::BeyondCall | AccessClass::NeverAsked) => badge(Tone::Open, label),
        Some(
            AccessClass::UnknownToken | AccessClass::AfterContainment | AccessClass::AfterDenial,
        ) => badge(Tone::Bad, label),
    }
}

/// Names the agent, or else the identity that a target knows.
pub(crate) fn actor(at: &RequestContext, agent: &str, issuer: &str, subject: &str) -> Html {
    let identity = v1::Principal {
        issuer: issuer.to_owned(),
        subject: subject.to_owned(),
        ..Default::default()
    };
    html! {
        @if !agent.is_empty() {
            (at.name(Dimension::Agent, agent))
        } @else if !subject.is_empty() {
            a href=(at.link("/lineage", "principal", identity.key())) {
                (at.named_subject(issuer, subject))
            }
        } @else {
            "not named"
        }
    }
}

/// Says how far the logs reach.
pub(crate) fn sources(report: &TargetReport) -> Html {
    html! {
        @if let Some(gap) = &report.gap {
            (html::note(Tone::Open, text(&format!("The targets' records are incomplete: {gap}."))))
        }
        @for source in &report.sources {
            p.muted { (text(&html::sentence(&source.to_string()))) }
        }
    }
}

pub(crate) fn report(at: &RequestContext, report: &TargetReport) -> Html {
    html! {
        @if !report.created_credentials.is_empty() {
            (credentials(at, &report.created_credentials))
        }
        p { "Accesses: " strong { (report.classes_in_words().replace('-', " ")) } }
        @if !report.accesses.is_empty() { (accesses(at, &report.accesses)) }
        (sources(report))
    }
}

fn accesses(at: &RequestContext, all: &[TargetAccess]) -> Html {
    let rows = html! {
        @for access in all.iter().take(ROWS_MAX) {
            tr {
                td.tight { (at.entry(access.index.0)) }
                td { (time(access.happened_unix_ns.0)) }
                td {
                    (class(access.class.name()))
                    @if let Some(caveat) = access.caveat() { div.muted { (caveat) } }
                }
                td { (actor(at, &access.agent_id, &access.issuer, &access.subject)) }
                td { (text(&access.what())) }
                td { @for call in access.calls() { (at.entry(call.0)) " " } }
            }
        }
    };

    html! {
        (table(&["Entry", "Happened", "Class", "Identity", "Access", "Call"], "", rows))
        @if all.len() > ROWS_MAX { p.muted { "The " (ROWS_MAX) " gravest are shown." } }
    }
}

fn credentials(at: &RequestContext, all: &[CreatedCredential]) -> Html {
    let mut longest_first: Vec<_> = all.iter().collect();
    longest_first
        .sort_by_key(|it| std::cmp::Reverse(it.expires_unix_ns.map_or(u64::MAX, |end| end.0)));

    let rows = html! {
        @for credential in longest_first.iter().take(ROWS_MAX) {
            tr {
                td { (at.name(Dimension::Credential, &credential.credential_id)) }
                td { (text(&credential.source)) }
                td { (time(credential.happened_unix_ns.0)) }
                td { (credential.expires_unix_ns.map_or(text("unknown"), |it| time(it.0))) }
                td { (credential.last_used_unix_ns.map_or(text("not seen"), |it| time(it.0))) }
                td { (text(&credential.request_id)) }
            }
        }
    };
    let warning = html! {
        strong { "It created " (html::count(all.len(), "credential")) ". " }
        "No containment ends those: revoke them at the target."
    };

    html! {
        (html::note(Tone::Open, warning))
        (table(&["Credential", "From", "Created", "Expires", "Last use", "Request"], "", rows))
        @if all.len() > ROWS_MAX { p.muted { "The " (ROWS_MAX) " that last longest are shown." } }
    }
}
