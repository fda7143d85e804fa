//! What the ledger's decisions state of a call beyond its verdict: that it exceeded a purpose, did
//! not run, or was allowed at a later report.

use std::collections::BTreeMap;

use proofline_proofs::{Activity, LogEntry, Moment, RAN_DESPITE_BLOCK, activity_of};
use proofline_proto::v1::CallResult;

use crate::model::access::Recount;
use crate::model::call;
use crate::model::fold::Fate;

/// The judgements of one call.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallJudgement {
    pub(crate) session: String,
    /// Its first report, and the activity that counts it; `None` if that was not added.
    pub(crate) report: Option<(Moment, String)>,
    exceeds_purpose: bool,
    is_allowed_later: bool,
    ran_despite_block: bool,
    /// An outcome that shows a run outweighs any other.
    pub(crate) result: CallResult,
}

impl CallJudgement {
    /// Returns `None` if the call's first report was not added.
    pub(crate) fn recount(&self) -> Option<Recount<'_>> {
        let (at, activity) = self.report.as_ref()?;
        let activity = Activity::parse(activity)?;

        let may_have_run = Fate::from_class(activity.class) == Fate::Ran
            || self.ran_despite_block
            || self.is_allowed_later;
        Some(Recount {
            at: *at,
            activity,
            class: activity.class,
            ran_despite_block: self.ran_despite_block,
            exceeds_purpose: self.exceeds_purpose,
            fate: match self.result {
                CallResult::NotRun => Fate::NotRun,
                _ if may_have_run => Fate::Ran,
                _ => Fate::Blocked,
            },
        })
    }
}

/// By the first report of each call.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallJudgements(BTreeMap<u64, CallJudgement>);

impl CallJudgements {
    /// Adds the next entry.
    pub(crate) fn add(&mut self, entry: &LogEntry) {
        let is_report = call::intent(entry).is_some() && !call::is_self_test(entry);
        let Some(first) = call::ended_call(entry).or(is_report.then(|| call::first_report(entry)))
        else {
            return;
        };

        let judgement = self.0.entry(first).or_default();
        call::session_id(entry).clone_into(&mut judgement.session);
        if first == entry.index.0 {
            judgement.report =
                activity_of(entry).map(|activity| (Moment::from_entry(entry), activity));
        }

        let Some(relations) = call::relations(entry) else {
            return;
        };
        judgement.exceeds_purpose |= relations.exceeded != 0;
        judgement.is_allowed_later |= relations.lifts_hold;
        judgement.ran_despite_block |= call::has_built_in(entry, RAN_DESPITE_BLOCK);
        if judgement.result != CallResult::Ran && relations.result() != CallResult::Unspecified {
            judgement.result = relations.result();
        }
    }

    /// Notes that a blocked call ran, which the ledger may not have seen.
    pub(crate) fn mark_run_despite_block(&mut self, first_report: u64) {
        if let Some(judgement) = self.0.get_mut(&first_report) {
            judgement.ran_despite_block = true;
            judgement.result = CallResult::Ran;
        }
    }

    /// Returns the calls from an index on that their activity may count wrongly.
    pub(crate) fn exceptions(&self, from: u64) -> impl Iterator<Item = (u64, &CallJudgement)> {
        let calls = self.0.range(from..).map(|(first, call)| (*first, call));
        calls.filter(|(_, call)| {
            call.exceeds_purpose || call.is_allowed_later || call.result == CallResult::NotRun
        })
    }
}
