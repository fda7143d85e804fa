//! The pieces that pages are made of. Text from the ledger goes through [`text`], so it cannot hide or reverse what is around it.

use std::ops::Range;

use jiff::Timestamp;
use maud::{Markup, Render, html};
use proofline_proto::v1::{self, Dimension, Severity, TargetKind, Verdict};
use proofline_verifier::{LogEntry, dimension_name, escape};

use super::{query::Query, visit::Visit};
use crate::{command::approval::now_ns, describe::Described};

const PAGE_ROWS: usize = 100;
pub(super) const SECOND_NS: u64 = 1_000_000_000;
pub(super) const HOUR_NS: u64 = 3_600 * SECOND_NS;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tone {
    /// Green: only for what this console has verified.
    Proven,
    Plain,
    Open,
    Bad,
}

impl Render for Tone {
    fn render_to(&self, class: &mut String) {
        class.push_str(match self {
            Self::Proven => "proven",
            Self::Plain => "plain",
            Self::Open => "open",
            Self::Bad => "bad",
        });
    }
}

pub(super) fn text(of: &str) -> Markup {
    html! { bdi { (escape(of)) } }
}

pub(super) fn text_or(of: &str, absent: &str) -> Markup {
    if of.is_empty() {
        html! { span.muted { (absent) } }
    } else {
        text(of)
    }
}

/// Gives a message of the command line a capital and a full stop.
pub(super) fn sentence(of: &str) -> String {
    let mut sentence = of.trim().trim_end_matches('.').to_owned() + ".";
    let is_word = of.split([' ', ':']).next().is_some_and(|first| !of.get(first.len()..).unwrap_or_default().starts_with("://"));
    sentence.get_mut(..1).filter(|_| is_word).into_iter().for_each(str::make_ascii_uppercase);
    sentence
}

/// Turns the name of an enum value into words: `TimedOut` becomes "timed out".
pub(super) fn words(of: impl std::fmt::Debug) -> String {
    let spaced = |it: char| it.is_uppercase().then_some(' ').into_iter().chain([it.to_ascii_lowercase()]);
    format!("{of:?}").chars().flat_map(spaced).skip(1).collect()
}

pub(super) fn number(of: impl TryInto<u64>) -> String {
    indicatif::HumanCount(of.try_into().unwrap_or(u64::MAX)).to_string()
}

pub(super) fn count(of: impl TryInto<u64>, thing: &str) -> String {
    match (number(of).as_str(), thing) {
        ("1", _) => format!("1 {thing}"),
        (many, "entry") => format!("{many} entries"),
        (many, _) => format!("{many} {thing}s"),
    }
}

pub(super) fn node(endpoint: &str) -> &str {
    endpoint.rsplit("://").next().unwrap_or(endpoint)
}

pub(super) fn time(unix_ns: u64) -> Markup {
    let at = Timestamp::from_nanosecond(unix_ns.into()).unwrap_or_default();
    html! { time datetime=(format!("{at:.3}")) { (at.strftime("%Y-%m-%d %H:%M:%S").to_string()) } }
}

pub(super) fn duration(ns: u64) -> String {
    match ns / SECOND_NS {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..360_000 => format!("{} h {} min", seconds / 3_600, seconds / 60 % 60),
        seconds => format!("{} days", seconds / 86_400),
    }
}

pub(super) fn due(unix_ns: u64) -> Markup {
    let now = now_ns();
    html! { @if unix_ns >= now { (duration(unix_ns - now)) " left" } @else { (badge(Tone::Bad, format!("{} overdue", duration(now - unix_ns)))) } }
}

pub(super) fn badge(tone: Tone, content: impl Render) -> Markup {
    html! { span class={ "badge " (tone) } { (content) } }
}

pub(super) fn note(tone: Tone, content: impl Render) -> Markup {
    html! { p class={ "note " (tone) } { (content) } }
}

pub(super) fn empty(message: &str) -> Markup {
    html! { p.muted { (message) } }
}

pub(super) fn severity(of: Severity) -> Markup {
    badge(
        if of >= Severity::High {
            Tone::Bad
        } else if of == Severity::Medium {
            Tone::Open
        } else {
            Tone::Plain
        },
        words(of),
    )
}

/// One answer under its title, with what it rests on.
pub(super) fn panel(title: &str, basis: Markup, body: Markup) -> Markup {
    html! {
        section.panel data-key=(title) aria-label=(title) {
            header { h2 { (title) } (basis) }
            div.body tabindex="0" { (body) }
        }
    }
}

/// A table, or the message if it has no rows.
pub(super) fn table(headings: &[&str], none: &str, rows: Markup) -> Markup {
    if rows.0.is_empty() {
        return empty(none);
    }
    html! { table.wide[headings.len() > 3] { thead { tr { @for heading in headings { th scope="col" { (heading) } } } } tbody { (rows) } } }
}

pub(super) fn hidden(fields: &Query) -> Markup {
    html! { @for (name, value) in &fields.0 { input type="hidden" name=(name) value=(value); } }
}

impl Visit {
    pub(super) fn entry(&self, index: u64) -> Markup {
        html! { a.index href=(self.link("/entry", "index", index)) { (index) } }
    }

    pub(super) fn address_of(&self, dimension: Dimension, value: &str) -> String {
        match dimension {
            Dimension::Session | Dimension::ParentSession => self.link("/session", "id", value),
            Dimension::Agent => self.link("/agent", "id", value),
            other => self.address("/lineage", &Query::of(dimension_name(other), value).and("depth", 1)),
        }
    }

    /// Links to the page of a key.
    pub(super) fn name(&self, dimension: Dimension, value: &str) -> Markup {
        if value.is_empty() {
            text_or("", "unnamed")
        } else {
            html! { a href=(self.address_of(dimension, value)) { (text(value)) } }
        }
    }

    pub(super) fn person(&self, of: Option<&v1::Principal>) -> Markup {
        let Some(of) = of.filter(|it| !it.subject.is_empty()) else { return text_or("", "nobody named") };
        let key = if of.issuer.is_empty() { of.subject.clone() } else { format!("{} {}", of.issuer, of.subject) };
        html! { a href=(self.address_of(Dimension::Principal, &key)) { (text(&of.subject)) } }
    }

    pub(super) fn named_target(&self, of: &v1::Target) -> Markup {
        match key_of(of) {
            Some((dimension, value)) => html! { (words(of.kind())) " " a href=(self.address_of(dimension, value)) { (text(&of.id)) } },
            None if of.tenant_id == "*" => html! { "every agent of every tenant" },
            None => html! { "every agent of " (text(&of.tenant_id)) },
        }
    }

    /// The verdict on an event, and the rules that spoke.
    pub(super) fn verdict(&self, of: &LogEntry) -> Markup {
        let Some(decision) = &of.decision else { return html! {} };
        html! {
            @match decision.verdict() {
                Verdict::Allow | Verdict::Unspecified => span.muted { "allowed" },
                Verdict::Deny => (badge(Tone::Bad, "denied")),
                Verdict::RequireApproval => (badge(Tone::Open, "needs an approval")),
                Verdict::StepUp => (badge(Tone::Open, "needs a new sign-in")),
            }
            @for finding in &decision.findings { " " small { (self.name(Dimension::Rule, &finding.rule_id)) } }
            @if let Some(first) = of.same_call_as() { " " small { "the call of entry " (self.entry(first.0)) } }
        }
    }

    pub(super) fn field(&self, label: &str, name: &str, kind: &str, hint: &str) -> Markup {
        html! { label { (label) input type=(kind) name=(name) value=(self.query.text(name)) placeholder=[Some(hint).filter(|it| !it.is_empty())]; } }
    }

    pub(super) fn select(&self, label: &str, name: &str, choices: &[(&str, &str)]) -> Markup {
        let chosen = self.query.text(name);
        html! { label { (label) select name=(name) { @for (value, shown) in choices { option value=(value) selected[*value == chosen] { (shown) } } } } }
    }

    /// A form that brings a file to this page.
    pub(super) fn upload(&self, label: &str, button: &str) -> Markup {
        html! {
            form.fields method="post" enctype="multipart/form-data" action=(self.link("/file", "back", self.again())) {
                label.long { (label) input type="file" name="file" required; }
                button { (button) }
            }
        }
    }

    /// Returns which of `total` rows the field `name` asks for, and links to the others.
    pub(super) fn pages(&self, name: &str, total: usize) -> (Range<usize>, Markup) {
        let last = total.saturating_sub(1) / PAGE_ROWS;
        let page = self.query.text(name).parse().unwrap_or(0).min(last);
        let rows = page * PAGE_ROWS..total.min((page + 1) * PAGE_ROWS);
        let links = html! {
            @if last > 0 {
                p.pages {
                    @for (label, to) in [("First", 0), ("Previous", page.saturating_sub(1)), ("Next", last.min(page + 1)), ("Last", last)] {
                        @if to == page { span.muted { (label) } } @else { a href=(self.part(name, to)) { (label) } }
                    }
                    span { "Rows " (number(rows.start + 1)) " to " (number(rows.end)) " of " (number(total)) }
                }
            }
        };
        (rows, links)
    }
}

/// What an entry records, in a few words.
pub(super) fn what(of: &LogEntry) -> Markup {
    let described = Described::of(of);
    text(&if matches!(of.body, v1::entry_core::Body::Containment(_)) { described.what() } else { described.action() })
}

pub(super) fn happened(of: &LogEntry) -> u64 {
    of.event.as_ref().map_or(of.committed_unix_ns, |event| event.observed_unix_ns)
}

/// Returns the key under which the entries about a target are found. A tenant has none.
pub(super) fn key_of(target: &v1::Target) -> Option<(Dimension, &str)> {
    match target.kind() {
        TargetKind::Session => Some((Dimension::Session, &target.id)),
        TargetKind::Agent => Some((Dimension::Agent, &target.id)),
        TargetKind::AgentInstance => Some((Dimension::Agent, target.id.split('/').next()?)),
        TargetKind::Credential => Some((Dimension::Credential, &target.id)),
        TargetKind::Server => Some((Dimension::Server, &target.id)),
        TargetKind::Tenant | TargetKind::Unspecified => None,
    }
}
