//! A streaming collector: many batches in flight, on streams that break when the leader changes.

use std::{collections::VecDeque, time::Duration};

use proofline_proto::v1;
use proofline_simulation::workload::{batches::SignedBatch, event::EventKind};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{
    WorkloadContext,
    attempt::{append_action, appended},
    collector::{BatchOutcome, Collector},
    connections::NodeConnection,
    definite_errors::write_outcome,
    identities::RegisteredLane,
};
use crate::history::{DetachedOperation, Outcome, Way};

/// The maximum number of batches in flight on one stream.
const WINDOW: usize = 16;
/// Batches after which a stream is ended in order, at least and at most.
const LENGTH: (u64, u64) = (20, 300);

pub(super) async fn run(stage: WorkloadContext, lane: RegisteredLane) {
    let mut collector = Collector::new(stage, lane);
    while !collector.context.is_stopping() {
        if !collector.chain.is_open() {
            collector.open().await;
            continue;
        }
        let left = collector.stream().await;
        collector.resolve(left).await;
        collector.context.pause(20).await;
    }
    collector.finish().await;
}

/// A batch that was sent into a stream.
type InFlightBatch = (SignedBatch, DetachedOperation);

impl Collector {
    /// Streams until the stream breaks or is long enough, and returns the batches of unknown fate,
    /// in order.
    async fn stream(&mut self) -> VecDeque<SignedBatch> {
        let seat = self.connections.any(&mut self.rng);
        let (sender, requests) = mpsc::channel(WINDOW);
        let mut ingest = seat.link.ingest_api();
        let call = ingest.append_stream(ReceiverStream::new(requests));
        let Ok(Ok(answer)) = tokio::time::timeout(self.context.attempt_time(), call).await else {
            return VecDeque::new();
        };
        let mut stream = OpenStream {
            receipts: answer.into_inner(),
            sender: Some(sender),
            in_flight: VecDeque::new(),
            connection: seat,
        };
        let mut to_send = self.rng.between(LENGTH.0, LENGTH.1);
        loop {
            if to_send == 0 || self.context.is_stopping() {
                stream.sender = None;
            }
            if stream.sender.is_none() && stream.in_flight.is_empty() {
                return VecDeque::new();
            }
            let rest = Duration::from_millis(
                self.rng
                    .below(self.context.shape.rest_ms_max.saturating_add(1)),
            );
            let has_room = stream.sender.is_some() && stream.in_flight.len() < WINDOW;
            tokio::select! {
                receipt = stream.receipt(self.context.attempt_time()), if !stream.in_flight.is_empty() => match receipt {
                    Ok(receipt) => self.acknowledge(&mut stream, &receipt).await,
                    Err(status) => return self.broken(stream, status).await,
                },
                () = tokio::time::sleep(rest), if has_room => {
                    to_send -= 1;
                    self.send(&mut stream).await;
                }
            }
        }
    }

    async fn send(&mut self, stream: &mut OpenStream) {
        let count = self.rng.between(1, self.context.shape.batch_events_max);
        let events = self.events(count, EventKind::Note);
        let Ok(Some(signed)) = self.chain.sign(events) else {
            return;
        };
        let operation = self
            .actor()
            .await
            .begin_detached(stream.connection.node, append_action(&signed, Way::Stream))
            .await;
        let request = v1::AppendRequest {
            batch: Some(signed.batch.clone()),
        };
        stream.in_flight.push_back((signed, operation));
        if let Some(sender) = &stream.sender {
            // A stream that broke says so by its receipts.
            let _ = sender.send(request).await;
        }
    }

    async fn acknowledge(&mut self, stream: &mut OpenStream, receipt: &v1::AppendResponse) {
        if let Some((_, operation)) = stream.in_flight.pop_front() {
            let actor = operation
                .end(Outcome::Ok {
                    answer: appended(receipt),
                })
                .await;
            self.take_back(actor);
        }
    }

    /// The first batch without a receipt is the one that was refused; the outcome of later ones is
    /// unknown.
    async fn broken(&mut self, stream: OpenStream, status: Status) -> VecDeque<SignedBatch> {
        let mut outcome = write_outcome(Err(status));
        let mut left = VecDeque::new();
        for (signed, operation) in stream.in_flight {
            let actor = operation.end(outcome).await;
            self.take_back(actor);
            left.push_back(signed);
            outcome = Outcome::Info {
                reason: "behind the end of a stream".to_owned(),
            };
        }
        left
    }

    /// Resolves the outcomes of batches, in order. Fenced batches go into the log under the next
    /// epoch.
    async fn resolve(&mut self, left: VecDeque<SignedBatch>) {
        let mut fenced = VecDeque::new();
        for signed in left {
            // A chain has no gaps: after a batch that is never appended, none is.
            if !fenced.is_empty() {
                fenced.push_back(signed);
                continue;
            }
            match self.settle(&signed, Way::Append).await {
                BatchOutcome::Acknowledged => {}
                BatchOutcome::Fenced => fenced.push_back(signed),
                BatchOutcome::Open => return self.chain.abandon(),
            }
        }
        if !fenced.is_empty() {
            self.open().await;
        }
        for signed in fenced {
            self.deliver(signed.events, Way::Append).await;
        }
    }
}

struct OpenStream {
    receipts: Streaming<v1::AppendResponse>,
    sender: Option<mpsc::Sender<v1::AppendRequest>>,
    in_flight: VecDeque<InFlightBatch>,
    connection: NodeConnection,
}

impl OpenStream {
    async fn receipt(&mut self, within: Duration) -> Result<v1::AppendResponse, Status> {
        match tokio::time::timeout(within, self.receipts.message()).await {
            Ok(Ok(Some(receipt))) => Ok(receipt),
            Ok(Ok(None)) => Err(Status::unknown("the stream ended before the receipt")),
            Ok(Err(status)) => Err(status),
            Err(_) => Err(Status::deadline_exceeded("no receipt in time")),
        }
    }
}
