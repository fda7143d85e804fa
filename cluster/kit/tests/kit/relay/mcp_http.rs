//! An MCP server behind the relay's HTTP proxy, which keeps its own count of what ran.

use std::{
    fs,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::{Body, Bytes},
    http::{HeaderMap, Response},
    routing::post,
};
use proofline_kit::{
    mcp::{call, denied, events},
    prelude::*,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
};

use super::RelayFixture;

/// What a server over HTTP got, and the end of the answer that it has begun.
#[derive(Clone, Default)]
struct ServerState {
    got: Arc<Mutex<Vec<(HeaderMap, Value)>>>,
    answering: Arc<Mutex<Option<mpsc::UnboundedSender<String>>>>,
}

/// Serves on a free port. A response starts with a notification, and continues when the test
/// releases it.
async fn serve(served: ServerState) -> String {
    let answer = move |headers: HeaderMap, body: Bytes| {
        let served = served.clone();
        async move {
            served
                .got
                .lock()
                .unwrap()
                .push((headers, serde_json::from_slice(&body).unwrap()));
            let (sender, receiver) = mpsc::unbounded_channel();
            sender
                .send("data: {\"method\": \"notifications/progress\"}\n\n".to_owned())
                .unwrap();
            *served.answering.lock().unwrap() = Some(sender);
            let events = futures::stream::unfold(receiver, |mut receiver| async move {
                let event = receiver.recv().await?;
                Some((Ok::<_, std::convert::Infallible>(event), receiver))
            });
            Response::builder()
                .header("content-type", "text/event-stream")
                .body(Body::from_stream(events))
                .unwrap()
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(
        async move { axum::serve(listener, Router::new().route("/mcp", post(answer))).await },
    );
    format!("http://{address}/mcp")
}

async fn read_until(stream: &mut TcpStream, expected: &str) {
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains(expected) {
        assert_ne!(
            stream.read_buf(&mut read).await.unwrap(),
            0,
            "{}",
            String::from_utf8_lossy(&read)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn http_proxy_streams_and_answers_denials() {
    let mut relayed = RelayFixture::ruled("");
    let served = ServerState::default();
    let url = serve(served.clone()).await;
    let server = format!(
        "\n[[mcp]]\n\
         name = \"crm\"\n\
         tenant = \"acme\"\n\
         url = \"{url}\"\n\
         headers = {{ x-team = \"billing\" }}\n"
    );
    fs::write(
        &relayed.config,
        fs::read_to_string(&relayed.config).unwrap() + &server,
    )
    .unwrap();
    relayed.relay.restart();

    let session = "Proofline-Session: run-1\r\n";
    let (status, answer) = relayed
        .call_as("POST", "/mcp/crm", &call(1, "drop"), session)
        .await;
    assert!(status == 200 && denied(&answer), "{answer}");
    assert_eq!(
        relayed
            .call("POST", "/mcp/nothing", &call(1, "search"))
            .await
            .0,
        404
    );
    assert!(
        served.got.lock().unwrap().is_empty(),
        "the server heard of neither"
    );

    let token = fs::read_to_string(&relayed.token).unwrap();
    let body = call(2, "search").to_string();
    let request = format!(
        "POST /mcp/{}/crm HTTP/1.1\r\n\
         Host: localhost\r\n\
         Authorization: Bearer of-the-server\r\n\
         {session}Content-Length: {}\r\n\
         \r\n\
         {body}",
        token.trim(),
        body.len()
    );
    let mut client = TcpStream::connect(relayed.address).await.unwrap();
    client.write_all(request.as_bytes()).await.unwrap();
    read_until(&mut client, "notifications/progress").await;
    let answering = served.answering.lock().unwrap().take().unwrap();
    answering
        .send(format!(
            "data: {}\n\n",
            json!({ "jsonrpc": "2.0", "id": 2, "result": { "content": [] } })
        ))
        .unwrap();
    drop(answering);
    read_until(&mut client, "\"result\"").await;

    let (headers, message) = served.got.lock().unwrap().remove(0);
    assert_eq!(message, call(2, "search"));
    assert_eq!(
        (&headers["x-team"], &headers["authorization"]),
        (
            &"billing".parse().unwrap(),
            &"Bearer of-the-server".parse().unwrap()
        )
    );
    assert!(
        !format!("{headers:?}").contains(token.trim())
            && !headers.contains_key("proofline-session")
    );
    let succeeded = |it: &RelayFixture| {
        events(&it.kit.session("run-1"), "action_outcome")
            .iter()
            .any(|outcome| outcome["status"] == "succeeded")
    };
    relayed
        .until("a checkpoint covers the outcome", succeeded)
        .await;
}
