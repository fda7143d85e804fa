//! `proofline audit`: the audit pack of a tenant for a period.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use clap::{ArgGroup, Args, builder::PossibleValuesParser};
use proofline_proto::v1;
use proofline_util::clock;
use proofline_verifier::{
    Audit, Integrity, controls, describe::grouped, escape, format_rfc3339, frameworks, pack_scope,
};
use proofline_views::{
    Connection,
    lineage::{Window, WindowBound},
    period::Period,
    report::evidence::{AuditFigure, AuditPack, FileVerification},
};

use super::evidence::{audit_file::AuditFile, options::ExportOptions};
use crate::{
    exit::UsageError,
    output::{CommandOutput, table},
};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("when").args(["period", "from", "to"]).multiple(true).required(true), after_help = "\
The pack is a zip file with the evidence, and a CSV file for each table. `proofline-verify` checks both, and writes the \
report; --report does that here. It holds no entry of another tenant. A period that has not ended is covered so far. If a part of the period is not proven \
complete, the pack says which, and the command ends with exit code 4.

For a sample that nobody can steer, the auditor first keeps a checkpoint from after the period, and only then chooses the seed.

Examples:
  proofline audit --period 2026-Q4 --tenant acme --out q4.audit.zip --report q4.html
  proofline audit --period 2026-Q4 --tenant acme --framework soc2 --sample 25 --seed 'tulip 4711' --consistent-with q4.checkpoint --out q4.audit.zip")]
pub(crate) struct AuditArguments {
    /// A quarter, month, half or year, in UTC: 2026-Q4, 2026-10, 2026-H2 or 2026
    #[arg(long, conflicts_with_all = ["from", "to"])]
    period: Option<Period>,
    /// Instead of --period: start at this entry index, or at this time of commit
    #[arg(long, value_name = "INDEX|TIME")]
    from: Option<WindowBound>,
    /// Instead of --period: stop before this entry index or time [default: now]
    #[arg(long, value_name = "INDEX|TIME")]
    to: Option<WindowBound>,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// File to write
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Also write the report, as one HTML page
    #[arg(long, value_name = "HTML")]
    report: Option<PathBuf>,
    /// Root certificates of the timestamp authorities that you trust, in PEM
    #[arg(long, value_name = "FILE")]
    timestamp_roots: Option<PathBuf>,
    /// List the controls of this framework, repeatable [default: all]
    #[arg(long, value_name = "ID", value_delimiter = ',', ignore_case = true, value_parser = PossibleValuesParser::new(frameworks().map(|framework| framework.id)))]
    framework: Vec<String>,
    /// Draw this many of the period's calls, each with its chain from prompt to outcome
    #[arg(long, value_name = "N", requires = "seed")]
    sample: Option<u32>,
    /// Any text that the auditor chose; it determines the sample
    #[arg(long, value_name = "TEXT", requires = "sample")]
    seed: Option<String>,
    /// Include the prompts, arguments and results of the sample; the log records each read
    #[arg(long, requires = "sample")]
    payloads: bool,
    /// Add the table of all calls. The pack then holds every event of the period
    #[arg(long)]
    calls: bool,
    /// A checkpoint, or an earlier pack, that the auditor holds: the pack proves that the log has
    /// only grown since, and draws the sample from the calls that it covers
    #[arg(long, value_name = "CHECKPOINT")]
    consistent_with: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
    /// End with exit code 0 even if a figure is not proven, or a commit time is false
    #[arg(long)]
    allow_incomplete: bool,
    /// Reason for the export: recorded in the log with your identity
    #[arg(long = "reason", value_name = "TEXT", default_value = "")]
    purpose: String,
}

pub(super) async fn run(
    arguments: AuditArguments,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    if arguments.report.as_ref() == Some(&arguments.out) {
        return Err(UsageError("--out and --report name the same file").into());
    }

    let window = arguments.period.map_or(
        Window {
            from: arguments.from,
            to: arguments.to,
            ..Window::default()
        },
        Window::from,
    );
    let mut scope = scope(
        window.tenant_query(&arguments.tenant),
        &arguments.framework,
        arguments.sample.zip(arguments.seed),
    )?;
    if arguments.calls {
        add_calls(&mut scope);
    }

    let options = ExportOptions {
        known_gap: None,
        purpose: arguments.purpose,
        out: arguments.out,
        payloads: arguments.payloads,
        force: arguments.force,
        empty_is_fine: true,
        allow_incomplete: arguments.allow_incomplete,
        consistent_with: arguments.consistent_with,
        report: arguments.report,
        timestamp_roots: arguments.timestamp_roots,
    };
    Ok(export(scope, &options, &connect()?).await?.0)
}

/// Checks the choices for a pack. Without frameworks it has all.
pub(super) fn scope(
    period: v1::TenantQuery,
    chosen: &[String],
    sample: Option<(u32, String)>,
) -> Result<v1::AuditScope> {
    const SEED_BYTES_MAX: usize = 200;
    let size_max = proofline_ledger::limits::SAMPLE_SIZE_MAX;
    if period.from_unix_ns > clock::now_unix_ns() {
        bail!(
            "the period has not begun: it starts at {}",
            format_rfc3339(period.from_unix_ns)
        );
    }

    if let Some((size, seed)) = &sample {
        if !(1..=size_max).contains(&(*size as usize)) {
            bail!("a sample has 1 to {size_max} actions, not {size}");
        }
        if seed.trim().is_empty() || seed.len() > SEED_BYTES_MAX {
            bail!(
                "a sample needs a seed of 1 to {SEED_BYTES_MAX} bytes, which the auditor chooses"
            );
        }
    }

    let controls = controls().filter(|control| {
        chosen.is_empty()
            || chosen
                .iter()
                .any(|id| id.eq_ignore_ascii_case(control.framework()))
    });
    Ok(pack_scope(
        period,
        controls,
        sample.map(|(size, seed)| v1::AuditSample {
            size,
            seed,
            before_index: 0,
        }),
    ))
}

/// Asks for every event, which gives a pack the table of calls.
pub(super) fn add_calls(scope: &mut v1::AuditScope) {
    let kinds = &mut scope.query.get_or_insert_default().kinds;
    kinds.push(v1::EntryKind::Event.into());
    kinds.sort_unstable();
}

/// Writes a pack, and verifies it. Also returns its integrity, which a pack that is not proven
/// complete may still have.
pub(super) async fn export(
    scope: v1::AuditScope,
    options: &ExportOptions,
    connection: &Connection,
) -> Result<(CommandOutput, Integrity)> {
    let mut file = AuditFile::fetch(scope, options, connection).await?;
    file.write(options, connection).await?;

    let name = &file.checked.file;
    let text = match &file.audit {
        Some(audit) => summary(audit, &file, &connection.profile.policy),
        None => format!("{name}: {} bytes\n{}", file.bytes, file.checked.report),
    };

    let figures = file.audit.iter().flat_map(Audit::figures);
    let pack = AuditPack {
        file: name.clone(),
        bytes: file.bytes.into(),
        covered_through_unix_ns: file
            .audit
            .as_ref()
            .and_then(Audit::open_through)
            .map(Into::into),
        not_proven: file.audit.as_ref().map(Audit::unproven).unwrap_or_default(),
        figures: figures
            .map(|figure| AuditFigure {
                name: figure.name,
                value: figure.value.into(),
                detail: figure.detail,
                proven: figure.is_proven,
            })
            .collect(),
        concerns: file.audit.iter().flat_map(Audit::concerns).collect(),
        report: FileVerification::from_report(&file.checked)?,
        held: file.held.status(),
    };
    Ok(file.end(CommandOutput::new(text, pack)))
}

fn summary(audit: &Audit, file: &AuditFile, policy: &Path) -> String {
    let row = |figure: proofline_verifier::Figure| {
        [
            figure.name.to_owned(),
            grouped(figure.value),
            if figure.is_proven { "yes" } else { "NO" }.to_owned(),
            figure.detail,
        ]
    };

    let report = &file.checked.report;
    let notes = report.facts.iter().filter(|fact| {
        ["open", "not proven", "sample", "time", "time in doubt"].contains(&fact.name)
    });
    let notes = notes
        .map(|fact| (fact.name, &fact.value))
        .chain(report.warnings.iter().map(|warning| ("warning", warning)));
    let notes: String = notes
        .map(|(name, text)| format!("{name}: {}\n", escape(text)))
        .collect();

    let concerns: String = audit
        .concerns()
        .iter()
        .map(|line| format!("\n  - {}", escape(line)))
        .collect();

    let renewal = if file.is_policy_current {
        ""
    } else {
        "The profile's trust policy file is out of date. First run: proofline cluster trust-policy \
         --install\n"
    };
    let name = escape(&file.checked.file);
    let policy = policy.canonicalize().unwrap_or_else(|_| policy.to_owned());
    format!(
        "{name}: {} bytes, verified\n{}{concerns}\n\n{}\n{notes}{renewal}To check the pack and write its \
         report: proofline-verify {name} --policy {} --out-dir DIR\n",
        grouped(file.bytes as u64),
        escape(&audit.title()),
        table(
            ["FIGURE", "COUNT", "PROVEN", "DETAILS"],
            audit.figures().into_iter().map(row)
        ),
        escape(&proofline_text::shell::quote(&policy.to_string_lossy()))
    )
}
