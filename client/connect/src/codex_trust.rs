//! Codex runs a user's hook only if its settings hold the hook's digest, which `/hooks` writes
//! otherwise.

use std::path::Path;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// Returns the path of a hook's state in the settings.
pub(crate) fn state_path(file: &Path, event: &str, group: usize, handler: usize) -> [String; 3] {
    [
        "hooks".to_owned(),
        "state".to_owned(),
        format!("{}:{}:{group}:{handler}", file.display(), snake_case(event)),
    ]
}

/// Returns the digest of a handler that has a timeout, in a group without a matcher.
pub(crate) fn digest(event: &str, handler: &Value) -> String {
    let mut handler = handler.clone();
    if let Some(members) = handler.as_object_mut() {
        members.entry("async").or_insert(Value::Bool(false));
    }
    let mut identity = json!({ "event_name": snake_case(event), "hooks": [handler] });
    identity.sort_all_objects();
    format!(
        "sha256:{}",
        hex::encode(Sha256::digest(identity.to_string()))
    )
}

fn snake_case(event: &str) -> String {
    let mut name = String::new();
    for letter in event.chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_matches_codex() {
        let handler = json!({ "type": "command", "command": "x || exit 2", "timeout": 30, "onFailure": "block" });
        assert_eq!(
            digest("PreToolUse", &handler),
            "sha256:5375c3fafa3e2eb8b2316aa2079441659cb9cfb37784dfd92cd952d992eb432d"
        );
    }
}
