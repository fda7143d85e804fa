//! Notices when the ledger takes none of the relay's requests for a verdict.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proofline_proto::{
    built_in::{self, RECOVERY_UNCONFIRMED},
    v1,
};

use crate::storage::fault::{Fault, FaultCause};

/// How many refusals in a row are a fault. One is normal after an activation.
const STREAK_MIN: u32 = 3;
/// How long the last one counts. A load balancer sends an unhealthy relay no call that could end the
/// streak.
const STREAK_LIFETIME: Duration = Duration::from_secs(60);

/// The refusals since the last verdict by the rules.
#[derive(Debug, Default)]
pub(crate) struct RefusalStreak(Mutex<Option<Streak>>);

#[derive(Debug)]
struct Streak {
    count: u32,
    last: Instant,
    fault: Fault,
}

impl RefusalStreak {
    pub(crate) fn record(&self, receipt: &v1::EventReceipt) {
        let fault = if built_in::is_among(RECOVERY_UNCONFIRMED, &receipt.findings) {
            let message = "the ledger denies every call until two responders confirm its recovery";
            Fault::new(FaultCause::LedgerRefuses, message)
        } else if receipt.rejection == 0 {
            *self.0.lock() = None;
            return;
        } else if concerns_every_call(receipt.rejection()) {
            let reason = receipt.rejection().label().to_ascii_lowercase();
            let message = format!("the ledger rejects the relay's calls ({reason})");
            Fault::new(FaultCause::NoVerdicts, message)
        } else {
            return;
        };

        let mut streak = self.0.lock();
        let count = streak
            .take()
            .filter(Streak::is_recent)
            .map_or(0, |it| it.count);
        *streak = Some(Streak {
            count: count.saturating_add(1),
            last: Instant::now(),
            fault,
        });
    }

    pub(crate) fn fault(&self) -> Option<Fault> {
        let streak = self.0.lock();
        let streak = streak.as_ref().filter(|it| it.is_recent())?;
        (streak.count >= STREAK_MIN).then(|| streak.fault.clone())
    }
}

impl Streak {
    fn is_recent(&self) -> bool {
        self.last.elapsed() < STREAK_LIFETIME
    }
}

/// The other reasons are one caller's mistake, which must not take the relay out of service.
fn concerns_every_call(reason: v1::RejectionReason) -> bool {
    use v1::RejectionReason as Reason;

    matches!(
        reason,
        // The first is any reason of a later release.
        Reason::Unspecified
            | Reason::Malformed
            | Reason::TenantOutOfScope
            | Reason::VantageOutOfScope
            | Reason::StaleToolMaps
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause_after(rejections: &[v1::RejectionReason]) -> Option<FaultCause> {
        let streak = RefusalStreak::default();
        for &rejection in rejections {
            streak.record(&v1::EventReceipt {
                rejection: rejection.into(),
                ..Default::default()
            });
        }
        streak.fault().map(|fault| fault.cause)
    }

    #[test]
    fn only_repeated_rejections_of_the_relay_are_a_fault() {
        use v1::RejectionReason::{Malformed, SessionSealed, StaleToolMaps, Unspecified};
        let verdict = Unspecified;

        let repeated = [Malformed, SessionSealed, StaleToolMaps, Malformed];
        assert_eq!(cause_after(&repeated), Some(FaultCause::NoVerdicts));
        assert_eq!(cause_after(&[StaleToolMaps]), None);
        assert_eq!(cause_after(&[SessionSealed; 9]), None);
        assert_eq!(cause_after(&[&repeated[..], &[verdict]].concat()), None);
    }
}
