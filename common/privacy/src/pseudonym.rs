//! Pseudonyms: keyed hashes of names. Without the key, nobody can test a guess.

/// Returns whether a text has the pseudonym of an address or of a home directory's user.
pub fn has_pseudonym(text: &str) -> bool {
    let has = |prefix: &str, digits: usize| {
        text.split(prefix)
            .skip(1)
            .any(|rest| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= digits)
    };
    has("p-", 24) || has(crate::home::PSEUDONYM_PREFIX, 12)
}

/// A key of pseudonyms.
#[derive(Clone, PartialEq, Eq)]
pub struct PseudonymKey([u8; 32]);

impl std::fmt::Debug for PseudonymKey {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "PseudonymKey({})", self.fingerprint())
    }
}

impl PseudonymKey {
    /// Wraps 32 random bytes.
    pub const fn new(key: [u8; 32]) -> Self {
        Self(key)
    }

    /// Returns the secret bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns eight hex digits that tell keys apart, and are safe to show.
    pub fn fingerprint(&self) -> String {
        hex::encode(self.fingerprint_bytes())
    }

    /// Returns the fingerprint as the ledger lists it.
    pub fn fingerprint_bytes(&self) -> [u8; 4] {
        self.hash("\0fingerprint", "")
    }

    /// Returns the pseudonym of an e-mail address, which does not depend on its case.
    pub fn address(&self, address: &str) -> String {
        self.subject("", &address.to_lowercase())
    }

    /// Returns the pseudonym of an issuer's user, exactly as spelled. The importers give it to user
    /// ids.
    pub fn subject(&self, issuer: &str, user: &str) -> String {
        format!("p-{}", hex::encode(self.hash::<12>(issuer, user)))
    }

    /// An issuer has no control characters, so a scope that starts with one is no issuer's.
    pub(crate) fn hash<const BYTES: usize>(&self, scope: &str, name: &str) -> [u8; BYTES] {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher
            .update(&(scope.len() as u64).to_be_bytes())
            .update(scope.as_bytes())
            .update(name.as_bytes());
        let mut hash = [0; BYTES];
        hasher.finalize_xof().fill(&mut hash);
        hash
    }
}
