//! Random months of two tenants. Packs, commands and the console must agree with a plain list of
//! what happened.

mod oracle;
mod play;
mod relations;
mod story;
mod truth;

use std::collections::BTreeMap;

use proofline_kit::{AuditFile, Console, between, expect};
use proofline_testing::quick_or_full;
use proofline_util::clock::now_unix_ns;
use proptest::prelude::*;
use serde_json::Value;

use self::{
    play::{AGENTS, Play, TENANTS},
    truth::{DAY_NS, Fate, Month, STAGES, Truth},
};
use super::stage::Stage;

proptest! {
    #![proptest_config(ProptestConfig { cases: 1, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_view_agrees_with_what_happened(seed: u64) {
        tokio::runtime::Runtime::new().unwrap().block_on(play_and_compare(seed));
    }
}

async fn play_and_compare(seed: u64) {
    let mut play = Play::begin(seed).await;
    for number in 0..quick_or_full(2, 4) {
        let month = Month::after(play.stage.first_day, number);
        play.until(month.end_ns).await;

        for tenant in TENANTS {
            let (stage, truth) = (&play.stage, &play.truths[tenant]);
            compare_pack(stage, tenant, truth, &month);
            compare_commands(stage, tenant, truth, &month);
            compare_console(stage, tenant, truth).await;
        }
    }
}

fn json(stage: &Stage, tenant: &str, line: &str) -> Value {
    let output = stage.run("admin", &format!("{line} --tenant {tenant} --output json"));
    expect(&output, 0, "");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn number(value: &Value) -> u64 {
    value.as_str().unwrap().parse().unwrap()
}

fn sorted(mut rows: Vec<String>) -> Vec<String> {
    rows.sort();
    rows
}

fn compare_pack(stage: &Stage, tenant: &str, truth: &Truth, month: &Month) {
    let output = json(
        stage,
        tenant,
        &format!("audit --period {} --out ./month.zip --force", month.name),
    );
    let figures = output["figures"].as_array().unwrap();
    assert!(
        figures.iter().all(|figure| figure["proven"] == true),
        "{figures:#?}"
    );

    let found: BTreeMap<_, _> = figures
        .iter()
        .map(|figure| (figure["name"].as_str().unwrap(), number(&figure["value"])))
        .collect();
    assert_eq!(found, truth.figures(month), "{tenant} in {}", month.name);

    let pack = AuditFile::read(&stage.path("month.zip"));
    for (table, columns, rows) in truth.tables(month) {
        assert_eq!(
            sorted(pack.table(table, columns)),
            sorted(rows),
            "{table} of {tenant} in {}: {columns}",
            month.name
        );
    }
}

fn compare_commands(stage: &Stage, tenant: &str, truth: &Truth, month: &Month) {
    for agent in AGENTS {
        let review = json(
            stage,
            tenant,
            &format!("review access {agent} --period {}", month.name),
        );
        let uses = review["tools_used"]
            .as_array()
            .unwrap()
            .iter()
            .map(|usage| {
                let granted = number(&usage["times_granted"]);
                (
                    usage["name"].as_str().unwrap(),
                    [granted, number(&usage["times"]) - granted],
                )
            });
        assert_eq!(
            uses.collect::<BTreeMap<_, _>>(),
            truth.uses(agent, month.start_ns..month.end_ns),
            "{agent} of {tenant}"
        );
    }

    // A node lists the answers of its newest log.
    let listed = json(stage, tenant, "approval list --answered");
    let listed: BTreeMap<_, _> = listed["approvals"]
        .as_array()
        .unwrap()
        .iter()
        .map(|request| (number(&request["intent_index"]), fate_of(request)))
        .collect();
    for request in &truth.requests {
        let fate = request.fate(now_unix_ns());
        let is_kept = request
            .answered
            .is_some_and(|(at_ns, _)| at_ns > truth.log_began_ns);
        assert!(
            listed
                .get(&request.entry)
                .map_or(!is_kept, |listed| *listed == fate),
            "{request:?} in {listed:?}"
        );
    }

    let in_force = json(stage, tenant, "contain list");
    let ids = in_force["containments"]
        .as_array()
        .unwrap()
        .iter()
        .map(|containment| number(&containment["containment_id"]));
    assert_eq!(Vec::from_iter(ids), truth.containments_in_force());

    let open = json(stage, tenant, "incident list");
    let missed = open["incidents"]
        .as_array()
        .unwrap()
        .iter()
        .map(|incident| {
            (
                incident["incident_id"].as_str().unwrap(),
                incident["missed_deadlines"].as_array().unwrap().len(),
            )
        });
    assert_eq!(
        missed.collect::<BTreeMap<_, _>>(),
        missed_by_open_incidents(truth)
    );
}

fn fate_of(request: &Value) -> Fate {
    let has = |field: &str| request[field].as_str().is_some_and(|index| index != "0");
    let age_ns = now_unix_ns() - number(&request["asked_unix_ns"]);

    match request["verdict"].as_str() {
        _ if has("withdrawn_index") => Fate::Withdrawn,
        _ if has("used_by_index") => Fate::Used,
        Some("allow") => Fate::Unused,
        Some("deny") => Fate::Refused,
        _ if age_ns > DAY_NS => Fate::Expired,
        _ => Fate::Waiting,
    }
}

fn missed_by_open_incidents(truth: &Truth) -> BTreeMap<&str, usize> {
    let open = truth
        .incidents
        .iter()
        .filter(|incident| incident.steps_ns.len() < STAGES.len());
    open.map(|incident| (incident.id.as_str(), incident.missed(now_unix_ns()).len()))
        .collect()
}

async fn compare_console(stage: &Stage, tenant: &str, truth: &Truth) {
    let console = Console::start(&stage.kit, tenant).await;

    // The chart has 90 whole days, of which today is the last.
    let overview = console.indexed_page("/?range=90d").await;
    let start_ns = (now_unix_ns() / DAY_NS - 89) * DAY_NS;
    let tile = |label| {
        between(
            between(&overview, &format!("data-key=\"{label}\""), "</a>"),
            "<strong>",
            "<",
        )
        .parse::<u64>()
        .unwrap()
    };
    let [calls, denied, held] = truth.verdicts(start_ns..u64::MAX);
    assert_eq!(
        ["Calls", "Denied", "Held for approval"].map(tile),
        [calls, denied, held],
        "{tenant}"
    );

    for agent in AGENTS {
        let page = console.page(&format!("/agent?id={agent}")).await;
        for (tool, [granted, ungranted]) in truth.uses(agent, 0..u64::MAX) {
            let row = between(&page, &format!("data-key=\"tool{tool}\""), "</tr>");
            let calls = match (granted, ungranted) {
                (0, calls) | (calls, 0) => format!("<td>{calls}</td>"),
                _ => format!(
                    "<td>{}<span class=\"muted\">, {granted} with a grant",
                    granted + ungranted
                ),
            };
            assert!(
                row.contains(&calls) && row.contains("used and granted") == (ungranted == 0),
                "{agent}, {granted} and {ungranted}: {row}"
            );
        }
    }

    let history = console.indexed_page("/approvals?answered=1").await;
    let fates = truth
        .requests
        .iter()
        .map(|request| request.fate(now_unix_ns()));
    let count = |wanted: &[Fate]| fates.clone().filter(|fate| wanted.contains(fate)).count();
    assert_eq!(
        ["approved", "denied", "withdrawn"]
            .map(|answer| history.matches(&format!(">{answer}</span> by")).count()),
        [
            count(&[Fate::Used, Fate::Unused]),
            count(&[Fate::Refused]),
            count(&[Fate::Withdrawn])
        ]
    );

    let incidents = console.page("/incidents").await;
    for (id, missed) in missed_by_open_incidents(truth) {
        let row = between(&incidents, &format!("data-key=\"{id}\""), "</tr>");
        assert_eq!(
            row.contains(&format!(">{missed} deadline")),
            missed > 0,
            "{id} missed {missed}: {row}"
        );
    }
}
