use proofline_testing::assert_error;

use super::*;

impl World {
    /// Copies a journal as it is now, and opens the copy.
    fn copy_of(&self, original: &Collector) -> Collector {
        let copy = self.directory.path().join("copy");
        std::fs::create_dir(&copy).unwrap();
        std::fs::copy(
            original.journal_directory().join("journal"),
            copy.join("journal"),
        )
        .unwrap();
        Collector::open(self.client.clone(), original.signer.clone(), &copy)
            .unwrap()
            .exclusive()
    }
}

#[tokio::test]
async fn old_copy_neither_sends_nor_fences() {
    let world = World::new().await;
    let mut original = world.collector().exclusive();
    original.append(events(&["a"])).await.unwrap();
    let mut copy = world.copy_of(&original);
    original.append(events(&["b"])).await.unwrap();
    assert!(matches!(
        copy.append(events(&["b"])).await,
        Err(AppendError::TakenOver { .. })
    ));
    assert!(matches!(
        copy.recover().await,
        Err(AppendError::TakenOver { .. })
    ));
    assert_eq!(
        (world.ledger.events(), world.ledger.epoch()),
        (vec!["a".to_owned(), "b".to_owned()], 1)
    );
}

#[tokio::test]
async fn diverged_clone_does_not_re_sign_events() {
    let world = World::new().await;
    let mut original = world.collector().exclusive();
    original.append(events(&["a"])).await.unwrap();
    let mut clone = world.copy_of(&original);
    clone.chain = original.chain.clone();
    original.append(events(&["b"])).await.unwrap();
    assert_error(clone.append(events(&["b", "c"])).await, "Equivocation");
    assert!(matches!(
        clone.flush().await,
        Err(AppendError::TakenOver { .. })
    ));

    // The clone had to open the lane to find out. It sent nothing, so the original may take it
    // back.
    assert!(matches!(
        original.append(events(&["d"])).await,
        Err(AppendError::TakenOver { .. })
    ));
    original.recover().await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "b", "d"]);
}

#[tokio::test]
async fn claim_makes_an_equal_copy_stale() {
    let world = World::new().await;
    let mut original = world.collector().exclusive();
    original.append(events(&["a"])).await.unwrap();
    let mut copy = world.copy_of(&original);
    copy.claim_lane().await.unwrap();
    assert!(matches!(
        original.recover().await,
        Err(AppendError::TakenOver { .. })
    ));
    copy.append(events(&["b"])).await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "b"]);
}
