//! Recorded runs of an airline's agent give the same findings through the relay as through an
//! import.

use std::{collections::BTreeMap, fs, io::Read as _, path::Path};

use proofline_cluster::{PlannedRelay, RelaySettings, TENANT};
use proofline_kit::{in_checkout, prelude::*, program};
use proofline_proto::v1;
use serde_json::{Value, json};

use super::RelayFixture;

/// The rules that need the records of earlier results, and that these runs break.
const OF_RECORDS: [&str; 2] = ["basic-changed", "cancel-policy"];

/// The pack only alerts here, since every recorded call ran.
async fn alerting(root: &Path) -> RelayFixture {
    let relayed = RelayFixture::with_one_node(&format!(
        "tools = [{:?}]",
        root.join("client/rules/airline-tools.toml")
    ))
    .await;
    let pack = fs::read_to_string(root.join("client/rules/airline.cedar")).unwrap();
    let alerts = ["deny", "require_approval", "revoke_session"]
        .iter()
        .fold(pack, |pack, it| {
            pack.replace(&format!("(\"{it}\")"), "(\"alert\")")
        });
    relayed
        .world
        .activate(&[&relayed.world.write("rules.cedar", &alerts)]);
    relayed
}

/// Counts the findings by rule and session.
async fn findings(relayed: &RelayFixture) -> BTreeMap<(String, String), u32> {
    let mut audit = relayed.world.audit(0, "auditor");
    audit
        .get_checkpoint(v1::GetCheckpointRequest {
            covering_all: true,
            ..Default::default()
        })
        .await
        .unwrap();
    let (mut chunks, mut found) = (
        audit
            .read_entries(v1::ReadEntriesRequest::default())
            .await
            .unwrap()
            .into_inner(),
        BTreeMap::new(),
    );
    while let Some(chunk) = chunks.message().await.unwrap() {
        for entry in chunk
            .entries
            .iter()
            .map(|entry| proofline_verifier::LogEntry::parse(entry).unwrap())
        {
            for finding in entry
                .decision
                .iter()
                .flat_map(|it| &it.findings)
                .filter(|it| it.kind() != v1::FindingKind::BuiltIn)
            {
                *found
                    .entry((
                        finding.rule_id.clone(),
                        entry.session.clone().unwrap().session_id,
                    ))
                    .or_default() += 1;
            }
        }
    }
    found
}

/// Returns the string attributes of each span, by its id.
fn attributes(traces: &str) -> BTreeMap<String, BTreeMap<String, String>> {
    let list = |of: &Value, name: &str| of[name].as_array().cloned().unwrap_or_default();
    let resources = traces
        .lines()
        .flat_map(|line| list(&serde_json::from_str(line).unwrap(), "resourceSpans"));
    let spans = resources
        .flat_map(|it| list(&it, "scopeSpans"))
        .flat_map(|it| list(&it, "spans"));
    let text = |it: Value| {
        Some((
            it["key"].as_str()?.to_owned(),
            it["value"]["stringValue"].as_str()?.to_owned(),
        ))
    };
    spans
        .map(|span| {
            (
                span["spanId"].as_str().unwrap().to_owned(),
                list(&span, "attributes")
                    .into_iter()
                    .filter_map(text)
                    .collect(),
            )
        })
        .collect()
}

mod exhaustive {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn with_recordings_live_findings_match_import() {
        let root = in_checkout("");
        let (data, mut traces) = (
            proofline_cluster::recordings::airline_runs().unwrap(),
            String::new(),
        );
        flate2::read::GzDecoder::new(fs::File::open(&data).unwrap())
            .read_to_string(&mut traces)
            .unwrap();
        let imported = alerting(&root).await;
        let plan = imported.world.plan();
        PlannedRelay::add(
            plan,
            RelaySettings {
                name: "importer",
                ..Default::default()
            },
        )
        .await
        .unwrap();
        let import = |options: &[&str]| {
            let mut command = program("proofline");
            command
                .arg("--profile")
                .arg(plan.profile("importer"))
                .args(["event", "import", "otlp"])
                .arg(&data);
            command.args([
                "--tenant",
                TENANT,
                "--issuer",
                "https://idp.airline.example",
                "--subjects",
                "as-given",
                "--tools",
            ]);
            command
                .arg(root.join("client/rules/airline-tools.toml"))
                .args(options)
                .output()
                .unwrap()
        };
        assert!(
            String::from_utf8_lossy(&import(&[]).stderr).contains("may not mark events as history"),
            "it is registered as a relay"
        );
        let output = import(&["--history-after", "never"]);
        assert!(output.status.success(), "{output:?}");

        let expected = findings(&imported).await;
        let events = String::from_utf8(import(&["--dry-run"]).stdout).unwrap();
        drop(imported);

        let live = alerting(&root).await;
        let (spans, mut reports) = (attributes(&traces), Vec::new());
        for line in events.lines() {
            let event: Value = serde_json::from_str(line).unwrap();
            let (id, by) = (
                event["correlation"]["span_id"].as_str().unwrap(),
                &event["attribution"],
            );
            let mut request = json!({ "session": event["session"]["session_id"], "subject": by["initiator"]["subject"], "agent": by["agent"]["agent_id"] });
            let content = |name: &str| spans[id].get(&format!("gen_ai.tool.call.{name}")).cloned();
            if let Some(intent) = event.get("action_intent") {
                if !reports.is_empty() {
                    assert_eq!(
                        live.call(
                            "POST",
                            "/v1/events",
                            &json!({ "events": std::mem::take(&mut reports) })
                        )
                        .await
                        .0,
                        202
                    );
                }
                (request["id"], request["tool"], request["timeout_ms"]) =
                    (id.into(), intent["tool"]["name"].clone(), 30_000.into());
                request["arguments"] =
                    serde_json::from_str(&content("arguments").unwrap()).unwrap();
                let answer = live.call("POST", "/v1/ask", &request).await.1;
                assert_eq!(answer["go"], true, "{answer}");
            } else if let Some(outcome) = event.get("action_outcome") {
                let status = outcome["status"]
                    .as_str()
                    .unwrap()
                    .trim_start_matches("OUTCOME_STATUS_")
                    .to_ascii_lowercase();
                let report = json!({ "status": status, "result": content("result") });
                assert_eq!(
                    live.call("POST", &format!("/v1/ask/{id}/outcome?wait=1"), &report)
                        .await
                        .0,
                    200
                );
            } else if let Some(kind) = ["run_started", "run_ended", "intent_declared", "model_call"]
                .into_iter()
                .find(|kind| event.get(kind).is_some())
            {
                request[kind] = event[kind].clone();
                reports.push(request);
            }
        }
        live.delivered().await;
        assert!(
            OF_RECORDS
                .iter()
                .all(|rule| expected.keys().any(|(found, _)| found == rule)),
            "{expected:?}"
        );
        assert_eq!(findings(&live).await, expected);
    }
}
