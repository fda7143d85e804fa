//! Whether this node may serve as the leader now.
//!
//! openraft restores a restarted leader in its old term without an election, and its commit index
//! may then lag what was acknowledged. So leadership counts only once an empty entry that this
//! process proposed was applied here.

use std::time::Duration;

use proofline_proto::peer::Group as GroupMessage;
use prost::Message as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::raft::{
    elections::LeaderSilence,
    replica::{Group, Raft, RaftTimeouts},
};

/// What this node knows of the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Leadership {
    /// No leader is known.
    #[default]
    NoLeader,
    /// Another node leads.
    Other(u64),
    /// This node was elected and has yet to apply an entry of its own.
    Elected,
    /// This node leads, and serves.
    Here,
    /// This node was elected, but no quorum has responded for a while: it can commit nothing.
    NoQuorum,
}

/// Follows Raft's metrics until shutdown, and commits the barrier entry after each election of this
/// node. While this node `is_handing_over`, it does not serve.
pub async fn follow(
    raft: Raft,
    node_id: u64,
    (silence, mut is_handing_over): (LeaderSilence, watch::Receiver<bool>),
    leadership: watch::Sender<Leadership>,
    shutdown: CancellationToken,
) {
    let mut metrics = raft.metrics();
    let mut silence = silence.watch();
    let quorum_timeout = RaftTimeouts::of(&raft).quorum();
    // The term in which this node's barrier entry was applied.
    let mut served_term = None;

    loop {
        let (leader, term, since_quorum_ack) = {
            let latest = metrics.borrow_and_update();
            (
                latest.current_leader,
                latest.current_term,
                latest.millis_since_quorum_ack.map(Duration::from_millis),
            )
        };

        let state = match leader {
            None => Leadership::NoLeader,
            Some(leader) if leader != node_id && *silence.borrow_and_update() => {
                Leadership::NoLeader
            }
            Some(leader) if leader != node_id => Leadership::Other(leader),
            Some(_) if *is_handing_over.borrow_and_update() => Leadership::NoLeader,
            Some(_)
                if served_term == Some(term)
                    && since_quorum_ack
                        .is_some_and(|since_quorum_ack| since_quorum_ack > quorum_timeout) =>
            {
                Leadership::NoQuorum
            }
            Some(_) if served_term == Some(term) => Leadership::Here,
            Some(_) => Leadership::Elected,
        };

        if matches!(state, Leadership::NoLeader | Leadership::Other(_)) {
            served_term = None;
        }
        leadership.send_if_modified(|published| std::mem::replace(published, state) != state);

        if state == Leadership::Elected {
            let mut lost = raft.metrics();
            let written = tokio::select! {
                () = shutdown.cancelled() => return,
                written = raft.client_write(empty()) => written.is_ok(),
                // Raft may never complete a write that it proposed before it lost leadership.
                _ = lost.wait_for(|seen| seen.current_leader != Some(node_id) || seen.current_term != term) => false,
            };

            if written {
                served_term = Some(term);
                continue;
            }
        }

        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = metrics.changed() => if changed.is_err() { return },
            changed = silence.changed() => if changed.is_err() { return },
            Ok(()) = is_handing_over.changed() => (),
        }
    }
}

fn empty() -> Group {
    Group::new(GroupMessage::default().encode_to_vec().into())
}
