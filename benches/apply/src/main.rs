//! One node's work on a load of events, without Raft or a network. The clock and the groups are
//! fixed, so counts and roots repeat from run to run.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]

mod costs;
mod hooks;
mod replica;
mod storage;
mod submissions;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;

use crate::{
    replica::{COMMITMENT_EVENTS, Replica},
    submissions::Load,
};

#[derive(Debug, Parser)]
#[command(
    about = "Measures what an event costs the ledger, the key index and RocksDB",
    after_help = "Example:\n  proofline-apply-bench --data grown --events 1000000\n\n\
                  To compare two builds, run them at the same time on copies of that directory."
)]
struct Cli {
    /// Number of events to add
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1..))]
    events: u64,
    /// Which events. Continue a ledger with the same ones
    #[arg(long, default_value = "varied")]
    load: Load,
    /// Create or continue the ledger in this directory [default: a temporary one]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

fn main() -> Result<()> {
    let Cli { events, load, data } = Cli::parse();
    let temporary = tempfile::tempdir()?;
    let mut replica = Replica::open(data.as_deref().unwrap_or(temporary.path()), load)?;

    let commitments = events.div_ceil(COMMITMENT_EVENTS);
    for _ in 0..commitments {
        replica.append(COMMITMENT_EVENTS)?;
        replica.commit()?;
    }
    replica.finish()?;

    replica.costs.print(commitments * COMMITMENT_EVENTS)?;
    let stored = replica.state.rows.stored_bytes()? / replica.ledger.tree_size().0;
    println!("bytes stored  {stored} for each entry");
    for (name, root) in ["log root", "state digest", "map root"]
        .iter()
        .zip(replica.roots())
    {
        println!("{name:<14}{}", hex::encode(root.0));
    }
    Ok(())
}
