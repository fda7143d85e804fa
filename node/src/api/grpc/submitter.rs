//! Authorizes command submission: the caller needs a role for the command's tenant.

use proofline_ledger::{ListFilter, Owner, StoreFault, listing, owner_of};
use proofline_proto::v1::{SignedCommand, command::Action};
use tonic::Status;

use super::NodeContext;
use crate::{
    api::access::{Caller, Rpc, TenantScope},
    storage::state::StateDb,
};

impl NodeContext {
    /// The caller's role only permits submitting. The keys that signed the command determine what
    /// it may do.
    pub(super) async fn check_submitter(
        &self,
        caller: &Caller,
        command: &SignedCommand,
    ) -> Result<(), Status> {
        let action = action(command);
        let rpc = if command.is_signed_by_passkeys_only() {
            Rpc::SubmitPasskeyCommand
        } else {
            Rpc::SubmitCommand
        };

        let tenant = match action.as_ref().map_or(Owner::NoTenant, owner_of) {
            Owner::Tenant(tenant) => {
                return self.check_role(caller, rpc, TenantScope::Tenant(tenant));
            }
            Owner::NoTenant => return self.check_role(caller, rpc, TenantScope::Everything),
            Owner::OfContainment(id) => {
                self.read_applied(move |applied| tenant_of_containment(applied, id))
                    .await?
            }
            Owner::OfHold(id) => {
                self.read_applied(move |applied| tenant_of_hold(applied, id))
                    .await?
            }
        };

        self.check_role(caller, rpc, TenantScope::OwnerTenant(tenant.as_deref()))
    }
}

/// Returns the tenant that a command names.
pub(super) fn named_tenant(command: &SignedCommand) -> Option<String> {
    let action = action(command)?;
    match owner_of(&action) {
        Owner::Tenant(tenant) => Some(tenant.to_owned()),
        Owner::OfContainment(_) | Owner::OfHold(_) | Owner::NoTenant => None,
    }
}

fn action(command: &SignedCommand) -> Option<Action> {
    command.decode_action().ok()
}

pub(super) fn tenant_of_containment(
    applied: &StateDb,
    id: u64,
) -> Result<Option<String>, StoreFault> {
    let next = listing::containments(
        applied,
        "*",
        ListFilter::Everything,
        id.saturating_sub(1),
        1,
    )?;

    let found = next
        .into_iter()
        .find(|containment| containment.containment_id == id);
    let target = found.and_then(|containment| containment.targets.into_iter().next());
    Ok(target.map(|target| target.tenant_id))
}

pub(super) fn tenant_of_hold(applied: &StateDb, id: u64) -> Result<Option<String>, StoreFault> {
    let target = listing::hold(applied, id)?.and_then(|hold| hold.target);
    Ok(target.map(|target| target.tenant_id))
}
