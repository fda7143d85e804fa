//! P21: every node returns each acknowledged payload at the end, or reports its loss.

use std::collections::BTreeSet;

use super::{
    Judgement,
    anomaly::{Anomaly, AnomalyCollector},
    run_index::RunIndex,
    safety::present,
};
use crate::history::Mark;

pub(super) fn none_lost(reading: &RunIndex<'_>) -> Judgement {
    let history = &reading.case.history;
    let (mut stored, mut read, mut reporters) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for marked in &history.marks {
        match marked.what {
            Mark::PayloadStored { index } => stored.insert(index),
            Mark::PayloadRead { node, index } => read.insert((node, index)),
            Mark::PayloadLossReported { node } => reporters.insert(node),
            _ => continue,
        };
    }

    let mut found = AnomalyCollector::default();
    if stored.is_empty()
        && history
            .run
            .scheduled
            .iter()
            .any(|fault| fault.threatens_payloads())
    {
        found.open("no payload was stored");
    }
    for node in present(reading).filter(|node| !reporters.contains(node)) {
        for index in stored
            .iter()
            .filter(|index| !read.contains(&(node, **index)))
        {
            found.add(
                Anomaly::new(
                    "payload-lost-silently",
                    "the node neither returns it nor reports damage",
                )
                .at(*index)
                .on([node]),
            );
        }
    }
    found.judgement()
}
