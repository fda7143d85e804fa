//! `proofline review unresolved`

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use clap::Args;
use proofline_client::Link;
use proofline_proto::v1;
use serde_json::json;

use crate::{
    connection::Connection,
    describe, form,
    output::{CommandOutput, table},
};

const PAGE_SIZE: u32 = 1_000;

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
pub(super) async fn run(arguments: UnresolvedArguments, connection: &Connection) -> Result<CommandOutput> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let before = now.saturating_sub(Duration::from_secs(arguments.older_than));
    let before_unix_ns = if arguments.older_than == 0 { 0 } else { u64::try_from(before.as_nanos())? };
    let mut found: Vec<v1::UnresolvedIntent> = Vec::new();
    let (mut after_index, mut after_tenant_id) = (0, String::new());
    loop {
        let (tenant_id, page_size) = (arguments.tenant.clone(), PAGE_SIZE);
        let request = v1::ListUnresolvedRequest { tenant_id, after_index, page_size, before_unix_ns, after_tenant_id };
        let call = |link: Link| {
            let request = request.clone();
            async move { link.control_api().list_unresolved(request).await }
        };
        let page = connection.client.call(call).await?;
        found.extend(page.intents);
        if page.next_after == 0 {
            break;
        }
        (after_index, after_tenant_id) = (page.next_after, page.next_after_tenant_id);
    }
    let json = found.iter().map(|it| form::to_json("UnresolvedIntent", it)).collect::<Result<Vec<_>, _>>()?;
    let rows = found
        .into_iter()
        .map(|it| [it.index.to_string(), describe::time(it.committed_unix_ns), it.tenant_id, it.session_id, it.agent_id, it.tool]);
    let headings = ["INTENT", "COMMITTED", "TENANT", "SESSION", "AGENT", "TOOL"];
    Ok(CommandOutput::new("proofline.unresolved/v1", json!({ "intents": json }), table(headings, rows)))
}
