//! Names the clients that may not read what a command is about to put into the log.

use anyhow::{Result, anyhow, ensure};
use proofline_proto::v1;
use proofline_verifier::escape;
use proofline_views::{Connection, cluster::clients, error::could_not_check};

use crate::prompt;

/// Returns the table of clients. If it cannot be read, this warns and returns no client.
pub(super) async fn read(connection: &Connection) -> Vec<v1::ClientStatus> {
    let request = v1::ClusterStatusRequest {};

    // Signing into a file also works offline.
    let error = match connection.with_short_timeout().client.send(&request).await {
        Ok(status) if !status.clients.is_empty() => return status.clients,
        Ok(_) => anyhow!("the node does not report them"),
        Err(error) => error.into(),
    };
    errln!(
        "warning: {}",
        could_not_check("the releases of the clients", &error)
    );
    Vec::new()
}

/// Warns of the clients that `is_older` selects, and returns whether there are any.
pub(super) fn warn(
    all: &[v1::ClientStatus],
    risk: &str,
    is_older: impl Fn(&v1::ClientStatus) -> bool,
) -> bool {
    let older = clients::older(all, is_older);
    if !older.is_empty() {
        errln!("warning: these clients {risk}:");
    }
    for client in &older {
        errln!("  {}", escape(client));
    }
    !older.is_empty()
}

/// Asks whether to go on without those clients.
pub(super) fn confirm() -> Result<()> {
    ensure!(
        prompt::confirm(
            "Continue anyway?",
            "upgrade those clients first, or give --yes"
        )?,
        "nothing was signed. Upgrade those clients first"
    );
    Ok(())
}
