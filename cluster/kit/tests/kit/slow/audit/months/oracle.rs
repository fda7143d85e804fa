//! The relations of one tenant's events as a plain list, and every query answered from it by brute
//! force. It uses nothing of the product.

use std::{collections::BTreeSet, ops::Range};

#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    pub(super) id: String,
    pub(super) agent: String,
    pub(super) instance: String,
    pub(super) person: String,
    /// The position of its parent, or of the session that spawned it.
    pub(super) above: Option<usize>,
    /// The credential that it named last.
    pub(super) credential: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Activity {
    Start,
    Spawn(usize),
    HandOff(usize),
    Call {
        tool: &'static str,
        file: String,
        token: Option<String>,
    },
    /// It names neither an agent nor a person. `call` is the entry of its intent.
    Outcome {
        call: u64,
        records: u64,
    },
    Remember(String),
    Recall(String),
    /// A target has seen the event's credential.
    TokenUse,
}

#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) index: u64,
    pub(super) session: usize,
    /// Named or inherited.
    pub(super) credential: Option<String>,
    pub(super) activity: Activity,
}

#[derive(Clone, Debug)]
pub(super) struct Query {
    pub(super) option: &'static str,
    pub(super) value: String,
    pub(super) direction: &'static str,
    pub(super) data: &'static str,
    pub(super) window: Range<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    pub(super) sessions: Vec<Session>,
    pub(super) events: Vec<Event>,
}

/// The sessions that a query has reached, and single entries beside theirs.
#[derive(Clone, Default, PartialEq)]
struct Selection {
    up: BTreeSet<usize>,
    down: BTreeSet<usize>,
    entries: BTreeSet<u64>,
}

impl Oracle {
    /// Returns a session, and then those above it.
    pub(super) fn lineage(&self, session: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(session), |it| self.sessions[*it].above)
    }

    pub(super) fn credential_of(&self, session: usize) -> Option<String> {
        self.lineage(session)
            .find_map(|it| self.sessions[it].credential.clone())
    }

    /// Returns the sessions that have acted as a subject, and those below them.
    pub(super) fn covered_by(&self, option: &str, value: &str) -> BTreeSet<usize> {
        let acts = |session| {
            self.events
                .iter()
                .any(|it| it.session == session && self.acts_as(it, option, value))
        };
        (0..self.sessions.len())
            .filter(|it| self.lineage(*it).any(acts))
            .collect()
    }

    /// Returns the entries of the answer.
    pub(super) fn answer(&self, query: &Query) -> BTreeSet<u64> {
        let mut reached = self.starts(query);
        loop {
            let before = reached.clone();
            for event in &self.events {
                self.follow(event, query, &mut reached);
            }
            if reached == before {
                break;
            }
        }

        let sessions = &reached.up | &reached.down;
        let is_reached = |event: &&Event| {
            reached.entries.contains(&event.index)
                || next_of(event)
                    .into_iter()
                    .chain([event.session])
                    .any(|it| sessions.contains(&it))
        };
        let mut shown: BTreeSet<_> = self
            .events
            .iter()
            .filter(is_reached)
            .map(|it| it.index)
            .filter(|it| query.window.contains(it))
            .collect();

        for event in &self.events {
            if matches!(event.activity, Activity::Outcome { call, .. } if shown.contains(&call)) {
                shown.insert(event.index);
            }
        }
        shown
    }

    fn acts_as(&self, event: &Event, option: &str, value: &str) -> bool {
        let session = &self.sessions[event.session];
        match option {
            "session" => session.id == value,
            "credential" => event.credential.as_deref() == Some(value),
            _ if matches!(event.activity, Activity::Outcome { .. }) => false,
            "agent" => session.agent == value,
            "person" => session.person == value,
            "instance" => format!("{}/{}", session.agent, session.instance) == value,
            _ => false,
        }
    }

    fn mentions(&self, event: &Event, option: &str, value: &str) -> bool {
        match (option, &event.activity) {
            ("session", Activity::Spawn(next) | Activity::HandOff(next)) => {
                self.sessions[*next].id == value
            }
            ("agent", Activity::Spawn(child)) => self.sessions[*child].agent == value,
            ("credential", Activity::Call { token, .. }) => token.as_deref() == Some(value),
            ("tool", Activity::Call { tool, .. }) => *tool == value,
            ("resource", Activity::Call { file, .. }) => file == value,
            ("resource", Activity::Remember(record) | Activity::Recall(record)) => {
                format!("memory:notes/{record}") == value
            }
            _ => false,
        }
    }

    fn starts(&self, query: &Query) -> Selection {
        let Query {
            option,
            value,
            direction,
            data,
            window,
        } = query;
        let mut reached = Selection::default();

        for event in &self.events {
            let (acts, mentions) = (
                self.acts_as(event, option, value),
                self.mentions(event, option, value),
            );
            let is_match = mentions && window.contains(&event.index);
            let is_followed_read = match &event.activity {
                Activity::Recall(_) => *data != "none",
                Activity::Call { tool, .. } => *data == "all" && *tool != "write",
                _ => false,
            };
            let (up, down) = match *option {
                "session" => (acts, acts),
                "credential" => (acts || mentions, acts),
                "resource" => (is_match, mentions && is_followed_read),
                "tool" => (is_match, false),
                _ => (false, acts),
            };

            reached
                .entries
                .extend((acts || mentions).then_some(event.index));
            reached
                .up
                .extend((up && ["up", "both"].contains(direction)).then_some(event.session));
            reached
                .down
                .extend((down && ["down", "both"].contains(direction)).then_some(event.session));
        }
        reached
    }

    fn follow(&self, event: &Event, query: &Query, reached: &mut Selection) {
        let mut link = |upper: usize, lower: usize| {
            reached
                .down
                .extend(reached.down.contains(&upper).then_some(lower));
            reached
                .up
                .extend(reached.up.contains(&lower).then_some(upper));
        };
        let mut earlier = self.events.iter().filter(|it| it.index < event.index);

        self.sessions[event.session]
            .above
            .into_iter()
            .for_each(|above| link(above, event.session));
        match &event.activity {
            Activity::HandOff(next) => link(event.session, *next),
            Activity::Recall(record) if query.data != "none" => {
                let writer = earlier.rfind(|it| it.activity == Activity::Remember(record.clone()));
                writer
                    .into_iter()
                    .for_each(|writer| link(writer.session, event.session));
            }
            Activity::TokenUse => {
                let grant = earlier.find(|it| matches!(&it.activity, Activity::Call { token, .. } if *token == event.credential)).unwrap();
                reached
                    .entries
                    .extend(reached.down.contains(&grant.session).then_some(event.index));
                reached
                    .up
                    .extend(reached.up.contains(&event.session).then_some(grant.session));
            }
            Activity::Call { tool, file, .. } if *tool != "write" && query.data != "none" => {
                let writes = |it: &Event| matches!(&it.activity, Activity::Call { tool: "write", file: written, .. } if written == file);
                if earlier.any(|it| writes(it) && reached.down.contains(&it.session)) {
                    reached.entries.insert(event.index);
                    reached
                        .down
                        .extend((query.data == "all").then_some(event.session));
                }
            }
            _ => (),
        }

        if query.direction == "both" {
            reached.down.extend(&reached.up);
        }
    }
}

fn next_of(event: &Event) -> Option<usize> {
    match event.activity {
        Activity::Spawn(next) | Activity::HandOff(next) => Some(next),
        _ => None,
    }
}
