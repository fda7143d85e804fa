//! The ways in: the JSON API, the hooks of coding agents, MCP and OpenTelemetry.
//!
//! Each translates its protocol into calls of a tenant's parts, and decides nothing itself.

mod credential;
mod devices;
mod grpc;
pub(crate) mod hooks;
pub(crate) mod http;
mod issuers;
pub(crate) mod mcp;
pub(crate) mod otlp;
mod review;

use std::{collections::BTreeMap, sync::Arc};

use axum::http::{HeaderMap, header};

use crate::{
    fair_share::FairShare,
    identity::{
        caller::{Caller, RequestOrigin},
        listener::ListenerCertificate,
        registry::{CallerRegistry, bearer},
        tokens::TokenVerifier,
    },
    protocol::{body_budget::BodyBudget, response::ApiError},
    storage::fault::{Fault, FaultCause},
    tenant::Tenant,
};

const SUFFIX_BYTES: usize = 8;

/// The places for requests that keep their connection for long: waits for an approval, and streams.
#[derive(Clone, Debug)]
pub(crate) struct WaitPlaces(pub(crate) FairShare);

/// The state that all request handlers share.
pub(crate) struct Relay {
    pub(crate) certificate: Option<ListenerCertificate>,
    pub(crate) callers: CallerRegistry,
    pub(crate) bodies: BodyBudget,
    pub(crate) tenants: BTreeMap<String, Arc<Tenant>>,
    /// The tenants whose keys are missing or unknown to the ledger, each with the cause.
    pub(crate) unserved: BTreeMap<String, String>,
    pub(crate) identities: TokenVerifier,
    pub(crate) mcp: mcp::UpstreamServers,
}

impl Relay {
    pub(crate) async fn caller(
        &self,
        headers: &HeaderMap,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        let authorization = headers
            .get(header::AUTHORIZATION)
            .map(|value| value.to_str().unwrap_or_default());
        self.caller_with(authorization, origin).await
    }

    pub(crate) async fn caller_with(
        &self,
        authorization: Option<&str>,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        let found = self.callers.find(authorization, origin);
        self.or_by_claims(found, authorization).await
    }

    /// Like [`Self::caller_with`], and also accepts a token for telemetry.
    pub(crate) async fn exporter(
        &self,
        authorization: Option<&str>,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        let found = self.callers.find_exporter(authorization, origin);
        self.or_by_claims(found, authorization).await
    }

    /// A token that no table has as its own may be admitted by its claims.
    async fn or_by_claims(
        &self,
        found: Result<Caller, ApiError>,
        authorization: Option<&str>,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        let caller = match (found, authorization.and_then(bearer)) {
            (Err(unknown), Some(token)) => {
                let tables = self.callers.by_claims();
                let suffix = |table: &Caller, subject: &str| self.suffix(table, subject);
                tables.find(token, suffix).await?.ok_or(unknown)?
            }
            (found, _) => found?,
        };

        let tenant = Arc::clone(self.tenant_of(&caller)?);
        Ok((caller, tenant))
    }

    /// The digest is keyed, because it enters the log and a subject may be an address.
    fn suffix(&self, table: &Caller, subject: &str) -> Result<String, ApiError> {
        let policy = &self.tenant_of(table)?.storage.content.policy;
        let digest = policy.keyed_digest(table.tenant(), &["identity", table.issuer(), subject]);

        let digest = digest.map_err(Fault::from)?;
        Ok(format!("~{}", hex::encode(digest.split_at(SUFFIX_BYTES).0)))
    }

    fn tenant_of(&self, caller: &Caller) -> Result<&Arc<Tenant>, ApiError> {
        if let Some(cause) = self.unserved.get(caller.tenant()) {
            return Err(Fault::new(FaultCause::LedgerRefuses, cause).into());
        }

        let tenant = self.tenants.get(caller.tenant());
        tenant.ok_or_else(|| RequestOrigin::Network.unknown_caller())
    }
}

fn bearer_of(headers: &HeaderMap) -> Option<&str> {
    bearer(headers.get(header::AUTHORIZATION)?.to_str().ok()?)
}
