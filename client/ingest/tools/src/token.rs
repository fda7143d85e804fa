//! The access token that a tool map gives to a tool.

use proofline_ledger::{is_token_access, limits::TOKEN_LIFETIME_MAX_S};
use serde::Deserialize;

/// Ends an agent's name that stands for all identities under a caller's table.
const ANY_IDENTITY: &str = "~*";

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
}

fn lifetime_s() -> u32 {
    60
}

impl TokenPolicy {
    /// Returns whether the map names an agent.
    #[must_use]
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

        Ok(Self {
            audience: written.audience,
            scopes: written.scopes,
            lifetime_s: written.lifetime_s,
            is_in_log: false,
            agents: written.agents,
        })
    }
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
        ];
        for (right, wrong, expected) in faults {
            let text = format!("[tool.read]\n{}", TOKEN.replace(right, wrong));
            let error = text.parse::<ToolMap>().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
