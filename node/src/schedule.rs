//! When a background task does its next round of work: periodically in a server, and on request in
//! the test kit.

use std::time::Duration;

use tokio::{
    sync::{mpsc, oneshot},
    time::{Interval, MissedTickBehavior},
};

/// The source of a task's rounds.
#[derive(Debug)]
pub struct Schedule(Source);

#[derive(Debug)]
enum Source {
    Periodic(Interval),
    OnRequest(mpsc::Receiver<Round>),
}

/// Whether rounds come by themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cadence {
    Periodic,
    OnRequest,
}

/// One round of work. It is over when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Round {
    _requester: Option<oneshot::Sender<()>>,
}

/// Requests the rounds of a [`Schedule`].
#[derive(Clone, Debug)]
pub struct Trigger(mpsc::Sender<Round>);

impl Schedule {
    /// The first round is due at once. A late round delays the following ones.
    pub fn every(period: Duration) -> Self {
        let mut interval = tokio::time::interval(period);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self(Source::Periodic(interval))
    }

    /// No round is due until the trigger requests one.
    pub fn on_request() -> (Self, Trigger) {
        let (requests, received) = mpsc::channel(1);
        (Self(Source::OnRequest(received)), Trigger(requests))
    }

    pub(crate) fn cadence(&self) -> Cadence {
        match self.0 {
            Source::Periodic(_) => Cadence::Periodic,
            Source::OnRequest(_) => Cadence::OnRequest,
        }
    }

    /// `None` if rounds come on request.
    pub(crate) fn period(&self) -> Option<Duration> {
        match &self.0 {
            Source::Periodic(interval) => Some(interval.period()),
            Source::OnRequest(_) => None,
        }
    }

    /// Waits until a round is due. Cancel safe.
    pub(crate) async fn next(&mut self) -> Round {
        match &mut self.0 {
            Source::Periodic(interval) => {
                interval.tick().await;
                Round::default()
            }
            Source::OnRequest(requests) => match requests.recv().await {
                Some(round) => round,
                None => std::future::pending().await,
            },
        }
    }
}

impl Trigger {
    /// Requests a round, and waits until it is over. Returns `false` if the task has ended.
    pub async fn run(&self) -> bool {
        let (requester, over) = oneshot::channel();
        if self
            .0
            .send(Round {
                _requester: Some(requester),
            })
            .await
            .is_err()
        {
            return false;
        }

        // Nothing is sent: the end of the round closes the channel.
        drop(over.await);
        !self.0.is_closed()
    }
}
