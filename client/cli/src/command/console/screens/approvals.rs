//! Approvals: the pending requests, and one request with the form that approves or denies it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use maud::{Markup, html};
use proofline_proto::v1::{self, Dimension, TargetKind, Verdict, command::Action};
use proofline_verifier::{LogEntry, escape_json};

use crate::command::console::{
    frame::PageContent,
    html::{self, Tone, badge, note, panel, table, text, time},
    query::QueryParams,
    said::Unverified,
    sign,
    stopping::ContainmentIndex,
    trail::{self, LiveLineage, action_of, is_refused, session_of},
    view::{Screen, View},
    visit::RequestContext,
};
use crate::command::{
    approval::{
        self,
        call::{CallArguments, PendingCall},
        is_pending,
    },
    findings::RuleDescriptions,
};

const EARLIER_SHOWN: usize = 10;

/// Approval requests by intent index. A request that is resolved while the page is open keeps its row.
#[derive(Default)]
pub(super) struct PendingApprovals(BTreeMap<u64, v1::Approval>);

impl PendingApprovals {
    pub(super) async fn ask(at: &RequestContext) -> Result<Self> {
        Ok(Self(
            approval::approvals(&at.tenant, false, at.connection())
                .await?
                .into_iter()
                .filter(is_pending)
                .map(|it| (it.intent_index, it))
                .collect(),
        ))
    }

    /// Refetches the requests that new entries open or may resolve. Only the ledger knows whether an intent repeats an earlier request.
    pub(super) async fn add<S: Screen>(view: &View<S>, part: fn(&mut S) -> &mut Unverified<Self>, entries: &[LogEntry]) -> Result<()> {
        let touched = view.update(|screen| part(screen).get().map(|it| it.touched(entries))).unwrap_or_default();
        let mut found = Vec::new();
        for intent in touched {
            found.extend(approval::request_at(intent, &view.tenant, true, view.connection()).await?);
        }
        let add = |known: &mut Self| {
            found.retain(|it| is_pending(it) || known.0.contains_key(&it.intent_index));
            known.0.extend(found.into_iter().map(|it| (it.intent_index, it)));
        };
        view.update(|screen| part(screen).grow(entries.last().map_or(0, |it| it.index.0), add));
        Ok(())
    }

    fn touched(&self, entries: &[LogEntry]) -> BTreeSet<u64> {
        let named = |entry: &LogEntry| match action_of(entry) {
            Some(Action::ResolveApproval(it)) => Some(it.intent_index),
            Some(Action::WithdrawApproval(it)) => Some(it.intent_index),
            _ => entry.decision.as_ref().filter(|it| it.verdict() == Verdict::RequireApproval).map(|_| entry.index.0),
        };
        let sessions: BTreeSet<_> = entries.iter().map(session_of).collect();
        let open = self.0.values().filter(|it| is_pending(it) && sessions.contains(it.session_id.as_str())).map(|it| it.intent_index);
        entries.iter().filter_map(named).chain(open).collect()
    }

    pub(super) fn in_short(&self, at: &RequestContext) -> Markup {
        let (shown, links) = at.pages("keys", self.0.len());
        let rows = html! {
            @for (index, it) in self.0.iter().skip(shown.start).take(shown.len()) {
                tr data-key=(index) {
                    td {
                        a href=(at.link("/approvals", "entry", index)) { (text(&PendingCall::named(it).map_or_else(|_| "?".to_owned(), |call| call.tool))) }
                        @if let Some(on) = it.intent.as_ref().and_then(|intent| intent.resources.first()) { " " small { (text(&on.uri)) } }
                    }
                    td { (at.name(Dimension::Agent, &it.agent_id)) " for " (at.person(it.requester.as_ref())) }
                    td { @if is_pending(it) { (time(it.asked_unix_ns)) } @else { span.muted { "no longer waits" } } }
                }
            }
        };
        html! { (links) (table(&["Call", "Asked by", "Since"], "The node lists no call that waits for an approval.", rows)) }
    }
}

#[derive(Default)]
pub(super) struct ApprovalsScreen {
    waiting: Unverified<PendingApprovals>,
    /// The request as it was when its call was checked against its digest. This is what the form signs.
    chosen: Option<(v1::Approval, PendingCall)>,
    words: RuleDescriptions,
    stopping: Unverified<ContainmentIndex>,
    trail: LiveLineage,
}

impl Screen for ApprovalsScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let Some(intent) = view.query.number("entry")? else {
            view.fill(|it| &mut it.waiting, view.ask(PendingApprovals::ask(view))).await;
            return Ok(());
        };
        let one = async {
            let request = approval::request_at(intent, &view.tenant, true, view.connection()).await?;
            request
                .map(|it| PendingApprovals([(intent, it)].into()))
                .with_context(|| format!("the node lists no request for entry {intent} of this tenant"))
        };
        view.fill(|it| &mut it.waiting, view.ask(one)).await;
        let Some(request) = view.read(|it| it.waiting.get()?.0.get(&intent).cloned()) else { return Ok(()) };
        let (call, words) = (PendingCall::read(&request, view.connection()).await?, RuleDescriptions::in_force(view.connection()).await);
        let session = request.session_id.clone();
        view.update(|it| (it.chosen, it.words) = (Some((request, call)), words));
        view.fill(|it| &mut it.stopping, view.ask(ContainmentIndex::ask(view, &[view.target(TargetKind::Session, &session)], false))).await;
        if session.is_empty() {
            return Ok(());
        }
        view.trace(|it| &mut it.trail, &QueryParams::of("session", session).and("direction", "none").and("depth", 0)).await
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|it| it.trail.add(view, entries));
        view.update_stopping(|it| (&mut it.stopping, None), entries).await;
        PendingApprovals::add(view, |it| &mut it.waiting, entries).await
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let Some((request, call)) = &self.chosen else {
            let body = self.waiting.panel("Calls that wait", |it| it.in_short(at));
            return PageContent { title: "Approvals".to_owned(), body, lines: vec![at.line("approval list")] };
        };
        let now = self.waiting.get().and_then(|it| it.0.get(&request.intent_index)).unwrap_or(request);
        let answer = if is_pending(now) {
            form(at, request, call)
        } else {
            note(Tone::Plain, format!("This call no longer waits: {}.", approval::state(now)))
        };
        let body = html! {
            p.lead { (at.name(Dimension::Agent, &request.agent_id)) " asks to call " strong { (text(&call.tool)) } " for " (at.person(request.requester.as_ref())) "." }
            div.columns { (self.waiting.panel("The exact call", |_| self.call(at, request, call))) (panel("Your answer", html! {}, answer)) }
            @if !request.session_id.is_empty() { (self.session(at, &request.session_id)) }
        };
        let line = |command| at.line(command).operand(request.intent_index);
        let lines = vec![
            line("approval show"),
            line("approval grant").option("reason", "REASON"),
            line("approval deny").option("reason", "REASON"),
        ];
        PageContent { title: format!("Approval of entry {}", request.intent_index), body, lines }
    }
}

impl ApprovalsScreen {
    fn call(&self, at: &RequestContext, request: &v1::Approval, call: &PendingCall) -> Markup {
        let intent = request.intent.clone().unwrap_or_default();
        html! {
            dl {
                dt { "Tool" } dd { (text(&call.tool)) " " span.muted { "(" (html::words(intent.verb())) ")" } }
                dt { "Arguments" }
                dd { @if let CallArguments::Verified(exact) = &call.arguments { pre { (escape_json(&laid_out(exact))) } } @else { (badge(Tone::Bad, "not shown")) } }
                @for resource in &intent.resources {
                    dt { "Resource" }
                    dd { (at.name(Dimension::Resource, &resource.uri)) @if resource.classification != 0 { " (" (html::words(resource.classification())) ")" } }
                }
                @if intent.requested_records > 0 { dt { "Records" } dd { (html::number(intent.requested_records)) } }
                @if intent.egress != 0 { dt { "Egress" } dd { (html::words(intent.egress())) } }
                @if !intent.declared_purpose.is_empty() { dt { "Purpose" } dd { (text(&intent.declared_purpose)) } }
                @if intent.amount_minor > 0 { dt { "Amount" } dd { (html::count(intent.amount_minor, "minor unit")) } }
                @for rule in &request.rules { dt { "Rule" } dd { (at.name(Dimension::Rule, rule)) " " (text(self.words.of(rule))) } }
                dt { "Asked" } dd { (time(request.asked_unix_ns)) ", in entry " (at.entry(request.intent_index)) }
                dt { "Digest" }
                dd {
                    code { (hex::encode(&request.action_digest)) }
                    @if request.intent.is_some() { div.muted { "You sign this digest. The console computed it again from the call." } }
                }
            }
            details {
                summary { "Every field of the call" }
                pre { (escape_json(&format!("{:#}", proofline_forms::to_json("ActionIntent", &intent).unwrap_or_default()))) }
            }
        }
    }

    fn session(&self, at: &RequestContext, id: &str) -> Markup {
        let actions = || self.trail.entries.values().rev().filter(|it| trail::is_action(it));
        let rows = html! { @for entry in actions().take(EARLIER_SHOWN) { (self.trail.row(at, entry, false)) } };
        let known = html! {
            (self.stopping.state(at, &at.target(TargetKind::Session, id), &self.trail, Tone::Plain))
            (self.trail.trouble())
            p { (self.trail.total(actions().count(), "action")) ", of which the ledger did not allow " (actions().filter(|it| is_refused(it)).count()) ". The newest:" }
            (table(&["Entry", "Time", "Action", "Verdict", "Outcome"], self.trail.none("The session has no action."), rows))
        };
        panel("What is known about the session", self.trail.basis(), known)
    }
}

/// Pretty-prints JSON, unless parsing would change it (a duplicate key, or a rounded number).
fn laid_out(exact: &str) -> String {
    let json = serde_json::from_str::<serde_json::Value>(exact).ok().filter(|json| format!("{json}") == exact);
    json.map_or_else(|| exact.to_owned(), |json| format!("{json:#}"))
}

fn form(at: &RequestContext, request: &v1::Approval, call: &PendingCall) -> Markup {
    let v1::Approval { tenant_id, session_id, intent_index, action_digest, .. } = request.clone();
    let action = Action::ResolveApproval(v1::ResolveApproval { tenant_id, session_id, intent_index, action_digest, ..Default::default() });
    let beside = html! {
        fieldset {
            legend { "The answer holds for " (sign::ANSWER_HOLDS_MINUTES) " minutes. No outlet gets a message." }
            @for (value, label) in [("approve", "Approve this call, once"), ("deny", "Deny this call")] {
                label { input type="radio" name="verdict" value=(value) required checked[at.flash.typed.text("verdict") == value]; (label) }
            }
        }
        @if let CallArguments::Unavailable(why) = &call.arguments { (note(Tone::Bad, html! { strong { (text(&html::sentence(why))) } })) }
    };
    sign::form(at, Some(&action), beside, "Sign the answer")
}
