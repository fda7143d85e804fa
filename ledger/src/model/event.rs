//! Stateless validation of events.

mod lists;

use std::{borrow::Cow, collections::BTreeSet};

pub(crate) use proofline_format::is_identifier;
use proofline_format::{is_currency, is_token_access};
use proofline_proto::{feature::Feature, v1};

use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{KEY_NAME_BYTES_MAX, OUTLET_ID_BYTES_MAX, TOKEN_LIFETIME_MAX_S};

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
#[must_use]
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

fn is_optional_identifier(text: &str) -> bool {
    text.is_empty() || is_identifier(text)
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
        let field = PARTS
            .iter()
            .map(|(part, _)| field_of(part))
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

const LOSS_REPORT: &str = "loss_report: a later acknowledged batch than the one that survived, \
                           outside any session, and not as history";

/// Returns whether a part of an event is valid.
type Check = fn(&v1::Event) -> bool;

/// The checks in order, each with its field and requirement. Field names are recorded in entries,
/// so changing a name or the order needs a new apply version.
const PARTS: [(&str, Check); 25] = [
    ("event_id: 16 bytes", |event| event.event_id.len() == 16),
    ("tenant_id: an id", |event| is_identifier(&event.tenant_id)),
    ("vantage: one of the contract's", |event| {
        v1::Vantage::try_from(event.vantage)
            .is_ok_and(|vantage| vantage != v1::Vantage::Unspecified)
    }),
    ("body: exactly one", |event| event.body.is_some()),
    ("session.session_id: an id", |event| {
        of_session(event, |session| is_identifier(&session.session_id))
    }),
    ("session.parent_session_id: an id, or none", |event| {
        of_session(event, |session| {
            is_optional_identifier(&session.parent_session_id)
        })
    }),
    ("session.parent_event_id: 16 bytes, or none", |event| {
        of_session(event, |session| {
            matches!(session.parent_event_id.len(), 0 | 16)
        })
    }),
    (
        "payloads: a digest of 32 bytes and an algorithm each",
        |event| event.payloads.iter().all(is_well_formed_commitment),
    ),
    ("payloads.digest: each once", |event| {
        is_each_content_named_once(&event.payloads)
    }),
    ("attribution.unattributed: one of the contract's", |event| {
        of_attribution(event, |attribution| {
            v1::UnattributedReason::try_from(attribution.unattributed).is_ok()
        })
    }),
    (
        "attribution.agent: ids of agent and instance, or none",
        |event| {
            of_attribution(event, |attribution| {
                attribution.agent.as_ref().is_none_or(has_ids)
            })
        },
    ),
    (
        "attribution.credential.credential_id: an id, or none",
        |event| {
            of_attribution(event, |attribution| {
                credential_id(attribution.credential.as_ref()).is_none_or(is_optional_identifier)
            })
        },
    ),
    (
        "attribution.initiator.kind: one of the contract's",
        |event| of_initiator(event, has_kind),
    ),
    ("attribution.initiator.subject: an id", |event| {
        of_initiator(event, |initiator| is_identifier(&initiator.subject))
    }),
    ("attribution.initiator.issuer: an id, or none", |event| {
        of_initiator(event, |initiator| is_optional_identifier(&initiator.issuer))
    }),
    (
        "attribution.delegation: a proof each, and the event that shows what is verified",
        |event| {
            of_attribution(event, |attribution| {
                attribution.delegation.iter().all(is_well_formed_hop)
            })
        },
    ),
    ("body.ids: ids, or none", |event| {
        event.body.as_ref().is_none_or(|body| {
            names(body)
                .into_iter()
                .flatten()
                .all(is_optional_identifier)
        })
    }),
    ("observed_unix_ns: a time, for history", |event| {
        !event.history || event.observed_unix_ns != 0
    }),
    (LOSS_REPORT, is_well_formed_loss_report),
    (
        "currency: three capital letters, or none",
        has_valid_currency,
    ),
    (
        "collector_memory: an id, and at most 16 bytes in each field",
        |event| event.collector_memory.as_ref().is_none_or(is_short_memory),
    ),
    (
        "token_request: of an intent, with an audience, scopes and a lifetime of 1 to 900 seconds",
        is_well_formed_token_request,
    ),
    (
        "request: a kind that fits the body, a key of 16 bytes and a fingerprint of 32",
        is_well_formed_request,
    ),
    ("filtered: a fingerprint of 4 bytes, or none", |event| {
        let mark = event.filtered.as_ref();
        mark.is_none_or(|mark| matches!(mark.pseudonym_key.len(), 0 | 4))
    }),
    ("tool_maps_digest: 32 bytes, or none", |event| {
        matches!(event.tool_maps_digest.len(), 0 | 32)
    }),
];

/// Returns the first invalid part of an event with its requirement; `None` if all are valid. An id
/// is 1 to 256 bytes without control characters. The ledger records an invalid event as rejected,
/// with the field.
#[must_use]
pub fn misformed(event: &v1::Event) -> Option<&'static str> {
    PARTS
        .iter()
        .find(|(_, is_valid)| !is_valid(event))
        .map(|(part, _)| *part)
}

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

fn has_valid_currency(event: &v1::Event) -> bool {
    let currency = match &event.body {
        Some(v1::event::Body::ActionIntent(intent)) => &intent.currency,
        Some(v1::event::Body::ActionOutcome(outcome)) => &outcome.currency,
        _ => return true,
    };
    currency.is_empty() || is_currency(currency)
}

fn is_short_memory(memory: &v1::CollectorMemory) -> bool {
    let fields = [&memory.id, &memory.project, &memory.keys];
    !memory.id.is_empty()
        && memory.project_path.len() <= 256
        && fields.iter().all(|field| field.len() <= 16)
}

fn is_well_formed_request(event: &v1::Event) -> bool {
    use v1::{RequestKind, event::Body};

    event.request.as_ref().is_none_or(|request| {
        let fits = match (request.kind(), &event.body) {
            (RequestKind::Unspecified, _) => false,
            (RequestKind::Event, _) | (_, Some(Body::ActionIntent(_))) => true,
            (_, Some(Body::ActionOutcome(outcome))) => {
                matches!(outcome.report_digest.len(), 0 | 16)
            }
            _ => false,
        };
        let is_live = event.session.is_some() && !event.history && !event.self_test;
        fits && is_live && request.key.len() == 16 && request.fingerprint.len() == 32
    })
}

fn is_well_formed_token_request(event: &v1::Event) -> bool {
    event.token_request.as_ref().is_none_or(|request| {
        matches!(event.body, Some(v1::event::Body::ActionIntent(_)))
            && is_token_access(&request.audience, &request.scopes)
            && (1..=TOKEN_LIFETIME_MAX_S).contains(&request.lifetime_s)
    })
}

fn field_of(part: &'static str) -> &'static str {
    part.split_once(':').map_or(part, |(field, _)| field)
}

fn of_session(event: &v1::Event, is_valid: impl Fn(&v1::SessionRef) -> bool) -> bool {
    event.session.as_ref().is_none_or(is_valid)
}

fn of_attribution(event: &v1::Event, is_valid: impl Fn(&v1::Attribution) -> bool) -> bool {
    event.attribution.as_ref().is_none_or(is_valid)
}

fn of_initiator(event: &v1::Event, is_valid: impl Fn(&v1::Principal) -> bool) -> bool {
    of_attribution(event, |attribution| {
        attribution.initiator.as_ref().is_none_or(&is_valid)
    })
}

fn is_well_formed_loss_report(event: &v1::Event) -> bool {
    let Some(v1::event::Body::LossReport(report)) = &event.body else {
        return true;
    };
    let is_beyond = (report.acknowledged_epoch, report.acknowledged_sequence)
        > (report.survived_epoch, report.survived_sequence);
    is_beyond && event.session.is_none() && !event.history
}

fn has_kind(principal: &v1::Principal) -> bool {
    v1::PrincipalKind::try_from(principal.kind)
        .is_ok_and(|kind| kind != v1::PrincipalKind::Unspecified)
}

fn has_ids(agent: &v1::Agent) -> bool {
    is_optional_identifier(&agent.agent_id) && is_optional_identifier(&agent.instance_id)
}

/// Returns the ids of the containable targets in a body.
fn names(body: &v1::event::Body) -> [Option<&str>; 3] {
    use v1::event::Body;
    let one = |name| [name, None, None];
    match body {
        Body::ActionIntent(intent) => one(intent.tool.as_ref().map(|tool| tool.server_id.as_str())),
        Body::McpConnected(connected) => one(Some(&connected.server_id)),
        Body::ToolDefined(defined) => one(Some(&defined.server_id)),
        Body::CredentialUsed(used) => one(credential_id(used.credential.as_ref())),
        Body::CredentialIssued(issued) => one(credential_id(issued.credential.as_ref())),
        Body::SubAgentSpawned(spawned) => [
            Some(&spawned.child_session_id),
            Some(&spawned.child_agent_id),
            credential_id(spawned.child_credential.as_ref()),
        ],
        _ => one(None),
    }
}

fn credential_id(credential: Option<&v1::Credential>) -> Option<&str> {
    credential.map(|credential| credential.credential_id.as_str())
}

fn is_well_formed_commitment(payload: &v1::Commitment) -> bool {
    payload.digest.len() == 32
        && v1::CommitmentAlgorithm::try_from(payload.algorithm)
            .is_ok_and(|algorithm| algorithm != v1::CommitmentAlgorithm::Unspecified)
}

/// Payloads are addressed by entry and digest. One committed to twice, for two subjects, would
/// survive the erasure of one of them.
fn is_each_content_named_once(commitments: &[v1::Commitment]) -> bool {
    let mut seen = BTreeSet::new();
    commitments.len() < 2
        || commitments
            .iter()
            .all(|commitment| seen.insert(&commitment.digest))
}

/// A hop that claims to be verified must name the recorded event that shows it.
fn is_well_formed_hop(hop: &v1::DelegationHop) -> bool {
    match v1::HopProof::try_from(hop.proof) {
        Ok(v1::HopProof::Verified) => hop.evidence_event_id.len() == 16,
        Ok(v1::HopProof::Asserted) => matches!(hop.evidence_event_id.len(), 0 | 16),
        Ok(v1::HopProof::Unspecified) | Err(_) => false,
    }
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
