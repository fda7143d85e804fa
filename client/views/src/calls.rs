//! The table of calls: who asked for what, the verdict, and how it ended.

mod csv;
mod deciding;
mod filter;
mod query;
mod repeats;
mod risks;
mod row;
mod rows;
mod scan;
mod table;
mod targets;

use std::cmp::Reverse;

use proofline_verifier::model::fold::{Call, Calls};

pub use proofline_verifier::model::call_record::money;

pub(crate) use self::scan::scan_tenant;
pub use self::{
    deciding::RuleCatalog,
    filter::{CallFilter, sub_agent_links},
    query::{CallQuery, RowLimit},
    repeats::possible_repeats,
    risks::RiskGroup,
    row::{CallApproval, CallOutcome, CallReport, CallRow, CallVerdict},
    rows::CallRows,
    table::{CallTable, unserved_notice},
    targets::{NOT_SEEN, check_targets, targets_since},
};
use crate::describe;

/// What a table without a proof must say.
pub const UNPROVEN: &str = "one node reported these calls. For a proof, filter by a person, agent, session, tool, resource or rule";

/// Returns the newest call first. `head` gives the [`CallRow::head`] of an entry.
pub fn rows(calls: &Calls, mut head: impl FnMut(u64) -> Option<CallRow>) -> Vec<CallRow> {
    let row = |call: Call| {
        let first = call.first_reports().next()?.index;
        Some(head(first)?.with(call))
    };
    let mut rows: Vec<_> = calls.whole().into_iter().filter_map(row).collect();
    rows.sort_by_key(|row| Reverse((row.happened_unix_ns.0, row.index.0)));
    rows
}

/// Counts calls, as in "3 calls", or "at most 3 calls" if some may repeat others.
pub fn count_in_words(total: u64, possible_repeats: u64) -> String {
    let count = describe::count(proofline_verifier::model::grouped(total), "call");
    match possible_repeats {
        0 => count,
        some => format!("at most {count} ({some} reported afterwards may repeat others)"),
    }
}

/// Says how many of the calls were reported long after they happened.
pub fn late_notice(late: usize) -> Option<String> {
    let which = match late {
        0 => return None,
        1 => "1 of these calls was".to_owned(),
        late => format!("{late} of these calls were"),
    };
    Some(format!(
        "{which} reported more than an hour late. Times say when a call happened, by its collector's clock"
    ))
}
