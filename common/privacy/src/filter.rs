//! The event filter: removes secrets, user names and e-mail addresses from the strings of an event.

use std::borrow::Cow;

use proofline_proto::{
    content,
    v1::{self, event::Body},
};

use crate::{
    PseudonymKey, REDACTION_MARK, Redactor, address,
    fields::{self, Field},
    home,
    text::{leading, replace},
};

const ID_BYTES_MAX: usize = 256;
const OWNER_TAG: &str = "owner:";
const SUBJECT_REF: &str = "subject:";
/// A replacement can uncover another match, as when two addresses touch. Ordinary text is done
/// after one pass.
const PASSES_MAX: usize = 8;

/// Filters the strings of events under one key. Filtering twice gives the same result as filtering
/// once.
#[derive(Clone, Debug)]
pub struct EventFilter {
    redactor: Redactor,
    key: PseudonymKey,
}

impl EventFilter {
    /// Creates a filter. It redacts [strictly](Redactor::strict), because nothing in an event can
    /// be erased.
    pub fn new(redactor: &Redactor, key: PseudonymKey) -> Self {
        Self {
            redactor: redactor.strict(),
            key,
        }
    }

    /// Returns `false` if no string in an encoded event can need filtering.
    pub fn may_change(&self, encoded_event: &[u8]) -> bool {
        address::may_occur_in(encoded_event)
            || home::may_occur_in(encoded_event)
            || self.redactor.may_match(encoded_event)
    }

    /// Filters an event, and returns whether it changed. The names that the ledger keeps state for
    /// stay: see [`session_ids`], [`agent_ids`] and [`rename_initiator`].
    pub fn filter(&self, event: &mut v1::Event) -> bool {
        let mut is_changed = false;
        fields::visit(event, &mut |field, text| {
            if let Some(filtered) = self.field(field, text) {
                *text = filtered;
                is_changed = true;
            }
        });
        is_changed
    }

    /// Returns whether [`Self::filter_new_names`] would change an event, which does not depend on
    /// the key. The event stays as it is.
    pub fn would_change_names(&self, event: &mut v1::Event) -> bool {
        let would_change = |name: &str| self.field(Field::Id, name).is_some();
        let initiator = event.initiator();
        initiator.is_some_and(|it| would_change(&it.issuer) || would_change(&it.subject))
            || session_ids(event).any(|id| would_change(id))
            || agent_ids(event).any(|id| would_change(id))
    }

    /// Filters session ids, agent ids and the initiator, as for a ledger that knows none of them.
    pub fn filter_new_names(&self, event: &mut v1::Event) {
        session_ids(event).for_each(|id| *id = self.id(id).into_owned());
        agent_ids(event).for_each(|id| *id = self.id(id).into_owned());
        if let Some(initiator) = event
            .attribution
            .as_mut()
            .and_then(|attribution| attribution.initiator.as_mut())
        {
            initiator.issuer = self.id(&initiator.issuer).into_owned();
            if initiator.kind() != v1::PrincipalKind::Agent {
                initiator.subject = self.id(&initiator.subject).into_owned();
            }
        }
    }

    /// Returns whether [`Self::filter`] would change an event, which does not depend on the key.
    /// The event stays as it is.
    pub fn would_change(&self, event: &mut v1::Event) -> bool {
        let mut would_change = false;
        fields::visit(event, &mut |field, text| {
            would_change = would_change || self.field(field, text).is_some()
        });
        would_change
    }

    /// Filters a text, such as a URI.
    pub fn text<'t>(&self, text: &'t str) -> Cow<'t, str> {
        self.passes(text, Field::Text)
    }

    /// Filters an id. Ids that hold different secrets stay different, and a valid id stays valid.
    pub fn id<'t>(&self, id: &'t str) -> Cow<'t, str> {
        let filtered = self.passes(id, Field::Id);
        if filtered.len() <= ID_BYTES_MAX || id.len() > ID_BYTES_MAX {
            return filtered;
        }
        let start: String = leading(&filtered, |character| character.is_ascii_alphabetic())
            .chars()
            .take(16)
            .collect();
        Cow::Owned(format!(
            "{start}#{}",
            hex::encode(self.key.hash::<16>("\0id", &filtered))
        ))
    }

    /// Returns the text as relays of release 0.2 wrote it for telemetry: only addresses are
    /// replaced, and their case matters.
    pub fn case_sensitive<'t>(&self, text: &'t str) -> Cow<'t, str> {
        replace_addresses(text, |address| self.key.subject("", address))
    }

    fn field(&self, field: Field, text: &str) -> Option<String> {
        if text.len() < 3 {
            return None;
        }
        let filtered = match field {
            Field::Text => self.text(text),
            Field::Id => self.id(text),
            Field::Tag | Field::KeyRef => {
                match map_subjects(field, text, |subject| self.id(subject).into_owned()) {
                    Some(mapped) => Cow::Owned(mapped),
                    None => self.text(text),
                }
            }
        };
        (filtered != text).then(|| filtered.into_owned())
    }

    fn passes<'t>(&self, text: &'t str, field: Field) -> Cow<'t, str> {
        let mut text = Cow::Borrowed(text);
        for _ in 0..PASSES_MAX {
            let Some(filtered) = self.pass(&text, field) else {
                break;
            };
            text = Cow::Owned(filtered);
        }
        text
    }

    fn pass(&self, text: &str, field: Field) -> Option<String> {
        let redacted = self.redactor.redact_with(text, |kind, secret| match field {
            Field::Id => format!(
                "{REDACTION_MARK}{kind}-{}]",
                hex::encode(self.key.hash::<8>("\0secret", secret))
            ),
            Field::Text | Field::Tag | Field::KeyRef => format!("{REDACTION_MARK}{kind}]"),
        });
        let names = home::ranges(&redacted).into_iter().filter_map(|range| {
            let hash = self.key.hash::<6>("\0home", redacted.get(range.clone())?);
            Some((
                range,
                format!("{}{}", home::PSEUDONYM_PREFIX, hex::encode(hash)),
            ))
        });
        let without_names = replace(&redacted, names);
        let filtered = replace_addresses(&without_names, |address| self.key.address(address));
        (filtered != text).then(|| filtered.into_owned())
    }
}

/// Returns every session id in an event: its own first, if it has one.
pub fn session_ids(event: &mut v1::Event) -> impl Iterator<Item = &mut String> {
    let other = match &mut event.body {
        Some(Body::SubAgentSpawned(spawn)) => Some(&mut spawn.child_session_id),
        Some(Body::HandedOff(handoff)) => Some(&mut handoff.to_session_id),
        _ => None,
    };
    event
        .session
        .iter_mut()
        .flat_map(|session| [&mut session.session_id, &mut session.parent_session_id])
        .chain(other)
}

/// Returns every agent id in an event. The name of its agent counts as one if it repeats the id.
pub fn agent_ids(event: &mut v1::Event) -> impl Iterator<Item = &mut String> {
    let mut ids = Vec::new();
    let mut principals = Vec::new();
    if let Some(attribution) = &mut event.attribution {
        if let Some(agent) = &mut attribution.agent {
            ids.extend((agent.name == agent.agent_id).then_some(&mut agent.name));
            ids.push(&mut agent.agent_id);
        }
        principals.push(&mut attribution.initiator);
        for hop in &mut attribution.delegation {
            principals.extend([&mut hop.from, &mut hop.to]);
        }
    }

    match &mut event.body {
        Some(Body::SubAgentSpawned(spawn)) => ids.push(&mut spawn.child_agent_id),
        Some(Body::HandedOff(handoff)) => principals.push(&mut handoff.to),
        Some(Body::ApprovalRequested(request)) => principals.push(&mut request.requester),
        Some(Body::ApprovalResolved(resolution)) => principals.push(&mut resolution.approver),
        Some(Body::IdentityLinked(link)) => {
            principals.extend([&mut link.principal, &mut link.linked]);
        }
        _ => (),
    }

    let agents = principals
        .into_iter()
        .flatten()
        .filter(|principal| principal.kind() == v1::PrincipalKind::Agent);
    ids.into_iter()
        .chain(agents.map(|agent| &mut agent.subject))
}

/// Returns the ids of credentials, MCP servers and the agent's instance in an event. Containments
/// and holds can name them, although [`EventFilter::filter`] renames them.
pub fn shared_ids(event: &mut v1::Event) -> Vec<(v1::TargetKind, &mut String)> {
    use v1::TargetKind::{AgentInstance, Credential, Server};

    let mut ids = Vec::new();
    let mut credentials = Vec::new();
    if let Some(attribution) = &mut event.attribution {
        let agent = attribution.agent.as_mut();
        ids.extend(agent.map(|agent| (AgentInstance, &mut agent.instance_id)));
        credentials.push(&mut attribution.credential);
    }

    match &mut event.body {
        Some(Body::ActionIntent(intent)) => {
            let tool = intent.tool.as_mut();
            ids.extend(tool.map(|tool| (Server, &mut tool.server_id)));
        }
        Some(Body::McpConnected(server)) => ids.push((Server, &mut server.server_id)),
        Some(Body::ToolDefined(tool)) => ids.push((Server, &mut tool.server_id)),
        Some(Body::SubAgentSpawned(spawn)) => credentials.push(&mut spawn.child_credential),
        Some(Body::CredentialIssued(issued)) => credentials.push(&mut issued.credential),
        Some(Body::CredentialUsed(used)) => credentials.push(&mut used.credential),
        Some(Body::CredentialRevoked(revoked)) => {
            ids.push((Credential, &mut revoked.credential_id));
        }
        _ => (),
    }

    let credentials = credentials.into_iter().flatten();
    ids.extend(credentials.map(|credential| (Credential, &mut credential.credential_id)));
    ids.retain(|(_, id)| !id.is_empty());
    ids
}

/// Replaces one agent id wherever an event has it.
pub fn rename_agents(event: &mut v1::Event, given: &str, spelling: &str) {
    for id in agent_ids(event).filter(|id| *id == given) {
        spelling.clone_into(id);
    }
}

/// Sets the initiator's subject. Owners that are spelled `filtered` get the same subject, so that
/// the initiator still owns what is theirs.
pub fn rename_initiator(event: &mut v1::Event, filtered: &str, subject: &str) {
    if let Some(initiator) = event
        .attribution
        .as_mut()
        .and_then(|attribution| attribution.initiator.as_mut())
    {
        subject.clone_into(&mut initiator.subject);
    }
    if filtered != subject {
        fields::visit(event, &mut |field, text| {
            if let Some(renamed) = map_subjects(field, text, |owner| {
                if owner == filtered { subject } else { owner }.to_owned()
            }) {
                *text = renamed;
            }
        });
    }
}

/// Maps the subjects in a tag or a `key_ref`. Returns `None` if it names none.
fn map_subjects(field: Field, text: &str, map: impl Fn(&str) -> String) -> Option<String> {
    match field {
        Field::Tag => Some(format!("{OWNER_TAG}{}", map(text.strip_prefix(OWNER_TAG)?))),
        Field::KeyRef => {
            if let Some((issuer, subject)) = text
                .strip_prefix(SUBJECT_REF)
                .and_then(|named| named.split_once(' '))
            {
                return Some(format!("{SUBJECT_REF}{} {}", map(issuer), map(subject)));
            }
            let commitment = v1::Commitment {
                key_ref: text.to_owned(),
                ..Default::default()
            };
            let owners: Vec<String> = content::owners(&commitment)
                .map(|owner| map(&owner))
                .collect();
            (!owners.is_empty()).then(|| content::owners_ref(owners.iter().map(String::as_str)))
        }
        Field::Text | Field::Id => None,
    }
}

pub(crate) fn replace_addresses(text: &str, pseudonym: impl Fn(&str) -> String) -> Cow<'_, str> {
    let replacements = address::ranges(text).filter_map(|range| {
        let address = text
            .get(range.clone())?
            .replace("%40", "@")
            .replace("%27", "'")
            .replace("%2B", "+")
            .replace("%2b", "+");
        Some((range, pseudonym(&address)))
    });
    replace(text, replacements)
}
