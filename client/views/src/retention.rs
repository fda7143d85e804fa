//! What keeps or destroys payloads: holds, retention and erasures.

mod person;
mod quotes;
mod release;
mod waiting;

use anyhow::{Context as _, Result, bail};
use proofline_proto::{
    content::{RELAY_COPY_S, RELAY_TELEMETRY_COPY_S},
    feature::Feature,
    v1,
};
use schemars::JsonSchema;
use serde::Serialize;

pub use self::{
    person::{PersonData, PersonPayload, PersonRecord},
    quotes::{Quote, quoting},
    release::release_effects,
    waiting::{WaitingErasure, WaitingErasures},
};
use crate::{
    basis::WithBasis,
    clock::{SECOND_NS, now_ns},
    connection::{Connection, Listing},
    describe,
    json::{Decimal, Proto, deref_to_message},
};

const PAGE_SIZE: u32 = 500;

/// Returns whether the ledger takes erasures that wait for their holds, and releases that end a hold.
/// Signing also works offline, and then says that it uses neither.
pub async fn takes_standing_orders(connection: &Connection) -> bool {
    match connection.with_short_timeout().apply_version().await {
        Ok(version) => Feature::StandingErasures.is_in(version),
        Err(_) => {
            connection.warn(
                "note: no node says its apply version, so this command neither waits for a hold nor \
                 ends one",
            );
            false
        }
    }
}

/// The holds of a tenant.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct HoldList {
    pub holds: Vec<Proto<v1::HoldSummary>>,
    #[serde(flatten)]
    pub waiting: WaitingErasures,
}

/// Lists a tenant's holds. The active ones are those in force.
pub async fn holds(
    tenant: &str,
    listing: Listing,
    connection: &Connection,
) -> Result<WithBasis<HoldList>> {
    let request = |after_id| v1::ListHoldsRequest {
        tenant_id: tenant.to_owned(),
        released: listing == Listing::All,
        after_id,
        page_size: PAGE_SIZE,
    };
    let holds = Proto::all(
        connection
            .all_pages(request, |page| (page.holds, page.next_after))
            .await?,
    );
    Ok(connection.reported(HoldList {
        holds,
        waiting: WaitingErasures::default(),
    }))
}

/// How long a tenant's payloads are kept, and which holds keep some longer.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Retention {
    #[serde(flatten)]
    report: Proto<v1::RetentionReport>,
}

deref_to_message!(Retention, report, v1::RetentionReport);

pub async fn retention(tenant: &str, connection: &Connection) -> Result<WithBasis<Retention>> {
    let report = Proto(connection.client.retention(tenant).await?);
    Ok(connection.reported(Retention { report }))
}

/// The erasure of the payloads of a subject, a session or an entry, on each node.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Erasure {
    #[serde(flatten)]
    response: Proto<v1::GetErasureResponse>,
    /// When running relays have destroyed their copies; absent if nothing was erased.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay_copies: Option<RelayDeadline>,
    /// The same for content that arrived as telemetry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay_telemetry_copies: Option<RelayDeadline>,
    #[serde(flatten)]
    pub waiting: WaitingErasures,
    /// The entries that still quote an erased one, or may.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quoted_by: Vec<Decimal>,
}

/// The time by which a running relay has destroyed what it delivered before an erasure. Relays are
/// not asked.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RelayDeadline {
    pub destroyed_by: String,
    /// Whether that time has passed, by this machine's clock.
    pub passed: bool,
}

impl RelayDeadline {
    fn after(erased_unix_ns: u64, seconds: u64, now_unix_ns: u64) -> Self {
        let deadline = erased_unix_ns.saturating_add(seconds * SECOND_NS);
        Self {
            destroyed_by: describe::time(deadline),
            passed: now_unix_ns >= deadline,
        }
    }
}

deref_to_message!(Erasure, response, v1::GetErasureResponse);

impl Erasure {
    pub fn is_done_on(&self, node: &v1::NodeErasure) -> bool {
        node.error.is_empty() && node.destroyed_by >= self.erased_by
    }
}

/// Returns a number that grows with every erasure in a tenant, and with its other changes. The log does
/// not record this request.
pub async fn count_changes(tenant: &str, connection: &Connection) -> Result<u64> {
    let changes = v1::Key {
        dimension: v1::Dimension::Kind.into(),
        tenant_id: tenant.to_owned(),
        value: v1::EntryKind::Change.label().to_owned(),
    };
    let counts = connection.count_keys(&[changes], 0).await?;
    Ok(counts.iter().map(|it| it.entries).sum())
}

pub async fn erasure(
    request: v1::GetErasureRequest,
    connection: &Connection,
) -> Result<WithBasis<Erasure>> {
    let response = Proto(connection.client.erasure(request).await?);
    let deadline = |seconds| {
        (response.erased_by != 0)
            .then(|| RelayDeadline::after(response.erased_unix_ns, seconds, now_ns()))
    };
    let relay_copies = deadline(RELAY_COPY_S);
    let relay_telemetry_copies = deadline(RELAY_TELEMETRY_COPY_S);

    Ok(connection.reported(Erasure {
        response,
        relay_copies,
        relay_telemetry_copies,
        waiting: WaitingErasures::default(),
        quoted_by: Vec::new(),
    }))
}

/// Asks a node for the command that erases an entry, or a session with those of its sub-agents. It
/// has no ground yet.
pub async fn erasure_command(
    request: v1::GetErasureRequest,
    connection: &Connection,
) -> Result<WithBasis<v1::ErasePayloads>> {
    let response = connection
        .client
        .erasure(v1::GetErasureRequest {
            with_command: true,
            ..request.clone()
        })
        .await?;
    let command = response.command.context("the node returned no command")?;

    let has_session =
        request.session_id.is_empty() || command.session_ids.contains(&request.session_id);
    if command.tenant_id != request.tenant_id
        || command.entry_index != request.entry_index
        || !has_session
    {
        bail!("the node returned a command that erases something else");
    }
    Ok(connection.reported(command))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_deadline_passes_exactly_on_time() {
        let passed =
            |now_s: u64| RelayDeadline::after(100 * SECOND_NS, 600, now_s * SECOND_NS).passed;
        assert_eq!([passed(699), passed(700)], [false, true]);
    }
}
