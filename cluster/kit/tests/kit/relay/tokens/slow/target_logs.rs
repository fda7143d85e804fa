//! The targets' own logs, from the import to every view.

mod story;

use std::collections::BTreeMap;

use proofline_cluster::{RelaySettings, spiffe};
use proofline_kit::{AuditFile, Console, Kit, prelude::*};
use proofline_proto::v1::Vantage;
use proofline_testing::quick_or_full;
use proofline_util::clock::now_unix_ns;
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};

use self::story::Story;
use super::Site;
use crate::interop::assert_verifies;

const RENAMES: &str = "--system lab --rename k8s://lab/-/orders/=orders: \
                       --rename vault://lab/orders/=orders: --rename arn:orders/=orders:";
const FILES: usize = 4;

/// Returns the exit code and both outputs. `./` stands for the ledger's directory.
fn run(kit: &Kit, line: &str) -> (u8, String, String) {
    let tenant = if line.starts_with("contain release") {
        ""
    } else {
        " --tenant acme"
    };
    let line = line.replace(" ./", &format!(" {}", kit.path(""))) + tenant;
    let output = kit.proofline(&line.split_whitespace().collect::<Vec<_>>());
    (output.exit_code, output.stdout, output.stderr)
}

#[track_caller]
fn text(kit: &Kit, line: &str) -> String {
    let (code, stdout, stderr) = run(kit, line);
    assert_eq!(code, 0, "{line}: {stdout}{stderr}");
    stdout
}

#[track_caller]
fn json(kit: &Kit, line: &str) -> Value {
    serde_json::from_str(&text(kit, &format!("{line} --output json"))).unwrap()
}

fn register(kit: &Kit, collector: &str, vantage: &str) {
    let key = kit.path(&format!("{collector}.pem"));
    kit.json(&["access", "keys", "generate", &key]);

    let options = format!(
        "--spiffe-id {} --signer {}",
        spiffe("admin"),
        kit.signer("alice")
    );
    text(
        kit,
        &format!("access collector register {collector} --key {key} --vantage {vantage} {options}"),
    );
}

/// Writes a file, and returns the command that imports it.
fn import_of<'a>(
    kit: &Kit,
    collector: &str,
    records: impl IntoIterator<Item = &'a Value>,
) -> String {
    let lines: String = records.into_iter().map(|it| format!("{it}\n")).collect();
    kit.write("audit.log", &lines);
    format!(
        "event import audit ./audit.log {RENAMES} --collector {collector} --key ./{collector}.pem"
    )
}

fn column(rows: &Value, name: &str) -> Vec<String> {
    let cells = rows
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row[name].as_str().unwrap());
    cells.map(str::to_owned).collect()
}

/// Returns the time and the class of each access, by time.
fn classes(kit: &Kit, options: &str) -> Vec<(String, String)> {
    let found = &json(kit, &format!("review unasked --class all {options}"))["accesses"];
    column(found, "happened_unix_ns")
        .into_iter()
        .zip(column(found, "class"))
        .collect()
}

fn sorted(mut texts: Vec<String>) -> Vec<String> {
    texts.sort();
    texts
}

/// Each record goes into two files, at some position. Two collectors take turns.
async fn check_deliveries(places: Vec<(usize, u8)>, end_before: usize) {
    let mut story = Story::play().await;
    let kit = &mut story.site.kit;
    let collectors = ["east", "west"];
    collectors
        .iter()
        .for_each(|it| register(kit, it, "target-observed"));

    let mut copies: Vec<_> = places
        .into_iter()
        .zip(story.records.iter().cycle())
        .collect();
    copies.sort_by_key(|(place, _)| *place);

    let mut last_import = Value::Null;
    for (number, file) in copies
        .chunk_by(|one, other| one.0.0 == other.0.0)
        .enumerate()
    {
        if number == end_before {
            kit.end_log();
        }
        let import = import_of(kit, collectors[number % 2], file.iter().map(|(_, it)| *it));
        last_import = json(kit, &import);
        assert_eq!(json(kit, &import)["summary"]["appended"], "0");
    }
    assert_eq!(classes(kit, ""), Vec::from_iter(story.truth.clone()));

    // A window selects records, and hides none of their exchanges and calls.
    let from = last_import["summary"]["first_index"].as_str().unwrap();
    let recent = classes(kit, &format!("--from {from}"));
    assert!(
        !recent.is_empty()
            && recent
                .iter()
                .all(|(time, class)| story.truth[time] == *class),
        "{recent:?}"
    );

    let summary = text(kit, "audit --from 0 --out ./pack.zip");
    assert!(
        summary.contains("1 only in the logs of targets"),
        "{summary}"
    );
    let pack = AuditFile::read(kit.path("pack.zip").as_ref());
    assert_eq!(
        sorted(pack.table("target-accesses", "class")),
        sorted(story.truth.into_values().collect())
    );
    assert!(
        pack.table("target-sources", "reconciled")
            .iter()
            .all(|it| it == "complete")
    );
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: quick_or_full(1, 12),
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn delivery_changes_no_class(places in vec((0..FILES, any::<u8>()), 102), end in 0..FILES) {
        tokio::runtime::Runtime::new().unwrap().block_on(check_deliveries(places, end));
    }
}

async fn imported_story() -> Story {
    let story = Story::play().await;
    let kit = &story.site.kit;
    register(kit, "east", "target-observed");
    text(kit, &import_of(kit, "east", story.records.iter().rev()));
    story
}

#[tokio::test(flavor = "multi_thread")]
async fn every_view_shows_the_same_reconciliation() {
    let story = imported_story().await;
    let kit = &story.site.kit;

    let effect = json(kit, "contain effect 1");
    assert_eq!(
        column(&effect["targets"]["accesses"], "class"),
        ["after-containment"; 6]
    );
    assert_eq!(column(&effect["carried_out"], "tool"), ["drop"]);

    let scope = &json(kit, "incident scope inc-1")["targets"];
    assert_eq!(column(&scope["created_credentials"], "source").len(), 5);
    assert_eq!(column(&scope["accesses"], "call_session"), ["child"; 30]);

    let calls = json(kit, "log calls --agent agent-1");
    assert_eq!(
        column(&calls["calls"], "target"),
        [
            "after-containment",
            "after-containment",
            "after-containment",
            "not-seen"
        ]
    );
    assert_eq!(
        column(&calls["targets"]["sources"], "format"),
        ["cloudtrail", "kubernetes", "vault"]
    );

    let coverage = json(kit, "review coverage");
    assert_eq!(coverage["target_reports"], "54");

    let (code, _, error) = run(kit, "review unasked --fail-on unknown-token");
    assert!(code == 1 && error.contains("5 unknown-token"), "{error}");

    let console = Console::start(kit, "acme").await;
    for (path, expected) in [
        ("/", "Identities that act"),
        ("/incident?containment=1", "It created 5 credentials"),
        ("/calls", "not seen"),
    ] {
        let page = if path.contains("incident") {
            console.page(path).await
        } else {
            console.indexed_page(path).await
        };
        assert!(page.contains(expected), "{path}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_target_confirms_a_call() {
    let story = Story::play().await;
    let kit = &story.site.kit;
    register(kit, "both", "target-observed --vantage self-reported");

    let events = text(
        kit,
        &format!("{} --dry-run", import_of(kit, "both", &story.records)),
    );
    kit.write(
        "events.jsonl",
        &events.replace("target_observed", "self_reported"),
    );
    let append = "event append events.jsonl --collector both --key both.pem --tenant acme";
    proofline_kit::expect(&kit.typed("admin", append), 0, "");
    let reported = kit.events().into_iter().filter(|it| {
        it.vantage() == Vantage::SelfReported
            && it
                .session
                .as_ref()
                .is_some_and(|it| it.session_id.starts_with("target-"))
    });
    assert_eq!(reported.count(), 54);

    assert_eq!(
        column(&json(kit, "log calls --agent agent-1")["calls"], "target"),
        ["not-seen"; 4]
    );
    assert_eq!(run(kit, "review unasked --fail-on all").0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn report_teaches_no_baseline_or_the_import_warns() {
    const RULE: &str = r#"@id("new") @containment("deny") @severity("high")
        forbid(principal, action in Action::"intent", resource) when { context.first_seen_resource };"#;

    let mut results = BTreeMap::new();
    for version in [4, 5] {
        let kit = Kit::with_apply_version(version);
        kit.activate(&[&kit.write("new.cedar", RULE)]);
        kit.write("map.toml", "[tool.get]\nresource = [{ uri = 'hr://pay' }]");
        register(&kit, "east", "target-observed");

        let record = json!({
            "class_uid": 6003,
            "time": now_unix_ns() / 1_000_000,
            "actor": { "app_uid": "agent-1" },
            "resources": [{ "uid": "hr://pay" }],
        });
        let (_, _, said) = run(&kit, &import_of(&kit, "east", [&record]));

        let relay = kit.add_relay(RelaySettings {
            lines: "tools = ['../map.toml']",
            vantage: Vantage::GatewayObserved,
            ..Default::default()
        });
        let is_allowed = relay.ask("call", "get").await.1["go"] == true;
        results.insert(version, (said.contains("baseline"), is_allowed));
    }
    assert_eq!(results, [(4, (true, true)), (5, (false, false))].into());
}

#[test]
fn unreadable_record_is_one_known_gap() {
    let kit = Kit::start();
    register(&kit, "east", "target-observed");
    let cut = json!({ "properties": { "log": r#"{"kind":"Event","auditID":"PRIV"# } });
    let import = import_of(&kit, "east", [&cut]);

    for journals in ["first", "first", "second"] {
        let (code, _, error) = run(&kit, &format!("{import} --journals ./{journals}"));
        assert!(code == 1 && error.contains("unreadable"), "{error}");
    }
    assert!(!format!("{:?}", kit.events()).contains("PRIV"));

    text(&kit, "audit --from 0 --out ./pack.zip");
    let mut gaps =
        AuditFile::read(kit.path("pack.zip").as_ref()).table("gaps", "gap|subject|count");
    gaps.retain(|it| it.contains("collector"));
    assert_eq!(gaps, ["events dropped|collector east|1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unserved_log_leaves_accesses_undecided() {
    let mut story = Story::play().await;
    let kit = &mut story.site.kit;
    kit.end_log();
    register(kit, "east", "target-observed");
    kit.sign("rita", &["contain", "suspend", "child", "--reason=test"]);
    text(kit, &import_of(kit, "east", &story.records));

    kit.stop_node();
    let root = kit.plan().root.clone();
    std::fs::rename(root.join("node-1/logs/0"), root.join("cold")).unwrap();
    kit.start_node();

    for line in [
        "review unasked --from 1000000000000 --fail-on unknown-token",
        "contain effect 3",
    ] {
        let (code, stdout, stderr) = run(kit, line);
        assert_eq!(code, 4, "{line}: {stdout}{stderr}");
        assert!(stdout.contains("lacks entries of log 0"), "{stdout}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn effect_warns_of_a_credential_whose_digest_is_not_found() {
    let story = imported_story().await;
    let kit = &story.site.kit;
    kit.sign(
        "rita",
        &["contain", "credential", "unseen", "--reason=test"],
    );

    let warns = |id: u8| text(kit, &format!("contain effect {id}")).contains("c-DIGEST");
    assert_eq!((warns(1), warns(3)), (false, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_id_finds_the_records_of_a_digested_credential() {
    let kit = Kit::start();
    register(&kit, "east", "target-observed");
    kit.sign(
        "rita",
        &["contain", "credential", "stolen", "--reason=test"],
    );
    let record = json!({
        "eventID": "1",
        "eventTime": proofline_verifier::format_rfc3339(now_unix_ns()),
        "eventSource": "aws",
        "eventName": "GetObject",
        "resources": [{ "ARN": "arn:orders/7" }],
        "userIdentity": { "type": "AssumedRole", "accessKeyId": "stolen" },
    });
    text(&kit, &import_of(&kit, "east", [&record]));

    let found = text(&kit, "log query --credential stolen --output json");
    assert!(found.contains("orders:7"), "{found}");

    let effect = json(&kit, "contain effect 1");
    assert_eq!(
        column(&effect["targets"]["accesses"], "resource"),
        ["orders:7"]
    );
    assert_eq!(effect["continuing_sessions"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn review_of_an_action_shows_that_a_target_served_a_denied_call() {
    let story = imported_story().await;
    let kit = &story.site.kit;
    let access = &json(kit, "review unasked --class after-denial")["accesses"][0];

    for index in [&access["index"], &access["refused_intent"]["index"]] {
        let review = kit.text(&["review", "action", index.as_str().unwrap()]);
        assert!(review.contains("after-denial"), "{review}");

        let review = kit.json(&["review", "action", index.as_str().unwrap()]);
        let classes = column(&review["targets"]["accesses"], "class");
        assert!(classes.iter().any(|it| it == "after-denial"), "{review}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_only_a_target_saw_counts_throughout_a_pack() {
    let story = imported_story().await;
    let kit = &story.site.kit;

    let summary = text(kit, "audit --from 0 --out ./pack.zip");
    assert!(
        summary.contains("1 denied or held call ran anyway"),
        "{summary}"
    );

    let pack = AuditFile::read(kit.path("pack.zip").as_ref());
    assert_eq!(
        pack.table("ran-despite-block", "session|verdict"),
        ["child|denied"]
    );
    assert_eq!(
        pack.table("refusals", "entry|ran_by_entry"),
        pack.table("ran-despite-block", "entry|outcome_entry")
    );
    let uses = pack.table("access", "tool|calls_that_ran|calls_blocked");
    assert!(uses.iter().any(|it| it == "drop|1|0"), "{uses:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn access_review_has_the_use_of_each_scope_and_a_targets_run() {
    let story = imported_story().await;
    let review = json(&story.site.kit, "review access agent-1");

    let scopes = review["scopes"].as_array().unwrap();
    let scope = |name: &str| scopes.iter().find(|it| it["scope"] == name).unwrap();
    assert_eq!(scope("audit")["tokens"], "3", "{review}");
    assert_eq!(scope("audit")["unused"], false);
    assert_eq!(scope("audit")["refused"], json!({ "resource_read": "3" }));
    assert_eq!(scope("audit")["served"]["resource_read"], "30");
    assert_eq!(
        column(&review["tools_used"], "name"),
        ["drop", "read_orders"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_view_counts_a_targets_run_as_blocked() {
    let story = imported_story().await;
    let kit = &story.site.kit;

    text(
        kit,
        "evidence export --control EU-AI-ACT-14 --from 0 --out ./control.zip",
    );
    let control = AuditFile::read(kit.path("control.zip").as_ref());
    assert_eq!(
        control.table("ran-despite-block", "session|verdict"),
        ["child|denied"]
    );

    let calls =
        |outcome| json(kit, &format!("log calls --tool drop --outcome {outcome}"))["calls"].take();
    assert_eq!(
        column(&calls("ran-despite-block"), "state"),
        ["ran despite the block"]
    );
    assert_eq!(calls("none"), json!([]));
    let csv = text(kit, "log calls --tool drop --format csv");
    assert!(csv.contains("ran despite the block"), "{csv}");

    let console = Console::start(kit, "acme").await;
    console.indexed_page("/calls").await;
    for path in ["/agent?id=agent-1", "/calls?outcome=ran-despite-block"] {
        let page = console.page(path).await.to_lowercase();
        assert!(
            page.contains("ran despite the block") && !page.contains("only tried"),
            "{path}: {page}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_served_deviation_hides_a_confirmed_call() {
    let story = Story::play().await;
    let kit = &story.site.kit;
    register(kit, "east", "target-observed");

    for (verb, customer, expected) in [
        ("get", "9", "refused"),
        ("get", "7", "confirmed"),
        ("delete", "7", "beyond-call"),
    ] {
        let record = story
            .records
            .iter()
            .find(|it| it["verb"] == verb && it["objectRef"]["name"] == customer);
        text(kit, &import_of(kit, "east", record));

        let mut seen = column(&json(kit, "log calls --agent agent-1")["calls"], "target");
        seen.retain(|it| it != "not-seen");
        assert_eq!(seen, [expected]);
    }
}

mod exhaustive {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn lineage_links_person_and_record_offline() {
        let story = imported_story().await;
        let kit = &story.site.kit;
        let with_derived = &json(kit, "review unasked --class after-denial")["accesses"];

        let down = text(kit, "lineage --person 00u1 --direction down --output json");
        for session in column(with_derived, "session_id") {
            let up = text(
                kit,
                &format!("lineage --session {session} --direction up --output json"),
            );
            assert!(
                down.contains(&session) && up.contains("00u1") && !up.contains("00u2"),
                "{up}"
            );

            text(
                kit,
                &format!(
                    "evidence export --session {session} --direction up --force --out ./up.evidence.zip"
                ),
            );
            assert_verifies(kit, "verify_evidence.py", "up.evidence.zip", "complete");
        }

        text(
            kit,
            "evidence export --person 00u1 --direction down --out ./down.evidence.zip",
        );
        assert_verifies(kit, "verify_evidence.py", "down.evidence.zip", "complete");
    }
}
