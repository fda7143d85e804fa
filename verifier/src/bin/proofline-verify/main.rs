//! `proofline-verify`: checks files of evidence against a policy file. No network, no clock, no
//! trust in the ledger.

mod arguments;

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser as _;
use proofline_text::evidence::Evidence;
use proofline_text::text_file::{read_evidence, read_lines};
use proofline_util::durable::{IfExists, Readers, write_export};
use proofline_verifier::{
    ConsistencyProof, FileReports, HeldCheckpoint, HtmlReport, Integrity, KeyError, Policy,
    PolicyError, PolicyLineError, Report, TimestampRoots, escape, escape_json, verify,
    verify_cose_receipt,
};

use crate::arguments::{Arguments, OutputFormat};

const USAGE: u8 = 1;
/// The prefix of an HTML report.
const PAGE_BEGIN: &[u8] = b"<!DOCTYPE html>";

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            let is_answer = !error.use_stderr();
            // If printing the error fails, there is nowhere left to report that.
            let _ = error.print();
            return ExitCode::from(if is_answer { 0 } else { USAGE });
        }
    };
    match run(&arguments) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            // Some errors have their cause in their own message.
            let mut causes: Vec<_> = error.chain().map(ToString::to_string).collect();
            causes.dedup_by(|cause, before| before.contains(cause.as_str()));
            eprintln!("proofline-verify: {}", escape(&causes.join(": ")));
            ExitCode::from(exit_code_of(&error))
        }
    }
}

/// A policy that needs a newer verifier leaves the evidence undecided; everything else wrong with
/// the arguments is usage.
fn exit_code_of(error: &anyhow::Error) -> u8 {
    match error.downcast_ref::<PolicyError>() {
        Some(PolicyError::Line {
            source: PolicyLineError::Key(KeyError::UnsupportedType(_)),
            ..
        }) => Integrity::Undecided.exit_code(),
        Some(_) | None => USAGE,
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<u8> {
    let policy = read_lines(&arguments.policy)
        .with_context(|| format!("policy {}", arguments.policy.display()))?;
    let policy =
        Policy::parse(&policy).with_context(|| format!("policy {}", arguments.policy.display()))?;
    policy
        .warnings()
        .try_for_each(|warning| writeln!(io::stderr(), "warning: {warning}"))?;
    let policy = match &arguments.timestamp_roots {
        Some(path) => policy.with_timestamp_roots(
            timestamp_roots(path).with_context(|| path.display().to_string())?,
        ),
        None => policy,
    };

    let held = held_checkpoint(arguments)?;
    if let Some(path) = &arguments.report {
        check_replaceable(path)?;
    }
    if let Some(directory) = &arguments.out_dir {
        anyhow::ensure!(
            arguments.files.len() == 1,
            "--out-dir takes one file of evidence"
        );
        create_empty(directory).with_context(|| directory.display().to_string())?;
    }
    let entry = arguments
        .entry
        .as_deref()
        .map(|path| read_evidence(path).with_context(|| path.display().to_string()))
        .transpose()?;

    let mut output = io::BufWriter::new(io::stdout().lock());
    let reports = print(
        &mut output,
        arguments,
        &policy,
        &ExtraInputs { entry, held },
    )
    .and_then(|reports| output.flush().map(|()| reports));
    Ok(reports.context("cannot write")?.exit_code())
}

/// Optional inputs that accompany the evidence files.
struct ExtraInputs {
    entry: Option<Vec<u8>>,
    held: Option<HeldCheckpoint>,
}

/// Verifies the files in order. Text output streams each report and ends with a summary; JSON
/// output is one document.
fn print(
    output: &mut impl io::Write,
    arguments: &Arguments,
    policy: &Policy,
    extra: &ExtraInputs,
) -> io::Result<FileReports> {
    let held = extra.held.as_ref();
    let mut reports = FileReports::default();
    let mut page = HtmlReport::default();
    let is_brief = io::stdout().is_terminal() && !arguments.details;

    for file in &arguments.files {
        let name = file.to_string_lossy().into_owned();
        let verified = match &extra.entry {
            Some(entry) => read_evidence(file)
                .map(|file| verify_cose_receipt(&file, Some(entry), policy, held)),
            None => match (Evidence::open(file), &arguments.out_dir) {
                (Ok(file), _) if arguments.report.is_some() => {
                    Ok(page.verify(&name, file.source(), policy, held))
                }
                (Ok(file), Some(directory)) => {
                    let (report, files) = HtmlReport::unpack(&name, file.source(), policy, held);
                    write_all(directory, files, readers_of([&report]))?;
                    Ok(report)
                }
                (file, _) => file.map(|file| verify(file.source(), policy, held)),
            },
        };
        let mut report = verified.unwrap_or_else(|error| {
            let report = Report::unreadable(error.to_string());
            page.refuse(&name, &report);
            report
        });

        if arguments.require_time {
            report.require_time();
        }
        if arguments.allow_incomplete {
            report.allow_incomplete();
        }
        if arguments.require_complete {
            report.require_complete();
        }
        let report = reports.add(name, report);
        match arguments.output {
            OutputFormat::Human if is_brief => write!(output, "{report:#}")?,
            OutputFormat::Human => write!(output, "{report}")?,
            OutputFormat::Json => (),
        }
    }

    match arguments.output {
        OutputFormat::Human => write!(output, "{}", reports.summary())?,
        OutputFormat::Json => writeln!(
            output,
            "{}",
            escape_json(&serde_json::to_string_pretty(&reports.to_json())?)
        )?,
    }

    if let (Some(path), Some(page)) = (&arguments.report, page.render()) {
        let readers = readers_of(reports.files().iter().map(|file| &file.report));
        write_export(path, page.as_bytes(), IfExists::Replaced, readers)?;
    }
    Ok(reports)
}

/// A directory with other files in it could pass them off as verified.
fn create_empty(directory: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(directory)?;
    anyhow::ensure!(
        fs::read_dir(directory)?.next().is_none(),
        "the directory is not empty"
    );
    Ok(())
}

fn write_all(directory: &Path, files: Vec<(String, Vec<u8>)>, readers: Readers) -> io::Result<()> {
    for (name, content) in files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        write_export(&path, &content, IfExists::Replaced, readers)?;
    }
    Ok(())
}

/// What is made of a file with payloads shows their content, so it is private.
fn readers_of<'a>(reports: impl IntoIterator<Item = &'a Report>) -> Readers {
    if reports.into_iter().any(Report::has_payloads) {
        Readers::Owner
    } else {
        Readers::Default
    }
}

fn timestamp_roots(path: &Path) -> anyhow::Result<TimestampRoots> {
    Ok(TimestampRoots::parse(&read_lines(path)?)?)
}

/// Refuses to overwrite a file that is not a report, because it may be the evidence.
fn check_replaceable(path: &Path) -> anyhow::Result<()> {
    if !path.is_file() {
        return Ok(());
    }
    let mut begin = Vec::new();
    File::open(path)?
        .take(PAGE_BEGIN.len() as u64)
        .read_to_end(&mut begin)?;
    anyhow::ensure!(
        begin.is_empty() || begin == PAGE_BEGIN,
        "{} exists and is not a report, so it was not replaced",
        path.display()
    );
    Ok(())
}

fn held_checkpoint(arguments: &Arguments) -> anyhow::Result<Option<HeldCheckpoint>> {
    let Some(path) = &arguments.consistent_with else {
        return Ok(None);
    };
    let file = read_evidence(path).with_context(|| path.display().to_string())?;
    let checkpoint = proofline_verifier::checkpoint_in(&file).unwrap_or(file);
    let proof = match &arguments.consistency_proof {
        Some(path) => {
            let text = read_evidence(path).with_context(|| path.display().to_string())?;
            Some(ConsistencyProof::parse(&text).with_context(|| path.display().to_string())?)
        }
        None => None,
    };
    Ok(Some(HeldCheckpoint { checkpoint, proof }))
}
