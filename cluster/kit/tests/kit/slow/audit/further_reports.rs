//! A further report of a call, or its late outcome, changes no result that concerns the first.

use std::fs;

use proofline_kit::{Kit, expect, told};
use proofline_proto::v1::{self, Vantage};
use serde_json::Value;

use super::judgements::Scene;

const REPORTERS: [(&str, Vantage); 2] = [
    ("hook", Vantage::SelfReported),
    ("mcp", Vantage::GatewayObserved),
];

fn reports(scene: &Scene, session: &str, tool: &str) -> [v1::Event; 2] {
    REPORTERS.map(|(protocol, vantage)| {
        let mut intent = scene.intent_via(protocol, session, tool, "call");
        intent.set_vantage(vantage);
        intent
    })
}

fn json(scene: &Scene, line: &str) -> Value {
    let output = scene.stage.run("admin", &format!("{line} --output json"));
    expect(&output, 0, "");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_in_force_differ_in_nothing_whoever_reports_first() {
    let mut scene = Scene::on(Kit::with_apply_version(6));

    // Each rule fires for the tools that name it, and for one of their reporters.
    let mut rules = Vec::new();
    for consequence in ["alert", "deny", "require_approval"] {
        for vantage in ["self_reported", "gateway_observed"] {
            let id = format!("{consequence}-{vantage}").replace('_', "-");
            let text = format!(
                r#"@id("{id}") @containment("{consequence}") @severity("high")
forbid(principal, action in Action::"intent", resource)
when {{ context.vantage == "{vantage}" && context.tool like "*{id}*" }};
"#
            );
            rules.push((id, text));
        }
    }
    let text = |rules: &[(String, String)]| String::from_iter(rules.iter().map(|it| &*it.1));
    scene.stage.activate(&text(&rules), "reporters");

    let mut entries = Vec::new();
    let tools = rules
        .iter()
        .map(|it| &*it.0)
        .chain(["alert-self-reported+deny-gateway-observed"]);
    for tool in tools {
        for (session, order) in [("a", [0, 1]), ("b", [1, 0])] {
            let reports = reports(&scene, &format!("{tool}-{session}"), tool);
            for position in order {
                entries.push(scene.append(&reports[position]).await);
            }
        }
    }

    let simulate = |rules: &[(String, String)], options: &str| {
        fs::write(scene.stage.path("candidate.cedar"), text(rules)).unwrap();
        json(
            &scene,
            &format!("rules simulate ./candidate.cedar{options}"),
        )["report"]["rules"]
            .take()
    };
    for options in ["".to_owned(), format!(" --from {}", entries[13])] {
        let same = simulate(&rules, &options);
        for (id, _) in &rules {
            assert_eq!(
                [&same[id]["added"], &same[id]["removed"]],
                ["0", "0"],
                "{id}: {same}"
            );
        }
    }

    // Only a window that begins between the reports of a call leaves one untried.
    for (from, is_cut) in [(entries[12], false), (entries[13], true)] {
        let line = format!("rules simulate ./candidate.cedar --from {from}");
        let said = told(&scene.stage.run("admin", &line));
        assert_eq!(
            said.contains("not tried on 1 further report"),
            is_cut,
            "{said}"
        );
    }

    // A rule that is taken out loses each finding that it had.
    let (all, fewer) = (simulate(&rules, ""), simulate(&rules[..3], ""));
    let id = &rules[3].0;
    assert_ne!(all[id]["kept"], "0");
    assert_eq!(fewer[id]["removed"], all[id]["kept"]);

    // No honest decision is proven wrong. One without findings of its own has no facts to export.
    let exits = entries.iter().map(|index| {
        let line = format!("evidence decision export {index} --out ./decision.json");
        scene.stage.run("admin", &line).status.code().unwrap()
    });
    let exits = std::collections::BTreeSet::from_iter(exits);
    assert_eq!(Vec::from_iter(exits), [0, 1, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn effect_leaves_out_a_run_from_before_the_containment() {
    let mut scene = Scene::on(Kit::with_apply_version(6));
    let [first, second] = reports(&scene, "s", "purge");
    scene.append(&first).await;
    scene.append(&scene.outcome(&first, |_| ())).await;

    scene.sign("rita", "contain suspend s --reason test");
    scene.append(&second).await;
    expect(
        &scene.run("contain effect 1"),
        0,
        "no denied call was reported as run",
    );

    scene.sign("rita, sam", "contain release 1 --reason test");
    let late = scene.append(&scene.outcome(&second, |_| ())).await;
    expect(
        &scene.run("contain effect 1"),
        0,
        &format!("it was denied: entry {late}"),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn scope_can_be_read_right_after_a_release() {
    let mut scene = Scene::on(Kit::with_apply_version(6));
    for id in 1..=5 {
        scene.fill(&format!("s{id}"), 1).await;
        scene.sign(
            "rita",
            &format!("contain suspend s{id} --incident i{id} --reason test"),
        );
        scene.fill(&format!("s{id}"), 1).await;
        scene.sign("rita, sam", &format!("contain release {id} --reason test"));
        expect(
            &scene.run(&format!("incident scope i{id}")),
            0,
            "until the release",
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_packs_name_a_call_whose_outcome_follows_its_period() {
    let mut scene = Scene::on(Kit::with_apply_version(6));
    let [ended, open, denied] = [("a", "list"), ("b", "list"), ("c", "purge")]
        .map(|(id, tool)| scene.intent(id, tool, "db://a"));
    scene.append(&ended).await;
    scene.append(&scene.outcome(&ended, |_| ())).await;
    scene.append(&denied).await;
    let call = scene.append(&open).await;
    let outcome = scene
        .append(&scene.outcome(&open, |it| it.records = 70))
        .await;
    scene.fill("later", 1).await;

    let report =
        |period: String| told(&scene.run(&format!("audit {period} --calls --out ./p.zip --force")));
    let first = report(format!("--from 0 --to {outcome}"));
    assert!(
        first.contains(&format!("no outcome when the period ended: entry {call}\n")),
        "{first}"
    );
    let second = report(format!("--from {outcome}"));
    assert!(
        second.contains(&format!("leaves out: entry {outcome} (70 records)")),
        "{second}"
    );
}
