//! The history of a run: each client's requests, with node, times and response.
//!
//! It has the types of a history, a recorder that writes it line by line, and a reader. Invariants:
//! one process records, so all times are of one monotonic clock; an operation that did not return,
//! or whose effect is unknown, counts as in flight forever; a process has at most one open
//! operation, and sends nothing more after an indefinite result. Checking is left to
//! [`checks`](crate::checks).

mod fault;
mod header;
mod line;
mod operation;
mod reader;
mod recorder;
mod value;

pub use fault::{Fault, FaultEvidence, FaultId, FaultRecord, Installed, Mark, TimedMark};
pub use header::RunHeader;
pub use operation::{
    Action, Answer, Observation, Observed, Operation, Outcome, PAYLOAD_COLLECTOR, RELAY_COLLECTOR,
    RelayEvent,
};
pub use reader::{History, HistoryError};
pub use recorder::{Actor, DetachedOperation, OpenFault, OpenOperation, Recorder, WriteStats};
pub use value::{
    BatchId, CheckpointSeen, Digest, EventId, EventSent, LaneHead, LaneId, Moment, NodeId, Nonce,
    OperationId, Process, Receipt, Ruling, Run, Way,
};
