//! `proofline payload status --list`

use std::path::Path;

use anyhow::Result;
use proofline_proto::v1;
use proofline_verifier::escape;
use proofline_views::{Connection, describe, retention::PersonData};

use crate::{
    command::query_result,
    exit::Exit,
    output::{CommandOutput, table},
};

pub(super) async fn list(
    person: &v1::GetErasureRequest,
    out: Option<&Path>,
    purpose: &str,
    connection: &Connection,
) -> Result<CommandOutput> {
    let found = PersonData::find(person, purpose, connection).await?;
    let shared = found.payloads.iter().filter(|it| it.shared).count();
    let mut notes = vec![format!(
        "an erasure covers {}, of which {shared} may hold other people's records. The log also names \
         records of this person {}",
        describe::count(found.payloads.len(), "payload"),
        describe::count(found.records.len(), "time"),
    )];
    if person.issuer.is_empty() {
        let issuers = found.issuers().into_iter().filter(|it| !it.is_empty());
        notes.extend(issuers.map(|it| format!("an erasure needs --issuer {}", escape(it))));
    }

    let (basis, mut exit) =
        query_result::basis_of_scan(found.summary.as_ref(), &found.unserved_logs);
    notes.push(basis);
    if let Some(first) = found.cut_entries.first() {
        notes.push(format!(
            "INCOMPLETE: records of this person may be missing from {}, from entry {first} on, \
             because a result was cut or not read. Ask the system that the tool reads",
            describe::count(found.cut_entries.len(), "call"),
        ));
        exit = Exit::Undecided;
    }

    if let Some(file) = out {
        let mut export = found.clone();
        export
            .read_own_content(&person.tenant_id, purpose, connection)
            .await?;
        let exported = export
            .payloads
            .iter()
            .filter(|it| it.text.is_some())
            .count();
        let document = serde_json::json!({
            "payloads": export.payloads,
            "records": export.records,
            "cut_entries": export.cut_entries,
        });
        super::write_new(file, format!("{document:#}\n").as_bytes())?;
        notes.push(format!(
            "{} has the text of {}",
            file.display(),
            describe::count(exported, "payload")
        ));
    }

    let payloads = found.payloads.iter().map(|it| {
        let sharing = match it.other_owners.0 {
            0 if it.shared => "may be".to_owned(),
            0 => "no".to_owned(),
            others => format!("with {}", describe::count(others, "other owner")),
        };
        [
            it.index.to_string(),
            it.committed.clone(),
            it.name.clone(),
            it.role.to_owned(),
            sharing,
        ]
    });
    let records = found.records.iter().map(|it| {
        [
            it.index.to_string(),
            it.committed.clone(),
            it.agent.clone(),
            it.resource.clone(),
        ]
    });
    let text = table(["ENTRY", "COMMITTED", "PAYLOAD", "AS", "SHARED"], payloads)
        + &table(["ENTRY", "COMMITTED", "AGENT", "RECORD"], records);
    Ok(CommandOutput::new(text, found)
        .with_note(notes.join("\n"))
        .with_exit(exit))
}
