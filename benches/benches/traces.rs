//! The throughput of mapping agent traces to events, on one core.
#![allow(clippy::unwrap_used)]

use std::{fs::File, hint::black_box, io::Read as _};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use flate2::read::GzDecoder;
use proofline_traces::{
    InputPosition, KnownIdentity, Pseudonyms, ToolMap, TraceAssembler, TraceSource, read_json,
};

/// Runs of a real agent, a request of OTLP/JSON a line.
fn lines() -> Vec<String> {
    let path = proofline_cluster::recordings::airline_runs().unwrap();
    let mut text = String::new();
    GzDecoder::new(File::open(path).unwrap())
        .read_to_string(&mut text)
        .unwrap();
    text.lines().map(str::to_owned).collect()
}

fn read(lines: &[String]) -> TraceAssembler {
    let mut traces = TraceAssembler::default();
    for (line, number) in lines.iter().zip(1..) {
        for span in read_json(
            line,
            InputPosition {
                file: 0,
                line: number,
            },
        )
        .unwrap()
        .spans
        {
            traces.push(span);
        }
    }
    traces
}

fn importing(criterion: &mut Criterion) {
    let lines = lines();
    let source = |tools: &str| TraceSource {
        tenant_id: "acme".to_owned(),
        issuer: "https://idp.acme.example".to_owned(),
        vantage: proofline_proto::v1::Vantage::SelfReported,
        pseudonyms: Pseudonyms::Keyed(Box::new([1; 32])),
        tools: tools.parse::<ToolMap>().unwrap(),
        own: KnownIdentity::default(),
    };
    let spans: usize = read(&lines)
        .take_all()
        .iter()
        .map(proofline_traces::Trace::len)
        .sum();
    let mut group = criterion.benchmark_group(format!("{spans} spans of an agent"));
    group
        .throughput(Throughput::Elements(spans as u64))
        .sample_size(20);
    for (name, tools) in [
        ("to events", ""),
        (
            "to events, with what the tools do",
            include_str!("../../client/rules/airline-tools.toml"),
        ),
    ] {
        let source = source(tools);
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                let events = read(&lines)
                    .take_all()
                    .into_iter()
                    .map(|trace| source.map(trace).events.len());
                black_box(events.sum::<usize>())
            });
        });
    }
    group.finish();
}

criterion_group!(benches, importing);
criterion_main!(benches);
