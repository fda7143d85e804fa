use std::fs;

use super::*;

type Record = (RecordId, Option<u64>, Vec<u8>);

fn open(directory: &Path) -> (SealedStore, Vec<Record>) {
    let mut found = Vec::new();
    (SealedStore::open(directory, |id, tag, record| found.push((id, tag, record))).unwrap(), found)
}

fn segments(directory: &Path) -> Vec<std::path::PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.extension().is_some()).collect()
}

#[tokio::test]
async fn records_and_tags_survive_a_restart_until_they_are_removed() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    let [first, second, third] = ["first", "second", "third"].map(|text| store.put(None, text.into()));
    store.tag(third, 0);
    store.remove(second);
    drop(store);
    let (store, found) = open(directory.path());
    assert_eq!(found, [(first, None, b"first".to_vec()), (third, Some(0), b"third".to_vec())]);
    assert!(store.put(None, b"fourth".to_vec()) > third);
    assert_eq!(store.read(vec![third, second]).await.into_iter().map(Result::ok).collect::<Vec<_>>(), [Some(b"third".to_vec()), None]);
}

#[tokio::test]
async fn no_bytes_of_the_files_decrypt_a_removed_record() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    let secret = store.put(None, b"hunter2".to_vec());
    store.put(None, b"a record that keeps the segment".to_vec());
    let recoverable = async || {
        store.sync(Vec::new()).await.unwrap();
        let bytes = fs::read(&segments(directory.path())[0]).unwrap();
        let opens = |key: &[u8]| bytes.windows(7 + 16).any(|sealed| SealingKey::from_bytes(key).unwrap().open(sealed.to_vec()).is_some());
        bytes.windows(32).any(opens) || bytes.windows(7).any(|text| text == b"hunter2")
    };
    assert!(recoverable().await);
    store.remove(secret);
    assert!(!recoverable().await);
}

#[test]
fn a_torn_or_damaged_record_costs_no_other() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    let ids = ["damaged", "intact", "torn"].map(|text| store.put(None, text.into()));
    drop(store);
    let path = segments(directory.path()).remove(0);
    let mut bytes = fs::read(&path).unwrap();
    bytes[55] ^= 1;
    bytes.pop();
    fs::write(&path, bytes).unwrap();
    assert_eq!(open(directory.path()).1, [(ids[1], None, b"intact".to_vec())]);
}

#[tokio::test]
async fn a_segment_is_deleted_with_its_last_record() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    let ids: Vec<_> = (0..9).map(|_| store.put(None, vec![7; 1 << 20])).collect();
    store.sync(ids.clone()).await.unwrap();
    assert_eq!(segments(directory.path()).len(), 3);
    ids.iter().skip(1).for_each(|id| store.remove(*id));
    assert!(store.sync(ids.clone()).await.is_err());
    assert_eq!(segments(directory.path()).len(), 2, "the one with a record, and the current one");
    store.remove(ids[0]);
    drop(store);
    assert!(segments(directory.path()).is_empty());
}

#[test]
fn a_directory_belongs_to_one_store() {
    let directory = tempfile::tempdir().unwrap();
    let _first = open(directory.path());
    assert_eq!(SealedStore::open(directory.path(), |_, _, _| ()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
}
