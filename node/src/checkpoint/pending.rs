//! Peers' checkpoints that this node cannot compare with its own tree yet.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use proofline_ledger::TreeSize;

/// Checkpoints larger than this node's tree, kept until they can be compared. For each member it
/// keeps the smallest, which can be compared first, and the largest, which may be the last one from
/// a node that stopped. Those in between never evict either.
#[derive(Clone, Debug, Default)]
pub struct PendingCheckpoints(Arc<Mutex<BTreeMap<u64, NotesBySize>>>);

/// Signed notes of one member.
type NotesBySize = BTreeMap<TreeSize, Vec<u8>>;

impl PendingCheckpoints {
    pub(crate) fn keep(&self, shown_by: u64, size: TreeSize, note: Vec<u8>) {
        let mut all = self.0.lock();
        let of_member = all.entry(shown_by).or_default();
        of_member.entry(size).or_insert(note);
        let between = of_member
            .keys()
            .nth(1)
            .copied()
            .filter(|_| of_member.len() > 2);
        between.map(|size| of_member.remove(&size));
    }

    pub(crate) fn take(&self) -> Vec<(u64, Vec<u8>)> {
        let all = std::mem::take(&mut *self.0.lock());
        all.into_iter()
            .flat_map(|(node, notes)| notes.into_values().map(move |note| (node, note)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_smallest_and_largest_per_node() {
        let ahead = PendingCheckpoints::default();
        for (node, size) in [(2, 70), (3, 8), (2, 90), (2, 60), (2, 80), (2, 75)] {
            ahead.keep(node, TreeSize(size), format!("{size}").into_bytes());
        }
        // A checkpoint that is put back, because it still cannot be compared, does not evict one
        // that arrived meanwhile.
        let restored_size = ahead.take();
        assert_eq!(
            restored_size,
            [(2, b"60".to_vec()), (2, b"90".to_vec()), (3, b"8".to_vec())]
        );
        ahead.keep(2, TreeSize(100), b"100".to_vec());
        ahead.keep(2, TreeSize(60), b"60".to_vec());
        assert_eq!(ahead.take(), [(2, b"60".to_vec()), (2, b"100".to_vec())]);
        assert_eq!(ahead.take(), []);
    }
}
