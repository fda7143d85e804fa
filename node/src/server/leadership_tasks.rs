//! Starts the tasks that determine whether this node leads.

use proofline_daemon::Supervisor;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    context::NodeContext,
    raft::{
        check_quorum,
        clock_guard::{self, ClockStatus},
        leadership::{self, Leadership},
        peer_monitor::{self, ProbeRound},
    },
};

/// The channels that publish leadership, and the inputs that determine it.
pub(super) struct LeadershipChannels {
    pub(super) leadership: watch::Sender<Leadership>,
    pub(super) clock: watch::Sender<ClockStatus>,
    pub(super) rounds: watch::Sender<ProbeRound>,
}

impl LeadershipChannels {
    /// Starts the tasks that poll peers, compare clocks, track the leader, and run elections.
    /// Returns the flag for a handover.
    pub(super) fn start(
        self,
        context: &NodeContext,
        tasks: &Supervisor,
        core: &CancellationToken,
    ) -> watch::Sender<bool> {
        let Self {
            leadership,
            clock,
            rounds,
        } = self;

        let (handover, is_handing_over) = watch::channel(false);
        tasks.spawn_graceful(
            "leadership",
            leadership::follow(
                context.raft.clone(),
                is_handing_over,
                leadership,
                core.clone(),
            ),
        );

        tasks.spawn_graceful(
            "peer monitor",
            peer_monitor::probe_peers(
                context.peers.clone(),
                context.directories.clone(),
                context.progress.clone(),
                context.history.clone(),
                rounds,
                core.clone(),
            ),
        );
        tasks.spawn_graceful(
            "clock guard",
            clock_guard::guard(
                context.peers.clone(),
                context.neighbours.clone(),
                context.progress.clone(),
                clock,
                core.clone(),
            ),
        );

        // A node with a skewed clock neither leads nor campaigns.
        tasks.spawn_graceful(
            "clock skew",
            clock_guard::step_down_on_skew(
                context.raft.clone(),
                context.clock.clone(),
                core.clone(),
            ),
        );

        tasks.spawn_graceful(
            "quorum check",
            check_quorum::step_down_without_quorum(context.raft.clone(), core.clone()),
        );

        handover
    }
}
