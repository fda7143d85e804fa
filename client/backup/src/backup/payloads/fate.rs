//! Decides whether a payload's key is destroyed. The backup may have the only copy, so what the nodes
//! say is never enough: the backup's own verified entries must agree.

use proofline_proto::{Reason, content::PAYLOAD_READ_MAX, v1};
use proofline_util::clock;

use super::{
    PayloadRun, Result,
    committed::{BundleCache, CommittedPayload},
    history::PayloadHistory,
    summary::SummaryFile,
};
use proofline_client::{CallError, Link, refusal_of};

/// What the nodes say of a payload that they do not keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeClaim {
    Erased,
    Expired,
    /// They have neither it nor its entry, as after a restore of the last log.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Kept,
    Destroyed,
    /// Kept, although the node lacks it.
    Missing,
    /// Kept, although the nodes call it erased or expired.
    Unconfirmed,
    /// Kept, although the ledger has lost its entry.
    Lost,
}

impl PayloadRun<'_> {
    /// Returns the fate of each of one tenant's payloads. Without a tenant, their entries are lost.
    pub(super) async fn fates(
        &self,
        tenant: Option<&str>,
        payloads: &[v1::PayloadRef],
    ) -> Result<Vec<Fate>> {
        let of_lost_entry = if self.destroys_lost && self.history().await?.is_some() {
            Fate::Destroyed
        } else {
            Fate::Lost
        };
        let mut fates = vec![of_lost_entry; payloads.len()];

        let mut cache = BundleCache::default();
        let Some(tenant) = tenant else {
            return Ok(fates);
        };

        // A node wants them in the order of their entries.
        let mut queried: Vec<_> = payloads.iter().zip(&mut fates).collect();
        queried.retain(|(payload, _)| self.entries.bundle_of(payload.index).is_some());
        queried.sort_by_key(|(payload, _)| payload.index);

        for batch in queried.chunks_mut(PAYLOAD_READ_MAX) {
            let wanted = batch
                .iter()
                .map(|(payload, _)| (*payload).clone())
                .collect();
            let results = self.read_statuses(tenant, wanted).await?;

            for ((payload, fate), result) in batch.iter_mut().zip(results) {
                let is_missing = result.missing_here;
                **fate = match claim_in(result)? {
                    None if is_missing => Fate::Missing,
                    None => Fate::Kept,
                    Some(claim) => match self.entries.find(payload, &mut cache)? {
                        Some(payload) => self.judge(payload, claim).await?,
                        None => of_lost_entry,
                    },
                };
            }
        }
        Ok(fates)
    }

    /// Returns `None` unless every entry was read and understood.
    pub(super) async fn history(&self) -> Result<Option<&PayloadHistory>> {
        let reading = || async {
            let file = SummaryFile::new(&self.store.keys, &self.store.inventory.key_directory_id);
            self.defer_unreadable(PayloadHistory::read(&self.entries, &file).map_err(Into::into))
        };
        Ok(self.history.get_or_try_init(reading).await?.as_ref())
    }

    pub(super) async fn judge(&self, payload: &CommittedPayload, claim: NodeClaim) -> Result<Fate> {
        let Some(history) = self.history().await? else {
            return Ok(Fate::Unconfirmed);
        };
        if history.is_erased(payload) {
            return Ok(Fate::Destroyed);
        }

        // Only the nodes notice a jump of their clocks, so an expiry needs their word too.
        let is_due = history.is_expired(payload, clock::now_unix_ns());
        Ok(match claim {
            NodeClaim::Expired if is_due => Fate::Destroyed,
            NodeClaim::Expired | NodeClaim::Erased => Fate::Unconfirmed,
            NodeClaim::Unknown
                if is_due && history.is_expired(payload, self.retention_time().await?) =>
            {
                Fate::Destroyed
            }
            NodeClaim::Unknown => Fate::Missing,
        })
    }

    /// Returns the time up to which all nodes that answer let payloads expire. They can say no more
    /// of a payload whose log they do not keep: its entry goes when it expires.
    async fn retention_time(&self) -> Result<u64> {
        let asking = || async {
            let nodes = self.client.send(&v1::ClusterStatusRequest {}).await?.nodes;
            let answering = nodes.iter().filter(|node| node.error.is_empty());
            Result::Ok(
                answering
                    .map(|node| node.retention_unix_ns)
                    .min()
                    .unwrap_or(0),
            )
        };
        self.retention_time.get_or_try_init(asking).await.copied()
    }

    /// Returns `None` if the backup has the entry of none of them.
    pub(super) fn tenant_of(&self, payloads: &[v1::PayloadRef]) -> Result<Option<String>> {
        let mut cache = BundleCache::default();
        for payload in payloads {
            if let Some(found) = self.entries.find(payload, &mut cache)? {
                return Ok(Some(found.tenant.clone()));
            }
        }
        Ok(None)
    }

    /// Returns one result for each payload.
    async fn read_statuses(
        &self,
        tenant: &str,
        payloads: Vec<v1::PayloadRef>,
    ) -> Result<Vec<v1::PayloadResult>> {
        let request = &v1::ReadPayloadsRequest {
            tenant_id: tenant.to_owned(),
            payloads,
            status_only: true,
            ..Default::default()
        };
        let call = |link: Link| async move {
            let mut stream = link
                .payloads_api()
                .read_payloads(request.clone())
                .await?
                .into_inner();
            let mut results = Vec::new();
            while let Some(response) = stream.message().await? {
                results.extend(response.results);
            }

            let is_whole = results.len() == request.payloads.len();
            is_whole
                .then(|| tonic::Response::new(results))
                .ok_or_else(|| tonic::Status::unavailable("a payload has no result"))
        };
        Ok(self.client.call(call).await?)
    }
}

fn claim_in(result: v1::PayloadResult) -> Result<Option<NodeClaim>> {
    let Some(refusal) = result.status.and_then(refusal_of) else {
        return Ok(None);
    };
    Ok(Some(match refusal.reason {
        Reason::PayloadErased => NodeClaim::Erased,
        Reason::PayloadExpired => NodeClaim::Expired,
        Reason::PayloadNotUploaded | Reason::UnknownCommitment => NodeClaim::Unknown,
        _ => return Err(CallError::Refused(refusal).into()),
    }))
}
