//! Adds timestamps and witnessed checkpoints to an evidence file, or around any proof.

use std::io::Seek;
use std::{collections::BTreeMap, io::Write, ops::RangeInclusive};

use proofline_proto::{logs, v1};
use proofline_verifier::{
    EntryIndex, LogHash, Policy, TreeHash, TreeSize, checkpoint_in, entry_span,
    internal::DatedProof,
};
use prost::Message as _;

use crate::{
    audit::evidence_file::{EvidenceExportError, EvidenceFile, LogDependencies, checkpoint},
    connection::client::Client,
};

const MEMBER_ATTESTATIONS_MAX: usize = 64;

impl Client {
    /// Adds the attestations that date some entries: of each attester, those up to the first that
    /// covers the last entry. A node of an earlier release has none.
    pub(super) async fn add_attestations(
        &self,
        file: &mut EvidenceFile<impl Write + Seek>,
        logs: &BTreeMap<u32, LogDependencies>,
        entries: RangeInclusive<u64>,
    ) -> Result<(), EvidenceExportError> {
        let mut selection = Selection {
            last_entry: *entries.end(),
            is_done: BTreeMap::new(),
        };
        let mut members = 0;

        for (log, needs) in logs {
            let selected = self
                .for_log(*log)
                .select_attestations(&mut selection, *entries.start(), needs.newest()?.0)
                .await?;
            for attestations in selected.chunks(MEMBER_ATTESTATIONS_MAX) {
                let list = v1::AttestationList {
                    attestations: attestations.to_vec(),
                };
                file.add(
                    &format!("attestations/{members:06}.binpb"),
                    &list.encode_to_vec(),
                )?;
                members += 1;
            }
        }
        Ok(())
    }

    /// Returns a `.dated-proof` file around any proof, and the newest checkpoint in it.
    ///
    /// # Errors
    ///
    /// [`EvidenceExportError`].
    pub async fn dated_proof(
        &self,
        policy: &Policy,
        file: &[u8],
    ) -> Result<(Vec<u8>, Vec<u8>), EvidenceExportError> {
        let proof = DatedProof::proof_in(file);
        let mut note = checkpoint_in(proof).ok_or(EvidenceExportError::NoPage)?;
        let own = checkpoint(&note)?.size;
        let newest = self.learn_logs().await?.newest();
        let entries =
            entry_span(proof, &self.policy_for(policy, &note).await).unwrap_or(own.0..=own.0);

        // The last entries of a log are stamped with its successor.
        let mut selection = Selection {
            last_entry: *entries.end(),
            is_done: BTreeMap::new(),
        };
        let mut dates = v1::ProofDates::default();
        for log in logs::log_of(*entries.start())..=newest {
            if log > logs::log_of(own.0) && selection.is_complete() {
                break;
            }

            let client = self.for_log(log);
            let mut dated = v1::DatedLog::default();
            if dates.logs.is_empty() {
                note = client.checkpoint().await?;
            } else {
                let genesis = client.tlog_proof(EntryIndex(logs::first(log))).await?;
                dated.genesis = genesis.entry.ok_or(EvidenceExportError::NoPage)?;
                dated.genesis_path = hashes(&genesis.path);
                note = genesis.checkpoint.into_bytes();
            }

            let size = checkpoint(&note)?.size;
            if log == logs::log_of(own.0) && own != size {
                let last = EntryIndex(own.0.saturating_sub(1));
                let (_, path) = match client.consistency(own, size).await {
                    Err(EvidenceExportError::Call(error)) => Err(self.naming_end(last, error))?,
                    proof => proof?,
                };
                dates.path = hashes(&path);
            }
            dated.attestations = client
                .select_attestations(&mut selection, *entries.start(), size)
                .await?;
            dated.checkpoint.clone_from(&note);
            dates.logs.push(dated);
        }
        Ok((DatedProof::encode(&dates, proof), note))
    }

    /// Returns the attestations of the selected log that a selection still needs.
    async fn select_attestations(
        &self,
        selection: &mut Selection,
        first_entry: u64,
        size: TreeSize,
    ) -> Result<Vec<v1::ProvenAttestation>, EvidenceExportError> {
        let mut selected = Vec::new();
        let mut from_index = Some(first_entry).filter(|first| *first < size.0);
        while let Some(from) = from_index.filter(|_| !selection.is_complete()) {
            let page = self.list_attestations(from, size).await?;
            selected.extend(selection.select(page.attestations)?);
            from_index = Some(page.next_index).filter(|next| *next > from);
        }
        Ok(selected)
    }

    async fn list_attestations(
        &self,
        from_index: u64,
        size: TreeSize,
    ) -> Result<v1::ListAttestationsResponse, EvidenceExportError> {
        let request = v1::ListAttestationsRequest {
            from_index,
            tree_size: size.0,
        };
        Ok(self.send(&request).await?)
    }
}

fn hashes(path: &[LogHash]) -> Vec<Vec<u8>> {
    path.iter().map(|hash| hash.as_bytes().to_vec()).collect()
}

struct Selection {
    last_entry: u64,
    /// For each attester so far, whether it has covered that entry.
    is_done: BTreeMap<String, bool>,
}

impl Selection {
    fn select(
        &mut self,
        page: Vec<v1::ProvenAttestation>,
    ) -> Result<Vec<v1::ProvenAttestation>, EvidenceExportError> {
        let mut selected = Vec::new();
        for mut proven in page {
            // Nothing authenticates the node's name for an attester, so a file has none.
            let is_done = self
                .is_done
                .entry(std::mem::take(&mut proven.attester))
                .or_default();
            if let (false, Some(attestation)) = (*is_done, &proven.attestation) {
                *is_done = checkpoint(&attestation.checkpoint)?.size.0 > self.last_entry;
                selected.push(proven);
            }
        }
        Ok(selected)
    }

    fn is_complete(&self) -> bool {
        !self.is_done.is_empty() && self.is_done.values().all(|is_done| *is_done)
    }
}
