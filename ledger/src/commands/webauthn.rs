//! The check of a WebAuthn assertion against an enrolled passkey: docs/reference/formats.md,
//! section 6.5.
//!
//! Before apply version 4 the client data is compared as bytes, in the form that WebAuthn
//! specifies. Some browsers and password managers write another.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use p256::ecdsa::{Signature, VerifyingKey, signature::Verifier as _};
use proofline_proto::{feature::Feature, v1};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::model::endpoint::Endpoint;
use crate::signed::SignatureCheck;

/// The person touched the device, and the device verified who it is.
const PRESENT_AND_VERIFIED: u8 = 0b101;

/// The members of the client data that matter. One that occurs twice is an error.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientData {
    r#type: String,
    challenge: String,
    origin: String,
    cross_origin: Option<bool>,
    top_origin: Option<String>,
}

/// Checks that a passkey signed `message` on its own page. A pure function of its arguments.
pub(crate) fn check(
    passkey: &v1::Passkey,
    message: &[u8],
    assertion: &v1::PasskeyAssertion,
    signature: &[u8],
    version: u32,
) -> SignatureCheck {
    let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(message));
    let is_of_page = if Feature::ParsedClientData.is_in(version) {
        has_members
    } else {
        has_specified_form
    };

    let is_authentic = is_of_page(
        &assertion.client_data_json,
        &challenge,
        &passkey.page_origin,
    ) && is_of_person(&assertion.authenticator_data, &passkey.page_origin)
        && is_signed(&passkey.public_key, assertion, signature);
    if is_authentic {
        SignatureCheck::Authentic
    } else {
        SignatureCheck::Forged
    }
}

/// Parses a compressed point.
pub(crate) fn parse_key(bytes: &[u8]) -> Option<VerifyingKey> {
    matches!(bytes.first(), Some(2 | 3)).then(|| VerifyingKey::from_sec1_bytes(bytes).ok())?
}

/// Returns the host of a web origin that is written as a browser writes it. An address cannot be a
/// relying party.
pub(crate) fn relying_party(page_origin: &str) -> Option<&str> {
    let page = Endpoint::parse(page_origin)?;
    let is_default_port = page_origin
        .strip_prefix("https://")
        .map_or(page_origin.ends_with(":80"), |rest| rest.ends_with(":443"));
    let is_exact = page.path.is_empty()
        && !is_default_port
        && !page_origin.bytes().any(|byte| byte.is_ascii_uppercase());
    (is_exact && page.host.parse::<std::net::IpAddr>().is_err()).then_some(page.host)
}

fn has_members(client_data: &[u8], challenge: &str, page_origin: &str) -> bool {
    // serde would also read the members from an array.
    let object = str::from_utf8(client_data)
        .ok()
        .filter(|text| text.trim_start().starts_with('{'));

    object
        .and_then(|text| serde_json::from_str::<ClientData>(text).ok())
        .is_some_and(|data| {
            data.r#type == "webauthn.get"
                && data.challenge == challenge
                && data.origin == page_origin
                && data.cross_origin != Some(true)
                && data.top_origin.is_none()
        })
}

fn has_specified_form(client_data: &[u8], challenge: &str, page_origin: &str) -> bool {
    let start =
        format!(r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"{page_origin}""#);

    // Some browsers write `crossOrigin` only if it is true.
    client_data
        .strip_prefix(start.as_bytes())
        .is_some_and(|rest| rest == b"}" || rest.starts_with(br#","crossOrigin":false"#))
}

fn is_of_person(authenticator_data: &[u8], page_origin: &str) -> bool {
    let Some((host_hash, [flags, _, _, _, _, ..])) = authenticator_data.split_first_chunk::<32>()
    else {
        return false;
    };

    relying_party(page_origin).is_some_and(|host| Sha256::digest(host).as_slice() == host_hash)
        && flags & PRESENT_AND_VERIFIED == PRESENT_AND_VERIFIED
}

fn is_signed(public_key: &[u8], assertion: &v1::PasskeyAssertion, signature: &[u8]) -> bool {
    let (Some(key), Ok(signature)) = (parse_key(public_key), Signature::from_slice(signature))
    else {
        return false;
    };

    let signed = [
        &assertion.authenticator_data[..],
        &Sha256::digest(&assertion.client_data_json),
    ]
    .concat();

    // Anyone can derive a second valid signature by negating s, so only the low form counts.
    signature.normalize_s() == signature && key.verify(&signed, &signature).is_ok()
}
