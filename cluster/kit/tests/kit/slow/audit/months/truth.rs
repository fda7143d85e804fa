//! What happened to one tenant, as plain lists with times, and what follows from them for a month.
//!
//! It uses nothing of the product.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use time::Date;

pub(super) const HOUR_NS: u64 = 3_600 * 1_000_000_000;
pub(super) const DAY_NS: u64 = 24 * HOUR_NS;
/// How long an answer to a request is valid.
pub(super) const ANSWER_NS: u64 = 10 * HOUR_NS;

/// The stages of an incident, each with the days in which it is due.
pub(super) const STAGES: [(&str, Option<u64>); 8] = [
    ("opened", None),
    ("contained", Some(1)),
    ("preserved", Some(1)),
    ("scoped", Some(3)),
    ("classified", Some(3)),
    ("credentials revoked", Some(3)),
    ("policy rebuilt", None),
    ("closed", None),
];

pub(super) struct Month {
    pub(super) name: String,
    pub(super) start_ns: u64,
    pub(super) end_ns: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Allowed,
    Held,
    Denied,
    Imported,
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) at_ns: u64,
    pub(super) agent: &'static str,
    pub(super) tool: &'static str,
    pub(super) verdict: Verdict,
    pub(super) is_granted: bool,
    /// The position of the held call that it repeats, or whose approval it uses.
    pub(super) continues: Option<usize>,
    /// When it was reported as run although it was blocked.
    pub(super) ran_ns: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Used,
    Unused,
    Refused,
    Withdrawn,
    Expired,
    Waiting,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Request {
    pub(super) entry: u64,
    pub(super) asked_ns: u64,
    /// When it was answered, and whether it was granted.
    pub(super) answered: Option<(u64, bool)>,
    pub(super) withdrawn_ns: Option<u64>,
    pub(super) used_ns: Option<u64>,
    pub(super) session: String,
    /// The position of its call.
    pub(super) call: usize,
    /// When its call first ran although it was held.
    pub(super) ran_ns: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Containment {
    pub(super) id: u64,
    pub(super) session: String,
    pub(super) began_ns: u64,
    pub(super) released_ns: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Incident {
    pub(super) id: String,
    pub(super) session: String,
    /// When it reached each stage so far.
    pub(super) steps_ns: Vec<u64>,
}

/// Records that an outcome reported.
#[derive(Clone, Debug)]
pub(super) struct Access {
    pub(super) at_ns: u64,
    /// The session, or the one that spawned it.
    pub(super) root_session: String,
    pub(super) records: u64,
    pub(super) is_blocked: bool,
    /// When its call was reported.
    pub(super) called_ns: u64,
}

/// An erasure of a contained session, which the containment's hold has deferred.
#[derive(Clone, Debug)]
pub(super) struct Erasure {
    pub(super) session: String,
    /// The session, and its sub-agent if it had one.
    pub(super) subject: String,
    pub(super) requested_ns: u64,
    pub(super) erased_ns: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Truth {
    pub(super) events_ns: Vec<u64>,
    pub(super) calls: Vec<Call>,
    pub(super) accesses: Vec<Access>,
    pub(super) requests: Vec<Request>,
    pub(super) claims_ns: Vec<u64>,
    pub(super) containments: Vec<Containment>,
    pub(super) incidents: Vec<Incident>,
    pub(super) erasures: Vec<Erasure>,
    /// The sessions of sub-agents.
    pub(super) children: Vec<String>,
    pub(super) changes_ns: Vec<u64>,
    /// Each is for all time.
    pub(super) sign_offs: Vec<(&'static str, u64)>,
    pub(super) log_began_ns: u64,
}

impl Month {
    /// Returns a month, counted from that of a day.
    pub(super) fn after(first_day: Date, months: u32) -> Self {
        let next = |day: &Date| Some((*day + time::Duration::days(31)).replace_day(1).unwrap());
        let mut firsts = std::iter::successors(Some(first_day), next).skip(months as usize);
        let unix_ns =
            |day: Date| u64::try_from(day.midnight().assume_utc().unix_timestamp_nanos()).unwrap();

        let start = firsts.next().unwrap();
        Self {
            name: format!("{}-{:02}", start.year(), u8::from(start.month())),
            start_ns: unix_ns(start),
            end_ns: unix_ns(firsts.next().unwrap()),
        }
    }

    fn has(&self, unix_ns: u64) -> bool {
        (self.start_ns..self.end_ns).contains(&unix_ns)
    }
}

impl Call {
    fn ran_at(&self) -> Option<u64> {
        match self.verdict {
            Verdict::Allowed | Verdict::Imported => Some(self.at_ns),
            Verdict::Held | Verdict::Denied => self.ran_ns,
        }
    }
}

impl Request {
    pub(super) fn fate(&self, now_ns: u64) -> Fate {
        let is_past = |at_ns: Option<u64>| at_ns.is_some_and(|at_ns| at_ns < now_ns);
        match self.answered.filter(|(at_ns, _)| *at_ns < now_ns) {
            _ if is_past(self.withdrawn_ns) => Fate::Withdrawn,
            _ if is_past(self.used_ns) => Fate::Used,
            Some((at_ns, true))
                if is_past(self.ran_ns.filter(|ran_ns| *ran_ns < at_ns + ANSWER_NS)) =>
            {
                Fate::Used
            }
            Some((_, true)) => Fate::Unused,
            Some((_, false)) => Fate::Refused,
            None if now_ns - self.asked_ns > DAY_NS => Fate::Expired,
            None => Fate::Waiting,
        }
    }

    /// A pack knows only of the runs in its month.
    fn fate_in(&self, month: &Month) -> Fate {
        let ran_ns = self.ran_ns.filter(|at_ns| month.has(*at_ns));
        match (Self {
            ran_ns,
            ..self.clone()
        })
        .fate(month.end_ns)
        {
            Fate::Waiting if ran_ns.is_some() => Fate::Expired,
            fate => fate,
        }
    }

    /// Returns when it could no longer be answered or used.
    fn end_ns(&self) -> u64 {
        self.withdrawn_ns
            .or(self.used_ns)
            .unwrap_or(match self.answered {
                Some((at_ns, true)) => at_ns + ANSWER_NS,
                Some((at_ns, false)) => at_ns,
                None => self.asked_ns + DAY_NS,
            })
    }
}

impl Incident {
    pub(super) fn missed(&self, now_ns: u64) -> Vec<&'static str> {
        let is_missed = |(position, (name, days)): (usize, (&'static str, Option<u64>))| {
            let reached_ns = self.steps_ns.get(position).copied().unwrap_or(u64::MAX);
            (reached_ns.min(now_ns) > self.steps_ns[0] + days? * DAY_NS).then_some(name)
        };
        STAGES
            .into_iter()
            .enumerate()
            .filter_map(is_missed)
            .collect()
    }
}

impl Truth {
    pub(super) fn figures(&self, month: &Month) -> BTreeMap<&'static str, u64> {
        let [actions, denied, held] = self.verdicts(month.start_ns..month.end_ns);
        let calls = || self.calls.iter().filter(|call| month.has(call.at_ns));
        let ran = || {
            self.calls
                .iter()
                .filter(|call| call.ran_at().is_some_and(|at_ns| month.has(at_ns)))
        };

        let is_reviewed = |agent: &&str| {
            let last_call_ns = calls()
                .filter(|call| call.agent == *agent)
                .map(|call| call.at_ns)
                .max();
            self.sign_offs.iter().any(|(signed, at_ns)| {
                signed == agent && *at_ns >= last_call_ns.unwrap_or(month.start_ns)
            })
        };
        // The rules find something in every blocked call, and in the use of an approval.
        let approved = self
            .requests
            .iter()
            .filter(|request| request.used_ns.is_some_and(|at_ns| month.has(at_ns)));

        let counts = [
            ("Agents", super::AGENTS.len()),
            (
                "Access reviews signed off",
                super::AGENTS.into_iter().filter(is_reviewed).count(),
            ),
            ("Approvals", self.requests_of(month).count()),
            ("Containments", self.containments_of(month).count()),
            ("Incidents", self.incidents_of(month).count()),
            (
                "Changes",
                self.changes_ns
                    .iter()
                    .filter(|at_ns| month.has(**at_ns))
                    .count(),
            ),
            ("Known gaps", self.gaps(month).len()),
            (
                "Ran despite the block",
                ran().filter(|call| call.ran_ns.is_some()).count(),
            ),
            (
                "Calls without a grant",
                ran().filter(|call| !call.is_granted).count(),
            ),
        ];
        let mut figures = BTreeMap::from(counts.map(|(name, count)| (name, count as u64)));
        let blocked =
            calls().filter(|call| matches!(call.verdict, Verdict::Held | Verdict::Denied));
        figures.extend([
            ("Actions", actions),
            ("Denied and held calls", denied + held),
            ("Findings", (blocked.count() + approved.count()) as u64),
        ]);
        figures
    }

    /// Returns the name, some columns and the rows of tables.
    pub(super) fn tables(&self, month: &Month) -> [(&'static str, &'static str, Vec<String>); 6] {
        let state = |request: &Request| {
            let state = match request.fate_in(month) {
                Fate::Unused => "not used".to_owned(),
                fate => format!("{fate:?}").to_lowercase(),
            };
            format!("{}|{state}", request.entry)
        };
        let claims = self.claims_ns.iter().filter(|at_ns| month.has(**at_ns));
        let containment = |known: &Containment| {
            let released_by = known
                .released_ns
                .filter(|at_ns| *at_ns < month.end_ns)
                .map_or("", |_| "rita, sam");
            format!("{}|session {}|{released_by}", known.id, known.session)
        };

        [
            (
                "approvals",
                "request_entry|state",
                self.requests_of(month).map(state).collect(),
            ),
            (
                "approval-claims",
                "claimed_decider",
                claims.map(|_| "rita".to_owned()).collect(),
            ),
            (
                "containments",
                "containment|targets|released_by",
                self.containments_of(month).map(containment).collect(),
            ),
            (
                "incidents",
                "incident|deadlines_missed|records_reached|records_despite_block",
                self.incidents_of(month)
                    .map(|incident| self.incident_row(incident, month))
                    .collect(),
            ),
            ("gaps", "gap|count", self.gaps(month)),
            (
                "erasure-requests",
                "subject|state",
                self.erasure_rows(month),
            ),
        ]
    }

    /// Counts the calls of some time: all, the denied ones, and the held ones.
    pub(super) fn verdicts(&self, during: Range<u64>) -> [u64; 3] {
        // Once a held call has run, the attempts that followed it are a second call.
        let is_own = |position: usize, first: usize| {
            let has_run = self.calls[first]
                .ran_ns
                .is_some_and(|at_ns| at_ns < during.end);
            has_run
                && self.calls[..position]
                    .iter()
                    .all(|it| it.continues != Some(first))
        };
        let calls = || {
            let calls = self.calls.iter().enumerate();
            calls
                .filter(|(position, call)| call.continues.is_none_or(|it| is_own(*position, it)))
                .map(|(_, call)| call)
                .filter(|call| during.contains(&call.at_ns))
        };
        let with = |verdict| calls().filter(|call| call.verdict == verdict).count() as u64;
        [
            calls().count() as u64,
            with(Verdict::Denied),
            with(Verdict::Held),
        ]
    }

    /// Counts an agent's calls that ran in some time, by tool: with a grant, and without.
    pub(super) fn uses(&self, agent: &str, during: Range<u64>) -> BTreeMap<&'static str, [u64; 2]> {
        let mut uses = BTreeMap::<_, [u64; 2]>::new();
        for call in self.calls.iter().filter(|call| call.agent == agent) {
            if call.ran_at().is_some_and(|at_ns| during.contains(&at_ns)) {
                uses.entry(call.tool).or_default()[usize::from(!call.is_granted)] += 1;
            }
        }
        uses
    }

    pub(super) fn containments_in_force(&self) -> Vec<u64> {
        let in_force = self
            .containments
            .iter()
            .filter(|known| known.released_ns.is_none());
        in_force.map(|known| known.id).collect()
    }

    fn requests_of(&self, month: &Month) -> impl Iterator<Item = &Request> {
        self.requests
            .iter()
            .filter(|request| request.asked_ns < month.end_ns && request.end_ns() >= month.start_ns)
    }

    fn containments_of(&self, month: &Month) -> impl Iterator<Item = &Containment> {
        let lasts = |known: &&Containment| {
            known.began_ns < month.end_ns
                && known
                    .released_ns
                    .is_none_or(|at_ns| at_ns >= month.start_ns)
        };
        self.containments.iter().filter(lasts)
    }

    fn incidents_of(&self, month: &Month) -> impl Iterator<Item = &Incident> {
        self.incidents.iter().filter(|incident| {
            let closed_ns = incident.steps_ns.get(STAGES.len() - 1);
            incident.steps_ns[0] < month.end_ns
                && closed_ns.is_none_or(|at_ns| *at_ns >= month.start_ns)
        })
    }

    fn incident_row(&self, incident: &Incident, month: &Month) -> String {
        let containment = self
            .containments
            .iter()
            .find(|it| it.session == incident.session);
        let end_ns = containment.unwrap().released_ns.unwrap_or(u64::MAX);
        let reached = self.accesses.iter().filter(|access| {
            access.root_session == incident.session
                && access.at_ns < month.end_ns
                && access.called_ns < end_ns
        });

        format!(
            "{}|{}|{}|{}",
            incident.id,
            incident.missed(month.end_ns).join(", "),
            reached.clone().map(|it| it.records).sum::<u64>(),
            reached
                .filter(|it| it.is_blocked)
                .map(|it| it.records)
                .sum::<u64>()
        )
    }

    fn erasure_rows(&self, month: &Month) -> Vec<String> {
        let is_past = |at_ns: Option<u64>| at_ns.is_some_and(|at_ns| at_ns < month.end_ns);
        let lasts = |it: &&Erasure| {
            it.requested_ns < month.end_ns
                && it.erased_ns.is_none_or(|at_ns| at_ns >= month.start_ns)
        };
        let row = |it: &Erasure| {
            let state = if is_past(it.erased_ns) {
                "erased"
            } else {
                "waits for the hold"
            };
            format!("{}|{state}", it.subject)
        };
        self.erasures.iter().filter(lasts).map(row).collect()
    }

    fn gaps(&self, month: &Month) -> Vec<String> {
        let events = self
            .events_ns
            .iter()
            .copied()
            .filter(|at_ns| month.has(*at_ns));
        let times: Vec<_> = [month.start_ns]
            .into_iter()
            .chain(events)
            .chain([month.end_ns])
            .collect();
        let silences = times.windows(2).filter(|pair| pair[1] - pair[0] > DAY_NS);

        let imported = || {
            self.calls
                .iter()
                .filter(|call| call.verdict == Verdict::Imported && month.has(call.at_ns))
        };
        let importers: BTreeSet<_> = imported().map(|call| call.agent).collect();
        let unasked = importers.into_iter().map(|agent| {
            format!(
                "reported after it ran|{}",
                imported().filter(|call| call.agent == agent).count()
            )
        });
        silences
            .map(|_| "nothing recorded|".to_owned())
            .chain(unasked)
            .collect()
    }
}
