//! Approvals: the pending requests, their history, and one request with the form that approves or
//! denies it.

mod history;

use std::time::Duration;

use anyhow::{Context as _, Result};
use maud::{Html, html};
use proofline_ledger::limits::APPROVAL_WAITS_NS;
use proofline_proto::v1::{self, Dimension, TargetKind, command::Action};
use proofline_verifier::{LogEntry, escape_json, model::Currency};
use proofline_views::{
    self as views, Listing, WithBasis,
    approval::{Approval, CallArguments, PendingApprovals, PendingCall},
    clock::now_ns,
    containment::ContainmentIndex,
    rules::RuleDescriptions,
};

use self::history::History;
use crate::{
    content::{self, ContentRequest, ContentState},
    context::RequestContext,
    html::{self, Tone, badge, note, panel, table, text, time},
    icon::Icon,
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    sign,
    trace::LineageTrace,
    view::{Screen, View},
};

const EARLIER_SHOWN: usize = 10;
const INDEX_TIMEOUT: Duration = Duration::from_millis(600);

/// Fetches the pending requests. The index only says which requests are too old to be pending, so
/// without it this takes longer and gives the same result.
pub(super) async fn pending(at: &RequestContext) -> Loadable<PendingApprovals> {
    let expired = at.read_index(|reader| {
        reader.last_request_before(now_ns().saturating_sub(APPROVAL_WAITS_NS))
    });
    let expired = tokio::time::timeout(INDEX_TIMEOUT, expired)
        .await
        .ok()
        .and_then(|found| *found.get()?);

    at.fetch(PendingApprovals::load(
        &at.tenant,
        expired.unwrap_or(0),
        at.connection(),
    ))
    .await
}

/// Refetches the requests that new entries open or may resolve.
pub(super) async fn follow<S: Screen>(
    view: &View<S>,
    part: fn(&mut S) -> &mut Loadable<PendingApprovals>,
    entries: &[LogEntry],
) -> Result<()> {
    let affected = view
        .update(|screen| {
            part(screen)
                .get()
                .map(|pending| pending.affected_by(entries))
        })
        .unwrap_or_default();

    let mut refetched = Vec::new();
    for intent in affected {
        refetched.extend(
            views::approval::find(intent, &view.tenant, Listing::All, view.connection())
                .await?
                .value,
        );
    }

    view.update(|screen| {
        part(screen).grow(entries.last().map_or(0, |entry| entry.index.0), |known| {
            known.merge(refetched)
        })
    });
    Ok(())
}

fn list(at: &RequestContext, requests: &PendingApprovals) -> Html {
    if requests.0.is_empty() {
        return html::blank(
            Icon::Approval,
            "No pending approvals",
            "A call that a rule holds for a person appears here at once.",
        );
    }

    let (shown, links) = at.pages("keys", requests.0.len());
    let rows = html! {
        @for (index, request) in requests.0.iter().rev().skip(shown.start).take(shown.len()) {
            tr data-key=(index) {
                td {
                    a.title href=(at.link("/approvals", "entry", index)) {
                        (text(&title(request.intent.as_ref(), &request.call.tool)))
                    }
                    @if let Some(intent) = request.intent.as_ref().filter(|it| it.amount_minor > 0) {
                        @let currency = proofline_verifier::model::Currency::parse(&intent.currency);
                        " " span.tight { (views::calls::money(intent.amount_minor, currency)) }
                    }
                    @if let Some(resource) = request
                        .intent
                        .as_ref()
                        .and_then(|intent| intent.resources_beside_title().next())
                    {
                        div.muted { (text(&resource.uri)) }
                    }
                }
                td {
                    (at.name(Dimension::Agent, &request.agent_id))
                    div.muted { "for " (at.person(request.requester.as_ref())) }
                }
                td {
                    @if request.is_pending() {
                        (html::ago(request.asked_unix_ns))
                    } @else {
                        "no longer pending"
                    }
                    div.muted { "required by " (text(&request.rules.join(", "))) }
                    @if !request.still_needed.is_empty() {
                        div.muted { "needs " (text(&v1::ApproverQuorum::describe(&request.still_needed))) }
                    }
                }
            }
        }
    };

    html! {
        div.stacked { (table(&["Call", "Requested by", "Requested"], "", rows)) }
        (links)
    }
}

fn is_history(at: &RequestContext) -> bool {
    at.query.get("answered").is_some()
}

async fn load_history(view: &View<ApprovalsScreen>) {
    view.fill(|screen| &mut screen.history.answers, async {
        view.index_part(history::answers(view).await)
    })
    .await;
    view.fill(
        |screen| &mut screen.history.reasons,
        history::reasons(view, view.read(|screen| screen.history.indexes())),
    )
    .await;
}

#[derive(Default)]
pub(super) struct ApprovalsScreen {
    history: History,
    pending: Loadable<PendingApprovals>,
    /// The request as it was when its call was checked against its digest. This is what the form
    /// signs.
    chosen: Option<Approval>,
    /// Whether it is made for the person who signs here.
    is_own_call: bool,
    words: RuleDescriptions,
    containment: Loadable<ContainmentIndex>,
    lineage: LineageTrace,
    content: ContentState,
}

impl Screen for ApprovalsScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        if is_history(view) {
            load_history(view).await;
            return Ok(());
        }

        let Some(intent) = view.query.number("entry")? else {
            view.fill(|screen| &mut screen.pending, pending(view)).await;
            return Ok(());
        };

        let find_request = async {
            let WithBasis { value, basis } =
                views::approval::find(intent, &view.tenant, Listing::All, view.connection())
                    .await?;
            let request = value.with_context(|| {
                format!("entry {intent} of this tenant has no approval request")
            })?;
            Ok(WithBasis {
                value: PendingApprovals([(intent, request)].into()),
                basis,
            })
        };
        view.fill(|screen| &mut screen.pending, view.fetch(find_request))
            .await;

        let Some(mut request) = view.read(|screen| screen.pending.get()?.0.get(&intent).cloned())
        else {
            return Ok(());
        };
        request.read_arguments(view.connection()).await?;
        request.read_targets(view.connection()).await;
        request.read_scope(view.connection()).await?;

        let words = RuleDescriptions::in_force(view.connection()).await;
        let session = request.session_id.clone();
        let is_own_call = is_own_call(view, &request).await;
        view.update(|screen| {
            screen.is_own_call = is_own_call;
            screen.chosen = Some(request);
            screen.words = words;
        });

        view.fill(
            |screen| &mut screen.containment,
            view.containment_index(
                &[view.target(TargetKind::Session, &session)],
                Listing::Active,
            ),
        )
        .await;

        if session.is_empty() {
            return Ok(());
        }

        let query = QueryParams::single("session", session)
            .and("direction", "none")
            .and("depth", 0);
        view.trace(|screen| &mut screen.lineage, &query).await
    }

    async fn tick(view: &View<Self>) {
        if is_history(view) && view.read(|screen| screen.history.answers.is_behind()) {
            load_history(view).await;
        }
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        let is_answer = |entry: &LogEntry| {
            matches!(
                views::entry::command_of(entry),
                Some(Action::ResolveApproval(_) | Action::WithdrawApproval(_))
            )
        };

        if is_history(view) && entries.iter().any(is_answer) {
            load_history(view).await;
        }

        view.update(|screen| screen.lineage.add(view, entries));
        view.update_containment(|screen| (&mut screen.containment, None), entries)
            .await;
        follow(view, |screen| &mut screen.pending, entries).await
    }

    fn content_request(&self, _: &RequestContext) -> Option<ContentRequest> {
        Some(ContentRequest {
            session: self.lineage.entries.values().cloned().collect(),
            wanted: self.with_content().cloned().collect(),
        })
    }

    fn set_content(&mut self, content: ContentState) {
        self.content = content;
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let Some(request) = &self.chosen else {
            let body = html! {
                @if at.query.get("entry").is_none() {
                    div.toolbar {
                        (at.tabs("Approvals", "answered", &[("", "Pending"), ("1", "History")]))
                    }
                }
                @if is_history(at) {
                    (self.history.show(at))
                } @else {
                    (self.pending.panel("Pending approvals", |pending| list(at, pending)))
                }
            };

            let line = at.line(if is_history(at) {
                "approval list --answered"
            } else {
                "approval list"
            });
            return PageContent {
                title: "Approvals".to_owned(),
                body,
                lines: vec![line],
            };
        };

        let call = &request.call;
        let latest = self
            .pending
            .get()
            .and_then(|pending| pending.0.get(&request.intent_index))
            .unwrap_or(request);
        let session = at.target(TargetKind::Session, &request.session_id);
        let is_contained = self
            .containment
            .get()
            .is_some_and(|it| it.state_of(&session).is_contained() == Some(true));
        let answer = if latest.is_pending() {
            html! {
                @if is_contained {
                    (note(Tone::Open, "Its session is contained, so the call is denied even if you approve it."))
                }
                @if self.is_own_call {
                    (note(Tone::Open, "This call is made for you, so another person must approve it."))
                }
                @if !latest.still_needed.is_empty() {
                    (note(Tone::Open, html! {
                        "This call still needs " (text(&v1::ApproverQuorum::describe(&latest.still_needed))) "."
                        @for answer in latest.answers() {
                            br;
                            (text(&answer))
                        }
                    }))
                }
                (form(at, request, call, self.is_own_call))
            }
        } else {
            let answers = html! {
                @for answer in latest.answers() {
                    br;
                    (text(&answer))
                }
            };
            note(
                Tone::Plain,
                html! {
                    "This request is no longer pending: " (latest.state_in_words()) "." (answers)
                },
            )
        };

        let body = html! {
            p.lead {
                (at.name(Dimension::Agent, &request.agent_id)) " requests approval to call "
                strong { (text(&call.tool)) }
                " for " (at.person(request.requester.as_ref())) "."
            }
            div.columns.signing {
                (self.pending.panel("Call details", |_| self.call(at, request, call)))
                (panel("Your decision", html! {}, answer))
            }
            @if !request.session_id.is_empty() {
                (self.session(at, &request.session_id))
            }
        };

        let decision = |command| {
            at.signed_line(command)
                .operand(request.intent_index)
                .option("reason", "REASON")
        };
        let lines = vec![
            at.line("approval show").operand(request.intent_index),
            decision("approval grant"),
            decision("approval deny"),
        ];

        PageContent {
            title: format!("Approval of entry {}", request.intent_index),
            body,
            lines,
        }
    }
}

impl ApprovalsScreen {
    /// Returns the entries of the call, and of the actions that the page lists.
    fn with_content(&self) -> impl Iterator<Item = &LogEntry> {
        let call = self
            .chosen
            .as_ref()
            .and_then(|request| self.lineage.entries.get(&request.intent_index));
        self.lineage
            .actions()
            .rev()
            .take(EARLIER_SHOWN)
            .map(|action| action.value.entry)
            .chain(call)
    }

    fn prompt(&self, at: &RequestContext, intent_index: u64) -> Html {
        let prompt = self
            .content
            .get(intent_index)
            .map(|call| self.content.get(call.prompt_index?.0));
        html! {
            (self.content.button(at, "Show prompt and earlier commands", self.with_content()))
            @match prompt {
                Some(Some(prompt)) => (content::whole(at, prompt)),
                Some(None) => (html::empty("No prompt is recorded for this call.")),
                None => {}
            }
        }
    }

    fn call(&self, at: &RequestContext, request: &Approval, call: &PendingCall) -> Html {
        let intent = request.intent.clone().unwrap_or_default();
        let all_fields = proofline_forms::to_json("ActionIntent", &intent);

        html! {
            div.content { (self.prompt(at, request.intent_index)) }
            dl {
                dt { "Tool" }
                dd {
                    (text(&call.tool)) " "
                    span.muted { "(" (html::words(intent.verb())) ")" }
                }
                @match (&call.arguments, &call.shown) {
                    (CallArguments::Verified(_), Some(shown)) if shown.is_command => {
                        dt { "Command" }
                        dd {
                            (content::caveats(shown))
                            (content::preformatted(&shown.text))
                        }
                        @if let Some(json) = &shown.other_arguments {
                            dt { "Other arguments" }
                            dd { pre { (escape_json(&laid_out(json))) } }
                        }
                    }
                    (CallArguments::Verified(exact), shown) => {
                        dt { "Arguments" }
                        dd {
                            @if let Some(shown) = shown {
                                (content::caveats(shown))
                            }
                            pre { (escape_json(&laid_out(exact))) }
                        }
                    }
                    (CallArguments::Unavailable(_), _) => {
                        dt { "Arguments" }
                        dd { (badge(Tone::Bad, "not shown")) }
                    }
                }

                @for target in &request.untrusted_targets {
                    dt { (badge(Tone::Bad, "Untrusted target")) }
                    dd {
                        (text(&target.to_string()))
                        @if let Some(index) = target.source_index {
                            " (" (at.entry(index.0)) ")"
                        }
                        @if let Some(excerpt) = &target.excerpt {
                            (content::preformatted(excerpt))
                        }
                    }
                }

                @if intent.outline.is_some() {
                    dt { "Outline" }
                    dd { code { (text(&intent.title())) } }
                }
                @for resource in &intent.resources {
                    dt { "Resource" }
                    dd {
                        (at.name(Dimension::Resource, &resource.uri))
                        @if resource.classification != 0 {
                            " (" (html::words(resource.classification())) ")"
                        }
                    }
                }
                @for (heading, notice) in intent.approval_notices() {
                    dt { (heading) }
                    dd { (notice) }
                }
                @if intent.requested_records > 0 {
                    dt { "Records" }
                    dd { (html::number(intent.requested_records)) }
                }
                @if intent.egress != 0 {
                    dt { "Egress" }
                    dd { (html::words(intent.egress())) }
                }
                @if !intent.declared_purpose.is_empty() {
                    dt { "Purpose" }
                    dd { (text(&intent.declared_purpose)) }
                }
                @if intent.amount_minor > 0 {
                    dt { "Amount" }
                    dd {
                        @if let Some(currency) = Currency::parse(&intent.currency) {
                            (currency.format(intent.amount_minor))
                        } @else {
                            (html::count(intent.amount_minor, "minor unit")) " (currency not recorded)"
                        }
                    }
                }

                @for rule in &request.rules {
                    dt { "Rule" }
                    dd { (at.name(Dimension::Rule, rule)) " " (text(self.words.get(rule))) }
                }
                @if let Some(person) = &request.requester {
                    dt { "On behalf of" }
                    dd {
                        (text(&person.subject)) " "
                        span.muted { (text(&person.issuer)) }
                    }
                }
                @if !request.session_id.is_empty() {
                    dt { "Session" }
                    dd { (at.name(Dimension::Session, &request.session_id)) }
                }
                dt { "Requested" }
                dd { (time(request.asked_unix_ns)) ", in entry " (at.entry(request.intent_index)) }

                dt { "Digest" }
                dd {
                    code { (hex::encode(&request.action_digest)) }
                    @if request.intent.is_some() {
                        div.muted {
                            "You sign this digest. The console recomputed it from the call."
                        }
                    }
                }
            }
            details {
                summary { "All fields" }
                pre { (escape_json(&format!("{:#}", all_fields.unwrap_or_default()))) }
            }
        }
    }

    fn session(&self, at: &RequestContext, id: &str) -> Html {
        let actions = || self.lineage.actions().rev();

        let rows = html! {
            @for action in actions().take(EARLIER_SHOWN) {
                (self.lineage.row(at, &action, false))
                (self.content.row(at, [action.entry.index.0]))
            }
        };

        let activity = html! {
            (self.containment.state(
                at,
                &at.target(TargetKind::Session, id),
                &self.lineage,
                Tone::Plain,
            ))
            (self.lineage.problems())
            p {
                (self.lineage.call_counts(|_| true)) ". Most recent:"
            }
            (table(
                &["Entry", "Time", "Event", "State", "Outcome"],
                self.lineage.none("No actions."),
                rows,
            ))
        };

        panel("Session activity", self.lineage.basis(), activity)
    }
}

/// Pretty-prints JSON, unless parsing would change it (a duplicate key, or a rounded number).
fn laid_out(exact: &str) -> String {
    let json = serde_json::from_str::<serde_json::Value>(exact)
        .ok()
        .filter(|json| format!("{json}") == exact);
    json.map_or_else(|| exact.to_owned(), |json| format!("{json:#}"))
}

/// Only spares the signer a refusal. The ledger decides.
async fn is_own_call(at: &RequestContext, request: &Approval) -> bool {
    let Some(requester) = &request.requester else {
        return false;
    };
    if let Some(person) = &at.reader.person {
        return person.own_calls.subject == requester.subject;
    }

    let Some(signer) = &at.console.signer else {
        return false;
    };
    let operators = views::registry::operators(&at.connection().with_short_timeout()).await;
    operators.is_ok_and(|all| {
        let mut keys = all.operators.iter().filter_map(|it| it.operator.as_ref());
        keys.any(|it| it.operator_id == signer.operator_id && it.subject == requester.subject)
    })
}

fn form(at: &RequestContext, request: &Approval, call: &PendingCall, is_own_call: bool) -> Html {
    let v1::Approval {
        tenant_id,
        session_id,
        intent_index,
        action_digest,
        ..
    } = v1::Approval::clone(request);

    let approve = if request.scope.is_some() {
        "Approve this call, and later ones as listed"
    } else {
        "Approve this call, once"
    };

    let action = Action::ResolveApproval(v1::ResolveApproval {
        tenant_id,
        session_id,
        intent_index,
        action_digest,
        ..Default::default()
    });

    let extra = html! {
        @if let Some(scope) = &request.scope {
            (note(
                Tone::Open,
                html! {
                    (text(&scope.to_string()))
                    @for uri in &scope.resources {
                        br;
                        code { (text(uri)) }
                    }
                },
            ))
        }
        fieldset {
            legend {
                "The decision is valid for " (sign::ANSWER_HOLDS_MINUTES) " minutes."
                " Outlets that follow approvals receive it, with your name and reason."
            }
            @for (value, label) in [("approve", approve), ("deny", "Deny this call")] {
                label {
                    input
                        type="radio"
                        name="verdict"
                        value=(value)
                        required
                        disabled[is_own_call && value == "approve"]
                        checked[at.flash.typed.text("verdict") == value];
                    (label)
                }
            }
        }
        @if let Some(warning) = call.warning() {
            (note(Tone::Bad, html! { strong { "Incomplete. " (html::sentence(&warning)) } }))
        }
        @if let CallArguments::Unavailable(why) = &call.arguments {
            (note(Tone::Bad, html! { strong { (text(&html::sentence(why))) } }))
        }
    };

    sign::form(at, Some(&action), extra, "Sign decision")
}

/// Names a call by its outline, or else by its tool and the tool's server.
fn title(intent: Option<&v1::ActionIntent>, tool: &str) -> String {
    let has_outline = |intent: &&v1::ActionIntent| {
        let outline = intent.outline.as_ref();
        outline.is_some_and(|outline| !outline.to_string().is_empty())
    };
    intent
        .filter(has_outline)
        .map_or_else(|| tool.to_owned(), v1::ActionIntent::title)
}
