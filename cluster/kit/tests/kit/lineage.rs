//! What a node refuses to answer about lineage, and how the command line explains a short answer.

use std::time::{Duration, Instant};

use proofline_cluster::{TENANT, spiffe};
use proofline_kit::{
    Collector, Kit, POLL_INTERVAL, TIMEOUT, expect,
    inputs::event,
    lineage::{about, ask, fill, session},
    prelude::*,
    told,
};
use proofline_proto::v1;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

#[tokio::test]
async fn uncovered_query_reports_its_coverage() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    kit.publish();
    let covered = kit.status(0).await.nodes[0].answered_size;
    fill(&kit, &mut gateway).await;

    let refused = kit
        .audit(0, "auditor")
        .trace_lineage(about(vec![session("s-1")]))
        .await
        .unwrap_err();
    let reason = refused.get_details_error_info().unwrap().reason;
    assert_eq!(
        (refused.code(), reason.as_str()),
        (Code::Unavailable, "COMMITMENT_BEHIND"),
        "{refused:?}"
    );
    assert!(
        refused.get_details_retry_info().is_some(),
        "another node may do better: {refused:?}"
    );
    assert!(
        refused
            .message()
            .contains(&format!("only {covered} can be proven now: ")),
        "{refused:?}"
    );
    let mut until_then = about(vec![session("s-1")]);
    until_then.question.as_mut().unwrap().to_index = covered;
    let pages = ask(&kit, 0, "auditor", until_then).await.unwrap();
    assert_eq!(
        pages[0].question.as_ref().unwrap().to_index,
        covered,
        "with that end it is answered"
    );
}

#[tokio::test]
async fn invalid_or_unauthorized_query_is_refused() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let size = fill(&kit, &mut gateway).await;
    kit.publish();
    kit.plan().add_client("acme-auditor").unwrap();
    kit.grant("acme-auditor", v1::Role::Auditor, TENANT).await;

    let reason = |status: Status| {
        (
            status.code(),
            status
                .get_details_error_info()
                .map(|info| info.reason)
                .unwrap_or_default(),
        )
    };
    let of = |alter: fn(&mut v1::TraceLineageRequest)| {
        let mut request = about(vec![session("s-1")]);
        alter(&mut request);
        request
    };
    let cases = [
        (
            of(|it| it.question = None),
            Code::InvalidArgument,
            "MALFORMED_QUESTION",
        ),
        (
            of(|it| it.kind = 0),
            Code::InvalidArgument,
            "MALFORMED_QUESTION",
        ),
        (
            of(|it| it.purpose = "x".repeat(257)),
            Code::InvalidArgument,
            "MALFORMED_QUESTION",
        ),
        (
            of(|it| it.question.as_mut().unwrap().depth = 33),
            Code::InvalidArgument,
            "MALFORMED_QUESTION",
        ),
        (
            of(|it| it.question.as_mut().unwrap().to_index = 1 << 40),
            Code::OutOfRange,
            "BEYOND_COMMITMENT",
        ),
        (
            of(|it| it.question.as_mut().unwrap().starts[0].tenant_id = "other".to_owned()),
            Code::PermissionDenied,
            "LACKS_ROLE",
        ),
        (
            of(|it| it.question.as_mut().unwrap().starts.clear()),
            Code::PermissionDenied,
            "LACKS_ROLE",
        ),
        // The entries at the boundaries of a time window may belong to any tenant.
        (
            of(|it| it.question.as_mut().unwrap().from_unix_ns = 1),
            Code::PermissionDenied,
            "LACKS_ROLE",
        ),
        (
            of(|it| it.question.as_mut().unwrap().to_unix_ns = u64::MAX),
            Code::PermissionDenied,
            "LACKS_ROLE",
        ),
    ];
    for (request, code, name) in cases {
        let refused = ask(&kit, 0, "acme-auditor", request.clone())
            .await
            .unwrap_err();
        assert_eq!(reason(refused), (code, name.to_owned()), "{request:?}");
    }
    ask(&kit, 0, "acme-auditor", about(vec![session("s-1")]))
        .await
        .unwrap();
    let _publishing = kit.keep_publishing();
    let vouching = |tenant: &str| v1::GetRegistrationsRequest {
        tenant_id: tenant.to_owned(),
        ..Default::default()
    };
    let of_operators = kit
        .audit(0, "acme-auditor")
        .get_registrations(vouching(TENANT))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        of_operators.registrations.first().map(|it| it.index),
        Some(0),
        "genesis, without a collector"
    );
    for tenant in ["other", "*"] {
        let refused = kit
            .audit(0, "acme-auditor")
            .get_registrations(vouching(tenant))
            .await
            .unwrap_err();
        assert_eq!(
            reason(refused),
            (Code::PermissionDenied, "LACKS_ROLE".to_owned()),
            "{tenant}"
        );
    }
    let everything = v1::TraceLineageRequest {
        page_entries: 1_000,
        ..about(Vec::new())
    };
    let pages = ask(&kit, 0, "auditor", everything).await.unwrap();
    let given: Vec<u64> = pages
        .iter()
        .flat_map(|page| &page.entries)
        .map(|entry| entry.index)
        .collect();
    assert!(
        given.len() as u64 > size && given.iter().copied().eq(0..given.len() as u64),
        "without a key, every entry in order"
    );
    people_see_why_an_answer_is_short(&kit, &mut gateway).await;
}

/// The same questions, asked with the program.
async fn people_see_why_an_answer_is_short(kit: &Kit, gateway: &mut Collector) {
    let ask = |arguments: &[&str]| kit.run("admin", &[arguments, &["--tenant", TENANT]].concat());
    let export = [
        "evidence",
        "export",
        "--session",
        "s-9",
        "--out",
        "none.evidence.zip",
    ];
    let misspelt = ask(&export);
    expect(
        &misspelt,
        1,
        &format!("no entry carries session \"s-9\" of tenant \"{TENANT}\""),
    );
    expect(
        &misspelt,
        1,
        "did you mean \"s-0\"? To prove that there is none, add --empty-is-fine",
    );
    let files = || {
        std::fs::read_dir(&kit.plan().root)
            .unwrap()
            .map(|it| it.unwrap().file_name().into_string().unwrap())
    };
    assert_eq!(
        files().find(|name| name.contains("none.evidence")),
        None,
        "nothing is written"
    );
    expect(
        &ask(&[&export[..], &["--empty-is-fine"]].concat()),
        0,
        "no entry of the window matches",
    );
    assert_eq!(
        files()
            .filter(|name| name.contains("none.evidence"))
            .collect::<Vec<_>>(),
        ["none.evidence.zip"]
    );
    expect(
        &ask(&["session", "show", "s-9"]),
        1,
        "did you mean \"s-0\"?",
    );

    let before = ask(&[
        "lineage",
        "--session",
        "s-1",
        "--to",
        "2020-01-01T00:00:00Z",
    ]);
    expect(
        &before,
        0,
        "the window counts by time of commit; 100 entries of the same query were committed \
         outside it",
    );

    let signer = kit.signer("rita");
    expect(
        &ask(&[
            "contain", "suspend", "s-2", "--reason", "a test", "--signer", &signer,
        ]),
        0,
        "in force",
    );
    let request = gateway.sign(vec![event("s-2")]);
    let denied = kit
        .ingest(0, &gateway.id)
        .append(request)
        .await
        .unwrap()
        .into_inner()
        .first_index;

    let tail = kit.run(
        "admin",
        &["log", "tail", "--once", "--from", "0", "--verdict", "deny"],
    );
    let denials = String::from_utf8_lossy(&tail.stdout).into_owned();
    assert!(
        denials.lines().count() == 1 && denials.contains("DENY"),
        "{}",
        told(&tail)
    );
    expect(
        &ask(&["session", "show", "s-2"]),
        0,
        "A containment was active",
    );
    let found = ask(&[
        "lineage",
        "--session",
        "s-2",
        "--depth",
        "0",
        "--verdict",
        "deny",
    ]);
    expect(&found, 0, "shown: 1 of the ");
    expect(&found, 0, "A containment was active");
    let said = told(&found);
    let lines: Vec<Vec<&str>> = said
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(
        lines[0],
        [
            "ENTRY", "HAPPENED", "AGENT", "PERSON", "EVENT", "VERDICT", "STATE"
        ]
    );
    // The collector says that it happened a nanosecond after 1970 began.
    assert_eq!(
        lines[1][..8],
        [
            &*denied.to_string(),
            "1970-01-01",
            "00:00:00",
            "agent-1",
            "u-1",
            "run",
            "started",
            "DENY"
        ],
        "{said}"
    );
    assert!(lines[2].is_empty(), "{said}");
}

async fn too_many(kit: &Kit, reader: &str, asked: &v1::TraceLineageRequest) {
    let refused = ask(kit, 0, reader, asked.clone()).await.unwrap_err();
    let reason = refused.get_details_error_info().unwrap().reason;
    assert_eq!(
        (refused.code(), reason.as_str()),
        (Code::ResourceExhausted, "TOO_MANY_QUESTIONS"),
        "{reader}"
    );
}

#[tokio::test]
async fn queries_are_limited_and_freed_on_disconnect() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    for _ in 0..4 {
        fill(&kit, &mut gateway).await;
    }
    fill(&kit, &mut gateway).await;
    let _publishing = kit.keep_publishing();
    // More pages than the connections buffer, and no reader.
    let everything = v1::TraceLineageRequest {
        page_entries: 1,
        ..about(Vec::new())
    };
    let others = ["second", "third"];
    for other in others {
        kit.plan().add_client(other).unwrap();
        kit.grant(other, v1::Role::Auditor, "*").await;
    }
    let mut open = Vec::new();
    for reader in [
        "auditor", "auditor", "auditor", "second", "second", "second", "third", "third",
    ] {
        if open.len() == 3 {
            // One reader does not take the places of the others.
            too_many(&kit, "auditor", &everything).await;
        }
        open.push(
            kit.audit(0, reader)
                .trace_lineage(everything.clone())
                .await
                .unwrap(),
        );
    }
    too_many(&kit, "third", &everything).await;

    // What is under way ends with the role.
    let grant = v1::RoleGrant {
        spiffe_id: spiffe("third"),
        role: v1::Role::Auditor.into(),
        tenant_id: "*".to_owned(),
    };
    kit.command(
        &["alice"],
        v1::command::Action::RevokeRole(v1::RevokeRole { grant: Some(grant) }),
    )
    .await
    .unwrap();
    let mut taken = open.pop().unwrap().into_inner();
    let ended = async {
        loop {
            match taken.message().await {
                Ok(Some(_)) => (),
                other => return other,
            }
        }
    };
    let ended = tokio::time::timeout(TIMEOUT, ended)
        .await
        .expect("in time")
        .unwrap_err();
    assert_eq!(ended.code(), Code::PermissionDenied, "{ended:?}");
    drop(open);
    // After 30 s the node would drop them as slow readers anyway.
    let until = Instant::now() + Duration::from_secs(20);
    while ask(&kit, 0, "auditor", about(Vec::new())).await.is_err() {
        assert!(
            Instant::now() < until,
            "the answers ended with their readers"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
