//! Uploads: checks payloads against their commitments, stores them here, and replicates them until
//! a majority of the voters has them.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use proofline_ledger::{
    CommittedPayload, EntryIndex, Refusal, TreeSize,
    limits::{OWNERS_PER_EVENT_MAX, PAYLOAD_BYTES_MAX},
};
use proofline_proto::{
    Reason,
    content::{DroppedPayload, PAYLOAD_BATCH_BYTES_MAX, PAYLOAD_BATCH_MAX},
    peer::{HeldPayload, PayloadPlace},
    v1::{self, RegisterCollector, UploadedPayload},
};
use tonic::{Request, Status};

use super::{expired, find, full, no_commitment, not_applied};
use crate::{
    api::{
        access::{Caller, check_collector},
        grpc::{
            authenticate,
            status::{
                erased, exhausted, has_reason, malformed, refusal_status, refused,
                retryable_status, vault_status,
            },
        },
    },
    context::NodeContext,
    payloads::{DecryptedPayload, PutOutcome, VerifiedPayload, encode_status, store_on},
    raft::clock_guard::unix_ns,
};

/// How long a single upload, which reports its number of copies, waits for the remaining nodes once
/// a majority has it.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);

/// The replication of one payload.
#[derive(Default)]
struct Copies {
    /// Voters that have it.
    voters: usize,
    /// Why it must not be stored.
    refusal: Option<Status>,
    /// Set if this node has no space for it; a majority of others then suffices.
    full: Option<Status>,
    /// The last failure of another node.
    failure: String,
}

impl NodeContext {
    pub(super) async fn put_payload(
        &self,
        request: Request<v1::PutPayloadRequest>,
    ) -> Result<v1::PutPayloadResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let v1::PutPayloadRequest {
            collector_id,
            index,
            digest,
            salt,
            content,
        } = request;
        let collector = self.active_collector(&caller, &collector_id)?;
        check_form(&digest, &content)?;
        let _permit = self.payloads.admit_client().ok_or_else(full)?;

        let payload = UploadedPayload {
            index,
            digest,
            salt,
            content,
        };
        let mut results = self
            .upload(collector, vec![payload], STRAGGLER_TIMEOUT)
            .await?;
        results.pop().unwrap_or_else(|| Err(no_commitment(index)))
    }

    pub(super) async fn put_payloads(
        &self,
        request: Request<v1::PutPayloadsRequest>,
    ) -> Result<v1::PutPayloadsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let collector = self.active_collector(&caller, &request.collector_id)?;

        let count = request.payloads.len();
        let bytes: usize = request
            .payloads
            .iter()
            .map(|payload| payload.content.len())
            .sum();
        if count > PAYLOAD_BATCH_MAX || bytes > PAYLOAD_BATCH_BYTES_MAX {
            let limits =
                format!("the limits are {PAYLOAD_BATCH_MAX} and {PAYLOAD_BATCH_BYTES_MAX}");
            return Err(malformed(
                Reason::TooLarge,
                format!("the batch has {count} payloads and {bytes} bytes, and {limits}"),
            ));
        }
        let _permit = self.payloads.admit_client().ok_or_else(full)?;

        // After a timeout, the payloads of the entries that are still missing fail by themselves.
        let last_index = request.payloads.iter().map(|payload| payload.index).max();
        drop(self.applied_through(last_index.unwrap_or(0)).await);

        let results = self
            .upload(collector, request.payloads, Duration::ZERO)
            .await?;
        Ok(batch_response(results))
    }

    /// Returns the registration of the calling collector, unless it is revoked.
    pub(in crate::api::grpc) fn active_collector(
        &self,
        caller: &Caller,
        id: &str,
    ) -> Result<RegisterCollector, Status> {
        self.check_begun()?;
        let registered = check_collector(&self.state.view(), caller, id)?;
        match registered.revoked_at_index {
            0 => Ok(registered.registration.unwrap_or_default()),
            at => Err(refusal_status(&Refusal::CollectorRevoked {
                collector: id.to_owned(),
                at: EntryIndex(at),
            })),
        }
    }

    async fn upload(
        &self,
        collector: RegisterCollector,
        uploads: Vec<UploadedPayload>,
        straggler_timeout: Duration,
    ) -> Result<Vec<Result<v1::PutPayloadResponse, Status>>, Status> {
        let size = self.progress.borrow().tree_size;
        let payloads = self.payloads.clone();
        let checked = self.read_vault(move |vault, store| {
            let check = |UploadedPayload {
                             index,
                             digest,
                             salt,
                             content,
                         }| {
                check_form(&digest, &content)?;
                if size <= TreeSize(index) {
                    return Err(not_applied(index));
                }

                let found =
                    find(vault, store, index, &digest).map_err(|error| vault_status(&error))?;
                let committed = found
                    .filter(|payload| payload.collector == collector.collector_id)
                    .ok_or_else(|| no_commitment(index))?;
                let payload = verify(committed, salt, content)?;

                // A dropped payload passes `verify` only if its action requires approval, and those
                // have a quota of their own. A retry is not charged again.
                let is_dropped =
                    DroppedPayload::from_commitment(&payload.committed.commitment).is_some();
                if is_dropped
                    && !vault
                        .has(&payload.committed)
                        .map_err(|error| vault_status(&error))?
                {
                    let charged = payloads.approval_quota().charge(
                        &collector,
                        payload.plain.content.len() as u64,
                        unix_ns() / 1_000_000_000,
                    );
                    charged.map_err(|refusal| refusal_status(&refusal))?;
                }
                Ok(payload)
            };
            Ok(uploads.into_iter().map(check).collect::<Vec<_>>())
        });
        let checked = checked.await?;
        let outgoing: Vec<_> = checked
            .iter()
            .map(|payload| payload.as_ref().ok().map(held))
            .collect();

        // A learner's own copy does not count towards the majority.
        let own = usize::from(self.peers.voters().contains(&self.peers.node_id()));
        let local_copies = |stored: Result<(), Status>| match stored {
            Ok(()) => Copies {
                voters: own,
                ..Copies::default()
            },
            Err(status) if has_reason(&status, Reason::PayloadStoreFull) => Copies {
                full: Some(status),
                ..Copies::default()
            },
            Err(status) => Copies {
                refusal: Some(status),
                ..Copies::default()
            },
        };
        let mut copies: Vec<_> = self
            .store_locally(checked)
            .await?
            .into_iter()
            .map(local_copies)
            .collect();

        let accepted = copies
            .iter_mut()
            .zip(outgoing)
            .filter(|(copies, _)| copies.refusal.is_none());
        let (pending, outgoing) = accepted
            .filter_map(|(copies, payload)| Some((copies, payload?)))
            .unzip();
        let voters = self.replicate(outgoing, pending, straggler_timeout).await;

        Ok(copies
            .into_iter()
            .map(|copies| copies.result(voters))
            .collect())
    }

    /// Puts the payloads that passed their checks on this node's disk, with one write. Returns one
    /// result for each.
    pub(super) async fn store_locally(
        &self,
        checked: Vec<Result<VerifiedPayload, Status>>,
    ) -> Result<Vec<Result<(), Status>>, Status> {
        let indexes: Vec<_> = checked
            .iter()
            .map(|payload| {
                payload
                    .as_ref()
                    .map(|payload| payload.committed.index)
                    .map_err(Status::clone)
            })
            .collect();
        let outcomes = self
            .payloads
            .put_all(checked.into_iter().flatten().collect())
            .await
            .map_err(|error| vault_status(&error))?;

        // Only payloads that passed have an outcome, so `index?` must come before `next`.
        let mut outcomes = outcomes.into_iter();
        let result = |index: Result<EntryIndex, Status>| match (index?, outcomes.next()) {
            (_, Some(PutOutcome::Kept)) => Ok(()),
            (_, Some(PutOutcome::Erased(by))) => Err(erased(by.0)),
            (index, Some(PutOutcome::Expired | PutOutcome::NoSubject)) => Err(expired(index)),
            (_, Some(PutOutcome::Full)) => {
                self.metrics.payloads_refused_full.inc();
                Err(exhausted(
                    Reason::PayloadStoreFull,
                    format!(
                        "the disk of node {} has no room for payloads",
                        self.peers.node_id()
                    ),
                ))
            }
            (index, None) => Err(Status::internal(format!(
                "the payload store returned no outcome for entry {index}"
            ))),
        };
        Ok(indexes.into_iter().map(result).collect())
    }

    /// Sends payloads to every other node, and counts their copies until each has a majority.
    /// Returns the number of voters.
    ///
    /// The calls to slower nodes continue in the background. What those nodes miss, they get
    /// through repair.
    async fn replicate(
        &self,
        payloads: Vec<HeldPayload>,
        mut copies: Vec<&mut Copies>,
        straggler_timeout: Duration,
    ) -> usize {
        let voters = self.peers.voters();
        let others = self
            .peers
            .members()
            .into_keys()
            .filter(|node| *node != self.peers.node_id() && !payloads.is_empty());
        let send = |node: u64| {
            let peers = self.peers.clone();
            let payloads = payloads.clone();
            let permit = self.replication_limiter.admit(&node.to_string());

            tokio::spawn(async move {
                match permit {
                    Ok(_permit) => (node, store_on(&peers, node, payloads).await),
                    Err(_) => (
                        node,
                        vec![
                            Err(Status::unavailable("it has not answered earlier uploads"));
                            payloads.len()
                        ],
                    ),
                }
            })
        };
        let mut sending: FuturesUnordered<_> = others.map(send).collect();

        loop {
            let is_settled = copies
                .iter()
                .all(|copies| copies.refusal.is_some() || copies.voters * 2 > voters.len());
            let next = match (is_settled, straggler_timeout) {
                (false, _) => sending.next().await,
                (true, Duration::ZERO) => None,
                (true, timeout) => tokio::time::timeout(timeout, sending.next())
                    .await
                    .unwrap_or(None),
            };
            // A task fails only when the runtime shuts down.
            let Some(Ok((node, results))) = next else {
                return voters.len();
            };

            for (copies, result) in copies.iter_mut().zip(results) {
                match result {
                    Ok(()) => copies.voters += usize::from(voters.contains(&node)),
                    Err(status) if has_reason(&status, Reason::PayloadErased) => {
                        copies.refusal = Some(status)
                    }
                    Err(status) => copies.failure = format!("; node {node}: {}", status.message()),
                }
            }
        }
    }
}

impl Copies {
    fn result(self, voters: usize) -> Result<v1::PutPayloadResponse, Status> {
        let count = |nodes: usize| u32::try_from(nodes).unwrap_or(u32::MAX);
        match (self.refusal, self.full) {
            (None, _) if self.voters * 2 > voters => Ok(v1::PutPayloadResponse {
                voters_holding: count(self.voters),
                voters: count(voters),
            }),
            (Some(status), _) | (None, Some(status)) => Err(status),
            (None, None) => {
                let message = format!(
                    "{} of {voters} voters have the payload; send it again{}",
                    self.voters, self.failure
                );
                Err(retryable_status(Reason::PayloadNotDurable, message))
            }
        }
    }
}

/// Checks that a payload may be stored, and that it matches its commitment.
pub(super) fn verify(
    committed: CommittedPayload,
    salt: Vec<u8>,
    content: Vec<u8>,
) -> Result<VerifiedPayload, Status> {
    let index = committed.index;
    if committed.subject.is_none() {
        let message = format!(
            "entry {index} has no initiator, and the commitment has no subject, so the payload \
             could never be erased: add one"
        );
        return Err(refused(Reason::NoSubject, message));
    }
    if committed.has_too_many_owners() {
        let message = format!(
            "entry {index} names more than {OWNERS_PER_EVENT_MAX} owners, so not all of them \
             could erase the payload"
        );
        return Err(malformed(Reason::TooLarge, message));
    }
    if committed.is_abandoned() {
        let message = format!(
            "entry {index} marks the payload as dropped and requires no approval, so it cannot be \
             uploaded"
        );
        return Err(refused(Reason::PayloadDropped, message));
    }

    committed
        .check(&salt, &content)
        .map_err(|wrong| malformed(Reason::WrongPayload, wrong.to_string()))?;
    Ok(VerifiedPayload {
        committed,
        plain: DecryptedPayload {
            salt,
            content: content.into(),
        },
    })
}

pub(super) fn check_form(digest: &[u8], content: &[u8]) -> Result<(), Status> {
    if digest.len() != 32 {
        return Err(malformed(Reason::Malformed, "the digest is not 32 bytes"));
    }
    if content.len() > PAYLOAD_BYTES_MAX {
        let message = format!(
            "the payload has {} bytes, and the limit is {PAYLOAD_BYTES_MAX}",
            content.len()
        );
        return Err(malformed(Reason::TooLarge, message));
    }
    Ok(())
}

pub(super) fn batch_response<T>(results: Vec<Result<T, Status>>) -> v1::PutPayloadsResponse {
    let status = |result: Result<T, Status>| {
        result.map_or_else(
            |status| encode_status(&status),
            |_| v1::PayloadStatus::default(),
        )
    };
    v1::PutPayloadsResponse {
        statuses: results.into_iter().map(status).collect(),
    }
}

pub(super) fn held(VerifiedPayload { committed, plain }: &VerifiedPayload) -> HeldPayload {
    let place = PayloadPlace {
        index: committed.index.0,
        digest: committed.commitment.digest.clone(),
    };
    HeldPayload {
        place: Some(place),
        salt: plain.salt.clone(),
        content: plain.content.to_vec(),
        entry: committed.entry().to_vec(),
    }
}
