//! Encodes an entry once, with zeros in place of its two hashes.
//!
//! For an event, this module writes the fields directly and builds no `EntryCore`. A test compares
//! the bytes with prost's.

use std::ops::Range;

use proofline_proto::{canonical::Writer, v1};
use prost::Message as _;

use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, UnixNanos};

/// An event and its decision.
pub(crate) struct EventEntry<'a> {
    pub(crate) event: &'a v1::Event,
    pub(crate) exact: &'a [u8],
    /// The statement of its batch.
    pub(crate) statement: &'a v1::BatchStatement,
    pub(crate) offset: u32,
    /// Without the digests of facts and rules.
    pub(crate) decision: &'a v1::Decision,
    pub(crate) facts: &'a v1::Facts,
    pub(crate) rule_set: Option<Hash>,
}

/// A [`v1::SessionPosition`] that is borrowed.
pub(super) struct Position<'a> {
    pub(super) tenant: &'a str,
    pub(super) session: &'a str,
    pub(super) position: u64,
    pub(super) continues: Option<Box<v1::EarlierSession>>,
}

impl Position<'_> {
    pub(super) fn into_message(self) -> v1::SessionPosition {
        let Self {
            tenant,
            session,
            position,
            continues,
        } = self;
        v1::SessionPosition {
            tenant_id: tenant.to_owned(),
            session_id: session.to_owned(),
            position,
            continues,
        }
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.bytes(1, self.tenant.as_bytes());
        to.bytes(2, self.session.as_bytes());
        to.uint64(3, self.position);
        self.continues
            .iter()
            .for_each(|earlier| to.element(4, &earlier.encode_to_vec()));
    }
}

/// The offsets of an entry and its parts in the output buffer.
#[derive(Clone, Debug)]
pub(super) struct EntryLayout {
    entry: Range<usize>,
    core: Range<usize>,
    facts_digest: Option<usize>,
}

const HASH_BYTES: usize = size_of::<Hash>();

#[allow(
    clippy::indexing_slicing,
    reason = "a layout is made only here, of bytes that are there"
)]
impl EntryLayout {
    pub(super) fn entry<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.entry.clone()]
    }

    pub(super) fn core<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.core.clone()]
    }

    pub(super) fn set_facts_digest(&self, bytes: &mut [u8], digest: &Hash) {
        self.facts_digest
            .iter()
            .for_each(|at| bytes[*at..at + HASH_BYTES].copy_from_slice(&digest.0));
    }

    pub(super) fn set_session_root(&self, bytes: &mut [u8], root: &Hash) {
        debug_assert!(
            self.core.end < self.entry.end,
            "only the entry of a session has room for its root"
        );
        bytes[self.entry.end - HASH_BYTES..self.entry.end].copy_from_slice(&root.0);
    }
}

/// Writes a non-event entry.
pub(super) fn other(out: &mut Vec<u8>, core: &v1::EntryCore) -> EntryLayout {
    framed(out, core.encoded_len(), core.session.is_some(), |to| {
        core.encode_raw(to.0);
        None
    })
}

/// Writes the entry of an event.
pub(super) fn event(
    out: &mut Vec<u8>,
    index: EntryIndex,
    now: UnixNanos,
    session: Option<&Position<'_>>,
    recorded: &EventEntry<'_>,
) -> EntryLayout {
    framed(out, recorded.exact.len(), session.is_some(), |to| {
        to.uint64(1, index.0);
        to.fixed64(2, now.0);
        session
            .iter()
            .for_each(|session| to.message(3, 0, |to| session.write(to)));

        let bytes_after_digest = to.message(4, 0, |to| decision(to, recorded));
        let decided = to.0.len();
        to.message(10, recorded.exact.len(), |to| {
            to.message(1, 0, |to| batch_position(to, recorded));
            to.bytes(2, recorded.exact);
        });

        Some(bytes_after_digest + to.0.len() - decided)
    })
}

/// Writes the entry around a core. `core` returns how many of its bytes follow the facts digest,
/// because its start may still shift.
fn framed(
    out: &mut Vec<u8>,
    at_least: usize,
    has_session: bool,
    core: impl FnOnce(&mut Writer<'_>) -> Option<usize>,
) -> EntryLayout {
    let begin = out.len();
    let mut to = Writer(out);
    let (bytes_after_digest, length) = to.message(1, at_least, |to| {
        let begin = to.0.len();
        (core(to), to.0.len() - begin)
    });

    let end = to.0.len();
    if has_session {
        to.bytes(2, &Hash::ZERO.0);
    }

    EntryLayout {
        entry: begin..out.len(),
        core: end - length..end,
        facts_digest: bytes_after_digest.map(|after| end - after - HASH_BYTES),
    }
}

/// Returns how many bytes follow the digest of the facts.
fn decision(to: &mut Writer<'_>, recorded: &EventEntry<'_>) -> usize {
    to.enumeration(1, recorded.decision.verdict);
    for v1::Finding {
        rule_id,
        severity,
        kind,
        containment_id,
    } in &recorded.decision.findings
    {
        to.message(2, 0, |to| {
            to.bytes(1, rule_id.as_bytes());
            to.enumeration(2, *severity);
            to.enumeration(3, *kind);
            to.uint64(4, *containment_id);
        });
    }

    to.bytes(3, &Hash::ZERO.0);
    let digested = to.0.len();

    recorded
        .rule_set
        .iter()
        .for_each(|digest| to.bytes(4, &digest.0));
    to.bytes(5, &recorded.decision.action_digest);
    to.uint64(6, recorded.decision.same_call_as);
    to.bytes(7, recorded.decision.purpose_id.as_bytes());
    to.bytes(8, recorded.decision.credential_id.as_bytes());
    if let Some(token) = &recorded.decision.token {
        to.element(9, &token.encode_to_vec());
    }
    if let Some(relations) = &recorded.decision.relations {
        to.element(10, &relations.encode_to_vec());
    }
    to.bytes(11, &recorded.decision.exceptions_digest);
    to.0.len() - digested
}

fn batch_position(to: &mut Writer<'_>, recorded: &EventEntry<'_>) {
    to.bytes(1, recorded.statement.collector_id.as_bytes());
    to.uint64(2, recorded.statement.lane.into());
    to.uint64(3, recorded.statement.epoch);
    to.uint64(4, recorded.statement.sequence);
    to.uint64(5, recorded.offset.into());
    to.uint64(6, recorded.statement.event_count.into());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use v1::entry_core::Body;

    use super::*;

    const DIGEST: Hash = Hash([5; 32]);
    const ROOT: Hash = Hash([7; 32]);

    /// Asserts that the bytes written after a prefix are the encoding of `core`, once its hashes
    /// are set.
    fn compare(core: &v1::EntryCore, write: impl FnOnce(&mut Vec<u8>) -> EntryLayout) {
        let mut bytes = vec![9; 3];
        let layout = write(&mut bytes);
        layout.set_facts_digest(&mut bytes, &DIGEST);
        core.session
            .iter()
            .for_each(|_| layout.set_session_root(&mut bytes, &ROOT));
        assert_eq!(layout.core(&bytes), core.encode_to_vec());
        let session_root = core
            .session
            .as_ref()
            .map(|_| ROOT.0.to_vec())
            .unwrap_or_default();
        assert_eq!(
            layout.entry(&bytes),
            v1::Entry {
                core: core.encode_to_vec().into(),
                session_root
            }
            .encode_to_vec()
        );
    }

    proptest! {
           /// The lengths lie on both sides of those whose varints need another byte.
           #[test]
           fn entry_encoding_matches_protobuf(
               length in prop_oneof![0..300_usize, 16_000..16_500_usize],
               names in prop::collection::vec("[a-z]{0,140}", 3..7),
               [one, two, three] in prop::array::uniform3(prop_oneof![0..2_u64, any::<u64>()]),
               [lane, offset, count] in prop::array::uniform3(0..300_u32),
               [has_session, continues, has_rules] in any::<[bool; 3]>(),
           ) {
               let [tenant, session, collector, rules @ ..] = names.as_slice() else { unreachable!() };
               let continues = continues.then(|| Box::new(v1::EarlierSession { last_index: one, entries: two, root: vec![1; length % 2 * 32] }));
               let position = || has_session.then(|| Position { tenant, session, position: three, continues: continues.clone() });
               let finding = |rule: &String| v1::Finding { rule_id: rule.clone(), severity: 2, kind: 1, containment_id: two };
               let decision = v1::Decision {
    relations: Some(v1::Relations { new_identity: true, call_index: 7, call_position: Some(0), ..Default::default() }),
                   verdict: 3,
                   findings: rules.iter().map(finding).collect(),
                   facts_digest: DIGEST.0.to_vec(),
                   rule_set_digest: vec![6; usize::from(has_rules) * 32],
                   action_digest: vec![8; length % 2 * 32],
                   same_call_as: one,
                   exceptions_digest: vec![9; length % 3 / 2 * 32],
                   purpose_id: session.clone(),
                   credential_id: collector.clone(),
                   token: has_session.then(|| Box::new(v1::TokenGrant { token_id: tenant.clone(), index: one, ..Default::default() })),
               };
               let at = v1::BatchPosition { collector_id: collector.clone(), lane, epoch: one, sequence: three, offset, count };
               let statement = v1::BatchStatement { collector_id: collector.clone(), lane, epoch: one, sequence: three, event_count: count, ..Default::default() };
               let exact = vec![4; length];
               let body = Some(Body::Event(v1::RecordedEvent { at: Some(at), event: exact.clone().into() }));
               let session = position().map(Position::into_message);
               let core = v1::EntryCore { tenant_id: String::new(), index: two, committed_unix_ns: one, session, decision: Some(decision.clone()), body };
               let (facts, rule_set) = (&v1::Facts::default(), has_rules.then_some(Hash([6; 32])));
               let recorded = EventEntry { event: &v1::Event::default(), exact: &exact, statement: &statement, offset, decision: &decision, facts, rule_set };
               compare(&core, |out| event(out, EntryIndex(two), UnixNanos(one), position().as_ref(), &recorded));
               compare(&core, |out| other(out, &core));
           }
       }
}
