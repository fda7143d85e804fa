//! The keyed digests by which an import hides names, and by which readers find them again.

use super::record::is_token_id;

const DIGITS: usize = 24;
const CREDENTIAL_PREFIX: &str = "c-";

/// Returns the digest of a name, in hex.
pub fn text_digest(key: &[u8; 32], text: &str) -> String {
    let digest = blake3::Hasher::new_keyed(key)
        .update(b"proofline/v1 target\0")
        .update(text.as_bytes())
        .finalize();
    digest.to_hex().chars().take(DIGITS).collect()
}

/// Returns the id under which an import records a credential.
pub fn credential_digest(key: &[u8; 32], id: &str) -> String {
    format!("{CREDENTIAL_PREFIX}{}", text_digest(key, id))
}

/// Returns whether an import may have hidden this id: it is no access token, and no digest itself.
pub fn may_hide(id: &str) -> bool {
    let is_digest = id
        .strip_prefix(CREDENTIAL_PREFIX)
        .is_some_and(|hex| hex.len() == DIGITS && hex.bytes().all(|it| it.is_ascii_hexdigit()));
    !is_digest && !is_token_id(id)
}
