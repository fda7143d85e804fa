//! `/v1/health`: whether the relay accepts and delivers events, and if not, why.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::{
    body::Body,
    http::{Response, StatusCode},
};
use serde::Serialize;

use crate::{
    Relay,
    fault::{Fault, FaultCause},
    progress::DeliveryCounters,
    response::response,
    tenant::Tenant,
};

/// The queue counts as full when it has no room for one event of the largest size.
const HEADROOM_BYTES: usize = proofline_client::EVENT_BYTES_MAX;

#[derive(Serialize)]
struct HealthReport<'a> {
    ledger: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    away_s: Option<u64>,
    waiting: u64,
    unnamed: usize,
    knows_stopped: bool,
    cut: u64,
    rejected: u64,
    lane_conflicts: u64,
    content_waiting: u64,
    content_dropped: u64,
    damaged_records: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_error: Option<String>,
    problems: Vec<TenantProblem<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct TenantProblem<'a> {
    tenant: &'a str,
    cause: &'static str,
    message: &'a str,
}

impl Relay {
    pub(crate) fn health(&self) -> Response<Body> {
        let tenants = || self.tenants.values();
        let faults: Vec<_> = tenants()
            .flat_map(|tenant| {
                tenant
                    .faults()
                    .into_iter()
                    .map(|fault| (tenant.id.as_str(), fault))
            })
            .collect();
        let away_s = tenants()
            .filter_map(|tenant| tenant.progress.unreachable_for())
            .max()
            .map(|away| away.as_secs());
        let is_refusing = faults.iter().any(|(_, fault)| {
            matches!(
                fault.cause,
                FaultCause::QuotaExceeded | FaultCause::LedgerRefuses
            )
        });
        let sum = |counter: fn(&DeliveryCounters) -> &AtomicU64| {
            tenants()
                .map(|it| counter(&it.progress.counters).load(Ordering::Relaxed))
                .sum()
        };
        let content: Vec<_> = tenants()
            .map(|tenant| tenant.content.queue.stats())
            .collect();
        let tenant_warnings = tenants().flat_map(|tenant| {
            tenant
                .warnings()
                .map(|warning| format!("tenant {}: {warning}", tenant.id))
        });
        let health = HealthReport {
            ledger: match (away_s, is_refusing) {
                (Some(_), _) => "away",
                (None, true) => "refusing",
                (None, false) => "ok",
            },
            away_s,
            waiting: tenants().map(|tenant| tenant.waiting_events()).sum(),
            unnamed: tenants()
                .map(|tenant| tenant.telemetry.counts.unnamed.load(Ordering::Relaxed))
                .sum(),
            knows_stopped: tenants().all(|tenant| tenant.containments.is_known()),
            cut: sum(|counters| &counters.cut),
            rejected: sum(|counters| &counters.rejected),
            lane_conflicts: sum(|counters| &counters.lane_conflicts),
            content_waiting: content.iter().map(|stats| stats.waiting).sum(),
            content_dropped: content
                .iter()
                .map(|stats| stats.dropped.values().sum::<u64>() + stats.refused)
                .sum(),
            damaged_records: tenants().map(|tenant| tenant.damaged_records()).sum(),
            content_error: content.iter().find_map(|stats| stats.error.clone()),
            problems: faults
                .iter()
                .map(|(tenant, it)| TenantProblem {
                    tenant,
                    cause: it.cause.name(),
                    message: &it.message,
                })
                .collect(),
            warnings: tenant_warnings
                .chain(self.configuration_warnings())
                .collect(),
        };
        let is_taking = !faults.iter().any(|(_, fault)| fault.cause.stops_intake());
        response(
            if is_taking {
                StatusCode::OK
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            },
            &health,
        )
    }

    /// Returns why callers are disabled, and why the rest of the configuration file is not in
    /// force.
    pub(crate) fn configuration_warnings(&self) -> Vec<String> {
        let mut warnings = self.callers.faults();
        warnings.extend(
            self.callers
                .reload_error()
                .map(|error| format!("the changed configuration is not in force: {error}")),
        );
        warnings
    }
}

impl Tenant {
    /// Returns how many acknowledged events the log does not have yet: those in the queue, and the
    /// outcomes of allowed calls.
    pub(crate) fn waiting_events(&self) -> u64 {
        self.store.waiting_events() + self.proposer.waiting_outcomes()
    }

    /// Returns how many records the disk has damaged, in all of the tenant's files.
    pub(crate) fn damaged_records(&self) -> u64 {
        self.store.damaged_records()
            + self.content.queue.stats().damaged
            + self.memory.damaged_records()
            + self.document_keys.damaged_records()
    }

    fn warnings(&self) -> impl Iterator<Item = String> + use<> {
        let damaged = self.damaged_records();
        let damage = (damaged > 0).then(|| {
            format!("{damaged} records in `data_dir` were damaged, and are lost: check the disk")
        });
        let content = self
            .content
            .queue
            .stats()
            .error
            .map(|error| format!("content waits: {error}"));
        [damage, content, self.certificate_warning()]
            .into_iter()
            .flatten()
    }

    /// Returns what is wrong now, one fault for each cause.
    pub(crate) fn faults(&self) -> Vec<Fault> {
        let away = self.progress.unreachable_for();
        let unreachable = away.map(|away| {
            Fault::new(
                FaultCause::LedgerUnreachable,
                format!("the ledger has not answered for {} s", away.as_secs()),
            )
        });
        // An authorization request may have succeeded since the last delivery attempt.
        let delivery = self
            .progress
            .fault()
            .filter(|fault| fault.cause != FaultCause::LedgerUnreachable || away.is_some());
        let found = [
            self.store.check_disk(0).err(),
            self.store.check_queue(HEADROOM_BYTES).err(),
            delivery,
            unreachable,
        ];
        FaultCause::ALL
            .iter()
            .filter_map(|cause| {
                found
                    .iter()
                    .flatten()
                    .find(|fault| fault.cause == *cause)
                    .cloned()
            })
            .collect()
    }
}
