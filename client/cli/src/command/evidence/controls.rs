//! `proofline evidence controls`, and the export of one tenant's evidence for a control.

use anyhow::Result;
use proofline_proto::v1;
use proofline_verifier::{
    AnswerExtent, AnswerSummary, Audit, Control, Direction, EntryIndex, LineageQuery,
    control_scope, controls,
};
use proofline_views::{
    Connection,
    lineage::QueryResult,
    report::evidence::{ControlList, ControlSummary, EvidenceExport, FileVerification},
};

use super::{audit_file::AuditFile, options::ExportOptions};
use crate::{
    exit::{Exit, NotFoundError},
    output::{CommandOutput, table},
};

pub(super) fn list() -> CommandOutput {
    let rows = controls().map(|control| {
        [
            control.id.to_owned(),
            control.source.to_owned(),
            control.shows.to_owned(),
        ]
    });
    let controls = controls()
        .map(|control| ControlSummary {
            id: control.id,
            source: control.source,
            shows: control.shows,
            framework: control.framework(),
        })
        .collect();
    CommandOutput::new(
        table(["CONTROL", "SOURCE", "WHAT THE LEDGER SHOWS"], rows),
        ControlList { controls },
    )
}

pub(super) async fn export(
    control: &Control,
    period: v1::TenantQuery,
    options: &ExportOptions,
    connection: &Connection,
) -> Result<CommandOutput> {
    let mut file =
        AuditFile::fetch(control_scope(period.clone(), control), options, connection).await?;
    let is_open = file
        .audit
        .as_ref()
        .is_some_and(|audit| audit.open_through().is_some());
    if file.audit.as_ref().is_some_and(Audit::is_empty)
        && file.checked.report.exit_code() == 0
        && !is_open
        && !options.empty_is_fine
    {
        file.discard(connection).await?;
        let what = format!("no entry is evidence for control {}", control.id);
        let hint = "To prove that there is none, add --empty-is-fine";
        return Err(NotFoundError {
            what,
            hint: hint.to_owned(),
        }
        .into());
    }

    file.write(options, connection).await?;
    let entries = file.audit.as_ref().map_or(0, Audit::evidence_entries);
    let name = &file.checked.file;
    let text = format!(
        "{name}: {} bytes\n{}{entries} entries are evidence for {}: {}\n",
        file.bytes, file.checked.report, control.id, control.shows
    );
    let export = EvidenceExport {
        file: name.clone(),
        bytes: file.bytes.into(),
        query: format!(
            "for control {} ({}): tenant {:?}",
            control.id, control.source, period.tenant_id
        ),
        summary: result(&file, &period).query_summary(),
        report: FileVerification::from_report(&file.checked)?,
        held: file.held.status(),
        control_entries: Some(entries.into()),
    };

    let (output, _) = file.end(CommandOutput::new(text, export));
    // As for any query, a window that ends in the future is not complete.
    Ok(if is_open && output.exit == Exit::Done {
        output.with_exit(Exit::Undecided)
    } else {
        output
    })
}

/// Describes the file as the result of a query.
fn result(file: &AuditFile, period: &v1::TenantQuery) -> QueryResult {
    let segments = file.audit.as_ref().map_or(&[][..], Audit::segments);
    let within = || {
        segments
            .iter()
            .filter(|segment| segment.from < segment.to)
            .chain(segments.last().filter(|last| last.from >= last.to))
    };
    let from = within().next().map(|first| first.from);
    let to = within().next_back().map(|last| last.to);
    let question = LineageQuery {
        starts: Vec::new(),
        direction: Direction::None,
        depth: 0,
        kinds: [].into(),
        from: from.unwrap_or(EntryIndex(0)),
        to: to.unwrap_or(EntryIndex(0)),
        from_unix_ns: period.from_unix_ns,
        to_unix_ns: period.to_unix_ns,
    };
    let (commitment, entries) = file.audit.as_ref().map_or((None, 0), |audit| {
        (audit.commitment(), audit.evidence_entries())
    });

    let gap = file
        .checked
        .report
        .facts
        .iter()
        .find(|fact| ["not proven", "open"].contains(&fact.name))
        .map(|fact| fact.value.clone());
    let gap = gap.or_else(|| {
        file.audit
            .is_none()
            .then(|| "the file does not verify".to_owned())
    });

    let pages = file.audit.as_ref().map_or(0, Audit::pages);
    QueryResult {
        other_issuers: Vec::new(),
        summary: AnswerSummary {
            question,
            commitment,
            pages,
            entries,
            extent: AnswerExtent::Complete,
        },
        segments: Vec::new(),
        gap,
        depth_note: None,
        reported_losses: Vec::new(),
    }
}
