//! Records that a call ran although its hook had stopped it.

use proofline_client::outcome_event;
use proofline_proto::{clock, v1};

use crate::{
    identity::caller::Caller,
    recording::event::correlation,
    sessions::judged_calls::{CallerRecords, JudgedCall},
    storage::fault::Fault,
    tenant::Tenant,
};

/// Reports the call a second time, now with an outcome. The ledger keeps its verdict, and its rules
/// raise the alarm.
pub(super) async fn record_run(
    root: &str,
    call: &JudgedCall,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), Fault> {
    let records = CallerRecords {
        store: &tenant.storage.store,
        caller: caller.name(),
    };
    if records.has_outcome(root, call.id())? {
        return Ok(());
    }

    let id = uuid::Uuid::now_v7();
    let intent = v1::Event {
        event_id: id.as_bytes().to_vec(),
        observed_unix_ns: clock::now_unix_ns(),
        correlation: Some(correlation(caller, &id.to_string())),
        ..call.event.clone()
    };
    let ran = v1::ActionOutcome {
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let outcome = outcome_event(intent.clone(), ran, Vec::new());

    let note = records.note_outcome(root, call.id());
    tenant.queue.enqueue(&[intent, outcome], vec![note]).await
}
