//! Payloads in batches: the result of each upload, and who may read them.

use proofline_client::{CallError, PayloadState, Reason, commit_to};
use proofline_kit::{
    Kit, REGISTRARS,
    batches::{
        ALL_KINDS, SALT, accesses, append_drafts, call, carried_out, client_at, erase, for_tenant,
        given, log_entries, read, upload,
    },
    expect,
    payloads::holds,
    prelude::*,
    told,
};
use proofline_proto::{content, v1};
use proofline_verifier::EntryIndex;
use prost::Message as _;

#[tokio::test]
async fn uploads_get_own_results_and_large_ones_split() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let mut uploads = append_drafts(
        &kit,
        &mut gateway,
        (0..10)
            .map(|n| call("s", "Bash", vec![n; 1 << 20]))
            .collect(),
        &[0],
    )
    .await;
    uploads[1].content[0] ^= 1;
    uploads[3].digest = vec![0; 32];
    uploads[4].content = vec![0; 9 << 20];
    uploads[9].index += 1_000;
    let results = client_at(&kit, "gateway", 0)
        .put_payloads("gateway", uploads.clone())
        .await
        .unwrap();
    let failure = |(at, result): (usize, &Result<(), CallError>)| {
        result
            .as_ref()
            .err()
            .map(|it| (at, it.refusal().unwrap().reason, it.is_retryable()))
    };
    let expected = [
        (1, Reason::WrongPayload, false),
        (3, Reason::UnknownCommitment, false),
        (4, Reason::TooLarge, false),
        (9, Reason::EntryNotApplied, true),
    ];
    assert_eq!(
        results
            .iter()
            .enumerate()
            .filter_map(failure)
            .collect::<Vec<_>>(),
        expected
    );
    let is_given: Vec<_> = read(&kit, 0, &uploads[..9])
        .await
        .iter()
        .map(|state| *state != PayloadState::NeverUploaded)
        .collect();
    assert_eq!(
        is_given,
        [true, false, true, false, false, true, true, true, true]
    );
    let head = v1::GetCollectorHeadRequest {
        collector_id: "gateway".to_owned(),
        lane: 0,
    };
    let head = kit
        .ingest(0, "gateway")
        .get_collector_head(head)
        .await
        .unwrap()
        .into_inner();
    let is_same_hour = log_entries(&kit, 0, &uploads[..1]).await[0].committed_unix_ns
        / 3_600_000_000_000
        == proofline_util::clock::now_unix_ns() / 3_600_000_000_000;
    assert!(
        head.apply_version >= 3 && (head.payload_bytes_used == 10 << 20 || !is_same_hour),
        "{head:?}"
    );
}

#[tokio::test]
async fn tenant_role_reads_no_foreign_payload() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let uploads = append_drafts(&kit, &mut gateway, vec![call("s", "Bash", "ls")], &[0]).await;
    upload(&kit, 0, &uploads).await;
    kit.plan().add_client("stranger").unwrap();
    kit.grant("stranger", v1::Role::Auditor, "other").await;
    let wanted = vec![(
        EntryIndex(uploads[0].index),
        commit_to(content::ARGUMENTS, "", &SALT, b"ls"),
    )];
    let (_, _, state) = client_at(&kit, "stranger", 0)
        .read_payloads("other", wanted, "")
        .next()
        .await
        .unwrap()
        .unwrap();
    assert!(
        matches!(&state, PayloadState::Unavailable(refusal) if refusal.reason == Reason::UnknownCommitment),
        "{state:?}"
    );
    assert_eq!(
        v1::PayloadSelection::decode(&accesses(&kit).await[0].question[..])
            .unwrap()
            .session_ids,
        [""; 0]
    );
}

#[tokio::test]
async fn before_version_3_only_batch_export_works() {
    let kit = Kit::with_apply_version(1);
    let mut gateway = kit.collector("gateway").await;
    let uploads = append_drafts(
        &kit,
        &mut gateway,
        vec![call("s", "Bash", "ls"), call("s", "Bash", "pwd")],
        &[0],
    )
    .await;
    upload(&kit, 0, &uploads).await;
    assert_eq!(
        read(&kit, 0, &uploads).await,
        [given(&uploads[0]), given(&uploads[1])]
    );
    let [access] = &accesses(&kit).await[..] else {
        panic!("not one access")
    };
    assert_eq!(
        (access.kind(), access.purpose.as_str()),
        (
            v1::AccessKind::EvidenceExport,
            "2 payloads of tenant acme: case 7"
        )
    );
    expect(
        &for_tenant(&kit, "auditor", "search ls"),
        1,
        "needs apply version 3",
    );
    expect(
        &for_tenant(
            &kit,
            "admin",
            &format!(
                "payload erase --entry {} --ground secret {REGISTRARS}",
                uploads[0].index
            ),
        ),
        1,
        "needs apply version 3",
    );
    expect(
        &kit.run("admin", &["cluster", "status"]),
        0,
        "tenant acme stores content without a retention",
    );
    expect(
        &for_tenant(
            &kit,
            "admin",
            &format!("payload retention set 183 --reason law {REGISTRARS}"),
        ),
        0,
        "",
    );
    assert!(!told(&kit.run("admin", &["cluster", "status"])).contains("retention"));
}

#[tokio::test]
async fn successor_erases_payloads_of_the_ended_log() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let uploads = append_drafts(
        &kit,
        &mut gateway,
        ["s", "t", "u"]
            .map(|session| call(session, "Bash", session))
            .into(),
        &[0],
    )
    .await;
    upload(&kit, 0, &uploads).await;
    let verified = log_entries(&kit, 0, &uploads).await;
    kit.end_log();
    let targets = [
        format!("--entry {}", uploads[0].index),
        "--session t".to_owned(),
    ];
    let [entry, session] = targets.each_ref().map(|target| erase(&kit, target));
    for target in &targets {
        carried_out(&kit, target).await;
    }
    holds(&kit, 0, 1).await;
    let _publishing = kit.keep_publishing();
    let items = client_at(&kit, "auditor", 0)
        .read_content(&verified, &ALL_KINDS, "")
        .await
        .unwrap();
    assert_eq!(
        items.into_iter().map(|item| item.state).collect::<Vec<_>>(),
        [entry, session, given(&uploads[2])]
    );
    expect(
        &for_tenant(&kit, "auditor", "search u"),
        0,
        "1 match in 1 payload",
    );
}
