//! The leader's task that records what outsiders attest: a timestamp of each authority, and a
//! checkpoint that each witness has cosigned.
//!
//! Attestations are entries, so whatever keeps the log keeps them. Nothing waits for this task.

use std::time::Duration;

use proofline_ledger::limits::ACCESS_QUESTION_BYTES_MAX;
use proofline_proto::{
    feature::Feature,
    v1::{AccessKind, AccessRecorded, Attestation},
};
use proofline_verifier::{SignedNote, VerifierKey};
use prost::Message as _;
use thiserror::Error;

use crate::{
    checkpoint::timestamps::{Authority, StampError},
    config::Config,
    context::NodeContext,
    error::NodeError,
    net::http_client::{Connections, HttpClient},
    raft::{leadership::Leadership, published::LatestCheckpoint},
    schedule::Schedule,
    time::unix_ns,
};

/// How often the task looks whether an attestation is due.
pub(super) const PERIOD: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure, unless the interval is shorter.
const RETRY_DELAY: Duration = Duration::from_mins(1);

pub(super) struct Attester {
    sources: Vec<Source>,
    interval: Duration,
}

struct Source {
    kind: SourceKind,
    name: String,
    /// `None` until the first attempt as leader of the newest log.
    last: Option<Attempt>,
}

enum SourceKind {
    Authority(Authority, HttpClient),
    Witness(Box<VerifierKey>),
}

#[derive(Clone, Copy)]
struct Attempt {
    unix_ns: u64,
    log: u32,
    has_failed: bool,
}

#[derive(Debug, Error)]
enum AttestError {
    #[error("timestamps need apply version {}: see docs/operating/upgrade.md", Feature::Attestations.version())]
    Version,
    #[error(transparent)]
    Stamp(#[from] StampError),
    #[error("the token and the checkpoint have more than {ACCESS_QUESTION_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the entry was not written: {}", .0.message())]
    NotRecorded(tonic::Status),
}

impl Attester {
    pub(super) fn new(config: &Config) -> Result<Self, NodeError> {
        let mut sources = Vec::new();
        for authority in &config.timestamps.authorities {
            let client = HttpClient::new(None, REQUEST_TIMEOUT, Connections::Close)
                .map_err(NodeError::Timestamps)?;
            sources.push(Source {
                name: authority.name.clone(),
                kind: SourceKind::Authority(authority.clone(), client),
                last: None,
            });
        }

        sources.extend(config.witnesses.iter().map(|witness| Source {
            name: witness.key().name().to_string(),
            kind: SourceKind::Witness(Box::new(witness.key().clone())),
            last: None,
        }));
        Ok(Self {
            sources,
            interval: config.timestamps.interval,
        })
    }

    pub(super) async fn run(mut self, context: NodeContext, mut schedule: Schedule) {
        for source in &self.sources {
            context.metrics.attestations.expect(&source.name);
        }

        loop {
            let _round = schedule.next().await;
            let is_leader = *context.leadership.borrow() == Leadership::Here;
            let published = context.published.borrow().clone();

            match published.filter(|_| is_leader) {
                Some(published) => {
                    let attempts = self
                        .sources
                        .iter_mut()
                        .map(|source| source.attest_if_due(&context, &published, self.interval));
                    futures::future::join_all(attempts).await;
                }
                // Another leader may stop at any time, so this one begins with an attestation.
                None => self
                    .sources
                    .iter_mut()
                    .for_each(|source| source.last = None),
            }
        }
    }
}

impl Source {
    async fn attest_if_due(
        &mut self,
        context: &NodeContext,
        published: &LatestCheckpoint,
        interval: Duration,
    ) {
        let attempt = Attempt {
            unix_ns: unix_ns(),
            log: published.size.log(),
            has_failed: false,
        };
        if self
            .last
            .is_some_and(|last| !attempt.is_due_after(last, interval))
        {
            return;
        }
        let Some(result) = self.attest(context, published).await else {
            return;
        };

        let had_failed = self.last.is_some_and(|last| last.has_failed);
        match &result {
            Ok(()) if had_failed => {
                tracing::info!(attester = self.name, "attestations are recorded again")
            }
            Err(error) => {
                tracing::error!(attester = self.name, %error, "no attestation was recorded; trying again");
            }
            Ok(()) => (),
        }
        context
            .metrics
            .attestations
            .count(&self.name, result.is_ok());
        self.last = Some(Attempt {
            has_failed: result.is_err(),
            ..attempt
        });
    }

    /// Returns `None` if there is nothing to record yet.
    async fn attest(
        &self,
        context: &NodeContext,
        published: &LatestCheckpoint,
    ) -> Option<Result<(), AttestError>> {
        let note = SignedNote::parse(&published.note).ok()?;
        let is_recordable = Feature::Attestations.is_in(context.progress.borrow().apply_version);

        let timestamp_token = match &self.kind {
            SourceKind::Authority(..) if !is_recordable => return Some(Err(AttestError::Version)),
            SourceKind::Authority(authority, client) => {
                match authority.stamp(client, note.text().as_bytes()).await {
                    Ok(token) => token,
                    Err(error) => return Some(Err(error.into())),
                }
            }
            // A witness that does not cosign has an alert of its own.
            SourceKind::Witness(key) => {
                let mut signatures = note.signatures().iter();
                let has_cosigned =
                    signatures.any(|line| line.id == key.id() && line.name == *key.name());
                (is_recordable && has_cosigned).then(Vec::new)?
            }
        };

        let attestation = Attestation {
            checkpoint: published.note.clone(),
            timestamp_token,
        };
        Some(self.record(context, &attestation).await)
    }

    async fn record(
        &self,
        context: &NodeContext,
        attestation: &Attestation,
    ) -> Result<(), AttestError> {
        if attestation.encoded_len() > ACCESS_QUESTION_BYTES_MAX {
            return Err(AttestError::TooLarge);
        }

        let entry = AccessRecorded {
            kind: AccessKind::Attestation.into(),
            reader: self.name.clone(),
            question: attestation.encode_to_vec(),
            node_id: context.peers.node_id(),
            public_key: context.node_key.verifying_key().to_bytes().to_vec(),
            ..AccessRecorded::default()
        };
        context
            .record(entry)
            .await
            .map_err(AttestError::NotRecorded)
    }
}

impl Attempt {
    /// A new log is attested at once: its first checkpoint dates the end of the log before it.
    fn is_due_after(self, last: Self, interval: Duration) -> bool {
        let pause = if last.has_failed {
            interval.min(RETRY_DELAY)
        } else {
            interval
        };
        let elapsed = self
            .unix_ns
            .checked_sub(last.unix_ns)
            .map(Duration::from_nanos);
        self.log != last.log || elapsed.is_none_or(|elapsed| elapsed >= pause)
    }
}
