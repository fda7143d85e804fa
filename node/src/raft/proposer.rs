//! Group commit: everything that queued up while the last group was in flight becomes the next Raft
//! entry.

use std::sync::Arc;

use openraft::{
    errors::ClientWriteError, impls::ProgressResponder, raft::ClientWriteResult,
    type_config::alias::OneshotReceiverOf,
};
use proofline_ledger::PreparedGroup;
use proofline_proto::peer::Group as GroupMessage;
use prost::Message as _;
use tokio::sync::{Semaphore, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::raft::{
    clock_guard::{ClockStatus, ClockVerdict, WallClock},
    inbox::{AppliedSubmission, InboxReceiver, SubmissionError, SubmissionGroup, SubmissionReply},
    leadership::{Leadership, wait_for_lease},
    replica::{Group, LogIndex, Machine, Raft, TypeConfig},
};

/// Receives the result of a Raft write.
type WriteReceiver = OneshotReceiverOf<TypeConfig, ClientWriteResult<TypeConfig>>;

/// The conditions that the proposer checks before it proposes.
#[derive(Clone, Debug)]
pub struct ProposalGates {
    /// Whether this node serves as the leader.
    pub leadership: watch::Receiver<Leadership>,
    /// Whether this node's clock agrees with its peers'.
    pub clock: watch::Receiver<ClockStatus>,
    /// The clock that timestamps groups.
    pub wall: WallClock,
}

impl ProposalGates {
    /// Returns why nothing may be proposed now, if so.
    fn closed(&self) -> Option<SubmissionError> {
        match (*self.leadership.borrow(), self.clock.borrow().now()) {
            (Leadership::Here, ClockVerdict::Agrees) => None,
            (Leadership::Here, ClockVerdict::Disagrees | ClockVerdict::Unknown) => {
                Some(SubmissionError::ClockNotTrusted)
            }
            (Leadership::NoQuorum, _) => Some(SubmissionError::NoQuorum),
            (Leadership::NoLeader | Leadership::Other(_) | Leadership::Elected, _) => {
                Some(SubmissionError::NotLeader)
            }
        }
    }
}

/// Groups in flight: while one is applied, the next is written and replicated.
const IN_FLIGHT_MAX: usize = 2;

/// Proposes groups until shutdown, in the order in which they were gathered.
pub async fn propose(
    raft: Raft<impl Machine>,
    mut inbox: InboxReceiver,
    mut gates: ProposalGates,
    shutdown: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let responders = TaskTracker::new();

    loop {
        // The permit comes first, so that the group includes what arrives while waiting for it.
        let next = async {
            let permit = Arc::clone(&permits).acquire_owned().await.ok()?;
            Some((permit, inbox.group().await?))
        };
        let next = tokio::select! {
            () = shutdown.cancelled() => break,
            next = next => next,
        };
        let Some((permit, gathered)) = next else {
            break;
        };

        tokio::select! {
            biased;
            () = wait_for_lease(&raft) => (),
            _ = gates.leadership.wait_for(|seen| *seen != Leadership::Here) => (),
        }
        if let Some(error) = gates.closed() {
            resolve_all(gathered.replies, error);
            continue;
        }

        let (group, replies) = timestamped_group(gathered, &gates.wall);
        let (responder, written) = ProgressResponder::complete_only();
        match raft.client_write_ff(group, Some(responder)).await {
            Ok(()) => {
                let leadership = gates.leadership.clone();
                responders.spawn(async move {
                    respond(written, replies, leadership).await;
                    drop(permit);
                });
            }
            Err(_) => resolve_all(replies, SubmissionError::FateUnknown),
        }
    }

    inbox.close();
    responders.close();
    responders.wait().await;
}

/// Builds a group from the queued submissions, with the current time.
fn timestamped_group(gathered: SubmissionGroup, wall: &WallClock) -> (Group, Vec<SubmissionReply>) {
    let SubmissionGroup {
        items,
        prepared,
        replies,
        ..
    } = gathered;
    let proposed = wall.now();

    let message = GroupMessage {
        proposed_unix_ns: proposed.0,
        items,
    };
    let bytes = message.encode_to_vec().into();
    let prepared = Arc::new(PreparedGroup {
        proposed,
        items: prepared,
    });
    (Group::with_prepared(bytes, prepared), replies)
}

/// Responds to a group's submissions. Raft drops the response to an entry that a snapshot overtook,
/// so the wait ends when this node loses leadership.
async fn respond(
    written: WriteReceiver,
    replies: Vec<SubmissionReply>,
    mut leadership: watch::Receiver<Leadership>,
) {
    let written = tokio::select! {
        written = written => written,
        _ = leadership.wait_for(|seen| *seen != Leadership::Here) => return resolve_all(replies, SubmissionError::FateUnknown),
    };

    match written {
        Ok(Ok(written)) => {
            let log_index = LogIndex(written.log_id.index);
            for (reply, outcome) in replies.into_iter().zip(written.data.into_vec()) {
                reply.resolve(Ok(AppliedSubmission { log_index, outcome }));
            }
        }
        // Raft returns this only before it appends.
        Ok(Err(ClientWriteError::ForwardToLeader(_))) => {
            resolve_all(replies, SubmissionError::NotLeader)
        }
        Ok(Err(_)) | Err(_) => resolve_all(replies, SubmissionError::FateUnknown),
    }
}

fn resolve_all(replies: Vec<SubmissionReply>, error: SubmissionError) {
    for reply in replies {
        reply.resolve(Err(error));
    }
}
