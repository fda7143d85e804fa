//! Arguments that several commands share. A command's own arguments are next to its code, in
//! `command/`.

mod call;
mod collector;
pub(crate) mod empty_window;
mod names;
mod query;
mod registry;
mod tool_map;

use std::{path::PathBuf, str::FromStr as _, time::Duration};

use clap::{Args, ValueEnum};

pub(crate) use call::{CallArguments, ClassifiedCall};
pub(crate) use collector::{CollectorArguments, LaneArguments};
pub(crate) use names::NameArguments;
pub(crate) use query::{
    DirectionName, FILTERS, FilterArguments, KeyArguments, ScopeArguments, VerdictName,
    WindowArguments, unix_ns,
};
pub(crate) use registry::{
    PublicKeyArguments, SeverityName, SignerFile, SigningArguments, VantageName, signer,
};
pub(crate) use tool_map::{LoadedMaps, ToolMapArguments};

/// Help heading of the global options.
const CONNECTION: &str = "Connection and output";

#[derive(Clone, Debug, Args)]
pub(crate) struct GlobalOptions {
    /// Profile (TOML): names the log, its nodes, the trust policy, and your certificate
    #[arg(long, global = true, env = "PROOFLINE_PROFILE", value_name = "FILE", help_heading = CONNECTION)]
    pub(crate) profile: Option<PathBuf>,

    /// Table for people, or versioned JSON for scripts (64-bit numbers are strings)
    #[arg(
        long,
        short,
        global = true,
        value_enum,
        env = "PROOFLINE_OUTPUT",
        default_value_t = OutputFormat::Table,
        help_heading = CONNECTION
    )]
    pub(crate) output: OutputFormat,

    /// In a terminal, print the whole report of a verification
    #[arg(long, global = true, help_heading = CONNECTION)]
    pub(crate) details: bool,

    /// File that remembers the newest verified checkpoint [default: next to the profile]
    #[arg(long, global = true, env = "PROOFLINE_HELD", value_name = "FILE", help_heading = CONNECTION)]
    pub(crate) held: Option<PathBuf>,

    /// Use only this node of the profile: host or host:port of its endpoint
    #[arg(long, global = true, value_name = "NODE", help_heading = CONNECTION)]
    pub(crate) node: Option<String>,

    /// Seconds to keep retrying when nodes do not respond
    #[arg(long, global = true, value_name = "SECONDS", default_value = "30", value_parser = seconds, help_heading = CONNECTION)]
    pub(crate) timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    Table,
    Json,
}

pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let with_unit = || Duration::try_from(text.parse::<jiff::SignedDuration>().ok()?).ok();
    let duration = u64::from_str(text)
        .ok()
        .map(Duration::from_secs)
        .or_else(with_unit);
    duration
        .ok_or_else(|| "expected a whole number of seconds, or a duration such as 5m".to_owned())
}
