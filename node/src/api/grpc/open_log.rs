//! Reads under the newest published checkpoint, off the async threads.

use std::sync::Arc;

use proofline_ledger::{EntryIndex, LogTree, Store, StoreFault, TreeSize, entry, listing};
use proofline_proto::{Reason, feature::Feature, logs, v1};
use tonic::{Request, Status};

use super::{
    LogRouter, NodeContext, caller,
    status::{beyond, fault_status, log_ended, log_not_here, malformed, retryable_status},
    submitter::named_tenant,
};
use crate::{
    api::access::{Caller, Rpc, TenantScope, check_grants},
    raft::published::LatestCheckpoint,
    storage::state::{EndedLog, StateDb},
};

/// A consistent view of the log: a state, and the checkpoint under which it is read.
#[derive(Clone)]
pub(super) struct CheckpointView {
    pub(super) state: Arc<StateDb>,
    pub(super) published: LatestCheckpoint,
    /// The statements of collectors have no signatures.
    pub(super) is_unsigned: bool,
}

/// One log, open for one call.
#[derive(Clone)]
pub(crate) struct OpenLog {
    pub(super) router: LogRouter,
    /// Its number.
    pub(crate) log: u32,
    pub(super) ended: Option<Arc<EndedLog>>,
    /// The caller's roles, on a server that does not have the newest state.
    pub(super) grants: Vec<v1::RoleGrant>,
}

/// Does work off the async threads.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| Status::internal("a read was interrupted"))?
}

impl OpenLog {
    /// Returns the node, if the log was still growing when the call came.
    pub(super) fn live(&self) -> Option<&NodeContext> {
        if self.ended.is_some() {
            return None;
        }
        self.router.node().ok()
    }

    /// Checks the caller's role. The roles of the newest log apply to every log.
    pub(crate) fn check_role(
        &self,
        caller: &Caller,
        rpc: Rpc,
        scope: TenantScope<'_>,
    ) -> Result<(), Status> {
        match &self.router {
            LogRouter::Node(api) => api.check_role(caller, rpc, scope),
            LogRouter::Archive(_) => Ok(check_grants(&self.grants, caller, rpc, scope)?),
        }
    }

    /// Checks the caller's role for the tenant that a request names.
    pub(crate) fn check_tenant(
        &self,
        caller: &Caller,
        rpc: Rpc,
        tenant: &str,
    ) -> Result<(), Status> {
        self.check_role(caller, rpc, TenantScope::Tenant(tenant))
    }

    /// Returns the newest state that is here: a collector stays with its tenant in all logs.
    pub(super) fn registry(&self) -> Arc<StateDb> {
        match &self.router {
            LogRouter::Node(api) => api.state.view(),
            LogRouter::Archive(archive) => Arc::clone(&archive.log.state),
        }
    }

    /// Returns a view under the newest checkpoint; `None` while there is none. Fails if the log has
    /// ended since the request arrived.
    pub(super) fn try_view(&self) -> Result<Option<CheckpointView>, Status> {
        if let Some(ended) = &self.ended {
            let published = LatestCheckpoint {
                note: ended.note.clone(),
                size: ended.size,
            };
            return Ok(Some(CheckpointView {
                state: Arc::clone(&ended.state),
                published,
                is_unsigned: ended.is_unsigned,
            }));
        }

        let api = self.router.node()?;
        let published = api
            .published
            .borrow()
            .clone()
            .filter(|published| published.size.log() == self.log);
        let state = api.state.view();
        if state.log() != self.log {
            return Err(log_ended(&api.newest_origin()));
        }

        Ok(published.map(|published| CheckpointView {
            state,
            published,
            is_unsigned: false,
        }))
    }

    pub(super) fn view(&self) -> Result<CheckpointView, Status> {
        self.try_view()?
            .ok_or_else(|| retryable_status(Reason::NotPublished, "no checkpoint is published yet"))
    }

    /// Returns the newest checkpoint.
    pub(crate) fn note(&self) -> Result<Option<Vec<u8>>, Status> {
        Ok(self.try_view()?.map(|view| view.published.note))
    }

    /// Runs `read` on a blocking thread, under the newest published checkpoint.
    pub(super) async fn read<T, F>(&self, read: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&CheckpointView) -> Result<T, Status> + Send + 'static,
    {
        let view = self.view()?;
        blocking(move || read(&view)).await
    }

    /// Runs `read` on a blocking thread over what is published; `None` while nothing is.
    ///
    /// # Errors
    /// A status when the local store failed.
    pub(crate) async fn read_published<T, F>(&self, read: F) -> Result<Option<T>, Status>
    where
        T: Send + 'static,
        F: FnOnce(&StateDb, TreeSize) -> Result<Option<T>, StoreFault> + Send + 'static,
    {
        if self.try_view()?.is_none() {
            return Ok(None);
        }
        self.read(move |view| read(&view.state, view.size()).map_err(fault))
            .await
    }
}

impl NodeContext {
    /// Runs `read` on a blocking thread over what is applied: for listings, which may walk far.
    pub(super) async fn read_applied<T, F>(&self, read: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&StateDb) -> Result<T, StoreFault> + Send + 'static,
    {
        let state = self.state.view();
        blocking(move || read(&state).map_err(fault)).await
    }
}

impl CheckpointView {
    pub(super) fn size(&self) -> TreeSize {
        self.published.size
    }

    pub(super) fn check_covers(&self, index: EntryIndex) -> Result<(), Status> {
        if index.0 < self.size().start().0 {
            let log = proofline_proto::logs::log_of(index.0);
            return Err(malformed(
                Reason::Malformed,
                format!("entry {index} is in log {log}: send the metadata `proofline-log: {log}`"),
            ));
        }
        if index.0 < self.size().0 {
            Ok(())
        } else {
            Err(beyond(self.size().0))
        }
    }

    /// Returns an entry that the checkpoint covers.
    pub(super) fn entry(&self, index: EntryIndex) -> Result<Vec<u8>, Status> {
        self.check_covers(index)?;
        listing::entry(&*self.state, index)
            .map_err(fault)?
            .ok_or_else(|| Status::data_loss(format!("entry {index} is missing")))
    }

    /// Returns an entry with its path to the checkpoint's root.
    pub(super) fn proven(
        &self,
        tree: &mut LogTree<'_, StateDb>,
        index: EntryIndex,
    ) -> Result<v1::ProvenEntry, Status> {
        let entry = self.entry(index)?;
        let path = tree
            .inclusion_path(index)
            .map_err(fault)?
            .ok_or_else(|| beyond(self.size().0))?;
        Ok(v1::ProvenEntry {
            index: index.0,
            entry,
            log_path: path.iter().map(|hash| hash.0.to_vec()).collect(),
        })
    }

    /// Proves the genesis, and the commands about operators, nodes, one collector and the passkeys
    /// that some operators have in a tenant.
    pub(super) fn registrations(
        &self,
        tenant_id: &str,
        collector_id: &str,
        operators: &[String],
    ) -> Result<v1::GetRegistrationsResponse, Status> {
        let mut tree = self.tree();
        let indexes = listing::registrations_with_passkeys(
            &*self.state,
            collector_id,
            operators,
            self.size(),
        )
        .map_err(fault)?;
        let mut registrations = indexes
            .into_iter()
            .map(|index| self.proven(&mut tree, index))
            .collect::<Result<Vec<_>, _>>()?;

        if !operators.is_empty() && tenant_id != "*" {
            registrations.retain(|proven| tenant(&proven.entry).is_none_or(|it| it == tenant_id));
        }
        Ok(v1::GetRegistrationsResponse {
            registrations,
            checkpoint: self.published.note.clone(),
        })
    }

    pub(super) fn tree(&self) -> LogTree<'_, StateDb> {
        LogTree::new(&*self.state, self.size())
    }
}

pub(super) fn fault(fault: StoreFault) -> Status {
    fault_status(&fault)
}

/// Returns the tenant of an entry: that of its session or event, or the one that its command or
/// rejection names. `None` if it has no tenant.
pub(super) fn tenant(entry: &[u8]) -> Option<String> {
    let (_, core) = entry::parse(entry)?;
    if let Some(session) = core.session {
        return Some(session.tenant_id);
    }
    if !core.tenant_id.is_empty() {
        return Some(core.tenant_id);
    }

    match core.body? {
        v1::entry_core::Body::Event(recorded) => {
            let event: v1::Event = prost::Message::decode(recorded.event).ok()?;
            Some(event.tenant_id)
        }
        v1::entry_core::Body::Command(signed) => named_tenant(&signed),
        v1::entry_core::Body::ErasureDeferred(deferred) => named_tenant(&deferred.command?),
        v1::entry_core::Body::InheritedCollector(collector) => Some(collector.tenant_id),
        v1::entry_core::Body::InheritedPasskey(passkey) => passkey.tenant_id,
        v1::entry_core::Body::Rejection(rejection) => {
            (!rejection.tenant_id.is_empty()).then_some(rejection.tenant_id)
        }
        v1::entry_core::Body::Containment(change) => change
            .targets
            .into_iter()
            .next()
            .map(|target| target.tenant_id),
        _ => None,
    }
}

/// Returns whether rejection entries name the sealed session that the event was for.
pub(super) fn names_rejected(store: &impl Store) -> Result<bool, StoreFault> {
    Ok(Feature::RejectionDetails.is_in(listing::apply_version(store)?))
}

/// Validates a requested page size; 0 means the default.
pub(super) fn page(page_size: u32) -> Result<usize, Status> {
    match page_size {
        0 => Ok(100),
        1..=1_000 => Ok(page_size as usize),
        _ => Err(Status::invalid_argument("page_size must be at most 1000")),
    }
}

/// Returns the cursor of the page after `rows`, or the default if this page is not full.
pub(super) fn next_cursor<T, C: Default>(rows: &[T], limit: usize, cursor: impl Fn(&T) -> C) -> C {
    let last = rows.last().filter(|_| rows.len() == limit);
    last.map(cursor).unwrap_or_default()
}

impl LogRouter {
    /// Opens a log for one call: the newest one here, unless `log` names another.
    pub(crate) async fn open(
        &self,
        log: Option<u32>,
        caller: Option<&Caller>,
    ) -> Result<OpenLog, Status> {
        let own = match self {
            Self::Node(api) => api.state.view().log(),
            Self::Archive(archive) => archive.log.size.log(),
        };
        let log = log.unwrap_or(own);

        let (ended, grants) = match (self, caller) {
            (Self::Node(_), _) if log == own => (None, Vec::new()),
            (Self::Node(api), _) => (Some(api.ended_log(log).await?), Vec::new()),
            (Self::Archive(_), _) if log != own => return Err(log_not_here(log)),
            (Self::Archive(archive), None) => (Some(Arc::clone(&archive.log)), Vec::new()),
            (Self::Archive(archive), Some(caller)) => {
                let request = v1::AdmitReaderRequest {
                    log,
                    reader: caller.to_string(),
                    ..Default::default()
                };
                (
                    Some(Arc::clone(&archive.log)),
                    archive.newest.admit(&request).await?,
                )
            }
        };

        Ok(OpenLog {
            router: self.clone(),
            log,
            ended,
            grants,
        })
    }

    pub(super) async fn open_for<T: Sync>(&self, request: &Request<T>) -> Result<OpenLog, Status> {
        let number = |name: &'static str| -> Result<Option<u32>, Status> {
            let Some(value) = request.metadata().get(name) else {
                return Ok(None);
            };
            let parsed = value
                .to_str()
                .ok()
                .and_then(|text| text.parse::<u32>().ok());
            parsed.map(Some).ok_or_else(|| {
                malformed(
                    Reason::Malformed,
                    format!("the metadata {name} must be the number of a log"),
                )
            })
        };
        let mut log = number(logs::LOG)?;
        let known = number(logs::NEWEST_LOG)?.unwrap_or(0);

        if let Self::Node(api) = self {
            // A response from one log would look complete to a caller that knows no other.
            if known < api.state.view().log() {
                return Err(log_ended(&api.newest_origin()));
            }
            log = log.or(Some(known));
        }

        self.open(log, Some(&caller(request)?)).await
    }
}
