//! `proofline event import otlp --dry-run` as people call it: on files of every form, and on traces
//! that real frameworks write.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod acceptance;
mod audit_logs;

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use flate2::{Compression, write::GzEncoder};
use serde_json::Value;
use tempfile::TempDir;

fn repository() -> PathBuf {
    Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../..")
}

/// The output of a dry run.
struct DryRunOutput {
    code: Option<i32>,
    events: Vec<Value>,
    err: String,
}

impl From<Output> for DryRunOutput {
    fn from(output: Output) -> Self {
        let events = String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        Self {
            code: output.status.code(),
            events,
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

fn command(files: &[&Path]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_proofline"));
    // Nothing but the files: no profile, no collector, no key.
    command
        .env_clear()
        .args([
            "event",
            "import",
            "otlp",
            "--dry-run",
            "--subjects",
            "as-given",
        ])
        .args(files);
    command
}

fn dry_run(files: &[&Path]) -> DryRunOutput {
    command(files).output().unwrap().into()
}

struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.0.path().join(name);
        fs::write(&path, bytes).unwrap();
        path
    }
}

fn agents() -> String {
    fs::read_to_string(repository().join("client/ingest/traces/src/fixtures/agents.jsonl")).unwrap()
}

fn sorted(mut events: Vec<Value>) -> Vec<String> {
    events.sort_by_key(|event| event["event_id"].to_string());
    events.iter().map(ToString::to_string).collect()
}

#[test]
fn every_file_format_imports_the_same() {
    let files = Files::new();
    let text = agents();
    let clean = dry_run(&[&files.write("clean.jsonl", &text)]);
    assert_eq!(
        (clean.code, clean.events.len()),
        (Some(0), 16),
        "{}",
        clean.err
    );
    let clean = sorted(clean.events);
    let lines: Vec<&str> = text.lines().collect();
    let values: Vec<Value> = lines
        .iter()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(text.as_bytes()).unwrap();
    let utf16: Vec<u8> = "\u{feff}"
        .encode_utf16()
        .chain(text.encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    let each_after_its_length = lines.iter().flat_map(|line| {
        [
            &u32::try_from(line.len()).unwrap().to_be_bytes(),
            line.as_bytes(),
        ]
        .concat()
    });
    for (name, bytes) in [
        ("mark.jsonl", format!("\u{feff}{text}").into_bytes()),
        ("windows.jsonl", text.replace('\n', "\r\n\r\n").into_bytes()),
        ("utf-16.jsonl", utf16),
        ("gzip.jsonl.gz", gzip.finish().unwrap()),
        (
            "list.json",
            Value::from(values.clone()).to_string().into_bytes(),
        ),
        (
            "pretty.json",
            serde_json::to_string_pretty(&values).unwrap().into_bytes(),
        ),
        ("one-after-the-other.json", lines.concat().into_bytes()),
        ("lengths.bin", each_after_its_length.collect()),
    ] {
        let said = dry_run(&[&files.write(name, bytes)]);
        assert_eq!(said.code, Some(0), "{name}: {}", said.err);
        assert_eq!(sorted(said.events), clean, "{name}");
    }
    // A trace that a rotated file cuts in two is one trace, whichever file comes first.
    let halves = [
        files.write("1.jsonl", lines[..2].join("\n")),
        files.write("2.jsonl", lines[2..].join("\n")),
    ];
    for order in [[&*halves[0], &*halves[1]], [&*halves[1], &*halves[0]]] {
        assert_eq!(sorted(dry_run(&order).events), clean);
    }
    let mut piped = command(&[Path::new("-")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    piped
        .stdin
        .take()
        .unwrap()
        .write_all(text.as_bytes())
        .unwrap();
    assert_eq!(
        sorted(DryRunOutput::from(piped.wait_with_output().unwrap()).events),
        clean,
        "standard input"
    );
}

#[test]
fn unreadable_input_is_reported_and_skipped() {
    let files = Files::new();
    let text = agents();
    let whole = dry_run(&[&files.write("whole.jsonl", &text)]);
    let lines: Vec<&str> = text.lines().collect();
    let broken = [
        lines[0],
        &lines[1][..400],
        lines[2],
        "not telemetry",
        lines[3],
    ]
    .join("\n");
    let said = dry_run(&[&files.write("broken.jsonl", broken)]);
    assert_eq!(said.code, Some(1));
    for named in [
        "broken.jsonl:2: its line ends in the middle",
        "broken.jsonl:4: it is no JSON object: \"not telemetry\"",
    ] {
        assert!(said.err.contains(named), "{named}: {}", said.err);
    }
    assert_eq!(
        said.events.len(),
        whole.events.len() - 6,
        "what the second line had is missing, and no more"
    );
    for (name, bytes, named) in [
        (
            "metrics.json",
            br#"{"resourceMetrics":[{"scopeMetrics":[]}]}"#.as_slice(),
            "there is no trace in it: it has metrics",
        ),
        (
            "other.json",
            br#"{"user":"ada","total":5}"#,
            "it has no resourceSpans; it has user, total",
        ),
        ("empty.jsonl", b"", "there is no trace in it: it is empty"),
        (
            "traces.zip",
            b"PK\x03\x04....",
            "this is a ZIP archive: unpack it first",
        ),
        (
            "text.txt",
            b"hello\nworld\n",
            "it is no JSON object: \"hello\"",
        ),
    ] {
        let said = dry_run(&[&files.write(name, bytes)]);
        assert_eq!((said.code, said.events.len()), (Some(1), 0), "{name}");
        assert!(said.err.contains(named), "{name}: {}", said.err);
    }
    let missing = dry_run(&[Path::new("/nowhere/traces.jsonl")]);
    assert!(
        missing.code == Some(1) && missing.err.contains("/nowhere/traces.jsonl"),
        "{}",
        missing.err
    );
}
