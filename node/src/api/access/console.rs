//! The role CONSOLE: a shared console reads for the people who have signed in to it, and signs
//! nothing.
//!
//! The console says who a person is and which tenants they may read. The node holds each call to
//! that, so a fault in one of the console's pages cannot show another tenant.

use proofline_ledger::limits::ACCESS_TEXT_BYTES_MAX;
use proofline_proto::v1::{NamedReader, Role, RoleGrant};
use prost::Message as _;

use super::{Caller, Rpc, TenantScope, rpc::ConsoleAccess};

/// Returns whether a holder of the role may make this call, for a person or for itself.
pub(super) fn permits(person: Option<&NamedReader>, rpc: Rpc, scope: TenantScope<'_>) -> bool {
    let covers = |tenants: &[String]| tenants.iter().any(|tenant| scope.is_covered_by(tenant));

    match rpc.console_access() {
        ConsoleAccess::Never => false,
        ConsoleAccess::Tenants => person.is_none_or(|it| covers(&it.tenant_ids)),
        ConsoleAccess::Person => person.is_some_and(|it| covers(&it.tenant_ids)),
        ConsoleAccess::Content => {
            person.is_some_and(|it| covers(&it.tenant_ids) && covers(&it.content_tenant_ids))
        }
    }
}

impl Caller {
    /// Returns this caller, acting for the person in a request's metadata.
    pub(crate) fn naming(self, encoded: &[u8]) -> Result<Self, String> {
        let Self::Certified(console) = self else {
            return Err("only a caller with a certificate can name a reader".to_owned());
        };
        let person = NamedReader::decode(encoded)
            .map_err(|error| format!("the named reader is not valid: {error}"))?;

        // Spaces separate the parts of the reader's name, so one in the issuer would be ambiguous.
        let is_text = |text: &str| !text.is_empty() && !text.chars().any(char::is_control);
        if !is_text(&person.issuer) || person.issuer.contains(' ') || !is_text(&person.subject) {
            return Err(
                "the named reader needs an issuer without spaces and a subject, neither with \
                 control characters"
                    .to_owned(),
            );
        }

        let named = Self::Named {
            console,
            person: person.into(),
        };
        if named.to_string().len() > ACCESS_TEXT_BYTES_MAX {
            return Err(format!(
                "the console's id, the issuer and the subject together exceed \
                 {ACCESS_TEXT_BYTES_MAX} bytes"
            ));
        }
        Ok(named)
    }
}

/// Returns the certificate's id in the name of a reader.
pub(crate) fn certificate_of(reader: &str) -> &str {
    reader.split_once(' ').map_or(reader, |(id, _)| id)
}

/// Returns the roles nearest to what a person may do through a console that has these grants.
pub(crate) fn grants_for(person: &NamedReader, console_grants: &[RoleGrant]) -> Vec<RoleGrant> {
    let console_tenants = || {
        console_grants
            .iter()
            .filter(|grant| grant.role() == Role::Console)
            .map(|grant| grant.tenant_id.as_str())
    };
    let covers = |tenants: &[String], tenant: &str| {
        tenants
            .iter()
            .any(|granted| granted == tenant || granted == "*")
    };

    // Either side may have "*", so the candidates are the tenants that either side names.
    let candidates = person
        .tenant_ids
        .iter()
        .chain(&person.content_tenant_ids)
        .map(String::as_str)
        .chain(console_tenants());
    let readable = candidates.filter(|tenant| {
        covers(&person.tenant_ids, tenant)
            && console_tenants().any(|granted| granted == *tenant || granted == "*")
    });

    let grant = |tenant: &str| {
        let role = if covers(&person.content_tenant_ids, tenant) {
            Role::Auditor
        } else {
            Role::Responder
        };
        RoleGrant {
            spiffe_id: String::new(),
            role: role.into(),
            tenant_id: tenant.to_owned(),
        }
    };
    readable
        .collect::<std::collections::BTreeSet<_>>()
        .into_iter()
        .map(grant)
        .collect()
}
