//! A trie as the rows of [`Table::KeyHeads`] and [`Table::KeyMap`]. The store has those of the parts
//! that are not in memory.

use super::{Node, Trie, is_right};
use crate::crypto::hash::Hash;
use crate::ids::TreeSize;
use crate::reads::completeness::indexes::IndexEncoding;
use crate::reads::completeness::map::{self, LEVELS, Page, PageSlot, SLOTS};
use crate::storage::store::{Change, Store, StoreFault, Table};

type Value = Result<Option<Vec<u8>>, StoreFault>;

impl Trie {
    /// Returns the row of a list's head.
    pub(crate) fn head_row(
        &self,
        store: &impl Store,
        key: &Hash,
        encoding: IndexEncoding,
    ) -> Value {
        match &self.descend(key, usize::MAX).0.node {
            Node::Stored { .. } => store.get(Table::KeyHeads, &key.0),
            Node::List(list) if list.leaf.key == *key => Ok(Some(list.head.encode(encoding))),
            _ => Ok(None),
        }
    }

    /// Returns the row of the page under a key that [`map::page_key`] made.
    pub(crate) fn page_row(&self, store: &impl Store, at: &[u8]) -> Value {
        let Some((&page, nibbles)) = at.split_first() else {
            return Ok(None);
        };
        let mut prefix = Hash::ZERO;
        prefix
            .0
            .iter_mut()
            .zip(nibbles)
            .for_each(|(to, from)| *to = *from);

        let page = usize::from(page);
        let (trie, depth) = self.descend(&prefix, page * LEVELS);
        match trie.node {
            Node::Stored { .. } => store.get(Table::KeyMap, at),
            _ if trie.has_page(depth) && depth == page * LEVELS => {
                trie.encode_page(store, at, page).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns the rows that differ from those of a store whose index has the size `since`.
    pub(crate) fn changes(
        &self,
        store: &impl Store,
        since: TreeSize,
        encoding: IndexEncoding,
    ) -> Result<Vec<Change>, StoreFault> {
        let (mut heads, mut pages) = (Vec::new(), Vec::new());
        let row = |table, key, value| Change {
            table,
            key,
            value: Some(value),
        };

        let mut stack = vec![(self, Hash::ZERO, 0)];
        while let Some((trie, prefix, depth)) = stack.pop() {
            match &trie.node {
                Node::List(list) if list.changed > since => {
                    let key = list.leaf.key.0.to_vec();
                    heads.push(row(Table::KeyHeads, key, list.head.encode(encoding)));
                }
                Node::Branch(branch) if branch.changed > since => {
                    let [left, right] = &branch.children;
                    let mut right_prefix = prefix;
                    if let Some(byte) = right_prefix.0.get_mut(depth / 8) {
                        *byte |= 0x80 >> (depth % 8);
                    }
                    stack.extend([(right, right_prefix, depth + 1), (left, prefix, depth + 1)]);
                }
                _ => continue,
            }

            if trie.has_page(depth) {
                let at = map::page_key(&prefix, depth / LEVELS);
                let page = trie.encode_page(store, &at, depth / LEVELS)?;
                pages.push(row(Table::KeyMap, at, page));
            }
        }

        // The heads are in key order already.
        pages.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        heads.append(&mut pages);
        Ok(heads)
    }

    /// Follows a key through the branches, and returns the subtree and its depth.
    fn descend(&self, key: &Hash, depth_max: usize) -> (&Self, usize) {
        let (mut trie, mut depth) = (self, 0);
        while let Node::Branch(branch) = &trie.node
            && depth < depth_max
        {
            let [left, right] = &branch.children;
            trie = if is_right(key, depth) { right } else { left };
            depth += 1;
        }
        (trie, depth)
    }

    /// Returns whether a page begins with this subtree, which must be in memory.
    fn has_page(&self, depth: usize) -> bool {
        match self.node {
            Node::Branch(_) => depth.is_multiple_of(LEVELS),
            Node::List(_) => depth == 0,
            Node::Empty | Node::Stored { .. } => false,
        }
    }

    fn encode_page(
        &self,
        store: &impl Store,
        at: &[u8],
        page: usize,
    ) -> Result<Vec<u8>, StoreFault> {
        let mut known = [Some(PageSlot::Empty); SLOTS];
        self.fill(&mut known, page);

        let mut merged = if known.contains(&None) {
            Page::read(store, at)?
        } else {
            Page::default()
        };
        for (slot, known) in merged.0.iter_mut().zip(known) {
            *slot = known.unwrap_or(*slot);
        }
        Ok(merged.encode())
    }

    /// Writes the subtree into its slots, which are empty. Those that only the store has become `None`.
    fn fill(&self, slots: &mut [Option<PageSlot>], page: usize) {
        match (&self.node, slots) {
            (Node::Empty, _) => (),
            (Node::List(list), slots) => {
                let position = map::half_byte(&list.leaf.key, page) % slots.len();
                if let Some(slot) = slots.get_mut(position) {
                    *slot = Some(PageSlot::Leaf(list.leaf));
                }
            }
            (Node::Stored { page: own }, slots) if *own == page => slots.fill(None),
            (Node::Stored { .. }, slots) | (Node::Branch(_), slots @ [_]) => {
                slots.fill(Some(PageSlot::Inner(self.hash)));
            }
            (Node::Branch(branch), slots) => {
                let halves = slots.chunks_mut(slots.len() / 2);
                for (child, half) in branch.children.iter().zip(halves) {
                    child.fill(half, page);
                }
            }
        }
    }
}
