//! The RPC that each request message belongs to. Only idempotent ones are listed, because
//! `Client::send` retries.

use proofline_proto::v1;
use tonic::{Response, Status, Streaming};

use super::link::Link;

/// The request of an idempotent RPC.
pub trait RpcRequest: Clone + Send + Sync {
    /// The message or the stream that a node responds with.
    type Response;

    /// Makes one attempt.
    fn send_to(
        self,
        link: Link,
    ) -> impl Future<Output = Result<Response<Self::Response>, Status>> + Send;
}

/// Implements [`RpcRequest`] for the RPCs of each service of a [`Link`].
macro_rules! rpc_requests {
    ($($service:ident { $($rpc:ident($request:ident) -> $response:ty;)* })*) => {
        $($(impl RpcRequest for v1::$request {
            type Response = $response;

            async fn send_to(self, link: Link) -> Result<Response<$response>, Status> {
                link.$service().$rpc(self).await
            }
        })*)*
    };
}

rpc_requests! {
    audit_api {
        get_checkpoint(GetCheckpointRequest) -> v1::GetCheckpointResponse;
        get_consistency_proof(GetConsistencyProofRequest) -> v1::GetConsistencyProofResponse;
        get_entry(GetEntryRequest) -> v1::GetEntryResponse;
        get_facts(GetFactsRequest) -> v1::GetFactsResponse;
        get_inclusion_proof(GetInclusionProofRequest) -> v1::GetInclusionProofResponse;
        get_receipt(GetReceiptRequest) -> v1::GetReceiptResponse;
        get_registrations(GetRegistrationsRequest) -> v1::GetRegistrationsResponse;
        get_session_proof(GetSessionProofRequest) -> v1::GetSessionProofResponse;
        list_attestations(ListAttestationsRequest) -> v1::ListAttestationsResponse;
        list_session(ListSessionRequest) -> v1::ListSessionResponse;
        list_sessions(ListSessionsRequest) -> v1::ListSessionsResponse;
        prove_own_entry(ProveOwnEntryRequest) -> v1::ProveOwnEntryResponse;
        read_tenant_record(ReadTenantRecordRequest) -> Streaming<v1::TenantRecordPage>;
        trace_lineage(TraceLineageRequest) -> Streaming<v1::LineagePage>;
    }
    browse_api {
        count_keys(CountKeysRequest) -> v1::CountKeysResponse;
        find_issuers(FindIssuersRequest) -> v1::FindIssuersResponse;
        find_sessions(FindSessionsRequest) -> v1::FindSessionsResponse;
        follow_tenant(FollowTenantRequest) -> Streaming<v1::FollowTenantResponse>;
        get_own_roles(GetOwnRolesRequest) -> v1::GetOwnRolesResponse;
        list_lane_events(ListLaneEventsRequest) -> v1::ListLaneEventsResponse;
    }
    cluster_api {
        finish_backup(FinishBackupRequest) -> v1::FinishBackupResponse;
        get_admission_inputs(GetAdmissionInputsRequest) -> v1::GetAdmissionInputsResponse;
        list_loss_reports(ListLossReportsRequest) -> v1::LossReportList;
        prove_signers(ProveSignersRequest) -> v1::GetRegistrationsResponse;
        read_recent_facts(ReadRecentFactsRequest) -> Streaming<v1::RecentFactsPage>;
    }
    control_api {
        after_containment(AfterContainmentRequest) -> v1::AfterContainmentResponse;
        cluster_status(ClusterStatusRequest) -> v1::ClusterStatusResponse;
        get_rules(GetRulesRequest) -> v1::GetRulesResponse;
        list_agents(ListAgentsRequest) -> v1::ListAgentsResponse;
        list_approvals(ListApprovalsRequest) -> v1::ListApprovalsResponse;
        list_collectors(ListCollectorsRequest) -> v1::ListCollectorsResponse;
        list_containments(ListContainmentsRequest) -> v1::ListContainmentsResponse;
        list_deliveries(ListDeliveriesRequest) -> v1::ListDeliveriesResponse;
        list_grants(ListGrantsRequest) -> v1::ListGrantsResponse;
        list_holds(ListHoldsRequest) -> v1::ListHoldsResponse;
        list_incidents(ListIncidentsRequest) -> v1::ListIncidentsResponse;
        list_operators(ListOperatorsRequest) -> v1::ListOperatorsResponse;
        list_outlets(ListOutletsRequest) -> v1::ListOutletsResponse;
        list_purposes(ListPurposesRequest) -> v1::ListPurposesResponse;
        list_servers(ListServersRequest) -> v1::ListServersResponse;
        list_token_keys(ListTokenKeysRequest) -> v1::ListTokenKeysResponse;
        list_pseudonym_keys(ListPseudonymKeysRequest) -> v1::PseudonymKeyList;
        list_tools(ListToolsRequest) -> v1::ListToolsResponse;
        list_unresolved(ListUnresolvedRequest) -> v1::ListUnresolvedResponse;
    }
    ingest_api {
        await_approvals(AwaitApprovalsRequest) -> v1::AwaitApprovalsResponse;
        check_token(CheckTokenRequest) -> v1::CheckTokenResponse;
        find_events(FindEventsRequest) -> v1::FindEventsResponse;
        get_call(GetCallRequest) -> v1::GetCallResponse;
        get_collector_head(GetCollectorHeadRequest) -> v1::GetCollectorHeadResponse;
        get_session_binding(GetSessionBindingRequest) -> v1::GetSessionBindingResponse;
        list_erasures(ListErasuresRequest) -> v1::ListErasuresResponse;
        open_lane(OpenLaneRequest) -> v1::OpenLaneResponse;
    }
    logs_api {
        begin_backup(BeginBackupRequest) -> v1::BeginBackupResponse;
        list_logs(ListLogsRequest) -> v1::ListLogsResponse;
        prepare_successor(PrepareSuccessorRequest) -> v1::PrepareSuccessorResponse;
        prove_rows(ProveRowsRequest) -> v1::ProveRowsResponse;
    }
    payloads_api {
        get_erasure(GetErasureRequest) -> v1::GetErasureResponse;
        get_payload(GetPayloadRequest) -> v1::GetPayloadResponse;
        get_retention(GetRetentionRequest) -> v1::RetentionReport;
        preview_release(PreviewReleaseRequest) -> v1::PreviewReleaseResponse;
        put_payload(PutPayloadRequest) -> v1::PutPayloadResponse;
        search_payloads(SearchPayloadsRequest) -> Streaming<v1::SearchPayloadsResponse>;
    }
}
