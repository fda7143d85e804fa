//! The tenant that a command belongs to, determined from its fields alone.

use proofline_proto::v1;

/// The tenant that a command belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner<'a> {
    /// The tenant that it names; `*`: all of them.
    Tenant(&'a str),
    /// The tenant of a containment, by its number.
    OfContainment(u64),
    /// The tenant of a hold, by its number.
    OfHold(u64),
    /// It names no tenant.
    NoTenant,
}

impl<'a> Owner<'a> {
    pub(crate) fn of_grant(grant: Option<&'a v1::RoleGrant>) -> Self {
        grant.map_or(Self::NoTenant, |grant| Self::Tenant(&grant.tenant_id))
    }

    pub(crate) fn of_target(target: Option<&'a v1::Target>) -> Self {
        target.map_or(Self::NoTenant, |target| Self::Tenant(&target.tenant_id))
    }

    pub(crate) fn of_outlet(outlet: Option<&'a v1::Outlet>) -> Self {
        outlet.map_or(Self::NoTenant, |outlet| Self::Tenant(&outlet.tenant_id))
    }
}
