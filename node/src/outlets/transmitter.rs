//! What receivers look up: the metadata of the transmitter, and the public keys.

use serde::Serialize;

use super::{
    OutletSettings,
    keys::{Jwk, KeyDirectory},
};

/// Metadata of a Shared Signals transmitter. Streams are registered by operators, so it lists no
/// endpoint to create or change one.
#[derive(Debug, Serialize)]
struct TransmitterMetadata {
    spec_version: &'static str,
    issuer: String,
    jwks_uri: String,
    delivery_methods_supported: [&'static str; 1],
    default_subjects: &'static str,
}

/// Returns the metadata as JSON, when this node is configured as an issuer.
pub fn transmitter(settings: &OutletSettings) -> Option<String> {
    let issuer = settings.issuer.clone()?;
    let transmitter = TransmitterMetadata {
        spec_version: "1_0",
        jwks_uri: format!("{}/jwks.json", issuer.trim_end_matches('/')),
        issuer,
        delivery_methods_supported: ["urn:ietf:rfc:8935"],
        default_subjects: "ALL",
    };
    Some(serde_json::to_string(&transmitter).expect("the metadata holds only strings"))
}

/// A JWK set, RFC 7517.
#[derive(Debug, Serialize)]
struct KeySet {
    keys: Vec<Jwk>,
}

/// Returns the public halves of this node's outlet keys as JSON; nothing without a directory of
/// keys. Reads files.
///
/// # Errors
/// If the directory cannot be read. Receivers would cache an empty set, and reject every message.
pub fn key_set(settings: &OutletSettings) -> std::io::Result<Option<String>> {
    let Some(directory) = settings.keys.as_deref() else {
        return Ok(None);
    };
    Ok(Some(serde_json::to_string(&KeySet {
        keys: KeyDirectory(directory).public()?,
    })?))
}
