//! The interface between an import and a file format.

use anyhow::Result;
use indicatif::ProgressBar;
use proofline_client::{Privacy, SourceKey};
use proofline_proto::v1;
use proofline_tools::ToolMap;
use proofline_traces::{EventContent, Pseudonyms};
use proofline_views::report::ingest::InputCounts;

use super::arguments::ImportArguments;
use crate::input::InputProblem;

/// Turns files into events.
pub(super) trait ImportReader: Sized {
    type Arguments;

    async fn open(
        arguments: &Self::Arguments,
        whose: EventOwner,
        tools: ToolMap,
        progress: &ProgressBar,
    ) -> Result<Self>;

    /// Fails if the ledger would reject every event of this collector.
    fn check(&self, _collector: &v1::RegisterCollector) -> Result<()> {
        Ok(())
    }

    /// Returns the events of the next trace or record, or `None` at the end. Cancel-safe.
    async fn next(&mut self) -> Option<Vec<ImportItem>>;

    fn take_problems(&mut self) -> Vec<InputProblem>;

    /// Sums up what was read. `known` of its events were in the log before.
    fn tally(&self, known: u64) -> ReadSummary;
}

/// Tenant and identity provider of the imported events.
pub(super) struct EventOwner {
    pub(super) tenant_id: String,
    pub(super) issuer: String,
    pub(super) pseudonyms: Pseudonyms,
    /// `None` in a dry run without keys.
    privacy: Option<Privacy>,
}

impl EventOwner {
    pub(super) fn new(
        arguments: &ImportArguments,
        pseudonyms: Pseudonyms,
        privacy: Option<Privacy>,
    ) -> Self {
        // Only a dry run has no tenant. It takes the placeholder out again, and
        // `proofline event append` puts the tenant in.
        let tenant_id = arguments
            .tenant
            .clone()
            .unwrap_or_else(|| "tenant".to_owned());
        Self {
            tenant_id,
            issuer: arguments.issuer.clone().unwrap_or_default(),
            pseudonyms,
            privacy,
        }
    }

    /// Returns the tenant's key for digests. Dry runs without one agree on a public one.
    pub(super) fn digest_key(&self) -> Result<[u8; 32]> {
        match &self.privacy {
            Some(privacy) => Ok(privacy.digest_key(&self.tenant_id)?),
            None => Ok([0; 32]),
        }
    }
}

pub(super) struct ImportItem {
    pub(super) key: SourceKey,
    pub(super) event: v1::Event,
    pub(super) content: Vec<EventContent>,
    pub(super) first_release: Option<FirstRelease>,
}

/// The source key that the first release derived from the same input.
#[derive(Clone, Copy)]
pub(super) struct FirstRelease {
    pub(super) key: SourceKey,
    pub(super) made_event: bool,
}

/// A format's part of the report.
#[derive(Default)]
pub(super) struct ReadSummary {
    pub(super) is_empty: bool,
    pub(super) rows: Vec<[String; 2]>,
    pub(super) counts: Option<InputCounts>,
    /// Notes for the user.
    pub(super) notes: Vec<String>,
}
