mod crashes;

use std::path::PathBuf;

use bytes::Bytes;
use proofline_testing::assert_error;
use tempfile::TempDir;

use super::*;

/// An event with every field at its default.
const INTENT: &str = "";

fn lane() -> LaneName {
    LaneName {
        origin: "ledger.example/agents".to_owned(),
        collector_id: "gateway".to_owned(),
        lane: 0,
    }
}

fn source(name: &str) -> SourceKey {
    SourceKey::new("test", &[name.as_bytes()])
}

fn batch(sequence: u64, event: &'static str) -> v1::Batch {
    v1::Batch {
        epoch: 1,
        sequence,
        events: vec![Bytes::from_static(event.as_bytes())],
        ..Default::default()
    }
}

fn receipt(sequence: u64) -> v1::AppendResponse {
    v1::AppendResponse {
        epoch: 1,
        sequence,
        first_index: 40 + sequence,
        events: vec![v1::EventReceipt::default()],
    }
}

/// A directory with a journal, and a tiny model of a disk that may lose or change what was written
/// last.
struct World {
    directory: TempDir,
}

impl World {
    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
        }
    }

    fn open(&self) -> Result<Journal, JournalError> {
        Journal::open(self.directory.path(), &lane())
    }

    fn file(&self) -> PathBuf {
        self.directory.path().join(JOURNAL)
    }

    fn bytes(&self) -> Vec<u8> {
        fs::read(self.file()).unwrap()
    }

    fn write(&self, bytes: &[u8]) {
        fs::write(self.file(), bytes).unwrap();
    }

    /// Signs two batches and acknowledges the first. Returns the state, and the length of the file,
    /// after each step.
    async fn history(&self) -> Vec<(JournalState, usize)> {
        let mut journal = self.open().unwrap();
        let mut steps = vec![(journal.state().clone(), self.bytes().len())];
        journal.opened(Epoch(1)).unwrap();
        steps.push((journal.state().clone(), self.bytes().len()));
        journal
            .signed(
                Submission(0),
                batch(1, "first"),
                &[source("a")],
                &Purpose::Record,
            )
            .unwrap();
        steps.push((journal.state().clone(), self.bytes().len()));
        journal.acknowledged(Submission(0), receipt(1)).unwrap();
        steps.push((journal.state().clone(), self.bytes().len()));
        journal
            .signed(
                Submission(1),
                batch(2, "second"),
                &[source("b"), source("c")],
                &Purpose::Record,
            )
            .unwrap();
        steps.push((journal.state().clone(), self.bytes().len()));
        steps
    }
}

#[tokio::test]
async fn journal_survives_reopening() {
    let world = World::new();
    let steps = world.history().await;
    let journal = world.open().unwrap();
    assert_eq!(journal.state(), &steps.last().unwrap().0);
    assert_eq!(
        journal.state().first_waiting().unwrap().1.batch,
        batch(2, "second")
    );
    assert!(
        ["a", "b", "c"]
            .iter()
            .all(|name| journal.state().knows(&source(name)))
    );
}

#[test]
fn journal_has_one_user_at_a_time() {
    let world = World::new();
    let first = world.open().unwrap();
    assert!(matches!(world.open(), Err(JournalError::InUse { .. })));
    drop(first);
    assert!(world.open().is_ok());
}

#[test]
fn journal_belongs_to_one_lane() {
    let world = World::new();
    drop(world.open().unwrap());
    let other = LaneName { lane: 1, ..lane() };
    assert!(matches!(
        Journal::open(world.directory.path(), &other),
        Err(JournalError::OtherLane { .. })
    ));
}

#[tokio::test]
async fn orphan_keeps_events_and_order_until_signed() {
    let world = World::new();
    world.history().await;
    let mut journal = world.open().unwrap();
    journal.orphaned(Submission(1)).await.unwrap();
    drop(journal);
    let mut journal = world.open().unwrap();
    assert_eq!(
        journal.state().first_waiting().unwrap().1.status,
        BatchStatus::Orphaned
    );
    let again = v1::Batch {
        epoch: 2,
        sequence: 1,
        ..batch(1, "second")
    };
    journal
        .signed(
            Submission(1),
            again.clone(),
            &[source("b"), source("c")],
            &Purpose::Record,
        )
        .unwrap();
    assert_eq!(journal.state().first_waiting().unwrap().1.batch, again);
}

#[tokio::test]
async fn signed_batch_is_never_replaced() {
    let world = World::new();
    world.history().await;
    let mut journal = world.open().unwrap();
    let before = world.bytes();
    let found = journal.signed(
        Submission(1),
        batch(2, "other content"),
        &[],
        &Purpose::Record,
    );
    assert!(matches!(found, Err(JournalError::Contradiction { .. })));
    assert_eq!(world.bytes(), before);
}

#[tokio::test]
async fn orphaned_closing_batch_leaves_nothing_to_sign() {
    let world = World::new();
    world.history().await;
    let mut journal = world.open().unwrap();
    let closing = v1::Batch {
        epoch: 1,
        sequence: 3,
        ..Default::default()
    };
    journal
        .signed(Submission(2), closing, &[], &Purpose::Record)
        .unwrap();
    journal.orphaned(Submission(2)).await.unwrap();
    assert_eq!(journal.state().waiting_count(), 1);
}

#[tokio::test]
async fn compaction_keeps_state_and_drops_history() {
    let world = World::new();
    let steps = world.history().await;
    let mut journal = world.open().unwrap();
    for number in 2..40 {
        journal
            .signed(
                Submission(number),
                batch(number + 1, "more"),
                &[],
                &Purpose::Record,
            )
            .unwrap();
        journal
            .acknowledged(Submission(number), receipt(number + 1))
            .unwrap();
    }
    journal.orphaned(Submission(1)).await.unwrap();
    let (expected, before) = (journal.state().clone(), world.bytes().len());
    journal.compact().unwrap();
    journal
        .signed(Submission(40), batch(41, "behind"), &[], &Purpose::Record)
        .unwrap();
    drop(journal);
    assert!(world.bytes().len() < before / 2);
    let journal = world.open().unwrap();
    assert_eq!(journal.state().waiting_count(), 2);
    assert!(expected.waiting().all(|(at, waiting)| {
        journal
            .state()
            .waiting()
            .any(|found| found == (at, waiting))
    }));
    assert!(steps.last().unwrap().0.waiting_count() == 1 && journal.state().knows(&source("c")));
}

#[tokio::test]
async fn long_running_journal_stays_small() {
    let world = World::new();
    let mut journal = world.open().unwrap();
    journal.opened(Epoch(1)).unwrap();
    let large = vec![Bytes::from(vec![7; 1 << 20])];
    for number in 0..20 {
        let batch = v1::Batch {
            epoch: 1,
            sequence: number + 1,
            events: large.clone(),
            ..Default::default()
        };
        journal
            .signed(
                Submission(number),
                batch,
                &[source(&number.to_string())],
                &Purpose::Record,
            )
            .unwrap();
        journal
            .acknowledged(Submission(number), receipt(number + 1))
            .unwrap();
        assert!(world.bytes().len() as u64 <= COMPACT_FROM_BYTES + (2 << 20));
    }
    drop(journal);
    let journal = world.open().unwrap();
    assert_eq!(
        (
            journal.state().waiting_count(),
            journal.state().source_count()
        ),
        (0, 20)
    );
}

#[tokio::test]
async fn rejected_source_is_not_marked_as_sent() {
    let world = World::new();
    let mut journal = world.open().unwrap();
    journal.opened(Epoch(1)).unwrap();
    let two = |sequence| v1::Batch {
        events: vec![Bytes::from_static(b"x"); 2],
        ..batch(sequence, "x")
    };
    let rejected = v1::EventReceipt {
        rejection: v1::RejectionReason::AgentOutOfScope.into(),
        ..Default::default()
    };
    let half = |sequence| v1::AppendResponse {
        events: vec![v1::EventReceipt::default(), rejected.clone()],
        ..receipt(sequence)
    };
    journal
        .signed(
            Submission(0),
            two(1),
            &[source("taken"), source("rejected")],
            &Purpose::Record,
        )
        .unwrap();
    journal.acknowledged(Submission(0), half(1)).unwrap();
    // One of these two events has no source, and it is unknown which.
    journal
        .signed(Submission(1), two(2), &[source("either")], &Purpose::Record)
        .unwrap();
    journal.acknowledged(Submission(1), half(2)).unwrap();
    let known = |journal: &Journal| {
        ["taken", "rejected", "either"].map(|name| journal.state().knows(&source(name)))
    };
    assert_eq!(known(&journal), [true, false, true]);
    drop(journal);
    assert_eq!(
        known(&world.open().unwrap()),
        [true, false, true],
        "also when the journal is read again"
    );
}

#[tokio::test]
async fn allowed_intent_stays_until_its_outcome() {
    let world = World::new();
    let mut journal = world.open().unwrap();
    journal.opened(Epoch(1)).unwrap();
    let allowed = |sequence| {
        let event = v1::EventReceipt {
            verdict: v1::Verdict::Allow.into(),
            ..Default::default()
        };
        v1::AppendResponse {
            events: vec![event],
            ..receipt(sequence)
        }
    };
    for (submission, purpose) in [
        (0, Purpose::Record),
        (1, Purpose::Propose),
        (2, Purpose::Propose),
    ] {
        journal
            .signed(
                Submission(submission),
                batch(submission + 1, INTENT),
                &[],
                &purpose,
            )
            .unwrap();
    }
    journal.acknowledged(Submission(0), allowed(1)).unwrap();
    journal
        .acknowledged_to_callers(Submission(1), allowed(2), vec![7])
        .unwrap();
    journal.acknowledged(Submission(2), allowed(3)).unwrap();
    assert_eq!(
        journal
            .state()
            .allowed_at(Submission(2))
            .unwrap()
            .told_until_unix_s,
        0,
        "nobody heard of it"
    );
    journal.compact().unwrap();
    drop(journal);
    let mut journal = world.open().unwrap();
    let left = |journal: &Journal| {
        journal
            .state()
            .allowed()
            .map(|(of, it)| (of.0, it.told_until_unix_s))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        left(&journal),
        [(1, 7), (2, 0)],
        "what only happened needs none"
    );
    journal
        .signed(
            Submission(3),
            batch(4, "outcome"),
            &[],
            &Purpose::Resolve(Submission(1)),
        )
        .unwrap();
    journal
        .signed(Submission(4), batch(5, INTENT), &[], &Purpose::Propose)
        .unwrap();
    journal.orphaned(Submission(3)).await.unwrap();
    journal.orphaned(Submission(4)).await.unwrap();
    drop(journal);
    let journal = world.open().unwrap();
    assert_eq!(
        (left(&journal), journal.state().waiting_count()),
        (vec![(2, 0)], 1),
        "an outcome is signed again, an intent is not"
    );
}

#[tokio::test]
async fn per_event_results_survive_compaction() {
    let world = World::new();
    let mut journal = world.open().unwrap();
    journal.opened(Epoch(1)).unwrap();
    let shared = |sequence, events: &[&'static str]| v1::Batch {
        events: events.iter().copied().map(Bytes::from).collect(),
        ..batch(sequence, "")
    };
    let verdicts = [
        v1::Verdict::Allow,
        v1::Verdict::Deny,
        v1::Verdict::Allow,
        v1::Verdict::Allow,
    ];
    let events = verdicts
        .map(|verdict| v1::EventReceipt {
            verdict: verdict.into(),
            ..Default::default()
        })
        .into();
    journal
        .signed(
            Submission(0),
            shared(1, &[INTENT; 4]),
            &[],
            &Purpose::Shared(Vec::new()),
        )
        .unwrap();
    journal
        .acknowledged_to_callers(
            Submission(0),
            v1::AppendResponse {
                events,
                ..receipt(1)
            },
            vec![7, 8, 0, 9],
        )
        .unwrap();
    let open = |journal: &Journal| {
        journal
            .state()
            .allowed()
            .map(|(of, it)| (of.0, it.told_until_unix_s))
            .collect::<Vec<_>>()
    };
    assert_eq!(open(&journal), [(0, 7), (2, 0), (3, 9)]);

    let resolved = Purpose::Shared(vec![Submission(3), Submission(0)]);
    journal
        .signed(
            Submission(4),
            shared(2, &["of 3", "of 0", INTENT]),
            &[],
            &resolved,
        )
        .unwrap();
    for step in 0..2 {
        let before = journal.state().clone();
        journal.compact().unwrap();
        drop(journal);
        journal = world.open().unwrap();
        assert_eq!(*journal.state(), before);
        if step == 0 {
            journal.orphaned(Submission(4)).await.unwrap();
        }
    }
    let left: Vec<_> = journal
        .state()
        .waiting()
        .map(|(of, it)| (of.0, it.batch.events.concat(), it.purpose.clone()))
        .collect();
    assert_eq!(
        left,
        [
            (4, b"of 3".to_vec(), Purpose::Resolve(Submission(3))),
            (5, b"of 0".to_vec(), Purpose::Resolve(Submission(0)))
        ]
    );
    assert_eq!(
        (open(&journal), journal.state().next_submission()),
        (vec![(2, 0)], Submission(7))
    );
}

#[tokio::test]
async fn receipt_after_reboot_may_have_been_seen() {
    for (boot, expected) in [(boot::id(), 0), (b"another run".as_slice(), 1)] {
        let world = World::new();
        let mut journal = world.open().unwrap();
        journal.boot = boot.to_vec();
        journal.opened(Epoch(1)).unwrap();
        journal
            .signed(Submission(0), batch(1, INTENT), &[], &Purpose::Propose)
            .unwrap();
        journal.compact().unwrap();
        drop(journal);
        let mut journal = world.open().unwrap();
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
        let told = journal
            .state()
            .allowed()
            .map(|(_, allowed)| allowed.told_until_unix_s)
            .collect::<Vec<_>>();
        assert_eq!(told, [expected]);
    }
}

#[test]
fn sources_past_head_or_end_are_forgotten() {
    // The batches are the entries 41 to 43. In the second case another process has moved the head
    // on.
    for (head, end) in [((Epoch(1), Sequence(1)), 50), ((Epoch(2), Sequence(9)), 42)] {
        let world = World::new();
        let mut journal = world.open().unwrap();
        journal
            .append(Step::Kept(SnapshotRecord {
                sources: vec![source("of the first release").to_vec()],
                ..SnapshotRecord::default()
            }))
            .unwrap();
        journal.opened(Epoch(7)).unwrap();
        for (number, name) in (0..).zip(["a", "b", "c"]) {
            journal
                .signed(
                    Submission(number),
                    batch(number + 1, name),
                    &[source(name)],
                    &Purpose::Record,
                )
                .unwrap();
            // A batch still waits for the old log.
            assert_error(journal.moved(Some("next"), head, vec![end]), "not settled");
            journal
                .acknowledged(Submission(number), receipt(number + 1))
                .unwrap();
        }
        journal.compact().unwrap();
        journal.moved(Some("next"), head, vec![end]).unwrap();
        journal.opened(Epoch(3)).unwrap();
        let state = journal.state().clone();
        assert_eq!(
            ["of the first release", "a", "b", "c"].map(|name| state.knows(&source(name))),
            [true, true, false, false]
        );
        for _ in 0..2 {
            drop(journal);
            journal = world.open().unwrap();
            assert_eq!(*journal.state(), state);
            journal.compact().unwrap();
        }
    }
}
