//! A tenant's open authorization requests, and the state of each. The `authorization` module makes the transitions.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use proofline_client::Permit;
use proofline_proto::v1;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use crate::answer::{Answer, Problem};

/// The authorization requests that are not completed.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    pub(crate) open: Mutex<HashMap<String, Arc<Open>>>,
    pub(crate) tried: Mutex<Option<Instant>>,
}

/// One open authorization request. A concurrent retry waits for the same response.
#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) fingerprint: [u8; 32],
    pub(crate) stage: Arc<tokio::sync::Mutex<Stage>>,
}

#[derive(Debug)]
pub(crate) enum Stage {
    Unanswered,
    /// Its entry has requested an approval.
    Waits(Answer, Box<Waits>),
    /// The call may run, and its outcome is awaited.
    Runs(Answer, Box<Run>),
    Over(Answer),
    /// The response is not stored: a retry is proposed anew.
    Again(Answer),
}

/// An allowed call whose outcome has not been reported.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) leave: Leave,
    /// After that its outcome is UNKNOWN.
    pub(crate) until: Instant,
    /// What was called, for what its result shows; not known after a restart.
    pub(crate) call: Option<(String, String, Value)>,
}

#[derive(Debug)]
pub(crate) enum Leave {
    Permit(Permit),
    /// The ledger was unreachable. Holds the queued intent.
    Unasked(Box<v1::Event>),
}

/// An authorization request that is ready to be proposed.
pub(crate) struct Pending {
    pub(crate) id: String,
    pub(crate) key: String,
    pub(crate) fingerprint: [u8; 32],
    pub(crate) event: v1::Event,
    pub(crate) arguments: Option<String>,
    pub(crate) call: Option<(String, String, Value)>,
}

/// A request that awaits approval, in the form in which it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Waits {
    pub(crate) index: u64,
    key: String,
    event: Vec<u8>,
    arguments: Option<String>,
}

impl Waits {
    pub(crate) fn new(index: u64, pending: &Pending) -> Self {
        Self { index, key: pending.key.clone(), event: pending.event.encode_to_vec(), arguments: pending.arguments.clone() }
    }

    /// Rebuilds the request, to propose it again.
    pub(crate) fn pending(&self, answer: &Answer, fingerprint: [u8; 32]) -> Result<Pending, Problem> {
        let event = v1::Event::decode(self.event.as_slice()).map_err(|error| Problem::away(error.to_string()))?;
        let (key, arguments) = (self.key.clone(), self.arguments.clone());
        Ok(Pending { id: answer.id.clone(), key, fingerprint, event, arguments, call: None })
    }
}
