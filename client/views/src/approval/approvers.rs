//! The client's part of the check against approving one's own call.

use anyhow::{Result, ensure};
use proofline_client::has_address;
use proofline_proto::{
    is_pseudonym,
    v1::{self, Dimension},
};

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
    let Some(requester) = &request.requester else {
        return Ok(());
    };
    if !is_pseudonym(&requester.subject) && !has_address(&requester.subject) {
        return Ok(());
    }

    let registered =
        match registry::approvers(&request.tenant_id, &connection.with_short_timeout()).await {
            Ok(list) => list.value.operators,
            Err(error) => {
                connection.warn(&format!(
                "note: only the ledger checks that this is not your own call; the operators are \
                 unreadable: {error}"
            ));
                return Ok(());
            }
        };

    // Either side may be the pseudonym, so this is called in both directions.
    let tenant = &request.tenant_id;
    let is_same_person = |address: &str, subject: &str| -> Result<bool> {
        if !is_pseudonym(subject) {
            return Ok(has_address(address) && address.to_lowercase() == subject.to_lowercase());
        }

        let principal = |subject: &str| {
            format!("{} {subject}", requester.issuer)
                .trim_start()
                .to_owned()
        };
        let pseudonyms = candidates(
            tenant,
            Dimension::Principal,
            &principal(address),
            connection,
        )?;
        match pseudonyms {
            Some(all) if all.is_empty() => Err(anyhow::Error::from(no_key(tenant, connection)?)
                .context("cannot tell whose call this is")),
            all => Ok(all.is_some_and(|all| all.contains(&principal(subject)))),
        }
    };

    for summary in &registered {
        let Some(operator) = &summary.operator else {
            continue;
        };
        if !signers.contains(&operator.operator_id) {
            continue;
        }

        let enrolled = summary
            .passkeys
            .iter()
            .flat_map(|passkey| &passkey.tenants)
            .filter(|enrolment| enrolment.tenant_id == *tenant)
            .map(|enrolment| &enrolment.subject);
        // With a pseudonym as the subject, an id that is an address says nothing more.
        let id = (!is_pseudonym(&operator.subject)).then_some(&operator.operator_id);
        let names = id.into_iter().chain([&operator.subject]).chain(enrolled);

        for name in names.filter(|name| **name != requester.subject) {
            let is_own = is_same_person(name, &requester.subject)?
                || is_same_person(&requester.subject, name)?;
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
