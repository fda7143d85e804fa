//! A tenant's open questions, and the stage of each. `asking.rs` takes them from one stage to the next.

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

/// The questions that are not over.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    pub(crate) open: Mutex<HashMap<String, Arc<Open>>>,
    pub(crate) tried: Mutex<Option<Instant>>,
}

/// One question. Who asks it again waits for the same answer.
#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) fingerprint: [u8; 32],
    pub(crate) stage: Arc<tokio::sync::Mutex<Stage>>,
}

#[derive(Debug)]
pub(crate) enum Stage {
    Unanswered,
    /// For an approval of what its entry asks.
    Waits(Answer, Box<Waits>),
    /// The call may run, and its outcome is awaited.
    Runs(Answer, Box<Run>),
    Over(Answer),
    /// The next time it is asked anew.
    Again(Answer),
}

/// A call that may run.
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
    /// The ledger was away: its intent.
    Unasked(Box<v1::Event>),
}

/// A question that is being asked.
pub(crate) struct Pending {
    pub(crate) id: String,
    pub(crate) key: String,
    pub(crate) fingerprint: [u8; 32],
    pub(crate) event: v1::Event,
    pub(crate) arguments: Option<String>,
    pub(crate) call: Option<(String, String, Value)>,
}

/// What an approval is waited for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Waits {
    pub(crate) index: u64,
    key: String,
    event: Vec<u8>,
    arguments: Option<String>,
}

impl Waits {
    pub(crate) fn new(index: u64, of: &Pending) -> Self {
        Self { index, key: of.key.clone(), event: of.event.encode_to_vec(), arguments: of.arguments.clone() }
    }

    /// Returns the question as it is asked again.
    pub(crate) fn pending(&self, answer: &Answer, fingerprint: [u8; 32]) -> Result<Pending, Problem> {
        let event = v1::Event::decode(self.event.as_slice()).map_err(|error| Problem::away(error.to_string()))?;
        let (key, arguments) = (self.key.clone(), self.arguments.clone());
        Ok(Pending { id: answer.id.clone(), key, fingerprint, event, arguments, call: None })
    }
}
