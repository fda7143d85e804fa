//! Limits the dropped payloads that a collector uploads for approvers. The ledger's quota does not
//! count them.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use proofline_ledger::{
    Refusal,
    limits::{PAYLOAD_BYTES_MAX, PAYLOAD_BYTES_PER_HOUR_DEFAULT},
};
use proofline_proto::{units::HOUR_S, v1::RegisterCollector};

/// The limit is a collector's hourly quota divided by this, and at least one payload of the largest
/// size.
const QUOTA_DIVISOR: u64 = 10;

/// The current hour, and the bytes that each collector has uploaded to this process in it.
#[derive(Debug, Default)]
pub(crate) struct ApprovalQuota(Mutex<(u64, BTreeMap<String, u64>)>);

impl ApprovalQuota {
    /// Charges an upload, unless it would exceed the limit.
    pub(crate) fn charge(
        &self,
        collector: &RegisterCollector,
        bytes: u64,
        now_unix_s: u64,
    ) -> Result<(), Refusal> {
        let quota = if collector.payload_bytes_per_hour == 0 {
            PAYLOAD_BYTES_PER_HOUR_DEFAULT
        } else {
            collector.payload_bytes_per_hour
        };
        let limit = (quota / QUOTA_DIVISOR).max(PAYLOAD_BYTES_MAX as u64);
        let mut guard = self.0.lock();
        if guard.0 != now_unix_s / HOUR_S {
            *guard = (now_unix_s / HOUR_S, BTreeMap::new());
        }
        let used = guard.1.entry(collector.collector_id.clone()).or_default();
        if used.saturating_add(bytes) > limit {
            let retry_after_s = HOUR_S - now_unix_s % HOUR_S;
            return Err(Refusal::QuotaExceeded {
                what: "bytes of dropped payloads for approvers",
                limit,
                retry_after_s,
            });
        }
        *used += bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collector_gets_a_tenth_of_its_hourly_quota() {
        let collector = |id: &str| RegisterCollector {
            collector_id: id.to_owned(),
            payload_bytes_per_hour: 30 << 20,
            ..Default::default()
        };
        let quota = ApprovalQuota::default();
        assert_eq!(quota.charge(&collector("a"), 3 << 20, 3_600), Ok(()));
        assert!(matches!(
            quota.charge(&collector("a"), 1, 7_000),
            Err(Refusal::QuotaExceeded {
                retry_after_s: 200,
                ..
            })
        ));
        assert_eq!(quota.charge(&collector("b"), 1, 7_000), Ok(()));
        assert_eq!(quota.charge(&collector("a"), 1, 7_200), Ok(()));
    }
}
