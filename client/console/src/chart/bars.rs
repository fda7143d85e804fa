//! The series of a chart, and the sizes and labels of their bars.

use maud::{Html, html};
use proofline_index::Counts;

pub(super) const PLOT_HEIGHT: u64 = 210;
/// One event among millions still has a visible bar.
const BAR_HEIGHT_MIN: u64 = 2;

/// Something that a chart counts.
#[derive(Clone, Copy)]
pub(crate) struct Series {
    pub(crate) label: &'static str,
    pub(crate) class: &'static str,
    pub(crate) count: fn(&Counts) -> u64,
}

pub(crate) const ACTIONS: Series = Series {
    label: "Calls",
    class: "actions-series",
    count: |counts| counts.actions,
};
pub(crate) const DENIED: Series = Series {
    label: "Denied",
    class: "denied-series",
    count: |counts| counts.denied,
};
pub(crate) const HELD: Series = Series {
    label: "Held for approval",
    class: "held-series",
    count: |counts| counts.held,
};
pub(crate) const INCIDENTS: Series = Series {
    label: "Incidents opened",
    class: "incidents-series",
    count: |counts| counts.incidents,
};
/// Allowed actions, and imported history, which gets no verdict.
pub(super) const NOT_BLOCKED: Series = Series {
    label: "Not blocked",
    count: |counts| counts.actions.saturating_sub(counts.denied + counts.held),
    ..ACTIONS
};
/// From the bottom up.
pub(super) const STACKED: [Series; 3] = [DENIED, HELD, NOT_BLOCKED];

/// A horizontal bar of calls out of `top`, with the denied and the held ones marked.
pub(crate) fn meter(counts: &Counts, top: u64) -> Html {
    let width = |count| scaled(count, top, 200);
    let denied = width(counts.denied);

    html! {
        svg.meter viewBox="0 0 200 6" preserveAspectRatio="none" aria-hidden="true" {
            rect class=(ACTIONS.class) width=(width(counts.actions)) height="6" {}
            rect class=(DENIED.class) width=(denied) height="6" {}
            rect class=(HELD.class) x=(denied) width=(width(counts.held)) height="6" {}
        }
    }
}

/// Formats a part of the actions, without rounding a few down to none.
pub(crate) fn share(part: u64, actions: u64) -> String {
    match part * 1_000 / actions.max(1) {
        0 if part > 0 => "under 0.1% of calls".to_owned(),
        tenths => format!("{}.{}% of calls", tenths / 10, tenths % 10),
    }
}

/// Returns the top edge and the height of each part of a bar.
pub(super) fn stack(counts: &Counts, top: u64) -> Vec<(Series, u64, u64)> {
    let mut y = PLOT_HEIGHT;
    let part = |series: Series| {
        let height = scaled((series.count)(counts), top, PLOT_HEIGHT).min(y);
        y -= height;
        (series, y, height)
    };
    STACKED
        .into_iter()
        .map(part)
        .filter(|(.., height)| *height > 0)
        .collect()
}

pub(crate) fn scaled(value: u64, top: u64, length: u64) -> u64 {
    if value == 0 {
        0
    } else {
        (value.saturating_mul(length) / top.max(value)).max(BAR_HEIGHT_MIN)
    }
}

/// Returns a round number that is not below a value, and whose half is round too.
pub(crate) fn axis_top(value: u64) -> u64 {
    let round = (0..18).flat_map(|power| [2, 4, 6, 8, 10].map(|factor| factor * 10_u64.pow(power)));
    round.into_iter().find(|top| *top >= value).unwrap_or(value)
}

pub(crate) fn compact(round: u64) -> String {
    match round {
        1_000_000.. => format!("{}M", round / 1_000_000),
        1_000.. => format!("{}k", round / 1_000),
        _ => round.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_denial_in_a_million_is_visible() {
        let counts = Counts {
            actions: 1_000_000,
            denied: 1,
            ..Counts::default()
        };
        let parts: Vec<_> = stack(&counts, axis_top(counts.actions))
            .into_iter()
            .map(|(series, y, height)| (series.label, y, height))
            .collect();
        assert_eq!(parts, [("Denied", 208, 2), ("Not blocked", 0, 208)]);
        assert_eq!(share(1, 1_000_000), "under 0.1% of calls");
    }

    #[test]
    fn meter_marks_held_calls() {
        let counts = Counts {
            actions: 4,
            denied: 1,
            held: 2,
            ..Counts::default()
        };
        let bar = meter(&counts, 4).into_string();
        assert!(bar.contains(r#"held-series" x="50" width="100""#), "{bar}");
    }

    #[test]
    fn axis_labels_are_exact() {
        let labels = |value| [axis_top(value), axis_top(value) / 2].map(compact);
        assert_eq!(
            [0, 7, 1_001, 1_000_000].map(labels),
            [["2", "1"], ["8", "4"], ["2k", "1k"], ["1M", "500k"]]
        );
    }
}
