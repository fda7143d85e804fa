//! The count of accesses that had no authorization request. It needs queries that the log records,
//! so the page runs them once, and only if a target's collector has written.

use anyhow::Result;
use maud::{Markup, html};
use proofline_client::ReportedAccesses;
use proofline_proto::v1::Dimension;
use proofline_verifier::LogEntry;
use proofline_views::{
    self as views, WithBasis,
    clock::{SECOND_NS, now_ns},
    describe,
    lineage::{Window, WindowBound},
    review::{ActorKind, INTENT_WINDOW_S, TenantCollectors, UnexplainedAccesses},
};

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, number, table, text, time},
    shell::CommandLine,
};

/// The page uses the longest of these windows that has at most `ENTRIES_MAX` entries from the
/// targets' collectors.
const WINDOWS_S: [u64; 3] = [86_400, 3_600, 300];
const ENTRIES_MAX: u64 = 20_000;
/// The query's timeout. The page starts streaming only after every panel has loaded.
const QUERY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
const ROWS_MAX: usize = 10;

enum UnaskedCount {
    NoTargets,
    NoReports,
    TooMany,
    Of(UnexplainedAccesses),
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
        let reporters = TenantCollectors::load(&at.tenant, at.connection()).await?;
        let loaded_ns = now_ns() / SECOND_NS * SECOND_NS;
        let over = |window_s: u64, count| {
            at.connection().reported(Self {
                count,
                window_ns: window_s * SECOND_NS,
                loaded_ns,
                later: 0,
            })
        };

        if reporters.targets.is_empty() {
            return Ok(over(0, UnaskedCount::NoTargets));
        }

        for window_s in WINDOWS_S {
            let since = loaded_ns - window_s * SECOND_NS;
            let counts = views::lineage::count(&reporters.targets, since, at.connection()).await?;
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
                    return Ok(over(window_s, UnaskedCount::Of(found?.value)));
                }
                _ => (),
            }
        }

        Ok(over(WINDOWS_S[0], UnaskedCount::TooMany))
    }

    pub(super) fn add(&mut self, entry: &LogEntry) {
        if !matches!(&self.count, UnaskedCount::Of(found) if entry.index.0 < found.end()) {
            let mut reported = ReportedAccesses::new(0);
            reported.add(entry);
            self.later += reported.all().len();
        }
    }

    pub(super) fn line(&self, at: &RequestContext) -> Option<CommandLine> {
        (self.window_ns > 0).then(|| {
            at.line("review unasked")
                .option("from", describe::time(self.loaded_ns - self.window_ns))
        })
    }

    pub(super) fn show(&self, at: &RequestContext) -> Markup {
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

fn rows(at: &RequestContext, found: &UnexplainedAccesses) -> Markup {
    let rows = html! {
        @for access in found.accesses.iter().take(ROWS_MAX) {
            tr {
                td.tight { (at.entry(access.index.0)) }
                td {
                    @if access.actor == ActorKind::Unnamed {
                        "not named"
                    } @else {
                        (at.name(Dimension::Agent, &access.agent_id))
                    }
                    @if access.actor == ActorKind::Unregistered {
                        " " (badge(Tone::Bad, "unregistered"))
                    }
                }
                td { (text(&access.resource)) }
                td { (time(access.happened_unix_ns.0)) }
            }
        }
    };

    table(&["Entry", "Agent", "Resource", "Happened"], "", rows)
}
