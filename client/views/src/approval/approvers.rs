//! The client's part of the check against approving one's own call.

use anyhow::{Result, ensure};
use proofline_client::has_address;
use proofline_proto::v1::{self, Dimension};

use crate::{
    connection::Connection,
    names::{candidates, no_key},
    registry,
};

/// Refuses to approve a call for one of the signers. The ledger checks this too, but cannot tell
/// that an address and a pseudonym are one person, as when an operator or a session is older than
/// the privacy filter.
pub async fn check_approvers(
    request: &v1::Approval,
    signers: &[String],
    connection: &Connection,
) -> Result<()> {
    let Some(requester) = request
        .requester
        .as_ref()
        .filter(|it| it.subject.starts_with("p-") || has_address(&it.subject))
    else {
        return Ok(());
    };
    let registered = match registry::operators(&connection.with_short_timeout()).await {
        Ok(list) => list.value.operators,
        Err(error) => {
            connection.warn(&format!(
                "note: only the ledger checks that this is not your own call; the operators are \
                 unreadable: {error}"
            ));
            return Ok(());
        }
    };
    let tenant = &request.tenant_id;
    let hides = |address: &str, subject: &str| -> Result<bool> {
        if !subject.starts_with("p-") {
            return Ok(has_address(address) && address.to_lowercase() == subject.to_lowercase());
        }
        let principal = |subject: &str| {
            format!("{} {subject}", requester.issuer)
                .trim_start()
                .to_owned()
        };
        match candidates(
            tenant,
            Dimension::Principal,
            &principal(address),
            connection,
        )? {
            Some(all) if all.is_empty() => Err(anyhow::Error::from(no_key(tenant, connection)?)
                .context("cannot tell whose call this is")),
            all => Ok(all.is_some_and(|all| all.contains(&principal(subject)))),
        }
    };
    for summary in &registered {
        let Some(operator) = summary
            .operator
            .as_ref()
            .filter(|it| signers.contains(&it.operator_id))
        else {
            continue;
        };
        let enrolled = summary
            .passkeys
            .iter()
            .flat_map(|it| &it.tenants)
            .filter(|it| it.tenant_id == *tenant)
            .map(|it| &it.subject);
        // With a pseudonym as the subject, an id that is an address says nothing more.
        let id = Some(&operator.operator_id).filter(|_| !operator.subject.starts_with("p-"));
        for name in id
            .into_iter()
            .chain([&operator.subject])
            .chain(enrolled)
            .filter(|name| **name != requester.subject)
        {
            let is_own = hides(name, &requester.subject)? || hides(&requester.subject, name)?;
            ensure!(
                !is_own,
                "operator {} is the person that this call is made for: someone else must approve \
                 it",
                operator.operator_id
            );
        }
    }
    Ok(())
}
