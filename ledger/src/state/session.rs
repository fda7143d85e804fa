//! Sessions: their bindings, their trees, and a bounded cache of those in use.

mod binding;
mod identities;

use foldhash::{HashMap, HashMapExt as _};
use proofline_proto::feature::Feature;

use proofline_proto::{logs, v1};

use self::binding::BindingChange;
pub(crate) use self::binding::{NextSession, SessionClaim};
use crate::crypto::frontier::Frontier;
use crate::crypto::hash::{ContentHash, Hash};
use crate::ids::{EntryIndex, Position, SessionOrdinal};
use crate::limits::{SESSION_CHUNK_LEAVES, SESSION_DEPTH_MAX};
use crate::storage::fact_rows::CachedTraits;
use crate::storage::key::{self, RowKey};
use crate::storage::person_sessions;
use crate::storage::row::{self, AwaitedRow, SessionHeadRow, SessionRow, UsesRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Maximum cached sessions; past this the cache is cleared.
const CACHED_MAX: usize = 50_000;
/// Approximate memory limit of cached traits between applies.
const TRAITS_BYTES_MAX: usize = 16 << 20;
/// Larger traits are not cached.
const TRAITS_OF_ONE_MAX: usize = 4 << 10;

/// A cached session.
#[derive(Clone, Debug)]
pub(crate) struct OpenSession {
    binding: SessionRow,
    /// The tree over the entries that are already hashed.
    tree: Frontier<ContentHash>,
    /// Entries that are not in the tree yet.
    entered: u64,
    last: EntryIndex,
    sealed_at: Option<u64>,
    /// Its part in an earlier log, until its first entry in this one names it.
    pub(crate) earlier: Option<Box<v1::EarlierSession>>,
    uses: UsesRow,
    shared: Option<(u64, Vec<u64>)>,
    traits: Option<Box<CachedTraits>>,
    /// An entry was added since the head row was written.
    has_grown: bool,
    slot: Slot,
}

/// A session's index in the cache, valid for one apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot(usize);

impl OpenSession {
    fn new(binding: SessionRow) -> Self {
        Self {
            binding,
            tree: Frontier::default(),
            entered: 0,
            last: EntryIndex(0),
            sealed_at: None,
            earlier: None,
            uses: UsesRow::default(),
            shared: None,
            traits: None,
            has_grown: false,
            slot: Slot::default(),
        }
    }

    fn load(writes: &WriteSet<'_>, key: &[u8]) -> Result<Option<Self>, StoreFault> {
        let Some(binding) = writes.read::<SessionRow>(Table::Sessions, key)? else {
            return Ok(None);
        };

        let head_key = key::session_head(SessionOrdinal(binding.ordinal));
        let head: SessionHeadRow = writes
            .read(Table::SessionHeads, &head_key)?
            .unwrap_or_default();
        let tree = row::split(&head.peaks).and_then(|peaks| Frontier::restore(head.size, peaks));
        let tree = tree.ok_or_else(|| Table::SessionHeads.damaged(&head_key))?;

        let uses = writes
            .read(Table::SessionUses, &head_key)?
            .unwrap_or_default();
        Ok(Some(Self {
            tree,
            last: EntryIndex(head.last_index),
            sealed_at: head.sealed_at,
            uses,
            ..Self::new(binding)
        }))
    }

    /// Begins a new tree if the last entry is in an earlier log.
    fn continued_in(mut self, log: u32) -> Self {
        if self.tree.size() > 0 && logs::log_of(self.last.0) < log {
            let tree = std::mem::take(&mut self.tree);
            self.earlier = Some(Box::new(v1::EarlierSession {
                last_index: self.last.0,
                entries: tree.size(),
                root: tree.root().0.to_vec(),
            }));
        }
        self
    }

    pub(crate) fn size(&self) -> u64 {
        self.tree.size() + self.entered
    }

    /// Returns the agent that the session is bound to; empty while no entry has named one.
    pub(crate) fn agent(&self) -> &str {
        &self.binding.agent_id
    }

    /// Returns the session's bound initiator, once an entry has named one.
    pub(crate) fn initiator(&self) -> Option<&v1::Principal> {
        self.binding.initiator.as_ref()
    }

    /// Returns the parent that the session's first entry declared.
    pub(crate) fn parent(&self) -> &str {
        &self.binding.parent
    }

    pub(crate) fn slot(&self) -> Slot {
        self.slot
    }

    /// Returns its first and its last entry.
    pub(crate) fn span(&self) -> (EntryIndex, EntryIndex) {
        (EntryIndex(self.binding.first_index), self.last)
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed_at.is_some()
    }

    /// Marks the session sealed by the entry that is appended next.
    pub(crate) fn seal(&mut self, by: EntryIndex) {
        self.sealed_at = Some(by.0);
    }

    /// Gives an entry its position. Its leaf comes with [`SessionCache::extend`].
    pub(crate) fn enter(&mut self, index: EntryIndex) -> (Position, Slot) {
        let position = Position(self.size());
        self.entered += 1;
        self.last = index;
        (position, self.slot)
    }

    /// Adds the leaves of the pending entries, and returns the session root after each.
    fn extend(&mut self, writes: &mut WriteSet<'_>, entries: &[(EntryIndex, Hash)]) -> Vec<Hash> {
        let ordinal = SessionOrdinal(self.binding.ordinal);
        for (position, (index, leaf)) in (self.tree.size()..).zip(entries) {
            let value = key::join(&[&index.0.to_be_bytes(), &leaf.0]);
            writes.add(
                Table::SessionLeaves,
                key::session_leaf(ordinal, Position(position)),
                value,
            );
        }

        let leaves = entries.iter().map(|(_, leaf)| *leaf).collect();
        let roots = self.tree.extend_with_roots(leaves, |height, number, root| {
            if 1 << height == SESSION_CHUNK_LEAVES {
                writes.add(
                    Table::SessionChunks,
                    key::session_chunk(ordinal, number),
                    root.0,
                );
            }
        });
        self.entered = 0;
        roots
    }

    /// Writes the head row, which the entries determine.
    fn save(&mut self, writes: &mut WriteSet<'_>) {
        self.has_grown = false;
        let head = SessionHeadRow {
            size: self.tree.size(),
            peaks: row::join(self.tree.peaks()),
            last_index: self.last.0,
            sealed_at: self.sealed_at,
        };
        let key = key::session_head(SessionOrdinal(self.binding.ordinal));
        writes.put(Table::SessionHeads, key, &head);
    }
}

/// A cache of the sessions in use.
#[derive(Debug, Default)]
pub(crate) struct SessionCache {
    /// Number of the log.
    log: u32,
    slots: HashMap<Vec<u8>, Slot>,
    open: Vec<OpenSession>,
    /// Those that grew since their heads were written.
    grown: Vec<Slot>,
    /// The approximate memory use of the cached traits.
    traits_bytes: usize,
}

impl SessionCache {
    pub(crate) fn for_log(log: u32) -> Self {
        Self {
            log,
            ..Self::default()
        }
    }

    /// Bounds the cache; between two applies every cached session equals its rows.
    pub(crate) fn trim(&mut self) {
        if self.open.len() > CACHED_MAX {
            self.slots = HashMap::new();
            self.open = Vec::new();
            self.traits_bytes = 0;
        }
        if self.traits_bytes > TRAITS_BYTES_MAX {
            self.open
                .iter_mut()
                .for_each(|session| session.traits = None);
            self.traits_bytes = 0;
        }
    }

    /// Writes the heads of the sessions that grew; once per apply.
    pub(crate) fn save(&mut self, writes: &mut WriteSet<'_>) {
        for slot in std::mem::take(&mut self.grown) {
            self.open
                .get_mut(slot.0)
                .into_iter()
                .for_each(|session| session.save(writes));
        }
    }

    /// Returns a session that exists, to which an entry is added next.
    pub(crate) fn grow(
        &mut self,
        writes: &WriteSet<'_>,
        key: &[u8],
    ) -> Result<Option<&mut OpenSession>, StoreFault> {
        Ok(self.slot(writes, key)?.and_then(|slot| self.grow_at(slot)))
    }

    /// Returns the session in a slot, to which an entry is added next.
    pub(crate) fn grow_at(&mut self, slot: Slot) -> Option<&mut OpenSession> {
        let session = self.open.get_mut(slot.0)?;
        if !session.has_grown {
            session.has_grown = true;
            self.grown.push(slot);
        }
        Some(session)
    }

    /// Returns the session in a slot.
    pub(crate) fn at(&self, slot: Slot) -> Option<&OpenSession> {
        self.open.get(slot.0)
    }

    pub(crate) fn at_mut(&mut self, slot: Slot) -> Option<&mut OpenSession> {
        self.open.get_mut(slot.0)
    }

    /// Caches the traits of the session in a slot, if they are small.
    pub(crate) fn keep_traits(&mut self, slot: Slot, known: Box<CachedTraits>) {
        let Some(session) = self.open.get_mut(slot.0) else {
            return;
        };
        let bytes = known.bytes();
        if bytes <= TRAITS_OF_ONE_MAX {
            self.traits_bytes += bytes;
            session.traits = Some(known);
        }
    }

    /// Takes the cached traits of the session in a slot, to be returned later.
    pub(crate) fn take_traits(&mut self, slot: Slot) -> Box<CachedTraits> {
        // Uncached traits were not counted.
        let Some(known) = self
            .open
            .get_mut(slot.0)
            .and_then(|session| session.traits.take())
        else {
            return Box::default();
        };
        self.traits_bytes = self.traits_bytes.saturating_sub(known.bytes());
        known
    }

    /// Adds the leaves of entries to their sessions, and returns the session root after each entry
    /// that has a session.
    pub(crate) fn extend(
        &mut self,
        writes: &mut WriteSet<'_>,
        entries: impl Iterator<Item = (Option<Slot>, EntryIndex, Hash)>,
    ) -> Vec<Option<Hash>> {
        let mut roots = Vec::new();
        let mut of_sessions = Vec::new();
        for (at, (session, index, leaf)) in entries.enumerate() {
            roots.push(None);
            of_sessions.extend(session.map(|slot| (slot, at, (index, leaf))));
        }

        // Group the entries by session, so that each session hashes its new leaves as one batch.
        of_sessions.sort_unstable_by_key(|(slot, at, _)| (*slot, *at));
        let open = self.open.len();
        debug_assert!(
            of_sessions.iter().all(|(slot, ..)| slot.0 < open),
            "an entry would miss the root of its session"
        );

        for entries in of_sessions.chunk_by(|(one, ..), (other, ..)| one == other) {
            let Some(session) = entries
                .first()
                .and_then(|(slot, ..)| self.open.get_mut(slot.0))
            else {
                continue;
            };
            let leaves: Vec<_> = entries.iter().map(|(_, _, leaf)| *leaf).collect();
            for ((_, at, _), root) in entries.iter().zip(session.extend(writes, &leaves)) {
                roots
                    .get_mut(*at)
                    .into_iter()
                    .for_each(|entry_root| *entry_root = Some(root));
            }
        }
        roots
    }

    /// Returns a session that exists.
    pub(crate) fn find(
        &mut self,
        writes: &WriteSet<'_>,
        key: &[u8],
    ) -> Result<Option<&mut OpenSession>, StoreFault> {
        Ok(self
            .slot(writes, key)?
            .and_then(|slot| self.open.get_mut(slot.0)))
    }

    fn slot(&mut self, writes: &WriteSet<'_>, key: &[u8]) -> Result<Option<Slot>, StoreFault> {
        if let Some(slot) = self.slots.get(key) {
            return Ok(Some(*slot));
        }
        Ok(OpenSession::load(writes, key)?
            .map(|session| self.hold(key, session.continued_in(self.log))))
    }

    fn hold(&mut self, key: &[u8], session: OpenSession) -> Slot {
        let slot = Slot(self.open.len());
        self.open.push(OpenSession { slot, ..session });
        self.slots.insert(key.to_vec(), slot);
        slot
    }

    /// Returns the slot of a claim's session, creating the session on its first entry, or the
    /// reason for rejecting the claim.
    pub(crate) fn enter(
        &mut self,
        writes: &mut WriteSet<'_>,
        claim: SessionClaim<'_>,
        next: &mut NextSession<'_>,
        version: u32,
    ) -> Result<Result<Slot, v1::RejectionReason>, StoreFault> {
        let key = key::scoped(claim.tenant, claim.id);
        let next_ordinal = *next.ordinal;
        let save = |writes: &mut WriteSet<'_>, binding: &SessionRow| {
            writes.put(Table::Sessions, &key, binding);
            if Feature::PersonSessions.is_in(version) {
                person_sessions::enter(writes, claim.tenant, claim.id, binding, next_ordinal)?;
            }
            Ok::<_, StoreFault>(())
        };

        let mut slot = self.slot(writes, &key)?;
        if slot.is_none() {
            if let Err(reason) = self.place_below_parent(writes, claim, &key)? {
                return Ok(Err(reason));
            }
            let binding = next.bind(claim);
            save(writes, &binding)?;
            slot = Some(self.hold(&key, OpenSession::new(binding)));
        }

        let Some(session) = slot.and_then(|slot| self.open.get_mut(slot.0)) else {
            return Err(Table::Sessions.damaged(&key));
        };
        Ok(match session.admit(claim) {
            Ok(BindingChange::Nothing) => Ok(session.slot),
            Ok(BindingChange::Late) => {
                save(writes, &session.binding)?;
                Ok(session.slot)
            }
            Err(reason) => Err(reason),
        })
    }

    /// Checks the ancestor chain of a new session. A parent may arrive after its children (other
    /// collectors, other clocks), so the height of its subtree is stored. Its arrival can then
    /// neither close a cycle nor exceed the depth limit.
    fn place_below_parent(
        &mut self,
        writes: &mut WriteSet<'_>,
        claim: SessionClaim<'_>,
        key: &[u8],
    ) -> Result<Result<(), v1::RejectionReason>, StoreFault> {
        let below = writes
            .read::<AwaitedRow>(Table::AwaitedParents, key)?
            .map_or(0, |row| row.height);

        let mut depth = 1;
        let mut above = claim.parent.to_owned();
        while !above.is_empty() {
            if above == claim.id {
                return Ok(Err(v1::RejectionReason::SessionCycle));
            }
            depth += 1;
            if depth + below > SESSION_DEPTH_MAX {
                return Ok(Err(v1::RejectionReason::SessionTooDeep));
            }
            let above_key = key::scoped(claim.tenant, &above);
            match self.find(writes, &above_key)? {
                Some(session) => above.clone_from(&session.binding.parent),
                None => {
                    await_parent(writes, above_key, depth - 1 + below)?;
                    break;
                }
            }
        }

        if below > 0 {
            writes.remove(Table::AwaitedParents, key);
        }
        Ok(Ok(()))
    }
}

fn await_parent(writes: &mut WriteSet<'_>, key: RowKey, height: u32) -> Result<(), StoreFault> {
    let known = writes
        .read::<AwaitedRow>(Table::AwaitedParents, &key)?
        .map_or(0, |row| row.height);
    if height > known {
        writes.put(Table::AwaitedParents, key, &AwaitedRow { height });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(sessions: &mut SessionCache, number: usize) -> Slot {
        sessions.hold(
            &number.to_be_bytes(),
            OpenSession::new(SessionRow::default()),
        )
    }

    #[test]
    fn trait_bytes_count_only_while_cached() {
        let mut sessions = SessionCache::default();
        let (one, other) = (hold(&mut sessions, 1), hold(&mut sessions, 2));
        sessions.keep_traits(one, CachedTraits::from_row(vec![1; 100]));
        let held = sessions.traits_bytes;
        assert_eq!(held, CachedTraits::from_row(vec![1; 100]).bytes());
        for _ in 0..9 {
            let unknown = sessions.take_traits(other);
            assert_eq!(unknown.bytes(), CachedTraits::default().bytes());
            sessions.keep_traits(other, CachedTraits::from_row(vec![1; TRAITS_OF_ONE_MAX]));
            assert_eq!(
                sessions.traits_bytes, held,
                "what is not held is not counted, in or out"
            );
        }
        assert_eq!(sessions.take_traits(one).bytes(), held);
        assert_eq!(sessions.traits_bytes, 0);
    }

    #[test]
    fn trim_evicts_traits_over_the_limit() {
        let row = vec![1; TRAITS_OF_ONE_MAX / 2 - 512];
        let mut sessions = SessionCache::default();
        for number in 0..TRAITS_BYTES_MAX / (2 * row.len()) {
            let slot = hold(&mut sessions, number);
            sessions.keep_traits(slot, CachedTraits::from_row(row.clone()));
        }
        assert!(
            sessions.traits_bytes > TRAITS_BYTES_MAX,
            "{}",
            sessions.traits_bytes
        );
        sessions.trim();
        assert_eq!(sessions.traits_bytes, 0);
        assert!(sessions.open.iter().all(|session| session.traits.is_none()));
    }
}
