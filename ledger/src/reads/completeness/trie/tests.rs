#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::crypto::frontier::Frontier;
use crate::crypto::hash::{ContentHash, key_entry, map_node};
use crate::storage::store::{Changes, MapStore};

const ENCODING: IndexEncoding = IndexEncoding::Deltas;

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

/// Keys that repeat, with shared prefixes of every length, and nibbles of every value.
fn key() -> impl Strategy<Value = Hash> {
    let byte = || {
        prop_oneof![
            4 => prop::sample::select(&[0_u8, 1, 0x10, 0xf0, 0xff][..]),
            1 => any::<u8>(),
        ]
    };
    (prop::collection::vec(byte(), 1..3), byte()).prop_map(|(prefix, last)| {
        let mut key = [0x55; 32];
        key[..prefix.len()].copy_from_slice(&prefix);
        key[31] = last;
        Hash(key)
    })
}

/// A version of the trie, as its readers see it.
struct Overlay<'a>(&'a Trie, &'a MapStore);

impl Store for Overlay<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        match table {
            Table::KeyHeads => self
                .0
                .head_row(self.1, &Hash::from_slice(key).unwrap(), ENCODING),
            _ => self.0.page_row(self.1, key),
        }
    }

    fn scan(
        &self,
        table: Table,
        range: crate::KeyRange<'_>,
        direction: crate::Direction,
        limit: usize,
    ) -> Result<Vec<crate::Row>, StoreFault> {
        self.1.scan(table, range, direction, limit)
    }
}

type Model = BTreeMap<Hash, Frontier<ContentHash>>;

fn leaves(model: &Model) -> Vec<Leaf> {
    let leaf = |(key, list): (&Hash, &Frontier<ContentHash>)| Leaf {
        key: *key,
        count: list.size(),
        root: list.root(),
    };
    model.iter().map(leaf).collect()
}

fn assert_proves(store: &impl Store, model: &Model, absent: Hash) {
    let (leaves, mut checked) = (leaves(model), Vec::new());
    let root = naive(&leaves, 0);
    let mut note = |leaf: &Leaf| {
        checked.push(*leaf);
        Ok(true)
    };
    assert_eq!(map::checked_root(store, &mut note).unwrap(), Some(root));
    assert_eq!(checked, leaves);

    for key in model.keys().chain([&absent]) {
        let proof = map::prove(store, key).unwrap();
        assert_eq!(folded(key, proof.leaf, &proof.path), root);
        assert_eq!(
            proof.leaf.is_some_and(|it| it.key == *key),
            model.contains_key(key)
        );

        let head = ListHead::read(store, key).unwrap();
        let list = model.get(key).cloned().unwrap_or_default();
        assert_eq!((head.count(), head.root()), (list.size(), list.root()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn map_depends_only_on_its_keys_whenever_it_is_written_or_evicted(
        steps in prop::collection::vec((prop::collection::btree_set(key(), 0..10), 0..4), 1..8),
        absent in key(),
    ) {
        let (mut store, mut model) = (MapStore::default(), Model::new());
        let (mut trie, mut written) = (Trie::default(), TreeSize(0));
        let (mut keys, mut bytes) = (0, 0);
        for (index, (changed, then)) in (0..).zip(steps) {
            let before = (trie.clone(), model.clone());
            let size = TreeSize(index + 1);
            let lists = Vec::from_iter(changed.into_iter().map(|key| {
                model.entry(key).or_default().push(key_entry(index), |_, _| ());
                PostingList { key, indexes: vec![index] }
            }));
            let update = Update {
                store: &store,
                size,
                hashes: Leaves::between(TreeSize(index), size),
                encoding: ENCODING,
                completed: &mut Vec::new(),
                keys: &mut keys,
                bytes: &mut bytes,
            };
            update.apply(&mut trie, &lists).unwrap();

            prop_assert_eq!((trie.root(), keys), (naive(&leaves(&model), 0), model.len() as u64));
            assert_proves(&Overlay(&before.0, &store), &before.1, absent);
            assert_proves(&Overlay(&trie, &store), &model, absent);

            if then > 0 {
                let rows = trie.changes(&store, written, ENCODING).unwrap();
                store.commit(Changes { rows });
                written = size;
                assert_proves(&store, &model, absent);
            }
            match then {
                2 => trie.evict(),
                3 => trie = Trie::open(&store).unwrap(),
                _ => (),
            }
        }
    }
}
