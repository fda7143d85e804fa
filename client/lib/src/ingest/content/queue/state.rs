//! What a content queue holds, and how its room and the payload quota are used. No I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use proofline_proto::{content::DropReason, v1};
use proofline_util::clock;

use super::{ContentLimits, ContentStats};
use crate::ingest::{
    content::{policy::PAYLOAD_BYTES_MAX, sealed_store::RecordId, shares::Shares},
    payload::PAYLOAD_BATCH_MAX,
};

/// A smaller payload counts as this large, which bounds their number and so the memory.
const ROOM_BYTES_MIN: u64 = 1 << 10;
/// The ledger's quota for a collector that is registered without one.
const QUOTA_BYTES_DEFAULT: u64 = 16 << 30;

/// Payloads of each priority are uploaded independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    /// An approver is about to read it.
    Approval,
    Normal,
}

#[derive(Debug)]
pub(super) struct QueuedPayload {
    caller: String,
    digest: Vec<u8>,
    bytes: u64,
    /// Its entry, once that is known.
    index: Option<u64>,
    is_in_reserve: bool,
}

impl QueuedPayload {
    pub(super) fn new(caller: String, digest: Vec<u8>, bytes: usize, index: Option<u64>) -> Self {
        Self {
            caller,
            digest,
            bytes: (bytes as u64).max(ROOM_BYTES_MIN),
            index,
            is_in_reserve: false,
        }
    }
}

#[derive(Debug)]
pub(super) struct QueueState {
    payloads: BTreeMap<RecordId, QueuedPayload>,
    by_digest: HashMap<Vec<u8>, Vec<RecordId>>,
    /// Payloads without an entry.
    unclaimed: BTreeSet<RecordId>,
    /// Payloads with an entry. They stay here during their upload.
    scheduled: BTreeSet<(Priority, RecordId)>,
    room: Shares,
    reserve: Shares,
    quota: HourlyQuota,
    counters: ContentStats,
}

/// The collector's payload quota, which the ledger renews on the hour.
#[derive(Debug)]
struct HourlyQuota {
    hour: u64,
    limit: u64,
    callers: usize,
    shares: Shares,
    /// What the ledger has counted beyond `shares`: the use by earlier processes.
    used_elsewhere: u64,
}

impl QueueState {
    pub(super) fn new(ContentLimits { bytes, callers, .. }: ContentLimits) -> Self {
        let shares = Shares::new(QUOTA_BYTES_DEFAULT, callers);
        Self {
            payloads: BTreeMap::new(),
            by_digest: HashMap::new(),
            unclaimed: BTreeSet::new(),
            scheduled: BTreeSet::new(),
            room: Shares::new(bytes, callers),
            reserve: Shares::new((bytes / 8).max(4 * PAYLOAD_BYTES_MAX as u64), callers),
            quota: HourlyQuota {
                hour: current_hour(),
                limit: QUOTA_BYTES_DEFAULT,
                callers,
                shares,
                used_elsewhere: 0,
            },
            counters: ContentStats::default(),
        }
    }

    /// Adds a payload if its caller has room, and only then stores it. One with an entry needs
    /// approval, and may use the reserve.
    pub(super) fn try_insert(
        &mut self,
        mut payload: QueuedPayload,
        store: impl FnOnce() -> RecordId,
    ) -> Result<(), DropReason> {
        if !self.room.try_take(&payload.caller, payload.bytes) {
            payload.is_in_reserve =
                payload.index.is_some() && self.reserve.try_take(&payload.caller, payload.bytes);
            if !payload.is_in_reserve {
                return Err(self.count_dropped(DropReason::QueueFull));
            }
        }
        self.insert(store(), payload, Priority::Approval);
        Ok(())
    }

    pub(super) fn restore(&mut self, id: RecordId, payload: QueuedPayload) {
        self.room.take(&payload.caller, payload.bytes);
        self.insert(id, payload, Priority::Normal);
    }

    fn insert(&mut self, id: RecordId, payload: QueuedPayload, priority: Priority) {
        match payload.index {
            Some(_) => self.scheduled.insert((priority, id)),
            None => self.unclaimed.insert(id),
        };
        self.by_digest
            .entry(payload.digest.clone())
            .or_default()
            .push(id);
        self.payloads.insert(id, payload);
    }

    pub(super) fn remove(&mut self, id: RecordId) {
        let Some(payload) = self.payloads.remove(&id) else {
            return;
        };
        let shares = if payload.is_in_reserve {
            &mut self.reserve
        } else {
            &mut self.room
        };
        shares.release(&payload.caller, payload.bytes);
        self.unclaimed.remove(&id);
        self.scheduled.remove(&(Priority::Approval, id));
        self.scheduled.remove(&(Priority::Normal, id));
        if let Some(mut ids) = self.by_digest.remove(&payload.digest) {
            ids.retain(|other| *other != id);
            if !ids.is_empty() {
                self.by_digest.insert(payload.digest, ids);
            }
        }
    }

    pub(super) fn has_unclaimed(&self) -> bool {
        !self.unclaimed.is_empty()
    }

    pub(super) fn unclaimed_before(&self, end: RecordId) -> Vec<RecordId> {
        self.unclaimed.range(..end).copied().collect()
    }

    /// Returns a payload with this digest and without an entry, which the caller must schedule or
    /// remove.
    pub(super) fn take_unclaimed(&mut self, digest: &[u8]) -> Option<RecordId> {
        let id = self.find_unclaimed(digest)?;
        self.unclaimed.take(&id)
    }

    fn find_unclaimed(&self, digest: &[u8]) -> Option<RecordId> {
        self.by_digest
            .get(digest)?
            .iter()
            .rfind(|id| self.unclaimed.contains(id))
            .copied()
    }

    pub(super) fn schedule(&mut self, id: RecordId, index: u64, priority: Priority) {
        if let Some(payload) = self.payloads.get_mut(&id) {
            payload.index = Some(index);
            self.scheduled.insert((priority, id));
        }
    }

    pub(super) fn holds(&self, digest: &[u8]) -> bool {
        self.by_digest.contains_key(digest)
    }

    pub(super) fn is_scheduled(&self, digest: &[u8], index: u64) -> bool {
        self.by_digest.get(digest).into_iter().flatten().any(|id| {
            self.payloads
                .get(id)
                .is_some_and(|payload| payload.index == Some(index))
        })
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.scheduled.is_empty()
    }

    /// Returns the oldest scheduled payloads with their entries, as many as one request takes, and
    /// whether more are scheduled.
    pub(super) fn next_batch(
        &self,
        priority: Priority,
        bytes_max: u64,
    ) -> (Vec<(RecordId, u64)>, bool) {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for (_, id) in self
            .scheduled
            .range((priority, RecordId(0))..=(priority, RecordId(u64::MAX)))
        {
            let Some(QueuedPayload {
                index: Some(index),
                bytes: size,
                ..
            }) = self.payloads.get(id)
            else {
                continue;
            };
            bytes += size;
            if batch.len() == PAYLOAD_BATCH_MAX || (bytes > bytes_max && !batch.is_empty()) {
                return (batch, true);
            }
            batch.push((*id, *index));
        }
        (batch, false)
    }

    /// Charges a commitment to the quota of the caller that queued its content, or else of
    /// `caller`.
    pub(super) fn try_charge(&mut self, commitment: &v1::Commitment, caller: &str) -> bool {
        let queued = self
            .find_unclaimed(&commitment.digest)
            .and_then(|id| self.payloads.get(&id));
        self.quota.renew();
        commitment.size_bytes == 0
            || self.quota.shares.try_take(
                queued.map_or(caller, |payload| &payload.caller),
                commitment.size_bytes,
            )
    }

    pub(super) fn set_quota(&mut self, head: &v1::GetCollectorHeadResponse) {
        // Nodes of the first release do not send it.
        let Some(registration) = &head.registration else {
            return;
        };
        self.quota.renew();
        let limit = Some(registration.payload_bytes_per_hour)
            .filter(|limit| *limit > 0)
            .unwrap_or(QUOTA_BYTES_DEFAULT);
        let counted = head
            .payload_bytes_used
            .saturating_sub(self.quota.shares.total());
        // A node that does not report the use says 0, which must not undo what a refusal has shown.
        let used_elsewhere = if head.payload_bytes_used == 0 && head.apply_version == 0 {
            self.quota.used_elsewhere
        } else {
            counted
        };
        self.quota.set(limit, used_elsewhere);
    }

    pub(super) fn exhaust_quota(&mut self) {
        self.quota.renew();
        self.quota.set(self.quota.limit, self.quota.limit);
    }

    pub(super) fn count_dropped(&mut self, reason: DropReason) -> DropReason {
        *self.counters.dropped.entry(reason).or_default() += 1;
        reason
    }

    pub(super) fn counters(&mut self) -> &mut ContentStats {
        &mut self.counters
    }

    pub(super) fn stats(&self) -> ContentStats {
        ContentStats {
            waiting: self.payloads.len() as u64,
            waiting_bytes: self.room.total() + self.reserve.total(),
            ..self.counters.clone()
        }
    }
}

impl HourlyQuota {
    fn renew(&mut self) {
        if self.hour != current_hour() {
            self.hour = current_hour();
            self.used_elsewhere = 0;
            self.shares = Shares::new(self.limit, self.callers);
        }
    }

    fn set(&mut self, limit: u64, used_elsewhere: u64) {
        self.limit = limit;
        self.used_elsewhere = used_elsewhere;
        self.shares
            .set_capacity(limit.saturating_sub(used_elsewhere));
    }
}

fn current_hour() -> u64 {
    clock::since_epoch().as_secs() / 3_600
}
