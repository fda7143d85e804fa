//! Pseudonyms for users: without the key, a subject cannot be traced back to its user.

/// The way in which user ids are mapped to subjects.
#[derive(Clone)]
pub enum Pseudonyms {
    /// By a keyed hash: the same user is the same subject in every import with this key.
    Keyed(Box<[u8; 32]>),
    /// As the source has them.
    AsGiven,
}

impl std::fmt::Debug for Pseudonyms {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::Keyed(_) => "Keyed",
            Self::AsGiven => "AsGiven",
        })
    }
}

impl Pseudonyms {
    /// Returns the subject of a user.
    pub fn subject(&self, issuer: &str, user: &str) -> String {
        match self {
            Self::AsGiven => user.to_owned(),
            Self::Keyed(key) => {
                let mut hasher = blake3::Hasher::new_keyed(key);
                hasher
                    .update(&(issuer.len() as u64).to_be_bytes())
                    .update(issuer.as_bytes())
                    .update(user.as_bytes());
                let mut subject = [0; 12];
                hasher.finalize_xof().fill(&mut subject);
                format!("p-{}", hex::encode(subject))
            }
        }
    }
}
