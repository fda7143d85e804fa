//! `proofline evidence prove`

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_client::{
    Client, EvidenceExportError, ExportError, IfExists, SessionName, write_file,
};
use proofline_proto::v1;
use proofline_text::text_file::read_evidence;
use proofline_verifier::{
    EntryIndex, FileReport, HeldCheckpoint, SessionPosition, verify, verify_cose_receipt,
};
use proofline_views::{
    Connection,
    report::evidence::{FileVerification, HeldStatus, ProofExport},
};
use prost::Message as _;

use super::verify::exit_of;
use crate::{command::suggestion, exit::Exit, output::CommandOutput};

const ROWS_MAX: u32 = 1_000;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  proofline evidence prove --index 41 --out 41.tlog-proof
  proofline evidence prove --index 41 --dated --out 41.dated-proof
  proofline evidence prove --renew 2026.audit.zip --out 2026.dated-proof
  proofline evidence prove --receipt 41 --out 41.cose-receipt
  proofline evidence prove --session run-42 --tenant acme --position 3 --out step-3.session-proof
  proofline evidence prove --session run-42 --tenant acme --out run-42.session-evidence
  proofline evidence prove --rows collectors --log 0 --out collectors.inherited-rows

A receipt proves only that the log key signed the tree. Verify it with the checkpoint, which has the cosignatures:
  proofline evidence verify 41.cose-receipt --entry 41.entry --consistent-with 41.checkpoint --policy ledger.policy")]
pub(crate) struct ProveArguments {
    /// Prove one entry: writes a .tlog-proof
    #[arg(long, value_name = "N", required_unless_present_any = ["receipt", "session", "rows", "renew"], conflicts_with_all = ["receipt", "session", "rows", "log"])]
    pub(crate) index: Option<u64>,
    /// Prove one entry as a COSE receipt (RFC 9942); also writes the .entry and the .checkpoint
    #[arg(long, value_name = "N", conflicts_with_all = ["session", "rows", "log"])]
    pub(crate) receipt: Option<u64>,
    /// Prove a whole session (.session-evidence), or with --position one entry of it
    /// (.session-proof)
    #[arg(long, value_name = "ID", requires = "tenant")]
    pub(crate) session: Option<String>,
    /// Tenant of the session
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: Option<String>,
    /// Position of the entry in the session, from 0 in each log
    #[arg(long, value_name = "P", requires = "session")]
    pub(crate) position: Option<u64>,
    /// Prove up to 1000 rows of a table that an ended log left to its successor: writes an
    /// .inherited-rows
    #[arg(
        long,
        value_name = "TABLE",
        requires = "log",
        conflicts_with = "session"
    )]
    pub(crate) rows: Option<String>,
    /// Key of the first row, in hex
    #[arg(long, value_name = "HEX", requires = "rows")]
    pub(crate) from_key: Option<String>,
    /// Log that left the rows, or the last log of the session to prove [default: the newest that
    /// has the session]
    #[arg(long, value_name = "N")]
    pub(crate) log: Option<u32>,
    /// Add the timestamps that date the proof: writes a .dated-proof
    #[arg(long, conflicts_with_all = ["receipt", "rows"])]
    pub(crate) dated: bool,
    /// Copy an earlier proof or audit pack into a .dated-proof, with its timestamps and its path to
    /// the end of its log
    #[arg(long, value_name = "FILE", conflicts_with_all = ["index", "receipt", "session", "rows", "log"])]
    pub(crate) renew: Option<PathBuf>,
    /// File to write
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Replace existing files
    #[arg(long)]
    pub(crate) force: bool,
}

pub(crate) async fn run(
    arguments: ProveArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    // Report an unreadable trust policy before fetching anything.
    connection.policy()?;
    let existing = if arguments.force {
        IfExists::Replaced
    } else {
        IfExists::Kept
    };
    if let Some(index) = arguments.receipt {
        return receipt(EntryIndex(index), &arguments.out, existing, connection).await;
    }

    check_free([&*arguments.out], existing)?;
    let mut proof = match &arguments.renew {
        Some(path) => read(path).with_context(|| path.display().to_string())?,
        None => fetch(&arguments, connection).await?,
    };
    if arguments.dated || arguments.renew.is_some() {
        (proof.file, proof.checkpoint) = connection
            .client
            .dated_proof(&connection.policy()?, &proof.file)
            .await?;
    }
    write(proof, &arguments.out, existing, connection).await
}

/// Writes the proof of one entry to a new file.
pub(crate) async fn entry(
    index: u64,
    out: &Path,
    connection: &Connection,
) -> Result<CommandOutput> {
    let proof = fetch_of_entry(index, &connection.client).await?;
    write(proof, out, IfExists::Kept, connection).await
}

async fn write(
    ProofFile { file, checkpoint }: ProofFile,
    out: &Path,
    existing: IfExists,
    connection: &Connection,
) -> Result<CommandOutput> {
    // A file that does not verify is evidence against the ledger, so it is written anyway.
    let name = out.display().to_string();
    let checked = FileReport {
        file: name.clone(),
        report: verify(&file, &connection.policy_for(&checkpoint).await?, None),
    };
    let held = compared(&checked, connection.compare(&checkpoint)).await?;
    write_file(out, &file, existing).with_context(|| out.display().to_string())?;

    let text = format!("{name}: {} bytes\n{}", file.len(), checked.report);
    let export = ProofExport {
        file: name,
        bytes: file.len().into(),
        entry: None,
        checkpoint: None,
        report: FileVerification::from_report(&checked)?,
        held: held.status(),
    };
    Ok(held.end(CommandOutput::new(text, export), &checked))
}

/// The result of comparing a checkpoint with the held one.
pub(crate) enum HeldComparison {
    /// Both belong to the same history.
    Same,
    /// They contradict each other. The file is evidence of that, and is kept.
    Contradicted(anyhow::Error),
    /// The proof itself is invalid, so nothing was compared.
    NotCompared,
}

impl HeldComparison {
    pub(crate) fn status(&self) -> HeldStatus {
        match self {
            Self::Same => HeldStatus::SameLog,
            Self::Contradicted(_) => HeldStatus::Contradicted,
            Self::NotCompared => HeldStatus::NotCompared,
        }
    }

    pub(crate) fn end(self, output: CommandOutput, checked: &FileReport) -> CommandOutput {
        let output = output.with_report(&checked.report);
        match self {
            Self::Contradicted(error) => output.with_error(error),
            Self::Same | Self::NotCompared => {
                output.with_exit(match exit_of(checked.report.integrity()) {
                    Exit::Done if checked.report.exit_code() != 0 => Exit::Undecided,
                    exit => exit,
                })
            }
        }
    }
}

/// Compares the checkpoint of a verified file with the held one.
///
/// # Errors
/// The comparison is undecided.
pub(crate) async fn compared(
    checked: &FileReport,
    comparing: impl Future<Output = Result<()>>,
) -> Result<HeldComparison> {
    if exit_of(checked.report.integrity()) != Exit::Done {
        return Ok(HeldComparison::NotCompared);
    }
    match comparing.await {
        Ok(()) => Ok(HeldComparison::Same),
        Err(error) if Exit::from_error(&error) == Exit::ProvenWrong => {
            Ok(HeldComparison::Contradicted(error))
        }
        Err(error) => Err(error),
    }
}

/// Refuses to overwrite evidence, which may have been shared already, without `--force`.
pub(crate) fn check_free<const N: usize>(files: [&Path; N], existing: IfExists) -> Result<()> {
    match files
        .into_iter()
        .find(|file| existing == IfExists::Kept && file.is_file())
    {
        Some(file) => Err(EvidenceExportError::Exists(file.to_owned()).into()),
        None => Ok(()),
    }
}

/// Writes a receipt, and next to it the entry and the checkpoint.
async fn receipt(
    index: EntryIndex,
    out: &Path,
    existing: IfExists,
    connection: &Connection,
) -> Result<CommandOutput> {
    let entry = out.with_extension("entry");
    let checkpoint = out.with_extension("checkpoint");
    check_free([out, &entry, &checkpoint], existing)?;

    let fetched = connection.client.receipt(index).await?;
    let note = HeldCheckpoint {
        checkpoint: fetched.checkpoint.clone(),
        proof: None,
    };
    let report = verify_cose_receipt(
        &fetched.receipt,
        Some(&fetched.entry),
        &connection.policy_for(&fetched.checkpoint).await?,
        Some(&note),
    );
    let checked = FileReport {
        file: out.display().to_string(),
        report,
    };
    let held = compared(&checked, connection.compare(&fetched.checkpoint)).await?;

    let files = [
        (out, &fetched.receipt),
        (&*entry, &fetched.entry),
        (&*checkpoint, &fetched.checkpoint),
    ];
    for (path, bytes) in files {
        write_file(path, bytes, existing).with_context(|| path.display().to_string())?;
    }

    let text = format!(
        "{}\n{}\n{}: {} bytes\n{}",
        entry.display(),
        checkpoint.display(),
        checked.file,
        fetched.receipt.len(),
        checked.report
    );
    let export = ProofExport {
        file: checked.file.clone(),
        bytes: fetched.receipt.len().into(),
        entry: Some(entry.display().to_string()),
        checkpoint: Some(checkpoint.display().to_string()),
        report: FileVerification::from_report(&checked)?,
        held: held.status(),
    };
    Ok(held.end(CommandOutput::new(text, export), &checked))
}

/// A file, and the checkpoint in it.
struct ProofFile {
    file: Vec<u8>,
    checkpoint: Vec<u8>,
}

fn read(path: &Path) -> Result<ProofFile> {
    let file = read_evidence(path)?;
    let checkpoint = proofline_verifier::checkpoint_in(&file).filter(|note| *note != file);
    let checkpoint = checkpoint.context("not a file of evidence that contains a checkpoint")?;
    Ok(ProofFile { file, checkpoint })
}

async fn fetch(arguments: &ProveArguments, connection: &Connection) -> Result<ProofFile> {
    let client = &connection.client_for(arguments.log).await?;
    if let Some((table, log)) = arguments.rows.clone().zip(arguments.log) {
        let from_key = hex::decode(arguments.from_key.as_deref().unwrap_or_default())
            .context("--from-key is not hex")?;
        let proof = client
            .inherited_rows(&v1::ProveRowsRequest {
                starting_state: false,
                log,
                table,
                from_key,
                page_size: ROWS_MAX,
            })
            .await?;
        if let Some(last) = proof.rows.get(ROWS_MAX as usize - 1) {
            errln!(
                "there may be more rows: continue with --from-key {}00",
                hex::encode(&last.key)
            );
        }
        return Ok(ProofFile {
            file: proof.encode().into_bytes(),
            checkpoint: proof.genesis.checkpoint.into_bytes(),
        });
    }

    if let Some(index) = arguments.index {
        return fetch_of_entry(index, client).await;
    }

    let tenant_id = arguments
        .tenant
        .clone()
        .context("--session needs --tenant")?;
    let session_id = arguments
        .session
        .clone()
        .context("give --index, --receipt or --session")?;
    let session = SessionName {
        tenant_id,
        session_id,
    };

    connection.catch_up().await;
    let fetched = fetch_of_session(&session, arguments.position.map(SessionPosition), client).await;
    suggestion::with_suggestion(fetched, &session, connection).await
}

async fn fetch_of_session(
    session: &SessionName,
    position: Option<SessionPosition>,
    client: &Client,
) -> Result<ProofFile, ExportError> {
    Ok(match position {
        Some(position) => {
            let proof = client.session_proof(session, position).await?;
            ProofFile {
                file: proof.encode_to_vec(),
                checkpoint: proof.checkpoint,
            }
        }
        None => {
            let evidence = client.session_evidence(session).await?;
            ProofFile {
                file: evidence.encode_to_vec(),
                checkpoint: evidence.checkpoint,
            }
        }
    })
}

async fn fetch_of_entry(index: u64, client: &Client) -> Result<ProofFile> {
    let proof = client.tlog_proof(EntryIndex(index)).await?;
    Ok(ProofFile {
        file: proof.encode().into_bytes(),
        checkpoint: proof.checkpoint.into_bytes(),
    })
}
