//! The ways in: the JSON API, the hooks of coding agents, MCP and OpenTelemetry.
//!
//! Each translates its protocol into calls of a tenant's parts, and decides nothing itself.

mod grpc;
pub(crate) mod hooks;
pub(crate) mod http;
pub(crate) mod mcp;
pub(crate) mod otlp;
mod remote;

use std::{collections::BTreeMap, sync::Arc};

use axum::http::{HeaderMap, header};

use crate::{
    identity::{
        caller::{Caller, CallerRegistry, RequestOrigin},
        tokens::TokenVerifier,
    },
    protocol::response::ApiError,
    tenant::Tenant,
};

/// The state that all request handlers share.
pub(crate) struct Relay {
    pub(crate) callers: CallerRegistry,
    pub(crate) tenants: BTreeMap<String, Arc<Tenant>>,
    pub(crate) identities: TokenVerifier,
    pub(crate) mcp: mcp::UpstreamServers,
}

impl Relay {
    pub(crate) fn caller(
        &self,
        headers: &HeaderMap,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        let authorization = headers
            .get(header::AUTHORIZATION)
            .map(|value| value.to_str().unwrap_or_default());
        self.caller_with(authorization, origin)
    }

    pub(crate) fn caller_with(
        &self,
        authorization: Option<&str>,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        self.with_tenant(self.callers.find(authorization, origin)?, origin)
    }

    pub(crate) fn with_tenant(
        &self,
        caller: Caller,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        let tenant = self
            .tenants
            .get(caller.tenant())
            .ok_or_else(|| origin.unknown_caller())?;
        Ok((caller, Arc::clone(tenant)))
    }
}
