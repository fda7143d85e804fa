use serde_json::json;

use super::*;

fn scope(subject: &str, session: &str) -> ErasureScope {
    ErasureScope {
        subjects: [subject.to_owned()].into(),
        sessions: [session.to_owned()].into(),
    }
}

fn prompt(text: &str) -> MemoryItem {
    MemoryItem::Text(SessionText::Prompt(text.to_owned()), TextSource::default())
}

async fn texts(memory: &SessionMemory, tree: &str) -> Vec<String> {
    memory
        .texts(tree)
        .await
        .iter()
        .flat_map(|text| text.searchable.text().strings().cloned())
        .collect()
}

#[tokio::test]
async fn newest_record_and_texts_survive_restart() {
    let (directory, of) = (tempfile::tempdir().unwrap(), scope("dana", "s"));
    let memory = SessionMemory::open(directory.path(), 1 << 20).unwrap();
    for item in [
        prompt("one"),
        MemoryItem::Record("r:1".into(), json!(1)),
        prompt("two"),
        MemoryItem::Record("r:1".into(), json!(2)),
    ] {
        memory.remember("t", &of, item);
    }
    drop(memory);
    let memory = SessionMemory::open(directory.path(), 1 << 20).unwrap();
    assert_eq!(texts(&memory, "t").await, ["one", "two"]);
    assert_eq!(
        memory.records("t", &["r:1".into(), "r:2".into()]).await,
        [("r:1".to_owned(), json!(2))].into()
    );
    assert!(memory.records("other", &["r:1".into()]).await.is_empty());
}

#[tokio::test]
async fn erasure_removes_session_trees_permanently() {
    let directory = tempfile::tempdir().unwrap();
    let memory = SessionMemory::open(directory.path(), 1 << 20).unwrap();
    for (tree, subject) in [("a", "dana"), ("b", "lee"), ("c", "kim")] {
        memory.remember(tree, &scope(subject, tree), prompt(tree));
    }
    let of_subject = v1::ErasureSummary {
        subject: "dana".into(),
        ..Default::default()
    };
    memory
        .erase(&[
            of_subject,
            v1::ErasureSummary {
                session_ids: vec!["b".into()],
                ..Default::default()
            },
        ])
        .await
        .unwrap();
    drop(memory);
    let memory = SessionMemory::open(directory.path(), 1 << 20).unwrap();
    assert_eq!(
        [
            texts(&memory, "a").await,
            texts(&memory, "b").await,
            texts(&memory, "c").await
        ]
        .concat(),
        ["c"]
    );
}

#[tokio::test]
async fn limits_hold_and_lost_text_is_reported() {
    let (directory, of) = (tempfile::tempdir().unwrap(), scope("dana", "s"));
    let memory = SessionMemory::open(directory.path(), 3 << 20).unwrap();
    let written = |bytes: usize| {
        MemoryItem::Text(
            SessionText::written(&json!("x".repeat(bytes)), usize::MAX),
            TextSource::default(),
        )
    };
    assert!(memory.remember("old", &of, prompt("first")).was_empty);
    let lost: Vec<_> = (0..11)
        .map(|_| memory.remember("old", &of, written(200_000)).lost_written)
        .collect();
    assert_eq!(lost.iter().position(|lost| *lost), Some(10));
    assert_eq!(texts(&memory, "old").await[0], "first");
    assert!(memory.remember("new", &of, written(1 << 20)).lost_written);
    for _ in 0..8 {
        memory.remember("new", &of, written(200_000));
    }
    assert!(memory.bytes() <= 3 << 20 && texts(&memory, "old").await.is_empty());
    assert_eq!(texts(&memory, "new").await.len(), 8);
}

#[tokio::test]
async fn text_is_parsed_once_and_leaves_the_memory_with_its_record() {
    let (directory, of) = (tempfile::tempdir().unwrap(), scope("dana", "s"));
    let memory = SessionMemory::open(directory.path(), 16 << 20).unwrap();
    let parsed = async |tree| Arc::downgrade(&memory.texts(tree).await[0]);

    memory.remember("erased", &of, prompt("one"));
    memory.remember("full", &scope("lee", "t"), prompt("two"));
    let (erased, displaced) = (parsed("erased").await, parsed("full").await);
    assert!(erased.upgrade().is_some() && erased.ptr_eq(&parsed("erased").await));

    let erasure = v1::ErasureSummary {
        subject: "dana".to_owned(),
        ..Default::default()
    };
    memory.erase(&[erasure]).await.unwrap();
    assert!(erased.upgrade().is_none() && displaced.upgrade().is_some());

    for _ in 0..10 {
        memory.remember(
            "full",
            &scope("lee", "t"),
            prompt(&"x".repeat(TEXT_BYTES_MAX)),
        );
    }
    assert!(displaced.upgrade().is_none());
}
