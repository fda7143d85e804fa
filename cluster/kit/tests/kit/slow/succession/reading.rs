//! Readers of a ledger with several logs.

use std::fs;

use proofline_client::{EntryReader, ReadMode};
use proofline_cluster::TENANT;
use proofline_kit::{
    Kit, REGISTRARS, TIMEOUT, expect,
    payloads::{commit, put},
    prelude::*,
    succession::{audit, collector, events, file, signer},
};
use proofline_proto::{logs, v1};
use proofline_verifier::{
    CheckName, EntryIndex, InheritedRows, Integrity, LogEntry, Policy, verify,
};
use prost::Message as _;

const DONE: i32 = 0;

const FAILED: i32 = 1;

const UNDECIDED: i32 = 4;

#[tokio::test]
async fn readers_follow_succession_with_first_policy() {
    let kit = Kit::start();
    let mut gateway = collector(&kit, &signer(&kit, "gateway").await);
    gateway
        .append([events("s", 1), events("early", 2)].concat())
        .await
        .unwrap();
    audit(&kit, "evidence archive export tiles", DONE, "");
    audit(
        &kit,
        "evidence prove --receipt 1 --out old.cose-receipt",
        DONE,
        "",
    );
    let _publishing = kit.keep_publishing();
    let mut following = EntryReader::new(kit.client("auditor"), EntryIndex(0), ReadMode::Follow);
    let mut followed = following.next().await.unwrap().unwrap().entries;
    kit.end_log();
    gateway.append(events("s", 3)).await.unwrap();

    audit(&kit, "evidence checkpoint", DONE, "as planned");
    for index in [1, logs::first(1), logs::first(1) + 1] {
        audit(
            &kit,
            &format!("log show {index}"),
            DONE,
            &format!("log {}", logs::log_of(index)),
        );
        audit(
            &kit,
            &format!("evidence prove --index {index} --out {index}.tlog-proof"),
            DONE,
            "VERIFIED",
        );
    }
    audit(
        &kit,
        "evidence prove --receipt 1000000000001 --out new.cose-receipt",
        DONE,
        "VERIFIED",
    );
    audit(
        &kit,
        "evidence verify old.cose-receipt --entry old.entry",
        UNDECIDED,
        "the log has ended",
    );
    audit(
        &kit,
        "cluster trust-policy --out receipt.policy --for old.checkpoint",
        DONE,
        "",
    );
    audit(
        &kit,
        "evidence verify old.cose-receipt --entry old.entry --consistent-with old.checkpoint --policy \
         receipt.policy",
        DONE,
        "",
    );
    assert!(
        String::from_utf8(file(&kit, "1000000000001.tlog-proof"))
            .unwrap()
            .contains("\nindex 1\n"),
        "as C2SP counts"
    );
    audit(&kit, "log show 9999", FAILED, "is in no log");
    // The change is remembered with the profile, but a policy file by itself does not follow.
    audit(&kit, "evidence verify 1000000000001.tlog-proof", DONE, "");
    audit(
        &kit,
        &format!(
            "evidence verify 1000000000001.tlog-proof --policy {}",
            kit.plan().policy().display()
        ),
        UNDECIDED,
        "cluster trust-policy",
    );

    assert_eq!(
        audit(
            &kit,
            "log tail --once --from 0 --session s --output json",
            DONE,
            ""
        )
        .lines()
        .count(),
        2
    );
    audit(
        &kit,
        "session show s TENANT --output json",
        DONE,
        "\"entries\": \"2\"",
    );
    audit(&kit, "session show early TENANT", DONE, "the end of log 0");
    assert!(
        audit(&kit, "session list TENANT --output json", DONE, "early")
            .contains("\"entries\": \"2\"")
    );
    assert!(!audit(&kit, "session list TENANT --log 1", DONE, "").contains("early"));
    audit(
        &kit,
        "evidence prove --session s TENANT --position 0 --out new.session-proof",
        DONE,
        "/log-1-",
    );
    audit(
        &kit,
        "evidence prove --session s TENANT --position 99 --out none.session-proof",
        1,
        "name an earlier one with --log",
    );
    audit(
        &kit,
        "evidence prove --session s TENANT --position 0 --log 0 --out old.session-proof",
        DONE,
        "has ended",
    );
    audit(
        &kit,
        "review coverage --output json",
        DONE,
        "\"events\": \"3\"",
    );
    fs::write(
        kit.plan().root.join("rules.cedar"),
        include_str!("../../../../../../client/rules/proofline.cedar"),
    )
    .unwrap();
    audit(&kit, "rules simulate rules.cedar", DONE, "3 events judged");
    for line in [
        "evidence replay",
        "evidence replay --to 2",
        "evidence replay --to 1000000000000",
        "evidence replay --to 1000000000002",
    ] {
        audit(&kit, line, DONE, "the log is what its submissions produce");
    }

    audit(
        &kit,
        "evidence archive check tiles",
        UNDECIDED,
        "the log has ended",
    );
    audit(&kit, "evidence archive export tiles", DONE, "as planned");
    fs::remove_dir_all(kit.plan().root.join("tiles/tile")).unwrap();
    audit(&kit, "evidence archive export tiles", DONE, "as planned");
    audit(&kit, "evidence archive check tiles", DONE, "VERIFIED");
    let replayed: serde_json::Value = serde_json::from_str(&audit(
        &kit,
        "evidence replay --archive tiles --output json",
        DONE,
        "",
    ))
    .unwrap();
    let entries: usize = replayed["entries"].as_str().unwrap().parse().unwrap();
    while followed.len() < entries {
        followed.extend(
            tokio::time::timeout(TIMEOUT, following.next())
                .await
                .unwrap()
                .unwrap()
                .unwrap()
                .entries,
        );
    }
    assert_eq!(
        replayed["checkpoint"]["size"],
        (LogEntry::parse(&followed[entries - 1]).unwrap().index.0 + 1).to_string()
    );
    fs::remove_dir_all(kit.plan().root.join("tiles/log")).unwrap();
    audit(
        &kit,
        "evidence archive check tiles",
        UNDECIDED,
        "log/1/checkpoint is missing",
    );
    audit(
        &kit,
        "evidence archive check tiles --log 0",
        DONE,
        "VERIFIED",
    );
}

#[tokio::test]
async fn session_proof_covers_all_its_logs() {
    let kit = Kit::start();
    let mut gateway = collector(&kit, &signer(&kit, "gateway").await);
    for (source, session) in (0..).zip(["s", "other", "s"]) {
        gateway.append(events(session, source)).await.unwrap();
        kit.end_log();
    }
    let rita = format!("--tenant {TENANT} --signer rita=keys/rita.key.pem");
    expect(
        &kit.typed("admin", &format!("session seal s --reason done {rita}")),
        DONE,
        "",
    );
    let said = audit(
        &kit,
        "evidence prove --session s TENANT --out s.session-evidence",
        DONE,
        "completeness: complete",
    );
    assert_eq!(
        [0, 1, 2, 3].map(|log| said.contains(&format!("log {log}: 1 of"))),
        [true, false, true, true],
        "{said}"
    );
    audit(
        &kit,
        "evidence prove --session other TENANT --out other.session-evidence",
        DONE,
        "was open when log 1 ended",
    );
    audit(&kit, "cluster trust-policy --out all.policy", DONE, "");
    let policy = Policy::parse(&file(&kit, "all.policy")).unwrap();
    let [whole, other] = ["s", "other"].map(|it| {
        v1::SessionEvidence::decode(&file(&kit, &format!("{it}.session-evidence"))[..]).unwrap()
    });
    let (first, second) = (&whole.earlier[0], &whole.earlier[1]);
    for earlier in [
        vec![],
        vec![first],
        vec![second],
        vec![second, first],
        vec![first, first, second],
        vec![&other, second],
    ] {
        let altered = v1::SessionEvidence {
            earlier: earlier.into_iter().cloned().collect(),
            ..whole.clone()
        };
        let report = verify(&altered.encode_to_vec(), &policy, None);
        assert_eq!(
            (report.integrity(), report.decisive_check().unwrap().name),
            (Integrity::ProvenWrong, CheckName::SessionOrder)
        );
    }
    let unsigned = v1::SessionEvidence {
        unsigned: true,
        ..whole
    };
    assert_eq!(
        verify(&unsigned.encode_to_vec(), &policy, None).integrity(),
        Integrity::Undecided,
        "a running log has its signatures"
    );

    expect(
        &kit.typed(
            "admin",
            &format!("incident open inc-1 --title late --severity high {rita}"),
        ),
        DONE,
        "",
    );
    expect(
        &kit.typed(
            "admin",
            &format!("contain suspend other --incident inc-1 --reason late {rita}"),
        ),
        DONE,
        "",
    );
    audit(&kit, "incident scope inc-1 TENANT", DONE, "log 1: 1 of");

    audit(
        &kit,
        "evidence prove --rows collectors --log 2 --out c.inherited-rows",
        DONE,
        "gateway",
    );
    audit(
        &kit,
        "evidence prove --rows collectors --log 3 --out none.inherited-rows",
        FAILED,
        "no successor",
    );
    let mut rows = InheritedRows::parse(&file(&kit, "c.inherited-rows")).unwrap();
    rows.rows[0].value.push(0);
    let report = verify(rows.encode().as_bytes(), &policy, None);
    assert_eq!(
        (report.integrity(), report.decisive_check().unwrap().name),
        (Integrity::ProvenWrong, CheckName::RowsInclusion)
    );
}

#[tokio::test]
async fn old_log_evidence_proves_a_later_erasure() {
    let kit = Kit::start();
    let given = commit(&kit, &mut kit.collector("gateway").await, b"a prompt", &[0]).await;
    put(&kit, 0, &given).await.unwrap();
    kit.end_log();
    let export = "evidence export --session s TENANT --payloads --force --out s.zip";
    audit(&kit, export, DONE, "8 bytes as committed");
    expect(
        &kit.typed(
            "admin",
            &format!("payload erase --person u-1 --tenant {TENANT} --ground asked {REGISTRARS}"),
        ),
        DONE,
        "",
    );
    audit(&kit, export, DONE, "payload erased at index 10000000000");
    audit(
        &kit,
        &format!("{export} --to 1000000000000"),
        DONE,
        "payload erased at index 10000000000",
    );
}
