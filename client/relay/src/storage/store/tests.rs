use std::fs;

use proofline_proto::v1;
use proofline_testing::assert_error;

use super::*;

const ALL: BatchLimit = BatchLimit {
    events: 10,
    event_bytes: 1_000,
};

fn gaps() -> GapPolicy {
    GapPolicy {
        tenant_id: "acme".to_owned(),
        vantage: v1::Vantage::GatewayObserved,
        read_to: 0,
    }
}

fn event(text: &str) -> WriteOp {
    WriteOp::event(&QueuedEvent {
        event: text.to_owned().into(),
        ..Default::default()
    })
}

fn positions(records: &RelayStore, after: u64) -> Vec<u64> {
    records
        .after(after, ALL)
        .unwrap()
        .into_iter()
        .map(|(position, _)| position)
        .collect()
}

#[tokio::test]
async fn events_survive_restart_until_delivered() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("records.redb");
    let records = RelayStore::open(&path, 1_000, gaps()).unwrap();
    let answer = WriteOp::PutIdempotencyRecord {
        key: "billing/1".to_owned(),
        record: b"answer".to_vec(),
        at_s: 5,
    };
    records
        .write(vec![event("a"), event("b"), answer])
        .await
        .unwrap();
    records.write(vec![event("c")]).await.unwrap();
    drop(records);
    let records = RelayStore::open(&path, 1_000, gaps()).unwrap();
    assert_eq!(
        (
            positions(&records, 0),
            positions(&records, 2),
            *records.newest().borrow()
        ),
        (vec![1, 2, 3], vec![3], 3)
    );
    assert_eq!(
        records.idempotency_record("billing/1").unwrap().unwrap(),
        b"answer"
    );
    records
        .write(vec![
            WriteOp::Settled(2),
            WriteOp::ExpireBefore(6),
            event("d"),
        ])
        .await
        .unwrap();
    assert_eq!(
        (positions(&records, 0), records.waiting_events()),
        (vec![3, 4], 2),
        "positions continue"
    );
    assert_eq!(records.idempotency_record("billing/1").unwrap(), None);
    assert_eq!(
        records
            .after(
                0,
                BatchLimit {
                    event_bytes: 0,
                    ..ALL
                }
            )
            .unwrap()
            .len(),
        1,
        "one always fits"
    );
}

#[tokio::test]
async fn damaged_record_is_an_error_not_absent() {
    let directory = tempfile::tempdir().unwrap();
    let store = RelayStore::open(&directory.path().join("records.redb"), 1_000, gaps()).unwrap();
    store
        .put_idempotency_record("damaged".to_owned(), b"[1,".to_vec(), 5)
        .await
        .unwrap();
    assert_eq!(store.json_record::<Vec<u64>>("absent").unwrap(), None);
    assert_error(store.json_record::<Vec<u64>>("damaged"), "is damaged");
}

#[tokio::test]
async fn records_read_as_last_written_with_or_without_a_commit() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("records.redb");
    let mut store = RelayStore::open(&path, 1_000, gaps()).unwrap();
    let mut expected = std::collections::BTreeMap::new();

    for step in 0..600_u32 {
        let [name, kind, ..] = crc32fast::hash(&step.to_be_bytes()).to_be_bytes();
        let key = format!("call/{}", name % 16);
        let record = step.to_be_bytes().to_vec();
        expected.insert(key.clone(), record.clone());

        let put = vec![WriteOp::PutIdempotencyRecord {
            key,
            record,
            at_s: 5,
        }];
        match kind % 4 {
            0 => store.write(put).await.unwrap(),
            _ => store.write_best_effort(put).await,
        }
        match kind % 23 {
            0 => {
                drop(store);
                store = RelayStore::open(&path, 1_000, gaps()).unwrap();
            }
            1..5 => store.write_best_effort(Vec::new()).await,
            _ => (),
        }

        let read = |rest: String| {
            let key = format!("call/{rest}");
            let record = store.idempotency_record(&key).unwrap().unwrap();
            (key, record)
        };
        let found = store.idempotency_keys("call/").unwrap().into_iter();
        assert_eq!(
            found.map(read).collect::<Vec<_>>(),
            Vec::from_iter(expected.clone()),
            "step {step}"
        );
    }
}

#[test]
fn unreadable_free_space_is_a_disk_error() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("records.redb");
    let records = RelayStore::open(&path, 1_000, gaps()).unwrap();
    assert_eq!(records.check_disk(0), Ok(()));
    fs::remove_file(&path).unwrap();
    assert_eq!(
        records.check_disk(0).unwrap_err().cause,
        FaultCause::DiskError
    );
}

#[test]
fn ended_writer_is_a_disk_error() {
    let directory = tempfile::tempdir().unwrap();
    let mut records =
        RelayStore::open(&directory.path().join("records.redb"), 1_000, gaps()).unwrap();
    let (closed, _) = mpsc::channel(1);
    records.requests = closed;
    assert_eq!(records.check_disk(0), Err(writer_ended()));
}

#[tokio::test]
async fn queue_reports_full_until_delivered() {
    let directory = tempfile::tempdir().unwrap();
    let records = RelayStore::open(&directory.path().join("records.redb"), 50, gaps()).unwrap();
    records.write(vec![event(&"x".repeat(30))]).await.unwrap();
    assert_eq!(
        records.check_queue(30).unwrap_err().cause,
        FaultCause::QueueFull
    );
    records.write(vec![WriteOp::Settled(1)]).await.unwrap();
    assert_eq!(
        (records.waiting_bytes(), records.check_queue(30)),
        (0, Ok(()))
    );
}

#[tokio::test]
async fn concurrent_duplicate_is_queued_once() {
    let directory = tempfile::tempdir().unwrap();
    let records = RelayStore::open(&directory.path().join("records.redb"), 1_000, gaps()).unwrap();
    let once = || WriteOp::EventOnce {
        event: Vec::new(),
        key: "billing/1".to_owned(),
        fingerprint: vec![1],
        at_s: 5,
    };
    let (first, second) = tokio::join!(
        records.write(vec![once(), once()]),
        records.write(vec![once()])
    );
    assert_eq!(
        (first, second, positions(&records, 0)),
        (Ok(()), Ok(()), vec![1])
    );
}

const QUEUED: usize = 40;

fn text(number: usize) -> String {
    format!("event-{number:02}-{}", "x".repeat(200))
}

/// Returns the file of a store with [`QUEUED`] events and one idempotency record.
async fn filled_file() -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("records.redb");
    let store = RelayStore::open(&path, u64::MAX, gaps()).unwrap();

    let record = WriteOp::PutIdempotencyRecord {
        key: "billing/1".to_owned(),
        record: b"the answer".to_vec(),
        at_s: 5,
    };
    store
        .write(
            (0..QUEUED)
                .map(|number| event(&text(number)))
                .chain([record])
                .collect(),
        )
        .await
        .unwrap();
    drop(store);
    fs::read(path).unwrap()
}

/// Opens a copy of a file with one bit flipped.
fn open_flipped(file: &[u8], at: usize) -> (tempfile::TempDir, Result<RelayStore>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("records.redb");
    fs::write(
        &path,
        [&file[..at], &[file[at] ^ (1 << (at % 8))], &file[at + 1..]].concat(),
    )
    .unwrap();

    let store = RelayStore::open(&path, u64::MAX, gaps());
    (directory, store)
}

fn find(file: &[u8], text: &str) -> usize {
    file.windows(text.len())
        .position(|window| window == text.as_bytes())
        .unwrap()
}

/// Returns the text of each queued event, and `None` for one that reports a loss.
fn queue(store: &RelayStore) -> Vec<Option<String>> {
    let is_report = |event: &[u8]| {
        matches!(
            v1::Event::decode(event),
            Ok(v1::Event {
                body: Some(v1::event::Body::Heartbeat(_)),
                ..
            })
        )
    };
    let events = store
        .after(
            0,
            BatchLimit {
                events: usize::MAX,
                event_bytes: usize::MAX,
            },
        )
        .unwrap();
    events
        .into_iter()
        .map(|(_, queued)| {
            (!is_report(&queued.event)).then(|| String::from_utf8_lossy(&queued.event).into_owned())
        })
        .collect()
}

#[tokio::test]
async fn damaged_event_becomes_a_loss_report() {
    let file = filled_file().await;
    for lost in [17, QUEUED - 1] {
        let (_directory, store) = open_flipped(&file, find(&file, &text(lost)));
        let store = store.unwrap();

        assert_eq!(
            queue(&store),
            (0..QUEUED)
                .map(|number| (number != lost).then(|| text(number)))
                .collect::<Vec<_>>()
        );
        assert_eq!(
            (
                store.damaged_records(),
                store.idempotency_record("billing/1").unwrap().unwrap()
            ),
            (1, b"the answer".to_vec())
        );
    }
}

#[tokio::test]
async fn damaged_idempotency_record_costs_no_event() {
    let file = filled_file().await;
    let (_directory, store) = open_flipped(&file, find(&file, "the answer"));
    let store = store.unwrap();

    assert_eq!(
        (
            store.damaged_records(),
            store.idempotency_record("billing/1").unwrap()
        ),
        (1, None)
    );
    assert_eq!(
        queue(&store),
        (0..QUEUED)
            .map(|number| Some(text(number)))
            .collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn page_damage_alters_no_event_hides_no_loss() {
    let file = filled_file().await;
    let first_event = find(&file, "event-00");

    // The page's header, offsets and keys come before its first value.
    for at in
        (first_event - first_event % 4_096..first_event).filter(|at| at % 4_096 < 12 || at % 7 == 0)
    {
        let (_directory, store) = open_flipped(&file, at);
        let store = store.unwrap_or_else(|error| panic!("byte {at}: {error}"));

        let (queued, all): (Vec<_>, Vec<_>) = (
            queue(&store).into_iter().flatten().collect(),
            (0..QUEUED).map(text).collect(),
        );
        assert!(
            queued.is_sorted() && queued.iter().all(|event| all.contains(event)),
            "byte {at}"
        );
        assert_eq!(
            (
                queued.len() as u64 + store.damaged_records(),
                queue(&store).len()
            ),
            (QUEUED as u64, QUEUED),
            "byte {at}"
        );
    }
}
