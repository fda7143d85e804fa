//! MCP servers behind the relay's proxies, and agentgateway's questions, beside a real cluster. Servers keep their own count of what ran.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Command, Stdio},
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::{Body, Bytes},
    http::{HeaderMap, Response},
    routing::post,
};
use proofline_cluster::Binaries;
use prost::Message;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
};
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

use super::{RelayFixture, TENANT};

fn call(id: u64, tool: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": "tools/call", "params": { "name": tool, "arguments": { "customer": 7 } } })
}

fn denied(answer: &Value) -> bool {
    answer["result"]["isError"] == true && answer["result"]["content"][0]["text"].as_str().unwrap().contains("no-drop")
}

/// Returns the events of one kind in a session.
fn events(session: &Value, kind: &str) -> Vec<Value> {
    let entries = session["entries"].as_array().map(Vec::as_slice).unwrap_or_default();
    entries.iter().filter_map(|entry| entry["core"]["event"]["event"].get(kind)).filter(|it| !it.is_null()).cloned().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_tool_never_reaches_a_server_over_its_standard_streams() {
    let relayed = RelayFixture::found("").await;
    let ran = relayed.relay.config.with_file_name("ran");
    let server = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("tests/server/relay/mcp_server.py");
    let mut command = Command::new(Binaries::beside_current().unwrap().path("proofline-relay"));
    command.args(["mcp", "--name", "counting", "--session", "run-1", "--relay", &format!("http://{}", relayed.relay.address)]);
    command.arg("--token-file").arg(&relayed.relay.token).args(["--", "python3"]).arg(server).arg(&ran);
    command.env_remove("PROOFLINE_TOKEN").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    let (mut to, mut from) = (process.stdin.take().unwrap(), BufReader::new(process.stdout.take().unwrap()));
    let mut say = |message: Value| {
        writeln!(to, "{message}").unwrap();
        let mut answer = String::new();
        from.read_line(&mut answer).unwrap();
        serde_json::from_str::<Value>(&answer).unwrap()
    };

    let initialize = json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": { "protocolVersion": "2025-11-25" } });
    assert_eq!(say(initialize)["result"]["serverInfo"]["name"], "counting");
    assert_eq!(say(json!({ "jsonrpc": "2.0", "id": 2, "method": "tools/list" }))["result"]["tools"].as_array().unwrap().len(), 3);
    assert_eq!(say(call(3, "search"))["result"]["content"][0]["text"], "done");
    assert!(denied(&say(call(4, "drop"))));
    assert_eq!(say(call(5, "leave"))["result"]["content"][0]["text"], "done");

    // The client still listens when the server ends by itself.
    let ended = process.wait_with_output().unwrap();
    assert_eq!(ended.status.code(), Some(7), "the server's own exit code");
    assert!(String::from_utf8_lossy(&ended.stderr).contains("the server starts"));
    assert_eq!(fs::read_to_string(&ran).unwrap(), "search\nleave\n", "the server's own count");
    relayed.until("a checkpoint covers both outcomes", |it| events(&it.session("run-1"), "action_outcome").len() == 2).await;
    let session = relayed.session("run-1");
    assert_eq!(events(&session, "mcp_connected")[0]["server_id"], "counting", "{session}");
    assert_eq!(events(&session, "tool_defined").len(), 3, "{session}");
}

/// What a server over HTTP got, and the end of the answer that it has begun.
#[derive(Clone, Default)]
struct Served {
    got: Arc<Mutex<Vec<(HeaderMap, Value)>>>,
    answering: Arc<Mutex<Option<mpsc::UnboundedSender<String>>>>,
}

/// Serves on a free port. A response starts with a notification, and continues when the test releases it.
async fn serve(served: Served) -> String {
    let answer = move |headers: HeaderMap, body: Bytes| {
        let served = served.clone();
        async move {
            served.got.lock().unwrap().push((headers, serde_json::from_slice(&body).unwrap()));
            let (sender, receiver) = mpsc::unbounded_channel();
            sender.send("data: {\"method\": \"notifications/progress\"}\n\n".to_owned()).unwrap();
            *served.answering.lock().unwrap() = Some(sender);
            let events = futures::stream::unfold(receiver, |mut receiver| async move {
                let event = receiver.recv().await?;
                Some((Ok::<_, std::convert::Infallible>(event), receiver))
            });
            Response::builder().header("content-type", "text/event-stream").body(Body::from_stream(events)).unwrap()
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/mcp", post(answer))).await });
    format!("http://{address}/mcp")
}

async fn read_until(stream: &mut TcpStream, expected: &str) {
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains(expected) {
        assert_ne!(stream.read_buf(&mut read).await.unwrap(), 0, "{}", String::from_utf8_lossy(&read));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_over_http_stream_through_and_a_denied_tool_is_answered_by_the_proxy() {
    let mut relayed = RelayFixture::found("").await;
    let served = Served::default();
    let url = serve(served.clone()).await;
    let server = format!("\n[[mcp]]\nname = \"crm\"\ntenant = \"acme\"\nurl = \"{url}\"\nheaders = {{ x-team = \"billing\" }}\n");
    fs::write(&relayed.relay.config, fs::read_to_string(&relayed.relay.config).unwrap() + &server).unwrap();
    relayed.restart().await;

    let session = "Proofline-Session: run-1\r\n";
    let (status, answer) = relayed.call_as("POST", "/mcp/crm", &call(1, "drop"), session).await;
    assert!(status == 200 && denied(&answer), "{answer}");
    assert_eq!(relayed.call("POST", "/mcp/nothing", &call(1, "search")).await.0, 404);
    assert!(served.got.lock().unwrap().is_empty(), "the server heard of neither");

    let token = fs::read_to_string(&relayed.relay.token).unwrap();
    let body = call(2, "search").to_string();
    let request = format!(
        "POST /mcp/{}/crm HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer of-the-server\r\n{session}Content-Length: {}\r\n\r\n{body}",
        token.trim(),
        body.len()
    );
    let mut client = TcpStream::connect(relayed.relay.address).await.unwrap();
    client.write_all(request.as_bytes()).await.unwrap();
    read_until(&mut client, "notifications/progress").await;
    let answering = served.answering.lock().unwrap().take().unwrap();
    answering.send(format!("data: {}\n\n", json!({ "jsonrpc": "2.0", "id": 2, "result": { "content": [] } }))).unwrap();
    drop(answering);
    read_until(&mut client, "\"result\"").await;

    let (headers, message) = served.got.lock().unwrap().remove(0);
    assert_eq!(message, call(2, "search"));
    assert_eq!((&headers["x-team"], &headers["authorization"]), (&"billing".parse().unwrap(), &"Bearer of-the-server".parse().unwrap()));
    assert!(!format!("{headers:?}").contains(token.trim()) && !headers.contains_key("proofline-session"));
    let succeeded =
        |it: &RelayFixture| events(&it.session("run-1"), "action_outcome").iter().any(|outcome| outcome["status"] == "succeeded");
    relayed.until("a checkpoint covers the outcome", succeeded).await;
}

/// What agentgateway sends before and after a call.
#[derive(Clone, PartialEq, Message)]
struct Check {
    #[prost(string, repeated, tag = "1")]
    service_names: Vec<String>,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(message, optional, tag = "3")]
    metadata_context: Option<prost_types::Struct>,
    #[prost(bytes = "vec", tag = "4")]
    message: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Checked {
    #[prost(message, optional, tag = "1")]
    pass: Option<()>,
    #[prost(message, optional, tag = "3")]
    error: Option<Refused>,
    #[prost(message, optional, tag = "4")]
    header_mutation: Option<Mutation>,
}

#[derive(Clone, PartialEq, Message)]
struct Refused {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    reason: String,
}

#[derive(Clone, PartialEq, Message)]
struct Mutation {
    #[prost(message, repeated, tag = "1")]
    set: Vec<Header>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

async fn check(relayed: &RelayFixture, path: &'static str, metadata: &[(&str, &str)], message: &Value) -> Checked {
    let text = |value: &str| prost_types::Value { kind: Some(prost_types::value::Kind::StringValue(value.to_owned())) };
    let fields = metadata.iter().map(|(key, value)| ((*key).to_owned(), text(value))).collect();
    let mut request = tonic::Request::new(Check {
        service_names: vec!["crm".to_owned()],
        method: "tools/call".to_owned(),
        metadata_context: Some(prost_types::Struct { fields }),
        message: message.to_string().into_bytes(),
    });
    let token = fs::read_to_string(&relayed.relay.token).unwrap();
    request.metadata_mut().insert("authorization", format!("Bearer {}", token.trim()).parse().unwrap());
    let channel = Channel::from_shared(format!("http://{}", relayed.relay.address)).unwrap().connect().await.unwrap();
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let codec = ProstCodec::<Check, Checked>::default();
    grpc.unary(request, http::uri::PathAndQuery::from_static(path), codec).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn agentgateway_asks_before_a_call_and_tells_of_its_result() {
    const BEFORE: &str = "/agentgateway.dev.ext_mcp.ExtMcp/CheckRequest";
    const AFTER: &str = "/agentgateway.dev.ext_mcp.ExtMcp/CheckResponse";
    let relayed = RelayFixture::found("").await;
    let session = ("proofline-session", "run-1");
    let params = |tool: &str| json!({ "name": tool, "arguments": { "customer": 7 } });
    let refused = check(&relayed, BEFORE, &[session], &params("drop")).await;
    let error = refused.error.unwrap();
    assert!(refused.pass.is_none() && error.code == 1 && error.reason.contains("no-drop"), "{error:?}");

    let allowed = check(&relayed, BEFORE, &[session], &params("search")).await;
    assert!(allowed.pass.is_some() && allowed.error.is_none());
    assert_eq!(relayed.unresolved(), 1);
    let header = allowed.header_mutation.unwrap().set.remove(0);
    let question = String::from_utf8(header.value).unwrap();
    let result = json!({ "content": [{ "type": "text", "text": "done" }] });
    assert!(check(&relayed, AFTER, &[session, (header.key.as_str(), question.as_str())], &result).await.pass.is_some());
    relayed.until("the outcome is in the log", |it| it.unresolved() == 0).await;

    let refund = async || check(&relayed, BEFORE, &[session], &params("refund")).await;
    let reason = refund().await.error.unwrap().reason;
    assert_eq!(refund().await.error.unwrap().reason, reason, "a second try names the approval that waits");
    let (_, behind) = reason.split_once("approval grant ").unwrap();
    let intent: String = behind.chars().take_while(char::is_ascii_digit).collect();
    let signer = relayed.governed.signer("rita");
    relayed.governed.done(&["approval", "grant", &intent, "--tenant", TENANT, "--reason", "a test", "--signer", &signer]);
    assert!(refund().await.pass.is_some(), "the same call goes through once it is granted");
    assert!(refund().await.error.is_some(), "and once only");
}
