//! Which connectors monitored a session, and the gaps in which none did.

use anyhow::Result;
use proofline_proto::v1;
use proofline_verifier::{LogEntry, WatchCoverage, WatchState};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{clock::now_ns, json::Decimal};

/// Which connectors monitored a session, and the gaps in which none did.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct WatchReport {
    /// The periods in which a connector monitored the session.
    pub by: Vec<WatchPeriod>,
    /// The periods in which none did.
    pub gaps: Vec<WatchGap>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct WatchPeriod {
    pub collector_id: String,
    /// The name of the connector.
    pub connector: String,
    pub from_unix_ns: Decimal,
    /// The time of the connector's latest report.
    pub to_unix_ns: Decimal,
    pub state: WatchStatus,
}

/// Whether the connector still monitors, has announced its end, or has fallen silent.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WatchStatus {
    Watching,
    Ended,
    Lost,
}

#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
pub struct WatchGap {
    pub from_unix_ns: Decimal,
    /// Null if the gap continues.
    pub to_unix_ns: Option<Decimal>,
}

impl WatchReport {
    pub(super) fn from_members(
        session: &v1::SessionSummary,
        members: &[v1::SessionMember],
    ) -> Result<Self> {
        let mut coverage = WatchCoverage::default();
        for member in members {
            coverage.add(&LogEntry::parse(&member.entry)?);
        }
        coverage.read_at(now_ns());

        let by = coverage
            .sessions()
            .flat_map(|(_, intervals)| intervals)
            .map(|interval| WatchPeriod {
                collector_id: interval.connector.0.clone(),
                connector: interval.connector.1.clone(),
                from_unix_ns: interval.from_unix_ns.into(),
                to_unix_ns: interval.to_unix_ns.into(),
                state: match interval.state {
                    WatchState::Watching { .. } => WatchStatus::Watching,
                    WatchState::Ended => WatchStatus::Ended,
                    WatchState::Lost => WatchStatus::Lost,
                },
            });
        let gaps = coverage.gaps(&(session.tenant_id.clone(), session.session_id.clone()));
        let gaps = gaps.iter().map(|gap| WatchGap {
            from_unix_ns: gap.from_unix_ns.into(),
            to_unix_ns: gap.to_unix_ns.map(Decimal),
        });

        Ok(Self {
            by: by.collect(),
            gaps: gaps.collect(),
        })
    }
}
