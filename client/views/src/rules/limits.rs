//! Limits on the volume of an agent's sessions: their rules, and how far each session went.

use std::collections::{BTreeMap, HashSet};

use proofline_ledger::{EventVolume, RuleSet};
use proofline_verifier::LogEntry;

const RULE_ID_BYTES_MAX: usize = 64;

/// A fact for which limits are learned.
#[derive(Clone, Copy, Debug)]
pub struct Measure {
    pub fact: &'static str,
    pub unit: &'static str,
    /// Its part of a rule's id.
    name: &'static str,
    /// The lowest limit.
    pub(super) floor: u64,
    /// The events that can raise it, in Cedar.
    actions: &'static str,
}

/// Peaks and limits are listed in this order.
pub const MEASURES: [Measure; 3] = [
    Measure {
        fact: "session_resources",
        unit: "resources",
        name: "resources",
        floor: 10,
        actions: r#"Action::"intent""#,
    },
    Measure {
        fact: "turn_calls",
        unit: "calls in a turn",
        name: "calls",
        floor: 20,
        actions: r#"Action::"intent""#,
    },
    Measure {
        fact: "session_bytes_read",
        unit: "bytes read",
        name: "bytes",
        floor: 65_536,
        actions: r#"[Action::"intent", Action::"action_outcome"]"#,
    },
];

/// Whom a limit is for. The agents `NAME~SUFFIX` share those of `NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LimitScope {
    pub(super) tenant: String,
    pub(super) agent: String,
}

impl LimitScope {
    pub fn new(tenant: &str, agent: &str) -> Self {
        let product = agent
            .split_once('~')
            .map(|(name, _)| name)
            .filter(|name| !name.is_empty());
        Self {
            tenant: tenant.to_owned(),
            agent: product.unwrap_or(agent).to_owned(),
        }
    }

    /// The id is the same each time, so that a new limit replaces the old one.
    pub(super) fn rule_id(&self, measure: Measure) -> String {
        let Self { tenant, agent } = self;
        let id = format!("usual-{}-{tenant}.{agent}", measure.name);

        let is_allowed = |letter: &char| letter.is_ascii_alphanumeric() || "-_.".contains(*letter);
        if id.len() <= RULE_ID_BYTES_MAX
            && id.chars().all(|it| is_allowed(&it))
            && !tenant.contains('.')
        {
            return id;
        }

        let digest = blake3::hash(format!("{tenant}\n{agent}").as_bytes()).to_hex();
        let start: String = id
            .chars()
            .filter(is_allowed)
            .take(RULE_ID_BYTES_MAX - 17)
            .collect();
        format!("{start}-{digest:.16}")
    }

    /// Writes the rule of a limit, given what nine in ten of some sessions stayed within.
    pub(super) fn rule(&self, measure: Measure, limit: u64, usual: u64, sessions: usize) -> String {
        let Measure {
            fact,
            unit,
            actions,
            ..
        } = measure;
        let id = self.rule_id(measure);
        let tenant = self.tenant.escape_default();
        let agent = self.agent.escape_default().to_string();
        let pattern = agent.replace('*', r"\*");

        format!(
            r#"
@id("{id}")
@containment("alert") @severity("medium")
@description("More than {limit} {unit}; nine in ten of {sessions} earlier sessions had at most {usual}")
forbid(principal, action in {actions}, resource)
when {{
  context.{fact} > {limit} && context.tenant == "{tenant}" &&
  (context.agent == "{agent}" || context.agent like "{pattern}~*")
}};
"#
        )
    }

    /// Returns the limit that a set has, unless its rule was rewritten.
    pub fn limit_in(&self, set: &RuleSet, measure: Measure) -> Option<u64> {
        let source = set.source(&self.rule_id(measure))?;
        let (_, rest) = source.split_once(&format!("context.{} > ", measure.fact))?;
        rest.split(['&', '}']).next()?.trim().parse().ok()
    }
}

/// The highest value of each measure in a session.
#[derive(Clone, Debug, Default)]
pub struct SessionPeaks {
    pub session_id: String,
    pub peaks: [u64; 3],
    /// Its first entries were not given, so its peaks may be higher.
    pub is_partial: bool,
}

#[derive(Default)]
struct SessionCounters<'a> {
    first_index: u64,
    is_partial: bool,
    is_sub_agent: bool,
    resources: HashSet<&'a str>,
    turn_calls: u64,
    longest_turn: u64,
    bytes_read: u64,
}

impl SessionPeaks {
    /// Counts entries in the order of the log. Returns the sessions that have a call, oldest first.
    pub fn from_entries<'a>(entries: impl IntoIterator<Item = &'a LogEntry>) -> Vec<Self> {
        let mut sessions = BTreeMap::new();
        for entry in entries {
            let Some((event, decision)) = entry.event.as_ref().zip(entry.decision.as_ref()) else {
                continue;
            };
            let Some(session) = &event.session else {
                continue;
            };

            // The ledger counts imported history apart.
            let counters = sessions
                .entry((&session.session_id, event.history))
                .or_insert_with(|| SessionCounters {
                    first_index: entry.index.0,
                    is_partial: entry.session.as_ref().is_some_and(|it| it.position.0 > 0),
                    ..SessionCounters::default()
                });
            let relations = decision.relations.as_ref();
            counters.is_sub_agent |= !session.parent_session_id.is_empty()
                || relations.is_some_and(|it| !it.spawned_by.is_empty());

            let volume = EventVolume::new(event, decision);
            counters.resources.extend(volume.resources);
            counters.bytes_read = counters.bytes_read.saturating_add(volume.bytes_read);
            counters.turn_calls += u64::from(volume.is_call);
            counters.longest_turn = counters.longest_turn.max(counters.turn_calls);

            // Prompts end turns from the apply version on that states relations.
            if volume.ends_turn
                || (volume.is_prompt && relations.is_some() && !counters.is_sub_agent)
            {
                counters.turn_calls = 0;
            }
        }

        let mut sessions: Vec<_> = sessions
            .into_iter()
            .filter(|(_, it)| it.longest_turn > 0)
            .collect();
        sessions.sort_by_key(|(_, counters)| counters.first_index);
        sessions
            .into_iter()
            .map(|((id, _), counters)| Self {
                session_id: id.clone(),
                peaks: [
                    counters.resources.len() as u64,
                    counters.longest_turn,
                    counters.bytes_read,
                ],
                is_partial: counters.is_partial,
            })
            .collect()
    }
}
