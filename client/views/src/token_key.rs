//! The keys that may sign a tenant's access tokens.

use anyhow::Result;
use proofline_client::TokenKeySet;
use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{connection::Connection, json::Proto};

/// The token keys of a tenant, oldest first.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TokenKeyList {
    pub keys: Vec<Proto<v1::RegisterTokenKey>>,
}

impl From<TokenKeySet> for TokenKeyList {
    fn from(set: TokenKeySet) -> Self {
        Self {
            keys: Proto::all(set.0),
        }
    }
}

/// Lists a tenant's token keys, and proves the registration of each.
pub async fn proven(tenant: &str, connection: &Connection) -> Result<TokenKeySet> {
    let (client, policy) = (&connection.client, connection.policy()?);

    let mut set = TokenKeySet::default();
    for listed in client.token_keys(tenant, "").await? {
        set.0
            .push(client.prove_token_key(&policy, tenant, listed).await?);
    }
    Ok(set)
}
