//! What decisions state of calls, and that packs, commands and erasures go by it.

use std::{process::Output, time::Duration};

use proofline_kit::{AuditFile, Kit, expect, prelude::*, told};
use proofline_proto::{
    test_limits::{Limit, SmallLimits},
    v1::{self, OutcomeStatus, Verdict, event::Body},
};

use super::stage::Stage;

const NO_TAIL: SmallLimits = &[(Limit::RecentEntriesInherited, 0)];
const RULES: &str = r#"@id("no-purge") @containment("deny") @severity("critical")
forbid(principal, action in Action::"intent", resource) when { context.tool == "purge" };
@id("ask") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "deploy" && !(context has approval_covers && context.approval_covers) };
@id("confirm") @containment("require_approval") @approver("initiator") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "push" };"#;

/// One tenant, in which each session has an agent of its own.
pub(super) struct Scene {
    pub(super) stage: Stage,
}

impl Scene {
    pub(super) fn on(kit: Kit) -> Self {
        let mut stage = Stage::on(kit);
        stage.activate(RULES, "first");
        stage.add_tenant("acme");
        Self { stage }
    }

    pub(super) fn event(&self, session: &str, body: Body) -> v1::Event {
        self.stage
            .event(["acme", &format!("{session}-agent"), session, ""], body)
    }

    pub(super) fn intent(&self, session: &str, tool: &str, uri: &str) -> v1::Event {
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            tool: Some(v1::Tool {
                name: tool.to_owned(),
                ..Default::default()
            }),
            resources: vec![v1::Resource {
                uri: uri.to_owned(),
                ..Default::default()
            }],
            action_digest: blake3::hash(uri.as_bytes()).as_bytes().to_vec(),
            ..Default::default()
        };
        self.event(session, Body::ActionIntent(intent))
    }

    /// Returns a successful outcome, with a change.
    pub(super) fn outcome(
        &self,
        intent: &v1::Event,
        change: impl FnOnce(&mut v1::ActionOutcome),
    ) -> v1::Event {
        let mut outcome = v1::ActionOutcome {
            intent_event_id: intent.event_id.clone(),
            status: OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        change(&mut outcome);
        self.event(
            &intent.session.as_ref().unwrap().session_id,
            Body::ActionOutcome(outcome),
        )
    }

    pub(super) async fn append(&mut self, event: &v1::Event) -> u64 {
        self.stage.append(event).await.0
    }

    /// Appends calls that have no outcome.
    pub(super) async fn fill(&mut self, session: &str, calls: usize) {
        for _ in 0..calls {
            self.append(&self.intent(session, "list", "db://other"))
                .await;
        }
    }

    pub(super) fn run(&self, line: &str) -> Output {
        self.stage.run("admin", &format!("{line} --tenant acme"))
    }

    pub(super) fn sign(&self, operators: &str, line: &str) -> u64 {
        self.stage.sign(operators, &format!("{line} --tenant acme"))
    }

    pub(super) fn pack(&self) -> AuditFile {
        let output = self.run("audit --from 0 --out ./pack.zip --force --sample 100 --seed test");
        let has_unproven_figure = told(&output).contains("  NO");
        expect(&output, if has_unproven_figure { 4 } else { 0 }, "");
        AuditFile::read(&self.stage.path("pack.zip"))
    }

    /// Returns the line of a figure of the last pack.
    pub(super) fn figure(&self, name: &str) -> String {
        let report = told(&self.stage.run("admin", "evidence verify ./pack.zip"));
        report
            .lines()
            .find_map(|line| Some(line.split_once(&format!("{name}: "))?.1.to_owned()))
            .unwrap_or_else(|| panic!("{report}"))
    }

    fn erase(&self, session: &str) -> Output {
        let signers = "--signer alice=./keys/alice.key.pem --signer bob=./keys/bob.key.pem";
        self.run(&format!(
            "payload erase --session {session} --ground test {signers}"
        ))
    }

    async fn verdict_with(&mut self, session: &str, parent: &str, credential: &str) -> Verdict {
        let mut event = self.intent(session, "read", "db://a");
        parent.clone_into(&mut event.session.as_mut().unwrap().parent_session_id);
        event.attribution.as_mut().unwrap().credential =
            (!credential.is_empty()).then(|| v1::Credential {
                credential_id: credential.to_owned(),
                ..Default::default()
            });
        self.stage.append(&event).await.1
    }
}

fn call(event: &mut v1::Event) -> &mut v1::ActionIntent {
    let Some(Body::ActionIntent(intent)) = &mut event.body else {
        panic!("not an intent")
    };
    intent
}

#[tokio::test(flavor = "multi_thread")]
async fn pack_and_review_count_every_limit_and_what_did_not_run() {
    use OutcomeStatus::{Cancelled, Denied, Failed, Succeeded};

    let mut scene = Scene::on(Kit::with_limits(NO_TAIL));
    scene.sign(
        "alice",
        "agent purpose declare narrow --tool pay --resource db://own --amount-max 500",
    );
    scene.sign("alice", "agent purpose declare wide");

    // The session, its tool and resource, the amounts asked and reported, and the outcomes.
    let mut outcomes = Vec::new();
    for (session, tool, uri, [asked, reported], statuses) in [
        ("within", "pay", "db://own", [500, 500], &[Succeeded][..]),
        ("amount", "pay", "db://own", [900, 900], &[Succeeded]),
        ("overpaid", "pay", "db://own", [1, 90_000], &[Succeeded]),
        ("resource", "pay", "db://other", [0, 0], &[Succeeded]),
        ("child", "send", "db://own", [0, 0], &[Succeeded]),
        ("failed", "pay", "db://own", [1, 7_000], &[Failed]),
        ("cancelled", "pay", "db://own", [300, 300], &[Cancelled]),
        ("revived", "pay", "db://own", [0, 0], &[Denied, Succeeded]),
    ] {
        let mut intent = scene.intent(session, tool, uri);
        call(&mut intent).amount_minor = asked;
        let (purpose, parent) = if session == "child" {
            ("wide", "within")
        } else {
            ("narrow", "")
        };
        purpose.clone_into(&mut intent.attribution.as_mut().unwrap().purpose_id);
        parent.clone_into(&mut intent.session.as_mut().unwrap().parent_session_id);
        scene.append(&intent).await;
        outcomes.extend(statuses.iter().map(|status| {
            scene.outcome(&intent, |it| {
                (it.status, it.amount_minor) = ((*status).into(), reported)
            })
        }));
    }

    // Only an open call is inherited, so the two outcomes of the last come before the end.
    for outcome in &outcomes.split_off(7) {
        scene.append(outcome).await;
    }
    scene.stage.kit.end_log();
    for outcome in &outcomes {
        scene.append(outcome).await;
    }
    scene.sign("rita", "contain person dana@acme --reason test");

    let pack = scene.pack();
    assert_eq!(
        pack.table(
            "access",
            "agent|calls_granted|calls_not_granted|calls_not_run"
        ),
        [
            "amount-agent|0|1|0",
            "cancelled-agent|0|0|1",
            "child-agent|0|1|0",
            "failed-agent|1|0|0",
            "overpaid-agent|0|1|0",
            "resource-agent|0|1|0",
            "revived-agent|1|0|0",
            "within-agent|1|0|0",
        ]
    );
    assert_eq!(
        pack.table("exceeded-purposes", "session|purpose|limit"),
        [
            "amount|narrow|amount",
            "resource|narrow|resource",
            "child|narrow|tool",
            "amount|narrow|amount",
            "overpaid|narrow|amount"
        ]
    );
    assert_eq!(
        pack.table("findings", "session|rule"),
        ["overpaid|built-in/paid-above-authorization"]
    );
    assert_eq!(
        pack.table("containments", "amount_paid"),
        ["91400 minor units"]
    );
    assert_eq!(
        scene.figure("Calls without a grant"),
        "4 (of 7 that ran); proven"
    );

    let review = scene.run("review access overpaid-agent --output json");
    let review: serde_json::Value = serde_json::from_slice(&review.stdout).unwrap();
    assert_eq!(review["tools_used"][0]["times_granted"], "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_is_approved_at_its_second_report_was_not_blocked() {
    let mut scene = Scene::on(Kit::start());
    let [mut hook, mut gateway] = [(); 2].map(|()| scene.intent("run", "deploy", "db://a"));
    hook.set_vantage(v1::Vantage::SelfReported);
    for report in [&mut hook, &mut gateway] {
        "call-1".clone_into(&mut call(report).tool.as_mut().unwrap().call_id);
    }

    let request = scene.append(&hook).await;
    scene.sign("rita", &format!("approval grant {request} --reason test"));
    assert_eq!(scene.stage.append(&gateway).await.1, Verdict::Allow);
    scene
        .append(&scene.outcome(&gateway, |it| it.records = 1))
        .await;
    scene.append(&scene.outcome(&hook, |_| ())).await;

    let pack = scene.pack();
    assert_eq!(pack.table("ran-despite-block", "entry"), [""; 0]);
    assert_eq!(pack.table("approvals", "state"), ["used"]);
    assert_eq!(
        pack.table("access", "calls_that_ran|calls_blocked"),
        ["1|0"]
    );
    assert_eq!(pack.table("sample", "outcome"), ["succeeded, 1 record"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_call_names_the_request_that_waits() {
    let mut scene = Scene::on(Kit::start());
    let first = scene.append(&scene.intent("run", "deploy", "db://a")).await;
    let repeat = scene.append(&scene.intent("run", "deploy", "db://a")).await;

    let shown = scene.run(&format!("approval show {repeat}"));
    let error = String::from_utf8_lossy(&shown.stderr);
    assert!(error.contains(&format!("as request {first}:")), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_moves_to_a_repeated_call_has_its_time_and_rules() {
    let mut scene = Scene::on(Kit::start());
    scene.append(&scene.intent("run", "deploy", "db://a")).await;
    scene
        .stage
        .activate(&RULES.replace("\"ask\"", "\"ask-again\""), "second");
    scene.stage.kit.advance(Duration::from_secs(5));

    let repeat = scene.append(&scene.intent("run", "deploy", "db://a")).await;
    scene.sign("rita", &format!("approval grant {repeat} --reason test"));

    let pack = scene.pack();
    assert_eq!(
        pack.table("approvals", "request_entry|requested|rules"),
        pack.table("refusals", "entry|committed|rules").split_off(1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn harmless_second_report_lifts_no_hold() {
    let mut scene = Scene::on(Kit::start());
    let rule = r#"@id("ask") @containment("require_approval") @severity("high")
        forbid(principal, action in Action::"intent", resource) when { context.amount > 0 };"#;
    scene.stage.activate(rule, "second");

    let [mut held, mut harmless] = [(); 2].map(|()| scene.intent("run", "pay", "db://a"));
    call(&mut held).amount_minor = 900;
    harmless.set_vantage(v1::Vantage::SelfReported);
    scene.append(&held).await;
    assert_eq!(scene.stage.append(&harmless).await.1, Verdict::Allow);
    scene.append(&scene.outcome(&held, |_| ())).await;

    assert_eq!(
        scene.pack().table("ran-despite-block", "verdict"),
        ["needs approval"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn call_under_a_scope_names_its_approval_and_the_signer() {
    let mut scene = Scene::on(Kit::with_limits(NO_TAIL));
    let [asked, approved, mut covered] = [(); 3].map(|()| {
        let mut event = scene.intent("run", "deploy", "cluster://prod");
        call(&mut event).resources[0]
            .tags
            .push("ask-first".to_owned());
        event
    });
    "later".clone_into(&mut covered.session.as_mut().unwrap().session_id);

    let request = scene.append(&asked).await;
    scene.sign("rita", &format!("approval grant {request} --reason test"));
    scene.append(&approved).await;
    let covered = scene.append(&covered).await;
    scene.sign("sam", &format!("approval withdraw {request} --reason test"));
    scene.stage.kit.end_log();

    let pack = scene.pack();
    assert_eq!(
        pack.table("scope-uses", "entry|request_entry"),
        [format!("{covered}|{request}")]
    );
    assert_eq!(
        pack.table("approvals", "state|calls_under_scope"),
        ["used, then withdrawn|1"]
    );
    expect(
        &scene
            .stage
            .run("admin", &format!("review action {covered}")),
        0,
        "approved by rita",
    );
    expect(&scene.run(&format!("approval show {request}")), 0, "by sam");
}

#[tokio::test(flavor = "multi_thread")]
async fn target_shows_that_a_blocked_call_ran_unless_another_explains_it() {
    let mut scene = Scene::on(Kit::start());
    for (session, tools) in [
        ("denied", &["purge"][..]),
        ("allowed-since", &["purge", "read"]),
    ] {
        for tool in tools {
            scene
                .append(&scene.intent(session, tool, "db://seen"))
                .await;
        }
        let resource = v1::Resource {
            uri: "db://seen".to_owned(),
            ..Default::default()
        };
        let access = v1::DataAccess {
            resource: Some(resource),
            records: 333,
            ..Default::default()
        };
        let mut report = scene.event(session, Body::DataAccess(access));
        report.set_vantage(v1::Vantage::TargetObserved);
        scene.append(&report).await;
    }

    assert_eq!(
        scene
            .pack()
            .table("ran-despite-block", "session|verdict|records"),
        ["denied|denied|333"]
    );
}

/// Returns the findings of the outcomes.
async fn outcomes_after_an_end(version: u32, days: u64) -> String {
    let mut scene = Scene::on(Kit::with_version_and_limits(version, NO_TAIL));
    let denied = scene.intent("run", "purge", "db://a");
    let confirmed = v1::Event {
        can_confirm: true,
        ..scene.intent("asking", "push", "db://b")
    };
    let entry = scene.append(&denied).await;
    scene.append(&confirmed).await;
    scene.sign("rita", "contain suspend run --reason test");

    scene.stage.kit.end_log();
    scene
        .stage
        .kit
        .restart_ahead(Duration::from_hours(days * 24));
    scene.fill("other", 1).await;
    scene.stage.kit.end_log();
    for intent in [&denied, &confirmed] {
        scene
            .append(&scene.outcome(intent, |it| it.records = 5))
            .await;
    }

    let pack = scene.pack();
    assert_eq!(
        pack.table("ran-despite-block", "entry|records"),
        [format!("{entry}|5")]
    );
    assert_eq!(pack.table("agent-confirmations", "session"), ["asking"]);
    assert_eq!(
        scene.figure("Ran despite the block"),
        "1 (5 records); proven"
    );
    expect(
        &scene.run("contain effect 1"),
        0,
        "1 call ran although it was denied",
    );
    told(&scene.run("log query --session run --output json"))
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_call_is_inherited_by_age_and_forgotten_with_a_mark() {
    let marks =
        |said: String| ["ran-despite-block", "unmatched-outcome"].map(|it| said.contains(it));
    assert_eq!(marks(outcomes_after_an_end(5, 29).await), [true, false]);
    assert_eq!(marks(outcomes_after_an_end(5, 31).await), [false, true]);
    assert_eq!(marks(outcomes_after_an_end(4, 0).await), [false, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn outcome_of_an_unknown_call_leaves_the_figure_unproven() {
    let mut scene = Scene::on(Kit::start());
    let test = v1::Event {
        self_test: true,
        ..scene.intent("doctor", "purge", "db://a")
    };
    scene.append(&test).await;
    scene.append(&scene.outcome(&test, |_| ())).await;
    assert_eq!(
        scene.pack().table("unmatched-outcomes", "names"),
        ["a self-test"]
    );
    assert_eq!(scene.figure("Ran despite the block"), "0; proven");

    scene
        .append(&scene.outcome(&scene.intent("run", "purge", "db://a"), |_| ()))
        .await;
    assert_eq!(
        scene.pack().table("unmatched-outcomes", "names"),
        ["a self-test", "an unknown call"]
    );
    assert_eq!(scene.figure("Ran despite the block"), "0; NOT PROVEN");
}

#[tokio::test(flavor = "multi_thread")]
async fn late_outcomes_of_more_sessions_than_one_query_names_find_their_calls() {
    let mut scene = Scene::on(Kit::with_limits(NO_TAIL));
    let denied: Vec<_> = (0..70)
        .map(|it| scene.intent(&format!("run-{it}"), "purge", "db://a"))
        .collect();
    let mut entries = Vec::new();
    for intent in &denied {
        entries.push(scene.append(intent).await.to_string());
    }
    scene.stage.kit.end_log();
    let from = scene
        .append(&scene.event("other", Body::RunStarted(v1::RunStarted::default())))
        .await;
    for intent in &denied {
        scene.append(&scene.outcome(intent, |_| ())).await;
    }

    expect(
        &scene.run(&format!("audit --from {from} --out ./pack.zip")),
        0,
        "",
    );
    assert_eq!(
        AuditFile::read(&scene.stage.path("pack.zip")).table("ran-despite-block", "entry"),
        entries
    );
    assert_eq!(
        scene.figure("Calls without a grant"),
        "70 (of 70 that ran); proven"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn full_list_keeps_the_current_and_the_contained_credential() {
    let mut scene = Scene::on(Kit::with_limits(&[(Limit::SessionUses, 2)]));
    for session in ["long", "stolen"] {
        for number in 1..=4 {
            scene
                .verdict_with(session, "", &format!("{session}-{number}"))
                .await;
        }
    }

    scene.sign("rita", "contain credential long-4 --reason test");
    assert_eq!(scene.verdict_with("child", "long", "").await, Verdict::Deny);
    for number in 5..=8 {
        assert_eq!(
            scene
                .verdict_with("long", "", &format!("long-{number}"))
                .await,
            Verdict::Deny
        );
    }

    let line =
        "contain revoke stolen --with-identities --reason test --signer rita=./keys/rita.key.pem";
    expect(&scene.run(line), 0, "so some are left out");
    assert_eq!(
        scene.verdict_with("thief", "", "stolen-4").await,
        Verdict::Deny
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn hold_of_a_credential_keeps_its_heirs_under_every_version() {
    for version in [4, 5] {
        let mut scene = Scene::on(Kit::with_apply_version(version));
        for (session, parent, credential) in [
            ("holder", "", "key"),
            ("heir", "holder", ""),
            ("other", "", "free"),
        ] {
            scene.verdict_with(session, parent, credential).await;
        }
        scene.sign("rita", "contain credential key --reason test");

        let refused = scene.erase("heir");
        assert!(
            !refused.status.success() && told(&refused).contains("hold 1"),
            "{}",
            told(&refused)
        );
        expect(&scene.erase("other"), 0, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erasure_follows_only_bound_children_across_an_end() {
    let mut scene = Scene::on(Kit::with_limits(NO_TAIL));
    for (session, parent) in [
        ("owner", ""),
        ("named", "owner"),
        ("spawned", ""),
        ("claimed", ""),
        ("handed", ""),
    ] {
        scene.verdict_with(session, parent, "shared").await;
    }
    let spawn = |child: &str, agent: &str| {
        Body::SubAgentSpawned(v1::SubAgentSpawned {
            child_session_id: child.to_owned(),
            child_agent_id: agent.to_owned(),
            ..Default::default()
        })
    };
    let handoff = Body::HandedOff(v1::HandedOff {
        to_session_id: "handed".to_owned(),
        ..Default::default()
    });
    for body in [
        spawn("spawned", "spawned-agent"),
        spawn("claimed", "another-agent"),
        handoff,
    ] {
        scene.append(&scene.event("named", body)).await;
    }
    scene.stage.kit.end_log();

    let said = told(&scene.erase("owner"));
    assert_eq!(
        ["named", "spawned", "claimed", "handed"].map(|it| said.contains(it)),
        [true, true, false, false],
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn with_identities_names_the_credentials_that_it_leaves_out() {
    let mut scene = Scene::on(Kit::start());
    scene.verdict_with("stolen", "", "observed").await;
    let mut event = scene.intent("stolen", "read", "db://b");
    event.vantage = v1::Vantage::SelfReported.into();
    event.attribution.as_mut().unwrap().credential = Some(v1::Credential {
        credential_id: "claimed".to_owned(),
        ..Default::default()
    });
    scene.append(&event).await;

    let line =
        "contain revoke stolen --with-identities --reason test --signer rita=./keys/rita.key.pem";
    let output = scene.run(&format!("{line} --output json"));
    expect(&output, 0, "--reason REASON -- claimed");
    assert!(!told(&output).contains("-- observed"), "{}", told(&output));

    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        report["uncovered_credentials"]["ids"],
        serde_json::json!(["claimed"])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn scope_covers_contained_identities_and_admits_a_halt() {
    let mut scene = Scene::on(Kit::start());
    for (session, credential) in [("stolen", "key"), ("thief", "key"), ("bystander", "other")] {
        scene.verdict_with(session, "", credential).await;
    }
    scene.sign(
        "rita",
        "contain revoke stolen --with-identities --incident theft --reason test",
    );

    let scope = scene.run("incident scope theft --output json");
    expect(&scope, 0, "thief");
    assert!(!told(&scope).contains("bystander"), "{}", told(&scope));

    scene.sign("rita", "contain halt --incident theft --reason test");
    expect(&scene.run("incident scope theft"), 4, "halted the tenant");

    let open = "incident open both --title Both --severity low --containment 1 --containment 2";
    scene.sign("rita", open);
    let console = proofline_kit::Console::start(&scene.stage.kit, "acme").await;
    let page = console.page("/incident?id=both").await;
    assert!(page.contains("the tenant was halted"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reach_of_a_session_has_its_own_credentials_and_its_children() {
    let mut scene = Scene::on(Kit::start());
    scene.verdict_with("lead", "", "key-1").await;
    scene.verdict_with("child", "lead", "key-2").await;
    scene.verdict_with("grandchild", "child", "").await;
    scene.verdict_with("bystander", "", "key-3").await;
    let json = |line: &str| -> serde_json::Value {
        serde_json::from_slice(&scene.run(&format!("{line} --output json")).stdout).unwrap()
    };

    let radius = json("session blast-radius lead");
    assert_eq!(
        radius["reached"]["credential"],
        serde_json::json!(["key-1", "key-2"])
    );

    let authority = json("review authority lead");
    assert_eq!(authority["spawned"], serde_json::json!(["child"]));
    assert_eq!(authority["credentials"].as_array().unwrap().len(), 1);
}
