//! The tenant that a command belongs to, by its fields or by what they refer to.

use proofline_proto::v1;

use crate::index::entry_kinds::Referent;
use crate::storage::key;
use crate::storage::row::{CaseRow, CollectorRow, HoldRow, OutletRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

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
    pub(crate) fn from_grant(grant: Option<&'a v1::RoleGrant>) -> Self {
        grant.map_or(Self::NoTenant, |grant| Self::Tenant(&grant.tenant_id))
    }

    pub(crate) fn from_target(target: Option<&'a v1::Target>) -> Self {
        target.map_or(Self::NoTenant, |target| Self::Tenant(&target.tenant_id))
    }

    pub(crate) fn from_outlet(outlet: Option<&'a v1::Outlet>) -> Self {
        outlet.map_or(Self::NoTenant, |outlet| Self::Tenant(&outlet.tenant_id))
    }
}

/// Returns the tenant of what a command refers to; `None` if there is no such thing.
pub(crate) fn tenant_of_referent(
    writes: &WriteSet<'_>,
    referent: Referent<'_>,
) -> Result<Option<String>, StoreFault> {
    Ok(match referent {
        Referent::Containment(id) => {
            let case: Option<CaseRow> = writes.read(Table::ContainmentCases, &id.to_be_bytes())?;
            case.and_then(|case| case.targets.into_iter().next())
                .map(|target| target.tenant_id)
        }
        Referent::Hold(id) => writes
            .read::<HoldRow>(Table::Holds, &id.to_be_bytes())?
            .and_then(|hold| hold.target)
            .map(|target| target.tenant_id),
        Referent::Collector(id) => writes
            .read::<CollectorRow>(Table::Collectors, &key::text(id))?
            .and_then(|row| row.registration)
            .map(|registration| registration.tenant_id),
        Referent::Outlet(id) => writes
            .read::<OutletRow>(Table::Outlets, &key::text(id))?
            .and_then(|row| row.outlet)
            .map(|outlet| outlet.tenant_id),
    })
}
