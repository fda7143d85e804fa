//! Everybody's access in one list: the roles of certificates, the signing keys, and the collectors.

use std::collections::BTreeMap;

use anyhow::Result;
use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{basis::WithBasis, collector, connection::Connection, json::Proto, registry};

/// Everybody who may call the ledger or sign for it, by name.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AccessList {
    pub holders: Vec<Holder>,
}

/// One person or program.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct Holder {
    /// The last part of the SPIFFE id, or the operator id.
    pub name: String,
    /// Empty for a signing key that no certificate of that name goes with.
    pub spiffe_id: String,
    /// What the certificate may call.
    pub grants: Vec<Proto<v1::RoleGrant>>,
    /// The signing key, unless it is revoked. It has only the id if the person signs with passkeys
    /// alone.
    pub operator: Option<Proto<v1::OperatorKey>>,
    /// The passkeys that are not revoked.
    pub passkeys: Vec<Proto<v1::RegisterPasskey>>,
    /// The registrations of this certificate that are not revoked.
    pub collectors: Vec<Proto<v1::RegisterCollector>>,
}

impl Holder {
    /// Returns whether the certificate may submit commands for all tenants.
    pub fn is_administrator(&self) -> bool {
        self.grants.iter().any(|grant| may_administer(grant))
    }
}

/// Returns whether a grant lets its certificate submit commands for all tenants.
pub fn may_administer(grant: &v1::RoleGrant) -> bool {
    grant.tenant_id == "*" && matches!(grant.role(), v1::Role::Operator | v1::Role::Responder)
}

/// What `proofline access remove` did.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Removal {
    pub name: String,
    /// What is revoked now.
    pub done: Vec<String>,
    /// What somebody else must still do. The removal is complete only if this is empty.
    pub left: Vec<String>,
}

pub async fn list(connection: &Connection) -> Result<WithBasis<AccessList>> {
    let mut holders = BTreeMap::new();
    for grant in registry::roles(connection).await?.value.grants {
        holder(&mut holders, &grant.spiffe_id).grants.push(grant);
    }

    let collectors = collector::list(None, connection).await?.value.collectors;
    for registration in collectors
        .iter()
        .filter(|summary| summary.revoked_at_index == 0)
        .filter_map(|summary| summary.registration.clone())
    {
        let id = if registration.spiffe_id.is_empty() {
            &registration.collector_id
        } else {
            &registration.spiffe_id
        };
        holder(&mut holders, id)
            .collectors
            .push(Proto(registration));
    }

    let mut holders: Vec<_> = holders.into_values().collect();
    let operators = registry::operators(connection).await?.value.operators;
    for summary in operators
        .iter()
        .filter(|summary| summary.revoked_at_index == 0)
    {
        let Some(key) = summary.operator.clone() else {
            continue;
        };
        let passkeys = Proto::all(summary.passkeys.clone());

        let namesake = holders
            .iter_mut()
            .find(|holder| holder.name == key.operator_id && holder.collectors.is_empty());
        match namesake {
            Some(holder) => {
                holder.operator = Some(Proto(key));
                holder.passkeys = passkeys;
            }
            None => holders.push(Holder {
                name: key.operator_id.clone(),
                operator: Some(Proto(key)),
                passkeys,
                ..Holder::default()
            }),
        }
    }

    holders.sort_by(|one, other| (&one.name, &one.spiffe_id).cmp(&(&other.name, &other.spiffe_id)));
    Ok(connection.reported(AccessList { holders }))
}

fn holder<'a>(holders: &'a mut BTreeMap<String, Holder>, id: &str) -> &'a mut Holder {
    let name = id.rsplit('/').next().unwrap_or(id).to_owned();
    let spiffe_id = if id.starts_with("spiffe://") {
        id.to_owned()
    } else {
        String::new()
    };
    holders.entry(id.to_owned()).or_insert_with(|| Holder {
        name,
        spiffe_id,
        ..Holder::default()
    })
}
