//! The map over all keys: a binary trie over the bits of their hashes, in which a subtree with one
//! key is that key's leaf.
//!
//! It is computed [in memory](super::trie), and stored in pages. A page holds four levels as sixteen
//! slots, each empty, a leaf, or the root of a child page. The map depends only on the keys, never on
//! insertion order.

use smallvec::SmallVec;

use crate::crypto::hash::{Hash, map_leaf, map_node};
use crate::storage::store::{Store, StoreFault, Table};

/// The number of nibbles in a key's hash, which bounds the page depth.
const DEPTH_MAX: usize = 64;
pub(super) const SLOTS: usize = 16;
/// Levels of the trie in a page.
pub(super) const LEVELS: usize = 4;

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
    pub(super) fn encode(&self) -> [u8; 72] {
        let mut bytes = [0; 72];
        bytes[..32].copy_from_slice(&self.key.0);
        bytes[32..40].copy_from_slice(&self.count.to_be_bytes());
        bytes[40..].copy_from_slice(&self.root.0);
        bytes
    }

    pub(super) fn hash(&self) -> Hash {
        map_leaf(&self.encode())
    }
}

/// One slot of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) enum PageSlot {
    #[default]
    Empty,
    Leaf(Leaf),
    /// The root of a child page, which has two or more keys.
    Inner(Hash),
}

impl PageSlot {
    fn subtree(self) -> Subtree {
        match self {
            Self::Empty => Subtree::Empty,
            Self::Leaf(leaf) => Subtree::One(leaf.hash()),
            Self::Inner(hash) => Subtree::Many(hash),
        }
    }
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
pub(super) struct Page(pub(super) [PageSlot; SLOTS]);

const LEAF: u8 = 1;
const INNER: u8 = 2;

impl Page {
    pub(super) fn read(store: &impl Store, at: &[u8]) -> Result<Self, StoreFault> {
        match store.get(Table::KeyMap, at)? {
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

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut row = Vec::new();
        for (number, slot) in (0_u8..).zip(&self.0) {
            match slot {
                PageSlot::Empty => (),
                PageSlot::Leaf(leaf) => {
                    row.extend([number, LEAF]);
                    row.extend(leaf.encode());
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
        self.0.map(PageSlot::subtree)
    }

    fn root(&self) -> Subtree {
        fold(&self.subtrees())
    }
}

/// Returns the root of the subtree that a run of slots forms.
pub(super) fn root_of(slots: &[PageSlot]) -> Hash {
    let subtrees: SmallVec<_, SLOTS> = slots.iter().map(|it| it.subtree()).collect();
    fold(&subtrees).hash()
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

pub(super) fn half_byte(key: &Hash, depth: usize) -> usize {
    let byte = usize::from(key.0.get(depth / 2).copied().unwrap_or_default());
    if depth.is_multiple_of(2) {
        byte >> 4
    } else {
        byte & 15
    }
}

/// Returns the row key of the page that holds `key` at `depth`.
pub(super) fn page_key(key: &Hash, depth: usize) -> Vec<u8> {
    let mut at = vec![u8::try_from(depth).unwrap_or(u8::MAX)];
    at.extend(key.0.iter().take(depth / 2));
    if !depth.is_multiple_of(2) {
        at.push(key.0.get(depth / 2).copied().unwrap_or_default() & 0xf0);
    }
    at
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
    let page = Page::read(store, &page_key(&prefix, depth))?;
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
    let mut path = Vec::new();

    for depth in 0..DEPTH_MAX {
        let page = Page::read(store, &page_key(key, depth))?;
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
    use super::*;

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
