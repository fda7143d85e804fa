//! Everyday commands of `proofline`, and what they say when something is wrong.

use std::{
    fs,
    process::{Command, Output},
};

use proofline_cluster::TENANT;
use proofline_kit::{Kit, expect, prelude::*, told};
use proofline_proto::v1;

const DONE: i32 = 0;

const FAILED: i32 = 1;

/// Entries that the checkpoint of an answer covers, by its own words; state commitments follow what
/// was appended.
fn covered(answer: &Output) -> u64 {
    let told = told(answer);
    let number = told
        .split("the newest checkpoint, which covers ")
        .nth(1)
        .and_then(|rest| rest.split(' ').next());
    number
        .and_then(|number| number.parse().ok())
        .unwrap_or_else(|| panic!("{told}"))
}

#[tokio::test]
async fn lists_show_coverage_and_flag_unknown_session() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let size = 1 + kit.append_through(&mut gateway, &[0]).await;
    kit.publish();
    let node = kit.node(0).client.to_string();
    let ask = |arguments: &[&str]| kit.run("admin", &[&["--node", &node], arguments].concat());

    let tenant = ["--tenant", TENANT];
    let listed = ask(&[&["session", "list"][..], &tenant].concat());
    assert!(covered(&listed) >= size, "{}", told(&listed));
    let table = String::from_utf8(listed.stdout).unwrap();
    let session = table.lines().nth(1).unwrap().split(' ').next().unwrap();
    assert_eq!(
        table.lines().count(),
        2,
        "rows, and nothing that is none: {table}"
    );
    let shown = ask(&[&["session", "show", session][..], &tenant].concat());
    assert!(covered(&shown) >= size, "{}", told(&shown));

    let signer = kit.signer("rita");
    let contain = |id: &str| {
        ask(&[
            &[
                "contain", "suspend", id, "--reason", "a test", "--signer", &signer,
            ][..],
            &tenant,
        ]
        .concat())
    };
    expect(
        &contain("s-unheard-of"),
        DONE,
        "no session with this id is in the log yet",
    );
    let known = contain(session);
    expect(&known, DONE, "in force");
    assert!(!told(&known).contains("spelled"), "{}", told(&known));
    for asked in [&["session", "show", session][..], &["session", "list"]] {
        expect(
            &ask(&[asked, &tenant].concat()),
            DONE,
            "suspended (containment 2)",
        );
    }

    expect(&ask(&["lineage"]), WRONG_ARGUMENTS, "nothing to start from");
}

#[test]
fn release_checks_tenant_and_flags_bad_incident() {
    let kit = Kit::start();
    let ask = |arguments: &[&str]| kit.run("admin", arguments);
    let [rita, sam] = ["rita", "sam"].map(|name| kit.signer(name));
    let contain = |id: &str, incident: &str| {
        ask(&[
            "contain",
            "credential",
            id,
            "--tenant",
            TENANT,
            "--reason",
            "a test",
            "--incident",
            incident,
            "--signer",
            &rita,
        ])
    };
    expect(
        &contain("tok-1", "inc-1"),
        DONE,
        "incident inc-1 does not exist yet",
    );
    let open = [
        "incident",
        "open",
        "inc-1",
        "--tenant",
        TENANT,
        "--title",
        "a test",
        "--severity",
        "high",
        "--signer",
        &rita,
    ];
    expect(&ask(&open), DONE, "committed as entry");
    let again = contain("tok-2", "inc-1");
    expect(&again, DONE, "containment 2 in force");
    assert!(
        !told(&again).contains("does not exist yet"),
        "{}",
        told(&again)
    );

    let release = |id: &str, tenant: &str| {
        ask(&[
            "contain", "release", id, "--tenant", tenant, "--reason", "over", "--signer", &rita,
            "--signer", &sam,
        ])
    };
    expect(
        &release("1", "another"),
        FAILED,
        "no answering node knows containment 1 of tenant another",
    );
    expect(
        &ask(&["contain", "list", "--tenant", TENANT]),
        DONE,
        "tok-1",
    );
    let lifted = release("1", TENANT);
    expect(
        &lifted,
        DONE,
        "containment 1 released (REVOKE_CREDENTIAL, a test); it no longer covers",
    );
    assert!(
        told(&lifted).contains(&format!("credential {TENANT}/tok-1")),
        "{}",
        told(&lifted)
    );
    let left = told(&ask(&["contain", "list", "--tenant", TENANT]));
    assert!(!left.contains("tok-1") && left.contains("tok-2"), "{left}");

    // One over all tenants is in the list of each, and no single one lifts it.
    let halt = [
        "contain",
        "halt",
        "--tenant",
        "*",
        "--reason",
        "a \u{1b}[31mtest",
        "--signer",
        &rita,
    ];
    expect(&ask(&halt), DONE, "containment 3 in force");
    expect(
        &release("3", TENANT),
        FAILED,
        "containment 3 covers all tenants, so nothing was released",
    );
    let lifted = release("3", "*");
    expect(&lifted, DONE, "no longer covers");
    assert!(!told(&lifted).contains('\u{1b}'), "{:?}", told(&lifted));
}

#[tokio::test]
async fn remembered_checkpoint_detects_a_fork() {
    let mut kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    kit.append_through(&mut gateway, &[0]).await;
    kit.publish();
    let (data, before) = (
        kit.plan().root.join("node-1"),
        kit.plan().root.join("before"),
    );

    kit.stop_node();
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(&data)
            .arg(&before)
            .status()
            .unwrap()
            .success()
    );
    kit.start_node();
    let size = 1 + kit.append_through(&mut gateway, &[0]).await;
    kit.publish();
    let ask = |kit: &Kit, arguments: &[&str]| {
        kit.run("admin", &[&["--held", "held.json"], arguments].concat())
    };
    expect(&ask(&kit, &["evidence", "checkpoint"]), DONE, "cosigned by");
    let shown = ask(&kit, &["log", "tail", "--from", "0", "--once"]);
    assert!(
        String::from_utf8(shown.stdout).unwrap().lines().count() as u64 >= size,
        "each entry is a line"
    );
    expect(
        &ask(&kit, &["log", "tail", "--once", "--session", "nope"]),
        DONE,
        "no entry of session nope",
    );

    // The same keys sign another history: what was appended behind the copy was never there.
    kit.stop_node();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&before, &data).unwrap();
    kit.start_node();
    for n in 0..12 {
        kit.grant(&format!("auditor-{n}"), v1::Role::Auditor, TENANT)
            .await;
    }
    kit.publish();
    for asked in [
        &["evidence", "checkpoint"][..],
        &["evidence", "prove", "--index", "1", "--out", "1.tlog-proof"],
        &[
            "evidence",
            "prove",
            "--receipt",
            "1",
            "--out",
            "1.cose-receipt",
        ],
        &[
            "evidence",
            "prove",
            "--session",
            "s",
            "--tenant",
            TENANT,
            "--out",
            "s.session-evidence",
        ],
        &[
            "evidence",
            "prove",
            "--session",
            "s",
            "--tenant",
            TENANT,
            "--position",
            "0",
            "--out",
            "0.session-proof",
        ],
        &[
            "evidence",
            "export",
            "--session",
            "s",
            "--tenant",
            TENANT,
            "--out",
            "s.evidence.zip",
        ],
        &["log", "tail", "--from", "0", "--once"],
    ] {
        expect(&ask(&kit, asked), PROVEN_WRONG, "THE LOG WAS REWRITTEN");
    }
    assert!(
        kit.plan().root.join("1.tlog-proof").is_file(),
        "it is evidence, and stays"
    );
}

#[tokio::test]
async fn out_of_scope_event_is_refused_before_sending() {
    let kit = Kit::start();
    let gateway = kit.collector("gateway").await;
    let key = kit.plan().root.join("gateway.key.pem");
    proofline_client::write_key(&key, &gateway.key).unwrap();
    let event = r#"{"session": {"session_id": "s"}, "attribution": {"initiator": {"kind": "human", "subject": "u"}, "agent": {"agent_id": "a"}}, "run_started": {}}"#;
    fs::write(kit.plan().root.join("event.jsonl"), event).unwrap();
    let append = |tenant: &str, more: &[&str]| {
        let given = [
            "event",
            "append",
            "event.jsonl",
            "--tenant",
            tenant,
            "--collector",
            "gateway",
            "--key",
            key.to_str().unwrap(),
            "--lane",
            "1",
        ];
        kit.run("gateway", &[&given[..], more].concat())
    };
    expect(
        &append(TENANT, &[]),
        FAILED,
        "may not report as self-reported: it is registered for gateway-observed; choose one with \
         --vantage",
    );
    expect(
        &append("another", &["--vantage", "gateway-observed"]),
        FAILED,
        "is registered for tenant",
    );
    expect(
        &append(TENANT, &["--vantage", "gateway-observed"]),
        DONE,
        "1 appended",
    );
}

const WRONG_ARGUMENTS: i32 = 2;

const PROVEN_WRONG: i32 = 3;

#[test]
fn permissions_are_listed() {
    let kit = Kit::start();
    let operators = kit.run("admin", &["access", "operator", "list"]);
    expect(&operators, 0, "alice");
    assert!(
        told(&operators).contains("responder"),
        "{}",
        told(&operators)
    );
    expect(
        &kit.run("admin", &["access", "role", "list"]),
        0,
        "spiffe://proofline.local/auditor",
    );
}
