//! Collectors: their registrations, their activity, and the head of a lane.

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::LogEntry;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::WithBasis,
    clock::{HOUR_NS, now_ns},
    connection::Connection,
    entry::command_of,
    json::Proto,
    lineage,
};

const PAGE_SIZE: u32 = 500;

/// Collectors, revoked ones included.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CollectorList {
    pub collectors: Vec<Proto<v1::CollectorSummary>>,
}

/// Lists the collectors of one tenant, or of all.
pub async fn list(
    tenant: Option<&str>,
    connection: &Connection,
) -> Result<WithBasis<CollectorList>> {
    let tenant = tenant.unwrap_or_default();
    let request = |after_collector_id| v1::ListCollectorsRequest {
        after_collector_id,
        page_size: PAGE_SIZE,
        tenant_id: tenant.to_owned(),
    };
    let mut summaries = connection
        .all_pages(request, |page| (page.collectors, page.next_after))
        .await?;

    // A node of an earlier release ignores the tenant.
    summaries.retain(|summary| {
        tenant.is_empty()
            || summary
                .registration
                .as_ref()
                .is_some_and(|registration| registration.tenant_id == tenant)
    });

    Ok(connection.reported(CollectorList {
        collectors: Proto::all(summaries),
    }))
}

impl CollectorList {
    pub fn registrations(&self) -> impl Iterator<Item = &v1::RegisterCollector> {
        self.collectors
            .iter()
            .filter_map(|summary| summary.registration.as_ref())
    }

    /// Returns the tenants that have a collector. The ledger has no other list of tenants.
    pub fn tenants(&self) -> BTreeSet<String> {
        self.registrations()
            .map(|registration| registration.tenant_id.clone())
            .collect()
    }
}

/// Returns the lineage key of a collector.
pub fn key(registration: &v1::RegisterCollector) -> v1::Key {
    lineage::key(
        &registration.tenant_id,
        Dimension::Collector,
        &registration.collector_id,
    )
}

/// A collector that is not revoked, with its entry count in the current quota hour.
#[derive(Clone, Debug)]
pub struct CollectorActivity {
    pub registration: v1::RegisterCollector,
    pub count: v1::KeyCount,
}

impl CollectorActivity {
    pub async fn load(tenant: &str, connection: &Connection) -> Result<WithBasis<Vec<Self>>> {
        let listed = list(Some(tenant), connection).await?.value.collectors;
        let active: Vec<_> = listed
            .into_iter()
            .filter(|summary| summary.revoked_at_index == 0)
            .filter_map(|summary| summary.0.registration)
            .collect();

        let keys: Vec<_> = active.iter().map(key).collect();
        let hour_start_ns = now_ns() / HOUR_NS * HOUR_NS;
        let counts = lineage::count(&keys, hour_start_ns, connection).await?;

        Ok(counts.map(|counts| {
            active
                .into_iter()
                .zip(counts)
                .map(|(registration, count)| Self {
                    registration,
                    count,
                })
                .collect()
        }))
    }

    /// Applies a streamed entry: adds a new collector, or updates the time of a collector's last
    /// entry.
    pub fn apply(all: &mut Vec<Self>, entry: &LogEntry) {
        if let Some(v1::command::Action::RegisterCollector(registration)) = command_of(entry)
            && all
                .iter()
                .all(|known| known.registration.collector_id != registration.collector_id)
        {
            all.push(Self {
                registration,
                count: v1::KeyCount {
                    last_unix_ns: entry.committed_unix_ns,
                    ..Default::default()
                },
            });
        }

        let v1::entry_core::Body::Event(v1::RecordedEvent { at: Some(at), .. }) = &entry.body
        else {
            return;
        };
        for activity in all
            .iter_mut()
            .filter(|activity| activity.registration.collector_id == at.collector_id)
        {
            activity.count.last_unix_ns = activity.count.last_unix_ns.max(entry.committed_unix_ns);
        }
    }
}

/// The newest batch of a collector's lane.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LaneHead {
    /// `never opened`, `open` or `closed`.
    pub state: &'static str,
    pub head: Proto<v1::GetCollectorHeadResponse>,
}

/// Fetches the head of a lane. Only the collector itself may call this.
pub async fn head(id: &str, lane: u32, connection: &Connection) -> Result<WithBasis<LaneHead>> {
    let request = v1::GetCollectorHeadRequest {
        collector_id: id.to_owned(),
        lane,
    };
    let head = connection.client.send(&request).await?;

    let state = match (head.epoch, head.closed) {
        (0, _) => "never opened",
        (_, true) => "closed",
        (_, false) => "open",
    };
    Ok(connection.reported(LaneHead {
        state,
        head: Proto(head),
    }))
}
