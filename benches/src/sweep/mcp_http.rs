//! Calls through the relay's proxy to an MCP server over HTTP, with results of several sizes.

use std::time::Instant;

use anyhow::{Result, ensure};
use axum::{Router, http::header::CONTENT_TYPE, routing::post};
use futures::future::try_join_all;
use proofline_cluster::{Binaries, TENANT, Tls};
use prost::bytes::Bytes;
use serde_json::json;
use tokio::net::TcpListener;

use super::relay::rows_of;
use crate::{
    latency::LatencySamples,
    load::BenchOptions,
    relay::{RelayConnection, RunningRelay},
    usage::{peak_mib, total_processor_time},
};

/// The rows in a result, and the number of calls.
const SIZES: [(u64, u32); 4] = [(8, 1_000), (80, 1_000), (8_000, 30), (80_000, 5)];
const CALLS_AT_ONCE: u32 = 32;

pub(super) async fn measure(bench: &BenchOptions) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (mut routes, mut tables, mut responses) = (Router::new(), String::new(), Vec::new());
    for (rows, _) in SIZES {
        let result = json!({ "content": [{ "type": "text", "text": rows_of(rows).to_string() }] });
        let response =
            Bytes::from(json!({ "jsonrpc": "2.0", "id": 1, "result": result }).to_string());
        responses.push(response.clone());

        let answer = async move |_: Bytes| ([(CONTENT_TYPE, "application/json")], response);
        routes = routes.route(&format!("/{rows}"), post(answer));
        let url = format!("http://{}/{rows}", listener.local_addr()?);
        tables += &format!("[[mcp]]\nname = 'shop-{rows}'\ntenant = '{TENANT}'\nurl = '{url}'\n");
    }
    let server = tokio::spawn(axum::serve(listener, routes).into_future());

    let running = bench.cluster(1, Tls::Mutual).await?;
    let relay =
        RunningRelay::start_with(&running, &Binaries::beside_current()?, None, &tables).await?;
    let mut connection = RelayConnection::open(relay.address, &relay.token).await?;

    println!("\nMCP over HTTP: result    median   the relay's CPU  its peak");
    for ((rows, calls), response) in SIZES.into_iter().zip(responses) {
        let mut times = LatencySamples::new();
        let before = total_processor_time(&[relay.process.id()])?;
        for number in 0..calls {
            let began = Instant::now();
            let passed = connection
                .exchange(&format!("/mcp/shop-{rows}"), request(number))
                .await?;
            times.add(began.elapsed(), 1);
            ensure!(
                passed == response,
                "the proxy answered {:.200}",
                String::from_utf8_lossy(&passed)
            );
        }

        let used = total_processor_time(&[relay.process.id()])? - before;
        println!(
            "  {:>16} kB {:>7.1} ms {:>12.1} ms {:>7} MiB",
            response.len() / 1_000,
            times.p50_ms(),
            (used / calls).as_secs_f64() * 1e3,
            peak_mib(relay.process.id())?
        );
    }

    let [.., (rows, _)] = SIZES;
    let call = async |number: u32| {
        let mut connection = RelayConnection::open(relay.address, &relay.token).await?;
        let path = format!("/mcp/shop-{rows}");
        connection.exchange(&path, request(number)).await.map(drop)
    };
    let began = Instant::now();
    try_join_all((0..CALLS_AT_ONCE).map(call)).await?;
    println!(
        "  {CALLS_AT_ONCE} of the largest at once: {:.1?}, {} MiB",
        began.elapsed(),
        peak_mib(relay.process.id())?
    );

    server.abort();
    Ok(())
}

fn request(page: u32) -> Bytes {
    let params = json!({ "name": "export", "arguments": { "page": page } });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    call.to_string().into()
}
