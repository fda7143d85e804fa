//! Access logging: reads of the log become entries, at most once an hour per reader and purpose.
//!
//! Reads do not wait for their entry, because a responder must be able to read without a quorum.
//! The entry is written in the background, with retries. Only readers of an ended log wait for
//! their entry in the newest one.

use std::time::{Duration, Instant};

use ed25519_dalek::Signer as _;
use proofline_ledger::{limits::ACCESS_TEXT_BYTES_MAX, signed};
use proofline_privacy::filter_free_text;
use proofline_proto::{
    Reason,
    feature::Feature,
    peer::item,
    v1::{AccessKind, AccessRecorded, AdmitReaderRequest},
};
use tonic::{Request, Status};

use super::{
    LogRouter, NodeContext, OpenLog, caller,
    status::{has_reason, malformed, not_recorded},
};
use crate::{api::access::Caller, net::status::RETRY_DELAY};

/// The gRPC metadata key or HTTP header in which a reader states its purpose.
pub(crate) const PURPOSE: &str = "proofline-purpose";
const RETRY_TIMEOUT: Duration = Duration::from_hours(1);
const RECORD_RETRY_DELAY: Duration = Duration::from_secs(5);

/// How long an entry about a reader waits for the next log to begin.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn check_purpose(purpose: &str) -> Result<(), Status> {
    if purpose.len() > ACCESS_TEXT_BYTES_MAX || purpose.chars().any(char::is_control) {
        let message = format!(
            "the purpose has more than {ACCESS_TEXT_BYTES_MAX} bytes, or control characters"
        );
        return Err(malformed(Reason::MalformedQuestion, message));
    }
    Ok(())
}

impl OpenLog {
    /// Records that a caller reads entries, sessions or archives.
    pub(crate) async fn record_read(&self, caller: &Caller, purpose: &[u8]) -> Result<(), Status> {
        let readers = match &self.router {
            LogRouter::Node(api) if self.ended.is_none() => {
                api.record_read(caller, purpose);
                return Ok(());
            }
            LogRouter::Node(api) => &api.readers,
            LogRouter::Archive(archive) => &archive.readers,
        };

        let purpose = std::str::from_utf8(purpose)
            .ok()
            .filter(|purpose| check_purpose(purpose).is_ok())
            .unwrap_or_default();
        // Purposes contain no line break, so this key cannot collide with one for the newest log.
        let reading = (caller.to_string(), format!("{}\n{purpose}", self.log));
        if !readers.knows(&reading) {
            self.record(caller, AccessKind::LogRead, purpose, Vec::new())
                .await?;
            readers.is_new(reading.0, reading.1);
        }
        Ok(())
    }

    /// Records an access to this log in the newest log.
    pub(super) async fn record(
        &self,
        caller: &Caller,
        kind: AccessKind,
        purpose: &str,
        question: Vec<u8>,
    ) -> Result<(), Status> {
        match &self.router {
            LogRouter::Node(api) if self.ended.is_none() => {
                api.record(AccessRecorded {
                    question,
                    ..api.access(caller, kind, purpose)?
                })
                .await
            }
            LogRouter::Node(api) => {
                api.record_under(
                    caller,
                    kind,
                    &format!("log {}", self.log),
                    purpose,
                    question,
                )
                .await
            }
            LogRouter::Archive(archive) => {
                let request = AdmitReaderRequest {
                    log: self.log,
                    reader: caller.to_string(),
                    kind: kind.into(),
                    question,
                    purpose: purpose.to_owned(),
                    collector_id: String::new(),
                };
                archive.newest.admit(&request).await.map(drop)
            }
        }
    }
}

impl NodeContext {
    /// Validates and filters the purpose, and builds an access record, without the query.
    pub(super) fn access(
        &self,
        caller: &Caller,
        kind: AccessKind,
        purpose: &str,
    ) -> Result<AccessRecorded, Status> {
        check_purpose(purpose)?;
        Ok(AccessRecorded {
            kind: kind.into(),
            reader: caller.to_string(),
            purpose: filter_free_text(purpose, None, ACCESS_TEXT_BYTES_MAX),
            node_id: self.peers.node_id(),
            public_key: self.node_key.verifying_key().to_bytes().to_vec(),
            ..AccessRecorded::default()
        })
    }

    /// Appends an access record to the log. If that fails, the request must fail too.
    pub(crate) async fn record(&self, access: AccessRecorded) -> Result<(), Status> {
        let began = Instant::now();
        let is_changing = |status: &Status| {
            has_reason(status, Reason::LogEnding) || has_reason(status, Reason::LogEnded)
        };

        loop {
            // The signature covers the origin, so it is made anew for each attempt.
            let signature = self
                .node_key
                .sign(&signed::access(&self.newest_origin(), &access))
                .to_bytes()
                .to_vec();
            let item = item::Item::Access(AccessRecorded {
                signature,
                ..access.clone()
            });

            match self.submit(item).await {
                Err(status) if is_changing(&status) && began.elapsed() < SUCCESSOR_TIMEOUT => {
                    tokio::time::sleep(RETRY_DELAY).await
                }
                recorded => return recorded.map(drop).map_err(not_recorded),
            }
        }
    }

    /// Records a reader, with a heading before the purpose: which ended log was read and where, or
    /// that it was a backup.
    pub(super) async fn record_under(
        &self,
        caller: &Caller,
        kind: AccessKind,
        heading: &str,
        purpose: &str,
        question: Vec<u8>,
    ) -> Result<(), Status> {
        let mut purpose = if purpose.is_empty() {
            heading.to_owned()
        } else {
            // Before the cut, which could leave a secret unrecognizable.
            format!("{heading}: {}", filter_free_text(purpose, None, usize::MAX))
        };
        while purpose.len() > ACCESS_TEXT_BYTES_MAX {
            purpose.pop();
        }

        self.record(AccessRecorded {
            question,
            ..self.access(caller, kind, &purpose)?
        })
        .await
    }

    /// Records, in the background, that a caller reads entries, sessions or archives. An invalid
    /// purpose is omitted.
    pub(crate) fn record_read(&self, caller: &Caller, purpose: &[u8]) {
        if !Feature::ReadAudit.is_in(self.progress.borrow().apply_version) {
            return;
        }

        let purpose = String::from_utf8_lossy(purpose).into_owned();
        let access = self
            .access(caller, AccessKind::LogRead, &purpose)
            .or_else(|_| self.access(caller, AccessKind::LogRead, ""));
        let Ok(access) = access else { return };
        if !self
            .readers
            .is_new(access.reader.clone(), access.purpose.clone())
        {
            return;
        }

        let api = self.clone();
        tokio::spawn(async move {
            let began = Instant::now();
            while let Err(status) = api.record(access.clone()).await {
                if began.elapsed() > RETRY_TIMEOUT {
                    tracing::error!(
                        reader = access.reader,
                        reason = status.message(),
                        "cannot record a reader of the log"
                    );
                    return;
                }
                tokio::time::sleep(RECORD_RETRY_DELAY).await;
            }
        });
    }
}

/// Returns the caller and its stated purpose.
pub(super) fn reader<T>(request: &Request<T>) -> Result<(Caller, Vec<u8>), Status> {
    let purpose = request
        .metadata()
        .get(PURPOSE)
        .map(|given| given.as_bytes().to_vec());
    Ok((caller(request)?, purpose.unwrap_or_default()))
}
