//! Operators type real addresses, and none of them enters the log.

use serde_json::json;

use super::{DANA, ISSUER, Ledger, call, event};

#[tokio::test]
async fn address_is_found_and_erased_under_every_key() {
    let ledger = Ledger::start();
    let prompt = |session: &str| {
        ledger.append_with(
            event(session, DANA, "intent_declared", json!({})),
            "prompt",
            "my diary",
            "",
        )
    };
    prompt("first");
    ledger.sh("proofline access keys tenant --rotate $alice");
    prompt("second");
    let found = ledger.sh(&format!(
        "proofline lineage --person '{ISSUER} {DANA}' --depth 0 --reason 'asked by {DANA}' \
         --format csv"
    ));
    assert!(
        found.contains("first") && found.contains("second"),
        "{found}"
    );
    let person = format!("--issuer {ISSUER} --person {DANA}");
    let (is_erased, status, _) = ledger.try_sh(&format!("proofline payload status {person}"));
    assert!(!is_erased && status.contains("never erased"), "{status}");
    ledger.sh(&format!(
        "proofline payload erase {person} --ground 'request of {DANA}' $registrars"
    ));
    for session in ["first", "second"] {
        assert!(
            ledger
                .sh(&format!("proofline session show {session}"))
                .contains("prompt: erased by entry"),
            "{session}"
        );
    }
    assert!(
        ledger
            .try_sh(&format!("proofline payload status {person}"))
            .1
            .contains("erased at index")
    );
    ledger.sh(&format!(
        "proofline evidence export --person '{ISSUER} {DANA}' --reason {DANA} --out dana.zip"
    ));
    assert!(!ledger.log().await.contains(DANA));
}

#[tokio::test]
async fn operator_commands_accept_the_address() {
    let ledger = Ledger::start();
    ledger.activate("deny", "!context.resources_in_purpose");
    let read = |session: &str, credential: &str, mailbox: &str| {
        let mut read = event(
            session,
            "00u1",
            "action_intent",
            json!({ "resources": [{ "uri": format!("mail://{mailbox}/inbox") }] }),
        );
        read["attribution"]["credential"] = json!({ "credential_id": credential });
        read["attribution"]["purpose_id"] = json!("mail");
        ledger.append(&read, "")["verdict"].clone()
    };
    ledger.sh(&format!(
        "proofline access keys tenant --create
        proofline agent purpose declare mail --resource 'mail://{DANA}/*' $alice
        proofline agent register coder --business-owner {DANA} --technical-owner 'Dana <{DANA}>' --revocation-path none $alice"
    ));
    assert_eq!(
        [
            read("of-dana@acme.example", "token", DANA),
            read("other", DANA, DANA)
        ],
        ["allow", "allow"]
    );
    assert_eq!(read("third", "token-3", "kim@acme.example"), "deny");
    ledger.sh(&format!(
        "proofline payload hold place session of-{DANA} --matter '{DANA} v. Acme' --authority court --signer rita=keys/rita.key.pem
        proofline contain suspend of-{DANA} --reason 'reported by {DANA}' --signer rita=keys/rita.key.pem
        proofline contain credential {DANA} --reason stolen --signer rita=keys/rita.key.pem"
    ));
    assert_eq!(
        [
            read("of-dana@acme.example", "token", DANA),
            read("fourth", DANA, DANA)
        ],
        ["deny", "deny"]
    );
    assert!(!ledger.log().await.contains(DANA));
}

#[tokio::test]
async fn without_a_key_only_cleartext_is_found() {
    let ledger = Ledger::without_leader_check();
    let lineage = format!("proofline lineage --person '{ISSUER} {DANA}' --depth 0 --format csv");
    assert!(
        ledger
            .refused(&lineage)
            .contains("there is no pseudonym key in")
    );
    assert!(!ledger.log().await.contains(DANA));
    ledger.append(&call("in-clear", DANA, "ls"), "--no-privacy-filter");
    let (succeeded, found, warning) = ledger.try_sh(&lineage);
    assert!(
        succeeded
            && found.contains("in-clear")
            && warning.contains("only the entries that have the name in clear"),
        "{warning}"
    );
    ledger.append(&call("filtered", DANA, "ls"), "");
    let found = ledger.sh(&lineage);
    assert!(
        found.contains("in-clear") && found.contains("filtered"),
        "{found}"
    );
}

#[test]
fn self_approval_fails_under_either_spelling() {
    let ledger = Ledger::without_leader_check();
    ledger.activate("require_approval", r#"context.tool == "pay""#);
    let ask = |session: &str, subject: &str, options: &str| {
        ledger.append_with(
            call(session, subject, "pay"),
            "gen_ai.tool.call.arguments",
            "{}",
            options,
        )
    };
    let (own, older, others) = (
        ask("own", "Dana@acme.example", ""),
        ask("older", DANA, "--no-privacy-filter"),
        ask("other", "kim@acme.example", ""),
    );
    ledger.sh(&format!(
        "proofline access keys generate dana.key.pem
        proofline access operator register dana --key dana.key.pem --role responder --person {DANA} $registrars"
    ));
    let grant = |index: &str| {
        format!("proofline approval grant {index} --reason fine --signer dana=dana.key.pem")
    };
    assert!(
        ledger
            .refused(&grant(&own))
            .contains("APPROVER_IS_REQUESTER")
    );
    assert!(
        ledger
            .refused(&grant(&older))
            .contains("someone else must approve it")
    );
    ledger.sh(&grant(&others));
}

#[test]
fn rules_check_refuses_addresses() {
    let ledger = Ledger::start();
    let rule =
        r#"@id("a") @containment("deny") @severity("low") forbid(principal, action, resource)"#;
    ledger.write(
        "rules.cedar",
        format!(
            "{rule}\n\
             when {{ context.resources.contains(\"mailto:{DANA}\") || context.tool like \
             \"*@evil.example\" }};"
        ),
    );
    let expected =
        json!([{ "line": 2, "address": DANA }, { "line": 2, "address": "*@evil.example" }]);
    ledger.sh(&format!(
        "proofline event propose $gateway --session s --agent a --person {DANA} --tool t"
    ));
    let (succeeded, output, errors) = ledger.try_sh("proofline -o json rules check rules.cedar");
    let document: serde_json::Value = serde_json::from_str(&output).unwrap();
    assert_eq!((succeeded, &document["addresses"]), (false, &expected));
    assert!(
        errors.contains("line 2 has the e-mail address dana@acme.example")
            && errors.contains(&ledger.pseudonym(DANA)),
        "{errors}"
    );
    assert!(
        !ledger
            .sh("for pack in proofline coding-agents airline; do proofline rules check $pack; done")
            .contains("warning")
    );
}

#[test]
fn rotation_lets_nobody_escape_a_containment_or_approve_their_own_call() {
    let ledger = Ledger::start();
    ledger.activate("require_approval", r#"context.tool == "pay""#);
    let ask = |session: &str, subject: &str| {
        ledger.append_with(
            call(session, subject, "pay"),
            "gen_ai.tool.call.arguments",
            "{}",
            "",
        )
    };
    let grant = |index: &str| {
        format!("proofline approval grant {index} --reason fine --signer dana=dana.key.pem")
    };
    let register = format!(
        "proofline access operator register dana --key dana.key.pem --role responder --person {DANA} $registrars"
    );
    let before = ask("before", DANA);
    ledger.sh(&format!(
        "proofline access keys generate dana.key.pem
        {register}
        proofline contain credential lee@acme.example --reason stolen --signer rita=keys/rita.key.pem"
    ));

    let rotate = "proofline access keys tenant --rotate $alice";
    assert!(
        ledger
            .refused(rotate)
            .contains("would escape containment 1")
    );
    ledger.sh(&format!("{rotate} --force"));
    let (after, others) = (ask("after", DANA), ask("other", "kim@acme.example"));
    assert!(ledger.refused(&grant(&after)).contains("registered again"));

    ledger.sh(&register);
    for own in [before, after] {
        assert!(
            ledger
                .refused(&grant(&own))
                .contains("APPROVER_IS_REQUESTER")
        );
    }
    ledger.sh(&grant(&others));
}
