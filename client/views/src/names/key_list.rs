//! Compares a profile's pseudonym keys with those that the ledger lists for the tenant.

use anyhow::Result;
use proofline_proto::{built_in::OTHER_TENANT_KEYS, v1};

use crate::{connection::Connection, error::could_not_check};

/// Returns what one node knows of a tenant's pseudonym keys.
pub async fn key_list(tenant: &str, connection: &Connection) -> Result<v1::PseudonymKeyList> {
    let request = v1::ListPseudonymKeysRequest {
        tenant_id: tenant.to_owned(),
    };
    Ok(connection.client.send(&request).await?)
}

/// Says why a result by address may lack entries of the tenant; `None` if this profile has every key.
pub async fn lacking_keys(tenant: &str, connection: &Connection) -> Result<Option<String>> {
    let own = connection.tenant_keys.pseudonym_keys(tenant)?;
    let connection = &connection.with_short_timeout();
    let list = match key_list(tenant, connection).await {
        Ok(list) => list,
        Err(error) => {
            let topic = "whether this profile has every pseudonym key of the tenant";
            return Ok(Some(could_not_check(topic, &error)));
        }
    };

    // Before the ledger lists keys, only a finding shows that there is a second one. A caller who
    // may not count findings learns nothing.
    let mut lacking = proofline_client::lacking_keys(&list, &own);
    if list.used_before_list
        && own.len() < 2
        && had_several_sets(tenant, connection)
            .await
            .is_ok_and(|it| it)
    {
        lacking.push("of one of its relays".to_owned());
    }

    Ok((!lacking.is_empty()).then(|| {
        format!(
            "this covers only the pseudonyms of this profile's keys, and tenant {tenant} also has \
             the key {}. Add its file with `proofline access keys tenant --add FILE`, and repeat \
             this. If it is lost, a registrar can retire it",
            lacking.join(", ")
        )
    }))
}

/// Marks the connection's results as incomplete if a key is lacking.
pub(crate) async fn check(tenant: &str, connection: &Connection) -> Result<()> {
    if let Some(cause) = lacking_keys(tenant, connection).await? {
        connection.mark_incomplete(&cause);
    }
    Ok(())
}

/// Returns whether the log shows that two relays of a tenant had different keys.
pub async fn had_several_sets(tenant: &str, connection: &Connection) -> Result<bool> {
    let finding = v1::Key {
        dimension: v1::Dimension::Rule.into(),
        tenant_id: tenant.to_owned(),
        value: OTHER_TENANT_KEYS.to_owned(),
    };
    let counts = connection.count_keys(&[finding], 0).await?;
    Ok(counts.iter().any(|count| count.entries > 0))
}
