//! A node starts with a clock that is far ahead, and two registrars bring the ledger's time back.

use std::{collections::BTreeSet, fs, time::Duration};

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{
    Kit, Relay,
    batches::{append_drafts, call, upload},
    inputs::RULES,
    payloads::holds,
    prelude::*,
    succession::{audit, file, policy},
};
use proofline_proto::v1;
use proofline_util::clock;
use proofline_verifier::{
    AnswerExtent, Completeness, Policy, format_rfc3339, verify, verify_audit,
};
use serde_json::{Value, json};

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const JUMP: Duration = Duration::from_hours(100 * 24);
const UNDECIDED: i32 = 4;

/// A ledger, and the true time of everything that was done on it.
struct Timeline {
    relay: Relay,
    kit: Kit,
    /// By how much the clock is ahead of the true time.
    error: Duration,
    calls: Vec<(String, u64)>,
    /// True times between the steps.
    marks: Vec<u64>,
}

impl Timeline {
    fn start(kit: Kit) -> Self {
        kit.activate(&[&kit.write("rules.cedar", RULES)]);
        Self {
            relay: kit.add_relay(RelaySettings::default()),
            kit,
            error: Duration::ZERO,
            calls: Vec::new(),
            marks: Vec::new(),
        }
    }

    fn true_time(&self) -> u64 {
        clock::now_unix_ns() - u64::try_from(self.error.as_nanos()).unwrap()
    }

    /// Lets two hours pass, and marks the time between them.
    fn pass(&mut self) -> u64 {
        self.kit.advance(HOUR);
        let mark = self.true_time();
        self.marks.push(mark);
        self.kit.advance(HOUR);
        mark
    }

    async fn verdict(&self, session: &str, tool: &str) -> Value {
        self.relay
            .run(
                json!({ "session": session, "tool": tool, "arguments": {} }),
                &Value::Null,
            )
            .await
    }

    /// Makes a call in a session of its own, then lets time pass.
    async fn call(&mut self, session: &str) -> u64 {
        self.calls.push((session.to_owned(), self.true_time()));
        assert_eq!(self.verdict(session, "search").await["go"], true);
        self.relay.delivered().await;
        self.pass()
    }

    fn break_clock(&mut self) {
        self.relay.stop();
        self.kit.restart_ahead(JUMP);
        self.error = JUMP;
        self.relay.restart();
    }

    fn correct_clock(&mut self) {
        self.relay.stop();
        self.kit.restart_back(std::mem::take(&mut self.error));
        self.relay.restart();
    }

    fn repair(&self, options: &[&str]) {
        self.kit.sign_as_registrars(
            &[
                &[
                    "cluster",
                    "clock",
                    "repair",
                    "--reason",
                    "a bad time server",
                ],
                options,
            ]
            .concat(),
        );
    }

    /// Returns the sessions of the calls in a period, according to a query that must be complete.
    async fn sessions_between(&self, from_unix_ns: u64, to_unix_ns: u64) -> BTreeSet<String> {
        let _publishing = self.kit.keep_publishing();
        let question = v1::LineageQuestion {
            from_unix_ns,
            to_unix_ns,
            ..Default::default()
        };
        let request = v1::TraceLineageRequest {
            question: Some(question),
            kind: v1::AccessKind::Lineage.into(),
            ..Default::default()
        };
        let mut lineage = self
            .kit
            .client("auditor")
            .query(policy(&self.kit), request)
            .await
            .unwrap();

        let mut sessions = BTreeSet::new();
        while let Some(page) = lineage.next().await.unwrap() {
            sessions.extend(
                page.verified
                    .found
                    .into_iter()
                    .filter_map(|found| Some(found.entry.event?.session?.session_id)),
            );
        }
        assert_eq!(lineage.finish().unwrap().extent, AnswerExtent::Complete);
        sessions
    }

    /// Runs an export for a period, and returns its exit code and its file.
    fn export(&self, command: &[&str], from: u64, to: u64) -> (u8, Vec<u8>) {
        let (path, from, to) = (
            self.kit.path("period.zip"),
            format_rfc3339(from),
            format_rfc3339(to),
        );
        let output = self.kit.proofline_as(
            "auditor",
            &[
                command,
                &["--from", &from, "--to", &to, "--force", "--out", &path],
            ]
            .concat(),
        );
        (
            output.exit_code,
            fs::read(&path).unwrap_or_else(|_| panic!("{output:?}")),
        )
    }

    fn current_policy(&self, options: &str) -> Policy {
        audit(
            &self.kit,
            &format!("cluster trust-policy --out all.policy{options}"),
            0,
            "",
        );
        Policy::parse(&file(&self.kit, "all.policy")).unwrap()
    }

    /// Checks queries, evidence files and audit packs for the periods between any two marks.
    /// Returns the sessions of each period.
    async fn assert_every_period_is_complete(&self) -> Vec<BTreeSet<String>> {
        let (policy, mut all) = (self.current_policy(""), Vec::new());
        for (position, &from) in self.marks.iter().enumerate() {
            for &to in &self.marks[position + 1..] {
                let found = self.sessions_between(from, to).await;
                for (session, _) in self
                    .calls
                    .iter()
                    .filter(|(_, time)| (from..to).contains(time))
                {
                    assert!(found.contains(session), "{session} is not in {found:?}");
                }

                let (_, evidence) = self.export(
                    &["evidence", "export", "--window", "--empty-is-fine"],
                    from,
                    to,
                );
                let report = verify(&evidence, &policy, None);
                assert_eq!(report.completeness, Completeness::Complete, "{report:?}");

                let (report, pack) = verify_audit(
                    &self.export(&["audit", "--tenant", TENANT], from, to).1,
                    &policy,
                    None,
                );
                assert_eq!(report.completeness, Completeness::Complete, "{report:?}");
                let actions = pack
                    .unwrap()
                    .figures()
                    .into_iter()
                    .find(|figure| figure.name == "Actions")
                    .unwrap()
                    .value;
                assert_eq!(actions, found.len() as u64, "{found:?}");
                all.push(found);
            }
        }
        all
    }
}

fn names(sessions: &BTreeSet<String>) -> String {
    sessions.iter().cloned().collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_has_every_call_of_its_period() {
    let mut timeline = Timeline::start(Kit::start());
    timeline.pass();
    timeline.call("1-right").await;
    timeline.call("2-right").await;
    timeline.break_clock();
    timeline.call("3-ahead").await;
    timeline.correct_clock();
    timeline.call("4-frozen").await;
    timeline.repair(&[]);
    timeline.marks.pop();
    timeline.pass();
    timeline.call("5-repaired").await;
    timeline.kit.stop_node();
    timeline.kit.start_node();
    timeline.call("6-repaired").await;
    timeline.marks.pop();

    let periods = timeline.assert_every_period_is_complete().await;
    assert_eq!(
        names(&periods[0]),
        "1-right",
        "a period before the wrong time has nothing misdated"
    );
    assert_eq!(
        names(periods.last().unwrap()),
        "5-repaired",
        "nor has one after the repair"
    );

    let newest = timeline.kit.entries().last().unwrap().committed_unix_ns;
    assert!(newest <= timeline.true_time());
    timeline.kit.text(&["cluster", "status"]);
    timeline.kit.text(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_may_span_logs_and_be_repeated() {
    let mut timeline = Timeline::start(Kit::start());
    timeline.pass();
    let wrong_since = timeline.call("1-right").await;
    timeline.break_clock();
    timeline.call("2-ahead").await;
    timeline.kit.end_log();
    timeline.correct_clock();
    timeline.call("3-frozen").await;

    let signers = [
        "--signer",
        &timeline.kit.signer("alice"),
        "--signer",
        &timeline.kit.signer("bob"),
    ];
    let refused = timeline.kit.proofline(
        &[
            &["cluster", "clock", "repair", "--reason", "late"][..],
            &signers,
        ]
        .concat(),
    );
    assert!(
        refused.exit_code == 1 && refused.stderr.contains("--wrong-since"),
        "{refused:?}"
    );
    timeline.repair(&["--wrong-since", &format_rfc3339(wrong_since)]);

    timeline.marks.pop();
    timeline.pass();
    timeline.break_clock();
    timeline.call("4-ahead").await;
    timeline.correct_clock();
    timeline.repair(&[]);
    timeline.call("5-repaired").await;
    timeline.marks.pop();

    timeline.assert_every_period_is_complete().await;
    timeline.kit.text(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_ending_misdated_is_incomplete() {
    let mut timeline = Timeline::start(Kit::start());
    let from = timeline.pass();
    timeline.call("in-the-first-log").await;
    timeline.kit.end_log();
    timeline.call("right").await;
    timeline.break_clock();
    let to = timeline.call("ahead").await;
    let commands: [&[&str]; 2] = [
        &["evidence", "export", "--window"],
        &["audit", "--tenant", TENANT],
    ];

    // While every clock is wrong, nothing in the file shows it.
    let mut early = Vec::new();
    for (number, command) in commands.into_iter().enumerate() {
        let (exit_code, file) = timeline.export(command, from, to);
        assert_eq!(exit_code, 0);
        fs::write(timeline.kit.path(&format!("early-{number}.zip")), &file).unwrap();
        early.push(file);
    }

    // Then the cosignatures do.
    timeline.correct_clock();
    timeline.call("frozen").await;
    for command in commands {
        assert_eq!(
            i32::from(timeline.export(command, from, to).0),
            UNDECIDED,
            "{command:?}"
        );
    }

    // Then the policy does.
    timeline.repair(&[]);
    let policy = timeline.current_policy(" --for early-0.zip --for early-1.zip");
    for file in early {
        let report = verify(&file, &policy, None);
        assert_eq!(report.completeness, Completeness::Incomplete, "{report:?}");
    }

    // A policy that hides the repair does not fit the successor.
    let text = String::from_utf8(file(&timeline.kit, "all.policy")).unwrap();
    let hidden: Vec<_> = text
        .lines()
        .map(|line| line.split(" misdated ").next().unwrap())
        .collect();
    let evidence = timeline.export(commands[0], from, to).1;
    assert_eq!(
        verify(&evidence, &policy, None).completeness,
        Completeness::Complete
    );
    let report = verify(
        &evidence,
        &Policy::parse((hidden.join("\n") + "\n").as_bytes()).unwrap(),
        None,
    );
    assert_eq!(report.completeness, Completeness::Unknown, "{report:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_3_can_contain_then_upgrade_and_repair() {
    let mut timeline = Timeline::start(Kit::with_apply_version(3));
    let from = timeline.pass();
    let early = timeline.verdict("early", "refund").await;
    timeline.break_clock();
    let held = timeline.verdict("approved", "refund").await;
    timeline.kit.approve(&held);
    timeline.verdict("unanswered", "refund").await;
    timeline.correct_clock();

    let status = timeline.kit.proofline(&["cluster", "status"]);
    assert!(
        status.exit_code == 7 && status.stdout.contains("100 days ahead"),
        "{status:?}"
    );
    timeline
        .kit
        .sign("rita", &["contain", "revoke", "bad", "--reason", "a test"]);
    assert_eq!(timeline.verdict("bad", "search").await["verdict"], "deny");

    let signers = [
        "--signer",
        &timeline.kit.signer("alice"),
        "--signer",
        &timeline.kit.signer("bob"),
    ];
    let refused = timeline.kit.proofline(
        &[
            &["cluster", "clock", "repair", "--reason", "early"][..],
            &signers,
        ]
        .concat(),
    );
    assert!(
        refused.exit_code == 1 && refused.stderr.contains("apply version 4"),
        "{refused:?}"
    );
    timeline
        .kit
        .sign_as_registrars(&["cluster", "upgrade", "--yes", "--reason", "to repair time"]);
    // The relay must not learn of version 4, which describes a call in more detail, between a
    // request and its approved repeat.
    timeline.relay.restart();
    timeline.repair(&[]);

    assert_eq!(
        timeline.verdict("bad", "search").await["verdict"],
        "deny",
        "the containment is inherited"
    );
    let asked_again = timeline.verdict("approved", "refund").await;
    assert_eq!(
        asked_again["verdict"], "require_approval",
        "the approval has ended"
    );
    timeline.kit.approve(&asked_again);
    let approved = timeline.verdict("approved", "refund").await;
    assert_eq!(approved["go"], true, "{approved}");

    let grant = [
        "approval",
        "grant",
        early["index"].as_str().unwrap(),
        "--tenant",
        TENANT,
        "--reason",
        "late",
    ];
    assert_eq!(
        timeline
            .kit
            .proofline(&[&grant[..], &["--signer", &timeline.kit.signer("rita")]].concat())
            .exit_code,
        1
    );
    timeline.verdict("unanswered", "refund").await;
    let to = timeline.pass();
    let pack = verify_audit(
        &timeline.export(&["audit", "--tenant", TENANT], from, to).1,
        &timeline.current_policy(""),
        None,
    )
    .1
    .unwrap();
    assert_eq!(
        pack.figures()
            .into_iter()
            .find(|figure| figure.name == "Approvals")
            .unwrap()
            .value,
        5
    );

    let refused = timeline.kit.proofline(
        &[
            &["cluster", "clock", "repair", "--reason", "again"][..],
            &signers,
        ]
        .concat(),
    );
    assert!(
        refused.exit_code == 1 && refused.stderr.contains("not ahead"),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_clock_does_not_shorten_retention() {
    let mut timeline = Timeline::start(Kit::start());
    let mut gateway = timeline.kit.collector("gateway").await;
    let mut store = async |kit: &Kit, content: &str| {
        let uploads =
            append_drafts(kit, &mut gateway, vec![call("s", "search", content)], &[0]).await;
        assert_eq!(upload(kit, 0, &uploads).await, [None]);
    };
    timeline.kit.sign_as_registrars(&[
        "payload",
        "retention",
        "set",
        "30",
        "--tenant",
        TENANT,
        "--reason",
        "law",
    ]);
    store(&timeline.kit, "dated rightly").await;
    timeline.kit.advance(10 * DAY);

    timeline.break_clock();
    store(&timeline.kit, "misdated").await;
    timeline.kit.advance(2 * DAY);
    assert!(
        timeline
            .kit
            .text(&["cluster", "status"])
            .contains("Retention counts them in")
    );

    // The start sweeps.
    timeline.correct_clock();
    timeline.repair(&[]);
    holds(&timeline.kit, 0, 2).await;

    timeline.kit.advance(29 * DAY);
    holds(&timeline.kit, 0, 1).await;
    timeline.kit.advance(2 * DAY);
    holds(&timeline.kit, 0, 0).await;
}
