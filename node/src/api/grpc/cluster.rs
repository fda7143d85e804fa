//! The `Cluster` service: members, log servers, the history of signers, backups, loss reports and
//! recent facts.

use futures::{StreamExt as _, stream::BoxStream};
use openraft::async_runtime::WatchReceiver as _;
use proofline_ledger::{cosigners, listing};
use proofline_proto::{
    Reason,
    v1::{self, cluster_server::Cluster},
};
use tonic::{Request, Status};

use super::{
    LogRouter,
    access_log::reader,
    caller,
    open_log::{blocking, fault},
    service::grpc_service,
    status::malformed,
};
use crate::{
    api::access::{Rpc, TenantScope},
    storage::last_backup::BackupRun,
    time::unix_ns,
};

/// A host name has at most 253 bytes.
const ADDRESS_BYTES_MAX: usize = 260;
const FACTS_PAGE_BYTES: usize = 1 << 20;

grpc_service! {
    impl Cluster for LogRouter {
        type ReadRecentFactsStream = BoxStream<'static, Result<v1::RecentFactsPage, Status>>;

        fn read_recent_facts(v1::ReadRecentFactsRequest)
            -> BoxStream<'static, Result<v1::RecentFactsPage, Status>>;
        fn list_members(v1::ListMembersRequest) -> v1::ListMembersResponse;
        fn announce_log_server(v1::LogServer) -> v1::AnnounceLogServerResponse;
        fn get_admission_inputs(v1::GetAdmissionInputsRequest) -> v1::GetAdmissionInputsResponse;
        fn prove_signers(v1::ProveSignersRequest) -> v1::GetRegistrationsResponse;
        fn finish_backup(v1::FinishBackupRequest) -> v1::FinishBackupResponse;
        fn accept_clock(v1::AcceptClockRequest) -> v1::AcceptClockResponse;
        fn list_loss_reports(v1::ListLossReportsRequest) -> v1::LossReportList;
    }
}

impl LogRouter {
    async fn read_recent_facts(
        &self,
        request: Request<v1::ReadRecentFactsRequest>,
    ) -> Result<BoxStream<'static, Result<v1::RecentFactsPage, Status>>, Status> {
        let api = self.node()?;
        let (caller, purpose) = reader(&request)?;
        api.check_role(&caller, Rpc::ReadRecentFacts, TenantScope::Everything)?;
        let permit = api.read_limiter.admit(&caller.to_string())?;
        api.record_read(&caller, &purpose);

        let mut rest = api.recent_facts.all().into_iter().peekable();
        let pages = std::iter::from_fn(move || {
            // This moves the permit into the iterator, so it is held as long as the stream.
            let _permit = &permit;

            let mut bytes = 0;
            let facts: Vec<_> = std::iter::from_fn(|| {
                rest.next_if(|_| bytes < FACTS_PAGE_BYTES)
                    .inspect(|facts| bytes += facts.entry.len())
            })
            .collect();
            (!facts.is_empty()).then_some(Ok(v1::RecentFactsPage { facts }))
        });
        Ok(futures::stream::iter(pages).boxed())
    }

    async fn list_members(
        &self,
        request: Request<v1::ListMembersRequest>,
    ) -> Result<v1::ListMembersResponse, Status> {
        caller(&request)?;
        let api = self.node()?;
        api.check_begun()?;

        let membership = api
            .raft
            .metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let members = api.peers.members();
        let voter = |node_id| {
            let member = members.get(&node_id)?;
            Some(v1::Member {
                node_id,
                name: member.name.clone(),
                client_address: member.client_address.clone(),
                ..Default::default()
            })
        };

        let last_committed = api.progress.borrow().last_committed;
        Ok(v1::ListMembersResponse {
            voters: membership.voter_ids().filter_map(voter).collect(),
            version: membership.log_id().map_or(0, |at| at.index),
            log_servers: api.log_servers.current(),
            time_unix_ns: unix_ns().max(last_committed.0),
        })
    }

    async fn announce_log_server(
        &self,
        request: Request<v1::LogServer>,
    ) -> Result<v1::AnnounceLogServerResponse, Status> {
        let api = self.node()?;
        let caller = caller(&request)?;
        api.check_role(&caller, Rpc::AnnounceLogServer, TenantScope::Everything)?;

        let server = request.into_inner();
        let address = server
            .client_address
            .parse::<http::uri::Authority>()
            .ok()
            .filter(|address| address.port_u16().is_some());
        if address.is_none()
            || server.client_address.len() > ADDRESS_BYTES_MAX
            || server.log >= api.state.view().log()
        {
            return Err(malformed(
                Reason::Malformed,
                "name a log that has ended, and its server as host:port",
            ));
        }

        if !api.log_servers.announce(server) {
            return Err(malformed(
                Reason::TooLarge,
                "this node knows too many servers of ended logs",
            ));
        }
        Ok(v1::AnnounceLogServerResponse {})
    }

    async fn get_admission_inputs(
        &self,
        request: Request<v1::GetAdmissionInputsRequest>,
    ) -> Result<v1::GetAdmissionInputsResponse, Status> {
        let api = self.node()?;
        api.check_role(
            &caller(&request)?,
            Rpc::GetAdmissionInputs,
            TenantScope::Everything,
        )?;

        let read = api.read_applied(|state| {
            Ok(v1::GetAdmissionInputsResponse {
                genesis: listing::genesis(state, 0)?,
                nodes: cosigners(state)?,
                retired: listing::retired_nodes(state)?,
            })
        });
        read.await
    }

    async fn prove_signers(
        &self,
        request: Request<v1::ProveSignersRequest>,
    ) -> Result<v1::GetRegistrationsResponse, Status> {
        let caller = caller(&request)?;
        let log = self
            .open(Some(request.get_ref().log), Some(&caller))
            .await?;
        log.check_role(&caller, Rpc::ProveSigners, TenantScope::AnyTenant)?;
        log.read(|view| view.registrations("*", "", &[])).await
    }

    async fn finish_backup(
        &self,
        request: Request<v1::FinishBackupRequest>,
    ) -> Result<v1::FinishBackupResponse, Status> {
        let api = self.node()?;
        api.check_role(
            &caller(&request)?,
            Rpc::FinishBackup,
            TenantScope::Everything,
        )?;

        // No backup could ever reach a size that is too large.
        let content = request.get_ref().content();
        let record = request.into_inner().record;
        if let Some(record) = &record
            && record.size > api.own_status().await?.tree_size
        {
            return Err(Status::unavailable(
                "the backup has entries that this node lacks",
            ));
        }

        let run = BackupRun {
            unix_ns: unix_ns(),
            content,
        };
        let last = api.last_backup.clone();
        let records = api.backup_records.clone();
        blocking(move || {
            records
                .merge(record)
                .and_then(|()| last.set(run))
                .map_err(|error| Status::internal(format!("cannot record the backup: {error}")))
        })
        .await?;
        Ok(v1::FinishBackupResponse {})
    }

    async fn accept_clock(
        &self,
        request: Request<v1::AcceptClockRequest>,
    ) -> Result<v1::AcceptClockResponse, Status> {
        let api = self.node()?;
        let caller = caller(&request)?;
        api.check_role(&caller, Rpc::AcceptClock, TenantScope::Everything)?;

        tracing::info!(%caller, "accepting the system clocks was requested");
        Ok(api.accept_clocks(request.into_inner()).await)
    }

    async fn list_loss_reports(
        &self,
        request: Request<v1::ListLossReportsRequest>,
    ) -> Result<v1::LossReportList, Status> {
        let api = self.node()?;
        let caller = caller(&request)?;
        let tenant = request.into_inner().tenant_id;
        let scope = TenantScope::from_name(&tenant);
        api.check_role(&caller, Rpc::ListLossReports, scope)?;

        let state = api.state.view();
        let reports =
            blocking(move || listing::loss_reports(&*state, &tenant).map_err(fault)).await?;
        Ok(v1::LossReportList { reports })
    }
}
