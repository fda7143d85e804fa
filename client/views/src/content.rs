//! Prompts, arguments and results: read as one recorded access, and linked to each other.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proofline_client::{
    AUTOMATIC_PROMPT, ContentItem, ErrorKind, OperationError as _, PayloadError, PayloadState,
    SessionName,
};
use proofline_proto::{
    content::ContentKind,
    v1::{self, event::Body},
};
use proofline_verifier::{
    LogEntry,
    describe::{self as words, ContentText},
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    action::event_body,
    connection::Connection,
    entry::{happened, session_of},
    json::Decimal,
    names,
};

const KINDS: [ContentKind; 3] = [
    ContentKind::Prompt,
    ContentKind::Arguments,
    ContentKind::Result,
];
/// How many ancestors of a sub-agent's session are searched for its prompt.
const ANCESTORS_MAX: usize = 4;

/// A prompt, the arguments of a call, or the beginning of its result.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Content {
    /// The entry that commits to it.
    pub index: Decimal,
    /// `prompt`, `arguments` or `result`.
    pub kind: &'static str,
    /// `stored`, `erased`, `expired`, `dropped`, `never_stored` or `unavailable`.
    pub state: &'static str,
    /// The text exactly as it is stored, verified against the entry's commitment.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    /// The size of the original, if only its beginning is stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Decimal")]
    cut_from_bytes: Option<Decimal>,
    /// For arguments: the entry of the prompt that led to the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Decimal")]
    pub prompt_index: Option<Decimal>,
    /// For a prompt: a program sent it, as with a sub-agent's report or a scheduled turn.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(default)]
    pub automatic: bool,
    /// The text for people, or why there is none.
    #[serde(skip)]
    pub shown: Result<ContentText, String>,
}

impl Content {
    fn new(item: ContentItem, event: Option<&v1::Event>, prompt_index: Option<u64>) -> Self {
        let body = event.and_then(|event| event.body.as_ref());
        let automatic = matches!(body, Some(Body::IntentDeclared(declared)) if declared.template == AUTOMATIC_PROMPT);
        let intent = if matches!(body, Some(Body::ActionIntent(_))) {
            event.and_then(ContentText::intent_of)
        } else {
            None
        };

        let text = if let PayloadState::Given { content, .. } = &item.state {
            Some(String::from_utf8_lossy(content).into_owned())
        } else {
            None
        };
        let (state, shown) = match item.state {
            PayloadState::Given { content, .. } => {
                ("stored", Ok(ContentText::new(item.kind, intent, &content)))
            }
            PayloadState::Erased { by } => ("erased", Err(format!("erased by entry {by}"))),
            PayloadState::Expired => (
                "expired",
                Err("expired: older than the tenant's retention".to_owned()),
            ),
            PayloadState::Dropped(dropped) => ("dropped", Err(words::dropped(dropped))),
            PayloadState::NeverUploaded => (
                "never_stored",
                Err("never stored, or still on its way".to_owned()),
            ),
            PayloadState::Unavailable(refusal) => {
                ("unavailable", Err(format!("unavailable now: {refusal}")))
            }
        };

        let kind = match item.kind {
            ContentKind::Prompt => "prompt",
            ContentKind::Arguments => "arguments",
            ContentKind::Result => "result",
        };
        let cut_from_bytes = shown
            .as_ref()
            .ok()
            .and_then(|shown| shown.cut_from_bytes)
            .map(Decimal);

        Self {
            index: item.index.into(),
            kind,
            state,
            text,
            cut_from_bytes,
            prompt_index: prompt_index.map(Decimal),
            automatic,
            shown,
        }
    }

    /// Names it for people: `prompt`, `automatic prompt`, `command`, `arguments` or `result`.
    pub fn label(&self) -> &'static str {
        match &self.shown {
            _ if self.automatic => "automatic prompt",
            Ok(text) if text.is_command => "command",
            Ok(_) | Err(_) => self.kind,
        }
    }

    pub fn is_prompt(&self) -> bool {
        self.kind == "prompt"
    }

    pub fn was_never_stored(&self) -> bool {
        self.state == "never_stored"
    }
}

/// Content in the order of its entries.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(transparent)]
pub struct ContentList(pub Vec<Content>);

impl ContentList {
    /// Returns the content of an entry.
    pub fn get(&self, index: u64) -> Option<&Content> {
        self.0
            .get(self.0.partition_point(|content| content.index.0 < index))
            .filter(|content| content.index.0 == index)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns whether an entry commits to a prompt, arguments or a result.
pub fn has_content(entry: &LogEntry) -> bool {
    entry.event.as_ref().is_some_and(|event| {
        event
            .payloads
            .iter()
            .any(|payload| ContentKind::from_event(event, payload).is_some())
    })
}

/// Links the calls of one session to their prompts.
#[derive(Debug, Default)]
pub struct Prompts {
    entries: BTreeMap<u64, LogEntry>,
    by_event_id: BTreeMap<Vec<u8>, u64>,
}

impl Prompts {
    /// Collects the prompts among a session's entries, and fetches those that `calls` name in an
    /// ancestor's session.
    pub async fn load(
        session: &[LogEntry],
        calls: &[LogEntry],
        connection: &Connection,
    ) -> Result<Self> {
        let mut prompts = Self::default();
        session
            .iter()
            .filter(|entry| has_content(entry))
            .for_each(|entry| prompts.add(entry));

        let own: BTreeSet<&[u8]> = session
            .iter()
            .filter_map(|entry| Some(entry.event.as_ref()?.event_id.as_slice()))
            .collect();
        let mut wanted: BTreeSet<&[u8]> = calls
            .iter()
            .filter_map(cause)
            .filter(|id| !own.contains(id))
            .collect();

        let mut parent = session
            .iter()
            .filter_map(|entry| entry.event.as_ref())
            .find_map(|event| {
                let parent_id = &event.session.as_ref()?.parent_session_id;
                (!parent_id.is_empty()).then(|| SessionName {
                    tenant_id: event.tenant_id.clone(),
                    session_id: parent_id.clone(),
                })
            });
        for _ in 0..ANCESTORS_MAX {
            let Some(name) = parent.take() else {
                break;
            };
            if name.session_id.is_empty() || wanted.is_empty() {
                break;
            }

            let fetched = connection.client.session(&name).await;
            let ancestor = match fetched.map_err(anyhow::Error::from) {
                Err(error) if crate::error::is_unknown_session(&error) => break,
                found => found?,
            };

            for member in &ancestor.members {
                let entry = LogEntry::parse(&member.entry)?;
                if entry
                    .event
                    .as_ref()
                    .is_some_and(|event| wanted.remove(event.event_id.as_slice()))
                {
                    prompts.add(&entry);
                }
            }

            parent = Some(SessionName {
                session_id: ancestor.summary.parent_session_id,
                ..name
            });
        }

        Ok(prompts)
    }

    /// Returns the prompt that a call names, or else the last one before it in its session.
    /// Telemetry may report a prompt after its calls, so the collector's clock decides before the
    /// order in the log.
    pub fn for_call(&self, call: &LogEntry) -> Option<&LogEntry> {
        let named = cause(call).and_then(|id| self.entries.get(self.by_event_id.get(id)?));
        let own = || {
            self.entries
                .values()
                .filter(|prompt| session_of(prompt) == session_of(call))
        };
        let time = |entry: &LogEntry| (happened(entry), entry.index);
        let by_time = || {
            own()
                .filter(|prompt| time(prompt) < time(call))
                .max_by_key(|prompt| time(prompt))
        };

        named
            .or_else(by_time)
            .or_else(|| own().rfind(|prompt| prompt.index < call.index))
    }

    fn add(&mut self, entry: &LogEntry) {
        if let Some(event) = entry
            .event
            .as_ref()
            .filter(|event| matches!(event.body, Some(Body::IntentDeclared(_))))
        {
            self.by_event_id
                .insert(event.event_id.clone(), entry.index.0);
            self.entries.insert(entry.index.0, entry.clone());
        }
    }
}

fn cause(entry: &LogEntry) -> Option<&[u8]> {
    let event = entry
        .event
        .as_ref()
        .filter(|event| matches!(event.body, Some(Body::ActionIntent(_))))?;
    Some(event.session.as_ref()?.parent_event_id.as_slice()).filter(|id| !id.is_empty())
}

/// Reads the content of some entries, and the prompts that led to the calls among them. The log
/// records one access. Returns `None` if the caller lacks the role for payloads.
pub async fn read(
    entries: &[LogEntry],
    prompts: &Prompts,
    purpose: &str,
    connection: &Connection,
) -> Result<Option<ContentList>> {
    let is_call = |entry: &&LogEntry| matches!(event_body(entry), Some(Body::ActionIntent(_)));
    let linked_prompts = entries
        .iter()
        .filter(is_call)
        .filter_map(|call| prompts.for_call(call));
    let all: BTreeMap<_, _> = entries
        .iter()
        .chain(linked_prompts)
        .map(|entry| (entry.index, entry))
        .collect();

    let tenant = entries
        .iter()
        .find_map(|entry| Some(entry.event.as_ref()?.tenant_id.as_str()))
        .unwrap_or_default();
    let purpose = names::free_text(tenant, purpose, connection);
    let mut items = match connection
        .client
        .read_content(all.values().copied(), &KINDS, &purpose)
        .await
    {
        Err(error) if error.kind() == ErrorKind::Denied => return Ok(None),
        read => read?,
    };
    fill_from_duplicates(&mut items);

    let content = |item: ContentItem| {
        let entry = all.get(&item.index).copied();
        let prompt = entry
            .filter(is_call)
            .and_then(|call| prompts.for_call(call));
        Content::new(
            item,
            entry.and_then(|entry| entry.event.as_ref()),
            prompt.map(|prompt| prompt.index.0),
        )
    };
    Ok(Some(ContentList(items.into_iter().map(content).collect())))
}

/// Gives content that was not stored the state of an item with the same digest that was. The retry
/// of an approved call has the same arguments, which may be stored only once.
fn fill_from_duplicates(items: &mut [ContentItem]) {
    let stored: BTreeMap<_, _> = items
        .iter()
        .enumerate()
        .filter(|(_, item)| matches!(item.state, PayloadState::Given { .. }))
        .map(|(position, item)| (item.commitment.digest.clone(), position))
        .collect();

    for position in 0..items.len() {
        let state = items
            .get(position)
            .filter(|item| {
                matches!(
                    item.state,
                    PayloadState::NeverUploaded | PayloadState::Dropped(_)
                )
            })
            .and_then(|item| items.get(*stored.get(&item.commitment.digest)?))
            .map(|duplicate| duplicate.state.clone());
        if let Some(state) = state
            && let Some(item) = items.get_mut(position)
        {
            item.state = state;
        }
    }
}

/// Like [`read`], for output that is useful without content: if the nodes cannot give it, this
/// warns and returns none. Content that contradicts its commitment is still an error.
pub async fn read_if_possible(
    entries: &[LogEntry],
    prompts: &Prompts,
    purpose: &str,
    connection: &Connection,
) -> Result<ContentList> {
    match read(entries, prompts, purpose, &connection.with_short_timeout()).await {
        Err(error) if matches!(error.downcast_ref(), Some(PayloadError::Call(_))) => {
            connection.warn(&format!(
                "prompts, arguments and results are not shown: {error}"
            ));
            Ok(ContentList::default())
        }
        read => Ok(read?.unwrap_or_default()),
    }
}
