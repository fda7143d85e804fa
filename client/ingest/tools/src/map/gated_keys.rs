//! The keys of a map that need an apply version.
//!
//! A relay refuses a map with a key that it does not know, and keeps its earlier maps. Relays
//! of the previous release run until the version is raised, so each new key needs a row here.

use proofline_proto::feature::Feature;
use thiserror::Error;

use super::ToolMap;

struct GatedKey {
    name: &'static str,
    feature: Feature,
    is_used: fn(&ToolMap) -> bool,
}

const GATED_KEYS: [GatedKey; 3] = [
    GatedKey {
        name: "token",
        feature: Feature::AccessTokens,
        is_used: |map| map.specs(None).any(|tool| tool.token.is_some()),
    },
    GatedKey {
        name: "shell_token",
        feature: Feature::AccessTokens,
        is_used: ToolMap::has_shell_tokens,
    },
    GatedKey {
        name: "dispatches",
        feature: Feature::DispatcherMaps,
        is_used: |map| map.specs(None).any(|tool| tool.dispatches.is_some()),
    },
];

/// A map has a key that the relays of a log may not know yet.
#[derive(Debug, Error)]
#[error(
    "the key `{key}` needs apply version {needed}, and the log has version {current}: run \
     `proofline cluster upgrade`, or remove the key"
)]
pub struct GatedKeyError {
    key: &'static str,
    needed: u32,
    current: u32,
}

impl ToolMap {
    /// Checks that every relay of a log with this apply version can read the map.
    ///
    /// # Errors
    /// It names the key that needs the highest version.
    pub fn check_keys(&self, apply_version: u32) -> Result<(), GatedKeyError> {
        let too_new = GATED_KEYS
            .iter()
            .filter(|key| !key.feature.is_in(apply_version) && (key.is_used)(self));

        match too_new.max_by_key(|key| key.feature.version()) {
            Some(key) => Err(GatedKeyError {
                key: key.name,
                needed: key.feature.version(),
                current: apply_version,
            }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each table of a map, with the keys that release 0.7.0 reads in it.
    const RELEASED_KEYS: [(&str, &str); 7] = [
        (
            "",
            "tool server when program read_unmapped works_on_main shell_token",
        ),
        ("[server.a]", "recognize tool"),
        (
            "[tool.a]",
            "verb tier egress shell runs sql dialect directory shows resource targets records \
             requested_records default_records amount compare count when token",
        ),
        (
            "[[tool.a.resource]]",
            "uri system kind classification environment region tags optional owner record",
        ),
        ("[tool.a.amount]", "paid refunded minor_units currency"),
        (
            "[when.a]",
            "of matches unless uri system kind classification environment tags verb tier egress",
        ),
        (
            "[program.a]",
            "names kind takes target code skip single_dash remote sends outline target_operands \
             own_work does",
        ),
    ];

    #[test]
    fn every_new_key_is_gated() {
        for (table, released) in RELEASED_KEYS {
            // The error for an unknown key lists the known ones.
            let error = format!("{table}\nunknown = 1").parse::<ToolMap>();
            let error = error.unwrap_err().to_string();
            let (_, known) = error.split_once("expected").unwrap();

            for key in known.split('`').skip(1).step_by(2) {
                let is_gated = GATED_KEYS.iter().any(|gated| gated.name == key);
                assert!(
                    is_gated || crate::verbs::has(released, key),
                    "`{key}` in {table} needs a row in GATED_KEYS"
                );
            }
        }
    }

    #[test]
    fn shipped_maps_need_no_newer_version() {
        for name in ToolMap::shipped_names() {
            ToolMap::shipped(name).unwrap().check_keys(7).unwrap();
        }
    }
}
