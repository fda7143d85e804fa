//! The `Audit` service: reads and proofs, served by any node without the leader.

use std::{collections::BTreeMap, pin::Pin};

use futures::{Stream, StreamExt as _, stream};
use proofline_ledger::{
    BatchTree, EntryIndex, Position, SessionAt, TreeSize, entry,
    limits::PASSKEY_OPERATORS_PER_REQUEST_MAX, listing, session_at, session_entries, session_path,
};
use proofline_proto::{
    Reason, logs,
    v1::{
        GetCheckpointRequest, GetCheckpointResponse, GetConsistencyProofRequest,
        GetConsistencyProofResponse, GetEntryRequest, GetEntryResponse, GetFactsRequest,
        GetFactsResponse, GetInclusionProofRequest, GetInclusionProofResponse, GetReceiptRequest,
        GetReceiptResponse, GetRegistrationsRequest, GetRegistrationsResponse,
        GetSessionProofRequest, GetSessionProofResponse, ListAttestationsRequest,
        ListAttestationsResponse, ListSessionRequest, ListSessionResponse, ListSessionsRequest,
        ListSessionsResponse, ProveOwnEntryRequest, ProveOwnEntryResponse, ReadEntriesRequest,
        ReadTenantRecordRequest, SessionMember, SessionProof, TraceLineageRequest,
        WatchCheckpointsRequest, audit_server::Audit, command::Action, entry_core::Body,
    },
};
use proofline_verifier::{LogEntry, action_of};
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Status};

use super::{
    LogRouter, OpenLog,
    access_log::reader,
    caller,
    entry_stream::EntryChunkStream,
    lineage::LineagePageStream,
    open_log::{CheckpointView, fault, names_rejected, next_cursor, page, tenant},
    receipt::receipt,
    service::grpc_service,
    status::{beyond, refused, retryable_status, unknown},
    tenant_record::TenantRecordStream,
};
use crate::api::access::{Rpc, TenantScope};

/// Maximum number of a sealed session's rejected events in one response.
const REJECTED_MAX: usize = 1_000;

pub(super) type CheckpointStream =
    Pin<Box<dyn Stream<Item = Result<GetCheckpointResponse, Status>> + Send>>;

impl OpenLog {
    async fn get_checkpoint(
        &self,
        request: Request<GetCheckpointRequest>,
    ) -> Result<GetCheckpointResponse, Status> {
        let caller = caller(&request)?;
        self.check_role(&caller, Rpc::GetCheckpoint, TenantScope::Everything)?;

        let log_size = match (request.get_ref().covering_all, self.live()) {
            (false, _) => 0,
            (true, Some(api)) => api.all_published(&caller).await?.0,
            (true, None) => self.view()?.size().0,
        };

        let with_former = request.get_ref().with_former;
        let response = self.read(move |view| {
            let former = if with_former {
                listing::former_checkpoints(&*view.state, view.size()).map_err(fault)?
            } else {
                Vec::new()
            };
            Ok(GetCheckpointResponse {
                checkpoint: view.published.note.clone(),
                log_size,
                former,
            })
        });
        response.await
    }

    async fn watch_checkpoints(
        &self,
        request: Request<WatchCheckpointsRequest>,
    ) -> Result<CheckpointStream, Status> {
        self.check_role(
            &caller(&request)?,
            Rpc::WatchCheckpoints,
            TenantScope::Everything,
        )?;

        // An ended log has only its last checkpoint to send.
        let updates = self.live().map_or_else(
            || stream::iter([None]).boxed(),
            |api| WatchStream::new(api.published.clone()).boxed(),
        );

        let log = self.clone();
        let response = |checkpoint| GetCheckpointResponse {
            checkpoint,
            ..Default::default()
        };
        let published = updates.filter_map(move |_| {
            std::future::ready(log.note().map(|note| note.map(response)).transpose())
        });
        Ok(Box::pin(published))
    }

    async fn get_entry(
        &self,
        request: Request<GetEntryRequest>,
    ) -> Result<GetEntryResponse, Status> {
        let (caller, purpose) = reader(&request)?;
        let index = EntryIndex(request.into_inner().index);
        let entry = self.read(move |view| view.entry(index)).await?;
        let tenant = tenant(&entry);

        // Auditors of any tenant get the genesis with the registrations, and the rules with their
        // record, too: their evidence needs both.
        let may_read_as = |rpc| {
            self.check_role(&caller, rpc, TenantScope::AnyTenant)
                .is_ok()
        };
        let is_shared = if index.0 == logs::first(self.log) {
            may_read_as(Rpc::GetRegistrations)
        } else {
            has_rules(&entry) && may_read_as(Rpc::ReadTenantRecord)
        };
        if !is_shared {
            self.check_role(
                &caller,
                Rpc::GetEntry,
                TenantScope::OwnerTenant(tenant.as_deref()),
            )?;
        }

        self.record_read(&caller, &purpose).await?;
        Ok(GetEntryResponse { entry })
    }

    async fn read_entries(
        &self,
        request: Request<ReadEntriesRequest>,
    ) -> Result<EntryChunkStream, Status> {
        let (caller, purpose) = reader(&request)?;
        self.stream_entries(caller, &purpose, None, request.into_inner())
            .await
    }

    async fn list_sessions(
        &self,
        request: Request<ListSessionsRequest>,
    ) -> Result<ListSessionsResponse, Status> {
        let (caller, purpose) = reader(&request)?;
        let request = request.into_inner();
        self.check_tenant(&caller, Rpc::ListSessions, &request.tenant_id)?;
        self.record_read(&caller, &purpose).await?;

        let limit = page(request.page_size)?;
        let (found, size) = self
            .read(move |view| {
                let size = view.size();
                let found = listing::sessions(
                    &*view.state,
                    &request.tenant_id,
                    &request.after_session_id,
                    limit,
                    size,
                )
                .map_err(fault)?;
                Ok((found, size))
            })
            .await?;

        let next_after = next_cursor(&found, limit, |last| last.session_id.clone());
        let sessions = found.iter().map(SessionAt::summary).collect();
        Ok(ListSessionsResponse {
            sessions,
            next_after,
            checkpoint_size: size.0,
        })
    }

    async fn list_session(
        &self,
        request: Request<ListSessionRequest>,
    ) -> Result<ListSessionResponse, Status> {
        let (caller, purpose) = reader(&request)?;
        let asked = request.into_inner();
        self.check_tenant(&caller, Rpc::ListSession, &asked.tenant_id)?;
        self.record_read(&caller, &purpose).await?;

        let limit = page(asked.page_size)?;
        self.read(move |view| session_page(view, &asked, limit))
            .await
    }

    async fn get_inclusion_proof(
        &self,
        request: Request<GetInclusionProofRequest>,
    ) -> Result<GetInclusionProofResponse, Status> {
        self.check_role(
            &caller(&request)?,
            Rpc::GetInclusionProof,
            TenantScope::Everything,
        )?;

        let index = EntryIndex(request.into_inner().index);
        let proof = self.read(move |view| {
            view.check_covers(index)?;
            let mut tree = proofline_ledger::LogTree::new(&*view.state, view.size());
            let path = tree
                .inclusion_path(index)
                .map_err(fault)?
                .ok_or_else(|| beyond(view.size().0))?;
            let leaf = tree
                .leaf(index)
                .map_err(fault)?
                .ok_or_else(|| beyond(view.size().0))?;

            Ok(GetInclusionProofResponse {
                index: index.0,
                log_path: path.iter().map(|hash| hash.0.to_vec()).collect(),
                checkpoint: view.published.note.clone(),
                leaf_hash: leaf.0.to_vec(),
            })
        });
        proof.await
    }

    async fn prove_own_entry(
        &self,
        request: Request<ProveOwnEntryRequest>,
    ) -> Result<ProveOwnEntryResponse, Status> {
        let caller = caller(&request)?;
        self.own_entry(&caller, request.get_ref()).await
    }

    async fn get_receipt(
        &self,
        request: Request<GetReceiptRequest>,
    ) -> Result<GetReceiptResponse, Status> {
        self.check_role(&caller(&request)?, Rpc::GetReceipt, TenantScope::Everything)?;
        let index = EntryIndex(request.into_inner().index);

        let no_key = || {
            refused(
                Reason::AlreadyDone,
                format!(
                    "log {} has ended, and its key signs no more receipts: ask for an inclusion \
                     proof",
                    self.log
                ),
            )
        };
        let (first, keys) = self
            .live()
            .map(|api| (api.origin.clone(), api.log_keys.clone()))
            .ok_or_else(no_key)?;

        let receipt = self.read(move |view| {
            view.check_covers(index)?;
            let key = keys.for_state(&view.state).ok_or_else(|| {
                retryable_status(
                    Reason::NotPublished,
                    "this node does not have the key of this log yet",
                )
            })?;
            receipt(view, index, &view.state.origin(&first), &key)
        });
        receipt.await
    }

    async fn get_consistency_proof(
        &self,
        request: Request<GetConsistencyProofRequest>,
    ) -> Result<GetConsistencyProofResponse, Status> {
        self.check_role(
            &caller(&request)?,
            Rpc::GetConsistencyProof,
            TenantScope::Everything,
        )?;

        let request = request.into_inner();
        self.read(move |view| consistency(view, &request)).await
    }

    async fn list_attestations(
        &self,
        request: Request<ListAttestationsRequest>,
    ) -> Result<ListAttestationsResponse, Status> {
        self.check_role(
            &caller(&request)?,
            Rpc::ListAttestations,
            TenantScope::Everything,
        )?;

        let ListAttestationsRequest {
            from_index,
            tree_size,
        } = request.into_inner();
        let list = move |view: &CheckpointView| {
            let size = if tree_size == 0 {
                view.size()
            } else {
                TreeSize(tree_size)
            };
            view.check_covers(EntryIndex(size.0.saturating_sub(1)))?;
            proofline_ledger::attestations(&view.state.frozen(), EntryIndex(from_index), size)
                .map_err(fault)
        };
        self.read(list).await
    }

    async fn get_session_proof(
        &self,
        request: Request<GetSessionProofRequest>,
    ) -> Result<GetSessionProofResponse, Status> {
        let (caller, purpose) = reader(&request)?;
        let request = request.into_inner();
        self.check_tenant(&caller, Rpc::GetSessionProof, &request.tenant_id)?;
        self.record_read(&caller, &purpose).await?;

        let proof = self.read(move |view| session_proof(view, &request)).await?;
        Ok(GetSessionProofResponse { proof: Some(proof) })
    }

    async fn get_registrations(
        &self,
        request: Request<GetRegistrationsRequest>,
    ) -> Result<GetRegistrationsResponse, Status> {
        let caller = caller(&request)?;
        let GetRegistrationsRequest {
            collector_id: id,
            mut tenant_id,
            passkey_operator_ids,
        } = request.into_inner();
        if passkey_operator_ids.len() > PASSKEY_OPERATORS_PER_REQUEST_MAX {
            return Err(Status::invalid_argument(format!(
                "a request names at most {PASSKEY_OPERATORS_PER_REQUEST_MAX} operators"
            )));
        }

        // A collector's own tenant decides the role, whichever tenant the request names.
        if !id.is_empty() || tenant_id.is_empty() {
            let collector = listing::collector(&*self.registry(), &id).map_err(fault)?;
            let registration = collector
                .and_then(|collector| collector.registration)
                .ok_or_else(|| {
                    unknown(
                        Reason::UnknownCollector,
                        format!("collector {id:?} is not registered"),
                    )
                })?;
            tenant_id = registration.tenant_id;
        }
        let scope = TenantScope::from_name(&tenant_id);
        self.check_role(&caller, Rpc::GetRegistrations, scope)?;

        self.read(move |view| view.registrations(&tenant_id, &id, &passkey_operator_ids))
            .await
    }
}

fn consistency(
    view: &CheckpointView,
    request: &GetConsistencyProofRequest,
) -> Result<GetConsistencyProofResponse, Status> {
    let second = if request.second_size == 0 {
        view.size().0
    } else {
        request.second_size
    };
    view.check_covers(EntryIndex(second.saturating_sub(1)))?;

    let mut tree = proofline_ledger::LogTree::new(&*view.state, TreeSize(second));
    let path = tree
        .consistency_path(TreeSize(request.first_size))
        .map_err(fault)?;
    let path = path
        .ok_or_else(|| Status::invalid_argument("first_size is 0 or greater than second_size"))?;

    Ok(GetConsistencyProofResponse {
        path: path.iter().map(|hash| hash.0.to_vec()).collect(),
        checkpoint: view.published.note.clone(),
        first_size: request.first_size,
        second_size: second,
    })
}

fn find_session(view: &CheckpointView, tenant: &str, session: &str) -> Result<SessionAt, Status> {
    let found = session_at(&*view.state, tenant, session, view.size()).map_err(fault)?;
    found.ok_or_else(|| {
        unknown(
            Reason::UnknownSession,
            format!("session {session:?} of tenant {tenant:?} is not in the published log"),
        )
    })
}

fn session_proof(
    view: &CheckpointView,
    request: &GetSessionProofRequest,
) -> Result<SessionProof, Status> {
    let session = find_session(view, &request.tenant_id, &request.session_id)?;
    let position = Position(request.position);
    let path = session_path(&*view.state, &session, position).map_err(fault)?;
    let path = path.ok_or_else(|| {
        let size = session.size;
        Status::out_of_range(match logs::log_of(session.last.0) {
            0 => format!("the session has {size} entries"),
            log => format!(
                "the session has {size} entries in log {log}. Positions begin at 0 in each log: \
                 name an earlier one with --log"
            ),
        })
    })?;

    let found = session_entries(&*view.state, &session, position, 1).map_err(fault)?;
    let (index, _) = found
        .first()
        .copied()
        .ok_or_else(|| Status::data_loss("the session's entry is missing"))?;

    Ok(SessionProof {
        checkpoint: view.published.note.clone(),
        position: position.0,
        session_size: session.size,
        entry: view.entry(index)?,
        session_path: path.iter().map(|hash| hash.0.to_vec()).collect(),
        last: Some(view.proven(&mut view.tree(), session.last)?),
    })
}

fn session_page(
    view: &CheckpointView,
    request: &ListSessionRequest,
    limit: usize,
) -> Result<ListSessionResponse, Status> {
    let session = find_session(view, &request.tenant_id, &request.session_id)?;
    let found = session_entries(
        &*view.state,
        &session,
        Position(request.from_position),
        limit,
    )
    .map_err(fault)?;

    let mut sources = PageBatches::default();
    let members: Vec<_> = found
        .iter()
        .map(|(index, _)| sources.member(view, *index))
        .collect::<Result<_, _>>()?;
    let next = request.from_position + members.len() as u64;

    let summary = session.summary();
    let rejected = listing::rejected(
        &*view.state,
        &request.tenant_id,
        &request.session_id,
        REJECTED_MAX,
    )
    .map_err(fault)?;
    let rejected_unknown = summary.sealed && !names_rejected(&*view.state).map_err(fault)?;

    Ok(ListSessionResponse {
        session: Some(summary),
        checkpoint: view.published.note.clone(),
        members,
        statements: sources
            .batches
            .into_iter()
            .map(|batch| batch.statement)
            .collect(),
        last: Some(view.proven(&mut view.tree(), session.last)?),
        next_position: if next < session.size { next } else { 0 },
        rejected: rejected.into_iter().map(|index| index.0).collect(),
        rejected_unknown,
        unsigned: view.is_unsigned,
    })
}

/// The batches that the entries of one page came in.
#[derive(Default)]
struct PageBatches {
    batches: Vec<BatchTree>,
    positions: BTreeMap<(String, u32, u64, u64), usize>,
}

impl PageBatches {
    fn member(
        &mut self,
        view: &CheckpointView,
        index: EntryIndex,
    ) -> Result<SessionMember, Status> {
        let entry = view.entry(index)?;
        let body = entry::parse(&entry).and_then(|(_, core)| core.body);
        let Some(Body::Event(event)) = body else {
            return Ok(SessionMember {
                entry,
                statement: 0,
                batch_path: Vec::new(),
            });
        };

        let at = event
            .at
            .ok_or_else(|| Status::data_loss("an event entry has no batch position"))?;
        let key = (at.collector_id.clone(), at.lane, at.epoch, at.sequence);
        let position = match self.positions.get(&key) {
            Some(position) => *position,
            None => {
                self.batches
                    .push(BatchTree::open(&*view.state, &at).map_err(fault)?);
                self.positions.insert(key, self.batches.len() - 1);
                self.batches.len() - 1
            }
        };

        let path = self
            .batches
            .get_mut(position)
            .map(|batch| batch.path(&*view.state, at.offset))
            .transpose()
            .map_err(fault)?
            .unwrap_or_default();
        let statement = u32::try_from(position).unwrap_or(u32::MAX);
        Ok(SessionMember {
            entry,
            statement,
            batch_path: path.iter().map(|hash| hash.0.to_vec()).collect(),
        })
    }
}

/// Serves each RPC from the log that its request names.
macro_rules! route_to_log {
    ($($call:ident($request:ident) -> $response:ty;)*) => {
        grpc_service! {
            impl Audit for LogRouter {
                type WatchCheckpointsStream = CheckpointStream;
                type ReadEntriesStream = EntryChunkStream;
                type TraceLineageStream = LineagePageStream;
                type ReadTenantRecordStream = TenantRecordStream;

                fn get_inclusion_proof(GetInclusionProofRequest) -> GetInclusionProofResponse;
                $(fn $call($request) -> $response;)*
            }
        }

        impl LogRouter {
            $(async fn $call(&self, request: Request<$request>) -> Result<$response, Status> {
                self.open_for(&request).await?.$call(request).await
            })*
        }
    };
}

route_to_log! {
    watch_checkpoints(WatchCheckpointsRequest) -> CheckpointStream;
    read_entries(ReadEntriesRequest) -> EntryChunkStream;
    trace_lineage(TraceLineageRequest) -> LineagePageStream;
    read_tenant_record(ReadTenantRecordRequest) -> TenantRecordStream;
    get_checkpoint(GetCheckpointRequest) -> GetCheckpointResponse;
    get_entry(GetEntryRequest) -> GetEntryResponse;
    list_sessions(ListSessionsRequest) -> ListSessionsResponse;
    list_session(ListSessionRequest) -> ListSessionResponse;
    prove_own_entry(ProveOwnEntryRequest) -> ProveOwnEntryResponse;
    get_receipt(GetReceiptRequest) -> GetReceiptResponse;
    get_consistency_proof(GetConsistencyProofRequest) -> GetConsistencyProofResponse;
    list_attestations(ListAttestationsRequest) -> ListAttestationsResponse;
    get_session_proof(GetSessionProofRequest) -> GetSessionProofResponse;
    get_facts(GetFactsRequest) -> GetFactsResponse;
    get_registrations(GetRegistrationsRequest) -> GetRegistrationsResponse;
}

impl LogRouter {
    /// The activation of the rules stays provable after its log has left the nodes.
    async fn get_inclusion_proof(
        &self,
        request: Request<GetInclusionProofRequest>,
    ) -> Result<GetInclusionProofResponse, Status> {
        if let Self::Node(api) = self
            && let Some(proof) = api.inherited_proof(EntryIndex(request.get_ref().index))?
        {
            let caller = caller(&request)?;
            api.check_role(&caller, Rpc::GetInclusionProof, TenantScope::Everything)?;
            return Ok(proof);
        }

        let log = self.open_for(&request).await?;
        log.get_inclusion_proof(request).await
    }
}

/// Returns whether an entry activates rules, or holds a part of their text.
fn has_rules(entry: &[u8]) -> bool {
    let action = LogEntry::parse(entry).ok().as_ref().and_then(action_of);
    matches!(
        action,
        Some(Action::ActivateRules(_) | Action::StageRules(_))
    )
}
