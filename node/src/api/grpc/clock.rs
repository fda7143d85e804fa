//! An operator's confirmation that the system clocks are right.

use std::time::Duration;

use proofline_proto::v1::{AcceptClockRequest, AcceptClockResponse, NodeClock};

use super::NodeContext;
use crate::{
    member::Member,
    time::{self, SECOND_NS, STEP_MAX_NS, in_words},
};

const PEER_TIMEOUT: Duration = Duration::from_secs(3);

impl NodeContext {
    /// Passes the confirmation to every member. It needs no leader.
    pub(super) async fn accept_clocks(&self, request: AcceptClockRequest) -> AcceptClockResponse {
        let own_id = self.peers.node_id();
        let mut others = self.peers.members();
        let own = others.remove(&own_id).unwrap_or_default();

        let ask = |(node_id, Member { name, .. })| async move {
            match tokio::time::timeout(PEER_TIMEOUT, self.peers.accept_clock(node_id, request))
                .await
            {
                Ok(Ok(clock)) => NodeClock { name, ..clock },
                Ok(Err(status)) => NodeClock {
                    name,
                    error: status.message().to_owned(),
                    step_s: 0,
                },
                Err(_) => NodeClock {
                    name,
                    error: format!("no answer within {} s", PEER_TIMEOUT.as_secs()),
                    step_s: 0,
                },
            }
        };
        let mut nodes = futures::future::join_all(others.into_iter().map(ask)).await;

        nodes.push(NodeClock {
            name: own.name,
            ..self.accept_own_clock(request)
        });
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        AcceptClockResponse { nodes }
    }

    pub(super) fn accept_own_clock(&self, request: AcceptClockRequest) -> NodeClock {
        let refuse = |error: String| NodeClock {
            error,
            ..NodeClock::default()
        };
        let step_ns = time::held_step_ns().unwrap_or(0);

        let ahead_ns = i128::from(time::unix_ns()) + step_ns - i128::from(request.unix_ns);
        if ahead_ns.abs() > STEP_MAX_NS {
            return refuse(format!(
                "its system clock is {} {} yours",
                in_words(ahead_ns),
                if ahead_ns > 0 { "ahead of" } else { "behind" }
            ));
        }
        if !time::accept_step(step_ns) {
            return refuse("its system clock was set again just now".to_owned());
        }

        self.payloads.vault().retention_clock().accept();
        let step_s = i64::try_from(step_ns / SECOND_NS).unwrap_or(i64::MAX);
        tracing::warn!(step_s, "an operator has accepted the system clock");
        NodeClock {
            step_s,
            ..NodeClock::default()
        }
    }
}
