//! Whether each outlet was notified of a containment, and why not.

use std::collections::BTreeMap;

use anyhow::Result;
use proofline_client::SessionName;
use proofline_ledger::{SignalRoute, foretell};
use proofline_proto::v1::{self, DeliveryResult};
use schemars::JsonSchema;
use serde::Serialize;

use super::Containment;
use crate::{connection::Connection, describe, error, outlet};

/// What became of a containment at one outlet.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct OutletNotification {
    pub outlet_id: String,
    pub state: NotificationState,
    /// The reason, in words. Empty if it was delivered.
    pub detail: String,
}

/// The worst state among an outlet's messages about a containment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NotificationState {
    /// The receiver has acknowledged every message.
    Delivered,
    /// A message is queued.
    Waiting,
    /// The nodes no longer try to send a message.
    GivenUp,
    /// The outlet has no way to name a target, so it gets no message about that.
    CannotNameTarget,
    /// A message is neither recorded nor seen in the queue.
    NotRecorded,
}

/// The newest result of each message, by entry and ordinal. `None` for one that is only queued.
type Messages = BTreeMap<(u64, u32), Option<v1::OutletDelivery>>;

/// Returns the state of each outlet that follows the containment's tenant, or has a message about it.
pub async fn notifications(
    containment: &Containment,
    tenant: &str,
    connection: &Connection,
) -> Result<Vec<OutletNotification>> {
    let subject = containment.subject().cloned().unwrap_or_default();
    let tenant = if subject.tenant_id == "*" {
        tenant
    } else {
        &subject.tenant_id
    };
    let outlets = outlet::list(tenant, connection).await?.value.outlets;
    if outlets.is_empty() {
        return Ok(Vec::new());
    }

    // The queues come first, so that a message which is delivered meanwhile is not missed.
    let mut messages = BTreeMap::<String, Messages>::new();
    for status in outlets.iter().filter(|status| status.pending > 0) {
        let id = status.outlet.clone().unwrap_or_default().outlet_id;
        let queued = oldest_queued(&id, tenant, connection).await?.into_iter();
        let own = queued.filter(|it| it.containment_id == containment.containment_id);
        messages.insert(
            id,
            own.map(|it| ((it.entry_index, it.ordinal), None)).collect(),
        );
    }

    let id = Some(containment.containment_id);
    let recorded = outlet::deliveries(tenant, None, id, connection)
        .await?
        .value;
    for delivery in recorded
        .deliveries
        .into_iter()
        .filter_map(|it| it.0.delivery)
    {
        let of_outlet = messages.entry(delivery.outlet_id.clone()).or_default();
        of_outlet.insert((delivery.entry_index, delivery.ordinal), Some(delivery));
    }

    let session = session_of(&subject, connection).await?;
    let began = v1::Containment {
        change: v1::ContainmentChange::Began.into(),
        action: containment.action,
        targets: containment.targets.clone(),
        ..Default::default()
    };
    let released_at = containment.released_by().unwrap_or(u64::MAX);

    let notification = |status: &v1::OutletStatus| {
        let outlet = status.outlet.as_ref()?;
        let mut messages = messages.remove(&outlet.outlet_id).unwrap_or_default();
        messages.retain(|(entry, _), _| *entry < released_at);
        if outlet.escalations_only && messages.is_empty() {
            return None;
        }

        let (state, detail) = state_of(status, &foretell(outlet, &began, &session), &messages);
        Some(OutletNotification {
            outlet_id: outlet.outlet_id.clone(),
            state,
            detail,
        })
    };
    Ok(outlets
        .iter()
        .map(|it| &it.0)
        .filter_map(notification)
        .collect())
}

async fn oldest_queued(
    outlet_id: &str,
    tenant: &str,
    connection: &Connection,
) -> Result<Vec<v1::PendingDelivery>> {
    let request = v1::ListDeliveriesRequest {
        tenant_id: tenant.to_owned(),
        outlet_id: outlet_id.to_owned(),
        page_size: 1,
        ..Default::default()
    };
    Ok(connection.client.send(&request).await?.pending)
}

/// A stream names a session by its person. Other targets and unknown sessions have none.
async fn session_of(subject: &v1::Target, connection: &Connection) -> Result<v1::SessionSummary> {
    if subject.kind() != v1::TargetKind::Session {
        return Ok(v1::SessionSummary::default());
    }

    let name = SessionName {
        tenant_id: subject.tenant_id.clone(),
        session_id: subject.id.clone(),
    };
    match connection
        .client
        .session_summary(&name)
        .await
        .map_err(Into::into)
    {
        Err(unknown) if error::is_unknown_session(&unknown) => Ok(v1::SessionSummary::default()),
        summary => summary,
    }
}

fn state_of(
    status: &v1::OutletStatus,
    routes: &[SignalRoute],
    messages: &Messages,
) -> (NotificationState, String) {
    let with_result = |result| {
        messages
            .values()
            .flatten()
            .filter(move |it| it.result() == result)
    };
    let delivered = with_result(DeliveryResult::Delivered).count();

    if let Some(failure) = with_result(DeliveryResult::DeadLetter).next() {
        let detail = match failure.http_status {
            0 => format!("no response: {}", failure.error),
            code => format!("HTTP {code} {}", failure.error),
        };
        return (NotificationState::GivenUp, detail.trim_end().to_owned());
    }

    let unnamed = routes.iter().find_map(|route| match route {
        SignalRoute::Here(_) => None,
        SignalRoute::Elsewhere(signal) => signal.target.as_ref(),
    });
    if let Some(target) = unnamed {
        let detail = format!(
            "it has no subject for the {}, so it is not notified of that",
            describe::target(target)
        );
        return (NotificationState::CannotNameTarget, detail);
    }

    if delivered < messages.len() {
        (NotificationState::Waiting, obstacle(status))
    } else if routes.is_empty() && messages.is_empty() {
        let detail = "a stream has no event for this kind of target".to_owned();
        (NotificationState::CannotNameTarget, detail)
    } else if delivered < routes.len() {
        let detail = format!(
            "the outlet may be newer than the containment, or the message is far back in its queue \
             ({} queued, {} dropped)",
            status.pending, status.dropped
        );
        (NotificationState::NotRecorded, detail)
    } else {
        (NotificationState::Delivered, String::new())
    }
}

/// Says why an outlet's messages wait.
fn obstacle(status: &v1::OutletStatus) -> String {
    if status.state() != v1::OutletState::Active {
        return format!(
            "the outlet is {}",
            status.state().label().to_ascii_lowercase()
        );
    }

    match status.nodes.iter().find(|node| !node.problem.is_empty()) {
        Some(node) => format!("node {} cannot send: {}", node.node_id, node.problem),
        None => "the receiver has not acknowledged it yet".to_owned(),
    }
}
