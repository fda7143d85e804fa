//! The log: assigns each entry its index and tree positions, and folds it into the state digest.
//!
//! An entry's content is fixed when it is appended, but hashing is deferred and batched: BLAKE3
//! hashes many inputs in little more than the time of one, and no decision depends on a hash.

mod encoding;

use proofline_proto::{feature::Feature, logs, v1};

pub(crate) use self::encoding::EventEntry;
use self::encoding::{EntryLayout, Position};
use crate::crypto::frontier::Frontier;
use crate::crypto::hash::{
    ContentHash, Hash, LogHash, STATE_HEAD_BYTES, TreeHash, facts_digests, state_digest,
};
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, TreeSize, UnixNanos};
use crate::index::postings::KeyPostings;
use crate::limits::recent_entries_inherited;
use crate::state::session::{OpenSession, SessionCache, Slot};
use crate::storage::key;
use crate::storage::row::{self, HeadRow};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Hashes in a tile row: C2SP tlog-tiles.
pub(crate) const TILE_HASHES: u64 = 256;

/// The height of the subtrees of a level-0 tile whose roots are stored beside it.
pub(crate) const INNER_HEIGHT: u32 = 4;

const _: () = assert!(
    logs::SPAN.is_multiple_of(TILE_HASHES),
    "every log begins at the edge of a tile"
);
/// Buffer capacity retained between completions, in bytes.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// The log's in-memory state between applies.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) origin: String,
    /// The active apply version; 0 before the first entry.
    pub(crate) version: u32,
    pub(crate) next_session: u64,
    /// Targets that are contained now.
    pub(crate) contained: u64,
    /// Containments so far.
    pub(crate) containments: u64,
    /// Holds so far.
    pub(crate) holds: u64,
    /// Entries that the newest state commitment covers, 0 before the first.
    pub(crate) committed: u64,
    /// Erasures so far.
    pub(crate) erasures: u64,
    /// The last entry, from the command that orders the end of the log.
    pub(crate) end: Option<v1::LogEnded>,
    /// Entries of an earlier log were lost, and responders have not confirmed the recovery yet.
    pub(crate) unconfirmed: bool,
    /// Entries before this index may be swept, unless something refers to them.
    pub(crate) kept_from: u64,
    /// Every repair of the ledger's time, oldest first.
    pub(crate) misdated: Vec<v1::MisdatedStretch>,
    /// Index of the genesis.
    first: u64,
    tree: Frontier<LogHash>,
    /// Leaf hashes of the level-0 tile that is not full yet.
    edge: Vec<Hash>,
    /// The roots of its full subtrees of [`INNER_HEIGHT`].
    inner: Vec<Hash>,
    digest: Hash,
    now: UnixNanos,
    /// The leader's clock at the group that is being applied. No replay knows it, unless an entry
    /// records it.
    proposed: UnixNanos,
    appended: Vec<PendingEntry>,
    /// The appended entries, concatenated, with zeros in place of pending hashes.
    entries: Vec<u8>,
    /// Their digested writes, concatenated.
    written: Vec<u8>,
    /// Their exact facts.
    facts: Vec<u8>,
    /// The postings of new entries, if collection is enabled.
    pub(crate) keys: Option<KeyPostings>,
    /// The exact facts of the new events, if collection is enabled.
    pub(crate) new_facts: Option<Vec<v1::IndexedEntry>>,
}

/// An entry that has its index, without its hashes.
#[derive(Clone, Debug)]
struct PendingEntry {
    layout: EntryLayout,
    /// Where its facts end.
    facts: usize,
    session: Option<Slot>,
    next_session: u64,
    /// Where its writes end.
    written: usize,
}

/// A non-event entry that has no index yet.
pub(crate) struct EntryDraft<'a> {
    pub(crate) body: v1::entry_core::Body,
    pub(crate) session: Option<InSession<'a>>,
    /// The tenant, if the body does not name it.
    pub(crate) tenant_id: Option<String>,
}

impl EntryDraft<'_> {
    /// An entry of no session.
    pub(crate) fn from_body(body: v1::entry_core::Body) -> Self {
        Self {
            body,
            session: None,
            tenant_id: None,
        }
    }
}

/// The session that an entry belongs to, from `SessionCache::grow`.
pub(crate) struct InSession<'a> {
    pub(crate) tenant: &'a str,
    pub(crate) id: &'a str,
    pub(crate) session: &'a mut OpenSession,
}

/// Returns the first entry that is kept after a log of this size.
pub(crate) fn next_kept_from(size: u64, kept_from: u64) -> u64 {
    if logs::within(size) > recent_entries_inherited() {
        size - recent_entries_inherited()
    } else {
        kept_from
    }
}

impl Log {
    pub(crate) fn open(store: &impl Store) -> Result<Self, StoreFault> {
        let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
        let damaged = || Table::Head.damaged(&[]);

        let peaks = row::split(&head.peaks).ok_or_else(damaged)?;
        let digest = Hash::from_slice(&head.state_digest);
        if digest.is_none() && head.size != 0 {
            return Err(damaged());
        }

        let edge = edge(store, head.size)?;
        let (full, _) = edge.split_at(edge.len() >> INNER_HEIGHT << INNER_HEIGHT);
        let inner = (0..INNER_HEIGHT).fold(full.to_vec(), |level, _| LogHash::nodes(&level));

        Ok(Self {
            origin: head.origin,
            version: head.apply_version,
            next_session: head.next_session,
            contained: head.contained,
            containments: head.containments,
            holds: head.holds,
            committed: head.committed,
            erasures: head.erasures,
            end: head.end,
            unconfirmed: head.unconfirmed,
            kept_from: head.kept_from,
            misdated: head.misdated,
            first: logs::start(head.size),
            edge,
            inner,
            tree: Frontier::restore(logs::within(head.size), peaks).ok_or_else(damaged)?,
            digest: digest.unwrap_or_default(),
            now: UnixNanos(head.last_unix_ns),
            proposed: UnixNanos(0),
            appended: Vec::new(),
            entries: Vec::new(),
            written: Vec::new(),
            facts: Vec::new(),
            keys: None,
            new_facts: None,
        })
    }

    pub(crate) fn size(&self) -> TreeSize {
        TreeSize(self.first + self.tree.size() + self.appended.len() as u64)
    }

    /// Returns whether the last entry of the log is appended.
    pub(crate) fn has_ended(&self) -> bool {
        self.end
            .as_ref()
            .is_some_and(|end| self.committed > end.order_index)
    }

    /// Switches to the next log, before its genesis. The counters and the state digest continue.
    pub(crate) fn succeed(&mut self, origin: &str, now: UnixNanos) {
        debug_assert!(self.appended.is_empty(), "a log ends between two applies");
        self.kept_from = next_kept_from(self.size().0, self.kept_from);

        origin.clone_into(&mut self.origin);
        self.first = logs::first(logs::number(origin));
        self.tree = Frontier::default();
        self.committed = self.first;
        self.end = None;
        self.now = now;
        self.edge.clear();
        self.inner.clear();
        self.keys = self.keys.take().map(|_| KeyPostings::default());
    }

    pub(crate) fn root(&self) -> Hash {
        self.tree.root()
    }

    pub(crate) fn digest(&self) -> Hash {
        self.digest
    }

    /// The commit time of the latest entry, which is the ledger's current time.
    pub(crate) fn now(&self) -> UnixNanos {
        self.now
    }

    /// The index that the next entry will get.
    pub(crate) fn next(&self) -> EntryIndex {
        EntryIndex(self.size().0)
    }

    /// Committed time never goes backwards within a log, whatever a leader proposes.
    pub(crate) fn advance(&mut self, proposed: UnixNanos) {
        self.now = self.now.max(proposed);
        self.proposed = proposed;
    }

    pub(crate) fn proposed(&self) -> UnixNanos {
        self.proposed
    }

    /// Appends one entry. It is written once [`Self::complete`] made its hashes.
    pub(crate) fn append(
        &mut self,
        writes: &mut WriteSet<'_>,
        draft: EntryDraft<'_>,
    ) -> EntryIndex {
        let index = self.next();
        let (session, slot) = draft.session.map(|session| session.enter(index)).unzip();
        let session = session.map(Position::into_message);

        let tenant_id = draft.tenant_id.unwrap_or_default();
        let core = v1::EntryCore {
            index: index.0,
            committed_unix_ns: self.now.0,
            session,
            decision: None,
            tenant_id,
            body: Some(draft.body),
        };

        if let Some(keys) = &mut self.keys {
            keys.add(&core, None);
            if Feature::EntryKinds.is_in(self.version) {
                keys.add_kinds(&core, None);
            }
        }

        let layout = encoding::other(&mut self.entries, &core);
        self.end_entry(writes, layout, slot);
        index
    }

    /// Like [`Self::append`], for an event entry.
    pub(crate) fn append_event(
        &mut self,
        writes: &mut WriteSet<'_>,
        recorded: &EventEntry<'_>,
        session: Option<InSession<'_>>,
    ) {
        let index = self.next();
        let (session, slot) = session.map(|session| session.enter(index)).unzip();

        if let Some(keys) = &mut self.keys {
            keys.add_event(
                index,
                recorded.event,
                &recorded.statement.collector_id,
                recorded.decision,
            );
            if Feature::EntryKinds.is_in(self.version) {
                keys.add_event_kinds(index, recorded.event, recorded.decision);
            }
        }

        recorded.facts.write_to(&mut self.facts);
        let layout = encoding::event(
            &mut self.entries,
            index,
            self.now,
            session.as_ref(),
            recorded,
        );
        self.end_entry(writes, layout, slot);
    }

    fn end_entry(&mut self, writes: &mut WriteSet<'_>, layout: EntryLayout, session: Option<Slot>) {
        self.written.extend_from_slice(&[0; STATE_HEAD_BYTES]);
        writes.end_entry(&mut self.written);

        self.appended.push(PendingEntry {
            layout,
            facts: self.facts.len(),
            session,
            next_session: self.next_session,
            written: self.written.len(),
        });
    }

    /// Returns an entry's core. Its facts digest is zeros until the entry is complete.
    pub(crate) fn core(
        &self,
        writes: &WriteSet<'_>,
        index: EntryIndex,
    ) -> Result<Option<v1::EntryCore>, StoreFault> {
        let parsed = |exact: &[u8]| {
            entry::parse(exact)
                .map(|(_, core)| core)
                .ok_or_else(|| damaged(index))
        };

        let at = index
            .0
            .checked_sub(self.first + self.tree.size())
            .and_then(|at| usize::try_from(at).ok());
        match at.and_then(|at| self.appended.get(at)) {
            Some(pending) => parsed(pending.layout.entry(&self.entries)).map(Some),
            None => writes.look(Table::Entries, &key::entry(index), |exact| {
                exact.map(parsed).transpose()
            }),
        }
    }

    /// Returns how many entries were appended and not completed.
    pub(crate) fn incomplete(&self) -> usize {
        self.appended.len()
    }

    /// Computes the leaves and digests of the appended entries, and writes them.
    pub(crate) fn complete(&mut self, writes: &mut WriteSet<'_>, sessions: &mut SessionCache) {
        // Each step needs the hashes of the one before: the core contains the facts digest, the
        // session tree is over cores, and the log's leaf covers the session root.
        let mut appended = std::mem::take(&mut self.appended);

        let facts = between(&self.facts, appended.iter().map(|pending| pending.facts));
        let digests = facts_digests(&facts);
        if let Some(new) = &mut self.new_facts {
            let of_events = (self.first + self.tree.size()..)
                .zip(facts)
                .filter(|(_, facts)| !facts.is_empty());
            new.extend(of_events.map(|(index, facts)| v1::IndexedEntry {
                index,
                entry: facts.to_vec().into(),
            }));
        }
        for (pending, digest) in appended.iter().zip(digests) {
            pending.layout.set_facts_digest(&mut self.entries, &digest);
        }

        let leaves = ContentHash::leaves(
            &appended
                .iter()
                .map(|pending| pending.layout.core(&self.entries))
                .collect::<Vec<_>>(),
        );
        let indexes = || (self.first + self.tree.size()..).map(EntryIndex);
        let roots = sessions.extend(
            writes,
            appended
                .iter()
                .zip(indexes())
                .zip(leaves)
                .map(|((pending, index), leaf)| (pending.session, index, leaf)),
        );

        let mut written_start = 0;
        for ((pending, index), root) in appended.iter().zip(indexes()).zip(roots) {
            if let Some(root) = &root {
                pending.layout.set_session_root(&mut self.entries, root);
            }

            let entry = pending.layout.entry(&self.entries);
            let leaf = LogHash::leaf(entry);
            writes.put_bytes(Table::Entries, key::entry(index), entry);
            self.grow(writes, leaf);

            let written = self.written.get_mut(written_start..pending.written);
            self.digest = state_digest(
                &self.digest,
                index,
                &leaf,
                pending.next_session,
                written.unwrap_or_default(),
            );
            written_start = pending.written;
        }

        empty(&mut self.entries);
        empty(&mut self.written);
        empty(&mut self.facts);
        appended.clear();
        self.appended = appended;
    }

    fn grow(&mut self, writes: &mut WriteSet<'_>, leaf: Hash) {
        let size = self.tree.size() + 1;
        self.edge.push(leaf);
        self.tree.push(leaf, |height, root| {
            self.inner.extend((height == INNER_HEIGHT).then_some(root));

            // A tile spans 8 levels of the tree, so only every eighth level is stored.
            if let (Ok(level @ 1..), 0) = (u8::try_from(height / 8), height % 8) {
                let number = (size >> height) - 1;
                writes.add(Table::LogHashes, key::log_hash(level, number), root.0);
            }
        });

        if size.is_multiple_of(TILE_HASHES) {
            let tile = size / TILE_HASHES - 1;
            writes.add(Table::LogTiles, tile.to_be_bytes(), row::join(&self.edge));
            writes.add(
                Table::LogHashes,
                key::log_hash(0, tile),
                row::join(&self.inner),
            );
            self.edge.clear();
            self.inner.clear();
        }
    }

    /// Writes the head row; once per apply, of entries that are complete.
    pub(crate) fn save(&self, writes: &mut WriteSet<'_>) {
        let head = HeadRow {
            origin: self.origin.clone(),
            apply_version: self.version,
            size: self.first + self.tree.size(),
            peaks: row::join(self.tree.peaks()),
            state_digest: self.digest.0.to_vec(),
            last_unix_ns: self.now.0,
            next_session: self.next_session,
            contained: self.contained,
            containments: self.containments,
            holds: self.holds,
            committed: self.committed,
            erasures: self.erasures,
            end: self.end.clone(),
            unconfirmed: self.unconfirmed,
            kept_from: self.kept_from,
            misdated: self.misdated.clone(),
        };
        writes.put(Table::Head, key::SINGLE, &head);
    }
}

impl<'a> InSession<'a> {
    fn enter(self, index: EntryIndex) -> (Position<'a>, Slot) {
        let (position, slot) = self.session.enter(index);
        (
            Position {
                tenant: self.tenant,
                session: self.id,
                position: position.0,
                continues: self.session.earlier.take(),
            },
            slot,
        )
    }
}

/// Clears a reused buffer, shrinking it if it is unusually large.
fn empty(buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.shrink_to(BUFFER_BYTES_MAX);
}

/// Splits concatenated bytes at the given end offsets.
fn between(bytes: &[u8], ends: impl Iterator<Item = usize>) -> Vec<&[u8]> {
    let mut began = 0;
    ends.map(|end| {
        let part = bytes.get(std::mem::replace(&mut began, end)..end);
        debug_assert!(part.is_some(), "each ends at or behind the one before it");
        part.unwrap_or_default()
    })
    .collect()
}

/// Hashes the leaves of the level-0 tile that is not full at `size`.
fn edge(store: &impl Store, size: u64) -> Result<Vec<Hash>, StoreFault> {
    let from = size - size % TILE_HASHES;
    leaf_hashes(store, EntryIndex(from), EntryIndex(size))
}

/// Hashes the entries `from..to`, at most one tile of them.
pub(crate) fn leaf_hashes(
    store: &impl Store,
    from: EntryIndex,
    to: EntryIndex,
) -> Result<Vec<Hash>, StoreFault> {
    let range = KeyRange {
        from: &key::entry(from),
        to: &key::entry(to),
    };
    let limit = usize::try_from(to.0 - from.0).unwrap_or(usize::MAX);
    let rows = store.scan(Table::Entries, range, Direction::Ascending, limit)?;
    if rows.len() != limit {
        return Err(damaged(from));
    }
    Ok(rows.iter().map(|row| LogHash::leaf(&row.value)).collect())
}
