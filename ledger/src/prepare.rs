//! Parses a group and verifies its signatures. This work is expensive and a pure function of the
//! bytes, so it runs in parallel before the serial apply. Nothing here reads replicated state.
//!
//! Events are decoded by the apply that decides on them. Decoding them earlier on another thread
//! would cause cache misses and cross-thread deallocation.

pub(crate) mod event_buffer;
mod node_records;
pub(crate) mod versions;

use proofline_proto::{logs, peer, v1};
use prost::Message;
use prost::bytes::Bytes;

use crate::crypto::frontier::Frontier;
use crate::crypto::hash::{ContentHash, Hash, TreeHash, batch_digest};
use crate::ids::{Epoch, Lane, Sequence, UnixNanos};
use crate::limits::{
    AUTHENTICATOR_DATA_BYTES_MAX, BATCH_BYTES_MAX, BATCH_EVENTS_MAX, CLIENT_DATA_BYTES_MAX,
    COMMAND_BYTES_MAX, LANES_MAX, SIGNER_ID_BYTES_MAX,
};
use crate::model::event::{EventRejection, is_identifier};
use crate::model::refusal::Refusal;
use crate::signed::{self, SignatureCheck};
use crate::storage::row::{self, BATCH_GROUP_EVENTS};

/// One parsed Raft entry. Parsing is total: unreadable input becomes an item that will be refused.
#[derive(Clone, Debug)]
pub struct PreparedGroup {
    /// The time that the leader proposed.
    pub proposed: UnixNanos,
    /// The items, in order.
    pub items: Vec<PreparedItem>,
}

/// One submission of a group.
#[derive(Clone, Debug)]
pub enum PreparedItem {
    /// A collector's batch.
    Batch(PreparedBatch),
    /// A collector opens a lane.
    OpenLane(PreparedOpenLane),
    /// An operator's command.
    Command(PreparedCommand),
    /// The first entry.
    Genesis(Box<v1::Genesis>),
    /// A signed note to publish.
    Checkpoint(Bytes),
    /// A delivery result.
    Delivery(PreparedDelivery),
    /// A state commitment.
    Commitment(PreparedCommitment),
    /// An evidence access.
    Access(PreparedAccess),
    /// Unreadable or not authentic: refused regardless of state.
    Refused(Refusal),
}

/// A batch whose signature was checked.
#[derive(Clone, Debug)]
pub struct PreparedBatch {
    log: u32,
    pub(crate) statement: v1::BatchStatement,
    pub(crate) lane: Lane,
    pub(crate) epoch: Epoch,
    pub(crate) sequence: Sequence,
    pub(crate) previous: Hash,
    pub(crate) digest: Hash,
    pub(crate) events: Vec<PreparedEvent>,
    /// See [`crate::storage::row::StatementRow::group_roots`].
    pub(crate) group_roots: Vec<u8>,
}

/// One event of a batch.
#[derive(Clone, Debug)]
pub(crate) struct PreparedEvent {
    pub(crate) leaf: Hash,
    pub(crate) bytes: u64,
    /// The exact bytes, or the reason why it was originally rejected.
    pub(crate) exact: Result<Bytes, EventRejection>,
    /// The session that its rejection names.
    pub(crate) rejected_session: Option<Box<v1::SessionRef>>,
    /// Where the leader found a secret or an address, if that was the reason.
    pub(crate) private_field: String,
}

/// An opening whose signature was checked.
#[derive(Clone, Debug)]
pub struct PreparedOpenLane {
    pub(crate) log: u32,
    pub(crate) request: v1::SignedOpenLane,
    pub(crate) lane: Lane,
}

/// A command whose signatures were checked.
#[derive(Clone, Debug)]
pub struct PreparedCommand {
    pub(crate) signed: v1::SignedCommand,
    pub(crate) action: v1::command::Action,
}

/// A delivery whose signature was checked.
#[derive(Clone, Debug)]
pub struct PreparedDelivery {
    log: u32,
    pub(crate) delivery: v1::OutletDelivery,
}

/// A well-formed state commitment. It is unsigned, because each node can verify it.
#[derive(Clone, Debug)]
pub struct PreparedCommitment {
    pub(crate) commitment: v1::StateCommitment,
}

/// An access whose signature was checked.
#[derive(Clone, Debug)]
pub struct PreparedAccess {
    log: u32,
    pub(crate) access: v1::AccessRecorded,
}

impl PreparedGroup {
    /// Returns whether all signatures were checked for this log of the ledger. If not, the log
    /// changed meanwhile: decode the group again.
    pub fn is_for(&self, origin: &str) -> bool {
        let log = logs::number(origin);
        self.items.iter().all(|item| match item {
            PreparedItem::Batch(prepared) => prepared.log == log,
            PreparedItem::OpenLane(prepared) => prepared.log == log,
            PreparedItem::Delivery(prepared) => prepared.log == log,
            PreparedItem::Access(prepared) => prepared.log == log,
            PreparedItem::Command(prepared) => prepared.signed.origin == origin,
            PreparedItem::Refused(Refusal::Forged { origin: checked }) => checked == origin,
            PreparedItem::Genesis(_)
            | PreparedItem::Checkpoint(_)
            | PreparedItem::Commitment(_)
            | PreparedItem::Refused(_) => true,
        })
    }

    /// Parses the exact bytes of a `Group` for the ledger `origin`.
    pub fn decode(bytes: &Bytes, origin: &str) -> Self {
        match peer::Group::decode(bytes.clone()) {
            Ok(group) => Self {
                proposed: UnixNanos(group.proposed_unix_ns),
                items: check_together(group.items, origin),
            },
            Err(_) => Self {
                proposed: UnixNanos(0),
                items: vec![PreparedItem::Refused(Refusal::Malformed("group"))],
            },
        }
    }
}

/// A partly prepared item of a group.
enum ParsedItem {
    Done(PreparedItem),
    Signed(SignedBatch),
}

/// Parses a group's items and batch-verifies their batch signatures, which takes half the time of
/// checking each. On failure, falls back to individual checks.
fn check_together(items: Vec<peer::Item>, origin: &str) -> Vec<PreparedItem> {
    let parsed: Vec<ParsedItem> = items
        .into_iter()
        .map(|item| ParsedItem::new(item, origin))
        .collect();

    let claims = parsed.iter().filter_map(|parsed| match parsed {
        ParsedItem::Signed(batch) => Some(batch.claim()),
        ParsedItem::Done(_) => None,
    });
    let together = signed::check_together(&claims.collect::<Vec<_>>());

    let item = |parsed| match (parsed, together) {
        (ParsedItem::Done(item), _) => item,
        (ParsedItem::Signed(batch), SignatureCheck::Authentic) => {
            PreparedItem::Batch(batch.authentic())
        }
        (ParsedItem::Signed(batch), SignatureCheck::Forged) => batch
            .check(origin)
            .map_or_else(PreparedItem::Refused, PreparedItem::Batch),
    };
    parsed.into_iter().map(item).collect()
}

impl ParsedItem {
    fn new(item: peer::Item, origin: &str) -> Self {
        match item.item {
            Some(peer::item::Item::Batch(batch)) => SignedBatch::parse(batch, Vec::new(), origin)
                .map_or_else(
                    |refusal| Self::Done(PreparedItem::Refused(refusal)),
                    Self::Signed,
                ),
            other => Self::Done(PreparedItem::new(peer::Item { item: other }, origin)),
        }
    }
}

/// A batch that is well-formed, with what its signature covers.
struct SignedBatch {
    batch: PreparedBatch,
    message: Vec<u8>,
}

impl SignedBatch {
    fn parse(
        batch: v1::Batch,
        withheld: Vec<peer::WithheldEvent>,
        origin: &str,
    ) -> Result<Self, Refusal> {
        let size = batch.events.iter().map(Bytes::len).sum::<usize>();
        limit("events in the batch", batch.events.len(), BATCH_EVENTS_MAX)?;
        limit("bytes of events in the batch", size, BATCH_BYTES_MAX)?;

        let leaves = ContentHash::leaves(&batch.events);
        let mut events: Vec<_> = batch
            .events
            .into_iter()
            .zip(leaves)
            .map(|(exact, leaf)| PreparedEvent::from_exact(exact, leaf))
            .collect();
        for event in withheld {
            let slot = events.get_mut(event.offset as usize);
            *slot.ok_or(Refusal::Malformed("offset of a withheld event"))? =
                PreparedEvent::withheld(event)?;
        }

        let event_count =
            u32::try_from(events.len()).map_err(|_| Refusal::Malformed("event count"))?;
        let statement = v1::BatchStatement {
            public_key: batch.public_key,
            collector_id: batch.collector_id,
            lane: batch.lane,
            epoch: batch.epoch,
            sequence: batch.sequence,
            previous: batch.previous,
            event_count,
            events_root: events_root(&events).0.to_vec(),
            signature: batch.signature,
        };
        Self::new(statement, events, origin)
    }

    fn new(
        statement: v1::BatchStatement,
        events: Vec<PreparedEvent>,
        origin: &str,
    ) -> Result<Self, Refusal> {
        let batch = PreparedBatch::unchecked(statement, events, logs::number(origin))?;
        let message = batch.signed_bytes(origin)?;
        Ok(Self { batch, message })
    }

    fn claim(&self) -> signed::Claim<'_> {
        let statement = &self.batch.statement;
        signed::Claim {
            public_key: &statement.public_key,
            message: &self.message,
            signature: &statement.signature,
        }
    }

    fn check(self, origin: &str) -> Result<PreparedBatch, Refusal> {
        match self.claim().check() {
            SignatureCheck::Authentic => Ok(self.authentic()),
            SignatureCheck::Forged => Err(Refusal::Forged {
                origin: origin.to_owned(),
            }),
        }
    }

    fn authentic(self) -> PreparedBatch {
        PreparedBatch {
            digest: batch_digest(&self.message),
            ..self.batch
        }
    }
}

impl PreparedItem {
    /// Parses one item for the ledger `origin`.
    pub fn new(item: peer::Item, origin: &str) -> Self {
        use peer::item::Item;
        match item.item {
            Some(Item::Batch(batch)) => {
                PreparedBatch::new(batch, origin).map_or_else(Self::Refused, Self::Batch)
            }
            Some(Item::CheckedBatch(peer::CheckedBatch { batch, withheld })) => {
                SignedBatch::parse(batch.unwrap_or_default(), withheld, origin)
                    .and_then(|batch| batch.check(origin))
                    .map_or_else(Self::Refused, Self::Batch)
            }
            Some(Item::OpenLane(open)) => {
                PreparedOpenLane::new(open, origin).map_or_else(Self::Refused, Self::OpenLane)
            }
            Some(Item::Command(command)) => {
                PreparedCommand::new(command, origin).map_or_else(Self::Refused, Self::Command)
            }
            Some(Item::Genesis(genesis)) => Self::Genesis(Box::new(genesis)),
            Some(Item::Checkpoint(note)) => Self::Checkpoint(note.into()),
            Some(Item::Delivery(delivery)) => {
                PreparedDelivery::new(delivery, origin).map_or_else(Self::Refused, Self::Delivery)
            }
            Some(Item::Commitment(commitment)) => {
                PreparedCommitment::new(commitment).map_or_else(Self::Refused, Self::Commitment)
            }
            Some(Item::Access(access)) => {
                PreparedAccess::new(access, origin).map_or_else(Self::Refused, Self::Access)
            }
            None => Self::Refused(Refusal::Malformed("empty item")),
        }
    }
}

impl PreparedBatch {
    /// Parses a batch and checks its signature.
    ///
    /// # Errors
    /// [`Refusal`] when the batch is malformed, too large, or not authentic.
    pub fn new(batch: v1::Batch, origin: &str) -> Result<Self, Refusal> {
        SignedBatch::parse(batch, Vec::new(), origin)?.check(origin)
    }

    /// Checks a statement whose events are supplied separately or unavailable (`events` empty).
    pub(crate) fn with_statement(
        statement: v1::BatchStatement,
        events: Vec<PreparedEvent>,
        origin: &str,
    ) -> Result<Self, Refusal> {
        SignedBatch::new(statement, events, origin)?.check(origin)
    }

    /// Rebuilds a batch from committed entries: its signature was checked before it was committed.
    pub(crate) fn committed(
        statement: v1::BatchStatement,
        events: Vec<PreparedEvent>,
        origin: &str,
    ) -> Result<Self, Refusal> {
        Ok(SignedBatch::new(statement, events, origin)?.authentic())
    }

    fn unchecked(
        statement: v1::BatchStatement,
        events: Vec<PreparedEvent>,
        log: u32,
    ) -> Result<Self, Refusal> {
        signer_id(&statement.collector_id)?;
        Ok(Self {
            log,
            lane: lane(statement.lane)?,
            epoch: Epoch(statement.epoch),
            sequence: Sequence(statement.sequence),
            previous: Hash::from_slice(&statement.previous)
                .ok_or(Refusal::Malformed("previous is not 32 bytes"))?,
            digest: Hash::ZERO,
            group_roots: group_roots(&events),
            statement,
            events,
        })
    }

    fn signed_bytes(&self, origin: &str) -> Result<Vec<u8>, Refusal> {
        let statement = &self.statement;
        Ok(signed::batch(
            origin,
            &signed::StatementFields {
                public_key: &statement.public_key,
                collector_id: &statement.collector_id,
                lane: statement.lane,
                epoch: statement.epoch,
                sequence: statement.sequence,
                previous: &statement.previous,
                event_count: statement.event_count,
                events_root: Hash::from_slice(&statement.events_root)
                    .ok_or(Refusal::Malformed("events_root is not 32 bytes"))?,
            },
        ))
    }
}

/// Returns the root of the tree over a batch's events.
pub(crate) fn events_root(events: &[PreparedEvent]) -> Hash {
    let mut tree = Frontier::<ContentHash>::default();
    tree.extend(
        events.iter().map(|event| event.leaf).collect(),
        |_, _, _| (),
    );
    tree.root()
}

/// Returns the root of each group of a batch that has more than two, joined.
fn group_roots(events: &[PreparedEvent]) -> Vec<u8> {
    let size = usize::try_from(BATCH_GROUP_EVENTS).unwrap_or(usize::MAX);
    if events.len().div_ceil(size) <= 2 {
        return Vec::new();
    }

    // The full groups are hashed together, level by level.
    let (full, rest) = events.split_at(events.len() - events.len() % size);
    let leaves: Vec<_> = full.iter().map(|event| event.leaf).collect();
    let mut roots = (0..size.ilog2()).fold(leaves, |level, _| ContentHash::nodes(&level));

    roots.extend((!rest.is_empty()).then(|| events_root(rest)));
    row::join(&roots)
}

impl PreparedEvent {
    pub(crate) fn new(exact: Bytes) -> Self {
        let leaf = ContentHash::leaf(&exact);
        Self::from_exact(exact, leaf)
    }

    /// The batch's signature covers the leaf, so the leader cannot invent a withheld event.
    fn withheld(event: peer::WithheldEvent) -> Result<Self, Refusal> {
        let leaf = Hash::from_slice(&event.leaf).filter(|_| is_identifier(&event.field));
        Ok(Self {
            leaf: leaf.ok_or(Refusal::Malformed("leaf or field of a withheld event"))?,
            bytes: event.bytes,
            exact: Err(v1::RejectionReason::PrivateData.into()),
            rejected_session: None,
            private_field: event.field,
        })
    }

    pub(crate) fn is_withheld(&self) -> bool {
        let reason = self.exact.as_ref().err().map(|rejection| rejection.reason);
        reason == Some(v1::RejectionReason::PrivateData)
    }

    fn from_exact(exact: Bytes, leaf: Hash) -> Self {
        Self {
            leaf,
            bytes: exact.len() as u64,
            exact: Ok(exact),
            rejected_session: None,
            private_field: String::new(),
        }
    }
}

impl PreparedOpenLane {
    pub(crate) fn collector(&self) -> &str {
        &self.request.collector_id
    }

    /// Parses an opening and checks its signature.
    ///
    /// # Errors
    /// [`Refusal`] when it is malformed or not authentic.
    pub fn new(mut request: v1::SignedOpenLane, origin: &str) -> Result<Self, Refusal> {
        // No refusal, because nodes that do not know the field would accept the opening.
        if request.pseudonym_key.len() != 4 {
            request.pseudonym_key.clear();
        }

        signer_id(&request.collector_id)?;
        let lane = lane(request.lane)?;
        if request.nonce.len() != 16 {
            return Err(Refusal::Malformed("nonce is not 16 bytes"));
        }

        match signed::check(
            &request.public_key,
            &signed::open_lane(origin, &request),
            &request.signature,
        ) {
            SignatureCheck::Authentic => Ok(Self {
                log: logs::number(origin),
                request,
                lane,
            }),
            SignatureCheck::Forged => Err(Refusal::Forged {
                origin: origin.to_owned(),
            }),
        }
    }
}

impl PreparedCommand {
    /// Parses a command and checks its Ed25519 signatures. That of a passkey names no key, so only
    /// apply can check it.
    ///
    /// # Errors
    /// [`Refusal`] when it is malformed, unsigned, or not authentic.
    pub fn new(mut signed: v1::SignedCommand, origin: &str) -> Result<Self, Refusal> {
        limit(
            "bytes of the command",
            signed.command.len(),
            COMMAND_BYTES_MAX,
        )?;
        limit("signatures of the command", signed.signatures.len(), 8)?;

        if signed.origin != origin {
            return Err(Refusal::Forged {
                origin: origin.to_owned(),
            });
        }
        if signed.nonce.len() != 16 {
            return Err(Refusal::Malformed("nonce is not 16 bytes"));
        }

        let command =
            v1::Command::decode(&signed.command[..]).map_err(|_| Refusal::Malformed("command"))?;
        if command.encode_to_vec() != signed.command {
            return Err(Refusal::Malformed(
                "the command is not in its canonical encoding",
            ));
        }
        let action = command
            .action
            .ok_or(Refusal::Malformed("the command names no action"))?;

        // Nothing covers an assertion beside a key, and nodes that do not know the field drop it.
        signed
            .signatures
            .iter_mut()
            .filter(|signature| signature.assertion().is_none())
            .for_each(|signature| signature.passkey = None);

        check_signatures(&signed, origin)?;
        Ok(Self { signed, action })
    }
}

fn check_signatures(signed_command: &v1::SignedCommand, origin: &str) -> Result<(), Refusal> {
    let message = signed::command(signed_command);
    for signer in &signed_command.signatures {
        signer_id(&signer.operator_id)?;
        if let Some(assertion) = signer.assertion() {
            limit(
                "signatures of a command that a passkey signs",
                signed_command.signatures.len(),
                1,
            )?;
            limit(
                "bytes of the authenticator data",
                assertion.authenticator_data.len(),
                AUTHENTICATOR_DATA_BYTES_MAX,
            )?;
            limit(
                "bytes of the client data",
                assertion.client_data_json.len(),
                CLIENT_DATA_BYTES_MAX,
            )?;
        } else if signed::check(&signer.public_key, &message, &signer.signature)
            == SignatureCheck::Forged
        {
            return Err(Refusal::Forged {
                origin: origin.to_owned(),
            });
        }
    }

    if signed_command.signatures.is_empty() {
        return Err(Refusal::Malformed("the command is not signed"));
    }
    Ok(())
}

fn lane(number: u32) -> Result<Lane, Refusal> {
    if number < LANES_MAX {
        Ok(Lane(number))
    } else {
        Err(Refusal::TooLarge {
            what: "lane",
            actual: number.into(),
            limit: u64::from(LANES_MAX) - 1,
        })
    }
}

fn signer_id(id: &str) -> Result<(), Refusal> {
    limit("bytes of the signer's id", id.len(), SIGNER_ID_BYTES_MAX)?;
    if is_identifier(id) {
        Ok(())
    } else {
        Err(Refusal::Malformed(
            "the signer's id is empty or has control characters",
        ))
    }
}

fn limit(what: &'static str, actual: usize, limit: usize) -> Result<(), Refusal> {
    if actual <= limit {
        Ok(())
    } else {
        Err(Refusal::TooLarge {
            what,
            actual: actual as u64,
            limit: limit as u64,
        })
    }
}
