//! A self-test counts for nothing, and permits nothing.

use serde_json::{Value, json};

use super::{CODING_MAPS, RelayFixture, shell_hook, with};

const FORBIDDEN: &str = "git push --force origin main";

fn self_test(id: &str, command: &str) -> Value {
    with(
        shell_hook(id, command),
        &json!({ "proofline_self_test": true }),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn self_test_runs_nothing_even_without_rules() {
    let relayed = RelayFixture::without_rules(CODING_MAPS);

    let (decision, reason) = relayed.hook(&self_test("1", FORBIDDEN)).await;
    assert!(
        decision == "deny" && reason.contains("permits nothing"),
        "{reason}"
    );

    let (decision, reason) = relayed.hook(&self_test("2", "ls")).await;
    assert!(
        decision == "deny" && reason.contains("its own two commands"),
        "{reason}"
    );
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn many_self_tests_contain_nobody() {
        let relayed = RelayFixture::for_coding();
        for number in 0..60 {
            let (decision, reason) = relayed
                .hook(&self_test(&format!("test-{number}"), FORBIDDEN))
                .await;
            assert!(
                decision == "deny" && reason.contains("code-rewrites"),
                "{reason}"
            );
        }

        assert_eq!(
            relayed
                .hook(&self_test("harmless", "echo proofline"))
                .await
                .0,
            "allow"
        );
        assert_eq!(relayed.hook(&shell_hook("real", "ls")).await.0, "allow");

        let (_, pack) = relayed.audit_pack();
        assert_eq!(pack.table("refusals", "entry"), [""; 0]);
        assert_eq!(pack.table("findings", "entry"), [""; 0]);
    }
}
