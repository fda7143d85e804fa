//! `proofline review unresolved`

use anyhow::Result;
use clap::Args;
use proofline_views::{
    self as views, Connection,
    clock::{SECOND_NS, now_ns},
    describe,
};

use crate::output::{CommandOutput, table};

#[derive(Debug, Args)]
pub(crate) struct UnresolvedArguments {
    /// Tenant, or '*' for all
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// List only those that are at least this many seconds old
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    older_than: u64,
}

/// Lists allowed intents without an outcome.
pub(super) async fn run(
    UnresolvedArguments { tenant, older_than }: UnresolvedArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let before = (older_than > 0).then(|| {
        now_ns()
            .saturating_sub(older_than.saturating_mul(SECOND_NS))
            .max(1)
    });
    let list = views::action::unresolved(&tenant, before, None, connection)
        .await?
        .value;
    let rows = list.intents.iter().map(|intent| {
        let intent = intent.0.clone();
        [
            intent.index.to_string(),
            describe::time(intent.committed_unix_ns),
            intent.tenant_id,
            intent.session_id,
            intent.agent_id,
            intent.tool,
        ]
    });
    Ok(CommandOutput::new(
        table(
            ["ENTRY", "COMMITTED", "TENANT", "SESSION", "AGENT", "TOOL"],
            rows,
        ),
        list,
    ))
}
