//! `POST /v1/devices`: records which coding agents a person's machine has.

use std::sync::Arc;

use axum::{
    Extension,
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, Response, StatusCode},
};
use proofline_connect::DeviceRequest;
use proofline_util::device::{DeviceReport, Guard, PARENT_SESSION};
use serde_json::{Map, json};

use crate::{
    identity::caller::{Caller, RequestOrigin},
    ingress::Relay,
    protocol::{
        request::{EventReport, read},
        response::{ApiError, response},
    },
    recording::Acknowledgement,
    storage::fault::Fault,
    tenant::Tenant,
};

pub(super) async fn report(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let reporting = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;
        let caller = caller.with_hook_map("proofline-guard");
        let event = event_of(read(&body)?, &caller, &tenant)?;

        // The machine of a job would soon count as silent.
        if !caller.is_workload() {
            tenant
                .recorder
                .record_events(&[event], &caller, Acknowledgement::EventsOnDisk)
                .await?;
        }
        Ok(response(StatusCode::ACCEPTED, &json!({})))
    };

    reporting.await.unwrap_or_else(ApiError::into_http_response)
}

fn event_of(
    request: DeviceRequest,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<EventReport, ApiError> {
    let agents = request.agents.into_iter();
    let report = DeviceReport {
        id: request.id,
        system: request.system,
        agents: agents
            .map(|(name, guard)| (name, Guard::named(&guard)))
            .collect(),
    };
    let annotation = report.to_annotation().ok_or_else(|| {
        let message = "at most 24 agents, and each name has 1 to 24 small letters, digits and `-`";
        ApiError::invalid("agents", message)
    })?;

    // A session belongs to one agent, and a machine may have a caller for each.
    let policy = &tenant.storage.content.policy;
    let digest = policy.keyed_digest(tenant.id(), &["device", caller.name(), &report.id]);
    let digest = hex::encode(digest.map_err(Fault::from)?.split_at(8).0);

    let body = json!({ "key": annotation.key, "value": annotation.value });
    Ok(EventReport {
        session: format!("device-{digest}"),
        parent_session: PARENT_SESSION.to_owned(),
        body: Map::from_iter([("annotation".to_owned(), body)]),
        ..EventReport::default()
    })
}
