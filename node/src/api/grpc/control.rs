//! The `Control` service, for operators and responders.

use proofline_ledger::{EntryIndex, listing};
use proofline_proto::{
    peer::{item, propose_response},
    v1::{
        AfterContainmentRequest, AfterContainmentResponse, AgentState, ChangeMembershipRequest,
        ChangeMembershipResponse, ClusterStatusRequest, ClusterStatusResponse,
        GetCertificatesRequest, GetCertificatesResponse, GetContainmentStatusRequest,
        GetContainmentStatusResponse, GetRulesRequest, GetRulesResponse, ListAgentsRequest,
        ListAgentsResponse, ListApprovalsRequest, ListApprovalsResponse, ListCollectorsRequest,
        ListCollectorsResponse, ListContainmentsRequest, ListContainmentsResponse,
        ListDeliveriesRequest, ListDeliveriesResponse, ListGrantsRequest, ListGrantsResponse,
        ListHoldsRequest, ListHoldsResponse, ListIncidentsRequest, ListIncidentsResponse,
        ListOperatorsRequest, ListOperatorsResponse, ListOutletsRequest, ListOutletsResponse,
        ListPurposesRequest, ListPurposesResponse, ListServersRequest, ListServersResponse,
        ListTokenKeysRequest, ListTokenKeysResponse, ListToolsRequest, ListToolsResponse,
        ListUnresolvedRequest, ListUnresolvedResponse, PutCertificatesRequest,
        PutCertificatesResponse, SubmitCommandRequest, SubmitCommandResponse,
        WatchContainmentRequest, control_server::Control,
    },
};
use tonic::{Request, Response, Status};

use super::{
    NodeContext, caller, containment::ContainmentStream, open_log::page, service::grpc_service,
};
use crate::{
    api::access::{Rpc, TenantScope},
    storage::state::StateDb,
};

grpc_service! {
    impl Control for NodeContext {
        type WatchContainmentStream = ContainmentStream;

        fn submit_command(SubmitCommandRequest) -> SubmitCommandResponse;
        fn list_agents(ListAgentsRequest) -> ListAgentsResponse;
        fn list_collectors(ListCollectorsRequest) -> ListCollectorsResponse;
        fn list_containments(ListContainmentsRequest) -> ListContainmentsResponse;
        fn get_containment_status(GetContainmentStatusRequest) -> GetContainmentStatusResponse;
        fn watch_containment(WatchContainmentRequest) -> ContainmentStream;
        fn list_outlets(ListOutletsRequest) -> ListOutletsResponse;
        fn list_deliveries(ListDeliveriesRequest) -> ListDeliveriesResponse;
        fn after_containment(AfterContainmentRequest) -> AfterContainmentResponse;
        fn get_rules(GetRulesRequest) -> GetRulesResponse;
        fn list_approvals(ListApprovalsRequest) -> ListApprovalsResponse;
        fn list_unresolved(ListUnresolvedRequest) -> ListUnresolvedResponse;
        fn list_servers(ListServersRequest) -> ListServersResponse;
        fn list_tools(ListToolsRequest) -> ListToolsResponse;
        fn list_purposes(ListPurposesRequest) -> ListPurposesResponse;
        fn list_incidents(ListIncidentsRequest) -> ListIncidentsResponse;
        fn list_holds(ListHoldsRequest) -> ListHoldsResponse;
        fn list_operators(ListOperatorsRequest) -> ListOperatorsResponse;
        fn list_grants(ListGrantsRequest) -> ListGrantsResponse;
        fn cluster_status(ClusterStatusRequest) -> ClusterStatusResponse;
        fn change_membership(ChangeMembershipRequest) -> ChangeMembershipResponse;
        fn put_certificates(PutCertificatesRequest) -> PutCertificatesResponse;
        fn get_certificates(GetCertificatesRequest) -> GetCertificatesResponse;
        fn list_token_keys(ListTokenKeysRequest) -> ListTokenKeysResponse;
    }
}

impl NodeContext {
    async fn submit_command(
        &self,
        request: Request<SubmitCommandRequest>,
    ) -> Result<Response<SubmitCommandResponse>, Status> {
        let caller = caller(&request)?;
        let command = request
            .into_inner()
            .command
            .ok_or_else(|| Status::invalid_argument("command is missing"))?;

        // The ledger would drop the assertion, and the entry would then not be the submitted
        // command.
        let is_ambiguous = command
            .signatures
            .iter()
            .any(|signature| signature.passkey.is_some() && signature.assertion().is_none());
        if is_ambiguous {
            return Err(Status::invalid_argument(
                "a signature has both a public key and a passkey's assertion",
            ));
        }
        self.check_submitter(&caller, &command).await?;

        let settled = match self.submit(item::Item::Command(command.clone())).await {
            Ok(settled) => settled,
            Err(refusal) => {
                return self
                    .replay_response(command, refusal)
                    .await
                    .map(Response::new);
            }
        };

        match settled.outcome {
            Some(propose_response::Outcome::Commanded(done)) => {
                let index = EntryIndex(done.index);
                let entry = self.entry_in_any_log(index).await?;
                Ok(Response::new(SubmitCommandResponse { entry, ..done }))
            }
            _ => Err(Status::internal(
                "the leader answered another kind of request",
            )),
        }
    }

    async fn list_agents(
        &self,
        request: Request<ListAgentsRequest>,
    ) -> Result<Response<ListAgentsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        self.check_role(
            &caller,
            Rpc::ListAgents,
            TenantScope::Tenant(&request.tenant_id),
        )?;

        let limit = page(request.page_size)?;
        let state = AgentState::try_from(request.state)
            .map_err(|_| Status::invalid_argument("unknown agent state"))?;

        let (agents, next_after) = self
            .read_applied(move |applied| {
                listing::agents(
                    applied,
                    &request.tenant_id,
                    state,
                    &request.after_agent_id,
                    limit,
                )
            })
            .await?;
        Ok(Response::new(ListAgentsResponse { agents, next_after }))
    }

    async fn list_collectors(
        &self,
        request: Request<ListCollectorsRequest>,
    ) -> Result<Response<ListCollectorsResponse>, Status> {
        let caller = caller(&request)?;
        let ListCollectorsRequest {
            after_collector_id: after,
            page_size,
            tenant_id: tenant,
        } = request.into_inner();

        let scope = if tenant.is_empty() {
            TenantScope::Everything
        } else {
            TenantScope::Tenant(&tenant)
        };
        self.check_role(&caller, Rpc::ListCollectors, scope)?;

        let limit = page(page_size)?;
        let read = move |applied: &StateDb| match tenant.as_str() {
            "" | "*" => listing::collectors(applied, &after, limit),
            tenant => listing::collectors_of(applied, tenant, &after, limit),
        };
        let collectors = self.read_applied(read).await?;

        let last = collectors
            .last()
            .and_then(|collector| collector.registration.as_ref())
            .map(|registration| registration.collector_id.clone());
        let next_after = if collectors.len() == limit {
            last.unwrap_or_default()
        } else {
            String::new()
        };
        Ok(Response::new(ListCollectorsResponse {
            collectors,
            next_after,
        }))
    }

    async fn list_containments(
        &self,
        request: Request<ListContainmentsRequest>,
    ) -> Result<Response<ListContainmentsResponse>, Status> {
        let caller = caller(&request)?;
        self.containments(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn get_containment_status(
        &self,
        request: Request<GetContainmentStatusRequest>,
    ) -> Result<Response<GetContainmentStatusResponse>, Status> {
        let caller = caller(&request)?;
        self.containment_statuses(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn watch_containment(
        &self,
        request: Request<WatchContainmentRequest>,
    ) -> Result<Response<ContainmentStream>, Status> {
        let caller = caller(&request)?;
        self.watch(caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_outlets(
        &self,
        request: Request<ListOutletsRequest>,
    ) -> Result<Response<ListOutletsResponse>, Status> {
        let caller = caller(&request)?;
        self.outlets_of(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_deliveries(
        &self,
        request: Request<ListDeliveriesRequest>,
    ) -> Result<Response<ListDeliveriesResponse>, Status> {
        let caller = caller(&request)?;
        self.deliveries(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn after_containment(
        &self,
        request: Request<AfterContainmentRequest>,
    ) -> Result<Response<AfterContainmentResponse>, Status> {
        let caller = caller(&request)?;
        self.after(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn get_rules(
        &self,
        request: Request<GetRulesRequest>,
    ) -> Result<Response<GetRulesResponse>, Status> {
        let caller = caller(&request)?;
        self.rules(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_approvals(
        &self,
        request: Request<ListApprovalsRequest>,
    ) -> Result<Response<ListApprovalsResponse>, Status> {
        let caller = caller(&request)?;
        self.approvals(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_unresolved(
        &self,
        request: Request<ListUnresolvedRequest>,
    ) -> Result<Response<ListUnresolvedResponse>, Status> {
        let caller = caller(&request)?;
        self.unresolved(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_servers(
        &self,
        request: Request<ListServersRequest>,
    ) -> Result<Response<ListServersResponse>, Status> {
        let caller = caller(&request)?;
        self.servers(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_tools(
        &self,
        request: Request<ListToolsRequest>,
    ) -> Result<Response<ListToolsResponse>, Status> {
        let caller = caller(&request)?;
        self.tools(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_purposes(
        &self,
        request: Request<ListPurposesRequest>,
    ) -> Result<Response<ListPurposesResponse>, Status> {
        let caller = caller(&request)?;
        self.purposes(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_incidents(
        &self,
        request: Request<ListIncidentsRequest>,
    ) -> Result<Response<ListIncidentsResponse>, Status> {
        let caller = caller(&request)?;
        self.incidents(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_holds(
        &self,
        request: Request<ListHoldsRequest>,
    ) -> Result<Response<ListHoldsResponse>, Status> {
        let caller = caller(&request)?;
        self.holds(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_operators(
        &self,
        request: Request<ListOperatorsRequest>,
    ) -> Result<Response<ListOperatorsResponse>, Status> {
        self.check_role(
            &caller(&request)?,
            Rpc::ListOperators,
            TenantScope::Everything,
        )?;

        let request = request.into_inner();
        let limit = page(request.page_size)?;
        let operators = self
            .read_applied(move |applied| {
                listing::operators(applied, &request.after_operator_id, limit)
            })
            .await?;

        let last = operators
            .last()
            .and_then(|summary| summary.operator.as_ref())
            .map(|operator| operator.operator_id.clone());
        let next_after = if operators.len() == limit {
            last.unwrap_or_default()
        } else {
            String::new()
        };
        Ok(Response::new(ListOperatorsResponse {
            operators,
            next_after,
        }))
    }

    async fn list_grants(
        &self,
        request: Request<ListGrantsRequest>,
    ) -> Result<Response<ListGrantsResponse>, Status> {
        self.check_role(&caller(&request)?, Rpc::ListGrants, TenantScope::Everything)?;

        let request = request.into_inner();
        let limit = page(request.page_size)?;
        let (grants, next_after) = self
            .read_applied(move |applied| listing::grants(applied, &request.after, limit))
            .await?;
        Ok(Response::new(ListGrantsResponse { grants, next_after }))
    }

    async fn cluster_status(
        &self,
        request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        self.check_role(
            &caller(&request)?,
            Rpc::ClusterStatus,
            TenantScope::Everything,
        )?;

        let tenants_without_retention = self.tenants_without_retention().await?;
        let (status, clients) = tokio::join!(self.cluster(), self.review_clients());
        let clients = clients.map_err(|error| {
            Status::internal(format!("the table of clients cannot be read: {error}"))
        })?;

        let node = self.clone();
        let nodes = status.nodes.clone();
        let redundancy = Some(self.read_applied(move |_| node.redundancy(&nodes)).await?);

        Ok(Response::new(ClusterStatusResponse {
            tenants_without_retention,
            redundancy,
            clients,
            ..status
        }))
    }

    async fn change_membership(
        &self,
        request: Request<ChangeMembershipRequest>,
    ) -> Result<Response<ChangeMembershipResponse>, Status> {
        let caller = caller(&request)?;
        self.check_role(&caller, Rpc::ChangeMembership, TenantScope::Everything)?;
        tracing::info!(%caller, "a membership change was requested");
        self.change_members(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn put_certificates(
        &self,
        request: Request<PutCertificatesRequest>,
    ) -> Result<Response<PutCertificatesResponse>, Status> {
        let caller = caller(&request)?;
        self.check_role(&caller, Rpc::PutCertificates, TenantScope::Everything)?;
        self.keep_certificates(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn get_certificates(
        &self,
        request: Request<GetCertificatesRequest>,
    ) -> Result<Response<GetCertificatesResponse>, Status> {
        self.kept_certificates(request).await.map(Response::new)
    }

    async fn list_token_keys(
        &self,
        request: Request<ListTokenKeysRequest>,
    ) -> Result<Response<ListTokenKeysResponse>, Status> {
        let caller = caller(&request)?;
        self.token_keys(&caller, request.into_inner())
            .await
            .map(Response::new)
    }
}
