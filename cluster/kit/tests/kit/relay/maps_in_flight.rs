//! Maps are activated while calls arrive through every way in. Each call is allowed once, as the maps
//! in force at its entry read it.

use std::{
    collections::BTreeMap,
    fs,
    sync::atomic::{AtomicBool, Ordering},
};

use axum::Router;
use proofline_client::{Proposal, ProposalResult};
use proofline_cluster::TENANT;
use proofline_kit::{
    Kit, expect, http,
    inputs::{RULES, intent},
    prelude::*,
    succession,
};
use proofline_proto::v1::{self, event::Body};
use serde_json::{Value, json};
use tokio::{net::TcpListener, runtime::Handle};

use super::RelayFixture;

const GENERATIONS: u32 = 6;

/// Activates a map whose resources name its generation, and returns the entry.
fn activate(kit: &Kit, generation: u32) -> u64 {
    let map = format!("tool.books.resource = [{{ uri = 'map{generation}:{{arguments.call}}' }}]");
    let (rules, map) = (
        kit.write("rules.cedar", RULES),
        kit.write("shop.toml", &map),
    );
    kit.activate(&[&rules, "--tools", &map]).parse().unwrap()
}

async fn add_mcp_server(relayed: &mut RelayFixture) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!(
        "\n[[mcp]]\nname = 'shop'\ntenant = '{TENANT}'\nurl = 'http://{}/'\n",
        listener.local_addr().unwrap()
    );
    let done = async || {
        let body = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[]}}"#;
        ([("content-type", "application/json")], body)
    };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(done)).await });

    let config = fs::read_to_string(&relayed.config).unwrap();
    fs::write(&relayed.config, config + &server).unwrap();
    relayed.relay.restart();
}

/// Makes calls on a thread of its own until told to stop, and returns their names.
fn calls_until(
    is_done: &AtomicBool,
    runtime: &Handle,
    way: &str,
    mut call: impl AsyncFnMut(Value),
) -> Vec<String> {
    let mut names = Vec::new();
    while !is_done.load(Ordering::Relaxed) || names.is_empty() {
        let name = format!("{way}-{}", names.len());
        runtime.block_on(call(json!({ "call": name })));
        names.push(name);
    }
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_is_allowed_under_replaced_maps() {
    let mut relayed = RelayFixture::without_rules("");
    add_mcp_server(&mut relayed).await;
    let (relayed, kit) = (&relayed, &relayed.kit);
    let _publishing = kit.keep_publishing();
    let mut activations = BTreeMap::from([(activate(kit, 0), 0)]);
    let mut library = succession::collector(kit, &succession::signer(kit, "library").await);
    let key = kit.path("command.key");
    kit.json(&["access", "keys", "generate", &key]);
    let register = format!(
        "access collector register command --key {key} --spiffe-id spiffe://proofline.local/admin \
         --vantage self-reported"
    );
    kit.sign("alice", &Vec::from_iter(register.split(' ')));

    let by_request = async |arguments| {
        let request = json!({ "session": "ask", "tool": "books", "arguments": arguments });
        let answer = relayed.run(request, &Value::Null).await;
        assert_eq!(answer["go"], true, "{answer}");
    };
    let by_hook = async |arguments: Value| {
        let input = json!({
            "hook_event_name": "PreToolUse", "session_id": "hook", "tool_name": "books",
            "tool_use_id": arguments["call"], "tool_input": arguments,
        });
        assert_eq!(relayed.hook(&input).await, ("allow".into(), String::new()));
    };
    let by_proxy = async |arguments| {
        let params = json!({ "name": "books", "arguments": arguments });
        let message =
            json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
        let token = fs::read_to_string(&relayed.token).unwrap();
        let head = format!(
            "POST /mcp/shop HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n"
        );
        let (_, answer) = http(relayed.address, &head, &message.to_string()).await;
        assert!(answer.contains(r#""content":[]"#), "{answer}");
    };
    let by_library = async |arguments: Value| {
        let proposal = Proposal::new(intent("library", v1::ActionVerb::ToolCall, 0));
        let proposal = proposal.and_then(|it| it.with_arguments(&arguments.to_string()));
        let result = library.propose(&proposal.unwrap()).await.unwrap();
        assert!(matches!(result, ProposalResult::Allowed(_)), "{result:?}");
    };
    let by_command = async |arguments: Value| {
        let line = format!(
            "event propose --session command --agent agent-1 --person you --tool books \
             --arguments {arguments} --tenant {TENANT} --collector command --key {key} -- true"
        );
        expect(&kit.typed("admin", &line), 0, "");
    };

    let (is_done, runtime) = (&AtomicBool::new(false), &Handle::current());
    let mut made = tokio::task::block_in_place(|| {
        std::thread::scope(|scope| {
            let callers = [
                scope.spawn(|| calls_until(is_done, runtime, "ask", by_request)),
                scope.spawn(|| calls_until(is_done, runtime, "hook", by_hook)),
                scope.spawn(|| calls_until(is_done, runtime, "proxy", by_proxy)),
                scope.spawn(|| calls_until(is_done, runtime, "library", by_library)),
                scope.spawn(|| calls_until(is_done, runtime, "command", by_command)),
            ];
            let activator = scope.spawn(|| {
                activations.extend((1..GENERATIONS).map(|it| (activate(kit, it), it)));
            });
            let activated = activator.join();
            is_done.store(true, Ordering::Relaxed);
            activated.unwrap();
            callers.map(|it| it.join().unwrap()).concat()
        })
    });

    let entries = kit.entries();
    let mut allowed = Vec::new();
    for entry in &entries {
        let events = proofline_kit::events(std::slice::from_ref(entry));
        let Some(Body::ActionIntent(call)) = events.first().and_then(|it| it.body.as_ref()) else {
            continue;
        };
        let (read_by, name) = call.resources[0].uri.split_once(':').unwrap();
        let (_, in_force) = activations.range(..entry.index).next_back().unwrap();
        assert_eq!(read_by, format!("map{in_force}"), "{name}");
        allowed.push(name.to_owned());
    }
    made.sort();
    allowed.sort();
    assert_eq!(allowed, made);

    let is_stale = |entry: &v1::EntryCore| {
        matches!(&entry.body, Some(v1::entry_core::Body::Rejection(it))
            if it.reason() == v1::RejectionReason::StaleToolMaps)
    };
    assert!(entries.iter().any(is_stale), "no call met an activation");
}
