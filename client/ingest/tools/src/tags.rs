//! The tags that say whether a call needs an approval and from whom, and how they combine.
//!
//! Invariant: a tag that makes a verdict milder stays only while every risk of the call has it.

use proofline_proto::v1;

/// The tag of what needs an approval, unless the call also has the tag [`ROUTINE`]. The rules of
/// earlier releases do not know that one, and ask anyway.
pub(crate) const ASK: &str = "ask-first";
pub(crate) const ROUTINE: &str = "routine";
/// The tag of what needs an approval, and puts only the developer's own work at risk.
pub(crate) const OWN_WORK: &str = "own-work";
/// The tag of what an approver may not choose a scope for.
pub(crate) const NO_SCOPE: &str = "no-scope";
pub(crate) const TOPIC_BRANCH: &str = "topic-branch";

/// A resource stays routine, or own work, only while everything that asks for it is.
pub(crate) fn add_tags(resource: &mut v1::Resource, tags: &[&str]) {
    let was_risky = has_tag(resource, ASK) && !has_tag(resource, ROUTINE);
    let was_shared = is_shared_risk(resource);
    for tag in tags {
        if !has_tag(resource, tag) {
            resource.tags.push((*tag).to_owned());
        }
    }

    if tags.contains(&ASK) && (was_risky || !tags.contains(&ROUTINE)) {
        resource.tags.retain(|tag| tag != ROUTINE);
    }
    if was_shared || (tags.contains(&ASK) && !tags.contains(&OWN_WORK)) {
        resource.tags.retain(|tag| tag != OWN_WORK);
    }
}

pub(crate) fn has_tag(resource: &v1::Resource, tag: &str) -> bool {
    resource.tags.iter().any(|known| known == tag)
}

/// Rules see the tags of all resources as one set, so a call is routine only if all that it asks
/// for is. The same goes for the developer's own work.
pub(crate) fn settle_qualifiers(resources: &mut [v1::Resource]) {
    if resources.iter().any(is_shared_risk) {
        remove_tag(resources, OWN_WORK);
    }

    let needs_approval =
        |resource: &v1::Resource| has_tag(resource, ASK) && !has_tag(resource, ROUTINE);
    if resources.iter().any(needs_approval) {
        remove_tag(resources, ROUTINE);
    }
}

fn is_shared_risk(resource: &v1::Resource) -> bool {
    is_risky(resource) && !has_tag(resource, OWN_WORK)
}

/// Returns whether somebody has to answer for a resource.
pub(crate) fn is_risky(resource: &v1::Resource) -> bool {
    [TOPIC_BRANCH, "confirm", "not-understood"]
        .iter()
        .any(|tag| has_tag(resource, tag))
        || (has_tag(resource, ASK) && !has_tag(resource, ROUTINE))
}

pub(crate) fn remove_tag(resources: &mut [v1::Resource], removed: &str) {
    for resource in resources {
        resource.tags.retain(|tag| tag != removed);
    }
}
