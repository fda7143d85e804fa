//! Keeps sessions out of a result that only share a credential or an agent with its subject.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::{self, Dimension, LineageDirection};
use proofline_verifier::{EntryKey, EntryKeys, LineageEdge, LineageNode, LogEntry, VerifiedPage};

/// The kinds of keys that links lead to, but for credentials: those lead on to all their users.
const KINDS_WITHOUT_CREDENTIALS: [Dimension; 7] = [
    Dimension::Session,
    Dimension::Agent,
    Dimension::Principal,
    Dimension::Resource,
    Dimension::Tool,
    Dimension::Server,
    Dimension::System,
];

/// Narrows an export that names no direction to its sessions and those below them. Upwards, sessions
/// lead to their siblings, and a credential that one hands on may have other users.
pub fn default_export_scope(query: &mut v1::LineageQuestion) {
    if are_sessions(&query.starts) {
        query.set_direction(LineageDirection::Down);
        stop_at_credentials(query);
    }
}

/// Returns the query for a file of evidence. It does not go up from a session through a credential,
/// unless the caller chose the kinds.
pub fn for_export(mut query: v1::LineageQuestion) -> v1::LineageQuestion {
    let direction = query.direction();
    if direction == LineageDirection::Up
        || (direction == LineageDirection::Both && are_sessions(&query.starts))
    {
        stop_at_credentials(&mut query);
    }
    query
}

fn are_sessions(starts: &[v1::Key]) -> bool {
    !starts.is_empty()
        && starts
            .iter()
            .all(|start| start.dimension() == Dimension::Session)
}

/// Returns whether it changed the query. A credential that is a start still leads to its users.
fn stop_at_credentials(query: &mut v1::LineageQuestion) -> bool {
    let follows_all = query.kinds.is_empty()
        && query.depth > 0
        && query.direction() != LineageDirection::Unspecified;
    if follows_all {
        query.kinds = KINDS_WITHOUT_CREDENTIALS.map(Into::into).into();
    }
    follows_all
}

/// Shows the credentials of an upward query as leaves: a credential is an authority of its session,
/// and its other users are not.
pub(super) struct CredentialLeaves {
    depth: u32,
    distances: BTreeMap<EntryKey, u32>,
    links: BTreeSet<(EntryKey, EntryKey)>,
}

impl CredentialLeaves {
    /// Takes the credentials out of the ledger's walk, if the query goes up through all kinds.
    pub(super) fn split_from(query: &mut v1::LineageQuestion) -> Option<Self> {
        (query.direction() == LineageDirection::Up && stop_at_credentials(query)).then(|| Self {
            depth: query.depth,
            distances: BTreeMap::new(),
            links: BTreeSet::new(),
        })
    }

    /// Adds the credentials that a page's verified entries name to its graph.
    pub(super) fn add_to(&mut self, page: &mut VerifiedPage) {
        for node in &page.nodes {
            self.distances
                .entry(node.key.clone())
                .or_insert(node.distance);
        }

        for found in &page.found {
            let keys = EntryKeys::of(&found.entry);
            let credential = keys
                .up
                .into_iter()
                .find(|key| key.dimension == Dimension::Credential);
            let Some((from, to)) = keys.own_session.zip(credential) else {
                continue;
            };
            let Some(&distance) = self.distances.get(&from).filter(|at| **at < self.depth) else {
                continue;
            };

            if !self.distances.contains_key(&to) {
                self.distances.insert(to.clone(), distance + 1);
                page.nodes.push(LineageNode {
                    key: to.clone(),
                    distance: distance + 1,
                });
            }
            if self.links.insert((from.clone(), to.clone())) {
                page.edges.push(LineageEdge {
                    from,
                    to,
                    by: found.entry.index,
                });
            }
        }
    }
}

/// Narrows the lineage of agents to that of some instances, which have no keys of their own.
#[derive(Debug, Default)]
pub(crate) struct InstanceFilter {
    /// The ids of the instances' targets: the agent, a slash and the instance.
    pub(crate) instances: BTreeSet<String>,
    /// The starts that count whole.
    pub(crate) whole: Vec<v1::Key>,
}

impl InstanceFilter {
    /// Removes the entries and keys to which only other instances lead.
    ///
    /// A session may have named its instance before the query's window. So under a window with a
    /// start, one that names none counts too.
    pub(super) fn narrow(&self, pages: &mut [VerifiedPage], window: &super::Window) {
        let mut matches = BTreeMap::<EntryKey, Option<bool>>::new();
        for found in pages.iter().flat_map(|page| &page.found) {
            if let Some((session, is_match)) = self.judge(&found.entry) {
                let known = matches.entry(session).or_default();
                *known = is_match.max(*known);
            }
        }
        matches.retain(|_, is_match| is_match.unwrap_or(window.from.is_some()));

        let mut edges = BTreeMap::<_, Vec<_>>::new();
        for edge in pages.iter().flat_map(|page| &page.edges) {
            edges.entry(&edge.from).or_default().push(edge.to.clone());
        }

        // An upward link may lead to the instance's own agent, which leads on only as a start.
        let whole: Vec<_> = self.whole.iter().filter_map(EntryKey::parse).collect();
        edges.retain(|from, _| from.dimension != Dimension::Agent || whole.contains(from));

        let mut queue: Vec<_> = matches.into_keys().chain(whole).collect();
        let mut reached = BTreeSet::new();
        while let Some(key) = queue.pop() {
            queue.extend(edges.remove(&key).into_iter().flatten());
            reached.insert(key);
        }

        for page in pages {
            page.nodes.retain(|node| reached.contains(&node.key));
            page.found.retain(|found| {
                EntryKeys::of(&found.entry)
                    .own_session
                    .is_none_or(|session| reached.contains(&session))
            });
        }
    }

    /// For an event of one of the agents, returns its session, and whether it is of a wanted instance
    /// if it names any.
    fn judge(&self, entry: &LogEntry) -> Option<(EntryKey, Option<bool>)> {
        let agent = entry.event.as_ref()?.attribution.as_ref()?.agent.as_ref()?;
        let prefix = format!("{}/", agent.agent_id);
        self.instances.iter().find(|id| id.starts_with(&prefix))?;

        let is_match = (!agent.instance_id.is_empty())
            .then(|| self.instances.contains(&(prefix + &agent.instance_id)));
        Some((EntryKeys::of(entry).own_session?, is_match))
    }
}
