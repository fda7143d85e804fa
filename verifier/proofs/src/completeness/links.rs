//! What one event links its session to, and the keys under which that is listed.

use std::collections::BTreeSet;
use std::sync::Arc;

use proofline_proto::v1::{self, ActionVerb, Dimension, MemoryVerb, event::Body};

use crate::completeness::entry_keys::EntryKeys;
use crate::completeness::key::EntryKey;
use crate::entry::LogEntry;

/// The outcomes of a session's calls share a key for each run of this many positions in it.
const POSITION_BLOCK: u64 = 16;
/// For calls without a stated position, the run is of the log's entries.
const OUTCOME_BLOCK: u64 = 256;

/// A key that many events share.
pub(super) type Key = Arc<EntryKey>;

/// What a walk keeps of an event.
#[derive(Clone, Debug)]
pub(super) struct EventLinks {
    /// Its value is empty if the event has no session.
    pub(super) session: Key,
    pub(super) parent: Option<Key>,
    /// The session above its own according to the ledger, if it names none.
    pub(super) spawned_by: Option<Key>,
    /// The agent, the principals and the credential of its attribution.
    pub(super) identities: Vec<Key>,
    pub(super) instance: Option<Key>,
    pub(super) inherited: Option<Key>,
    pub(super) is_of_target: bool,
    /// The session that it spawns or hands off to.
    pub(super) next: Option<Key>,
    /// The credential that its body uses, issues or passes on.
    pub(super) credential: Option<Key>,
    /// The credential that it issues, or the token that it is granted.
    pub(super) issued: Option<Key>,
    pub(super) is_spawn: bool,
    /// Its tools, servers, resources and systems.
    pub(super) touched: Vec<Key>,
    /// The resources and stores that it may read, apart from a memory record.
    pub(super) reads: Vec<Key>,
    pub(super) writes: Vec<Key>,
    pub(super) record: Option<Box<RecordAccess>>,
    pub(super) call: Option<CallPart>,
}

/// A read or a write of one memory record.
#[derive(Clone, Debug)]
pub(super) struct RecordAccess {
    pub(super) key: Key,
    pub(super) is_write: bool,
    /// The ledger keeps history apart from live events.
    pub(super) is_history: bool,
    /// The entry and the session that wrote what it reads, if its decision states them.
    pub(super) writer: Option<(u64, Key)>,
}

#[derive(Clone, Debug)]
pub(super) enum CallPart {
    /// An intent, with the first report of its call.
    Report { first: u64, event_id: Vec<u8> },
    /// An outcome or a target's report whose decision states that first report.
    End { first: u64 },
    /// Any other outcome.
    UnmatchedEnd { intent_event_id: Vec<u8> },
}

/// Stores each key once.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyInterner(BTreeSet<Key>);

impl KeyInterner {
    fn share(&mut self, key: EntryKey) -> Key {
        if let Some(known) = self.0.get(&key) {
            return Arc::clone(known);
        }
        let key = Arc::new(key);
        self.0.insert(Arc::clone(&key));
        key
    }
}

/// Makes the keys of one tenant.
struct TenantKeys<'a> {
    tenant: &'a str,
    interner: &'a mut KeyInterner,
}

impl TenantKeys<'_> {
    fn any(&mut self, dimension: Dimension, value: &str) -> Key {
        self.interner.share(EntryKey {
            dimension,
            tenant_id: self.tenant.to_owned(),
            value: value.to_owned(),
        })
    }

    fn named(&mut self, dimension: Dimension, value: &str) -> Option<Key> {
        (!value.is_empty()).then(|| self.any(dimension, value))
    }

    fn credential(&mut self, credential: Option<&v1::Credential>) -> Option<Key> {
        self.named(Dimension::Credential, &credential?.credential_id)
    }
}

impl EventLinks {
    /// Returns `None` for an entry that is no event.
    pub(super) fn from_entry(entry: &LogEntry, interner: &mut KeyInterner) -> Option<Self> {
        let (event, decision) = entry.event.as_ref().zip(entry.decision.as_ref())?;
        let relations = decision.relations.as_ref();
        let session = event.session.as_ref();
        let agent = event.attribution.as_ref().and_then(|it| it.agent.as_ref());

        let EntryKeys {
            mut up, mut down, ..
        } = EntryKeys::from_entry(entry);
        up.retain(|key| key.dimension != Dimension::Session);
        down.retain(|key| !matches!(key.dimension, Dimension::Session | Dimension::Credential));
        let identities = up.into_iter().map(|key| interner.share(key)).collect();
        let touched = down.into_iter().map(|key| interner.share(key)).collect();

        let mut keys = TenantKeys {
            tenant: &event.tenant_id,
            interner,
        };
        let mut links = Self {
            session: keys.any(Dimension::Session, session.map_or("", |it| &it.session_id)),
            parent: session.and_then(|it| keys.named(Dimension::Session, &it.parent_session_id)),
            spawned_by: relations.and_then(|it| keys.named(Dimension::Session, &it.spawned_by)),
            identities,
            instance: agent.filter(|it| !it.instance_id.is_empty()).map(|it| {
                keys.any(
                    Dimension::Agent,
                    &format!("{}/{}", it.agent_id, it.instance_id),
                )
            }),
            inherited: keys.named(Dimension::Credential, &decision.credential_id),
            is_of_target: event.vantage() == v1::Vantage::TargetObserved,
            next: None,
            credential: None,
            issued: decision
                .granted_token()
                .and_then(|it| keys.named(Dimension::Credential, &it.token_id)),
            is_spawn: false,
            touched,
            reads: Vec::new(),
            writes: Vec::new(),
            record: None,
            call: CallPart::from_entry(entry),
        };

        match &event.body {
            Some(Body::SubAgentSpawned(spawned)) => {
                links.is_spawn = true;
                links.next = keys.named(Dimension::Session, &spawned.child_session_id);
                links.credential = keys.credential(spawned.child_credential.as_ref());
            }
            Some(Body::HandedOff(handoff)) => {
                links.next = keys.named(Dimension::Session, &handoff.to_session_id)
            }
            Some(Body::CredentialIssued(issued)) => {
                links.credential = keys.credential(issued.credential.as_ref());
                links.issued.clone_from(&links.credential);
            }
            Some(Body::CredentialUsed(used)) => {
                links.credential = keys.credential(used.credential.as_ref())
            }
            Some(Body::MemoryAccess(access)) if access.verb() != MemoryVerb::Delete => {
                let is_write = matches!(
                    access.verb(),
                    MemoryVerb::Create | MemoryVerb::Update | MemoryVerb::Upsert
                );
                let writer = relations.filter(|it| it.writer_index != 0).map(|it| {
                    (
                        it.writer_index,
                        keys.any(Dimension::Session, &it.writer_session_id),
                    )
                });
                let record = links
                    .touched
                    .iter()
                    .find(|key| key.dimension == Dimension::Resource)
                    .cloned();
                links.record = record.map(|key| {
                    Box::new(RecordAccess {
                        key,
                        is_write,
                        is_history: event.history,
                        writer,
                    })
                });

                // A search that names no record may return any of its store.
                let store = keys.named(Dimension::System, &access.store_id);
                if is_write {
                    links.writes.extend(store);
                } else if links.record.is_none() {
                    links.reads.extend(store);
                }
            }
            Some(Body::ActionIntent(intent)) => {
                let uris = intent
                    .resources
                    .iter()
                    .filter_map(|it| keys.named(Dimension::Resource, &it.uri));
                for key in uris {
                    links
                        .writes
                        .extend(may_write(intent).then(|| Arc::clone(&key)));
                    links.reads.extend(may_read(intent.verb()).then_some(key));
                }
            }
            _ => (),
        }

        for access in accesses(event) {
            let key = access
                .resource
                .as_ref()
                .and_then(|it| keys.named(Dimension::Resource, &it.uri));
            if access.verb() == ActionVerb::ResourceWrite {
                links.writes.extend(key);
            } else if may_read(access.verb()) {
                links.reads.extend(key);
            }
        }
        Some(links)
    }

    /// Returns whether the event ties its session to an agent, a principal or a credential.
    pub(super) fn acts_as(&self, identity: &Key) -> bool {
        self.identities
            .iter()
            .chain(&self.credential)
            .chain(&self.inherited)
            .any(|own| own == identity)
    }
}

impl CallPart {
    fn from_entry(entry: &LogEntry) -> Option<Self> {
        let event = entry.event.as_ref()?;
        let relations = entry.decision.as_ref()?.relations.as_ref();
        match (
            event.body.as_ref()?,
            relations.map_or(0, |it| it.call_index),
        ) {
            (Body::ActionIntent(_), _) => Some(Self::Report {
                first: entry.same_call_as().unwrap_or(entry.index).0,
                event_id: event.event_id.clone(),
            }),
            (Body::ActionOutcome(outcome), 0) => Some(Self::UnmatchedEnd {
                intent_event_id: outcome.intent_event_id.clone(),
            }),
            (_, 0) => None,
            (_, first) => Some(Self::End { first }),
        }
    }
}

/// Returns the keys of the dimension LINK that an entry carries.
pub fn link_keys(entry: &LogEntry) -> BTreeSet<EntryKey> {
    let relations = entry.decision.as_ref().and_then(|it| it.relations.as_ref());
    let links = EventLinks::from_entry(entry, &mut KeyInterner::default());
    let (Some(relations), Some(links), Some(event)) = (relations, links, &entry.event) else {
        return BTreeSet::new();
    };

    let own = Some(&links.session).filter(|key| !key.value.is_empty());
    let mut named = vec![
        ("inherited", links.inherited.as_ref()),
        ("session", links.next.as_ref()),
        ("issuer", links.issued.as_ref()),
    ];
    if relations.new_identity {
        named.extend([("session", own), ("session", links.parent.as_ref())]);
        named.extend(
            links
                .identities
                .iter()
                .map(|key| (link_name(key), Some(key))),
        );
    }
    if links.issued.is_some() {
        named.push(("session", own));
    } else {
        named.push(("credential", links.credential.as_ref()));
    }
    match &event.body {
        Some(Body::SubAgentSpawned(_) | Body::HandedOff(_) | Body::CredentialIssued(_)) => {
            named.push(("session", own))
        }
        Some(Body::MemoryAccess(_)) => named.push(("data", own)),
        Some(Body::ActionIntent(intent)) if may_write(intent) => named.push(("data", own)),
        Some(Body::ActionOutcome(_)) if relations.call_index == 0 => named.push(("unmatched", own)),
        _ => (),
    }
    if accesses(event)
        .iter()
        .any(|it| it.verb() == ActionVerb::ResourceWrite)
    {
        named.push(("data", own));
    }

    let mut keys: BTreeSet<_> = named
        .into_iter()
        .filter_map(|(name, key)| Some(link_key(name, key?)))
        .collect();
    let agent = links
        .identities
        .iter()
        .find(|key| relations.new_identity && key.dimension == Dimension::Agent);
    keys.extend(agent.and_then(|agent| {
        let (product, _) = agent
            .value
            .rsplit_once('~')
            .filter(|(product, _)| !product.is_empty())?;
        Some(link_key(
            "product",
            &EntryKey {
                value: product.to_owned(),
                ..EntryKey::clone(agent)
            },
        ))
    }));
    keys.extend((relations.call_index != 0).then(|| {
        outcomes_key(
            &links.session,
            relations.call_index,
            relations.call_position,
        )
    }));
    keys.extend(
        (relations.writer_index != 0)
            .then(|| readers_key(&event.tenant_id, relations.writer_index)),
    );
    keys
}

/// Returns the name of the links of an identity or a session.
pub(super) fn link_name(key: &EntryKey) -> &'static str {
    crate::completeness::key::dimension_name(key.dimension)
}

pub(super) fn link_key(name: &str, key: &EntryKey) -> EntryKey {
    EntryKey {
        dimension: Dimension::Link,
        tenant_id: key.tenant_id.clone(),
        value: format!("{name} {}", key.value),
    }
}

pub(super) fn outcomes_key(
    session: &EntryKey,
    first_report: u64,
    position: Option<u64>,
) -> EntryKey {
    let name = match position {
        Some(position) => format!("ends {}", position / POSITION_BLOCK),
        None => format!("outcomes {}", first_report / OUTCOME_BLOCK),
    };
    link_key(&name, session)
}

pub(super) fn readers_key(tenant: &str, write: u64) -> EntryKey {
    EntryKey {
        dimension: Dimension::Link,
        tenant_id: tenant.to_owned(),
        value: format!("readers {write}"),
    }
}

fn accesses(event: &v1::Event) -> &[v1::DataAccess] {
    match &event.body {
        Some(Body::DataAccess(access)) => std::slice::from_ref(access),
        Some(Body::ActionOutcome(outcome)) => &outcome.accesses,
        _ => &[],
    }
}

fn may_write(intent: &v1::ActionIntent) -> bool {
    let has_writing_tool = intent
        .tool
        .as_ref()
        .is_some_and(|tool| tool.tier() > v1::RiskTier::Read);
    !intent.resources.is_empty() && (intent.verb() == ActionVerb::ResourceWrite || has_writing_tool)
}

fn may_read(verb: ActionVerb) -> bool {
    !matches!(verb, ActionVerb::ResourceWrite | ActionVerb::ResourceDelete)
}
