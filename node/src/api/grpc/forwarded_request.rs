//! Checks that the leader's response is to the request that this node forwarded.

use proofline_ledger::{EntryIndex, Store, StoreFault, entry};
use proofline_proto::{
    peer::{ProposeResponse, item::Item, propose_response::Outcome},
    v1::{self, entry_core::Body},
};

/// The part of a request that the check needs.
pub(super) enum ForwardedRequest {
    Command(Box<v1::SignedCommand>),
    /// The position of its first event.
    Batch(v1::BatchPosition),
    Other,
}

impl ForwardedRequest {
    pub(super) fn from_item(item: &Item) -> Self {
        match item {
            Item::Command(command) => Self::Command(Box::new(command.clone())),
            Item::Batch(batch) => Self::Batch(v1::BatchPosition {
                collector_id: batch.collector_id.clone(),
                lane: batch.lane,
                epoch: batch.epoch,
                sequence: batch.sequence,
                offset: 0,
                count: u32::try_from(batch.events.len()).unwrap_or(u32::MAX),
            }),
            _ => Self::Other,
        }
    }

    /// Returns whether this node's own log confirms the response.
    pub(super) fn is_answered_by(
        &self,
        state: &impl Store,
        response: &ProposeResponse,
    ) -> Result<bool, StoreFault> {
        match (self, &response.outcome) {
            (Self::Command(command), Some(Outcome::Commanded(claimed))) => {
                entry::is_command_at(state, EntryIndex(claimed.index), command)
            }
            (Self::Batch(sent), Some(Outcome::Appended(receipt))) => {
                let found = position_at(state, EntryIndex(receipt.first_index))?;
                Ok(found.as_ref() == Some(sent) && entry::is_receipt_of(state, receipt)?)
            }
            (Self::Other, Some(Outcome::Opened(_) | Outcome::Recorded(_))) => Ok(true),
            _ => Ok(false),
        }
    }
}

fn position_at(
    state: &impl Store,
    index: EntryIndex,
) -> Result<Option<v1::BatchPosition>, StoreFault> {
    let parsed = entry::entry(state, index)?.and_then(|exact| entry::parse(&exact));
    Ok(match parsed.and_then(|(_, core)| core.body) {
        Some(Body::Event(event)) => event.at,
        Some(Body::Rejection(rejection)) => rejection.at,
        Some(Body::LaneClosed(closed)) => closed.at,
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use proofline_ledger::{MapStore, Table};
    use prost::Message as _;

    use super::*;

    #[test]
    fn receipt_of_another_batch_is_refused() {
        let at = v1::BatchPosition {
            collector_id: "gateway".into(),
            epoch: 1,
            sequence: 4,
            ..Default::default()
        };
        let core = v1::EntryCore {
            body: Some(Body::LaneClosed(v1::LaneClosed { at: Some(at) })),
            ..Default::default()
        };
        let entry = v1::Entry {
            core: core.encode_to_vec().into(),
            ..Default::default()
        }
        .encode_to_vec();
        let mut state = MapStore::default();
        state.commit(
            [(Table::Entries, &[0; 8][..], Some(&entry[..]))]
                .into_iter()
                .collect(),
        );

        let receipt = v1::AppendResponse {
            epoch: 1,
            sequence: 4,
            ..Default::default()
        };
        let response = ProposeResponse {
            log_index: 9,
            outcome: Some(Outcome::Appended(receipt)),
        };
        let answers = |collector: &str, lane, sequence| {
            let batch = v1::Batch {
                collector_id: collector.into(),
                lane,
                epoch: 1,
                sequence,
                ..Default::default()
            };
            ForwardedRequest::from_item(&Item::Batch(batch))
                .is_answered_by(&state, &response)
                .unwrap()
        };

        assert!(answers("gateway", 0, 4));
        assert!(!answers("other", 0, 4));
        assert!(!answers("gateway", 1, 4));
        assert!(!answers("gateway", 0, 5));
    }
}
