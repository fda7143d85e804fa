//! What one agent used, compared with what it was granted at the time.

use super::fold::Call;
use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{Activity, ActivityClass, EventRun, LogEntry, Moment};
use proofline_proto::v1;

use super::call::{self, BlockedCall};
use super::fold::{Calls, Fate};
use super::grants::{Granted, Grants, matches_uri};

/// The uses of one tool or resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Uses {
    /// The purposes of its calls.
    pub purposes: BTreeSet<String>,
    /// Calls that ran with a grant.
    pub granted: u64,
    /// Calls that ran without one.
    pub ungranted: u64,
    /// Calls that ran under a grant that is not known.
    pub unjudged: u64,
    /// Blocked calls that no outcome shows to have run.
    pub blocked: u64,
    /// Calls that were not blocked, and were refused or cancelled without an effect.
    pub not_run: u64,
    /// The last call that ran.
    pub last: Option<Moment>,
    /// The highest risk tier of those calls, as far as their entries were read.
    pub tier: v1::RiskTier,
}

/// How the uses of a tool compare with its grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessFinding {
    /// At least one call ran without a grant.
    NotGranted,
    /// No call is known to lack a grant, and some cannot be judged.
    Unjudged,
    /// Every call that ran had a grant.
    Granted,
    /// No call ran.
    NotUsed,
}

impl Uses {
    /// Returns the number of calls that ran.
    pub fn ran(&self) -> u64 {
        self.granted
            .saturating_add(self.ungranted)
            .saturating_add(self.unjudged)
    }

    /// Returns the worst that is true of a call.
    pub fn finding(&self) -> AccessFinding {
        match (self.ungranted, self.unjudged, self.granted) {
            (0, 0, 0) => AccessFinding::NotUsed,
            (0, 0, _) => AccessFinding::Granted,
            (0, ..) => AccessFinding::Unjudged,
            _ => AccessFinding::NotGranted,
        }
    }

    fn add(&mut self, calls: &EventRun, granted: Granted) {
        let count = match granted {
            Granted::Yes => &mut self.granted,
            Granted::No => &mut self.ungranted,
            Granted::Unknown => &mut self.unjudged,
        };
        *count = count.saturating_add(calls.events);
        self.last = self.last.max(Some(calls.last));
    }
}

/// A call that a pack has counted by its first report alone, and what all of it says.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recount<'a> {
    pub(crate) at: Moment,
    /// That of its first report.
    pub(crate) activity: Activity<'a>,
    /// That of its strictest report.
    pub(crate) class: ActivityClass,
    /// It is already counted as run for that reason.
    pub(crate) ran_despite_block: bool,
    pub(crate) exceeds_purpose: bool,
    pub(crate) fate: Fate,
}

/// The access of one agent in some period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgentAccess {
    /// The purposes of its calls.
    pub purposes: BTreeSet<String>,
    /// The tools of its calls.
    pub tools: BTreeMap<String, Uses>,
    /// The resources of the calls that ran, as far as their entries were read.
    pub resources: BTreeMap<String, Uses>,
}

impl AgentAccess {
    /// Reviews an agent from all of its entries in a period.
    pub fn from_entries<'a>(
        entries: impl IntoIterator<Item = &'a LogEntry>,
        grants: &Grants,
    ) -> Self {
        let mut access = Self::default();
        access.add_entries(entries, grants, &BTreeSet::new());
        access
    }

    /// Adds all entries of some calls. `seen_run` has the first reports of the blocked calls that a
    /// target has seen run.
    pub fn add_entries<'a>(
        &mut self,
        entries: impl IntoIterator<Item = &'a LogEntry>,
        grants: &Grants,
        seen_run: &BTreeSet<u64>,
    ) {
        let entries = Vec::from_iter(entries);
        let calls = Calls::from_iter(entries.iter().copied());

        for entry in entries {
            let (Some(class), Some(intent), Some(attempt)) = (
                call::class(entry),
                call::intent(entry),
                calls.attempt_of(entry.index.0),
            ) else {
                continue;
            };
            let activity = Activity {
                class,
                agent: entry.agent_id(),
                purpose: entry.purpose_ids().next().unwrap_or(""),
                tool: call::tool_name(intent),
            };

            let call = Recount {
                at: Moment::from_entry(entry),
                activity,
                class,
                ran_despite_block: false,
                exceeds_purpose: attempt.exceeds_purpose(),
                fate: if seen_run.contains(&entry.index.0) {
                    Fate::Ran
                } else {
                    attempt.fate()
                },
            };
            self.count(&call, grants);
            if call.fate == Fate::Ran {
                self.add_details(entry, attempt, grants);
            }
        }
    }

    /// Moves a call from where its activity has counted it to where it belongs.
    pub(super) fn recount(&mut self, call: &Recount<'_>, grants: &Grants) {
        let Activity {
            class,
            purpose,
            tool,
            ..
        } = call.activity;
        let by_tool = grants.judge_tool(purpose, tool, &EventRun::single(call.at));
        let uses = self.uses_of(tool, purpose);

        let count = match by_tool {
            _ if Fate::from_class(class) != Fate::Ran && !call.ran_despite_block => {
                &mut uses.blocked
            }
            Granted::Yes if uses.granted > 0 => &mut uses.granted,
            Granted::No if uses.ungranted > 0 => &mut uses.ungranted,
            Granted::Yes | Granted::No | Granted::Unknown => &mut uses.unjudged,
        };
        *count = count.saturating_sub(1);
        uses.last = uses
            .last
            .filter(|_| uses.ran() > 0 || call.fate == Fate::Ran);

        self.count(call, grants);
    }

    fn count(&mut self, call: &Recount<'_>, grants: &Grants) {
        let Activity { purpose, tool, .. } = call.activity;
        let one = EventRun::single(call.at);
        let uses = self.uses_of(tool, purpose);

        match call.fate {
            Fate::Ran if call.exceeds_purpose => uses.add(&one, Granted::No),
            Fate::Ran => uses.add(&one, grants.judge_tool(purpose, tool, &one)),
            Fate::Blocked => uses.blocked += 1,
            Fate::NotRun => uses.not_run += 1,
        }
    }

    /// Adds calls of one activity.
    pub fn add_calls(&mut self, activity: Activity<'_>, calls: &EventRun, grants: &Grants) {
        let uses = self.uses_of(activity.tool, activity.purpose);
        if Fate::from_class(activity.class) == Fate::Ran {
            uses.add(
                calls,
                grants.judge_tool(activity.purpose, activity.tool, calls),
            );
        } else {
            uses.blocked = uses.blocked.saturating_add(calls.events);
        }
    }

    /// Adds a blocked call that ran. `is_counted` says whether it was added as blocked before. One
    /// whose first report was allowed counts as run already.
    pub fn add_blocked_call_that_ran(
        &mut self,
        call: &BlockedCall,
        is_counted: bool,
        grants: &Grants,
    ) {
        if call.first_report != call.at.index {
            return;
        }

        let one = EventRun::single(call.at);
        let uses = self.uses_of(&call.tool, &call.purpose);
        uses.blocked = uses.blocked.saturating_sub(is_counted.into());
        uses.add(&one, grants.judge_tool(&call.purpose, &call.tool, &one));
    }

    /// Returns the tools that its purposes grant by name at a moment, each with those purposes.
    pub fn granted_tools<'a>(
        &self,
        grants: &'a Grants,
        at: Moment,
    ) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let mut granted = BTreeMap::<_, BTreeSet<_>>::new();
        for declaration in self.declarations(grants, at) {
            for tool in &declaration.allowed_tools {
                granted
                    .entry(tool.as_str())
                    .or_default()
                    .insert(declaration.purpose_id.as_str());
            }
        }
        granted
    }

    /// Returns the tools that it is granted at a moment, and has not used.
    pub fn unused_tools(&self, grants: &Grants, at: Moment) -> BTreeSet<String> {
        let is_unused = |tool: &&str| self.tools.get(*tool).is_none_or(|uses| uses.ran() == 0);
        let granted = self.granted_tools(grants, at).into_keys();
        granted.filter(is_unused).map(str::to_owned).collect()
    }

    /// Returns the URIs and prefixes that it is granted at a moment, and has not used.
    pub fn unused_resources(&self, grants: &Grants, at: Moment) -> BTreeSet<String> {
        self.declarations(grants, at)
            .flat_map(|declaration| &declaration.allowed_resources)
            .filter(|pattern| !self.resources.keys().any(|uri| matches_uri(pattern, uri)))
            .cloned()
            .collect()
    }

    /// Returns the declarations of its purposes that are in force at a moment.
    pub fn declarations<'a>(
        &self,
        grants: &'a Grants,
        at: Moment,
    ) -> impl Iterator<Item = &'a v1::DeclarePurpose> {
        self.purposes
            .iter()
            .filter_map(move |id| grants.in_force(id, at))
    }

    fn uses_of(&mut self, tool: &str, purpose: &str) -> &mut Uses {
        let uses = self.tools.entry(tool.to_owned()).or_default();
        if !purpose.is_empty() {
            uses.purposes.insert(purpose.to_owned());
            self.purposes.insert(purpose.to_owned());
        }
        uses
    }

    /// Adds what only the entry of a call shows: its risk and its resources.
    fn add_details(&mut self, entry: &LogEntry, attempt: &Call, grants: &Grants) {
        let Some(intent) = call::intent(entry) else {
            return;
        };
        let at = Moment::from_entry(entry);
        let purpose = entry.purpose_ids().next().unwrap_or("");
        let tier = intent.tool.as_ref().map(v1::Tool::tier).unwrap_or_default();

        let tool = self.uses_of(call::tool_name(intent), purpose);
        tool.tier = tool.tier.max(tier);

        let of_results = attempt.ends.iter().flat_map(|it| &it.resources);
        let named =
            BTreeSet::from_iter(intent.resources.iter().map(|it| &it.uri).chain(of_results));
        for uri in named.into_iter().filter(|it| !it.is_empty()) {
            let uses = self.resources.entry(uri.clone()).or_default();
            uses.add(
                &EventRun::single(at),
                grants.judge_resource(purpose, uri, at),
            );
            uses.tier = uses.tier.max(tier);
        }
    }
}
