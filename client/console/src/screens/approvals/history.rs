//! The history of approvals. The index lists the answers, and their reasons are read from the log.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use maud::{Html, html};
use proofline_index::{Answer, AnswerFilter, AnswerRow, Indexed, Page};
use proofline_proto::v1::Dimension;
use proofline_verifier::{EntryIndex, LogEntry};
use proofline_views::entry::operator_decision;

use crate::{
    context::RequestContext,
    filter::{CHOICES_MAX, Choices},
    html::{self, Tone, badge, text, time},
    icon::Icon,
    indexed::IndexPart,
    params::QueryParams,
};

const ROWS: usize = 25;
const ANSWERS: [(&str, Answer); 4] = [
    ("approved", Answer::Approved),
    ("confirmed", Answer::Confirmed),
    ("denied", Answer::Denied),
    ("withdrawn", Answer::Withdrawn),
];

#[derive(Default)]
pub(super) struct History {
    pub(super) answers: IndexPart<(Page<AnswerRow>, Choices)>,
    /// By the entry of the answer, or why it could not be read.
    pub(super) reasons: BTreeMap<u64, Result<String, String>>,
}

pub(super) async fn answers(at: &RequestContext) -> Result<Indexed<(Page<AnswerRow>, Choices)>> {
    let [agent, tool, operator] =
        ["agent", "tool", "approver"].map(|name| at.query.get(name).map(str::to_owned));
    let filter = AnswerFilter {
        answer: at.query.choice("decision", &ANSWERS)?,
        agent,
        tool,
        operator,
        before: at.query.number("before")?,
    };

    let index = at.index().await?;
    let found = index.read(move |reader| {
        let mut choices = Choices::read(
            reader,
            &[("agent", Dimension::Agent), ("tool", Dimension::Tool)],
        )?;
        choices.add("approver", reader.approvers(CHOICES_MAX)?);
        Ok((reader.answers(&filter, ROWS)?, choices))
    });
    found.await
}

pub(super) async fn reasons(
    at: &RequestContext,
    indexes: Vec<u64>,
) -> BTreeMap<u64, Result<String, String>> {
    let connection = &at.connection().with_short_timeout();
    let reason = |index: u64| async move {
        let read = async {
            let entry = LogEntry::parse(&connection.client.entry(EntryIndex(index)).await?)?;
            let decision = operator_decision(&entry).context("the entry is not a command")?;
            anyhow::Ok(decision.reason)
        };
        (index, read.await.map_err(|error| at.error(&error).text))
    };

    futures::future::join_all(indexes.into_iter().map(reason))
        .await
        .into_iter()
        .collect()
}

impl History {
    pub(super) fn indexes(&self) -> Vec<u64> {
        self.answers
            .get()
            .iter()
            .flat_map(|(page, _)| &page.rows)
            .map(|row| row.entry_index)
            .collect()
    }

    pub(super) fn show(&self, at: &RequestContext) -> Html {
        let kept = QueryParams::single("answered", 1);
        let decisions = [
            ("", "Any"),
            ("approved", "Approved"),
            ("denied", "Denied"),
            ("withdrawn", "Withdrawn"),
        ];

        html! {
            form.fields.filter action="/approvals" {
                (html::hidden(&kept.clone().and("tenant", &at.tenant)))
                (at.select("Decision", "decision", &decisions))
                (at.choice_field("Approver", "approver"))
                (at.choice_field("Agent", "agent"))
                (at.choice_field("Tool", "tool"))
                (at.filter_buttons(&kept))
            }
            @if let Some((_, choices)) = self.answers.get() {
                (choices.lists(at))
            }
            (self.answers.notice())
            (self.answers.panel("Decisions, newest first", |(page, _)| self.list(at, page)))
        }
    }

    fn list(&self, at: &RequestContext, page: &Page<AnswerRow>) -> Html {
        if page.rows.is_empty() {
            return html::blank(
                Icon::Approval,
                self.answers.none("No matching decisions"),
                "An audit pack can prove that there is none.",
            );
        }

        let rows = html! {
            @for row in &page.rows {
                tr data-key=(row.entry_index) {
                    td {
                        a.title href=(at.link("/entry", "index", row.intent_index)) {
                            @if row.tool.is_empty() {
                                "Entry " (row.intent_index)
                            } @else {
                                (text(&row.tool))
                            }
                        }
                        @if !row.session.is_empty() {
                            div.muted { "in " (at.name(Dimension::Session, &row.session)) }
                        }
                    }
                    td {
                        @if row.asked_unix_ns.is_some() {
                            (at.name(Dimension::Agent, &row.agent))
                            div.muted { "for " (at.person(Some(&row.person))) }
                        } @else {
                            span.muted { "not indexed" }
                        }
                    }
                    td {
                        @match row.answer {
                            Answer::Approved => (badge(Tone::Plain, "approved")),
                            Answer::Confirmed => (badge(Tone::Open, "confirmed, own call")),
                            Answer::Denied => (badge(Tone::Bad, "denied")),
                            Answer::Withdrawn => (badge(Tone::Open, "withdrawn")),
                        }
                        " by " (at.named_subject("", &row.operator))
                        div.muted {
                            @match self.reasons.get(&row.entry_index) {
                                Some(Ok(reason)) => (text(reason)),
                                Some(Err(problem)) => {
                                    "The reason could not be read. " (text(problem))
                                }
                                None => "Loading…",
                            }
                        }
                    }
                    td {
                        (time(row.unix_ns))
                        @if let Some(requested_unix_ns) = row.asked_unix_ns {
                            div.muted {
                                "after "
                                (html::elapsed(row.unix_ns.saturating_sub(requested_unix_ns)))
                            }
                        }
                    }
                    td.tight { "Entry " (at.entry(row.entry_index)) }
                }
            }
        };

        html! {
            (html::brief_table(&["Call", "Requested by", "Decision", "Decided", "Proof"], &["Requested by", "Decided", "Proof"], "", rows))
            @if let Some(next) = page.next {
                div.actions { (at.older("Older decisions", next)) }
            }
        }
    }
}
