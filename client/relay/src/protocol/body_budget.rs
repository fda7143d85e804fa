//! The bytes of the bodies that the relay works on at once. Reading one takes many times its size.

use std::time::Duration;

use crate::fair_share::{FairShare, SharePermit};

/// Of every request. Sixteen payloads of a mebibyte fit, in base64.
pub(crate) const BODY_BYTES_MAX: usize = 24 << 20;
/// Bodies up to this size have a reserve, so that large ones cannot hold up verdicts.
pub(crate) const SMALL_BYTES_MAX: usize = 64 << 10;
const SMALL_BUDGET_BYTES: usize = 16 << 20;
const LARGE_BUDGET_BYTES: usize = 32 << 20;
/// Reports up to this size have a reserve too: a result that is dropped leaves a gap for ever.
const RESERVED_REPORT_BYTES_MAX: usize = 2 << 20;
const REPORT_BUDGET_BYTES: usize = 8 << 20;
/// Shorter than hooks and the stdio proxy wait for an answer. The packages repeat a report.
const REPORT_ROOM_TIMEOUT: Duration = Duration::from_secs(8);
/// For decompressed messages, and for the responses that the MCP proxy collects.
const EXPANDED_BUDGET_BYTES: usize = 96 << 20;
/// A response cannot be refused, because its call has run. After this wait, it is read without room.
const RESPONSE_ROOM_TIMEOUT: Duration = Duration::from_secs(30);
/// Shorter than the packages wait for an answer.
const ROOM_TIMEOUT: Duration = Duration::from_secs(3);

/// Clones share the budget.
#[derive(Clone, Debug)]
pub(crate) struct BodyBudget {
    small: FairShare,
    large: FairShare,
    reports: FairShare,
    expanded: FairShare,
}

/// A caller's part of the budget for what grows after a request was admitted.
#[derive(Clone, Debug)]
pub(crate) struct BodyShare {
    budget: FairShare,
    caller: String,
}

/// What it costs to turn a body away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyKind {
    /// Its caller can repeat it.
    Request,
    /// It may be of a call that has run, whose result is then lost.
    Report,
}

/// Whether the budget has room for a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyRoom {
    Taken,
    Lacking,
}

impl Default for BodyBudget {
    fn default() -> Self {
        Self {
            small: FairShare::new(SMALL_BUDGET_BYTES),
            large: FairShare::new(LARGE_BUDGET_BYTES),
            reports: FairShare::new(REPORT_BUDGET_BYTES),
            expanded: FairShare::new(EXPANDED_BUDGET_BYTES),
        }
    }
}

impl BodyBudget {
    /// Waits a moment for room. Of a longer body than [`BODY_BYTES_MAX`], no more is kept.
    pub(crate) async fn take(
        &self,
        caller: &str,
        bytes: usize,
        kind: BodyKind,
    ) -> (BodyRoom, Option<SharePermit>) {
        let budget = match kind {
            _ if bytes <= SMALL_BYTES_MAX => &self.small,
            BodyKind::Report if bytes <= RESERVED_REPORT_BYTES_MAX => &self.reports,
            BodyKind::Report | BodyKind::Request => &self.large,
        };
        let timeout = match kind {
            BodyKind::Request => ROOM_TIMEOUT,
            BodyKind::Report => REPORT_ROOM_TIMEOUT,
        };

        match budget
            .take(caller, bytes.min(BODY_BYTES_MAX), timeout)
            .await
        {
            None => (BodyRoom::Lacking, None),
            permit => (BodyRoom::Taken, permit),
        }
    }

    pub(crate) fn share_of(&self, caller: String) -> BodyShare {
        BodyShare {
            budget: self.expanded.clone(),
            caller,
        }
    }
}

impl BodyShare {
    /// Waits a moment for room for a decompressed message.
    pub(crate) async fn take_for_message(&self, bytes: usize) -> Option<SharePermit> {
        self.budget.take(&self.caller, bytes, ROOM_TIMEOUT).await
    }

    /// Waits for room for the response of an MCP server.
    pub(crate) async fn take_for_response(&self, bytes: usize) -> Option<SharePermit> {
        self.budget
            .take(&self.caller, bytes, RESPONSE_ROOM_TIMEOUT)
            .await
    }
}
