//! The form that an event must have.

use std::collections::BTreeSet;

use proofline_proto::v1;

use crate::limits::TOKEN_LIFETIME_MAX_S;
use crate::{is_currency, is_identifier, is_token_access};

/// Returns the first invalid part of an event with its requirement; `None` if all are valid. An id
/// is 1 to 256 bytes without control characters. The ledger records an invalid event as rejected,
/// with the field.
pub fn misformed(event: &v1::Event) -> Option<&'static str> {
    PARTS
        .iter()
        .find(|(_, is_valid)| !is_valid(event))
        .map(|(part, _)| *part)
}

/// Returns everything that [`misformed`] can return.
pub fn requirements() -> impl Iterator<Item = &'static str> {
    PARTS.iter().map(|(part, _)| *part)
}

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
        session_is(event, |session| is_identifier(&session.session_id))
    }),
    ("session.parent_session_id: an id, or none", |event| {
        session_is(event, |session| {
            is_optional_identifier(&session.parent_session_id)
        })
    }),
    ("session.parent_event_id: 16 bytes, or none", |event| {
        session_is(event, |session| {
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
        attribution_is(event, |attribution| {
            v1::UnattributedReason::try_from(attribution.unattributed).is_ok()
        })
    }),
    (
        "attribution.agent: ids of agent and instance, or none",
        |event| {
            attribution_is(event, |attribution| {
                attribution.agent.as_ref().is_none_or(has_ids)
            })
        },
    ),
    (
        "attribution.credential.credential_id: an id, or none",
        |event| {
            attribution_is(event, |attribution| {
                credential_id(attribution.credential.as_ref()).is_none_or(is_optional_identifier)
            })
        },
    ),
    (
        "attribution.initiator.kind: one of the contract's",
        |event| initiator_is(event, has_kind),
    ),
    ("attribution.initiator.subject: an id", |event| {
        initiator_is(event, |initiator| is_identifier(&initiator.subject))
    }),
    ("attribution.initiator.issuer: an id, or none", |event| {
        initiator_is(event, |initiator| is_optional_identifier(&initiator.issuer))
    }),
    (
        "attribution.delegation: a proof each, and the event that shows what is verified",
        |event| {
            attribution_is(event, |attribution| {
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

fn is_optional_identifier(text: &str) -> bool {
    text.is_empty() || is_identifier(text)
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

fn session_is(event: &v1::Event, is_valid: impl Fn(&v1::SessionRef) -> bool) -> bool {
    event.session.as_ref().is_none_or(is_valid)
}

fn attribution_is(event: &v1::Event, is_valid: impl Fn(&v1::Attribution) -> bool) -> bool {
    event.attribution.as_ref().is_none_or(is_valid)
}

fn initiator_is(event: &v1::Event, is_valid: impl Fn(&v1::Principal) -> bool) -> bool {
    attribution_is(event, |attribution| {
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

/// The requirement of a loss report.
pub const LOSS_REPORT: &str = "loss_report: a later acknowledged batch than the one that survived, \
                           outside any session, and not as history";
