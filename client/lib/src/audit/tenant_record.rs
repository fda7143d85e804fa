//! Reads a tenant's record from the logs of a ledger.

use std::time::Duration;

use proofline_proto::{Reason, v1};
use proofline_verifier::{
    AnswerError, AnswerFault, EntryIndex, LogEntry,
    model::{ErasureRequests, Grants},
};
use tonic::Streaming;

use crate::{
    audit::{evidence_file::EvidenceExportError, lineage::LineageError},
    connection::client::{Client, with_timeout},
};

/// How long a node may take for one page. Before the first, it may have to read every entry from
/// before apply version 3.
const PAGE_TIMEOUT: Duration = Duration::from_mins(15);

impl Client {
    /// Reads every declaration of a tenant's purposes. They are the nodes' word: no proof is
    /// checked. The log records the read, with `purpose`.
    ///
    /// # Errors
    /// [`EvidenceExportError`], also for a caller who may not read the tenant's record.
    pub async fn grant_history(
        &self,
        tenant: &str,
        purpose: &str,
    ) -> Result<Grants, EvidenceExportError> {
        let request = record_of(tenant, &[v1::EntryKind::Change], purpose);
        let mut grants = Grants::default();
        for log in 0..=self.learn_logs().await?.newest() {
            if !self
                .scan_record(log, request.clone(), |entry| grants.add(entry))
                .await?
            {
                grants = Grants::unknown();
            }
        }
        Ok(grants)
    }

    /// Reads a tenant's deferred erasures, likewise. Also returns the ended logs that nobody serves.
    pub async fn erasure_requests(
        &self,
        tenant: &str,
        purpose: &str,
    ) -> Result<(ErasureRequests, Vec<u32>), EvidenceExportError> {
        // A containment's release can end its hold.
        let kinds = [v1::EntryKind::Containment, v1::EntryKind::Change];
        let request = record_of(tenant, &kinds, purpose);
        let (mut requests, mut unserved) = (ErasureRequests::default(), Vec::new());
        for log in 0..=self.learn_logs().await?.newest() {
            let scan = self.scan_record(log, request.clone(), |entry| requests.add(entry));
            let is_served = scan.await?;
            unserved.extend((!is_served).then_some(log));
        }
        Ok((requests, unserved))
    }

    /// Passes the entries of a record to a callback, without checking their proofs. Returns `false`
    /// for an ended log that nobody serves.
    pub(super) async fn scan_record(
        &self,
        log: u32,
        request: v1::ReadTenantRecordRequest,
        mut visit: impl FnMut(&LogEntry),
    ) -> Result<bool, EvidenceExportError> {
        let Some(mut pages) = self.open_record(log, request).await? else {
            return Ok(false);
        };

        loop {
            let page = next_page(&mut pages, 0).await?.and_then(|page| page.proof);
            let page = page.ok_or(EvidenceExportError::NoPage)?;
            for indexed in &page.entries {
                let entry = LogEntry::parse(&indexed.entry).map_err(|source| {
                    let index = EntryIndex(indexed.index);
                    LineageError::from(AnswerError {
                        page: page.number,
                        fault: AnswerFault::Entry { index, source },
                    })
                })?;
                visit(&entry);
            }

            if page.last {
                return Ok(true);
            }
        }
    }

    /// Returns `None` for an ended log that nobody serves.
    pub(super) async fn open_record(
        &self,
        log: u32,
        request: v1::ReadTenantRecordRequest,
    ) -> Result<Option<Streaming<v1::TenantRecordPage>>, EvidenceExportError> {
        match self.for_log(log).send(&request).await {
            Err(error) if log < self.newest_log() && error.has_reason(Reason::LogNotHere) => {
                Ok(None)
            }
            opened => Ok(Some(opened?)),
        }
    }
}

fn record_of(tenant: &str, kinds: &[v1::EntryKind], purpose: &str) -> v1::ReadTenantRecordRequest {
    v1::ReadTenantRecordRequest {
        query: Some(v1::TenantQuery {
            tenant_id: tenant.to_owned(),
            kinds: kinds.iter().map(|kind| (*kind).into()).collect(),
            ..Default::default()
        }),
        purpose: purpose.to_owned(),
        ..Default::default()
    }
}

pub(super) async fn next_page(
    pages: &mut Streaming<v1::TenantRecordPage>,
    received: u64,
) -> Result<Option<v1::TenantRecordPage>, LineageError> {
    with_timeout(PAGE_TIMEOUT, pages.message())
        .await
        .map_err(|fault| LineageError::Broken {
            pages: received,
            fault,
        })
}
