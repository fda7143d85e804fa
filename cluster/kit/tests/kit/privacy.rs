//! The command line keeps secrets and addresses out of the log, accepts real addresses, and shows
//! content.

mod entry_points;
mod free_text;
mod leader_check;
mod slow;

use std::{fs, process::Command};

use proofline_cluster::{Binaries, TENANT};
use proofline_kit::{Kit, prelude::*};
use serde_json::{Value, json};

const ISSUER: &str = "https://idp.acme.example";
const DANA: &str = "dana@acme.example";
/// Variables for the scripts of the tests.
const PRELUDE: &str =
    "alice='--signer alice=keys/alice.key.pem'; registrars=\"$alice --signer bob=keys/bob.key.pem\"
    gateway='--collector gateway --key gateway.key.pem'";

/// One node with a collector, and a shell in its directory.
struct Ledger(Kit);

impl Ledger {
    fn start() -> Self {
        let ledger = Self(Kit::start());
        ledger.sh("proofline access keys generate gateway.key.pem
            proofline access collector register gateway --key gateway.key.pem --spiffe-id spiffe://proofline.local/admin \
                --vantage self-reported --vantage target-observed $alice");
        ledger
    }

    /// Takes events in clear, as it does from a collector that an earlier release registered.
    fn without_leader_check() -> Self {
        let ledger = Self::start();
        ledger.sh("proofline access collector privacy-check gateway off --reason test $alice");
        ledger
    }

    /// Returns whether a script succeeded, its output, and its errors.
    fn try_sh(&self, script: &str) -> (bool, String, String) {
        let programs = Binaries::beside_current()
            .unwrap()
            .path("proofline")
            .with_file_name("");
        let mut bash = Command::new("bash");
        bash.args(["-ec", &format!("{PRELUDE}\n{script}")])
            .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
            .env("PROOFLINE_PROFILE", self.0.plan().profile("admin"))
            .env("PROOFLINE_TENANT", TENANT);
        let output = self.0.output(&mut bash);
        (
            output.status.success(),
            String::from_utf8(output.stdout).unwrap(),
            String::from_utf8(output.stderr).unwrap(),
        )
    }

    fn sh(&self, script: &str) -> String {
        let (succeeded, output, errors) = self.try_sh(script);
        assert!(succeeded, "{script}\n{output}{errors}");
        output
    }

    /// Returns the errors of a script that must fail.
    fn refused(&self, script: &str) -> String {
        let (succeeded, output, errors) = self.try_sh(script);
        assert!(!succeeded, "{script}\n{output}{errors}");
        errors
    }

    fn json(&self, command: &str) -> Value {
        serde_json::from_str(&self.sh(&format!("proofline --output json {command}"))).unwrap()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.0.plan().root.join(name), content).unwrap();
    }

    /// Appends one event, and returns its receipt with its index.
    fn append(&self, event: &Value, options: &str) -> Value {
        self.write("event.json", event.to_string());
        let appended =
            &self.json(&format!("event append event.json $gateway {options}"))["receipts"][0];
        let mut receipt = appended["receipt"].clone();
        receipt["index"] = appended["index"].clone();
        receipt
    }

    /// Appends an event that commits to content, uploads the content, and returns the entry's
    /// index.
    fn append_with(&self, mut event: Value, name: &str, content: &str, options: &str) -> String {
        self.write("content", content);
        let commitment: Value = serde_json::from_str(&self.sh(&format!(
            "rm -f kept; proofline payload commit content --name {name} --keep kept"
        )))
        .unwrap();
        if let Some(intent) = event.get_mut("action_intent") {
            intent["action_digest"] = commitment["digest"].clone();
        }
        event["payloads"] = json!([commitment]);
        let index = self.append(&event, options)["index"]
            .as_str()
            .unwrap()
            .to_owned();
        self.sh(&format!(
            "proofline payload put kept --index {index} --collector gateway"
        ));
        index
    }

    /// Returns the bytes of all entries, as text.
    async fn log(&self) -> String {
        let _publishing = self.0.keep_publishing();
        let client = self.0.client("admin");
        let mut bytes = Vec::new();
        for index in 0..client.all_published().await.unwrap().0 {
            bytes.extend_from_slice(
                &client
                    .entry(proofline_verifier::EntryIndex(index))
                    .await
                    .unwrap(),
            );
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn pseudonym(&self, address: &str) -> String {
        self.json(&format!("access keys tenant --pseudonym-of {address}"))["pseudonym"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Puts one rule for intents in force.
    fn activate(&self, containment: &str, condition: &str) {
        let annotations = format!(r#"@id("test") @containment("{containment}") @severity("high")"#);
        self.write(
            "rules.cedar",
            format!(r#"{annotations} forbid(principal, action in Action::"intent", resource) when {{ {condition} }};"#),
        );
        self.sh("proofline rules activate rules.cedar --reason test $registrars");
    }
}

fn event(session: &str, subject: &str, body: &str, fields: Value) -> Value {
    json!({
        "session": { "session_id": session },
        "attribution": { "initiator": { "kind": "human", "issuer": ISSUER, "subject": subject }, "agent": { "agent_id": "coder" } },
        body: fields,
    })
}

fn call(session: &str, subject: &str, tool: &str) -> Value {
    event(
        session,
        subject,
        "action_intent",
        json!({ "verb": "tool_call", "tool": { "name": tool } }),
    )
}
