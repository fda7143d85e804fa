//! Entry: its fields, its chain from the prompt to the outcome, its bytes and its proof.

use anyhow::{Context as _, Result};
use maud::{Markup, html};
use proofline_client::{LinkName, ProvenEntry, explain};
use proofline_verifier::{EntryIndex, LogEntry, LogHash, TreeHash as _, escape_json};
use proofline_views::{
    self as views, WithBasis,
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
    is_action: bool,
    chain: Option<proofline_client::Explanation>,
    approvals: Vec<ApprovalAnswer>,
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
        let (proven, words) = (
            views::entry::verified(index, view.connection()).await?,
            RuleDescriptions::in_force(view.connection()).await,
        );
        let (mut fields, json) = (
            Vec::new(),
            serde_json::to_value(DecodedEntry::new(&proven.exact)?)?,
        );
        flatten("", &json, &mut fields);
        let is_action = explain(std::slice::from_ref(&proven.entry), EntryIndex(index)).is_ok();
        let session = proven
            .entry
            .session
            .clone()
            .filter(|it| is_action && it.tenant_id == view.tenant);
        let with_content = vec![proven.entry.clone()];
        view.update(|it| {
            *it = Self {
                proven: Some(proven),
                with_content,
                fields,
                words,
                is_action: session.is_some(),
                ..Self::default()
            }
        });
        let Some(session) = session else {
            return Ok(());
        };
        view.trace(
            |it| &mut it.lineage,
            &QueryParams::of("session", &session.session_id)
                .and("direction", "none")
                .and("depth", 0),
        )
        .await?;
        view.update(|it| {
            let own: Vec<_> = it
                .lineage
                .entries
                .values()
                .filter(|entry| session_of(entry) == session.session_id)
                .cloned()
                .collect();
            it.chain = explain(&own, EntryIndex(index)).ok();
            if let Some(chain) = &it.chain {
                it.with_content = chain_entries(chain, &own);
                it.approvals = it
                    .with_content
                    .iter()
                    .flat_map(|intent| ApprovalAnswer::all(intent, it.lineage.entries.values()))
                    .collect();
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
        let (title, mut lines) = (
            format!("Entry {index}"),
            vec![CommandLine::new("log show").operand(index)],
        );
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
        let other = entry
            .event
            .as_ref()
            .map(|it| &it.tenant_id)
            .filter(|it| **it != at.tenant);
        let label = if self.is_action {
            "Show prompt, arguments and result"
        } else {
            "Show content"
        };
        let content = html! { (self.content.button(at, label, &self.with_content)) @for it in self.content.all() { (content::whole(at, it)) } };
        let body = html! {
            p.lead { (html::what(entry)) " at " (time(happened(entry))) " " (at.verdict(entry)) }
            @for it in entry.decision.iter().flat_map(|it| &it.findings) {
                p { (html::severity(it.severity())) " " strong { (text(&it.rule_id)) } " " (text(self.words.of(&it.rule_id))) }
            }
            div.actions {
                (export::button(at, &QueryParams::of("index", index), "Export proof"))
                @if let Some(tenant) = other { a.button href={ "/entry?" (QueryParams::of("index", index).and("tenant", tenant)) } { "Open in tenant " (text(tenant)) } }
                @else if entry.session.is_some() {
                    a.button href=(at.link("/session", "id", session_of(entry))) { "View session" }
                    @if entry.event.is_some() { a.button href=(at.link("/incident", "entry", index)) { "Respond" } }
                }
            }
            @if self.is_action { (panel("From prompt to outcome", self.lineage.basis(), self.links(at))) }
            @if !content.0.is_empty() { (panel("Content", html! { span.basis { "Verified against the digests in the entries" } }, content)) }
            div.columns {
                (panel("Fields", basis.clone(), html! { dl.exact { @for (name, value) in &self.fields { dt { (name) } dd { (text(value)) } } } }))
                (panel("Proof", basis, proof(proven)))
            }
        };
        PageContent { title, body, lines }
    }
}

impl EntryScreen {
    fn links(&self, at: &RequestContext) -> Markup {
        let rows = html! {
            @for (name, found) in self.chain.iter().flat_map(|it| &it.links) {
                tr {
                    td.tight { (link_label(*name)) }
                    @if let Some(it) = found { td { (at.entry(it.index.0)) } td { (text(&it.detail)) } }
                    @else { td { (badge(Tone::Open, "absent")) } td { (self.lineage.none(name.absence())) } }
                }
                @for it in self.approvals.iter().filter(|_| *name == LinkName::PolicyDecision) {
                    tr { td.tight { "approval" } td { (at.entry(it.decision.index)) } td { (text(&it.to_string())) } }
                }
            }
        };
        html! { (self.lineage.problems()) (table(&["Link", "Entry", "Detail"], self.lineage.none("The entry records no action."), rows)) }
    }
}

fn proof(proven: &ProvenEntry) -> Markup {
    html! {
        dl {
            dt { "Leaf hash" } dd { code { (LogHash::leaf(&proven.exact)) } }
            dt { "Tree" } dd { (entries_in_words(proven.checkpoint.size)) }
            dt { "Root" } dd { code { (proven.checkpoint.root) } }
            dt { "Cosigned by" } dd { (text_or(&cosigners(&proven.checkpoint), "none, which your trust policy accepts")) }
        }
        details { summary { "Signed checkpoint" } pre { (escape_json(&String::from_utf8_lossy(&proven.note))) } }
        details { summary { "Raw entry (" (html::count(proven.exact.len(), "byte")) ")" } pre { (hex::encode(&proven.exact)) } }
    }
}

/// Flattens JSON into pairs of path and value.
fn flatten(path: &str, json: &serde_json::Value, fields: &mut Vec<(String, String)>) {
    use serde_json::Value;
    match json {
        Value::Object(members) => members
            .iter()
            .for_each(|(name, it)| flatten(&format!("{path}.{name}"), it, fields)),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .for_each(|(position, it)| flatten(&format!("{path}[{position}]"), it, fields)),
        value => {
            let name = path
                .trim_start_matches(".core")
                .trim_start_matches(".event.event")
                .trim_start_matches('.');
            fields.push((
                name.to_owned(),
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned),
            ));
        }
    }
}
