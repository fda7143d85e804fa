//! Decides what the name of a variable, flag, member or form field says about its value.
//!
//! The less a name says, the more the value must look like a secret.

use std::sync::LazyLock;

use regex::bytes::Regex;

use super::words;
use crate::text::{after, before, is_listed};

/// A name that ends with one of these holds a secret.
pub(super) const NAMES: &str = concat!(
    r"(?i)(?:pass(?:word|wd|phrase|code)?|pwd|secret|token|credentials?|authorization",
    r"|(?:api|access|account|app|auth|client|encryption|license|master|private|secret|signing",
    r"|subscription)[_-]?key(?:_base|-data)?|_auth)",
    r"(?:[0-9]|_(?:prod|production|staging|dev|test|value))?",
);
/// Every name that says anything contains one of these.
pub(super) const KEYWORDS: &str = "pass pwd secret token credential authorization key _auth";

/// A longer name or label is a sentence.
const NAME_BYTES_MAX: usize = 96;
/// Tokens that are positions or words, and authorize nothing.
const ORDINARY_TOKENS: &str = "page next continuation pagination sync cursor idempotency \
                               cancellation eos bos pad";
/// Keys that are published, or that find a record.
const ORDINARY_KEYS: &str = "bucket cache dedup duplicate file foreign gpg group hash host \
                             idempotency index issue item lock lookup missing object partition \
                             primary project pub public publishable range record routing row s3 \
                             shard site sort storage unique";
/// Ordinary keys that are credentials where they are a service's: `AZURE_STORAGE_KEY`.
const SERVICE_KEYS: &str = "host primary project routing s3 secondary storage";
const VENDORS: &str = "aws az azure b2 backblaze bunny cloudflare cosmos cosmosdb gcp gcs google \
                       minio pagerduty r2 supabase wasabi";
/// Storage whose keys find a record. Any other word before `storage` is taken for a vendor.
const RECORD_STORES: &str = "async browser local session";
/// A label begins after one of these, as in `restored from key:`.
const PREPOSITIONS: &str = "at by for from in of on to under with";
/// Words that make a key a credential, even outside an environment variable.
const CREDENTIAL_KEYS: &str = "admin anthropic consumer deploy gemini hmac jwt mailgun openai \
                               role sendgrid stripe webhook";
/// After `password` or `token`, these words make the value a fact about the secret.
const ATTRIBUTES: &str = "address algorithm arn at changed count date digest dir endpoint env \
                          error expires expiry field file fingerprint format hash header hint id \
                          ids index label len length link location max message min mint mode name \
                          names path policy prefix prompt provider ref regex sha sha256 size \
                          source status stdin symbol ttl type uri url user username uuid var \
                          version";
const CONFIRMATIONS: &str = "again confirm confirmation repeat retype verification verify";
/// Words that end the label of a form field, and say nothing about its value.
const WIDGETS: &str = "box field input required text textarea textbox";

static NAME: LazyLock<Regex> =
    LazyLock::new(|| words::compile(&format!("{NAMES}$")).expect("the constant pattern is valid"));

/// A name that speaks of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SecretName {
    pub(super) kind: &'static str,
    pub(super) strength: Strength,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Strength {
    /// `DB_PASSWORD_READONLY`, `AZURE_OPENAI_KEY`: the value must look like a secret too.
    Weak,
    /// `DB_PASSWORD`: any plausible value is a secret.
    Strong,
}

impl SecretName {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let lower = name.to_ascii_lowercase();
        if !KEYWORDS.split(' ').any(|keyword| lower.contains(keyword)) {
            return None;
        }

        match kind_of_ending(name) {
            Some(kind) => Some(Self {
                kind,
                strength: Strength::Strong,
            }),
            None if name.len() > NAME_BYTES_MAX => None,
            None if name.contains(' ') => Self::from_parts(name).or_else(|| Self::from_words(name)),
            None => Self::from_parts(name),
        }
    }

    /// Reads words that end with a secret's noun, such as `Secret access key`. They may be prose, so
    /// the value must look like a secret too.
    pub(super) fn from_words(words: &str) -> Option<Self> {
        let parts = parts(words);
        let label = parts.rsplit(|part| is_listed(PREPOSITIONS, part)).next()?;
        let variable = label.join("_").to_ascii_uppercase();

        let kind = kind_of_ending(&variable)
            .or_else(|| is_credential_key(&variable).then_some("secret"))?;
        Some(Self {
            kind,
            strength: Strength::Weak,
        })
    }

    /// Reads the label or the selector of a form field, such as `Password field` or `#api-key`.
    pub(super) fn from_label(label: &str) -> Option<Self> {
        let label = before(label, label.floor_char_boundary(NAME_BYTES_MAX));
        let mut parts = parts(label);
        while parts.pop_if(|part| is_listed(WIDGETS, part)).is_some() {}
        Self::parse(&parts.join("_").to_ascii_lowercase())
    }

    /// Returns whether a literal value under this name is a secret.
    pub(super) fn holds(self, value: &str) -> bool {
        let has_form = match self.strength {
            Strength::Strong => true,
            Strength::Weak if self.kind == "password" => words::is_password_like(value),
            Strength::Weak => words::is_generated(value),
        };
        has_form && words::may_be_secret(self.kind, value)
    }

    /// Reads a name that does not end with a secret's name.
    fn from_parts(name: &str) -> Option<Self> {
        let parts = parts(name);
        let weak = |kind| Self {
            kind,
            strength: Strength::Weak,
        };

        // The last mention decides: `password_reset_token_v2` holds a token.
        let mention = (1..parts.len()).rev().find_map(|count| {
            let (head, suffix) = parts.split_at_checked(count)?;
            Some((kind_of_ending(&head.join("_"))?, suffix))
        });
        if let Some((kind, suffix)) = mention {
            if kind == "password" && suffix.iter().all(|part| is_confirmation(part)) {
                return Some(Self {
                    kind,
                    strength: Strength::Strong,
                });
            }
            let is_attribute = suffix.iter().any(|part| is_listed(ATTRIBUTES, part));
            // `pass_rate`, and the `token_in` of a swap.
            let is_other_sense = parts.first().is_some_and(|first| is_listed("pass", first))
                || matches!(suffix, [part] if is_listed("a b in out", part) && kind == "token");
            return (!is_attribute && !is_other_sense).then_some(weak(kind));
        }

        is_credential_key(name).then_some(weak("secret"))
    }
}

/// Returns whether a name that ends with `key` is that of a credential.
fn is_credential_key(name: &str) -> bool {
    let parts = parts(name);
    let [prefix @ .., qualifier, last] = parts.as_slice() else {
        return false;
    };
    if !is_listed("key", last) {
        return false;
    }

    let has_prefix = |list| prefix.iter().any(|part| is_listed(list, part));
    if is_listed(CREDENTIAL_KEYS, qualifier)
        || (is_listed(SERVICE_KEYS, qualifier) && has_prefix(VENDORS))
    {
        return true;
    }

    // Outside the environment, most keys find a record, which an approver has to see.
    let is_variable = !name.contains(char::is_lowercase);
    let is_remote_storage = is_listed("storage", qualifier) && !has_prefix(RECORD_STORES);
    is_variable && (is_remote_storage || !is_listed(ORDINARY_KEYS, qualifier))
}

/// Returns the kind of secret that a name ends with.
pub(super) fn kind_of_ending(name: &str) -> Option<&'static str> {
    let found = NAME.find(name.as_bytes())?;
    let lower = name.to_ascii_lowercase();
    let head = before(&lower, found.start());
    let keyword = after(&lower, found.start());

    if keyword.starts_with("pass") || keyword.starts_with("pwd") {
        // Not "bypass", "OLDPWD", or the "PASS:" of a test runner.
        let is_short = keyword == "pass" || keyword == "pwd";
        let is_word = head.ends_with(['_', '-', '.'])
            || is_listed("db ssh", head)
            || (head.is_empty() && name != "PASS" && name != "PWD");
        return (!is_short || is_word).then_some("password");
    }

    if keyword.starts_with("token") {
        let qualifier = head.trim_end_matches(['_', '-']);
        let is_ordinary = ORDINARY_TOKENS
            .split(' ')
            .any(|ordinary| qualifier.ends_with(ordinary));
        return (!is_ordinary).then_some("token");
    }

    Some("secret")
}

/// Returns whether a name asks for an earlier value again.
pub(super) fn is_confirmation(name: &str) -> bool {
    is_listed(CONFIRMATIONS, name)
}

/// Returns whether an argument names what its call acts on, as `secret: prod-db-primary` and
/// `to_token: USDC.e` do. The name must allow both readings, and the value must be spelled as
/// people spell names.
pub(super) fn is_target(name: &str, value: &str) -> bool {
    const RESOURCES: &str = "credential credentials secret";
    const ROLES: &str = "base buy destination from input output payment quote sell source \
                         target to";

    let name = before(name, name.floor_char_boundary(NAME_BYTES_MAX));
    let parts = parts(name);
    // `SECRET` is an environment variable, which holds the secret itself.
    if !name.contains(char::is_lowercase) {
        return false;
    }

    match parts.as_slice() {
        [noun] if is_listed(RESOURCES, noun) => words::is_resource_name(value),
        [role, noun] if is_listed("source target", role) && is_listed(RESOURCES, noun) => {
            words::is_resource_name(value)
        }
        [.., owner, noun] if is_listed("account", owner) && is_listed("key", noun) => {
            words::is_resource_name(value)
        }
        [noun] if is_listed("token", noun) => words::is_asset_symbol(value),
        [role, noun] if is_listed(ROLES, role) && is_listed("token", noun) => {
            words::is_asset_symbol(value)
        }
        _ => false,
    }
}

/// Splits a name at punctuation, and where a capital follows a small letter.
fn parts(name: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for word in name.split(|character: char| !character.is_ascii_alphanumeric()) {
        let mut start = 0;
        for (at, (left, right)) in (1..).zip(word.bytes().zip(word.bytes().skip(1))) {
            if left.is_ascii_lowercase() && right.is_ascii_uppercase() {
                parts.extend(word.get(start..at));
                start = at;
            }
        }
        parts.extend(word.get(start..).filter(|part| !part.is_empty()));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_pattern_compiles() {
        LazyLock::force(&NAME);
    }
}
