//! One entry in its session: `.session-proof`.

use proofline_proto::v1;
use thiserror::Error;

use crate::check::{CheckName, Checklist, EvidenceKind, NotProven, Outcome, Refusal};
use crate::consistency::HeldCheckpoint;
use crate::coordinate::{EntryIndex, SessionPosition, TreeSize};
use crate::entry::{EntryError, LogEntry, SessionLocation, session_hashes};
use crate::evidence::{
    Checked, FormatError, ProvenEntry, begin, decode_file, not_shown_by, part, trust, verify_proven,
};
use crate::hash::ContentHash;
use crate::policy::Policy;
use crate::tree::{PathRoots, TreeError, fold_path, parse_path};

const CHECKS: [CheckName; 6] = [
    CheckName::LastInclusion,
    CheckName::Entries,
    CheckName::SessionIdentity,
    CheckName::SessionOrder,
    CheckName::SessionInclusion,
    CheckName::SessionRoots,
];

/// An error verifying an entry's inclusion in its session.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
enum SessionProofError {
    #[error(transparent)]
    Entry(#[from] EntryError),
    #[error("an entry belongs to no session")]
    NoSession,
    #[error("the entry is of session {entry:?}, the last entry of {last:?}")]
    OtherSession {
        entry: (String, String),
        last: (String, String),
    },
    #[error("the proof names position {named}, the entry {actual}")]
    Position {
        named: SessionPosition,
        actual: SessionPosition,
    },
    #[error("the proof names a session of {named} entries, the last entry is at position {last}")]
    SessionSize {
        named: TreeSize,
        last: SessionPosition,
    },
    #[error(
        "entry {index} at position {position} does not fit the last entry, {last_index} at \
         position {last_position}"
    )]
    Order {
        index: EntryIndex,
        position: SessionPosition,
        last_index: EntryIndex,
        last_position: SessionPosition,
    },
    #[error(transparent)]
    Tree(#[from] TreeError),
    #[error("the path leads to session root {computed}, {named} is committed")]
    Root {
        computed: ContentHash,
        named: ContentHash,
    },
}

impl Refusal for SessionProofError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Entry(error) => error.outcome(),
            Self::Tree(error) => error.outcome(),
            Self::NoSession
            | Self::OtherSession { .. }
            | Self::Position { .. }
            | Self::SessionSize { .. }
            | Self::Order { .. }
            | Self::Root { .. } => Outcome::Failed,
        }
    }
}

/// Checks a `.session-proof` file.
pub fn check_session_proof(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Checked<ProvenEntry> {
    let mut checklist = begin(EvidenceKind::SessionProof, &CHECKS, held);
    checklist.not_proven.push(NotProven::SessionSizeNewest);
    let proven = run_checks(&mut checklist, file, policy, held);
    (checklist, proven)
}

fn run_checks(
    checklist: &mut Checklist,
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Option<ProvenEntry> {
    let (proof, last) = checklist.record(
        CheckName::Format,
        |_| format!("canonical SessionProof, {} bytes", file.len()),
        open(file),
    )?;

    let checkpoint = trust(checklist, &proof.checkpoint, policy, held)?;

    // Only the session's last entry is proven in the log. It commits to the session tree, and the
    // entry is then proven in that tree.
    let included = verify_proven(&last, &checkpoint);
    checklist.record(
        CheckName::LastInclusion,
        |()| format!("entry {} of {}", last.index, checkpoint.size),
        included,
    )?;

    let pair = EntryPair::parse(&proof, &last);
    let pair = checklist.record(
        CheckName::Entries,
        |pair| {
            format!(
                "entries {} and {} are canonical",
                pair.entry.index, pair.last.index
            )
        },
        pair,
    )?;

    // The entry must be of that session, and at the position that the proof names.
    let locations = checklist.record(
        CheckName::SessionIdentity,
        |_| "both entries are of one session".to_owned(),
        pair.locations(),
    )?;
    let order = pair.check_order(&proof, locations);
    checklist.record(
        CheckName::SessionOrder,
        |()| format!("position {} of {}", proof.position, proof.session_size),
        order,
    )?;

    // The path rules out an entry whose core is not in the session at this position.
    let roots = pair.fold(&proof, locations);
    let roots = checklist.record(
        CheckName::SessionInclusion,
        |roots| format!("the path leads to session root {}", roots.whole),
        roots,
    )?;

    // The leaf does not cover the entry's own session root, so that is recomputed from the path.
    // Otherwise those bytes could be forged.
    let own = expect_root(roots.through_leaf, locations.entry.root);
    checklist.record(
        CheckName::SessionRoots,
        |()| "the entry's own session root follows from the path".to_owned(),
        own,
    )?;

    checklist.not_proven.extend(not_shown_by(&pair.entry));
    Some(ProvenEntry {
        checkpoint,
        entry: pair.entry,
    })
}

fn open(file: &[u8]) -> Result<(v1::SessionProof, v1::ProvenEntry), FormatError> {
    let mut proof: v1::SessionProof = decode_file("SessionProof", file)?;
    let last = part(proof.last.take(), "last entry")?;
    Ok((proof, last))
}

/// The entry that the proof is about, and the last one of its session, which commits to it.
struct EntryPair {
    entry: LogEntry,
    last: LogEntry,
}

#[derive(Clone, Copy)]
struct LocationPair<'a> {
    entry: &'a SessionLocation,
    last: &'a SessionLocation,
}

impl EntryPair {
    fn parse(proof: &v1::SessionProof, last: &v1::ProvenEntry) -> Result<Self, SessionProofError> {
        let parsed = LogEntry::parse(&proof.entry).and_then(|entry| {
            let last = LogEntry::parse_at(&last.entry, EntryIndex(last.index))?;
            Ok(Self { entry, last })
        });

        // A forger can add an unknown field too, so the hashes must hold all the same.
        if parsed.as_ref().is_err_and(EntryError::is_later_release)
            && let Some((leaf, _)) = session_hashes(&proof.entry)
            && let Some((_, root)) = session_hashes(&last.entry)
        {
            let position = SessionPosition(proof.position).into();
            let path = parse_path(&proof.session_path)?;
            let roots = fold_path(leaf, position, TreeSize(proof.session_size), &path)?;
            expect_root(roots.whole, root)?;
        }
        Ok(parsed?)
    }

    fn locations(&self) -> Result<LocationPair<'_>, SessionProofError> {
        let (Some(entry), Some(last)) = (&self.entry.session, &self.last.session) else {
            return Err(SessionProofError::NoSession);
        };
        let name =
            |location: &SessionLocation| (location.tenant_id.clone(), location.session_id.clone());
        if name(entry) == name(last) {
            Ok(LocationPair { entry, last })
        } else {
            Err(SessionProofError::OtherSession {
                entry: name(entry),
                last: name(last),
            })
        }
    }

    fn check_order(
        &self,
        proof: &v1::SessionProof,
        locations: LocationPair<'_>,
    ) -> Result<(), SessionProofError> {
        let position = locations.entry.position;
        let last_position = locations.last.position;
        if proof.position != position.0 {
            return Err(SessionProofError::Position {
                named: SessionPosition(proof.position),
                actual: position,
            });
        }

        // The size of the session tree must come from the proven entry: a path may verify at
        // several sizes.
        if proof.session_size.checked_sub(1) != Some(last_position.0) {
            return Err(SessionProofError::SessionSize {
                named: TreeSize(proof.session_size),
                last: last_position,
            });
        }

        // Positions in a session rise with the indexes in the log.
        if position.cmp(&last_position) != self.entry.index.cmp(&self.last.index)
            || position > last_position
        {
            return Err(SessionProofError::Order {
                index: self.entry.index,
                position,
                last_index: self.last.index,
                last_position,
            });
        }
        Ok(())
    }

    fn fold(
        &self,
        proof: &v1::SessionProof,
        locations: LocationPair<'_>,
    ) -> Result<PathRoots<ContentHash>, SessionProofError> {
        let path = parse_path(&proof.session_path)?;
        let roots = fold_path(
            self.entry.session_leaf,
            locations.entry.position.into(),
            TreeSize(proof.session_size),
            &path,
        )?;
        expect_root(roots.whole, locations.last.root)?;
        Ok(roots)
    }
}

fn expect_root(computed: ContentHash, named: ContentHash) -> Result<(), SessionProofError> {
    if computed == named {
        Ok(())
    } else {
        Err(SessionProofError::Root { computed, named })
    }
}
