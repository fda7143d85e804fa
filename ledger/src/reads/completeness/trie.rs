//! The map over all keys in memory, with the head of each key's list.
//!
//! It is a persistent trie: a clone shares all nodes, and an update copies the paths that it changes.
//! So readers keep one version while the next is computed. Only the parts that updates have reached
//! are in memory, and the others are read from the [pages](super::map) of a store.

mod rows;

use std::sync::Arc;

use super::indexes::IndexEncoding;
use super::list::{Leaves, ListHead};
use super::map::{self, LEVELS, Leaf, Page, PageSlot, SLOTS};
use crate::crypto::hash::{Hash, map_leaves, map_nodes};
use crate::ids::TreeSize;
use crate::index::postings::PostingList;
use crate::storage::store::{Change, Store, StoreFault, Table};

/// The counters of an [`Arc`], and the allocator's rounding.
const ALLOCATION_BYTES: usize = 32;

/// A subtree.
#[derive(Clone, Debug, Default)]
pub(super) struct Trie {
    hash: Hash,
    node: Node,
}

#[derive(Clone, Debug, Default)]
enum Node {
    #[default]
    Empty,
    /// It is as the store has it, in the page at this depth.
    Stored {
        page: usize,
    },
    List(Arc<List>),
    /// Two keys or more.
    Branch(Arc<Branch>),
}

#[derive(Clone, Debug)]
struct List {
    /// The size of the index with which it last changed.
    changed: TreeSize,
    leaf: Leaf,
    head: ListHead,
}

#[derive(Clone, Debug, Default)]
struct Branch {
    changed: TreeSize,
    children: [Trie; 2],
}

/// One step of the index: what it needs, and what it has added.
pub(super) struct Update<'a, S> {
    pub(super) store: &'a S,
    /// The size of the index after it.
    pub(super) size: TreeSize,
    pub(super) hashes: Leaves,
    pub(super) encoding: IndexEncoding,
    /// The rows that will not change again.
    pub(super) completed: &'a mut Vec<Change>,
    pub(super) keys: &'a mut u64,
    /// The approximate memory use of the trie.
    pub(super) bytes: &'a mut usize,
}

impl Trie {
    pub(super) fn open(store: &impl Store) -> Result<Self, StoreFault> {
        let page = Page::read(store, &map::page_key(&Hash::ZERO, 0))?;
        Ok(Self::stored(&page.0, 0))
    }

    pub(super) fn root(&self) -> Hash {
        self.hash
    }

    /// Frees its nodes. Later updates need a store that has this version.
    pub(super) fn evict(&mut self) {
        if !matches!(self.node, Node::Empty) {
            self.node = Node::Stored { page: 0 };
        }
    }

    fn stored(slots: &[PageSlot], page: usize) -> Self {
        let node = match slots {
            [PageSlot::Inner(_)] => Node::Stored { page: page + 1 },
            _ if slots.iter().all(|it| *it == PageSlot::Empty) => Node::Empty,
            _ => Node::Stored { page },
        };
        Self {
            hash: map::root_of(slots),
            node,
        }
    }
}

impl<S: Store> Update<'_, S> {
    /// Appends to the lists of these keys, which must be sorted and distinct.
    pub(super) fn apply(
        mut self,
        trie: &mut Trie,
        lists: &[PostingList],
    ) -> Result<(), StoreFault> {
        let top = (!lists.is_empty()).then_some((trie, lists));
        self.level(Vec::from_iter(top), 0)
    }

    /// Updates the subtrees of one depth, each with its keys. So a level is hashed side by side.
    fn level(
        &mut self,
        mut subtrees: Vec<(&mut Trie, &[PostingList])>,
        depth: usize,
    ) -> Result<(), StoreFault> {
        let mut below = Vec::with_capacity(2 * subtrees.len());
        for (trie, lists) in &mut subtrees {
            self.make_room(trie, lists, depth)?;
            match (&mut trie.node, *lists) {
                (Node::List(list), [postings]) => self.append(Arc::make_mut(list), postings),
                (Node::Branch(branch), _) => {
                    let branch = Arc::make_mut(branch);
                    branch.changed = self.size;
                    let children = branch.children.iter_mut().zip(split(lists, depth));
                    below.extend(children.filter(|(_, lists)| !lists.is_empty()));
                }
                _ => return Err(Table::KeyMap.damaged(&[])),
            }
        }
        if !below.is_empty() {
            self.level(below, depth + 1)?;
        }

        let (mut leaves, mut leaf_hashes) = (Vec::new(), Vec::new());
        let (mut pairs, mut pair_hashes) = (Vec::new(), Vec::new());
        for (Trie { hash, node }, _) in subtrees {
            if let Node::List(list) = node {
                leaves.push(list.leaf.encode());
                leaf_hashes.push(hash);
            } else if let Node::Branch(branch) = node {
                pairs.push(branch.children.each_ref().map(Trie::root));
                pair_hashes.push(hash);
            }
        }
        let computed = map_leaves(&leaves).into_iter().chain(map_nodes(&pairs));
        for (hash, computed) in leaf_hashes.into_iter().chain(pair_hashes).zip(computed) {
            *hash = computed;
        }
        Ok(())
    }

    /// Makes a subtree the list of its one key, or else a branch.
    fn make_room(
        &mut self,
        trie: &mut Trie,
        lists: &[PostingList],
        depth: usize,
    ) -> Result<(), StoreFault> {
        if let (Node::Stored { page }, [first, ..]) = (&trie.node, lists) {
            let at = map::page_key(&first.key, *page);
            let stored = Page::read(self.store, &at)?;
            let width = SLOTS >> (depth - page * LEVELS);
            let slots = stored
                .0
                .chunks(width)
                .nth(map::half_byte(&first.key, *page) / width);
            let slots = slots.filter(|slots| slots.iter().any(|it| *it != PageSlot::Empty));
            let slots = slots.ok_or_else(|| Table::KeyMap.damaged(&at))?;
            *trie = self.load(slots, *page, lists, depth)?;
        }

        match (&trie.node, lists) {
            (Node::Empty, [new]) => {
                *self.keys += 1;
                let leaf = Leaf {
                    key: new.key,
                    count: 0,
                    root: Hash::ZERO,
                };
                trie.node = self.new_list(leaf, ListHead::default());
            }
            (Node::Empty, _) => trie.node = self.new_branch(Default::default()),
            (Node::List(list), [one]) if list.leaf.key == one.key => (),
            (Node::List(list), _) => {
                let is_right = is_right(&list.leaf.key, depth);
                let mut children = [std::mem::take(trie), Trie::default()];
                if is_right {
                    children.reverse();
                }
                trie.node = self.new_branch(children);
            }
            (Node::Branch(_) | Node::Stored { .. }, _) => (),
        }
        Ok(())
    }

    /// Reads the parts of a page's subtree that lead to the keys. Its branches get their hashes later.
    fn load(
        &mut self,
        slots: &[PageSlot],
        page: usize,
        lists: &[PostingList],
        depth: usize,
    ) -> Result<Trie, StoreFault> {
        let mut used = slots.iter().filter(|it| **it != PageSlot::Empty);
        Ok(match (used.next(), used.next()) {
            _ if lists.is_empty() => Trie::stored(slots, page),
            (Some(PageSlot::Leaf(leaf)), None) => Trie {
                hash: leaf.hash(),
                node: self.new_list(*leaf, ListHead::read(self.store, &leaf.key)?),
            },
            (Some(_), _) if slots.len() > 1 => {
                let (left, right) = slots.split_at(slots.len() / 2);
                let [to_left, to_right] = split(lists, depth);
                let children = [
                    self.load(left, page, to_left, depth + 1)?,
                    self.load(right, page, to_right, depth + 1)?,
                ];
                Trie {
                    hash: Hash::ZERO,
                    node: self.new_branch(children),
                }
            }
            _ => Trie::stored(slots, page),
        })
    }

    fn append(&mut self, list: &mut List, postings: &PostingList) {
        let List {
            changed,
            leaf,
            head,
        } = list;
        *self.bytes -= head.heap_bytes();
        head.append(
            self.completed,
            &leaf.key,
            &postings.indexes,
            &self.hashes,
            self.encoding,
        );
        *self.bytes += head.heap_bytes();

        (*changed, leaf.count, leaf.root) = (self.size, head.count(), head.root());
    }

    fn new_list(&mut self, leaf: Leaf, head: ListHead) -> Node {
        *self.bytes += size_of::<List>() + head.heap_bytes() + 2 * ALLOCATION_BYTES;
        Node::List(Arc::new(List {
            changed: TreeSize(0),
            leaf,
            head,
        }))
    }

    fn new_branch(&mut self, children: [Trie; 2]) -> Node {
        *self.bytes += size_of::<Branch>() + ALLOCATION_BYTES;
        Node::Branch(Arc::new(Branch {
            changed: self.size,
            children,
        }))
    }
}

fn is_right(key: &Hash, depth: usize) -> bool {
    key.0
        .get(depth / 8)
        .is_some_and(|byte| byte & (0x80 >> (depth % 8)) != 0)
}

/// Divides the sorted keys of a subtree between its children.
fn split(lists: &[PostingList], depth: usize) -> [&[PostingList]; 2] {
    lists
        .split_at(lists.partition_point(|it| !is_right(&it.key, depth)))
        .into()
}

#[cfg(test)]
mod tests;
