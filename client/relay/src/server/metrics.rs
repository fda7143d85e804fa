//! The relay's metrics, in the OpenMetrics text format. The labels are tenants and causes, so their
//! cardinality is bounded.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::{ConstCounter, Counter},
        family::Family,
        gauge::{ConstGauge, Gauge},
    },
    registry::Registry,
};
use proofline_proto::content::DropReason;

use crate::{ingress::Relay, storage::fault::FaultCause};

pub(crate) const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type TenantGauge = Family<[(&'static str, String); 1], Gauge<u64, AtomicU64>>;

impl Relay {
    /// Counts what there is now.
    pub(crate) fn metrics(&self) -> Result<String, std::fmt::Error> {
        let mut registry = Registry::with_prefix("proofline_relay");

        let mut gauge = |name: &str, help: &str| {
            let family = TenantGauge::default();
            registry.register(name, help, family.clone());
            family
        };
        let waiting = gauge(
            "waiting_events",
            "Acknowledged events and outcomes that the ledger does not have yet",
        );
        let bytes = gauge("waiting_bytes", "Bytes of queued events, without outcomes");
        let unnamed = gauge(
            "unnamed_calls",
            "Calls in telemetry that wait for the span that names their agent",
        );
        let watched = gauge("watched_sessions", "Sessions that telemetry is watching");
        let unchecked = gauge(
            "unchecked_sessions",
            "Recent sessions for which containment cannot be ruled out without the ledger",
        );
        let away = gauge(
            "ledger_away_seconds",
            "Seconds for which the ledger has been unreachable",
        );
        let content_bytes = gauge(
            "content_waiting_bytes",
            "Bytes of prompts, arguments and results that the ledger does not have yet",
        );
        let memory_bytes = gauge(
            "session_memory_bytes",
            "Bytes that are remembered of sessions, which `memory_max_mib` limits",
        );
        let certificate = gauge(
            "certificate_ends_seconds",
            "Time until the profile's certificate expires; 0 if it has, or is unreadable",
        );

        let mut counter = |name: &str, help: &str| {
            let family = Family::<[(&'static str, String); 1], Counter>::default();
            registry.register(name, help, family.clone());
            family
        };
        let metrics = counter(
            "otlp_metrics_dropped",
            "OTLP metrics messages that were accepted and dropped",
        );
        let cut = counter(
            "cut_events",
            "Events that were truncated to fit the ledger's limits",
        );
        let rejected = counter(
            "rejected_events",
            "Queued events that the ledger recorded as rejections",
        );
        let conflicts = counter(
            "lane_conflicts",
            "Times that another process with the same registration used a lane of the relay",
        );
        let delivered = counter("content_delivered", "Payloads that the ledger has stored");
        let damaged = counter(
            "damaged_records",
            "Records that the disk has damaged, and that are lost",
        );

        let dropped = Family::<[(&'static str, String); 2], Counter>::default();
        registry.register(
            "content_dropped",
            "Payloads that were not stored, by `reason`",
            dropped.clone(),
        );
        let problems = Family::<[(&'static str, String); 2], Gauge>::default();
        registry.register(
            "problem",
            "1 while this `cause` keeps the relay from taking or delivering events, or from getting verdicts",
            problems.clone(),
        );

        for tenant in self.tenants.values() {
            let tenant_label = [("tenant", tenant.id().to_owned())];

            let faults = tenant.faults();
            for cause in FaultCause::ALL {
                let labels = [
                    ("tenant", tenant.id().to_owned()),
                    ("cause", cause.name().to_owned()),
                ];
                problems
                    .get_or_create(&labels)
                    .set(faults.iter().any(|fault| fault.cause == cause).into());
            }

            let counters = &tenant.queue.progress().counters;
            for (family, counted) in [
                (&cut, &counters.cut),
                (&rejected, &counters.rejected),
                (&conflicts, &counters.lane_conflicts),
            ] {
                family
                    .get_or_create(&tenant_label)
                    .inc_by(counted.load(Ordering::Relaxed));
            }

            let content = tenant.storage.content.queue.stats();
            let by_reason = DropReason::ALL.map(|reason| {
                (
                    reason.name(),
                    content.dropped.get(&reason).copied().unwrap_or(0),
                )
            });
            for (reason, count) in by_reason.into_iter().chain([("refused", content.refused)]) {
                dropped
                    .get_or_create(&[
                        ("tenant", tenant.id().to_owned()),
                        ("reason", reason.to_owned()),
                    ])
                    .inc_by(count);
            }
            content_bytes
                .get_or_create(&tenant_label)
                .set(content.waiting_bytes);
            memory_bytes
                .get_or_create(&tenant_label)
                .set(tenant.sessions.memory().bytes());
            damaged
                .get_or_create(&tenant_label)
                .inc_by(tenant.damaged_records());
            delivered
                .get_or_create(&tenant_label)
                .inc_by(content.delivered);

            let counts = &tenant.telemetry.counts;
            let count =
                |counter: &std::sync::atomic::AtomicUsize| counter.load(Ordering::Relaxed) as u64;
            waiting
                .get_or_create(&tenant_label)
                .set(tenant.waiting_events());
            bytes
                .get_or_create(&tenant_label)
                .set(tenant.storage.store.waiting_bytes());
            unnamed
                .get_or_create(&tenant_label)
                .set(count(&counts.unnamed));
            watched
                .get_or_create(&tenant_label)
                .set(count(&counts.watched));
            unchecked
                .get_or_create(&tenant_label)
                .set(tenant.policy.containments.unchecked_sessions() as u64);

            let unreachable_s = tenant
                .queue
                .progress()
                .unreachable_for()
                .map_or(0, |duration| duration.as_secs());
            away.get_or_create(&tenant_label).set(unreachable_s);

            // Without TLS there is no certificate, and so no sample.
            let own_certificate = tenant.registration.client.certificate();
            let seconds_left = own_certificate.map_or(Some(0), |own| {
                own.map(|certificate| certificate.left().as_secs())
            });
            if let Some(left) = seconds_left {
                certificate.get_or_create(&tenant_label).set(left);
            }

            metrics
                .get_or_create(&tenant_label)
                .inc_by(counts.metrics.load(Ordering::Relaxed));
        }

        if let Some(certificate) = &self.certificate {
            registry.register(
                "listener_certificate_ends_seconds",
                "Time until the listener's certificate expires; 0 if it has",
                ConstGauge::new(certificate.left().as_secs()),
            );
        }
        registry.register(
            "log_lines_dropped",
            "Log lines that could not be written",
            ConstCounter::new(proofline_daemon::log::dropped_lines()),
        );

        let mut text = String::new();
        encode(&mut text, &registry)?;
        Ok(text)
    }
}
