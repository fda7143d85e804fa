//! A collector that sends the same batch to several nodes at once until one responds, and reopens
//! its lane at awkward moments.

use std::{collections::VecDeque, time::Duration};

use proofline_simulation::workload::{
    batches::{LaneChain, SignedBatch},
    event::{EventGenerator, EventKind, GeneratedEvent},
};
use tokio::{sync::mpsc, task::JoinSet, time::Instant};

use super::{
    WorkloadContext,
    attempt::{append, equivocate, head, nonce, open_lane, timed},
    connections::{NodeConnection, NodeConnections},
    definite_errors::read_outcome,
    identities::RegisteredLane,
};
use crate::{
    history::{Action, Actor, Answer, Outcome, Way},
    random::Random,
};
use proofline_proto::v1;
use proofline_util::clock;

/// Attempts of earlier batches that may still be in flight.
const STRAGGLERS_MAX: usize = 12;
/// Batches that are remembered, to be sent again much later.
const REMEMBERED_MAX: usize = 64;
/// How long a batch is still tried after everything is to end.
const LAST_TRIES: Duration = Duration::from_secs(10);

/// One of so many rounds of nothing but refusals is the last.
const GIVES_UP_ONE_OF: u64 = 3;

/// The outcome of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchOutcome {
    /// It is in the log.
    Acknowledged,
    /// It is not in the log and never will be.
    Fenced,
    /// Everything ended before an answer came, or it was refused and given up.
    Open,
}

pub(super) struct Collector {
    pub(super) context: WorkloadContext,
    pub(super) chain: LaneChain,
    pub(super) connections: NodeConnections,
    pub(super) rng: Random,
    maker: EventGenerator,
    idle: Vec<Actor>,
    tries: JoinSet<Actor>,
    remembered: VecDeque<(SignedBatch, Way)>,
}

pub(super) async fn run(stage: WorkloadContext, lane: RegisteredLane) {
    let mut collector = Collector::new(stage, lane);
    while !collector.context.is_stopping() {
        collector.step().await;
        let rest = collector
            .rng
            .below(collector.context.shape.rest_ms_max.saturating_add(1));
        collector.context.pause(rest).await;
    }
    collector.finish().await;
}

impl Collector {
    pub(super) fn new(stage: WorkloadContext, lane: RegisteredLane) -> Self {
        let name = lane.chain.id.collector.clone();
        Self {
            rng: Random::new(stage.seed, &name),
            maker: EventGenerator::new(
                stage.seed,
                &name,
                lane.chain.id.lane,
                &stage.tenant,
                stage.shape.payload_bytes_max,
            ),
            chain: lane.chain,
            connections: lane.connections,
            idle: Vec::new(),
            tries: JoinSet::new(),
            remembered: VecDeque::new(),
            context: stage,
        }
    }

    async fn step(&mut self) {
        if !self.chain.is_open() {
            return self.open().await;
        }
        match self.rng.below(100) {
            0..2 => self.race_an_opening().await,
            2..3 => {
                self.deliver(Vec::new(), Way::Append).await;
            }
            3..8 => self.send_again().await,
            8..9 => self.equivocate().await,
            9..14 => self.read_head().await,
            14..24 => {
                let events = self.events(1, EventKind::Intent);
                self.deliver(events, Way::Propose).await;
            }
            _ => {
                let count = self.rng.between(1, self.context.shape.batch_events_max);
                let events = self.events(count, EventKind::Note);
                self.deliver(events, Way::Append).await;
            }
        }
    }

    pub(super) fn events(&mut self, count: u64, kind: EventKind) -> Vec<GeneratedEvent> {
        let session = |lot: &mut Random| self.context.families.session(lot);
        (0..count)
            .map(|_| {
                self.maker.make(
                    clock::now_unix_ns(),
                    kind,
                    &session(&mut self.rng),
                    &mut self.rng,
                )
            })
            .collect()
    }

    /// Sees events into the log, under whichever epoch takes them. No events close the epoch.
    pub(super) async fn deliver(&mut self, events: Vec<GeneratedEvent>, way: Way) {
        loop {
            let Ok(Some(signed)) = self.chain.sign(events.clone()) else {
                return;
            };
            match self.settle(&signed, way).await {
                BatchOutcome::Acknowledged => return self.remember(signed, way),
                BatchOutcome::Open => return self.chain.abandon(),
                // A batch that closes an epoch which is closed has nothing left to say.
                BatchOutcome::Fenced if events.is_empty() => return,
                BatchOutcome::Fenced => self.open().await,
            }
        }
    }

    fn remember(&mut self, signed: SignedBatch, way: Way) {
        self.remembered.push_back((signed, way));
        if self.remembered.len() > REMEMBERED_MAX {
            self.remembered.pop_front();
        }
    }

    /// Sends one batch to one, two or three nodes at once, and retries until its outcome is known.
    pub(super) async fn settle(&mut self, signed: &SignedBatch, way: Way) -> BatchOutcome {
        let (mut until, mut is_refused) = (None, true);
        loop {
            let count = self.rng.one_of(&[1, 1, 1, 2, 2, 3]).copied().unwrap_or(1);
            let seats = self.connections.several(count, &mut self.rng);
            let mut answers = self.launch(signed, way, seats).await;
            while let Some(outcome) = answers.recv().await {
                match outcome {
                    Outcome::Ok { .. } => return BatchOutcome::Acknowledged,
                    Outcome::Fail { for_good: true, .. } => return BatchOutcome::Fenced,
                    Outcome::Fail { .. } => {}
                    Outcome::Info { .. } => is_refused = false,
                }
            }
            // A batch that was definitely refused in every attempt may be abandoned: then it must
            // never be in the log.
            if is_refused && self.rng.below(GIVES_UP_ONE_OF) == 0 {
                return BatchOutcome::Open;
            }
            if self.context.is_stopping()
                && Instant::now() > *until.get_or_insert_with(|| Instant::now() + LAST_TRIES)
            {
                return BatchOutcome::Open;
            }
            tokio::time::sleep(Duration::from_millis(self.rng.between(30, 200))).await;
        }
    }

    /// Starts one attempt at each of these nodes.
    async fn launch(
        &mut self,
        signed: &SignedBatch,
        way: Way,
        seats: Vec<NodeConnection>,
    ) -> mpsc::Receiver<Outcome> {
        let (sender, answers) = mpsc::channel(seats.len());
        for seat in seats {
            let mut actor = self.actor().await;
            let (stage, signed, sender) = (self.context.clone(), signed.clone(), sender.clone());
            self.tries.spawn(async move {
                let outcome = append(&stage, &mut actor, &seat, &signed, way).await;
                // The receiver is gone if another node responded first.
                let _ = sender.send(outcome).await;
                actor
            });
        }
        answers
    }

    /// Takes a process that has nothing open.
    pub(super) async fn actor(&mut self) -> Actor {
        while let Some(ended) = self.tries.try_join_next() {
            self.idle.extend(ended);
        }
        while self.tries.len() > STRAGGLERS_MAX {
            self.idle
                .extend(self.tries.join_next().await.and_then(Result::ok));
        }
        self.idle
            .pop()
            .unwrap_or_else(|| self.context.recorder.actor())
    }

    pub(super) fn take_back(&mut self, actor: Actor) {
        self.idle.push(actor);
    }

    /// Opens the lane, by one opening that is sent again until it is answered.
    pub(super) async fn open(&mut self) {
        let nonce = nonce(&mut self.rng);
        let Some(open) = self.chain.opening(nonce) else {
            return;
        };
        while !self.context.is_stopping() {
            let seat = self.connections.any(&mut self.rng);
            let mut actor = self.actor().await;
            let answer = open_lane(
                &self.context,
                &mut actor,
                &seat,
                &self.chain.id,
                open.clone(),
                nonce,
            )
            .await;
            self.take_back(actor);
            if let Some(answer) = answer {
                return self.chain.opened(&answer);
            }
            self.context.pause(100).await;
        }
        self.chain.abandon();
    }

    /// Opens the lane anew while a batch of the old epoch is on its way: it must be in the log
    /// once, or never.
    async fn race_an_opening(&mut self) {
        let count = self.rng.between(1, self.context.shape.batch_events_max);
        let events = self.events(count, EventKind::Note);
        let Ok(Some(signed)) = self.chain.sign(events.clone()) else {
            return;
        };
        let seats = self.connections.several(2, &mut self.rng);
        let answers = self.launch(&signed, Way::Append, seats).await;
        self.open().await;
        drop(answers);
        match self.settle(&signed, Way::Append).await {
            BatchOutcome::Acknowledged => self.remember(signed, Way::Append),
            BatchOutcome::Fenced if self.chain.is_open() => self.deliver(events, Way::Append).await,
            BatchOutcome::Fenced | BatchOutcome::Open => self.chain.abandon(),
        }
    }

    /// Sends a batch again that was acknowledged some time ago: the answer must be the first one.
    async fn send_again(&mut self) {
        let place = self.rng.index_below(self.remembered.len());
        let Some((signed, way)) = self.remembered.get(place).cloned() else {
            return;
        };
        let seat = self.connections.any(&mut self.rng);
        drop(self.launch(&signed, way, vec![seat]).await);
    }

    /// Signs a second batch at a position where one was acknowledged. The log must record the
    /// equivocation.
    async fn equivocate(&mut self) {
        let place = self.rng.index_below(self.remembered.len());
        let Some(first) = self.remembered.get(place).map(|(signed, _)| signed.clone()) else {
            return;
        };
        let events = self.events(1, EventKind::Note);
        let Ok(second) = self.chain.sign_again(&first, events) else {
            return;
        };
        let (seat, mut actor) = (self.connections.any(&mut self.rng), self.actor().await);
        equivocate(&self.context, &mut actor, &seat, &second).await;
        self.take_back(actor);
    }

    async fn read_head(&mut self) {
        let seat = self.connections.any(&mut self.rng);
        let mut actor = self.actor().await;
        let open = actor
            .begin(
                seat.node,
                Action::Head {
                    lane: self.chain.id.clone(),
                },
            )
            .await;
        let mut ingest = seat.link.ingest_api();
        let request = v1::GetCollectorHeadRequest {
            collector_id: self.chain.id.collector.clone(),
            lane: self.chain.id.lane,
        };
        let answer = timed(
            self.context.attempt_time(),
            ingest.get_collector_head(request),
        )
        .await;
        open.end(read_outcome(answer.map(|answer| Answer::Head {
            epoch: answer.epoch,
            last: head(answer.last.as_ref()),
        })))
        .await;
        self.take_back(actor);
    }

    /// Waits for the attempts that are still in flight.
    pub(super) async fn finish(mut self) {
        while self.tries.join_next().await.is_some() {}
    }
}
