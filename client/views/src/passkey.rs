//! The exchange with the signing page: the link that asks it to sign a command, and the signed
//! command that it sends back.
//!
//! The page trusts nothing in the link. It decodes the command, recomputes the digests, and chooses
//! the nonce and the expiry itself.

use anyhow::{Context as _, Result, bail, ensure};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::decode_canonical;
use prost::Message as _;
use serde::Serialize;

use crate::approval::{Approval, CallArguments};

/// The parameter that the page adds to the query of the return address.
pub const SIGNED_PARAMETER: &str = "signed";
/// Longest arguments in a link, which then stays below what browsers accept.
const ARGUMENTS_BYTES_MAX: usize = 32 << 10;

/// A command for a person to sign.
#[derive(Clone, Copy, Debug)]
pub struct SigningRequest<'a> {
    /// The address of the signing page.
    pub page_url: &'a str,
    /// The origin of the newest log.
    pub origin: &'a str,
    /// The complete command, with its reason.
    pub action: &'a Action,
    /// The request that the command answers. To approve it, call [`Approval::read_arguments`]
    /// first.
    pub approval: Option<&'a Approval>,
    /// Where the page sends the person afterwards. Its origin must be in the page's configuration.
    pub return_to: &'a str,
}

/// The fragment of the link, before base64url. Bytes are in base64url, too.
#[derive(Serialize)]
struct Fragment<'a> {
    origin: &'a str,
    command: String,
    return_to: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    call: Option<Call<'a>>,
}

/// What the digest in an approval is made of.
#[derive(Serialize)]
struct Call<'a> {
    agent_id: &'a str,
    intent: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    salt: Option<String>,
}

/// Returns whether the ledger accepts a passkey's signature of such a command, from a person who is
/// enrolled for its tenant.
pub fn may_sign(action: &Action) -> bool {
    proofline_ledger::passkey_tenant(action).is_some()
}

impl SigningRequest<'_> {
    /// Returns the link to the page. Fails, with a message for the person, if the page would refuse
    /// the command.
    pub fn link(&self) -> Result<String> {
        ensure!(
            may_sign(self.action),
            "a passkey cannot sign this command: it takes an operator's signing key"
        );

        let call = match (self.action, self.approval) {
            (Action::ResolveApproval(resolution), Some(approval))
                if resolution.verdict() == v1::Verdict::Allow =>
            {
                check_approvable(approval)?;
                Some(call(approval)?)
            }
            (Action::ResolveApproval(_) | Action::WithdrawApproval(_), approval) => {
                Some(call(approval.context("the request is missing")?)?)
            }
            _ => None,
        };

        let command = v1::Command {
            action: Some(self.action.clone()),
        };
        let fragment = serde_json::to_vec(&Fragment {
            origin: self.origin,
            command: encoded(&command.encode_to_vec()),
            return_to: self.return_to,
            call,
        })?;
        Ok(format!("{}#{}", self.page_url, encoded(&fragment)))
    }
}

/// Fails, with a message for the person, unless the page can show all of a call. It can always deny
/// one.
pub fn check_approvable(approval: &Approval) -> Result<()> {
    let refusal = "a passkey approves only a call whose arguments are shown in full";
    match (
        &approval.call.arguments,
        &approval.call.preimage,
        approval.call.warning(),
    ) {
        (CallArguments::Unavailable(why), ..) => bail!("{refusal}, and {why}"),
        (_, _, Some(warning)) => bail!("{refusal}, and {warning}"),
        (_, Some(preimage), None)
            if preimage.content.len() <= ARGUMENTS_BYTES_MAX
                && std::str::from_utf8(&preimage.content).is_ok() =>
        {
            Ok(())
        }
        (..) => bail!("{refusal}, and these are no text of at most {ARGUMENTS_BYTES_MAX} bytes"),
    }
}

/// Parses the value of [`SIGNED_PARAMETER`], and returns the command with its action. Only the
/// ledger can verify the signature.
pub fn parse_signed(text: &str) -> Result<(v1::SignedCommand, Action)> {
    let bytes = BASE64_URL_SAFE_NO_PAD
        .decode(text)
        .context("the signed command is not base64url")?;
    let signed: v1::SignedCommand = decode_canonical("SignedCommand", &bytes)?;
    ensure!(
        signed.is_signed_by_passkeys_only(),
        "the command is not signed with a passkey"
    );

    let action = decode_canonical::<v1::Command>("Command", &signed.command)?
        .action
        .filter(may_sign);
    Ok((
        signed,
        action.context("a passkey cannot sign this command")?,
    ))
}

fn call(approval: &Approval) -> Result<Call<'_>> {
    let mut intent = approval
        .intent
        .clone()
        .context("the node runs an older release, which does not show the call")?;
    // An approval's digest leaves the call id out.
    if let Some(tool) = &mut intent.tool {
        tool.call_id.clear();
    }

    let preimage = approval
        .call
        .preimage
        .as_ref()
        .filter(|_| check_approvable(approval).is_ok());
    Ok(Call {
        agent_id: &approval.agent_id,
        intent: encoded(&intent.encode_to_vec()),
        arguments: preimage.map(|preimage| encoded(&preimage.content)),
        salt: preimage
            .and_then(|preimage| preimage.salt.as_deref())
            .map(encoded),
    })
}

fn encoded(bytes: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;
    use serde_json::{Value, json};
    use sha2::{Digest as _, Sha256};

    use super::*;
    use crate::approval::ArgumentsPreimage;

    /// Returns the link that approves a call, without the page's address.
    fn approval_link(arguments: &str, salt: Option<[u8; 32]>) -> Result<String> {
        let content = arguments.as_bytes().to_vec();
        let digest = salt.map_or_else(
            || Sha256::digest(&content).to_vec(),
            |salt| blake3::keyed_hash(&salt, &content).as_bytes().to_vec(),
        );
        let intent = v1::ActionIntent {
            tool: Some(v1::Tool {
                name: "Bash".to_owned(),
                call_id: "call-1".to_owned(),
                ..Default::default()
            }),
            resources: vec![v1::Resource {
                uri: "file:///srv".to_owned(),
                tags: vec!["ask-first".to_owned()],
                ..Default::default()
            }],
            action_digest: digest,
            ..Default::default()
        };
        let [tenant_id, session_id, agent_id] = ["acme", "run-42", "coder"].map(str::to_owned);
        let action_digest =
            proofline_ledger::approval_digest(&tenant_id, &session_id, &agent_id, &intent)
                .0
                .to_vec();
        let action = Action::ResolveApproval(v1::ResolveApproval {
            tenant_id: tenant_id.clone(),
            session_id: session_id.clone(),
            intent_index: 7,
            action_digest: action_digest.clone(),
            verdict: v1::Verdict::Allow.into(),
            expires_unix_ns: 1_800_000_000_000_000_000,
            reason: "<b>fine</b>".to_owned(),
            ..Default::default()
        });
        let mut approval = Approval::new(v1::Approval {
            tenant_id,
            session_id,
            agent_id,
            action_digest,
            intent: Some(intent),
            ..Default::default()
        })?;
        approval.call.arguments = CallArguments::Verified(arguments.to_owned());
        approval.call.preimage = Some(ArgumentsPreimage {
            content,
            salt: salt.map(Vec::from),
        });
        let (origin, return_to) = (
            "ledger.example/agents",
            "https://console.example.com/signed",
        );
        SigningRequest {
            page_url: "",
            origin,
            action: &action,
            approval: Some(&approval),
            return_to,
        }
        .link()
    }

    /// A browser test opens the same links in the signing page.
    #[test]
    fn links_match_the_page_fixtures() {
        let hostile =
            json!({ "command": "echo \"<img src=x onerror=alert(1)>\"\n\u{202e}rm -rf /srv" })
                .to_string();
        let links = json!({ "sha256": approval_link("ls", None).unwrap(), "keyed": approval_link(&hostile, Some([7; 32])).unwrap() });
        let file = std::env::var("CARGO_MANIFEST_DIR").unwrap()
            + "/../../cluster/e2e/browser/signing-links.json";
        assert_eq!(
            serde_json::from_slice::<Value>(&std::fs::read(file).unwrap()).unwrap(),
            links,
            "{links}"
        );
    }

    #[test]
    fn oversized_arguments_are_not_approved() {
        assert!(approval_link(&"x".repeat(ARGUMENTS_BYTES_MAX), None).is_ok());
        assert!(
            approval_link(&"x".repeat(ARGUMENTS_BYTES_MAX + 1), None)
                .unwrap_err()
                .to_string()
                .contains("shown in full")
        );
    }

    fn halt(tenant: &str) -> Action {
        let target = v1::Target {
            kind: v1::TargetKind::Tenant.into(),
            tenant_id: tenant.to_owned(),
            id: String::new(),
        };
        Action::Contain(v1::Contain {
            target: Some(target),
            ..Default::default()
        })
    }

    #[test]
    fn no_link_for_commands_the_page_refuses() {
        let link = |action| {
            SigningRequest {
                page_url: "https://sign.test/",
                origin: "log",
                action: &action,
                approval: None,
                return_to: "",
            }
            .link()
        };
        assert!(
            link(halt("acme"))
                .unwrap()
                .starts_with("https://sign.test/#ey")
        );
        let answer = v1::ResolveApproval {
            tenant_id: "acme".to_owned(),
            ..Default::default()
        };
        for action in [
            halt("*"),
            Action::Release(v1::Release::default()),
            Action::ResolveApproval(answer),
        ] {
            assert_error(link(action), "passkey cannot sign|request is missing");
        }
    }

    #[test]
    fn only_passkey_commands_are_accepted() {
        let returned = |action, public_key| {
            let signature = v1::CommandSignature {
                public_key,
                passkey: Some(v1::PasskeyAssertion::default()),
                ..Default::default()
            };
            let command = v1::Command {
                action: Some(action),
            }
            .encode_to_vec();
            parse_signed(&encoded(
                &v1::SignedCommand {
                    command,
                    signatures: vec![signature],
                    ..Default::default()
                }
                .encode_to_vec(),
            ))
        };
        assert_eq!(returned(halt("acme"), Vec::new()).unwrap().1, halt("acme"));
        assert_error(
            returned(halt("acme"), vec![1; 32]),
            "not signed with a passkey",
        );
        assert_error(returned(halt("*"), Vec::new()), "passkey cannot sign");
        assert_error(parse_signed("not base64!"), "not base64url");
    }
}
