//! Marks old events as history, which gets findings and stops nothing.

use std::{collections::HashSet, time::Duration};

use anyhow::{Result, ensure};
use proofline_proto::v1::event::Body;
use proofline_util::clock;

use super::{arguments::HistoryAge, reader::ImportItem};

const DEFAULT_AGE: Duration = Duration::from_hours(7 * 24);

/// Whether the ledger takes the mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HistorySupport {
    Yes,
    NeedsUpgrade,
    Forbidden,
}

pub(super) struct HistoryMarker {
    age: HistoryAge,
    support: HistorySupport,
    /// Old events that went into the import, marked or not.
    old_events: u64,
}

impl HistoryMarker {
    pub(super) fn new(given: Option<HistoryAge>, support: HistorySupport) -> Result<Self> {
        ensure!(
            support != HistorySupport::NeedsUpgrade || !matches!(given, Some(HistoryAge::After(_))),
            "--history-after needs apply version 3: upgrade the cluster first. Nothing was \
             imported"
        );
        Ok(Self {
            age: given.unwrap_or(HistoryAge::After(DEFAULT_AGE)),
            support,
            old_events: 0,
        })
    }

    /// Marks the old events of one trace or record. An outcome goes with its intent.
    pub(super) fn mark(&self, items: &mut [ImportItem]) {
        let HistoryAge::After(age) = self.age else {
            return;
        };
        let before_unix_ns =
            clock::now_unix_ns().saturating_sub(u64::try_from(age.as_nanos()).unwrap_or(u64::MAX));
        let mut old_intents = HashSet::new();
        for event in items.iter_mut().map(|item| &mut item.event) {
            // 0 stands for a time that is not known.
            event.history = (1..before_unix_ns).contains(&event.observed_unix_ns);
            match &event.body {
                Some(Body::ActionIntent(_)) if event.history => {
                    old_intents.insert(event.event_id.clone());
                }
                Some(Body::ActionOutcome(outcome)) => {
                    event.history |= old_intents.contains(&outcome.intent_event_id)
                }
                _ => {}
            }
        }
    }

    /// Counts an event that is about to be appended, and takes the mark away if the log is too old
    /// for it.
    pub(super) fn admit(&mut self, item: &mut ImportItem) -> Result<()> {
        ensure!(
            !item.event.history || self.support != HistorySupport::Forbidden,
            "this collector may not mark events as history: import old events with another one, \
             or give --history-after never, with which they can stop live agents"
        );
        self.old_events += u64::from(item.event.history);
        item.event.history &= self.support == HistorySupport::Yes;
        Ok(())
    }

    pub(super) fn marked(&self) -> u64 {
        if self.support == HistorySupport::Yes {
            self.old_events
        } else {
            0
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let count = Some(self.old_events).filter(|count| *count > 0)?;
        Some(match self.support {
            HistorySupport::Yes => {
                format!(
                    "note: {count} old events are marked as history: they get findings, and stop \
                     nothing. --history-after sets the age"
                )
            }
            HistorySupport::NeedsUpgrade | HistorySupport::Forbidden => format!(
                "note: {count} events are older than a week, and were judged as live ones, which \
                 may have started containments. Marking them as history needs apply version 3"
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use proofline_client::SourceKey;
    use proofline_proto::v1;
    use proofline_testing::assert_error;

    use super::*;

    fn item(id: u8, age_h: u64, body: Body) -> ImportItem {
        let observed_unix_ns = clock::now_unix_ns() - age_h * 3_600_000_000_000;
        let event = v1::Event {
            event_id: vec![id],
            observed_unix_ns,
            body: Some(body),
            ..Default::default()
        };
        ImportItem {
            key: SourceKey::new("test", &[&[id]]),
            event,
            content: Vec::new(),
            first_release: None,
        }
    }

    #[test]
    fn history_is_marked_by_age_and_intent() {
        let marks = |age: Option<&str>| {
            let intent = || Body::ActionIntent(v1::ActionIntent::default());
            let outcome = Body::ActionOutcome(v1::ActionOutcome {
                intent_event_id: vec![1],
                ..Default::default()
            });
            let mut items = [
                item(1, 169, intent()),
                item(2, 167, outcome),
                item(3, 167, intent()),
            ];
            HistoryMarker::new(age.map(|age| age.parse().unwrap()), HistorySupport::Yes)
                .unwrap()
                .mark(&mut items);
            items.map(|item| item.event.history)
        };
        assert_eq!(marks(None), [true, true, false]);
        assert_eq!(
            (marks(Some("36h")), marks(Some("2w")), marks(Some("never"))),
            ([true; 3], [false; 3], [false; 3])
        );
        assert_error("7".parse::<HistoryAge>(), "expected an age");
        assert_error("-1d".parse::<HistoryAge>(), "expected an age");
    }

    #[test]
    fn history_mark_needs_ledger_support() {
        let admit = |support| {
            let (mut marker, mut items) = (
                HistoryMarker::new(None, support).unwrap(),
                [item(1, 999, Body::RunEnded(v1::RunEnded::default()))],
            );
            marker.mark(&mut items);
            marker.admit(&mut items[0]).map(|()| {
                (
                    items[0].event.history,
                    marker.marked(),
                    marker.warning().unwrap(),
                )
            })
        };
        assert!(
            matches!(admit(HistorySupport::NeedsUpgrade), Ok((false, 0, note)) if note.contains("apply version 3"))
        );
        assert_error(admit(HistorySupport::Forbidden), "may not mark");
        assert_error(
            HistoryMarker::new("1d".parse().ok(), HistorySupport::NeedsUpgrade),
            "needs apply version",
        );
    }
}
