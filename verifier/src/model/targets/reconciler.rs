//! Gives each access its class, and names the walks whose entries that takes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{DEPTH_MAX, LogEntry};
use proofline_proto::v1::{self, Dimension, LineageDirection, OutcomeStatus, TargetKind};

use super::class::AccessClass;
use super::graph::{Call, IdentityGraph, Subject};
use super::record::{SourceTally, TargetRecord, is_id, is_token_id};
use crate::model::SECOND_NS;

/// How far a target's clock may differ from those of the ledger and its collectors.
pub const CLOCK_SKEW_NS: u64 = 60 * SECOND_NS;
/// For how long a call without a token explains accesses, by default.
pub const INTENT_WINDOW_S: u64 = 300;

/// Reconciles the records of one tenant. Select them, and then add every entry that the walk of
/// each [`Lookup`] reads.
#[derive(Clone, Debug)]
pub struct Reconciler {
    within_ns: u64,
    selected: BTreeMap<u64, Vec<TargetRecord>>,
    graph: IdentityGraph,
}

/// One walk of a reconciliation. Each starts from what the earlier ones have found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// From the records up through exchanges to tokens, their calls and the sessions above.
    Origins,
    /// The calls that share a credential or a session with a record that has no token.
    Holders,
    /// The other calls of the sessions whose tokens did more than they were granted for.
    Denials,
    /// The sessions above those that were found without a token.
    Ancestors,
}

/// A record with its class.
#[derive(Clone, Debug)]
pub struct ReconciledAccess {
    /// What the target saw.
    pub record: TargetRecord,
    /// The first class that fits.
    pub class: AccessClass,
    /// The first report of the allowed call that it leads to.
    pub call: Option<u64>,
    /// Whether that call named this access.
    pub is_named: bool,
    /// The session of that call, or of the blocked one.
    pub call_session: String,
    /// The first report, the verdict and the tool of the blocked call that asked for it.
    pub blocked: Option<(u64, v1::Verdict, String)>,
    /// The containments that covered it, whatever its class.
    pub containments: Vec<u64>,
    /// Those that began or ended within the clock skew of it, so that either may be true.
    pub uncertain: Vec<u64>,
}

/// A credential that a target issued.
#[derive(Clone, Debug)]
pub struct CreatedCredential {
    /// The exchange.
    pub exchange: ReconciledAccess,
    /// The target's time of its last use.
    pub last_used_unix_ns: Option<u64>,
}

/// Where a record leads.
struct Origin<'a> {
    chain: Vec<&'a str>,
    has_token: bool,
    allowed: Option<&'a Call>,
    is_named: bool,
    blocked: Option<&'a Call>,
}

type ContainmentIndex<'a> = BTreeMap<Subject<'a>, Vec<&'a v1::ContainmentSummary>>;

impl Lookup {
    /// In the order in which they must run.
    pub const ALL: [Self; 4] = [Self::Origins, Self::Holders, Self::Denials, Self::Ancestors];
}

impl Default for Reconciler {
    fn default() -> Self {
        Self::new(INTENT_WINDOW_S * SECOND_NS)
    }
}

impl Reconciler {
    /// A call without a token explains the accesses that happen up to `within_ns` after it.
    pub fn new(within_ns: u64) -> Self {
        Self {
            within_ns,
            selected: BTreeMap::new(),
            graph: IdentityGraph::default(),
        }
    }

    /// Judges calls from before apply version 7 as the tables of audit packs do, which are frozen: any
    /// writing token of a shell explains a deletion.
    pub(crate) fn for_audit_pack() -> Self {
        let mut reconciler = Self::default();
        reconciler.graph.trusts_older_shell_calls = true;
        reconciler
    }

    /// Adds an entry whose records are to be judged.
    pub fn select(&mut self, entry: &LogEntry) {
        let records = TargetRecord::all_of(entry);
        if !records.is_empty() {
            self.selected.insert(entry.index.0, records);
            self.add(entry);
        }
    }

    /// Adds an entry that may explain records.
    pub fn add(&mut self, entry: &LogEntry) {
        self.graph.add(entry);
    }

    /// Returns the query of a walk, with an open end; `None` if it is not needed.
    pub fn query(&self, lookup: Lookup, tenant: &str) -> Option<v1::LineageQuestion> {
        let keys: BTreeSet<_> = self
            .records()
            .flat_map(|it| self.starts(lookup, it))
            .collect();
        let starts = keys
            .into_iter()
            .filter(|(_, id)| is_id(id))
            .map(|(dimension, id)| v1::Key {
                dimension: dimension.into(),
                tenant_id: tenant.to_owned(),
                value: id.to_owned(),
            });
        let mut query = v1::LineageQuestion {
            starts: starts.collect(),
            ..Default::default()
        };

        match lookup {
            // Only links are needed, which a walk reads at all times.
            Lookup::Origins | Lookup::Ancestors => {
                query.set_direction(LineageDirection::Up);
                query.depth = DEPTH_MAX;
                query.from_index = *self.selected.last_key_value()?.0;
            }
            Lookup::Holders => query.from_unix_ns = self.earliest_intent_ns()?,
            Lookup::Denials => (),
        }
        Some(query).filter(|it| !it.starts.is_empty())
    }

    /// Returns a time before which no call without a token can explain a record.
    pub fn earliest_intent_ns(&self) -> Option<u64> {
        let earliest = self
            .selected
            .values()
            .flatten()
            .map(|it| it.unix_ns)
            .min()?;
        Some(
            earliest
                .saturating_sub(self.within_ns)
                .saturating_sub(CLOCK_SKEW_NS),
        )
    }

    /// Returns the accesses in log order. A login counts as one only if it is alarming by itself, and
    /// the end of a request only if that outlived the start of a containment.
    pub fn accesses(&self, containments: &[v1::ContainmentSummary]) -> Vec<ReconciledAccess> {
        let mut index = ContainmentIndex::new();
        for containment in containments {
            for target in &containment.targets {
                index
                    .entry((target.kind(), &target.id))
                    .or_default()
                    .push(containment);
            }
        }

        let accesses = self.records().filter(|it| it.issued.is_none());
        let requests: BTreeSet<_> = accesses.map(|it| (it.unix_ns, &it.request_id)).collect();
        let counts = |access: &ReconciledAccess| {
            let record = &access.record;
            let is_alarming =
                access.class == AccessClass::UnknownToken || !access.containments.is_empty();
            if record.open_since_unix_ns.is_some() {
                return !access.containments.is_empty();
            }
            record.issued.is_none()
                || (is_alarming && !requests.contains(&(record.unix_ns, &record.request_id)))
        };
        self.records()
            .map(|it| self.judge(it, &index))
            .filter(counts)
            .collect()
    }

    /// Returns the credentials that the records created, in log order.
    pub fn created_credentials(&self) -> Vec<CreatedCredential> {
        let mut last_uses = BTreeMap::new();
        for record in self
            .records()
            .filter(|it| it.status != OutcomeStatus::Denied)
        {
            let last = last_uses.entry(&record.credential).or_default();
            *last = record.unix_ns.max(*last);
        }

        let created = |record: &TargetRecord| {
            Some(CreatedCredential {
                last_used_unix_ns: last_uses
                    .get(&record.issued.as_ref()?.credential_id)
                    .copied(),
                exchange: self.judge(record, &ContainmentIndex::new()),
            })
        };
        self.records().filter_map(created).collect()
    }

    /// Returns the access tokens that records lead to, and whose calls were not found.
    pub fn unknown_tokens(&self) -> BTreeSet<&str> {
        self.records()
            .flat_map(|it| self.graph.chain(&it.credential))
            .filter(|id| is_token_id(id) && self.graph.call_of_token(id).is_none())
            .collect()
    }

    /// Returns the sources of the records.
    pub fn sources(&self) -> SourceTally {
        let mut sources = SourceTally::default();
        self.selected
            .values()
            .flatten()
            .for_each(|it| sources.add(it));
        sources
    }

    /// A record that was imported again, by any collector and into any log, counts once.
    fn records(&self) -> impl Iterator<Item = &TargetRecord> {
        let mut seen = BTreeSet::new();
        let first_copies = self.selected.values().filter(move |records| {
            let first = records.first();
            seen.insert(first.map(|it| {
                (
                    &it.event_id,
                    it.unix_ns,
                    it.verb,
                    it.status == OutcomeStatus::Denied,
                )
            }))
        });
        first_copies.flatten()
    }

    fn starts<'a>(&'a self, lookup: Lookup, record: &'a TargetRecord) -> Vec<(Dimension, &'a str)> {
        let origin = self.origin(record);
        let session = |call: &'a Call| (Dimension::Session, call.session.as_str());

        match lookup {
            Lookup::Origins if record.credential.is_empty() => Vec::new(),
            Lookup::Origins if record.is_linked => vec![(Dimension::Session, &record.session)],
            Lookup::Origins => vec![(Dimension::Credential, &record.credential)],
            Lookup::Holders if !origin.has_token => holders(record, &origin.chain).collect(),
            Lookup::Denials if !origin.is_named => Vec::from_iter(origin.allowed.map(session)),
            Lookup::Ancestors if !origin.has_token => holders(record, &[])
                .chain(origin.allowed.or(origin.blocked).map(session))
                .collect(),
            Lookup::Holders | Lookup::Denials | Lookup::Ancestors => Vec::new(),
        }
    }

    fn judge(&self, record: &TargetRecord, index: &ContainmentIndex<'_>) -> ReconciledAccess {
        let origin = self.origin(record);
        let call = origin.allowed.or(origin.blocked);

        let mut containments = BTreeSet::new();
        let mut uncertain = BTreeSet::new();
        let subjects = self.subjects(record, &origin);
        for containment in subjects.iter().filter_map(|it| index.get(it)).flatten() {
            let began = containment.began_unix_ns;
            let ended = containment
                .release
                .as_ref()
                .map_or(u64::MAX, |it| it.committed_unix_ns);
            let has_unknown_end =
                containment.released_by_index != 0 && containment.release.is_none();

            let covers = began <= record.latest_ns()
                && record
                    .open_since_unix_ns
                    .map_or(record.unix_ns < ended, |since| since < began);
            let is_near = [began, ended]
                .iter()
                .any(|it| it.abs_diff(record.unix_ns) <= CLOCK_SKEW_NS);
            containments.extend(covers.then_some(containment.containment_id));
            uncertain.extend(
                (is_near || (covers && has_unknown_end)).then_some(containment.containment_id),
            );
        }

        let class = match call {
            _ if record.status == OutcomeStatus::Denied => AccessClass::Refused,
            None if origin.has_token => AccessClass::UnknownToken,
            None => AccessClass::NeverAsked,
            Some(_) if !containments.is_empty() => AccessClass::AfterContainment,
            Some(_) if origin.is_named => AccessClass::Confirmed,
            Some(_) if origin.blocked.is_some() => AccessClass::AfterDenial,
            Some(_) => AccessClass::BeyondCall,
        };

        let is_by_scope = origin.allowed.is_some_and(|it| it.has_shell_token);
        ReconciledAccess {
            record: TargetRecord {
                names_resource: record.names_resource && !is_by_scope,
                ..record.clone()
            },
            class,
            call: origin.allowed.map(|it| it.first_report),
            is_named: origin.is_named,
            call_session: call.map_or_else(String::new, |it| it.session.clone()),
            blocked: origin
                .blocked
                .and_then(|it| Some((it.first_report, it.block?, it.tool.clone()))),
            containments: containments.into_iter().collect(),
            uncertain: uncertain.into_iter().collect(),
        }
    }

    fn origin<'a>(&'a self, record: &'a TargetRecord) -> Origin<'a> {
        let chain = self.graph.chain(&record.credential);
        let Some(token) = chain.iter().find(|id| is_token_id(id)) else {
            let nearest = self.nearest_call(record, &chain);
            let allowed = nearest.filter(|it| it.block.is_none());
            let blocked = nearest.filter(|it| it.block.is_some());
            return Origin {
                chain,
                has_token: false,
                allowed,
                is_named: allowed.is_some(),
                blocked,
            };
        };

        let allowed = self.graph.call_of_token(token);
        let last_request = allowed.and_then(|call| {
            let session = (Dimension::Session, call.session.as_str());
            let mut earlier =
                self.graph
                    .calls_for(session, &record.resource, &(0..=record.latest_ns()));
            earlier.rfind(|it| it.is_about(record.verb))
        });

        // No prefix counts: the rules judged the named resource, not what lies below it. A call
        // that names operations itself is compared with them, and none covers a blocked one.
        let blocked = last_request.filter(|it| it.block.is_some());
        let is_named = allowed.is_some_and(|call| {
            let names_operations = call.resources.iter().any(|uri| uri.starts_with("api://"));
            let is_comparable = (record.names_resource && !call.has_shell_token)
                || blocked.is_some()
                || (names_operations && record.issued.is_none());
            call.permits(record.verb)
                && (!is_comparable || call.resources.contains(&record.resource))
        });

        let blocked = blocked.filter(|_| !is_named);
        Origin {
            chain,
            has_token: true,
            allowed,
            is_named,
            blocked,
        }
    }

    /// The last verdict before the access counts, so an earlier ALLOW does not hide what happened
    /// after a DENY.
    fn nearest_call(&self, record: &TargetRecord, chain: &[&str]) -> Option<&Call> {
        let latest_ns = record.latest_ns();
        let times = record.unix_ns.saturating_sub(self.within_ns)
            ..=record.unix_ns.saturating_add(CLOCK_SKEW_NS);

        holders(record, chain)
            .flat_map(|holder| self.graph.calls_for(holder, &record.resource, &times))
            .filter(|call| call.is_about(record.verb))
            .min_by_key(|call| {
                (
                    call.unix_ns > latest_ns,
                    call.unix_ns.abs_diff(latest_ns),
                    Reverse(call.index),
                )
            })
    }

    /// Returns everything whose containment covers a record.
    fn subjects<'a>(&'a self, record: &'a TargetRecord, origin: &Origin<'a>) -> Vec<Subject<'a>> {
        let call = origin.allowed.or(origin.blocked);
        let named = record.named_sessions.iter().filter(|_| !origin.has_token);
        let sessions = named
            .chain([&record.session])
            .chain(call.map(|it| &it.session));

        let mut subjects = vec![(TargetKind::Agent, record.agent.as_str())];
        subjects.extend(origin.chain.iter().map(|id| (TargetKind::Credential, *id)));
        subjects.extend(call.into_iter().flat_map(Call::subjects));
        subjects.extend(sessions.flat_map(|id| self.graph.subjects_of(id, record.latest_ns())));

        // A kill switch stops agents, and not the other users of a target.
        let is_of_agent = subjects
            .iter()
            .any(|(kind, id)| *kind == TargetKind::Agent && !id.is_empty());
        subjects.extend((is_of_agent || call.is_some()).then_some((TargetKind::Tenant, "")));
        subjects
    }
}

fn holders<'a>(
    record: &'a TargetRecord,
    chain: &[&'a str],
) -> impl Iterator<Item = (Dimension, &'a str)> {
    let sessions = record
        .named_sessions
        .iter()
        .map(|id| (Dimension::Session, id.as_str()));
    sessions.chain(chain.iter().map(|id| (Dimension::Credential, *id)))
}
