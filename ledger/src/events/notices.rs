//! Notices: webhook messages about decisions that need human attention.
//!
//! They report new approval requests, and findings at or above an outlet's severity. Events
//! recorded long after they happened send no notice, and each rule is reported once per session.

use crate::state::Tx;
use std::cmp::Reverse;

use proofline_proto::{feature::Feature, v1};
use v1::{FindingKind, SignalKind, TargetKind};

use crate::commands::approvals::{
    self,
    groups::{Requirement, Rows},
};
use crate::commands::outbox::{self, SignalSubject};
use crate::commands::subscribers::{listeners, put};
use crate::limits::{OBSERVED_GAP_MAX_NS, REASON_BYTES_MAX};
use crate::model::event::{age_ns, is_self_test};
use crate::model::listener::NoticeSubscriber;
use crate::rules::Consequence;
use crate::state::Ledger;
use crate::storage::key;
use crate::storage::sets::{self, AccessScope, Set};
use crate::storage::store::StoreFault;
use crate::storage::writes::WriteSet;

/// Enqueues the notices for the decision in the next entry.
pub(crate) fn enqueue(
    tx: &mut Tx<'_, '_>,
    event: &v1::Event,
    agent: &str,
    decision: &v1::Decision,
) -> Result<(), StoreFault> {
    let is_late = event.history || age_ns(event, tx.ledger.log.now()) > OBSERVED_GAP_MAX_NS;
    // A call's findings are sent with its first report only.
    if !Feature::Notices.is_in(tx.ledger.log.version)
        || decision.findings.is_empty()
        || decision.same_call_as != 0
        || is_late
        || is_self_test(event)
    {
        return Ok(());
    }

    let listeners = listeners(tx.ledger, tx.writes)?;
    let listeners: Vec<&NoticeSubscriber> = listeners
        .iter()
        .filter(|listener| listener.hears_of(&event.tenant_id))
        .collect();
    if listeners.is_empty() {
        return Ok(());
    }

    let index = tx.ledger.log.next();
    let opened = approvals::opened_request(tx.writes, event, &decision.action_digest, index)?;
    let awaits_approval = opened.is_some();
    let needed = Requirement::load(&Rows::Pending(tx.writes), &opened.unwrap_or_default())?.quorums;
    let found = new_findings(tx.writes, event, decision, &listeners)?;

    // A listener gets at most one notice for an event, and an approval request comes before a
    // finding.
    for listener in listeners {
        let (kind, finding) = match found.iter().find(|finding| listener.wants(finding)) {
            _ if awaits_approval && listener.approvals => {
                let holding = holding_finding(tx.ledger, decision);
                (SignalKind::ApprovalWaits, holding.or(gravest(decision)))
            }
            Some(finding) => (SignalKind::Finding, Some(*finding)),
            None => continue,
        };
        let mut signal = signal(tx.ledger, tx.writes, event, agent, kind, finding)?;
        if kind == SignalKind::ApprovalWaits {
            signal.still_needed.clone_from(&needed);
        }
        put(tx, &listener.outlet_id, 0, signal)?;
    }

    Ok(())
}

/// Enqueues a built-in finding of the next entry for every webhook of its tenant, whatever the
/// webhook subscribes to.
pub(crate) fn enqueue_for_all(
    tx: &mut Tx<'_, '_>,
    event: &v1::Event,
    rule_id: &str,
    description: &str,
) -> Result<(), StoreFault> {
    let finding = v1::Finding {
        rule_id: rule_id.to_owned(),
        severity: v1::Severity::High.into(),
        ..Default::default()
    };
    let signal = signal(
        tx.ledger,
        tx.writes,
        event,
        "",
        SignalKind::Finding,
        Some(&finding),
    )?;

    let signal = v1::Signal {
        rule_description: shortened(description),
        ..signal
    };
    outbox::put_for_all_webhooks(tx, &event.tenant_id, &signal)
}

/// Returns the subscribed findings that are new in the session, most severe first, and marks them
/// as sent.
fn new_findings<'a>(
    writes: &mut WriteSet<'_>,
    event: &v1::Event,
    decision: &'a v1::Decision,
    listeners: &[&NoticeSubscriber],
) -> Result<Vec<&'a v1::Finding>, StoreFault> {
    let scope = key::scoped(
        &event.tenant_id,
        event
            .session
            .as_ref()
            .map_or("", |session| &session.session_id),
    );

    let mut found = Vec::new();
    for finding in decision.findings.iter().filter(|finding| {
        is_notifiable(finding) && listeners.iter().any(|listener| listener.wants(finding))
    }) {
        let member = writes.member(&finding.rule_id);
        if !sets::knows(writes, Set::SessionNotices, &scope, member)? {
            sets::touch(
                writes,
                Set::SessionNotices,
                &scope,
                member,
                AccessScope::Here,
            );
            found.push(finding);
        }
    }

    found.sort_by_key(|finding| Reverse(finding.severity));
    Ok(found)
}

/// Observe-only findings and consumed approvals send no notice, and a containment has its own
/// message.
fn is_notifiable(finding: &v1::Finding) -> bool {
    let is_in_force = matches!(
        finding.kind(),
        FindingKind::Match | FindingKind::RuleError | FindingKind::BuiltIn
    );
    is_in_force && finding.containment_id == 0
}

/// Returns the gravest finding that holds a call, and first one that needs a second person.
fn holding_finding<'a>(ledger: &Ledger, decision: &'a v1::Decision) -> Option<&'a v1::Finding> {
    let has_feature = Feature::AnswerNotices.is_in(ledger.log.version);
    let rules = ledger.rules.as_ref().filter(|_| has_feature)?;
    let holds = |finding: &&v1::Finding| {
        // The call is held, so a rule that would deny has only held it for its unknown records.
        let consequence = rules.consequence_of(finding, ledger.log.version);
        is_notifiable(finding) && consequence >= Some(Consequence::RequireApproval)
    };

    decision.findings.iter().filter(holds).min_by_key(|it| {
        let is_confirmable = rules.allows_confirmation([it.rule_id.as_str()]);
        (is_confirmable, Reverse(it.severity))
    })
}

fn gravest(decision: &v1::Decision) -> Option<&v1::Finding> {
    decision
        .findings
        .iter()
        .filter(|finding| is_notifiable(finding))
        .min_by_key(|finding| Reverse(finding.severity))
}

fn signal(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
    event: &v1::Event,
    agent: &str,
    kind: SignalKind,
    finding: Option<&v1::Finding>,
) -> Result<v1::Signal, StoreFault> {
    let session = event
        .session
        .as_ref()
        .map_or_else(String::new, |session| session.session_id.clone());
    let target = v1::Target {
        kind: TargetKind::Session.into(),
        tenant_id: event.tenant_id.clone(),
        id: session,
    };
    let about = SignalSubject::new(ledger, writes, &target)?.signal(kind, None);

    // The session's principal comes first. The event's initiator stands in if it has none.
    let initiator = event
        .attribution
        .as_ref()
        .and_then(|attribution| attribution.initiator.as_ref());
    let (principal_issuer, principal_subject) = match initiator {
        Some(initiator) if about.principal_subject.is_empty() => {
            (initiator.issuer.clone(), initiator.subject.clone())
        }
        _ => (
            about.principal_issuer.clone(),
            about.principal_subject.clone(),
        ),
    };

    let rule = finding.and_then(|finding| {
        ledger
            .rules
            .as_ref()?
            .rules()
            .find(|rule| rule.id == finding.rule_id)
    });

    Ok(v1::Signal {
        principal_issuer,
        principal_subject,
        agent_id: agent.to_owned(),
        rule_id: finding
            .map(|finding| finding.rule_id.clone())
            .unwrap_or_default(),
        severity: finding.map(|finding| finding.severity).unwrap_or_default(),
        rule_description: rule
            .map(|rule| shortened(&rule.description))
            .unwrap_or_default(),
        ..about
    })
}

fn shortened(text: &str) -> String {
    text.get(..text.floor_char_boundary(REASON_BYTES_MAX))
        .unwrap_or_default()
        .to_owned()
}
