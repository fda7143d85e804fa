//! The map over all keys: a binary trie over the bits of their hashes, in which a subtree with one
//! key is that key's leaf.
//!
//! A page holds four levels as sixteen slots, each empty, a leaf, or the root of a child page. The
//! map depends only on the keys, never on insertion order.

use super::pending::PendingRows;
use crate::crypto::hash::{Hash, map_leaf, map_node};
use crate::storage::store::{Store, StoreFault, Table};

/// The number of nibbles in a key's hash, which bounds the page depth.
const DEPTH_MAX: usize = 64;
const SLOTS: usize = 16;

/// The map's value for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leaf {
    /// Hash of the key.
    pub(crate) key: Hash,
    /// Entries that carry it.
    pub(crate) count: u64,
    /// Root of their list.
    pub(crate) root: Hash,
}

impl Leaf {
    fn hash(&self) -> Hash {
        map_leaf(&self.key, self.count, &self.root)
    }
}

/// One slot of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
enum PageSlot {
    #[default]
    Empty,
    Leaf(Leaf),
    /// The root of a child page, which has two or more keys.
    Inner(Hash),
}

/// A subtree as its parent sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subtree {
    Empty,
    One(Hash),
    Many(Hash),
}

impl Subtree {
    fn hash(self) -> Hash {
        match self {
            Self::Empty => Hash::ZERO,
            Self::One(hash) | Self::Many(hash) => hash,
        }
    }

    fn join(left: Self, right: Self) -> Self {
        match (left, right) {
            (Self::Empty, other @ (Self::Empty | Self::One(_)))
            | (other @ Self::One(_), Self::Empty) => other,
            (Self::Empty | Self::One(_) | Self::Many(_), _) => {
                Self::Many(map_node(&left.hash(), &right.hash()))
            }
        }
    }
}

/// Sixteen slots, indexed by the next nibble of a key.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
struct Page([PageSlot; SLOTS]);

const LEAF: u8 = 1;
const INNER: u8 = 2;

impl Page {
    fn read(pending: &PendingRows, store: &impl Store, at: &[u8]) -> Result<Self, StoreFault> {
        match pending.get(store, Table::KeyMap, at)? {
            None => Ok(Self::default()),
            Some(row) => Self::decode(&row).ok_or_else(|| Table::KeyMap.damaged(at)),
        }
    }

    fn decode(mut row: &[u8]) -> Option<Self> {
        let mut page = Self::default();
        while let Some(([number, kind], rest)) = row.split_first_chunk::<2>() {
            let (hash, rest) = rest.split_first_chunk::<32>()?;
            let (slot, rest) = match *kind {
                INNER => (PageSlot::Inner(Hash(*hash)), rest),
                LEAF => {
                    let (count, rest) = rest.split_first_chunk::<8>()?;
                    let (root, rest) = rest.split_first_chunk::<32>()?;
                    (
                        PageSlot::Leaf(Leaf {
                            key: Hash(*hash),
                            count: u64::from_be_bytes(*count),
                            root: Hash(*root),
                        }),
                        rest,
                    )
                }
                _ => return None,
            };
            *page.0.get_mut(usize::from(*number))? = slot;
            row = rest;
        }
        row.is_empty().then_some(page)
    }

    fn encode(&self) -> Vec<u8> {
        let mut row = Vec::new();
        for (number, slot) in (0_u8..).zip(&self.0) {
            match slot {
                PageSlot::Empty => (),
                PageSlot::Leaf(leaf) => {
                    row.extend([number, LEAF]);
                    row.extend(leaf.key.0);
                    row.extend(leaf.count.to_be_bytes());
                    row.extend(leaf.root.0);
                }
                PageSlot::Inner(hash) => {
                    row.extend([number, INNER]);
                    row.extend(hash.0);
                }
            }
        }
        row
    }

    fn subtrees(&self) -> [Subtree; SLOTS] {
        self.0.map(|slot| match slot {
            PageSlot::Empty => Subtree::Empty,
            PageSlot::Leaf(leaf) => Subtree::One(leaf.hash()),
            PageSlot::Inner(hash) => Subtree::Many(hash),
        })
    }

    fn root(&self) -> Subtree {
        fold(&self.subtrees())
    }
}

fn fold(subtrees: &[Subtree]) -> Subtree {
    match subtrees {
        [] => Subtree::Empty,
        [one] => *one,
        _ => {
            let (left, right) = subtrees.split_at(subtrees.len() / 2);
            Subtree::join(fold(left), fold(right))
        }
    }
}

fn half_byte(key: &Hash, depth: usize) -> usize {
    let byte = usize::from(key.0.get(depth / 2).copied().unwrap_or_default());
    if depth.is_multiple_of(2) {
        byte >> 4
    } else {
        byte & 15
    }
}

/// Returns the row key of the page that holds `key` at `depth`.
fn page_key(key: &Hash, depth: usize) -> Vec<u8> {
    let mut at = vec![u8::try_from(depth).unwrap_or(u8::MAX)];
    at.extend(key.0.iter().take(depth / 2));
    if !depth.is_multiple_of(2) {
        at.push(key.0.get(depth / 2).copied().unwrap_or_default() & 0xf0);
    }
    at
}

/// Upserts leaves into the map and returns its root. `leaves` must be sorted by key, without
/// duplicates.
pub(crate) fn update(
    pending: &mut PendingRows,
    store: &impl Store,
    leaves: &[Leaf],
) -> Result<Hash, StoreFault> {
    let Some(first) = leaves.first() else {
        return root(pending, store);
    };
    let page = Page::read(pending, store, &page_key(&first.key, 0))?;
    Ok(update_page(pending, store, page, 0, leaves)?.hash())
}

/// Returns the current root of the map.
pub(crate) fn root(pending: &PendingRows, store: &impl Store) -> Result<Hash, StoreFault> {
    Ok(Page::read(pending, store, &page_key(&Hash::ZERO, 0))?
        .root()
        .hash())
}

/// Updates the page at `depth` that holds all of `leaves`, which must not be empty.
fn update_page(
    pending: &mut PendingRows,
    store: &impl Store,
    mut page: Page,
    depth: usize,
    leaves: &[Leaf],
) -> Result<Subtree, StoreFault> {
    let Some(first) = leaves.first() else {
        return Ok(page.root());
    };

    for in_slot in
        leaves.chunk_by(|one, other| half_byte(&one.key, depth) == half_byte(&other.key, depth))
    {
        let Some(leaf) = in_slot.first() else {
            continue;
        };
        let Some(slot) = page.0.get_mut(half_byte(&leaf.key, depth)) else {
            continue;
        };

        *slot = match (*slot, in_slot) {
            (PageSlot::Empty, [one]) => PageSlot::Leaf(*one),
            (PageSlot::Leaf(former), [one]) if former.key == one.key => PageSlot::Leaf(*one),
            (PageSlot::Leaf(former), _) => below(
                pending,
                store,
                Page::default(),
                depth + 1,
                &with(former, in_slot),
            )?,
            (PageSlot::Empty, _) => below(pending, store, Page::default(), depth + 1, in_slot)?,
            (PageSlot::Inner(_), _) => {
                let lower = Page::read(pending, store, &page_key(&leaf.key, depth + 1))?;
                below(pending, store, lower, depth + 1, in_slot)?
            }
        };
    }

    pending.put(Table::KeyMap, &page_key(&first.key, depth), &page.encode());
    Ok(page.root())
}

fn below(
    pending: &mut PendingRows,
    store: &impl Store,
    page: Page,
    depth: usize,
    leaves: &[Leaf],
) -> Result<PageSlot, StoreFault> {
    // Keys with equal hashes are the same key, so distinct keys differ by the last nibble at the
    // latest.
    debug_assert!(depth < DEPTH_MAX, "two keys have the same hash");
    Ok(PageSlot::Inner(
        update_page(pending, store, page, depth, leaves)?.hash(),
    ))
}

/// Returns `leaves` with one more, unless they have its key.
fn with(former: Leaf, leaves: &[Leaf]) -> Vec<Leaf> {
    let mut all = leaves.to_vec();
    if let Err(at) = all.binary_search_by(|leaf| leaf.key.cmp(&former.key)) {
        all.insert(at, former);
    }
    all
}

/// Returns the root of the stored map, if each page is the one that its parent names and each leaf
/// is in its place. `accepts` gets the leaves in the order of their keys, and may reject one.
pub(super) fn checked_root(
    store: &impl Store,
    accepts: &mut impl FnMut(&Leaf) -> Result<bool, StoreFault>,
) -> Result<Option<Hash>, StoreFault> {
    Ok(checked_page(store, Hash::ZERO, 0, accepts)?.map(Subtree::hash))
}

/// `prefix` has the first `depth` nibbles of the page's keys, and then zeros.
fn checked_page(
    store: &impl Store,
    prefix: Hash,
    depth: usize,
    accepts: &mut impl FnMut(&Leaf) -> Result<bool, StoreFault>,
) -> Result<Option<Subtree>, StoreFault> {
    let page = Page::read(&PendingRows::default(), store, &page_key(&prefix, depth))?;
    for (nibble, slot) in (0_u8..).zip(&page.0) {
        let mut below = prefix;
        let Some(byte) = below.0.get_mut(depth / 2) else {
            return Ok(None);
        };
        *byte |= if depth.is_multiple_of(2) {
            nibble << 4
        } else {
            nibble
        };

        let is_right = match slot {
            PageSlot::Empty => true,
            PageSlot::Leaf(leaf) => {
                page_key(&leaf.key, depth + 1) == page_key(&below, depth + 1) && accepts(leaf)?
            }
            PageSlot::Inner(hash) => {
                checked_page(store, below, depth + 1, accepts)? == Some(Subtree::Many(*hash))
            }
        };
        if !is_right {
            return Ok(None);
        }
    }
    Ok(Some(page.root()))
}

/// A proof of a key's presence or absence in the map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MapProof {
    /// From the leaf's side to the root.
    pub(crate) path: Vec<Hash>,
    /// The leaf at the end of the path: that of the key, of another one, or none.
    pub(crate) leaf: Option<Leaf>,
}

/// Proves a key's presence or absence in the stored map.
pub(crate) fn prove(store: &impl Store, key: &Hash) -> Result<MapProof, StoreFault> {
    let pending = PendingRows::default();
    let mut path = Vec::new();

    for depth in 0..DEPTH_MAX {
        let page = Page::read(&pending, store, &page_key(key, depth))?;
        let subtrees = page.subtrees();

        // Descend the page's four levels, for as long as the key's side has two or more keys.
        let mut subtrees = &subtrees[..];
        let mut slots = &page.0[..];
        while let (Subtree::Many(_), 2..) = (fold(subtrees), subtrees.len()) {
            let half = subtrees.len() / 2;
            let (left, right) = subtrees.split_at(half);
            let (left_slots, right_slots) = slots.split_at(half);
            let is_right = half_byte(key, depth) & half != 0;

            let sibling = if is_right { left } else { right };
            path.push(fold(sibling).hash());
            (subtrees, slots) = if is_right {
                (right, right_slots)
            } else {
                (left, left_slots)
            };
        }

        if let Subtree::Empty | Subtree::One(_) = fold(subtrees) {
            path.reverse();
            let leaf = slots.iter().find_map(|slot| match slot {
                PageSlot::Leaf(leaf) => Some(*leaf),
                PageSlot::Empty | PageSlot::Inner(_) => None,
            });
            return Ok(MapProof { path, leaf });
        }
    }

    Err(Table::KeyMap.damaged(&key.0))
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::cast_possible_truncation
    )]
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::storage::store::{Changes, MapStore};

    /// The definition of section 17.1, over the leaves of one subtree.
    fn naive(leaves: &[Leaf], depth: usize) -> Hash {
        match leaves {
            [] => Hash::ZERO,
            [one] => one.hash(),
            _ => {
                let (left, right): (Vec<Leaf>, Vec<Leaf>) =
                    leaves.iter().partition(|leaf| bit(&leaf.key, depth) == 0);
                map_node(&naive(&left, depth + 1), &naive(&right, depth + 1))
            }
        }
    }

    fn bit(key: &Hash, depth: usize) -> u8 {
        key.0[depth / 8] >> (7 - depth % 8) & 1
    }

    /// The fold of section 17.6: the root implied by `leaf` and the path.
    fn folded(key: &Hash, leaf: Option<Leaf>, path: &[Hash]) -> Hash {
        let begin = leaf.map_or(Hash::ZERO, |leaf| leaf.hash());
        let depths = (0..path.len()).rev();
        depths
            .zip(path)
            .fold(begin, |hash, (depth, sibling)| match bit(key, depth) {
                0 => map_node(&hash, sibling),
                _ => map_node(sibling, &hash),
            })
    }

    /// Keys with shared prefixes of every length, and nibbles of every value.
    fn key() -> impl Strategy<Value = Hash> {
        let prefix = prop_oneof![
            Just(0_u8),
            Just(1),
            Just(0x10),
            Just(0xf0),
            Just(0xff),
            any::<u8>()
        ];
        (prop::collection::vec(prefix, 1..4), any::<u8>()).prop_map(|(prefix, last)| {
            let mut key = [0x55; 32];
            key[..prefix.len()].copy_from_slice(&prefix);
            key[31] = last;
            Hash(key)
        })
    }

    proptest! {
        #[test]
        fn map_depends_only_on_its_leaves(groups in prop::collection::vec(prop::collection::vec((key(), 1..9_u64), 0..12), 1..8), absent in key()) {
            let (mut store, mut model) = (MapStore::default(), BTreeMap::new());
            for (number, group) in groups.into_iter().enumerate() {
                let mut pending = PendingRows::default();
                let fresh: BTreeMap<Hash, Leaf> =
                    group.into_iter().map(|(key, count)| (key, Leaf { key, count, root: Hash([number as u8; 32]) })).collect();
                model.extend(fresh.clone());
                let all: Vec<Leaf> = model.values().copied().collect();
                let made = update(&mut pending, &store, &fresh.into_values().collect::<Vec<_>>()).unwrap();
                prop_assert_eq!(made, naive(&all, 0));
                prop_assert_eq!(root(&pending, &store).unwrap(), made);
                store.commit(Changes { rows: pending.take() });
            }
            let all: Vec<Leaf> = model.values().copied().collect();
            let expected = naive(&all, 0);
            for leaf in &all {
                let proof = prove(&store, &leaf.key).unwrap();
                prop_assert_eq!(proof.leaf, Some(*leaf));
                prop_assert_eq!(folded(&leaf.key, proof.leaf, &proof.path), expected);
            }
            let proof = prove(&store, &absent).unwrap();
            prop_assert_eq!(proof.leaf.is_some_and(|leaf| leaf.key == absent), model.contains_key(&absent));
            prop_assert_eq!(folded(&absent, proof.leaf, &proof.path), expected);
            if let Some(other) = proof.leaf {
                prop_assert!((0..proof.path.len()).all(|depth| bit(&other.key, depth) == bit(&absent, depth)));
            }
        }
    }

    #[test]
    fn non_canonical_row_is_damaged() {
        for row in [
            vec![16, INNER],
            [vec![16, INNER], vec![0; 32]].concat(),
            [vec![0, 3], vec![0; 32]].concat(),
            vec![0],
        ] {
            assert!(Page::decode(&row).is_none(), "{row:?}");
        }
    }
}
