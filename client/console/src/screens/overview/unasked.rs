//! The count of accesses that had no authorization request. It needs queries that the log records,
//! so the page runs them once, and only if a target's collector has written.

use anyhow::Result;
use maud::{Html, html};
use proofline_verifier::{LogEntry, model::targets::TargetRecord};
use proofline_views::{
    self as views, WithBasis,
    clock::{SECOND_NS, now_ns},
    describe,
    lineage::{Window, WindowBound},
    review::{ActorKind, UnexplainedAccess, UnexplainedAccesses},
    targets::INTENT_WINDOW_S,
};

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, number, table, text, time},
    shell::CommandLine,
    targets::{self, QUERY_TIMEOUT},
};

/// The page uses the longest of these windows that has at most `ENTRIES_MAX` entries from the
/// targets' collectors.
const WINDOWS_S: [u64; 3] = [86_400, 3_600, 300];
const ENTRIES_MAX: u64 = 20_000;
const ROWS_MAX: usize = 10;
const IDENTITIES_MAX: usize = 25;

enum UnaskedCount {
    NoTargets,
    NoReports,
    TooMany,
    Of(Box<UnexplainedAccesses>),
}

pub(super) struct RecentUnasked {
    count: UnaskedCount,
    window_ns: u64,
    loaded_ns: u64,
    /// Accesses that were reported after the query.
    later: usize,
}

impl RecentUnasked {
    pub(super) async fn load(at: &RequestContext) -> Result<WithBasis<Self>> {
        let reporters = views::targets::collectors(&at.tenant, at.connection()).await?;
        let loaded_ns = now_ns() / SECOND_NS * SECOND_NS;
        let over = |window_s: u64, count| {
            at.connection().reported(Self {
                count,
                window_ns: window_s * SECOND_NS,
                loaded_ns,
                later: 0,
            })
        };

        if reporters.is_empty() {
            return Ok(over(0, UnaskedCount::NoTargets));
        }

        for window_s in WINDOWS_S {
            let since = loaded_ns - window_s * SECOND_NS;
            let counts = views::lineage::count(&reporters, since, at.connection()).await?;
            match counts.iter().map(|count| count.recent).sum() {
                0 if window_s == WINDOWS_S[0] => {
                    return Ok(over(window_s, UnaskedCount::NoReports));
                }
                1..=ENTRIES_MAX => {
                    let window = Window {
                        from: Some(WindowBound::UnixNs(since)),
                        to: None,
                        purpose: "console: unasked accesses".to_owned(),
                    };
                    let found = UnexplainedAccesses::find(
                        &at.tenant,
                        &reporters,
                        INTENT_WINDOW_S,
                        &window,
                        at.connection(),
                        || (),
                    );
                    let Ok(found) = tokio::time::timeout(QUERY_TIMEOUT, found).await else {
                        break;
                    };
                    return Ok(over(window_s, UnaskedCount::Of(Box::new(found?.value))));
                }
                _ => (),
            }
        }

        Ok(over(WINDOWS_S[0], UnaskedCount::TooMany))
    }

    pub(super) fn add(&mut self, entry: &LogEntry) {
        if !matches!(&self.count, UnaskedCount::Of(found) if entry.index.0 < found.end()) {
            let records = TargetRecord::all_of(entry);
            self.later += records.iter().filter(|it| it.issued.is_none()).count();
        }
    }

    pub(super) fn line(&self, at: &RequestContext) -> Option<CommandLine> {
        (self.window_ns > 0).then(|| {
            at.line("review unasked")
                .option("from", describe::time(self.loaded_ns - self.window_ns))
        })
    }

    /// Lists the identities that act without asking; `None` unless the accesses were counted.
    pub(super) fn identities(&self, at: &RequestContext) -> Option<Html> {
        let UnaskedCount::Of(found) = &self.count else {
            return None;
        };
        let rows = html! {
            @for it in found.identities.iter().take(IDENTITIES_MAX) {
                tr {
                    td { (targets::actor(at, &it.agent_id, &it.issuer, &it.subject)) }
                    td { (text(&it.issuer)) }
                    td { (number(it.accesses.0)) }
                    td { (number(it.with_call.0)) }
                    td { (time(it.last_unix_ns.0)) }
                }
            }
        };

        let headings = [
            "Identity",
            "Issuer",
            "Never asked",
            "With a call",
            "Last seen",
        ];
        Some(html! {
            (table(&headings, "None seen.", rows))
            @if found.identities.len() > IDENTITIES_MAX { p { "The command below lists all." } }
            @for source in &found.sources {
                p.muted { (text(&html::sentence(&source.to_string()))) }
            }
        })
    }

    pub(super) fn show(&self, at: &RequestContext) -> Html {
        let window = html::duration(self.window_ns);
        html! {
            @match &self.count {
                UnaskedCount::NoTargets => (html::empty(
                    "No collector reports for a target system, so an agent that skips authorization is not detected.",
                )),
                UnaskedCount::NoReports => (html::empty(&format!(
                    "No reports from target systems in the last {window}."
                ))),
                UnaskedCount::TooMany => (html::note(
                    Tone::Open,
                    "Not counted: there are too many entries for this page. The command below counts them.",
                )),
                UnaskedCount::Of(found) => {
                    p {
                        strong { (number(found.accesses.len())) " without authorization" }
                        " of " (number(found.reported.0)) " that targets reported in the last "
                        (window) "; " (number(found.of_unregistered_agents.0))
                        " by unregistered agents. "
                        @if found.accesses.len() > ROWS_MAX { "The command below lists all." }
                    }
                    @if let Some(gap) = &found.gap {
                        (html::note(Tone::Open, format!("Incomplete: {gap}.")))
                    }
                    @if !found.accesses.is_empty() {
                        (rows(at, found))
                    }
                }
            }
            @if self.later > 0 {
                p {
                    (number(self.later)) " reported since. "
                    a href=(at.refresh_address()) { "Recount" }
                }
            }
        }
    }
}

fn rows(at: &RequestContext, found: &UnexplainedAccesses) -> Html {
    let mut gravest_first: Vec<_> = found.accesses.iter().collect();
    gravest_first.sort_by_key(|it| std::cmp::Reverse(it.access.class.severity()));

    let rows = html! {
        @for UnexplainedAccess { access, actor, .. } in gravest_first.iter().take(ROWS_MAX) {
            tr {
                td.tight { (at.entry(access.index.0)) }
                td {
                    (targets::actor(at, &access.agent_id, &access.issuer, &access.subject))
                    @if *actor == ActorKind::Unregistered { " " (badge(Tone::Bad, "unregistered")) }
                }
                td { (text(&access.resource)) " " (targets::class(access.class.name())) }
                td { (time(access.happened_unix_ns.0)) }
            }
        }
    };
    table(&["Entry", "Identity", "Resource", "Happened"], "", rows)
}
