//! The node's metrics, in the OpenMetrics text format. No agent, session or collector is a label:
//! their cardinality is unbounded.

use std::{sync::atomic::AtomicU64, time::Duration};

use prometheus_client::{
    encoding::text::{encode, encode_registry},
    metrics::{
        counter::Counter,
        family::Family,
        gauge::{ConstGauge, Gauge},
        histogram::{Histogram, exponential_buckets},
    },
    registry::{Metric, Registry},
};
use proofline_proto::{
    peer::{ProposeResponse, propose_response},
    v1::DeliveryResult,
};
use tonic::{Code, Status};

use crate::time::unix_ns;

/// The prefix of every metric name.
pub(crate) const PREFIX: &str = "proofline";

const DELIVERY_RESULTS: [(DeliveryResult, &str); 5] = [
    (DeliveryResult::Delivered, "delivered"),
    (DeliveryResult::DeadLetter, "dead_letter"),
    (DeliveryResult::Paused, "paused"),
    (DeliveryResult::Disabled, "disabled"),
    (DeliveryResult::Escalated, "escalated"),
];

/// Counters by gRPC status code.
type CountersByCode = Family<[(&'static str, String); 1], Counter>;
/// Counters by delivery result.
type CountersByResult = Family<[(&'static str, &'static str); 1], Counter>;

/// How often something succeeded and failed, for each node, witness or attester.
#[derive(Debug)]
pub(crate) struct ResultCounters {
    label: &'static str,
    /// The values of the label `result` for a success and for a failure.
    results: [&'static str; 2],
    counts: Family<[(&'static str, String); 2], Counter>,
}

impl ResultCounters {
    fn add(&self, name: &str, has_succeeded: bool, times: u64) {
        let [success, failure] = self.results;
        let result = if has_succeeded { success } else { failure };
        self.counts
            .get_or_create(&[(self.label, name.to_owned()), ("result", result.to_owned())])
            .inc_by(times);
    }

    pub(crate) fn count(&self, name: &str, has_succeeded: bool) {
        self.add(name, has_succeeded, 1);
    }

    /// Initialises both counters of a name to 0: Prometheus sees no increase in a series that
    /// begins at 1.
    pub(crate) fn expect(&self, name: &str) {
        self.add(name, true, 0);
        self.add(name, false, 0);
    }
}

/// The metrics that are updated as events happen. Those computed at scrape time are in `gauges`.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    append_requests: CountersByCode,
    append_duration: Histogram,
    events: Counter,
    outlet_deliveries: CountersByResult,
    outlet_attempts_failed: Counter,
    outlet_alarms: Counter,
    pub(crate) nodes: ResultCounters,
    pub(crate) witnesses: ResultCounters,
    pub(crate) attestations: ResultCounters,
    /// Payloads that were refused because the disk has no space beyond the reserve.
    pub payloads_refused_full: Counter,
    /// The number of indexed keys.
    pub keys: Gauge<u64, AtomicU64>,
    /// How long the map of the last proposed commitment took.
    pub interval_seconds: Gauge<f64, AtomicU64>,
}

/// Registers a new metric and returns it.
pub(crate) fn new<M: Metric + Clone + Default>(
    registry: &mut Registry,
    name: &str,
    help: &str,
) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix(PREFIX);
        let target = &mut registry;
        target.register(
            "start_time_seconds",
            "Unix time at which this node started",
            ConstGauge::new(unix_ns() / 1_000_000_000),
        );
        let append_duration = Histogram::new(exponential_buckets(0.001, 2.0, 15));
        target.register(
            "append_duration_seconds",
            "Time from the arrival of a batch at this node to its acknowledgement; buckets double \
             from 1 ms to 16.384 s",
            append_duration.clone(),
        );

        let metrics = Self {
            append_duration,
            append_requests: new(
                target,
                "append_requests",
                "Batches answered, by gRPC `code`; includes streams, lanes that could not be \
                 opened, and early refusals",
            ),
            events: new(
                target,
                "events_acknowledged",
                "Events in acknowledged batches; a retried batch counts again",
            ),
            outlet_deliveries: new(
                target,
                "outlet_deliveries",
                "Messages whose delivery this node recorded as leader, by `result`",
            ),
            outlet_attempts_failed: new(
                target,
                "outlet_attempts_failed",
                "Failed attempts that are retried",
            ),
            outlet_alarms: new(
                target,
                "outlet_alarms",
                "Messages given up, outlets paused or disabled, and faults that keep this node \
                 from sending",
            ),
            nodes: ResultCounters {
                label: "cosigner",
                results: ["cosigned", "not_cosigned"],
                counts: new(
                    target,
                    "cosignatures",
                    "Cosign requests to nodes as leader, by `cosigner` and `result` (cosigned, \
                     not_cosigned)",
                ),
            },
            witnesses: ResultCounters {
                label: "witness",
                results: ["cosigned", "not_cosigned"],
                counts: new(
                    target,
                    "witness_answers",
                    "Cosign requests to witnesses as leader, by `witness` and `result` (cosigned, \
                     not_cosigned)",
                ),
            },
            attestations: ResultCounters {
                label: "attester",
                results: ["recorded", "failed"],
                counts: new(
                    target,
                    "attestations",
                    "Timestamps and witnessed checkpoints that were due as leader, by `attester` \
                     and `result` (recorded, failed)",
                ),
            },
            payloads_refused_full: new(
                target,
                "payloads_refused_full",
                "Payloads that this node refused for lack of disk space",
            ),
            keys: new(target, "keys", "Keys by which entries can be found"),
            interval_seconds: new(
                target,
                "commitment_seconds",
                "Time that the last proposed state commitment took to compute",
            ),
            registry,
        };

        // These series exist from the start, with the value 0.
        for code in [
            Code::Ok,
            Code::ResourceExhausted,
            Code::Unavailable,
            Code::DeadlineExceeded,
        ] {
            metrics.count_responses(code, 0);
        }
        for (_, name) in DELIVERY_RESULTS {
            metrics
                .outlet_deliveries
                .get_or_create(&[("result", name)])
                .inc_by(0);
        }
        metrics
    }
}

impl Metrics {
    fn count_responses(&self, code: Code, times: u64) {
        self.append_requests
            .get_or_create(&[("code", format!("{code:?}"))])
            .inc_by(times);
    }

    /// Counts a request of a collector that was refused before it got to the ledger.
    pub fn refused(&self, status: &Status) {
        self.count_responses(status.code(), 1);
    }

    /// Counts a completed append request.
    pub fn appended(&self, settled: &Result<ProposeResponse, Status>, took: Duration) {
        self.count_responses(settled.as_ref().map_or_else(Status::code, |_| Code::Ok), 1);
        if let Ok(ProposeResponse {
            outcome: Some(propose_response::Outcome::Appended(receipt)),
            ..
        }) = settled
        {
            self.events.inc_by(receipt.events.len() as u64);
            self.append_duration.observe(took.as_secs_f64());
        }
    }

    /// Counts a recorded delivery result, and raises the alarm if it needs attention.
    pub fn outlet_delivery(&self, result: DeliveryResult) {
        let name = DELIVERY_RESULTS
            .iter()
            .find(|(candidate, _)| *candidate == result)
            .map_or("unspecified", |(_, name)| name);
        self.outlet_deliveries
            .get_or_create(&[("result", name)])
            .inc();
        if result != DeliveryResult::Delivered {
            self.outlet_alarm();
        }
    }

    /// Counts a failed attempt that will be retried.
    pub fn outlet_attempt_failed(&self) {
        self.outlet_attempts_failed.inc();
    }

    /// Counts a problem that needs attention.
    pub fn outlet_alarm(&self) {
        self.outlet_alarms.inc();
    }

    /// Writes all of them, and the gauges of this scrape, as OpenMetrics text.
    pub(crate) fn text(&self, gauges: &Registry) -> String {
        let mut text = String::new();
        // Writing to a string does not fail.
        let _ = encode_registry(&mut text, &self.registry).and_then(|()| encode(&mut text, gauges));
        text
    }
}
