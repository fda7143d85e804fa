//! Sends spans to the relay as SDKs do. The ledger is unreachable, so that only the relay's own
//! work is measured.

use std::{net::SocketAddr, time::Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value},
    trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData},
};
use prost::{Message as _, bytes::Bytes};
use tokio::net::TcpStream;

use crate::{
    latency::{LatencySamples, Row},
    load::BenchOptions,
};

/// Spans in a request, as the SDKs send them by default.
const SPANS: usize = 512;
const SENDERS: usize = 4;
/// Stands for the trace until a batch is sent.
const MARK: [u8; 16] = *b"the trace's id..";

pub(crate) async fn measure(bench: &BenchOptions, address: SocketAddr, token: &str) -> Result<Row> {
    let span = bench.span();
    let senders = (0..SENDERS).map(async |sender| {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (mut requests, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let driving = tokio::spawn(connection);
        let (template, mut tally) = (batch().encode_to_vec(), LatencySamples::new());
        let places: Vec<_> = template
            .windows(MARK.len())
            .enumerate()
            .filter(|(_, part)| *part == MARK)
            .map(|(at, _)| at)
            .collect();
        for number in 1_u64.. {
            let mut body = template.clone();
            let trace = [(sender as u64).to_be_bytes(), number.to_be_bytes()].concat();
            for at in &places {
                body.splice(*at..at + MARK.len(), trace.iter().copied());
            }
            let request =
                Request::post(format!("/otlp/{token}/v1/traces")).header(header::HOST, "localhost");
            let sent = Instant::now();
            let answer = requests
                .send_request(request.body(Full::<Bytes>::from(body))?)
                .await?;
            ensure!(
                answer.status().is_success(),
                "the relay refused spans: {}",
                answer.status()
            );
            answer.into_body().collect().await?;
            let now = Instant::now();
            if now >= span.to {
                break;
            }
            if now >= span.from {
                tally.add(now - sent, SPANS as u64);
            }
        }
        driving.abort();
        Ok::<_, anyhow::Error>(tally)
    });
    let mut total = LatencySamples::new();
    for tally in try_join_all(senders).await? {
        total.merge(&tally);
    }
    Ok(Row {
        note: "spans on the relay's disk".to_owned(),
        ..total.row(0, SPANS, SENDERS, bench.over)
    })
}

/// An agent that calls tools and a model in turns.
fn batch() -> TracesData {
    let text = |text: &str| {
        Some(AnyValue {
            value: Some(any_value::Value::StringValue(text.to_owned())),
        })
    };
    let attributes = |of: &[(&str, &str)]| {
        of.iter()
            .map(|(key, value)| KeyValue {
                key: (*key).to_owned(),
                value: text(value),
                ..Default::default()
            })
            .collect()
    };
    let span = |number: usize| {
        let attributes = match number {
            0 => attributes(&[
                ("gen_ai.operation.name", "invoke_agent"),
                ("gen_ai.agent.name", "payer"),
            ]),
            _ if number.is_multiple_of(2) => attributes(&[
                ("gen_ai.operation.name", "execute_tool"),
                ("gen_ai.tool.name", "look_up"),
                ("gen_ai.tool.call.id", "call-1"),
                (
                    "gen_ai.tool.call.arguments",
                    r#"{"booking": "B1", "with": ["nights", "price"]}"#,
                ),
                ("gen_ai.tool.call.result", r#"{"nights": 2, "price": 180}"#),
            ]),
            _ => attributes(&[
                ("gen_ai.operation.name", "chat"),
                ("gen_ai.provider.name", "example"),
                ("gen_ai.request.model", "small"),
                ("gen_ai.response.id", "response-1"),
            ]),
        };
        let id = |number: usize| (number as u64 + 1).to_be_bytes().to_vec();
        Span {
            trace_id: MARK.to_vec(),
            span_id: id(number),
            parent_span_id: if number == 0 { Vec::new() } else { id(0) },
            name: "step".to_owned(),
            start_time_unix_nano: 1_790_000_000_000_000_000,
            end_time_unix_nano: 1_790_000_001_000_000_000,
            attributes,
            ..Default::default()
        }
    };
    let scope_spans = vec![ScopeSpans {
        spans: (0..SPANS).map(span).collect(),
        ..Default::default()
    }];
    TracesData {
        resource_spans: vec![ResourceSpans {
            scope_spans,
            ..Default::default()
        }],
    }
}
