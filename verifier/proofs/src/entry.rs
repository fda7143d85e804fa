//! Parsing of log entries, which must be canonically encoded.

use proofline_proto::{feature::Feature, later, v1};
use thiserror::Error;
use v1::{command::Action, entry_core::Body};

use crate::canonical::{CanonicalError, Understood, decode_known};
use crate::check::{Outcome, Refusal};
use crate::coordinate::{EntryIndex, SessionPosition};
use crate::hash::{ContentHash, TreeHash};
use crate::tree::{TreeError, parse_hash};

/// Longest entry, in bytes: entry bundles of tlog-tiles carry 16-bit lengths.
pub const ENTRY_BYTES_MAX: usize = 65_535;

/// An entry is malformed, or inconsistent with its index.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EntryError {
    /// Longer than [`ENTRY_BYTES_MAX`].
    #[error("the entry has {bytes} bytes, the limit is {ENTRY_BYTES_MAX}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// Not the canonical encoding of a message of this version.
    #[error(transparent)]
    Canonical(#[from] CanonicalError),
    /// No body that this version knows.
    #[error("the entry has no body of this version")]
    NoBody,
    /// The index in the entry differs from its actual index.
    #[error("the entry names index {named}, but is at index {actual}")]
    Index {
        /// In the entry.
        named: EntryIndex,
        /// The actual index.
        actual: EntryIndex,
    },
    #[error("the entry has a session without a root of it, or a root without a session")]
    SessionRootPresence,
    /// The session root is malformed.
    #[error("the session root: {0}")]
    SessionRoot(#[source] TreeError),
}

impl EntryError {
    /// Returns whether the entry has a field, a kind, a verdict or an apply version that this
    /// release does not know. Only its inclusion in a log shows that a later release wrote it.
    pub fn is_later_release(&self) -> bool {
        matches!(self, Self::Canonical(error) if error.is_later_release())
    }

    pub fn later_release() -> Self {
        CanonicalError::later_release("the entry").into()
    }
}

impl Refusal for EntryError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::TooLong { .. } | Self::Canonical(_) | Self::NoBody => Outcome::NotChecked,
            Self::Index { .. } | Self::SessionRootPresence | Self::SessionRoot(_) => {
                Outcome::Failed
            }
        }
    }
}

/// An entry's session, and its position there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionLocation {
    /// Tenant of the session.
    pub tenant_id: String,
    /// The session, within its tenant.
    pub session_id: String,
    /// Zero-based position of the entry.
    pub position: SessionPosition,
    /// Whether the session has no earlier entry, in this log or another.
    pub is_first: bool,
    /// Root of the session tree after this entry, as the entry says.
    pub root: ContentHash,
}

/// A parsed entry. Its inclusion in a log is not verified.
#[derive(Clone, Debug, PartialEq)]
pub struct LogEntry {
    /// Index that the entry names.
    pub index: EntryIndex,
    /// Time of the commit, in nanoseconds since the Unix epoch.
    pub committed_unix_ns: u64,
    /// Its session and position, if it has a session.
    pub session: Option<SessionLocation>,
    /// Leaf of the entry in the session tree.
    pub session_leaf: ContentHash,
    /// The ledger's decision about an event.
    pub decision: Option<v1::Decision>,
    /// The committed body.
    pub body: Body,
    /// The recorded event, when the body is one.
    pub event: Option<v1::Event>,
}

impl LogEntry {
    /// Parses the exact bytes of an entry, of its core, and of the event in it.
    pub fn parse(bytes: &[u8]) -> Result<Self, EntryError> {
        match Self::parse_known(bytes)? {
            (entry, Understood::Fully) => Ok(entry),
            (_, Understood::InPart) => Err(EntryError::later_release()),
        }
    }

    /// Like [`Self::parse`], but passes over what a later release has added to a known kind of
    /// entry. It is for readers that check single fields, and conclude nothing from an absence.
    pub fn parse_known(bytes: &[u8]) -> Result<(Self, Understood), EntryError> {
        if bytes.len() > ENTRY_BYTES_MAX {
            return Err(EntryError::TooLong { bytes: bytes.len() });
        }

        // Protobuf decoders skip unknown fields and accept several encodings of one value.
        // Requiring the canonical one at every layer rules out hashed bytes that this parser
        // ignores, or that another parser reads differently.
        let (entry, of_entry) = decode_known::<v1::Entry>("Entry", bytes)?;
        let (core, of_core) = decode_known::<v1::EntryCore>("EntryCore", &entry.core)?;
        let body = core.body.ok_or_else(|| match of_core {
            Understood::Fully => EntryError::NoBody,
            Understood::InPart => EntryError::later_release(),
        })?;
        let event = match &body {
            Body::Event(recorded) => Some(decode_known("Event", &recorded.event)?),
            Body::Genesis(_)
            | Body::Command(_)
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

        let (mut event, of_event): (Option<v1::Event>, _) = event.unzip();
        if let Some(Err(error)) = event.as_mut().map(v1::Event::unpack_accesses) {
            let reason = error.to_string();
            return Err(CanonicalError::Unreadable {
                message: "Event",
                reason,
            }
            .into());
        }

        let verdict = core.decision.as_ref().map_or(0, |it| it.verdict);
        let understood = if v1::Verdict::try_from(verdict).is_err() || is_later_body(&body, bytes) {
            Understood::InPart
        } else {
            of_entry.max(of_core).max(of_event.unwrap_or(of_core))
        };

        let parsed = Self {
            index: EntryIndex(core.index),
            committed_unix_ns: core.committed_unix_ns,
            session: parse_session(core.session, &entry.session_root)?,
            // The leaf covers only the core, because the rest of the entry is the session root,
            // which is computed from this leaf.
            session_leaf: ContentHash::leaf(&entry.core),
            decision: core.decision,
            body,
            event,
        };
        Ok((parsed, understood))
    }

    /// If the entry is a duplicate report of a call, returns the index of the first report.
    pub fn same_call_as(&self) -> Option<EntryIndex> {
        self.decision
            .as_ref()
            .map(|decision| EntryIndex(decision.same_call_as))
            .filter(|index| index.0 != 0)
    }

    /// Returns the agent that an event names; empty if it names none.
    pub fn agent_id(&self) -> &str {
        self.attribution()
            .and_then(|attribution| attribution.agent.as_ref())
            .map_or("", |agent| &agent.agent_id)
    }

    /// Returns the credential of an event: its own, or else its session's.
    pub fn credential_id(&self) -> Option<&str> {
        let own = self
            .attribution()
            .and_then(|attribution| attribution.credential.as_ref())
            .map(|credential| credential.credential_id.as_str());
        own.into_iter()
            .chain(
                self.decision
                    .as_ref()
                    .map(|decision| decision.credential_id.as_str()),
            )
            .find(|id| !id.is_empty())
    }

    /// Returns the purposes of an event: its session's, and the one that it names.
    pub fn purpose_ids(&self) -> impl Iterator<Item = &str> {
        let own = self
            .attribution()
            .map(|attribution| attribution.purpose_id.as_str());
        self.decision
            .as_ref()
            .map(|decision| decision.purpose_id.as_str())
            .into_iter()
            .chain(own)
            .filter(|id| !id.is_empty())
    }

    fn attribution(&self) -> Option<&v1::Attribution> {
        self.event.as_ref()?.attribution.as_ref()
    }

    /// Parses an entry and checks that it names the index at which it was found, so that later
    /// checks can rely on [`Self::index`].
    pub fn parse_at(bytes: &[u8], index: EntryIndex) -> Result<Self, EntryError> {
        Self::parse(bytes)?.found_at(index)
    }

    /// Like [`Self::parse_at`], for the readers of [`Self::parse_known`].
    pub fn parse_known_at(bytes: &[u8], index: EntryIndex) -> Result<Self, EntryError> {
        Self::parse_known(bytes)?.0.found_at(index)
    }

    fn found_at(self, index: EntryIndex) -> Result<Self, EntryError> {
        if self.index == index {
            Ok(self)
        } else {
            Err(EntryError::Index {
                named: self.index,
                actual: index,
            })
        }
    }
}

/// Returns whether a command has something unknown in it, or a later apply version begins, under
/// which known fields may mean something else.
fn is_later_body(body: &Body, entry: &[u8]) -> bool {
    let version = match body {
        Body::Genesis(genesis) => genesis.apply_version,
        Body::Command(signed) => match signed.decode_action() {
            Ok(Action::RaiseApplyVersion(raise)) => raise.to,
            Ok(_) | Err(_) => 0,
        },
        Body::ErasureDeferred(_) | Body::ErasureCarriedOut(_) => 0,
        _ => return false,
    };
    version > Feature::NEWEST_VERSION || later::has_unknown_field("Entry", entry)
}

/// Returns an entry's leaf in its session's tree, and the root that it names, whatever its kind.
pub(crate) fn session_hashes(entry: &[u8]) -> Option<(ContentHash, ContentHash)> {
    let entry: v1::Entry = prost::Message::decode(entry).ok()?;
    let root = parse_hash(&entry.session_root).ok()?;
    Some((ContentHash::leaf(&entry.core), root))
}

/// Returns the session's part in an earlier log that this encoded entry continues.
pub fn continued_by(entry: &[u8]) -> Option<v1::EarlierSession> {
    let entry: v1::Entry = prost::Message::decode(entry).ok()?;
    let core: v1::EntryCore = prost::Message::decode(entry.core).ok()?;
    core.session?.continues.map(|earlier| *earlier)
}

fn parse_session(
    session: Option<v1::SessionPosition>,
    root: &[u8],
) -> Result<Option<SessionLocation>, EntryError> {
    match session {
        None if root.is_empty() => Ok(None),
        Some(session) if !root.is_empty() => Ok(Some(SessionLocation {
            tenant_id: session.tenant_id,
            session_id: session.session_id,
            position: SessionPosition(session.position),
            is_first: session.position == 0 && session.continues.is_none(),
            root: parse_hash(root).map_err(EntryError::SessionRoot)?,
        })),
        None | Some(_) => Err(EntryError::SessionRootPresence),
    }
}
