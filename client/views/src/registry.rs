//! What registrars have registered, apart from agents and collectors: operators, roles, purposes,
//! MCP servers and tools.

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{basis::WithBasis, collector, connection::Connection, json::Proto};

const PAGE_SIZE: u32 = 500;

/// The signing keys of operators, revoked ones included.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct OperatorList {
    pub operators: Vec<Proto<v1::OperatorSummary>>,
}

pub async fn operators(connection: &Connection) -> Result<WithBasis<OperatorList>> {
    approvers("", connection).await
}

/// Lists the operators who may approve a tenant's calls, without their keys.
pub(crate) async fn approvers(
    tenant: &str,
    connection: &Connection,
) -> Result<WithBasis<OperatorList>> {
    let request = |after_operator_id| v1::ListOperatorsRequest {
        after_operator_id,
        page_size: PAGE_SIZE,
        approving_in_tenant: tenant.to_owned(),
    };
    let operators = Proto::all(
        connection
            .all_pages(request, |page| (page.operators, page.next_after))
            .await?,
    );
    Ok(connection.reported(OperatorList { operators }))
}

/// The roles of client certificates.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RoleList {
    pub grants: Vec<Proto<v1::RoleGrant>>,
}

pub async fn roles(connection: &Connection) -> Result<WithBasis<RoleList>> {
    let request = |after| v1::ListGrantsRequest {
        after,
        page_size: PAGE_SIZE,
    };
    let grants = Proto::all(
        connection
            .all_pages(request, |page| (page.grants, page.next_after))
            .await?,
    );
    Ok(connection.reported(RoleList { grants }))
}

/// What the profile's certificate may read.
#[derive(Clone, Debug, Default)]
pub struct ProfileRoles {
    pub tenants: BTreeSet<String>,
    pub apply_version: u32,
    /// The tenants for which the caller is an auditor; `*` stands for all.
    audited: BTreeSet<String>,
}

impl ProfileRoles {
    /// Returns whether the caller may read the payloads of a tenant.
    pub fn reads_payloads(&self, tenant: &str) -> bool {
        self.audited.contains(tenant) || self.audited.contains("*")
    }
}

/// Fetches the caller's id and its grants.
pub async fn own_grants(connection: &Connection) -> Result<v1::GetOwnRolesResponse> {
    Ok(connection.client.send(&v1::GetOwnRolesRequest {}).await?)
}

/// Fetches the caller's roles, and expands a role for all tenants.
pub async fn own_roles(connection: &Connection) -> Result<WithBasis<ProfileRoles>> {
    let own = own_grants(connection).await?;
    let audited = own
        .grants
        .iter()
        .filter(|grant| grant.role() == v1::Role::Auditor)
        .map(|grant| grant.tenant_id.clone())
        .collect();

    let mut tenants: BTreeSet<_> = own
        .grants
        .into_iter()
        .filter(|grant| grant.role() != v1::Role::Collector)
        .map(|grant| grant.tenant_id)
        .collect();
    if tenants.remove("*") {
        tenants.extend(collector::list(None, connection).await?.tenants());
    }

    Ok(connection.reported(ProfileRoles {
        tenants,
        apply_version: own.apply_version,
        audited,
    }))
}

/// The declared purposes of a tenant.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PurposeList {
    pub purposes: Vec<Proto<v1::DeclarePurpose>>,
}

impl PurposeList {
    pub fn declarations(&self) -> Vec<v1::DeclarePurpose> {
        self.purposes
            .iter()
            .map(|purpose| purpose.0.clone())
            .collect()
    }
}

pub async fn purposes(tenant: &str, connection: &Connection) -> Result<WithBasis<PurposeList>> {
    let request = |after_purpose_id| v1::ListPurposesRequest {
        tenant_id: tenant.to_owned(),
        after_purpose_id,
        page_size: PAGE_SIZE,
    };
    let purposes = Proto::all(
        connection
            .all_pages(request, |page| (page.purposes, page.next_after))
            .await?,
    );
    Ok(connection.reported(PurposeList { purposes }))
}

/// The MCP servers of a tenant: those that are registered, and those that only events name.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ServerList {
    pub servers: Vec<Proto<v1::ServerSummary>>,
}

pub async fn servers(tenant: &str, connection: &Connection) -> Result<WithBasis<ServerList>> {
    let servers = Proto::all(connection.servers(tenant).await?);
    Ok(connection.reported(ServerList { servers }))
}

/// The tools of a tenant with their definitions, by server and name.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ToolList {
    pub tools: Vec<Proto<v1::ToolSummary>>,
}

pub async fn tools(tenant: &str, connection: &Connection) -> Result<WithBasis<ToolList>> {
    let request = |after| v1::ListToolsRequest {
        tenant_id: tenant.to_owned(),
        after,
        page_size: PAGE_SIZE,
    };
    let mut tools = Proto::all(
        connection
            .all_pages(request, |page| (page.tools, page.next_after))
            .await?,
    );

    // The node lists them in hash order.
    tools.sort_by(|one, other| {
        (&one.server_id, &one.tool_name).cmp(&(&other.server_id, &other.tool_name))
    });
    Ok(connection.reported(ToolList { tools }))
}
