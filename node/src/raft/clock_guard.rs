//! The clock guard: a node whose clock disagrees with its peers' accepts no writes and steps down
//! as leader.
//!
//! Committed time never goes backwards, so one write under a clock that is a year ahead would
//! freeze time for a year. A verdict is valid only until this clock follows a step; then the skew
//! is measured again. A large step is held back (`time.rs`), unless the other voters show that it
//! is a correction.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_ledger::UnixNanos;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use crate::time::unix_ns;
use crate::{
    raft::{
        peer_client::Peers,
        peer_monitor::ProbeRound,
        replica::{Progress, Raft},
    },
    time::{self, CLOCK_SKEW_MAX_NS, ClockInstant},
};

/// Older measurements are stale.
const SAMPLE_TTL: Duration = Duration::from_secs(10);

/// What the last measurement showed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClockVerdict {
    /// Too few voters responded recently.
    #[default]
    Unknown,
    /// This clock is within five seconds of the median.
    Agrees,
    /// It is not.
    Disagrees,
}

/// A verdict and when it was reached.
#[derive(Clone, Copy, Debug)]
pub struct ClockStatus {
    verdict: ClockVerdict,
    at: ClockInstant,
    /// By how much the median of the voters' clocks was ahead of this one.
    median_ns: Option<i128>,
}

impl Default for ClockStatus {
    fn default() -> Self {
        Self::judged(ClockVerdict::default())
    }
}

impl ClockStatus {
    /// Returns a verdict dated now.
    pub fn judged(verdict: ClockVerdict) -> Self {
        Self {
            verdict,
            at: ClockInstant::now(),
            median_ns: None,
        }
    }

    /// Returns how far this clock was ahead of the median; `None` if too few voters responded.
    #[expect(clippy::cast_precision_loss, reason = "a gauge")]
    pub(crate) fn offset_s(&self) -> Option<f64> {
        self.median_ns.map(|median| (-median) as f64 / 1e9)
    }

    /// Returns the current verdict: a clock that was stepped since the measurement is not trusted.
    pub fn now(&self) -> ClockVerdict {
        self.at(ClockInstant::now())
    }

    fn at(&self, now: ClockInstant) -> ClockVerdict {
        if self.at.was_stepped_before(now) {
            ClockVerdict::Disagrees
        } else {
            self.verdict
        }
    }
}

/// One measurement of a peer's clock offset.
#[derive(Clone, Copy, Debug)]
struct ClockOffsetSample {
    offset_ns: i128,
    at: Instant,
}

/// The time source for group timestamps: the system clock in a node, a fake one in a simulation.
/// Clones share the source.
#[derive(Clone, derive_more::Debug)]
#[debug("WallClock({})", self.now().0)]
pub struct WallClock(Arc<dyn Fn() -> UnixNanos + Send + Sync>);

impl WallClock {
    /// Returns this machine's clock.
    pub fn machine() -> Self {
        Self::from_source(|| UnixNanos(unix_ns()))
    }

    /// Creates a clock from a function.
    pub fn from_source(source: impl Fn() -> UnixNanos + Send + Sync + 'static) -> Self {
        Self(Arc::new(source))
    }

    /// Returns the current time.
    pub fn now(&self) -> UnixNanos {
        (self.0)()
    }
}

/// Compares this clock with the other voters' after each probe round, until shutdown.
pub async fn guard(
    peers: Peers,
    mut rounds: watch::Receiver<ProbeRound>,
    progress: watch::Receiver<Progress>,
    reading: watch::Sender<ClockStatus>,
    shutdown: CancellationToken,
) {
    let mut offsets = BTreeMap::new();
    let mut before = ClockInstant::now();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = rounds.changed() => if changed.is_err() { return },
        }
        let voters = peers.voters();
        let ProbeRound {
            begun: at,
            responses: answers,
            ..
        } = rounds.borrow_and_update().clone();
        if std::mem::replace(&mut before, at).was_stepped_before(at) {
            tracing::warn!("this machine's clock was set: measuring the other clocks again");
            offsets.clear();
        }
        offsets.extend(answers.iter().map(|(node, answer)| {
            (
                *node,
                ClockOffsetSample {
                    offset_ns: answer.offset_ns,
                    at: answer.at,
                },
            )
        }));
        offsets.retain(|node_id, measured: &mut ClockOffsetSample| {
            voters.contains(node_id) && measured.at.elapsed() < SAMPLE_TTL
        });
        let seen: Vec<i128> = offsets
            .values()
            .map(|measured| measured.offset_ns)
            .collect();
        reading.send_replace(ClockStatus {
            verdict: judge(&seen, voters.len()),
            at,
            median_ns: median(&seen, voters.len()),
        });

        let committed_ns = i128::from(progress.borrow().last_committed.0) - i128::from(unix_ns());
        if time::held_step_ns().is_some_and(|step| {
            is_correction(step, &seen, voters.len(), committed_ns) && time::accept_step(step)
        }) {
            tracing::info!(
                "this machine's clock was set to the time of the other voters: following it"
            );
        }
    }
}

/// Steps down and stays out of elections while this node's clock is skewed, so that another node
/// can lead.
pub async fn step_down_on_skew(
    raft: Raft,
    mut reading: watch::Receiver<ClockStatus>,
    shutdown: CancellationToken,
) {
    let mut stands_aside = false;
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = reading.changed() => if changed.is_err() { return },
        }

        let verdict = reading.borrow_and_update().now();
        let disagrees = verdict == ClockVerdict::Disagrees;
        // Too few responses say nothing about this clock: keep the current state.
        if verdict == ClockVerdict::Unknown || disagrees == stands_aside {
            continue;
        }

        stands_aside = disagrees;
        if disagrees {
            tracing::error!(
                "this node's clock differs from the other voters' by more than 5 s: it accepts no \
                 writes and steps down as leader"
            );
        } else {
            tracing::info!("this node's clock agrees with the other voters' again");
        }

        // Without heartbeats the others elect one of themselves; until they do, this node refuses
        // every write.
        raft.runtime_config().heartbeat(!disagrees);
        raft.runtime_config().elect(!disagrees);
    }
}

/// Returns whether a step leads to the time that the other voters keep. One of them suffices for a
/// step back that does not lead before the committed time, which is `committed_ns` ahead of this
/// clock.
fn is_correction(step_ns: i128, offsets: &[i128], voters: usize, committed_ns: i128) -> bool {
    let agreeing = offsets
        .iter()
        .filter(|offset| (**offset - step_ns).abs() <= CLOCK_SKEW_MAX_NS)
        .count();
    agreeing
        > if (committed_ns - CLOCK_SKEW_MAX_NS..0).contains(&step_ns) {
            0
        } else {
            voters / 2
        }
}

/// Judges the offsets of the other voters' clocks against this one, whose own offset is 0.
fn judge(offsets: &[i128], voters: usize) -> ClockVerdict {
    match median(offsets, voters) {
        None => ClockVerdict::Unknown,
        Some(median) if median.abs() <= CLOCK_SKEW_MAX_NS => ClockVerdict::Agrees,
        Some(_) => ClockVerdict::Disagrees,
    }
}

fn median(offsets: &[i128], voters: usize) -> Option<i128> {
    if offsets.len() < voters / 2 {
        return None;
    }
    let mut all = offsets.to_vec();
    all.push(0);
    all.sort_unstable();
    let middle = all.len() / 2;
    let upper = all.get(middle).copied().unwrap_or(0);
    let lower = if all.len().is_multiple_of(2) {
        all.get(middle.saturating_sub(1)).copied().unwrap_or(0)
    } else {
        upper
    };
    Some(i128::midpoint(lower, upper))
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: i128 = 31_536_000_000_000_000;

    #[test]
    fn clock_set_after_its_check_is_not_trusted() {
        let judged = ClockInstant::now();
        let reading = ClockStatus {
            verdict: ClockVerdict::Agrees,
            at: judged,
            median_ns: None,
        };
        let after = |ran: u64, shown: i128| ClockInstant {
            monotonic: judged.monotonic + Duration::from_secs(ran),
            wall_ns: judged.wall_ns + shown,
        };
        assert_eq!(reading.at(after(9, 9_000_000_000)), ClockVerdict::Agrees);
        assert_eq!(reading.at(after(1, YEAR)), ClockVerdict::Disagrees);
        assert_eq!(reading.at(after(1, -YEAR)), ClockVerdict::Disagrees);
        assert_eq!(
            reading.at(after(20, 9_000_000_000)),
            ClockVerdict::Disagrees
        );
    }

    #[test]
    fn one_skewed_clock_never_blocks_the_others() {
        assert_eq!(judge(&[0, YEAR], 3), ClockVerdict::Agrees);
        assert_eq!(judge(&[-YEAR, 0], 3), ClockVerdict::Agrees);
    }

    #[test]
    fn skewed_node_accepts_nothing() {
        assert_eq!(judge(&[-YEAR, -YEAR], 3), ClockVerdict::Disagrees);
        assert_eq!(judge(&[YEAR, YEAR + 1], 3), ClockVerdict::Disagrees);
    }

    #[test]
    fn two_disagreeing_clocks_are_not_trusted() {
        assert_eq!(judge(&[YEAR], 3), ClockVerdict::Disagrees);
        assert_eq!(judge(&[9_000_000_000], 3), ClockVerdict::Agrees);
    }

    #[test]
    fn step_is_followed_only_toward_peer_time() {
        assert!(
            !is_correction(YEAR, &[0, 0], 3, -YEAR)
                && !is_correction(-YEAR, &[0, 0], 3, -YEAR)
                && !is_correction(YEAR, &[], 1, -YEAR)
        );
        assert!(
            !is_correction(YEAR, &[YEAR, 0], 3, -YEAR),
            "one node has started under the wrong clock"
        );
        assert!(
            is_correction(YEAR, &[YEAR, YEAR], 3, -YEAR)
                && is_correction(-YEAR, &[-YEAR], 3, -YEAR)
        );
        assert!(
            !is_correction(-YEAR, &[-YEAR, 0], 3, 0),
            "one node has started under a clock that is behind the ledger"
        );
    }

    #[test]
    fn verdict_is_unknown_without_a_majority() {
        assert_eq!(judge(&[], 3), ClockVerdict::Unknown);
        assert_eq!(judge(&[0], 5), ClockVerdict::Unknown);
        assert_eq!(judge(&[], 1), ClockVerdict::Agrees);
    }
}
