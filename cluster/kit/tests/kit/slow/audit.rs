//! Audit packs and the evidence for controls, of a quarter whose every row the test knows.

mod across_logs;
mod altered;
mod doubts;
mod further_reports;
mod heirs;
mod judgements;
mod months;
mod outcomes;
mod quarter;
mod reporters;
mod stage;
mod statements;
mod under_writes;
mod walks;
mod whole_calls;

use std::process::Output;

use proofline_kit::{AuditFile, expect, prelude::*, program, told};
use proofline_proto::v1::{self, Verdict, event::Body};
use serde_json::Value;

use self::{
    quarter::{COLUMNS, Quarter},
    stage::Stage,
};

const COMPLETE: i32 = 0;
const NOT_PROVEN: i32 = 4;
const DENIED: i32 = 6;

/// Makes a file as the auditor of `acme` alone, and checks that the offline verifier says the same
/// of it.
#[track_caller]
fn export(stage: &Stage, line: &str, name: &str, exit_code: i32) -> (AuditFile, Output) {
    let output = stage.run(
        "acme-auditor",
        &format!("{line} --tenant acme --out ./{name}"),
    );
    expect(&output, exit_code, "");
    expect(&verify(stage, name), exit_code, "VERIFIED");
    let file = AuditFile::read(&stage.path(name));
    for (member, bytes) in &file.members {
        assert!(
            !bytes.windows(6).any(|word| word == b"globex"),
            "{member} of {name} names the other tenant"
        );
    }
    (file, output)
}

fn verify(stage: &Stage, name: &str) -> Output {
    if !stage.path("current.policy").exists() {
        expect(
            &stage.run("admin", "cluster trust-policy --out ./current.policy"),
            0,
            "",
        );
    }
    stage.kit.output(
        program("proofline-verify")
            .args(name.split(' '))
            .args(["--policy", "current.policy"]),
    )
}

fn assert_tables(pack: &AuditFile, quarter: &Quarter) {
    for (name, columns) in COLUMNS {
        assert_eq!(
            pack.table(name, columns),
            quarter.tables[name],
            "{name}: {columns}"
        );
    }
    let minutes = pack.table("incidents", "seconds_to_contain")[0]
        .parse::<u64>()
        .unwrap()
        / 60;
    assert!(
        (175..185).contains(&minutes),
        "opened at 9 and contained at 12: {minutes} minutes"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn pack_holds_one_tenants_quarter_and_proves_it() {
    let quarter = Quarter::staged(5).await;
    let (stage, period) = (&quarter.stage, quarter.stage.quarter());
    let (pack, output) = export(
        stage,
        &format!("audit --period {period} --output json"),
        "pack.zip",
        COMPLETE,
    );
    assert_tables(&pack, &quarter);
    let figures = serde_json::from_slice::<Value>(&output.stdout).unwrap()["figures"].clone();
    assert_eq!(
        figures[0]["value"],
        quarter.actions.len().to_string(),
        "{figures}"
    );
    assert!(
        figures
            .as_array()
            .unwrap()
            .iter()
            .all(|figure| figure["proven"] == true),
        "{figures}"
    );
    assert!(
        pack.table("changes", "details")
            .contains(&"2 rules; removed: no-drop; added: no-purge".to_owned())
    );
    expect(
        &stage.run(
            "acme-auditor",
            &format!("audit --period {period} --tenant globex --out ./other.zip"),
        ),
        DENIED,
        "",
    );

    let control = |id: &str| {
        export(
            stage,
            &format!("evidence export --control {id} --period {period}"),
            &format!("{id}.zip"),
            COMPLETE,
        )
        .0
    };
    let kept = |file: &AuditFile, table: &str| {
        let (_, columns) = COLUMNS.iter().find(|(name, _)| *name == table).unwrap();
        assert_eq!(file.table(table, columns), quarter.tables[table], "{table}");
    };
    let (response, oversight) = (control("SOC2-CC7.2"), control("EU-AI-ACT-14"));
    kept(&response, "findings");
    kept(&response, "containments");
    kept(&oversight, "approvals");
    expect(
        &verify(stage, "EU-AI-ACT-14.zip --out-dir oversight"),
        COMPLETE,
        "",
    );
    let report = std::fs::read_to_string(stage.path("oversight/report.html")).unwrap();
    assert!(
        ["rita", "called the customer", &stage.date(4).to_string()]
            .iter()
            .all(|text| report.contains(text))
    );
    control("EU-AI-ACT-12");

    let inherited = stage.run("admin", "contain list --tenant acme");
    assert!(
        told(&inherited)
            .lines()
            .any(|line| line.contains("shadow-bot") && line.contains("  sam  ")),
        "{}",
        told(&inherited)
    );

    let sampled = sample(&quarter);
    altered::are_noticed(&quarter, &pack, &sampled);
}

/// Draws samples under the checkpoint of the first pack, and returns one of them.
fn sample(quarter: &Quarter) -> AuditFile {
    let draw = |name: &str, size: usize, seed: &str| {
        let line = format!(
            "audit --period {} --sample {size} --seed {seed} --consistent-with ./pack.zip",
            quarter.stage.quarter()
        );
        export(&quarter.stage, &line, name, COMPLETE).0
    };
    let chains =
        |file: &AuditFile| file.table("sample", "position|entry|prompt_entry|outcome_entry");
    let outcome = |entry: Option<u64>| entry.map(|entry| entry.to_string()).unwrap_or_default();
    let all: Vec<_> = quarter
        .actions
        .iter()
        .enumerate()
        .map(|(at, it)| format!("{at}|{}|{}|{}", it.entry, it.prompt, outcome(it.outcome)))
        .collect();
    let whole = draw("whole.zip", 1_000, "any");
    assert_eq!(chains(&whole), all);
    assert_eq!(
        whole
            .table("sample", "approval")
            .iter()
            .filter(|cell| cell.starts_with("approved by rita"))
            .count(),
        2,
        "asked, and used"
    );
    let (sampled, again, other) = (
        draw("sample.zip", 5, "tulip"),
        draw("again.zip", 5, "tulip"),
        draw("other.zip", 5, "rose"),
    );
    assert!(
        chains(&sampled).len() == 5 && chains(&sampled).iter().all(|row| all.contains(row)),
        "{:?}",
        chains(&sampled)
    );
    assert_eq!(chains(&again), chains(&sampled));
    assert_ne!(chains(&other), chains(&sampled));
    sampled
}

#[tokio::test(flavor = "multi_thread")]
async fn pre_upgrade_entries_are_shown_as_incomplete() {
    let quarter = Quarter::staged(2).await;
    let (stage, upgrade) = (&quarter.stage, quarter.upgrade.unwrap());
    let (pack, output) = export(
        stage,
        &format!("audit --period {}", stage.quarter()),
        "pack.zip",
        NOT_PROVEN,
    );
    assert_tables(&pack, &quarter);
    assert!(
        told(&output).contains(&format!("to {} (until", upgrade - 1)),
        "{}",
        told(&output)
    );
    assert!(!told(&output).contains(" yes "), "{}", told(&output));

    let last = stage.date(75);
    let month = format!("--period {}-{:02}", last.year(), u8::from(last.month()));
    let (file, _) = export(
        stage,
        &format!("evidence export --control EU-AI-ACT-14 {month}"),
        "month.zip",
        NOT_PROVEN,
    );
    expect(&verify(stage, "month.zip --allow-incomplete"), COMPLETE, "");
    assert_eq!(file.table("approvals", "decision"), ["unanswered"]);
    altered::keep(
        "upgraded",
        stage,
        &[(
            "upgraded",
            pack.bare(),
            NOT_PROVEN,
            "",
            "a log of two tenants that began under apply version 2",
        )],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_answer_is_complete_only_if_searchable() {
    for apply_version in [2, 3] {
        let mut stage = Stage::found(apply_version);
        stage.add_tenant("acme");
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            action_digest: vec![1; 32],
            ..Default::default()
        };
        let event = stage.event(["acme", "bot", "s", ""], Body::ActionIntent(intent));
        assert_eq!(stage.append(&event).await.1, Verdict::Allow);
        let control = "evidence export --control SOC2-CC7.2 --empty-is-fine";
        expect(
            &export(&stage, control, "blind.zip", NOT_PROVEN).1,
            NOT_PROVEN,
            "no finding could have been made",
        );
        let misspelt = stage.run("admin", "audit --from 0 --tenant amce --out ./misspelt.zip");
        expect(&misspelt, NOT_PROVEN, "check the spelling");

        stage.activate(
            r#"@id("r") @containment("deny") @severity("low") forbid(principal, action, resource) when { context.tool == "x" };"#,
            "first",
        );
        assert!(
            export(&stage, control, "empty.zip", COMPLETE)
                .0
                .table("findings", "entry")
                .is_empty()
        );
        let (pack, output) = export(
            &stage,
            &format!("audit --from 0 --to {}", stage.date(30)),
            "open.zip",
            COMPLETE,
        );
        expect(&output, COMPLETE, "the period had not ended");
        assert_eq!(pack.table("agents", "agent|actions"), ["bot|1"]);
        assert_eq!(pack.table("gaps", "gap"), ["no rules in force"]);
        let name = format!("open-v{apply_version}");
        altered::keep(
            &name,
            &stage,
            &[(
                &name,
                pack.bare(),
                COMPLETE,
                "",
                "a period that has not ended, in a ledger of one tenant",
            )],
        );

        let (early, output) = export(&stage, "audit --period 2020-Q1", "early.zip", NOT_PROVEN);
        expect(&output, NOT_PROVEN, "the ledger began after the period");
        assert_eq!(early.table("gaps", "gap"), ["time before the ledger began"]);
        stage.sign(
            "alice",
            "agent register idle --tenant initech --business-owner a --technical-owner b \
             --revocation-path idp:revoke",
        );
        expect(
            &stage.run("admin", "audit --from 0 --tenant initech --out ./idle.zip"),
            NOT_PROVEN,
            "no collector was registered",
        );
    }
}
