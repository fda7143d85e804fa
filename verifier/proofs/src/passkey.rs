//! The signatures of passkeys. Written from docs/reference/formats.md, section 6.5, independently
//! of the ledger's check.

use crate::signer::Signer;
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use p256::ecdsa::{Signature, VerifyingKey, signature::Verifier as _};
use proofline_proto::v1::{self, command::Action};
use serde::de::IgnoredAny;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::signed::{SignedError, command_signed_bytes};

/// How long after its entry a passkey's command may expire: five minutes.
const COMMAND_LIFE_MAX_NS: u64 = 300_000_000_000;
const AUTHENTICATOR_DATA_BYTES: std::ops::RangeInclusive<usize> = 37..=512;
const CLIENT_DATA_BYTES_MAX: usize = 1_024;
const USER_PRESENT: u8 = 0x01;
const USER_VERIFIED: u8 = 0x04;

/// Returns whether a command that was committed at this time is within what the registration
/// allows.
pub(crate) fn may_sign(
    registration: &v1::RegisterPasskey,
    action: &Action,
    command: &v1::SignedCommand,
    committed_unix_ns: u64,
) -> bool {
    let tenant = match action {
        Action::ResolveApproval(v1::ResolveApproval { tenant_id, .. })
        | Action::WithdrawApproval(v1::WithdrawApproval { tenant_id, .. })
        | Action::OpenIncident(v1::OpenIncident { tenant_id, .. })
        | Action::AdvanceIncident(v1::AdvanceIncident { tenant_id, .. })
        | Action::Contain(v1::Contain {
            target: Some(v1::Target { tenant_id, .. }),
            ..
        }) => tenant_id,
        _ => return false,
    };

    let is_confirmation = matches!(action, Action::ResolveApproval(answer) if answer.confirmation);

    tenant != "*"
        && registration.tenants.iter().any(|allowed| {
            let signer = Signer {
                operator_id: &registration.operator_id,
                subject: &allowed.subject,
                groups: &allowed.groups,
                has_role: !allowed.confirms_only,
            };
            allowed.tenant_id == *tenant && (is_confirmation || signer.may_sign(action))
        })
        && command.signatures.len() == 1
        && command.expires_unix_ns.saturating_sub(committed_unix_ns) <= COMMAND_LIFE_MAX_NS
}

/// Reads client data in any form of JSON. A member that is checked must not be repeated.
fn has_members(client_data: &[u8], challenge: &str, page_origin: &str) -> bool {
    let Some(members) = list_members(client_data) else {
        return false;
    };
    let values = |name: &str| -> Option<Vec<Value>> {
        let named = members.iter().filter(|(other, _)| other == name);
        named
            .map(|(_, value)| serde_json::from_str(value).ok())
            .collect()
    };
    let has = |name: &str, text: &str| values(name).is_some_and(|values| values == [text]);

    has("type", "webauthn.get")
        && has("challenge", challenge)
        && has("origin", page_origin)
        && matches!(
            values("crossOrigin").as_deref(),
            Some([] | [Value::Null | Value::Bool(false)])
        )
        && matches!(values("topOrigin").as_deref(), Some([] | [Value::Null]))
}

/// Lists the members of a JSON object, with the repeated names that a map would drop. Values stay
/// text, because a [`Value`] cannot hold all valid JSON, such as `1e999`.
fn list_members(json: &[u8]) -> Option<Vec<(String, &str)>> {
    // The loop relies on this check of the syntax.
    let json = str::from_utf8(json).ok()?;
    serde_json::from_str::<IgnoredAny>(json).ok()?;
    let mut rest = json.trim_ascii().strip_prefix('{')?;

    let mut members = Vec::new();
    while rest.trim_ascii() != "}" {
        let (name, after_name) = split_value(rest)?;
        let (value, after_value) = split_value(after_name.strip_prefix(':')?)?;
        members.push((serde_json::from_str(name).ok()?, value));
        rest = after_value.strip_prefix(',').unwrap_or(after_value);
    }
    Some(members)
}

/// Returns the first JSON value, and what follows the white space after it.
fn split_value(json: &str) -> Option<(&str, &str)> {
    let mut values = serde_json::Deserializer::from_str(json).into_iter::<IgnoredAny>();
    values.next()?.ok()?;

    let (first, rest) = json.split_at_checked(values.byte_offset())?;
    Some((first, rest.trim_ascii_start()))
}

/// Verifies that a passkey signed a command on its own page.
pub(crate) fn verify_assertion(
    passkey: &v1::Passkey,
    command: &v1::SignedCommand,
    by: &v1::CommandSignature,
    assertion: &v1::PasskeyAssertion,
) -> Result<(), SignedError> {
    let data = &assertion.authenticator_data;
    let client_data = &assertion.client_data_json;

    // The challenge ties the assertion to this command, and the origin to the registered page. That
    // rules out an assertion made for another command or on another site.
    let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(command_signed_bytes(command)?));
    let start = format!(
        r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"{}""#,
        passkey.page_origin
    );
    let is_of_page = client_data.len() <= CLIENT_DATA_BYTES_MAX
        && (client_data.starts_with(format!(r#"{start},"crossOrigin":false"#).as_bytes())
            || *client_data == format!("{start}}}").as_bytes()
            || has_members(client_data, &challenge, &passkey.page_origin));

    // The authenticator must have signed for the page's host, with the user present and verified.
    let host = passkey
        .page_origin
        .split_once("://")
        .and_then(|(_, authority)| authority.split(':').next());
    let is_of_person = AUTHENTICATOR_DATA_BYTES.contains(&data.len())
        && host.is_some_and(|host| data.starts_with(&Sha256::digest(host)))
        && data
            .get(32)
            .is_some_and(|flags| flags & USER_PRESENT != 0 && flags & USER_VERIFIED != 0);

    // Only a compressed key and a signature with a low `s` are accepted, so that neither has a
    // second valid form.
    let key = Some(&passkey.public_key)
        .filter(|key| matches!(key.first(), Some(2 | 3)))
        .and_then(|key| VerifyingKey::from_sec1_bytes(key).ok());
    let signature = Signature::from_slice(&by.signature)
        .ok()
        .filter(|signature| signature.normalize_s() == *signature);
    let signed = [&data[..], &Sha256::digest(client_data)].concat();
    let is_signed = key
        .zip(signature)
        .is_some_and(|(key, signature)| key.verify(&signed, &signature).is_ok());

    let is_valid = by.public_key.is_empty() && is_of_page && is_of_person && is_signed;
    if is_valid {
        Ok(())
    } else {
        Err(SignedError::Forged {
            signer: by.operator_id.clone(),
        })
    }
}
