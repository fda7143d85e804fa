//! Reads of one payload or many. The access is committed first, and its entry follows every erasure
//! that was acknowledged before, so those are applied here by the time that a payload is read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures::{StreamExt as _, stream, stream::FuturesUnordered};
use proofline_ledger::{
    CommittedPayload, EntryIndex, entry::asks_for_approval, limits::ACCESS_QUESTION_BYTES_MAX,
};
use proofline_proto::{
    Reason,
    content::{DroppedPayload, PAYLOAD_BATCH_MAX, PAYLOAD_READ_MAX, batch_len, content_bytes},
    feature::Feature,
    logs,
    peer::PayloadPlace,
    v1::{self, AccessKind, AccessRecorded, PayloadRef, PayloadSelection},
};
use prost::Message as _;
use tonic::{Code, Request, Status};

use super::{ResponseStream, expired, find, full, no_commitment, paced};
use crate::{
    api::{
        access::{Caller, Rpc, TenantScope},
        grpc::{
            access_log::check_purpose,
            authenticate,
            open_log::tenant,
            status::{beyond_log, erased, malformed, retryable_status, unknown, vault_status},
        },
    },
    context::NodeContext,
    payloads::{
        DecryptedPayload, KeyCache, Vault, VaultError, VerifiedPayload, encode_status, fetch_entry,
        fetch_from,
    },
    storage::state::StateDb,
};

/// Sessions, and names of payloads, that an access lists.
const SESSIONS_MAX: usize = 16;
const NAMES_MAX: usize = 8;

/// The nodes that failed to answer during one read, and how. They are not asked again.
type FailedNodes = BTreeMap<u64, String>;

/// A payload that is being read.
enum Lookup {
    Done(Result<DecryptedPayload, Status>),
    /// Not here, or damaged here. With the failure of a node that may have it.
    Missing {
        damage: Option<Status>,
        failure: Option<String>,
    },
}

/// The part of a batch read that has not been sent yet.
struct BatchRead {
    node: NodeContext,
    caller: Caller,
    tenant: String,
    status_only: bool,
    wanted: VecDeque<PayloadRef>,
    found: VecDeque<Result<CommittedPayload, Status>>,
    failed_nodes: FailedNodes,
}

impl NodeContext {
    pub(super) async fn get_payload(
        &self,
        request: Request<v1::GetPayloadRequest>,
    ) -> Result<v1::GetPayloadResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_begun()?;
        let index = EntryIndex(request.index);
        let size = self.progress.borrow().tree_size;

        let local = self
            .read_vault(move |vault, store| vault.entry_in_any_log(store, index))
            .await?;
        let entry = match local {
            // The tenant is not known yet, but a caller without any role must not make this node
            // query the others.
            None if logs::log_of(index.0) < size.log() => {
                self.check_role(&caller, Rpc::GetEntry, TenantScope::AnyTenant)?;
                let place = PayloadPlace {
                    index: index.0,
                    digest: request.digest.clone(),
                };
                Some(self.entry_elsewhere(place, &mut FailedNodes::new()).await?)
            }
            entry => entry,
        };

        // A caller who may approve an action may read its payload.
        let tenant = entry.as_deref().and_then(tenant);
        let scope = TenantScope::OwnerTenant(tenant.as_deref());
        let is_approver = entry.as_deref().is_some_and(asks_for_approval)
            && self
                .check_role(&caller, Rpc::GetApprovalPayload, scope)
                .is_ok();
        if !is_approver {
            self.check_role(&caller, Rpc::GetPayload, scope)?;
        }

        let entry = entry.ok_or_else(|| beyond_log(size.0))?;
        let payload = CommittedPayload::from_entry(&entry, &request.digest)
            .ok_or_else(|| no_commitment(request.index))?;
        let commitment = payload.commitment.clone();

        let to_check = payload.clone();
        let erasure = self
            .read_applied(move |state| to_check.erased_by(state))
            .await?;
        if let Some(erasure) = erasure {
            return Err(erased(erasure.index.0));
        }

        let access = self.access(&caller, AccessKind::PayloadRead, &request.purpose)?;
        let _permit = self.payloads.admit_client().ok_or_else(full)?;
        self.record(AccessRecorded {
            question: commitment.digest,
            ..access
        })
        .await?;

        let plain = self
            .resolve(vec![payload], &mut FailedNodes::new())
            .await?
            .pop()
            .unwrap_or_else(|| Err(no_commitment(index.0)))?;
        Ok(v1::GetPayloadResponse {
            content: plain.content.to_vec(),
            salt: plain.salt,
            name: commitment.name,
            media_type: commitment.media_type,
        })
    }

    pub(super) async fn read_payloads(
        &self,
        request: Request<v1::ReadPayloadsRequest>,
    ) -> Result<ResponseStream<v1::ReadPayloadsResponse>, Status> {
        let (caller, request) = authenticate(request)?;
        let v1::ReadPayloadsRequest {
            tenant_id: tenant,
            payloads: wanted,
            purpose,
            status_only,
        } = request;
        self.check_tenant(&caller, Rpc::ReadPayloads, &tenant)?;
        check_purpose(&purpose)?;

        let is_valid = wanted.len() <= PAYLOAD_READ_MAX
            && wanted.is_sorted_by_key(|payload| payload.index)
            && is_tenant(&tenant);
        let (true, Some(last)) = (is_valid, wanted.last()) else {
            return Err(malformed(
                Reason::Malformed,
                format!(
                    "name one tenant, and 1 to {PAYLOAD_READ_MAX} payloads in the order of their \
                     entries"
                ),
            ));
        };

        let permit = self.read_limiter.admit(&caller.to_string())?;
        self.applied_through(last.index).await?;

        let read = |wanted: Vec<_>, tenant, caller| BatchRead {
            node: self.clone(),
            caller,
            tenant,
            status_only,
            wanted: wanted.into(),
            found: VecDeque::new(),
            failed_nodes: FailedNodes::new(),
        };

        // Statuses disclose no content, so no access is recorded for them.
        if status_only {
            let responses = stream::try_unfold(read(wanted, tenant, caller), BatchRead::next);
            return Ok(paced(responses, permit));
        }

        let tenant_id = tenant.clone();
        let (selection, wanted) = self
            .read_vault(move |vault, store| {
                let found = wanted
                    .iter()
                    .map(|payload| find(vault, store, payload.index, &payload.digest));
                Ok((selection(tenant_id, &wanted, found)?, wanted))
            })
            .await?;
        self.record_selection(&caller, &purpose, selection).await?;

        let responses = stream::try_unfold(read(wanted, tenant, caller), BatchRead::next);
        Ok(paced(responses, permit))
    }

    /// Before apply version 3, it is recorded as an export of the same sessions and entries, and
    /// the purpose says that it has payloads.
    async fn record_selection(
        &self,
        caller: &Caller,
        purpose: &str,
        selection: PayloadSelection,
    ) -> Result<(), Status> {
        if Feature::PayloadBatchAudit.is_in(self.progress.borrow().apply_version) {
            let access = self.access(caller, AccessKind::PayloadBatchRead, purpose)?;
            return self
                .record(AccessRecorded {
                    question: selection.encode_to_vec(),
                    ..access
                })
                .await;
        }

        let PayloadSelection {
            tenant_id,
            session_ids,
            payloads,
            first_index,
            last_index,
            ..
        } = selection;
        let key = |value| v1::Key {
            dimension: v1::Dimension::Session.into(),
            tenant_id: tenant_id.clone(),
            value,
        };
        let starts = session_ids.into_iter().map(key).collect();
        let question = v1::LineageQuestion {
            starts,
            from_index: first_index,
            to_index: last_index.saturating_add(1),
            ..Default::default()
        };

        let heading = format!("{payloads} payloads of tenant {tenant_id}");
        self.record_under(
            caller,
            AccessKind::EvidenceExport,
            &heading,
            purpose,
            question.encode_to_vec(),
        )
        .await
    }

    /// Reads one batch from this disk, and what is missing there from the other nodes. Returns one
    /// result for each payload.
    async fn resolve(
        &self,
        payloads: Vec<CommittedPayload>,
        failed_nodes: &mut FailedNodes,
    ) -> Result<Vec<Result<DecryptedPayload, Status>>, Status> {
        let local = self.read_vault(move |vault, store| {
            let mut keys = KeyCache::default();
            let look_up = |payload: CommittedPayload| {
                let lookup = match (
                    withheld(vault, &store.view(), &payload)?,
                    vault.get_with(&mut keys, &payload),
                ) {
                    (Some(status), _) => Lookup::Done(Err(status)),
                    (None, Ok(Some(plain))) => Lookup::Done(Ok(plain)),
                    (None, Ok(None)) if payload.is_abandoned() => {
                        Lookup::Done(Err(not_uploaded(&payload)))
                    }
                    (None, Ok(None)) => Lookup::Missing {
                        damage: None,
                        failure: None,
                    },
                    (None, Err(error)) if error.is_damage() => Lookup::Missing {
                        damage: Some(vault_status(&error)),
                        failure: None,
                    },
                    (None, Err(error)) => return Err(error),
                };
                Ok((payload, lookup))
            };
            payloads
                .into_iter()
                .map(look_up)
                .collect::<Result<Vec<_>, _>>()
        });
        let mut lookups = local.await?;

        let missing: Vec<_> = lookups
            .iter_mut()
            .filter(|(_, lookup)| matches!(lookup, Lookup::Missing { .. }))
            .collect();
        let has_waited = !missing.is_empty();
        if has_waited {
            self.fetch_missing(missing, failed_nodes).await?;
        }

        self.read_vault(move |vault, store| {
            let result = |(payload, lookup): (CommittedPayload, Lookup)| {
                // An erasure may have been applied while the other nodes were queried.
                let withheld_since = if has_waited {
                    withheld(vault, &store.view(), &payload)?
                } else {
                    None
                };

                Ok(match (withheld_since, lookup) {
                    (None, Lookup::Done(result)) => result,
                    (
                        None,
                        Lookup::Missing {
                            failure: Some(failure),
                            ..
                        },
                    ) => {
                        let message = format!(
                            "the payload of entry {} is not on the nodes that answer; {failure}",
                            payload.index
                        );
                        Err(retryable_status(Reason::PayloadNotAtHand, message))
                    }
                    (Some(status), _)
                    | (
                        None,
                        Lookup::Missing {
                            damage: Some(status),
                            ..
                        },
                    ) => Err(status),
                    (None, Lookup::Missing { .. }) => Err(not_uploaded(&payload)),
                })
            };
            lookups.into_iter().map(result).collect()
        })
        .await
    }

    /// Asks all other nodes at once, and stores what they have, which also repairs a damaged copy.
    async fn fetch_missing(
        &self,
        mut missing: Vec<&mut (CommittedPayload, Lookup)>,
        failed_nodes: &mut FailedNodes,
    ) -> Result<(), Status> {
        let wanted: Vec<_> = missing.iter().map(|(payload, _)| payload.clone()).collect();
        let wanted = &wanted;
        let earlier_failures = failed_nodes.clone();

        let fetch = |node: u64| {
            let earlier = earlier_failures.get(&node).cloned();
            async move {
                match earlier {
                    Some(failure) => (
                        node,
                        wanted
                            .iter()
                            .map(|_| Err(Status::unavailable(failure.clone())))
                            .collect(),
                    ),
                    None => (node, fetch_from(&self.peers, node, wanted).await),
                }
            }
        };
        let mut fetching: FuturesUnordered<_> = self.peers.others().map(fetch).collect();

        let mut arrived = Vec::new();
        while arrived.len() < wanted.len() {
            let Some((node, results)) = fetching.next().await else {
                break;
            };

            for ((payload, lookup), result) in
                missing.iter_mut().map(|pair| &mut **pair).zip(results)
            {
                let Lookup::Missing { failure, .. } = lookup else {
                    continue;
                };
                match result {
                    Ok(None) => (),
                    Ok(Some(plain)) => {
                        let copy = DecryptedPayload {
                            salt: plain.salt.clone(),
                            content: plain.content.clone(),
                        };
                        arrived.push(VerifiedPayload {
                            committed: payload.clone(),
                            plain: copy,
                        });
                        *lookup = Lookup::Done(Ok(plain));
                    }
                    Err(status) => {
                        *failure = Some(format!("node {node}: {}", status.message()));
                        if status.code() == Code::DeadlineExceeded {
                            failed_nodes.insert(node, status.message().to_owned());
                        }
                    }
                }
            }
        }

        self.payloads
            .put_all(arrived)
            .await
            .map(drop)
            .map_err(|error| vault_status(&error))
    }

    /// Asks the other nodes for the entry of a payload whose log is not here.
    async fn entry_elsewhere(
        &self,
        place: PayloadPlace,
        failed_nodes: &mut FailedNodes,
    ) -> Result<Vec<u8>, Status> {
        for node in self.peers.others() {
            if failed_nodes.contains_key(&node) {
                continue;
            }

            match fetch_entry(&self.peers, node, &place).await {
                Ok(None) => (),
                Ok(Some(entry)) => return Ok(entry),
                Err(status) => drop(failed_nodes.insert(node, status.message().to_owned())),
            }
        }

        Err(match failed_nodes.last_key_value() {
            Some((node, failure)) => retryable_status(
                Reason::PayloadNotAtHand,
                format!("node {node} may have the payload: {failure}"),
            ),
            None => {
                let message = format!(
                    "no node has this payload of entry {}: it was erased, has expired, or was \
                     never uploaded",
                    place.index
                );
                unknown(Reason::PayloadNotUploaded, message)
            }
        })
    }
}

impl BatchRead {
    /// Reads the next batch. The caller's role is checked again for each, and the tenant for each
    /// payload.
    async fn next(mut self) -> Result<Option<(v1::ReadPayloadsResponse, Self)>, Status> {
        if self.found.is_empty() {
            self.find_more().await?;
        }

        if self.status_only && !self.found.is_empty() {
            let found = std::mem::take(&mut self.found);
            let statuses = self.node.read_vault(move |vault, store| {
                let mut is_at_hand = vault.presence_check();
                let result = |found: Result<CommittedPayload, Status>| {
                    let status = match &found {
                        Ok(payload) => withheld(vault, &store.view(), payload)?,
                        Err(status) => Some(status.clone()),
                    };
                    Ok(v1::PayloadResult {
                        missing_here: status.is_none()
                            && found.is_ok_and(|payload| !is_at_hand(&payload)),
                        status: status.as_ref().map(encode_status),
                        ..Default::default()
                    })
                };
                found
                    .into_iter()
                    .map(result)
                    .collect::<Result<Vec<_>, VaultError>>()
            });

            let results = statuses.await?;
            return Ok(Some((v1::ReadPayloadsResponse { results }, self)));
        }

        let size = |found: &Result<CommittedPayload, Status>| {
            found
                .as_ref()
                .map_or(0, |payload| content_bytes(&payload.commitment))
        };
        let batch: Vec<_> = self
            .found
            .drain(..batch_len(self.found.iter().map(size)))
            .collect();
        if batch.is_empty() {
            return Ok(None);
        }

        let payloads: Vec<_> = batch.iter().flatten().cloned().collect();
        let mut resolved = self
            .node
            .resolve(payloads, &mut self.failed_nodes)
            .await?
            .into_iter();
        self.node.check_role(
            &self.caller,
            Rpc::ReadPayloads,
            TenantScope::Tenant(&self.tenant),
        )?;

        // Only payloads that were found have a result in `resolved`.
        let results = batch.into_iter().map(|found| {
            found.and_then(|payload| {
                resolved
                    .next()
                    .unwrap_or_else(|| Err(no_commitment(payload.index.0)))
            })
        });
        Ok(Some((read_response(results), self)))
    }

    async fn find_more(&mut self) -> Result<(), Status> {
        let wanted: Vec<_> = self
            .wanted
            .drain(..self.wanted.len().min(PAYLOAD_BATCH_MAX))
            .collect();
        let entries = self.node.read_vault(move |vault, store| {
            wanted
                .into_iter()
                .map(|payload| {
                    Ok((
                        vault.entry_in_any_log(store, EntryIndex(payload.index))?,
                        payload,
                    ))
                })
                .collect::<Result<Vec<_>, _>>()
        });

        for (entry, PayloadRef { index, digest }) in entries.await? {
            let entry = match entry {
                Some(entry) => Ok(entry),
                None => {
                    let place = PayloadPlace {
                        index,
                        digest: digest.clone(),
                    };
                    self.node
                        .entry_elsewhere(place, &mut self.failed_nodes)
                        .await
                }
            };

            // Another tenant's payload gets the same error as one that does not exist.
            let payload = |entry: Vec<u8>| {
                CommittedPayload::from_entry(&entry, &digest)
                    .filter(|payload| payload.tenant == self.tenant)
            };
            let found = entry.and_then(|entry| payload(entry).ok_or_else(|| no_commitment(index)));
            self.found.push_back(found);
        }
        Ok(())
    }
}

/// Describes a batch read for its access entry. A list that would be incomplete is left out.
fn selection(
    tenant_id: String,
    wanted: &[PayloadRef],
    found: impl Iterator<Item = Result<Option<CommittedPayload>, VaultError>>,
) -> Result<PayloadSelection, VaultError> {
    let mut sessions = BTreeSet::new();
    let mut names = BTreeSet::new();
    for payload in found {
        let payload = payload?.filter(|payload| payload.tenant == tenant_id);
        let session = payload
            .as_ref()
            .and_then(|payload| payload.event().session.as_ref());
        sessions.insert(session.map(|session| session.session_id.clone()));
        names.insert(payload.map(|payload| payload.commitment.name));
    }

    let listed = |values: BTreeSet<Option<String>>, most: usize| {
        let is_short =
            |value: &String| (1..=proofline_ledger::limits::ID_BYTES_MAX).contains(&value.len());
        values
            .into_iter()
            .collect::<Option<Vec<_>>>()
            .filter(|all| all.len() <= most && all.iter().all(is_short))
            .unwrap_or_default()
    };

    let mut indexes: Vec<_> = wanted.iter().map(|payload| payload.index).collect();
    indexes.dedup();
    let gaps = indexes
        .iter()
        .zip(indexes.iter().skip(1))
        .map(|(one, next)| u32::try_from(next - one).ok());

    let mut selection = PayloadSelection {
        tenant_id,
        session_ids: listed(sessions, SESSIONS_MAX),
        names: listed(names, NAMES_MAX),
        payloads: wanted.len() as u64,
        first_index: indexes.first().copied().unwrap_or(0),
        last_index: indexes.last().copied().unwrap_or(0),
        index_gaps: gaps.collect::<Option<_>>().unwrap_or_default(),
    };
    if selection.encoded_len() > ACCESS_QUESTION_BYTES_MAX {
        selection.index_gaps.clear();
    }
    Ok(selection)
}

/// Returns whether a text can be the id of one tenant.
pub(super) fn is_tenant(tenant: &str) -> bool {
    proofline_ledger::Subject::new(tenant, "", tenant).is_some()
}

/// Returns why a payload must not be given out, even if its row has not been deleted yet.
fn withheld(
    vault: &Vault,
    state: &StateDb,
    payload: &CommittedPayload,
) -> Result<Option<Status>, VaultError> {
    if let Some(erasure) = payload.erased_by(state)? {
        return Ok(Some(erased(erasure.index.0)));
    }

    let is_expired = !payload.is_abandoned() && vault.is_expired(state, payload)?;
    Ok(is_expired.then(|| expired(payload.index)))
}

fn not_uploaded(payload: &CommittedPayload) -> Status {
    let why = match DroppedPayload::from_commitment(&payload.commitment) {
        Some(dropped) => format!("was dropped by its collector ({})", dropped.reason.name()),
        None => "was never uploaded, or it has expired".to_owned(),
    };
    unknown(
        Reason::PayloadNotUploaded,
        format!("the payload of entry {} {why}", payload.index),
    )
}

pub(super) fn read_response(
    results: impl Iterator<Item = Result<DecryptedPayload, Status>>,
) -> v1::ReadPayloadsResponse {
    let result = |result: Result<DecryptedPayload, Status>| match result {
        Ok(DecryptedPayload { salt, content }) => v1::PayloadResult {
            status: None,
            salt,
            content: content.to_vec(),
            missing_here: false,
        },
        Err(status) => v1::PayloadResult {
            status: Some(encode_status(&status)),
            ..Default::default()
        },
    };
    v1::ReadPayloadsResponse {
        results: results.map(result).collect(),
    }
}
