//! Shows the events that an import would append.

use std::time::Instant;

use anyhow::Result;
use proofline_forms as form;
use proofline_traces::Pseudonyms;
use proofline_views::Connection;

use super::{
    arguments::{ImportArguments, SubjectMode},
    reader::{EventOwner, ImportReader},
    report::ImportReport,
};
use crate::{
    otlp::content::{ephemeral_pseudonyms, known_pseudonyms},
    output::{CommandOutput, print_text},
    progress,
};

/// Writes nothing, not even a key. Without a pseudonym key, the pseudonyms of this run are throwaway.
pub(super) async fn run<R: ImportReader>(
    input: &R::Arguments,
    arguments: &ImportArguments,
    connection: Option<&Connection>,
) -> Result<CommandOutput> {
    let since = Instant::now();
    let pseudonyms = match arguments.subjects {
        SubjectMode::AsGiven => Pseudonyms::AsGiven,
        SubjectMode::Pseudonym => match known(arguments, connection)? {
            Some(known) => known,
            None => {
                anstream::eprintln!("note: there is no key of the pseudonyms yet, so the import will give the users other names");
                ephemeral_pseudonyms()?
            }
        },
    };
    let progress = progress::counter("events");
    let mut report = ImportReport::default();
    let mut reader = R::open(input, EventOwner::of(arguments, pseudonyms), &progress).await?;
    let mut shown = std::collections::HashSet::new();
    loop {
        let items = reader.next().await;
        report.add_problems(reader.take_problems(), &progress);
        let Some(items) = items else { break };
        let mut lines = String::new();
        for mut item in items.into_iter().filter(|it| shown.insert(it.key)) {
            if arguments.tenant.is_none() {
                item.event.tenant_id.clear();
            }
            progress.inc(1);
            lines.push_str(&proofline_verifier::escape_json(&form::to_json("Event", &item.event)?.to_string()));
            lines.push('\n');
        }
        if !lines.is_empty() {
            progress.suspend(|| print_text(&lines))?;
        }
    }
    (report.read, report.shown) = (reader.tally(0), Some(shown.len() as u64));
    progress.finish_and_clear();
    anstream::eprint!("{}", report.table(since));
    Ok(report.judge(CommandOutput::printed().with_note(report.notes())))
}

fn known(arguments: &ImportArguments, connection: Option<&Connection>) -> Result<Option<Pseudonyms>> {
    let beside = || Some(arguments.lane.journals(connection?).join("pseudonym.key"));
    let path = arguments.pseudonym_key.clone().or_else(beside);
    Ok(path.map(|path| known_pseudonyms(&path)).transpose()?.flatten())
}
