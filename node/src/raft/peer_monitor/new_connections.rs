//! Probes over new connections. An open connection outlives its certificates, roots and firewall
//! rules, but an election needs a new one.
//!
//! Only a member that answers over its open connection is probed, and what is known of it is
//! forgotten when it stops answering. So one that was down, or has just started, is never reported.

use std::{collections::BTreeMap, time::Duration};

use proofline_proto::v1::Unreached;
use tokio::{task::JoinSet, time::Instant};

use crate::raft::{peer_client::Peers, transport::root_cause};

/// After a success. A failed probe is repeated in the next round.
const INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Fewer failures in a row may be load, or a renewal that replaces one file after the other.
const FAILURES_MIN: u32 = 3;

#[derive(Default)]
pub(super) struct ConnectionProbes(BTreeMap<u64, MemberProbe>);

struct MemberProbe {
    due: Instant,
    /// At most one task, which ends when this is dropped.
    running: JoinSet<Result<(), String>>,
    failures: u32,
    reason: String,
}

impl ConnectionProbes {
    /// Starts the probes that are due without waiting for them, and returns the members that take
    /// no new connection.
    pub(super) fn poll(&mut self, peers: &Peers, answers: impl Fn(u64) -> bool) -> Vec<Unreached> {
        let mut members = peers.members();
        members.retain(|node, _| answers(*node));
        self.0.retain(|node, _| members.contains_key(node));

        let mut unreached = Vec::new();
        for (node_id, member) in members {
            let probe = self.0.entry(node_id).or_insert_with(MemberProbe::new);
            probe.collect_result();
            if probe.failures >= FAILURES_MIN {
                let reason = format!("new connections fail: {}", probe.reason);
                unreached.push(Unreached { node_id, reason });
            }

            if probe.running.is_empty() && probe.due <= Instant::now() {
                let peers = peers.clone();
                probe.running.spawn(async move {
                    match tokio::time::timeout(TIMEOUT, peers.probe(&member)).await {
                        Ok(answer) => answer.map(drop).map_err(|status| root_cause(&status)),
                        Err(_) => Err(format!("no response within {} s", TIMEOUT.as_secs())),
                    }
                });
            }
        }
        unreached
    }
}

impl MemberProbe {
    fn new() -> Self {
        Self {
            due: Instant::now() + INTERVAL,
            running: JoinSet::new(),
            failures: 0,
            reason: String::new(),
        }
    }

    fn collect_result(&mut self) {
        let Some(ended) = self.running.try_join_next() else {
            return;
        };
        match ended.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(()) => *self = Self::new(),
            Err(reason) => {
                self.failures = self.failures.saturating_add(1);
                self.reason = reason;
            }
        }
    }
}
