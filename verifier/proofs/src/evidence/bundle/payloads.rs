//! Verifies the payloads of an evidence file: included content matches its commitment, and claimed
//! erasures were ordered.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::{content, v1};
use thiserror::Error;
use v1::command::Action;
use v1::disclosed_payload::State;
use v1::entry_core::Body;

use super::archive::ArchiveError;
use super::members::{BundleMembers, PayloadId, content_name};
use crate::check::{Outcome, Refusal};
use crate::completeness::action_of;
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;
use crate::evidence::{FormatError, decode_file};
use crate::payload::{DataSubject, PayloadMismatch, verify_payload};

/// Maximum number of payloads that a report lists; the rest are counted.
const NAMED_MAX: usize = 100;

/// The payloads of a file do not match its entries.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum PayloadError {
    #[error("payloads.binpb: {0}")]
    Format(#[from] FormatError),
    #[error(transparent)]
    Unpack(#[from] ArchiveError),
    #[error("payloads.binpb does not name each payload once, by entry and digest")]
    Order,
    #[error("entry {0}: a payload is named that no event of the answer commits to")]
    Stray(EntryIndex),
    #[error("{0:?} is the content of a payload that payloads.binpb does not list as included")]
    StrayContent(String),
    #[error("entry {index}: the content of a payload is missing")]
    NoContent { index: EntryIndex },
    #[error("entry {index}: {source}")]
    Mismatch {
        index: EntryIndex,
        source: PayloadMismatch,
    },
    #[error(
        "entry {index}: a payload is said to be erased at index {by}, and the file holds no \
         erasure there"
    )]
    NoErasure { index: EntryIndex, by: EntryIndex },
    #[error(
        "entry {index}: a payload is said to be erased at index {by}, and that erasure is about \
         another subject or tenant"
    )]
    OtherSubject { index: EntryIndex, by: EntryIndex },
    #[error(
        "entry {index}: a payload is said to be erased at index {by}, and that erasure is about \
         other sessions, entries or payloads"
    )]
    OtherPayloads { index: EntryIndex, by: EntryIndex },
    #[error(
        "entry {index}: a payload is said to be erased at index {by}, before it was committed to"
    )]
    ErasedBefore { index: EntryIndex, by: EntryIndex },
    #[error(
        "entry {index}: the event names no data subject for the payload, so no erasure can apply \
         to it"
    )]
    NoSubject { index: EntryIndex },
}

impl Refusal for PayloadError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Format(error) => error.outcome(),
            Self::Unpack(_)
            | Self::Mismatch {
                source: PayloadMismatch::Algorithm,
                ..
            } => Outcome::NotChecked,
            Self::Order
            | Self::Stray(_)
            | Self::StrayContent(_)
            | Self::NoContent { .. }
            | Self::Mismatch { .. }
            | Self::NoErasure { .. }
            | Self::OtherSubject { .. }
            | Self::OtherPayloads { .. }
            | Self::ErasedBefore { .. }
            | Self::NoSubject { .. } => Outcome::Failed,
        }
    }
}

/// What a proven command erased.
enum Erasure {
    Subject(DataSubject),
    Payloads(v1::ErasePayloads),
}

/// Verifies the payloads that a file discloses.
pub(super) struct PayloadVerifier {
    listed: BTreeMap<PayloadId, State>,
    /// By the entry that carried it out: the entry with its signed command, and what that names.
    erasures: BTreeMap<EntryIndex, (EntryIndex, Erasure)>,
    named: Vec<(EntryIndex, String, PayloadStatus)>,
    /// Payloads whose content is in the file.
    pub(super) given: u64,
    /// Payloads that were erased.
    pub(super) erased: u64,
    /// Payloads of which the file has neither.
    pub(super) missing: u64,
}

impl PayloadVerifier {
    /// Reads the file's payload list, and the erasures among its proven commands.
    pub(super) fn open<'a>(
        members: &BundleMembers<'_>,
        commands: impl Iterator<Item = &'a LogEntry>,
    ) -> Result<Self, PayloadError> {
        let list: v1::PayloadList = match members.read("payloads.binpb")? {
            Some(bytes) => decode_file("PayloadList", &bytes)?,
            None => v1::PayloadList::default(),
        };

        let mut listed = BTreeMap::new();
        for payload in list.payloads {
            let id = (EntryIndex(payload.index), payload.digest);
            let state = payload.state.ok_or(PayloadError::Order)?;
            if listed.last_key_value().is_some_and(|(last, _)| *last >= id) {
                return Err(PayloadError::Order);
            }
            listed.insert(id, state);
        }

        let is_given = |id: &&PayloadId| matches!(listed.get(*id), Some(State::Salt(_)));
        if let Some(stray) = members.contents.iter().find(|id| !is_given(id)) {
            return Err(PayloadError::StrayContent(content_name(stray)));
        }

        Ok(Self {
            listed,
            erasures: erasures(commands),
            named: Vec::new(),
            given: 0,
            erased: 0,
            missing: 0,
        })
    }

    /// Checks the disclosed payloads of one entry of the answer.
    pub(super) fn check(
        &mut self,
        members: &BundleMembers<'_>,
        entry: &LogEntry,
    ) -> Result<(), PayloadError> {
        let Some(event) = &entry.event else {
            return Ok(());
        };
        let index = entry.index;

        let mut digests = BTreeSet::new();
        for commitment in event
            .payloads
            .iter()
            .filter(|commitment| digests.insert(commitment.digest.clone()))
        {
            let id = (index, commitment.digest.clone());
            let status = match self.listed.remove(&id) {
                None => {
                    self.missing += 1;
                    continue;
                }
                Some(State::Salt(salt)) => {
                    let content = members
                        .read(&content_name(&id))?
                        .ok_or(PayloadError::NoContent { index })?;
                    // The entry commits to a salted digest, which rules out any other content.
                    verify_payload(commitment, &salt, &content)
                        .map_err(|source| PayloadError::Mismatch { index, source })?;
                    self.given += 1;
                    PayloadStatus::Given {
                        bytes: content.len(),
                    }
                }
                Some(State::ErasedBy(by)) => {
                    self.check_erased(index, EntryIndex(by), event, commitment)?;
                    self.erased += 1;
                    PayloadStatus::ErasedBy(EntryIndex(by))
                }
            };

            if self.named.len() < NAMED_MAX {
                self.named.push((index, commitment.name.clone(), status));
            }
        }
        Ok(())
    }

    /// Checks that the proven command at `by` erases this payload. Otherwise an exporter could
    /// withhold a payload and call it erased.
    fn check_erased(
        &self,
        index: EntryIndex,
        by: EntryIndex,
        event: &v1::Event,
        commitment: &v1::Commitment,
    ) -> Result<(), PayloadError> {
        let found = self.erasures.get(&by);
        let (order, erasure) = found.ok_or(PayloadError::NoErasure { index, by })?;
        match erasure {
            Erasure::Subject(erased) => {
                let subject = DataSubject::from_event(event, commitment)
                    .ok_or(PayloadError::NoSubject { index })?;
                // A commitment that names owners has the initiator as its data subject.
                let is_owner = |owner| {
                    *erased
                        == DataSubject {
                            subject: owner,
                            ..subject.clone()
                        }
                };
                if *erased != subject && !content::owners(commitment).any(is_owner) {
                    return Err(PayloadError::OtherSubject { index, by });
                }
            }
            Erasure::Payloads(erased) => {
                let is_in_session = event
                    .session
                    .as_ref()
                    .is_some_and(|session| erased.session_ids.contains(&session.session_id));
                let is_quote = erased.quotes.iter().any(|quote| {
                    quote.session_id == event.session_id() && quote.digest == commitment.digest
                });
                let is_same_content =
                    is_quote || (is_in_session && erased.digests.contains(&commitment.digest));
                let is_named = if erased.entry_index == 0 {
                    is_in_session
                } else {
                    is_same_content || erased.entry_index == index.0
                };

                if erased.tenant_id != event.tenant_id || !is_named {
                    return Err(PayloadError::OtherPayloads { index, by });
                }
                // It stays erased when the call is repeated afterwards.
                if is_same_content {
                    return Ok(());
                }
            }
        }

        // Apart from that case, an erasure applies only to what was committed before its order.
        if *order > index {
            Ok(())
        } else {
            Err(PayloadError::ErasedBefore { index, by })
        }
    }

    /// Checks that every listed payload belongs to an entry of the answer.
    pub(super) fn end(&self) -> Result<(), PayloadError> {
        self.listed
            .first_key_value()
            .map_or(Ok(()), |((index, _), _)| Err(PayloadError::Stray(*index)))
    }

    pub(super) fn into_list(self) -> PayloadList {
        PayloadList {
            total: self.given + self.erased,
            first: self.named,
        }
    }
}

/// The payloads that a file has, or shows as erased.
#[derive(Clone, Debug)]
pub struct PayloadList {
    /// The first ones, each with its entry and its name.
    pub first: Vec<(EntryIndex, String, PayloadStatus)>,
    /// How many there are.
    pub total: u64,
}

/// What a file proves of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadStatus {
    /// The content is the one that its entry commits to.
    Given {
        /// Its size.
        bytes: usize,
    },
    /// This entry ordered its erasure.
    ErasedBy(EntryIndex),
}

/// Finds the erasures that were carried out. A deferred one needs both its standing order and the
/// entry that carried it out.
fn erasures<'a>(
    commands: impl Iterator<Item = &'a LogEntry>,
) -> BTreeMap<EntryIndex, (EntryIndex, Erasure)> {
    let entries: BTreeMap<_, _> = commands.map(|entry| (entry.index, entry)).collect();
    let carried_out = |entry: &LogEntry| {
        let (order, action) = match &entry.body {
            Body::Command(_) => (entry.index, action_of(entry)?),
            Body::ErasureCarriedOut(done) if done.order_index < entry.index.0 => {
                let order = entries.get(&EntryIndex(done.order_index))?;
                (
                    order.index,
                    action_of(order).filter(Action::is_standing_erasure)?,
                )
            }
            _ => return None,
        };

        let erasure = match action {
            Action::EraseSubject(it) => Erasure::Subject(DataSubject::erased_by(&it)),
            Action::ErasePayloads(it) => Erasure::Payloads(it),
            _ => return None,
        };
        Some((entry.index, (order, erasure)))
    };
    entries.values().copied().filter_map(carried_out).collect()
}
