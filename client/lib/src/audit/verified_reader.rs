//! Reads a range of one log, verifying every entry before it is returned.

use proofline_proto::{logs, v1};
use proofline_verifier::{
    Checkpoint, EntryIndex, Frontier, LogHash, TreeHash as _, TreeHead, TreeSize, parse_path,
    verify_consistency,
};

use crate::{
    audit::{
        entries::{EntryReader, EntryRun, ReadMode},
        verified_entry::ProofError,
    },
    connection::client::Client,
};

/// Reads from an entry up to a trusted checkpoint of the same log. One consistency proof covers
/// each run of entries.
#[derive(Debug)]
pub struct ProvenReader {
    client: Client,
    entries: EntryReader,
    trusted: Checkpoint,
    /// The tree of all entries before the next.
    tree: Option<Frontier<LogHash>>,
}

impl ProvenReader {
    /// Starts at `from`, without making a request yet. The caller must have verified `trusted`.
    pub fn new(client: &Client, from: EntryIndex, trusted: Checkpoint) -> Self {
        let client = client.for_log(logs::log_of(trusted.size.0));
        let entries = EntryReader::new(
            client.clone(),
            from,
            ReadMode::Until(EntryIndex(trusted.size.0)),
        );
        Self {
            client,
            entries,
            trusted,
            tree: None,
        }
    }

    /// Returns the next entries, or `None` when the node has no more. After an error, begin again
    /// with a new reader.
    ///
    /// # Errors
    /// [`ProofError`] when no node responds, or the entries do not match the checkpoint.
    pub async fn next(&mut self) -> Result<Option<EntryRun>, ProofError> {
        let Some(run) = self.entries.next().await? else {
            return Ok(None);
        };
        let mut tree = match self.tree.take() {
            Some(tree) => tree,
            None => self.tree_before(run.first).await?,
        };
        run.entries
            .iter()
            .for_each(|entry| tree.push(LogHash::leaf(entry)));
        let path = self
            .path_from(run.first.0 + run.entries.len() as u64)
            .await?;
        let trusted = self.trusted.head();
        verify_consistency(
            TreeHead {
                size: tree.size(),
                root: tree.root(),
            },
            trusted,
            &path,
        )
        .map_err(|source| ProofError::NotIncluded {
            node: self.client.link().endpoint().to_owned(),
            index: run.first,
            size: trusted.size,
            source,
        })?;
        self.tree = Some(tree);
        Ok(Some(run))
    }

    async fn tree_before(&self, index: EntryIndex) -> Result<Frontier<LogHash>, ProofError> {
        let request = v1::GetInclusionProofRequest { index: index.0 };
        let proof = self.client.published(&request).await?;
        let size = TreeSize(logs::note_size(&proof.checkpoint).unwrap_or_default());
        Ok(Frontier::before(
            self.trusted.size.leaf_of(index.0),
            size.within_log(),
            &parse_path(&proof.log_path)?,
        )?)
    }

    async fn path_from(&self, first_size: u64) -> Result<Vec<LogHash>, ProofError> {
        let request = v1::GetConsistencyProofRequest {
            first_size,
            second_size: self.trusted.size.0,
        };
        if request.first_size >= request.second_size {
            return Ok(Vec::new());
        }
        Ok(parse_path(&self.client.published(&request).await?.path)?)
    }
}
