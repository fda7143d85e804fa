//! A node starts from a checkpoint only if a quorum that it knows has cosigned it.

use std::time::Duration;

use proofline_node::failure::Failure;
use proofline_verifier::{
    Checkpoint, KeyName, LogHash, NoteSignature, SignatureType, SignedNote, VerifierKey,
    cosignature_signed_bytes,
};

use super::*;

/// The checkpoint leaves the last of twelve batches out.
const COSIGNED: u64 = 1_103;
const SIZE: u64 = 1_203;

fn five_node_genesis(apply_version: u32) -> v1::Genesis {
    let node = |id: u8| v1::NodeKey {
        node_id: id.into(),
        name: format!("node-{id}.test"),
        public_key: public(19 + id),
    };
    v1::Genesis {
        apply_version,
        nodes: (1..=5).map(node).collect(),
        ..genesis()
    }
}

/// A snapshot whose checkpoint these nodes have cosigned.
fn snapshot(apply_version: u32, signers: &[u8]) -> Node {
    let mut node = Node::from_batches(five_node_genesis(apply_version), 12);
    let text = Checkpoint {
        origin: KeyName::parse(ORIGIN).unwrap(),
        size: proofline_verifier::TreeSize(COSIGNED),
        root: LogHash::from_bytes(node.tree(COSIGNED).root.0),
    }
    .note_text();

    let cosign = |id: &u8| {
        let name = KeyName::parse(&format!("node-{id}.test")).unwrap();
        let verifier = VerifierKey::new(name, SignatureType::CosignatureV1, &public(19 + id));
        let signature = key(19 + id).sign(&cosignature_signed_bytes(1, &text));
        NoteSignature::by_cosigner(&verifier.unwrap(), 1, &signature.to_bytes())
    };
    let note = SignedNote::new(text.clone(), signers.iter().map(cosign).collect()).unwrap();
    node.put(Table::Checkpoint, Vec::new(), note.encode().into_bytes());
    node
}

fn forge_batch(node: &mut Node, number: usize) {
    let (key_of_row, row) = statements(node).swap_remove(number);
    let forged = replaced(&row, &public(COLLECTOR), &public(THIEF));
    node.put(Table::Statements, key_of_row, forged);
}

/// Whether a node with a forged first batch finds it only in the background.
async fn relies_on(apply_version: u32, signers: &[u8], configured: &[u64]) -> bool {
    let mut node = snapshot(apply_version, signers);
    forge_batch(&mut node, 0);

    let running = node.start(five_node_genesis(apply_version), configured, 0, SIZE);
    match running.cosign(node.tree(SIZE), SIZE).await {
        Err(CosignError::NotAuthentic(_)) => false,
        _ => matches!(running.failed.failed().await, Failure::FalseHistory { .. }),
    }
}

#[tokio::test]
async fn entries_after_the_checkpoint_are_checked_first() {
    let mut node = snapshot(4, &[2, 3]);
    forge_batch(&mut node, 11);

    let running = node.start(five_node_genesis(4), &[2, 3], 0, SIZE);
    refuted(&running.cosign(node.tree(SIZE), SIZE).await.unwrap_err());
    assert!(running.handle.unchecked_entries() >= COSIGNED);
}

#[tokio::test]
async fn unchecked_history_outlasts_a_restart() {
    let mut node = snapshot(4, &[2, 3]);
    let (key_of_row, true_row) = first_statement(&node);
    forge_batch(&mut node, 0);

    // The second start has signed everything, and so has no snapshot to check.
    for signed in [0, SIZE] {
        let running = node.start(five_node_genesis(4), &[2, 3], signed, SIZE);
        let failure = running.failed.failed().await;
        assert!(failure.to_string().contains("entry 3"), "{failure}");
        assert_eq!(running.handle.unchecked_entries(), COSIGNED);
    }

    node.put(Table::Statements, key_of_row, true_row);
    let running = node.start(five_node_genesis(4), &[2, 3], SIZE, SIZE);
    while running.handle.unchecked_entries() > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    running.cosign(node.tree(SIZE), SIZE).await.unwrap();
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn only_a_majority_of_known_nodes_vouches() {
        assert!(relies_on(4, &[2, 3], &[2, 3, 4]).await);
        assert!(!relies_on(4, &[2, 3], &[2, 3, 4, 5]).await);
        assert!(!relies_on(4, &[1, 2, 3], &[3, 4, 5]).await, "retired ones");
        assert!(!relies_on(4, &[2], &[2]).await, "the sender alone");
        assert!(!relies_on(3, &[2, 3], &[2, 3, 4]).await, "an older log");
    }
}
