//! HTML components. Text from the ledger goes through [`text`], so it cannot hide or reverse the
//! text around it.

use std::ops::Range;

use jiff::Timestamp;
use maud::{Html, ToHtml, html};

use proofline_proto::v1::{self, Dimension, Severity};
use proofline_verifier::{
    LogEntry, dimension_name, escape,
    model::{Concern, State, StateCounts, call},
};
use proofline_views::{
    Basis,
    clock::{HOUR_NS, SECOND_NS, now_ns},
    entry::{DecodedEntry, happened},
    lineage::{principal_key, target_key},
};

use crate::{context::RequestContext, icon::Icon, params::QueryParams};

const PAGE_ROWS: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    /// Green: only for what this console has verified.
    Proven,
    Plain,
    Open,
    Bad,
}

impl ToHtml for Tone {
    fn append_html_to(&self, class: &mut maud::Output) {
        class.push(match self {
            Self::Proven => "proven",
            Self::Plain => "plain",
            Self::Open => "open",
            Self::Bad => "bad",
        });
    }
}

pub(crate) fn text(value: &str) -> Html {
    html! { bdi { (escape(value)) } }
}

pub(crate) fn text_or(value: &str, absent: &str) -> Html {
    if value.is_empty() {
        html! { span.muted { (absent) } }
    } else {
        text(value)
    }
}

/// Capitalizes a CLI message and ends it with a full stop.
pub(crate) fn sentence(message: &str) -> String {
    let mut sentence = message.trim().trim_end_matches('.').to_owned() + ".";
    let is_word = message.split([' ', ':']).next().is_some_and(|first_word| {
        let rest = message.get(first_word.len()..).unwrap_or_default();
        !rest.starts_with("://")
    });

    // A message that begins with a URL keeps its case.
    if is_word && let Some(initial) = sentence.get_mut(..1) {
        initial.make_ascii_uppercase();
    }
    sentence
}

/// Turns the name of an enum value into words: `TimedOut` becomes "timed out".
pub(crate) fn words(value: impl std::fmt::Debug) -> String {
    let spaced = |letter: char| {
        letter
            .is_uppercase()
            .then_some(' ')
            .into_iter()
            .chain([letter.to_ascii_lowercase()])
    };
    format!("{value:?}")
        .chars()
        .flat_map(spaced)
        .skip(1)
        .collect()
}

/// The same as a label: `TimedOut` becomes "Timed out".
pub(crate) fn label(value: impl std::fmt::Debug) -> String {
    sentence(&words(value)).trim_end_matches('.').to_owned()
}

pub(crate) fn number(value: impl TryInto<u64>) -> String {
    indicatif::HumanCount(value.try_into().unwrap_or(u64::MAX)).to_string()
}

pub(crate) fn count(value: impl TryInto<u64>, thing: &str) -> String {
    proofline_views::describe::count(number(value), thing)
}

pub(crate) fn node(endpoint: &str) -> &str {
    endpoint.rsplit("://").next().unwrap_or(endpoint)
}

pub(crate) fn time(unix_ns: u64) -> Html {
    let at = Timestamp::from_nanosecond(unix_ns.into()).unwrap_or_default();
    html! { time datetime=(format!("{at:.3}")) { (at.strftime("%Y-%m-%d %H:%M:%S").to_string()) } }
}

/// Says so if an event was reported more than an hour after it happened.
pub(crate) fn lateness(entry: &LogEntry) -> Html {
    let delay = entry.committed_unix_ns - happened(entry);
    html! {
        @if delay > HOUR_NS { " " small.muted { "reported " (duration(delay)) " later" } }
    }
}

/// A shorter form of a time, which has the whole as its title.
fn short_time(unix_ns: u64, shown: impl FnOnce(Timestamp) -> String) -> Html {
    let at = Timestamp::from_nanosecond(unix_ns.into()).unwrap_or_default();
    let whole = at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string();
    html! { time datetime=(format!("{at:.3}")) title=(whole) { (shown(at)) } }
}

pub(crate) fn clock(unix_ns: u64) -> Html {
    short_time(unix_ns, |at| at.strftime("%H:%M:%S").to_string())
}

pub(crate) fn ago(unix_ns: u64) -> Html {
    short_time(unix_ns, |_| {
        match now_ns().saturating_sub(unix_ns) / SECOND_NS {
            ..60 => "just now".to_owned(),
            seconds @ ..3_600 => format!("{} min ago", seconds / 60),
            seconds @ ..172_800 => format!("{} h ago", seconds / 3_600),
            seconds => format!("{} days ago", seconds / 86_400),
        }
    })
}

/// Formats how long something took, down to milliseconds.
pub(crate) fn elapsed(ns: u64) -> String {
    match ns / 1_000_000 {
        0 => "<1 ms".to_owned(),
        milliseconds @ ..1_000 => format!("{milliseconds} ms"),
        milliseconds @ ..10_000 => {
            format!("{}.{} s", milliseconds / 1_000, milliseconds / 100 % 10)
        }
        _ => duration(ns),
    }
}

pub(crate) fn duration(ns: u64) -> String {
    match ns / SECOND_NS {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..360_000 => format!("{} h {} min", seconds / 3_600, seconds / 60 % 60),
        seconds => format!("{} days", seconds / 86_400),
    }
}

pub(crate) fn due(unix_ns: u64) -> Html {
    let now = now_ns();
    html! {
        @if unix_ns >= now {
            (duration(unix_ns - now)) " left"
        } @else {
            (badge(Tone::Bad, format!("{} overdue", duration(now - unix_ns))))
        }
    }
}

pub(crate) fn badge(tone: Tone, content: impl ToHtml) -> Html {
    html! { span class={ "badge " (tone) } { (content) } }
}

/// Marks the words for a state.
pub(crate) fn state(state: State, words: impl std::fmt::Display) -> Html {
    let words = text(&words.to_string());
    match state.concern() {
        Concern::Grave => badge(Tone::Bad, words),
        Concern::Open => badge(Tone::Open, words),
        Concern::None => html! { span.muted { (words) } },
    }
}

/// Lists how many calls have each state, each after a separator.
pub(crate) fn states(counts: &StateCounts) -> Html {
    html! {
        @for (kind, words) in counts.phrases() { " · " span.tight { (state(kind, words)) } }
    }
}

pub(crate) fn note(tone: Tone, content: impl ToHtml) -> Html {
    html! { p class={ "note " (tone) } { (content) } }
}

/// Remarks on a result, such as what a name was taken as.
pub(crate) fn notes(messages: &[String]) -> Html {
    html! {
        @for message in messages { (note(Tone::Plain, text(&sentence(message)))) }
    }
}

pub(crate) fn empty(message: &str) -> Html {
    html! { p.muted { (message) } }
}

/// What a page's main list shows instead of rows.
pub(crate) fn blank(icon: Icon, title: &str, detail: &str) -> Html {
    html! { div.blank { span.mark { (icon) } p { strong { (title) } } p.muted { (detail) } } }
}

/// Names a target without a link.
pub(crate) fn target(target: &v1::Target) -> Html {
    match target_key(target) {
        Some(_) => html! { (words(target.kind())) " " (text(&target.id)) },
        None if target.tenant_id == "*" => html! { "every agent of every tenant" },
        None => html! { "every agent of " (text(&target.tenant_id)) },
    }
}

pub(crate) fn severity(level: Severity) -> Html {
    let tone = if level >= Severity::High {
        Tone::Bad
    } else if level == Severity::Medium {
        Tone::Open
    } else {
        Tone::Plain
    };
    badge(tone, words(level))
}

/// A titled panel, with a label that says whether its content is verified.
pub(crate) fn panel(title: &str, basis: Html, body: Html) -> Html {
    html! {
        section.panel data-key=(title) aria-label=(title) {
            header {
                h2 { (title) }
                (basis)
            }
            div.body tabindex="0" { (body) }
        }
    }
}

pub(crate) fn is_empty(fragment: &Html) -> bool {
    fragment.clone().into_string().is_empty()
}

/// A table, or the message if it has no rows.
pub(crate) fn table(headings: &[&str], none: &str, rows: Html) -> Html {
    brief_table(headings, &[], none, rows)
}

/// Like [`table`], but a phone leaves out some columns, so that those which decide need no
/// scrolling.
pub(crate) fn brief_table(headings: &[&str], left_out: &[&str], none: &str, rows: Html) -> Html {
    if is_empty(&rows) {
        return empty(none);
    }

    let mut classes = Vec::from_iter((headings.len() > 3).then(|| "wide".to_owned()));
    classes.extend((!left_out.is_empty()).then(|| "brief".to_owned()));
    for (heading, column) in headings.iter().zip(1..) {
        classes.extend(
            left_out
                .contains(heading)
                .then(|| format!("without-{column}")),
        );
    }

    html! {
        table class=(classes.join(" ")) {
            thead {
                tr {
                    @for heading in headings {
                        th scope="col" { (heading) }
                    }
                }
            }
            tbody { (rows) }
        }
    }
}

pub(crate) fn hidden(fields: &QueryParams) -> Html {
    html! {
        @for (name, value) in &fields.0 {
            input type="hidden" name=(name) value=(value);
        }
    }
}

impl RequestContext {
    pub(crate) fn entry(&self, index: u64) -> Html {
        html! { a.index href=(self.link("/entry", "index", index)) { (index) } }
    }

    pub(crate) fn address_of(&self, dimension: Dimension, value: &str) -> String {
        match dimension {
            Dimension::Session | Dimension::ParentSession => self.link("/session", "id", value),
            Dimension::Agent => self.link("/agent", "id", value),
            Dimension::Tool => self.link("/calls", "tool", value),
            Dimension::Rule => self.link("/calls", "rule", value),
            Dimension::Resource => self.address(
                "/lineage",
                &QueryParams::single("resource", value).and("direction", "up"),
            ),
            other => self.address(
                "/lineage",
                &QueryParams::single(dimension_name(other), value).and("depth", 1),
            ),
        }
    }

    /// Links to the page of a key.
    pub(crate) fn name(&self, dimension: Dimension, value: &str) -> Html {
        if value.is_empty() {
            text_or("", "unnamed")
        } else {
            html! { a href=(self.address_of(dimension, value)) { (text(value)) } }
        }
    }

    /// Looks a person up in the directory. If that cannot be done, the layout says why.
    pub(crate) fn display_name(&self, issuer: &str, subject: &str) -> Option<String> {
        self.display_names()
            .ok()?
            .get(issuer, subject)
            .map(str::to_owned)
    }

    /// A person's display name with their subject as its title, or else the subject.
    pub(crate) fn named_subject(&self, issuer: &str, subject: &str) -> Html {
        match self.display_name(issuer, subject) {
            Some(name) => html! { span title=(escape(subject)) { (text(&name)) } },
            None => text_or(subject, "an unknown person"),
        }
    }

    pub(crate) fn person_name(&self, principal: Option<&v1::Principal>) -> Html {
        principal.map_or_else(
            || self.named_subject("", ""),
            |principal| self.named_subject(&principal.issuer, &principal.subject),
        )
    }

    /// Links to the calls of a person.
    pub(crate) fn person(&self, principal: Option<&v1::Principal>) -> Html {
        match principal.filter(|principal| !principal.subject.is_empty()) {
            Some(person) => {
                let calls = self.link("/calls", "person", principal_key(person));
                html! { a href=(calls) { (self.person_name(principal)) } }
            }
            None => self.person_name(None),
        }
    }

    pub(crate) fn named_target(&self, named: &v1::Target) -> Html {
        match target_key(named) {
            Some((dimension, value)) => {
                html! {
                    (words(named.kind())) " "
                    a href=(self.address_of(dimension, value)) { (text(&named.id)) }
                }
            }
            None => target(named),
        }
    }

    /// A label, and the rules that matched the entry that gave it.
    pub(crate) fn labelled(&self, state: Option<State>, entry: &LogEntry) -> Html {
        html! {
            @if let Some(state) = state { (self::state(state, state)) }
            @for finding in call::findings(entry).filter(is_notable) {
                " "
                small { (self.name(Dimension::Rule, &finding.rule_id)) }
            }
        }
    }

    /// Returns what a form that failed had in a field, or else what the address has.
    pub(crate) fn typed(&self, name: &str) -> &str {
        self.flash.typed.get(name).unwrap_or(self.query.text(name))
    }

    pub(crate) fn field(&self, label: &str, name: &str, kind: &str, hint: &str) -> Html {
        let placeholder = (!hint.is_empty()).then_some(hint);
        html! {
            label {
                (label)
                input
                    type=(kind)
                    name=(name)
                    value=(self.typed(name))
                    placeholder=[placeholder];
            }
        }
    }

    pub(crate) fn select(&self, label: &str, name: &str, choices: &[(&str, &str)]) -> Html {
        let chosen = self.typed(name);
        html! {
            label {
                (label)
                select name=(name) {
                    @for (value, shown) in choices {
                        option value=(value) selected[*value == chosen] { (shown) }
                    }
                }
            }
        }
    }

    /// Links that choose the value of one parameter. The first is the default.
    pub(crate) fn tabs(&self, label: &str, name: &str, choices: &[(&str, &str)]) -> Html {
        let chosen = self.query.get(name).or_else(|| Some(choices.first()?.0));
        let kept = self
            .query
            .without(&[name, "view", "flash", "page", "keys", "before"]);

        html! {
            nav.tabs aria-label=(label) {
                @for (value, shown) in choices {
                    a
                        href=(self.address(&self.path, &kept.clone().and(name, value)))
                        aria-current=[(chosen == Some(value)).then_some("true")]
                    {
                        (shown)
                    }
                }
            }
        }
    }

    /// Links to the rows of this list that precede an entry.
    pub(crate) fn older(&self, label: &str, before: u64) -> Html {
        let kept = self.query.without(&["before", "view", "flash"]);
        let address = self.address(&self.path, &kept.and("before", before));
        html! { a.button.older href=(address) { (label) } }
    }

    /// A form that uploads a file to this page.
    pub(crate) fn upload(&self, label: &str, button: &str) -> Html {
        html! {
            form.fields
                method="post"
                enctype="multipart/form-data"
                action=(self.link("/file", "back", self.refresh_address()))
            {
                label.long {
                    (label)
                    input type="file" name="file" required;
                }
                button { (button) }
            }
        }
    }

    /// Paginates `total` rows by the query parameter `name`. Returns the visible range and the
    /// pagination links.
    pub(crate) fn pages(&self, name: &str, total: usize) -> (Range<usize>, Html) {
        let last = total.saturating_sub(1) / PAGE_ROWS;
        let page = self.query.text(name).parse().unwrap_or(0).min(last);
        let rows = page * PAGE_ROWS..total.min((page + 1) * PAGE_ROWS);

        let links = html! {
            @if last > 0 {
                p.pages {
                    @for (label, to) in [
                        ("First", 0),
                        ("Previous", page.saturating_sub(1)),
                        ("Next", last.min(page + 1)),
                        ("Last", last),
                    ] {
                        @if to == page {
                            span.muted { (label) }
                        } @else {
                            a href=(self.part(name, to)) { (label) }
                        }
                    }
                    span {
                        "Rows " (number(rows.start + 1)) " to " (number(rows.end)) " of "
                        (number(total))
                    }
                }
            }
        };

        (rows, links)
    }
}

/// A short description of an entry.
pub(crate) fn what(entry: &LogEntry) -> Html {
    let described = DecodedEntry::from_entry(entry);
    let description = if matches!(entry.body, v1::entry_core::Body::Containment(_)) {
        described.what()
    } else {
        described.action()
    };
    text(&description)
}

/// Says whether a value is verified. The node and the last entry are in its tooltip.
pub(crate) fn basis(basis: &Basis) -> Html {
    let extent = basis.size().map_or_else(String::new, |size| {
        format!(" through entry {}", size.saturating_sub(1))
    });
    match basis {
        Basis::Verified { .. } => html! {
            span title={ "Verified" (extent) } { (badge(Tone::Proven, "Verified")) }
        },
        Basis::Reported { node: endpoint, .. } => html! {
            span title={ "From " (node(endpoint)) (extent) } { "From one node" }
        },
    }
}

/// Returns whether a finding belongs in a first view. Most built-in ones are remarks.
pub(crate) fn is_notable(finding: &&v1::Finding) -> bool {
    finding.kind() != v1::FindingKind::BuiltIn || finding.severity() >= Severity::Medium
}
