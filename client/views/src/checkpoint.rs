//! The newest checkpoint, and the logs that have ended.

use anyhow::Result;
use proofline_client::Comparison;
use proofline_verifier::EndedLog;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::{Basis, WithBasis},
    connection::{CheckedCheckpoint, Connection},
    json::Decimal,
};

/// The newest checkpoint: verified, and compared with the stored one.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct NewestCheckpoint {
    /// The name of the log.
    pub origin: String,
    /// The tree size of the checkpoint.
    pub size: Decimal,
    /// The root hash, in hex.
    pub root: String,
    /// The names of the cosigners.
    pub cosigners: Vec<String>,
    /// How it relates to the checkpoint that was stored before.
    pub comparison: CheckpointComparison,
    /// The signed note.
    checkpoint: String,
    #[serde(flatten)]
    pub ended: EndedLogs,
    #[serde(skip)]
    pub checked: CheckedCheckpoint,
}

/// How a checkpoint relates to the one that was stored before.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(tag = "result", rename_all = "snake_case")]
pub enum CheckpointComparison {
    First,
    Same,
    Grew {
        /// The size of the checkpoint that was stored before.
        from: Decimal,
    },
    Older {
        /// The size of the stored checkpoint, which is newer.
        held: Decimal,
    },
}

pub async fn newest(connection: &Connection) -> Result<WithBasis<NewestCheckpoint>> {
    let checked = connection.checked_checkpoint().await?;
    let checkpoint = &checked.checkpoint;
    let basis = Basis::Verified {
        size: checkpoint.size.0,
    };

    let value = NewestCheckpoint {
        origin: checkpoint.origin.to_string(),
        size: checkpoint.size.into(),
        root: checkpoint.root.to_string(),
        cosigners: checkpoint
            .cosigners
            .iter()
            .map(|cosigner| cosigner.name.clone())
            .collect(),
        comparison: match checked.comparison {
            Comparison::First => CheckpointComparison::First,
            Comparison::Same => CheckpointComparison::Same,
            Comparison::Grew { from } => CheckpointComparison::Grew { from: from.into() },
            Comparison::Older { held } => CheckpointComparison::Older { held: held.into() },
        },
        checkpoint: String::from_utf8_lossy(&checked.note).into_owned(),
        ended: EndedLogs::new(&connection.ended_logs()?),
        checked,
    };
    Ok(WithBasis { value, basis })
}

// Flattened into the documents that cover several logs.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct EndedLogs {
    /// The earlier logs, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ended_logs: Vec<EndedLogSummary>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct EndedLogSummary {
    /// The number of the log, from 0.
    pub log: u32,
    origin: String,
    /// The size of its last checkpoint.
    pub size: Decimal,
    /// The root hash of its last checkpoint, in hex.
    root: String,
    /// False if it ended after the loss of a majority.
    pub planned: bool,
    /// The number of entries that were lost when it ended.
    lost_entries: Decimal,
    /// The lost entries in words, if there are any.
    #[serde(skip)]
    pub loss: Option<String>,
}

impl EndedLogs {
    pub fn new(all: &[EndedLog]) -> Self {
        let summary = |ended: &EndedLog| {
            let last = ended.last();
            let lost = ended.end().lost();
            EndedLogSummary {
                log: ended.number(),
                origin: last.origin.to_string(),
                size: last.size.into(),
                root: last.root.to_string(),
                planned: !ended.end().is_loss(),
                lost_entries: (lost.end - lost.start).into(),
                loss: ended.end().lost_in_words(),
            }
        };
        Self {
            ended_logs: all.iter().map(summary).collect(),
        }
    }
}
