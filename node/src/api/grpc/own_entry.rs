//! `Audit.ProveOwnEntry`: a collector proves its own entries without a role, and reads no others.

use proofline_ledger::listing;
use proofline_ledger::{EntryIndex, TreeSize, entry};
use proofline_proto::{
    Reason,
    v1::{self, entry_core::Body},
};
use tonic::Status;

use super::{LogRouter, OpenLog, open_log::CheckpointView, status::denied};
use crate::api::access::{AccessError, Caller, check_collector};

/// The size of the entries that follow the first in a response.
const FOLLOWING_BYTES_MAX: usize = 2 << 20;

impl OpenLog {
    pub(super) async fn own_entry(
        &self,
        caller: &Caller,
        request: &v1::ProveOwnEntryRequest,
    ) -> Result<v1::ProveOwnEntryResponse, Status> {
        let index = EntryIndex(request.index);
        if let Some(api) = self.live() {
            api.wait_for_checkpoint(TreeSize(index.0.saturating_add(1)))
                .await?;
        }

        let following = request.following;
        let (proven, rest) = self
            .read(move |view| {
                let mut tree = view.tree();
                let proven = view.proven(&mut tree, index)?;
                let mut rest = v1::ProveOwnEntryResponse {
                    following: entries_after(view, &proven, following)?,
                    checkpoint: view.published.note.clone(),
                    ..Default::default()
                };
                if !rest.following.is_empty() {
                    let last = EntryIndex(index.0 + rest.following.len() as u64);
                    rest.last_path = view.proven(&mut tree, last)?.log_path;
                }
                Ok((proven, rest))
            })
            .await?;

        let is_shared = listing::has_request_key(&*self.registry(), request, &proven.entry)
            .map_err(AccessError::from)?;
        // The entries that follow are those of its author.
        let author = if is_shared && following == 0 {
            Some(request.collector_id.clone())
        } else {
            author(&proven.entry)
        };
        self.check_author(caller, index, author).await?;

        Ok(v1::ProveOwnEntryResponse {
            entry: Some(proven),
            ..rest
        })
    }

    /// Checks that the caller is the collector that signed an entry, and is not revoked.
    async fn check_author(
        &self,
        caller: &Caller,
        index: EntryIndex,
        author: Option<String>,
    ) -> Result<(), Status> {
        // The same refusal for every other entry, so that it does not reveal whose an entry is.
        let not_own = || {
            denied(
                Reason::OtherCollector,
                format!("entry {index} is not from a collector with the certificate of {caller}"),
            )
        };

        let collector_id = author.ok_or_else(not_own)?;
        match check_collector(&self.registry(), caller, &collector_id) {
            Ok(_) => {}
            Err(error @ AccessError::Store(_)) => return Err(error.into()),
            Err(
                AccessError::LacksRole { .. }
                | AccessError::OtherCollector { .. }
                | AccessError::UnknownCollector(_),
            ) => return Err(not_own()),
        }

        match &self.router {
            LogRouter::Node(api) => api.active_collector(caller, &collector_id).map(drop),
            // Only the newest log knows whether the collector has been revoked since.
            LogRouter::Archive(archive) => {
                let request = v1::AdmitReaderRequest {
                    log: self.log,
                    reader: caller.to_string(),
                    collector_id,
                    ..Default::default()
                };
                archive.newest.admit(&request).await.map(drop)
            }
        }
    }
}

/// Returns up to `count` of the next entries, while they have the author of the first.
fn entries_after(
    view: &CheckpointView,
    first: &v1::ProvenEntry,
    count: u32,
) -> Result<Vec<Vec<u8>>, Status> {
    let own = author(&first.entry);
    let (mut entries, mut bytes) = (Vec::new(), 0);

    for index in (first.index + 1..view.size().0).take(count as usize) {
        let entry = view.entry(EntryIndex(index))?;
        bytes += entry.len();
        if bytes > FOLLOWING_BYTES_MAX || author(&entry) != own {
            break;
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// Returns the collector whose batch or lane opening an entry records.
fn author(entry: &[u8]) -> Option<String> {
    let (_, core) = entry::parse(entry)?;
    match core.body? {
        Body::Event(event) => Some(event.at?.collector_id),
        Body::Rejection(rejection) => Some(rejection.at?.collector_id),
        Body::LaneClosed(closed) => Some(closed.at?.collector_id),
        Body::LaneOpened(opened) => Some(opened.request?.collector_id),
        Body::Genesis(_)
        | Body::Command(_)
        | Body::Equivocation(_)
        | Body::Containment(_)
        | Body::OutletDelivery(_)
        | Body::StateCommitment(_)
        | Body::AccessRecorded(_)
        | Body::ErasureDeferred(_)
        | Body::ErasureCarriedOut(_)
        | Body::LogEnded(_)
        | Body::InheritedCollector(_)
        | Body::InheritedPasskey(_) => None,
    }
}
