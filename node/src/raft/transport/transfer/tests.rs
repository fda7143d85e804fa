use std::fs;
use std::{path::Path, time::Duration};

use bytes::Bytes;
use futures::stream;
use proofline_testing::assert_error;
use tempfile::TempDir;

use super::*;
use crate::storage::{
    data_dir::{DataDir, NodeIdentity},
    state::StateStore,
};

struct World {
    store: StateStore,
    _root: TempDir,
}

impl World {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let dir = DataDir::open(
            root.path(),
            NodeIdentity {
                origin: "example.org/log".to_owned(),
                node_id: 1,
            },
        )
        .unwrap();
        Self {
            store: StateStore::open(&dir).unwrap().0,
            _root: root,
        }
    }

    async fn receive(
        &self,
        parts: Vec<Result<SnapshotChunk, Status>>,
        announced: u32,
    ) -> Result<SnapshotFiles, TransferError> {
        receive(
            stream::iter(parts),
            self.store.incoming().unwrap(),
            announced,
        )
        .await
    }

    fn left_behind(&self) -> usize {
        let path = self.store.incoming().unwrap().path_of("CURRENT").unwrap();
        let root = path.parent().and_then(Path::parent).unwrap();
        let names = fs::read_dir(root)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.starts_with("incoming")).count()
    }
}

fn part(part: Part) -> Result<SnapshotChunk, Status> {
    Ok(SnapshotChunk { part: Some(part) })
}

fn header_of(name: &str, content: &[u8]) -> Result<SnapshotChunk, Status> {
    let digest = blake3::derive_key(CONTEXT, content).to_vec();
    part(Part::File(FileHeader {
        name: name.to_owned(),
        size_bytes: content.len() as u64,
        digest,
        arrived: false,
    }))
}

fn bytes(content: &'static [u8]) -> Result<SnapshotChunk, Status> {
    part(Part::Bytes(Bytes::from_static(content)))
}

#[tokio::test]
async fn files_arrive_in_chunks() {
    let world = World::new();
    let parts = vec![
        header_of("000001.sst", b"table"),
        bytes(b"ta"),
        bytes(b"ble"),
        header_of("CURRENT", b""),
        header_of("MANIFEST-000002", b"m"),
        bytes(b"m"),
    ];
    let files = world.receive(parts, 3).await.unwrap();
    let names: Vec<String> = files
        .list()
        .unwrap()
        .into_iter()
        .map(|file| file.name)
        .collect();
    assert_eq!(names, ["000001.sst", "CURRENT", "MANIFEST-000002"]);
    assert_eq!(
        fs::read(files.path_of("000001.sst").unwrap()).unwrap(),
        b"table"
    );
}

#[tokio::test]
async fn incomplete_stream_is_refused_and_cleaned_up() {
    let world = World::new();
    let whole = || header_of("000001.sst", b"table");
    let cases = [
        ("a changed byte", vec![whole(), bytes(b"tablE")], 1),
        ("too few bytes", vec![whole(), bytes(b"tabl")], 1),
        ("too many bytes", vec![whole(), bytes(b"tables")], 1),
        ("a missing file", vec![whole(), bytes(b"table")], 2),
        (
            "a file too many",
            vec![whole(), bytes(b"table"), header_of("CURRENT", b"")],
            1,
        ),
        (
            "the same file twice",
            vec![whole(), bytes(b"table"), whole(), bytes(b"table")],
            2,
        ),
        (
            "a name that leads elsewhere",
            vec![header_of("../000001.sst", b"table"), bytes(b"table")],
            1,
        ),
        (
            "a name that no database uses",
            vec![header_of("LOCK", b"table"), bytes(b"table")],
            1,
        ),
        ("bytes of no file", vec![bytes(b"table")], 0),
        ("an empty part", vec![Ok(SnapshotChunk { part: None })], 0),
        (
            "a second header",
            vec![part(Part::Header(SnapshotHeader::default()))],
            0,
        ),
        (
            "a broken connection",
            vec![whole(), bytes(b"table"), Err(Status::cancelled("gone"))],
            1,
        ),
    ];
    for (what, parts, announced) in cases {
        println!("{what}");
        assert_error(
            world.receive(parts, announced).await,
            "Broken|Content|Count|Name|Unexpected",
        );
    }
    assert_eq!(world.left_behind(), 0);
}

#[tokio::test]
async fn stream_begins_with_its_header() {
    let mut without = stream::iter(vec![bytes(b"table")]);
    assert_error(header(&mut without).await, "header is missing");
    let mut with = stream::iter(vec![part(Part::Header(SnapshotHeader {
        files: 3,
        ..SnapshotHeader::default()
    }))]);
    assert_eq!(header(&mut with).await.unwrap().files, 3);
}

#[tokio::test]
async fn resumed_transfer_skips_complete_files() {
    let world = World::new();
    let broken = vec![
        header_of("000001.sst", b"one"),
        bytes(b"one"),
        header_of("000002.sst", b"two"),
        bytes(b"t"),
    ];
    assert_error(world.receive(broken, 2).await, "Content");
    let coming = ["000001.sst", "000002.sst"].map(|name| FileHeader {
        name: name.to_owned(),
        size_bytes: 3,
        ..FileHeader::default()
    });
    let digest = blake3::derive_key(CONTEXT, b"one").to_vec();
    assert_eq!(
        world.store.arrivals().retain_and_list(&coming),
        std::slice::from_ref(&digest)
    );

    let known = || {
        part(Part::File(FileHeader {
            digest: digest.clone(),
            arrived: true,
            ..coming[0].clone()
        }))
    };
    let files = world
        .receive(
            vec![known(), header_of("000002.sst", b"two"), bytes(b"two")],
            2,
        )
        .await
        .unwrap();
    assert_eq!(
        fs::read(files.path_of("000001.sst").unwrap()).unwrap(),
        b"one"
    );
    // A newer snapshot no longer has the first file.
    assert_eq!(
        world.store.arrivals().retain_and_list(&coming[1..]).len(),
        1
    );
    assert_error(world.receive(vec![known()], 1).await, "NotFound");
}

#[tokio::test(start_paused = true)]
async fn transfer_continues_while_making_progress() {
    let began = tokio::time::Instant::now();
    let minutes = || began.elapsed().as_secs() / 60;
    // Two hours of sending, one of checking, then nothing.
    let steps = || std::future::ready([minutes().min(120), minutes().saturating_sub(120).min(60)]);
    assert_eq!(
        sender::wait_for_stall(Duration::from_mins(2), steps, || false)
            .await
            .code(),
        tonic::Code::DeadlineExceeded
    );
    assert_eq!(minutes(), 182);
    assert_eq!(
        sender::wait_for_stall(Duration::from_mins(2), steps, || true)
            .await
            .code(),
        tonic::Code::Aborted
    );
}
