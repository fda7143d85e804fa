//! The check of a WebAuthn assertion against an enrolled passkey: docs/reference/formats.md,
//! section 6.5.
//!
//! The client data is compared as bytes, without a JSON parser: WebAuthn fixes the order and the
//! form of its first members.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use p256::ecdsa::{Signature, VerifyingKey, signature::Verifier as _};
use proofline_proto::v1;
use sha2::{Digest as _, Sha256};

use crate::model::endpoint::Endpoint;
use crate::signed::SignatureCheck;

/// The person touched the device, and the device verified who it is.
const PRESENT_AND_VERIFIED: u8 = 0b101;

/// Checks that a passkey signed `message` on its own page. A pure function of its arguments.
pub(crate) fn check(
    passkey: &v1::Passkey,
    message: &[u8],
    assertion: &v1::PasskeyAssertion,
    signature: &[u8],
) -> SignatureCheck {
    let is_authentic = is_of_page(&passkey.page_origin, message, assertion)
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

fn is_of_page(page_origin: &str, message: &[u8], assertion: &v1::PasskeyAssertion) -> bool {
    let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(message));
    let start =
        format!(r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"{page_origin}""#);
    // Some browsers write `crossOrigin` only if it is true.
    let is_top_level = |rest: &[u8]| rest == b"}" || rest.starts_with(br#","crossOrigin":false"#);

    let Some((host_hash, [flags, _, _, _, _, ..])) =
        assertion.authenticator_data.split_first_chunk::<32>()
    else {
        return false;
    };

    assertion
        .client_data_json
        .strip_prefix(start.as_bytes())
        .is_some_and(is_top_level)
        && relying_party(page_origin)
            .is_some_and(|host| Sha256::digest(host).as_slice() == host_hash)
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
