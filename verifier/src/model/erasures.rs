//! Erasure requests that a hold deferred. Nothing erases them later by itself, so each waits until
//! another signed command covers it.

use std::collections::BTreeSet;
use std::fmt;

use proofline_proofs::{LogEntry, Moment, action_of};
use proofline_proto::v1::{command::Action, entry_core::Body};

/// What a command erases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErasureTarget {
    /// The payloads of a person.
    Person {
        /// Empty if the person has none.
        issuer: String,
        /// As the log spells it.
        subject: String,
    },
    /// Those of whole sessions.
    Sessions(BTreeSet<String>),
    /// Those of one entry.
    Entry {
        /// Its index.
        index: u64,
        /// Its session, if it has one.
        session: Option<String>,
    },
}

/// A deferred erasure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErasureRequest {
    /// The entry that deferred it.
    pub at: Moment,
    /// For sessions: those that are not erased yet, or the last of them.
    pub target: ErasureTarget,
    /// Why it was requested.
    pub ground: String,
    /// The hold that deferred it. Others may cover the payloads too.
    pub hold_id: u64,
    /// The entry that released that hold.
    pub hold_released: Option<Moment>,
    /// The entry that completed the erasure.
    pub erased: Option<Moment>,
}

/// The deferred erasures of a tenant, oldest first.
#[derive(Clone, Debug, Default)]
pub struct ErasureRequests(pub Vec<ErasureRequest>);

impl ErasureRequests {
    /// Adds the tenant's next entry.
    pub fn add(&mut self, entry: &LogEntry) {
        let at = Moment::of(entry);
        let (target, ground) = match action_of(entry) {
            Some(Action::EraseSubject(it)) => {
                let (issuer, subject) = (it.issuer, it.subject);
                (ErasureTarget::Person { issuer, subject }, it.ground)
            }
            Some(Action::ErasePayloads(it)) if it.entry_index == 0 => (
                ErasureTarget::Sessions(it.session_ids.into_iter().collect()),
                it.ground,
            ),
            Some(Action::ErasePayloads(it)) => {
                let (index, session) = (it.entry_index, it.session_ids.into_iter().next());
                (ErasureTarget::Entry { index, session }, it.ground)
            }
            Some(Action::ReleaseHold(release)) => {
                for request in self.0.iter_mut().filter(|it| it.hold_id == release.hold_id) {
                    request.hold_released = Some(at);
                }
                return;
            }
            _ => return,
        };

        if let Body::ErasureDeferred(deferred) = &entry.body {
            self.0.push(ErasureRequest {
                at,
                target,
                ground,
                hold_id: deferred.hold_id,
                hold_released: None,
                erased: None,
            });
            return;
        }
        for request in self.0.iter_mut().filter(|it| it.erased.is_none()) {
            request.erased = request.target.subtract(&target).then_some(at);
        }
    }

    /// Returns the requests that no erasure has covered. Of a repeated one, only the last.
    pub fn waiting(&self) -> impl Iterator<Item = &ErasureRequest> {
        let open = || self.0.iter().filter(|it| it.erased.is_none());
        open().filter(move |it| !open().any(|other| other.at > it.at && other.target == it.target))
    }
}

impl ErasureRequest {
    /// Says what has to happen next.
    #[must_use]
    pub fn next_step(&self) -> String {
        match self.hold_released {
            None => format!("release hold {}, and then erase again", self.hold_id),
            Some(_) => format!("hold {} is released, so erase again", self.hold_id),
        }
    }
}

impl ErasureTarget {
    /// Takes away what was erased, and returns whether that was all.
    fn subtract(&mut self, erased: &Self) -> bool {
        match (self, erased) {
            (Self::Sessions(left), Self::Sessions(erased)) => {
                let is_all = left.is_subset(erased);
                left.retain(|id| is_all || !erased.contains(id));
                is_all
            }
            (Self::Entry { session, .. }, Self::Sessions(erased)) => {
                session.as_ref().is_some_and(|id| erased.contains(id))
            }
            (own, erased) => own == erased,
        }
    }
}

impl fmt::Display for ErasureTarget {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Person { issuer, subject } if issuer.is_empty() => {
                write!(out, "person {subject}")
            }
            Self::Person { issuer, subject } => write!(out, "person {issuer} {subject}"),
            Self::Sessions(ids) => {
                let noun = if ids.len() == 1 {
                    "session"
                } else {
                    "sessions"
                };
                let ids: Vec<_> = ids.iter().map(String::as_str).collect();
                write!(out, "{noun} {}", ids.join(", "))
            }
            Self::Entry { index, .. } => write!(out, "entry {index}"),
        }
    }
}
