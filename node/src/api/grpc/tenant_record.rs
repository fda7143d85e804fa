//! Reads of a tenant's record. The access is recorded first, and a state commitment over that entry
//! shows how far in time the lists reach.

use std::{pin::Pin, time::Instant};

use futures::Stream;
use proofline_ledger::{LineageBasis, TenantRecord, limits::SAMPLE_SIZE_MAX, tenant_query_problem};
use proofline_proto::{
    Reason,
    feature::Feature,
    v1::{self, AccessKind, ReadTenantRecordRequest, TenantQuery, TenantRecordPage},
};
use prost::Message as _;
use tokio::{runtime::Handle, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};

use super::{
    OpenLog,
    access_log::check_purpose,
    authenticate,
    lineage::{
        ConsistentView, PAGES_AHEAD, RESPONSE_TIMEOUT, SLOW_READER_TIMEOUT, check_deadline,
        lineage_status,
    },
    open_log::fault,
    status::malformed,
};
use crate::api::access::{Caller, Rpc};

const PAGE_ENTRIES: usize = 500;
const INHERITED_PURPOSES_MAX: usize = 1_024;

pub(super) type TenantRecordStream =
    Pin<Box<dyn Stream<Item = Result<TenantRecordPage, Status>> + Send>>;
type PageSender = mpsc::Sender<Result<TenantRecordPage, Status>>;

impl OpenLog {
    pub(super) async fn read_tenant_record(
        &self,
        request: Request<ReadTenantRecordRequest>,
    ) -> Result<TenantRecordStream, Status> {
        let (caller, request) = authenticate(request)?;
        let query = request.query.clone().unwrap_or_default();
        if let Some(problem) = tenant_query_problem(&query) {
            return Err(malformed(Reason::MalformedQuestion, problem));
        }
        if request.sample_offsets.len() > SAMPLE_SIZE_MAX
            || !(request.sample_offsets.is_empty() || query.activity)
        {
            return Err(malformed(
                Reason::MalformedQuestion,
                format!("a sample has at most {SAMPLE_SIZE_MAX} offsets, and needs `activity`"),
            ));
        }
        if request.inherited_purposes.len() > INHERITED_PURPOSES_MAX {
            let message =
                format!("`inherited_purposes` has at most {INHERITED_PURPOSES_MAX} purposes");
            return Err(malformed(Reason::MalformedQuestion, message));
        }
        check_purpose(&request.purpose)?;

        self.check_tenant(&caller, Rpc::ReadTenantRecord, &query.tenant_id)?;
        self.record_and_cover(&caller, &query, &request.purpose)
            .await?;

        let permit = self.router.lineage_limiter().admit(&caller.to_string())?;
        let log = self.clone();
        let (pages, receiver) = mpsc::channel(PAGES_AHEAD);
        tokio::task::spawn_blocking(move || {
            if let Err(status) = log.send_record(&caller, &request, &pages) {
                send(&pages, Err(status));
            }
            drop(permit);
        });
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }

    /// Records the access, and waits until this node can prove it. Before apply version 3, and for
    /// an ended log, it is recorded as an export whose purpose names the tenant.
    async fn record_and_cover(
        &self,
        caller: &Caller,
        query: &TenantQuery,
        purpose: &str,
    ) -> Result<(), Status> {
        let live = self.live();
        let mut covered = v1::LineageQuestion::default();

        if live.is_some_and(|api| Feature::EntryKinds.is_in(api.progress.borrow().apply_version)) {
            self.record(
                caller,
                AccessKind::TenantRecord,
                purpose,
                query.encode_to_vec(),
            )
            .await?;
            // Any key makes the wait one for a state commitment.
            covered.starts.push(v1::Key {
                dimension: v1::Dimension::Rule.into(),
                tenant_id: query.tenant_id.clone(),
                value: "*".to_owned(),
            });
        } else {
            let &TenantQuery {
                from_index,
                to_index,
                from_unix_ns,
                to_unix_ns,
                ..
            } = query;
            let window = v1::LineageQuestion {
                from_index,
                to_index,
                from_unix_ns,
                to_unix_ns,
                ..Default::default()
            };

            // With the prefix, the purpose may exceed its limit, so it is cut to fit.
            let mut purpose = format!(
                "record of tenant {}{}{purpose}",
                query.tenant_id,
                if purpose.is_empty() { "" } else { ": " }
            );
            while check_purpose(&purpose).is_err() {
                purpose.pop();
            }

            self.record(
                caller,
                AccessKind::EvidenceExport,
                &purpose,
                window.encode_to_vec(),
            )
            .await?;
        }

        if let Some(api) = live {
            let _waiting = api.lineage_wait_limiter.admit(&caller.to_string())?;
            api.covered(&covered).await?;
        }
        Ok(())
    }

    /// Produces the response on a blocking thread. It stops if the reader disconnects or loses the
    /// role.
    fn send_record(
        &self,
        caller: &Caller,
        request: &ReadTenantRecordRequest,
        pages: &PageSender,
    ) -> Result<(), Status> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let view = self.view()?;
        let tenant = request.query.as_ref().map_or("", |query| &query.tenant_id);
        let check = || {
            self.check_tenant(caller, Rpc::ReadTenantRecord, tenant)
                .and_then(|()| check_deadline(deadline))
        };

        let ConsistentView {
            frozen,
            published,
            commitment,
        } = ConsistentView::new(self, &view.state)?;
        let basis = LineageBasis {
            note: published.note,
            size: published.size,
            commitment,
            page_entries: PAGE_ENTRIES,
        };
        let begun = TenantRecord::begin(&frozen, request, basis, &mut || {
            !pages.is_closed() && check().is_ok()
        });
        let mut record = check().and(begun.map_err(lineage_status))?;

        while let Some(mut page) = record.next_page().map_err(fault)? {
            check()?;
            page.proof
                .iter_mut()
                .for_each(|proof| proof.unsigned = view.is_unsigned);
            if !send(pages, Ok(page)) {
                break;
            }
        }
        Ok(())
    }
}

/// Returns whether the reader took the page in time.
fn send(pages: &PageSender, page: Result<TenantRecordPage, Status>) -> bool {
    matches!(
        Handle::current().block_on(tokio::time::timeout(SLOW_READER_TIMEOUT, pages.send(page))),
        Ok(Ok(()))
    )
}
