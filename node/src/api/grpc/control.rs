//! The `Control` service, for operators and responders.

use proofline_ledger::{EntryIndex, listing};
use proofline_privacy::check_outlet;
use proofline_proto::{
    Reason,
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
        ListPseudonymKeysRequest, ListPurposesRequest, ListPurposesResponse, ListServersRequest,
        ListServersResponse, ListTokenKeysRequest, ListTokenKeysResponse, ListToolsRequest,
        ListToolsResponse, ListUnresolvedRequest, ListUnresolvedResponse, PseudonymKeyList,
        PutCertificatesRequest, PutCertificatesResponse, SubmitCommandRequest,
        SubmitCommandResponse, WatchContainmentRequest, command::Action, control_server::Control,
    },
};
use tonic::{Request, Status};

use super::{
    NodeContext, authenticate, caller,
    containment::ContainmentStream,
    open_log::{next_cursor, page},
    service::grpc_service,
    status::malformed,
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
        fn list_pseudonym_keys(ListPseudonymKeysRequest) -> PseudonymKeyList;
    }
}

impl NodeContext {
    async fn list_pseudonym_keys(
        &self,
        request: Request<ListPseudonymKeysRequest>,
    ) -> Result<PseudonymKeyList, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListPseudonymKeys, &request.tenant_id)?;

        self.read_applied(move |applied| listing::pseudonym_keys(applied, &request.tenant_id))
            .await
    }

    async fn submit_command(
        &self,
        request: Request<SubmitCommandRequest>,
    ) -> Result<SubmitCommandResponse, Status> {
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

        // Before it is proposed, which would put it on the disk of every node.
        if let Ok(Action::RegisterOutlet(request)) = command.decode_action()
            && let Some(Err(problem)) = request.outlet.as_ref().map(check_outlet)
        {
            return Err(malformed(Reason::Malformed, problem));
        }

        let settled = match self.submit(item::Item::Command(command.clone())).await {
            Ok(settled) => settled,
            Err(refusal) => {
                return self.replay_response(command, refusal).await;
            }
        };

        match settled.outcome {
            Some(propose_response::Outcome::Commanded(done)) => {
                let index = EntryIndex(done.index);
                let entry = self.entry_in_any_log(index).await?;
                Ok(SubmitCommandResponse { entry, ..done })
            }
            _ => Err(Status::internal(
                "the leader answered another kind of request",
            )),
        }
    }

    async fn list_agents(
        &self,
        request: Request<ListAgentsRequest>,
    ) -> Result<ListAgentsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListAgents, &request.tenant_id)?;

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
        Ok(ListAgentsResponse { agents, next_after })
    }

    async fn list_collectors(
        &self,
        request: Request<ListCollectorsRequest>,
    ) -> Result<ListCollectorsResponse, Status> {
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

        let next_after = next_cursor(&collectors, limit, |last| {
            let registration = last.registration.as_ref();
            registration.map_or_else(String::new, |it| it.collector_id.clone())
        });
        Ok(ListCollectorsResponse {
            collectors,
            next_after,
        })
    }

    async fn list_operators(
        &self,
        request: Request<ListOperatorsRequest>,
    ) -> Result<ListOperatorsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let tenant = request.approving_in_tenant;
        if tenant.is_empty() {
            self.check_role(&caller, Rpc::ListOperators, TenantScope::Everything)?;
        } else {
            self.check_tenant(&caller, Rpc::ListOperators, &tenant)?;
        }

        let limit = page(request.page_size)?;
        let mut operators = self
            .read_applied(move |applied| {
                listing::operators(applied, &request.after_operator_id, limit)
            })
            .await?;

        let next_after = next_cursor(&operators, limit, |last| {
            let operator = last.operator.as_ref();
            operator.map_or_else(String::new, |it| it.operator_id.clone())
        });
        if !tenant.is_empty() {
            operators = operators
                .into_iter()
                .filter_map(|it| it.into_approver(&tenant))
                .collect();
        }
        Ok(ListOperatorsResponse {
            operators,
            next_after,
        })
    }

    async fn list_grants(
        &self,
        request: Request<ListGrantsRequest>,
    ) -> Result<ListGrantsResponse, Status> {
        self.check_role(&caller(&request)?, Rpc::ListGrants, TenantScope::Everything)?;

        let request = request.into_inner();
        let limit = page(request.page_size)?;
        let (grants, next_after) = self
            .read_applied(move |applied| listing::grants(applied, &request.after, limit))
            .await?;
        Ok(ListGrantsResponse { grants, next_after })
    }

    async fn cluster_status(
        &self,
        request: Request<ClusterStatusRequest>,
    ) -> Result<ClusterStatusResponse, Status> {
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

        Ok(ClusterStatusResponse {
            tenants_without_retention,
            redundancy,
            clients,
            ..status
        })
    }

    async fn change_membership(
        &self,
        request: Request<ChangeMembershipRequest>,
    ) -> Result<ChangeMembershipResponse, Status> {
        let caller = caller(&request)?;
        self.check_role(&caller, Rpc::ChangeMembership, TenantScope::Everything)?;
        tracing::info!(%caller, "a membership change was requested");
        self.change_members(&caller, request.into_inner()).await
    }

    async fn put_certificates(
        &self,
        request: Request<PutCertificatesRequest>,
    ) -> Result<PutCertificatesResponse, Status> {
        let caller = caller(&request)?;
        self.check_role(&caller, Rpc::PutCertificates, TenantScope::Everything)?;
        self.keep_certificates(&caller, request.into_inner()).await
    }

    async fn get_certificates(
        &self,
        request: Request<GetCertificatesRequest>,
    ) -> Result<GetCertificatesResponse, Status> {
        self.kept_certificates(request).await
    }
}
