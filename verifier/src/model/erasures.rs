//! Erasure requests that a hold deferred. The ledger carries out a standing one when its last hold
//! ends. Any other waits until another signed command covers it.

use std::collections::BTreeSet;
use std::fmt;

use proofline_proofs::{LogEntry, Moment, action_of};
use proofline_proto::v1::{self, command::Action, entry_core::Body};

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
    /// Whether the ledger carries it out by itself. A loss ends that.
    pub is_standing: bool,
    /// The entry that withdrew it.
    pub withdrawn: Option<Moment>,
}

/// The deferred erasures of a tenant, oldest first.
#[derive(Clone, Debug, Default)]
pub struct ErasureRequests(pub Vec<ErasureRequest>);

impl ErasureRequests {
    /// Adds the tenant's next entry.
    pub fn add(&mut self, entry: &LogEntry) {
        let at = Moment::from_entry(entry);
        match (&entry.body, action_of(entry)) {
            (Body::ErasureDeferred(deferred), Some(action)) => {
                let is_standing = action.is_standing_erasure();
                self.0
                    .extend(order_of(action).map(|(target, ground)| ErasureRequest {
                        at,
                        target,
                        ground,
                        hold_id: deferred.hold_id,
                        hold_released: None,
                        erased: None,
                        is_standing,
                        withdrawn: None,
                    }));
            }
            (Body::ErasureCarriedOut(done), _) => {
                let order = self.0.iter().find(|it| it.at.index == done.order_index);
                if let Some(target) = order.map(|it| it.target.clone()) {
                    self.erase(&target, done.order_index, at);
                }
            }
            (Body::Containment(change), _) => self.release(change.released_hold_id, at),
            (Body::Genesis(genesis), _) if follows_loss(genesis) => {
                self.0.iter_mut().for_each(|it| it.is_standing = false);
            }
            (_, Some(Action::ReleaseHold(release))) => self.release(release.hold_id, at),
            (_, Some(Action::WithdrawErasure(withdrawal))) => {
                let is_named = |it: &&mut ErasureRequest| it.at.index == withdrawal.order_index;
                self.open()
                    .filter(is_named)
                    .for_each(|it| it.withdrawn = Some(at));
            }
            (_, action) => {
                if let Some((target, _)) = action.and_then(order_of) {
                    self.erase(&target, at.index, at);
                }
            }
        }
    }

    /// Returns the requests that were neither covered by an erasure nor withdrawn. Of a repeated one
    /// that needs new signatures, only the last.
    pub fn waiting(&self) -> impl Iterator<Item = &ErasureRequest> {
        let open = || self.0.iter().filter(|it| it.is_open());
        open().filter(move |it| {
            it.is_standing || !open().any(|other| other.at > it.at && other.target == it.target)
        })
    }

    fn open(&mut self) -> impl Iterator<Item = &mut ErasureRequest> {
        self.0.iter_mut().filter(|it| it.is_open())
    }

    fn release(&mut self, hold_id: u64, at: Moment) {
        for request in self.0.iter_mut().filter(|it| it.hold_id == hold_id) {
            request.hold_released = Some(at);
        }
    }

    /// Applies an erasure that was signed in the entry `order`. A later request asks for more.
    fn erase(&mut self, target: &ErasureTarget, order: u64, at: Moment) {
        for request in self.open().filter(|it| it.at.index <= order) {
            request.erased = request.target.subtract(target).then_some(at);
        }
    }
}

/// Returns the target and the ground of an erasure.
fn order_of(action: Action) -> Option<(ErasureTarget, String)> {
    Some(match action {
        Action::EraseSubject(it) => {
            let (issuer, subject) = (it.issuer, it.subject);
            (ErasureTarget::Person { issuer, subject }, it.ground)
        }
        Action::ErasePayloads(it) if it.entry_index == 0 => (
            ErasureTarget::Sessions(it.session_ids.into_iter().collect()),
            it.ground,
        ),
        Action::ErasePayloads(it) => {
            let (index, session) = (it.entry_index, it.session_ids.into_iter().next());
            (ErasureTarget::Entry { index, session }, it.ground)
        }
        _ => return None,
    })
}

fn follows_loss(genesis: &v1::Genesis) -> bool {
    let before = genesis.predecessor.as_ref();
    before.is_some_and(|before| before.loss().is_some())
}

impl ErasureRequest {
    /// Says what has to happen next.
    pub fn next_step(&self) -> String {
        match self.hold_released {
            None if self.is_standing => {
                format!(
                    "the ledger erases it once hold {} and any other has ended",
                    self.hold_id
                )
            }
            Some(_) if self.is_standing => {
                "the ledger erases it once the remaining holds have ended".to_owned()
            }
            None => format!("release hold {}, and then erase again", self.hold_id),
            Some(_) => format!("hold {} is released, so erase again", self.hold_id),
        }
    }

    fn is_open(&self) -> bool {
        self.erased.is_none() && self.withdrawn.is_none()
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
