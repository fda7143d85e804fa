//! The options that all exports share.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use proofline_client::{IfExists, IncludePayloads};
use proofline_text::text_file::read_evidence;
use proofline_verifier::{Checkpoint, TreeSize, checkpoint_in};

/// The fields mean what the arguments of the same names do.
#[derive(Default)]
pub(crate) struct ExportOptions {
    pub(crate) purpose: String,
    pub(crate) out: PathBuf,
    pub(crate) payloads: bool,
    pub(crate) force: bool,
    pub(crate) empty_is_fine: bool,
    pub(crate) allow_incomplete: bool,
    pub(crate) consistent_with: Option<PathBuf>,
    pub(crate) report: Option<PathBuf>,
    pub(crate) timestamp_roots: Option<PathBuf>,
    /// What an earlier attempt found the result to lack.
    pub(crate) known_gap: Option<String>,
}

impl ExportOptions {
    pub(super) fn existing(&self) -> IfExists {
        if self.force {
            IfExists::Replaced
        } else {
            IfExists::Kept
        }
    }

    pub(super) fn payloads(&self) -> IncludePayloads {
        if self.payloads {
            IncludePayloads::Yes
        } else {
            IncludePayloads::No
        }
    }

    /// Reads the checkpoint that the reader holds, by itself or in a file of evidence.
    pub(super) fn held_checkpoint(&self) -> Result<Option<(Vec<u8>, TreeSize)>> {
        let Some(path) = &self.consistent_with else {
            return Ok(None);
        };
        let file = read_evidence(path).with_context(|| path.display().to_string())?;
        let note = checkpoint_in(&file).unwrap_or(file);
        let size = Checkpoint::parse_note(&note)
            .with_context(|| path.display().to_string())?
            .size;
        Ok(Some((note, size)))
    }
}
