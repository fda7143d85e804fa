//! `proofline review unasked`

use anyhow::{Result, ensure};
use proofline_views::{
    Connection, describe,
    lineage::Window,
    review::{ActorKind, TenantCollectors, UnexplainedAccess, UnexplainedAccesses},
};

use crate::{
    command::query_result,
    output::{CommandOutput, facts, not_proven, table},
    progress,
};

pub(super) async fn run(
    tenant: &str,
    within_s: u64,
    window: &Window,
    connection: &Connection,
) -> Result<CommandOutput> {
    let reporters = TenantCollectors::load(tenant, connection).await?;
    ensure!(
        !reporters.targets.is_empty(),
        "no collector of tenant {tenant:?} has the vantage target-observed, so no target reports \
         accesses. See `proofline event import ocsf --help`"
    );

    let progress = progress::counter("entries");
    let found = UnexplainedAccesses::find(tenant, &reporters, within_s, window, connection, || {
        progress.inc(1)
    })
    .await;
    progress.finish_and_clear();
    let found = found?.value;

    let why = found
        .gap
        .as_deref()
        .unwrap_or("the answer has every report of the window, and every intent that could match");
    let sums = facts([
        ("reported by targets", found.reported.to_string()),
        ("unasked", found.unexplained.to_string()),
        (
            "of unregistered agents",
            found.of_unregistered_agents.to_string(),
        ),
        (
            "completeness",
            format!("{}: {why}", found.completeness.as_str()),
        ),
    ]);
    let rows = table(
        [
            "ENTRY",
            "HAPPENED",
            "AGENT",
            "CREDENTIAL",
            "ACCESS",
            "RESULT",
            "INTENT",
        ],
        found.accesses.iter().map(row),
    );

    let text = format!("{rows}\n{sums}{}", not_proven(&found.not_proven));
    let exit = query_result::exit_of(found.completeness);
    Ok(CommandOutput::new(text.trim_start().to_owned(), found).with_exit(exit))
}

fn row(access: &UnexplainedAccess) -> [String; 7] {
    let agent = match access.actor {
        ActorKind::Unregistered => format!("{} (UNREGISTERED)", access.agent_id),
        ActorKind::Unnamed => "not named".to_owned(),
        ActorKind::Registered => access.agent_id.clone(),
    };
    let intent = access.refused_intent.map_or_else(
        || "none".to_owned(),
        |intent| format!("{} in entry {}", intent.verdict, intent.index),
    );
    let what = format!(
        "{} {}",
        access
            .verb
            .trim_start_matches("resource_")
            .replace("unspecified", "use"),
        access.resource
    );
    [
        access.index.to_string(),
        describe::time(access.happened_unix_ns.0),
        agent,
        access.credential_id.clone(),
        what,
        access.status.clone(),
        intent,
    ]
}
