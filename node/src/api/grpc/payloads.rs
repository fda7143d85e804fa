//! The `Payloads` service: uploads, reads, and reports on erasure and retention.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use proofline_ledger::{
    CommittedPayload, EntryIndex, Refusal, RetentionStatus, StoreFault, Subject, TreeSize,
    entry::asks_for_approval,
    limits::{PAYLOAD_BYTES_MAX, RETENTION_FLOOR_DAYS},
    payloads,
};
use proofline_proto::logs;
use proofline_proto::{
    Reason,
    peer::{HeldPayload, ListPayloadsRequest, ListPayloadsResponse, PayloadPlace, StorePayloadResponse, TakenPayload},
    v1::{
        AccessKind, GetErasureRequest, GetErasureResponse, GetPayloadRequest, GetPayloadResponse, GetRetentionRequest, NodeErasure,
        PutPayloadRequest, PutPayloadResponse, RetentionReport, payloads_server::Payloads,
    },
};
use tonic::{Code, Request, Response, Status};

use super::status::has_reason;
use super::{
    NodeContext, caller,
    open_log::tenant,
    status::{beyond_log, busy, erased, exhausted, malformed, refusal_status, refused, retryable_status, unknown, vault_status},
};
use crate::payloads::fetch_entry;
use crate::{
    api::access::{Caller, Rpc, TenantScope, check_collector},
    payloads::{DecryptedPayload, ErasureStatus, PutOutcome, fetch, with_peer_timeout},
    storage::state::StateDb,
};

/// Timeout for this node to apply the entry of an uploaded payload.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the remaining nodes are waited for once a majority has a payload.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);
/// Payloads that one page between nodes lists.
const LISTED_MAX: u32 = 1_000;
/// Holds that a report names.
const HOLDS_MAX: usize = 1_000;

#[tonic::async_trait]
impl Payloads for NodeContext {
    async fn put_payload(&self, request: Request<PutPayloadRequest>) -> Result<Response<PutPayloadResponse>, Status> {
        let caller = caller(&request)?;
        self.upload_payload(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn get_payload(&self, request: Request<GetPayloadRequest>) -> Result<Response<GetPayloadResponse>, Status> {
        let caller = caller(&request)?;
        self.payload(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn get_erasure(&self, request: Request<GetErasureRequest>) -> Result<Response<GetErasureResponse>, Status> {
        let caller = caller(&request)?;
        self.erasure_of(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn get_retention(&self, request: Request<GetRetentionRequest>) -> Result<Response<RetentionReport>, Status> {
        let caller = caller(&request)?;
        let asked = request.into_inner();
        self.check_role(&caller, Rpc::GetRetention, TenantScope::Tenant(&asked.tenant_id))?;
        self.retention_of(asked.tenant_id).await.map(Response::new)
    }
}

/// The result of replicating a payload to one node.
enum ReplicationOutcome {
    Stored,
    Erased(Status),
    Failed(Status),
}

impl NodeContext {
    /// Stores an uploaded payload on this node and replicates it. Succeeds once a majority of the voters has it.
    async fn upload_payload(&self, caller: &Caller, request: PutPayloadRequest) -> Result<PutPayloadResponse, Status> {
        self.check_begun()?;
        let registered = check_collector(&self.state.view(), caller, &request.collector_id)?;
        if registered.revoked_at_index != 0 {
            let (collector, at) = (request.collector_id, EntryIndex(registered.revoked_at_index));
            return Err(refusal_status(&Refusal::CollectorRevoked { collector, at }));
        }
        check_form(&request.digest, &request.content)?;
        let _room = self.payloads.admit_client().ok_or_else(full)?;
        let PutPayloadRequest { collector_id, index, digest, salt, content } = request;
        if self.progress.borrow().tree_size <= TreeSize(index) {
            return Err(retryable_status(Reason::EntryNotApplied, format!("this node has not applied entry {index} yet")));
        }
        let of = self.find(index, digest).await?.filter(|of| of.collector == collector_id).ok_or_else(|| no_commitment(index))?;
        let place = PayloadPlace { index, digest: of.commitment.digest.clone() };
        let entry = of.entry().to_vec();
        let here = self.store_locally(of, salt.clone(), content.clone()).await;
        if let Err(status) = &here
            && !has_reason(status, Reason::PayloadStoreFull)
        {
            return here.map(|()| PutPayloadResponse::default());
        }
        self.replicate_payload(HeldPayload { place: Some(place), salt, content, entry }, here.err()).await
    }

    /// Checks a payload against its commitment and puts it on this node's disk.
    async fn store_locally(&self, committed: CommittedPayload, salt: Vec<u8>, content: Vec<u8>) -> Result<(), Status> {
        let index = committed.index;
        if committed.subject.is_none() {
            let message =
                format!("entry {index} has no initiator, and the commitment has no subject, so the payload could never be erased: add one");
            return Err(refused(Reason::NoSubject, message));
        }
        committed.check(&salt, &content).map_err(|wrong| malformed(Reason::WrongPayload, wrong.to_string()))?;
        match self.payloads.put(committed, salt, content).await.map_err(|error| vault_status(&error))? {
            PutOutcome::Kept => Ok(()),
            PutOutcome::Erased(by) => Err(erased(by.0)),
            PutOutcome::Expired | PutOutcome::NoSubject => Err(expired(index)),
            PutOutcome::Full => {
                self.metrics.payloads_refused_full.inc();
                let own = self.peers.node_id();
                Err(exhausted(Reason::PayloadStoreFull, format!("the disk of node {own} has no room for payloads")))
            }
        }
    }

    /// Replicates a payload to every other node. `full` is set if this node has no space for it; a majority of others then suffices.
    async fn replicate_payload(&self, payload: HeldPayload, full: Option<Status>) -> Result<PutPayloadResponse, Status> {
        let (own, voters) = (self.peers.node_id(), self.peers.voters());
        let mut holding = usize::from(voters.contains(&own) && full.is_none());
        let others = self.peers.members().into_keys().filter(|node| *node != own);
        let hand = |node: u64| {
            let payload = payload.clone();
            async move { (node, replication_outcome(with_peer_timeout(self.peers.store_payload(node, payload)).await)) }
        };
        let mut handing: FuturesUnordered<_> = others.map(hand).collect();
        let mut last = None;
        loop {
            let next = if holding * 2 > voters.len() {
                // Nodes that are late get it through repair.
                tokio::time::timeout(STRAGGLER_TIMEOUT, handing.next()).await.unwrap_or(None)
            } else {
                handing.next().await
            };
            match next {
                Some((node, ReplicationOutcome::Stored)) => holding += usize::from(voters.contains(&node)),
                Some((_, ReplicationOutcome::Erased(status))) => return Err(status),
                Some((node, ReplicationOutcome::Failed(status))) => last = Some((node, status)),
                None => break,
            }
        }
        if holding * 2 > voters.len() {
            let count = |of: usize| u32::try_from(of).unwrap_or(u32::MAX);
            return Ok(PutPayloadResponse { voters_holding: count(holding), voters: count(voters.len()) });
        }
        if let Some(full) = full {
            return Err(full);
        }
        let why = last.map_or_else(String::new, |(node, status)| format!("; node {node}: {}", status.message()));
        Err(retryable_status(
            Reason::PayloadNotDurable,
            format!("{holding} of {} voters have the payload; send it again{why}", voters.len()),
        ))
    }

    /// Returns a payload, after recording the access.
    async fn payload(&self, caller: &Caller, request: GetPayloadRequest) -> Result<GetPayloadResponse, Status> {
        self.check_begun()?;
        let index = EntryIndex(request.index);
        let size = self.progress.borrow().tree_size;
        let is_of_ended = logs::log_of(index.0) < size.log();
        let entry = match self.entry_of_payload(index).await? {
            None if is_of_ended => self.entry_elsewhere(caller, &PayloadPlace { index: index.0, digest: request.digest.clone() }).await?,
            entry => entry,
        };
        let tenant = entry.as_deref().and_then(tenant);
        let scope = TenantScope::OwnerTenant(tenant.as_deref());
        // A caller who may approve an action may read its payload.
        let is_asked = entry.as_deref().is_some_and(asks_for_approval) && self.check_role(caller, Rpc::GetEntry, scope).is_ok();
        if !is_asked {
            self.check_role(caller, Rpc::GetPayload, scope)?;
        }
        let entry = entry.ok_or_else(|| beyond_log(size.0))?;
        let of = CommittedPayload::of(&entry, &request.digest).ok_or_else(|| no_commitment(request.index))?;
        self.check_not_erased(&of).await?;
        let access = self.access(caller, AccessKind::PayloadRead, &request.purpose)?;
        let _room = self.payloads.admit_client().ok_or_else(full)?;
        self.record(proofline_proto::v1::AccessRecorded { question: of.commitment.digest.clone(), ..access }).await?;
        // The access entry follows every erasure acknowledged earlier, so those are now applied here.
        self.check_not_erased(&of).await?;
        // The sweep may not have deleted it yet.
        if self.standing(&of).await? == RetentionStatus::Past {
            return Err(expired(of.index));
        }
        let DecryptedPayload { salt, content } = match self.opened(&of).await {
            Ok(Some(opened)) => opened,
            Ok(None) => self.fetched(&of).await?,
            // Another node may have an intact copy, which then repairs this one.
            Err(damage) if damage.code() == Code::DataLoss => {
                let fetched = self.fetched(&of).await;
                fetched.map_err(|other| if other.code() == Code::Unavailable { other } else { damage })?
            }
            Err(status) => return Err(status),
        };
        self.check_not_erased(&of).await?;
        Ok(GetPayloadResponse { content: content.to_vec(), salt, name: of.commitment.name, media_type: of.commitment.media_type })
    }

    async fn check_not_erased(&self, committed: &CommittedPayload) -> Result<(), Status> {
        let committed = committed.clone();
        let by = self.read_applied(move |state| committed.erased(state)).await?;
        by.map_or(Ok(()), |erasure| Err(erased(erasure.index.0)))
    }

    async fn standing(&self, committed: &CommittedPayload) -> Result<RetentionStatus, Status> {
        let committed = committed.clone();
        self.read_applied(move |state| committed.standing(state)).await
    }

    async fn opened(&self, committed: &CommittedPayload) -> Result<Option<DecryptedPayload>, Status> {
        let (vault, committed) = (self.payloads.vault().clone(), committed.clone());
        let opening = tokio::task::spawn_blocking(move || vault.get(&committed)).await;
        opening.map_err(|_| Status::internal("a read was interrupted"))?.map_err(|error| vault_status(&error))
    }

    /// Fetches a missing payload from another node, and stores it.
    async fn fetched(&self, committed: &CommittedPayload) -> Result<DecryptedPayload, Status> {
        let mut silent = Vec::new();
        for node in self.peers.members().into_keys().filter(|node| *node != self.peers.node_id()) {
            match fetch(&self.peers, node, committed).await {
                Ok(Some((salt, content))) => {
                    match self.store_locally(committed.clone(), salt.clone(), content.clone()).await {
                        Err(status) if !has_reason(&status, Reason::PayloadStoreFull) => return Err(status),
                        Ok(()) | Err(_) => (),
                    }
                    return Ok(DecryptedPayload { salt, content: content.into() });
                }
                Ok(None) => (),
                Err(status) => silent.push(format!("node {node}: {}", status.message())),
            }
        }
        if !silent.is_empty() {
            let message = format!("the payload of entry {} is not on the nodes that answer; {}", committed.index, silent.join("; "));
            return Err(retryable_status(Reason::PayloadNotAtHand, message));
        }
        match self.standing(committed).await? {
            RetentionStatus::Past => Err(expired(committed.index)),
            RetentionStatus::InTime | RetentionStatus::Held => Err(unknown(
                Reason::PayloadNotUploaded,
                format!("the payload of entry {} was never uploaded, or it has expired", committed.index),
            )),
        }
    }

    async fn find(&self, index: u64, digest: Vec<u8>) -> Result<Option<CommittedPayload>, Status> {
        Ok(self.entry_of_payload(EntryIndex(index)).await?.and_then(|entry| CommittedPayload::of(&entry, &digest)))
    }

    async fn entry_of_payload(&self, index: EntryIndex) -> Result<Option<Vec<u8>>, Status> {
        let (vault, store) = (self.payloads.vault().clone(), self.state.clone());
        let reading = tokio::task::spawn_blocking(move || vault.entry_in_any_log(&store, index)).await;
        reading.map_err(|_| Status::internal("a read was interrupted"))?.map_err(|error| vault_status(&error))
    }

    /// Asks the other nodes for the entry of a payload whose log is not here.
    async fn entry_elsewhere(&self, caller: &Caller, location: &PayloadPlace) -> Result<Option<Vec<u8>>, Status> {
        self.check_role(caller, Rpc::GetEntry, TenantScope::AnyTenant)?;
        let message = format!("no node has this payload of entry {}: it was erased, has expired, or was never uploaded", location.index);
        let mut missing = unknown(Reason::PayloadNotUploaded, message);
        for node in self.peers.members().into_keys().filter(|node| *node != self.peers.node_id()) {
            match fetch_entry(&self.peers, node, location).await {
                Ok(None) => (),
                Ok(entry) => return Ok(entry),
                Err(status) => {
                    missing = retryable_status(Reason::PayloadNotAtHand, format!("node {node} may have the payload: {}", status.message()))
                }
            }
        }
        Err(missing)
    }

    /// Waits, with a timeout, until this node has applied an entry.
    async fn applied_through(&self, index: u64) -> Result<(), Status> {
        self.waiters.note();
        let mut progress = self.progress.clone();
        let applied = progress.wait_for(|seen| seen.tree_size > TreeSize(index));
        match tokio::time::timeout(APPLY_TIMEOUT, applied).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(retryable_status(Reason::EntryNotApplied, format!("this node has not applied entry {index} yet"))),
        }
    }

    async fn erasure_of(&self, caller: &Caller, request: GetErasureRequest) -> Result<GetErasureResponse, Status> {
        self.check_role(caller, Rpc::GetErasure, TenantScope::Tenant(&request.tenant_id))?;
        let subject = subject(&request)?;
        let erasure = self.read_applied(move |state| payloads::erasure(state, &subject)).await?;
        let members = self.peers.members();
        let answers = members.iter().map(|(node, member)| {
            let request = request.clone();
            async move {
                let answer = if *node == self.peers.node_id() {
                    self.own_erasure(&request).await
                } else {
                    with_peer_timeout(self.peers.node_erasure(*node, request)).await
                };
                let silent = |status: Status| NodeErasure { error: status.message().to_owned(), ..NodeErasure::default() };
                NodeErasure { node_id: *node, name: member.name.clone(), ..answer.unwrap_or_else(silent) }
            }
        });
        let nodes = futures::future::join_all(answers).await;
        let (erased_by, erased_unix_ns) = erasure.map_or((0, 0), |erasure| (erasure.index.0, erasure.committed.0));
        Ok(GetErasureResponse { erased_by, erased_unix_ns, nodes })
    }

    async fn retention_of(&self, tenant_id: String) -> Result<RetentionReport, Status> {
        let (vault, tenant) = (self.payloads.vault().clone(), tenant_id.clone());
        let read = move |state: &StateDb| -> Result<_, StoreFault> {
            let holds = payloads::holds(state, &tenant, HOLDS_MAX)?;
            let totals = vault.totals(&tenant);
            let oldest = totals.as_ref().ok().and_then(|totals| totals.oldest);
            let committed = |index| Some(proofline_ledger::entry::parse(&vault.entry(state, index).ok()??)?.1.committed_unix_ns);
            let oldest = oldest.map(|index| (index, committed(index)));
            Ok((payloads::retention(state, &tenant)?, holds, totals, oldest))
        };
        let (retention, holds, totals, oldest) = self.read_applied(read).await?;
        let totals = totals.map_err(|error| vault_status(&error))?;
        Ok(RetentionReport {
            floor_days: RETENTION_FLOOR_DAYS,
            days: retention.as_ref().map_or(0, |it| it.days),
            set_by_index: retention.map_or(0, |it| it.set_by.0),
            payloads: totals.payloads,
            bytes: totals.bytes,
            oldest_index: oldest.map_or(0, |(index, _)| index.0),
            oldest_unix_ns: oldest.and_then(|(_, at)| at).unwrap_or(0),
            kept_by_holds: self.payloads.held(&tenant_id),
            holds: holds.into_iter().take(HOLDS_MAX).collect(),
            tenant_id,
        })
    }
}

/// Handlers for requests from other nodes.
impl NodeContext {
    pub(super) async fn store_payload_here(&self, payload: HeldPayload) -> Result<StorePayloadResponse, Status> {
        let HeldPayload { place, salt, content, entry } = payload;
        let PayloadPlace { index, digest } = place.unwrap_or_default();
        check_form(&digest, &content)?;
        let _room = self.payloads.admit_node().ok_or_else(full)?;
        self.applied_through(index).await?;
        let is_of_ended = logs::log_of(index) < self.state.view().log();
        let given = CommittedPayload::of(&entry, &digest).filter(|of| is_of_ended && of.index.0 == index);
        let of = self.find(index, digest).await?.or(given).ok_or_else(|| no_commitment(index))?;
        self.store_locally(of, salt, content).await?;
        Ok(StorePayloadResponse {})
    }

    pub(super) async fn payload_here(&self, location: PayloadPlace) -> Result<HeldPayload, Status> {
        let _room = self.payloads.admit_node().ok_or_else(full)?;
        // The entry must be applied here before this node can respond.
        self.applied_through(location.index).await?;
        let of = self.find(location.index, location.digest.clone()).await?.ok_or_else(|| no_commitment(location.index))?;
        self.check_not_erased(&of).await?;
        let opened = self.opened(&of).await?.ok_or_else(|| unknown(Reason::PayloadNotUploaded, "this node does not have the payload"))?;
        Ok(HeldPayload { place: Some(location), salt: opened.salt, content: opened.content.to_vec(), entry: of.entry().to_vec() })
    }

    pub(super) async fn payloads_here(&self, request: ListPayloadsRequest) -> Result<ListPayloadsResponse, Status> {
        let vault = self.payloads.vault().clone();
        let limit = request.limit.min(LISTED_MAX) as usize;
        // Read before the list: what is written meanwhile may be missing from it.
        let through = vault.last_number();
        let listing = tokio::task::spawn_blocking(move || vault.list_after(request.after, limit)).await;
        let taken = listing.map_err(|_| Status::internal("a read was interrupted"))?.map_err(|error| vault_status(&error))?;
        let place = |(number, index, digest): (u64, EntryIndex, Vec<u8>)| TakenPayload {
            number,
            place: Some(PayloadPlace { index: index.0, digest }),
        };
        let (incarnation, taken) = (self.payloads.incarnation().to_vec(), taken.into_iter().map(place).collect());
        Ok(ListPayloadsResponse { incarnation, taken, through })
    }

    pub(super) async fn own_erasure(&self, request: &GetErasureRequest) -> Result<NodeErasure, Status> {
        let (vault, subject) = (self.payloads.vault().clone(), subject(request)?);
        let reading = tokio::task::spawn_blocking(move || vault.destroyed(&subject)).await;
        let done = reading.map_err(|_| Status::internal("a read was interrupted"))?.map_err(|error| vault_status(&error))?;
        let ErasureStatus { by, unix_ns, keys, is_rewritten } = done;
        Ok(NodeErasure { destroyed_by: by, destroyed_unix_ns: unix_ns, keys, rewritten: is_rewritten, ..NodeErasure::default() })
    }
}

fn replication_outcome(response: Result<StorePayloadResponse, Status>) -> ReplicationOutcome {
    match response {
        Ok(StorePayloadResponse {}) => ReplicationOutcome::Stored,
        Err(status) if has_reason(&status, Reason::PayloadErased) => ReplicationOutcome::Erased(status),
        Err(status) => ReplicationOutcome::Failed(status),
    }
}

fn check_form(digest: &[u8], content: &[u8]) -> Result<(), Status> {
    if digest.len() != 32 {
        return Err(malformed(Reason::Malformed, "the digest is not 32 bytes"));
    }
    if content.len() > PAYLOAD_BYTES_MAX {
        let message = format!("the payload has {} bytes, and the limit is {PAYLOAD_BYTES_MAX}", content.len());
        return Err(malformed(Reason::TooLarge, message));
    }
    Ok(())
}

fn subject(request: &GetErasureRequest) -> Result<Subject, Status> {
    let subject = Subject::new(&request.tenant_id, &request.issuer, &request.subject);
    subject.ok_or_else(|| malformed(Reason::Malformed, "the request names no tenant or no subject"))
}

fn expired(index: EntryIndex) -> Status {
    refused(Reason::PayloadExpired, format!("the payload of entry {index} has expired under the retention of its tenant"))
}

fn no_commitment(index: u64) -> Status {
    unknown(Reason::UnknownCommitment, format!("entry {index} has no such commitment, or is not an event of this collector"))
}

fn full() -> Status {
    busy(Reason::TooManyPayloads, "this node is handling the maximum number of payloads: try again")
}
