//! A passkey's enrolment, as the signing page prints it for the registrars.

use anyhow::{Context as _, Result};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use proofline_proto::v1;
use proofline_verifier::decode_canonical;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

const PREFIX: &str = "passkey:";
const FINGERPRINT_BYTES: usize = 12;

/// Parses an enrolment: the operator id that the device signs under, and the passkey.
pub fn parse(text: &str) -> Result<(String, v1::Passkey)> {
    let wrong = || {
        format!(
            "this is no enrolment: copy all of the text that begins with {PREFIX} from the \
             signing page"
        )
    };

    let encoded = text.trim().strip_prefix(PREFIX).with_context(wrong)?;
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(encoded).with_context(wrong)?;
    let enrolment: v1::RegisterPasskey =
        decode_canonical("RegisterPasskey", &bytes).with_context(wrong)?;
    let passkey = enrolment.passkey.with_context(wrong)?;
    Ok((enrolment.operator_id, passkey))
}

/// Returns what a person and the registrars compare: six groups of four hex digits. It covers the
/// key and the page.
pub fn fingerprint(passkey: &v1::Passkey) -> String {
    let digest = Sha256::digest(passkey.encode_to_vec());
    digest
        .chunks(2)
        .take(FINGERPRINT_BYTES / 2)
        .map(hex::encode)
        .collect::<Vec<_>>()
        .join("-")
}

/// Returns whether a fingerprint is a passkey's, however it was typed.
pub fn has_fingerprint(passkey: &v1::Passkey, typed: &str) -> bool {
    let digits = |text: &str| text.replace(['-', ' '], "").to_ascii_lowercase();
    digits(&fingerprint(passkey)) == digits(typed)
}

/// Returns the tenants of a passkey, each once.
pub fn tenants(registration: &v1::RegisterPasskey) -> Vec<&str> {
    let all: std::collections::BTreeSet<_> = registration
        .tenants
        .iter()
        .map(|tenant| tenant.tenant_id.as_str())
        .collect();
    all.into_iter().collect()
}
