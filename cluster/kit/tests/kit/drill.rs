//! The night drill of docs/guides/respond.md, from a rule's containment to verifiable evidence. A
//! responder of one tenant uses only the command line, while a sub-agent ignores its verdicts.

use std::{cell::Cell, process::Output};

use proofline_cluster::TENANT;
use proofline_kit::{Collector, Kit, expect, inputs::intent, prelude::*, program, told};
use proofline_proto::v1::{self, event::Body};
use prost::Message as _;
use serde_json::{Value, json};

/// The time limit of the drill.
const COMMANDS_MAX: usize = 8;
const RULES: &str = r#"
@id("exports") @containment("revoke_session") @severity("critical") @description("Data leaves at night")
forbid(principal, action in Action::"intent", resource) when { context.tool == "export" };
"#;

/// An agent that asks, and does it whatever the answer is.
fn does(session: &str, parent: &str, tool: &str) -> [v1::Event; 2] {
    let mut asks = intent(session, v1::ActionVerb::ToolCall, 0);
    asks.session.as_mut().unwrap().parent_session_id = parent.to_owned();
    let Some(Body::ActionIntent(action)) = &mut asks.body else {
        panic!("an intent")
    };
    action.tool.as_mut().unwrap().name = tool.to_owned();
    action.resources = vec![v1::Resource {
        uri: format!("crm://{session}/{tool}"),
        ..Default::default()
    }];
    let said = v1::ActionOutcome {
        intent_event_id: asks.event_id.clone(),
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let event_id = asks.event_id.iter().rev().copied().collect();
    let done = v1::Event {
        event_id,
        body: Some(Body::ActionOutcome(said)),
        ..asks.clone()
    };
    [asks, done]
}

async fn append(kit: &Kit, gateway: &mut Collector, events: &[v1::Event]) -> v1::AppendResponse {
    let request = gateway.sign(events.iter().map(|event| event.encode_to_vec()).collect());
    kit.ingest(0, &gateway.id)
        .append(request)
        .await
        .unwrap()
        .into_inner()
}

fn under_rules() -> Kit {
    let kit = Kit::start();
    kit.activate(&[&kit.write("exports.cedar", RULES)]);
    kit
}

/// The night shift: a certificate with roles for one tenant, and a key.
struct Responder<'a> {
    kit: &'a Kit,
    signer: String,
    commands: Cell<usize>,
}

impl<'a> Responder<'a> {
    async fn new(kit: &'a Kit) -> Self {
        kit.plan().add_client("night-shift").unwrap();
        for role in [v1::Role::Responder, v1::Role::Auditor] {
            kit.grant("night-shift", role, TENANT).await;
        }
        Self {
            kit,
            signer: kit.signer("rita"),
            commands: Cell::new(0),
        }
    }

    fn tries(&self, line: &str) -> Output {
        self.commands.set(self.commands.get() + 1);
        let words: Vec<&str> = line.split(' ').chain(["--tenant", TENANT]).collect();
        self.kit.run("night-shift", &words)
    }

    fn types(&self, line: &str) -> Output {
        let output = self.tries(line);
        assert!(output.status.success(), "{line}: {}", told(&output));
        output
    }

    fn signs(&self, line: &str) -> Output {
        self.types(&format!("{line} --signer {}", self.signer))
    }

    fn asks(&self, line: &str) -> Value {
        serde_json::from_slice(&self.types(&format!("{line} --output json")).stdout).unwrap()
    }
}

#[tokio::test]
async fn seal_of_a_session_that_stopped_has_no_warning() {
    let kit = under_rules();
    let mut gateway = kit.collector("gateway").await;
    let [denied, _] = does("night", "", "export");
    append(&kit, &mut gateway, &[denied]).await;

    let rita = Responder::new(&kit).await;
    let sealed = told(&rita.signs("session seal night --reason done"));
    assert!(!sealed.contains("still active"), "{sealed}");
    assert!(!sealed.contains("could not check"), "{sealed}");
}

#[tokio::test]
async fn alert_to_evidence_takes_eight_commands() {
    let mut kit = under_rules();
    let mut gateway = kit.collector("gateway").await;
    append(&kit, &mut gateway, &does("day", "", "look")).await;
    let at_night = [
        does("night", "", "export"),
        does("night-helper", "night", "mail"),
    ]
    .concat();
    let first = append(&kit, &mut gateway, &at_night).await.first_index;

    let rita = Responder::new(&kit).await;
    let contained = rita.asks("contain list");
    let alert = &contained["containments"][0];
    assert_eq!(
        (&alert["containment_id"], &alert["reason"]),
        (&json!("1"), &json!("rule exports"))
    );
    rita.signs("incident open inc-901 --title exports --severity critical --containment 1");
    rita.signs("incident advance inc-901 contained");
    let sealed = rita.signs("session seal night-helper --reason inc-901");
    expect(
        &sealed,
        0,
        "a seal does not stop this session: its agent is still active: the last event came",
    );
    let rejected = append(&kit, &mut gateway, &does("night-helper", "night", "mail")).await;
    assert!(
        rejected
            .events
            .iter()
            .all(|event| event.rejection() == v1::RejectionReason::SessionSealed),
        "{rejected:?}"
    );

    let effect = rita.tries("contain effect 1");
    let went_on = format!(
        "2 calls ran although they were denied, the first by entry {} (export \
         crm://night/export)\n",
        first + 1
    );
    assert!(told(&effect).starts_with(&went_on), "{}", told(&effect));
    expect(
        &effect,
        4,
        &format!(
            "2 events, entries {}, {}",
            rejected.first_index,
            rejected.first_index + 1
        ),
    );
    // The rejected events say that a call ran, and no result has them.
    let scope = rita.tries("incident scope inc-901 --output json");
    expect(&scope, 4, "after the seal of its session");
    let scope: Value = serde_json::from_slice(&scope.stdout).unwrap();
    assert_eq!(
        scope["reached"]["session"],
        json!(["night", "night-helper"]),
        "the day's session has no part in it"
    );
    assert_eq!(
        scope["reached"]["resource"],
        json!(["crm://night-helper/mail", "crm://night/export"])
    );
    rita.types(
        "evidence export --session night --direction down --reason inc-901 --out \
         night.evidence.zip --allow-incomplete",
    );

    // There is no terminal, so there is no prompt.
    let commands = rita.commands.get() + 1;
    kit.stop_node();
    let mut verify = program("proofline-verify");
    verify
        .current_dir(&kit.plan().root)
        .arg("night.evidence.zip")
        .arg("--policy")
        .arg(kit.plan().policy());
    let verified = verify.output().unwrap();
    expect(&verified, 4, "after the seal of its session");
    expect(&verified, 4, "completeness: incomplete");
    assert!(commands <= COMMANDS_MAX, "{commands} commands");
}

/// The questions of `proofline help`, each with its command.
fn everyday_questions(kit: &Kit) -> Vec<(String, String)> {
    let help = told(&kit.run("night-shift", &["help"]));
    let listed = help
        .lines()
        .skip_while(|line| !line.starts_with("Everyday questions"))
        .skip(1)
        .take_while(|line| !line.is_empty());
    listed
        .map(|line| line.split_once("proofline ").unwrap())
        .map(|(asked, typed)| (asked.trim().to_owned(), typed.to_owned()))
        .collect()
}

#[tokio::test]
async fn help_queries_work_for_a_tenant_auditor() {
    let kit = under_rules();
    let mut gateway = kit.collector("gateway").await;
    // What an agent names may try to move the reader's cursor.
    let mut events = does("night", "", "export");
    for event in &mut events {
        let initiator = event.attribution.as_mut().unwrap().initiator.as_mut();
        initiator.unwrap().issuer = "\u{202e}idp".to_owned();
    }
    append(&kit, &mut gateway, &events).await;
    let auditor = Responder::new(&kit).await;
    let questions = everyday_questions(&kit);
    let found = [
        "u-1",
        "crm://night/export",
        "Data leaves at night",
        "export crm://night/export",
        "Not proven",
        "rule exports",
    ];
    assert_eq!(questions.len(), found.len(), "{questions:?}");
    for ((asked, typed), found) in questions.iter().zip(found) {
        let id = if typed.starts_with("session") {
            "night"
        } else {
            "agent-1"
        };
        let answer = told(
            &auditor.types(
                &typed
                    .replace("SUBJECT", "u-1")
                    .replace("ID", id)
                    .replace("URI", "crm://night/export"),
            ),
        );
        assert!(answer.contains(found), "{asked} {typed}: {answer}");
        assert!(!answer.contains('…'), "{asked} {typed}: {answer}");
        assert!(!answer.contains('\u{202e}'), "{asked} {typed}: {answer}");
    }
}
