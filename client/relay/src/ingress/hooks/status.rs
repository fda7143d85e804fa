//! `GET /v1/hooks/AGENT`: what the relay would do with a caller's hooks. `proofline doctor` reads
//! it.

use std::time::Duration;

use proofline_connect::{HookStatus, Sighting};
use proofline_ledger::RuleSet;
use proofline_proto::content::ContentKind;

use super::dialect::CodingAgent;
use crate::{
    identity::caller::RequestOrigin,
    ingress::Relay,
    protocol::response::{ApiError, ErrorCode},
    sessions::judged_calls::{CallerRecords, SightingKind},
    storage::fault::Fault,
};

const LEDGER_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn status(
    relay: &Relay,
    agent: &str,
    authorization: Option<&str>,
    origin: RequestOrigin,
) -> Result<HookStatus, ApiError> {
    let agent = CodingAgent::named(agent).ok_or_else(|| {
        ApiError::new(
            ErrorCode::NotFound,
            format!("there are no hooks for {agent:?}"),
        )
    })?;
    let (caller, tenant) = relay.caller_with(authorization, origin).await?;
    let caller = caller.with_hook_map(agent.name());

    // The rest of the status is useful even while the ledger is unreachable.
    let registration = &tenant.registration;
    let active_rules = registration
        .client
        .active_rules(&registration.collector_id, 0);
    let rules = match tokio::time::timeout(LEDGER_TIMEOUT, active_rules).await {
        Ok(Ok(response)) => response.map(|response| response.rules),
        Ok(Err(_)) | Err(_) => None,
    };
    let has_rules = rules.as_ref().map(|rules| !rules.is_empty());
    let set = tokio::task::spawn_blocking(move || RuleSet::parse_activated(&rules?).ok());
    let observing = set
        .await
        .ok()
        .flatten()
        .and_then(|set| set.observing_notice());

    let records = CallerRecords {
        store: &tenant.storage.store,
        caller: caller.name(),
    };
    let sighting = |kind| {
        Ok::<_, Fault>(records.sighting(kind)?.map(|stored| Sighting {
            session: stored.session,
            at_unix_s: stored.at_s,
        }))
    };

    Ok(HookStatus {
        caller: caller.name().to_owned(),
        tenant: tenant.id().to_owned(),
        agent: caller
            .default_subject()
            .and(caller.agent(None).ok())
            .map(|agent| agent.agent_id),
        has_tool_map: tenant.policy.maps.is_configured(agent.name()),
        shell_audiences: tenant.shell_tokens.audiences(&caller),
        has_shell_tokens: tenant.policy.maps.active().tools.has_shell_tokens(),
        has_rules,
        observing,
        stores_arguments: tenant.storage.content.stores(ContentKind::Arguments),
        config_error: relay.callers.reload_error(),
        last_hook: sighting(SightingKind::Hook)?,
        last_unguarded_call: sighting(SightingKind::UnguardedCall)?,
    })
}
