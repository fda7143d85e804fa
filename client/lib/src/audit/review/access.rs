//! Access review: compares what an agent was granted with what it actually used.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use proofline_verifier::{EntryIndex, LogEntry};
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
    /// Tools that were called and allowed.
    pub tools: BTreeMap<String, Usage>,
    /// Resources that such calls named.
    pub resources: BTreeMap<String, Usage>,
    /// Tools that purposes allow and the agent never called.
    pub tools_not_used: BTreeSet<String>,
    /// Resources or URI prefixes that purposes allow and the agent never named.
    pub resources_not_used: BTreeSet<String>,
    /// Tools that it called and no purpose allows, the riskiest first, then the latest.
    pub tools_not_granted: Vec<String>,
    /// Resources that it named and no purpose allows, in the same order.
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

/// Reviews an agent from all entries that carry it, and the purposes that are declared.
pub fn review_access<'a>(
    entries: impl IntoIterator<Item = &'a LogEntry>,
    declared: &[v1::DeclarePurpose],
) -> AccessReview {
    let mut review = AccessReview::default();
    let mut issued = BTreeSet::new();
    let mut shown = BTreeSet::new();
    for entry in entries {
        let Some(event) = &entry.event else { continue };
        for purpose in entry.purpose_ids() {
            let is_declared = declared
                .iter()
                .any(|declaration| declaration.purpose_id == purpose);
            review.purposes.insert(
                purpose.to_owned(),
                if is_declared {
                    PurposeDeclared::Yes
                } else {
                    PurposeDeclared::No
                },
            );
        }

        if !matches!(event.body, Some(Body::CredentialIssued(_))) {
            shown.extend(entry.credential_id().map(str::to_owned));
        }
        match &event.body {
            Some(Body::CredentialIssued(event)) => issued.extend(
                event
                    .credential
                    .iter()
                    .map(|credential| credential.credential_id.clone()),
            ),
            Some(Body::CredentialUsed(event)) => shown.extend(
                event
                    .credential
                    .iter()
                    .map(|credential| credential.credential_id.clone()),
            ),
            Some(Body::ActionIntent(intent))
                if is_allowed(entry) && entry.same_call_as().is_none() =>
            {
                review.note(entry, intent)
            }
            Some(_) | None => (),
        }
    }

    review.credentials_not_used = issued
        .difference(&shown)
        .filter(|id| !id.is_empty())
        .cloned()
        .collect();
    review.compare(declared);
    review
}

pub(super) fn is_allowed(entry: &LogEntry) -> bool {
    entry
        .decision
        .as_ref()
        .is_some_and(|decision| decision.verdict() == v1::Verdict::Allow)
}

impl AccessReview {
    fn note(&mut self, entry: &LogEntry, intent: &v1::ActionIntent) {
        let tier = intent.tool.as_ref().map(v1::Tool::tier).unwrap_or_default();
        let last = (entry.index, entry.committed_unix_ns);
        let add = |uses: &mut BTreeMap<String, Usage>, name: &str| {
            if !name.is_empty() {
                let known = uses.entry(name.to_owned()).or_insert(Usage {
                    times: 0,
                    tier,
                    last,
                });
                *known = Usage {
                    times: known.times + 1,
                    tier: known.tier.max(tier),
                    last,
                };
            }
        };

        add(
            &mut self.tools,
            intent.tool.as_ref().map_or("", |tool| &tool.name),
        );
        intent
            .resources
            .iter()
            .for_each(|resource| add(&mut self.resources, &resource.uri));
    }

    fn compare(&mut self, declared: &[v1::DeclarePurpose]) {
        let granting: Vec<_> = declared
            .iter()
            .filter(|purpose| self.purposes.contains_key(&purpose.purpose_id))
            .collect();
        self.any_tool = granting
            .iter()
            .any(|purpose| purpose.allowed_tools.is_empty());
        self.any_resource = granting
            .iter()
            .any(|purpose| purpose.allowed_resources.is_empty());
        let tools: BTreeSet<&String> = granting
            .iter()
            .flat_map(|purpose| &purpose.allowed_tools)
            .collect();
        let uris: BTreeSet<&String> = granting
            .iter()
            .flat_map(|purpose| &purpose.allowed_resources)
            .collect();

        self.tools_not_used = tools
            .iter()
            .filter(|tool| !self.tools.contains_key(**tool))
            .map(|tool| (*tool).clone())
            .collect();
        let is_used = |allowed: &str| self.resources.keys().any(|uri| covers(allowed, uri));
        self.resources_not_used = uris
            .iter()
            .filter(|allowed| !is_used(allowed))
            .map(|allowed| (*allowed).clone())
            .collect();

        if !self.any_tool {
            self.tools_not_granted = riskiest_first(&self.tools, |name| tools.contains(name));
        }
        if !self.any_resource {
            self.resources_not_granted = riskiest_first(&self.resources, |uri| {
                uris.iter().any(|allowed| covers(allowed, uri))
            });
        }
    }
}

fn riskiest_first(
    uses: &BTreeMap<String, Usage>,
    is_granted: impl Fn(&String) -> bool,
) -> Vec<String> {
    let mut found: Vec<_> = uses.iter().filter(|(name, _)| !is_granted(name)).collect();
    found.sort_by_key(|(_, usage)| (std::cmp::Reverse(usage.tier), std::cmp::Reverse(usage.last)));
    found.into_iter().map(|(name, _)| name.clone()).collect()
}

/// Returns whether an allowed URI, or URI prefix ending in `*`, matches a URI.
fn covers(allowed: &str, uri: &str) -> bool {
    allowed
        .strip_suffix('*')
        .map_or(allowed == uri, |beginning| uri.starts_with(beginning))
}
