//! The table of calls, as every page shows it, and as a file.

use anyhow::{Result, ensure};
use maud::{Html, html};
use proofline_proto::v1::Dimension;
use proofline_verifier::model::Concern;
use proofline_views::{
    calls::{self, CallFilter, CallOutcome, CallQuery, CallRow, CallTable, RowLimit, RuleCatalog},
    lineage::Completeness,
};

use crate::{
    context::{PURPOSE, RequestContext},
    html::{self, text},
    params::QueryParams,
    targets,
};

const HEADINGS: [&str; 8] = [
    "Time", "Person", "Agent", "Call", "Resource", "State", "Rule", "Outcome",
];
const RESOURCES_SHOWN: usize = 2;
const CSV_ROWS_MAX: usize = 100_000;

/// `is_unverified` marks the entries that the page's proof does not cover.
pub(crate) fn table(
    at: &RequestContext,
    rows: &[CallRow],
    is_unverified: impl Fn(u64) -> bool,
) -> Html {
    let body = html! {
        @for call in rows { (row(at, call, &is_unverified)) }
    };
    html! {
        @if let Some(notice) = calls::late_notice(rows.iter().filter(|it| it.is_late()).count()) { p.muted { (html::sentence(&notice)) } }
        div.calls { (html::table(&HEADINGS, "", body)) }
        @if rows.iter().any(|call| call.target == Some(calls::NOT_SEEN)) {
            p.muted { "A call without a target's record was not seen in the logs of any target." }
        }
    }
}

/// Returns the name and the content of a file with all calls that match. The name says what they
/// rest on.
pub(crate) async fn csv(at: &RequestContext, params: &QueryParams) -> Result<(String, Vec<u8>)> {
    let at = RequestContext {
        query: params.clone(),
        ..at.clone()
    };
    let (filter, _) = at.filter(params).await?;

    let (name, lines) = if let Some(table) = queried(&at, &filter).await? {
        let name = match table.summary.map(|it| it.completeness()) {
            Some(Completeness::Complete) => "calls-verified.csv",
            Some(Completeness::Incomplete) => "INCOMPLETE-calls.csv",
            None if table.unserved_logs.is_empty() && !at.connection().is_incomplete() => {
                "calls-from-one-node.csv"
            }
            None => "INCOMPLETE-calls-from-one-node.csv",
        };
        (
            name,
            table
                .calls
                .iter()
                .map(|row| Ok(row?.csv()))
                .collect::<Result<String>>()?,
        )
    } else {
        let index = at.index().await?;
        let found = index
            .read(move |reader| reader.calls(&filter, None, CSV_ROWS_MAX))
            .await?;
        ensure!(
            found.value.next.is_none(),
            "more than {} calls match: choose a shorter time, or use the command line",
            html::number(CSV_ROWS_MAX)
        );

        let mut rows = found.value.rows;
        RuleCatalog::load(&rows, at.connection())
            .await
            .narrow_all(&mut rows);
        calls::check_targets(&mut rows, &at.tenant, PURPOSE, at.connection()).await?;

        let name = if found.coverage.is_complete() && !at.connection().is_incomplete() {
            "calls-from-index.csv"
        } else {
            "INCOMPLETE-calls.csv"
        };
        (name, rows.iter().map(CallRow::csv).collect())
    };
    Ok((
        name.to_owned(),
        (CallRow::csv_heading() + &lines).into_bytes(),
    ))
}

/// Returns the calls from the log, unless the index will do. It does not know which blocked calls a
/// target has seen run.
pub(crate) async fn queried(at: &RequestContext, filter: &CallFilter) -> Result<Option<CallTable>> {
    let needs_targets = filter.outcome.is_some()
        && !proofline_views::targets::collectors(&at.tenant, at.connection())
            .await?
            .is_empty();
    if at.query.get("verify").is_none() && !needs_targets {
        return Ok(None);
    }

    let query = CallQuery {
        tenant: &at.tenant,
        filter,
        limit: RowLimit::All,
        purpose: PURPOSE,
        connection: at.connection(),
    };
    Box::pin(query.run(|| ())).await.map(Some)
}

fn row(at: &RequestContext, call: &CallRow, is_unverified: impl Fn(u64) -> bool) -> Html {
    let filtered =
        |field, value: &str| html! { a href=(at.link("/calls", field, value)) { (text(value)) } };
    let more = call.resources.len().saturating_sub(RESOURCES_SHOWN);
    let newest = call.outcome_index.unwrap_or(call.index);

    html! {
        tr.refused[call.state.concern() == Concern::Grave] data-key=(call.index) {
            td {
                (html::time(call.happened_unix_ns.0))
                @if call.is_late() {
                    @let delay = call.committed_unix_ns.0 - call.happened_unix_ns.0;
                    div.muted { "reported " (html::duration(delay)) " later" }
                }
                @if is_unverified(newest.0) { div.muted { "unverified" } }
            }
            td data-label="Person" { (at.person(Some(&call.principal()))) }
            td data-label="Agent" { (at.name(Dimension::Agent, &call.agent)) }
            td.call {
                a.title href=(at.link("/entry", "index", call.index)) { (text(&call.outline)) }
                @if !call.amount.is_empty() { " " span.tight { (call.amount) } }
                @if !call.session.is_empty() {
                    div.muted { (at.name(Dimension::Session, &call.session)) }
                }
            }
            td data-label="Resource" {
                @for uri in call.resources.iter().take(RESOURCES_SHOWN) {
                    div { (filtered("resource", uri)) }
                }
                @if more > 0 {
                    div { a href=(at.link("/entry", "index", call.index)) { "and " (html::number(more)) " more" } }
                }
            }
            td data-label="State" { (state(at, call)) }
            td data-label="Rule" {
                @for rule in call.strictest().iter().flat_map(|it| &it.deciding_rules) {
                    div { (filtered("rule", rule)) }
                }
            }
            td data-label="Outcome" {
                @match call.outcome {
                    CallOutcome::None => span.muted { "none reported" },
                    CallOutcome::RanDespiteBlock => "ran",
                    other => (html::words(other)),
                }
                @if let Some(class) = call.target.filter(|class| *class != calls::NOT_SEEN) {
                    div {
                        span.muted { "target: " }
                        (targets::class(class))
                        @if let Some(index) = call.target_index { " " (at.entry(index.0)) }
                    }
                }
            }
        }
    }
}

/// Renders the state, with who answered, and the later report that decided.
pub(crate) fn state(at: &RequestContext, call: &CallRow) -> Html {
    let answered = call
        .approval
        .as_ref()
        .filter(|it| it.state == call.state.name() && !it.by.is_empty());
    let words = answered.map_or(call.state.name(), |it| &it.summary);

    html! {
        (html::state(call.state, words))
        @if call.strictest_index != call.index && call.strictest_verdict.stops() {
            div.muted { "at a later report, " (at.entry(call.strictest_index.0)) }
        }
    }
}
