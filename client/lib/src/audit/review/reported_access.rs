//! Matches the accesses that targets reported against agents' intents.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use proofline_proto::v1::{self, ActionVerb, Dimension, event::Body};
use proofline_verifier::{EntryIndex, EntryKey, LogEntry};

/// Allowed clock skew: how far a target's clock may lag the collector's.
const SKEW_NS: u64 = 60_000_000_000;

/// Whether an intent matches an access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntentMatch {
    /// No intent matches.
    No,
    /// This intent matches, and the ledger did not allow it.
    Refused(EntryIndex, v1::Verdict),
    /// This intent matches, and the ledger allowed it.
    Allowed(EntryIndex),
}

/// One access to one resource, as its target reported it. A name that the target did not give is
/// empty.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReportedAccess {
    /// The entry of the report.
    pub index: EntryIndex,
    /// When it happened, by the target's clock.
    pub unix_ns: u64,
    /// The acting agent.
    pub agent: String,
    /// The subject on whose behalf it acted.
    pub subject: String,
    /// The credential's id.
    pub credential: String,
    /// The session of the entry.
    pub session: String,
    /// The resource's URI.
    pub resource: String,
    /// The kind of access.
    pub verb: ActionVerb,
    /// How it ended at the target.
    pub status: v1::OutcomeStatus,
    /// The matching intent, if any.
    pub explained: IntentMatch,
    /// How far the deciding intent is from the access: whether it came later, by how long, and its
    /// entry. The nearest wins.
    distance: Option<(bool, u64, Reverse<EntryIndex>)>,
}

/// Matches reported accesses with intents. Add the targets' entries first, each once. Then pass the
/// entries of [`Self::keys`], in any order.
#[derive(Clone, Debug)]
pub struct ReportedAccesses {
    within_ns: u64,
    accesses: Vec<ReportedAccess>,
    /// Time and index of the accesses of each credential and session.
    by_key: BTreeMap<EntryKey, BTreeSet<(u64, usize)>>,
}

impl ReportedAccesses {
    /// Begins without accesses. An intent explains those that happen up to `within_ns` after it.
    #[must_use]
    pub fn new(within_ns: u64) -> Self {
        Self {
            within_ns,
            accesses: Vec::new(),
            by_key: BTreeMap::new(),
        }
    }

    /// Adds the accesses in an entry, if a target reported it.
    pub fn add(&mut self, entry: &LogEntry) {
        let Some(event) = entry
            .event
            .as_ref()
            .filter(|event| event.vantage() == v1::Vantage::TargetObserved)
        else {
            return;
        };

        let attribution = event.attribution.clone().unwrap_or_default();
        let session = event.session.clone().unwrap_or_default();
        let (accesses, credential) = match &event.body {
            Some(Body::DataAccess(access)) => (vec![access.clone()], None),
            Some(Body::ActionOutcome(outcome)) => (outcome.accesses.clone(), None),
            Some(Body::CredentialUsed(used)) => (
                vec![v1::DataAccess {
                    resource: used.target.clone(),
                    ..Default::default()
                }],
                used.credential.clone(),
            ),
            _ => return,
        };

        let credential = credential
            .or(attribution.credential)
            .unwrap_or_default()
            .credential_id;
        let unix_ns = happened(entry, event);
        // An import makes its own sessions, and keeps the target's name for one as an alias.
        let sessions = || {
            session
                .aliases
                .iter()
                .map(|alias| alias.value.as_str())
                .chain([session.session_id.as_str()])
        };

        for access in accesses {
            for key in keys(event, &credential, sessions()) {
                self.by_key
                    .entry(key)
                    .or_default()
                    .insert((unix_ns, self.accesses.len()));
            }
            self.accesses.push(ReportedAccess {
                index: entry.index,
                unix_ns,
                agent: attribution
                    .agent
                    .as_ref()
                    .map(|agent| agent.agent_id.clone())
                    .unwrap_or_default(),
                subject: attribution
                    .initiator
                    .as_ref()
                    .map(|initiator| initiator.subject.clone())
                    .unwrap_or_default(),
                credential: credential.clone(),
                session: session.session_id.clone(),
                verb: access.verb(),
                status: access.status(),
                resource: access.resource.unwrap_or_default().uri,
                explained: IntentMatch::No,
                distance: None,
            });
        }
    }

    /// Returns the credentials and sessions whose intents could explain an access.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &EntryKey> {
        self.by_key.keys()
    }

    /// Returns a time before which no intent that could explain an access was committed; `None`
    /// without accesses.
    #[must_use]
    pub fn earliest_intent_ns(&self) -> Option<u64> {
        self.accesses
            .iter()
            .map(|access| {
                access
                    .unix_ns
                    .saturating_sub(self.within_ns)
                    .saturating_sub(SKEW_NS)
            })
            .min()
    }

    /// Marks the accesses that an entry explains, if it is an intent.
    pub fn compare(&mut self, entry: &LogEntry) {
        let (
            Some(
                event @ v1::Event {
                    body: Some(Body::ActionIntent(intent)),
                    ..
                },
            ),
            Some(decision),
        ) = (&entry.event, &entry.decision)
        else {
            return;
        };

        let matched = match decision.verdict() {
            // History has no verdict, and explains the accesses of its time.
            v1::Verdict::Allow | v1::Verdict::Unspecified => IntentMatch::Allowed(entry.index),
            verdict => IntentMatch::Refused(entry.index, verdict),
        };

        let intent_ns = happened(entry, event);
        let times = (intent_ns.saturating_sub(SKEW_NS), 0)
            ..=(intent_ns.saturating_add(self.within_ns), usize::MAX);
        let credential = entry.credential_id().unwrap_or_default();
        let keys = keys(
            event,
            credential,
            event
                .session
                .iter()
                .map(|session| session.session_id.as_str()),
        );

        for (_, index) in keys
            .filter_map(|key| self.by_key.get(&key))
            .flat_map(|of_key| of_key.range(times.clone()))
        {
            if let Some(access) = self
                .accesses
                .get_mut(*index)
                .filter(|access| is_about(intent, access))
            {
                // The last verdict before the access counts, so an earlier ALLOW does not hide what
                // happened after a DENY.
                let distance = (
                    intent_ns > access.unix_ns,
                    intent_ns.abs_diff(access.unix_ns),
                    Reverse(entry.index),
                );
                if access.distance.is_none_or(|nearest| distance < nearest) {
                    (access.explained, access.distance) = (matched, Some(distance));
                }
            }
        }
    }

    /// Returns all accesses, in the order in which they were added.
    #[must_use]
    pub fn all(&self) -> &[ReportedAccess] {
        &self.accesses
    }
}

fn happened(entry: &LogEntry, event: &v1::Event) -> u64 {
    if event.observed_unix_ns == 0 {
        entry.committed_unix_ns
    } else {
        event.observed_unix_ns
    }
}

fn keys<'a>(
    event: &'a v1::Event,
    credential: &'a str,
    sessions: impl Iterator<Item = &'a str>,
) -> impl Iterator<Item = EntryKey> {
    let named = sessions
        .map(|id| (Dimension::Session, id))
        .chain([(Dimension::Credential, credential)]);
    // An alias may be any text. One that is not a valid id names no session, and a node would
    // refuse the query.
    let is_id = |text: &str| (1..=256).contains(&text.len()) && !text.contains(char::is_control);
    named
        .filter(move |(_, id)| is_id(id))
        .map(|(dimension, id)| EntryKey {
            dimension,
            tenant_id: event.tenant_id.clone(),
            value: id.to_owned(),
        })
}

fn is_about(intent: &v1::ActionIntent, access: &ReportedAccess) -> bool {
    let asks_to_read = intent.verb() == ActionVerb::ResourceRead
        || intent
            .tool
            .as_ref()
            .is_some_and(|tool| tool.tier() == v1::RiskTier::Read);
    let does_more = asks_to_read
        && matches!(
            access.verb,
            ActionVerb::ResourceWrite | ActionVerb::ResourceDelete
        );
    // No prefix counts: the rules judged the named resource, not what lies below it.
    !does_more
        && intent
            .resources
            .iter()
            .any(|resource| !resource.uri.is_empty() && resource.uri == access.resource)
}
