//! Lanes: the names in every batch, the signing key, and the position of the next batch in the
//! chain.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use proofline_proto::v1;
use proofline_verifier::{
    BatchDigest, SignedError, batch_signed_bytes, events_root, open_lane_signed_bytes,
};
use thiserror::Error;

use crate::connection::{client::Client, retry::CallError};

/// Number of lanes of a collector.
pub const LANES: u32 = 64;
/// Maximum number of events in a batch.
pub const BATCH_EVENTS_MAX: usize = 4_096;
/// Maximum total size of the events in a batch, in bytes.
pub const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum size of an event, in bytes.
pub const EVENT_BYTES_MAX: usize = 60_000;

const DIGEST_BYTES: usize = 32;

/// An error opening a lane or signing a batch.
#[derive(Debug, Error)]
pub enum LaneError {
    /// A name does not fit the signed layout.
    #[error(transparent)]
    Layout(#[from] SignedError),
    /// Too many events for one batch, or too many bytes of them.
    #[error(
        "the batch has {events} events and {bytes} bytes; the limits are {BATCH_EVENTS_MAX} \
         events and {BATCH_BYTES_MAX} bytes"
    )]
    TooLarge {
        /// Number of events.
        events: usize,
        /// Their total size.
        bytes: usize,
    },
    /// The ledger did not open the lane.
    #[error("the lane was not opened: {0}")]
    Call(#[from] CallError),
    /// The ledger's response has no 32-byte digest.
    #[error("the ledger opened the lane, but did not say where it continues")]
    NoHead,
    /// The system's random number generator failed.
    #[error("the system has no random numbers: {0}")]
    NoRandomness(getrandom::Error),
}

/// Names one collector's chain.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("lane {lane} of collector {collector_id:?} at {origin}")]
pub struct LaneName {
    /// Name of the ledger: the origin of its first log.
    pub origin: String,
    /// The collector's id.
    pub collector_id: String,
    /// The lane's number.
    pub lane: u32,
}

/// Numbers the openings of a lane; the ledger assigns it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub struct Epoch(pub u64);

/// Numbers the batches of an epoch, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub struct Sequence(pub u64);

/// The position of the next batch in a lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainPosition {
    /// Current epoch.
    pub epoch: Epoch,
    /// Sequence number of the next batch.
    pub sequence: Sequence,
    /// Digest of the batch before it.
    previous: [u8; DIGEST_BYTES],
    /// Epoch and sequence of that batch, as the ledger said when it opened the lane; zeros before
    /// the first.
    last: (Epoch, Sequence),
    /// Origin of the log in which the lane was opened; `None` is the first.
    successor: Option<Arc<str>>,
}

impl ChainPosition {
    /// Returns the first position of a new epoch, from the ledger's response to an open request.
    pub fn opened(answer: &v1::OpenLaneResponse) -> Option<Self> {
        let last = answer.last.as_ref()?;
        let previous = last.digest.as_slice().try_into().ok()?;
        let last = (Epoch(last.epoch), Sequence(last.sequence));

        Some(Self {
            epoch: Epoch(answer.epoch),
            sequence: Sequence(1),
            previous,
            last,
            successor: None,
        })
    }

    fn after(&self, signed: &BatchDigest) -> Self {
        let last = (self.epoch, self.sequence);
        Self {
            sequence: Sequence(self.sequence.0.saturating_add(1)),
            previous: *signed.as_bytes(),
            last,
            ..self.clone()
        }
    }

    pub(crate) fn successor(&self) -> Option<&str> {
        self.successor.as_deref()
    }

    /// Returns whether this batch, signed for `origin`, directly precedes this position.
    pub(crate) fn follows(&self, batch: &v1::Batch, origin: &str) -> bool {
        self.last == (Epoch(batch.epoch), Sequence(batch.sequence))
            && batch_signed_bytes(origin, &statement(batch)).is_ok_and(|signed| {
                *BatchDigest::from_signed_bytes(&signed).as_bytes() == self.previous
            })
    }

    /// Returns the epoch and sequence of the preceding batch; zeros before the first.
    pub fn last(&self) -> (Epoch, Sequence) {
        self.last
    }
}

/// Signs batches for one lane. It keeps no position: the caller must use each position only once.
#[derive(Clone)]
pub struct LaneSigner {
    name: LaneName,
    key: Arc<SigningKey>,
}

impl fmt::Debug for LaneSigner {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("LaneSigner")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl LaneSigner {
    /// Creates a signer with the collector's registered key.
    pub fn new(name: LaneName, key: Arc<SigningKey>) -> Self {
        Self { name, key }
    }

    /// Returns the same collector's signer for another lane.
    pub fn on_lane(&self, lane: u32) -> Self {
        Self {
            name: LaneName {
                lane,
                ..self.name.clone()
            },
            key: Arc::clone(&self.key),
        }
    }

    /// Returns the lane's name.
    pub fn name(&self) -> &LaneName {
        &self.name
    }

    /// Signs the batch at `at`, and returns it with the next position. An empty batch closes the
    /// epoch.
    pub fn sign(
        &self,
        at: &ChainPosition,
        events: Vec<Bytes>,
    ) -> Result<(v1::Batch, ChainPosition), LaneError> {
        let bytes = events.iter().map(Bytes::len).sum();
        if events.len() > BATCH_EVENTS_MAX || bytes > BATCH_BYTES_MAX {
            return Err(LaneError::TooLarge {
                events: events.len(),
                bytes,
            });
        }

        let mut batch = v1::Batch {
            public_key: self.public_key(),
            collector_id: self.name.collector_id.clone(),
            lane: self.name.lane,
            epoch: at.epoch.0,
            sequence: at.sequence.0,
            previous: at.previous.to_vec(),
            events,
            signature: Vec::new(),
        };

        let origin = at.successor().unwrap_or(&self.name.origin);
        let signed = batch_signed_bytes(origin, &statement(&batch))?;
        batch.signature = self.key.sign(&signed).to_vec();

        Ok((batch, at.after(&BatchDigest::from_signed_bytes(&signed))))
    }

    /// Opens the lane in the newest log, which fences every older epoch. Retries reuse the nonce,
    /// so the request is idempotent.
    pub async fn open(&self, client: &Client) -> Result<ChainPosition, LaneError> {
        self.open_with(client, new_nonce()?, &[]).await
    }

    pub(crate) async fn open_with(
        &self,
        client: &Client,
        nonce: [u8; 16],
        pseudonym_key: &[u8],
    ) -> Result<ChainPosition, LaneError> {
        loop {
            let logs = client.known_logs();
            let origin = logs.successor().unwrap_or(&self.name.origin);
            let request = v1::OpenLaneRequest {
                open: Some(v1::SignedOpenLane {
                    pseudonym_key: pseudonym_key.to_vec(),
                    ..self.opening(origin, nonce)?
                }),
            };
            let response = client.send(&request).await;

            // The request is signed for one log. If the client has learned of a successor
            // meanwhile, it must be signed again.
            if client.known_logs().successor() == logs.successor() {
                let opened = ChainPosition::opened(&response?).ok_or(LaneError::NoHead)?;
                return Ok(ChainPosition {
                    successor: logs.successor().map(Arc::from),
                    ..opened
                });
            }
        }
    }

    fn opening(&self, origin: &str, nonce: [u8; 16]) -> Result<v1::SignedOpenLane, LaneError> {
        let mut open = v1::SignedOpenLane {
            public_key: self.public_key(),
            collector_id: self.name.collector_id.clone(),
            lane: self.name.lane,
            nonce: nonce.to_vec(),
            ..Default::default()
        };

        let signed = open_lane_signed_bytes(origin, &open)?;
        open.signature = self.key.sign(&signed).to_vec();
        Ok(open)
    }

    pub(crate) fn public_key(&self) -> Vec<u8> {
        self.key.verifying_key().to_bytes().to_vec()
    }
}

pub(crate) fn new_nonce() -> Result<[u8; 16], LaneError> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).map_err(LaneError::NoRandomness)?;
    Ok(nonce)
}

/// Returns the signed statement's fields for a batch.
fn statement(batch: &v1::Batch) -> v1::BatchStatement {
    v1::BatchStatement {
        public_key: batch.public_key.clone(),
        collector_id: batch.collector_id.clone(),
        lane: batch.lane,
        epoch: batch.epoch,
        sequence: batch.sequence,
        previous: batch.previous.clone(),
        event_count: u32::try_from(batch.events.len()).unwrap_or(u32::MAX),
        events_root: proofline_verifier::TreeHash::as_bytes(&events_root(&batch.events)).to_vec(),
        signature: Vec::new(),
    }
}

/// A lane whose chain is only in memory, for load generators and tests. Unacknowledged batches are
/// lost with the process; use [`crate::Collector`] for events that matter.
#[derive(Debug)]
pub struct VolatileLane {
    signer: LaneSigner,
    next: ChainPosition,
}

impl VolatileLane {
    /// Opens the lane.
    pub async fn open(client: &Client, signer: LaneSigner) -> Result<Self, LaneError> {
        let next = signer.open(client).await?;
        Ok(Self { signer, next })
    }

    /// Continues a chain at a known position.
    pub fn at(signer: LaneSigner, next: ChainPosition) -> Self {
        Self { signer, next }
    }

    /// Returns the position of the next batch.
    pub fn next(&self) -> &ChainPosition {
        &self.next
    }

    /// Signs the next batch. An empty batch closes the epoch.
    ///
    /// # Errors
    /// [`LaneError::TooLarge`] and [`LaneError::Layout`]; the position is not consumed then.
    pub fn sign(&mut self, events: Vec<Bytes>) -> Result<v1::Batch, LaneError> {
        let (batch, next) = self.signer.sign(&self.next, events)?;
        self.next = next;
        Ok(batch)
    }
}

#[cfg(test)]
mod tests;
