//! Commits to payloads, and uploads and reads them in batches with the client library.

use std::{process::Output, time::Instant};

use proofline_client::{Client, PayloadState, PayloadUpload, Reason, commit_to};
use proofline_cluster::TENANT;
use proofline_proto::{
    content::{self, ContentKind, DropReason, DroppedPayload},
    v1::{self, entry_core::Body},
};
use proofline_verifier::{EntryIndex, LogEntry};
use prost::Message as _;

use crate::{
    collector::Collector,
    command_line::{REGISTRARS, expect, told},
    inputs::run_started,
    payloads::all_entries,
    prelude::*,
    wait::{POLL_INTERVAL, TIMEOUT},
};

pub const SALT: [u8; 32] = [6; 32];

pub const ALL_KINDS: [ContentKind; 3] = [
    ContentKind::Prompt,
    ContentKind::Arguments,
    ContentKind::Result,
];

/// An event, and the content of its one payload.
pub type Draft = (v1::Event, Vec<u8>);

pub fn draft(session: &str, body: v1::event::Body, name: &str, content: &[u8]) -> Draft {
    let payloads = vec![commit_to(name, "application/json", &SALT, content)];
    (
        v1::Event {
            payloads,
            body: Some(body),
            ..run_started(session)
        },
        content.to_vec(),
    )
}

pub fn call(session: &str, tool: &str, arguments: impl AsRef<[u8]>) -> Draft {
    let tool = Some(v1::Tool {
        name: tool.to_owned(),
        ..Default::default()
    });
    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        tool,
        ..Default::default()
    };
    draft(
        session,
        v1::event::Body::ActionIntent(intent),
        content::ARGUMENTS,
        arguments.as_ref(),
    )
}

/// Marks the payload as one that the collector dropped.
pub fn dropped((mut event, content): Draft) -> Draft {
    DroppedPayload::mark(&mut event.payloads[0], DropReason::QueueFull);
    (event, content)
}

/// Appends the events as the collector `gateway`, and returns their uploads.
pub async fn append_drafts(
    fixture: &impl Fixture,
    gateway: &mut Collector,
    drafts: Vec<Draft>,
    through: &[usize],
) -> Vec<PayloadUpload> {
    let batch = gateway.sign(
        drafts
            .iter()
            .map(|(event, _)| event.encode_to_vec())
            .collect(),
    );
    let first = fixture
        .repeat_through("gateway", batch, through)
        .await
        .first_index;
    let upload = |(index, (event, content)): (u64, Draft)| PayloadUpload {
        index,
        digest: event.payloads[0].digest.clone(),
        salt: SALT.to_vec(),
        content,
    };
    (first..).zip(drafts).map(upload).collect()
}

/// Returns a client that asks only one node.
pub fn client_at(fixture: &impl Fixture, identity: &str, place: usize) -> Client {
    fixture.client(identity).pinned(place).unwrap()
}

/// Returns why each upload was refused.
pub async fn upload(
    fixture: &impl Fixture,
    place: usize,
    uploads: &[PayloadUpload],
) -> Vec<Option<Reason>> {
    let results = client_at(fixture, "gateway", place)
        .put_payloads("gateway", uploads.to_vec())
        .await
        .unwrap();
    results
        .iter()
        .map(|result| {
            result
                .as_ref()
                .err()
                .map(|error| error.refusal().unwrap().reason)
        })
        .collect()
}

/// Returns the entries that commit to the uploads.
pub async fn log_entries(
    fixture: &impl Fixture,
    place: usize,
    uploads: &[PayloadUpload],
) -> Vec<LogEntry> {
    let _publishing = fixture.keep_publishing();
    let (auditor, mut entries) = (client_at(fixture, "auditor", place), Vec::new());
    auditor.all_published().await.unwrap();
    for upload in uploads {
        entries.push(
            LogEntry::parse(&auditor.entry(EntryIndex(upload.index)).await.unwrap()).unwrap(),
        );
    }
    entries
}

/// Reads the payloads as one access.
pub async fn read(
    fixture: &impl Fixture,
    place: usize,
    uploads: &[PayloadUpload],
) -> Vec<PayloadState> {
    let _publishing = fixture.keep_publishing();
    let items = client_at(fixture, "auditor", place)
        .read_content(
            &log_entries(fixture, place, uploads).await,
            &ALL_KINDS,
            "case 7",
        )
        .await
        .unwrap();
    items.into_iter().map(|item| item.state).collect()
}

/// Returns the state of a payload that is stored.
pub fn given(upload: &PayloadUpload) -> PayloadState {
    PayloadState::Given {
        salt: upload.salt.clone(),
        content: upload.content.clone(),
    }
}

/// Returns the recorded accesses, except reads of the log.
pub async fn accesses(fixture: &impl Fixture) -> Vec<v1::AccessRecorded> {
    let _publishing = fixture.keep_publishing();
    let size = client_at(fixture, "auditor", 0)
        .all_published()
        .await
        .unwrap()
        .0;
    let access = |core: v1::EntryCore| {
        if let Some(Body::AccessRecorded(access)) = core.body {
            Some(access)
        } else {
            None
        }
    };
    all_entries(fixture, size)
        .await
        .into_iter()
        .filter_map(access)
        .filter(|access| access.kind() != v1::AccessKind::LogRead)
        .collect()
}

/// Runs `proofline` for the tenant, with words that hold no spaces.
pub fn for_tenant(fixture: &impl Fixture, identity: &str, line: &str) -> Output {
    fixture.run(
        identity,
        &line
            .split(' ')
            .chain(["--tenant", TENANT])
            .collect::<Vec<_>>(),
    )
}

/// Erases what the options of `proofline payload erase` name, and returns the state of its
/// payloads.
pub fn erase(fixture: &impl Fixture, target: &str) -> PayloadState {
    let output = for_tenant(
        fixture,
        "admin",
        &format!("payload erase {target} --ground secret {REGISTRARS} --output json"),
    );
    expect(&output, 0, "");
    let result: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    PayloadState::Erased {
        by: EntryIndex(result["index"].as_str().unwrap().parse().unwrap()),
    }
}

/// Waits until every node reports that the files are rewritten, and returns the report.
pub async fn carried_out(fixture: &impl Fixture, target: &str) -> String {
    let until = Instant::now() + TIMEOUT;
    loop {
        let output = for_tenant(fixture, "auditor", &format!("payload status {target}"));
        let report = told(&output);
        let is_done = output.status.success()
            || (report.contains("later entries have payloads") && !report.contains("not yet"));
        if is_done && report.contains("destroyed at") && !report.contains("not written again") {
            return report;
        }
        assert!(Instant::now() < until, "{report}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
