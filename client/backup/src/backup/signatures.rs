//! Verifies signatures and facts against their entries, using the verifier's own functions.
//!
//! Of an entry that a later release wrote, the known fields are checked, and the rest is kept.

use std::{iter::Peekable, slice::Iter};

use bytes::Bytes;
use proofline_proto::{
    later, logs,
    v1::{self, command::Action, entry_core::Body},
    wire,
};
use proofline_verifier::{
    ContentHash, EntryIndex, Frontier, LogEntry, RegistrationStatus, Registry, TreeHash as _,
    facts_digest, parse_hash, verify_statement,
};

/// The numbers of `Entry.core` and `EntryCore.genesis`.
const ENTRY_CORE: u64 = 1;
const CORE_GENESIS: u64 = 11;

/// Verifies the signatures and facts of one log, entry by entry.
#[derive(Clone)]
pub(super) struct SignatureChecker {
    pub(super) next: u64,
    pub(super) registrations: Vec<v1::IndexedEntry>,
    /// The first entry of a later release that it has checked.
    pub(super) first_later: Option<u64>,
    origin: String,
    registry: Registry,
}

/// The unconsumed part of a page.
pub(super) struct PageCursor<'a> {
    statements: Iter<'a, v1::BatchStatement>,
    facts: Peekable<Iter<'a, v1::IndexedEntry>>,
    /// Leaves of the current batch.
    leaves: Frontier<ContentHash>,
}

impl<'a> PageCursor<'a> {
    pub(super) fn over(
        statements: &'a [v1::BatchStatement],
        facts: &'a [v1::IndexedEntry],
    ) -> Self {
        Self {
            statements: statements.iter(),
            facts: facts.iter().peekable(),
            leaves: Frontier::default(),
        }
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.statements.len() == 0 && self.facts.len() == 0 && self.leaves.size().0 == 0
    }
}

/// Does not decode the event: the archive's root authenticates the bytes, and a log has many
/// millions of events.
fn core_of(entry: Bytes) -> Option<v1::EntryCore> {
    v1::EntryCore::from_entry(entry).ok()
}

/// Returns the genesis, which is the first of the registrations of a log.
pub(super) fn genesis_of(registrations: &[v1::IndexedEntry]) -> Option<v1::Genesis> {
    let Body::Genesis(genesis) = core_of(registrations.first()?.entry.clone())?.body? else {
        return None;
    };
    Some(genesis)
}

/// Returns that genesis as the log has it, with any field that this release does not know.
pub(super) fn exact_genesis(registrations: &[v1::IndexedEntry]) -> Option<Vec<u8>> {
    let core = wire::field(&registrations.first()?.entry, ENTRY_CORE)?;
    wire::field(core, CORE_GENESIS).map(<[u8]>::to_vec)
}

impl SignatureChecker {
    pub(super) fn for_log(log: u32) -> Self {
        Self {
            next: logs::first(log),
            registrations: Vec::new(),
            first_later: None,
            origin: String::new(),
            registry: Registry::begin(&v1::Genesis::default()),
        }
    }

    pub(super) fn resumed(next: u64, registrations: Vec<v1::IndexedEntry>) -> Option<Self> {
        let mut checking = Self {
            next,
            ..Self::for_log(0)
        };
        registrations
            .into_iter()
            .try_for_each(|registration| checking.register(registration))
            .ok()
            .map(|()| checking)
    }

    fn register(&mut self, found: v1::IndexedEntry) -> Result<(), String> {
        let entry = match LogEntry::parse_known_at(&found.entry, EntryIndex(found.index)) {
            Err(error) if error.is_later_release() => return Ok(()),
            parsed => parsed.map_err(|error| error.to_string())?,
        };
        match &entry.body {
            Body::Genesis(genesis) => {
                (self.origin, self.registry) = (genesis.origin.clone(), Registry::begin(genesis))
            }
            Body::InheritedCollector(collector) => self.registry.inherit(entry.index, collector),
            Body::Command(command) if is_about_keys(command) => self
                .registry
                .admit_known(&entry, command)
                .map_err(|error| error.to_string())?,
            _ => return Ok(()),
        }
        self.registrations.push(found);
        Ok(())
    }

    /// Verifies the next entry, consuming its signature and facts from the page.
    pub(super) fn check(&mut self, entry: Bytes, page: &mut PageCursor<'_>) -> Result<(), String> {
        let index = self.next;
        let core = core_of(entry.clone()).ok_or("it is no entry")?;
        self.next += 1;
        if self.first_later.is_none() && is_later(&entry, &core) {
            self.first_later = Some(index);
        }

        if let Some(decision) = core.decision {
            // A duplicate report inherits the findings of the first, and no rule sees its facts.
            let is_due = decision.same_call_as == 0
                && decision
                    .findings
                    .iter()
                    .any(|finding| finding.kind() != v1::FindingKind::BuiltIn);
            let facts = page.facts.next_if(|facts| facts.index == index);
            if facts.map_or(is_due, |facts| {
                facts_digest(&facts.entry)[..] != decision.facts_digest
            }) {
                return Err("its facts are missing, or have another digest".to_owned());
            }
        }

        let (at, leaf) = match core.body {
            Some(Body::Event(recorded)) => (recorded.at, Some(ContentHash::leaf(&recorded.event))),
            Some(Body::Rejection(rejection)) => {
                (rejection.at, parse_hash(&rejection.event_leaf).ok())
            }
            Some(Body::LaneClosed(closed)) => (closed.at, None),
            _ => return self.register(v1::IndexedEntry { index, entry }),
        };

        // A statement covers a whole batch, so it is checked at the batch's last entry.
        let at = at.unwrap_or_default();
        leaf.into_iter().for_each(|leaf| page.leaves.push(leaf));
        if page.leaves.size().0 < at.count.into() {
            return Ok(());
        }

        let root = std::mem::take(&mut page.leaves).root();
        let statement = page.statements.next().ok_or("its batch has no signature")?;
        let position = (
            &statement.collector_id,
            statement.lane,
            statement.epoch,
            statement.sequence,
            statement.event_count,
        );
        if position != (&at.collector_id, at.lane, at.epoch, at.sequence, at.count)
            || statement.events_root != root.as_bytes()
        {
            return Err("the signature is of another batch".to_owned());
        }

        let registration = self.registry.collector(&at.collector_id, EntryIndex(index));
        let is_registered = matches!(registration, RegistrationStatus::Current(collector) if collector.public_key == statement.public_key);
        if !is_registered {
            return Err("the key is not the one registered for the collector".to_owned());
        }

        verify_statement(&self.origin, statement)
            .map(drop)
            .map_err(|error| error.to_string())
    }
}

/// Parses an event only if a quick look finds something unknown.
fn is_later(entry: &[u8], core: &v1::EntryCore) -> bool {
    let verdict = core.decision.as_ref().map_or(0, |it| it.verdict);
    let is_known_event = matches!(core.body, Some(Body::Event(_)))
        && v1::Verdict::try_from(verdict).is_ok()
        && !later::has_unknown_field("Entry", entry);
    !is_known_event && LogEntry::parse(entry).is_err_and(|error| error.is_later_release())
}

fn is_about_keys(signed: &v1::SignedCommand) -> bool {
    use Action::{
        RegisterCollector, RegisterNode, RegisterOperator, RetireNode, RevokeCollector,
        RevokeOperator,
    };
    let action = signed.decode_action().ok();
    matches!(
        action,
        Some(
            Action::RegisterPasskey(_)
                | Action::RevokePasskey(_)
                | RegisterCollector(_)
                | RevokeCollector(_)
                | RegisterOperator(_)
                | RevokeOperator(_)
                | RegisterNode(_)
                | RetireNode(_)
        )
    )
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    /// Field 99 with the value 1, and an empty message as field 98.
    const FIELD: &[u8] = &[0x98, 0x06, 0x01];
    const KIND: &[u8] = &[0x92, 0x06, 0x00];

    fn check(checker: &mut SignatureChecker, core: &[&[u8]]) -> Result<(), String> {
        let entry = v1::Entry {
            core: core.concat().into(),
            ..Default::default()
        };
        checker.check(
            entry.encode_to_vec().into(),
            &mut PageCursor::over(&[], &[]),
        )
    }

    #[test]
    fn later_entries_are_kept_and_their_known_fields_checked() {
        let mut checker = SignatureChecker::for_log(0);
        check(&mut checker, &[&[0x5a, 0x03], FIELD]).unwrap();
        check(&mut checker, &[&[0x08, 0x01], KIND]).unwrap();
        assert_eq!(checker.first_later, Some(0));
        assert_eq!(exact_genesis(&checker.registrations).unwrap(), FIELD);

        let unsigned_event = check(&mut checker, &[&[0x08, 0x02, 0x52, 0x00], FIELD]);
        assert_eq!(unsigned_event.unwrap_err(), "its batch has no signature");
    }
}
