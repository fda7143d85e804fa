//! The machines that report their coding agents: which are unguarded, and which have fallen silent.

use std::collections::BTreeMap;

use anyhow::Result;
use proofline_proto::{
    units::DAY_NS,
    v1::{self, Dimension, LineageDirection, event::Body},
};
use proofline_util::device::{DeviceReport, Guard, PARENT_SESSION};
use proofline_verifier::LogEntry;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::WithBasis,
    clock::now_ns,
    connection::Connection,
    json::Decimal,
    lineage::{self, Completeness, Window, WindowBound},
};

/// A device reports daily while a guarded agent is used on it.
pub const SILENT_AFTER_DAYS: u64 = 7;
/// A device that has been silent for longer counts as retired.
const LISTED_FOR_DAYS: u64 = 90;

/// The last report of one person's machine. It is the machine's own claim.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Device {
    pub tenant_id: String,
    /// Random. The machine has it in `~/.config/proofline/agents/device.json`.
    pub id: String,
    pub system: String,
    /// The issuer and the subject.
    pub person: String,
    /// The entry of the report.
    pub index: Decimal,
    pub reported_unix_ns: Decimal,
    /// It has not reported for more than seven days.
    pub is_silent: bool,
    pub guarded: Vec<String>,
    pub unguarded: Vec<String>,
    /// Editors that run the hook only if their own settings say so.
    pub unknown: Vec<String>,
}

impl Device {
    pub fn needs_attention(&self) -> bool {
        self.is_silent || !self.unguarded.is_empty() || !self.unknown.is_empty()
    }

    fn from_entry(entry: &LogEntry, now_ns: u64) -> Option<Self> {
        let event = entry.event.as_ref()?;
        let Some(Body::Annotation(annotation)) = &event.body else {
            return None;
        };
        let report = DeviceReport::from_annotation(annotation)?;

        let with = |wanted| {
            let agents = report.agents.iter().filter(|(_, guard)| **guard == wanted);
            agents.map(|(name, _)| name.clone()).collect()
        };
        let person = event.initiator();

        // A relay may have held the report for long, and a clock may be ahead.
        let reported_ns = event.observed_unix_ns.min(entry.committed_unix_ns);
        Some(Self {
            tenant_id: event.tenant_id.clone(),
            person: person.map(v1::Principal::key).unwrap_or_default(),
            index: entry.index.0.into(),
            reported_unix_ns: reported_ns.into(),
            is_silent: now_ns.saturating_sub(reported_ns) > SILENT_AFTER_DAYS * DAY_NS,
            guarded: with(Guard::Guarded),
            unguarded: with(Guard::Unguarded),
            unknown: with(Guard::Unknown),
            id: report.id,
            system: report.system,
        })
    }
}

/// Lists the devices of some tenants as they are now, by person.
pub async fn devices(
    tenants: impl IntoIterator<Item = &str>,
    purpose: &str,
    connection: &Connection,
) -> Result<WithBasis<Vec<Device>>> {
    let key = |tenant| lineage::key(tenant, Dimension::Session, PARENT_SESSION);
    let keys: Vec<_> = tenants.into_iter().map(key).collect();

    let now_ns = now_ns();
    let window = Window {
        from: Some(WindowBound::UnixNs(
            now_ns.saturating_sub(LISTED_FOR_DAYS * DAY_NS),
        )),
        to: None,
        purpose: purpose.to_owned(),
    };

    let mut latest = BTreeMap::new();
    let mut basis = None;
    for key in keys {
        let query = window.query(vec![key], LineageDirection::Down, 1);
        let (entries, result) = lineage::entries_of_query(query, &window, connection).await?;
        if result.completeness() != Completeness::Complete {
            connection.mark_incomplete(&format!("devices may be missing: {}", result.detail()));
        }
        basis = Some(result.basis());

        for device in entries
            .iter()
            .filter_map(|entry| Device::from_entry(entry, now_ns))
        {
            let key = (
                device.tenant_id.clone(),
                device.person.clone(),
                device.id.clone(),
            );
            latest.insert(key, device);
        }
    }

    let value = latest.into_values().collect();
    Ok(match basis {
        Some(basis) => WithBasis { basis, value },
        None => connection.reported(value),
    })
}
