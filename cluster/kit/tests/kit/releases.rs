//! The data of each release can be read and appended to, even a year later. `releases/record.sh`
//! made the archives.

use std::{fs, time::Duration};

use proofline_cluster::{PlannedRelay, RelaySettings, TENANT};
use proofline_kit::{Kit, Relay, in_checkout, model_names, payloads, prelude::*};
use proofline_ledger::limits::APPLY_VERSION;
use serde_json::json;

const RELEASES: [&str; 7] = [
    "0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0",
];
const YEAR: Duration = Duration::from_hours(365 * 24);

fn open(release: &str) -> Kit {
    let kit = Kit::open(&in_checkout(&format!(
        "cluster/kit/releases/{release}.tar.gz"
    )));
    kit.advance(YEAR);
    kit
}

fn assert_reads_what_was_written(kit: &Kit) {
    assert_eq!(model_names(kit.events()), ["collected"]);
    assert_eq!(kit.session("suspended")["session"]["contained"], "yes");
    kit.json(&["evidence", "replay"]);
    kit.json(&[
        "evidence",
        "verify",
        &kit.path("open.evidence.zip"),
        "--policy",
        &kit.path("policy.txt"),
    ]);

    let has_prompt = |entry: &&_| {
        proofline_kit::events(std::slice::from_ref(*entry))
            .iter()
            .any(|event| !event.payloads.is_empty())
    };
    let index = kit
        .entries()
        .iter()
        .find(has_prompt)
        .unwrap()
        .index
        .to_string();
    kit.json(&[
        "payload",
        "get",
        &index,
        "--name",
        "prompt",
        "--out",
        &kit.path("prompt.txt"),
    ]);
    assert_eq!(
        fs::read_to_string(kit.path("prompt.txt")).unwrap(),
        "Pay the invoice"
    );
}

fn assert_collector_continues_its_lane(kit: &Kit) {
    let event = json!({
        "session": { "session_id": "open" },
        "attribution": { "initiator": { "kind": "human", "subject": "u-1" }, "agent": { "agent_id": "agent-1" } },
        "model_call": { "request_model": "continued" },
    });
    let (file, key) = (
        kit.write("event.jsonl", &event.to_string()),
        kit.path("gateway.key.pem"),
    );
    let journal = || fs::read(kit.path("clients/journals/gateway/lane-0/journal")).unwrap();

    let before = journal();
    kit.text(&[
        "event",
        "append",
        &file,
        "--collector",
        "gateway",
        "--key",
        &key,
        "--tenant",
        TENANT,
    ]);

    assert_eq!(model_names(kit.events()), ["collected", "continued"]);
    assert_ne!(journal(), before, "the collector used another journal");
}

#[test]
fn node_journal_and_evidence_open() {
    for release in RELEASES {
        println!("release {release}");
        let kit = open(release);

        assert_reads_what_was_written(&kit);
        assert_collector_continues_its_lane(&kit);
    }
}

fn raise_apply_version(kit: &Kit) {
    let to = APPLY_VERSION.to_string();
    kit.sign_as_registrars(&["cluster", "upgrade", "--to", &to, "--draft", "--yes"]);
}

#[test]
fn first_journal_continues_in_a_later_log() {
    let kit = open("0.1.0");
    raise_apply_version(&kit);
    kit.end_log();

    assert_collector_continues_its_lane(&kit);
}

#[tokio::test]
async fn stored_content_stays_erasable() {
    for release in RELEASES {
        let kit = open(release);
        raise_apply_version(&kit);
        payloads::holds(&kit, 0, 1).await;

        let erase = "payload erase --session open --ground secret --tenant acme";
        kit.sign_as_registrars(&erase.split(' ').collect::<Vec<_>>());
        payloads::holds(&kit, 0, 0).await;
    }
}

#[tokio::test]
async fn shared_log_is_served() {
    for archive in ["0.6.0-shared", "0.7.0-shared"] {
        assert_serves_shared_log(open(archive)).await;
    }
}

async fn assert_serves_shared_log(mut kit: Kit) {
    let config = kit.plan().config(kit.node(0));
    let setting = format!("shared_logs = {:?}\n", kit.path("shared"));
    fs::write(&config, setting + &fs::read_to_string(&config).unwrap()).unwrap();
    kit.restart_ahead(Duration::ZERO);

    let replays = async || kit.proofline(&["evidence", "replay"]).exit_code == 0;
    proofline_kit::eventually("both logs replay", replays).await;
    assert_eq!(model_names(kit.events()), ["collected"]);
}

#[tokio::test]
async fn relay_delivers_its_queue_once() {
    // The first release has no relay.
    for release in &RELEASES[1..] {
        let kit = open(release);
        let mut relay =
            Relay::start(PlannedRelay::configure(kit.plan(), RelaySettings::default()).unwrap());

        relay.delivered().await;
        relay.restart();
        assert_eq!(relay.ask("a", "search").await.1["go"], true, "{release}");

        relay.delivered().await;
        assert_eq!(
            model_names(kit.events()),
            ["collected", "queued"],
            "{release}"
        );
    }
}
