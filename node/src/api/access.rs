//! Authorization: the roles that each RPC requires, and the checks that a caller holds one.
//!
//! Roles live in the ledger, so that granting one is an operator-signed entry. A collector's role
//! is its registration.

pub(crate) mod console;
mod rpc;

use std::sync::Arc;

use proofline_ledger::{
    StoreFault,
    listing::{self, RoleHeld},
};
use proofline_proto::v1::{CollectorSummary, NamedReader, Role};
use thiserror::Error;

pub use self::rpc::{AccessRequirement, Rpc};
use crate::{net::tls, storage::state::StateDb};

/// The authenticated caller.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Caller {
    /// A local caller, on a listener that was started without TLS. Holds every role.
    #[display("loopback")]
    Loopback,
    /// The holder of a client certificate, by its SPIFFE id.
    Certified(Arc<str>),
    /// A console's certificate, calling for a person. Only its role CONSOLE counts.
    #[display("{console} for {} {}", person.issuer, person.subject)]
    Named {
        /// The SPIFFE id.
        console: Arc<str>,
        /// The person, as the console reports them.
        person: Arc<NamedReader>,
    },
}

impl Caller {
    /// Converts the listener's connection info. Returns `None` for a TLS caller whose certificate
    /// has no SPIFFE id.
    pub fn from_connection(connected: &tls::Caller) -> Option<Self> {
        match (connected.channel, &connected.identity) {
            (tls::Channel::Plaintext, _) => Some(Self::Loopback),
            (tls::Channel::Tls, Some(spiffe_id)) => {
                Some(Self::Certified(spiffe_id.as_str().into()))
            }
            (tls::Channel::Tls, None) => None,
        }
    }
}

/// The tenant that a call is about.
#[derive(Clone, Copy, Debug)]
pub enum TenantScope<'a> {
    /// One tenant, which the request names.
    Tenant(&'a str),
    /// The tenant that owns the object named by number or id: an entry, a containment, a hold, a
    /// collector. `None` (no owner, or not known here) requires all tenants. The error does not
    /// reveal the owner to a caller who lacks the role.
    OwnerTenant(Option<&'a str>),
    /// Any of them will do.
    AnyTenant,
    /// All of them, or what belongs to none.
    Everything,
}

impl<'a> TenantScope<'a> {
    /// Returns the scope of a request in which `*` names all tenants.
    pub(crate) fn from_name(tenant: &'a str) -> Self {
        match tenant {
            "*" => Self::Everything,
            _ => Self::Tenant(tenant),
        }
    }

    fn held(self, state: &StateDb, spiffe_id: &str, role: Role) -> Result<RoleHeld, StoreFault> {
        let tenant = match self {
            Self::Tenant(tenant) | Self::OwnerTenant(Some(tenant)) => tenant,
            Self::Everything | Self::OwnerTenant(None) => "*",
            Self::AnyTenant => return listing::holds_role_anywhere(state, spiffe_id, role),
        };
        listing::holds_role(state, spiffe_id, role, tenant)
    }

    fn is_covered_by(self, granted: &str) -> bool {
        match self {
            Self::Tenant(tenant) | Self::OwnerTenant(Some(tenant)) => {
                granted == tenant || granted == "*"
            }
            Self::Everything | Self::OwnerTenant(None) => granted == "*",
            Self::AnyTenant => true,
        }
    }

    fn named(self) -> String {
        match self {
            Self::Tenant(tenant) => format!("tenant {tenant:?}"),
            Self::OwnerTenant(_) => "the tenant that this belongs to".to_owned(),
            Self::AnyTenant => "any tenant".to_owned(),
            Self::Everything => "all tenants (\"*\")".to_owned(),
        }
    }
}

/// Why a call is not authorized.
#[derive(Debug, Error)]
pub enum AccessError {
    /// The caller lacks the role.
    #[error("{caller} may not call {rpc:?}: it needs the role {} for {scope}", format_roles(.roles))]
    LacksRole {
        /// The caller.
        caller: Caller,
        /// The RPC.
        rpc: Rpc,
        /// The tenant scope, as text.
        scope: String,
        /// Any of these roles would suffice.
        roles: &'static [Role],
    },
    /// The caller is not the collector that the request names.
    #[error("collector {collector:?} is registered with another certificate than that of {caller}")]
    OtherCollector {
        /// The caller.
        caller: Caller,
        /// The collector that the request names.
        collector: String,
    },
    /// No collector is registered under that name.
    #[error("collector {0:?} is not registered")]
    UnknownCollector(String),
    /// The state could not be read.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

/// Formats alternative roles with their API names.
fn format_roles(roles: &[Role]) -> String {
    let names: Vec<_> = roles.iter().map(|role| role.label()).collect();
    names.join(" or ")
}

/// Checks that `caller` may call `rpc` about `scope`.
pub fn check_role(
    state: &StateDb,
    caller: &Caller,
    rpc: Rpc,
    scope: TenantScope<'_>,
) -> Result<(), AccessError> {
    authorize(caller, rpc, scope, |spiffe_id, role| {
        Ok(scope.held(state, spiffe_id, role)? == RoleHeld::Yes)
    })
}

/// Like [`check_role`], but against the caller's grants as the newest log listed them.
pub(crate) fn check_grants(
    grants: &[proofline_proto::v1::RoleGrant],
    caller: &Caller,
    rpc: Rpc,
    scope: TenantScope<'_>,
) -> Result<(), AccessError> {
    authorize(caller, rpc, scope, |_, role| {
        Ok(grants
            .iter()
            .any(|grant| grant.role() == role && scope.is_covered_by(&grant.tenant_id)))
    })
}

/// Checks the roles that `rpc` requires. `holds` returns whether a SPIFFE id has a role for
/// `scope`.
fn authorize(
    caller: &Caller,
    rpc: Rpc,
    scope: TenantScope<'_>,
    holds: impl Fn(&str, Role) -> Result<bool, StoreFault>,
) -> Result<(), AccessError> {
    // An RPC of a collector is checked by `check_collector`, against the registration.
    let AccessRequirement::AnyOf(roles) = rpc.needs() else {
        return Ok(());
    };

    // A console that calls for a person cannot use any other role of its certificate.
    let (spiffe_id, person, own_roles) = match caller {
        Caller::Loopback => return Ok(()),
        Caller::Certified(spiffe_id) => (spiffe_id, None, roles),
        Caller::Named { console, person } => (console, Some(&**person), &[][..]),
    };
    let console_role = console::permits(person, rpc, scope).then_some(Role::Console);

    for role in own_roles.iter().copied().chain(console_role) {
        if holds(spiffe_id, role)? {
            return Ok(());
        }
    }

    Err(AccessError::LacksRole {
        caller: caller.clone(),
        rpc,
        scope: scope.named(),
        roles,
    })
}

/// Checks that `caller` is the collector `id`, and returns its registration.
///
/// # Errors
/// [`AccessError`] when the caller is not that collector, or the collector is not registered.
pub fn check_collector(
    state: &StateDb,
    caller: &Caller,
    id: &str,
) -> Result<CollectorSummary, AccessError> {
    let collector = listing::collector(state, id)?
        .ok_or_else(|| AccessError::UnknownCollector(id.to_owned()))?;

    let is_caller = match caller {
        Caller::Loopback => true,
        Caller::Named { .. } => false,
        Caller::Certified(spiffe_id) => collector
            .registration
            .as_ref()
            .is_some_and(|registration| *registration.spiffe_id == **spiffe_id),
    };
    if !is_caller {
        return Err(AccessError::OtherCollector {
            caller: caller.clone(),
            collector: id.to_owned(),
        });
    }

    Ok(collector)
}
