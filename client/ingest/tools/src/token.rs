//! The access tokens that a tool map gives to a tool, and to the programs of a shell.

use std::{collections::BTreeMap, sync::Arc};

use proofline_format::{is_token_access, limits::TOKEN_LIFETIME_MAX_S};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::writing_scope::Writers;

/// Ends an agent's name that stands for all identities under a caller's table.
const ANY_IDENTITY: &str = "~*";

const TYPES: [&str; 2] = ["at+jwt", "JWT"];

/// The claims that a map may quote as `{NAME}`.
const QUOTABLE: [&str; 11] = [
    "jti",
    "aud",
    "scope",
    "sub",
    "client_id",
    "proofline_tenant",
    "proofline_session",
    "proofline_purpose",
    "proofline_server",
    "proofline_tool",
    "proofline_entry",
];
/// A list, so it can only be a whole value.
const TARGETS: &str = "{proofline_targets}";
/// The relay's other claims, and one that would change when the token is valid.
const RESERVED: [&str; 6] = ["iss", "iat", "exp", "nbf", "sub_id", "act"];
/// A token must fit into an HTTP header.
const CLAIMS_BYTES_MAX: usize = 2_048;

/// Who gets a token for a tool, and the access that it gives.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "WrittenPolicy")]
#[non_exhaustive]
pub struct TokenPolicy {
    /// The target that accepts it.
    pub audience: String,
    /// What it allows there.
    pub scopes: Vec<String>,
    /// How long it is valid.
    pub lifetime_s: u32,
    /// Whether a map of the log says this. No other gives a token.
    pub is_in_log: bool,
    /// The `typ` of its header, if the map chooses one.
    pub token_type: Option<String>,
    claims: Map<String, Value>,
    agents: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenPolicy {
    audience: String,
    scopes: Vec<String>,
    agents: Vec<String>,
    #[serde(default = "lifetime_s")]
    lifetime_s: u32,
    #[serde(rename = "type")]
    token_type: Option<String>,
    #[serde(default)]
    claims: Map<String, Value>,
}

fn lifetime_s() -> u32 {
    60
}

impl TokenPolicy {
    /// Returns the map's further claims for a token whose own claims are `own`.
    pub fn further_claims(&self, own: &Value) -> Map<String, Value> {
        let mut claims = self.claims.clone();
        let filled = claims.values_mut().try_for_each(|value| fill(value, own));
        filled.expect("the placeholders were checked when the map was read");
        claims
    }

    /// Returns whether the map names an agent.
    pub fn admits(&self, agent: &str) -> bool {
        let name_of_identity = agent.rsplit_once('~').map(|(name, _)| name);
        self.agents
            .iter()
            .any(|named| match named.strip_suffix(ANY_IDENTITY) {
                Some(name) => name_of_identity == Some(name),
                None => named == agent,
            })
    }
}

impl TryFrom<WrittenPolicy> for TokenPolicy {
    type Error = String;

    fn try_from(written: WrittenPolicy) -> Result<Self, String> {
        if !is_token_access(&written.audience, &written.scopes) {
            return Err("a token needs an `audience`, and 1 to 64 `scopes` without blanks".into());
        }
        if !(1..=TOKEN_LIFETIME_MAX_S).contains(&written.lifetime_s) {
            return Err(format!("`lifetime_s` is 1 to {TOKEN_LIFETIME_MAX_S}"));
        }

        let is_named = |agent: &String| {
            let name = agent.strip_suffix(ANY_IDENTITY).unwrap_or(agent);
            !name.is_empty() && !name.contains('*')
        };
        if written.agents.is_empty() || !written.agents.iter().all(is_named) {
            return Err(format!(
                "list the `agents` that may have the token, each as NAME or NAME{ANY_IDENTITY}"
            ));
        }

        if let Some(other) = written
            .token_type
            .as_deref()
            .filter(|it| !TYPES.contains(it))
        {
            return Err(format!(
                "a token's `type` is {}, not {other:?}",
                TYPES.join(" or ")
            ));
        }
        check_claims(&written.claims)?;

        Ok(Self {
            token_type: written.token_type,
            claims: written.claims,
            audience: written.audience,
            scopes: written.scopes,
            lifetime_s: written.lifetime_s,
            is_in_log: false,
            agents: written.agents,
        })
    }
}

/// The tokens that programs get while a shell call runs, by audience.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "BTreeMap<String, WrittenShellPolicy>")]
pub(crate) struct ShellPolicies(pub(crate) BTreeMap<String, ShellPolicy>);

#[derive(Clone, Debug)]
pub(crate) struct ShellPolicy {
    pub(crate) read: TokenPolicy,
    /// It has the reading scopes too.
    pub(crate) write: TokenPolicy,
    /// `None` without writing scopes.
    pub(crate) writers: Option<Arc<Writers>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenShellPolicy {
    agents: Vec<String>,
    read: Vec<String>,
    #[serde(default)]
    write: Vec<String>,
    #[serde(default)]
    programs: Vec<String>,
    #[serde(default)]
    commands: Vec<String>,
    #[serde(default = "lifetime_s")]
    lifetime_s: u32,
    #[serde(rename = "type")]
    token_type: Option<String>,
    #[serde(default)]
    claims: Map<String, Value>,
}

impl ShellPolicy {
    fn new(audience: &str, written: WrittenShellPolicy) -> Result<Self, String> {
        if written.write.is_empty() != written.programs.is_empty() {
            return Err("give both the `write` scopes and the `programs` that get them".into());
        }
        let writers = Writers::new(&written.programs, &written.commands)?;

        let with_scopes = |scopes| {
            TokenPolicy::try_from(WrittenPolicy {
                audience: audience.to_owned(),
                scopes,
                agents: written.agents.clone(),
                lifetime_s: written.lifetime_s,
                token_type: written.token_type.clone(),
                claims: written.claims.clone(),
            })
        };
        Ok(Self {
            read: with_scopes(written.read.clone())?,
            write: with_scopes([written.read.as_slice(), &written.write].concat())?,
            writers: (!written.write.is_empty()).then(|| Arc::new(writers)),
        })
    }
}

impl TryFrom<BTreeMap<String, WrittenShellPolicy>> for ShellPolicies {
    type Error = String;

    fn try_from(written: BTreeMap<String, WrittenShellPolicy>) -> Result<Self, String> {
        let read = |(audience, policy): (String, _)| match ShellPolicy::new(&audience, policy) {
            Ok(policy) => Ok((audience, policy)),
            Err(why) => Err(format!("[shell_token.{audience}]: {why}")),
        };
        let policies = written.into_iter().map(read);
        policies.collect::<Result<_, _>>().map(Self)
    }
}

fn check_claims(claims: &Map<String, Value>) -> Result<(), String> {
    for (name, value) in claims {
        // Some JSON libraries match names whatever their case, and fold other letters to ASCII.
        let folded = name.to_ascii_lowercase();
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!(
                "the name of the claim {name:?} must be printable ASCII"
            ));
        }
        if folded.starts_with("proofline_")
            || QUOTABLE.iter().chain(&RESERVED).any(|it| *it == folded)
        {
            return Err(format!(
                "the claim `{name}` is the relay's own, and a map cannot set it"
            ));
        }
        fill(&mut value.clone(), &Value::Null)
            .map_err(|why| format!("the claim `{name}`: {why}"))?;
    }

    let has_type = |detail: &Value| detail.get("type").is_some_and(Value::is_string);
    if let Some(details) = claims.get("authorization_details")
        && !details
            .as_array()
            .is_some_and(|list| list.iter().all(has_type))
    {
        return Err("`authorization_details` is a list of tables, each with a `type`".into());
    }

    if Value::from(claims.clone()).to_string().len() > CLAIMS_BYTES_MAX {
        return Err(format!(
            "a token's `claims` have at most {CLAIMS_BYTES_MAX} bytes as JSON"
        ));
    }
    Ok(())
}

/// Replaces the placeholders in a value. What they bring is not searched again.
fn fill(value: &mut Value, own: &Value) -> Result<(), String> {
    match value {
        Value::String(text) if text == TARGETS => {
            *value = own.get("proofline_targets").cloned().into()
        }
        Value::String(text) => *text = fill_text(text, own)?,
        Value::Array(list) => list.iter_mut().try_for_each(|it| fill(it, own))?,
        Value::Object(table) => table.values_mut().try_for_each(|it| fill(it, own))?,
        Value::Null | Value::Bool(_) | Value::Number(_) => (),
    }
    Ok(())
}

fn fill_text(template: &str, own: &Value) -> Result<String, String> {
    let mut parts = template.split('{');
    let mut text = parts.next().unwrap_or("").to_owned();

    for part in parts {
        let Some((name, rest)) = part
            .split_once('}')
            .filter(|(name, _)| QUOTABLE.contains(name))
        else {
            return Err(format!(
                "{template:?} has an unknown placeholder. Quote one of {} in braces, or {TARGETS} as a whole value",
                QUOTABLE.join(", ")
            ));
        };
        // A call without a purpose or a server has no such claim.
        text += own.get(name).and_then(Value::as_str).unwrap_or("");
        text += rest;
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use crate::ToolMap;

    const TOKEN: &str =
        r#"token = { audience = "vault", scopes = ["read"], agents = ["a", "b~*"] }"#;

    #[test]
    fn only_named_agents_are_admitted() {
        let map: ToolMap = format!("[tool.read]\n{TOKEN}").parse().unwrap();
        let policy = map.token("", "read").unwrap();

        let agents = ["a", "a~01", "ab", "b", "b~01", "bb~01", ""];
        let admitted: Vec<_> = agents.into_iter().filter(|id| policy.admits(id)).collect();
        assert_eq!(admitted, ["a", "b~01"]);
    }

    #[test]
    fn quoted_claims_are_not_searched_again() {
        let token = TOKEN.replace(
            " }",
            ", claims = { a = '{sub}/{proofline_purpose}/{jti}', b = 7 } }",
        );
        let map: ToolMap = format!("[tool.read]\n{token}").parse().unwrap();

        let own = serde_json::json!({ "sub": "{jti}", "jti": "1" });
        let claims = map.token("", "read").unwrap().further_claims(&own);
        assert_eq!(
            serde_json::json!(claims),
            serde_json::json!({ "a": "{jti}//1", "b": 7 })
        );
    }

    #[test]
    fn token_stays_with_its_server() {
        let text = format!("[tool.read]\n{TOKEN}\n[server.crm.tool.find]\n{TOKEN}");
        let map: ToolMap = text.parse().unwrap();

        let calls = [
            ("", "read", true),
            ("crm", "read", false),
            ("", "mcp__other__read", false),
            ("crm", "find", true),
            ("", "mcp__crm__find", true),
            ("other", "find", false),
            ("", "find", false),
        ];
        for (server, tool, expected) in calls {
            assert_eq!(
                map.token(server, tool).is_some(),
                expected,
                "{server} {tool}"
            );
        }
    }

    #[test]
    fn faulty_policies_are_refused() {
        let faults = [
            ("\"vault\"", "\"\"", "`audience`"),
            ("[\"read\"]", "[]", "`scopes`"),
            ("[\"read\"]", "[\"read write\"]", "without blanks"),
            ("\"a\", \"b~*\"", "", "`agents`"),
            ("\"a\"", "\"*\"", "`agents`"),
            (" }", ", lifetime_s = 901 }", "1 to 900"),
            ("scopes", "scope", "unknown field"),
            (" }", ", type = 'none' }", "at+jwt or JWT"),
            (" }", ", claims = { exp = 1 } }", "relay's own"),
            (" }", ", claims = { SUB = 'root' } }", "relay's own"),
            (
                " }",
                ", claims = { proofline_purpose = 'x' } }",
                "relay's own",
            ),
            (" }", ", claims = { 'ſub' = 'root' } }", "ASCII"),
            (
                " }",
                ", claims = { a = ['{arguments.x}'] } }",
                "unknown placeholder",
            ),
            (
                " }",
                ", claims = { authorization_details = [{}] } }",
                "with a `type`",
            ),
        ];
        for (right, wrong, expected) in faults {
            let text = format!("[tool.read]\n{}", TOKEN.replace(right, wrong));
            let error = text.parse::<ToolMap>().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
