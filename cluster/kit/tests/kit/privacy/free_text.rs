//! What operators and readers type passes the privacy filter, with the tenant's key or without.

use std::fs;

use proofline_kit::{inputs::random_id, prelude::*};
use proofline_ledger::limits::REASON_BYTES_MAX;
use proofline_proto::v1::{self, command::Action};
use serde_json::json;

use super::{DANA, Ledger, event};

const SECRET: &str = "Typed7Xq9z";

/// Every kind of command and read that takes a text, which is `$text`.
const COMMANDS: &str = r#"
    rita='--signer rita=keys/rita.key.pem'; responders="$rita --signer sam=keys/sam.key.pem"
    proofline log calls --session chat --reason "$text"
    proofline lineage --session chat --reason "$text"
    proofline search anything --reason "$text"
    proofline audit --from 0 --out pack.zip --reason "$text"
    proofline cluster backup backup --reason "$text"
    proofline agent register coder --name "$text" --revocation-path "https://ops.example/stop?token=$secret" --business-owner ops --technical-owner ops $alice
    proofline agent server register crm --name "$text" --business-owner "$text" --technical-owner ops $alice
    proofline agent purpose declare support --description "$text" $alice
    proofline payload erase --session chat --ground "$text" $registrars
    proofline payload hold place session chat --matter "$text" --authority "$text" $rita
    proofline incident open leak --title "$text" --severity high $rita
    proofline contain suspend chat --reason "$text" $rita
    proofline contain release 1 --reason "$text" --keep-hold $responders
    proofline contain halt --tenant '*' --reason "$text" $responders
    proofline cluster logs end --reason "$text" $registrars
"#;

fn both_logs(ledger: &Ledger) -> String {
    let entries = ledger.0.entries().into_iter();
    let bytes = entries.flat_map(|entry| prost::Message::encode_to_vec(&entry));
    String::from_utf8_lossy(&Vec::from_iter(bytes)).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_typed_secret_or_name_enters_the_log() {
    // An address makes the collector create the tenant's keys.
    for person in ["00u1", DANA] {
        let ledger = Ledger::start();
        ledger.append(&event("chat", person, "run_started", json!({})), "");

        let text = format!("{DANA} ran PGPASSWORD={SECRET} psql in /home/danareyes/shop");
        ledger.sh(&format!("text='{text}' secret={SECRET}\n{COMMANDS}"));

        let log = both_logs(&ledger);
        assert!(!log.contains(SECRET) && !log.contains("dana"), "{person}");
        assert!(log.matches("PGPASSWORD=[REDACTED:password] psql").count() >= 15);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_never_stops_a_containment() {
    let ledger = Ledger::start();
    ledger.append(&event("chat", DANA, "run_started", json!({})), "");
    let keys = proofline_kit::files(&ledger.0.plan().root).into_iter();
    for key in keys.filter(|file| file.ends_with("pseudonym.key")) {
        fs::write(key, "damaged").unwrap();
    }

    // Each mark is longer than what it replaces.
    let reason = "a@b.co token=Zq7Xq9z1 ".repeat(REASON_BYTES_MAX / 22);
    ledger.sh(&format!(
        "proofline contain suspend chat --reason '{reason}' --signer rita=keys/rita.key.pem"
    ));

    assert_eq!(ledger.0.session("chat")["session"]["contained"], "yes");
    assert!(!ledger.log().await.contains("a@b.co"));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_filters_purposes_and_refuses_secret_endpoints_of_any_client() {
    let ledger = Ledger::start();
    let kit = &ledger.0;
    let _publishing = kit.keep_publishing();

    let mut read = tonic::Request::new(v1::GetEntryRequest::default());
    let purpose = format!("password={SECRET}").parse().unwrap();
    read.metadata_mut().insert("proofline-purpose", purpose);
    kit.audit(0, "auditor").get_entry(read).await.unwrap();
    proofline_kit::eventually("the read is recorded", async || {
        ledger.log().await.contains("password=[REDACTED:password]")
    })
    .await;

    let endpoint = format!("https://pager.example/hook?token={SECRET}");
    let register = "proofline cluster outlet register webhook pager --key-id hook $registrars";
    let refusal = ledger.refused(&format!("{register} --endpoint '{endpoint}'"));
    assert!(
        refusal.contains("<ID>.url") && !refusal.contains(SECRET),
        "{refusal}"
    );

    let outlet = v1::Outlet {
        kind: Some(v1::outlet::Kind::Webhook(v1::Webhook {
            endpoint,
            ..Default::default()
        })),
        ..Default::default()
    };
    let action = Action::RegisterOutlet(v1::RegisterOutlet {
        outlet: Some(outlet),
    });
    let command = v1::SignedCommand {
        nonce: random_id(),
        command: prost::Message::encode_to_vec(&v1::Command {
            action: Some(action),
        }),
        ..Default::default()
    };
    let request = v1::SubmitCommandRequest {
        command: Some(command),
    };
    let refused = kit.control(0, "admin").submit_command(request).await;
    assert!(refused.unwrap_err().message().contains("<ID>.url"));
    assert!(!ledger.log().await.contains(SECRET));
}
