//! `proofline cluster node add` and `remove`

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use proofline_proto::v1;
use proofline_views::{Connection, Decimal, report::admin::MembershipReport};

use crate::{arguments::seconds, output::CommandOutput};

/// The node's limit: a day.
const CATCH_UP_MAX_S: u32 = 86_400;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Subcommand)]
pub(crate) enum MembershipCommand {
    /// Add a node: it catches up and fetches payloads before it votes. Register its key first
    #[command(after_help = "Example:\n  \
                      proofline cluster node add 4 --peer-address node-4.example:7400 \
                      --client-address node-4.example:7443")]
    Add {
        /// Raft id of the node: one that no node ever had
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        node_id: u64,
        /// host:port at which the other nodes reach it
        #[arg(long, value_name = "ADDRESS")]
        peer_address: String,
        /// host:port at which clients reach it
        #[arg(long, value_name = "ADDRESS")]
        client_address: String,
        /// Name in the peer certificate [default: node-<NODE_ID>]
        #[arg(
            long,
            value_name = "NAME",
            default_value = "",
            hide_default_value = true
        )]
        name: String,
        /// Seconds that the node may take to catch up and to fetch payloads
        #[arg(long, value_name = "SECONDS", default_value = "86400", value_parser = seconds)]
        within: Duration,
        /// Continue even if acknowledged payloads may be lost
        #[arg(long)]
        lose_payloads: bool,
    },
    /// Remove nodes, once the others have their payloads. Then stop each, and retire its key
    #[command(after_help = "Example:\n  proofline cluster node remove 3")]
    Remove {
        /// Raft ids of the nodes
        #[arg(required = true, value_name = "NODE_ID")]
        node_ids: Vec<u64>,
        /// Seconds that the other nodes may take to fetch the payloads
        #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = seconds)]
        within: Duration,
        /// Continue even if acknowledged payloads may be lost
        #[arg(long)]
        lose_payloads: bool,
    },
}

pub(super) async fn run(
    command: MembershipCommand,
    connection: &Connection,
) -> Result<CommandOutput> {
    let (change, within) = match command {
        MembershipCommand::Add {
            node_id,
            peer_address,
            client_address,
            name,
            within,
            lose_payloads,
        } => {
            let member = v1::Member {
                node_id,
                peer_address,
                client_address,
                name,
            };
            let change = v1::ChangeMembershipRequest {
                add: vec![member],
                lose_payloads,
                ..Default::default()
            };
            (change, within)
        }
        MembershipCommand::Remove {
            node_ids,
            within,
            lose_payloads,
        } => {
            let change = v1::ChangeMembershipRequest {
                remove: node_ids,
                lose_payloads,
                ..Default::default()
            };
            (change, within)
        }
    };

    let catch_up_within_s = u32::try_from(within.as_secs())
        .unwrap_or(u32::MAX)
        .clamp(1, CATCH_UP_MAX_S);
    let change = v1::ChangeMembershipRequest {
        catch_up_within_s,
        ..change
    };

    // Leave time for the response after the node's own timeout.
    let within = within + RESPONSE_TIMEOUT;
    let voters = connection.client.change_membership(change, within).await?;
    connection.client.learn_members().await;

    let ids: Vec<_> = voters.iter().map(ToString::to_string).collect();
    let text = format!("voters: {}\n", ids.join(", "));
    let report = MembershipReport {
        voters: voters.into_iter().map(Decimal).collect(),
    };
    Ok(CommandOutput::new(text, report))
}
