//! Turns prompts, arguments and results into payloads: redacted, cut to their limit, and salted.

use std::{collections::BTreeSet, fmt, io};

pub(crate) use proofline_privacy::PAYLOAD_BYTES_MAX;
use proofline_privacy::cut_text;
use proofline_proto::{
    content::{
        self, ARGUMENTS, ContentKind, DropReason, DroppedPayload, OWNERS_MAX, PROMPT, RESULT,
    },
    v1::{self, event::Body},
};
use proofline_tools::with_exact_numbers;
use serde_json::{Map, Value};
use thiserror::Error;

use crate::{
    ingest::payload::commit_to,
    privacy::{KeyError, Privacy},
};

/// How much of a result is stored.
pub const RESULT_BYTES_MAX: usize = 2 << 10;
/// How much text after a cut is redacted too, so that a secret which straddles the cut is
/// recognized.
const LOOKAHEAD_BYTES: usize = 14 << 10;
/// The `template` of an `intent_declared` event whose prompt no person wrote, such as a sub-agent's
/// report or a scheduled turn.
pub const AUTOMATIC_PROMPT: &str = proofline_proto::content::AUTOMATIC_PROMPT;
const JSON: &str = "application/json";
const TEXT: &str = "text/plain";

/// An error preparing content.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ContentError {
    /// The tenant's digest key cannot be read or created.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The random number generator failed to produce a salt.
    #[error("the system has no random numbers: {0}")]
    NoRandomness(getrandom::Error),
}

/// A payload that is ready to be stored, with its commitment.
#[derive(Clone, PartialEq)]
pub struct Content {
    pub(crate) commitment: v1::Commitment,
    pub(crate) salt: [u8; 32],
    pub(crate) bytes: Vec<u8>,
}

impl Content {
    /// Commits to bytes as they are, without redaction or limit.
    pub fn verbatim(name: &str, media_type: &str, salt: [u8; 32], bytes: Vec<u8>) -> Self {
        Self {
            commitment: commit_to(name, media_type, &salt, &bytes),
            salt,
            bytes,
        }
    }

    /// Returns the commitment.
    pub fn commitment(&self) -> &v1::Commitment {
        &self.commitment
    }

    /// Names the people whose data it shows, so that erasing any of them erases it.
    pub fn owned_by<'a>(mut self, owners: impl IntoIterator<Item = &'a str>) -> Self {
        self.commitment.key_ref = content::owners_ref(owners);
        self
    }

    /// Returns the salt of the commitment.
    pub fn salt(&self) -> &[u8; 32] {
        &self.salt
    }

    /// Returns what is stored.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Omits the content, which must not reach a log file.
impl fmt::Debug for Content {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Content")
            .field("commitment", &self.commitment)
            .finish_non_exhaustive()
    }
}

/// Redacts, cuts and salts content with a tenant's patterns and keys.
#[derive(Clone, Debug)]
pub struct ContentPolicy(Privacy);

impl ContentPolicy {
    /// Creates a policy.
    pub fn new(privacy: Privacy) -> Self {
        Self(privacy)
    }

    /// Binds an intent to the exact text of its arguments, and returns their redacted form. The
    /// intent commits to that form, and its `action_digest` becomes the commitment's digest.
    ///
    /// The salt derives from the tenant's digest key, the session and the exact text. So an
    /// approval covers no other call, collectors that share the key agree on the digest, and nobody
    /// without the key can test a guess at the arguments.
    pub fn bind_arguments(
        &self,
        intent: &mut v1::Event,
        exact: &str,
    ) -> Result<Content, ContentError> {
        self.bind_arguments_with(intent, exact, None)
    }

    /// Like [`Self::bind_arguments`], for values that their text does not identify. `values_digest`
    /// identifies them. It enters only the salt, so an approval binds it, and nobody can test a
    /// guess against it.
    pub fn bind_arguments_with(
        &self,
        intent: &mut v1::Event,
        exact: &str,
        values_digest: Option<&str>,
    ) -> Result<Content, ContentError> {
        let session = intent.session_id();
        let parts: Vec<_> = ["arguments", session, exact]
            .into_iter()
            .chain(values_digest)
            .collect();
        let salt = self.keyed_digest(&intent.tenant_id, &parts)?;
        let content = Content::verbatim(
            ARGUMENTS,
            JSON,
            salt,
            self.0
                .redactor()
                .redact_payload(&with_exact_numbers(exact.as_bytes())),
        );

        if let Some(Body::ActionIntent(action)) = &mut intent.body {
            action.action_digest.clone_from(&content.commitment.digest);
        }
        intent.payloads.retain(|known| known.name != ARGUMENTS);
        intent.payloads.push(content.commitment.clone());
        name_owners(intent, BTreeSet::new());
        Ok(content)
    }

    /// Prepares a prompt, for an `intent_declared` event.
    pub fn prompt(&self, text: &str) -> Result<Content, ContentError> {
        self.payload(PROMPT, TEXT, text.as_bytes())
    }

    /// Prepares the first [`RESULT_BYTES_MAX`] bytes of a result, for an `action_outcome` event. A
    /// string is stored as plain text.
    pub fn result(&self, result: &Value) -> Result<Content, ContentError> {
        let strict = self.0.redactor().strict();
        let mut budget = RESULT_BYTES_MAX + LOOKAHEAD_BYTES;
        let (media_type, text, original_bytes) = match beginning(result, &mut budget) {
            Value::String(text) => (
                TEXT,
                strict.redact_document(&text).into_owned(),
                result.as_str().map_or(0, str::len),
            ),
            mut json => {
                strict.redact_json(&mut json);
                (JSON, json.to_string(), json_bytes(result))
            }
        };
        let is_cut = budget == 0 || text.len() > RESULT_BYTES_MAX;
        let bytes = if is_cut {
            cut_text(&text, RESULT_BYTES_MAX, original_bytes)
        } else {
            text.into_bytes()
        };
        Ok(Content::verbatim(RESULT, media_type, random_salt()?, bytes))
    }

    /// Prepares any other payload. Bytes that are not UTF-8 are cut, but cannot be redacted.
    pub fn payload(
        &self,
        name: &str,
        media_type: &str,
        bytes: &[u8],
    ) -> Result<Content, ContentError> {
        let bytes = self.0.redactor().strict().redact_payload(bytes);
        Ok(Content::verbatim(name, media_type, random_salt()?, bytes))
    }

    /// Digests texts with a tenant's digest key, for ids that derive from content. The first text
    /// should name the purpose.
    pub fn keyed_digest(&self, tenant: &str, texts: &[&str]) -> Result<[u8; 32], ContentError> {
        let mut hasher = blake3::Hasher::new_keyed(&self.0.digest_key(tenant)?);
        for text in texts {
            hasher
                .update(&(text.len() as u64).to_be_bytes())
                .update(text.as_bytes());
        }
        Ok(hasher.finalize().into())
    }
}

/// Returns the owners that a tool map has named in an event's resources.
pub fn owner_tags(event: &v1::Event) -> BTreeSet<String> {
    let mut event = std::borrow::Cow::Borrowed(event);
    if event.is_packed() {
        // The ledger rejects an event that cannot be unpacked, and stores none of its content.
        let _ = event.to_mut().unpack_accesses();
    }

    let resources: Vec<_> = match &event.body {
        Some(Body::ActionIntent(intent)) => intent.resources.iter().collect(),
        Some(Body::ActionOutcome(outcome)) => outcome
            .accesses
            .iter()
            .filter_map(|access| access.resource.as_ref())
            .collect(),
        _ => Vec::new(),
    };
    resources
        .into_iter()
        .flat_map(|resource| &resource.tags)
        .filter_map(|tag| tag.strip_prefix("owner:"))
        .map(str::to_owned)
        .collect()
}

/// Names the event's owners and `owners` in the commitments to its prompt, arguments and result, so
/// that erasing any of them erases the content. Content that an erasure could not reach is marked
/// as dropped. Idempotent.
pub(crate) fn name_owners(event: &mut v1::Event, mut owners: BTreeSet<String>) {
    owners.extend(owner_tags(event));
    let initiator = event.initiator();
    let has_initiator = initiator.is_some_and(|initiator| !initiator.subject.is_empty());
    let kinds: Vec<_> = event
        .payloads
        .iter()
        .map(|commitment| ContentKind::from_event(event, commitment))
        .collect();

    for (commitment, kind) in event.payloads.iter_mut().zip(kinds) {
        let mut named: BTreeSet<_> = content::owners(commitment).collect();
        // The collector has chosen the subject itself.
        let has_other_reference = named.is_empty() && !commitment.key_ref.is_empty();
        if kind.is_none() || has_other_reference {
            continue;
        }

        named.extend(owners.iter().cloned());
        if has_initiator && named.len() <= OWNERS_MAX {
            commitment.key_ref = content::owners_ref(named.iter().map(String::as_str));
        } else {
            DroppedPayload::mark(commitment, DropReason::NotErasable);
        }
    }
}

/// Copies a value until `budget` bytes are used, so that a large result costs no more than a small
/// one. The budget is 0 afterwards if anything was left out.
fn beginning(value: &Value, budget: &mut usize) -> Value {
    let mut take = |text: &str| {
        let kept = text
            .split_at(text.floor_char_boundary(*budget))
            .0
            .to_owned();
        *budget = budget.saturating_sub(text.len() + 1);
        kept
    };
    match value {
        Value::String(text) => Value::String(take(text)),
        Value::Array(items) => {
            take("");
            items
                .iter()
                .map_while(|item| (*budget > 0).then(|| beginning(item, budget)))
                .collect()
        }
        Value::Object(members) => {
            take("");
            let mut kept = Map::new();
            for (name, member) in members {
                *budget = budget.saturating_sub(name.len());
                if *budget == 0 {
                    break;
                }
                kept.insert(name.clone(), beginning(member, budget));
            }
            Value::Object(kept)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {
            take("");
            value.clone()
        }
    }
}

fn json_bytes(value: &Value) -> usize {
    struct ByteCounter(usize);
    impl io::Write for ByteCounter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut counter = ByteCounter(0);
    // Neither a `Value` nor this writer can fail.
    drop(serde_json::to_writer(&mut counter, value));
    counter.0
}

fn random_salt() -> Result<[u8; 32], ContentError> {
    let mut salt = [0; 32];
    getrandom::fill(&mut salt).map_err(ContentError::NoRandomness)?;
    Ok(salt)
}

#[cfg(test)]
mod tests;
