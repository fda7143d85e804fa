//! Watchers: each follows the log or the containments through one node, and resumes at another when
//! the stream breaks.

use proofline_proto::v1;
use proofline_verifier::{LogHash, TreeHash as _};
use tokio::task::JoinSet;
use tonic::Status;

use super::{
    WorkloadContext,
    connections::{NodeConnection, NodeConnections},
    definite_errors::read_outcome,
};
use crate::{
    history::{Action, Actor, Answer, Observed, OpenOperation, Run},
    random::Random,
};

/// How long a stream is followed before it is left for another node, at least and at most.
const STAY_MS: (u64, u64) = (3_000, 20_000);

pub(super) fn spawn(tasks: &mut JoinSet<()>, stage: &WorkloadContext, reach: &NodeConnections) {
    for place in 0..reach.seats().len() {
        for follows in [WatchKind::Entries, WatchKind::Containment] {
            tasks.spawn(run(stage.clone(), reach.clone(), place, follows));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WatchKind {
    Entries,
    Containment,
}

async fn run(stage: WorkloadContext, reach: NodeConnections, number: usize, follows: WatchKind) {
    let mut watcher = Watcher {
        rng: Random::new(stage.seed, &format!("watcher {number} {follows:?}")),
        actor: stage.recorder.actor(),
        next: 0,
        follows,
        context: stage,
    };
    // Each watcher starts at a different node, so that every node is watched.
    for seat in reach.seats().iter().cycle().skip(number) {
        if watcher.context.is_stopping() {
            return;
        }
        watcher.follow(seat).await;
        watcher.context.pause(100).await;
    }
}

struct Watcher {
    context: WorkloadContext,
    actor: Actor,
    rng: Random,
    /// Everything below it was seen.
    next: u64,
    follows: WatchKind,
}

impl Watcher {
    async fn follow(&mut self, seat: &NodeConnection) {
        let stay = self.rng.between(STAY_MS.0, STAY_MS.1);
        let from = self.next;
        let action = match self.follows {
            WatchKind::Entries => Action::Tail { from },
            WatchKind::Containment => Action::WatchContainment { from },
        };
        let open = self.actor.begin(seat.node, action).await;
        let mut seen = StreamProgress {
            open: &open,
            next: &mut self.next,
        };
        let stream = async {
            match self.follows {
                WatchKind::Entries => seen.entries(seat).await,
                WatchKind::Containment => seen.changes(seat, &self.context.tenant).await,
            }
        };
        let ended = tokio::select! {
            status = stream => Err(status),
            () = self.context.pause(stay) => Ok(Answer::Ended { why: "left".to_owned() }),
        };
        open.end(read_outcome(ended)).await;
    }
}

struct StreamProgress<'a, 'b> {
    open: &'a OpenOperation<'b>,
    next: &'a mut u64,
}

impl StreamProgress<'_, '_> {
    /// Follows entries until the stream ends, and says how.
    async fn entries(&mut self, seat: &NodeConnection) -> Status {
        let request = v1::ReadEntriesRequest {
            from_index: *self.next,
            limit: 0,
            follow: true,
        };
        let mut stream = match seat.link.audit_api().read_entries(request).await {
            Ok(stream) => stream.into_inner(),
            Err(status) => return status,
        };
        loop {
            match stream.message().await {
                Ok(Some(chunk)) => {
                    let leaves: Vec<LogHash> = chunk
                        .entries
                        .iter()
                        .map(|entry| LogHash::leaf(entry))
                        .collect();
                    let run = Run::over(chunk.first_index, leaves.iter().map(LogHash::as_bytes));
                    self.open.observe(Observed::Entries(run)).await;
                    *self.next = run.end();
                }
                Ok(None) => return Status::ok("the node ended the stream"),
                Err(status) => return status,
            }
        }
    }

    async fn changes(&mut self, seat: &NodeConnection, tenant: &str) -> Status {
        let request = v1::WatchContainmentRequest {
            tenant_id: tenant.to_owned(),
            from_index: *self.next,
        };
        let mut stream = match seat.link.control_api().watch_containment(request).await {
            Ok(stream) => stream.into_inner(),
            Err(status) => return status,
        };
        loop {
            let change = match stream.message().await {
                Ok(Some(change)) => change,
                Ok(None) => return Status::ok("the node ended the stream"),
                Err(status) => return status,
            };
            let next = change.next_index;
            let what = match change.containment {
                Some(containment) => Observed::Change {
                    index: change.index,
                    next,
                    containment: containment.containment_id,
                },
                None => Observed::Beat { next },
            };
            self.open.observe(what).await;
            *self.next = next;
        }
    }
}
