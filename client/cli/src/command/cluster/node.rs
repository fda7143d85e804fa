//! `proofline cluster node register` and `retire`

use anyhow::Result;
use clap::Subcommand;
use proofline_proto::v1::{self, command::Action};
use proofline_views::Connection;

use crate::{
    arguments::{PublicKeyArguments, SigningArguments},
    command::signing::submit,
    output::CommandOutput,
};

#[derive(Debug, Subcommand)]
pub(crate) enum NodeKeyCommand {
    /// Register the key of a node, which then cosigns checkpoints
    #[command(
        after_help = "Example:\n  proofline cluster node register ledger.example/node-4 --node-id 4 --public-key 5c11... \\
        --signer alice=alice.key.pem --sign-to node-4.command"
    )]
    Register {
        /// Name on its cosignatures, as in trust policies
        name: String,
        /// Raft id of the node
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        node_id: u64,
        #[command(flatten)]
        public_key: PublicKeyArguments,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Retire the key of a node: its cosignatures no longer count
    #[command(after_help = "Example:\n  \
                      proofline cluster node retire 3 --reason 'disk lost' --signer alice=a.pem \
                      --sign-to retire-3.command")]
    Retire {
        /// Raft id of the node
        node_id: u64,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
}

pub(super) async fn run(command: NodeKeyCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        NodeKeyCommand::Register {
            name,
            node_id,
            public_key,
            signing,
        } => {
            let node = v1::NodeKey {
                node_id,
                name,
                public_key: public_key.load()?,
            };
            submit(
                Action::RegisterNode(v1::RegisterNode { node: Some(node) }),
                &signing,
                connection,
            )
            .await
        }
        NodeKeyCommand::Retire {
            node_id,
            reason,
            signing,
        } => {
            submit(
                Action::RetireNode(v1::RetireNode { node_id, reason }),
                &signing,
                connection,
            )
            .await
        }
    }
}
