//! What keeps or destroys payloads: holds, retention and erasures.

use anyhow::Result;
use proofline_client::Link;
use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::WithBasis,
    connection::{Connection, Listing},
    json::{Proto, deref_to_message},
};

const PAGE_SIZE: u32 = 500;

/// The holds of a tenant.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct HoldList {
    pub holds: Vec<Proto<v1::HoldSummary>>,
}

/// Lists a tenant's holds. The active ones are those in force.
pub async fn holds(tenant: &str, listing: Listing, connection: &Connection) -> Result<WithBasis<HoldList>> {
    let call = |link: Link, after_id| {
        let request =
            v1::ListHoldsRequest { tenant_id: tenant.to_owned(), released: listing == Listing::All, after_id, page_size: PAGE_SIZE };
        async move { link.control_api().list_holds(request).await }
    };
    let holds = Proto::all(connection.all_pages(call, |page| (page.holds, page.next_after)).await?);
    Ok(connection.reported(HoldList { holds }))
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

/// The erasure of one subject's payloads, on each node.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Erasure {
    #[serde(flatten)]
    response: Proto<v1::GetErasureResponse>,
}

deref_to_message!(Erasure, response, v1::GetErasureResponse);

impl Erasure {
    pub fn is_done_on(&self, node: &v1::NodeErasure) -> bool {
        node.error.is_empty() && node.destroyed_by >= self.erased_by
    }
}

pub async fn erasure(request: v1::GetErasureRequest, connection: &Connection) -> Result<WithBasis<Erasure>> {
    let response = Proto(connection.client.erasure(request).await?);
    Ok(connection.reported(Erasure { response }))
}
