//! A backup has the payloads, or says that it has not.

use proofline_kit::{
    Kit, expect,
    payloads::{commit, put},
    prelude::*,
    told,
};

const WARNING: &str = "lacks the payloads";

async fn with_a_payload() -> Kit {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let payload = commit(&kit, &mut gateway, b"a prompt", &[0]).await;
    put(&kit, 0, &payload).await.unwrap();
    kit
}

fn status(kit: &Kit) -> String {
    told(&kit.typed("admin", "cluster status"))
}

#[test]
fn ledger_without_payloads_needs_no_choice() {
    let kit = Kit::start();

    expect(&kit.typed("auditor", "cluster backup copy"), 0, "verified");
    assert!(!status(&kit).contains("the payloads"), "{}", status(&kit));
}

#[tokio::test(flavor = "multi_thread")]
async fn run_without_a_choice_saves_the_entries_and_exits_with_4() {
    let mut kit = with_a_payload().await;

    let run = kit.typed("auditor", "cluster backup copy");
    expect(&run, 4, "--without-payloads");
    let check = kit.typed("auditor", "cluster backup copy --check");
    expect(&check, 0, "recorded a run");

    kit.restart_ahead(std::time::Duration::ZERO);
    let status = status(&kit);
    assert!(
        status.contains(WARNING) && !status.contains("no backup"),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn either_choice_ends_the_warning() {
    let kit = with_a_payload().await;

    for (choice, is_declined) in [
        ("--without-payloads", true),
        ("--payloads --keys sealing", false),
    ] {
        expect(&kit.typed("auditor", "cluster backup copy"), 4, "");
        let run = kit.typed("auditor", &format!("cluster backup copy {choice}"));
        expect(&run, 0, "verified");

        let status = status(&kit);
        assert!(!status.contains(WARNING), "{status}");
        assert_eq!(status.contains("without payloads"), is_declined, "{status}");
    }
}
