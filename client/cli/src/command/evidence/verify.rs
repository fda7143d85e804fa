//! `proofline evidence verify`: the engine of `proofline-verify`, its checks and its exit codes.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_client::{FollowedPolicy, Profile};
use proofline_text::evidence::Evidence;
use proofline_text::text_file::{read_evidence, read_lines};
use proofline_verifier::{
    ConsistencyProof, FileReports, HeldCheckpoint, Integrity, Policy, Report, TimestampRoots,
    verify, verify_cose_receipt,
};
use proofline_views::{self as views, report::evidence::Verification};

use crate::{
    arguments::GlobalOptions,
    exit::{Exit, UsageError},
    identity,
    output::CommandOutput,
};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
                  proofline evidence verify run-42.session-evidence --policy ledger.policy")]
pub(crate) struct VerifyArguments {
    /// Evidence files of any kind
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Trust policy file [default: the profile's]
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
    /// Exact bytes of the entry: a COSE receipt does not contain it
    #[arg(long, value_name = "ENTRY")]
    pub(crate) entry: Option<PathBuf>,
    /// Checkpoint that you kept earlier: proves that the log has only grown since
    #[arg(long, value_name = "CHECKPOINT")]
    pub(crate) consistent_with: Option<PathBuf>,
    /// Consistency proof from that checkpoint to the one in the files
    #[arg(long, value_name = "PROOF", requires = "consistent_with")]
    pub(crate) consistency_proof: Option<PathBuf>,
    /// Root certificates of the timestamp authorities that you trust, in PEM
    #[arg(long, value_name = "FILE")]
    pub(crate) timestamp_roots: Option<PathBuf>,
    /// End with exit code 4 unless an authority or a witness that you trust dates every entry in time
    #[arg(long)]
    pub(crate) require_time: bool,
    /// End with exit code 4 unless each file is proven to hold every entry within its scope
    #[arg(long)]
    pub(crate) require_complete: bool,
    /// End with exit code 0 even if entries are missing, a figure is not proven, or a commit time is
    /// false. An audit pack with an incomplete period still gives 4
    #[arg(long, conflicts_with = "require_complete")]
    pub(crate) allow_incomplete: bool,
}

/// Verifies every file, without network or clock.
pub(super) fn run(arguments: &VerifyArguments, global: &GlobalOptions) -> Result<CommandOutput> {
    let roots = timestamp_roots(arguments.timestamp_roots.as_deref())?;
    let policy = policy(arguments.policy.as_deref(), global)?.with_timestamp_roots(roots);
    let held = held(arguments)?;
    let entry = arguments
        .entry
        .as_ref()
        .map(|path| read_evidence(path).with_context(|| path.display().to_string()))
        .transpose()?;
    let mut reports = FileReports::default();
    for file in &arguments.files {
        let verified = match &entry {
            Some(entry) => read_evidence(file)
                .map(|it| verify_cose_receipt(&it, Some(entry), &policy, held.as_ref())),
            None => Evidence::open(file).map(|it| verify(it.source(), &policy, held.as_ref())),
        };
        let mut report = verified.unwrap_or_else(|error| Report::unreadable(error.to_string()));
        if arguments.require_time {
            report.require_time();
        }
        if arguments.allow_incomplete {
            report.allow_incomplete();
        }
        if arguments.require_complete {
            report.require_complete();
        }
        reports.add(file.to_string_lossy().into_owned(), report);
    }
    // A file that is incomplete is undecided, although its integrity is verified.
    let exit = Some(exit_of(reports.integrity()))
        .filter(|exit| *exit != Exit::Done || reports.exit_code() == 0)
        .unwrap_or(Exit::Undecided);
    let output = CommandOutput::new(reports.to_string(), Verification::from_reports(&reports)?);
    Ok(output.with_report(&reports).with_exit(exit))
}

/// Reads the given trust policy, else the profile's with the changes of nodes and logs that were
/// followed under it.
pub(crate) fn policy(given: Option<&Path>, global: &GlobalOptions) -> Result<Policy> {
    let policy = match (given, &global.profile.clone().or_else(identity::profile)) {
        (Some(path), _) => {
            Policy::parse(&read_lines(path).with_context(|| path.display().to_string())?)
                .with_context(|| path.display().to_string())?
        }
        (None, Some(profile)) => {
            let followed = FollowedPolicy::new(&Profile::load(profile)?, |_| ()).load()?;
            views::connection::held_beside(profile, global.held.clone()).remembered(&followed)?
        }
        (None, None) => {
            return Err(UsageError("no trust policy: give --policy FILE, or a profile").into());
        }
    };
    policy
        .warnings()
        .for_each(|warning| errln!("warning: {warning}"));
    Ok(policy)
}

/// Reads the roots of the timestamp authorities that the reader trusts. Without a file, it trusts
/// none.
pub(crate) fn timestamp_roots(path: Option<&Path>) -> Result<TimestampRoots> {
    let Some(path) = path else {
        return Ok(TimestampRoots::default());
    };
    let file = read_lines(path).with_context(|| path.display().to_string())?;
    TimestampRoots::parse(&file).with_context(|| path.display().to_string())
}

fn held(arguments: &VerifyArguments) -> Result<Option<HeldCheckpoint>> {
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

pub(crate) fn exit_of(integrity: Integrity) -> Exit {
    match integrity {
        Integrity::Verified => Exit::Done,
        Integrity::ProvenWrong => Exit::ProvenWrong,
        Integrity::Undecided => Exit::Undecided,
    }
}
