//! The order in which a call's reporters arrive changes no row, no total and no later verdict. The
//! ledger's counters, the fold and the table of calls each equal a truth that the test keeps.

use proofline_kit::{Console, Kit, expect, prelude::*, told};
use proofline_ledger::limits::APPLY_VERSION;
use proofline_proto::v1::{self, OutcomeStatus, Vantage, Verdict};
use proofline_testing::quick_or_full;
use proofline_verifier::{EntryIndex, LogEntry, model::fold::Calls};
use proptest::{collection::vec, prelude::*, sample::select};
use prost::Message as _;
use serde_json::{Value, json};

use super::judgements::Scene;

const RECORDS_MAX: u64 = 600;
const RULES: &str = r#"@id("no-payments-at-gateways") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "pay" && context.vantage == "gateway_observed" };
@id("limit") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "probe" && context.session_records > 600 };
@id("keep-facts") @containment("alert") @severity("low")
forbid(principal, action in Action::"intent", resource) when { context.tool == "probe" };"#;

const PROTOCOLS: [&str; 3] = ["hook", "mcp", "http"];

/// What one reporter says of a call.
#[derive(Clone, Debug)]
struct View {
    /// It is a gateway.
    is_denied: bool,
    /// Each with its records and euros.
    outcomes: Vec<(OutcomeStatus, u64, u64)>,
}

#[derive(Clone, Debug)]
struct Call {
    views: Vec<View>,
    /// For each time that it is played, sort keys for its intents and its outcomes.
    orders: [[u8; 12]; 2],
}

prop_compose! {
    fn view()(
        is_denied in prop::bool::weighted(0.2),
        first in select(vec![None, Some(OutcomeStatus::TimedOut), Some(OutcomeStatus::Failed)]),
        successes in 0..=2_usize,
        quantities in vec((select(vec![0, 40, 350, 700]), 0..4_u64), 3),
    ) -> View {
        let statuses = first.into_iter().chain([OutcomeStatus::Succeeded].repeat(successes));
        let outcomes = statuses.zip(quantities).map(|(status, it)| (status, it.0, it.1));
        View { is_denied, outcomes: outcomes.collect() }
    }
}

prop_compose! {
    fn call()(views in vec(view(), 2..=3), orders in any::<[[u8; 12]; 2]>()) -> Call {
        Call { views, orders }
    }
}

impl Call {
    fn is_denied(&self) -> bool {
        self.views.iter().any(|it| it.is_denied)
    }

    /// Returns the records and the cents. One reporter's successes add up, and the greatest report counts.
    fn totals(&self) -> (u64, u64) {
        let with = |view: &View, status| {
            let outcomes = view.outcomes.iter().filter(move |it| it.0 == status);
            outcomes.fold((0, 0), |sum, it| (sum.0 + it.1, sum.1 + it.2))
        };
        let most = |status| {
            let sums = self.views.iter().map(|it| with(it, status));
            sums.fold((0, 0), |most, it| (it.0.max(most.0), it.1.max(most.1)))
        };
        let succeeded = most(OutcomeStatus::Succeeded);
        let timed_out = most(OutcomeStatus::TimedOut);

        let records = most(OutcomeStatus::Failed).0.max(timed_out.0);
        let euros = if succeeded.1 > 0 {
            succeeded.1
        } else {
            timed_out.1
        };
        (records.max(succeeded.0), euros * 100)
    }

    fn events(&self, scene: &Scene, session: &str, keys: [u8; 12]) -> Vec<v1::Event> {
        let (mut intents, mut outcomes) = (Vec::new(), Vec::new());
        for (view, protocol) in self.views.iter().zip(PROTOCOLS) {
            let mut intent = scene.intent_via(protocol, session, "pay", "call");
            if !view.is_denied {
                intent.set_vantage(Vantage::SelfReported);
            }

            outcomes.extend(
                view.outcomes
                    .iter()
                    .map(|(status, records, euros)| v1::Event {
                        vantage: intent.vantage,
                        ..scene.outcome(&intent, |it| {
                            it.set_status(*status);
                            (it.records, it.amount_minor) = (*records, euros * 100);
                            "EUR".clone_into(&mut it.currency);
                        })
                    }),
            );
            intents.push(intent);
        }

        [shuffled(intents, &keys), shuffled(outcomes, &keys[3..])].concat()
    }
}

fn shuffled<T>(items: Vec<T>, keys: &[u8]) -> Vec<T> {
    let mut keyed: Vec<_> = keys.iter().cycle().zip(items).collect();
    keyed.sort_by_key(|(key, _)| **key);
    keyed.into_iter().map(|(_, item)| item).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(1, 8), max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn order_of_reporters_changes_nothing(calls in vec(call(), 25)) {
        tokio::runtime::Runtime::new().unwrap().block_on(play_and_compare(&calls));
    }
}

async fn play_and_compare(calls: &[Call]) {
    let mut scene = Scene::on(Kit::with_apply_version(APPLY_VERSION));
    scene.stage.activate(RULES, "limits");
    for (number, call) in calls.iter().enumerate() {
        for (round, keys) in call.orders.into_iter().enumerate() {
            play(&mut scene, call, &format!("s{number}-{round}"), keys).await;
        }
    }

    let output = scene.run("log calls --tool pay --limit 1000 --output json");
    expect(&output, 0, "");
    let table: Value = serde_json::from_slice(&output.stdout).unwrap();
    let rows = table["calls"].as_array().unwrap();
    assert_eq!(rows.len(), 2 * calls.len());

    // The newest row is first.
    for (call, pair) in calls.iter().rev().zip(rows.chunks(2)) {
        let cells = |row: &Value| {
            let reports = row["reports"].as_array().unwrap().len();
            json!([
                row["strictest_verdict"],
                row["records"],
                reports,
                row["paid"],
                row["outcome"]
            ])
        };
        assert_eq!(cells(&pair[0]), cells(&pair[1]), "{call:?}");

        let verdict = if call.is_denied() { "deny" } else { "allow" };
        let expected = [
            json!(verdict),
            json!(call.totals().0.to_string()),
            json!(call.views.len()),
        ];
        assert_eq!(
            cells(&pair[0]).as_array().unwrap()[..3],
            expected,
            "{call:?}"
        );
    }

    let denied = 2 * calls.iter().filter(|it| it.is_denied()).count();
    let console = Console::start(&scene.stage.kit, "acme").await;
    for (verdict, count) in [("deny", denied), ("allow", rows.len() - denied)] {
        let line = format!("log calls --tool pay --verdict {verdict} --output json");
        let table: Value = serde_json::from_slice(&scene.run(&line).stdout).unwrap();
        assert_eq!(table["total"], count.to_string(), "{verdict}");

        let page = console
            .indexed_page(&format!("/calls?tool=pay&verdict={verdict}"))
            .await;
        let is_shown =
            |row: &&Value| page.contains(&format!(">{}<", row["session"].as_str().unwrap()));
        assert_eq!(rows.iter().filter(is_shown).count(), count, "{verdict}");
    }

    expect(&scene.run("audit --from 0 --calls --out ./pack.zip"), 0, "");
    let pack = proofline_kit::AuditFile::read(&scene.stage.path("pack.zip"));
    let mut listed = pack.table("calls", "session|verdict|records");
    listed.retain(|row| row.starts_with('s'));
    let expected = calls.iter().enumerate().flat_map(|(number, call)| {
        let verdict = if call.is_denied() {
            "denied"
        } else {
            "allowed"
        };
        [0, 1].map(|round| format!("s{number}-{round}|{verdict}|{}", call.totals().0))
    });
    let listed: Vec<_> = listed.into_iter().step_by(2).collect();
    assert_eq!(listed, Vec::from_iter(expected));
}

/// Plays a call in a session of its own, and then asks what the rules know of that session.
async fn play(scene: &mut Scene, call: &Call, session: &str, keys: [u8; 12]) {
    let mut indexes = Vec::new();
    for event in call.events(scene, session, keys) {
        indexes.push(scene.append(&event).await);
    }
    let probe = scene.intent(session, "probe", "db://b");
    let (index, verdict) = scene.stage.append(&probe).await;

    let client = scene.stage.kit.client("admin");
    scene.stage.kit.publish();
    let entry =
        async |index| LogEntry::parse(&client.entry(EntryIndex(index)).await.unwrap()).unwrap();
    let call_facts = |link: proofline_client::Link| async move {
        let request = v1::GetFactsRequest { index };
        link.audit_api().get_facts(request).await
    };
    let facts = client.call(call_facts).await.unwrap().facts;
    let facts = v1::Facts::decode(&facts[..]).unwrap();
    let (records, cents) = call.totals();
    assert_eq!(
        (
            facts.session_calls,
            facts.session_records,
            facts.session_amount,
            facts.session_denied
        ),
        (2, records, cents, call.is_denied().into()),
        "{call:?}"
    );
    assert_eq!(verdict == Verdict::Deny, records > RECORDS_MAX, "{call:?}");

    let mut entries = Vec::new();
    for index in indexes {
        entries.push(entry(index).await);
    }
    let folded = Calls::from_iter(&entries).whole();
    let totals = folded[0].totals();
    assert_eq!(
        (folded.len(), totals.records, totals.paid.values().sum()),
        (1, records, cents)
    );

    let repeated = shuffled(entries.iter().chain(&entries).collect(), &keys);
    assert_eq!(Calls::from_iter(repeated).whole(), folded, "{call:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn session_has_the_calls_of_its_sub_agents() {
    let mut scene = Scene::on(Kit::start());
    for (session, parent) in [
        ("top", ""),
        ("child", "top"),
        ("grandchild", "child"),
        ("other", ""),
    ] {
        let mut intent = scene.intent(session, "read", "db://a");
        parent.clone_into(&mut intent.session.as_mut().unwrap().parent_session_id);
        scene.append(&intent).await;
    }

    let console = Console::start(&scene.stage.kit, "acme").await;
    let page = console.indexed_page("/calls?session=top").await;
    assert_eq!(page.matches("href=\"/entry?index=").count(), 3);
    for (options, count) in [
        ("top", "3"),
        ("child", "2"),
        ("top --without-sub-agents", "1"),
    ] {
        let output = scene.run(&format!("log calls --session {options} --output json"));
        let table: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(table["total"], count, "{options}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn review_of_an_action_shows_each_of_its_outcomes() {
    let mut scene = Scene::on(Kit::start());
    let intent = scene.intent("s", "read", "db://a");
    let index = scene.append(&intent).await;
    for records in [1, 1_000] {
        scene
            .append(&scene.outcome(&intent, |it| it.records = records))
            .await;
    }

    let review = told(&scene.stage.run("admin", &format!("review action {index}")));
    for reported in ["reports SUCCEEDED, 1 record", "000 records"] {
        assert!(review.contains(reported), "{review}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn incident_reaches_until_its_release() {
    let mut scene = Scene::on(Kit::start());
    let read = async |scene: &mut Scene, records: u64| {
        let intent = scene.intent("s", "read", &format!("db://{records}"));
        let index = scene.append(&intent).await;
        scene
            .append(&scene.outcome(&intent, |it| it.records = records))
            .await;
        index
    };

    read(&mut scene, 10).await;
    let late = scene.intent("s", "read", "db://late");
    scene.append(&late).await;
    scene.sign("rita", "contain suspend s --reason test");
    scene.sign(
        "rita",
        "incident open alarm --title Alarm --severity low --containment 1",
    );
    let blocked = read(&mut scene, 200).await;
    scene.sign("rita, sam", "contain release 1 --reason harmless");
    scene
        .append(&scene.outcome(&late, |it| it.records = 3_000))
        .await;
    read(&mut scene, 70_000).await;

    for (options, records) in [
        (String::new(), "3210"),
        (format!(" --from {blocked}"), "200"),
    ] {
        let output = scene.run(&format!("incident scope alarm{options} --output json"));
        expect(&output, 0, "");
        let scope: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(
            [&scope["records"], &scope["records_despite_block"]],
            [records, "200"],
            "{scope}"
        );
    }
    assert_eq!(
        scene.pack().table(
            "incidents",
            "records_reached|records_despite_block|reach_period"
        ),
        ["3210|200|first entry to release"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn pack_has_the_settings_in_force() {
    let scene = Scene::on(Kit::start());
    scene.sign("alice, bob", "payload retention set 400 --reason policy");
    let start = scene.sign("alice", "agent purpose declare any");

    expect(
        &scene.run(&format!("audit --from {start} --out ./pack.zip")),
        0,
        "",
    );
    let pack = proofline_kit::AuditFile::read(&scene.stage.path("pack.zip"));
    assert_eq!(
        pack.table("settings", "setting|subject"),
        [
            "retention|payloads",
            "approver|rita",
            "approver|sam",
            "collector|acme-gateway"
        ]
    );
    assert_eq!(pack.table("settings", "value")[0], "400 days");
    assert!(!pack.members.contains_key("tables/calls.csv"));
}
