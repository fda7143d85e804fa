//! Sums up consecutive entries in memory, so that each row of the file is written once for all of
//! them. This decides what the index holds.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use proofline_proto::v1::{self, Dimension, Verdict, command::Action, event::Body};
use proofline_verifier::{
    EntryKeys, LogEntry,
    model::{ApprovalAnswer, call, fold::Part},
};
use proofline_views::{
    calls::{CallRow, sub_agent_links},
    clock::HOUR_NS,
    entry::{command_of, happened, operator_decision},
};

use crate::model::{Answer, Counts, Feed, NameKind};

const ENTRIES_MAX: usize = 50_000;
/// An estimate of the memory that a batch may take, which entries with many long names reach first.
const BYTES_MAX: usize = 48 << 20;
const ROW_BYTES: usize = 128;

/// The position of a name in its [`TenantBatch`].
pub(crate) type NameSlot = usize;

/// The changes that some entries of one feed make.
pub struct Batch {
    pub(crate) feed: Feed,
    pub(crate) tenants: BTreeMap<String, TenantBatch>,
    entries: usize,
    bytes: usize,
}

#[derive(Default)]
pub(crate) struct TenantBatch {
    pub(crate) slots: HashMap<(NameKind, String), NameSlot>,
    pub(crate) uses: HashMap<NameSlot, NameUse>,
    pub(crate) sessions: BTreeMap<NameSlot, SessionChange>,
    /// By hour since the Unix epoch.
    pub(crate) totals: HashMap<(u64, NameSlot), Counts>,
    /// By hour, rule and session.
    pub(crate) severe: HashMap<(u64, NameSlot, Option<NameSlot>), Counts>,
    /// Each with its session.
    pub(crate) call_parts: Vec<(String, Part)>,
    /// By entry.
    pub(crate) call_heads: HashMap<u64, CallRow>,
    /// Each is a parent and a child.
    pub(crate) sub_agents: BTreeSet<(NameSlot, NameSlot)>,
    pub(crate) requests: Vec<Request>,
    pub(crate) answers: Vec<RequestAnswer>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct NameUse {
    pub(crate) entries: u64,
    pub(crate) last_index: u64,
    pub(crate) last_ns: u64,
}

#[derive(Default)]
pub(crate) struct SessionChange {
    pub(crate) first_index: u64,
    pub(crate) first_ns: u64,
    pub(crate) last_ns: u64,
    pub(crate) actor: Actor,
    pub(crate) parent: Option<NameSlot>,
    pub(crate) purpose: Option<NameSlot>,
    pub(crate) entries: u64,
    /// Of the newest start or end of a run. A start is unspecified.
    pub(crate) outcome: Option<i32>,
    pub(crate) is_sealed: bool,
    pub(crate) verdicts: u32,
    pub(crate) vantages: u32,
    pub(crate) keys: BTreeSet<NameSlot>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Actor {
    pub(crate) agent: Option<NameSlot>,
    pub(crate) person: Option<NameSlot>,
}

pub(crate) struct Request {
    pub(crate) intent_index: u64,
    pub(crate) committed_ns: u64,
    pub(crate) session: Option<NameSlot>,
    pub(crate) actor: Actor,
    pub(crate) tool: Option<NameSlot>,
}

pub(crate) struct RequestAnswer {
    pub(crate) entry_index: u64,
    pub(crate) intent_index: u64,
    pub(crate) committed_ns: u64,
    pub(crate) answer: Answer,
    pub(crate) operator: Option<NameSlot>,
}

impl Batch {
    pub fn new(feed: Feed) -> Self {
        Self {
            feed,
            tenants: BTreeMap::new(),
            entries: 0,
            bytes: 0,
        }
    }

    /// Returns whether it is time to commit.
    pub fn is_full(&self) -> bool {
        self.entries >= ENTRIES_MAX || self.bytes >= BYTES_MAX
    }

    /// Adds the next entry. One that belongs to no tenant of the feed changes nothing.
    pub fn add(&mut self, entry: &LogEntry) {
        self.entries += 1;
        let keys = EntryKeys::from_entry(entry);
        let command = command_of(entry);

        let tenant = match (&entry.event, &command) {
            (Some(event), _) => Some(&event.tenant_id),
            (_, Some(Action::OpenIncident(command))) => Some(&command.tenant_id),
            (_, Some(Action::ResolveApproval(command))) => Some(&command.tenant_id),
            (_, Some(Action::WithdrawApproval(command))) => Some(&command.tenant_id),
            _ => keys
                .carried
                .iter()
                .map(|key| &key.tenant_id)
                .find(|tenant| !tenant.is_empty()),
        };
        let is_of_feed = |tenant: &&String| {
            *tenant != "*" && (self.feed == Feed::AllTenants || self.feed.name() == *tenant)
        };
        let Some(tenant) = tenant.filter(is_of_feed).cloned() else {
            return;
        };

        let own = keys
            .carried
            .into_iter()
            .filter(|key| key.tenant_id == tenant || key.dimension == Dimension::Collector);
        let keys: Vec<_> = own.map(|key| (key.dimension, key.value)).collect();
        self.bytes += keys
            .iter()
            .map(|(_, value)| value.len() + ROW_BYTES)
            .sum::<usize>();

        self.tenants
            .entry(tenant)
            .or_default()
            .add(entry, keys, command.as_ref());
    }
}

impl TenantBatch {
    fn slot(&mut self, kind: NameKind, value: String) -> NameSlot {
        let next = self.slots.len();
        *self.slots.entry((kind, value)).or_insert(next)
    }

    fn named(&mut self, kind: NameKind, value: &str) -> Option<NameSlot> {
        (!value.is_empty()).then(|| self.slot(kind, value.to_owned()))
    }

    fn add(&mut self, entry: &LogEntry, keys: Vec<(Dimension, String)>, command: Option<&Action>) {
        let index = entry.index.0;
        let unix_ns = happened(entry);

        let mut carried = Vec::new();
        for (dimension, value) in keys {
            let kind = if dimension == Dimension::ParentSession {
                Dimension::Session
            } else {
                dimension
            };
            let slot = self.slot(NameKind::Key(kind), value);
            let used = self.uses.entry(slot).or_default();
            *used = NameUse {
                entries: used.entries + u64::from(kind == dimension),
                last_index: index,
                last_ns: used.last_ns.max(unix_ns),
            };
            carried.push((dimension, slot));
        }
        let first = |wanted| {
            carried
                .iter()
                .find(|(dimension, _)| *dimension == wanted)
                .map(|(_, slot)| *slot)
        };

        self.add_to_calls(entry);

        let actor = self.actor(entry);
        let zero = Counts {
            last_index: index,
            last_unix_ns: unix_ns,
            ..Counts::default()
        };
        self.count(entry, command, actor, zero);
        let session = entry
            .session
            .as_ref()
            .and_then(|session| self.named(NameKind::Key(Dimension::Session), &session.session_id));

        if entry
            .decision
            .as_ref()
            .is_some_and(|decision| decision.verdict() == Verdict::RequireApproval)
        {
            let tool = first(Dimension::Tool);
            self.requests.push(Request {
                intent_index: index,
                committed_ns: entry.committed_unix_ns,
                session,
                actor,
                tool,
            });
        }

        if let Some((intent_index, answer)) = command.and_then(answer) {
            let signers = operator_decision(entry).map(|decision| decision.operator_ids.join(", "));
            let operator = signers.and_then(|signers| self.named(NameKind::Operator, &signers));
            self.answers.push(RequestAnswer {
                entry_index: index,
                intent_index,
                committed_ns: entry.committed_unix_ns,
                answer,
                operator,
            });
        }

        let Some(session) = session else { return };
        let purpose = purpose(entry).and_then(|id| self.named(NameKind::Purpose, id));
        let begun = || SessionChange {
            first_index: index,
            first_ns: unix_ns,
            ..SessionChange::default()
        };
        let change = self.sessions.entry(session).or_insert_with(begun);

        if !call::is_mismatch(entry) {
            change.actor = Actor {
                agent: change.actor.agent.or(actor.agent),
                person: change.actor.person.or(actor.person),
            };
            change.parent = change.parent.or(first(Dimension::ParentSession));
            change.purpose = change.purpose.or(purpose);
        }
        change.first_ns = change.first_ns.min(unix_ns);
        change.last_ns = change.last_ns.max(unix_ns);
        change.entries += 1;

        change.is_sealed |= matches!(command, Some(Action::SealSession(_)));

        let filtered = carried.iter().filter(|(dimension, _)| {
            matches!(
                dimension,
                Dimension::Tool | Dimension::Resource | Dimension::Rule
            )
        });
        change.keys.extend(filtered.map(|(_, slot)| slot));
        if let (Some(event), Some(decision)) = (&entry.event, &entry.decision)
            && !decision.is_mismatch()
        {
            change.add_event(event, decision);
        }
    }

    fn add_to_calls(&mut self, entry: &LogEntry) {
        if let Some(head) = CallRow::head(entry) {
            self.named(NameKind::Outline, &head.outline);
            self.named(NameKind::RuleSet, &head.rule_set);
            self.call_heads.insert(entry.index.0, head);
        }

        let session = NameKind::Key(Dimension::Session);
        if let Some((id, part)) = Part::from_entry(entry) {
            self.named(session, &id);
            self.call_parts.push((id, part));
        }
        for (parent, child) in sub_agent_links(entry) {
            let link = (
                self.slot(session, parent.to_owned()),
                self.slot(session, child.to_owned()),
            );
            self.sub_agents.insert(link);
        }
    }

    fn actor(&mut self, entry: &LogEntry) -> Actor {
        let Some(attribution) = entry
            .event
            .as_ref()
            .and_then(|event| event.attribution.as_ref())
        else {
            return Actor::default();
        };

        let person = attribution
            .initiator
            .as_ref()
            .filter(|person| !person.subject.is_empty())
            .map(|person| {
                self.named(NameKind::Issuer, &person.issuer);
                self.slot(
                    NameKind::Key(Dimension::Principal),
                    proofline_views::lineage::principal_key(person),
                )
            });
        Actor {
            agent: attribution
                .agent
                .as_ref()
                .and_then(|agent| self.named(NameKind::Key(Dimension::Agent), &agent.agent_id)),
            person,
        }
    }

    /// Adds an entry to the totals of its tenant, its agent and its rules. Calls are counted when they are written.
    fn count(&mut self, entry: &LogEntry, command: Option<&Action>, actor: Actor, zero: Counts) {
        let mut counts = Counts {
            incidents: matches!(command, Some(Action::OpenIncident(_))).into(),
            ..zero
        };
        let hour = zero.last_unix_ns / HOUR_NS;

        // A repeated report copies the findings of the first. It has its own only if it was still
        // in time to block the call.
        let is_copy = entry.same_call_as().is_some() && !call::was_blocked(entry);
        for finding in call::findings(entry).filter(|_| !is_copy && !call::is_self_test(entry)) {
            let found = Counts {
                findings: 1,
                severity: finding.severity(),
                ..zero
            };
            let rule = self.slot(NameKind::Key(Dimension::Rule), finding.rule_id.clone());
            // A finding is as old as its commit, so a severe one cannot be hidden by dating its
            // event back.
            let made = Counts {
                findings: 1,
                severity: found.severity,
                last_unix_ns: entry.committed_unix_ns,
                ..zero
            };
            *self
                .totals
                .entry((made.last_unix_ns / HOUR_NS, rule))
                .or_default() += made;

            // The findings of a containment only repeat that it is in force.
            if found.severity >= v1::Severity::High && finding.rule_id != "built-in/contained" {
                let session =
                    self.named(NameKind::Key(Dimension::Session), call::session_id(entry));
                *self
                    .severe
                    .entry((made.last_unix_ns / HOUR_NS, rule, session))
                    .or_default() += made;
            }
            counts += found;
        }

        if counts != zero || call::class(entry).is_some() {
            let tenant = self.slot(NameKind::Tenant, String::new());
            for slot in [tenant].into_iter().chain(actor.agent) {
                *self.totals.entry((hour, slot)).or_default() += counts;
            }
        }
    }
}

impl SessionChange {
    fn add_event(&mut self, event: &v1::Event, decision: &v1::Decision) {
        if !proofline_views::targets::is_report(event)
            && !proofline_verifier::internal::is_unasked(event)
        {
            self.verdicts |= 1 << i32::from(decision.verdict());
        }
        self.vantages |= 1 << i32::from(event.vantage());

        match &event.body {
            Some(Body::RunStarted(_)) => self.outcome = Some(v1::OutcomeStatus::Unspecified.into()),
            Some(Body::RunEnded(ended)) => self.outcome = Some(ended.status),
            _ => {}
        }
    }
}

fn answer(command: &Action) -> Option<(u64, Answer)> {
    let (intent_index, answer) = ApprovalAnswer::from_command(command)?;
    let answer = match answer {
        ApprovalAnswer::Approved => Answer::Approved,
        ApprovalAnswer::Confirmed => Answer::Confirmed,
        ApprovalAnswer::Refused => Answer::Denied,
        ApprovalAnswer::Withdrawn => Answer::Withdrawn,
    };
    Some((intent_index, answer))
}

/// Returns the id of an event's purpose or workflow. A purpose that is only declared in words is
/// free text, and stays out.
fn purpose(entry: &LogEntry) -> Option<&str> {
    let event = entry.event.as_ref()?;
    let workflow = if let Some(Body::RunStarted(started)) = &event.body {
        Some(&started.workflow)
    } else {
        None
    };
    let named = [
        entry.decision.as_ref().map(|decision| &decision.purpose_id),
        event
            .attribution
            .as_ref()
            .map(|attribution| &attribution.purpose_id),
        workflow,
    ];
    named
        .into_iter()
        .flatten()
        .map(String::as_str)
        .find(|id| !id.is_empty())
}
