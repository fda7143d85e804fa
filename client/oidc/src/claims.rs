//! The claims of a token.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use thiserror::Error;

/// Why a relay of any release refuses a token that a renewal can replace.
pub const EXPIRED: &str = "it has expired";

/// What a token, or the UserInfo endpoint, says of its subject.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Claims(Map<String, Value>);

/// Why a claim gives no values.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ClaimError {
    #[error("the token has no claim {0:?}")]
    Missing(String),
    /// Entra ID leaves out more than 200 groups.
    #[error(
        "the identity provider left out the claim {0:?}, because it has too many values. In Entra \
         ID, send only the groups that are assigned to the application, or use app roles"
    )]
    Overage(String),
    #[error("the identity provider has not verified the e-mail address")]
    UnverifiedAddress,
    #[error("the claim {0:?} is neither a name nor a list of names")]
    Form(String),
}

impl Claims {
    /// Reads the claims of a JSON Web Token, which nobody has vouched for yet.
    ///
    /// # Errors
    /// It is no such token.
    pub fn unverified(token: &str) -> Result<Self, String> {
        match token.split('.').collect::<Vec<_>>()[..] {
            [_, claims, _] => decode_part(claims),
            _ => Err("it does not have three parts".to_owned()),
        }
    }

    /// Returns a claim by its name, or by a JSON pointer such as `/kubernetes.io/namespace`.
    pub fn get(&self, name: &str) -> Option<&Value> {
        let nested = || {
            let (outer, inner) = name.strip_prefix('/')?.split_once('/')?;
            let outer = outer.replace("~1", "/").replace("~0", "~");
            self.0.get(&outer)?.pointer(&format!("/{inner}"))
        };
        self.0
            .get(name)
            .or_else(nested)
            .filter(|value| !value.is_null())
    }

    /// Returns a claim that is a text, and not empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// Returns a claim that is a time, in seconds since 1970.
    pub fn time(&self, name: &str) -> Option<f64> {
        self.get(name)?.as_f64()
    }

    /// Returns the values by which a claim may admit somebody.
    pub fn values(&self, name: &str) -> Result<Vec<String>, ClaimError> {
        let Some(claim) = self.get(name) else {
            let is_left_out = self
                .get("_claim_names")
                .is_some_and(|names| names.get(name).is_some())
                || (name == "groups" && self.is_true("hasgroups"));
            return Err(if is_left_out {
                ClaimError::Overage(name.to_owned())
            } else {
                ClaimError::Missing(name.to_owned())
            });
        };

        // At many providers, anybody can type any address.
        if name == "email" && !self.is_true("email_verified") {
            return Err(ClaimError::UnverifiedAddress);
        }

        let listed = claim
            .as_array()
            .map_or(std::slice::from_ref(claim), Vec::as_slice);
        let text = |value: &Value| match value {
            Value::String(text) => Ok(text.clone()),
            Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => {
                Err(ClaimError::Form(name.to_owned()))
            }
        };
        listed.iter().map(text).collect()
    }

    /// Returns the claim that identifies the subject.
    ///
    /// # Errors
    /// [`ClaimError`], also for a list.
    pub fn subject(&self, name: &str) -> Result<String, ClaimError> {
        let values = self.values(name)?;
        let is_list = self.get(name).is_some_and(Value::is_array);

        let only = values
            .into_iter()
            .find(|value| !is_list && !value.is_empty());
        only.ok_or_else(|| ClaimError::Missing(name.to_owned()))
    }

    pub fn has_audience(&self, audience: &str) -> bool {
        self.values("aud")
            .is_ok_and(|values| values.iter().any(|value| value == audience))
    }

    /// Adds the claims that are missing. An address stays with what was said of its verification.
    pub(crate) fn fill_from(&mut self, other: Self) {
        let has_address = self.get("email").is_some();
        let is_same_address = self.get("email") == other.get("email");
        if !has_address {
            self.0.remove("email_verified");
        }

        for (name, value) in other.0 {
            if name != "email_verified" || !has_address || is_same_address {
                self.0.entry(name).or_insert(value);
            }
        }
    }

    /// Some providers write a Boolean as text.
    fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| value == true || value == "true")
    }
}

/// Decodes the header or the claims of a token.
pub(crate) fn decode_part<T: DeserializeOwned>(part: &str) -> Result<T, String> {
    let bytes = BASE64_URL_SAFE_NO_PAD
        .decode(part)
        .map_err(|error| error.to_string())?;
    serde_json::from_slice(&bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;
    use serde_json::json;

    use super::*;

    fn claims(value: Value) -> Claims {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn values_come_in_every_documented_form() {
        let token = claims(json!({
            "groups": ["a", "b"], "hd": "acme.example", "https://acme.example/groups": ["c"],
            "kubernetes.io": { "namespace": "ci" }, "ref_protected": true, "repository_id": 74,
            "updated_at": "2026-11-02T08:15:00.123Z",
        }));

        for (name, values) in [
            ("groups", &["a", "b"][..]),
            ("hd", &["acme.example"]),
            ("https://acme.example/groups", &["c"]),
            ("/kubernetes.io/namespace", &["ci"]),
            ("ref_protected", &["true"]),
            ("repository_id", &["74"]),
        ] {
            assert_eq!(token.values(name).unwrap(), values, "{name}");
        }
        assert_error(token.values("kubernetes.io"), "Form");
        assert_error(token.subject("groups"), "Missing");
    }

    #[test]
    fn too_many_groups_differ_from_none() {
        let error = |token| claims(token).values("groups").unwrap_err();
        let overage = ClaimError::Overage("groups".to_owned());

        assert_eq!(
            error(json!({ "_claim_names": { "groups": "src1" } })),
            overage
        );
        assert_eq!(error(json!({ "hasgroups": true })), overage);
        assert_eq!(error(json!({})), ClaimError::Missing("groups".to_owned()));
    }

    #[test]
    fn address_counts_only_with_its_own_verification() {
        let own = || json!({ "email": "a@acme.example" });
        let verified = |email: &str| json!({ "email": email, "email_verified": true });

        for (token, user_info, is_accepted) in [
            (verified("a@acme.example"), json!({}), true),
            (own(), json!({}), false),
            (own(), verified("a@acme.example"), true),
            (own(), verified("b@acme.example"), false),
            (json!({ "email_verified": true }), own(), false),
        ] {
            let mut merged = claims(token.clone());
            merged.fill_from(claims(user_info));
            assert_eq!(merged.subject("email").is_ok(), is_accepted, "{token}");
        }
    }
}
