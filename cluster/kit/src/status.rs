//! Reads gRPC errors, and repeats the calls that an election interrupts.

use std::time::Instant;

use tonic::{Code, Response, Status};
use tonic_types::StatusExt as _;

use crate::wait::{POLL_INTERVAL, TIMEOUT};

/// Returns the reason of an error, which is empty if it has none.
pub fn reason(status: &Status) -> String {
    status
        .get_details_error_info()
        .map(|info| info.reason)
        .unwrap_or_default()
}

/// Returns a value of an error's metadata.
pub fn metadata(status: &Status, name: &str) -> Option<String> {
    status
        .get_details_error_info()
        .and_then(|info| info.metadata.get(name).cloned())
}

/// Returns whether the same call may succeed later.
pub fn is_transient(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown
    )
}

/// Waits as long as a node asks before a call is repeated. Fails if the error is not transient, or
/// the deadline has passed.
pub async fn back_off(status: &Status, deadline: Instant) {
    assert!(
        is_transient(status) && Instant::now() < deadline,
        "{status:?}"
    );

    let asked = status
        .get_details_retry_info()
        .and_then(|retry| retry.retry_delay);
    tokio::time::sleep(asked.unwrap_or(POLL_INTERVAL)).await;
}

/// Repeats a call until its answer is not transient, as clients do.
pub async fn definite<T>(
    mut call: impl AsyncFnMut() -> Result<Response<T>, Status>,
) -> Result<T, Status> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match call().await {
            Err(status) if is_transient(&status) => back_off(&status, deadline).await,
            answer => return answer.map(Response::into_inner),
        }
    }
}
