//! Every procedure against every role, inside the tenant of the grant and beyond it.

use std::collections::{BTreeMap, BTreeSet};

use proofline_cluster::{TENANT, spiffe};
use proofline_kit::{Kit, expect, inputs::event, prelude::*, status::reason, told};
use proofline_node::api::access::Rpc;
use proofline_proto::v1::{self, Role, browse_client::BrowseClient, command::Action};
use prost::Message as _;
use tonic::{Response, Status, Streaming};

const DONE: i32 = 0;
const DENIED: i32 = 6;

/// The callers, in the order of the columns below, and their grants. The first three have none;
/// "gateway" is the collector that requests name.
const CALLERS: [(&str, Option<(Role, &str)>); 10] = [
    ("nobody", None),
    ("other-collector", None),
    ("gateway", None),
    ("watcher", Some((Role::Collector, TENANT))),
    ("tenant-auditor", Some((Role::Auditor, TENANT))),
    ("every-auditor", Some((Role::Auditor, "*"))),
    ("tenant-responder", Some((Role::Responder, TENANT))),
    ("every-responder", Some((Role::Responder, "*"))),
    ("tenant-operator", Some((Role::Operator, TENANT))),
    ("every-operator", Some((Role::Operator, "*"))),
];

/// Where each caller gets in: `-` nowhere, `t` where its tenant is asked about, `*` everywhere.
const DOORS: &str = "
    procedure            nobody other gateway  watcher  auditor responder operator
    OpenLane             -      -     *        -        - -     - -       - -
    Append               -      -     *        -        - -     - -       - -
    Propose              -      -     *        -        - -     - -       - -
    AwaitApprovals       -      -     *        -        - -     - -       - -
    AppendStream         -      -     *        -        - -     - -       - -
    GetCollectorHead     -      -     *        -        - -     - -       - -
    GetOwnRoles          *      *     *        *        * *     * *       * *
    FindSessions         -      -     -        -        t *     t *       - -
    CountKeys            -      -     -        -        t *     t *       - -
    FindIssuers          -      -     -        -        t *     t *       t *
    FollowTenant         -      -     -        -        t *     t *       - -
    ListLaneEvents       -      -     *        -        - -     - -       - -
    PutPayload           -      -     *        -        - -     - -       - -
    PutPayloads          -      -     *        -        - -     - -       - -
    GetSessionBinding    -      -     *        -        - -     - -       - -
    ListErasures         -      -     *        -        - -     - -       - -
    FindEvents           -      -     *        -        - -     - -       - -
    CheckToken           -      -     *        -        - -     - -       - -
    GetCall              -      -     *        -        - -     - -       - -
    ProveOwnEntry        -      -     t        -        - -     - -       - -
    GetCheckpoint        *      *     *        *        * *     * *       * *
    WatchCheckpoints     *      *     *        *        * *     * *       * *
    GetInclusionProof    *      *     *        *        * *     * *       * *
    GetReceipt           *      *     *        *        * *     * *       * *
    GetConsistencyProof  *      *     *        *        * *     * *       * *
    ListAttestations     *      *     *        *        * *     * *       * *
    GetEntry             -      -     -        -        t *     t *       - -
    ReadEntries          -      -     -        -        - *     - *       - -
    ListSessions         -      -     -        -        t *     t *       - -
    ListSession          -      -     -        -        t *     t *       - -
    GetSessionProof      -      -     -        -        t *     t *       - -
    TraceLineage         -      -     -        -        t *     t *       - -
    GetFacts             -      -     -        -        t *     t *       - -
    GetRegistrations     -      -     -        -        t *     - -       - -
    ReadTenantRecord     -      -     -        -        t *     - -       - -
    GetPayload           -      -     -        -        t *     - -       - -
    ReadPayloads         -      -     -        -        t *     - -       - -
    SearchPayloads       -      -     -        -        t *     - -       - -
    AfterContainment     -      -     -        -        t *     t *       - -
    GetContainmentStatus -      -     -        t        t *     t *       t *
    WatchContainment     -      -     -        t        t *     t *       t *
    SubmitCommand        -      -     -        -        - -     t *       t *
    ListAgents           -      -     -        -        t *     t *       t *
    ListApprovals        -      -     -        -        t *     t *       t *
    ListUnresolved       -      -     -        -        t *     t *       t *
    ListServers          -      -     -        -        t *     t *       t *
    ListTools            -      -     -        -        t *     t *       t *
    ListPurposes         -      -     -        -        t *     t *       t *
    ListIncidents        -      -     -        -        t *     t *       t *
    ListHolds            -      -     -        -        t *     t *       t *
    ListOperators        -      -     -        -        - *     - *       - *
    ListGrants           -      -     -        -        - *     - *       - *
    ListTokenKeys        -      -     -        -        t *     t *       t *
    ListContainments     -      -     -        -        t *     t *       t *
    ListOutlets          -      -     -        -        t *     t *       t *
    ListDeliveries       -      -     -        -        t *     t *       t *
    GetErasure           -      -     -        -        t *     t *       t *
    GetRetention         -      -     -        -        t *     t *       t *
    PreviewRelease       -      -     -        -        t *     t *       t *
    ListPseudonymKeys    -      -     -        -        t *     t *       t *
    ListCollectors       -      -     -        -        t *     t *       t *
    ClusterStatus        -      -     -        -        - *     - *       - *
    GetRules             -      -     -        -        * *     * *       * *
    ChangeMembership     -      -     -        -        - -     - -       - *
    PutCertificates      -      -     -        -        - -     - *       - *
    ListLogs             *      *     *        *        * *     * *       * *
    PrepareSuccessor     -      -     -        -        - -     - -       - *
    AdmitReader          -      -     -        -        - *     - -       - -
    ProveRows            -      -     -        -        - *     - -       - -
    BeginBackup          -      -     -        -        - *     - -       - -
    ReadSignatures       -      -     -        -        - *     - -       - -
    ListMembers          *      *     *        *        * *     * *       * *
    AnnounceLogServer    -      -     -        -        - *     - -       - -
    FinishBackup         -      -     -        -        - *     - -       - -
    AcceptClock          -      -     -        -        - -     - -       - *
    GetAdmissionInputs   -      -     -        -        - *     - *       - *
    ProveSigners         -      -     -        -        * *     * *       * *
    ListLossReports      -      -     -        -        t *     t *       t *
    ReadRecentFacts      -      -     -        -        - *     - *       - -
    GetCertificates      *      *     *        *        * *     * *       * *
";

/// What is asked for only in the name of a collector.
const OF_COLLECTORS: [&str; 15] = [
    "OpenLane",
    "Append",
    "Propose",
    "AwaitApprovals",
    "AppendStream",
    "GetCollectorHead",
    "ListLaneEvents",
    "PutPayload",
    "PutPayloads",
    "GetSessionBinding",
    "ListErasures",
    "FindEvents",
    "CheckToken",
    "GetCall",
    "ProveOwnEntry",
];

/// What a call is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum About {
    /// The tenant that callers are granted roles for.
    Tenant,
    /// Another tenant, all of them, or what belongs to none.
    Beyond,
}

impl About {
    fn tenant(tenant: &str) -> Self {
        if tenant == TENANT {
            Self::Tenant
        } else {
            Self::Beyond
        }
    }

    fn is_open(self, cell: &str) -> bool {
        match (cell, self) {
            ("*", _) | ("t", Self::Tenant) => true,
            ("-", _) | ("t", Self::Beyond) => false,
            _ => panic!("{cell} is no cell of the table"),
        }
    }
}

/// A call that was answered.
struct Called {
    procedure: &'static str,
    about: About,
    /// The response to such a request from an authorized caller.
    earns: &'static str,
    got: String,
}

fn called<T>(
    procedure: &'static str,
    about: About,
    earns: &'static str,
    answer: Result<T, Status>,
) -> Called {
    let got = answer.map_or_else(
        |status| format!("{:?} {}", status.code(), reason(&status)),
        |_| "Ok".to_owned(),
    );
    Called {
        procedure,
        about,
        earns,
        got,
    }
}

/// Reads what is streamed to its end, or to its error.
async fn whole<T>(stream: Result<Response<Streaming<T>>, Status>) -> Result<(), Status> {
    let mut stream = stream?.into_inner();
    while stream.message().await?.is_some() {}
    Ok(())
}

/// Calls in the name of "gateway", with requests that have no effect.
async fn in_the_name_of_a_collector(kit: &Kit, identity: &str) -> Vec<Called> {
    let (mut ingest, mut payloads) = (kit.ingest(0, identity), kit.payloads(0, identity));
    let id = || "gateway".to_owned();
    let open = v1::SignedOpenLane {
        collector_id: id(),
        ..Default::default()
    };
    let batch = v1::Batch {
        collector_id: id(),
        ..Default::default()
    };
    let append = v1::AppendRequest {
        batch: Some(batch.clone()),
    };
    let propose = v1::ProposeRequest { batch: Some(batch) };
    let approvals = v1::AwaitApprovalsRequest {
        collector_id: id(),
        ..Default::default()
    };
    let put = v1::PutPayloadRequest {
        collector_id: id(),
        digest: vec![0; 32],
        ..Default::default()
    };
    let head = v1::GetCollectorHeadRequest {
        collector_id: id(),
        lane: 0,
    };
    let lane = v1::ListLaneEventsRequest {
        collector_id: id(),
        ..Default::default()
    };
    let binding = v1::GetSessionBindingRequest {
        collector_id: id(),
        tenant_id: TENANT.to_owned(),
        session_id: "s".to_owned(),
        ..Default::default()
    };
    let about = About::Tenant;
    vec![
        called(
            "ListLaneEvents",
            about,
            "Ok",
            BrowseClient::new(kit.channel(0, identity))
                .list_lane_events(lane)
                .await,
        ),
        called(
            "OpenLane",
            about,
            "InvalidArgument MALFORMED",
            ingest
                .open_lane(v1::OpenLaneRequest { open: Some(open) })
                .await,
        ),
        called(
            "Append",
            about,
            "InvalidArgument MALFORMED",
            ingest.append(append.clone()).await,
        ),
        called(
            "Propose",
            about,
            "InvalidArgument NOT_A_PROPOSAL",
            ingest.propose(propose).await,
        ),
        called(
            "AwaitApprovals",
            about,
            "InvalidArgument MALFORMED",
            ingest.await_approvals(approvals).await,
        ),
        called(
            "AppendStream",
            about,
            "InvalidArgument MALFORMED",
            whole(ingest.append_stream(tokio_stream::iter([append])).await).await,
        ),
        called(
            "GetCollectorHead",
            about,
            "Ok",
            ingest.get_collector_head(head).await,
        ),
        called(
            "PutPayload",
            about,
            "NotFound UNKNOWN_COMMITMENT",
            payloads.put_payload(put).await,
        ),
        called(
            "PutPayloads",
            about,
            "Ok",
            payloads
                .put_payloads(v1::PutPayloadsRequest {
                    collector_id: id(),
                    payloads: Vec::new(),
                })
                .await,
        ),
        called(
            "GetSessionBinding",
            about,
            "Ok",
            ingest.get_session_binding(binding).await,
        ),
        called(
            "GetCall",
            about,
            "InvalidArgument MALFORMED",
            ingest
                .get_call(v1::GetCallRequest {
                    collector_id: id(),
                    request_key: vec![0],
                    ..Default::default()
                })
                .await,
        ),
        called(
            "CheckToken",
            about,
            "InvalidArgument MALFORMED",
            ingest
                .check_token(v1::CheckTokenRequest {
                    token_id: String::new(),
                    collector_id: id(),
                    index: 0,
                })
                .await,
        ),
        called(
            "FindEvents",
            about,
            "Ok",
            ingest
                .find_events(v1::FindEventsRequest {
                    collector_id: id(),
                    events: Vec::new(),
                })
                .await,
        ),
        called(
            "ListErasures",
            about,
            "Ok",
            ingest
                .list_erasures(v1::ListErasuresRequest {
                    collector_id: id(),
                    after: 0,
                })
                .await,
        ),
    ]
}

/// Calls what is about the whole log, or about its members.
async fn about_everything(kit: &Kit, identity: &str) -> Vec<Called> {
    let (mut audit, mut control) = (kit.audit(0, identity), kit.control(0, identity));
    let entries = v1::ReadEntriesRequest {
        from_index: 0,
        limit: 1,
        follow: false,
    };
    let recent_facts = v1::cluster_client::ClusterClient::new(kit.channel(0, identity))
        .read_recent_facts(v1::ReadRecentFactsRequest {})
        .await;
    let consistency = v1::GetConsistencyProofRequest {
        first_size: 1,
        second_size: 0,
    };
    let command = v1::SubmitCommandRequest {
        command: Some(v1::SignedCommand::default()),
    };
    let (about, mut logs) = (
        About::Beyond,
        v1::logs_client::LogsClient::new(kit.channel(0, identity)),
    );
    let mut cluster = v1::cluster_client::ClusterClient::new(kit.channel(0, identity));
    vec![
        called(
            "ListMembers",
            about,
            "Ok",
            cluster.list_members(v1::ListMembersRequest {}).await,
        ),
        called(
            "AnnounceLogServer",
            about,
            "InvalidArgument MALFORMED",
            cluster.announce_log_server(v1::LogServer::default()).await,
        ),
        called(
            "FinishBackup",
            about,
            "Ok",
            cluster
                .finish_backup(v1::FinishBackupRequest::default())
                .await,
        ),
        called(
            "AcceptClock",
            about,
            "Ok",
            cluster
                .accept_clock(v1::AcceptClockRequest::default())
                .await,
        ),
        called(
            "GetAdmissionInputs",
            about,
            "Ok",
            cluster
                .get_admission_inputs(v1::GetAdmissionInputsRequest {})
                .await,
        ),
        called(
            "ProveSigners",
            about,
            "Ok",
            cluster
                .prove_signers(v1::ProveSignersRequest::default())
                .await,
        ),
        called(
            "BeginBackup",
            about,
            "Ok",
            logs.begin_backup(v1::BeginBackupRequest::default()).await,
        ),
        called(
            "ReadSignatures",
            about,
            "Ok",
            logs.read_signatures(v1::ReadSignaturesRequest::default())
                .await,
        ),
        called(
            "GetOwnRoles",
            about,
            "Ok",
            BrowseClient::new(kit.channel(0, identity))
                .get_own_roles(v1::GetOwnRolesRequest {})
                .await,
        ),
        called(
            "ListLogs",
            about,
            "Ok",
            logs.list_logs(v1::ListLogsRequest {}).await,
        ),
        called(
            "PrepareSuccessor",
            about,
            "Ok",
            logs.prepare_successor(v1::PrepareSuccessorRequest::default())
                .await,
        ),
        called(
            "AdmitReader",
            about,
            "InvalidArgument MALFORMED",
            logs.admit_reader(v1::AdmitReaderRequest::default()).await,
        ),
        called(
            "ProveRows",
            about,
            "InvalidArgument MALFORMED",
            logs.prove_rows(v1::ProveRowsRequest::default()).await,
        ),
        called(
            "GetCheckpoint",
            about,
            "Ok",
            audit
                .get_checkpoint(v1::GetCheckpointRequest::default())
                .await,
        ),
        called(
            "WatchCheckpoints",
            about,
            "Ok",
            audit
                .watch_checkpoints(v1::WatchCheckpointsRequest {})
                .await,
        ),
        called(
            "GetInclusionProof",
            about,
            "Ok",
            audit
                .get_inclusion_proof(v1::GetInclusionProofRequest { index: 0 })
                .await,
        ),
        called(
            "GetReceipt",
            about,
            "Ok",
            audit.get_receipt(v1::GetReceiptRequest { index: 0 }).await,
        ),
        called(
            "GetConsistencyProof",
            about,
            "Ok",
            audit.get_consistency_proof(consistency).await,
        ),
        called(
            "ListAttestations",
            about,
            "Ok",
            audit
                .list_attestations(v1::ListAttestationsRequest::default())
                .await,
        ),
        called("ReadRecentFacts", about, "Ok", whole(recent_facts).await),
        called(
            "ReadEntries",
            about,
            "Ok",
            whole(audit.read_entries(entries).await).await,
        ),
        called(
            "SubmitCommand",
            about,
            "PermissionDenied SIGNATURE_DOES_NOT_VERIFY",
            control.submit_command(command).await,
        ),
        called(
            "ListCollectors",
            about,
            "Ok",
            control
                .list_collectors(v1::ListCollectorsRequest::default())
                .await,
        ),
        called(
            "ClusterStatus",
            about,
            "Ok",
            control.cluster_status(v1::ClusterStatusRequest {}).await,
        ),
        called(
            "GetRules",
            about,
            "Ok",
            control.get_rules(v1::GetRulesRequest::default()).await,
        ),
        called(
            "ChangeMembership",
            about,
            "Ok",
            control
                .change_membership(v1::ChangeMembershipRequest::default())
                .await,
        ),
        called(
            "PutCertificates",
            about,
            "Ok",
            control
                .put_certificates(v1::PutCertificatesRequest::default())
                .await,
        ),
        called(
            "GetCertificates",
            about,
            "Ok",
            control
                .get_certificates(v1::GetCertificatesRequest::default())
                .await,
        ),
    ]
}

/// Calls what is about one entry.
async fn about_an_entry(kit: &Kit, identity: &str, index: u64, about: About) -> Vec<Called> {
    let (mut audit, mut payloads) = (kit.audit(0, identity), kit.payloads(0, identity));
    let payload = v1::GetPayloadRequest {
        index,
        ..Default::default()
    };
    vec![
        called(
            "GetEntry",
            about,
            "Ok",
            audit.get_entry(v1::GetEntryRequest { index }).await,
        ),
        called(
            "ProveOwnEntry",
            about,
            "Ok",
            audit
                .prove_own_entry(v1::ProveOwnEntryRequest {
                    index,
                    ..Default::default()
                })
                .await,
        ),
        called(
            "GetFacts",
            about,
            "NotFound NO_FACTS",
            audit.get_facts(v1::GetFactsRequest { index }).await,
        ),
        called(
            "GetPayload",
            about,
            "NotFound UNKNOWN_COMMITMENT",
            payloads.get_payload(payload).await,
        ),
    ]
}

/// Calls what reads the entries of one tenant.
async fn about_entries_of(kit: &Kit, identity: &str, tenant: &str) -> Vec<Called> {
    let mut audit = kit.audit(0, identity);
    let (about, tenant_id, session_id) = (About::tenant(tenant), tenant.to_owned(), "s".to_owned());
    let earns = if about == About::Tenant {
        "Ok"
    } else {
        "NotFound UNKNOWN_SESSION"
    };
    let start = v1::Key {
        dimension: v1::Dimension::Session.into(),
        tenant_id: tenant_id.clone(),
        value: session_id.clone(),
    };
    let mut browse = BrowseClient::new(kit.channel(0, identity));
    let counts = v1::CountKeysRequest {
        keys: vec![start.clone()],
        ..Default::default()
    };
    let issuers = v1::FindIssuersRequest {
        tenant_id: tenant_id.clone(),
        subjects: vec!["00u1".to_owned()],
        ..Default::default()
    };
    let newest = v1::FindSessionsRequest {
        tenant_id: tenant_id.clone(),
        ..Default::default()
    };
    let follow = v1::FollowTenantRequest {
        tenant_id: tenant_id.clone(),
        from_index: 0,
    };
    let question = Some(v1::LineageQuestion {
        starts: vec![start],
        ..Default::default()
    });
    let lineage = v1::TraceLineageRequest {
        question,
        kind: v1::AccessKind::Lineage.into(),
        ..Default::default()
    };
    let sessions = v1::ListSessionsRequest {
        tenant_id: tenant_id.clone(),
        ..Default::default()
    };
    let session = v1::ListSessionRequest {
        tenant_id: tenant_id.clone(),
        session_id: session_id.clone(),
        ..Default::default()
    };
    let proof = v1::GetSessionProofRequest {
        tenant_id: tenant_id.clone(),
        session_id,
        position: 0,
    };
    // The tenant of a collector, or the one that is named.
    let collector_id = if about == About::Tenant {
        "gateway".to_owned()
    } else {
        String::new()
    };
    // A record is of one tenant.
    let query = Some(v1::TenantQuery {
        tenant_id: tenant.replace('*', "third"),
        kinds: vec![v1::EntryKind::Change.into()],
        ..Default::default()
    });
    let record = v1::ReadTenantRecordRequest {
        query,
        ..Default::default()
    };
    let registrations = v1::GetRegistrationsRequest {
        collector_id,
        tenant_id,
        ..Default::default()
    };
    vec![
        called(
            "ReadTenantRecord",
            about,
            "Ok",
            audit.read_tenant_record(record).await,
        ),
        called(
            "FindSessions",
            about,
            "Ok",
            browse.find_sessions(newest).await,
        ),
        called("CountKeys", about, "Ok", browse.count_keys(counts).await),
        called(
            "FindIssuers",
            about,
            "Ok",
            browse.find_issuers(issuers).await,
        ),
        called(
            "FollowTenant",
            about,
            "Ok",
            browse.follow_tenant(follow).await,
        ),
        called(
            "ListSessions",
            about,
            "Ok",
            audit.list_sessions(sessions).await,
        ),
        called(
            "ListSession",
            about,
            earns,
            audit.list_session(session).await,
        ),
        called(
            "GetSessionProof",
            about,
            earns,
            audit.get_session_proof(proof).await,
        ),
        called(
            "TraceLineage",
            about,
            "Ok",
            whole(audit.trace_lineage(lineage).await).await,
        ),
        called(
            "GetRegistrations",
            about,
            "Ok",
            audit.get_registrations(registrations).await,
        ),
    ]
}

/// Calls what says how things stand with one tenant.
async fn about_the_state_of(kit: &Kit, identity: &str, tenant: &str) -> Vec<Called> {
    let (mut control, mut payloads) = (kit.control(0, identity), kit.payloads(0, identity));
    let (about, of) = (About::tenant(tenant), || tenant.to_owned());
    let none = "NotFound UNKNOWN_SUBJECT";
    // No subject belongs to all tenants.
    let of_subject = if tenant == "*" {
        "InvalidArgument MALFORMED"
    } else {
        "Ok"
    };
    let deliveries = v1::ListDeliveriesRequest {
        tenant_id: of(),
        containment_id: 1,
        ..Default::default()
    };
    let after = v1::AfterContainmentRequest {
        tenant_id: of(),
        containment_id: 1,
        ..Default::default()
    };
    let watch = v1::WatchContainmentRequest {
        tenant_id: of(),
        from_index: 0,
    };
    let subjects = vec![v1::Target {
        kind: v1::TargetKind::Session.into(),
        tenant_id: of(),
        id: "s".to_owned(),
    }];
    let status = v1::GetContainmentStatusRequest {
        tenant_id: of(),
        subjects,
        min_size: 0,
    };
    let erasure = v1::GetErasureRequest {
        tenant_id: of(),
        subject: "u-1".to_owned(),
        ..Default::default()
    };
    let read = v1::ReadPayloadsRequest {
        tenant_id: of(),
        ..Default::default()
    };
    let search = v1::SearchPayloadsRequest {
        scope: Some(v1::SearchScope {
            tenant_id: of(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let seal = v1::SealSession {
        tenant_id: of(),
        session_id: "s".to_owned(),
        reason: "a test".to_owned(),
        force: false,
    };
    let command = v1::Command {
        action: Some(Action::SealSession(seal)),
    }
    .encode_to_vec();
    let command = v1::SubmitCommandRequest {
        command: Some(v1::SignedCommand {
            command,
            ..Default::default()
        }),
    };
    let mut cluster = v1::cluster_client::ClusterClient::new(kit.channel(0, identity));
    vec![
        called(
            "ListLossReports",
            about,
            "Ok",
            cluster
                .list_loss_reports(v1::ListLossReportsRequest { tenant_id: of() })
                .await,
        ),
        called(
            "ListAgents",
            about,
            "Ok",
            control
                .list_agents(v1::ListAgentsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListApprovals",
            about,
            "Ok",
            control
                .list_approvals(v1::ListApprovalsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListUnresolved",
            about,
            "Ok",
            control
                .list_unresolved(v1::ListUnresolvedRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListCollectors",
            about,
            "Ok",
            control
                .list_collectors(v1::ListCollectorsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListServers",
            about,
            "Ok",
            control
                .list_servers(v1::ListServersRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListTools",
            about,
            "Ok",
            control
                .list_tools(v1::ListToolsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListPurposes",
            about,
            "Ok",
            control
                .list_purposes(v1::ListPurposesRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListIncidents",
            about,
            "Ok",
            control
                .list_incidents(v1::ListIncidentsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListOperators",
            about,
            "Ok",
            control
                .list_operators(v1::ListOperatorsRequest::default())
                .await,
        ),
        called(
            "ListGrants",
            about,
            "Ok",
            control.list_grants(v1::ListGrantsRequest::default()).await,
        ),
        called(
            "ListPseudonymKeys",
            about,
            "Ok",
            control
                .list_pseudonym_keys(v1::ListPseudonymKeysRequest { tenant_id: of() })
                .await,
        ),
        called(
            "ListTokenKeys",
            about,
            "Ok",
            control
                .list_token_keys(v1::ListTokenKeysRequest {
                    tenant_id: tenant.to_owned(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListHolds",
            about,
            "Ok",
            control
                .list_holds(v1::ListHoldsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListContainments",
            about,
            "Ok",
            control
                .list_containments(v1::ListContainmentsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListOutlets",
            about,
            "Ok",
            control
                .list_outlets(v1::ListOutletsRequest {
                    tenant_id: of(),
                    ..Default::default()
                })
                .await,
        ),
        called(
            "ListDeliveries",
            about,
            none,
            control.list_deliveries(deliveries).await,
        ),
        called(
            "AfterContainment",
            about,
            none,
            control.after_containment(after).await,
        ),
        called(
            "GetContainmentStatus",
            about,
            "Ok",
            control.get_containment_status(status).await,
        ),
        called(
            "WatchContainment",
            about,
            "Ok",
            control.watch_containment(watch).await,
        ),
        called(
            "SubmitCommand",
            about,
            "PermissionDenied SIGNATURE_DOES_NOT_VERIFY",
            control.submit_command(command).await,
        ),
        called(
            "ReadPayloads",
            about,
            "InvalidArgument MALFORMED",
            payloads.read_payloads(read).await,
        ),
        called(
            "SearchPayloads",
            about,
            "InvalidArgument MALFORMED",
            payloads.search_payloads(search).await,
        ),
        called(
            "GetErasure",
            about,
            of_subject,
            payloads.get_erasure(erasure).await,
        ),
        called(
            "PreviewRelease",
            About::Beyond,
            "Ok",
            payloads
                .preview_release(v1::PreviewReleaseRequest::default())
                .await,
        ),
        called(
            "GetRetention",
            about,
            "Ok",
            payloads
                .get_retention(v1::GetRetentionRequest { tenant_id: of() })
                .await,
        ),
    ]
}

/// Calls every procedure as `identity`, with requests that are well-formed.
async fn calls(kit: &Kit, identity: &str, entries: Entries) -> Vec<Called> {
    let mut calls = in_the_name_of_a_collector(kit, identity).await;
    calls.extend(about_everything(kit, identity).await);
    calls.extend(about_an_entry(kit, identity, entries.of_tenant, About::Tenant).await);
    calls.extend(about_an_entry(kit, identity, entries.of_all, About::Beyond).await);
    for tenant in [TENANT, "other", "*"] {
        calls.extend(about_entries_of(kit, identity, tenant).await);
        calls.extend(about_the_state_of(kit, identity, tenant).await);
    }
    calls
}

/// Reads the table: the cells of each procedure, in the order of the callers.
fn doors() -> BTreeMap<&'static str, Vec<&'static str>> {
    let rows = DOORS
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .filter(|cells| !cells.is_empty());
    rows.skip(1)
        .map(|cells| (cells[0], cells[1..].to_vec()))
        .collect()
}

/// Entries that are published.
#[derive(Clone, Copy)]
struct Entries {
    /// An event of the tenant.
    of_tenant: u64,
    /// A command that is about all tenants.
    of_all: u64,
}

/// A ledger with one event, in which everybody holds what they are granted.
async fn granted() -> (Kit, Entries) {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let event = kit
        .ingest(0, "gateway")
        .append(gateway.sign(vec![event("s")]))
        .await
        .unwrap()
        .into_inner()
        .first_index;
    kit.collector("other-collector").await;
    let mut entries = Entries {
        of_tenant: event,
        of_all: 0,
    };
    for (identity, grant) in CALLERS {
        if let Some((role, tenant)) = grant {
            kit.plan().add_client(identity).unwrap();
            let granted = kit.grant(identity, role, tenant).await;
            if tenant == "*" {
                entries.of_all = granted;
            }
        }
    }
    kit.plan().add_client("nobody").unwrap();

    kit.publish();
    (kit, entries)
}

#[tokio::test]
async fn every_rpc_checks_role_and_tenant() {
    let (kit, entries) = granted().await;
    let _publishing = kit.keep_publishing();
    let doors = doors();
    for (place, (identity, _)) in CALLERS.into_iter().enumerate() {
        let calls = calls(&kit, identity, entries).await;
        let procedures: BTreeSet<&str> = calls.iter().map(|call| call.procedure).collect();
        assert!(
            procedures.iter().eq(doors.keys()),
            "every row of the table is called"
        );
        for Called {
            procedure,
            about,
            earns,
            got,
        } in calls
        {
            let shut = if OF_COLLECTORS.contains(&procedure) {
                "PermissionDenied OTHER_COLLECTOR"
            } else {
                "PermissionDenied LACKS_ROLE"
            };
            let expected = if about.is_open(doors[procedure][place]) {
                earns
            } else {
                shut
            };
            assert_eq!(got, expected, "{procedure} as {identity}, about {about:?}");
        }
    }
}

#[test]
fn table_covers_every_rpc_and_caller() {
    let doors = doors();
    let procedures = Rpc::ALL
        .iter()
        .filter(|(service, _)| *service != "Other")
        .map(|(_, procedure)| format!("{procedure:?}"));
    assert_eq!(
        doors
            .keys()
            .map(|name| (*name).to_owned())
            .collect::<BTreeSet<_>>(),
        procedures.collect()
    );
    for (procedure, cells) in doors {
        assert_eq!(cells.len(), CALLERS.len(), "{procedure}");
    }
}

#[tokio::test]
async fn tenant_role_is_confined_to_its_tenant() {
    let (kit, Entries { of_tenant, .. }) = granted().await;
    let denied = kit
        .audit(0, "nobody")
        .get_entry(v1::GetEntryRequest { index: of_tenant })
        .await
        .unwrap_err();
    assert!(
        denied.message().contains("may not call") && !denied.message().contains(TENANT),
        "{denied:?}"
    );
    let elsewhere = v1::RegisterCollector {
        collector_id: "elsewhere".to_owned(),
        public_key: ed25519_dalek::SigningKey::from_bytes(&[3; 32])
            .verifying_key()
            .to_bytes()
            .to_vec(),
        spiffe_id: spiffe("elsewhere"),
        tenant_id: "other".to_owned(),
        agents: vec!["*".to_owned()],
        vantages: vec![v1::Vantage::GatewayObserved.into()],
        ..Default::default()
    };
    kit.command(&["alice"], Action::RegisterCollector(elsewhere))
        .await
        .unwrap();
    an_auditor_works(&kit, of_tenant);
    a_responder_works(&kit).await;
}

fn an_auditor_works(kit: &Kit, event: u64) {
    let ask = |arguments: &[&str], tenant: &str| {
        kit.run(
            "tenant-auditor",
            &[arguments, &["--tenant", tenant]].concat(),
        )
    };
    let lineage = ["lineage", "--session", "s"];
    let questions = [
        &["session", "list"][..],
        &["session", "show", "s"],
        &lineage,
        &["review", "authority", "s"],
        &[
            "evidence",
            "export",
            "--session",
            "s",
            "--out",
            "s.evidence.zip",
        ],
    ];
    for question in questions {
        expect(&ask(question, "other"), DENIED, "LACKS_ROLE");
        expect(&ask(question, TENANT), DONE, "");
    }
    expect(
        &kit.run("tenant-auditor", &["log", "show", &event.to_string()]),
        DONE,
        "agent-1",
    );

    // A collector is one tenant's, and so is what it sent. Rules judge everybody.
    let own = |arguments: &[&str]| kit.run("tenant-auditor", arguments);
    let collectors = own(&["access", "collector", "list", "--tenant", TENANT]);
    expect(&collectors, DONE, "gateway");
    assert!(
        !told(&collectors).contains("elsewhere"),
        "{}",
        told(&collectors)
    );
    expect(
        &own(&["review", "collector", "gateway"]),
        DONE,
        "no closing batch",
    );
    expect(
        &own(&["review", "coverage", "--tenant", TENANT]),
        DONE,
        "person and agent named",
    );
    expect(&own(&["rules", "show"]), DONE, "no rules are in force");
    for closed in [
        &["review", "collector", "elsewhere"][..],
        &["review", "collector", "nobody"],
    ] {
        expect(
            &own(closed),
            DENIED,
            "AUDITOR or RESPONDER for the tenant that this belongs to",
        );
    }
    for closed in [
        &["review", "coverage"][..],
        &["access", "collector", "list"],
    ] {
        expect(&own(closed), DENIED, "for all tenants");
    }

    // What would prove a window of time is other tenants', too: the answer is for the same window
    // by index.
    expect(
        &ask(
            &[&lineage[..], &["--from", "2020-01-01T00:00:00Z"]].concat(),
            TENANT,
        ),
        DONE,
        "agent-1",
    );
}

async fn a_responder_works(kit: &Kit) {
    let [rita, sam] = ["rita", "sam"].map(|name| kit.signer(name));
    let signed = ["--reason", "a test", "--signer", &rita, "--signer", &sam];
    let act = |arguments: &[&str]| kit.run("tenant-responder", &[arguments, &signed].concat());
    expect(
        &kit.run("tenant-responder", &["log", "show", "0"]),
        DENIED,
        "LACKS_ROLE",
    );
    expect(
        &act(&["contain", "suspend", "s", "--tenant", "other"]),
        DENIED,
        "LACKS_ROLE",
    );
    expect(
        &act(&["contain", "halt", "--tenant", "*"]),
        DENIED,
        "LACKS_ROLE",
    );
    expect(
        &act(&["contain", "suspend", "s", "--tenant", TENANT]),
        DONE,
        "containment 1 in force",
    );
    expect(
        &kit.run(
            "tenant-responder",
            &["session", "show", "s", "--tenant", TENANT],
        ),
        DONE,
        "suspended (containment 1)",
    );

    let target = v1::Target {
        kind: v1::TargetKind::Agent.into(),
        tenant_id: "other".to_owned(),
        id: "a".to_owned(),
    };
    let action = v1::ContainmentAction::QuarantineAgent.into();
    let contain = v1::Contain {
        target: Some(target),
        action,
        reason: "a test".to_owned(),
        ..Default::default()
    };
    kit.command(&["rita"], Action::Contain(contain))
        .await
        .unwrap();
    // The second containment and its hold are the other tenant's; nothing has the number 99.
    for id in [2, 99] {
        let release = v1::Release {
            containment_id: id,
            reason: "a test".to_owned(),
            ..Default::default()
        };
        let release_hold = v1::ReleaseHold {
            hold_id: id,
            reason: "a test".to_owned(),
        };
        for action in [Action::Release(release), Action::ReleaseHold(release_hold)] {
            let request = v1::SubmitCommandRequest {
                command: Some(kit.signed(&["rita", "sam"], action)),
            };
            let refused = kit
                .control(0, "tenant-responder")
                .submit_command(request)
                .await
                .unwrap_err();
            assert_eq!(reason(&refused), "LACKS_ROLE", "{refused:?}");
            assert!(!refused.message().contains("other"), "{refused:?}");
        }
    }
    expect(
        &act(&["payload", "hold", "release", "1"]),
        DONE,
        "committed as entry",
    );
    expect(
        &act(&["contain", "release", "1", "--tenant", TENANT]),
        DONE,
        "containment 1 released",
    );
}
