//! `proofline log tail --out`: from one trusted checkpoint to the next.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use indicatif::ProgressBar;
use proofline_client::{HeldError, ProvenReader, Reason};
use proofline_ocsf::{OcsfEntry, UnknownEntry};
use proofline_proto::{logs, v1};
use proofline_verifier::{
    Checkpoint, EntryIndex, LogEntry, LogHash, TreeHash as _, TrustError, Understood, escape,
    escape_json,
};
use proofline_views::{
    Connection, Document as _,
    entry::DecodedEntry,
    error::{call_error, in_one_line},
    report::evidence::FileExport,
};
use serde_json::{Value, json};

use super::{
    arguments::{FileFormat, TailArguments},
    files::{RotatingFiles, Rotation},
};
use crate::{
    arguments::OutputFormat,
    exit::{self, Exit, UsageError},
    output::{CommandOutput, facts, merged},
    progress,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A partitioned node has no new entries and reports no error, so poll the others too.
const POLL_ALL_INTERVAL: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
const ELSEWHERE: &str = "check --from, and that the files are from this ledger";

struct FileExporter<'a> {
    connection: &'a Connection,
    directory: &'a Path,
    files: RotatingFiles,
    next: u64,
    /// The first entry of a later release that this run has written.
    first_later: Option<u64>,
    progress: ProgressBar,
}

pub(super) async fn run(
    directory: &Path,
    arguments: &TailArguments,
    connection: &Connection,
    output: OutputFormat,
) -> Result<CommandOutput> {
    let wanted = &arguments.files;
    let format = wanted.format.unwrap_or(if output == OutputFormat::Json {
        FileFormat::Json
    } else {
        FileFormat::Ocsf
    });
    let rotation = Rotation {
        bytes: wanted.file_size,
        keep: wanted.keep.map_or(usize::MAX, |files| files as usize),
    };

    let files = RotatingFiles::open(directory, format, rotation)
        .with_context(|| directory.display().to_string())?;
    if wanted.format.is_some_and(|format| format != files.format) {
        return Err(UsageError(
            "the directory has files in the other format: leave out --format, or use another \
             directory",
        )
        .into());
    }

    let next = files.resumes_at().or(arguments.from).unwrap_or(0);
    errln!(
        "{}",
        escape(&format!(
            "writing into {}, from entry {next}",
            directory.display()
        ))
    );

    let mut feed = FileExporter {
        connection,
        directory,
        files,
        next,
        first_later: None,
        progress: progress::counter("entries"),
    };

    feed.select_newest_node().await?;
    let result = if arguments.once {
        feed.advance().await
    } else {
        feed.follow().await
    };
    let export = FileExport {
        written: feed.progress.position().into(),
        next_index: feed.next.into(),
    };
    feed.progress.finish_and_clear();
    result?;

    let text = facts([
        ("entries written", export.written.to_string()),
        ("next entry", export.next_index.to_string()),
    ]);
    let exit = feed.first_later.map_or(Exit::Done, |_| Exit::Undecided);
    Ok(CommandOutput::new(text, export).with_exit(exit))
}

impl FileExporter<'_> {
    async fn follow(&mut self) -> Result<()> {
        let mut polled_all = Instant::now();
        let mut warned: Option<(Instant, &str)> = None;
        loop {
            let before = self.next;
            match self.advance().await {
                Ok(()) => (),
                Err(error) if !is_transient(&error) => return Err(error),
                Err(error) => {
                    let kind = Exit::from_error(&error).name();
                    if warned.is_none_or(|(at, last_kind)| {
                        last_kind != kind || at.elapsed() > WARNING_INTERVAL
                    }) {
                        warned = Some((Instant::now(), kind));
                        let hint = exit::hint(&error)
                            .map(|hint| format!(" ({hint})"))
                            .unwrap_or_default();
                        self.print(&format!(
                            "waiting at entry {}: {}{hint}",
                            self.next,
                            in_one_line(&error)
                        ));
                    }
                }
            }

            if self.next != before {
                polled_all = Instant::now();
            } else if polled_all.elapsed() > POLL_ALL_INTERVAL {
                self.select_newest_node().await?;
                polled_all = Instant::now();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn print(&self, text: &str) {
        self.progress.suspend(|| errln!("{}", escape(text)));
    }

    /// Switches to the node with the newest trusted checkpoint.
    async fn select_newest_node(&self) -> Result<()> {
        let short = self.connection.with_short_timeout();
        let retry = proofline_client::RetryPolicy {
            within: Duration::from_secs(1),
            attempt: Duration::from_secs(1),
        };
        let nodes = short.client.each_node();
        let fetch_checkpoint = async |node: proofline_client::Client| {
            Some((node.with_retry(retry).checkpoint().await.ok()?, node))
        };
        let mut notes: Vec<_> = futures::future::join_all(nodes.map(fetch_checkpoint))
            .await
            .into_iter()
            .flatten()
            .collect();
        notes.retain(|(note, _)| logs::note_size(note) > Some(self.next));
        notes.sort_by_key(|(note, _)| logs::note_size(note));

        for (note, node) in notes {
            match short.compare(&note).await {
                // Clones of a client share the choice of a node.
                Ok(()) => drop(short.client.clone().asking_first(node.link().endpoint())),
                Err(error) if is_transient(&error) => (),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Writes everything up to the newest checkpoint. The trust policy, not a node, determines
    /// where an earlier log ends.
    async fn advance(&mut self) -> Result<()> {
        let newest = self.connection.checked_checkpoint().await?.checkpoint;
        ensure!(
            self.next <= newest.size.0,
            "the log ends at entry {}, before entry {}: {ELSEWHERE}",
            newest.size,
            self.next
        );

        for log in logs::log_of(self.next)..newest.log() {
            let ended = self
                .connection
                .ended_logs()?
                .into_iter()
                .find(|ended| ended.number() == log);
            let ended = ended.with_context(|| {
                format!(
                    "the trust policy does not say where log {log} ends: run `proofline cluster \
                     trust-policy --out FILE`"
                )
            })?;
            let ends_at = ended.last().size;
            ensure!(
                self.next <= ends_at.0 || ended.end().is_loss(),
                "log {log} ends at entry {ends_at}, before entry {}: {ELSEWHERE}",
                self.next
            );

            self.write_until(ended.last()).await?;
            ended
                .end()
                .lost_in_words()
                .iter()
                .for_each(|lost| self.print(lost));
            self.next = logs::first(log + 1);
        }

        self.write_until(&newest.to_checkpoint()).await
    }

    async fn write_until(&mut self, trusted: &Checkpoint) -> Result<()> {
        let mut reader = ProvenReader::new(
            &self.connection.client,
            EntryIndex(self.next),
            trusted.clone(),
        );
        let directory = || self.directory.display().to_string();
        while self.next < trusted.size.0 {
            let run = reader.next().await?.with_context(|| {
                format!(
                    "the nodes end the log at entry {}, before its checkpoint",
                    self.next
                )
            })?;

            for exact in &run.entries {
                let (documents, understood) =
                    documents(exact, self.next, trusted.origin.as_str(), self.files.format)
                        .with_context(|| format!("entry {}", self.next))?;
                if understood == Understood::InPart && self.first_later.is_none() {
                    self.first_later = Some(self.next);
                    self.print(&format!(
                        "warning: entry {} was written by a later release. The lines of such \
                         entries have their exact bytes in `raw_data`. Upgrade this program",
                        self.next
                    ));
                }

                let lines: Vec<_> = documents
                    .iter()
                    .map(|document| format!("{}\n", escape_json(&document.to_string())))
                    .collect();

                let is_new = self
                    .files
                    .write(self.next, &LogHash::leaf(exact).to_string(), &lines)
                    .with_context(directory)?;
                self.progress.inc(is_new.into());
                self.next += 1;
            }
            self.files.sync().with_context(directory)?;
        }
        Ok(())
    }
}

/// Returns the lines of a proven entry. The first line of one from a later release also has its exact
/// bytes, so that nothing is lost.
fn documents(
    exact: &[u8],
    index: u64,
    origin: &str,
    format: FileFormat,
) -> Result<(Vec<Value>, Understood)> {
    let (entry, understood) = match LogEntry::parse_known(exact) {
        Ok((entry, understood)) => (Some(entry), understood),
        Err(error) if error.is_later_release() => (None, Understood::InPart),
        Err(error) => return Err(error.into()),
    };
    let core = v1::EntryCore::from_entry(exact)?;
    ensure!(core.index == index, "it names index {}", core.index);

    let leaf = LogHash::leaf(exact);
    let unknown = || UnknownEntry {
        core: &core,
        leaf,
        origin,
    };
    let known = entry.as_ref().map(|entry| OcsfEntry {
        entry,
        leaf,
        origin,
    });
    let mut documents = match format {
        FileFormat::Ocsf => known.map_or_else(|| vec![unknown().event()], |it| it.events()),
        FileFormat::Json => {
            let stamp = known.map_or_else(|| unknown().stamp(), |it| it.stamp(0));
            let header = merged(json!({ "schema": DecodedEntry::SCHEMA }), stamp);
            vec![merged(
                header,
                serde_json::to_value(DecodedEntry::new(exact)?)?,
            )]
        }
    };

    if let (Understood::InPart, Some(Value::Object(first))) = (understood, documents.first_mut()) {
        first.insert("raw_data".to_owned(), hex::encode(exact).into());
    }
    Ok((documents, understood))
}

/// Errors worth a retry: nodes return or catch up, witnesses cosign later, trust policies get
/// updated. Proven misbehaviour is permanent.
fn is_transient(error: &anyhow::Error) -> bool {
    matches!(Exit::from_error(error), Exit::Unreachable | Exit::Undecided)
        || call_error(error)
            .is_some_and(|error| error.is_retryable() || error.has_reason(Reason::BeyondCheckpoint))
        || matches!(
            error.downcast_ref(),
            Some(HeldError::Untrusted(TrustError::QuorumNotMet { .. }))
        )
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn line_of_a_later_entry_has_its_exact_bytes() {
        let event: &[u8] = &[0x52, 0x00];
        let with_field: &[u8] = &[0x52, 0x00, 0x98, 0x06, 0x01];
        let unknown_kind: &[u8] = &[0x92, 0x06, 0x00];

        for format in [FileFormat::Ocsf, FileFormat::Json] {
            for core in [event, with_field, unknown_kind] {
                let entry = v1::Entry {
                    core: core.into(),
                    ..Default::default()
                };
                let exact = entry.encode_to_vec();
                let (lines, _) = documents(&exact, 0, "ledger", format).unwrap();

                let raw = (core != event).then(|| hex::encode(&exact));
                assert_eq!(lines[0]["raw_data"], json!(raw));
                assert_eq!(lines[0]["unmapped"]["entry_index"], "0");
            }
        }
    }
}
