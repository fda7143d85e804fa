//! `proofline payload`

mod erasure;
pub(crate) mod hold;
mod person;
pub(crate) mod retention;
mod status;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use proofline_client::{PayloadRead, SessionName, commit_to};
use proofline_proto::{content::DroppedPayload, v1};
use proofline_verifier::{EntryIndex, LogEntry, escape};
use proofline_views::{
    Connection, Proto,
    report::ingest::{PayloadCommitment, PayloadDownload, PayloadUpload, PayloadUploads},
};

use crate::{
    exit::{Exit, UsageError},
    output::{CommandOutput, table},
    payload_record::PayloadRecord,
};

#[derive(Debug, Subcommand)]
pub(crate) enum PayloadCommand {
    /// Make the commitment that an event carries, and keep content and salt in a file; works
    /// offline
    #[command(after_help = "Example:\n  \
                      proofline payload commit prompt.txt --name prompt --keep \
                      run-42.payloads.jsonl\n\n\
                      The printed JSON goes into the `payloads` list of an event. Without the kept \
                      file, the digest cannot be checked.")]
    Commit(CommitArguments),
    /// Upload payloads that a collector's events commit to: the ledger then controls reading and
    /// erasure
    #[command(after_help = "Examples:\n  \
                      proofline payload put run-42.payloads.jsonl --index 41 --collector \
                      gateway\n  \
                      proofline payload put payloads/run-42.jsonl --session run-42 --tenant acme \
                      --collector gateway\n\n\
                      The files are those of `payload commit --keep` and of `event import otlp \
                      --payloads`. --session finds the entries by the\n\
                      digests, which needs the role AUDITOR.")]
    Put(PutArguments),
    /// Read a payload, verify it against its entry, and write it to a file; the log records the
    /// read
    #[command(after_help = "Example:\n  \
                      proofline payload get 41 --name prompt --out prompt.txt --reason case-7")]
    Get(GetArguments),
    /// Destroy the payloads of a person, a session or an entry on every node, for good; takes two
    /// registrars
    Erase(erasure::EraseArguments),
    /// Withdraw an erasure that waits for a hold; takes two registrars
    Withdraw(erasure::WithdrawArguments),
    /// Show whether the payloads of a person, a session or an entry are erased on each node; exit
    /// code 7 until they are
    #[command(after_help = "Examples:\n  \
                      proofline payload status --issuer https://idp.acme.example --person 00u1 \
                      --tenant acme\n  \
                      proofline payload status --entry 41 --tenant acme\n  \
                      proofline payload status --person c42 --list --out c42.json --tenant acme")]
    Status(status::StatusArguments),
    /// Protect payloads from erasure: legal holds
    #[command(subcommand)]
    Hold(hold::HoldCommand),
    /// Set and show how long payloads are kept
    #[command(subcommand)]
    Retention(retention::RetentionCommand),
}

#[derive(Debug, Args)]
pub(crate) struct CommitArguments {
    /// File with the content, at most 1 MiB
    file: PathBuf,
    /// Name of the payload. Transcripts show `prompt` on a prompt's event,
    /// `gen_ai.tool.call.arguments` on a call, and `gen_ai.tool.call.result` on an outcome
    #[arg(long)]
    name: String,
    /// Media type
    #[arg(long, value_name = "TYPE", default_value = "application/octet-stream")]
    media_type: String,
    /// Person whose data it is: issuer, a space, subject [default: the person of the event]
    #[arg(long = "person", value_name = "\"ISSUER SUBJECT\"")]
    subject: Option<String>,
    /// File to which content and salt are appended, as a JSON line
    #[arg(long, value_name = "FILE")]
    keep: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct PutArguments {
    /// Files that `payload commit --keep` or `event import otlp --payloads` wrote
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Entry index of the event that commits to all of them
    #[arg(
        long,
        value_name = "N",
        required_unless_present = "session",
        conflicts_with = "session"
    )]
    index: Option<u64>,
    /// Session whose entries commit to them
    #[arg(long, value_name = "ID", requires = "tenant")]
    session: Option<String>,
    /// Tenant of the session
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: Option<String>,
    /// Collector that sent the events
    #[arg(long, env = "PROOFLINE_COLLECTOR")]
    collector: String,
}

#[derive(Debug, Args)]
pub(crate) struct GetArguments {
    /// Entry index of the event
    index: u64,
    /// Name of the payload, if the event has several
    #[arg(long)]
    name: Option<String>,
    /// New file for the payload
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Reason for the read: recorded in the log with your identity
    #[arg(long = "reason", value_name = "TEXT", default_value = "")]
    purpose: String,
}

pub(super) async fn run(
    command: PayloadCommand,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        PayloadCommand::Commit(arguments) => commit(&arguments),
        PayloadCommand::Put(arguments) => put(arguments, &connect()?).await,
        PayloadCommand::Get(arguments) => get(&arguments, &connect()?).await,
        PayloadCommand::Erase(arguments) => erasure::erase(arguments, &connect()?).await,
        PayloadCommand::Withdraw(arguments) => erasure::withdraw(arguments, &connect()?).await,
        PayloadCommand::Status(arguments) => status::run(arguments, &connect()?).await,
        PayloadCommand::Hold(arguments) => hold::run(arguments, &connect()?).await,
        PayloadCommand::Retention(arguments) => retention::run(arguments, &connect()?).await,
    }
}

fn commit(arguments: &CommitArguments) -> Result<CommandOutput> {
    let content =
        fs::read(&arguments.file).with_context(|| arguments.file.display().to_string())?;
    let mut salt = [0; 32];
    getrandom::fill(&mut salt)
        .map_err(|error| anyhow::anyhow!("the system has no random numbers: {error}"))?;

    let mut commitment = commit_to(&arguments.name, &arguments.media_type, &salt, &content);
    if let Some(subject) = &arguments.subject {
        if !subject.contains(' ') {
            return Err(UsageError("--person needs the issuer, a space, and the subject").into());
        }
        commitment.key_ref = format!("subject:{subject}");
    }

    let kept = PayloadRecord {
        digest: commitment.digest.clone(),
        salt: salt.to_vec(),
        content,
    };
    kept.append(&arguments.keep, &arguments.name)?;

    let commitment = Proto(commitment);
    let text = format!("{}\n", serde_json::to_string(&commitment)?);
    Ok(CommandOutput::new(text, PayloadCommitment { commitment }))
}

async fn put(arguments: PutArguments, connection: &Connection) -> Result<CommandOutput> {
    let mut kept = Vec::new();
    for file in &arguments.files {
        kept.extend(PayloadRecord::read_all(file)?);
    }
    let indexes = match (&arguments.session, &arguments.tenant) {
        (Some(session), Some(tenant)) => committed_in(session, tenant, connection).await?,
        _ => BTreeMap::new(),
    };

    let mut uploads = Vec::new();
    let mut rows = Vec::new();
    for PayloadRecord {
        digest,
        salt,
        content,
    } in kept
    {
        let index = arguments.index.or_else(|| indexes.get(&digest).copied());
        let index = index.with_context(|| {
            format!(
                "no published entry of the session commits to {}",
                hex::encode(&digest)
            )
        })?;
        let bytes = content.len();

        let request = v1::PutPayloadRequest {
            collector_id: arguments.collector.clone(),
            index,
            digest: digest.clone(),
            salt,
            content,
        };
        let response = connection.client.put_payload(request).await?;

        let on = format!("{} of {} voters", response.voters_holding, response.voters);
        uploads.push(PayloadUpload {
            index: index.into(),
            digest: hex::encode(&digest),
            voters_holding: response.voters_holding,
            voters: response.voters,
        });
        rows.push([
            index.to_string(),
            hex::encode(&digest),
            bytes.to_string(),
            on,
        ]);
    }

    let text = table(["ENTRY", "DIGEST", "BYTES", "ON DISK AT"], rows);
    Ok(CommandOutput::new(
        text,
        PayloadUploads { payloads: uploads },
    ))
}

/// Finds which entry of a session commits to which digest.
async fn committed_in(
    session: &str,
    tenant: &str,
    connection: &Connection,
) -> Result<BTreeMap<Vec<u8>, u64>> {
    let name = SessionName {
        tenant_id: tenant.to_owned(),
        session_id: session.to_owned(),
    };
    // The events may have been appended just now.
    connection.client.all_published().await?;
    let members = connection.client.session(&name).await?.members;
    let mut found = BTreeMap::new();
    for member in members {
        let entry = LogEntry::parse(&member.entry)?;
        for commitment in entry.event.iter().flat_map(|event| &event.payloads) {
            found.insert(commitment.digest.clone(), entry.index.0);
        }
    }
    Ok(found)
}

async fn get(arguments: &GetArguments, connection: &Connection) -> Result<CommandOutput> {
    let index = EntryIndex(arguments.index);
    let entry = LogEntry::parse_at(&connection.client.entry(index).await?, index)?;
    let purpose = proofline_views::names::free_text(
        entry.event.as_ref().map_or("", |event| &event.tenant_id),
        &arguments.purpose,
        connection,
    );

    let commitments = entry.event.map(|event| event.payloads).unwrap_or_default();
    if commitments.is_empty() {
        bail!("entry {index} commits to no payload");
    }
    let is_wanted = |commitment: &&v1::Commitment| {
        arguments
            .name
            .as_ref()
            .is_none_or(|name| *name == commitment.name)
    };
    let wanted: Vec<_> = commitments.iter().filter(is_wanted).collect();
    let [commitment] = wanted[..] else {
        let names: Vec<_> = commitments
            .iter()
            .map(|commitment| escape(&commitment.name))
            .collect();
        bail!(
            "entry {index} commits to {} payloads: {}; choose one with --name",
            names.len(),
            names.join(", ")
        );
    };

    match connection
        .client
        .payload(index, commitment, &purpose)
        .await?
    {
        PayloadRead::Given { content, .. } => {
            write_new(&arguments.out, &content)?;
            let text = format!(
                "{}: {} bytes, as entry {index} commits to\n",
                arguments.out.display(),
                content.len()
            );
            let written = PayloadDownload::Written {
                index: index.into(),
                bytes: content.len().into(),
            };
            Ok(CommandOutput::new(text, written))
        }
        PayloadRead::Erased { by } => {
            let erased = PayloadDownload::Erased {
                index: index.into(),
                erased_by: by.into(),
            };
            Ok(
                CommandOutput::new(format!("payload erased at index {by}\n"), erased)
                    .with_exit(Exit::Failed),
            )
        }
        PayloadRead::NotHeld(reason) => {
            let text = match DroppedPayload::from_commitment(commitment) {
                Some(dropped) => format!(
                    "the collector dropped the payload of {} bytes ({})\n",
                    dropped.bytes,
                    dropped.reason.name()
                ),
                None => format!(
                    "the ledger does not have the payload ({})\n",
                    reason.as_str()
                ),
            };
            let not_held = PayloadDownload::NotHeld {
                index: index.into(),
                not_held: reason.as_str(),
            };
            Ok(CommandOutput::new(text, not_held).with_exit(Exit::Failed))
        }
    }
}

fn write_new(path: &Path, content: &[u8]) -> Result<()> {
    let write = || {
        File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?
            .write_all(content)
    };
    write().with_context(|| path.display().to_string())
}
