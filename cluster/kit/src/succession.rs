//! Writes, reads and backs up a ledger of several logs.

use std::{fs, path::Path, sync::Arc};

use proofline_client::{Collector, LaneName, LaneSigner, SourceEvent, SourceKey};
use proofline_cluster::{ORIGIN, TENANT};
use proofline_verifier::Policy;
use serde_json::Value;

use crate::{
    command_line::{expect, told},
    inputs::event,
    prelude::*,
};

/// Registers a collector in the first log.
pub async fn signer(fixture: &impl Fixture, name: &str) -> LaneSigner {
    let key = Arc::new(fixture.collector(name).await.key);
    LaneSigner::new(
        LaneName {
            origin: ORIGIN.to_owned(),
            collector_id: name.to_owned(),
            lane: 0,
        },
        key,
    )
}

/// Opens the library's collector, which follows from log to log.
pub fn collector(fixture: &impl Fixture, signer: &LaneSigner) -> Collector {
    let LaneName {
        collector_id, lane, ..
    } = signer.name();
    Collector::open(
        fixture.client(collector_id),
        signer.clone(),
        &fixture
            .plan()
            .root
            .join(format!("journals/{collector_id}-{lane}")),
    )
    .unwrap()
}

/// Returns one event of a session, from the source with this number.
pub fn events(session: &str, source: u32) -> Vec<SourceEvent> {
    vec![SourceEvent {
        event: event(session).into(),
        source: Some(SourceKey::new("test", &[&source.to_be_bytes()])),
    }]
}

/// Runs a command as the auditor, expects its exit code and some words, and returns all that it
/// said.
#[track_caller]
pub fn audit(fixture: &impl Fixture, line: &str, exit_code: i32, said: &str) -> String {
    let output = fixture.typed(
        "auditor",
        &line.replace("TENANT", &format!("--tenant {TENANT}")),
    );
    expect(&output, exit_code, said);
    told(&output)
}

pub fn file(fixture: &impl Fixture, name: &str) -> Vec<u8> {
    fs::read(fixture.plan().root.join(name)).unwrap()
}

pub fn policy(fixture: &impl Fixture) -> Policy {
    Policy::parse(&fs::read(fixture.plan().policy()).unwrap()).unwrap()
}

/// What happens to a file of a backup.
#[derive(Clone, Copy, Debug)]
pub enum Damage {
    Removed,
    Truncated,
    /// One bit of the byte at this offset.
    Bit(usize),
    MiddleBit,
}

impl Damage {
    pub fn apply(self, path: &Path) {
        let mut content = fs::read(path).unwrap();
        let middle = content.len() / 2;
        match self {
            Self::Removed => return fs::remove_file(path).unwrap(),
            Self::Truncated => content.truncate(middle),
            Self::Bit(offset) => content[offset] ^= 1,
            Self::MiddleBit => content[middle] ^= 1,
        }
        fs::write(path, content).unwrap();
    }
}

/// Registers a collector, and appends one batch with it.
pub async fn append_batch(fixture: &impl Fixture, collector: &str, events: usize) {
    let request = fixture.collector(collector).await.sign(
        (0..events)
            .map(|n| event(&format!("session-{}", n % 5)))
            .collect(),
    );
    let first = fixture
        .ingest(0, collector)
        .append(request)
        .await
        .unwrap()
        .into_inner()
        .first_index;
    fixture.published(0, first + events as u64).await;
}

/// Runs `proofline cluster backup backup`, and returns its JSON.
pub fn backup(fixture: &impl Fixture, flags: &str, exit_code: i32) -> Value {
    let output = fixture.typed(
        "auditor",
        &format!("cluster backup backup --output json{flags}"),
    );
    expect(&output, exit_code, "");
    serde_json::from_slice(&output.stdout).unwrap()
}
