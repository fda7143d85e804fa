//! What an approval covers beyond its own call.

use std::fmt;

use anyhow::Result;
use proofline_ledger::{RuleSet, approval_scope, limits::APPROVAL_COVERS_NS};
use proofline_proto::{feature::Feature, v1};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{connection::Connection, describe, rules};

/// The later calls that an approval also allows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ApprovalScope {
    pub agent_id: String,
    /// Null if any tool is covered.
    pub tool: Option<String>,
    pub resources: Vec<String>,
    /// RFC 3339. Null if it never ends.
    pub until: Option<String>,
}

impl ApprovalScope {
    /// Returns `None` if the approval is for its own call only.
    pub(super) async fn read(
        request: &v1::Approval,
        tool: &str,
        connection: &Connection,
    ) -> Result<Option<Self>> {
        if request
            .intent
            .iter()
            .all(|intent| intent.resources.is_empty())
        {
            return Ok(None);
        }

        let active = rules::activated(None, connection).await?.value;
        Ok(active
            .parse()?
            .and_then(|set| Self::of(request, tool, &set, active.apply_version)))
    }

    fn of(request: &v1::Approval, tool: &str, set: &RuleSet, version: u32) -> Option<Self> {
        let intent = request.intent.as_ref()?;

        let has_scopes = Feature::ApprovalScopes.is_in(version) && set.reads("approval_covers");
        let resources: Vec<&v1::Resource> = if has_scopes {
            approval_scope(intent).collect()
        } else if set.reads("first_seen_resource") {
            let has =
                |resource: &v1::Resource, tag: &str| resource.tags.iter().any(|own| own == tag);
            // Rules that predate `approval_covers` also ask only once for what is tagged `confirm`.
            let is_covered = |resource: &&v1::Resource| {
                has(resource, "ask-first")
                    && !(has(resource, "confirm") && set.reads("approval_covers"))
            };
            intent.resources.iter().filter(is_covered).collect()
        } else {
            Vec::new()
        };
        if resources.is_empty() {
            return None;
        }

        let until_unix_ns = request.asked_unix_ns.saturating_add(APPROVAL_COVERS_NS);
        Some(Self {
            agent_id: request.agent_id.clone(),
            tool: has_scopes.then(|| tool.to_owned()),
            resources: resources
                .into_iter()
                .map(|resource| resource.uri.clone())
                .collect(),
            until: has_scopes.then(|| describe::time(until_unix_ns)),
        })
    }
}

/// The resources are not part of this text.
impl fmt::Display for ApprovalScope {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let agent = &self.agent_id;
        let tool = self.tool.as_deref().unwrap_or("any tool");
        let end = self.until.as_ref().map_or_else(
            || "with no end".to_owned(),
            |until| format!("until {until}"),
        );

        write!(
            out,
            "Approving also allows later calls of {tool} by agent {agent}, in any session, {end}, \
             on:"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scope_expires_only_under_version_3() {
        let resource = |uri: &str, tags: &[&str]| v1::Resource {
            uri: uri.to_owned(),
            tags: tags.iter().map(|it| (*it).to_owned()).collect(),
            ..Default::default()
        };
        let resources = vec![
            resource("shell", &[]),
            resource("push", &["ask-first"]),
            resource("reset", &["ask-first", "confirm"]),
        ];
        let request = v1::Approval {
            intent: Some(v1::ActionIntent {
                resources,
                ..Default::default()
            }),
            ..Default::default()
        };
        let set = RuleSet::parse(include_str!("../../../rules/coding-agents.cedar")).unwrap();
        let [before, after] =
            [2, 3].map(|version| ApprovalScope::of(&request, "Bash", &set, version).unwrap());
        assert_eq!(
            [&before.resources, &after.resources],
            [&["push"], &["push"]]
        );
        assert!(
            before.to_string().contains("any tool") && before.to_string().contains("with no end"),
            "{before}"
        );
        assert!(
            after.to_string().contains("of Bash") && after.to_string().contains("until 1970-01-31"),
            "{after}"
        );
    }
}
