//! The call of a pending approval request in clear text, limited to what the approval binds.

use std::fmt;

use anyhow::{Result, bail};
use proofline_client::{PayloadRead, Reason};
use proofline_ledger::approval_digest;
use proofline_proto::{
    content::{ARGUMENTS, ContentKind, DroppedPayload},
    v1,
};
use proofline_verifier::{
    EntryIndex,
    describe::{self, ContentText},
};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{connection::Connection, json::Decimal};

/// Recorded in the log with the reader's identity.
pub(super) const PURPOSE: &str = "an action that waits for an approval";
const NOT_READ: &str = "this list did not read the arguments: `proofline approval show` does";
const NOT_KEPT: &str =
    "nobody can see what this call does: the collector did not keep its arguments";

/// The call that an approval would allow.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PendingCall {
    /// The tool, and its server.
    pub tool: String,
    #[serde(flatten)]
    pub arguments: CallArguments,
    /// The size of the arguments, if only their beginning is shown. An approval covers all of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Decimal")]
    arguments_cut_from_bytes: Option<Decimal>,
    /// The verified arguments for people.
    #[serde(skip)]
    pub shown: Option<ContentText>,
    /// The verified arguments for a signing page, which verifies them again.
    #[serde(skip)]
    pub(crate) preimage: Option<ArgumentsPreimage>,
}

/// The bytes whose hash is an intent's `action_digest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ArgumentsPreimage {
    pub(crate) content: Vec<u8>,
    /// The key of BLAKE3; `None` if the hash is SHA-256.
    pub(crate) salt: Option<Vec<u8>>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub enum CallArguments {
    /// The arguments, verified against the digest that an approval signs.
    #[serde(rename = "arguments")]
    Verified(
        #[serde(serialize_with = "as_json")]
        #[schemars(with = "Value")]
        String,
    ),
    /// Why the arguments are not shown.
    #[serde(rename = "arguments_unseen")]
    Unavailable(String),
}

/// Embeds arguments that are JSON as JSON, and any others as a string.
fn as_json<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serde_json::from_str(text)
        .unwrap_or_else(|_| Value::from(text))
        .serialize(serializer)
}

impl PendingCall {
    /// Reads the call with its arguments. The log records the read.
    pub(super) async fn read(request: &v1::Approval, connection: &Connection) -> Result<Self> {
        let named = Self::named(request)?;
        let Some(intent) = &request.intent else {
            return Ok(named);
        };
        let Some(commitment) = request
            .payloads
            .iter()
            .find(|payload| payload.name == ARGUMENTS)
        else {
            return Ok(named);
        };

        let found = connection
            .client
            .payload(EntryIndex(request.intent_index), commitment, PURPOSE)
            .await;
        let why = match found {
            Ok(PayloadRead::Given { salt, content })
                if let Some(preimage) =
                    preimage(commitment, &salt, &content, &intent.action_digest) =>
            {
                let shown = ContentText::new(ContentKind::Arguments, Some(intent), &content);
                let arguments =
                    CallArguments::Verified(String::from_utf8_lossy(&content).into_owned());
                return Ok(Self {
                    arguments,
                    arguments_cut_from_bytes: shown.cut_from_bytes.map(Decimal),
                    shown: Some(shown),
                    preimage: Some(preimage),
                    ..named
                });
            }
            Ok(PayloadRead::Given { .. }) => {
                "the kept arguments are not those that the approval would cover".to_owned()
            }
            Ok(PayloadRead::Erased { by }) => format!(
                "nobody can see what this call does: entry {} erased its arguments",
                by.0
            ),
            Ok(PayloadRead::NotHeld(Reason::PayloadExpired)) => {
                "nobody can see what this call does: its arguments have expired".to_owned()
            }
            Ok(PayloadRead::NotHeld(_)) => match DroppedPayload::from_commitment(commitment) {
                Some(dropped) => format!("{NOT_KEPT}: {}", describe::dropped(dropped)),
                None => NOT_KEPT.to_owned(),
            },
            Err(error) => format!("its arguments cannot be read: {error}"),
        };

        Ok(Self::without_arguments(named.tool, why))
    }

    fn without_arguments(tool: String, why: String) -> Self {
        Self {
            tool,
            arguments: CallArguments::Unavailable(why),
            arguments_cut_from_bytes: None,
            shown: None,
            preimage: None,
        }
    }

    /// Warns that an approval covers more than the approver can read.
    pub fn warning(&self) -> Option<String> {
        let bytes = describe::grouped(self.arguments_cut_from_bytes?.0);
        Some(format!(
            "only the beginning of the arguments is shown; an approval covers all {bytes} bytes"
        ))
    }

    /// Builds the call from the list entry alone, without arguments.
    pub(super) fn named(request: &v1::Approval) -> Result<Self> {
        let Some(intent) = &request.intent else {
            return Ok(Self::without_arguments(
                "?".to_owned(),
                "the node runs an older release, which does not show the call".to_owned(),
            ));
        };

        let digest = approval_digest(
            &request.tenant_id,
            &request.session_id,
            &request.agent_id,
            intent,
        );
        if digest.0.as_slice() != request.action_digest {
            bail!(
                "the node shows another action for entry {} than the approval would cover",
                request.intent_index
            );
        }

        let tool = intent.tool.clone().unwrap_or_default();
        let name = if tool.name.is_empty() {
            intent.verb().as_str_name().to_ascii_lowercase()
        } else {
            tool.name
        };
        let tool = if tool.server_id.is_empty() {
            name
        } else {
            format!("{name} of {}", tool.server_id)
        };

        let has_arguments = request
            .payloads
            .iter()
            .any(|payload| payload.name == ARGUMENTS);
        Ok(Self::without_arguments(
            tool,
            if has_arguments { NOT_READ } else { NOT_KEPT }.to_owned(),
        ))
    }

    /// Formats the call in one line of at most `characters`.
    pub fn truncated(&self, characters: usize) -> String {
        let whole = self.to_string();
        match whole.char_indices().nth(characters) {
            Some((end, _)) => format!("{}…", whole.get(..end).unwrap_or_default()),
            None => whole,
        }
    }
}

/// One line, not escaped. The caveats come before the arguments, so that truncating keeps them.
impl fmt::Display for PendingCall {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.tool)?;
        for caveat in self.shown.iter().flat_map(ContentText::caveats) {
            write!(out, " ({caveat})")?;
        }

        let command = self.shown.as_ref().filter(|shown| shown.is_command);
        match (&self.arguments, command) {
            (CallArguments::Verified(_), Some(command)) => {
                write!(out, " $ {}", command.text)?;
                command
                    .other_arguments
                    .iter()
                    .try_for_each(|json| write!(out, "  (with {json})"))
            }
            (CallArguments::Verified(text), None) => write!(out, " {text}"),
            (CallArguments::Unavailable(why), _) => write!(out, " ({why})"),
        }
    }
}

/// Returns how an intent's digest binds content that matches its commitment, if it does. Either the
/// digest is that of the commitment, whose salt is derived from the exact arguments, or it is the
/// SHA-256 of the content: verbatim, or as JSON with sorted keys and no spaces.
fn preimage(
    commitment: &v1::Commitment,
    salt: &[u8],
    content: &[u8],
    digest: &[u8],
) -> Option<ArgumentsPreimage> {
    if commitment.digest == digest {
        return Some(ArgumentsPreimage {
            content: content.to_vec(),
            salt: Some(salt.to_vec()),
        });
    }

    let sorted = serde_json::from_slice::<Value>(content)
        .ok()
        .map(|mut json| {
            json.sort_all_objects();
            json.to_string().into_bytes()
        });
    let content = [content.to_vec()]
        .into_iter()
        .chain(sorted)
        .find(|text| Sha256::digest(text).as_slice() == digest)?;
    Some(ArgumentsPreimage {
        content,
        salt: None,
    })
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    fn asked(tool: &str) -> v1::Approval {
        let intent = v1::ActionIntent {
            tool: Some(v1::Tool {
                name: tool.to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let digest = approval_digest("acme", "s", "a", &intent).0.to_vec();
        v1::Approval {
            tenant_id: "acme".to_owned(),
            session_id: "s".to_owned(),
            agent_id: "a".to_owned(),
            action_digest: digest,
            intent: Some(intent),
            ..Default::default()
        }
    }

    #[test]
    fn action_not_bound_by_approval_is_hidden() {
        let mut of = asked("refund");
        assert!(
            PendingCall::named(&of)
                .unwrap()
                .to_string()
                .starts_with("refund (nobody can see")
        );
        of.intent.as_mut().unwrap().amount_minor = 7;
        assert_error(PendingCall::named(&of), "another action");
    }

    #[test]
    fn arguments_match_digest_with_any_spacing() {
        let is_bound = |commitment, content: &[u8], digest: &[u8]| {
            preimage(commitment, &[], content, digest).is_some()
        };
        let other = v1::Commitment {
            digest: vec![7; 32],
            ..Default::default()
        };
        assert!(is_bound(&other, b"[REDACTED:password]", &other.digest));
        let digest = Sha256::digest(br#"{"a":1,"b":{"c":2,"d":3}}"#);
        assert!(is_bound(&other, br#"{"a":1,"b":{"c":2,"d":3}}"#, &digest));
        assert!(is_bound(
            &other,
            b"{ \"b\": {\"d\": 3, \"c\": 2},\n \"a\": 1 }",
            &digest
        ));
        assert!(!is_bound(&other, br#"{"a":1,"b":{"c":2,"d":4}}"#, &digest));
        assert!(!is_bound(&other, b"{", &digest));
    }

    #[test]
    fn long_call_is_cut_between_characters() {
        let call = PendingCall {
            arguments: CallArguments::Verified("{}".to_owned()),
            ..PendingCall::without_arguments("söng".to_owned(), String::new())
        };
        assert_eq!(
            (call.truncated(3), call.truncated(20)),
            ("sön…".to_owned(), "söng {}".to_owned())
        );
    }
}
