//! Facts that follow from the event itself and, for an outcome, from its intent. Nothing here reads
//! or writes a row.

use proofline_proto::{feature::Feature, v1};
use v1::event::Body;

use super::intents::IntentRecord;
use super::{HOUR_NS, distinct};
use crate::ids::UnixNanos;
use crate::limits::COUNT_MAX;
use crate::model::act::{self, EventSummary};
use crate::model::outcome::EXIT_CODE;

/// Fills in who did what to which resources, how much, and when. The strings of `facts` must be
/// empty: they are appended to, which reuses their allocations.
pub(super) fn fill(
    facts: &mut v1::Facts,
    event: &v1::Event,
    act: &EventSummary<'_>,
    agent: &str,
    now: UnixNanos,
) {
    let session = event
        .session
        .as_ref()
        .map_or("", |session| session.session_id.as_str());
    facts.action.push_str(act.action);
    facts.tenant.push_str(&event.tenant_id);
    facts.agent.push_str(agent);
    facts.session.push_str(session);
    facts.vantage.push_str(act::vantage_name(event.vantage()));
    facts.tool.push_str(act.tool_name());
    facts.server.push_str(act.server);
    facts.status.push_str(act::status_name(act.status));
    facts.error_type.push_str(act.error_type);

    fill_resources(facts, &act.resources);

    facts.writes = act.writes();
    facts.egress = act.egress;
    facts.risk_tier = enum_number(act.tier().into());

    facts.records = act.records.min(COUNT_MAX);
    facts.bytes_read = act.bytes_read.min(COUNT_MAX);
    facts.bytes_out = act.bytes_out.min(COUNT_MAX);
    facts.amount = act.amount.min(COUNT_MAX);
    facts.tokens = act.tokens.min(COUNT_MAX);

    if let Some(attribution) = &event.attribution {
        facts.unattributed = attribution.unattributed() != v1::UnattributedReason::Unspecified;
        facts.asserted_delegation = attribution
            .delegation
            .iter()
            .any(|hop| hop.proof() == v1::HopProof::Asserted);
    }

    facts.hour = hour(now.0);
    facts.weekday = weekday(now.0);
    facts.observed_hour = hour(event.observed_unix_ns);
    facts.observed_weekday = weekday(event.observed_unix_ns);

    // This means "never". A session that has had a step-up overwrites it.
    facts.step_up_age_s = COUNT_MAX;
}

fn fill_resources(facts: &mut v1::Facts, resources: &[&v1::Resource]) {
    let uris = resources.iter().map(|resource| resource.uri.as_str());
    let systems = resources.iter().map(|resource| resource.system.as_str());
    let tags = resources
        .iter()
        .flat_map(|resource| resource.tags.iter().map(String::as_str));
    let regions = resources.iter().map(|resource| resource.region.as_str());
    distinct(&mut facts.resources, uris);
    distinct(&mut facts.systems, systems);
    distinct(&mut facts.tags, tags);
    distinct(&mut facts.regions, regions);

    // Rules see one environment and one classification: the highest among the resources.
    let environment = resources
        .iter()
        .map(|resource| resource.environment())
        .max()
        .unwrap_or_default();
    let classification = resources
        .iter()
        .map(|resource| resource.classification)
        .max()
        .unwrap_or_default();
    facts
        .environment
        .push_str(act::environment_name(environment));
    facts.classification = enum_number(classification);
}

/// An event that names no initiator has its session's, so that it cannot escape a rule.
pub(super) fn fill_person(facts: &mut v1::Facts, event: &v1::Event, bound: Option<&v1::Principal>) {
    let attribution = event.attribution.as_ref();
    let named = attribution.and_then(|it| it.initiator.as_ref());
    facts.person_verified = named.is_some() && attribution.is_some_and(|it| it.initiator_verified);

    if let Some(person) = named.or(bound) {
        facts.person.push_str(&person.subject);
        facts.person_issuer.push_str(&person.issuer);
    }
}

/// Compares an outcome with the verdict on its intent. Needs the status that [`fill`] sets.
pub(super) fn fill_outcome(
    facts: &mut v1::Facts,
    event: &v1::Event,
    intent: Option<&IntentRecord>,
    version: u32,
) {
    if !matches!(event.body, Some(Body::ActionOutcome(_))) {
        return;
    }

    // A command that exited with an error code did not succeed, but it did run.
    let has_run = facts.status == "succeeded"
        || (Feature::ExitCodes.is_in(version) && facts.error_type.starts_with(EXIT_CODE));
    facts.intent_unknown = intent.is_none();
    facts.outcome_of_denied =
        has_run && intent.is_some_and(|intent| intent.verdict == v1::Verdict::Deny);
}

/// Treats a tool that declares itself destructive as a destructive write. The hint changes only
/// these two facts: the session's counters still take a tool that the map calls a read for one.
pub(super) fn apply_destructive_hint(facts: &mut v1::Facts, act: &EventSummary<'_>) {
    let hints = act.tool.and_then(|tool| tool.declared_hints);
    if hints.is_some_and(|hints| hints.destructive && !hints.read_only) {
        let destructive = enum_number(v1::RiskTier::Destructive.into());
        facts.risk_tier = facts.risk_tier.max(destructive);
        facts.writes = true;
    }
}

/// Fills in where an intent's targets came from. Without a provenance these facts stay unset.
pub(super) fn fill_provenance(
    facts: &mut v1::Facts,
    event: &v1::Event,
    act: &EventSummary<'_>,
    version: u32,
) {
    if let Some(provenance) = &event.provenance
        && act.is_intent
    {
        let is_untrusted = provenance
            .targets
            .iter()
            .any(|target| !target.origin().is_trusted());
        facts.untrusted_target = Some(is_untrusted);
        facts.read_free_text = Some(provenance.read_free_text);

        // The collector's claim counts only as far as the event bears it out.
        if Feature::UnsourcedTargets.is_in(version) {
            let mut origins = provenance.targets.iter().map(v1::TargetOrigin::origin);
            let is_unsourced =
                origins.all(|origin| origin.is_trusted() || origin == v1::ValueOrigin::Nowhere);
            facts.unsourced_local =
                Some(provenance.unsourced_local && is_untrusted && is_unsourced && !act.egress);
        }
    }
}

/// Fills in what an intent's outline says. An event has none before apply version 4.
pub(super) fn fill_outline(facts: &mut v1::Facts, event: &v1::Event) {
    if let Some(v1::event::Body::ActionIntent(intent)) = &event.body
        && let Some(outline) = &intent.outline
    {
        facts.effect = Some(outline.effect().label().to_ascii_lowercase());
        facts.outline = Some(outline.to_string());
    }
}

/// Counts text that the collector has not seen as untrusted. The session's own taint stays as it
/// is, because the text may still be reported.
pub(super) fn apply_unseen_text(facts: &mut v1::Facts, event: &v1::Event) {
    let memory = event.collector_memory.as_ref();
    facts.tainted |= memory.is_some_and(|memory| memory.unseen_text);
}

/// Converts the number of a protobuf enum value. A negative one counts as unspecified.
fn enum_number(value: i32) -> u64 {
    u64::try_from(value).unwrap_or_default()
}

fn hour(unix_ns: u64) -> u64 {
    unix_ns / HOUR_NS % 24
}

/// The first of January 1970 was a Thursday, the fourth day of the week.
fn weekday(unix_ns: u64) -> u64 {
    (unix_ns / HOUR_NS / 24 + 3) % 7 + 1
}
