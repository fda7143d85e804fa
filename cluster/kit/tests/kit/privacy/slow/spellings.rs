//! A result that may miss one spelling of a name is no success, in the console too.

use proofline_cluster::TENANT;
use proofline_kit::{Console, prelude::*};
use proofline_proto::v1;
use serde_json::{Value, json};

use super::{DANA, ISSUER, Ledger, call};

const RESPONDER: &str = "--reason test --signer rita=keys/rita.key.pem";
const INCOMPLETE: &str = "data-key=\"gap\"";

/// Returns the exit code of a command, and its errors.
fn exit_of(ledger: &Ledger, command: &str) -> (u8, String) {
    let (_, code, errors) = ledger.try_sh(&format!("set +e; proofline {command} >&2; echo $?"));
    (code.trim().parse().unwrap(), errors)
}

/// Dana's address is the id of its credential, server and instance.
fn call_with_shared_ids(session: &str) -> Value {
    let mut call = call(session, "00u1", "ls");
    call["attribution"]["credential"] = json!({ "credential_id": DANA });
    call["attribution"]["agent"]["instance_id"] = json!(DANA);
    call["action_intent"]["tool"]["server_id"] = json!(DANA);
    call
}

fn shared_targets() -> [String; 3] {
    ["credential ", "server ", "instance coder/"].map(|kind| format!("{kind}{DANA}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn command_file_that_may_miss_older_entries_exits_with_4() {
    let ledger = Ledger::without_leader_check();
    let _publishing = ledger.0.keep_publishing();
    ledger.0.plan().add_client("courier").unwrap();
    ledger.0.grant("courier", v1::Role::Operator, "*").await;
    ledger.append(&call_with_shared_ids("filtered"), "");
    let sign = |profile: &str, target: &str| {
        ledger.sh("rm -f signed");
        let command = format!("contain {target} {RESPONDER} --sign-to signed");
        let exit = exit_of(
            &ledger,
            &format!("--profile clients/{profile}.toml {command}"),
        );
        ledger.sh("test -s signed");
        exit
    };

    for target in shared_targets() {
        let (code, errors) = sign("admin", &target);
        assert_eq!(code, 0, "{target}: {errors}");

        let (code, errors) = sign("courier", &target);
        assert_eq!(code, 4, "{target}: {errors}");
        assert!(errors.contains("whether older entries"), "{errors}");
    }

    ledger.append(&call_with_shared_ids("clear"), "--no-privacy-filter");
    for target in shared_targets() {
        let (code, errors) = sign("admin", &target);
        assert_eq!(code, 4, "{target}: {errors}");
        assert!(errors.contains("without --sign-to"), "{errors}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_of_a_clear_id_is_incomplete_until_it_covers_the_pseudonym() {
    let ledger = Ledger::without_leader_check();
    let console = Console::start(&ledger.0, TENANT).await;
    ledger.append(&call_with_shared_ids("clear"), "--no-privacy-filter");
    ledger.sh(&format!(
        "proofline contain suspend clear {RESPONDER}
         proofline contain credential {DANA} {RESPONDER}
         proofline contain effect 2
         proofline access keys tenant --create $alice"
    ));

    let (code, errors) = exit_of(&ledger, "contain effect 2");
    assert_eq!(code, 4, "{errors}");
    assert!(errors.contains(&ledger.pseudonym(DANA)), "{errors}");
    let page = console.page("/incident?containment=2").await;
    assert!(page.contains(INCOMPLETE), "{page}");

    ledger.sh(&format!(
        "proofline contain credential {DANA} {RESPONDER}
         proofline contain effect 2"
    ));
    let page = console.page("/incident?containment=2").await;
    assert!(!page.contains(INCOMPLETE), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn query_by_address_without_the_tenants_key_is_not_called_complete() {
    let ledger = Ledger::without_leader_check();
    let console = Console::start(&ledger.0, TENANT).await;
    ledger.sh("proofline access keys tenant --create $alice");
    ledger.append(&call("clear", DANA, "ls"), "--no-privacy-filter");
    ledger.append(&call("filtered", DANA, "ls"), "");

    let query = format!("lineage --person '{ISSUER} {DANA}'");
    let address = format!("/lineage?principal={ISSUER}+{DANA}");
    let page = console.page(&address).await;
    assert!(!page.contains("Incomplete"), "{page}");
    assert_eq!(exit_of(&ledger, &query).0, 0);

    ledger.sh("find . -name pseudonym.key -delete");
    let page = console.page(&address).await;
    assert!(page.contains(INCOMPLETE), "{page}");
    assert!(page.contains("Incomplete through entry"), "{page}");
    let (code, output) = exit_of(&ledger, &format!("--output json {query}"));
    assert_eq!(code, 4, "{output}");
    assert!(output.contains("\"incomplete\""), "{output}");

    let other = console.page("/lineage?session=clear").await;
    assert!(!other.contains("Incomplete"), "{other}");
}
