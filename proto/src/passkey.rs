//! Tells commands that a passkey signed from those that a key signed, and divides enrolments by
//! tenant.

use std::collections::BTreeSet;

use crate::v1;

impl v1::CommandSignature {
    /// Returns the assertion, if this claims to be a passkey's signature. Beside an Ed25519 key, an
    /// assertion means nothing.
    pub fn assertion(&self) -> Option<&v1::PasskeyAssertion> {
        self.passkey.as_ref().filter(|_| self.public_key.is_empty())
    }
}

impl v1::SignedCommand {
    /// Returns whether the command has a signature, and the ledger will judge every signature as a
    /// passkey's. It verifies none.
    pub fn is_signed_by_passkeys_only(&self) -> bool {
        !self.signatures.is_empty()
            && self
                .signatures
                .iter()
                .all(|signature| signature.assertion().is_some())
    }
}

impl v1::RegisterPasskey {
    /// Returns the same enrolment as one for each of its tenants.
    pub fn by_tenant(&self) -> Vec<Self> {
        let tenants: BTreeSet<_> = self.tenants.iter().map(|it| &it.tenant_id).collect();
        let in_tenant = |tenant: &String| {
            let mut enrolment = self.clone();
            enrolment.tenants.retain(|it| it.tenant_id == *tenant);
            enrolment.tenant_id = Some(tenant.clone());
            enrolment
        };
        tenants.into_iter().map(in_tenant).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assertion_beside_a_key_is_not_a_passkey() {
        let passkey = v1::CommandSignature {
            passkey: Some(v1::PasskeyAssertion::default()),
            ..Default::default()
        };
        let disguised = v1::CommandSignature {
            public_key: vec![1; 32],
            ..passkey.clone()
        };
        let only = |signatures| {
            v1::SignedCommand {
                signatures,
                ..Default::default()
            }
            .is_signed_by_passkeys_only()
        };
        assert!(only(vec![passkey.clone()]));
        assert!(!only(vec![disguised.clone()]));
        assert!(!only(vec![passkey, disguised]));
        assert!(!only(Vec::new()));
    }
}
