//! Arguments that select a collector and its lane.

use std::path::PathBuf;

use clap::Args;

/// Help heading of the collector options.
const COLLECTOR: &str = "Collector";

/// The collector that signs events, and the directory of its journals.
#[derive(Debug, Args)]
pub(crate) struct CollectorArguments {
    /// Collector id, as registered [default: the profile's]
    #[arg(long, env = "PROOFLINE_COLLECTOR", value_name = "ID", help_heading = COLLECTOR)]
    pub(crate) collector: Option<String>,
    /// The collector's key file [default: the profile's]
    #[arg(long, env = "PROOFLINE_COLLECTOR_KEY", value_name = "FILE", help_heading = COLLECTOR)]
    pub(crate) key: Option<PathBuf>,
    /// Directory of the journals, one for each collector and lane [default: `journals` next to the
    /// profile]
    #[arg(long, env = "PROOFLINE_JOURNALS", value_name = "DIR", help_heading = COLLECTOR)]
    pub(crate) journals: Option<PathBuf>,
}

/// The collector and lane to append to.
#[derive(Debug, Args)]
pub(crate) struct LaneArguments {
    #[command(flatten)]
    pub(crate) identity: CollectorArguments,
    /// Lane, from 0 to 63; only one process at a time can use a lane
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..64), help_heading = COLLECTOR)]
    pub(crate) lane: u32,
}
