//! A `[[caller]]` table, and the check of the keys by which it admits callers by their claims.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Deserializer, de};

/// Claims that all tokens of an issuer and an audience may share.
const UNRESTRICTING: [&str; 9] = [
    "iss",
    "aud",
    "azp",
    "typ",
    "ver",
    "exp",
    "nbf",
    "iat",
    "email_verified",
];

/// A caller, with the agents and subjects that it may name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CallerConfig {
    /// Its name in messages and in the log.
    pub name: String,
    /// The tenant of its agents.
    pub tenant: String,
    /// A file of mode 600 with its token. Give this, `token_sha256`, `user` or `claims`.
    pub token_file: Option<PathBuf>,
    /// The SHA-256 of its token, in hexadecimal. `proofline connect` writes it.
    pub token_sha256: Option<String>,
    /// The same of a token that can only send its telemetry.
    pub telemetry_token_sha256: Option<String>,
    /// Its user on this machine, by name or number, for the Unix socket.
    pub user: Option<String>,
    /// The agents that it may name, or `["*"]` for all. The first is the default.
    pub agents: Vec<String>,
    /// The people that it may name, by the identity provider's ids, or `["*"]` for all. The first
    /// is the default. With `claims`, the token names the only one.
    #[serde(default)]
    pub subjects: Vec<String>,
    /// The identity provider that issues those ids. With `claims`, the `iss` of its tokens.
    #[serde(default)]
    pub issuer: String,
    /// The purposes that it may name. If given, a session without one of them gets no verdicts.
    #[serde(default)]
    pub purposes: Vec<String>,
    /// The purpose of its sessions that name none, as those of hooks. Without `purposes`, it may
    /// name no other.
    pub purpose: Option<String>,
    /// Admits everybody whose token from `issuer` has these claims, each as a caller of their own.
    /// A claim has one value or a list of alternatives, and a trailing `*` is a wildcard. A name
    /// such as `/kubernetes.io/namespace` is a path into the token.
    pub claims: Option<BTreeMap<String, ClaimPatterns>>,
    /// With `claims`: the `aud` that tokens must have.
    pub audience: Option<String>,
    /// With `claims`: the claim that identifies the subject. Default: `sub`.
    pub subject_claim: Option<String>,
    /// With `claims`: the claims that describe the agent's `workload`, `instance`, `repository` and
    /// `revision`. A token that lacks one is refused.
    pub agent_claims: Option<AgentClaims>,
    /// With `claims`: what the subjects are. Default: `person` with a `client_id`, else `workload`.
    pub kind: Option<CallerKind>,
    /// With `claims`: the issuer's public keys as a JWK set, in a file or at a URL. Default: those
    /// that discovery finds.
    pub keys: Option<String>,
    /// With `claims`: the root certificates of the issuer, in place of the system's.
    pub ca_file: Option<PathBuf>,
    /// With `claims`: the public client with which people sign in on their machines.
    pub client_id: Option<String>,
    /// The secret of that client, for providers that give a public client one. Anybody who reaches
    /// the relay can read it.
    pub client_secret: Option<String>,
    /// The scopes that this client requests besides `openid` and `offline_access`.
    #[serde(default)]
    pub scopes: Vec<String>,
}

impl CallerConfig {
    pub(crate) fn is_workload(&self) -> bool {
        let by_default = self.claims.is_some() && self.client_id.is_none();
        self.kind
            .map_or(by_default, |kind| kind == CallerKind::Workload)
    }

    pub(super) fn resolve_paths(&mut self, directory: &Path) {
        for file in [&mut self.token_file, &mut self.ca_file]
            .into_iter()
            .flatten()
        {
            *file = directory.join(&*file);
        }
        resolve_keys(&mut self.keys, directory);
    }
}

/// Keys may be at a URL, which is no path.
pub(super) fn resolve_keys(keys: &mut Option<String>, directory: &Path) {
    if let Some(keys) = keys.as_mut().filter(|keys| !keys.contains("://")) {
        *keys = directory.join(&*keys).display().to_string();
    }
}

/// The names of the claims that describe an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgentClaims {
    /// What runs it, such as `sub`.
    pub workload: Option<String>,
    /// Which copy it is, such as `/kubernetes.io/pod/name`.
    pub instance: Option<String>,
    /// The repository that it was deployed from.
    pub repository: Option<String>,
    /// Its branch, tag or commit, such as `ref`.
    pub revision: Option<String>,
}

/// What the subjects of a table are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallerKind {
    /// People, who can be asked to confirm a call.
    Person,
    /// Jobs and services.
    Workload,
}

/// The values of which a claim must have one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimPatterns(Vec<String>);

impl ClaimPatterns {
    pub(crate) fn admit(&self, value: &str) -> bool {
        self.0
            .iter()
            .any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => value.starts_with(prefix),
                None => pattern == value,
            })
    }
}

impl<'de> Deserialize<'de> for ClaimPatterns {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let values = match toml::Value::deserialize(from)? {
            toml::Value::Array(values) => values,
            value => vec![value],
        };

        let pattern = |value| match value {
            toml::Value::String(text) => Ok(text),
            toml::Value::Boolean(_) | toml::Value::Integer(_) => Ok(value.to_string()),
            _ => Err(de::Error::custom(
                "expected a value or a list of values. Put a name with a dot in quotes",
            )),
        };
        values
            .into_iter()
            .map(pattern)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

/// Returns what is wrong with the keys that admit by claims.
pub(super) fn claims_error(caller: &CallerConfig) -> Option<String> {
    let Some(claims) = &caller.claims else {
        let of_claims = [
            ("audience", caller.audience.is_some()),
            ("subject_claim", caller.subject_claim.is_some()),
            ("agent_claims", caller.agent_claims.is_some()),
            ("kind", caller.kind.is_some()),
            ("keys", caller.keys.is_some()),
            ("ca_file", caller.ca_file.is_some()),
            ("client_id", caller.client_id.is_some()),
            ("client_secret", caller.client_secret.is_some()),
            ("scopes", !caller.scopes.is_empty()),
        ];
        let (key, _) = of_claims.into_iter().find(|(_, is_given)| *is_given)?;
        return Some(format!(
            "`{key}` needs `claims`, which say whose tokens are admitted"
        ));
    };

    let has_secret = caller.token_file.is_some()
        || caller.token_sha256.is_some()
        || caller.telemetry_token_sha256.is_some()
        || caller.user.is_some();
    let restricts = |(name, patterns): (&String, &ClaimPatterns)| {
        !UNRESTRICTING.contains(&name.as_str()) && !patterns.0.iter().any(|value| value == "*")
    };
    let is_unusable = |patterns: &ClaimPatterns| {
        let has_inner_wildcard =
            |value: &String| value.strip_suffix('*').unwrap_or(value).contains('*');
        patterns.0.is_empty() || patterns.0.iter().any(has_inner_wildcard)
    };

    let fault = if caller.issuer.is_empty() || caller.audience.as_deref().is_none_or(str::is_empty)
    {
        "`claims` need `issuer` and `audience`"
    } else if has_secret || !caller.subjects.is_empty() {
        "with `claims` the token says who calls: remove `subjects`, `user` and the table's own \
         tokens"
    } else if claims.values().any(is_unusable) {
        "each of its `claims` needs a value, and `*` may only end one"
    } else if !claims.iter().any(restricts) {
        "its `claims` admit everybody who gets a token of this issuer: name a group, a repository \
         or a namespace"
    } else if caller.agents.is_empty() {
        "add `agents`, which it may name"
    } else {
        return None;
    };
    Some(fault.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "name = 'ci'\ntenant = 'acme'\nagents = ['*']\nissuer = 'https://ci.example'\n\
                         audience = 'proofline'\nclaims = { repository = 'acme/*' }";

    #[test]
    fn table_needs_issuer_audience_and_a_restricting_claim() {
        let error_of = |old, new| claims_error(&toml::from_str(&TABLE.replace(old, new)).unwrap());
        assert_eq!(error_of("'acme/*'", "[74, true]"), None);

        for (old, new, said) in [
            ("issuer = 'https://ci.example'", "", "need `issuer`"),
            ("'proofline'", "''", "`audience`"),
            ("'acme/*'", "'*'", "admit everybody"),
            ("'acme/*'", "['acme/a', '*']", "admit everybody"),
            ("repository = 'acme/*'", "", "admit everybody"),
            ("repository", "aud", "admit everybody"),
            ("'acme/*'", "'*/shop'", "only end"),
            ("'acme/*'", "[]", "needs a value"),
            ("agents", "subjects = ['*']\nagents", "remove `subjects`"),
            (
                "claims = { repository = 'acme/*' }",
                "user = 'ci'",
                "`audience` needs `claims`",
            ),
        ] {
            let found = error_of(old, new).unwrap_or_default();
            assert!(found.contains(said), "{new}: {found}");
        }
    }
}
