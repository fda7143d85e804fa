//! The `Browse` service. Nothing here comes with a proof.

use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use proofline_ledger::{EntryIndex, count_keys, entry, find_sessions, listing};
use proofline_proto::{
    Reason,
    v1::{self, Role, browse_server::Browse, entry_core::Body},
};
use tonic::{Request, Status};

use super::{
    LogRouter,
    access_log::reader,
    authenticate, caller,
    open_log::{CheckpointView, blocking, fault, page, tenant},
    service::grpc_service,
    status::malformed,
};
use crate::api::access::{Caller, Rpc, check_collector, console};

const KEYS_MAX: usize = 1_000;
const SUBJECTS_MAX: usize = 64;

grpc_service! {
    impl Browse for LogRouter {
        type FollowTenantStream = BoxStream<'static, Result<v1::FollowTenantResponse, Status>>;

        fn get_own_roles(v1::GetOwnRolesRequest) -> v1::GetOwnRolesResponse;
        fn find_sessions(v1::FindSessionsRequest) -> v1::FindSessionsResponse;
        fn count_keys(v1::CountKeysRequest) -> v1::CountKeysResponse;
        fn find_issuers(v1::FindIssuersRequest) -> v1::FindIssuersResponse;
        fn follow_tenant(v1::FollowTenantRequest)
            -> BoxStream<'static, Result<v1::FollowTenantResponse, Status>>;
        fn list_lane_events(v1::ListLaneEventsRequest) -> v1::ListLaneEventsResponse;
    }
}

impl LogRouter {
    async fn get_own_roles(
        &self,
        request: Request<v1::GetOwnRolesRequest>,
    ) -> Result<v1::GetOwnRolesResponse, Status> {
        let api = self.node()?;
        let caller = caller(&request)?;
        let named = matches!(caller, Caller::Named { .. }).then(|| caller.clone());

        let response = api.read_applied(move |state| {
            let for_all_tenants = |role: Role| v1::RoleGrant {
                spiffe_id: String::new(),
                role: role.into(),
                tenant_id: "*".to_owned(),
            };
            let grants = match &caller {
                Caller::Loopback => [Role::Auditor, Role::Responder, Role::Operator]
                    .map(for_all_tenants)
                    .into(),
                Caller::Certified(id) => listing::grants_of(state, id)?,
                Caller::Named { console, person } => {
                    console::grants_for(person, &listing::grants_of(state, console)?)
                }
            };
            Ok(v1::GetOwnRolesResponse {
                caller: caller.to_string(),
                grants,
                apply_version: listing::apply_version(state)?,
            })
        });
        let response = response.await?;

        // The console asks this before it shows anything from its own index.
        if let Some(reader) = named
            && !response.grants.is_empty()
        {
            api.record_read(&reader, b"");
        }
        Ok(response)
    }

    async fn find_sessions(
        &self,
        request: Request<v1::FindSessionsRequest>,
    ) -> Result<v1::FindSessionsResponse, Status> {
        let log = self.open_for(&request).await?;
        let (caller, purpose) = reader(&request)?;
        let request = request.into_inner();
        log.check_tenant(&caller, Rpc::FindSessions, &request.tenant_id)?;

        if request
            .filter
            .as_ref()
            .is_some_and(|filter| filter.subjects.len() > SUBJECTS_MAX)
        {
            return Err(malformed(
                Reason::Malformed,
                format!("a filter may name at most {SUBJECTS_MAX} subjects"),
            ));
        }
        let limit = page(request.page_size)?;

        log.record_read(&caller, &purpose).await?;
        log.read(move |view| {
            find_sessions(&view.state.frozen(), &request, limit, view.size()).map_err(fault)
        })
        .await
    }

    async fn count_keys(
        &self,
        request: Request<v1::CountKeysRequest>,
    ) -> Result<v1::CountKeysResponse, Status> {
        let log = self.open_for(&request).await?;
        let (caller, purpose) = reader(&request)?;
        let request = request.into_inner();

        if !(1..=KEYS_MAX).contains(&request.keys.len()) {
            return Err(malformed(
                Reason::Malformed,
                format!("ask for 1 to {KEYS_MAX} keys"),
            ));
        }
        log.check_keys(&caller, Rpc::CountKeys, &request.keys)?;

        // Keys are indexed up to a second after their entries. A count waits for that, as a lineage
        // query does.
        if let Some(api) = log.live() {
            let _waiting = api.lineage_wait_limiter.admit(&caller.to_string())?;
            api.covered(&v1::LineageQuestion {
                starts: request.keys.iter().take(1).cloned().collect(),
                ..Default::default()
            })
            .await?;
        }

        log.record_read(&caller, &purpose).await?;
        log.read(move |view| count_keys(&view.state.frozen(), &request).map_err(fault))
            .await
    }

    async fn find_issuers(
        &self,
        request: Request<v1::FindIssuersRequest>,
    ) -> Result<v1::FindIssuersResponse, Status> {
        let api = self.node()?;
        let (caller, request) = authenticate(request)?;
        api.check_tenant(&caller, Rpc::FindIssuers, &request.tenant_id)?;

        if request.subjects.len() > SUBJECTS_MAX {
            return Err(malformed(
                Reason::Malformed,
                format!("give at most {SUBJECTS_MAX} subjects"),
            ));
        }

        api.read_applied(move |state| listing::find_issuers(state, &request))
            .await
    }

    async fn follow_tenant(
        &self,
        request: Request<v1::FollowTenantRequest>,
    ) -> Result<BoxStream<'static, Result<v1::FollowTenantResponse, Status>>, Status> {
        let log = self.open_for(&request).await?;
        let (caller, purpose) = reader(&request)?;
        let v1::FollowTenantRequest {
            tenant_id,
            from_index,
        } = request.into_inner();

        let all = log
            .stream_entries(
                caller,
                &purpose,
                Some(tenant_id.clone()),
                v1::ReadEntriesRequest {
                    from_index,
                    limit: 0,
                    follow: true,
                },
            )
            .await?;

        let own = all.and_then(move |chunk| {
            let log = log.clone();
            let tenant_id = tenant_id.clone();
            async move {
                log.read(move |view| tenant_response(view, &chunk, &tenant_id))
                    .await
            }
        });
        Ok(own.boxed())
    }

    async fn list_lane_events(
        &self,
        request: Request<v1::ListLaneEventsRequest>,
    ) -> Result<v1::ListLaneEventsResponse, Status> {
        let log = self.open_for(&request).await?;
        let (caller, request) = authenticate(request)?;
        check_collector(&log.registry(), &caller, &request.collector_id)?;

        // Like a lane's head, this shows what is applied: a collector must learn of batches that no
        // checkpoint covers yet.
        let state = log.view()?.state;
        blocking(move || listing::lane_events(&state.frozen(), &request).map_err(fault)).await
    }
}

fn tenant_response(
    view: &CheckpointView,
    chunk: &v1::ReadEntriesResponse,
    wanted: &str,
) -> Result<v1::FollowTenantResponse, Status> {
    let body = |exact: &[u8]| entry::parse(exact).and_then(|(_, core)| core.body);
    // The kill switch for all tenants concerns each of them. Other commands for all tenants do not.
    let is_own = |exact: &[u8]| {
        tenant(exact).is_some_and(|owner| {
            owner == wanted || (owner == "*" && matches!(body(exact), Some(Body::Containment(_))))
        })
    };

    let mut entries = Vec::new();
    for exact in &chunk.entries {
        // A delivery belongs to the tenant of the entry that was delivered.
        let about = match body(exact) {
            Some(Body::OutletDelivery(delivery)) => {
                listing::entry(&*view.state, EntryIndex(delivery.entry_index)).map_err(fault)?
            }
            _ => None,
        };
        if is_own(about.as_deref().unwrap_or(exact)) {
            entries.push(exact.to_vec());
        }
    }

    Ok(v1::FollowTenantResponse {
        entries,
        next_index: chunk.first_index + chunk.entries.len() as u64,
    })
}
