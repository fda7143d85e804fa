//! Names the risks of a call, so that exceptions can cover them.
//!
//! Invariant: an intent has a name for each of its risks, or none at all.

use std::collections::{BTreeMap, BTreeSet};

use proofline_format::limits::EVENT_LIST_MAX;
use proofline_proto::risk::{ROUTINE_STEP, Risk, is_naming_tag};
use proofline_proto::v1;

use crate::{
    outline::UNREADABLE,
    tags::{ASK, OWN_WORK, ROUTINE, has_tag, is_risky},
    workspace::Workspace,
};

/// A longer name is none that a person would sign.
const TAG_BYTES_MAX: usize = 256;
const TAGS_MAX: usize = 16;
/// No exception covers a call with one of these.
const UNNAMED_TAGS: [&str; 3] = ["guards", "not-understood", UNREADABLE];

/// The tags that name each resource's risks, by its URI. An empty set means that one has no name.
#[derive(Debug, Default)]
pub(crate) struct RiskNames(BTreeMap<String, BTreeSet<String>>);

impl RiskNames {
    /// `steps` has the URI of each finding in the call's commands, with its name.
    pub(crate) fn new(
        resources: &[v1::Resource],
        steps: &[(String, Option<Risk>)],
        tool: &v1::Tool,
        workspace: &Workspace,
    ) -> Self {
        let mut by_uri = BTreeMap::<_, Vec<_>>::new();
        for (uri, risk) in steps {
            by_uri.entry(uri).or_default().push(risk.clone());
        }

        let name = |resource: &v1::Resource| {
            let risks = match by_uri.get(&resource.uri).cloned() {
                _ if has_tag(resource, ROUTINE) => {
                    return BTreeSet::from([ROUTINE_STEP.to_owned()]);
                }
                // The secret may leave with another step.
                _ if has_tag(resource, "secrets") && !has_tag(resource, OWN_WORK) => vec![None],
                Some(risks) if resource.uri.starts_with("command:") => risks,
                _ => vec![resource_risk(&resource.uri, tool, workspace)],
            };
            let tags = risks.into_iter().map(|mut risk| {
                // A server acts wherever its arguments say.
                if !tool.server_id.is_empty() {
                    risk.as_mut()?.repository = None;
                }
                Some(risk?.to_tag())
            });
            tags.collect::<Option<_>>().unwrap_or_default()
        };

        let asking = resources
            .iter()
            .filter(|it| has_tag(it, ASK) || is_risky(it));
        let uris = asking.clone().map(|it| it.uri.clone());
        Self(uris.zip(asking.map(name)).collect())
    }

    /// Tags the resources of a finished intent. It loses the names that a tool map gave it.
    pub(crate) fn add_to(&self, intent: &mut v1::ActionIntent) {
        remove_names(intent);
        let Some(names) = self.by_resource(intent) else {
            return;
        };
        for (resource, tags) in intent.resources.iter_mut().zip(names) {
            resource.tags.extend(tags);
        }
    }

    /// Returns the new tags of each resource, or `None` if the call cannot be named.
    fn by_resource(&self, intent: &v1::ActionIntent) -> Option<Vec<BTreeSet<String>>> {
        let outline = intent.outline.as_ref()?;
        let tool = intent.tool.as_ref()?;

        let tags_of = |resource: &v1::Resource| {
            if UNNAMED_TAGS.iter().any(|tag| has_tag(resource, tag)) {
                return None;
            }
            let tags = match self.0.get(&resource.uri) {
                Some(tags) => tags.clone(),
                None if !is_risky(resource) && !has_tag(resource, ASK) => {
                    return Some(BTreeSet::new());
                }
                // A guess has added it, and only the tool's own name is certain.
                None if resource.uri.starts_with("tool:") => {
                    BTreeSet::from([
                        resource_risk(&resource.uri, tool, &Workspace::default())?.to_tag()
                    ])
                }
                None => return None,
            };
            let fits = tags.iter().all(|tag| tag.len() <= TAG_BYTES_MAX)
                && resource.tags.len() + tags.len() <= EVENT_LIST_MAX;
            (fits && !tags.is_empty()).then_some(tags)
        };
        let names: Vec<_> = intent
            .resources
            .iter()
            .map(tags_of)
            .collect::<Option<_>>()?;

        let all = || names.iter().flatten();
        let has_risk = all().any(|tag| tag != ROUTINE_STEP);
        (has_risk && all().count() <= TAGS_MAX && !outline.cut && !outline.unparsed)
            .then_some(names)
    }
}

pub(crate) fn remove_names(intent: &mut v1::ActionIntent) {
    for resource in &mut intent.resources {
        resource.tags.retain(|tag| !is_naming_tag(tag));
    }
}

/// Names a risk by the tool and the resource. A file in a known repository is relative to it.
fn resource_risk(uri: &str, tool: &v1::Tool, workspace: &Workspace) -> Option<Risk> {
    let (scheme, path) = uri.split_once(':')?;
    if uri.contains(['#', '?', '*', '$', '@', '[']) || ["command", "shell"].contains(&scheme) {
        return None;
    }

    let tool = [tool.server_id.as_str(), &tool.name].join("/");
    let tool = tool.trim_start_matches('/');
    let (name, repository) = match workspace.in_repository(path) {
        _ if scheme == "tool" && path == tool => (tool.to_owned(), None),
        Some((origin, path)) => (format!("{tool} {scheme}:{path}"), Some(origin.to_owned())),
        None => (format!("{tool} {uri}"), None),
    };
    (!name.contains('@')).then_some(Risk { name, repository })
}
