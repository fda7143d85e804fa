//! Payloads in batches on real nodes: uploads, reads as one access, and repair.

mod erasure;
mod search;

use std::{fs, process::Output};

use proofline_client::{CallError, Client, PayloadState, PayloadUpload, Profile, Reason, RetryPolicy, commit_to};
use proofline_cluster::{TENANT, Tls};
use proofline_proto::{
    content::{self, ContentKind, DropReason, DroppedPayload},
    v1::{self, entry_core::Body},
};
use proofline_verifier::{EntryIndex, LogEntry};
use prost::Message as _;

use crate::{
    archive::expect,
    forgetting::{all_entries, directory, holds},
    membership::leader,
    operating::run,
    standstill::Standstill,
    world::{Collector, World, event, repeat_through},
};

const SALT: [u8; 32] = [6; 32];
const REGISTRARS: &str = "--signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem";
const ALL_KINDS: [ContentKind; 3] = [ContentKind::Prompt, ContentKind::Arguments, ContentKind::Result];

/// An event, and the content of its one payload.
type Draft = (v1::Event, Vec<u8>);

fn draft(session: &str, body: v1::event::Body, name: &str, content: &[u8]) -> Draft {
    let payloads = vec![commit_to(name, "application/json", &SALT, content)];
    (v1::Event { payloads, body: Some(body), ..v1::Event::decode(&event(session)[..]).unwrap() }, content.to_vec())
}

fn call(session: &str, tool: &str, arguments: impl AsRef<[u8]>) -> Draft {
    let tool = Some(v1::Tool { name: tool.to_owned(), ..Default::default() });
    let intent = v1::ActionIntent { verb: v1::ActionVerb::ToolCall.into(), tool, ..Default::default() };
    draft(session, v1::event::Body::ActionIntent(intent), content::ARGUMENTS, arguments.as_ref())
}

fn dropped((mut event, content): Draft) -> Draft {
    DroppedPayload::mark(&mut event.payloads[0], DropReason::QueueFull);
    (event, content)
}

async fn append(world: &World, gateway: &mut Collector, drafts: Vec<Draft>, through: &[usize]) -> Vec<PayloadUpload> {
    let batch = gateway.sign(drafts.iter().map(|(event, _)| event.encode_to_vec()).collect());
    let first = repeat_through(world, "gateway", batch, through).await;
    let upload = |(index, (event, content)): (u64, Draft)| PayloadUpload {
        index,
        digest: event.payloads[0].digest.clone(),
        salt: SALT.to_vec(),
        content,
    };
    (first..).zip(drafts).map(upload).collect()
}

fn client(world: &World, identity: &str, place: usize) -> Client {
    Client::connect(&Profile::load(&world.plan().profile(identity)).unwrap(), RetryPolicy::default()).unwrap().pinned(place).unwrap()
}

/// Returns why each upload was refused.
async fn upload(world: &World, place: usize, uploads: &[PayloadUpload]) -> Vec<Option<Reason>> {
    let results = client(world, "gateway", place).put_payloads("gateway", uploads.to_vec()).await.unwrap();
    results.iter().map(|result| result.as_ref().err().map(|error| error.refusal().unwrap().reason)).collect()
}

async fn entries(world: &World, place: usize, uploads: &[PayloadUpload]) -> Vec<LogEntry> {
    let (auditor, mut entries) = (client(world, "auditor", place), Vec::new());
    auditor.all_published().await.unwrap();
    for upload in uploads {
        entries.push(LogEntry::parse(&auditor.entry(EntryIndex(upload.index)).await.unwrap()).unwrap());
    }
    entries
}

async fn read(world: &World, place: usize, uploads: &[PayloadUpload]) -> Vec<PayloadState> {
    let items = client(world, "auditor", place).read_content(&entries(world, place, uploads).await, &ALL_KINDS, "case 7").await.unwrap();
    items.into_iter().map(|item| item.state).collect()
}

fn given(upload: &PayloadUpload) -> PayloadState {
    PayloadState::Given { salt: upload.salt.clone(), content: upload.content.clone() }
}

/// Returns the recorded accesses, except reads of the log.
async fn accesses(world: &World) -> Vec<v1::AccessRecorded> {
    let size = client(world, "auditor", 0).all_published().await.unwrap().0;
    let access = |core: v1::EntryCore| if let Some(Body::AccessRecorded(access)) = core.body { Some(access) } else { None };
    all_entries(world, size).await.into_iter().filter_map(access).filter(|access| access.kind() != v1::AccessKind::LogRead).collect()
}

/// Runs `proofline` for the tenant, with words that hold no spaces.
fn typed(world: &World, identity: &str, line: &str) -> Output {
    run(world, identity, &line.split(' ').chain(["--tenant", TENANT]).collect::<Vec<_>>())
}

#[tokio::test]
async fn a_session_of_a_thousand_payloads_is_uploaded_in_batches_and_read_as_one_access() {
    let world = World::found(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let uploads = append(&world, &mut gateway, (0..1_000).map(|n| call("s", "Bash", format!("{n:01024}"))).collect(), &[0]).await;
    assert_eq!(upload(&world, 1, &uploads).await, [None; 1_000]);
    assert_eq!(read(&world, 2, &uploads).await, uploads.iter().map(given).collect::<Vec<_>>());
    let [access] = &accesses(&world).await[..] else { panic!("not one access") };
    let selection = v1::PayloadSelection::decode(&access.question[..]).unwrap();
    assert_eq!((access.kind(), access.purpose.as_str()), (v1::AccessKind::PayloadBatchRead, "case 7"));
    assert_eq!(
        (selection.session_ids, selection.first_index, selection.index_gaps),
        (vec!["s".to_owned()], uploads[0].index, vec![1; 999])
    );
}

#[tokio::test]
async fn each_upload_of_a_batch_has_its_own_result_and_large_ones_are_split() {
    let world = World::found(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let mut uploads = append(&world, &mut gateway, (0..10).map(|n| call("s", "Bash", vec![n; 1 << 20])).collect(), &[0]).await;
    uploads[1].content[0] ^= 1;
    uploads[3].digest = vec![0; 32];
    uploads[4].content = vec![0; 9 << 20];
    uploads[9].index += 1_000;
    let results = client(&world, "gateway", 0).put_payloads("gateway", uploads.clone()).await.unwrap();
    let failure = |(at, result): (usize, &Result<(), CallError>)| {
        result.as_ref().err().map(|it| (at, it.refusal().unwrap().reason, it.is_retryable()))
    };
    let expected = [
        (1, Reason::WrongPayload, false),
        (3, Reason::UnknownCommitment, false),
        (4, Reason::TooLarge, false),
        (9, Reason::EntryNotApplied, true),
    ];
    assert_eq!(results.iter().enumerate().filter_map(failure).collect::<Vec<_>>(), expected);
    let is_given: Vec<_> = read(&world, 0, &uploads[..9]).await.iter().map(|state| *state != PayloadState::NeverUploaded).collect();
    assert_eq!(is_given, [true, false, true, false, false, true, true, true, true]);
    let head = v1::GetCollectorHeadRequest { collector_id: "gateway".to_owned(), lane: 0 };
    let head = world.ingest(0, "gateway").get_collector_head(head).await.unwrap().into_inner();
    let is_same_hour = entries(&world, 0, &uploads[..1]).await[0].committed_unix_ns / 3_600_000_000_000
        == proofline_proto::clock::now_unix_ns() / 3_600_000_000_000;
    assert!(head.apply_version == 3 && (head.payload_bytes_used == 10 << 20 || !is_same_hour), "{head:?}");
}

#[tokio::test]
async fn a_hung_node_holds_up_no_batch_and_repair_brings_it_everything_even_after_its_keys_are_lost() {
    let mut world = World::found(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let leads = leader(&world, 0).await;
    let hung = (leads + 1) % 3;
    let mut uploads = append(&world, &mut gateway, (0..601).map(|n| call("s", "Bash", format!("call {n}"))).collect(), &[leads]).await;
    let never = [uploads.pop().unwrap()];
    let stopped = Standstill::of(&world, [hung].into_iter()).await;
    // More batches than may be in flight to one node.
    for batch in uploads.chunks(15) {
        assert_eq!(upload(&world, leads, batch).await, [None; 15]);
    }
    let states = read(&world, leads, &never).await;
    assert!(matches!(&states[..], [PayloadState::Unavailable(refusal)] if refusal.reason == Reason::PayloadNotAtHand), "{states:?}");
    drop(stopped);
    holds(&world, hung, 600).await;

    world.cluster.stop(hung).await.unwrap();
    fs::remove_dir_all(directory(&world, hung, "keys")).unwrap();
    world.cluster.start_all().await.unwrap();
    let last = proofline_proto::peer::PayloadPlace { index: uploads[599].index, digest: uploads[599].digest.clone() };
    let until = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while crate::membership::peer_at(&world, hung, "node-1").fetch_payload(last.clone()).await.is_err() {
        assert!(std::time::Instant::now() < until, "the node does not fetch its payloads again");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn a_dropped_payload_is_accepted_only_for_an_approver() {
    let world = World::found(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let rule = r#"@id("refunds") @containment("require_approval") @severity("high")
        forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };"#;
    let rules = v1::ActivateRules {
        bundle: None,
        rules: rule.to_owned(),
        engine: proofline_ledger::ENGINE.to_owned(),
        simulation_digest: vec![1; 32],
        reason: "a test".to_owned(),
        ..Default::default()
    };
    world.command(&["alice", "bob"], v1::command::Action::ActivateRules(rules)).await.unwrap();
    let uploads =
        append(&world, &mut gateway, vec![dropped(call("s", "refund", "{\"eur\":9}")), dropped(call("s", "query", "{}"))], &[0]).await;
    assert_eq!(upload(&world, 0, &uploads).await, [None, Some(Reason::PayloadDropped)]);
    let mark = DroppedPayload { reason: DropReason::QueueFull, bytes: 2 };
    assert_eq!(read(&world, 1, &uploads).await, [given(&uploads[0]), PayloadState::Dropped(mark)]);
    let get = ["payload", "get", &uploads[1].index.to_string(), "--out", "none.txt"];
    expect(&run(&world, "auditor", &get), 1, "dropped the payload of 2 bytes (queue_full)");
}

#[tokio::test]
async fn a_role_for_one_tenant_reads_no_payload_of_another() {
    let world = World::found(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let uploads = append(&world, &mut gateway, vec![call("s", "Bash", "ls")], &[0]).await;
    upload(&world, 0, &uploads).await;
    world.plan().add_client("stranger").unwrap();
    world.grant("stranger", v1::Role::Auditor, "other").await;
    let wanted = vec![(EntryIndex(uploads[0].index), commit_to(content::ARGUMENTS, "", &SALT, b"ls"))];
    let (_, _, state) = client(&world, "stranger", 0).read_payloads("other", wanted, "").next().await.unwrap().unwrap();
    assert!(matches!(&state, PayloadState::Unavailable(refusal) if refusal.reason == Reason::UnknownCommitment), "{state:?}");
    assert_eq!(v1::PayloadSelection::decode(&accesses(&world).await[0].question[..]).unwrap().session_ids, [""; 0]);
}

#[tokio::test]
async fn before_version_3_a_batch_read_is_recorded_as_an_export_and_the_rest_asks_for_the_upgrade() {
    let world = World::of_version_one(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let uploads = append(&world, &mut gateway, vec![call("s", "Bash", "ls"), call("s", "Bash", "pwd")], &[0]).await;
    upload(&world, 0, &uploads).await;
    assert_eq!(read(&world, 0, &uploads).await, [given(&uploads[0]), given(&uploads[1])]);
    let [access] = &accesses(&world).await[..] else { panic!("not one access") };
    assert_eq!((access.kind(), access.purpose.as_str()), (v1::AccessKind::EvidenceExport, "2 payloads of tenant acme: case 7"));
    expect(&typed(&world, "auditor", "search ls"), 1, "needs apply version 3");
    expect(
        &typed(&world, "admin", &format!("payload erase --entry {} --ground secret {REGISTRARS}", uploads[0].index)),
        1,
        "needs apply version 3",
    );
    expect(&run(&world, "admin", &["status"]), 0, "tenant acme stores content without a retention");
    expect(&typed(&world, "admin", &format!("payload retention set 183 --reason law {REGISTRARS}")), 0, "");
    assert!(!crate::archive::told(&run(&world, "admin", &["status"])).contains("retention"));
}
