//! What the relay remembers of each tree of sessions: prompts, results, what agents wrote, and
//! calls that are running.
//!
//! That is content, so each item is a sealed record, and is destroyed when it expires, when room is
//! needed, and when a person or a session that it concerns is erased.
//! Only an index is in memory, and the texts that were searched lately.

mod parsed;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    hash::{BuildHasher as _, RandomState},
    path::Path,
    sync::Arc,
};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use proofline_client::{RecordId, SealedStore};
use proofline_proto::v1;
use proofline_tools::SessionText;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::parsed::ParsedTexts;
pub(crate) use self::parsed::RememberedText;
use crate::{
    clock::now_s,
    sessions::tool_call::{ErasureScope, ToolCall},
};

/// A tree is forgotten this long after its last item.
const IDLE_S: u64 = 24 * 3_600;
/// How much of one prompt, result or call is remembered.
pub(crate) const TEXT_BYTES_MAX: usize = 256 << 10;
/// Every call with targets searches its tree.
const TREE_BYTES_MAX: u64 = 2 << 20;
/// An item counts as at least this size, which bounds the index.
const ITEM_BYTES_MIN: u64 = 512;
/// Left to the queue and the journals.
const DISK_RESERVE_BYTES: u64 = 16 << 20;
const UNWRITTEN_BYTES_MAX: u64 = 32 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum MemoryItem {
    Text(SessionText, TextSource),
    /// The newest record of a resource, by its URI.
    Record(String, Value),
    /// A call that may still report its result, by the key of its request.
    Call(String, Box<ToolCall>),
}

impl MemoryItem {
    /// Returns `None` for a call that is too large to be remembered.
    pub(crate) fn for_call(request_key: &str, call: &ToolCall) -> Option<Self> {
        (call.argument_bytes <= TEXT_BYTES_MAX)
            .then(|| Self::Call(request_key.to_owned(), Box::new(call.clone())))
    }
}

/// The prompt that a text is, or the call that returned it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TextSource {
    pub(crate) event_id: Vec<u8>,
    pub(crate) index: Option<u64>,
    pub(crate) tool: String,
    /// Whose records it shows.
    pub(crate) owners: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
struct StoredItem {
    tree: String,
    at_s: u64,
    scope: ErasureScope,
    item: MemoryItem,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemKind {
    Prompt,
    Written,
    Result {
        is_untrusted: bool,
    },
    /// With the hash of its name.
    Record(u64),
    Call(u64),
}

#[derive(Clone, Copy, Debug)]
struct IndexedItem {
    id: RecordId,
    kind: ItemKind,
    bytes: u64,
}

#[derive(Debug, Default)]
struct TreeIndex {
    /// Oldest first.
    items: Vec<IndexedItem>,
    scope: ErasureScope,
    last_s: u64,
    newest: u64,
}

#[derive(Debug, Default)]
struct MemoryIndex {
    trees: HashMap<String, TreeIndex>,
    /// The trees by their newest item.
    by_age: BTreeMap<u64, String>,
    bytes: u64,
    hasher: RandomState,
    /// Only of items that are in `trees`.
    parsed: ParsedTexts,
}

/// What storing an item did to its tree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreResult {
    /// Nothing was remembered of the tree before.
    pub(crate) was_empty: bool,
    /// Something that an agent wrote did not fit, or had to make room.
    pub(crate) lost_written: bool,
    /// The same of a result.
    pub(crate) lost_result: bool,
}

#[derive(Debug)]
pub(crate) struct SessionMemory {
    store: SealedStore,
    index: Mutex<MemoryIndex>,
    bytes_max: u64,
}

impl SessionMemory {
    pub(crate) fn open(directory: &Path, bytes_max: u64) -> Result<Self> {
        let mut index = MemoryIndex::default();
        let mut dropped = Vec::new();
        let store = SealedStore::open(directory, |id, _, record| {
            match serde_json::from_slice(&record) {
                Ok(stored) => dropped.extend(
                    index
                        .insert(id, record.len(), stored)
                        .iter()
                        .map(|item| item.id),
                ),
                Err(_) => dropped.push(id),
            }
        });

        let memory = Self {
            store: store.with_context(|| format!("cannot open {}", directory.display()))?,
            index: Mutex::new(index),
            bytes_max,
        };

        for id in dropped {
            memory.store.remove(id);
        }
        memory.expire();
        Ok(memory)
    }

    pub(crate) fn remember(
        &self,
        tree: &str,
        scope: &ErasureScope,
        item: MemoryItem,
    ) -> StoreResult {
        let stored = StoredItem {
            tree: tree.to_owned(),
            at_s: now_s(),
            scope: scope.clone(),
            item,
        };
        let record = serde_json::to_vec(&stored).expect("every map has strings as keys");
        let bytes = record.len();

        let mut index = self.index.lock();
        let kind = index.kind(&stored.item);
        let was_empty = !index.trees.contains_key(tree);

        let has_room = self.store.free_bytes() >= DISK_RESERVE_BYTES
            && self.store.unwritten_bytes() <= UNWRITTEN_BYTES_MAX;
        // A result has its call's arguments beside it, and JSON escapes some letters.
        let is_too_large = bytes > 3 * TEXT_BYTES_MAX || bytes as u64 > self.bytes_max;
        if !has_room || is_too_large {
            // An older item of the same name must not pass for the newest.
            if let Some(outdated) = index.take_named(tree, kind) {
                self.store.remove(outdated.id);
            }
            return StoreResult {
                was_empty,
                lost_written: kind == ItemKind::Written,
                lost_result: matches!(kind, ItemKind::Result { .. }),
            };
        }

        let id = self.store.put(None, record);
        let dropped = index.insert(id, bytes, stored);
        for item in &dropped {
            self.store.remove(item.id);
        }
        self.forget_oldest(&mut index, |index, _| index.bytes > self.bytes_max);

        StoreResult {
            was_empty,
            lost_result: dropped
                .iter()
                .any(|item| matches!(item.kind, ItemKind::Result { .. })),
            lost_written: dropped.iter().any(|item| item.kind == ItemKind::Written),
        }
    }

    /// Returns a tree's texts, oldest first. One that cannot be read leaves a gap.
    pub(crate) async fn texts(&self, tree: &str) -> Vec<Arc<RememberedText>> {
        let known: Vec<_> = {
            let index = self.index.lock();
            index
                .texts(tree)
                .map(|item| (item.id, index.parsed.get(item.id)))
                .collect()
        };

        let missing = known.iter().filter(|(_, text)| text.is_none());
        let parsed = self
            .parse_texts(tree, missing.map(|(id, _)| *id).collect())
            .await;

        let gap = || RememberedText::new(SessionText::Gap, TextSource::default());
        let texts = known.into_iter();
        texts
            .map(|(id, text)| {
                text.or_else(|| parsed.get(&id.0).cloned())
                    .unwrap_or_else(gap)
            })
            .collect()
    }

    /// Reads texts, and keeps those that their tree still has afterwards.
    async fn parse_texts(
        &self,
        tree: &str,
        ids: Vec<RecordId>,
    ) -> HashMap<u64, Arc<RememberedText>> {
        if ids.is_empty() {
            return HashMap::new();
        }

        let items = self.read_records(ids.clone()).await;
        let parse = |(id, item): (RecordId, _)| match item {
            Some(MemoryItem::Text(text, source)) => Some((id.0, RememberedText::new(text, source))),
            _ => None,
        };
        let parsed: HashMap<_, _> = ids.into_iter().zip(items).filter_map(parse).collect();

        let mut index = self.index.lock();
        let kept: Vec<_> = index
            .texts(tree)
            .filter_map(|item| Some((*item, parsed.get(&item.id.0)?)))
            .collect();
        for (item, text) in kept {
            index.parsed.insert(item.id, Arc::clone(text), item.bytes);
        }
        parsed
    }

    pub(crate) fn has_tree(&self, tree: &str) -> bool {
        self.index.lock().trees.contains_key(tree)
    }

    pub(crate) fn has_untrusted_result(&self, tree: &str) -> bool {
        self.index.lock().trees.get(tree).is_some_and(|tree| {
            tree.items
                .iter()
                .any(|item| item.kind == ItemKind::Result { is_untrusted: true })
        })
    }

    /// Returns the remembered records of some resources.
    pub(crate) async fn records(&self, tree: &str, uris: &[String]) -> BTreeMap<String, Value> {
        let kinds: Vec<_> = uris
            .iter()
            .map(|uri| ItemKind::Record(self.index.lock().hasher.hash_one(uri)))
            .collect();
        let items = self.read(tree, |kind| kinds.contains(&kind)).await;

        items
            .into_iter()
            .filter_map(|item| {
                if let MemoryItem::Record(uri, record) = item? {
                    Some((uri, record))
                } else {
                    None
                }
            })
            .collect()
    }

    /// Returns the call of a request.
    pub(crate) async fn call(&self, tree: &str, request_key: &str) -> Option<Box<ToolCall>> {
        let wanted = ItemKind::Call(self.index.lock().hasher.hash_one(request_key));
        let item = self.read(tree, |kind| kind == wanted).await.pop()??;

        // The index has only the key's hash, which another key may share.
        if let MemoryItem::Call(key, call) = item {
            (key == request_key).then_some(call)
        } else {
            None
        }
    }

    pub(crate) fn forget_call(&self, tree: &str, request_key: &str) {
        let mut index = self.index.lock();
        let kind = ItemKind::Call(index.hasher.hash_one(request_key));
        if let Some(item) = index.take_named(tree, kind) {
            self.store.remove(item.id);
        }
    }

    /// Forgets the trees that have been idle for too long.
    pub(crate) fn expire(&self) {
        self.forget_oldest(&mut self.index.lock(), |index, oldest| {
            index.bytes > self.bytes_max || oldest.last_s + IDLE_S < now_s()
        });
    }

    /// Forgets every tree that an erasure concerns. On return that is durable.
    pub(crate) async fn erase(&self, erasures: &[v1::ErasureSummary]) -> std::io::Result<()> {
        let is_erased = |scope: &ErasureScope| {
            erasures.iter().any(|erasure| {
                scope.subjects.contains(&erasure.subject)
                    || erasure
                        .session_ids
                        .iter()
                        .any(|id| scope.sessions.contains(id))
            })
        };

        {
            let mut index = self.index.lock();
            let erased: Vec<_> = index
                .trees
                .iter()
                .filter(|(_, tree)| is_erased(&tree.scope))
                .map(|(key, _)| key.clone())
                .collect();
            erased
                .iter()
                .flat_map(|key| index.remove(key))
                .for_each(|item| self.store.remove(item.id));
        }

        self.sync().await
    }

    pub(crate) async fn sync(&self) -> std::io::Result<()> {
        self.store.sync(Vec::new()).await
    }

    pub(crate) fn damaged_records(&self) -> u64 {
        self.store.damaged_records()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.index.lock().bytes
    }

    fn forget_oldest(
        &self,
        index: &mut MemoryIndex,
        is_due: impl Fn(&MemoryIndex, &TreeIndex) -> bool,
    ) {
        while let Some(key) = index.by_age.values().next()
            && let Some(oldest) = index.trees.get(key)
            && is_due(index, oldest)
        {
            let key = key.clone();
            for item in index.remove(&key) {
                self.store.remove(item.id);
            }
        }
    }

    async fn read(
        &self,
        tree: &str,
        is_wanted: impl Fn(ItemKind) -> bool,
    ) -> Vec<Option<MemoryItem>> {
        let wanted = |tree: &TreeIndex| {
            tree.items
                .iter()
                .filter(|item| is_wanted(item.kind))
                .map(|item| item.id)
                .collect()
        };
        let ids: Vec<_> = self
            .index
            .lock()
            .trees
            .get(tree)
            .map(wanted)
            .unwrap_or_default();
        if ids.is_empty() {
            return Vec::new();
        }

        self.read_records(ids).await
    }

    async fn read_records(&self, ids: Vec<RecordId>) -> Vec<Option<MemoryItem>> {
        let records = self.store.read(ids).await.into_iter();
        records
            .map(|record| {
                serde_json::from_slice::<StoredItem>(&record.ok()?)
                    .ok()
                    .map(|stored| stored.item)
            })
            .collect()
    }
}

impl MemoryIndex {
    fn texts(&self, tree: &str) -> impl Iterator<Item = &IndexedItem> {
        let items = self
            .trees
            .get(tree)
            .into_iter()
            .flat_map(|tree| &tree.items);
        items.filter(|item| !matches!(item.kind, ItemKind::Record(_) | ItemKind::Call(_)))
    }

    fn kind(&self, item: &MemoryItem) -> ItemKind {
        match item {
            MemoryItem::Text(SessionText::Prompt(_), _) => ItemKind::Prompt,
            MemoryItem::Text(text @ SessionText::Result(_), _) => ItemKind::Result {
                is_untrusted: text.is_untrusted(),
            },
            MemoryItem::Text(..) => ItemKind::Written,
            MemoryItem::Record(uri, _) => ItemKind::Record(self.hasher.hash_one(uri)),
            MemoryItem::Call(key, _) => ItemKind::Call(self.hasher.hash_one(key)),
        }
    }

    /// Adds an item, and returns those that it replaces or displaces.
    fn insert(&mut self, id: RecordId, bytes: usize, stored: StoredItem) -> Vec<IndexedItem> {
        let item = IndexedItem {
            id,
            kind: self.kind(&stored.item),
            bytes: ITEM_BYTES_MIN.max(bytes as u64),
        };
        let mut dropped = Vec::from_iter(self.take_named(&stored.tree, item.kind));

        let tree = self.trees.entry(stored.tree.clone()).or_default();
        if self.by_age.get(&tree.newest) == Some(&stored.tree) {
            self.by_age.remove(&tree.newest);
        }
        tree.last_s = stored.at_s;
        tree.newest = id.0;
        self.by_age.insert(id.0, stored.tree);

        tree.scope.subjects.extend(stored.scope.subjects);
        tree.scope.sessions.extend(stored.scope.sessions);
        tree.items.push(item);
        self.bytes += item.bytes;

        while let Some(position) = tree.next_to_drop() {
            let item = tree.items.remove(position);
            self.bytes -= item.bytes;
            self.parsed.remove(item.id);
            dropped.push(item);
        }
        dropped
    }

    /// Takes the record or the call of the same name.
    fn take_named(&mut self, tree: &str, kind: ItemKind) -> Option<IndexedItem> {
        if !matches!(kind, ItemKind::Record(_) | ItemKind::Call(_)) {
            return None;
        }

        let items = &mut self.trees.get_mut(tree)?.items;
        let position = items.iter().rposition(|item| item.kind == kind)?;
        let item = items.remove(position);
        self.bytes -= item.bytes;
        Some(item)
    }

    fn remove(&mut self, key: &str) -> Vec<IndexedItem> {
        let Some(tree) = self.trees.remove(key) else {
            return Vec::new();
        };
        self.by_age.remove(&tree.newest);
        for item in &tree.items {
            self.bytes -= item.bytes;
            self.parsed.remove(item.id);
        }
        tree.items
    }
}

impl TreeIndex {
    /// Prompts, and what agents wrote, may take a quarter and a half of a full tree. Of the rest,
    /// untrusted results go last: they are the only record of what an attacker has suggested.
    fn next_to_drop(&self) -> Option<usize> {
        let bytes = |is_counted: &dyn Fn(ItemKind) -> bool| {
            self.items
                .iter()
                .filter(|item| is_counted(item.kind))
                .map(|item| item.bytes)
                .sum::<u64>()
        };
        if bytes(&|_| true) <= TREE_BYTES_MAX {
            return None;
        }

        let shares = [
            (ItemKind::Prompt, 4),
            (ItemKind::Written, 2),
            (ItemKind::Result { is_untrusted: true }, 4),
        ];
        let over_share = shares
            .iter()
            .find(|(kind, divisor)| bytes(&|other| other == *kind) > TREE_BYTES_MAX / divisor);

        self.items.iter().position(|item| match over_share {
            Some((kind, _)) => item.kind == *kind,
            None => shares.iter().all(|(kind, _)| item.kind != *kind),
        })
    }
}

#[cfg(test)]
mod tests;
