//! Fetches, verifies and writes an audit pack, or the evidence for one control.

use anyhow::{Context as _, Result};
use proofline_client::AuditRequest;
use proofline_proto::v1;
use proofline_text::evidence::{PinnedFile, Source};
use proofline_util::clock;
use proofline_util::durable::{write_export, write_export_with};
use proofline_verifier::{Audit, FileReport, HeldCheckpoint, HtmlReport, Integrity, verify_audit};
use proofline_views::{Connection, HeldSizes};

use super::{
    options::ExportOptions,
    prove::{HeldComparison, check_free, compared},
    verify::timestamp_roots,
};
use crate::{output::CommandOutput, progress};

pub(crate) struct AuditFile {
    content: PinnedFile,
    /// The HTML report, if one is wanted.
    page: Option<String>,
    checkpoint: Vec<u8>,
    held_before: HeldSizes,
    pub(crate) bytes: usize,
    pub(crate) checked: FileReport,
    /// `None` unless the file is verified.
    pub(crate) audit: Option<Audit>,
    pub(crate) held: HeldComparison,
    /// Whether the profile's policy file verifies it without what the profile has learned since.
    pub(crate) is_policy_current: bool,
    /// Why the checkpoint could not be compared with the stored one.
    undecided: Option<anyhow::Error>,
}

impl AuditFile {
    pub(crate) async fn fetch(
        scope: v1::AuditScope,
        options: &ExportOptions,
        connection: &Connection,
    ) -> Result<Self> {
        for path in options.report.iter().chain([&options.out]) {
            check_free([&**path], options.existing())?;
        }
        let roots = timestamp_roots(options.timestamp_roots.as_deref())?;

        let tenant = scope.query.as_ref().map_or("", |query| &query.tenant_id);
        let purpose = proofline_views::names::free_text(tenant, &options.purpose, connection);
        let held = options.held_checkpoint()?;
        let consistent_with = held.as_ref().map(|(_, size)| *size);
        let request = AuditRequest {
            scope,
            purpose,
            exported_unix_ns: clock::now_unix_ns(),
            consistent_with,
            payloads: options.payloads(),
        };

        let held_before = connection.held_sizes()?;
        let counter = progress::counter("entries");
        let exported = connection
            .client
            .export_audit(&connection.policy()?, &request, |entries| {
                counter.inc(entries)
            })
            .await;
        counter.finish_and_clear();
        let exported = exported?;

        let held = held.map(|(checkpoint, _)| HeldCheckpoint {
            checkpoint,
            proof: None,
        });
        let policy = connection
            .policy_for(&exported.checkpoint)
            .await?
            .with_timestamp_roots(roots);
        let source = Source::Zip(&exported.file);
        let (mut report, audit) = verify_audit(source, &policy, held.as_ref());
        if options.allow_incomplete {
            report.allow_incomplete();
        }

        let mut page = HtmlReport::default();
        if options.report.is_some() {
            drop(page.verify(
                &options.out.to_string_lossy(),
                source,
                &policy,
                held.as_ref(),
            ));
        }

        let policy_file = connection.profile.load_policy()?;
        Ok(Self {
            is_policy_current: policy_file.verify_checkpoint(&exported.checkpoint).is_ok(),
            bytes: source.size(),
            content: exported.file,
            page: page.render(),
            checkpoint: exported.checkpoint,
            held_before,
            checked: FileReport {
                file: options.out.display().to_string(),
                report,
            },
            audit,
            held: HeldComparison::NotCompared,
            undecided: None,
        })
    }

    /// Compares the file's checkpoint with the stored one, for a file that is not wanted.
    pub(crate) async fn discard(self, connection: &Connection) -> Result<()> {
        connection
            .compare_newest(&self.checkpoint, &self.held_before)
            .await
    }

    /// Writes the file, and compares its checkpoint with the stored one. A file that does not
    /// verify is evidence against the ledger, so it is written too.
    pub(crate) async fn write(
        &mut self,
        options: &ExportOptions,
        connection: &Connection,
    ) -> Result<()> {
        let readers = options.payloads().readers();
        write_export_with(&options.out, options.existing(), readers, |file| {
            self.content.write_to(file)
        })
        .with_context(|| self.checked.file.clone())?;
        if let Some((path, page)) = options.report.as_ref().zip(self.page.take()) {
            write_export(path, page.as_bytes(), options.existing(), readers)
                .with_context(|| path.display().to_string())?;
        }

        for entry in self.audit.iter().flat_map(|it| it.foreign_exceptions()) {
            errln!(
                "warning: its proofs need entry {entry}, which holds exceptions of other tenants \
                 and their reason. Every reader of the file can see those"
            );
        }

        match compared(
            &self.checked,
            connection.compare_newest(&self.checkpoint, &self.held_before),
        )
        .await
        {
            Ok(held) => self.held = held,
            Err(error) => self.undecided = Some(error),
        }
        Ok(())
    }

    /// Gives the output its exit code, and returns the file's integrity with it.
    pub(crate) fn end(self, output: CommandOutput) -> (CommandOutput, Integrity) {
        let output = self.held.end(output, &self.checked);
        let output = match self.undecided {
            Some(error) => output.with_error(error),
            None => output,
        };
        (output, self.checked.report.integrity())
    }
}
