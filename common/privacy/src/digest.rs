//! The digest that takes the place of a command's operands in the URI of a resource.
//!
//! A tool map has no key, so it writes a plain digest, against which anybody could test a guess.
//! Collectors key it before they sign.

use proofline_proto::v1::{self, event::Body};

const UNKEYED: &str = " #unkeyed:";
const UNKEYED_DIGITS: usize = 2 * blake3::OUT_LEN;
/// Nobody can search for collisions without the key, so few digits suffice.
const KEYED_DIGITS: usize = 16;

/// How much [`with_digest`] adds to a URI.
pub const DIGEST_BYTES: usize = UNKEYED.len() + UNKEYED_DIGITS;

/// Appends the plain digest of the text that a URI leaves out.
pub fn with_digest(uri: &str, hidden: &str) -> String {
    format!("{uri}{UNKEYED}{}", blake3::hash(hidden.as_bytes()).to_hex())
}

/// Returns `false` if an encoded event has no plain digest.
pub fn may_have_digest(encoded_event: &[u8]) -> bool {
    memchr::memmem::find(encoded_event, UNKEYED.as_bytes()).is_some()
}

/// Replaces the plain digests in an intent's resources with keyed ones, and returns whether there
/// were any.
///
/// # Errors
/// That of `load_key`, which is called only if the event needs the key.
pub fn key_digests<E>(
    event: &mut v1::Event,
    load_key: impl FnOnce(&str) -> Result<[u8; 32], E>,
) -> Result<bool, E> {
    let Some(Body::ActionIntent(intent)) = &mut event.body else {
        return Ok(false);
    };
    if !intent
        .resources
        .iter()
        .any(|resource| resource.uri.contains(UNKEYED))
    {
        return Ok(false);
    }

    let key = load_key(&event.tenant_id)?;
    for resource in &mut intent.resources {
        resource.uri = keyed(&resource.uri, &key);
    }
    Ok(true)
}

/// A map's condition may have copied a digest into the middle of another URI.
fn keyed(uri: &str, key: &[u8; 32]) -> String {
    let mut parts = uri.split(UNKEYED);
    let mut keyed = parts.next().unwrap_or(uri).to_owned();

    for part in parts {
        let digits = part
            .bytes()
            .take(UNKEYED_DIGITS)
            .take_while(u8::is_ascii_hexdigit)
            .count();
        let (plain, rest) = part.split_at(digits);
        let digest = blake3::Hasher::new_keyed(key)
            .update(b"operands")
            .update(plain.as_bytes())
            .finalize()
            .to_hex();

        keyed.push_str(" #");
        keyed.extend(digest.chars().take(KEYED_DIGITS));
        keyed.push_str(rest);
    }
    keyed
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use prost::Message as _;

    use super::*;

    fn intent(uri: String) -> v1::Event {
        let intent = v1::ActionIntent {
            resources: vec![v1::Resource {
                uri,
                ..Default::default()
            }],
            ..Default::default()
        };
        v1::Event {
            body: Some(Body::ActionIntent(intent)),
            ..Default::default()
        }
    }

    fn keyed_event(hidden: &str, key: u8) -> v1::Event {
        let mut event = intent(with_digest("command:cargo publish", hidden));
        assert!(may_have_digest(&event.encode_to_vec()));
        assert_eq!(
            key_digests(&mut event, |_| Ok::<_, Infallible>([key; 32])),
            Ok(true)
        );
        event
    }

    #[test]
    fn keyed_digest_depends_on_operands_and_key() {
        assert_eq!(keyed_event("a", 1), keyed_event("a", 1));
        assert_ne!(keyed_event("a", 1), keyed_event("b", 1));
        assert_ne!(keyed_event("a", 1), keyed_event("a", 2));
    }

    #[test]
    fn keyed_event_needs_no_key_again() {
        let mut event = keyed_event("a", 1);
        assert!(!may_have_digest(&event.encode_to_vec()));
        assert_eq!(key_digests(&mut event, |_| Err("no key")), Ok(false));
    }

    #[test]
    fn digest_in_the_middle_of_a_uri_is_keyed() {
        let keyed = keyed(
            &format!("{}/log", with_digest("copy:git push", "a")),
            &[1; 32],
        );
        let digits = keyed
            .strip_prefix("copy:git push #")
            .and_then(|rest| rest.strip_suffix("/log"));
        assert_eq!(digits.map(str::len), Some(KEYED_DIGITS), "{keyed}");
    }
}
