//! A check of a genesis entry that both ways of founding a ledger make.

use anyhow::{Result, bail};
use proofline_proto::v1;

/// A ledger in which no certificate may submit commands could never be changed.
pub(crate) fn check_callers(genesis: &v1::Genesis) -> Result<()> {
    let is_operator =
        |grant: &v1::RoleGrant| grant.role() == v1::Role::Operator && grant.tenant_id == "*";
    if !genesis.grants.iter().any(is_operator) {
        bail!(
            "no grant gives a certificate the role operator for tenant \"*\", so nobody could \
             submit a command"
        );
    }
    Ok(())
}
