//! The `Logs` service: lists logs, and handles the steps before and after the end of one.

use std::time::Duration;

use itertools::Itertools as _;
use proofline_ledger::{EntryIndex, LogHash, Refusal, Table, TreeHash as _, TreeSize, listing};
use proofline_proto::{
    Reason, logs,
    v1::{
        self, AccessKind, AdmitReaderRequest, AdmitReaderResponse, ListLogsRequest,
        ListLogsResponse, PrepareSuccessorRequest, PrepareSuccessorResponse, ProveRowsRequest,
        ProveRowsResponse, Readiness, command::Action, logs_server::Logs,
    },
};
use prost::Message as _;
use tonic::{Request, Status};

use super::{
    LogRouter, NodeContext,
    access_log::reader,
    caller,
    open_log::{blocking, fault, page},
    service::grpc_service,
    status::{malformed, refusal_status, refused, retryable_status},
};
use crate::time;
use crate::{
    api::access::{Caller, Rpc, TenantScope},
    storage::{log_keys::signed_alone, signed_tree::SignedTree},
};

const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// Approximate size limit of the rows in one response.
const ROWS_BYTES_MAX: usize = 2 << 20;
/// A page of a starting state ends with the row that takes it to this size.
const STATE_PAGE_BYTES: usize = 1 << 20;

grpc_service! {
    impl Logs for LogRouter {
        fn list_logs(ListLogsRequest) -> ListLogsResponse;
        fn prepare_successor(PrepareSuccessorRequest) -> PrepareSuccessorResponse;
        fn admit_reader(AdmitReaderRequest) -> AdmitReaderResponse;
        fn begin_backup(v1::BeginBackupRequest) -> v1::BeginBackupResponse;
        fn read_signatures(v1::ReadSignaturesRequest) -> v1::SignaturesPage;
        fn prove_rows(ProveRowsRequest) -> ProveRowsResponse;
    }
}

impl LogRouter {
    async fn list_logs(
        &self,
        request: Request<ListLogsRequest>,
    ) -> Result<ListLogsResponse, Status> {
        caller(&request)?;

        let (mut response, here) = match self {
            Self::Node(api) => {
                api.check_begun()?;
                let ended = api.state.ended().clone();
                let read = api.read_applied(move |state| {
                    let logs = listing::logs(state)?;
                    let unconfirmed = listing::is_unconfirmed(state)?;
                    let here = ended
                        .before(state.log())
                        .into_iter()
                        .chain([state.log()])
                        .collect();
                    Ok((
                        ListLogsResponse {
                            logs,
                            unconfirmed,
                            registrar_keys: listing::registrar_keys(state)?,
                        },
                        here,
                    ))
                });
                read.await?
            }
            Self::Archive(archive) => (archive.newest.logs().await?, vec![archive.log.size.log()]),
        };

        for (number, log) in (0..).zip(&mut response.logs) {
            log.here = here.contains(&number);
        }
        Ok(response)
    }

    async fn prepare_successor(
        &self,
        request: Request<PrepareSuccessorRequest>,
    ) -> Result<PrepareSuccessorResponse, Status> {
        let api = self.node()?;
        api.check_role(
            &caller(&request)?,
            Rpc::PrepareSuccessor,
            TenantScope::Everything,
        )?;
        api.prepare_successor(request.into_inner().log_public_key)
            .await
    }

    async fn admit_reader(
        &self,
        request: Request<AdmitReaderRequest>,
    ) -> Result<AdmitReaderResponse, Status> {
        let api = self.node()?;
        let server = caller(&request)?;
        api.check_role(&server, Rpc::AdmitReader, TenantScope::Everything)?;

        let request = request.into_inner();
        let kind = request.kind();
        let is_other_kind = matches!(
            kind,
            AccessKind::PayloadRead
                | AccessKind::PayloadBatchRead
                | AccessKind::PayloadSearch
                | AccessKind::Membership
                | AccessKind::TenantRecord
                | AccessKind::Attestation
        );
        if request.log >= api.state.view().log() || is_other_kind {
            return Err(malformed(
                Reason::Malformed,
                format!(
                    "log {} has not ended, or the access kind is not a log read",
                    request.log
                ),
            ));
        }

        let reader = Caller::Certified(request.reader.as_str().into());
        if !request.collector_id.is_empty() {
            api.active_collector(&reader, &request.collector_id)?;
        }

        if kind != AccessKind::Unspecified {
            // The entry names the server, because the reader's name is only that server's claim.
            let heading = format!("log {} at {server}", request.log);
            api.record_under(&reader, kind, &heading, &request.purpose, request.question)
                .await?;
        }

        let grants = api
            .read_applied(move |state| {
                let spiffe_id = crate::api::access::console::certificate_of(&request.reader);
                listing::grants_of(state, spiffe_id)
            })
            .await?;
        Ok(AdmitReaderResponse { grants })
    }

    async fn begin_backup(
        &self,
        request: Request<v1::BeginBackupRequest>,
    ) -> Result<v1::BeginBackupResponse, Status> {
        let api = self.node()?;
        let caller = caller(&request)?;
        api.check_role(&caller, Rpc::BeginBackup, TenantScope::Everything)?;

        // Recorded as an export with an empty query, meaning every entry, which all apply versions
        // accept.
        api.record_under(
            &caller,
            AccessKind::EvidenceExport,
            "backup",
            &request.get_ref().purpose,
            Vec::new(),
        )
        .await?;

        let peer_roots = api
            .peers
            .root_digests()
            .map_err(|error| Status::internal(error.to_string()))?;
        Ok(v1::BeginBackupResponse { peer_roots })
    }

    async fn read_signatures(
        &self,
        request: Request<v1::ReadSignaturesRequest>,
    ) -> Result<v1::SignaturesPage, Status> {
        let (caller, purpose) = reader(&request)?;
        let from = EntryIndex(request.get_ref().from_index);
        let to = EntryIndex(request.get_ref().to_index);

        let log = self.open(Some(logs::log_of(from.0)), Some(&caller)).await?;
        log.check_role(&caller, Rpc::ReadSignatures, TenantScope::Everything)?;
        log.record_read(&caller, &purpose).await?;

        let permit = self.read_limiter().admit(&caller.to_string())?;
        let page = log.read(move |view| {
            let _permit = permit;
            if view.is_unsigned {
                return Err(retryable_status(
                    Reason::LogNotHere,
                    "this server has the log from tiles, without the collectors' signatures",
                ));
            }
            if to.0 > view.size().0 {
                return Err(retryable_status(
                    Reason::CheckpointBehind,
                    format!("this node has published only up to {}", view.size()),
                ));
            }
            listing::signatures(&*view.state, from, to).map_err(fault)
        });
        page.await
    }

    async fn prove_rows(
        &self,
        request: Request<ProveRowsRequest>,
    ) -> Result<ProveRowsResponse, Status> {
        let (caller, purpose) = reader(&request)?;
        let request = request.into_inner();
        let log = self.open(Some(request.log), Some(&caller)).await?;
        log.check_role(&caller, Rpc::ProveRows, TenantScope::Everything)?;

        let ended = log.ended.clone().ok_or_else(|| {
            malformed(
                Reason::Malformed,
                format!("log {} has not ended", request.log),
            )
        })?;
        let no_table = || {
            malformed(
                Reason::Malformed,
                format!(
                    "the table must be one of {}",
                    Table::ALL.map(Table::name).join(", ")
                ),
            )
        };
        let table = match request.table.as_str() {
            "" if request.starting_state => Table::Head,
            name => Table::named(name).ok_or_else(no_table)?,
        };
        let limit = page(request.page_size)?;

        let permit = self.lineage_limiter().admit(&caller.to_string())?;
        log.record_read(&caller, &purpose).await?;
        let proven = blocking(move || {
            let _permit = permit;
            let (state, from) = (&*ended.state, &request.from_key[..]);
            let rows = if request.starting_state {
                let all = ended.starting_state();
                all.and_then(|all| all.page(state, table, from, STATE_PAGE_BYTES))
            } else {
                let all = ended.inheritance();
                all.and_then(|all| all.prove(state, table, from, limit))
            };
            rows.map_err(fault)
        });

        let response = ProveRowsResponse {
            rows: proven.await?,
        };
        if response.encoded_len() > ROWS_BYTES_MAX && limit > 1 {
            return Err(malformed(
                Reason::TooLarge,
                "these rows do not fit into one response: use a smaller page size",
            ));
        }
        Ok(response)
    }
}

impl NodeContext {
    /// Prepares every member for a successor with this key, or with a new one, and checks that the
    /// witnesses know it.
    async fn prepare_successor(
        &self,
        public_key: Vec<u8>,
    ) -> Result<PrepareSuccessorResponse, Status> {
        let in_force = self.progress.borrow().apply_version;
        if in_force < 2 {
            return Err(refusal_status(&Refusal::LaterVersion {
                needed: 2,
                in_force,
            }));
        }

        let files = self.log_keys.files.clone();
        let key = match &public_key[..] {
            [] => {
                blocking(move || {
                    files.generate().map_err(|error| {
                        Status::internal(format!("cannot write a log key: {error}"))
                    })
                })
                .await?
            }
            named => self
                .log_key(named)
                .await
                .map_err(|problem| refused(Reason::SuccessorNotReady, problem))?,
        };
        let log_public_key = key.verifying_key().to_bytes().to_vec();
        let origin = logs::successor(&self.newest_origin(), &log_public_key);

        // The witnesses are tested with a checkpoint of the successor's empty tree.
        let empty = SignedTree {
            size: TreeSize(logs::first(logs::number(&origin))),
            root: LogHash::empty(),
        };
        let empty = signed_alone(&origin, empty, &origin, &key)
            .ok_or_else(|| Status::internal("the origin cannot name a key"))?;
        let (voters, witnesses) = tokio::join!(
            self.ready_voters(&log_public_key),
            self.witnesses.know(&empty)
        );
        let readiness = |(name, known): (String, Result<(), String>)| Readiness {
            name,
            problem: known.err().unwrap_or_default(),
            working: false,
        };
        let witnesses: Vec<_> = witnesses.into_iter().map(readiness).collect();

        let count_ready = |parties: &[Readiness]| {
            parties
                .iter()
                .filter(|party| party.problem.is_empty())
                .count()
        };
        // A voter that is still working could be the leader at the end, and would block all
        // appends.
        let ready = count_ready(&voters) > voters.len() / 2
            && !voters.iter().any(|voter| voter.working)
            && count_ready(&witnesses) == witnesses.len();

        Ok(PrepareSuccessorResponse {
            successor_origin: origin,
            log_public_key,
            voters,
            witnesses,
            ready,
        })
    }

    async fn ready_voters(&self, log_public_key: &[u8]) -> Vec<Readiness> {
        let voters = self.peers.voters();
        let calls = self
            .peers
            .members()
            .into_iter()
            .filter(|(node, _)| voters.contains(node))
            .map(|(node, member)| async move {
                if node == self.peers.node_id() {
                    return Readiness {
                        name: member.name,
                        ..self.prepare_log(log_public_key).await
                    };
                }

                let problem = match tokio::time::timeout(
                    PEER_TIMEOUT,
                    self.peers.prepare_log(node, log_public_key.to_vec()),
                )
                .await
                {
                    Ok(Ok(readiness)) => {
                        return Readiness {
                            name: member.name,
                            ..readiness
                        };
                    }
                    Ok(Err(status)) => format!("it does not answer ({})", status.message()),
                    Err(_) => format!("no answer within {} s", PEER_TIMEOUT.as_secs()),
                };
                Readiness {
                    name: member.name,
                    problem,
                    working: false,
                }
            });
        futures::future::join_all(calls).await
    }

    /// Refuses an order to end the log until the next one can begin: ending is irreversible.
    pub(super) async fn check_successor(&self, command: &v1::SignedCommand) -> Result<(), Status> {
        let action = command.decode_action().ok();
        // The ledger itself refuses a loss, and an order without a key.
        let Some(Action::EndLog(v1::EndLog {
            log_public_key,
            loss: None,
            time_repair,
            ..
        })) = action
        else {
            return Ok(());
        };
        if log_public_key.is_empty() {
            return Ok(());
        }
        if let Some(repair) = time_repair
            && command.origin == *self.newest_origin()
        {
            self.check_clock_for(repair)?;
        }

        let found = self.prepare_successor(log_public_key).await?;
        // If the log has changed meanwhile, this is a retry of the same order.
        if found.ready || command.origin != *self.newest_origin() {
            return Ok(());
        }

        let missing = found
            .voters
            .iter()
            .chain(&found.witnesses)
            .filter(|party| !party.problem.is_empty());
        let missing = missing
            .map(|party| format!("{}: {}", party.name, party.problem))
            .join("; ");
        Err(refused(
            Reason::SuccessorNotReady,
            format!("the log continues, because its successor could not begin. {missing}"),
        ))
    }

    /// Refuses to repair time with a clock that the order contradicts, or that is as far ahead as
    /// the ledger.
    fn check_clock_for(&self, repair: v1::TimeRepair) -> Result<(), Status> {
        let clock = i128::from(time::unix_ns());
        let committed = i128::from(self.progress.borrow().last_committed.0);

        let problem = if i128::from(repair.at_unix_ns) > clock + time::STEP_MAX_NS {
            "the order was written after the time of this node's clock: one of the two clocks is \
             wrong"
        } else if committed <= clock + time::STEP_MAX_NS {
            "the ledger's time is not ahead of this node's clock: if it is wrong, correct the \
             nodes' clocks first"
        } else {
            return Ok(());
        };
        Err(refused(
            Reason::SuccessorNotReady,
            format!("the log continues, because {problem}"),
        ))
    }
}
