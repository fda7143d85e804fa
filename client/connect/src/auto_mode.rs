//! Claude Code's starting mode `auto`, in which it decides many permissions by itself.
//!
//! Invariant: a version counts as asking its user only if it names itself, and is known to. One that
//! answered a hook's question by itself would leave a confirmation in the log that nobody gave.

/// The oldest version that was seen to show a hook's question in that mode.
const VERSION_MIN: [u32; 3] = [2, 1, 211];

/// Claude Code sets this variable for its hooks, as in `claude-code_2-1-358_harness`.
pub(crate) const VERSION_VARIABLE: &str = "AI_AGENT";
/// The header in which a hook passes that variable on.
pub const AGENT_VERSION_HEADER: &str = "proofline-agent-version";

/// Returns whether the Claude Code that names itself so shows a hook's question in the mode `auto`.
pub fn asks_in_auto_mode(name: &str) -> bool {
    // The commands of its shell get another ending. An older version may have inherited that name.
    let version = name
        .strip_prefix("claude-code_")
        .and_then(|rest| rest.strip_suffix("_harness"));
    let numbers = version.and_then(|version| {
        let numbers: Option<Vec<u32>> = version.split('-').map(|it| it.parse().ok()).collect();
        <[u32; 3]>::try_from(numbers?).ok()
    });
    numbers.is_some_and(|numbers| numbers >= VERSION_MIN)
}

/// Says which versions ask, for `connect` and `doctor`.
pub(crate) fn requirement() -> String {
    let [major, minor, patch] = VERSION_MIN;
    format!(
        "In its starting mode `auto`, Claude Code asks you from version {major}.{minor}.{patch} \
         on. With an earlier one, a call that you could confirm needs a responder or a passkey"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_version_asks() {
        for (name, asks) in [
            ("claude-code_2-1-211_harness", true),
            ("claude-code_2-2-0_harness", true),
            ("claude-code_10-0-0_harness", true),
            ("claude-code_2-1-210_harness", false),
            ("claude-code_2-1-99_harness", false),
            ("claude-code_2-1-358_agent", false),
            ("claude-code_2-1-358-dev_harness", false),
            ("claude-code_3_harness", false),
            ("other_9-9-9_harness", false),
            ("$AI_AGENT", false),
            ("", false),
        ] {
            assert_eq!(asks_in_auto_mode(name), asks, "{name}");
        }
    }
}
