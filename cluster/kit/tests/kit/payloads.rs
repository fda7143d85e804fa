//! Payloads on one node: holds, recorded reads, retention, and erasure with the programs alone.

use std::fs;

use proofline_cluster::{TENANT, spiffe};
use proofline_kit::{
    Kit,
    payloads::{all_entries, commit, committing, destroyed_everywhere, erase, get, holds, put},
    peer::peer_at,
    prelude::*,
    status::{metadata, reason},
};
use proofline_proto::{
    peer,
    v1::{self, command::Action, entry_core::Body},
};
use prost::Message as _;
use tonic::Code;

#[tokio::test]
async fn hold_defers_an_erasure_until_two_lift_it() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let given = commit(&kit, &mut gateway, b"evidence in case 12", &[0]).await;
    put(&kit, 0, &given).await.unwrap();
    let target = v1::Target {
        kind: v1::TargetKind::Session.into(),
        tenant_id: TENANT.to_owned(),
        id: "s".to_owned(),
    };
    let hold = v1::PlaceHold {
        target: Some(target),
        matter: "case 12".to_owned(),
        authority: "court".to_owned(),
    };
    kit.command(&["rita"], Action::PlaceHold(hold))
        .await
        .unwrap();
    let deferred = kit.command(&["alice", "bob"], erase()).await.unwrap_err();
    assert_eq!(
        (deferred.code(), reason(&deferred).as_str()),
        (Code::FailedPrecondition, "ERASURE_DEFERRED"),
        "{deferred:?}"
    );
    let recorded: u64 = metadata(&deferred, "entry").unwrap().parse().unwrap();
    assert_eq!(metadata(&deferred, "hold").unwrap(), "1");
    let entries = all_entries(&kit, recorded + 1).await;
    let entry = entries
        .iter()
        .find(|entry| entry.index == recorded)
        .unwrap();
    let Some(Body::ErasureDeferred(it)) = &entry.body else {
        panic!("{entry:?}")
    };
    assert_eq!(
        (it.hold_id, it.command.as_ref().unwrap().signatures.len()),
        (1, 2)
    );
    assert_eq!(
        get(&kit, 0, &given).await.unwrap().content,
        given.content,
        "nothing was erased"
    );
    kit.command(
        &["rita", "sam"],
        Action::ReleaseHold(v1::ReleaseHold {
            hold_id: 1,
            reason: "settled".to_owned(),
        }),
    )
    .await
    .unwrap();
    let by = kit.command(&["alice", "bob"], erase()).await.unwrap();
    assert_eq!(
        reason(&get(&kit, 0, &given).await.unwrap_err()),
        "PAYLOAD_ERASED"
    );
    destroyed_everywhere(&kit, by).await;
}

#[tokio::test]
async fn reads_are_logged_and_refusals_explained() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    kit.collector("other").await;
    let given = commit(&kit, &mut gateway, b"a prompt", &[0]).await;
    let never = kit
        .payloads(0, "auditor")
        .get_payload(given.read())
        .await
        .unwrap_err();
    assert_eq!(
        (never.code(), reason(&never).as_str()),
        (Code::NotFound, "PAYLOAD_NOT_UPLOADED")
    );
    let (event, digest) = committing("s", b"a prompt", "subject:nobody");
    let nameless = kit
        .ingest(0, "gateway")
        .append(gateway.sign(vec![event]))
        .await
        .unwrap()
        .into_inner()
        .first_index;

    let request = given.request();
    let wrong = [
        (
            v1::PutPayloadRequest {
                content: b"a prompT".to_vec(),
                ..request.clone()
            },
            "WRONG_PAYLOAD",
        ),
        (
            v1::PutPayloadRequest {
                content: b"a prompt.".to_vec(),
                ..request.clone()
            },
            "WRONG_PAYLOAD",
        ),
        (
            v1::PutPayloadRequest {
                salt: vec![6; 32],
                ..request.clone()
            },
            "WRONG_PAYLOAD",
        ),
        (
            v1::PutPayloadRequest {
                salt: Vec::new(),
                ..request.clone()
            },
            "WRONG_PAYLOAD",
        ),
        (
            v1::PutPayloadRequest {
                content: vec![0; (1 << 20) + 1],
                ..request.clone()
            },
            "TOO_LARGE",
        ),
        (
            v1::PutPayloadRequest {
                digest: vec![0; 32],
                ..request.clone()
            },
            "UNKNOWN_COMMITMENT",
        ),
        (
            v1::PutPayloadRequest {
                digest: Vec::new(),
                ..request.clone()
            },
            "MALFORMED",
        ),
        (
            v1::PutPayloadRequest {
                index: 0,
                ..request.clone()
            },
            "UNKNOWN_COMMITMENT",
        ),
        (
            v1::PutPayloadRequest {
                index: 1_000_000,
                ..request.clone()
            },
            "ENTRY_NOT_APPLIED",
        ),
        (
            v1::PutPayloadRequest {
                index: nameless,
                digest,
                ..request.clone()
            },
            "NO_SUBJECT",
        ),
        (
            v1::PutPayloadRequest {
                collector_id: "other".to_owned(),
                ..request.clone()
            },
            "OTHER_COLLECTOR",
        ),
        (
            v1::PutPayloadRequest {
                collector_id: "nobody".to_owned(),
                ..request.clone()
            },
            "UNKNOWN_COLLECTOR",
        ),
    ];
    for (request, expected) in wrong {
        let refused = kit
            .payloads(0, "gateway")
            .put_payload(request)
            .await
            .unwrap_err();
        assert_eq!(reason(&refused), expected, "{refused:?}");
    }
    let foreign = v1::PutPayloadRequest {
        collector_id: "other".to_owned(),
        ..request
    };
    let refused = kit
        .payloads(0, "other")
        .put_payload(foreign)
        .await
        .unwrap_err();
    assert_eq!(
        reason(&refused),
        "UNKNOWN_COMMITMENT",
        "another collector's event"
    );
    holds(&kit, 0, 0).await;

    put(&kit, 0, &given).await.unwrap();
    get(&kit, 0, &given).await.unwrap();
    let beyond = v1::GetPayloadRequest {
        index: 1_000_000,
        ..given.read()
    };
    assert_eq!(
        reason(
            &kit.payloads(0, "auditor")
                .get_payload(beyond)
                .await
                .unwrap_err()
        ),
        "BEYOND_LOG"
    );
    let size = kit.status(0).await.nodes[0].tree_size;
    let accesses = all_entries(&kit, size)
        .await
        .into_iter()
        .filter_map(|core| match core.body {
            Some(Body::AccessRecorded(it)) => Some(it),
            _ => None,
        });
    let accesses: Vec<_> = accesses.collect();
    assert_eq!(
        accesses.len(),
        2,
        "the one that found nothing, and the one that was answered"
    );
    for access in accesses {
        assert_eq!(
            (access.kind(), access.question, access.purpose),
            (
                v1::AccessKind::PayloadRead,
                given.digest.clone(),
                "case 7".to_owned()
            )
        );
        assert_eq!(access.reader, spiffe("auditor"));
    }
}

#[tokio::test]
async fn retention_is_six_months_before_version_3() {
    let kit = Kit::with_apply_version(1);
    let mut gateway = kit.collector("gateway").await;
    let given = commit(&kit, &mut gateway, b"a prompt", &[0]).await;
    put(&kit, 0, &given).await.unwrap();
    let set = |days| {
        Action::SetRetention(v1::SetRetention {
            tenant_id: TENANT.to_owned(),
            days,
            reason: "a law".to_owned(),
        })
    };
    let short = kit.command(&["alice", "bob"], set(182)).await.unwrap_err();
    assert_eq!(
        (short.code(), reason(&short).as_str()),
        (Code::InvalidArgument, "BELOW_RETENTION_FLOOR")
    );
    assert_eq!(metadata(&short, "floor_days").unwrap(), "183");
    assert_eq!(
        reason(&kit.command(&["alice"], set(200)).await.unwrap_err()),
        "SECOND_OPERATOR_NEEDED"
    );
    let set_by_index = kit.command(&["alice", "bob"], set(200)).await.unwrap();
    let target = v1::Target {
        kind: v1::TargetKind::Tenant.into(),
        tenant_id: TENANT.to_owned(),
        id: String::new(),
    };
    let hold = v1::PlaceHold {
        target: Some(target),
        matter: "case 12".to_owned(),
        authority: "court".to_owned(),
    };
    kit.command(&["rita"], Action::PlaceHold(hold))
        .await
        .unwrap();
    let request = v1::GetRetentionRequest {
        tenant_id: TENANT.to_owned(),
    };
    let report = kit
        .payloads(0, "auditor")
        .get_retention(request)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (report.floor_days, report.days, report.set_by_index),
        (183, 200, set_by_index)
    );
    assert_eq!(
        (report.payloads, report.bytes, report.oldest_index),
        (1, 8, given.index)
    );
    assert!(
        report.oldest_unix_ns > 0 && report.holds.len() == 1 && report.holds[0].matter == "case 12",
        "{report:?}"
    );
}

/// Runs a program in the cluster's directory; returns its exit code, and what it said.
fn run_program(kit: &Kit, program: &str, arguments: &[&str]) -> (i32, String) {
    let output = kit.output(proofline_kit::program(program).args(arguments));
    let said = [output.stdout, output.stderr].concat();
    (
        output.status.code().unwrap_or(-1),
        String::from_utf8(said).unwrap(),
    )
}

fn proofline(kit: &Kit, identity: &str, arguments: &[&str]) -> (i32, String) {
    let profile = kit.plan().profile(identity).to_str().unwrap().to_owned();
    run_program(
        kit,
        "proofline",
        &[&["--profile", &profile], arguments].concat(),
    )
}

/// Exports what the session holds.
fn export(kit: &Kit, out: &str) {
    let arguments = [
        "evidence",
        "export",
        "--session",
        "s",
        "--tenant",
        TENANT,
        "--depth",
        "0",
        "--payloads",
        "--out",
        out,
    ];
    let (code, said) = proofline(kit, "auditor", &arguments);
    assert_eq!(code, 0, "{said}");
}

#[tokio::test]
async fn cli_proves_erasure_end_to_end() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let root = kit.plan().root.clone();
    fs::write(
        root.join("prompt.txt"),
        "refund the last order of customer 7",
    )
    .unwrap();
    let commit = [
        "payload",
        "commit",
        "prompt.txt",
        "--name",
        "prompt",
        "--keep",
        "kept.jsonl",
        "--output",
        "json",
    ];
    let (code, said) = run_program(&kit, "proofline", &commit);
    assert_eq!(code, 0, "{said}");
    let printed: serde_json::Value = serde_json::from_str(&said).unwrap();
    let digest = hex::decode(printed["commitment"]["digest"].as_str().unwrap()).unwrap();
    let (encoded, _) = committing("s", b"", "");
    let mut committed = v1::Event::decode(&encoded[..]).unwrap();
    committed.payloads[0].digest = digest;
    committed.payloads[0].size_bytes = 35;
    let entry = kit
        .ingest(0, "gateway")
        .append(gateway.sign(vec![committed.encode_to_vec()]))
        .await
        .unwrap()
        .into_inner()
        .first_index;
    kit.publish();
    let index = entry.to_string();

    let (code, said) = proofline(
        &kit,
        "gateway",
        &[
            "payload",
            "put",
            "kept.jsonl",
            "--index",
            &index,
            "--collector",
            "gateway",
        ],
    );
    assert!(code == 0 && said.contains("1 of 1 voters"), "{said}");
    let (code, said) = proofline(
        &kit,
        "auditor",
        &[
            "payload", "get", &index, "--out", "got.txt", "--reason", "case-7",
        ],
    );
    assert!(code == 0, "{said}");
    assert_eq!(
        fs::read(root.join("got.txt")).unwrap(),
        fs::read(root.join("prompt.txt")).unwrap()
    );
    export(&kit, "before.evidence.zip");

    let keys = ["alice", "bob"].map(|name| kit.signer(name));
    let erase = [
        "payload",
        "erase",
        "--tenant",
        TENANT,
        "--person",
        "u-1",
        "--ground",
        "request 7",
        "--signer",
        &keys[0],
    ];
    let (code, said) = proofline(&kit, "admin", &erase);
    assert!(
        code != 0 && said.contains("SECOND_OPERATOR_NEEDED"),
        "{said}"
    );
    let (code, said) = proofline(
        &kit,
        "admin",
        &[&erase[..], &["--signer", &keys[1]]].concat(),
    );
    assert_eq!(code, 0, "{said}");
    assert!(said.contains("proven in the tree of"), "{said}");
    let by = said
        .split_once("committed as entry ")
        .and_then(|(_, rest)| rest.split_once(','))
        .unwrap()
        .0
        .parse::<u64>()
        .unwrap();
    kit.publish();
    destroyed_everywhere(&kit, by).await;
    let (code, said) = proofline(
        &kit,
        "auditor",
        &["payload", "status", "--tenant", TENANT, "--person", "u-1"],
    );
    assert!(
        code == 0
            && said.contains(&format!("erased at index {by}"))
            && said.contains("destroyed at"),
        "{said}"
    );
    let (code, said) = proofline(
        &kit,
        "auditor",
        &["payload", "get", &index, "--out", "again.txt"],
    );
    assert!(
        code == 1
            && said.contains(&format!("payload erased at index {by}"))
            && !root.join("again.txt").exists(),
        "{said}"
    );
    export(&kit, "after.evidence.zip");
    for (file, says) in [
        ("before.evidence.zip", "35 bytes as committed".to_owned()),
        (
            "after.evidence.zip",
            format!("payload erased at index {by}"),
        ),
    ] {
        let (code, said) = run_program(&kit, "proofline-verify", &[file, "--policy", "policy.txt"]);
        assert!(code == 0 && said.contains(&says), "{file}: {said}");
    }

    let set = [
        "payload",
        "retention",
        "set",
        "0",
        "--tenant",
        TENANT,
        "--reason",
        "a law",
        "--signer",
        &keys[0],
        "--signer",
        &keys[1],
    ];
    let (code, said) = proofline(&kit, "admin", &set);
    assert!(
        code != 0 && said.contains("BELOW_RETENTION_FLOOR"),
        "{said}"
    );
    let (code, said) = proofline(
        &kit,
        "auditor",
        &["payload", "retention", "show", "--tenant", TENANT],
    );
    assert!(
        code == 0 && said.contains(" 1 day\n") && said.contains("nothing is deleted by age"),
        "{said}"
    );
}

#[tokio::test]
async fn unapplied_entry_is_unavailable_not_missing() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let given = commit(&kit, &mut gateway, b"a prompt", &[0]).await;
    let mut node = peer_at(&kit, 0, "node-1");
    let place = |index| peer::PayloadPlace {
        index,
        digest: given.digest.clone(),
    };
    let behind = node
        .fetch_payload(place(given.index + 1_000))
        .await
        .unwrap_err();
    assert_eq!(
        (behind.code(), reason(&behind).as_str()),
        (Code::Unavailable, "ENTRY_NOT_APPLIED"),
        "{behind:?}"
    );
    let never = node.fetch_payload(place(given.index)).await.unwrap_err();
    assert_eq!(
        (never.code(), reason(&never).as_str()),
        (Code::NotFound, "PAYLOAD_NOT_UPLOADED"),
        "{never:?}"
    );
}
