//! Verifies the events of a session against the batches that their collectors signed.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use thiserror::Error;
use v1::entry_core::Body;

use crate::check::{Outcome, Refusal};
use crate::completeness::{BatchPartError, check_unsigned};
use crate::coordinate::{EntryIndex, LeafIndex, TreeSize};
use crate::entry::LogEntry;
use crate::hash::{ContentHash, TreeHash};
use crate::registry::{RegistrationStatus, Registry};
use crate::signed::{SignedError, verify_statement};
use crate::tree::{self, TreeError, parse_hash, parse_path};
use crate::trust::VerifiedCheckpoint;

/// An error verifying that a registered collector signed an event.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum BatchError {
    #[error("entry {index} names statement {statement} of {statements}")]
    NoStatement {
        index: EntryIndex,
        statement: u32,
        statements: usize,
    },
    #[error("entry {index} is not an event, but carries a batch proof")]
    StrayProof { index: EntryIndex },
    #[error("statement {statement} belongs to no event of the file")]
    UnusedStatement { statement: usize },
    #[error("statement {statement} has the same batch id as an earlier one")]
    RepeatedStatement { statement: usize },
    #[error("statement {statement}: {source}")]
    Signature {
        statement: usize,
        source: SignedError,
    },
    #[error("entry {index} names another batch than its statement")]
    OtherBatch { index: EntryIndex },
    #[error(
        "entry {index} and an earlier one of its batch have indexes that do not match their \
         offsets in the batch"
    )]
    Apart { index: EntryIndex },
    #[error("entry {index}: {source}")]
    NotIncluded {
        index: EntryIndex,
        source: TreeError,
    },
    #[error("entry {index}: nothing in the file registers collector {collector:?} before it")]
    UnknownCollector {
        index: EntryIndex,
        collector: String,
    },
    #[error("entry {index}: collector {collector:?} was revoked by entry {at}")]
    CollectorRevoked {
        index: EntryIndex,
        collector: String,
        at: EntryIndex,
    },
    #[error("entry {index}: the key is not the one registered for collector {collector:?}")]
    OtherKey {
        index: EntryIndex,
        collector: String,
    },
    #[error("entry {index}: its {what} is outside the registration of collector {collector:?}")]
    OutOfScope {
        index: EntryIndex,
        collector: String,
        what: &'static str,
    },
    #[error("entry {index}: the event names another tenant or session")]
    OtherSession { index: EntryIndex },
    #[error(transparent)]
    Unsigned(#[from] BatchPartError),
}

impl Refusal for BatchError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::UnknownCollector { .. } => Outcome::NotChecked,
            Self::Unsigned(error) => error.outcome(),
            Self::NoStatement { .. }
            | Self::StrayProof { .. }
            | Self::UnusedStatement { .. }
            | Self::RepeatedStatement { .. }
            | Self::Signature { .. }
            | Self::OtherBatch { .. }
            | Self::Apart { .. }
            | Self::NotIncluded { .. }
            | Self::CollectorRevoked { .. }
            | Self::OtherKey { .. }
            | Self::OutOfScope { .. }
            | Self::OtherSession { .. } => Outcome::Failed,
        }
    }
}

/// A recorded event with its batch statement and inclusion path.
struct SignedEvent<'a> {
    index: EntryIndex,
    /// The event's position in its batch, according to the ledger.
    at: v1::BatchPosition,
    exact: &'a [u8],
    event: &'a v1::Event,
    statement: &'a v1::BatchStatement,
    path: &'a [Vec<u8>],
}

/// The events of a file, each with its batch statement.
pub(super) struct SessionBatches<'a> {
    events: Vec<SignedEvent<'a>>,
    statements: &'a [v1::BatchStatement],
}

impl<'a> SessionBatches<'a> {
    /// Matches each event with its statement. Unused and duplicate statements are errors.
    pub(super) fn assign(
        evidence: &'a v1::SessionEvidence,
        members: &'a [LogEntry],
    ) -> Result<Self, BatchError> {
        let statements = &evidence.statements[..];
        let mut used = BTreeSet::new();
        let mut events = Vec::new();

        for (entry, proof) in members.iter().zip(&evidence.members) {
            let index = entry.index;
            let (Body::Event(recorded), Some(event)) = (&entry.body, &entry.event) else {
                check_no_proof(index, proof)?;
                continue;
            };

            let number = usize::try_from(proof.statement).unwrap_or(usize::MAX);
            let missing = BatchError::NoStatement {
                index,
                statement: proof.statement,
                statements: statements.len(),
            };
            let statement = statements.get(number).ok_or(missing)?;
            used.insert(number);

            let at = recorded.at.clone().unwrap_or_default();
            events.push(SignedEvent {
                index,
                at,
                exact: &recorded.event,
                event,
                statement,
                path: &proof.batch_path,
            });
        }

        check_each_once(statements, &used)?;
        Ok(Self { events, statements })
    }

    /// Returns the number of statements.
    pub(super) fn statements(&self) -> usize {
        self.statements.len()
    }

    /// Checks every collector's signature, which rules out a batch that the ledger made up. Whether
    /// the key was the collector's is left to [`Self::check_keys`].
    pub(super) fn check_signatures(
        &self,
        checkpoint: &VerifiedCheckpoint,
        is_unsigned: bool,
    ) -> Result<(), BatchError> {
        if is_unsigned {
            return Ok(check_unsigned(self.statements.iter(), checkpoint)?);
        }

        for (statement, signed) in self.statements.iter().enumerate() {
            verify_statement(checkpoint.origin.as_str(), signed)
                .map_err(|source| BatchError::Signature { statement, source })?;
        }
        Ok(())
    }

    /// Checks that every event is in its batch at the recorded offset, and that a batch's entries
    /// are in order. This rules out an event that the ledger altered, added or moved.
    pub(super) fn check_inclusion(&self) -> Result<(), BatchError> {
        let mut first_entries = BTreeMap::new();
        for signed in &self.events {
            if !signed.names_its_statement() {
                return Err(BatchError::OtherBatch {
                    index: signed.index,
                });
            }
            signed
                .verify_path()
                .map_err(|source| BatchError::NotIncluded {
                    index: signed.index,
                    source,
                })?;

            // A batch's entries are contiguous, so each must imply the same index for the batch's
            // first event.
            let first = signed.index.0.checked_sub(u64::from(signed.at.offset));
            if first.is_none()
                || *first_entries
                    .entry(position(signed.statement))
                    .or_insert(first)
                    != first
            {
                return Err(BatchError::Apart {
                    index: signed.index,
                });
            }
        }
        Ok(())
    }

    /// Checks that every key was the registered one of its collector when the event was committed.
    /// A statement names its own key, so without this check anyone could sign one.
    pub(super) fn check_keys(&self, registry: &Registry) -> Result<(), BatchError> {
        self.events
            .iter()
            .try_for_each(|signed| verify_key(signed.index, signed.statement, registry))
    }

    /// Checks that every event is within its collector's registered scope, so that a collector
    /// cannot report for another tenant or agent. An event without an agent inherits the session's
    /// agent: the first that any event of the session names, including its `earlier` entries in
    /// other logs.
    pub(super) fn check_scope(
        &self,
        registry: &Registry,
        earlier: &[LogEntry],
    ) -> Result<(), BatchError> {
        let mut agents = earlier.iter().map(LogEntry::agent_id);
        let mut session_agent = agents.find(|agent| !agent.is_empty()).unwrap_or_default();

        for signed in &self.events {
            let named = signed
                .event
                .attribution
                .as_ref()
                .and_then(|attribution| attribution.agent.as_ref())
                .map_or("", |agent| &agent.agent_id);
            if session_agent.is_empty() {
                session_agent = named;
            }
            let agent = if named.is_empty() {
                session_agent
            } else {
                named
            };

            // `check_keys` has already rejected a collector that is not registered.
            if let RegistrationStatus::Current(registered) =
                registry.collector(&signed.statement.collector_id, signed.index)
                && let Some(what) = outside_scope(registered, signed.event, Some(agent))
            {
                return Err(BatchError::OutOfScope {
                    index: signed.index,
                    collector: signed.statement.collector_id.clone(),
                    what,
                });
            }
        }
        Ok(())
    }

    /// Checks that every event names the session that the ledger put it into.
    pub(super) fn check_session(&self, evidence: &v1::SessionEvidence) -> Result<(), BatchError> {
        for signed in &self.events {
            let session = signed
                .event
                .session
                .as_ref()
                .map(|session| &session.session_id);
            if signed.event.tenant_id != evidence.tenant_id || session != Some(&evidence.session_id)
            {
                return Err(BatchError::OtherSession {
                    index: signed.index,
                });
            }
        }
        Ok(())
    }
}

impl SignedEvent<'_> {
    fn names_its_statement(&self) -> bool {
        let at = &self.at;
        let statement = self.statement;
        at.collector_id == statement.collector_id
            && (at.lane, at.epoch, at.sequence, at.count)
                == (
                    statement.lane,
                    statement.epoch,
                    statement.sequence,
                    statement.event_count,
                )
    }

    fn verify_path(&self) -> Result<(), TreeError> {
        let root: ContentHash = parse_hash(&self.statement.events_root)?;
        let index = LeafIndex(self.at.offset.into());
        let size = TreeSize(self.statement.event_count.into());
        tree::verify_inclusion(
            ContentHash::leaf(self.exact),
            index,
            size,
            root,
            &parse_path(self.path)?,
        )
    }
}

fn check_no_proof(index: EntryIndex, member: &v1::SessionMember) -> Result<(), BatchError> {
    if member.statement == 0 && member.batch_path.is_empty() {
        Ok(())
    } else {
        Err(BatchError::StrayProof { index })
    }
}

/// Checks that every statement is used, and that no batch has two of them.
fn check_each_once(
    statements: &[v1::BatchStatement],
    used: &BTreeSet<usize>,
) -> Result<(), BatchError> {
    let mut seen = BTreeSet::new();
    for (statement, candidate) in statements.iter().enumerate() {
        if !used.contains(&statement) {
            return Err(BatchError::UnusedStatement { statement });
        }
        if !seen.insert(position(candidate)) {
            return Err(BatchError::RepeatedStatement { statement });
        }
    }
    Ok(())
}

fn position(statement: &v1::BatchStatement) -> (&str, u32, u64, u64) {
    (
        &statement.collector_id,
        statement.lane,
        statement.epoch,
        statement.sequence,
    )
}

/// Checks that a collector was registered with the key of a statement when it sent an event.
pub(super) fn verify_key(
    index: EntryIndex,
    statement: &v1::BatchStatement,
    registry: &Registry,
) -> Result<(), BatchError> {
    let collector = statement.collector_id.clone();
    match registry.collector(&collector, index) {
        RegistrationStatus::Unknown => Err(BatchError::UnknownCollector { index, collector }),
        RegistrationStatus::Ended(at) => Err(BatchError::CollectorRevoked {
            index,
            collector,
            at,
        }),
        RegistrationStatus::Current(registered)
            if registered.public_key != statement.public_key =>
        {
            Err(BatchError::OtherKey { index, collector })
        }
        RegistrationStatus::Current(_) => Ok(()),
    }
}

/// Checks that an event is within its collector's registered scope. The agent is checked only if
/// the event names one.
pub(super) fn verify_scope(
    index: EntryIndex,
    event: &v1::Event,
    collector: &str,
    registry: &Registry,
) -> Result<(), BatchError> {
    let named = event
        .attribution
        .as_ref()
        .and_then(|attribution| attribution.agent.as_ref())
        .map_or("", |agent| &agent.agent_id);
    let RegistrationStatus::Current(registered) = registry.collector(collector, index) else {
        return Ok(());
    };

    let agent = (!named.is_empty()).then_some(named);
    match outside_scope(registered, event, agent) {
        Some(what) => Err(BatchError::OutOfScope {
            index,
            collector: collector.to_owned(),
            what,
        }),
        None => Ok(()),
    }
}

/// Returns the field of an event that is outside its collector's scope. `agent` is empty if neither
/// the event nor its session names one; then the collector must be registered for all agents.
/// `None` skips the agent check.
fn outside_scope(
    registration: &v1::RegisterCollector,
    event: &v1::Event,
    agent: Option<&str>,
) -> Option<&'static str> {
    if event.tenant_id != registration.tenant_id {
        Some("tenant")
    } else if !registration.vantages.contains(&event.vantage) {
        Some("vantage")
    } else if event.history && registration.no_history {
        Some("history")
    } else if agent.is_some_and(|agent| {
        !registration
            .agents
            .iter()
            .any(|allowed| allowed == "*" || allowed == agent)
    }) {
        Some("agent")
    } else {
        None
    }
}
