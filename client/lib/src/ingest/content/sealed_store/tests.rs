use std::fs;

use proofline_testing::assert_error;

use super::*;

type Record = (RecordId, Option<u64>, Vec<u8>);

fn open(directory: &Path) -> (SealedStore, Vec<Record>) {
    let mut found = Vec::new();
    (
        SealedStore::open(directory, |id, tag, record| found.push((id, tag, record))).unwrap(),
        found,
    )
}

fn segments(directory: &Path) -> Vec<std::path::PathBuf> {
    fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some())
        .collect()
}

#[tokio::test]
async fn records_and_tags_persist_until_removed() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    let [first, second, third] =
        ["first", "second", "third"].map(|text| store.put(None, text.into()));
    store.tag(third, 0);
    store.remove(second);
    drop(store);
    let (store, found) = open(directory.path());
    assert_eq!(
        found,
        [
            (first, None, b"first".to_vec()),
            (third, Some(0), b"third".to_vec())
        ]
    );
    assert!(store.put(None, b"fourth".to_vec()) > third);
    assert_eq!(
        store
            .read(vec![third, second])
            .await
            .into_iter()
            .map(Result::ok)
            .collect::<Vec<_>>(),
        [Some(b"third".to_vec()), None]
    );
}

#[tokio::test]
async fn removed_record_cannot_be_decrypted() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    let secret = store.put(None, b"hunter2".to_vec());
    store.put(None, b"a record that keeps the segment".to_vec());
    let recoverable = async || {
        store.sync(Vec::new()).await.unwrap();
        let bytes = fs::read(&segments(directory.path())[0]).unwrap();
        let opens = |key: &[u8]| {
            bytes.windows(7 + 16).any(|sealed| {
                SealingKey::from_bytes(key)
                    .unwrap()
                    .open(sealed.to_vec())
                    .is_some()
            })
        };
        bytes.windows(32).any(opens) || bytes.windows(7).any(|text| text == b"hunter2")
    };
    assert!(recoverable().await);
    store.remove(secret);
    assert!(!recoverable().await);
}

#[test]
fn damaged_byte_loses_one_record_counted_once() {
    let texts = ["first", "second", "third"];
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    for (text, tag) in texts.iter().zip(7..) {
        store.put(Some(tag), text.as_bytes().to_vec());
    }
    drop(store);

    let (path, all) = (
        segments(directory.path()).remove(0),
        open(directory.path()).1,
    );
    let intact = fs::read(&path).unwrap();
    let flipped = (0..intact.len()).map(|at| {
        [
            &intact[..at],
            &[intact[at] ^ (1 << (at % 8))],
            &intact[at + 1..],
        ]
        .concat()
    });
    let torn = [1, 30, 70].map(|bytes| intact[..intact.len() - bytes].to_vec());

    for (case, damaged) in flipped.chain(torn).enumerate() {
        fs::write(&path, damaged).unwrap();
        for counted in [1, 0] {
            let (store, found) = open(directory.path());
            assert!(
                found.len() == 2 && found.iter().all(|record| all.contains(record)),
                "case {case}: {found:?}"
            );
            assert_eq!(store.damaged_records(), counted, "case {case}");
        }
    }
}

#[test]
fn segment_of_release_0_3_is_migrated() {
    let legacy = |id: u64, tag: u64, text: &str| {
        let mut sealed = text.as_bytes().to_vec();
        let key = SealingKey::seal(&mut sealed).unwrap();
        [
            &u32::try_from(sealed.len()).unwrap().to_be_bytes()[..],
            &id.to_be_bytes(),
            &tag.to_be_bytes(),
            key.as_bytes(),
            &sealed,
        ]
        .concat()
    };
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("3.segment");
    fs::write(
        &path,
        [
            legacy(4, 9, "tagged"),
            legacy(5, u64::MAX, "untagged"),
            vec![1; 9],
        ]
        .concat(),
    )
    .unwrap();

    for counted in [1, 0] {
        let (store, found) = open(directory.path());
        assert_eq!(
            found,
            [
                (RecordId(4), Some(9), b"tagged".to_vec()),
                (RecordId(5), None, b"untagged".to_vec())
            ]
        );
        assert_eq!((store.damaged_records(), path.exists()), (counted, false));
    }
}

#[tokio::test]
async fn segment_is_deleted_with_its_last_record() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = open(directory.path());
    let ids: Vec<_> = (0..9).map(|_| store.put(None, vec![7; 1 << 20])).collect();
    store.sync(ids.clone()).await.unwrap();
    assert_eq!(segments(directory.path()).len(), 3);
    ids.iter().skip(1).for_each(|id| store.remove(*id));
    assert_error(store.sync(ids.clone()).await, "could not be written");
    assert_eq!(
        segments(directory.path()).len(),
        2,
        "the one with a record, and the current one"
    );
    store.remove(ids[0]);
    drop(store);
    assert!(segments(directory.path()).is_empty());
}

#[test]
fn directory_belongs_to_one_store() {
    let directory = tempfile::tempdir().unwrap();
    let _first = open(directory.path());
    assert_eq!(
        SealedStore::open(directory.path(), |_, _, _| ())
            .unwrap_err()
            .kind(),
        io::ErrorKind::WouldBlock
    );
}
