//! The result of a query for calls.

use schemars::JsonSchema;
use serde::Serialize;

use super::{risks::RiskGroup, row::CallRow, rows::CallRows};
use crate::{json::Decimal, lineage::QueryResult, targets::TargetReport};

/// The calls that match a filter.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CallTable {
    /// The newest first.
    #[schemars(with = "Vec<CallRow>")]
    pub calls: CallRows,
    /// How many match. Null if a limit leaves some out, unless they were counted on request.
    pub total: Option<Decimal>,
    /// When the last listed call happened. Absent unless a limit leaves older ones out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listed_since_unix_ns: Option<Decimal>,
    /// How many of the counted calls, or else of the listed ones, may repeat another, because nothing links their reports.
    pub possible_repeats: Decimal,
    /// The proof that none is missing. Null if one node reported them, without a proof.
    pub summary: Option<QueryResult>,
    /// What targets recorded for them. Absent if no collector reports for a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets: Option<TargetReport>,
    /// The ended logs whose calls are missing, because nobody serves them. A query by a name says that
    /// in `summary` instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unserved_logs: Vec<u32>,
    /// The held calls by their risks. Absent unless asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by_risk: Option<Vec<RiskGroup>>,
    /// How many of the listed calls were reported late.
    #[serde(skip)]
    pub late: usize,
}

/// Says which logs a table lacks.
pub fn unserved_notice(logs: &[u32]) -> Option<String> {
    let numbers: Vec<_> = logs.iter().map(u32::to_string).collect();
    (!logs.is_empty()).then(|| {
        format!(
            "nobody serves log {}, so its calls are missing (`proofline cluster logs list`)",
            numbers.join(", ")
        )
    })
}
