//! Access review: compares what an agent was granted with what it actually used.

use std::{
    borrow::Borrow,
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use proofline_proto::v1;
use proofline_verifier::{
    EntryIndex, LogEntry,
    model::{AgentAccess, Grants, Moment, Uses, call},
};
use v1::event::Body;

/// The usage of a tool or resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Number of uses.
    pub times: u64,
    /// The highest risk tier reported for its tool.
    pub tier: v1::RiskTier,
    /// The last entry that used it, and its commit time in nanoseconds since 1970.
    pub last: (EntryIndex, u64),
}

/// Granted access, compared with used access.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessReview {
    /// Purposes that the agent acted under; undeclared ones grant nothing.
    pub purposes: BTreeMap<String, PurposeDeclared>,
    /// Whether any tool is granted, because a purpose does not restrict tools.
    pub any_tool: bool,
    /// Whether any resource is granted, because a purpose does not restrict resources.
    pub any_resource: bool,
    /// Tools of the calls that ran: allowed ones, those reported afterwards, and blocked ones that
    /// ran anyway.
    pub tools: BTreeMap<String, Usage>,
    /// Resources that such calls named.
    pub resources: BTreeMap<String, Usage>,
    /// Tools that purposes allow and the agent never called.
    pub tools_not_used: BTreeSet<String>,
    /// Resources or URI prefixes that purposes allow and the agent never named.
    pub resources_not_used: BTreeSet<String>,
    /// Tools that it called at least once without a grant, the riskiest first, then the latest.
    pub tools_not_granted: Vec<String>,
    /// Resources that it named without a grant, in the same order.
    pub resources_not_granted: Vec<String>,
    /// Credentials that were issued to its sessions and never used.
    pub credentials_not_used: BTreeSet<String>,
}

/// Whether a purpose is in the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PurposeDeclared {
    /// It is declared.
    Yes,
    /// It is not declared.
    No,
}

/// Reviews an agent from all entries that carry it, as if the declared purposes had never changed.
/// [`AccessReview::from_entries`] judges each call by the grant of its time.
pub fn review_access<'a>(
    entries: impl IntoIterator<Item = &'a LogEntry>,
    declared: &[v1::DeclarePurpose],
) -> AccessReview {
    let entries: Vec<_> = entries.into_iter().collect();
    let last_ns = entries.last().map_or(0, |last| last.committed_unix_ns);
    let end = Moment {
        index: u64::MAX,
        unix_ns: last_ns,
    };
    AccessReview::from_entries(entries, &Grants::unchanged(declared), end)
}

impl AccessReview {
    /// Reviews an agent from all entries that carry it in a period, in log order. What it has not
    /// used is what was granted at the period's `end`.
    pub fn from_entries<'a>(
        entries: impl IntoIterator<Item = &'a LogEntry, IntoIter: Clone>,
        grants: &Grants,
        end: Moment,
    ) -> Self {
        let entries = entries.into_iter();
        Self::from_access(
            &AgentAccess::from_entries(entries.clone(), grants),
            entries,
            grants,
            end,
        )
    }

    /// The same, given the access that the entries show.
    pub fn from_access(
        access: &AgentAccess,
        entries: impl IntoIterator<Item = impl Borrow<LogEntry>>,
        grants: &Grants,
        end: Moment,
    ) -> Self {
        let declared = |id: &str| match grants.declaration(id, end.index) {
            Some(_) => (id.to_owned(), PurposeDeclared::Yes),
            None => (id.to_owned(), PurposeDeclared::No),
        };
        let in_force = || access.declarations(grants, end);

        let mut purposes = BTreeMap::new();
        let entries = entries.into_iter().inspect(|entry| {
            purposes.extend(entry.borrow().purpose_ids().map(declared));
        });
        let credentials_not_used = unused_credentials(entries);

        Self {
            purposes,
            any_tool: in_force().any(|purpose| purpose.allowed_tools.is_empty()),
            any_resource: in_force().any(|purpose| purpose.allowed_resources.is_empty()),
            tools: usages(&access.tools).collect(),
            resources: usages(&access.resources).collect(),
            tools_not_used: access.unused_tools(grants, end),
            resources_not_used: access.unused_resources(grants, end),
            tools_not_granted: not_granted(&access.tools),
            resources_not_granted: not_granted(&access.resources),
            credentials_not_used,
        }
    }
}

fn usages(all: &BTreeMap<String, Uses>) -> impl Iterator<Item = (String, Usage)> {
    let named = all.iter().filter(|(name, _)| !name.is_empty());
    named.filter_map(|(name, uses)| {
        let last = uses.last?;
        let usage = Usage {
            times: uses.ran(),
            tier: uses.tier,
            last: (EntryIndex(last.index), last.unix_ns),
        };
        Some((name.clone(), usage))
    })
}

/// Returns what is not known to have been granted each time: the riskiest first, then the latest.
fn not_granted(all: &BTreeMap<String, Uses>) -> Vec<String> {
    let mut found: Vec<_> = all
        .iter()
        .filter(|(name, uses)| !name.is_empty() && uses.granted < uses.ran())
        .collect();
    found.sort_by_key(|(_, uses)| Reverse((uses.tier, uses.last)));
    found.into_iter().map(|(name, _)| name.clone()).collect()
}

fn unused_credentials(entries: impl Iterator<Item = impl Borrow<LogEntry>>) -> BTreeSet<String> {
    let id = |credential: &v1::Credential| credential.credential_id.clone();
    let mut issued = BTreeSet::new();
    let mut shown = BTreeSet::from([String::new()]);

    for entry in entries {
        let entry = entry.borrow();
        match call::event_body(entry) {
            Some(Body::CredentialIssued(event)) => issued.extend(event.credential.iter().map(id)),
            Some(Body::CredentialUsed(event)) => {
                shown.extend(event.credential.iter().map(id));
                shown.extend(entry.credential_id().map(str::to_owned));
            }
            Some(_) => shown.extend(call::credentials(entry).map(str::to_owned)),
            None => (),
        }
    }
    &issued - &shown
}
