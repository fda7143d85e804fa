//! What an approval covers beyond its own call.

use std::fmt;

use anyhow::{Context as _, Result, ensure};
use proofline_ledger::{RuleSet, approval_scope, can_have_scope, limits::APPROVAL_COVERS_NS};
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
    /// Present in a scope that the approver chose, which covers only this person's calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub person: Option<String>,
    /// Present in such a scope, which covers only calls with this outline.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub outline: Option<String>,
}

impl ApprovalScope {
    pub(super) async fn chosen(
        request: &v1::Approval,
        tool: &str,
        until_unix_ns: u64,
        connection: &Connection,
    ) -> Result<Self> {
        let active = rules::activated(None, connection).await?.value;
        ensure!(
            Feature::ChosenScopes.is_in(active.apply_version),
            "a scope needs apply version {}: run `proofline cluster upgrade`",
            Feature::ChosenScopes.version()
        );

        let set = active.parse()?.context("no rules are in force")?;
        let ignores_scope = |id: &&String| {
            !set.source(id)
                .is_some_and(|rule| rule.contains("scope_covers"))
        };
        if let Some(id) = request.rules.iter().find(ignores_scope) {
            anyhow::bail!(
                "rule {id} asks about each call, whatever the scope: approve this call alone"
            );
        }

        let intent = request
            .intent
            .as_ref()
            .filter(|intent| can_have_scope(intent));
        let intent = intent.context(
            "this call can only be approved by itself: its outline does not say enough about it",
        )?;
        Ok(Self::from_choice(request, intent, tool, until_unix_ns))
    }

    fn from_choice(
        request: &v1::Approval,
        intent: &v1::ActionIntent,
        tool: &str,
        until_unix_ns: u64,
    ) -> Self {
        Self {
            agent_id: request.agent_id.clone(),
            tool: Some(tool.to_owned()),
            resources: approval_scope(intent)
                .map(|resource| resource.uri.clone())
                .collect(),
            until: Some(describe::time(until_unix_ns)),
            person: request
                .requester
                .as_ref()
                .map(|person| person.subject.clone()),
            outline: Some(intent.title()),
        }
    }

    /// Returns `None` if the approval is for its own call only.
    pub(super) async fn read(
        request: &v1::Approval,
        tool: &str,
        connection: &Connection,
    ) -> Result<Option<Self>> {
        if let (Some(intent), until @ 1..) = (&request.intent, request.scope_until_unix_ns) {
            return Ok(Some(Self::from_choice(request, intent, tool, until)));
        }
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
            .and_then(|set| Self::widest(request, tool, &set, active.apply_version)))
    }

    fn widest(request: &v1::Approval, tool: &str, set: &RuleSet, version: u32) -> Option<Self> {
        let intent = request.intent.as_ref()?;

        let has_scopes = Feature::ApprovalScopes.is_in(version) && set.reads("approval_covers");
        let resources: Vec<&v1::Resource> = if has_scopes {
            approval_scope(intent).collect()
        } else if set.reads("first_seen_resource") && asks_only_once(request, set) {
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
            person: None,
            outline: None,
        })
    }
}

/// Returns whether a rule that holds the request is about what its agent has not used before.
fn asks_only_once(request: &v1::Approval, set: &RuleSet) -> bool {
    let mut sources = request.rules.iter().filter_map(|id| set.source(id));
    sources.any(|rule| rule.contains("first_seen_resource"))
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

        let like = match (&self.person, &self.outline) {
            (Some(person), Some(outline)) => format!(" for {person} with the outline `{outline}`"),
            _ => String::new(),
        };

        write!(
            out,
            "Approving also allows later calls of {tool} by agent {agent}{like}, in any session, \
             {end}, on:"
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
            rules: vec!["first".to_owned()],
            ..Default::default()
        };
        let set = RuleSet::parse(
            r#"@id("first") @containment("require_approval") @severity("low") forbid(principal, action, resource)
            when { if context has approval_covers then !context.approval_covers else context.first_seen_resource };"#,
        ).unwrap();
        let [before, after] =
            [2, 3].map(|version| ApprovalScope::widest(&request, "Bash", &set, version).unwrap());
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
