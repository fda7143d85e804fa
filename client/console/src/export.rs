//! Evidence downloads. They are recorded and verified in the same way as the CLI's exports.

use anyhow::{Result, anyhow, ensure};
use maud::{Html, html};
use proofline_views::{lineage::Window, period::Period};

use crate::{
    call_table,
    context::RequestContext,
    html,
    options::{AuditChoices, ExportStatus},
    params::QueryParams,
    shell::CommandLine,
    trace,
};

/// A button that exports the result of a lineage query, or the proof of one entry if the query has
/// the field `index`.
pub(crate) fn button(at: &RequestContext, query: &QueryParams, label: &str) -> Html {
    // Encoded as one field, because browsers change the line breaks in a field.
    let fields = QueryParams::single("query", query)
        .and("tenant", &at.tenant)
        .and("back", at.part("page", 0));
    html! {
        form method="post" action="/export" data-key=(query) {
            (html::hidden(&fields))
            button { (label) }
        }
    }
}

pub(crate) fn line(at: &RequestContext, query: &QueryParams) -> CommandLine {
    trace::walk_line(at.line("evidence export"), query).option("out", "answer.evidence.zip")
}

/// Says how somebody else checks a download.
pub(crate) fn how_to_verify(at: &RequestContext, file: &str) -> Html {
    html! {
        p.muted {
            "To verify the export offline, run "
            code { "proofline-verify " (file) " --policy ledger.policy" }
            ", or open both files in proofline-verify.html. Hand the trust policy over separately."
        }
        div.actions { (button(at, &QueryParams::single("format", "policy"), "Download trust policy")) }
    }
}

/// Returns the name and the content of the file.
pub(crate) async fn file(at: &RequestContext) -> Result<(String, Vec<u8>)> {
    let params = QueryParams::parse(at.query.text("query").as_bytes());
    if params.get("format") == Some("csv") {
        return Box::pin(call_table::csv(at, &params)).await;
    }

    if params.get("format") == Some("policy") {
        let policy = at.connection().policy()?;
        return Ok(("ledger.policy".to_owned(), policy.encode().into_bytes()));
    }

    let directory = private_directory()?;
    // A report names its pack, so that has the name of the pack's own download.
    let pack = format!(
        "{}-{}.audit.file",
        at.tenant,
        at.query.text("period").trim()
    );
    let path = directory
        .path()
        .join(pack.replace(|it: char| !(it.is_alphanumeric() || it == '.'), "-"));
    let operations = &at.console.operations;
    let connection = at.connection().clone();

    let (name, status) = if let Some(index) = params.number("index")? {
        let status = operations
            .export_proof(connection, index, path.clone())
            .await?;
        (format!("{index}.tlog-proof"), status)
    } else if at.query.get("audit").is_some() {
        let choices = audit_choices(at)?;
        let extension = if choices.is_report {
            "report.html"
        } else {
            "audit.zip"
        };
        let name = format!(
            "{}-{}.{extension}",
            at.tenant,
            at.query.text("period").trim()
        );
        let status = operations
            .export_audit(connection, choices, path.clone())
            .await?;
        (name, status)
    } else {
        let (mut query, purpose) = trace::parse_query(&at.tenant, &params)?;
        if params.get("direction").is_none() {
            proofline_views::lineage::default_export_scope(query.question.get_or_insert_default());
        }
        if params.get("data").is_none() {
            query.set_data(proofline_proto::v1::DataLinks::Unspecified);
        }
        let name = match query.question.get_or_insert_default().starts.as_slice() {
            [one] => one.value.chars().take(80).collect(),
            _ => "selection".to_owned(),
        };
        let status = operations
            .export_evidence(connection, query, purpose, path.clone())
            .await?;
        (format!("{name}.evidence.zip"), status)
    };

    // A file that does not verify is evidence against the ledger, so the user gets it too.
    let warning = match status {
        ExportStatus::Verified => "",
        ExportStatus::Incomplete => "INCOMPLETE-",
        ExportStatus::ProvenWrong => "PROVEN-WRONG-",
        ExportStatus::NotVerified => "NOT-VERIFIED-",
    };
    Ok((format!("{warning}{name}"), tokio::fs::read(path).await?))
}

fn audit_choices(at: &RequestContext) -> Result<AuditChoices> {
    let period: Period = at
        .query
        .needed("period")?
        .parse()
        .map_err(|problem| anyhow!("the period is not valid: {problem}"))?;
    let size = at
        .query
        .number("sample")?
        .map(|size| u32::try_from(size).unwrap_or(u32::MAX));
    ensure!(
        size.is_some() || at.query.get("seed").is_none(),
        "a seed needs a sample size"
    );

    Ok(AuditChoices {
        period: Window::from(period).tenant_query(&at.tenant),
        frameworks: at.query.all("framework"),
        sample: size.map(|size| (size, at.query.text("seed").to_owned())),
        purpose: at.query.text("purpose").to_owned(),
        has_calls: at.query.get("calls").is_some(),
        is_report: at.query.get("report").is_some(),
    })
}

fn private_directory() -> std::io::Result<tempfile::TempDir> {
    tempfile::Builder::new()
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
        .tempdir()
}
