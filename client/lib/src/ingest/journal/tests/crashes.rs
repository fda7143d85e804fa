//! The journal after a crash, a failed write or damage.

use super::*;

#[tokio::test]
async fn write_is_atomic_under_any_crash() {
    let world = World::new();
    let steps = world.history().await;
    let whole = world.bytes();
    for pair in steps.windows(2) {
        let ((before, from), (after, to)) = (&pair[0], &pair[1]);
        for length in *from..=*to {
            world.write(&whole[..length]);
            let expected = if length == *to { after } else { before };
            assert_eq!(
                world.open().unwrap().state(),
                expected,
                "cut at {length} of {from}..{to}"
            );
            assert_eq!(
                world.bytes().len(),
                if length == *to { *to } else { *from },
                "the torn end is cut off"
            );
        }
    }
}

#[tokio::test]
async fn trailing_zeros_are_a_torn_write() {
    let world = World::new();
    let steps = world.history().await;
    let whole = world.bytes();
    let (before, from) = &steps[steps.len() - 2];
    for kept in *from..whole.len() {
        let mut holed = whole.clone();
        holed[kept..].fill(0);
        world.write(&holed);
        assert_eq!(world.open().unwrap().state(), before, "zeros from {kept}");
    }
}

#[tokio::test]
async fn changed_byte_anywhere_is_damage() {
    let world = World::new();
    world.history().await;
    let whole = world.bytes();
    for place in 0..whole.len() {
        let mut changed = whole.clone();
        changed[place] ^= 0x10;
        world.write(&changed);
        assert!(
            matches!(world.open(), Err(JournalError::Damaged { .. })),
            "byte {place}"
        );
    }
}

#[tokio::test]
async fn journal_is_writable_after_a_torn_write() {
    let world = World::new();
    world.history().await;
    let whole = world.bytes();
    world.write(&whole[..whole.len() - 3]);
    let mut journal = world.open().unwrap();
    journal
        .signed(Submission(1), batch(2, "another"), &[], &Purpose::Record)
        .unwrap();
    drop(journal);
    assert_eq!(
        world
            .open()
            .unwrap()
            .state()
            .first_waiting()
            .unwrap()
            .1
            .batch,
        batch(2, "another")
    );
}

#[tokio::test]
async fn crash_during_compaction_leaves_the_old_journal() {
    let world = World::new();
    let steps = world.history().await;
    fs::write(world.directory.path().join(COMPACTED), b"half a record").unwrap();
    assert_eq!(world.open().unwrap().state(), &steps.last().unwrap().0);
    assert!(!world.directory.path().join(COMPACTED).exists());
}

#[test]
fn repair_keeps_the_record_whose_write_failed() {
    let world = World::new();
    let mut journal = world.open().unwrap();
    journal.file = Arc::new(File::options().append(true).open("/dev/full").unwrap());
    assert!(matches!(
        journal.signed(Submission(0), batch(1, "a"), &[], &Purpose::Record),
        Err(JournalError::File { .. })
    ));
    assert!(matches!(
        journal.acknowledged(Submission(0), receipt(1)),
        Err(JournalError::Failed)
    ));
    journal.repair().unwrap();
    journal
        .signed(Submission(1), batch(2, "b"), &[], &Purpose::Record)
        .unwrap();
    drop(journal);
    assert_eq!(world.open().unwrap().state().waiting_count(), 2);
}

#[test]
fn undecodable_intent_fails_the_journal() {
    for is_allowed in [false, true] {
        let world = World::new();
        let mut journal = world.open().unwrap();
        journal
            .signed(Submission(0), batch(1, "intent"), &[], &Purpose::Propose)
            .unwrap();
        if is_allowed {
            let event = v1::EventReceipt {
                verdict: v1::Verdict::Allow.into(),
                ..Default::default()
            };
            journal
                .acknowledged(
                    Submission(0),
                    v1::AppendResponse {
                        events: vec![event],
                        ..receipt(1)
                    },
                )
                .unwrap();
        }
        drop(journal);
        assert!(
            matches!(
                world.open(),
                Err(JournalError::Contradiction {
                    why: "an intent cannot be decoded",
                    ..
                })
            ),
            "{is_allowed}"
        );
    }
}
