//! Charts of counts over time, as SVG. Positions are attributes, because the content policy forbids
//! inline styles.

mod bars;

use anyhow::Result;
use jiff::Timestamp;
use maud::{Html, html};
use proofline_index::{Activity, Period};
use proofline_views::clock::{HOUR_NS, now_ns};

pub(crate) use self::bars::{
    ACTIONS, DENIED, HELD, INCIDENTS, axis_top, compact, meter, scaled, share,
};
use self::bars::{NOT_BLOCKED, PLOT_HEIGHT, STACKED, Series, stack};
use crate::{
    context::RequestContext,
    html::{number, table},
    params::QueryParams,
};

/// The value of the parameter `range`, and its label, the hours of one bar, and the number of bars.
const RANGES: [(&str, (&str, u64, u64)); 4] = [
    ("24h", ("24 hours", 1, 24)),
    ("7d", ("7 days", 6, 28)),
    ("30d", ("30 days", 24, 30)),
    ("90d", ("90 days", 24, 90)),
];
const TIME_LABELS: usize = 4;

/// Returns the period that a page's address chooses, which ends now.
pub(crate) fn period(query: &QueryParams) -> Result<Period> {
    let (_, hours, bars) = query.choice("range", &RANGES)?.unwrap_or(RANGES[0].1);
    Ok(Period::until(now_ns(), hours, bars))
}

pub(crate) fn range_tabs(at: &RequestContext) -> Html {
    at.tabs(
        "Period",
        "range",
        &RANGES.map(|(value, (label, ..))| (value, label)),
    )
}

/// Formats a time as an address and a form take it.
pub(crate) fn minute(unix_ns: u64) -> String {
    formatted(unix_ns, "%Y-%m-%dT%H:%M")
}

/// Draws the actions of a period by verdict. Each bar leads to its calls among those of
/// `filter`.
pub(crate) fn actions(at: &RequestContext, activity: &Activity, filter: &QueryParams) -> Html {
    let bars = activity.buckets.len();
    let bucket_ns = activity.period.bucket_ns();
    let highest = activity
        .buckets
        .iter()
        .map(|(_, counts)| counts.actions)
        .max()
        .unwrap_or(0);
    let top = axis_top(highest);

    let across =
        |bar: usize, part: f64| format!("{:.2}%", (bar as f64 + part) * 100.0 / bars as f64);
    let (exact, short) = match bucket_ns / HOUR_NS {
        1 => ("%b %-d, %H:%M", "%H:%M"),
        24 => ("%b %-d", "%b %-d"),
        _ => ("%b %-d, %H:%M", "%b %-d"),
    };
    let calls = |from: u64| {
        let query = filter
            .clone()
            .and("from", minute(from))
            .and("to", minute(from + bucket_ns));
        at.address("/calls", &query)
    };
    let used = || {
        activity
            .buckets
            .iter()
            .enumerate()
            .filter(|(_, (_, counts))| counts.actions > 0)
    };

    let rows = html! {
        @for (_, (from, counts)) in used().rev() {
            tr data-key=(from) {
                td { a href=(calls(*from)) { (formatted(*from, exact)) } }
                @for series in STACKED {
                    td { (number((series.count)(counts))) }
                }
            }
        }
    };

    // A label that names a day is on the first bar of that day.
    let per_day = if bucket_ns > HOUR_NS {
        usize::try_from(24 * HOUR_NS / bucket_ns)
            .unwrap_or(1)
            .max(1)
    } else {
        1
    };
    let step = bars.div_ceil(TIME_LABELS).max(1).next_multiple_of(per_day);
    let first = activity
        .buckets
        .iter()
        .skip(1)
        .position(|(from, _)| per_day > 1 && from % (24 * HOUR_NS) == 0)
        .map_or(step / 2, |position| position + 1);

    html! {
        ul.legend {
            @for series in STACKED.iter().rev() {
                li class=(series.class) {
                    (series.label) " "
                    strong { (number((series.count)(&activity.total))) }
                }
            }
        }
        // The table below has the same numbers and links.
        div.chart {
            svg width="100%" height=(PLOT_HEIGHT + 22) aria-hidden="true" {
                @for (value, y) in [(top, 0), (top / 2, PLOT_HEIGHT / 2), (0, PLOT_HEIGHT)] {
                    line x1="0" x2="100%" y1=(y) y2=(y) {}
                    text.value x="-8" y=(y + 4) { (compact(value)) }
                }
                @for (bar, (from, _)) in activity
                    .buckets
                    .iter()
                    .enumerate()
                    .skip(first)
                    .step_by(step)
                {
                    text x=(across(bar, 0.5)) y=(PLOT_HEIGHT + 18) { (formatted(*from, short)) }
                }
                @if activity.total.actions == 0 {
                    text.none x="50%" y=(PLOT_HEIGHT / 2 - 14) {
                        "No calls indexed in this period"
                    }
                }
                @for (bar, (from, counts)) in used() {
                    a href=(calls(*from)) tabindex="-1" data-key=(from) {
                        title {
                            (formatted(*from, exact)) " UTC"
                            @for series in STACKED.iter().rev() {
                                "\n" (series.label) ": " (number((series.count)(counts)))
                            }
                        }
                        rect.slot
                            x=(across(bar, 0.0))
                            y="0"
                            width=(across(0, 1.0))
                            height=(PLOT_HEIGHT)
                        {

                        }
                        @for (series, y, height) in stack(counts, top) {
                            rect
                                class=(series.class)
                                x=(across(bar, 0.14))
                                y=(y)
                                width=(across(0, 0.72))
                                height=(height)
                                rx="1.5"
                            {

                            }
                        }
                    }
                }
            }
        }
        @if !crate::html::is_empty(&rows) {
            details {
                summary { "As a table" }
                (table(&["From (UTC)", DENIED.label, HELD.label, NOT_BLOCKED.label], "", rows))
            }
        }
    }
}

/// A total with its course over the period, as a link.
pub(crate) fn tile(activity: &Activity, series: Series, address: &str, detail: &str) -> Html {
    const HEIGHT: u64 = 36;
    let top = activity
        .buckets
        .iter()
        .map(|(_, counts)| (series.count)(counts))
        .max()
        .unwrap_or(0);

    html! {
        a class={ "tile " (series.class) } href=(address) data-key=(series.label) {
            span.label { (series.label) }
            " "
            strong { (number((series.count)(&activity.total))) }
            " "
            small.muted { (detail) }
            svg
                viewBox={ "0 0 " (activity.buckets.len() * 10) " " (HEIGHT) }
                preserveAspectRatio="none"
                aria-hidden="true"
            {
                @for (bar, (_, counts)) in activity.buckets.iter().enumerate() {
                    @let height = scaled((series.count)(counts), top, HEIGHT);
                    rect.zero[height == 0]
                        x=(bar * 10 + 1)
                        y=(HEIGHT - height.max(1))
                        width="8"
                        height=(height.max(1))
                    {

                    }
                }
            }
        }
    }
}

fn formatted(unix_ns: u64, format: &str) -> String {
    Timestamp::from_nanosecond(unix_ns.into())
        .unwrap_or_default()
        .strftime(format)
        .to_string()
}
