//! `porcupine.jsonl`: the operations on each lane. An operation with an unknown outcome returns at
//! the maximum timestamp.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    checks::RunIndex,
    history::{Action, Answer, Moment, Nonce, Operation, Outcome},
};

pub(super) fn lines(reading: &RunIndex<'_>) -> Vec<String> {
    let mut openings = BTreeSet::new();
    reading
        .operations()
        .iter()
        .filter_map(|operation| line(reading, operation, &mut openings))
        .map(|line| line.to_string())
        .collect()
}

fn line(
    reading: &RunIndex<'_>,
    operation: &Operation,
    openings: &mut BTreeSet<Nonce>,
) -> Option<Value> {
    let (invoked, input, output) = match (&operation.action, &operation.outcome) {
        (_, Outcome::Fail { .. }) => return None,
        (Action::Append { batch, .. }, outcome) => {
            let output = match outcome {
                Outcome::Ok {
                    answer: Answer::Appended { first_index, .. },
                } => json!({ "known": true, "first_index": first_index }),
                _ => json!({ "known": false }),
            };
            (
                operation.invoked,
                json!({ "op": "append", "lane": batch.lane, "epoch": batch.epoch, "sequence": batch.sequence }),
                output,
            )
        }
        // All attempts of an opening are one operation: any of them may have taken effect.
        (
            Action::OpenLane { lane, nonce },
            Outcome::Ok {
                answer: Answer::Opened { epoch, last },
            },
        ) if openings.insert(*nonce) => {
            let invoked = reading
                .request(nonce)
                .map_or(operation.invoked, |request| request.invoked);
            (
                invoked,
                json!({ "op": "open", "lane": lane }),
                json!({ "known": true, "epoch": epoch, "last": last }),
            )
        }
        _ => return None,
    };
    let moment = |at: Moment| i64::try_from(at.0).unwrap_or(i64::MAX);
    Some(json!({
        "clientId": operation.process, "call": moment(invoked), "return": moment(operation.returned), "input": input, "output": output,
    }))
}
