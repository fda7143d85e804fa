//! How complete the record is: the share of attributed events, and the gaps in a collector's
//! reports.

use std::collections::BTreeSet;

use crate::review::analysis::{coverage_of, numbering_of};
use anyhow::{Result, ensure};

use proofline_proto::v1::Dimension;
use proofline_verifier::LogEntry;
use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use super::devices::{Device, devices};
use crate::{
    basis::WithBasis,
    clock::SECOND_NS,
    collector,
    connection::Connection,
    json::Decimal,
    lineage::{self, QueryResult, Window},
};

/// How many events can be attributed.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CoverageReport {
    /// The number of events, without the rejected ones and the reports of targets.
    pub events: Decimal,
    /// The reports of targets, which know no agent. They are in no other count.
    pub target_reports: Decimal,
    /// Events that name an initiator and an agent.
    pub attributed: Decimal,
    /// Events that name a credential.
    pub with_credential: Decimal,
    /// Events that name a purpose.
    pub with_purpose: Decimal,
    /// Events with a delegation chain in which every hop is marked as verified.
    pub delegation_verified: Decimal,
    /// Events with at least one delegation hop that is not marked as verified.
    pub delegation_asserted: Decimal,
    /// Events that the ledger rejected.
    pub rejected: Decimal,
    /// Repeated reports of one call.
    pub reported_again: Decimal,
    /// Event counts by reason.
    #[serde(serialize_with = "as_map")]
    #[schemars(with = "std::collections::BTreeMap<String, Decimal>")]
    pub unattributed: Vec<(&'static str, Decimal)>,
    /// Event counts by vantage.
    #[serde(serialize_with = "as_map")]
    #[schemars(with = "std::collections::BTreeMap<String, Decimal>")]
    pub vantages: Vec<(&'static str, Decimal)>,
    /// The devices that have reported in the last 90 days, whatever the window.
    pub devices: Vec<Device>,
    pub summary: QueryResult,
    /// The inputs that one node reported without a proof.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_proven: Vec<&'static str>,
}

/// Keeps the order of the enum's values.
fn as_map<S: Serializer>(
    counts: &[(&'static str, Decimal)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(counts.iter().copied())
}

/// Measures all events, or those of one tenant's collectors. Which collectors those are is one
/// node's report.
pub async fn coverage(
    tenant: Option<&str>,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<CoverageReport>> {
    let mut keys = Vec::new();
    let mut not_proven = Vec::new();
    let mut reported = None;
    if let Some(tenant) = tenant {
        let collectors = collector::list(Some(tenant), connection).await?;
        keys.extend(collectors.registrations().map(collector::key));
        ensure!(
            !keys.is_empty(),
            "tenant {tenant:?} has no collector, so nothing was recorded for it. Check that it is \
             spelled right"
        );
        not_proven.push("the tenant's list of collectors, which the node reported");
        reported = Some(collectors.basis);
    }

    let mut tenants = BTreeSet::from_iter(tenant.map(str::to_owned));
    let mut reports = 0_u64;
    let is_counted = |entry: &LogEntry| {
        let event = entry.event.as_ref();
        tenants.extend(event.map(|it| it.tenant_id.clone()));
        let is_report = event.is_some_and(crate::targets::is_report);
        reports += u64::from(is_report);
        !is_report
    };
    let (counts, summary) = lineage::read_listed(keys, window, connection, |entries| {
        coverage_of(entries.filter(is_counted))
    })
    .await?;

    let tenants = tenants.iter().map(String::as_str).collect::<BTreeSet<_>>();
    let devices = devices(tenants, &window.purpose, connection).await?.value;

    let basis = reported.unwrap_or_else(|| summary.basis());
    let value = CoverageReport {
        events: counts.events.into(),
        target_reports: reports.into(),
        attributed: counts.attributed.into(),
        with_credential: counts.with_credential.into(),
        with_purpose: counts.with_purpose.into(),
        delegation_verified: counts.delegation_verified.into(),
        delegation_asserted: counts.delegation_asserted.into(),
        rejected: counts.rejected.into(),
        reported_again: counts.again.into(),
        unattributed: counts
            .unattributed
            .iter()
            .map(|(why, count)| (why.label(), Decimal(*count)))
            .collect(),
        vantages: counts
            .vantages
            .iter()
            .map(|(from, count)| (from.label(), Decimal(*count)))
            .collect(),
        devices,
        summary,
        not_proven,
    };
    Ok(WithBasis { value, basis })
}

/// The gaps in one collector's reports.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CollectorReport {
    pub epochs: Vec<EpochReport>,
    /// The number of heartbeats.
    pub heartbeats: Decimal,
    /// Events that heartbeats report as dropped.
    pub dropped: Decimal,
    /// The entries that report a replaced directory. Any events that waited there are lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_directories: Vec<Decimal>,
    /// Times without an entry that are longer than the threshold.
    pub silences: Vec<Silence>,
    /// Heartbeats whose event count differs from the log's.
    pub miscounted: Vec<Miscount>,
    /// Entries that record two different batches for one position.
    pub equivocations: Vec<Decimal>,
    pub summary: QueryResult,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct EpochReport {
    pub lane: u32,
    pub epoch: Decimal,
    /// The entry that opened it, if that is in the window.
    pub opened: Option<Decimal>,
    /// The highest batch sequence number seen.
    pub batches: Decimal,
    /// The number of recorded events.
    pub events: Decimal,
    /// The number of rejected events.
    pub rejected: Decimal,
    /// Whether the epoch ended with a closing batch.
    pub closed: bool,
    /// Sequence numbers of batches that the log lacks.
    pub missing: Vec<Decimal>,
}

/// A time without an entry, between two entries.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
pub struct Silence {
    /// The last entry before the silence.
    pub before: Decimal,
    /// The first entry after the silence.
    #[serde(rename = "behind")]
    pub after: Decimal,
    /// The time between their commits, in nanoseconds.
    pub ns: Decimal,
}

/// A heartbeat that counts other events than the log has.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
pub struct Miscount {
    /// The entry of the heartbeat.
    pub index: Decimal,
    /// The number of events since the previous heartbeat, as the collector reported it.
    #[serde(rename = "said")]
    pub claimed: Decimal,
    /// The number that the log has for the same interval, including rejected events.
    pub recorded: Decimal,
}

/// Reviews a collector. More than `silence_s` seconds without an entry count as a gap.
pub async fn collector_gaps(
    id: &str,
    silence_s: u64,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<CollectorReport>> {
    let key = lineage::key("", Dimension::Collector, id);
    let (numbering, summary) = lineage::read_listed(vec![key], window, connection, |entries| {
        numbering_of(entries, silence_s.saturating_mul(SECOND_NS))
    })
    .await?;

    let epochs = numbering
        .epochs
        .into_iter()
        .map(|((lane, epoch), report)| EpochReport {
            lane,
            epoch: epoch.into(),
            opened: report.opened.map(Into::into),
            batches: report.batches.into(),
            events: report.events.into(),
            rejected: report.rejected.into(),
            closed: report.closed,
            missing: report.missing.into_iter().map(Decimal).collect(),
        });
    let silences = numbering
        .silences
        .into_iter()
        .map(|(before, after, ns)| Silence {
            before: before.into(),
            after: after.into(),
            ns: ns.into(),
        });
    let miscounts = numbering.miscounted.into_iter();

    let basis = summary.basis();
    let value = CollectorReport {
        epochs: epochs.collect(),
        heartbeats: numbering.heartbeats.into(),
        dropped: numbering.dropped.into(),
        lost_directories: numbering
            .lost_directories
            .into_iter()
            .map(Into::into)
            .collect(),
        silences: silences.collect(),
        miscounted: miscounts
            .map(|(index, claimed, recorded)| Miscount {
                index: index.into(),
                claimed: claimed.into(),
                recorded: recorded.into(),
            })
            .collect(),
        equivocations: numbering
            .equivocations
            .into_iter()
            .map(Into::into)
            .collect(),
        summary,
    };
    Ok(WithBasis { value, basis })
}
