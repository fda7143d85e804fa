//! Handlers for the payload requests of other nodes.

use proofline_ledger::{CommittedPayload, EntryIndex};
use proofline_proto::{
    Reason,
    content::PAYLOAD_BATCH_MAX,
    logs,
    peer::{HeldPayload, ListPayloadsRequest, ListPayloadsResponse, PayloadPlace, TakenPayload},
    v1::{PutPayloadsResponse, ReadPayloadsResponse},
};
use tonic::Status;

use super::{
    find, full, no_commitment,
    read::read_response,
    upload::{batch_response, check_form, held, verify},
};
use crate::{
    api::grpc::status::{erased, fault_status, malformed, unknown, vault_status},
    context::NodeContext,
    payloads::{KeyCache, VerifiedPayload},
};

/// Payloads that one page between nodes lists.
const LISTED_MAX: u32 = 1_000;

impl NodeContext {
    pub(in crate::api::grpc) async fn store_payloads_here(
        &self,
        payloads: Vec<HeldPayload>,
    ) -> Result<PutPayloadsResponse, Status> {
        self.store_for_peer(payloads).await.map(batch_response)
    }

    pub(in crate::api::grpc) async fn payload_here(
        &self,
        place: PayloadPlace,
    ) -> Result<HeldPayload, Status> {
        let index = place.index;
        self.read_for_peer(vec![place])
            .await?
            .pop()
            .unwrap_or_else(|| Err(no_commitment(index)))
            .map(|payload| held(&payload))
    }

    pub(in crate::api::grpc) async fn payload_batch_here(
        &self,
        places: Vec<PayloadPlace>,
    ) -> Result<ReadPayloadsResponse, Status> {
        Ok(read_response(
            self.read_for_peer(places)
                .await?
                .into_iter()
                .map(|payload| Ok(payload?.plain)),
        ))
    }

    pub(in crate::api::grpc) async fn payloads_here(
        &self,
        request: ListPayloadsRequest,
    ) -> Result<ListPayloadsResponse, Status> {
        let limit = request.limit.min(LISTED_MAX) as usize;
        let vault = self.payloads.vault();

        // Read before the list: what is written meanwhile is left for the next page.
        let through = vault.last_number();
        let taken = self
            .read_vault(move |vault, _| vault.list_after(request.after, limit))
            .await?;

        let place = |(number, index, digest): (u64, EntryIndex, Vec<u8>)| TakenPayload {
            number,
            place: Some(PayloadPlace {
                index: index.0,
                digest,
            }),
        };
        let taken = taken
            .into_iter()
            .map(place)
            .filter(|taken| taken.number <= through)
            .collect();
        Ok(ListPayloadsResponse {
            incarnation: vault.incarnation().to_vec(),
            taken,
            through,
        })
    }

    async fn store_for_peer(
        &self,
        payloads: Vec<HeldPayload>,
    ) -> Result<Vec<Result<(), Status>>, Status> {
        let indexes = payloads
            .iter()
            .map(|payload| payload.place.as_ref().map_or(0, |place| place.index))
            .collect();
        let _permit = self.admit_peer_batch(indexes).await?;

        let checked = self.read_vault(move |vault, store| {
            let check = |HeldPayload {
                             place,
                             salt,
                             content,
                             entry,
                         }| {
                let PayloadPlace { index, digest } = place.unwrap_or_default();
                check_form(&digest, &content)?;

                // The peer's copy of the entry is used only for an ended log, which this node may
                // not have.
                let is_in_ended_log = logs::log_of(index) < store.view().log();
                let from_peer = || {
                    CommittedPayload::from_entry(&entry, &digest)
                        .filter(|payload| is_in_ended_log && payload.index.0 == index)
                };
                let found =
                    find(vault, store, index, &digest).map_err(|error| vault_status(&error))?;
                let committed = found
                    .or_else(from_peer)
                    .ok_or_else(|| no_commitment(index))?;

                verify(committed, salt, content)
            };
            Ok(payloads.into_iter().map(check).collect())
        });
        self.store_locally(checked.await?).await
    }

    async fn read_for_peer(
        &self,
        places: Vec<PayloadPlace>,
    ) -> Result<Vec<Result<VerifiedPayload, Status>>, Status> {
        let _permit = self
            .admit_peer_batch(places.iter().map(|place| place.index).collect())
            .await?;

        self.read_vault(move |vault, store| {
            let mut keys = KeyCache::default();
            let read = |PayloadPlace { index, digest }| {
                let committed = find(vault, store, index, &digest)
                    .map_err(|error| vault_status(&error))?
                    .ok_or_else(|| no_commitment(index))?;
                if let Some(erasure) = committed
                    .erased_by(&*store.view())
                    .map_err(|fault| fault_status(&fault))?
                {
                    return Err(erased(erasure.index.0));
                }

                let plain = vault
                    .get_with(&mut keys, &committed)
                    .map_err(|error| vault_status(&error))?;
                let plain = plain.ok_or_else(|| {
                    unknown(
                        Reason::PayloadNotUploaded,
                        "this node does not have the payload",
                    )
                })?;
                Ok(VerifiedPayload { committed, plain })
            };
            Ok(places.into_iter().map(read).collect())
        })
        .await
    }

    /// Acquires a permit, and waits until the entries of a batch are applied here.
    async fn admit_peer_batch(
        &self,
        indexes: Vec<u64>,
    ) -> Result<tokio::sync::OwnedSemaphorePermit, Status> {
        if indexes.len() > PAYLOAD_BATCH_MAX {
            return Err(malformed(
                Reason::TooLarge,
                format!(
                    "the batch has {} payloads, and the limit is {PAYLOAD_BATCH_MAX}",
                    indexes.len()
                ),
            ));
        }

        let permit = self.payloads.admit_node().ok_or_else(full)?;
        self.applied_through(indexes.into_iter().max().unwrap_or(0))
            .await
            .map(|()| permit)
    }
}
