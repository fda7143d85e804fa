//! Plots an agent's newest sessions against its learned limits.

use anyhow::Result;
use maud::{Html, html};
use proofline_views::{
    self as views, WithBasis,
    rules::limits::{LimitScope, MEASURES, Measure, SessionPeaks},
};

use crate::{
    chart::{ACTIONS, DENIED, axis_top, compact, scaled},
    context::RequestContext,
    html::{self, number, table, text},
    trace::LineageTrace,
};

const SESSIONS_MAX: usize = 60;

/// Fewer sessions get no wider bars.
const SLOTS_MIN: usize = 20;
const HEIGHT: u64 = 90;

/// The limit in force for each measure.
pub(super) type Limits = [Option<u64>; 3];

pub(super) async fn load(at: &RequestContext, agent: &str) -> Result<WithBasis<Limits>> {
    let active = views::rules::activated(None, at.connection()).await?;
    let set = active.parse()?;

    let scope = LimitScope::new(&at.tenant, agent);
    Ok(active.map(|_| MEASURES.map(|measure| scope.limit_in(set.as_ref()?, measure))))
}

pub(super) fn plots(
    at: &RequestContext,
    limits: &Limits,
    basis: Html,
    lineage: &LineageTrace,
) -> Html {
    let all = SessionPeaks::from_entries(lineage.entries.values());
    let (_, sessions) = all.split_at(all.len().saturating_sub(SESSIONS_MAX));
    if sessions.is_empty() {
        return html::empty(lineage.none("No session made a call in this period."));
    }

    let rows = html! {
        @for session in sessions.iter().rev() {
            tr {
                td { a href=(at.link("/session", "id", &session.session_id)) { (text(&session.session_id)) } }
                @for peak in session.peaks { td { (value(session, peak)) } }
            }
        }
    };
    html! {
        p.muted {
            "The newest sessions of the review below, oldest first. Limits: " (basis) "."
            @if limits.contains(&None) { " " code { "proofline rules learn" } " writes limits." }
        }
        @for (position, (measure, limit)) in MEASURES.into_iter().zip(limits).enumerate() {
            @let bars = sessions.iter().filter_map(|it| Some((it, *it.peaks.get(position)?)));
            (plot(at, measure, *limit, &Vec::from_iter(bars)))
        }
        details {
            summary { "Sessions as a table" }
            (table(&["Session", "Resources", "Calls in a turn", "Bytes read"], "", rows))
        }
    }
}

fn plot(
    at: &RequestContext,
    measure: Measure,
    limit: Option<u64>,
    bars: &[(&SessionPeaks, u64)],
) -> Html {
    let highest = bars.iter().map(|(_, peak)| *peak).max().unwrap_or(0);
    let top = axis_top(highest.max(limit.unwrap_or(0)));
    let y = |value: u64| HEIGHT - scaled(value, top, HEIGHT);
    let across = |slots: f64| format!("{:.2}%", slots * 100.0 / bars.len().max(SLOTS_MIN) as f64);

    let is_above = |peak: u64| limit.is_some_and(|limit| peak > limit);
    let above = bars.iter().filter(|(_, peak)| is_above(*peak)).count();

    html! {
        p data-key=(measure.fact) {
            @if let Some(limit) = limit {
                strong { "Limit: " (number(limit)) " " (measure.unit) "." }
                " Sessions above it: " (above) " of " (bars.len()) "."
            } @else {
                strong { "No learned limit on " (measure.unit) "." }
            }
            @if highest == 0 { " None were reported." }
        }

        // The table has the same numbers and links.
        @if highest > 0 {
            div.chart {
                svg width="100%" height=(HEIGHT + 8) aria-hidden="true" {
                    @for value in [top, 0] {
                        line x1="0" x2="100%" y1=(y(value)) y2=(y(value)) {}
                        text.value x="-8" y=(y(value) + 4) { (compact(value)) }
                    }
                    @for (slot, (session, peak)) in bars.iter().enumerate() {
                        a href=(at.link("/session", "id", &session.session_id)) tabindex="-1" {
                            title { (session.session_id) ": " (value(session, *peak)) }
                            rect class=(if is_above(*peak) { DENIED.class } else { ACTIONS.class })
                                x=(across(slot as f64 + 0.14)) y=(y(*peak))
                                width=(across(0.72)) height=(HEIGHT - y(*peak)) rx="1.5" {}
                        }
                    }
                    @if let Some(limit) = limit {
                        line.limit x1="0" x2="100%" y1=(y(limit)) y2=(y(limit)) {}
                    }
                }
            }
        }
    }
}

fn value(session: &SessionPeaks, peak: u64) -> String {
    match peak {
        0 => "none reported".to_owned(),
        _ if session.is_partial => format!("at least {}", number(peak)),
        _ => number(peak),
    }
}
