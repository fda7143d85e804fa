//! Assembles evidence files from nodes' responses.
//!
//! Everything that a file has from one log is under one checkpoint. Nothing is verified here: the
//! recipient of the file does that.

mod multi_log;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use proofline_proto::v1;
use proofline_verifier::{
    Checkpoint, EntryIndex, LogHash, SESSION_EVIDENCE_FORMAT, SessionPosition, SignedNote,
    TlogProof, TreeError, TreeSize, parse_path,
};
use thiserror::Error;
use tokio::time::Instant;

use crate::connection::{
    client::{Client, RpcRequest},
    refusal::Reason,
    retry::CallError,
};

/// Members of one page: small enough for one message, whatever their size.
const PAGE_SIZE: u32 = 500;
/// Maximum number of retries when checkpoints are published faster than the parts of a file can be
/// fetched.
const ROUNDS_MAX: u32 = 50;
/// How long to wait for a lagging node to publish what another node has.
const PUBLICATION_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An error assembling an evidence file.
#[derive(Debug, Error)]
pub enum ExportError {
    /// The ledger refused, or could not be reached in time.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A response lacks a required part.
    #[error("the ledger's answer has no {0}")]
    Missing(&'static str),
    /// A hash of a path is not 32 bytes long.
    #[error(transparent)]
    Path(#[from] TreeError),
    /// In every attempt, the checkpoint changed before all parts were fetched.
    #[error("the log grew too fast to fetch a consistent file, {0} times in a row: try again")]
    Restless(u32),
}

/// A COSE receipt, with the entry and checkpoint that it refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The receipt.
    pub receipt: Vec<u8>,
    /// Exact bytes of the entry.
    pub entry: Vec<u8>,
    /// A signed note about the tree whose root the receipt signs.
    pub checkpoint: Vec<u8>,
}

/// An unverified view of a session, as reported by a node.
#[derive(Clone, Debug)]
pub struct SessionView {
    /// Its counts and totals.
    pub summary: v1::SessionSummary,
    /// Its entries, by position.
    pub members: Vec<v1::SessionMember>,
    /// Size of the node's checkpoint; later entries are not included.
    pub size: TreeSize,
    /// The first 1,000 entries that record events rejected after its seal.
    pub rejected: Vec<u64>,
    /// The log does not say whether there are any: that takes apply version 2.
    pub rejected_unknown: bool,
}

/// Names one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionName {
    /// The tenant's id.
    pub tenant_id: String,
    /// The session's id.
    pub session_id: String,
}

impl Client {
    /// Returns the newest published checkpoint, a signed note. It is not verified.
    pub async fn checkpoint(&self) -> Result<Vec<u8>, CallError> {
        let request = v1::GetCheckpointRequest::default();
        Ok(self.send(&request).await?.checkpoint)
    }

    /// Waits, up to the retry timeout, until a published checkpoint covers everything now in the
    /// log, so that recent writes can be read and proven. Returns the number of entries, or 0 from
    /// a node of a release that does not wait.
    ///
    /// # Errors
    /// [`CallError`], also when there is no leader.
    pub async fn all_published(&self) -> Result<TreeSize, CallError> {
        let request = v1::GetCheckpointRequest {
            covering_all: true,
            ..Default::default()
        };
        Ok(TreeSize(self.send(&request).await?.log_size))
    }

    /// Returns the exact bytes of an entry; waits for the checkpoint over one that was committed
    /// just now.
    pub async fn entry(&self, index: EntryIndex) -> Result<Vec<u8>, CallError> {
        let request = v1::GetEntryRequest { index: index.0 };
        let answer = self.for_entry(index).await?.published(&request).await;
        Ok(answer.map_err(|error| self.naming_end(index, error))?.entry)
    }

    /// Assembles the `.tlog-proof` of one entry. A collector's certificate is enough for its own
    /// entries.
    pub async fn tlog_proof(&self, index: EntryIndex) -> Result<TlogProof, ExportError> {
        let (entry, log_path, checkpoint) = match self.entry(index).await {
            // An entry never changes, so it can be fetched before its proof and checkpoint.
            Ok(entry) => {
                let request = v1::GetInclusionProofRequest { index: index.0 };
                let proof = self.for_entry(index).await?.published(&request).await?;
                (entry, proof.log_path, proof.checkpoint)
            }
            // A collector has no role, but may prove its own entries.
            Err(denial) if denial.has_reason(Reason::LacksRole) => {
                match self.own_entry(index).await {
                    Ok((proven, checkpoint)) => (proven.entry, proven.log_path, checkpoint),
                    Err(error)
                        if error.has_reason(Reason::OtherCollector) || error.is_unimplemented() =>
                    {
                        return Err(denial.into());
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Err(error) => return Err(error.into()),
        };

        let checkpoint = String::from_utf8(checkpoint)
            .map_err(|_| ExportError::Missing("checkpoint in UTF-8"))?;
        Ok(TlogProof {
            entry: Some(entry),
            index,
            path: parse_path::<LogHash>(&log_path)?,
            checkpoint,
        })
    }

    /// Fetches the proof of an entry that this collector has recorded, or another relay for its caller.
    pub async fn own_tlog_proof(
        &self,
        request: &v1::ProveOwnEntryRequest,
    ) -> Result<TlogProof, ExportError> {
        let index = EntryIndex(request.index);
        let response = self.for_entry(index).await?.send(request).await?;

        let proven = response.entry.ok_or(ExportError::Missing("entry"))?;
        Ok(TlogProof {
            path: parse_path::<LogHash>(&proven.log_path)?,
            entry: Some(proven.entry),
            index,
            checkpoint: String::from_utf8(response.checkpoint)
                .map_err(|_| ExportError::Missing("checkpoint in UTF-8"))?,
        })
    }

    /// Fetches a COSE receipt of one entry, with the entry and the checkpoint of the same tree.
    pub async fn receipt(&self, index: EntryIndex) -> Result<Receipt, ExportError> {
        let entry = self.entry(index).await?;
        let request = v1::GetReceiptRequest { index: index.0 };
        let v1::GetReceiptResponse {
            receipt,
            checkpoint,
        } = self.for_entry(index).await?.published(&request).await?;
        Ok(Receipt {
            receipt,
            entry,
            checkpoint,
        })
    }

    /// Fetches a `.session-proof`: one entry in its session. Positions count from 0 in each log:
    /// this is about the selected log, or else the newest one that has entries of the session.
    pub async fn session_proof(
        &self,
        session: &SessionName,
        position: SessionPosition,
    ) -> Result<v1::SessionProof, ExportError> {
        let request = v1::GetSessionProofRequest {
            tenant_id: session.tenant_id.clone(),
            session_id: session.session_id.clone(),
            position: position.0,
        };
        self.in_newest_with_session(&request)
            .await?
            .1
            .proof
            .ok_or(ExportError::Missing("proof"))
    }

    /// Returns the unverified summary of a session in the newest log that has entries of it.
    ///
    /// # Errors
    /// [`CallError`]; its refusal is `NOT_FOUND` when no entry that is published belongs to such a
    /// session.
    pub async fn session_summary(
        &self,
        session: &SessionName,
    ) -> Result<v1::SessionSummary, CallError> {
        Ok(self
            .fetch_page(session, 0, 1)
            .await?
            .1
            .session
            .unwrap_or_default())
    }

    /// Fetches the session's entries in one log: the selected one, or else the newest that has any.
    async fn session_part(&self, session: &SessionName) -> Result<SessionView, ExportError> {
        let mut parts = SessionParts::default();
        self.fetch_members(session, &mut parts).await?;
        let note = SignedNote::parse(&parts.checkpoint).ok();
        let checkpoint = note
            .and_then(|note| Checkpoint::parse_text(note.text()).ok())
            .ok_or(ExportError::Missing("checkpoint"))?;
        let SessionParts {
            summary,
            members,
            rejected,
            rejected_unknown,
            ..
        } = parts;
        let summary = summary.ok_or(ExportError::Missing("summary of the session"))?;
        Ok(SessionView {
            summary,
            members,
            size: checkpoint.size,
            rejected,
            rejected_unknown,
        })
    }

    /// Fetches the evidence of the same part as [`Self::session_part`].
    async fn evidence_part(
        &self,
        session: &SessionName,
    ) -> Result<v1::SessionEvidence, ExportError> {
        let mut parts = SessionParts::default();
        let mut registrations = Registrations::default();
        let mut log = self.clone();
        for _ in 0..ROUNDS_MAX {
            // Entries never change: only what is new since the last round is fetched, with the
            // proofs under one checkpoint.
            log = log.fetch_members(session, &mut parts).await?;
            registrations.renew(&parts.checkpoint);
            for collector in &parts.collectors {
                registrations.add(log.fetch_registrations(collector, "").await?);
            }
            // A successor log may hold nothing of the session but its seal.
            if parts.collectors.is_empty() {
                registrations.add(log.fetch_registrations("", &session.tenant_id).await?);
            }
            if registrations.is_under_one_checkpoint() {
                return parts.evidence(session, registrations);
            }
        }
        Err(ExportError::Restless(ROUNDS_MAX))
    }

    /// Returns the client of the log that served them.
    async fn fetch_members(
        &self,
        session: &SessionName,
        parts: &mut SessionParts,
    ) -> Result<Self, CallError> {
        let mut log = self.clone();
        loop {
            let page;
            (log, page) = log
                .fetch_page(session, parts.members.len() as u64, PAGE_SIZE)
                .await?;
            let is_last = page.next_position == 0;
            parts.add(page);
            if is_last {
                return Ok(log);
            }
        }
    }

    async fn fetch_page(
        &self,
        session: &SessionName,
        from_position: u64,
        page_size: u32,
    ) -> Result<(Self, v1::ListSessionResponse), CallError> {
        let request = v1::ListSessionRequest {
            tenant_id: session.tenant_id.clone(),
            session_id: session.session_id.clone(),
            from_position,
            page_size,
        };
        self.in_newest_with_session(&request).await
    }

    async fn fetch_registrations(
        &self,
        collector_id: &str,
        tenant_id: &str,
    ) -> Result<v1::GetRegistrationsResponse, CallError> {
        let request = v1::GetRegistrationsRequest {
            collector_id: collector_id.to_owned(),
            tenant_id: tenant_id.to_owned(),
            ..Default::default()
        };
        self.send(&request).await
    }

    /// Retries until a checkpoint covers the requested entry. An entry that is not in the log at
    /// all is refused without waiting.
    pub(crate) async fn published<R: RpcRequest>(
        &self,
        request: &R,
    ) -> Result<R::Response, CallError> {
        let refused = match self.send(request).await {
            Err(error) if error.has_reason(Reason::BeyondCheckpoint) => error,
            answer => return answer,
        };
        let Ok(size) = self.all_published().await else {
            return Err(refused);
        };
        // The next node may lag slightly behind the one that waited.
        let until = Instant::now() + PUBLICATION_TIMEOUT.min(self.retry().within);
        loop {
            match self.send(request).await {
                Err(error)
                    if error.has_reason(Reason::BeyondCheckpoint)
                        && !covers(&error, size)
                        && Instant::now() < until =>
                {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                answer => return answer,
            }
        }
    }
}

/// Returns whether the refusing node has published all `size` entries that were in the log, in
/// which case the entry does not exist.
fn covers(refused: &CallError, size: TreeSize) -> bool {
    let published = refused
        .refusal()
        .and_then(|refusal| refusal.number("published_size"));
    size.0 > 0 && published.is_some_and(|published| published >= size.0)
}

/// The accumulated pages of a session.
#[derive(Debug, Default)]
struct SessionParts {
    checkpoint: Vec<u8>,
    last: Option<v1::ProvenEntry>,
    summary: Option<v1::SessionSummary>,
    members: Vec<v1::SessionMember>,
    statements: Vec<v1::BatchStatement>,
    statement_indexes: BTreeMap<(String, u32, u64, u64), u32>,
    collectors: BTreeSet<String>,
    rejected: Vec<u64>,
    rejected_unknown: bool,
    unsigned: bool,
}

impl SessionParts {
    fn add(&mut self, page: v1::ListSessionResponse) {
        let places: Vec<u32> = page
            .statements
            .into_iter()
            .map(|statement| self.statement_index(statement))
            .collect();
        for mut member in page.members {
            // Members that are not events have no statement; they keep the 0 that the format
            // requires.
            if is_event(&member.entry) {
                let place = usize::try_from(member.statement)
                    .ok()
                    .and_then(|place| places.get(place))
                    .copied();
                member.statement = place.unwrap_or(u32::MAX);
            }
            self.members.push(member);
        }
        self.checkpoint = page.checkpoint;
        self.unsigned |= page.unsigned;
        self.last = page.last;
        self.summary = page.session;
        self.rejected = page.rejected;
        self.rejected_unknown = page.rejected_unknown;
    }

    /// Returns the statement's index in the file. Each page numbers its own statements; the file
    /// holds each once.
    fn statement_index(&mut self, statement: v1::BatchStatement) -> u32 {
        let name = (
            statement.collector_id.clone(),
            statement.lane,
            statement.epoch,
            statement.sequence,
        );
        let next = u32::try_from(self.statements.len()).unwrap_or(u32::MAX);
        let place = *self.statement_indexes.entry(name).or_insert(next);
        if place == next {
            self.collectors.insert(statement.collector_id.clone());
            self.statements.push(statement);
        }
        place
    }

    fn evidence(
        mut self,
        session: &SessionName,
        registrations: Registrations,
    ) -> Result<v1::SessionEvidence, ExportError> {
        // Pages may have come from a node and from a server of tiles; a part has all signatures or
        // none.
        if self.unsigned {
            self.statements
                .iter_mut()
                .for_each(|statement| statement.signature.clear());
        }
        let genesis = registrations
            .entries
            .values()
            .next()
            .ok_or(ExportError::Missing("genesis entry"))?;
        Ok(v1::SessionEvidence {
            format: SESSION_EVIDENCE_FORMAT.to_owned(),
            origin: origin(&genesis.entry).ok_or(ExportError::Missing("origin"))?,
            tenant_id: session.tenant_id.clone(),
            session_id: session.session_id.clone(),
            checkpoint: self.checkpoint,
            members: self.members,
            statements: self.statements,
            last: self.last,
            registrations: registrations.entries.into_values().collect(),
            unsigned: self.unsigned,
            earlier: Vec::new(),
            loss_reports: Vec::new(),
        })
    }
}

/// The registrations of several collectors, each entry once.
#[derive(Debug, Default)]
struct Registrations {
    checkpoint: Vec<u8>,
    others: u32,
    entries: BTreeMap<u64, v1::ProvenEntry>,
}

impl Registrations {
    fn renew(&mut self, checkpoint: &[u8]) {
        *self = Self {
            checkpoint: checkpoint.to_vec(),
            ..Self::default()
        };
    }

    fn add(&mut self, answer: v1::GetRegistrationsResponse) {
        self.others += u32::from(answer.checkpoint != self.checkpoint);
        self.entries.extend(
            answer
                .registrations
                .into_iter()
                .map(|entry| (entry.index, entry)),
        );
    }

    fn is_under_one_checkpoint(&self) -> bool {
        self.others == 0
    }
}

fn core(entry: &[u8]) -> Option<v1::entry_core::Body> {
    v1::EntryCore::from_entry(entry).ok()?.body
}

fn is_event(entry: &[u8]) -> bool {
    matches!(core(entry), Some(v1::entry_core::Body::Event(_)))
}

fn origin(genesis: &[u8]) -> Option<String> {
    match core(genesis) {
        Some(v1::entry_core::Body::Genesis(genesis)) => Some(genesis.origin),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    fn event_entry() -> Vec<u8> {
        let body = v1::entry_core::Body::Event(v1::RecordedEvent::default());
        let core = v1::EntryCore {
            body: Some(body),
            ..Default::default()
        }
        .encode_to_vec();
        v1::Entry {
            core: core.into(),
            session_root: Vec::new(),
        }
        .encode_to_vec()
    }

    fn page(sequences: &[u64], statements_of_members: &[u32]) -> v1::ListSessionResponse {
        let statement = |sequence: &u64| v1::BatchStatement {
            collector_id: "c".to_owned(),
            sequence: *sequence,
            ..Default::default()
        };
        let member = |statement: &u32| v1::SessionMember {
            entry: event_entry(),
            statement: *statement,
            batch_path: Vec::new(),
        };
        v1::ListSessionResponse {
            statements: sequences.iter().map(statement).collect(),
            members: statements_of_members.iter().map(member).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn shared_statement_is_exported_once() {
        let mut parts = SessionParts::default();
        parts.add(page(&[1, 2], &[0, 1, 1]));
        parts.add(page(&[2, 3], &[0, 1]));
        assert_eq!(
            parts
                .statements
                .iter()
                .map(|it| it.sequence)
                .collect::<Vec<_>>(),
            [1, 2, 3]
        );
        assert_eq!(
            parts
                .members
                .iter()
                .map(|it| it.statement)
                .collect::<Vec<_>>(),
            [0, 1, 1, 1, 2]
        );
    }

    #[test]
    fn other_checkpoint_restarts_registrations() {
        let mut registrations = Registrations::default();
        registrations.renew(b"one");
        registrations.add(v1::GetRegistrationsResponse {
            checkpoint: b"two".to_vec(),
            registrations: Vec::new(),
        });
        assert!(!registrations.is_under_one_checkpoint());
        registrations.renew(b"two");
        assert!(registrations.is_under_one_checkpoint());
    }
}
