//! Outlets and their deliveries.

use anyhow::Result;
use proofline_proto::v1::{self, outlet::Kind};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{basis::WithBasis, connection::Connection, describe, json::Proto};

const PAGE_SIZE: u32 = 1_000;

/// Outlets, with their queues and the nodes that cannot send.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct OutletList {
    pub outlets: Vec<Proto<v1::OutletStatus>>,
}

/// Lists the outlets of a tenant, or with `*` of all tenants.
pub async fn list(tenant: &str, connection: &Connection) -> Result<WithBasis<OutletList>> {
    let request = |after_outlet_id| v1::ListOutletsRequest {
        tenant_id: tenant.to_owned(),
        after_outlet_id,
        page_size: PAGE_SIZE,
    };
    let outlets = Proto::all(
        connection
            .all_pages(request, |page| (page.outlets, page.next_after))
            .await?,
    );
    Ok(connection.reported(OutletList { outlets }))
}

/// Returns an outlet's id, tenant, kind, endpoint, state, queue length and last delivery.
pub fn row(status: &v1::OutletStatus) -> [String; 7] {
    let outlet = status.outlet.clone().unwrap_or_default();
    let (kind, endpoint) = match &outlet.kind {
        Some(Kind::SharedSignals(stream)) => ("stream", stream.endpoint.clone()),
        Some(Kind::Webhook(webhook)) if webhook.format() == v1::WebhookFormat::Slack => {
            ("slack", webhook.endpoint.clone())
        }
        Some(Kind::Webhook(webhook)) => ("webhook", webhook.endpoint.clone()),
        None => ("-", String::new()),
    };

    [
        outlet.outlet_id,
        outlet.tenant_id,
        kind.to_owned(),
        endpoint,
        status.state().label().to_ascii_lowercase(),
        status.pending.to_string(),
        status.last.as_ref().map_or_else(
            || "-".to_owned(),
            |last| {
                format!(
                    "{} (entry {})",
                    describe::delivery_result(last.result()),
                    status.last_index
                )
            },
        ),
    ]
}

/// The recorded and the queued deliveries of an outlet, or of a containment.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct DeliveryList {
    /// The deliveries that the log records.
    pub deliveries: Vec<Proto<v1::RecordedDelivery>>,
    /// The deliveries that are still queued.
    pub pending: Vec<Proto<v1::PendingDelivery>>,
}

/// Lists the deliveries of an outlet, or of a containment.
pub async fn deliveries(
    tenant: &str,
    outlet: Option<&str>,
    containment: Option<u64>,
    connection: &Connection,
) -> Result<WithBasis<DeliveryList>> {
    let mut list = DeliveryList::default();
    let mut after_index = 0;

    loop {
        let request = v1::ListDeliveriesRequest {
            tenant_id: tenant.to_owned(),
            containment_id: containment.unwrap_or(0),
            outlet_id: outlet.unwrap_or_default().to_owned(),
            after_index,
            page_size: PAGE_SIZE,
        };
        let page = connection.client.send(&request).await?;

        list.deliveries.extend(Proto::all(page.deliveries));
        list.pending.extend(Proto::all(page.pending));
        if page.next_after == 0 {
            return Ok(connection.reported(list));
        }
        after_index = page.next_after;
    }
}
