//! A whole session: `.session-evidence`.

use proofline_proto::{logs, v1};
use thiserror::Error;
use v1::command::Action;
use v1::entry_core::Body;

use crate::check::{CheckName, Checklist, EvidenceKind, NotProven, Outcome, Refusal};
use crate::completeness::LogSegment;
use crate::consistency::HeldCheckpoint;
use crate::coordinate::{EntryIndex, SessionPosition};
use crate::entry::{EntryError, LogEntry, continued_by, session_hashes};
use crate::evidence::batches::SessionBatches;
use crate::evidence::registrations::{self, RegistrationError};
use crate::evidence::{Checked, FormatError, begin, decode_file, part, trust, verify_proven};
use crate::hash::{ContentHash, TreeHash as _};
use crate::key::KeyName;
use crate::policy::Policy;
use crate::registry::Registry;
use crate::tree::Frontier;
use crate::trust::VerifiedCheckpoint;

/// The value of the `format` field in a session evidence file of this version.
pub const SESSION_EVIDENCE_FORMAT: &str = "proofline/session-evidence/v1";

const CHECKS: [CheckName; 15] = [
    CheckName::Origin,
    CheckName::LastInclusion,
    CheckName::Entries,
    CheckName::SessionIdentity,
    CheckName::SessionOrder,
    CheckName::SessionRoots,
    CheckName::RegistrationsInclusion,
    CheckName::Genesis,
    CheckName::CommandSignatures,
    CheckName::Statements,
    CheckName::BatchSignatures,
    CheckName::BatchInclusion,
    CheckName::CollectorKeys,
    CheckName::CollectorScope,
    CheckName::EventSession,
];

/// The entries of a file do not form one complete session.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
enum SessionError {
    #[error("the file names origin {file:?}, its checkpoint {checkpoint}")]
    OtherOrigin { file: String, checkpoint: KeyName },
    #[error("entry at position {position}: {source}")]
    Entry { position: usize, source: EntryError },
    #[error("the last entry, {index}, is not the last of the session's entries in the file")]
    LastDiffers { index: EntryIndex },
    #[error("the entry at position {position} is of {found:?}, not of this session")]
    OtherSession {
        position: usize,
        found: Option<(String, String)>,
    },
    #[error("the entry at position {position} names position {named}")]
    Position {
        position: usize,
        named: SessionPosition,
    },
    #[error("entry {index} is out of order: it follows entry {previous}")]
    IndexFalls {
        previous: EntryIndex,
        index: EntryIndex,
    },
    #[error("entry {index} was committed at an earlier time than the one before it")]
    TimeFalls { index: EntryIndex },
    #[error("entry {index} comes after the seal of the session")]
    BehindSeal { index: EntryIndex },
    #[error("entry {index} is neither an event nor a seal of this session")]
    NoMember { index: EntryIndex },
    #[error("entry {index} names session root {named}, the entries up to it have {computed}")]
    Root {
        index: EntryIndex,
        named: ContentHash,
        computed: ContentHash,
    },
    #[error("the session continues from entry {last} in log {log}, and the file leaves that part out", log = logs::log_of(last.0))]
    PartMissing { last: EntryIndex },
    #[error("entry {index} does not continue the part of the session that precedes it in the file")]
    NotContinued { index: EntryIndex },
}

impl Refusal for SessionError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Entry { source, .. } => source.outcome(),
            Self::OtherOrigin { .. }
            | Self::LastDiffers { .. }
            | Self::OtherSession { .. }
            | Self::Position { .. }
            | Self::IndexFalls { .. }
            | Self::TimeFalls { .. }
            | Self::BehindSeal { .. }
            | Self::NoMember { .. }
            | Self::PartMissing { .. }
            | Self::NotContinued { .. }
            | Self::Root { .. } => Outcome::Failed,
        }
    }
}

/// A session without a gap, up to its last entry in the file.
#[derive(Clone, Debug)]
pub struct ProvenSession {
    /// The checkpoint of the newest log.
    pub checkpoint: VerifiedCheckpoint,
    /// The entries, by position.
    pub members: Vec<LogEntry>,
    /// The session's part in each log.
    pub segments: Vec<LogSegment>,
    /// The entry that sealed it, if the file has one.
    pub seal: Option<EntryIndex>,
    /// The registry of each log.
    pub registries: Vec<Registry>,
    /// What collectors have reported as lost, according to the exporter.
    pub loss_reports: Vec<v1::RecordedLossReport>,
}

/// Checks a `.session-evidence` file.
pub fn check_session_evidence(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Checked<ProvenSession> {
    let mut checklist = begin(EvidenceKind::SessionEvidence, &CHECKS, held);
    checklist.not_proven.extend([
        NotProven::RegistrationsComplete,
        NotProven::EventsTrue,
        NotProven::DecisionsRight,
        NotProven::UnsentEvents,
    ]);
    let proven = run_checks(&mut checklist, file, policy, held);
    (checklist, proven)
}

/// Returns the parts of a session, one for each log, oldest first.
fn parts(mut evidence: v1::SessionEvidence) -> Vec<v1::SessionEvidence> {
    let mut parts = std::mem::take(&mut evidence.earlier);
    parts.push(evidence);
    parts
}

/// The parts of a session that have passed their checks.
#[derive(Default)]
struct VerifiedParts {
    members: Vec<LogEntry>,
    stretches: Vec<LogSegment>,
    registries: Vec<Registry>,
    seal: Option<EntryIndex>,
}

fn run_checks(
    checklist: &mut Checklist,
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Option<ProvenSession> {
    let parts = checklist.record(
        CheckName::Format,
        |_| format!("{SESSION_EVIDENCE_FORMAT}, {} bytes", file.len()),
        open(file),
    )?;

    let checkpoint = trust(checklist, &parts.last()?.0.checkpoint, policy, held)?;

    // A session that outlived a log has one part in each, under that log's own checkpoint.
    let initial_checks = checklist.checks.clone();
    let mut checked = VerifiedParts::default();
    for (evidence, last) in &parts {
        // Reset the checks, so that one that passed for an earlier part is not reported as passed
        // if this part fails before it.
        checklist.checks.clone_from(&initial_checks);
        let own = trust(checklist, &evidence.checkpoint, policy, None)?;
        checklist.record(
            CheckName::Origin,
            |()| own.origin.to_string(),
            check_origin(evidence, &own, &checkpoint),
        )?;
        walk_part(checklist, evidence, last, &own, policy, &mut checked)?;
    }

    if checked.stretches.iter().any(|segment| segment.is_unsigned) {
        checklist.mark_unsigned();
    }
    checklist.not_proven.extend(
        checked
            .seal
            .is_none()
            .then_some(NotProven::SessionContinues),
    );

    Some(ProvenSession {
        checkpoint,
        members: checked.members,
        segments: checked.stretches,
        seal: checked.seal,
        registries: checked.registries,
        loss_reports: parts.last()?.0.loss_reports.clone(),
    })
}

/// Runs the checks on the session's part in one log.
fn walk_part(
    checklist: &mut Checklist,
    evidence: &v1::SessionEvidence,
    last: &v1::ProvenEntry,
    checkpoint: &VerifiedCheckpoint,
    policy: &Policy,
    before: &mut VerifiedParts,
) -> Option<()> {
    // Only the last entry is proven in the log. Its session root commits to all entries before it,
    // so recomputing the roots rules out one that was changed, dropped or inserted.
    let included = verify_proven(last, checkpoint);
    checklist.record(
        CheckName::LastInclusion,
        |()| format!("entry {} of {}", last.index, checkpoint.size),
        included,
    )?;

    let session = SessionPart::parse(evidence, last);
    let session = checklist.record(
        CheckName::Entries,
        |session| {
            format!(
                "{} entries are canonical",
                before.members.len() + session.members.len()
            )
        },
        session,
    )?;

    checklist.record(
        CheckName::SessionIdentity,
        |()| format!("all are of session {:?}", evidence.session_id),
        session.check_identity(),
    )?;
    let seal = checklist.record(
        CheckName::SessionOrder,
        describe_order,
        session
            .check_continues(before)
            .and_then(|()| session.check_order()),
    )?;
    checklist.record(
        CheckName::SessionRoots,
        |root| format!("all committed roots; the last is {root}"),
        session.check_roots(),
    )?;

    // So far it is proven that the ledger committed these entries. The remaining checks rule out
    // that it invented them.
    let registry = registry(checklist, evidence, checkpoint, &session, policy)?;
    let batches = checklist.record(
        CheckName::Statements,
        |batches: &SessionBatches<'_>| format!("{} statements, each used", batches.statements()),
        SessionBatches::assign(evidence, &session.members),
    )?;
    checklist.record(
        CheckName::BatchSignatures,
        |()| "all verify".to_owned(),
        batches.check_signatures(checkpoint, evidence.unsigned),
    )?;
    checklist.record(
        CheckName::BatchInclusion,
        |()| "each event is in its signed batch".to_owned(),
        batches.check_inclusion(),
    )?;
    checklist.record(
        CheckName::CollectorKeys,
        |()| "each was registered when used".to_owned(),
        batches.check_keys(&registry),
    )?;
    checklist.record(
        CheckName::CollectorScope,
        |()| "tenant, agent and vantage are registered".to_owned(),
        batches.check_scope(&registry, &before.members),
    )?;
    checklist.record(
        CheckName::EventSession,
        |()| "each event names the session".to_owned(),
        batches.check_session(evidence),
    )?;

    let stretch = LogSegment::new(
        checkpoint,
        session.members.first()?.index,
        EntryIndex(last.index + 1),
    );
    before.stretches.push(LogSegment {
        entries: session.members.len() as u64,
        is_unsigned: evidence.unsigned,
        ..stretch
    });
    before.members.extend(session.members);
    before.registries.push(registry);
    before.seal = seal;
    Some(())
}

/// Checks genesis, the registrations and every command in the file, and returns the registry.
fn registry(
    checklist: &mut Checklist,
    evidence: &v1::SessionEvidence,
    checkpoint: &VerifiedCheckpoint,
    session: &SessionPart<'_>,
    policy: &Policy,
) -> Option<Registry> {
    let proven = registrations::verify(&evidence.registrations, checkpoint);
    let proven = checklist.record(
        CheckName::RegistrationsInclusion,
        |entries| format!("{} entries", entries.len()),
        proven,
    )?;
    let genesis = registrations::genesis(&proven, checkpoint, policy);
    let genesis = checklist.record(
        CheckName::Genesis,
        |_| "names this origin and the policy's log key".to_owned(),
        genesis,
    )?;

    // A seal makes the session count as complete, so it must be authorized like any other command.
    let registry = registrations::replay(genesis, &proven).and_then(|registry| {
        session.seals().try_for_each(|(entry, seal)| {
            registry
                .authorised(entry, seal)
                .map(drop)
                .map_err(RegistrationError::Command)
        })?;
        Ok(registry)
    });
    checklist.record(
        CheckName::CommandSignatures,
        |_| "operators with the role signed each command".to_owned(),
        registry,
    )
}

fn open(file: &[u8]) -> Result<Vec<(v1::SessionEvidence, v1::ProvenEntry)>, FormatError> {
    parts(decode_file("SessionEvidence", file)?)
        .into_iter()
        .map(open_part)
        .collect()
}

fn open_part(
    mut evidence: v1::SessionEvidence,
) -> Result<(v1::SessionEvidence, v1::ProvenEntry), FormatError> {
    if !evidence.earlier.is_empty() {
        return Err(FormatError::Missing("flat list of earlier parts"));
    }
    if evidence.format != SESSION_EVIDENCE_FORMAT {
        return Err(FormatError::UnknownVersion(evidence.format));
    }
    let last = part(evidence.last.take(), "last entry")?;
    Ok((evidence, last))
}

/// Checks that a part is of the log of its own checkpoint, and that all parts are of one ledger.
fn check_origin(
    part: &v1::SessionEvidence,
    own: &VerifiedCheckpoint,
    newest: &VerifiedCheckpoint,
) -> Result<(), SessionError> {
    let other = |than: &VerifiedCheckpoint| {
        Err(SessionError::OtherOrigin {
            file: part.origin.clone(),
            checkpoint: than.origin.clone(),
        })
    };
    if part.origin != own.origin.as_str() {
        return other(own);
    }
    if logs::split(&part.origin).0 == logs::split(newest.origin.as_str()).0 {
        Ok(())
    } else {
        other(newest)
    }
}

fn describe_order(seal: &Option<EntryIndex>) -> String {
    seal.map_or_else(
        || "no gap; not sealed".to_owned(),
        |index| format!("no gap; sealed by entry {index}"),
    )
}

/// Checks the members against the proven entry without understanding them, because a forger can add
/// an unknown field too.
fn check_last_root(
    evidence: &v1::SessionEvidence,
    last: &v1::ProvenEntry,
) -> Result<(), SessionError> {
    let mut tree = Frontier::default();
    let members = evidence.members.iter();
    for (leaf, _) in members.filter_map(|member| session_hashes(&member.entry)) {
        tree.push(leaf);
    }

    match session_hashes(&last.entry) {
        Some((_, named)) if named != tree.root() => Err(SessionError::Root {
            index: EntryIndex(last.index),
            named,
            computed: tree.root(),
        }),
        Some(_) | None => Ok(()),
    }
}

/// The entries of a file, in the order of their positions.
struct SessionPart<'a> {
    evidence: &'a v1::SessionEvidence,
    members: Vec<LogEntry>,
}

impl<'a> SessionPart<'a> {
    fn parse(
        evidence: &'a v1::SessionEvidence,
        last: &v1::ProvenEntry,
    ) -> Result<Self, SessionError> {
        let entries = evidence.members.iter().map(|member| &member.entry);
        let parse = |(position, bytes): (usize, &Vec<u8>)| {
            LogEntry::parse(bytes).or_else(|source| {
                if source.is_later_release() {
                    check_last_root(evidence, last)?;
                }
                Err(SessionError::Entry { position, source })
            })
        };
        let members = entries
            .enumerate()
            .map(parse)
            .collect::<Result<Vec<_>, _>>()?;

        let is_last = members
            .last()
            .is_some_and(|member| member.index.0 == last.index);
        let has_same_bytes = evidence
            .members
            .last()
            .is_some_and(|member| member.entry == last.entry);
        // This ties the members to the one entry that is proven in the log.
        if !is_last || !has_same_bytes {
            return Err(SessionError::LastDiffers {
                index: EntryIndex(last.index),
            });
        }
        Ok(Self { evidence, members })
    }

    fn check_identity(&self) -> Result<(), SessionError> {
        let expected = (
            self.evidence.tenant_id.clone(),
            self.evidence.session_id.clone(),
        );
        for (position, member) in self.members.iter().enumerate() {
            let found = member
                .session
                .as_ref()
                .map(|location| (location.tenant_id.clone(), location.session_id.clone()));
            if found.as_ref() != Some(&expected) {
                return Err(SessionError::OtherSession { position, found });
            }
        }
        Ok(())
    }

    /// Checks that the first entry refers to exactly the preceding part, or to none if there is
    /// none. This rules out leaving out what a session did in an earlier log.
    fn check_continues(&self, before: &VerifiedParts) -> Result<(), SessionError> {
        let Some((first, exact)) = self.members.first().zip(self.evidence.members.first()) else {
            return Ok(());
        };
        let index = first.index;
        let previous = before
            .members
            .last()
            .and_then(|last| Some((last.index.0, last.session.as_ref()?)));

        match (continued_by(&exact.entry), previous) {
            (None, None) => Ok(()),
            _ if before.seal.is_some() => Err(SessionError::BehindSeal { index }),
            (Some(named), _) if previous.is_none_or(|(last, _)| last < named.last_index) => {
                Err(SessionError::PartMissing {
                    last: EntryIndex(named.last_index),
                })
            }
            (Some(named), Some((last, location)))
                if (named.last_index, named.entries) == (last, location.position.0 + 1)
                    && named.root == location.root.as_bytes()
                    && (&location.tenant_id, &location.session_id)
                        == (&self.evidence.tenant_id, &self.evidence.session_id)
                    && logs::log_of(last) < logs::log_of(index.0) =>
            {
                Ok(())
            }
            _ => Err(SessionError::NotContinued { index }),
        }
    }

    /// Checks that no entry is missing, reordered or after the seal; returns the entry that seals
    /// the session.
    fn check_order(&self) -> Result<Option<EntryIndex>, SessionError> {
        let mut sealed_by = None;
        let mut previous: Option<&LogEntry> = None;
        for (position, member) in self.members.iter().enumerate() {
            let index = member.index;
            if let Some(named) = member
                .session
                .as_ref()
                .map(|location| location.position)
                .filter(|named| named.0 != position as u64)
            {
                return Err(SessionError::Position { position, named });
            }

            if let Some(previous) = previous.filter(|previous| previous.index >= index) {
                return Err(SessionError::IndexFalls {
                    previous: previous.index,
                    index,
                });
            }
            if previous
                .is_some_and(|previous| previous.committed_unix_ns > member.committed_unix_ns)
            {
                return Err(SessionError::TimeFalls { index });
            }

            if sealed_by.is_some() {
                return Err(SessionError::BehindSeal { index });
            }

            // The only other entry that a session may have is its seal.
            match &member.body {
                Body::Event(_) => {}
                Body::Containment(change) => self.check_containment(index, change)?,
                _ => sealed_by = Some(self.check_seal(member)?),
            }
            previous = Some(member);
        }
        Ok(sealed_by)
    }

    fn check_containment(
        &self,
        index: EntryIndex,
        change: &v1::Containment,
    ) -> Result<(), SessionError> {
        let is_of_session = change.targets.first().is_some_and(|target| {
            target.kind() == v1::TargetKind::Session
                && target.tenant_id == self.evidence.tenant_id
                && target.id == self.evidence.session_id
        });
        if is_of_session {
            Ok(())
        } else {
            Err(SessionError::NoMember { index })
        }
    }

    fn check_seal(&self, member: &LogEntry) -> Result<EntryIndex, SessionError> {
        let command = match &member.body {
            Body::Command(signed) => <v1::Command as prost::Message>::decode(&signed.command[..])
                .ok()
                .and_then(|command| command.action),
            Body::Event(_)
            | Body::Genesis(_)
            | Body::Rejection(_)
            | Body::Equivocation(_)
            | Body::LaneOpened(_)
            | Body::LaneClosed(_)
            | Body::Containment(_)
            | Body::OutletDelivery(_)
            | Body::StateCommitment(_)
            | Body::AccessRecorded(_)
            | Body::ErasureDeferred(_)
            | Body::ErasureCarriedOut(_)
            | Body::LogEnded(_)
            | Body::InheritedCollector(_)
            | Body::InheritedPasskey(_) => None,
        };
        match command {
            Some(Action::SealSession(seal))
                if seal.tenant_id == self.evidence.tenant_id
                    && seal.session_id == self.evidence.session_id =>
            {
                Ok(member.index)
            }
            Some(_) | None => Err(SessionError::NoMember {
                index: member.index,
            }),
        }
    }

    /// Recomputes the session root after every entry; returns the last one.
    fn check_roots(&self) -> Result<ContentHash, SessionError> {
        let mut tree = Frontier::default();
        for member in &self.members {
            tree.push(member.session_leaf);
            let computed = tree.root();
            if let Some(named) = member
                .session
                .as_ref()
                .map(|location| location.root)
                .filter(|named| *named != computed)
            {
                return Err(SessionError::Root {
                    index: member.index,
                    named,
                    computed,
                });
            }
        }
        Ok(tree.root())
    }

    fn seals(&self) -> impl Iterator<Item = (&LogEntry, &v1::SignedCommand)> {
        self.members.iter().filter_map(|member| match &member.body {
            Body::Command(signed) => Some((member, signed)),
            Body::Event(_)
            | Body::Genesis(_)
            | Body::Rejection(_)
            | Body::Equivocation(_)
            | Body::LaneOpened(_)
            | Body::LaneClosed(_)
            | Body::Containment(_)
            | Body::OutletDelivery(_)
            | Body::StateCommitment(_)
            | Body::AccessRecorded(_)
            | Body::ErasureDeferred(_)
            | Body::ErasureCarriedOut(_)
            | Body::LogEnded(_)
            | Body::InheritedCollector(_)
            | Body::InheritedPasskey(_) => None,
        })
    }
}
