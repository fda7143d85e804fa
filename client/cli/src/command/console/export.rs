//! Evidence downloads. They are recorded and verified in the same way as the CLI's exports.

use anyhow::Result;
use maud::{Markup, html};

use super::{
    html,
    query::QueryParams,
    shell::CommandLine,
    trail::{self, KEYS},
    visit::RequestContext,
};
use crate::{
    command::evidence::{
        export::{self, EvidenceArguments},
        prove::{self, ProveArguments},
    },
    exit::Exit,
};

/// A button that exports the result of a lineage query, or the proof of one entry if the query has the field `index`.
pub(super) fn button(at: &RequestContext, query: &QueryParams, label: &str) -> Markup {
    // Encoded as one field, because browsers change the line breaks in a field.
    let fields = QueryParams::of("question", query).and("tenant", &at.tenant).and("back", at.part("page", 0));
    html! { form method="post" action="/export" data-key=(query) { (html::hidden(&fields)) button { (label) } } }
}

pub(super) fn line(at: &RequestContext, query: &QueryParams) -> CommandLine {
    trail::line(at.line("evidence export"), query).option("out", "answer.evidence.zip")
}

/// Returns the name and the content of the file.
pub(super) async fn file(at: &RequestContext) -> Result<(String, Vec<u8>)> {
    let (query, directory) = (QueryParams::parse(at.query.text("question").as_bytes()), private_directory()?);
    let (path, connection) = (directory.path().join("evidence"), at.connection());
    let (out, force) = (path.clone(), false);
    let (name, answer) = if let Some(index) = query.number("index")? {
        let arguments = ProveArguments {
            index: Some(index),
            receipt: None,
            session: None,
            tenant: None,
            position: None,
            rows: None,
            from_key: None,
            log: None,
            out,
            force,
        };
        (format!("{index}.tlog-proof"), prove::run(arguments, connection).await?)
    } else {
        let (keys, reach) = trail::arguments(&at.tenant, &query)?;
        let arguments = EvidenceArguments {
            keys,
            window: false,
            control: None,
            reach,
            out,
            payloads: false,
            force,
            empty_is_fine: true,
            consistent_with: None,
        };
        let name = match KEYS.map(|name| query.all(name)).concat().as_slice() {
            [one] => one.chars().take(80).collect(),
            _ => "selection".to_owned(),
        };
        (format!("{name}.evidence.zip"), export::run(arguments, connection).await?)
    };
    // A file that does not verify is evidence against the ledger, so the user gets it too.
    let warning = match answer.exit {
        Exit::Done => "",
        Exit::ProvenWrong => "PROVEN-WRONG-",
        _ if answer.failure.is_none() && answer.json.pointer("/report/exit_code").is_some_and(|code| code == 0) => "INCOMPLETE-",
        _ => "NOT-VERIFIED-",
    };
    Ok((format!("{warning}{name}"), tokio::fs::read(path).await?))
}

fn private_directory() -> std::io::Result<tempfile::TempDir> {
    tempfile::Builder::new().permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700)).tempdir()
}
