//! Opens the connection that the global options describe.

use anyhow::Result;
use proofline_views::{Connection, connection::ConnectionOptions};

use crate::{arguments::GlobalOptions, exit::UsageError, identity};

/// Reads the profile. Connections to nodes are made on first use.
pub(crate) fn open(global: &GlobalOptions) -> Result<Connection> {
    let profile = global.profile.clone().or_else(identity::profile);
    let profile = profile.ok_or(UsageError(
        "no profile: give --profile FILE, set PROOFLINE_PROFILE, or request one with `proofline \
         access join`",
    ))?;
    let warn = |line: &str| errln!("{line}");
    Connection::new(ConnectionOptions {
        profile,
        held: global.held.clone(),
        node: global.node.clone(),
        timeout: global.timeout,
        warn,
    })
}
