//! `proofline evidence export`: query results as files that can be verified offline.

use std::{fs, path::PathBuf, process};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proofline_client::{EvidenceExportError, EvidenceRequest, ExportReport, IfExists};
use proofline_proto::v1;
use proofline_util::clock;
use proofline_util::durable::write_export;
use proofline_verifier::{
    AnswerExtent, Control, ControlRules, EntryKey, FileReport, HeldCheckpoint, Integrity,
    verify_evidence,
};
use proofline_views::lineage::SessionSpans;
use proofline_views::{
    Connection,
    lineage::{QueryResult, Window, default_export_scope, walk_of},
    period::Period,
    report::evidence::{EvidenceExport, FileVerification},
};

use super::{
    controls,
    options::ExportOptions,
    prove::{HeldComparison, check_free, compared},
    verify::timestamp_roots,
};
use crate::{
    arguments::{KeyArguments, ScopeArguments},
    command::{query, query_result, suggestion},
    exit::{Exit, NotFoundError, UsageError},
    output::CommandOutput,
    progress,
};

const PAGE_ENTRIES: u32 = 500;

#[derive(Debug, Args)]
#[command(after_help = "\
The command verifies the file as `proofline evidence verify` does. An existing file is replaced only with --force. \
If no entry matches, the command writes nothing and ends with exit code 1, unless you give --empty-is-fine.

Examples:
  proofline evidence export --session run-42 --tenant acme --out run-42.evidence.zip
  proofline evidence export --control SOC2-CC7.2 --tenant acme --period 2026-Q3 --out cc7.audit.zip
  proofline evidence export --window --from 1000 --to 2000 --out window.evidence.zip --consistent-with may.checkpoint")]
pub(crate) struct EvidenceArguments {
    #[command(flatten)]
    pub(crate) keys: KeyArguments,
    /// Export every entry from --from to --to
    #[arg(long, conflicts_with = "control")]
    pub(crate) window: bool,
    /// Export one tenant's evidence for a control, with its tables;
    /// `proofline evidence controls` lists them
    #[arg(long, value_name = "ID")]
    pub(crate) control: Option<String>,
    /// Instead of --from and --to: a quarter, month, half or year, in UTC, such as 2026-Q4
    #[arg(long, conflicts_with_all = ["from", "to"])]
    pub(crate) period: Option<Period>,
    #[command(flatten)]
    pub(crate) reach: ScopeArguments,
    /// File to write
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Include the payloads that the ledger keeps; the log records each read
    #[arg(long)]
    pub(crate) payloads: bool,
    /// Replace an existing file
    #[arg(long)]
    pub(crate) force: bool,
    /// Also write a file without entries, which proves that there are none
    #[arg(long)]
    pub(crate) empty_is_fine: bool,
    /// End with exit code 0 even if the file is incomplete, a figure is not proven, or a commit time
    /// is false
    #[arg(long)]
    pub(crate) allow_incomplete: bool,
    /// Checkpoint that the reader has: the file then also proves that the log has only grown since
    #[arg(long, value_name = "CHECKPOINT")]
    pub(crate) consistent_with: Option<PathBuf>,
    /// Root certificates of the timestamp authorities that you trust, in PEM
    #[arg(long, value_name = "FILE")]
    pub(crate) timestamp_roots: Option<PathBuf>,
}

pub(crate) async fn run(
    arguments: EvidenceArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let EvidenceArguments {
        keys,
        window,
        control,
        period,
        mut reach,
        out,
        payloads,
        force,
        empty_is_fine,
        allow_incomplete,
        consistent_with,
        timestamp_roots,
    } = arguments;
    if let Some(window) = period.map(Window::from) {
        reach.from = window.from;
        reach.to = window.to;
    }
    let options = ExportOptions {
        known_gap: None,
        purpose: reach.purpose.clone(),
        out,
        payloads,
        force,
        empty_is_fine,
        allow_incomplete,
        consistent_with,
        report: None,
        timestamp_roots,
    };

    let control = control.as_deref().map(find).transpose()?;
    let tenant = keys.tenant.as_deref().filter(|tenant| *tenant != "*");
    let walk = match (&control, tenant) {
        (Some(control), Some(tenant)) => {
            let period = Window {
                from: reach.from,
                to: reach.to,
                ..Window::default()
            }
            .tenant_query(tenant);
            return controls::export(control, period, &options, connection).await;
        }
        (Some(control), None) if control.rules == ControlRules::EveryEntry => {
            walk_of(query::from_window(&reach))
        }
        (Some(_), None) => return Err(UsageError("give --tenant, or set PROOFLINE_TENANT").into()),
        (None, _) if window => walk_of(query::from_window(&reach)),
        (None, _) => {
            let mut walk =
                query::from_keys(&keys, &reach, v1::DataLinks::Unspecified, connection).await?;
            if reach.direction.is_none() {
                default_export_scope(walk.question.get_or_insert_default());
            }
            walk
        }
    };
    Ok(export(walk, control, options, connection).await?.0)
}

/// Writes the result of a query to a file, and verifies it. Also returns the file's integrity,
/// which an incomplete result may still have. `control` is one for which every entry of the window
/// is evidence.
pub(crate) async fn export(
    mut walk: v1::WalkQuery,
    control: Option<Control>,
    arguments: ExportOptions,
    connection: &Connection,
) -> Result<(CommandOutput, Integrity)> {
    let given = walk.clone();
    let question = walk.question.take().context("the walk has no query")?;
    let arguments = ExportOptions {
        purpose: proofline_views::names::query_purpose(&question, &arguments.purpose, connection),
        ..arguments
    };
    let mut question = proofline_views::names::query(question, connection).await?;
    let cut_keys = proofline_views::lineage::cut_keys(&question, connection).await?;
    question.starts.extend(cut_keys);
    walk.question = Some(question.clone());
    question.starts.extend(walk.instances.clone());

    let held = arguments.held_checkpoint()?;
    let roots = timestamp_roots(arguments.timestamp_roots.as_deref())?;
    let mut asked = query::in_words(&question, control.as_ref());
    asked.extend(
        arguments
            .known_gap
            .iter()
            .flat_map(|gap| [proofline_verifier::Manifest::KNOWN_GAP, gap]),
    );
    let order = EvidenceRequest {
        consistent_with: held.as_ref().map(|(_, size)| *size),
        ..order(&arguments, asked, &question)?
    };

    let held_before = connection.held_sizes()?;
    let (report, bytes) = exported(walk, &order, connection).await?;
    let ExportReport {
        summary,
        checkpoint,
    } = report;
    if summary.entries == 0 && summary.extent == AnswerExtent::Complete && !arguments.empty_is_fine
    {
        connection.compare_newest(&checkpoint, &held_before).await?;
        let error = nothing(&question, control.as_ref(), &arguments.purpose, connection).await?;
        return Err(error.into());
    }

    let held = held.map(|(checkpoint, _)| HeldCheckpoint {
        checkpoint,
        proof: None,
    });
    let name = order.out.display().to_string();
    let mut sessions = SessionSpans::default();
    let mut report = verify_evidence(
        &bytes,
        &connection
            .policy_for(&checkpoint)
            .await?
            .with_timestamp_roots(roots),
        held.as_ref(),
        &mut |page| page.entries().for_each(|it| sessions.add(it)),
    );
    if arguments.allow_incomplete {
        report.allow_incomplete();
    }
    let checked = FileReport {
        file: name.clone(),
        report,
    };

    // A file with the whole window has the rejections too.
    let mut rejected = None;
    if !question.starts.is_empty() && checked.report.integrity() == Integrity::Verified {
        rejected = sessions.rejected_reports(&summary, connection).await?;
    }

    // Whoever verifies the file later cannot ask the nodes, so no file is written that does not say it.
    if rejected.is_some() && arguments.known_gap.is_none() {
        let again = ExportOptions {
            known_gap: rejected,
            ..arguments
        };
        return Box::pin(export(given, control, again, connection)).await;
    }

    // A file that does not verify is evidence against the ledger, so it is kept.
    write_export(&order.out, &bytes, order.existing, order.payloads.readers())
        .with_context(|| order.out.display().to_string())?;

    // The file and its report are output even if the checkpoint cannot be compared.
    let (held, undecided) = match compared(
        &checked,
        connection.compare_newest(&checkpoint, &held_before),
    )
    .await
    {
        Ok(held) => (held, None),
        Err(error) => (HeldComparison::NotCompared, Some(error)),
    };

    let entries = summary.entries;
    let note = match &control {
        Some(control) => format!(
            "the file has every entry of the window, of all tenants, as evidence for {}\n",
            control.id
        ),
        None => query_result::nothing_found(&summary).to_owned(),
    };
    let mut text = format!("{name}: {} bytes\n{}{note}", bytes.len(), checked.report);
    text.extend(rejected.iter().map(|it| format!("INCOMPLETE: {it}\n")));

    let gap = checked
        .report
        .facts
        .iter()
        .find(|fact| fact.name == "incomplete")
        .map(|fact| fact.value.clone())
        .or(rejected);
    let result = QueryResult {
        other_issuers: Vec::new(),
        summary,
        segments: Vec::new(),
        gap,
        depth_note: None,
        reported_losses: Vec::new(),
    };
    let summary = result.query_summary();
    let exit = query_result::exit_of(summary.completeness);
    let export = EvidenceExport {
        file: name,
        bytes: bytes.len().into(),
        query: order.asked,
        summary,
        report: FileVerification::from_report(&checked)?,
        held: held.status(),
        control_entries: control.map(|_| entries.into()),
    };

    let output = held.end(CommandOutput::new(text, export), &checked);
    let output = match undecided {
        Some(error) => output.with_error(error),
        None if output.exit == Exit::Done && !arguments.allow_incomplete => output.with_exit(exit),
        None => output,
    };
    Ok((output, checked.report.integrity()))
}

fn order(
    arguments: &ExportOptions,
    asked: String,
    question: &v1::LineageQuestion,
) -> Result<EvidenceRequest> {
    Ok(EvidenceRequest {
        asked,
        request: v1::TraceLineageRequest {
            question: Some(question.clone()),
            kind: v1::AccessKind::EvidenceExport.into(),
            purpose: arguments.purpose.clone(),
            page_entries: PAGE_ENTRIES,
        },
        exported_unix_ns: clock::now_unix_ns(),
        consistent_with: None,
        out: arguments.out.clone(),
        payloads: arguments.payloads(),
        existing: arguments.existing(),
    })
}

/// Exports to a temporary file and returns its bytes: an empty export may not be wanted.
async fn exported(
    walk: v1::WalkQuery,
    order: &EvidenceRequest,
    connection: &Connection,
) -> Result<(ExportReport, Vec<u8>)> {
    check_free([&*order.out], order.existing)?;
    let name = order.out.file_name().unwrap_or_default().to_string_lossy();
    let temporary = order
        .out
        .with_file_name(format!(".{name}.{}.new", process::id()));

    let counter = progress::counter("entries");
    let to_temporary = EvidenceRequest {
        out: temporary.clone(),
        existing: IfExists::Replaced,
        ..order.clone()
    };
    let exported = connection
        .client
        .export_walk(connection.policy()?, walk, &to_temporary, |entries| {
            counter.inc(entries)
        })
        .await;
    counter.finish_and_clear();

    let exported = exported.map_err(|error| match error {
        EvidenceExportError::File { source, .. } => EvidenceExportError::File {
            path: order.out.clone(),
            source,
        },
        other => other,
    })?;
    let bytes = fs::read(&temporary);
    fs::remove_file(&temporary).with_context(|| temporary.display().to_string())?;
    Ok((
        exported,
        bytes.with_context(|| temporary.display().to_string())?,
    ))
}

/// Builds the error for an empty export, with a suggestion.
async fn nothing(
    question: &v1::LineageQuestion,
    control: Option<&Control>,
    purpose: &str,
    connection: &Connection,
) -> Result<NotFoundError> {
    let keys: Vec<_> = question
        .starts
        .iter()
        .filter_map(EntryKey::parse)
        .map(|key| key.to_string())
        .collect();
    let what = match control {
        Some(control) => format!("no entry is evidence for control {}", control.id),
        None if keys.is_empty() => "the window has no entries".to_owned(),
        None => format!("no entry carries {}", keys.join(" or ")),
    };

    let reason = suggestion::reason(question, purpose, connection).await?;
    let reason = reason
        .or_else(|| (!keys.is_empty()).then(|| "Check the spelling and the tenant.".to_owned()));
    let hint = reason
        .into_iter()
        .chain(["To prove that there is none, add --empty-is-fine".to_owned()])
        .collect::<Vec<_>>()
        .join(" ");
    Ok(NotFoundError { what, hint })
}

fn find(id: &str) -> Result<Control> {
    match Control::find(id) {
        Some(control) => Ok(control),
        None => bail!("there is no control {id:?}: `proofline evidence controls` lists them"),
    }
}
