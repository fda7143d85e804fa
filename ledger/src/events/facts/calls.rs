//! Deduplication of calls with several reporters, such as a hook, a proxy and later telemetry. Such
//! a call counts once and gets one decision.
//!
//! Invariants: a call counts as often as any single reporter saw it, so reusing an id cannot hide
//! calls; and a report that claims more than the first is a separate call, so a call cannot be
//! understated in advance.
//!
//! A request that is sent again through another relay is one call too, and gets its first answer.

use proofline_proto::{feature::Feature, v1};
use prost::Message;
use v1::event::Body;

use super::SECOND_NS;
use super::intents::{self, IntentRecord};
use crate::events::requests::{self, RequestMatch};
use crate::ids::EntryIndex;
use crate::model::act;
use crate::model::event::{TELEMETRY, is_for_shell_token, is_self_test};
use crate::state::Ledger;
use crate::state::intent_cache::StoredIntent;
use crate::state::requests::RequestRow;
use crate::storage::key::{self, RowKey};
use crate::storage::session_scope;
use crate::storage::sets;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Length of the digest of an action's arguments.
const DIGEST_BYTES: usize = 32;

/// How many of the most recent calls are kept per id or content.
const CALLS_MAX: usize = 16;
/// Maximum reporters kept per call.
const REPORTERS_MAX: usize = 8;
/// Reports without a common id are duplicates only if their observed times are within this window.
const DEDUP_WINDOW_NS: u64 = 60 * SECOND_NS;

/// As long as a relay keeps its answers by default.
const RETRY_WINDOW_NS: u64 = 3_600 * SECOND_NS;

/// A row of [`sets::Set::SessionCalls`]: the calls of one id or of one content, or the totals of one call.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CallsRow {
    #[prost(message, repeated, tag = "1")]
    calls: Vec<CallRecord>,
    /// Encoded. With these, `calls` only lists the reports that keep the row from being swept.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) totals: Vec<u8>,
}

/// A call and its reporters.
#[derive(Clone, PartialEq, Message)]
struct CallRecord {
    /// The entry of its first report.
    #[prost(uint64, tag = "1")]
    first: u64,
    #[prost(fixed64, tag = "2")]
    observed_unix_ns: u64,
    #[prost(message, repeated, tag = "3")]
    reporters: Vec<Reporter>,
    /// Whether a report gave it an id.
    #[prost(bool, tag = "4")]
    has_id: bool,
    /// A digest of its request id, if its collector names a memory.
    #[prost(fixed64, optional, tag = "5")]
    request: Option<u64>,
    /// The memories that have had an answer to that request.
    #[prost(bytes = "vec", repeated, tag = "6")]
    memories: Vec<Vec<u8>>,
    /// The entry of the report that got its token, or else of the last that requested one.
    #[prost(uint64, tag = "7")]
    token_report: u64,
    /// A digest of the id of a request for its token, if another reporter saw the call first.
    #[prost(fixed64, optional, tag = "8")]
    later_request: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct Reporter {
    #[prost(int32, tag = "1")]
    vantage: i32,
    #[prost(string, tag = "2")]
    protocol: String,
}

/// What an earlier report of a call was granted.
#[derive(Clone, Debug)]
pub(crate) enum EarlierToken {
    Granted(Box<GrantedCall>),
    /// Its entry is in an earlier log, so it may have got a token.
    Forgotten,
}

#[derive(Clone, Debug)]
pub(crate) struct GrantedCall {
    pub(crate) grant: v1::TokenGrant,
    pub(crate) request: v1::TokenRequest,
    pub(crate) action_digest: Vec<u8>,
}

/// The first report of a duplicated call.
#[derive(Clone, Debug)]
pub(crate) struct FirstReport {
    pub(crate) index: EntryIndex,
    /// Its position in its session, if its decision states that.
    pub(crate) position: Option<u64>,
    /// The original decision, if it also applies to this report.
    pub(crate) decision: Option<v1::Decision>,
    /// That decision was ALLOW and the call has not run yet, so rules that only this report matches
    /// can still stop it.
    pub(crate) can_be_stopped: bool,
    /// It was held, and this report asks again for exactly that action.
    pub(crate) is_held_action: bool,
    /// It was allowed, and this report repeats its request. The caller may hold that permission.
    pub(crate) is_permitted_request: bool,
    /// The call's token, if it has one and this report requests one.
    pub(crate) token: Option<EarlierToken>,
}

/// Whether a report is added to the calls of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recording {
    Yes,
    No,
}

/// Returns the first report of an event's call, if the event repeats what was already reported. For
/// an outcome, `intent` is the intent that it names.
pub(super) fn first_report(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    event: &v1::Event,
    tenant: &str,
    scope: &[u8],
    intent: Option<&IntentRecord>,
) -> Result<Option<FirstReport>, StoreFault> {
    if let Some(intent) = intent {
        return first_of_outcome(writes, tenant, intent);
    }
    if !Feature::CallDeduplication.is_in(ledger.log.version) || is_self_test(event) {
        return Ok(None);
    }
    let Some(session) = &event.session else {
        return Ok(None);
    };

    // Old telemetry may repeat a call that was recorded live. History must not change the rows of
    // live events, so they are only searched.
    if event.history {
        let live = key::scoped(&event.tenant_id, &session.session_id);
        let live = session_scope::find(writes, &live)?;
        if let Some(first) = first_of_intent(
            ledger,
            writes,
            event,
            &event.tenant_id,
            &live,
            Recording::No,
        )? {
            return Ok(Some(first));
        }
    }

    first_of_intent(ledger, writes, event, tenant, scope, Recording::Yes)
}

/// An outcome is a duplicate if its intent was one, and the call's first report no longer awaits an
/// outcome.
fn first_of_outcome(
    writes: &WriteSet<'_>,
    tenant: &str,
    intent: &IntentRecord,
) -> Result<Option<FirstReport>, StoreFault> {
    let first = intent.resolves();
    let is_first_run = intent
        .blocked_call
        .as_ref()
        .is_some_and(|call| !call.has_run);
    if intent.same_call_as == 0
        || is_first_run
        || writes.has(Table::Unresolved, &sets::unresolved(tenant, first))?
    {
        return Ok(None);
    }

    Ok(Some(FirstReport {
        index: first,
        position: intent.call_position,
        decision: None,
        can_be_stopped: false,
        is_held_action: false,
        is_permitted_request: false,
        token: None,
    }))
}

/// Finds the first report of an intent's call: by the call's id, or else by its content.
fn first_of_intent(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    event: &v1::Event,
    tenant: &str,
    scope: &[u8],
    recording: Recording,
) -> Result<Option<FirstReport>, StoreFault> {
    let Some(Body::ActionIntent(intent)) = &event.body else {
        return Ok(None);
    };
    let tool = intent.tool.as_ref();
    let id = tool.map_or("", |tool| tool.call_id.as_str());
    let wants_token = event.token_request.is_some();
    if id.is_empty()
        && intent.action_digest.len() != DIGEST_BYTES
        && !wants_token
        && event.request.is_none()
    {
        return Ok(None);
    }

    let reporter = Reporter {
        vantage: event.vantage,
        protocol: sets::short(
            event
                .correlation
                .as_ref()
                .map_or("", |correlation| &correlation.protocol),
        ),
    };

    let open = |key: RowKey| -> Result<_, StoreFault> {
        let stored = writes
            .read::<CallsRow>(Table::Members, &key)?
            .unwrap_or_default();
        let mut calls = Vec::new();
        for call in stored.calls {
            if intents::is_remembered(ledger, writes, tenant, call.first)? {
                calls.push(call);
            }
        }
        Ok((
            key,
            CallsRow {
                calls,
                totals: Vec::new(),
            },
        ))
    };
    let keys = keys(writes, scope, event, intent);
    let [id_row, content_row] = keys.map(|key| key.map(open).transpose());
    let id_row = id_row?;
    let content_row = content_row?;

    // A reporter matches each call once. One that cannot be stored could match without limit, so a
    // full call matches no more.
    let is_new_to = |call: &CallRecord| {
        call.reporters.len() < REPORTERS_MAX && !call.reporters.contains(&reporter)
    };
    let is_alike = |call: &CallRecord| {
        let is_in_window =
            call.observed_unix_ns.abs_diff(event.observed_unix_ns) <= DEDUP_WINDOW_NS;
        // Different ids are different calls, and so are two reports from one vantage.
        (id.is_empty() || !call.has_id)
            && is_new_to(call)
            && is_in_window
            && call
                .reporters
                .iter()
                .all(|earlier| earlier.vantage != event.vantage)
    };

    // Take the latest: of a retried call, the last attempt is the one that ran.
    let by_id = id_row
        .as_ref()
        .and_then(|(_, row)| row.calls.iter().rfind(|call| is_new_to(call)));
    let by_content = || {
        content_row
            .as_ref()
            .and_then(|(_, row)| row.calls.iter().rfind(|call| is_alike(call)))
    };
    let request = request_digest(event);
    let memory = event.collector_memory.as_ref().map(|memory| &memory.id);
    let is_retried = |call: &&CallRecord| {
        let has_moved = memory.is_some_and(|memory| !call.memories.contains(memory));
        request.is_some()
            && ((call.request == request && has_moved) || call.later_request == request)
            && call.reporters.len() < REPORTERS_MAX
            && call.observed_unix_ns.abs_diff(event.observed_unix_ns) <= RETRY_WINDOW_NS
    };
    let retried = content_row
        .as_ref()
        .and_then(|(_, row)| row.calls.iter().rfind(is_retried));

    let read = |call: &CallRecord| {
        FirstReport::read(ledger, writes, EntryIndex(call.first), event, intent)
    };
    let repeated = match requests::find(&ledger.log, writes, event)? {
        RequestMatch::Repeat(row) if intents::is_remembered(ledger, writes, tenant, row.index)? => {
            Some(row)
        }
        _ => None,
    };
    let mut first = match (&repeated, by_id.or_else(by_content), retried) {
        (Some(row), ..) => FirstReport::for_repeat(ledger, writes, row, intent)?,
        (None, Some(call), _) => read(call)?,
        // The attempt after an approval or a sign-in is a call of its own, on one relay too.
        (None, None, Some(call)) => read(call)?.filter(|first| first.decision.is_some()),
        (None, None, None) => None,
    };

    // A shell may ask any number of times, which must not use up the call's reporters.
    if repeated.is_some() && is_for_shell_token(event, ledger.log.version) {
        return Ok(first);
    }

    if let Some(first) = first.as_mut().filter(|_| wants_token) {
        let rows = id_row.iter().chain(&content_row);
        let records = rows.flat_map(|(_, row)| &row.calls);
        let reports = records.filter(|call| call.first == first.index.0);
        if let Some(index) = reports
            .map(|call| call.token_report)
            .max()
            .filter(|index| *index > 0)
            .or(repeated.map(|row| row.index))
        {
            first.token = earlier_token(ledger, writes, tenant, EntryIndex(index))?;
        }
    }
    let has_token = first.as_ref().is_some_and(|first| first.token.is_some());

    let report = CallRecord {
        first: first
            .as_ref()
            .map_or(ledger.log.next(), |first| first.index)
            .0,
        observed_unix_ns: event.observed_unix_ns,
        reporters: vec![reporter],
        has_id: !id.is_empty(),
        request: request.filter(|_| event.request.is_none()),
        memories: memory.cloned().into_iter().collect(),
        token_report: if wants_token && !has_token {
            ledger.log.next().0
        } else {
            0
        },
        later_request: None,
    };
    if recording == Recording::Yes {
        for (key, mut row) in [id_row, content_row].into_iter().flatten() {
            row.add_report(&report, event.request.is_some());
            writes.put(Table::Members, key, &row);
        }
    }

    Ok(first)
}

/// Returns the token that the report in an entry got.
fn earlier_token(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    tenant: &str,
    index: EntryIndex,
) -> Result<Option<EarlierToken>, StoreFault> {
    let is_remembered = intents::is_remembered(ledger, writes, tenant, index.0)?;
    let report = intents::read(ledger, writes, index)?.filter(|_| is_remembered);
    let Some(report) = report else {
        return Ok(Some(EarlierToken::Forgotten));
    };

    let grant = report.decision.granted_token().cloned();
    Ok(grant.zip(report.token_request).map(|(grant, request)| {
        EarlierToken::Granted(Box::new(GrantedCall {
            grant,
            request,
            action_digest: report.action.action_digest,
        }))
    }))
}

fn request_digest(event: &v1::Event) -> Option<u64> {
    event.collector_memory.as_ref()?;
    let id = &event.correlation.as_ref()?.request_id;

    let digest = blake3::hash(id.as_bytes());
    let head = digest.as_bytes().first_chunk().filter(|_| !id.is_empty());
    head.copied().map(u64::from_be_bytes)
}

/// Returns a call's row keys: by id, and by content. A retry must not get a second token, so the
/// request id is the key if the arguments have no digest.
pub(crate) fn keys(
    writes: &WriteSet<'_>,
    scope: &[u8],
    event: &v1::Event,
    intent: &v1::ActionIntent,
) -> [Option<RowKey>; 2] {
    let (id, name) = intent
        .tool
        .as_ref()
        .map_or(("", ""), |tool| (&tool.call_id, &tool.name));

    let key = |kind: &str, name: &str| sets::calls(writes, scope, &sets::joined(kind, name));
    let has_digest = intent.action_digest.len() == DIGEST_BYTES;
    let by_content = if has_digest {
        Some(key(&blake3::hash(&intent.action_digest).to_hex(), name))
    } else {
        let request = request_digest(event).filter(|_| event.token_request.is_some());
        request.map(|digest| key("request", &digest.to_string()))
    };
    [(!id.is_empty()).then(|| key("id", id)), by_content]
}

impl CallsRow {
    /// Returns the entries of the first reports.
    pub(crate) fn firsts(&self) -> impl Iterator<Item = u64> {
        self.calls.iter().map(|call| call.first)
    }

    /// Lists a report, in place of the oldest.
    pub(super) fn list(&mut self, report: EntryIndex) {
        let record = CallRecord {
            first: report.0,
            ..CallRecord::default()
        };
        self.add_report(&record, false);
    }

    /// Adds a report to its call, or adds a new call in place of the oldest.
    fn add_report(&mut self, report: &CallRecord, is_repeat: bool) {
        match self
            .calls
            .iter_mut()
            .find(|call| call.first == report.first)
        {
            Some(known) => {
                known.has_id |= report.has_id;
                known.token_report = known.token_report.max(report.token_report);
                if report.token_report > 0 && report.request != known.request {
                    known.later_request = report.request;
                }
                // Only repeated requests are without a limit of their own.
                if known.reporters.len() < REPORTERS_MAX || !is_repeat {
                    known.reporters.extend(report.reporters.iter().cloned());
                    known.memories.extend(report.memories.iter().cloned());
                }
            }
            None => {
                if self.calls.len() >= CALLS_MAX {
                    self.calls.remove(0);
                }
                self.calls.push(report.clone());
            }
        }
    }
}

impl FirstReport {
    /// Another relay may read the same request as more, and then rules can still stop it.
    fn for_repeat(
        ledger: &Ledger,
        writes: &WriteSet<'_>,
        request: &RequestRow,
        again: &v1::ActionIntent,
    ) -> Result<Option<Self>, StoreFault> {
        let first = intents::read(ledger, writes, EntryIndex(request.index))?;
        let same = first.filter(|first| {
            first.action.action_digest == again.action_digest
                && again.amount_minor <= first.action.amount_minor
        });
        Ok(same.map(|first| Self {
            index: EntryIndex(request.call_index),
            position: first.call_position(),
            can_be_stopped: !claims_no_more(again, &first.action, ledger.log.version),
            is_permitted_request: first.decision.verdict() == v1::Verdict::Allow,
            decision: Some(first.decision),
            is_held_action: false,
            token: None,
        }))
    }

    /// Reads the first report; `None` if this one claims more.
    fn read(
        ledger: &Ledger,
        writes: &WriteSet<'_>,
        index: EntryIndex,
        event: &v1::Event,
        again: &v1::ActionIntent,
    ) -> Result<Option<Self>, StoreFault> {
        let version = ledger.log.version;
        let Some(stored) = intents::read(ledger, writes, index)? else {
            return Ok(None);
        };
        let position = stored.call_position();
        let StoredIntent {
            decision,
            action: first,
            ..
        } = stored;
        if !claims_no_more(again, &first, version) {
            return Ok(None);
        }

        let still_applies = match decision.verdict() {
            v1::Verdict::Deny => true,
            v1::Verdict::Unspecified if event.history => true,
            v1::Verdict::Allow if is_inexact(event, again) => true,
            // An ALLOW applies to one exact action.
            v1::Verdict::Allow => {
                first.action_digest == again.action_digest
                    && (again.action_digest.len() == DIGEST_BYTES || event.token_request.is_some())
            }
            // Telemetry comes after the person has answered.
            v1::Verdict::RequireApproval if decision.awaits_confirmation() => is_telemetry(event),
            // An approval or a step-up may have happened since.
            v1::Verdict::Unspecified | v1::Verdict::RequireApproval | v1::Verdict::StepUp => false,
        };
        let can_be_stopped = Feature::RepeatedCallChecks.is_in(version)
            && decision.verdict() == v1::Verdict::Allow
            && !is_telemetry(event);

        let was_held = matches!(
            decision.verdict(),
            v1::Verdict::RequireApproval | v1::Verdict::StepUp
        ) && !decision.awaits_confirmation();
        let is_held_action = was_held
            && !is_telemetry(event)
            && (&again.action_digest, again.amount_minor, &again.resources)
                == (&first.action_digest, first.amount_minor, &first.resources);
        Ok(Some(Self {
            index,
            position,
            is_permitted_request: false,
            is_held_action,
            decision: still_applies.then_some(decision),
            can_be_stopped,
            token: None,
        }))
    }
}

/// Returns whether a report is telemetry with unreliable arguments: exporters omit them, and
/// agents' exporters also truncate and rewrite them.
fn is_inexact(event: &v1::Event, intent: &v1::ActionIntent) -> bool {
    is_telemetry(event)
        && (intent.action_digest.is_empty() || event.vantage() == v1::Vantage::SelfReported)
}

fn is_telemetry(event: &v1::Event) -> bool {
    event.unasked
        || event
            .correlation
            .as_ref()
            .is_some_and(|correlation| correlation.protocol == TELEMETRY)
}

/// Returns whether a report claims nothing that the first did not: telemetry often knows less than
/// a hook or a proxy.
fn claims_no_more(again: &v1::ActionIntent, first: &v1::ActionIntent, version: u32) -> bool {
    let tool = again.tool.clone().unwrap_or_default();
    let first_tool = first.tool.clone().unwrap_or_default();
    let is_same_tool = tool.name == first_tool.name
        && (tool.server_id.is_empty() || tool.server_id == first_tool.server_id);
    let is_generic_verb = matches!(
        again.verb(),
        v1::ActionVerb::Unspecified | v1::ActionVerb::ToolCall
    );

    let is_within_first = is_same_tool
        && tool.tier <= first_tool.tier
        && (is_generic_verb || again.verb == first.verb)
        && (again.egress() == v1::Egress::Unspecified || again.egress == first.egress)
        && again.amount_minor <= first.amount_minor
        && again.requested_records <= first.requested_records;
    if !is_within_first {
        return false;
    }

    if !Feature::RepeatedCallChecks.is_in(version) {
        return again
            .resources
            .iter()
            .all(|resource| first.resources.contains(resource));
    }

    let definitions_agree = tool.definition_sha256.is_empty()
        || first_tool.definition_sha256.is_empty()
        || tool.definition_sha256 == first_tool.definition_sha256;
    let was_reported = |resource: &v1::Resource| {
        first
            .resources
            .iter()
            .any(|known| is_no_stricter(resource, known, version))
    };
    definitions_agree
        && (!act::sends_out(again) || act::sends_out(first))
        && again.resources.iter().all(was_reported)
}

/// Returns whether a resource is the one that the first report named, with no attribute added or
/// raised. Reporters may have different maps.
fn is_no_stricter(again: &v1::Resource, first: &v1::Resource, version: u32) -> bool {
    // Only a hook knows the repository, and the name of a risk adds none.
    let is_name =
        |tag: &str| Feature::Exceptions.is_in(version) && proofline_proto::risk::is_naming_tag(tag);
    let agrees = |again: &str, first: &str| again.is_empty() || again == first;
    again.uri == first.uri
        && again.classification <= first.classification
        && again.environment <= first.environment
        && (again.kind() == v1::ResourceKind::Unspecified || again.kind == first.kind)
        && agrees(&again.system, &first.system)
        && agrees(&again.region, &first.region)
        && again
            .tags
            .iter()
            .all(|tag| first.tags.contains(tag) || is_name(tag))
}
