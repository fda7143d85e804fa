//! A call as a record of CSV. Audit packs write it, and `proofline log calls` takes its state and its
//! amounts from it.
//!
//! Every byte of it is part of layout 6: docs/reference/audit-tables.md.

use std::collections::BTreeSet;

use proofline_proofs::LogEntry;
use proofline_proto::v1::Verdict;

use super::fold::{Approval, Call, Report};
use super::{Currency, SECOND_NS, State, Totals, call};
use crate::rfc3339;

/// What the fold does not keep of a call's first report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallHead {
    /// The id of its agent.
    pub agent: String,
    /// The subject of its initiator.
    pub person: String,
    /// That person's issuer.
    pub issuer: String,
    /// `SERVER/NAME`, or the name alone.
    pub tool: String,
    /// Its outline, or else its tool's name.
    pub outline: String,
    /// Those that it asks for, each once.
    pub resources: Vec<String>,
}

impl CallHead {
    /// Returns `None` unless the entry is an intent.
    pub fn new(entry: &LogEntry) -> Option<Self> {
        let intent = call::intent(entry)?;
        let person = entry
            .event
            .as_ref()?
            .initiator()
            .filter(|it| !it.subject.is_empty());
        let title = Some(intent.title()).filter(|title| !title.is_empty());

        // A shell's own name says least.
        let resources = intent.resources_beside_title().chain(&intent.resources);
        Some(Self {
            agent: entry.agent_id().to_owned(),
            person: person.map_or_else(String::new, |it| it.subject.clone()),
            issuer: person.map_or_else(String::new, |it| it.issuer.clone()),
            tool: match &intent.tool {
                Some(tool) if !tool.server_id.is_empty() && !tool.name.is_empty() => {
                    format!("{}/{}", tool.server_id, tool.name)
                }
                _ => call::tool_name(intent).to_owned(),
            },
            outline: title.unwrap_or_else(|| intent.verb().label().to_ascii_lowercase()),
            resources: distinct(resources.map(|it| &it.uri)),
        })
    }

    /// Returns the resources that it asks for, and then those that only the call's results name.
    pub fn with_results(&self, call: &Call) -> Vec<String> {
        distinct(
            self.resources
                .iter()
                .chain(call.ends.iter().flat_map(|it| &it.resources)),
        )
    }
}

/// A whole call, as a period shows it.
#[derive(Clone, Copy, Debug)]
pub struct CallRecord<'a> {
    /// Of its first report.
    pub head: &'a CallHead,
    /// All that is known of it by the period's end.
    pub call: &'a Call,
    /// The period's first entry. What the call had reported before that is left to the earlier period.
    pub start: u64,
    /// An earlier period has counted it.
    pub is_carried_over: bool,
    /// The time of its state.
    pub now_ns: u64,
}

impl CallRecord<'_> {
    /// The heading of `calls.csv`.
    pub const COLUMNS: [&'static str; 27] = [
        "entry",
        "committed",
        "observed",
        "agent",
        "person",
        "session",
        "action",
        "reports",
        "verdict",
        "rules",
        "approval",
        "outcome_entry",
        "outcome",
        "ran_despite_block_by_entry",
        "records",
        "amount",
        "state",
        "issuer",
        "server",
        "tool",
        "model",
        "resources",
        "asked_minor",
        "asked_currency",
        "paid_minor",
        "paid_currency",
        "carried_over",
    ];

    /// Returns a cell for each column; `None` if the call lacks a first report.
    pub fn cells(&self) -> Option<[String; 27]> {
        let Self { head, call, .. } = *self;
        let (first, strictest) = (call.first_reports().next()?, call.strictest()?);
        let totals = self.totals();
        let asked = money(first.amount_minor, Currency::parse(&first.currency));
        let [asked_minor, asked_currency] = match first.amount_minor {
            minor if minor == 0 || self.is_carried_over => Default::default(),
            minor => [minor.to_string(), first.currency.clone()],
        };
        let paid_minor = Vec::from_iter(totals.paid.values().map(u64::to_string)).join("; ");
        let paid_currency = Vec::from_iter(totals.paid.keys().map(|it| optional(*it))).join("; ");

        let action = [
            head.outline.clone(),
            head.resources.join(", "),
            optional((!asked.is_empty()).then(|| format!("({asked})"))),
        ];
        Some([
            first.index.to_string(),
            time(first.committed_unix_ns),
            time(first.observed_unix_ns),
            head.agent.clone(),
            head.person.clone(),
            call.session.clone(),
            Vec::from_iter(action.into_iter().filter(|it| !it.is_empty())).join(" "),
            Vec::from_iter(call.reports.iter().map(|it| it.index.to_string())).join(", "),
            verdict(strictest),
            strictest.matched_rules.join(", "),
            optional(call.approval(self.now_ns).map(approval)),
            optional(call.outcome().map(|it| it.index)),
            optional(
                call.outcome()
                    .map(|it| it.status().label().to_ascii_lowercase().replace('_', " ")),
            ),
            optional(call.run_despite_block().map(|it| it.index)),
            totals.records.to_string(),
            paid(&totals),
            State::from_call(call, self.now_ns).to_string(),
            head.issuer.clone(),
            first.server.clone(),
            head.tool.clone(),
            call.model().to_owned(),
            head.with_results(call).join("; "),
            asked_minor,
            asked_currency,
            paid_minor,
            paid_currency,
            self.is_carried_over.to_string(),
        ])
    }

    /// Returns what the period's outcomes add to the earlier ones.
    fn totals(&self) -> Totals {
        let mut earlier = self.call.clone();
        earlier.ends.retain(|end| end.index < self.start);
        let (mut totals, earlier) = (self.call.totals(), earlier.totals());

        totals.records = totals.records.saturating_sub(earlier.records);
        totals.paid.retain(|currency, minor| {
            *minor = minor.saturating_sub(earlier.paid.get(currency).copied().unwrap_or(0));
            *minor > 0
        });
        totals
    }
}

/// Formats an amount, as in `12.00 EUR`. Empty for 0.
pub fn money(minor: u64, currency: Option<Currency>) -> String {
    match currency {
        _ if minor == 0 => String::new(),
        Some(currency) => currency.format(minor),
        None => format!("{minor} minor units"),
    }
}

/// Formats the money of each currency.
pub fn paid(totals: &Totals) -> String {
    Vec::from_iter(
        totals
            .paid
            .iter()
            .map(|(currency, minor)| money(*minor, *currency)),
    )
    .join(", ")
}

fn verdict(report: &Report) -> String {
    let verdict = match report.verdict() {
        Verdict::Unspecified if report.is_unasked => return "history".to_owned(),
        Verdict::Unspecified => "no verdict",
        Verdict::Allow => "allowed",
        Verdict::Deny => "denied",
        Verdict::RequireApproval if report.awaits_confirmation => "left to confirm",
        Verdict::RequireApproval => "needs approval",
        Verdict::StepUp => "needs sign-in",
    };
    if report.is_unasked {
        format!("{verdict}, after it ran")
    } else {
        verdict.to_owned()
    }
}

fn approval(approval: Approval<'_>) -> String {
    match approval {
        Approval::LeftToAgent => "left to confirm".to_owned(),
        Approval::Used(request) => format!("used the approval of entry {request}"),
        Approval::InScope(request) => format!("in the scope of entry {request}"),
        Approval::Waiting | Approval::Unanswered | Approval::Answered(_) => approval.to_string(),
    }
}

fn time(unix_ns: u64) -> String {
    optional((unix_ns != 0).then(|| rfc3339::format_seconds(unix_ns / SECOND_NS)))
}

fn optional(value: Option<impl ToString>) -> String {
    value.map_or_else(String::new, |it| it.to_string())
}

fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names
        .filter(|it| !it.is_empty() && seen.insert(*it))
        .cloned()
        .collect()
}
