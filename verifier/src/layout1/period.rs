//! Names the period of an audit from its bounds, so that no text in a file can claim another.

use proofline_proto::v1;

use super::table::time;
use crate::rfc3339::first_of_month;

/// Returns a name such as `2026-Q4`, `2026-H1`, `2026-10` or `2026`, if the period is exactly that.
pub(crate) fn name(query: &v1::TenantQuery) -> Option<String> {
    let ((year, month), (end_year, end_month)) = (
        first_of_month(query.from_unix_ns)?,
        first_of_month(query.to_unix_ns)?,
    );
    if (query.from_index, query.to_index) != (0, 0) {
        return None;
    }
    match (
        (end_year * 12 + end_month).checked_sub(year * 12 + month)?,
        month - 1,
    ) {
        (1, _) => Some(format!("{year}-{month:02}")),
        (3, before) if before % 3 == 0 => Some(format!("{year}-Q{}", before / 3 + 1)),
        (6, before) if before % 6 == 0 => Some(format!("{year}-H{}", before / 6 + 1)),
        (12, 0) => Some(year.to_string()),
        _ => None,
    }
}

/// Describes the bounds, as in "from 2026-10-01T00:00:00Z, before 2027-01-01T00:00:00Z".
pub(crate) fn bounds(query: &v1::TenantQuery) -> String {
    let exact = |unix_ns: u64| {
        if unix_ns.is_multiple_of(1_000_000_000) {
            time(unix_ns)
        } else {
            crate::rfc3339::format_nanoseconds(unix_ns)
        }
    };
    let bounds = [
        (
            query.from_unix_ns,
            format!("from {}", exact(query.from_unix_ns)),
        ),
        (query.from_index, format!("from entry {}", query.from_index)),
        (
            query.to_unix_ns,
            format!("before {}", exact(query.to_unix_ns)),
        ),
        (query.to_index, format!("before entry {}", query.to_index)),
    ];
    let given: Vec<_> = bounds
        .into_iter()
        .filter(|(bound, _)| *bound != 0)
        .map(|(_, text)| text)
        .collect();
    if given.is_empty() {
        "from the start of the ledger".to_owned()
    } else {
        given.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_bounds_give_a_name() {
        const OCTOBER: u64 = 1_790_812_800;
        const DAY: u64 = 86_400;
        let named = |from: u64, days: u64| {
            name(&v1::TenantQuery {
                from_unix_ns: from * 1_000_000_000,
                to_unix_ns: (from + days * DAY) * 1_000_000_000,
                ..Default::default()
            })
        };
        let names = [
            named(OCTOBER, 92),
            named(OCTOBER, 31),
            named(OCTOBER - 92 * DAY, 184),
            named(OCTOBER - 273 * DAY, 365),
        ];
        assert_eq!(
            names.map(Option::unwrap_or_default),
            ["2026-Q4", "2026-10", "2026-H2", "2026"]
        );
        assert_eq!(
            [
                named(OCTOBER, 91),
                named(OCTOBER + 1, 92),
                named(OCTOBER + 31 * DAY, 92)
            ],
            [None, None, None]
        );
    }
}
