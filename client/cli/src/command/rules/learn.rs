//! `proofline rules learn`

use std::{fmt::Write as _, path::PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_client::{IfExists, write_file};
use proofline_verifier::escape;
use proofline_views::{
    Connection,
    lineage::WindowBound,
    rules::learning::{self, LearnedLimit, SESSIONS_MIN},
};

use crate::{
    output::{CommandOutput, table},
    progress,
};

#[derive(Debug, Args)]
pub(crate) struct LearnArguments {
    /// Learn only for this tenant [default: all]
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: Option<String>,
    /// Start at this entry index, or at this time of commit (RFC 3339, a date, 30d)
    #[arg(long, value_name = "INDEX|TIME")]
    from: Option<WindowBound>,
    /// Stop before this entry index or time [default: the newest checkpoint]
    #[arg(long, value_name = "INDEX|TIME")]
    to: Option<WindowBound>,
    /// File for the rules, which `rules activate --add` takes
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) async fn run(
    arguments: &LearnArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let bar = progress::bar(0, "entries");
    let advance = |read, total| {
        bar.set_length(total);
        bar.set_position(read);
    };
    let learned = learning::learn(
        arguments.tenant.as_deref(),
        [arguments.from, arguments.to],
        connection,
        advance,
    )
    .await;
    bar.finish_and_clear();
    let learned = learned?.value;

    if let Some(file) = &arguments.out {
        write_file(file, learned.rules.as_bytes(), IfExists::Replaced)
            .with_context(|| file.display().to_string())?;
    }

    let count = learned
        .limits
        .iter()
        .filter(|limit| limit.new_limit.is_some())
        .count();
    let mut text = table(
        [
            "TENANT",
            "AGENT",
            "FACT",
            "SESSIONS",
            "USUAL",
            "OLD LIMIT",
            "NEW LIMIT",
        ],
        learned.limits.iter().map(row),
    );
    writeln!(
        text,
        "limits learned with --from {} --to {}: {count}",
        learned.from, learned.to
    )?;
    if count < learned.limits.len().max(1) {
        writeln!(
            text,
            "a limit needs {SESSIONS_MIN} sessions in which its fact was measured; until then an old one stays"
        )?;
    }

    match &arguments.out {
        _ if count == 0 => {}
        Some(file) => writeln!(
            text,
            "two registrars put them in force with: proofline rules activate {} --add",
            file.display()
        )?,
        None => text.push_str("the rules were not kept: give --out FILE\n"),
    }
    Ok(CommandOutput::new(text, learned))
}

fn row(limit: &LearnedLimit) -> [String; 7] {
    let [usual, old, new] = [
        (limit.usual, "-"),
        (limit.old_limit, "none"),
        (limit.new_limit, "too little data"),
    ]
    .map(|(number, otherwise)| number.map_or_else(|| otherwise.to_owned(), |it| it.to_string()));
    [
        escape(&limit.tenant_id),
        escape(&limit.agent_id),
        limit.fact.to_owned(),
        limit.sessions.to_string(),
        usual,
        old,
        new,
    ]
}
