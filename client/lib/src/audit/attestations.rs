//! Adds timestamps and witnessed checkpoints to an evidence file.

use std::{collections::BTreeMap, io::Write, ops::RangeInclusive};

use proofline_proto::v1;
use proofline_verifier::TreeSize;
use prost::Message as _;

use crate::{
    audit::evidence_file::{EvidenceExportError, EvidenceFile, LogDependencies, checkpoint},
    connection::client::{Client, Link},
};

impl Client {
    /// Adds the attestations that date some entries: of each attester, those up to the first that
    /// covers the last entry. A node of an earlier release has none.
    pub(super) async fn add_attestations(
        &self,
        file: &mut EvidenceFile<impl Write>,
        logs: &BTreeMap<u32, LogDependencies>,
        entries: RangeInclusive<u64>,
    ) -> Result<(), EvidenceExportError> {
        let mut selection = Selection {
            last_entry: *entries.end(),
            is_done: BTreeMap::new(),
        };
        let mut members = 0;

        for (log, needs) in logs {
            let (size, _) = needs.newest()?;
            let mut from_index = Some(*entries.start()).filter(|first| *first < size.0);
            while let Some(from) = from_index {
                let page = self.of_log(*log).list_attestations(from, *size).await?;
                let attestations = selection.select(page.attestations)?;
                if !attestations.is_empty() {
                    let list = v1::AttestationList { attestations };
                    file.add(
                        &format!("attestations/{members:06}.binpb"),
                        &list.encode_to_vec(),
                    )?;
                    members += 1;
                }

                if selection.is_complete() {
                    return Ok(());
                }
                from_index = Some(page.next_index).filter(|next| *next > from);
            }
        }
        Ok(())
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
        let call = |link: Link| async move { link.audit_api().list_attestations(request).await };
        match self.call(call).await {
            Err(error) if error.is_unimplemented() => Ok(v1::ListAttestationsResponse::default()),
            page => Ok(page?),
        }
    }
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
