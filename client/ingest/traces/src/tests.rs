mod brief;
mod documentation;
mod forms;
mod live;
mod order;
mod rules;

use std::{fs, path::PathBuf};

use brief::brief;

use crate::{
    InputPosition, KnownIdentity, Pseudonyms, TraceAssembler, TraceEvents, TraceSource, read_json,
};

fn source() -> TraceSource {
    TraceSource {
        tenant_id: "acme".to_owned(),
        issuer: "https://idp.example".to_owned(),
        vantage: proofline_proto::v1::Vantage::SelfReported,
        pseudonyms: Pseudonyms::AsGiven,
        tools: include_str!("fixtures/kinds/pay.toml").parse().unwrap(),
        own: KnownIdentity::default(),
    }
}

/// Maps documents, one after the other, as one input.
fn map_by<'a>(
    source: &TraceSource,
    documents: impl IntoIterator<Item = &'a str>,
) -> Vec<TraceEvents> {
    let mut traces = TraceAssembler::default();
    for (text, line) in documents.into_iter().zip(1..) {
        for span in read_json(text, InputPosition { file: 0, line })
            .unwrap()
            .spans
        {
            traces.push(span);
        }
    }
    traces
        .take_all()
        .into_iter()
        .map(|trace| source.map(trace))
        .collect()
}

fn map<'a>(documents: impl IntoIterator<Item = &'a str>) -> Vec<TraceEvents> {
    map_by(&source(), documents)
}

/// A small input for each kind of thing that files get wrong or say in their own way.
fn kinds() -> Vec<PathBuf> {
    let directory =
        PathBuf::from(std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("src/fixtures/kinds");
    let files = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = files
        .filter(|path| {
            path.extension()
                .is_some_and(|it| it == "json" || it == "jsonl")
        })
        .collect();
    files.sort();
    files
}

#[test]
fn every_input_maps_correctly_in_either_order() {
    let mut shown = String::new();
    for path in kinds() {
        let text = fs::read_to_string(&path).unwrap();
        let documents: Vec<&str> = if path.extension().unwrap() == "json" {
            vec![&text]
        } else {
            text.lines().collect()
        };
        let told = |events: Vec<TraceEvents>| -> String { events.iter().map(brief).collect() };
        let forward = told(map(documents.iter().copied()));
        assert_eq!(
            forward,
            told(map(documents.iter().rev().copied())),
            "{}",
            path.display()
        );
        shown.push_str(&format!(
            "# {}\n{forward}\n",
            path.file_stem().unwrap().to_string_lossy()
        ));
    }
    insta::assert_snapshot!(shown);
}
