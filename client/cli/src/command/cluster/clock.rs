//! `proofline cluster clock`

use anyhow::{Result, anyhow};
use clap::Subcommand;
use proofline_client::Link;
use proofline_proto::v1;
use proofline_util::clock;
use proofline_verifier::escape;
use proofline_views::{Connection, Proto, report::admin::ClockAcceptance};

use super::logs;
use crate::{
    arguments::{SigningArguments, unix_ns},
    exit::Exit,
    output::{CommandOutput, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum ClockCommand {
    /// Tell the nodes that their system clocks are right, after a step or a long downtime
    #[command(after_help = "\
The nodes date entries by their system clocks from then on, and retention deletes by them. A node refuses if its system clock is more than a \
minute from this machine's. It needs OPERATOR of '*'.

Example:
  proofline cluster clock accept")]
    Accept,
    /// Bring back a ledger whose time is in the future: end its log, and begin the successor now.
    /// Takes two registrars
    #[command(after_help = "\
Correct the nodes' clocks first. This cannot be undone, and verifiers must be up to date. Every \
approval ends, and so does every sign-in since the clocks went wrong.

Examples:
  proofline cluster clock repair --reason 'bad time server' --signer alice=alice.key.pem --signer bob=bob.key.pem
  proofline cluster clock repair --reason 'bad time server' --wrong-since 3d --sign-to repair.command")]
    Repair {
        /// Reason, recorded in both logs
        #[arg(long)]
        reason: String,
        /// When the clocks went wrong [default: at the first entry that is dated in the future]
        #[arg(long, value_name = "TIME", value_parser = unix_ns)]
        wrong_since: Option<u64>,
        /// Public key that `cluster logs prepare` printed [default: make a new key]
        #[arg(long, value_name = "HEX", value_parser = logs::log_key)]
        log_key: Option<[u8; 32]>,
        #[command(flatten)]
        signing: SigningArguments,
    },
}

pub(super) async fn run(command: ClockCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        ClockCommand::Accept => accept(connection).await,
        ClockCommand::Repair {
            reason,
            wrong_since,
            log_key,
            signing,
        } => {
            let repair = v1::TimeRepair {
                at_unix_ns: clock::now_unix_ns(),
                wrong_since_unix_ns: wrong_since.unwrap_or_default(),
            };
            logs::end::end(reason, Some(repair), log_key, &signing, connection).await
        }
    }
}

async fn accept(connection: &Connection) -> Result<CommandOutput> {
    let call = |link: Link| async move {
        link.cluster_api()
            .accept_clock(v1::AcceptClockRequest {
                unix_ns: clock::now_unix_ns(),
            })
            .await
    };
    let nodes = connection.client.call(call).await?.nodes;

    let result = |node: &v1::NodeClock| match (node.error.as_str(), node.step_s) {
        ("", 0) => "accepted".to_owned(),
        ("", step_s) => format!("accepted a step of {step_s:+} s"),
        (error, _) => format!("NOT ACCEPTED: {}", escape(error)),
    };
    let text = table(
        ["NODE", "CLOCK"],
        nodes.iter().map(|node| [node.name.clone(), result(node)]),
    );

    let refused = nodes.iter().filter(|node| !node.error.is_empty()).count();
    let output = CommandOutput::new(
        text,
        ClockAcceptance {
            nodes: nodes.into_iter().map(Proto).collect(),
        },
    );
    if refused > 0 {
        return Ok(output
            .with_error(anyhow!("{refused} nodes have not accepted their clocks"))
            .with_exit(Exit::Degraded));
    }
    Ok(output)
}
