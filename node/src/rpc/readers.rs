//! Who reads the log: once an hour for each reader and purpose it becomes an entry.
//!
//! Reading waits for nobody, because a responder must be able to read when no majority is left. So the entry comes a moment later, and
//! is tried for until it is there.

use std::time::{Duration, Instant};

use proofline_proto::v1::AccessKind;
use tonic::{Request, Status};

use super::{Api, caller};
use crate::access::Caller;

/// The metadata, or the header, in which a reader says what for.
pub(crate) const PURPOSE: &str = "proofline-purpose";
const TRIED_FOR: Duration = Duration::from_hours(1);
const AGAIN: Duration = Duration::from_secs(5);

impl Api {
    /// Has it recorded that somebody reads entries, sessions or archives. What they gave as their purpose is left out where it cannot
    /// stand in an entry.
    pub(crate) fn reads_log(&self, caller: &Caller, purpose: &[u8]) {
        if self.progress.borrow().apply_version < 2 {
            return;
        }
        let purpose = String::from_utf8_lossy(purpose).into_owned();
        let access = self.access(caller, AccessKind::LogRead, &purpose).or_else(|_| self.access(caller, AccessKind::LogRead, ""));
        let Ok(access) = access else { return };
        if !self.readers.is_new(access.reader.clone(), access.purpose.clone()) {
            return;
        }
        let api = self.clone();
        tokio::spawn(async move {
            let began = Instant::now();
            while let Err(status) = api.record(access.clone()).await {
                if began.elapsed() > TRIED_FOR {
                    tracing::error!(reader = access.reader, reason = status.message(), "cannot record a reader of the log");
                    return;
                }
                tokio::time::sleep(AGAIN).await;
            }
        });
    }
}

/// Returns who reads, and what for, as they say.
pub(super) fn reader<T>(request: &Request<T>) -> Result<(Caller, Vec<u8>), Status> {
    let purpose = request.metadata().get(PURPOSE).map(|given| given.as_bytes().to_vec());
    Ok((caller(request)?, purpose.unwrap_or_default()))
}
