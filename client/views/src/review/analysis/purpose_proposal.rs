//! Least privilege from use: the narrowest purpose that has room for what an agent was allowed to
//! do.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use proofline_verifier::{
    LogEntry,
    model::{call, fold::Calls},
};
use v1::event::Body;

/// More patterns than this are too many to review.
const PATTERNS_MAX: usize = 32;
/// This many resources side by side stand for all of their kind.
const SIBLINGS_MIN: usize = 3;

/// Returns the events of an agent and of the sub-agents of its sessions, which its purpose would
/// limit too. `entries` are in log order.
pub fn agent_entries<'a>(entries: &'a [LogEntry], agent: &str) -> Vec<&'a LogEntry> {
    let mut sessions = BTreeSet::new();
    let is_own = |entry: &&'a LogEntry| {
        let Some(event) = &entry.event else {
            return false;
        };
        let (session, parent) = event.session.as_ref().map_or(("", ""), |session| {
            (
                session.session_id.as_str(),
                session.parent_session_id.as_str(),
            )
        });
        let is_agent = event.agent().is_some_and(|named| named.agent_id == agent);
        let is_own = is_agent || sessions.contains(session) || sessions.contains(parent);

        let child = if let Some(Body::SubAgentSpawned(spawned)) = &event.body {
            spawned.child_session_id.as_str()
        } else {
            ""
        };
        sessions.extend(
            [session, child]
                .into_iter()
                .filter(|id| is_own && !id.is_empty()),
        );
        is_own
    };
    entries.iter().filter(is_own).collect()
}

/// Returns the limits that the allowed events among `entries` keep to. History was never allowed,
/// so it counts for nothing.
pub fn propose_purpose<'a>(entries: impl IntoIterator<Item = &'a LogEntry>) -> v1::DeclarePurpose {
    let mut tools = BTreeSet::new();
    let mut resources = Vec::new();
    let mut amount_max_minor = 0;
    let is_allowed = |entry: &&LogEntry| call::verdict(entry) == v1::Verdict::Allow;
    let allowed: Vec<_> = entries.into_iter().filter(is_allowed).collect();
    let calls = Calls::from_iter(allowed.iter().copied());
    for entry in allowed {
        let Some(event) = &entry.event else { continue };
        let has_intent = || {
            calls
                .attempt_of(entry.index.0)
                .is_some_and(|it| !it.reports.is_empty())
        };
        match &event.body {
            Some(Body::ActionIntent(intent)) => {
                tools.extend(
                    intent
                        .tool
                        .iter()
                        .map(|tool| tool.name.clone())
                        .filter(|name| !name.is_empty()),
                );
                resources.extend(&intent.resources);
                amount_max_minor = amount_max_minor.max(intent.amount_minor);
            }
            Some(Body::ActionOutcome(outcome)) if has_intent() => {
                resources.extend(
                    outcome
                        .accesses
                        .iter()
                        .filter_map(|access| access.resource.as_ref()),
                );
            }
            // A target also reports what nobody asked for.
            Some(Body::DataAccess(access)) if event.vantage() != v1::Vantage::TargetObserved => {
                resources.extend(&access.resource)
            }
            _ => {}
        }
    }

    let distinct = |field: fn(&v1::Resource) -> &String| {
        resources
            .iter()
            .map(|resource| field(resource))
            .filter(|value| !value.is_empty())
            .cloned()
            .collect()
    };
    let regions: BTreeSet<_> = distinct(|resource| &resource.region);
    v1::DeclarePurpose {
        allowed_tools: tools.into_iter().collect(),
        allowed_resources: patterns(distinct(|resource| &resource.uri)),
        classification_max: resources
            .iter()
            .map(|resource| resource.classification)
            .max()
            .unwrap_or(0),
        regions: regions.into_iter().collect(),
        amount_max_minor,
        ..Default::default()
    }
}

/// Replaces ids, and names with enough siblings, by a star. If that leaves too many patterns, those
/// that share the most are joined.
fn patterns(uris: BTreeSet<String>) -> Vec<String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    uris.iter()
        .for_each(|uri| groups.entry(parent(uri)).or_default().push(uri));

    let of_group = |(parent, uris): (&str, Vec<&String>)| {
        let has_id = uris.iter().any(|uri| {
            uri.split_at(parent.len())
                .1
                .contains(|letter: char| letter.is_ascii_digit())
        });
        // A scheme with slashes is followed by a host, and hosts are not of one kind.
        let is_kind =
            (has_id || uris.len() >= SIBLINGS_MIN) && !parent.is_empty() && !parent.ends_with("//");
        if is_kind {
            vec![format!("{parent}*")]
        } else {
            uris.into_iter().cloned().collect()
        }
    };

    let mut patterns = without_covered(groups.into_iter().flat_map(of_group).collect());
    while patterns.len() > PATTERNS_MAX {
        let mut counts = BTreeMap::<_, usize>::new();
        patterns
            .iter()
            .flat_map(|pattern| stems(pattern))
            .for_each(|stem| *counts.entry(stem).or_default() += 1);
        let shared = counts
            .iter()
            .filter(|(_, count)| **count > 1)
            .map(|(stem, _)| *stem);
        // Joining the deepest stems first widens the purpose the least.
        let deepest = shared.clone().map(|(depth, _)| depth).max();
        let wider = shared
            .filter(|(depth, _)| Some(*depth) == deepest)
            .map(|(_, stem)| format!("{stem}*"));
        patterns = without_covered(patterns.iter().cloned().chain(wider).collect());
    }
    patterns
}

/// Returns the beginnings of a pattern that end with a separator, from the empty one on, each with
/// its depth.
fn stems(pattern: &str) -> impl Iterator<Item = (usize, &str)> {
    let ends = pattern
        .match_indices(['/', ':'])
        .map(|(start, _)| start + 1);
    std::iter::once(0)
        .chain(ends)
        .map(|end| pattern.split_at(end).0)
        .enumerate()
}

/// Returns a URI up to its last separator.
fn parent(uri: &str) -> &str {
    uri.trim_end_matches(|letter| letter != '/' && letter != ':')
}

fn without_covered(patterns: BTreeSet<String>) -> Vec<String> {
    let stems: BTreeSet<_> = patterns
        .iter()
        .filter_map(|pattern| pattern.strip_suffix('*'))
        .collect();
    let is_covered = |pattern: &str| {
        let mut beginnings = pattern
            .char_indices()
            .map(|(end, _)| pattern.split_at(end).0);
        beginnings.any(|beginning| {
            stems.contains(beginning) && pattern.strip_suffix('*') != Some(beginning)
        })
    };
    patterns
        .iter()
        .filter(|pattern| !is_covered(pattern))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_cover_ids_and_siblings_not_hosts() {
        let of = |uris: &str| patterns(uris.split(' ').map(str::to_owned).collect()).join(" ");
        assert_eq!(
            of("crm://orders/17 crm://orders/17/notes db://hr/holidays"),
            "crm://orders/* db://hr/holidays"
        );
        assert_eq!(
            of("file:src/a file:src/b file:src/c file:README"),
            "file:README file:src/*"
        );
        assert_eq!(
            of("https://a1.example https://b.example https://c.example"),
            "https://a1.example https://b.example https://c.example"
        );
    }

    #[test]
    fn excess_patterns_are_widened_and_still_cover() {
        let uris: BTreeSet<_> = (0..200)
            .map(|number| format!("file:src/m{number}/lib"))
            .chain(["db://hr/holidays".to_owned()])
            .collect();
        assert_eq!(patterns(uris), ["db://hr/holidays", "file:src/*"]);
        assert_eq!(
            patterns((0..40).map(|number| format!("name{number}")).collect()),
            ["*"]
        );
    }
}
