//! What happened after a containment began: verdicts, denied actions that ran anyway, and outlet
//! deliveries.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use anyhow::Result;
use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::{
    LogEntry, RAN_DESPITE_BLOCK,
    model::{
        call,
        fold::{Call, Calls, End},
    },
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    list::{Containment, history},
    pseudonyms::check_pseudonyms,
};
use crate::{
    basis::WithBasis,
    connection::Connection,
    describe,
    entry::DecodedEntry,
    error::in_one_line,
    json::Decimal,
    lineage::{self, Completeness, Window, WindowBound},
    targets::{AccessClass, TargetAccess, TargetQuery, TargetReport},
};

const PAGE_SIZE: u32 = 50;

/// Counts over the entries that followed a containment.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct ContainmentEffect {
    pub containment: Containment,
    /// The number of covered events, by verdict. The reports of targets are in `targets`.
    pub verdicts: BTreeMap<&'static str, Decimal>,
    /// The last covered event.
    pub last_event: Option<LastEvent>,
    /// Covered events that were allowed. A correct ledger has none.
    pub allowed: Vec<Decimal>,
    /// Denied actions that ran anyway, each once, ordered by intent. Their outcomes may follow the
    /// release.
    pub carried_out: Vec<BlockedAction>,
    /// Denied actions that were reported as failed or timed out, and so may have had an effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tried: Vec<BlockedAction>,
    /// Why `carried_out` may lack calls whose outcomes it did not cover. Absent if those were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub later_outcomes_unknown: Option<String>,
    /// Calls that were not denied, and that ran or ended afterwards, each once. `intent_index` is 0 if
    /// the call was not found.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ran_afterwards: Vec<BlockedAction>,
    /// Outcomes that show a run, and whose calls were not found. They may have been denied.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undecided: Vec<Decimal>,
    /// Entries that reject an event of a sealed session.
    pub rejected: Vec<Decimal>,
    /// Whether `rejected` is incomplete, as before apply version 2.
    pub rejected_unknown: bool,
    /// The accesses that it covered by the targets' clocks, or may have. Absent if no collector
    /// reports for a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets: Option<TargetReport>,
    /// The newest attempt of each outlet message, by entry, ordinal and outlet.
    #[serde(skip)]
    pub deliveries: BTreeMap<(u64, u32, String), DeliveryAttempt>,
    /// The session of each covered report that was blocked, by tenant and entry.
    #[serde(skip)]
    blocked_reports: BTreeMap<String, BTreeMap<u64, String>>,
    /// Their first reports.
    #[serde(skip)]
    blocked_attempts: BTreeSet<u64>,
    #[serde(skip)]
    cursor: u64,
}

#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
pub struct LastEvent {
    pub index: Decimal,
    /// The time since the containment began.
    pub delay_ns: Decimal,
}

/// An action that an outcome reports as done.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct BlockedAction {
    /// The first outcome that reports it.
    pub index: Decimal,
    /// The entry of its intent.
    pub intent_index: Decimal,
    pub tool: String,
    pub resource: String,
}

#[derive(Clone, Debug)]
pub struct DeliveryAttempt {
    pub delivery: v1::OutletDelivery,
    pub delay_ns: u64,
}

/// An entry that followed a containment.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct EffectEntry {
    pub index: Decimal,
    /// The time since the containment began.
    pub delay_ns: Decimal,
    pub entry: DecodedEntry,
    #[serde(skip)]
    pub carried_out: Option<BlockedAction>,
}

/// What a containment blocked, what ran despite it, and which outlets were notified.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct EffectReport {
    #[serde(flatten)]
    pub effect: ContainmentEffect,
    /// The entries that followed the containment.
    pub entries: Vec<EffectEntry>,
    /// The sessions that got work from its target, or used that credential, and are not stopped.
    /// Absent if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub continuing_sessions: Option<Vec<String>>,
    /// Each outlet that follows the tenant. Absent if they could not be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outlets: Option<Vec<super::OutletNotification>>,
    /// Why it may stop nobody. Absent if nothing suggests that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_warning: Option<String>,
}

impl EffectReport {
    pub async fn load(id: u64, tenant: &str, connection: &Connection) -> Result<WithBasis<Self>> {
        let mut entries = Vec::new();
        let mut effect = ContainmentEffect::default()
            .update(id, tenant, connection, |entry| entries.push(entry))
            .await?;
        effect.read_later_outcomes(connection).await;
        effect.check_targets(tenant, connection).await?;
        Box::pin(check_pseudonyms(&effect.containment, connection)).await;

        // The import of an earlier access did not follow the containment.
        let began_ns = effect.containment.began_unix_ns;
        entries
            .retain(|it| !it.entry.is_target_report() || it.entry.happened_unix_ns() >= began_ns);

        Ok(effect.map(|effect| Self {
            effect,
            entries,
            continuing_sessions: None,
            outlets: None,
            target_warning: None,
        }))
    }
}

/// The calls of some sessions.
#[derive(Default)]
struct SessionCalls {
    calls: Calls,
    /// The tool and the first resource of each report, by entry.
    names: BTreeMap<u64, (String, String)>,
    /// Why entries may be missing.
    gap: Option<String>,
}

impl SessionCalls {
    /// Reads them from an entry on. The log records the query.
    async fn read(
        tenant: &str,
        sessions: &BTreeSet<String>,
        from: u64,
        connection: &Connection,
    ) -> Result<Self> {
        let key = |id: &String| lineage::key(tenant, v1::Dimension::Session, id);
        let keys: Vec<_> = sessions.iter().map(key).collect();
        let window = Window {
            from: Some(WindowBound::Index(from)),
            to: None,
            purpose: "the calls of a contained session".to_owned(),
        };

        let mut read = Self::default();
        let add = |entry: &LogEntry| {
            read.calls.add(entry);
            if let Some(intent) = call::intent(entry) {
                let resource = intent.resources.first().map_or("", |it| &it.uri);
                let names = (call::tool_name(intent).to_owned(), resource.to_owned());
                read.names.insert(entry.index.0, names);
            }
        };
        let results = lineage::each_entry(&keys, &window, connection, add).await?;

        let incomplete = results
            .iter()
            .find(|it| it.completeness() != Completeness::Complete);
        read.gap = incomplete.map(lineage::QueryResult::detail);
        Ok(read)
    }

    fn action(&self, attempt: &Call) -> Option<v1::DeniedAction> {
        let report = attempt.strictest()?;
        let (tool, resource) = self.names.get(&report.index)?.clone();
        Some(v1::DeniedAction {
            intent_index: report.attempt(),
            tool,
            resource,
        })
    }

    fn ended_by(&self, attempt: &Call, end: &End) -> Option<BlockedAction> {
        let action = self.action(attempt)?;
        Some(BlockedAction {
            index: end.index.into(),
            intent_index: action.intent_index.into(),
            tool: action.tool,
            resource: action.resource,
        })
    }
}

/// A node may have swept a call with its ended log, so such calls are read from their sessions.
/// Returns the outcomes whose calls are still unknown.
async fn find_earlier_calls(
    entries: &mut [v1::AfterEntry],
    connection: &Connection,
) -> Result<Vec<Decimal>> {
    let mut undecided = Vec::new();
    let mut sessions = BTreeMap::new();

    for after in entries {
        let entry = LogEntry::parse(&after.entry)?;
        let is_flagged = call::has_built_in(&entry, RAN_DESPITE_BLOCK);
        let may_be_forgotten = match call::relations(&entry) {
            Some(relations) => relations.call_index == 0,
            None => connection.client.newest_log() > 0,
        };
        let is_open =
            is_flagged || (may_be_forgotten && call::outcome(&entry).is_some_and(call::has_run));
        let is_named = after
            .carried_out
            .as_ref()
            .is_some_and(|it| !(it.tool.is_empty() && it.resource.is_empty()));
        let Some(place) = entry.session.as_ref().filter(|_| is_open && !is_named) else {
            continue;
        };

        let session = match sessions.entry((place.tenant_id.clone(), place.session_id.clone())) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let ids = [place.session_id.clone()].into();
                new.insert(SessionCalls::read(&place.tenant_id, &ids, 0, connection).await?)
            }
        };

        let attempt = session.calls.attempt_of(after.index);
        match attempt.and_then(|it| Some((it, session.action(it)?))) {
            Some((attempt, action)) if attempt.run_despite_block().is_some() => {
                after.carried_out = Some(action)
            }
            Some((_, action)) => after.ended = Some(action),
            None => undecided.extend(after.carried_out.is_none().then_some(Decimal(after.index))),
        }
    }
    Ok(undecided)
}

fn shows_run(entry: &DecodedEntry) -> bool {
    let Some(Body::Event(recorded)) = entry.body() else {
        return false;
    };
    let Ok(Some(v1::event::Body::ActionOutcome(outcome))) =
        recorded.decode_event().map(|it| it.body)
    else {
        return false;
    };

    // Some agents report that a command has ended, and not how.
    call::has_run(&outcome)
        || (outcome.status() == v1::OutcomeStatus::Unknown && !outcome.report_digest.is_empty())
}

impl ContainmentEffect {
    /// Fetches and counts the entries since the last update, and passes each to `each`.
    pub async fn update(
        mut self,
        id: u64,
        tenant: &str,
        connection: &Connection,
        mut each: impl FnMut(EffectEntry),
    ) -> Result<WithBasis<Self>> {
        connection.client.learn_logs().await?;
        loop {
            let after_index = self.cursor;
            let request = v1::AfterContainmentRequest {
                tenant_id: tenant.to_owned(),
                containment_id: id,
                after_index,
                page_size: PAGE_SIZE,
            };
            let page = connection.client.send(&request).await?;

            let mut summary = page.containment.unwrap_or_default();
            crate::entry::fill_inherited(&mut summary.order, summary.cause_index, connection).await;
            crate::entry::fill_inherited(
                &mut summary.release,
                summary.released_by_index,
                connection,
            )
            .await;
            self.containment = summary.into();
            self.rejected_unknown = page.rejected_unknown;
            let mut entries = page.entries;
            self.undecided
                .extend(find_earlier_calls(&mut entries, connection).await?);
            for entry in entries {
                self.add_blocked(&LogEntry::parse(&entry.entry)?);
                each(self.add(entry)?);
            }

            if page.next_after <= after_index {
                return Ok(connection.reported(self));
            }
            self.cursor = page.next_after;
        }
    }

    /// Adds the blocked calls that ran by an outcome which the containment did not cover, as after its
    /// release. The log records the query.
    pub async fn read_later_outcomes(&mut self, connection: &Connection) {
        self.later_outcomes_unknown = None;
        self.tried.clear();
        for (tenant, reports) in self.blocked_reports.clone() {
            let sessions = reports.values().cloned().collect();
            let from = reports.keys().copied().fold(u64::MAX, u64::min);
            let read = match SessionCalls::read(&tenant, &sessions, from, connection).await {
                Ok(read) => read,
                Err(error) => {
                    self.later_outcomes_unknown = Some(in_one_line(&error));
                    continue;
                }
            };

            for attempt in reports.keys().filter_map(|it| read.calls.attempt_of(*it)) {
                // A call that another reporter repeats now may have run before the containment.
                let began = self.containment.cause_index;
                let run = attempt.run_despite_block().and_then(|first| {
                    let mut ends = attempt.ends.iter();
                    ends.find(|end| end.shows_run && end.index >= first.index.max(began))
                });
                if let Some(action) = run.and_then(|end| read.ended_by(attempt, end)) {
                    self.add_carried_out(&action);
                }

                let tried = attempt.try_despite_block();
                let tried = tried.and_then(|end| read.ended_by(attempt, end));
                self.tried
                    .extend(tried.filter(|it| !self.tried.contains(it)));
            }
            self.later_outcomes_unknown = self.later_outcomes_unknown.take().or(read.gap);
        }
    }

    async fn check_targets(&mut self, tenant: &str, connection: &Connection) -> Result<()> {
        let id = Decimal(self.containment.containment_id);
        let purpose = format!("the effect of containment {id}");
        let query = TargetQuery {
            fallback: proofline_verifier::internal::walk_of_subjects(&self.containment.targets),
            ..TargetQuery::since(self.containment.began_unix_ns, tenant, &purpose, connection)
        };

        if let Some(report) = query.run_if_any(history(tenant, connection)).await? {
            self.add_targets(report);
        }
        Ok(())
    }

    /// Takes the accesses that concern it from a reconciliation.
    pub fn add_targets(&mut self, mut report: TargetReport) {
        let id = Decimal(self.containment.containment_id);
        report
            .accesses
            .retain(|it| it.containments.contains(&id) || it.uncertain.contains(&id));
        report.accesses.sort_by_key(|it| it.happened_unix_ns);
        report.created_credentials.clear();
        self.targets = Some(report);

        let began_ns = self.containment.began_unix_ns;
        let served = self.served_accesses().map(|it| LastEvent {
            index: it.index,
            delay_ns: it.happened_unix_ns.0.saturating_sub(began_ns).into(),
        });
        self.last_event = served.chain(self.last_event).max_by_key(|it| it.delay_ns);

        let denied = self
            .served_accesses()
            .filter(|it| it.status != "failed")
            .filter_map(|access| {
                let intent = access.refused_intent.as_ref()?;
                Some(BlockedAction {
                    index: access.index,
                    intent_index: intent.index,
                    tool: intent.tool.clone(),
                    resource: access.resource.clone(),
                })
            });
        for action in denied.collect::<Vec<_>>() {
            self.add_carried_out(&action);
        }
    }

    /// Returns the accesses that targets did not refuse although it covered them.
    pub fn served_accesses(&self) -> impl Iterator<Item = &TargetAccess> {
        let id = Decimal(self.containment.containment_id);
        let accesses = self.targets.iter().flat_map(|it| &it.accesses);
        accesses.filter(move |it| it.class != AccessClass::Refused && it.containments.contains(&id))
    }

    /// Counts the covered events that were not allowed.
    pub fn blocked(&self) -> u64 {
        self.verdicts.values().map(|count| count.0).sum::<u64>() - self.allowed.len() as u64
    }

    /// Counts the attempts at a call that it denied.
    pub fn blocked_attempts(&self) -> usize {
        self.blocked_attempts.len()
    }

    fn add_blocked(&mut self, entry: &LogEntry) {
        let is_blocked = call::intent(entry).is_some() && call::was_blocked(entry);
        self.blocked_attempts
            .extend(is_blocked.then(|| call::first_report(entry)));
        if let Some(place) = entry.session.as_ref().filter(|_| is_blocked) {
            let reports = self
                .blocked_reports
                .entry(place.tenant_id.clone())
                .or_default();
            reports.insert(entry.index.0, place.session_id.clone());
        }
    }

    fn add_carried_out(&mut self, action: &BlockedAction) {
        let known = self
            .carried_out
            .binary_search_by_key(&action.intent_index, |it| it.intent_index);
        if let Err(position) = known {
            self.carried_out.insert(position, action.clone());

            // Its first report may have been allowed, before the containment.
            self.ran_afterwards
                .retain(|it| it.intent_index != action.intent_index);
        }
    }

    fn add(&mut self, after: v1::AfterEntry) -> Result<EffectEntry> {
        let entry = DecodedEntry::new(&after.entry)?;
        let index = Decimal(after.index);
        let by_target = entry
            .happened_unix_ns()
            .checked_sub(self.containment.began_unix_ns);
        let is_earlier = entry.is_target_report() && by_target.is_none();
        let delay_ns = Decimal(
            by_target
                .filter(|_| entry.is_target_report())
                .unwrap_or(after.delay_ns),
        );
        self.cursor = after.index;

        match (entry.body(), entry.verdict()) {
            (Some(Body::Event(_)), Some(verdict)) if !entry.is_target_report() => {
                let count = self.verdicts.entry(describe::verdict(verdict)).or_default();
                count.0 += 1;
                self.last_event = Some(LastEvent { index, delay_ns });
                if verdict == v1::Verdict::Allow {
                    self.allowed.push(index);
                }
            }
            (Some(Body::Rejection(_)), _) => self.rejected.push(index),
            (Some(Body::OutletDelivery(delivery)), _) => {
                let attempt = DeliveryAttempt {
                    delivery: delivery.clone(),
                    delay_ns: after.delay_ns,
                };
                self.deliveries.insert(
                    (
                        delivery.entry_index,
                        delivery.ordinal,
                        delivery.outlet_id.clone(),
                    ),
                    attempt,
                );
            }
            _ => {}
        }

        if after.carried_out.is_none() && !self.undecided.contains(&index) && shows_run(&entry) {
            let v1::DeniedAction {
                intent_index,
                tool,
                resource,
            } = after.ended.unwrap_or_default();

            // The decision still names a call that the node has swept with its log.
            let intent_index = entry.ended_call().unwrap_or(intent_index);
            if intent_index == 0
                || self
                    .ran_afterwards
                    .iter()
                    .chain(&self.carried_out)
                    .all(|known| known.intent_index.0 != intent_index)
            {
                self.ran_afterwards.push(BlockedAction {
                    index,
                    intent_index: intent_index.into(),
                    tool,
                    resource,
                });
            }
        }

        let carried_out = after
            .carried_out
            .filter(|_| !is_earlier)
            .map(|reported| BlockedAction {
                index,
                intent_index: reported.intent_index.into(),
                tool: reported.tool,
                resource: reported.resource,
            });
        if let Some(action) = &carried_out {
            self.add_carried_out(action);
        }

        Ok(EffectEntry {
            index,
            delay_ns,
            entry,
            carried_out,
        })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use serde_json::json;

    use super::*;

    fn outcome(index: u64, intent_index: u64, resource: &str) -> v1::AfterEntry {
        let outcome = v1::ActionOutcome {
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        let event = v1::Event {
            body: Some(v1::event::Body::ActionOutcome(outcome)),
            ..Default::default()
        };
        let core = v1::EntryCore {
            index,
            decision: Some(v1::Decision {
                verdict: v1::Verdict::Deny.into(),
                ..Default::default()
            }),
            body: Some(Body::Event(v1::RecordedEvent {
                at: None,
                event: event.encode_to_vec().into(),
            })),
            ..Default::default()
        };
        let entry = v1::Entry {
            core: core.encode_to_vec().into(),
            session_root: Vec::new(),
        }
        .encode_to_vec();
        let action = v1::DeniedAction {
            intent_index,
            tool: "refund".to_owned(),
            resource: resource.to_owned(),
        };
        v1::AfterEntry {
            ended: None,
            index,
            delay_ns: 1,
            entry,
            carried_out: (intent_index != 0).then_some(action),
        }
    }

    #[test]
    fn call_counts_once_after_its_intent_was_swept() {
        let mut effect = ContainmentEffect::default();
        for (index, call_index) in [(8, 5), (9, 5), (10, 6)] {
            let mut after = outcome(index, 0, "");
            let mut entry = v1::Entry::decode(&after.entry[..]).unwrap();
            let mut core = v1::EntryCore::decode(&entry.core[..]).unwrap();
            let decision = core.decision.as_mut().unwrap();
            decision.relations.get_or_insert_default().call_index = call_index;

            entry.core = core.encode_to_vec().into();
            after.entry = entry.encode_to_vec();
            effect.add(after).unwrap();
        }

        let calls = effect.ran_afterwards.iter().map(|it| it.intent_index.0);
        assert_eq!(Vec::from_iter(calls), [5, 6]);
    }

    #[test]
    fn action_despite_block_counts_once() {
        let mut effect = ContainmentEffect::default();
        for entry in [
            outcome(8, 0, ""),
            outcome(9, 5, "crm://7"),
            outcome(10, 5, "crm://7"),
            outcome(11, 4, "crm://8"),
        ] {
            effect.add(entry).unwrap();
        }
        let expected = json!([
            { "index": "11", "intent_index": "4", "tool": "refund", "resource": "crm://8" },
            { "index": "9", "intent_index": "5", "tool": "refund", "resource": "crm://7" },
        ]);
        assert_eq!(
            serde_json::to_value(&effect).unwrap()["carried_out"],
            expected
        );
        assert_eq!((effect.blocked(), effect.allowed.len()), (4, 0));
    }
}
