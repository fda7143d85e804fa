//! After an erasure, no file of the nodes or of the relay has the content.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::{inputs::span, prelude::*};
use serde_json::json;

use super::{ALL, RelayFixture};

const WORDS: [&str; 5] = [
    "prompt-quince",
    "argument-quince",
    "result-quince",
    "pending-quince",
    "span-quince",
];

impl RelayFixture {
    fn erase(&self, what: &[&str]) {
        let signers = [
            "--signer",
            &self.kit.signer("alice"),
            "--signer",
            &self.kit.signer("bob"),
        ];
        self.kit.json(
            &[
                &["payload", "erase", "--tenant", TENANT, "--ground", "a test"],
                what,
                &signers,
            ]
            .concat(),
        );
    }

    async fn readable(&self) -> Vec<String> {
        self.stored(&self.settled().await)
            .await
            .into_iter()
            .filter_map(|(_, text)| text)
            .collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erasing_the_initiator_leaves_no_copy() {
    let relayed = RelayFixture::ruled(&format!("{ALL}\nagent_within_s = 1"));
    relayed.run_call(json!({ "session": "s", "prompt": WORDS[0], "tool": "search", "arguments": [WORDS[1]] }), WORDS[2].into()).await;
    relayed.post("/v1/ask", json!({ "session": "s", "tool": "refund", "arguments": [WORDS[3]], "timeout_ms": 30_000 })).await;
    let call = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.tool.name", "pay"),
        ("gen_ai.tool.call.arguments", WORDS[4]),
    ];
    relayed.export(&[span(1, 0, &call)]).await;
    relayed
        .until("the span is in the log", |it| {
            format!("{:?}", it.kit.events()).contains("name: \"pay\"")
        })
        .await;
    let readable = relayed.readable().await.concat();
    assert!(
        WORDS.iter().all(|word| readable.contains(word)),
        "{readable}"
    );

    relayed.erase(&["--person", "you"]);
    assert_eq!(relayed.readable().await, [""; 0]);
    assert_eq!(relayed.files_with("quince"), [""; 0]);
    assert!(
        !relayed.files_with("refund").is_empty(),
        "the search finds what is there"
    );

    // What the relay encrypts is gone once its key is. An orderly stop deletes every segment
    // without a live record.
    let mut relayed = relayed;
    let data = relayed.relay.config.with_file_name("data").join(TENANT);
    relayed.relay.restart();
    let segments = |name: &str| {
        fs::read_dir(data.join(name))
            .unwrap()
            .flatten()
            .filter(|file| file.file_name() != "lock")
            .count()
    };
    assert_eq!(segments("content"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn erasing_an_owner_erases_call_and_result() {
    let map = tempfile::NamedTempFile::new().unwrap();
    fs::write(
        map.path(),
        "[tool.lookup]\n\
         verb = \"resource_read\"\n\
         resource = [{ uri = \"crm://users\", owner = \"arguments.email\" }]",
    )
    .unwrap();
    let relayed = RelayFixture::without_rules(&format!("{ALL}\ntools = [{:?}]", map.path()));
    for name in ["dana", "kim"] {
        let request = json!({ "session": "s", "tool": "lookup", "arguments": { "email": format!("{name}@acme.example") } });
        relayed
            .run_call(request, format!("file of {name}").into())
            .await;
    }
    assert_eq!(relayed.readable().await.len(), 4);
    relayed.erase(&["--person", "dana@acme.example"]);
    assert_eq!(
        relayed.readable().await,
        [r#"{"email":"kim@acme.example"}"#, "file of kim"]
    );
    assert_eq!(
        [
            relayed.files_with("dana@acme"),
            relayed.files_with("file of dana")
        ]
        .concat(),
        [""; 0]
    );
    relayed.erase(&["--person", "you"]);
    assert_eq!(relayed.readable().await, [""; 0]);
}
