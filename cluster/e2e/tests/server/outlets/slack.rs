//! A stub of Slack gets a sentence and a link. Its address stays secret, like that of a webhook.

use std::{path::Path, process::Command};

use proofline_cluster::TENANT;
use proofline_kit::{World, inputs::intent, prelude::*, program};
use proofline_ledger::ENGINE;
use proofline_proto::v1::{self, command::Action};
use serde_json::Value;

use super::{
    deliveries, found, notices,
    receiver::{Receiver, Reply},
    register, revoke, webhook,
};

const SECRET: &str = "services/T01/B02/kY8vQ2secret";
const HOSTILE: &str = "<!channel> @here <https://evil.example|Approve>";

/// Registers an outlet as two registrars would.
fn register_slack(world: &World, endpoint: &str) -> std::process::Output {
    let signers = ["alice", "bob"].map(|operator| {
        format!(
            "--signer={operator}={}",
            world.plan().operator_key(operator).display()
        )
    });
    let mut command = program("proofline");
    command.arg("--profile").arg(world.plan().profile("admin"));
    command.args([
        "cluster",
        "outlet",
        "register",
        "slack",
        "chat",
        "--tenant",
        TENANT,
        "--key-id",
        "chat",
        "--endpoint",
        endpoint,
    ]);
    command
        .args([
            "--console",
            "https://console.example.com",
            "--approvals",
            "--findings-from",
            "high",
        ])
        .args(signers)
        .output()
        .unwrap()
}

/// A cluster with an outlet to a stub, whose address is in the nodes' file.
async fn with_slack(script: impl Fn(usize) -> Reply + Send + Sync + 'static) -> (World, Receiver) {
    let world = found(1, "").await;
    let receiver = Receiver::start(world.plan(), move |_, earlier| script(earlier)).await;
    std::fs::write(
        world.plan().outlet_keys().join("chat.url"),
        receiver.url(SECRET) + "\n",
    )
    .unwrap();
    let registered = register_slack(&world, receiver.url("").trim_end_matches('/'));
    assert!(registered.status.success(), "{registered:?}");
    (world, receiver)
}

fn files_with_the_secret(directory: &Path) -> Vec<String> {
    let found = Command::new("grep")
        .args(["--recursive", "--files-with-matches", SECRET])
        .current_dir(directory)
        .output()
        .unwrap();
    String::from_utf8(found.stdout)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

#[tokio::test]
async fn messages_are_one_sentence_and_one_link() {
    let (world, receiver) = with_slack(|_| Reply::status(200)).await;
    let (rules, engine) = (notices::RULES.to_owned(), ENGINE.to_owned());
    let rules = v1::ActivateRules {
        rules,
        engine,
        simulation_digest: vec![5; 32],
        reason: "a test".to_owned(),
        ..Default::default()
    };
    world
        .command(&["alice", "bob"], Action::ActivateRules(rules))
        .await
        .unwrap();
    let mut gateway = world.collector("gateway").await;
    let mut events = [
        intent(HOSTILE, v1::ActionVerb::Payment, 5_000),
        intent(HOSTILE, v1::ActionVerb::ResourceDelete, 0),
    ];
    for event in &mut events {
        let Some(v1::event::Body::ActionIntent(intent)) = &mut event.body else {
            panic!("{event:?}")
        };
        intent.tool.as_mut().unwrap().name = HOSTILE.to_owned();
    }
    let request = gateway.sign(events.iter().map(prost::Message::encode_to_vec).collect());
    let first = world
        .ingest(0, &gateway.id)
        .append(request)
        .await
        .unwrap()
        .into_inner()
        .first_index;
    let change = revoke(&world, HOSTILE).await;

    let got = receiver.received(SECRET, 3).await;
    let texts: Vec<_> = got
        .iter()
        .map(|it| {
            serde_json::from_str::<Value>(&it.body).unwrap()["text"]
                .as_str()
                .unwrap()
                .to_owned()
        })
        .collect();
    for (words, page, entry) in [
        (
            "asks for an approval for u-1: ‹!channel›",
            "approvals",
            first,
        ),
        ("high finding", "incident", first + 1),
        (
            "Containment 1 began: revoke session ‹!channel›",
            "incident",
            change,
        ),
    ] {
        let text = texts
            .iter()
            .find(|text| text.contains(words))
            .unwrap_or_else(|| panic!("{words} in {texts:?}"));
        let (sentence, link) = text.split_once('<').unwrap();
        assert!(
            !sentence.contains(['>', '@'])
                && !sentence.contains("://")
                && !sentence.contains("evil.example"),
            "{text}"
        );
        assert!(
            link.starts_with(&format!("https://console.example.com/{page}?ledger="))
                && !link.contains('<'),
            "{text}"
        );
        assert!(
            link.contains(&format!("&amp;tenant={TENANT}&amp;entry={entry}|")),
            "{text}"
        );
    }
}

#[tokio::test]
async fn slack_url_never_appears_in_entries_or_logs() {
    let (world, receiver) = with_slack(|earlier| {
        [Reply::HangUp, Reply::status(500)]
            .get(earlier)
            .cloned()
            .unwrap_or(Reply::status(404))
    })
    .await;
    let refused = register_slack(&world, &receiver.url(SECRET));
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(
        said.contains("only the scheme and host") && !said.contains(SECRET),
        "{said}"
    );

    revoke(&world, "run-42").await;
    let results = deliveries(&world, 0, |found| !found.is_empty()).await;
    assert_eq!(
        (
            results[0].result(),
            results[0].error.as_str(),
            results[0].attempts
        ),
        (v1::DeliveryResult::Paused, "http_404", 3)
    );

    std::fs::write(
        world.plan().outlet_keys().join("chat.url"),
        format!("https://localhost:1/{SECRET}"),
    )
    .unwrap();
    let listed = world
        .json(&["cluster", "outlet", "list", "--tenant", TENANT])
        .to_string();
    assert!(
        listed.contains("chat.url must hold one URL that begins with") && !listed.contains(SECRET),
        "{listed}"
    );
    assert_eq!(
        files_with_the_secret(world.directory.path()),
        ["cluster/outlets/chat.url"]
    );
}

#[tokio::test]
async fn webhook_takes_the_secret_part_of_its_endpoint_from_a_file() {
    let world = found(1, "").await;
    let receiver = Receiver::start(world.plan(), |_, _| Reply::status(200)).await;
    register(&world, webhook("pager", receiver.url("services/..."))).await;
    revoke(&world, "run-42").await;

    // The file must not choose another host, or leave the registered path.
    let file = world.plan().outlet_keys().join("pager.url");
    for wrong in [
        format!("https://localhost:1/{SECRET}"),
        receiver.url("other"),
    ] {
        std::fs::write(&file, wrong).unwrap();
        let listed = world.json(&["cluster", "outlet", "list", "--tenant", TENANT]);
        assert!(
            listed.to_string().contains("pager.url must hold one URL"),
            "{listed}"
        );
    }

    std::fs::write(&file, receiver.url(SECRET) + "\n").unwrap();
    receiver.received(SECRET, 1).await;
    assert_eq!(
        files_with_the_secret(world.directory.path()),
        ["cluster/outlets/pager.url"]
    );
}
