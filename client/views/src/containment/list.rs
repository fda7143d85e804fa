//! Containments as the nodes list them.

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_client::Client;
use proofline_proto::v1;
use proofline_verifier::model::targets::is_import_session;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::{Basis, WithBasis},
    connection::{Connection, Listing},
    describe,
    entry::fill_inherited,
    json::{Proto, deref_to_message, nonzero},
};

const PAGE_SIZE: u32 = 100;

/// A containment, in force or released.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Containment(pub(super) Proto<v1::ContainmentSummary>);

deref_to_message!(Containment, 0, v1::ContainmentSummary);

/// The containments of a tenant, oldest first.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ContainmentList {
    pub containments: Vec<Containment>,
}

/// One change of a containment, as it is committed.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ContainmentChange {
    #[serde(flatten)]
    pub response: Proto<v1::WatchContainmentResponse>,
}

/// Lists a tenant's containments, including those over all tenants. The active ones are those in
/// force.
pub async fn list(
    tenant: &str,
    listing: Listing,
    connection: &Connection,
) -> Result<WithBasis<ContainmentList>> {
    let request = |after_id| v1::ListContainmentsRequest {
        tenant_id: tenant.to_owned(),
        released: listing == Listing::All,
        after_id,
        page_size: PAGE_SIZE,
    };
    let mut summaries = connection
        .all_pages(request, |page| (page.containments, page.next_after))
        .await?;

    for summary in &mut summaries {
        fill_inherited(&mut summary.order, summary.cause_index, connection).await;
        fill_inherited(&mut summary.release, summary.released_by_index, connection).await;
    }

    Ok(connection.reported(ContainmentList {
        containments: summaries.into_iter().map(Containment::from).collect(),
    }))
}

/// Returns every containment that a tenant has had.
pub(crate) async fn history(
    tenant: &str,
    connection: &Connection,
) -> Result<Vec<v1::ContainmentSummary>> {
    let all = list(tenant, Listing::All, connection).await?.value;
    Ok(all.containments.into_iter().map(|it| it.0.0).collect())
}

/// Looks up one containment in a tenant's list.
pub async fn find(
    id: u64,
    tenant: &str,
    client: &Client,
) -> Result<Option<WithBasis<Containment>>> {
    let request = v1::ListContainmentsRequest {
        tenant_id: tenant.to_owned(),
        released: true,
        after_id: id.saturating_sub(1),
        page_size: 1,
    };
    let summary = client
        .send(&request)
        .await?
        .containments
        .into_iter()
        .find(|summary| summary.containment_id == id);

    let basis = Basis::Reported {
        node: client.link().endpoint().to_owned(),
        size: None,
    };
    Ok(summary.map(|summary| WithBasis {
        value: summary.into(),
        basis,
    }))
}

/// Says of each containment who ordered it, when and why, and whether it is still in force. This is
/// one node's word.
pub async fn accounts(
    ids: impl IntoIterator<Item = u64>,
    tenant: &str,
    connection: &Connection,
) -> Vec<String> {
    let mut lines = Vec::new();
    for id in ids
        .into_iter()
        .filter(|id| *id != 0)
        .collect::<BTreeSet<_>>()
    {
        lines.push(match find(id, tenant, &connection.client).await {
            Ok(Some(WithBasis {
                value: Containment(Proto(mut summary)),
                ..
            })) => {
                fill_inherited(&mut summary.order, summary.cause_index, connection).await;
                let order = match &summary.order {
                    Some(order) => describe::operator_decision(Some(order), summary.cause_index),
                    None => format!(
                        "entry {} at {}: {}",
                        summary.cause_index,
                        describe::time(summary.began_unix_ns),
                        summary.reason
                    ),
                };
                format!(
                    "{id}, by {order}; {}",
                    Containment::from(summary).state_label()
                )
            }
            Ok(None) => format!("{id}, which the node does not list"),
            Err(error) => format!("{id}, which cannot be read: {error}"),
        });
    }
    lines
}

/// Looks up a containment on one node after another, since the first may be behind.
pub async fn find_on_any_node(
    id: u64,
    tenant: &str,
    connection: &Connection,
) -> Result<Option<WithBasis<Containment>>> {
    let first = find(id, tenant, &connection.client).await?;
    if first.is_some() {
        return Ok(first);
    }
    for node in connection.client.each_node() {
        if let Ok(Some(found)) = find(id, tenant, &node).await {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

impl Containment {
    /// Returns the target that the command or rule named. The others are identities that were seen
    /// with it.
    pub fn subject(&self) -> Option<&v1::Target> {
        self.targets.first()
    }

    /// Returns the entry that released it.
    pub fn released_by(&self) -> Option<u64> {
        nonzero(self.released_by_index)
    }

    pub fn is_in_force(&self) -> bool {
        self.released_by().is_none()
    }

    /// Names the operators who ordered it. For one that a rule began, or that the node does not
    /// tell of, it names the entry.
    pub fn ordered_by(&self) -> String {
        self.order.as_ref().map_or_else(
            || format!("entry {}", self.cause_index),
            |order| order.operator_ids.join(", "),
        )
    }

    /// Returns whether it covers only a session that an importer made. A rule on a target's record
    /// falls back to that one, and no agent acts in it.
    pub fn covers_only_importer(&self) -> bool {
        matches!(
            self.targets.as_slice(),
            [only] if only.kind() == v1::TargetKind::Session && is_import_session(&only.id)
        )
    }

    /// Returns "in force", or says who released it, when and why.
    pub fn state_label(&self) -> String {
        let in_force = if self.covers_only_importer() {
            "in force, but stops no agent"
        } else {
            "in force"
        };

        self.released_by().map_or_else(
            || in_force.to_owned(),
            |index| {
                format!(
                    "released by {}",
                    describe::operator_decision(self.release.as_ref(), index)
                )
            },
        )
    }
}

impl From<v1::ContainmentSummary> for Containment {
    fn from(summary: v1::ContainmentSummary) -> Self {
        Self(Proto(summary))
    }
}
