//! Selects the entries that explain a sampled action, a gap or a blocked call that ran. All are of
//! the same tenant, and nothing proves that the selection is whole.

use proofline_proto::{logs::log_of, v1};
use v1::command::Action;
use v1::entry_core::Body;
use v1::event::Body as EventBody;
use v1::{Dimension, FindingKind};

use crate::crypto::hash::map_key;
use crate::ids::TreeSize;
use crate::index::entry_keys::ParsedEntry;
use crate::model::outcome::has_run;
use crate::reads::completeness::list::KeyList;
use crate::storage::store::{Store, StoreFault};

/// Entries of a session that are searched in each direction.
const SEARCHED_MAX: u64 = 5_000;
/// Entries that are still searched after an outcome, for another report of the call.
const SEARCHED_AFTER_OUTCOME: usize = 16;
/// Entries that are searched for the outcome of a blocked call, where no list has those.
const SEARCHED_AFTER_BLOCK: usize = 64;
/// Ancestors that are searched for the prompt of a sub-agent.
const ANCESTORS_MAX: usize = 8;

/// Returns an action with its prompt, the start of its session, its credential, its approval, its
/// other reports and its outcomes.
pub(super) fn action_chain(
    store: &impl Store,
    index: u64,
    size: TreeSize,
) -> Result<Vec<u64>, StoreFault> {
    let mut chain = vec![index];
    let ParsedEntry {
        core,
        event: Some(action),
    } = ParsedEntry::read(store, index)?
    else {
        return Ok(chain);
    };
    let Some(own) = &action.session else {
        return Ok(chain);
    };

    let decision = core.decision.unwrap_or_default();
    let named = action
        .attribution
        .as_ref()
        .and_then(|attribution| attribution.credential.as_ref())
        .map(|credential| &credential.credential_id);
    let mut wanted = Causes {
        prompt_id: &own.parent_event_id,
        has_prompt: false,
        credential: named
            .into_iter()
            .chain([&decision.credential_id])
            .find(|id| !id.is_empty())
            .map(String::as_str),
        is_approved: decision.is_confirmed()
            || decision
                .findings
                .iter()
                .any(|finding| finding.kind() == FindingKind::Approved),
        request: None,
        action: &action,
    };

    let mut session = own.session_id.clone();
    for _ in 0..=ANCESTORS_MAX {
        let mut list = KeyList::open(
            store,
            map_key(Dimension::Session, &action.tenant_id, &session),
        )?;
        let at = list.position_of(index)?;
        if session == own.session_id {
            chain.extend(effects(store, &mut list, at, index, &action, &decision)?);
        }

        // The session's first event shows its start, and names the parent to search next.
        let mut parent = String::new();
        for position in 0..at.min(SEARCHED_MAX) {
            let entry = ParsedEntry::read(store, list.index(position)?)?;
            if let Some(first) = entry
                .event
                .and_then(|event| event.session)
                .filter(|named| named.session_id == session)
            {
                chain.push(entry.core.index);
                parent = first.parent_session_id;
                break;
            }
        }

        chain.extend(wanted.search(store, &mut list, at)?);
        session = if session == own.session_id && parent.is_empty() {
            own.parent_session_id.clone()
        } else {
            parent
        };
        if wanted.has_prompt || session.is_empty() {
            break;
        }
    }

    chain.retain(|index| *index < size.0);
    Ok(chain)
}

/// What is still sought before an action.
struct Causes<'a> {
    action: &'a v1::Event,
    /// The event that the action names as its cause; empty if it names none.
    prompt_id: &'a [u8],
    has_prompt: bool,
    credential: Option<&'a str>,
    is_approved: bool,
    /// The digest of the request that was approved, once it is found.
    request: Option<Vec<u8>>,
}

impl Causes<'_> {
    /// Searches a session backwards from a position.
    fn search(
        &mut self,
        store: &impl Store,
        list: &mut KeyList<'_, impl Store>,
        at: u64,
    ) -> Result<Vec<u64>, StoreFault> {
        let mut found = Vec::new();
        let mut answers = Vec::new();
        let mut last_prompt = None;

        for position in (at.saturating_sub(SEARCHED_MAX)..at).rev() {
            if self.has_prompt && self.credential.is_none() && !self.is_approved {
                break;
            }

            let ParsedEntry { core, event } = ParsedEntry::read(store, list.index(position)?)?;
            answers.extend(answered_digest(&core).map(|digest| (digest, core.index)));
            let Some(event) = event else { continue };

            match &event.body {
                Some(EventBody::IntentDeclared(_)) if !self.has_prompt => {
                    self.has_prompt = self.prompt_id.is_empty() || event.event_id == self.prompt_id;
                    last_prompt = if self.has_prompt {
                        Some(core.index)
                    } else {
                        last_prompt.or(Some(core.index))
                    };
                }
                Some(EventBody::CredentialIssued(issued)) => {
                    let id = issued
                        .credential
                        .as_ref()
                        .map(|credential| credential.credential_id.as_str());
                    found.extend(
                        self.credential
                            .take_if(|sought| Some(*sought) == id)
                            .map(|_| core.index),
                    );
                }
                Some(EventBody::ActionIntent(_))
                    if self.is_approved && is_same_call(&event, self.action) =>
                {
                    self.request = core
                        .decision
                        .map(|decision| decision.action_digest)
                        .filter(|digest| !digest.is_empty());
                    self.is_approved = self.request.is_none();
                    found.extend(self.request.as_ref().map(|_| core.index));
                }
                _ => (),
            }
        }

        // Only the prompt is also sought in the ancestors.
        self.has_prompt |= last_prompt.is_some();
        self.credential = None;
        self.is_approved = false;

        found.extend(
            answers
                .into_iter()
                .filter(|(digest, _)| Some(digest) == self.request.as_ref())
                .map(|(_, index)| index),
        );
        found.extend(last_prompt);
        Ok(found)
    }
}

fn is_same_call(one: &v1::Event, other: &v1::Event) -> bool {
    let (Some(EventBody::ActionIntent(one)), Some(EventBody::ActionIntent(other))) =
        (&one.body, &other.body)
    else {
        return false;
    };
    one.action_digest == other.action_digest
        && one.tool.as_ref().map(|tool| &tool.name) == other.tool.as_ref().map(|tool| &tool.name)
}

/// Returns the action digest of a command that answers or withdraws an approval.
fn answered_digest(core: &v1::EntryCore) -> Option<Vec<u8>> {
    let Some(Body::Command(signed)) = &core.body else {
        return None;
    };
    match <v1::Command as prost::Message>::decode(signed.command.as_slice())
        .ok()?
        .action?
    {
        Action::ResolveApproval(resolution) => Some(resolution.action_digest),
        Action::WithdrawApproval(withdrawal) => Some(withdrawal.action_digest),
        _ => None,
    }
}

/// Searches a session forwards from an action's position.
fn effects(
    store: &impl Store,
    list: &mut KeyList<'_, impl Store>,
    at: u64,
    index: u64,
    action: &v1::Event,
    decision: &v1::Decision,
) -> Result<Vec<u64>, StoreFault> {
    let mut found = Vec::new();
    let mut reports = vec![action.event_id.clone()];
    // A denied action should have no outcome, so the search for one is short from the start.
    let mut left = if decision.verdict() == v1::Verdict::Deny {
        SEARCHED_AFTER_OUTCOME
    } else {
        usize::MAX
    };

    for position in at + 1..list.count().min(at + SEARCHED_MAX) {
        let Some(fewer) = left.checked_sub(1) else {
            break;
        };
        left = fewer;

        let ParsedEntry { core, event } = ParsedEntry::read(store, list.index(position)?)?;
        let is_end = match event.as_ref().and_then(|event| event.body.as_ref()) {
            Some(EventBody::ActionOutcome(outcome))
                if reports.contains(&outcome.intent_event_id) =>
            {
                true
            }
            Some(EventBody::PolicyDecision(outside))
                if outside.intent_event_id == action.event_id =>
            {
                false
            }
            Some(EventBody::ActionIntent(_))
                if core
                    .decision
                    .as_ref()
                    .is_some_and(|repeated| repeated.same_call_as == index) =>
            {
                reports.extend(event.map(|event| event.event_id));
                false
            }
            None if answered_digest(&core)
                .is_some_and(|digest| digest == decision.action_digest) =>
            {
                true
            }
            _ => continue,
        };

        found.push(core.index);
        if is_end {
            left = left.min(SEARCHED_AFTER_OUTCOME);
        }
    }

    Ok(found)
}

/// Returns the call that ran without a verdict, or the report that a lost connector is back.
pub(super) fn around_gap(
    store: &impl Store,
    index: u64,
    size: TreeSize,
) -> Result<Option<u64>, StoreFault> {
    let Some((gap, mut list)) = with_session(store, index)? else {
        return Ok(None);
    };

    let at = list.position_of(index)?;
    let positions = match &gap.body {
        Some(EventBody::PolicyDecision(_)) => at.saturating_sub(1)..at,
        Some(EventBody::Annotation(_)) => {
            at + 1..list.count().min(at + SEARCHED_AFTER_OUTCOME as u64)
        }
        _ => return Ok(None),
    };

    for position in positions {
        let ParsedEntry {
            core,
            event: Some(event),
        } = ParsedEntry::read(store, list.index(position)?)?
        else {
            continue;
        };
        let is_match = match (&gap.body, &event.body) {
            (Some(EventBody::PolicyDecision(outside)), _) => {
                outside.intent_event_id == event.event_id
            }
            (Some(EventBody::Annotation(lost)), Some(EventBody::Annotation(next))) => {
                next.key == lost.key
            }
            _ => false,
        };
        if is_match && core.index < size.0 {
            return Ok(Some(core.index));
        }
    }
    Ok(None)
}

/// Returns the report of a call that an outcome names, and the call's first report, as far as they
/// are in the outcome's log.
pub(super) fn call_of(store: &impl Store, outcome: u64) -> Result<Vec<u64>, StoreFault> {
    let Some((event, mut list)) = with_session(store, outcome)? else {
        return Ok(Vec::new());
    };
    let Some(EventBody::ActionOutcome(reported)) = &event.body else {
        return Ok(Vec::new());
    };

    let at = list.position_of(outcome)?;
    for position in (at.saturating_sub(SEARCHED_MAX)..at).rev() {
        let ParsedEntry { core, event } = ParsedEntry::read(store, list.index(position)?)?;
        let is_named = event.is_some_and(|event| {
            event.event_id == reported.intent_event_id
                && matches!(event.body, Some(EventBody::ActionIntent(_)))
        });

        // A session may reuse an event id. The outcome is of the call that was blocked.
        let blocked = core
            .decision
            .filter(|decision| decision.verdict() != v1::Verdict::Allow);
        if let Some(decision) = blocked.filter(|_| is_named) {
            let first = Some(decision.same_call_as)
                .filter(|index| *index != 0 && log_of(*index) == log_of(outcome));
            return Ok(first.into_iter().chain([core.index]).collect());
        }
    }
    Ok(Vec::new())
}

/// Returns an outcome which shows that a call ran, if one follows it closely.
pub(super) fn outcome_of(store: &impl Store, call: u64) -> Result<Option<u64>, StoreFault> {
    let Some((intent, mut list)) = with_session(store, call)? else {
        return Ok(None);
    };

    let next = list.position_of(call)? + 1;
    for position in (next..list.count()).take(SEARCHED_AFTER_BLOCK) {
        let index = list.index(position)?;
        let body = ParsedEntry::read(store, index)?
            .event
            .and_then(|event| event.body);
        if matches!(body, Some(EventBody::ActionOutcome(outcome)) if outcome.intent_event_id == intent.event_id && has_run(&outcome))
        {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Reads an event, and opens the list of its session.
fn with_session<S: Store>(
    store: &S,
    index: u64,
) -> Result<Option<(v1::Event, KeyList<'_, S>)>, StoreFault> {
    let Some(event) = ParsedEntry::read(store, index)?.event else {
        return Ok(None);
    };
    let Some(session) = &event.session else {
        return Ok(None);
    };

    let list = KeyList::open(
        store,
        map_key(Dimension::Session, &event.tenant_id, &session.session_id),
    )?;
    Ok(Some((event, list)))
}
