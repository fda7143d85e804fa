//! The identity graph: from a credential to the call that was granted it, and on to the sessions,
//! agents and people above that call.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use proofline_proofs::LogEntry;
use proofline_proto::relayed::{SHELL_READ, instance_of_product, product_of, requests_shell_token};
use proofline_proto::v1::CallEffect::{Destroy, Discard};
use proofline_proto::v1::{self, ActionVerb, Dimension, TargetKind, Vantage, event::Body};

use super::record::{is_token_id, observed_ns};
use crate::model::call;

/// What a containment can name.
pub(super) type Subject<'a> = (TargetKind, &'a str);

/// A session or a credential, and the URI of a resource.
type CallKey = (Dimension, String, String);

#[derive(Clone, Debug, Default)]
pub(super) struct IdentityGraph {
    calls: BTreeMap<u64, Call>,
    /// The time and the entry of the calls that name a resource.
    by_resource: BTreeMap<CallKey, BTreeSet<(u64, u64)>>,
    /// The first entry that was granted each access token.
    tokens: BTreeMap<String, u64>,
    /// The credentials that were exchanged for each credential.
    parents: BTreeMap<String, BTreeSet<String>>,
    sessions: BTreeMap<String, Session>,
    pub(super) trusts_older_shell_calls: bool,
}

/// One report of a call.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) index: u64,
    pub(super) first_report: u64,
    pub(super) unix_ns: u64,
    pub(super) session: String,
    pub(super) tool: String,
    pub(super) resources: Vec<String>,
    pub(super) verb: ActionVerb,
    /// It is a shell call, which names no resource of a target. Only its token's scope says what it
    /// may do.
    pub(super) has_shell_token: bool,
    /// Its verdict, if that denied or held it.
    pub(super) block: Option<v1::Verdict>,
    subjects: Vec<(TargetKind, String)>,
}

#[derive(Clone, Debug, Default)]
struct Session {
    parents: BTreeSet<String>,
    /// Who it acted as, and since when. Only credentials and instances change.
    identities: BTreeMap<(TargetKind, String), u64>,
}

impl IdentityGraph {
    pub(super) fn add(&mut self, entry: &LogEntry) {
        let Some(event) = &entry.event else { return };
        let is_of_issuer = matches!(
            event.vantage(),
            Vantage::TargetObserved | Vantage::IdpObserved
        );

        match &event.body {
            Some(Body::ActionIntent(intent)) if !call::is_self_test(entry) => {
                self.add_call(entry, intent)
            }
            Some(Body::CredentialIssued(issued)) if is_of_issuer => {
                let shown = event.credential();
                if let Some((child, parent)) = issued.credential.as_ref().zip(shown) {
                    let parents = self.parents.entry(child.credential_id.clone()).or_default();
                    parents.insert(parent.credential_id.clone());
                }
            }
            _ => (),
        }

        if call::is_mismatch(entry) {
            return;
        }

        if let Some(own) = &event.session {
            let session = self.sessions.entry(own.session_id.clone()).or_default();
            let above = call::relations(entry).map(|it| [&it.spawned_by, &it.handed_off_by]);
            let parents = above.into_iter().flatten().chain([&own.parent_session_id]);
            session
                .parents
                .extend(parents.filter(|id| !id.is_empty()).cloned());

            for identity in identities(entry) {
                let since = match identity.0 {
                    TargetKind::Credential | TargetKind::AgentInstance => observed_ns(entry),
                    _ => 0,
                };
                let earliest = session.identities.entry(identity).or_insert(since);
                *earliest = since.min(*earliest);
            }
        }

        if let Some(Body::SubAgentSpawned(spawned)) = &event.body {
            let child = self
                .sessions
                .entry(spawned.child_session_id.clone())
                .or_default();
            child.parents.insert(call::session_id(entry).to_owned());
        }
    }

    /// Returns a credential and those that it derives from, the nearest first. An access token
    /// derives from none.
    pub(super) fn chain<'a>(&'a self, credential: &'a str) -> Vec<&'a str> {
        ancestry(credential, |id| {
            self.parents.get(id).filter(|_| !is_token_id(id))
        })
    }

    pub(super) fn call_of_token(&self, id: &str) -> Option<&Call> {
        self.calls.get(self.tokens.get(id)?)
    }

    /// Returns the calls of a session or a credential that name a resource, the oldest first.
    pub(super) fn calls_for(
        &self,
        (dimension, id): (Dimension, &str),
        uri: &str,
        times: &RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = &Call> + use<'_> {
        let list = self
            .by_resource
            .get(&(dimension, id.to_owned(), uri.to_owned()));
        let within = list.map(|it| it.range((*times.start(), 0)..=(*times.end(), u64::MAX)));
        within
            .into_iter()
            .flatten()
            .filter_map(|(_, index)| self.calls.get(index))
    }

    /// Returns everything whose containment covers a session at a time.
    pub(super) fn subjects_of<'a>(&'a self, session: &'a str, unix_ns: u64) -> Vec<Subject<'a>> {
        let mut subjects = Vec::new();
        for id in ancestry(session, |id| self.sessions.get(id).map(|it| &it.parents)) {
            let identities = self
                .sessions
                .get(id)
                .into_iter()
                .flat_map(|it| &it.identities);
            let used = identities.filter(|(_, since)| **since <= unix_ns);

            subjects.push((TargetKind::Session, id));
            subjects.extend(used.map(|((kind, id), _)| (*kind, id.as_str())));
        }
        subjects
    }

    fn add_call(&mut self, entry: &LogEntry, intent: &v1::ActionIntent) {
        let tool = intent.tool.as_ref();
        let shell_token = entry.event.as_ref().filter(|it| requests_shell_token(it));
        let only_reads = match shell_token.and_then(|it| it.correlation.as_ref()) {
            Some(correlation) => correlation.protocol == SHELL_READ,
            None => tool.is_some_and(|it| it.tier() == v1::RiskTier::Read),
        };
        let uris = intent.resources.iter().map(|it| it.uri.clone());
        let mut subjects = identities(entry);
        subjects.extend(tool.map(|it| (TargetKind::Server, it.server_id.clone())));

        let mut steps = intent.outline.iter().flat_map(|it| &it.steps);
        let may_delete = steps.any(|it| matches!(it.effect(), Discard | Destroy))
            || (self.trusts_older_shell_calls && !is_of_version_7(entry));

        let call = Call {
            index: entry.index.0,
            first_report: call::first_report(entry),
            unix_ns: observed_ns(entry),
            session: call::session_id(entry).to_owned(),
            tool: call::tool_name(intent).to_owned(),
            resources: uris.filter(|uri| !uri.is_empty()).collect(),
            verb: match shell_token {
                _ if only_reads => ActionVerb::ResourceRead,
                Some(_) if may_delete => ActionVerb::CodeExecution,
                Some(_) => ActionVerb::ResourceWrite,
                None => intent.verb(),
            },
            has_shell_token: shell_token.is_some(),
            block: call::is_blocked(entry).then(|| call::verdict(entry)),
            subjects,
        };

        let credentials = call::credentials(entry).map(|id| (Dimension::Credential, id));
        for (dimension, id) in credentials.chain([(Dimension::Session, call.session.as_str())]) {
            for uri in call.resources.iter().filter(|_| !id.is_empty()) {
                let list = self
                    .by_resource
                    .entry((dimension, id.to_owned(), uri.clone()));
                list.or_default().insert((call.unix_ns, call.index));
            }
        }

        if let Some((grant, _)) = call::token(entry) {
            let first = self
                .tokens
                .entry(grant.token_id.clone())
                .or_insert(call.index);
            *first = call.index.min(*first);
        }
        self.calls.insert(call.index, call);
    }
}

impl Call {
    pub(super) fn subjects(&self) -> impl Iterator<Item = Subject<'_>> {
        self.subjects.iter().map(|(kind, id)| (*kind, id.as_str()))
    }

    /// Any call may read what it names. A write is no deletion, and a deletion no write.
    pub(super) fn permits(&self, verb: ActionVerb) -> bool {
        use ActionVerb::{ResourceDelete, ResourceRead, ResourceWrite};

        !matches!(
            (self.verb, verb),
            (ResourceRead | ResourceDelete, ResourceWrite)
                | (ResourceRead | ResourceWrite, ResourceDelete)
        )
    }

    /// Like [`Self::permits`], but a blocked change says nothing about a read.
    pub(super) fn is_about(&self, verb: ActionVerb) -> bool {
        let changes = matches!(
            self.verb,
            ActionVerb::ResourceWrite | ActionVerb::ResourceDelete
        );
        self.permits(verb) && !(self.block.is_some() && changes && verb == ActionVerb::ResourceRead)
    }
}

/// Returns an id and all above it, each once.
fn ancestry<'a>(
    start: &'a str,
    parents: impl Fn(&str) -> Option<&'a BTreeSet<String>>,
) -> Vec<&'a str> {
    let mut found = Vec::from_iter(Some(start).filter(|id| !id.is_empty()));
    let mut seen = BTreeSet::from([start, ""]);

    let mut position = 0;
    while let Some(id) = found.get(position) {
        let above = parents(id).into_iter().flatten().map(String::as_str);
        found.extend(above.filter(|id| seen.insert(id)));
        position += 1;
    }
    found
}

/// From that apply version on, every request names its tool maps.
fn is_of_version_7(entry: &LogEntry) -> bool {
    let event = entry.event.as_ref();
    event.is_some_and(|it| !it.tool_maps_digest.is_empty())
}

fn identities(entry: &LogEntry) -> Vec<(TargetKind, String)> {
    let attribution = entry.event.as_ref().and_then(|it| it.attribution.as_ref());
    let person = attribution.and_then(|it| it.initiator.as_ref());
    let agent = attribution.and_then(|it| it.agent.as_ref());
    let instance = agent.filter(|it| !it.instance_id.is_empty());
    // Products came with the same apply version as relations.
    let product = product_of(entry.agent_id()).filter(|_| call::relations(entry).is_some());

    let instance = instance.map(|it| format!("{}/{}", it.agent_id, it.instance_id));
    let of_product = instance.as_deref().filter(|_| is_of_version_7(entry));
    let of_product = of_product.and_then(|it| instance_of_product(it, entry.agent_id()));

    let named = [
        (TargetKind::Person, person.map(v1::Principal::key)),
        (TargetKind::Agent, agent.map(|it| it.agent_id.clone())),
        (TargetKind::Agent, product.map(str::to_owned)),
        (TargetKind::AgentInstance, instance),
        (TargetKind::AgentInstance, of_product),
        (
            TargetKind::Credential,
            entry.credential_id().map(str::to_owned),
        ),
    ];
    named
        .into_iter()
        .filter_map(|(kind, id)| Some((kind, id?)))
        .collect()
}
