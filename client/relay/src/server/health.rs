//! `/v1/health`: whether the relay gets verdicts, accepts events and delivers them, and if not, why.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::{
    body::Body,
    http::{Response, StatusCode},
};
use serde::Serialize;

use crate::{
    delivery::progress::DeliveryCounters,
    identity::listener::ListenerCertificate,
    ingress::Relay,
    protocol::response::response,
    storage::fault::{Fault, FaultCause},
    tenant::Tenant,
};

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
            .flat_map(|tenant| tenant.faults().into_iter().map(|it| (tenant.id(), it)))
            .collect();
        let unreachable_s = tenants()
            .filter_map(|tenant| tenant.queue.progress().unreachable_for())
            .max()
            .map(|duration| duration.as_secs());
        let is_refusing = faults.iter().any(|(_, fault)| {
            matches!(
                fault.cause,
                FaultCause::QuotaExceeded | FaultCause::LedgerRefuses | FaultCause::NoVerdicts
            )
        });

        let sum = |counter: fn(&DeliveryCounters) -> &AtomicU64| {
            tenants()
                .map(|tenant| counter(&tenant.queue.progress().counters).load(Ordering::Relaxed))
                .sum()
        };
        let content: Vec<_> = tenants()
            .map(|tenant| tenant.storage.content.queue.stats())
            .collect();
        let tenant_warnings = tenants().flat_map(|tenant| {
            warnings(tenant).map(|warning| format!("tenant {}: {warning}", tenant.id()))
        });

        // No tenant's callers can connect.
        let listener = self.certificate.as_ref();
        let invalid_certificate = listener.and_then(ListenerCertificate::problem);
        let listener_problems = invalid_certificate.iter().flat_map(|message| {
            tenants().map(move |tenant| TenantProblem {
                tenant: tenant.id(),
                cause: "certificate_invalid",
                message,
            })
        });

        let unserved = self.unserved.iter().map(|(tenant, message)| TenantProblem {
            tenant,
            cause: FaultCause::LedgerRefuses.name(),
            message,
        });

        let health = HealthReport {
            ledger: match (unreachable_s, is_refusing) {
                (Some(_), _) => "away",
                (None, true) => "refusing",
                (None, false) => "ok",
            },
            away_s: unreachable_s,
            waiting: tenants().map(|tenant| tenant.waiting_events()).sum(),
            unnamed: tenants()
                .map(|tenant| tenant.telemetry.counts.unnamed.load(Ordering::Relaxed))
                .sum(),
            knows_stopped: tenants().all(|tenant| tenant.policy.containments.is_known()),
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
                .map(|(tenant, fault)| TenantProblem {
                    tenant,
                    cause: fault.cause.name(),
                    message: &fault.message,
                })
                .chain(listener_problems)
                .chain(unserved)
                .collect(),
            warnings: tenant_warnings
                .chain(self.configuration_warnings())
                .chain(listener.and_then(ListenerCertificate::warning))
                .collect(),
        };

        // Faults on the ledger's side leave the relay healthy: events wait on its disk.
        let takes_events = !faults.iter().any(|(_, fault)| fault.cause.stops_intake());
        // One tenant's fault must not take the relay from the others.
        let stops_calls = |(_, fault): &&(_, Fault)| fault.cause == FaultCause::NoVerdicts;
        let refused = faults.iter().filter(stops_calls).count() + self.unserved.len();
        let serves_nobody = refused > 0 && refused == self.tenants.len() + self.unserved.len();
        let status = if takes_events && !serves_nobody && invalid_certificate.is_none() {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        response(status, &health)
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

fn warnings(tenant: &Tenant) -> impl Iterator<Item = String> + use<> {
    let damaged = tenant.damaged_records();
    let damage = (damaged > 0).then(|| {
        format!("{damaged} records in `data_dir` were damaged, and are lost: check the disk")
    });

    let content_error = tenant.storage.content.queue.stats().error;
    let content = content_error.map(|error| format!("content waits: {error}"));

    let lacking = tenant.storage.content.privacy.lacking_keys();
    let keys = if lacking.is_empty() {
        tenant.queue.progress().has_seen_other_keys().then(|| {
            "another relay of the tenant has other keys, so the two cannot share calls, and their \
             pseudonyms and approvals differ"
                .to_owned()
        })
    } else {
        Some(format!(
            "the tenant also has the pseudonym key {}",
            lacking.join(", ")
        ))
    };
    let keys = keys.map(|problem| {
        format!(
            "{problem}: merge them with `proofline access keys tenant --add FILE`, give the result \
             to every program, and repeat the erasures and containments of persons"
        )
    });

    [
        damage,
        tenant.outcomes.unread_warning(),
        content,
        keys,
        tenant.registration.certificate_warning(),
        tenant.issuer.keyring.warning(),
        tenant.policy.maps.ignored_warning(),
        tenant.policy.maps.outdated_warning(),
    ]
    .into_iter()
    .flatten()
}
