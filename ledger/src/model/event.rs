//! Stateless validation of events.

mod lists;

use std::borrow::Cow;

pub(crate) use proofline_format::is_identifier;
use proofline_format::{LOSS_REPORT, misformed};
use proofline_proto::{feature::Feature, v1};

use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{KEY_NAME_BYTES_MAX, OUTLET_ID_BYTES_MAX};

/// Returns an event's age by its collector's clock; 0 if it has no timestamp.
pub(crate) fn age_ns(event: &v1::Event, now: UnixNanos) -> u64 {
    if event.observed_unix_ns == 0 {
        0
    } else {
        now.0.saturating_sub(event.observed_unix_ns)
    }
}

/// Returns whether an event is a target's report of what has happened there. Earlier apply versions
/// treat that like a gateway's event.
pub(crate) fn is_target_report(event: &v1::Event, version: u32) -> bool {
    Feature::TargetReports.is_in(version)
        && event.vantage() == v1::Vantage::TargetObserved
        && !matches!(event.body, Some(v1::event::Body::ActionIntent(_)) if !is_unasked(event))
}

/// Returns whether an event is known to ask for a verdict, before its call runs.
pub(crate) fn is_request(event: &v1::Event) -> bool {
    use v1::RequestKind::{Call, ReusableCall};

    let is_marked = match &event.request {
        Some(request) => matches!(request.kind(), Call | ReusableCall),
        None => !event.tool_maps_digest.is_empty(),
    };
    is_marked && matches!(event.body, Some(v1::event::Body::ActionIntent(_))) && !is_unasked(event)
}

/// Returns whether an event asks for a new token for a running shell call.
pub(crate) fn is_for_shell_token(event: &v1::Event, version: u32) -> bool {
    Feature::ShellTokens.is_in(version) && proofline_proto::relayed::requests_shell_token(event)
}

/// Returns whether an event may define what is usual. An agent could claim anything, and a target
/// also reports what nobody allowed.
pub(crate) fn is_vouched_for(event: &v1::Event, version: u32) -> bool {
    event.vantage() != v1::Vantage::SelfReported && !is_target_report(event, version)
}

/// Returns the name under which the rows for an event's facts are stored. History has rows of its
/// own, so it never changes what a live event is judged by. No tenant has such a name, because ids
/// have no control characters.
pub(crate) fn facts_tenant(event: &v1::Event) -> Cow<'_, str> {
    if event.history {
        format!("{}\0history", event.tenant_id).into()
    } else {
        event.tenant_id.as_str().into()
    }
}

/// Returns whether a string is a valid log or node key name by the rules of the verifier and C2SP,
/// so that any registered name fits a policy file.
pub(crate) fn is_key_name(text: &str) -> bool {
    let is_forbidden =
        |character: char| character.is_whitespace() || character.is_control() || character == '+';
    !text.is_empty() && text.len() <= KEY_NAME_BYTES_MAX && !text.contains(is_forbidden)
}

/// Returns whether a string is a valid outlet or key id. It is also used as a file name on every
/// node.
pub(crate) fn is_outlet_name(text: &str) -> bool {
    let is_inner = |byte: u8| {
        byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'.' | b'_' | b'-')
    };
    let begins = text
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    begins && text.len() <= OUTLET_ID_BYTES_MAX && text.bytes().all(is_inner)
}

/// Why an event is rejected, as recorded in the rejection entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EventRejection {
    pub(crate) reason: v1::RejectionReason,
    /// For a malformed event, the first invalid field.
    pub(crate) field: &'static str,
    /// For a duplicate, the entry of the first event; otherwise 0.
    pub(crate) duplicate_of: u64,
}

/// An event that passed the stateless checks, or its rejection.
pub(crate) type ParsedEvent = Result<v1::Event, EventRejection>;

impl From<v1::RejectionReason> for EventRejection {
    fn from(reason: v1::RejectionReason) -> Self {
        Self {
            reason,
            field: "",
            duplicate_of: 0,
        }
    }
}

impl EventRejection {
    fn malformed(field: &'static str) -> Self {
        Self {
            field,
            ..v1::RejectionReason::Malformed.into()
        }
    }

    /// The event repeats the one in entry `first`.
    pub(crate) fn duplicate(first: EntryIndex) -> Self {
        Self {
            duplicate_of: first.0,
            ..v1::RejectionReason::Duplicate.into()
        }
    }

    /// The bytes are not the canonical encoding of an event.
    pub(crate) fn encoding() -> Self {
        Self::malformed(ENCODING)
    }

    /// A loss report names a log that did not end in a loss.
    pub(crate) fn impossible_loss() -> Self {
        Self::malformed(field_of(LOSS_REPORT))
    }

    /// Rebuilds a rejection from its entry. A field unknown to this release produces a different
    /// entry, which replay reports.
    pub(crate) fn recorded(rejection: &v1::Rejection) -> Self {
        let field = proofline_format::requirements()
            .map(field_of)
            .chain([ENCODING])
            .find(|name| *name == rejection.field)
            .unwrap_or_default();

        Self {
            reason: rejection.reason(),
            field,
            duplicate_of: rejection.duplicate_of,
        }
    }
}

/// Checks that the lists of an event are short enough to be kept in memory.
///
/// # Errors
/// `TooManyValues`.
pub(crate) fn check_lists(event: &v1::Event) -> Result<(), EventRejection> {
    if lists::are_short(event) {
        Ok(())
    } else {
        Err(v1::RejectionReason::TooManyValues.into())
    }
}

/// Returns an outcome with its packed accesses at the end of its list.
pub(crate) fn unpack(packed: &v1::Event) -> ParsedEvent {
    let mut event = packed.clone();
    event
        .unpack_accesses()
        .map_err(|_| EventRejection::encoding())?;

    match &event.body {
        Some(v1::event::Body::ActionOutcome(it))
            if it.accesses.iter().all(lists::is_short_access) =>
        {
            Ok(event)
        }
        _ => Err(v1::RejectionReason::TooManyValues.into()),
    }
}

/// Checks the form and attribution of an event.
///
/// # Errors
/// `Malformed` or `Unattributed`, as recorded in the rejection entry.
pub(crate) fn check(event: &v1::Event) -> Result<(), EventRejection> {
    match misformed(event) {
        None => check_attribution(event),
        Some(part) => Err(EventRejection::malformed(field_of(part))),
    }
}

/// The field reported for bytes that do not decode, or are not canonical.
const ENCODING: &str = "encoding";

/// The telemetry protocol. It reports calls after the fact, so nothing runs on its verdict.
pub(crate) const TELEMETRY: &str = "otlp";

/// Returns whether an event is a live intent that only tests the rules.
pub(crate) fn is_self_test(event: &v1::Event) -> bool {
    event.self_test
        && !is_unasked(event)
        && matches!(event.body, Some(v1::event::Body::ActionIntent(_)))
}

/// Returns whether an event reports a call only after it ran, so that its verdict stops nothing.
pub(crate) fn is_unasked(event: &v1::Event) -> bool {
    let correlation = event.correlation.as_ref();
    event.history
        || event.unasked
        || correlation.is_some_and(|correlation| correlation.protocol == TELEMETRY)
}

fn field_of(part: &'static str) -> &'static str {
    part.split_once(':').map_or(part, |(field, _)| field)
}

fn check_attribution(event: &v1::Event) -> Result<(), EventRejection> {
    let attribution = event.attribution.as_ref();
    if attribution.is_some_and(|attribution| {
        attribution.unattributed() != v1::UnattributedReason::Unspecified
    }) {
        return Ok(());
    }

    let is_attributed = event.session.is_some()
        && attribution.is_some_and(|attribution| {
            attribution.initiator.is_some()
                && attribution
                    .agent
                    .as_ref()
                    .is_some_and(|agent| !agent.agent_id.is_empty())
        });
    if is_attributed {
        Ok(())
    } else {
        Err(v1::RejectionReason::Unattributed.into())
    }
}
