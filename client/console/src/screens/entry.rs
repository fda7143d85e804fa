//! Entry: its fields, its chain from the prompt to the outcome, its bytes and its proof.

use proofline_proto::v1::Dimension;
use proofline_verifier::model::{State, call_record::CallHead, fold::Call};
use proofline_views::clock::now_ns;
use std::cmp::Reverse;

use anyhow::{Context as _, Result};
use maud::{Html, html};
use proofline_client::ProvenEntry;
use proofline_proto::v1;
use proofline_verifier::{EntryIndex, LogEntry, LogHash, TreeHash as _, escape_json, model::call};
use proofline_verifier::{LinkName, explain};
use proofline_views::{
    self as views, WithBasis,
    calls::{CallRow, RuleCatalog},
    describe::{cosigners, entries_in_words},
    entry::{DecodedEntry, happened, session_of},
    review::{ApprovalAnswer, chain_entries, link_label},
    rules::RuleDescriptions,
};

use crate::{
    content::{self, ContentRequest, ContentState},
    context::RequestContext,
    export,
    html::{self, Tone, badge, panel, table, text, text_or, time},
    layout::PageContent,
    params::QueryParams,
    shell::CommandLine,
    trace::LineageTrace,
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct EntryScreen {
    proven: Option<WithBasis<ProvenEntry>>,
    fields: Vec<(String, String)>,
    words: RuleDescriptions,
    deciding_rules: Vec<String>,
    is_action: bool,
    chain: Option<proofline_verifier::Explanation>,

    lineage: LineageTrace,
    /// The entries of the chain, or else the entry alone.
    with_content: Vec<LogEntry>,
    content: ContentState,
}

impl Screen for EntryScreen {
    const IS_LIVE: bool = false;

    async fn load(view: &View<Self>) -> Result<()> {
        let index = view
            .query
            .number("index")?
            .context("the address names no entry")?;
        let proven = views::entry::verified(index, view.connection()).await?;
        let words = RuleDescriptions::in_force(view.connection()).await;

        let json = serde_json::to_value(DecodedEntry::new(&proven.exact)?)?;
        let mut fields = Vec::new();
        flatten("", &json, &mut fields);

        let is_action = explain(std::slice::from_ref(&proven.entry), EntryIndex(index)).is_ok();
        let session = proven
            .entry
            .session
            .clone()
            .filter(|session| is_action && session.tenant_id == view.tenant);
        let with_content = vec![proven.entry.clone()];

        let mut call = Vec::from_iter(CallRow::from_entry(&proven.entry));
        RuleCatalog::load(&call, view.connection())
            .await
            .narrow_all(&mut call);
        let deciding_rules = call.into_iter().flat_map(|it| it.deciding_rules).collect();

        view.update(|screen| {
            *screen = Self {
                proven: Some(proven),
                with_content,
                fields,
                words,
                deciding_rules,
                is_action: session.is_some(),
                ..Self::default()
            }
        });

        let Some(session) = session else {
            return Ok(());
        };
        let query = QueryParams::single("session", &session.session_id)
            .and("direction", "none")
            .and("depth", 0);
        view.trace(|screen| &mut screen.lineage, &query).await?;

        view.update(|screen| {
            let own: Vec<_> = screen
                .lineage
                .entries
                .values()
                .filter(|entry| session_of(entry) == session.session_id)
                .cloned()
                .collect();
            screen.chain = explain(&own, EntryIndex(index)).ok();
            if let Some(chain) = &screen.chain {
                screen.with_content = chain_entries(chain, &own);
            }
        });
        Ok(())
    }

    fn content_request(&self, _: &RequestContext) -> Option<ContentRequest> {
        Some(ContentRequest {
            session: self.lineage.entries.values().cloned().collect(),
            wanted: self.with_content.clone(),
        })
    }

    fn set_content(&mut self, content: ContentState) {
        self.content = content;
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let index = at.query.text("index");
        let title = format!("Entry {index}");
        let mut lines = vec![CommandLine::new("log show").operand(index)];
        lines.extend(
            self.is_action
                .then(|| CommandLine::new("review action").operand(index)),
        );

        let Some(proven) = &self.proven else {
            return PageContent {
                title,
                body: html::empty("Loading…"),
                lines,
            };
        };

        let entry = &proven.entry;
        let basis = html::basis(&proven.basis);
        let call = self
            .lineage
            .calls()
            .containing(entry.index.0)
            .filter(|_| self.lineage.is_complete());
        let other_tenant = entry
            .event
            .as_ref()
            .map(|event| &event.tenant_id)
            .filter(|tenant| **tenant != at.tenant);
        let label = if self.is_action {
            "Show prompt, arguments and result"
        } else {
            "Show content"
        };
        let content = html! {
            (self.content.button(at, label, &self.with_content))
            @for opened in self.content.all() {
                (content::whole(at, opened))
            }
        };
        let fields = html! {
            dl.exact {
                @for (name, value) in &self.fields {
                    dt { (name) }
                    dd { (text(value)) }
                }
            }
        };

        let body = html! {
            p.lead {
                (html::what(entry)) " at " (time(happened(entry))) (html::lateness(entry))
                " "
                @if let Some(state) = State::from_entry(entry, call, now_ns()) { (html::state(state, state)) }
            }
            @if let Some(call) = call { (self.whole_call(at, call)) }
            (self.findings(entry))
            div.actions {
                (export::button(at, &QueryParams::single("index", index), "Export proof"))
                @if let Some(tenant) = other_tenant {
                    a.button
                        href={ "/entry?" (QueryParams::single("index", index).and("tenant", tenant)) }
                    {
                        "Open in tenant " (text(tenant))
                    }
                } @else if entry.session.is_some() {
                    a.button href=(at.link("/session", "id", session_of(entry))) { "View session" }
                    @if entry.event.is_some() {
                        a.button href=(at.link("/incident", "entry", index)) { "Respond" }
                    }
                }
            }
            (export::how_to_verify(at, &format!("{}.tlog-proof", entry.index)))
            @if self.is_action {
                (panel("From prompt to outcome", self.lineage.basis(), self.links(at)))
            }
            @if !crate::html::is_empty(&content) {
                (panel(
                    "Content",
                    html! { span.basis { "Verified against the digests in the entries" } },
                    content,
                ))
            }
            div.columns {
                (panel("Fields", basis.clone(), fields))
                (panel("Proof", basis, proof(proven)))
            }
        };

        PageContent { title, body, lines }
    }
}

impl EntryScreen {
    /// The deciding rule comes first, and the ledger's remarks are folded away.
    fn findings(&self, entry: &LogEntry) -> Html {
        let decides = |finding: &v1::Finding| self.deciding_rules.contains(&finding.rule_id);
        let (mut notable, remarks): (Vec<_>, Vec<_>) =
            call::findings(entry).partition(html::is_notable);
        notable.sort_by_key(|finding| Reverse((decides(finding), finding.severity)));

        let line = |finding: &v1::Finding| {
            html! {
                p.deciding[decides(finding)] {
                    @if decides(finding) { "Decided by " }
                    strong { (text(&finding.rule_id)) } " " (html::severity(finding.severity()))
                    " " (text(self.words.get(&finding.rule_id)))
                }
            }
        };
        html! {
            @for finding in notable { (line(finding)) }
            @if !remarks.is_empty() {
                details {
                    summary.muted { (html::count(remarks.len(), "remark")) }
                    @for finding in remarks { (line(finding)) }
                }
            }
        }
    }

    /// Lists what the call's other entries add.
    fn whole_call(&self, at: &RequestContext, call: &Call) -> Html {
        let first = call
            .reports
            .first()
            .and_then(|it| self.lineage.entries.get(&it.index));
        let resources = first
            .and_then(CallHead::new)
            .map(|it| it.with_results(call));

        html! {
            dl {
                @if call.reports.len() > 1 {
                    dt { "Reports" }
                    dd { @for report in &call.reports { (at.entry(report.index)) " " } }
                }
                @if !call.model().is_empty() {
                    dt { "Reported model" }
                    dd { (text(call.model())) }
                }
                @if let Some(resources) = resources.filter(|it| !it.is_empty()) {
                    dt { "Resources" }
                    dd { @for uri in &resources { (at.name(Dimension::Resource, uri)) " " } }
                }
            }
        }
    }

    fn links(&self, at: &RequestContext) -> Html {
        let call = self
            .proven
            .as_ref()
            .and_then(|it| self.lineage.calls().containing(it.entry.index.0));
        let answers = call.map(|it| ApprovalAnswer::for_call(it, self.lineage.entries.values()));
        let rows = html! {
            @for (name, found) in self.chain.iter().flat_map(|chain| &chain.links) {
                tr {
                    td.tight { (link_label(*name)) }
                    @if let Some(link) = found {
                        td { (at.entry(link.index.0)) }
                        td { (text(&link.detail)) }
                    } @else {
                        td { (badge(Tone::Open, "absent")) }
                        td { (self.lineage.none(name.absence())) }
                    }
                }
                @for answer in answers.iter().flatten().filter(|_| *name == LinkName::PolicyDecision) {
                    tr {
                        td.tight { "approval" }
                        td { (at.entry(answer.decision.index)) }
                        td { (text(&answer.to_string())) }
                    }
                }
            }
        };

        html! {
            (self.lineage.problems())
            (table(
                &["Link", "Entry", "Detail"],
                self.lineage.none("The entry records no call."),
                rows,
            ))
        }
    }
}

fn proof(proven: &ProvenEntry) -> Html {
    html! {
        dl {
            dt { "Leaf hash" }
            dd { code { (LogHash::leaf(&proven.exact)) } }
            dt { "Tree" }
            dd { (entries_in_words(proven.checkpoint.size)) }
            dt { "Root" }
            dd { code { (proven.checkpoint.root) } }
            dt { "Cosigned by" }
            dd {
                (text_or(&cosigners(&proven.checkpoint), "none, which your trust policy accepts"))
            }
        }
        details {
            summary { "Signed checkpoint" }
            pre { (escape_json(&String::from_utf8_lossy(&proven.note))) }
        }
        details {
            summary { "Raw entry (" (html::count(proven.exact.len(), "byte")) ")" }
            pre { (hex::encode(&proven.exact)) }
        }
    }
}

/// Flattens JSON into pairs of path and value.
fn flatten(path: &str, json: &serde_json::Value, fields: &mut Vec<(String, String)>) {
    use serde_json::Value;
    match json {
        Value::Object(members) => members
            .iter()
            .for_each(|(name, member)| flatten(&format!("{path}.{name}"), member, fields)),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .for_each(|(position, item)| flatten(&format!("{path}[{position}]"), item, fields)),
        value => {
            let name = path
                .trim_start_matches(".core")
                .trim_start_matches(".event.event")
                .trim_start_matches('.');
            let value = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            fields.push((name.to_owned(), value));
        }
    }
}
