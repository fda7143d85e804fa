//! Pinning of accepted tool definitions.

use proofline_proto::v1;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::limits::{ID_BYTES_MAX, REASON_BYTES_MAX, TOOL_PINS_MAX};
use crate::model::apply_error::ApplyError;
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::storage::fact_rows::{ToolRow, TrackedRow};
use crate::storage::sets;
use crate::storage::store::Table;
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [1 Registrar from 1] PinTool(request) of Tenant(&request.tenant_id), changes NoSigner =>
        pin(tx.writes, request);
}

/// Length of the digest of a definition.
const DIGEST_BYTES: usize = 32;

/// Executes an operator's command to pin a tool definition.
fn pin(writes: &mut WriteSet<'_>, request: &v1::PinTool) -> Result<(), ApplyError> {
    check(request)?;

    let key = sets::named(
        writes,
        &request.tenant_id,
        &sets::joined(&request.server_id, &request.tool_name),
    );
    let mut row = TrackedRow::<ToolRow>::read(writes, Table::ToolDefinitions, &key)?;

    let mut pinned = if request.beside_others {
        row.now.good()
    } else {
        Vec::new()
    };
    if !pinned.contains(&request.definition_sha256) {
        pinned.push(request.definition_sha256.clone());
    }

    if pinned == row.now.pinned {
        return Err(Refusal::AlreadyDone {
            what: "definition of tool",
            name: request.tool_name.clone(),
            state: "pinned",
        }
        .into());
    }
    if pinned.len() > TOOL_PINS_MAX {
        return Err(Refusal::TooLarge {
            what: "pinned definitions of one tool",
            actual: pinned.len() as u64,
            limit: TOOL_PINS_MAX as u64,
        }
        .into());
    }

    row.now.pinned = pinned;
    row.now.call(&request.server_id, &request.tool_name);
    row.write(writes);
    Ok(())
}

fn check(request: &v1::PinTool) -> Result<(), Refusal> {
    let is_server = request.server_id.is_empty() || is_identifier(&request.server_id);
    if !is_identifier(&request.tenant_id) || !is_server || !is_identifier(&request.tool_name) {
        return Err(Refusal::Malformed(
            "the pin names no tenant or no tool, or its server by no proper name",
        ));
    }
    if request.definition_sha256.len() != DIGEST_BYTES {
        return Err(Refusal::Malformed(
            "the definition is named by its SHA-256, 32 bytes",
        ));
    }
    let is_reason = !request.reason.is_empty() && request.reason.len() <= REASON_BYTES_MAX;
    if is_reason {
        Ok(())
    } else {
        Err(Refusal::Malformed(
            "the pin gives no reason, or one that is too long",
        ))
    }
}

impl ToolRow {
    /// Returns whether a definition differs from the accepted ones. An absent definition is never
    /// drift.
    pub(crate) fn drifts(&self, definition: &[u8]) -> bool {
        let is_good = match self.pinned.as_slice() {
            [] => self.first.is_empty() || self.first == definition,
            pinned => pinned.iter().any(|digest| digest == definition),
        };
        !definition.is_empty() && !is_good
    }

    /// Returns the accepted definitions: the pinned ones, or else the first one seen.
    pub(crate) fn good(&self) -> Vec<Vec<u8>> {
        let first = match &self.reported {
            Some(reported) if self.first.is_empty() => &reported.first,
            _ => &self.first,
        };

        if self.pinned.is_empty() && !first.is_empty() {
            vec![first.clone()]
        } else {
            self.pinned.clone()
        }
    }

    /// Records the tool's name.
    pub(crate) fn call(&mut self, server: &str, name: &str) {
        if self.name.is_empty() {
            self.name = name.chars().take(ID_BYTES_MAX).collect();
            self.server = sets::short(server);
        }
    }

    /// Returns the summary for listings.
    pub(crate) fn summary(mut self) -> v1::ToolSummary {
        let mut reported_by = String::new();
        if let Some(reported) = self.reported.take().filter(|reported| {
            self.first.is_empty() || (self.drifts(&reported.newest) && !self.drifts(&self.newest))
        }) {
            if self.first.is_empty() {
                self.first = reported.first;
            }
            self.newest = reported.newest;
            self.newest_unix_ns = reported.unix_ns;
            reported_by = reported.agent;
        }

        v1::ToolSummary {
            drift: self.drifts(&self.newest),
            server_id: self.server,
            tool_name: self.name,
            first_sha256: self.first,
            newest_sha256: self.newest,
            newest_unix_ns: self.newest_unix_ns,
            pinned_sha256: self.pinned,
            reported_by,
        }
    }
}
