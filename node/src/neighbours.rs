//! How the other members are: every node asks each of them once a second.
//!
//! From the answers a node learns what their clocks show, which directories are theirs, whose state differs from its own, and who
//! cannot call whom. A node that can be called and cannot call others follows and votes like any other, but it can never lead, and its
//! own log is the last one that anybody reads: so all of them say it.

mod divergence;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_proto::{
    peer::GetStatusResponse,
    v1::{Divergence, Unreached},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::divergence::DivergenceDetector;
use crate::{
    directories::Directories,
    moment::{Moment, unix_ns},
    peer::root_cause,
    peers::Peers,
    replica::{Progress, StateHistory},
};

const PERIOD: Duration = Duration::from_secs(1);
const ANSWER_WITHIN: Duration = Duration::from_millis(800);

/// What the last round of questions showed.
#[derive(Clone, Debug)]
pub struct Round {
    /// When it began.
    pub(crate) begun: Moment,
    /// By node, those that answered.
    pub(crate) answers: Arc<BTreeMap<u64, Answer>>,
    /// Members that did not answer twice in a row, and why.
    pub(crate) unreached: Arc<Vec<Unreached>>,
    /// Members whose state differs from this node's.
    pub(crate) diverged: Arc<Vec<Divergence>>,
}

/// What a member said.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) said: GetStatusResponse,
    /// By how much its clock is ahead of this one.
    pub(crate) offset_ns: i128,
    pub(crate) at: Instant,
}

impl Default for Round {
    fn default() -> Self {
        Self { begun: Moment::now(), answers: Arc::default(), unreached: Arc::default(), diverged: Arc::default() }
    }
}

/// Asks again and again until shutdown.
pub async fn ask(
    peers: Peers,
    directories: Directories,
    progress: watch::Receiver<Progress>,
    history: watch::Receiver<StateHistory>,
    rounds: watch::Sender<Round>,
    shutdown: CancellationToken,
) {
    let mut ticks = tokio::time::interval(PERIOD);
    let mut failed_before = BTreeSet::new();
    let (mut told, mut detector) = (Told::default(), DivergenceDetector::default());
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            _ = ticks.tick() => (),
        }
        let begun = Moment::now();
        let (mut answers, mut failed) = (BTreeMap::new(), BTreeMap::new());
        for (node, answer) in round(&peers).await {
            match answer {
                Ok(answer) => drop(answers.insert(node, answer)),
                Err(reason) => drop(failed.insert(node, reason)),
            }
        }
        let members = peers.members();
        detector.retain(|node| members.contains_key(&node));
        let diverged = Arc::new(compare_states(&mut detector, &answers, &history));
        let ids = members.into_keys().map(|node| (node, answers.get(&node).and_then(directory)));
        // Nobody is a member before Raft has said who is: nothing is forgotten for that.
        if ids.len() > 0
            && let Err(error) = directories.learn(ids)
        {
            tracing::warn!(%error, "cannot record the data directories of the members; trying again later");
        }
        let unreached = failed.iter().filter(|(node, _)| failed_before.contains(*node));
        let unreached: Vec<_> = unreached.map(|(node, reason)| Unreached { node_id: *node, reason: reason.clone() }).collect();
        told.tell(peers.node_id(), &answers, &unreached);
        told.tell_old(&answers, progress.borrow().apply_version);
        failed_before = failed.into_keys().collect();
        rounds.send_replace(Round { begun, answers: Arc::new(answers), unreached: Arc::new(unreached), diverged });
    }
}

/// Returns the members whose state differs from this node's, and logs each of them once.
fn compare_states(
    detector: &mut DivergenceDetector,
    answers: &BTreeMap<u64, Answer>,
    history: &watch::Receiver<StateHistory>,
) -> Vec<Divergence> {
    let known = detector.diverged();
    for (node, status) in answers.iter().filter_map(|(node, answer)| Some((node, answer.said.status.as_ref()?))) {
        detector.observe(*node, status, &history.borrow());
    }
    let diverged = detector.diverged();
    for new in diverged.iter().filter(|it| !known.contains(it)) {
        tracing::error!(
            node = new.node_id,
            log_index = new.applied_log_index,
            "a member's state differs from this node's; run `proofline status`"
        );
    }
    diverged
}

/// Returns the directory of a member that has some of the log: one without may have lost its disk.
fn directory(answer: &Answer) -> Option<String> {
    let has_log = answer.said.status.as_ref().is_some_and(|status| status.applied_log_index > 0);
    Some(answer.said.directory.clone()).filter(|id| has_log && !id.is_empty())
}

async fn round(peers: &Peers) -> Vec<(u64, Result<Answer, String>)> {
    let others = peers.members().into_keys().filter(|node| *node != peers.node_id());
    let asked = others.map(|node| async move {
        let before = unix_ns();
        let answer = match tokio::time::timeout(ANSWER_WITHIN, peers.status(node)).await {
            Ok(Ok(said)) => {
                let middle = i128::midpoint(before.into(), unix_ns().into());
                Ok(Answer { offset_ns: i128::from(said.clock_unix_ns) - middle, said, at: Instant::now() })
            }
            Ok(Err(status)) => Err(root_cause(&status)),
            Err(_) => Err(format!("no answer within {} ms", ANSWER_WITHIN.as_millis())),
        };
        (node, answer)
    });
    futures::future::join_all(asked).await
}

/// A member, and one that it cannot call.
type Pair = (u64, u64);

/// What was said in the log of who cannot call whom, so that it is said once.
#[derive(Debug, Default)]
struct Told {
    told: BTreeSet<Pair>,
    /// Of the round before: a node that has just started answers others before they know.
    seen: BTreeSet<Pair>,
    /// Members that go by older rules than the log.
    old: BTreeSet<u64>,
}

impl Told {
    /// Tells of members whose release does not know the apply version in force.
    fn tell_old(&mut self, answers: &BTreeMap<u64, Answer>, in_force: u32) {
        let is_old = |answer: &Answer| answer.said.status.as_ref().is_some_and(|status| status.apply_version_known.max(1) < in_force);
        let old: BTreeSet<u64> = answers.iter().filter(|(_, answer)| is_old(answer)).map(|(node, _)| *node).collect();
        for node in old.difference(&self.old) {
            tracing::error!(
                node,
                in_force,
                "a member runs a release that does not know the apply version in force: install a newer release there"
            );
        }
        self.old = old;
    }

    /// Tells of members that this node cannot call, and of those that answer and cannot call another one which does, too.
    fn tell(&mut self, node_id: u64, answers: &BTreeMap<u64, Answer>, unreached: &[Unreached]) {
        let own = unreached.iter().map(|of| (node_id, of));
        let theirs = answers.iter().flat_map(|(node, answer)| {
            let of_node = answer.said.status.iter().flat_map(|status| &status.unreached);
            let is_up = |of: &&Unreached| of.node_id == node_id || answers.contains_key(&of.node_id);
            of_node.filter(is_up).map(|of| (*node, of))
        });
        let now: BTreeMap<Pair, &str> = own.chain(theirs).map(|(node, of)| ((node, of.node_id), of.reason.as_str())).collect();
        let seen = std::mem::replace(&mut self.seen, now.keys().copied().collect());
        let lasting: BTreeMap<Pair, &str> = now.into_iter().filter(|(pair, _)| seen.contains(pair)).collect();
        for ((node, cannot_call), reason) in lasting.iter().filter(|(pair, _)| !self.told.contains(pair)) {
            if *node == node_id {
                tracing::warn!(node = cannot_call, reason, "this node cannot call another node");
            } else {
                tracing::warn!(node, cannot_call, reason, "a node cannot call another running node, so it cannot lead");
            }
        }
        for (node, called) in self.told.iter().filter(|pair| !lasting.contains_key(pair)) {
            tracing::info!(node, called, "a node can call the other node again, or one of them is gone");
        }
        self.told = lasting.into_keys().collect();
    }
}
