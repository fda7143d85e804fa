//! Reports slow calls to a listener, once each, while they continue.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::task::AbortHandle;

use crate::connection::fault::Fault;

/// An election takes less, and so does nearly every call that succeeds.
const SLOW_THRESHOLD: Duration = Duration::from_secs(3);

/// A call that times out within this margin after the threshold is not reported.
const SLOW_MARGIN: Duration = Duration::from_millis(500);

/// A call that has no response yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowCall {
    /// Time elapsed.
    pub waited: Duration,
    /// The call's total timeout.
    pub within: Duration,
    /// The endpoint and error of the last failed attempt; `None` until an attempt has failed.
    pub last: Option<(String, Fault)>,
}

/// The callback for slow calls.
#[derive(Clone, derive_more::Debug)]
#[debug("Listener")]
pub(crate) struct SlowCallListener(Arc<dyn Fn(SlowCall) + Send + Sync>);

impl SlowCallListener {
    pub(crate) fn new(on_slow: impl Fn(SlowCall) + Send + Sync + 'static) -> Self {
        Self(Arc::new(on_slow))
    }
}

/// Times one call. Dropping it cancels the report.
#[derive(Debug)]
pub(crate) struct SlowCallTimer {
    last: Arc<Mutex<Option<(String, Fault)>>>,
    task: AbortHandle,
}

impl SlowCallTimer {
    /// Starts timing a call. Returns `None` if its timeout barely exceeds the slow-call threshold.
    pub(crate) fn begin(listener: &SlowCallListener, within: Duration) -> Option<Self> {
        if within <= SLOW_THRESHOLD + SLOW_MARGIN {
            return None;
        }
        let last = Arc::<Mutex<Option<(String, Fault)>>>::default();
        let listener = listener.clone();
        let last_fault = Arc::clone(&last);
        let task = tokio::spawn(async move {
            tokio::time::sleep(SLOW_THRESHOLD).await;
            let last = last_fault
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone();
            (listener.0)(SlowCall {
                waited: SLOW_THRESHOLD,
                within,
                last,
            });
        });
        Some(Self {
            last,
            task: task.abort_handle(),
        })
    }

    /// Records the error of a failed attempt.
    pub(crate) fn record_fault(&self, endpoint: String, fault: Fault) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some((endpoint, fault));
    }
}

impl Drop for SlowCallTimer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use tonic::{Response, Status};

    use super::*;
    use crate::{CallError, Client, Endpoint, Profile, RetryPolicy};

    /// Returns the slow-call reports for a call whose attempts each take `attempt`, and then
    /// succeed or fail with `UNAVAILABLE`.
    async fn told(
        attempt: Duration,
        ends: Result<(), ()>,
    ) -> (Vec<SlowCall>, Result<(), CallError>) {
        let endpoints = vec![Endpoint::parse("http://127.0.0.1:1").unwrap()];
        let profile = Profile {
            path: "unused".into(),
            origin: "o".to_owned(),
            endpoints,
            policy: "unused".into(),
            tls: None,
        };
        let retry = RetryPolicy {
            within: Duration::from_secs(12),
            attempt: Duration::from_secs(10),
        };
        let heard = Arc::<Mutex<Vec<SlowCall>>>::default();
        let hears = Arc::clone(&heard);
        let client = Client::connect(&profile, retry)
            .unwrap()
            .telling_slow(move |slow| hears.lock().unwrap().push(slow));
        let called = client.call(|_| async move {
            tokio::time::sleep(attempt).await;
            ends.map(Response::new)
                .map_err(|()| Status::unavailable("no leader"))
        });
        let result = called.await;
        // Well past the time at which a finished call could wrongly be reported.
        tokio::time::sleep(SLOW_THRESHOLD * 2).await;
        let heard = heard.lock().unwrap().clone();
        (heard, result)
    }

    #[tokio::test(start_paused = true)]
    async fn slow_call_is_reported_once_with_its_cause() {
        let (heard, result) = told(Duration::from_millis(1), Err(())).await;
        assert!(result.is_err());
        let [slow] = &heard[..] else {
            panic!("told of {} times", heard.len())
        };
        assert_eq!(
            (slow.waited, slow.within),
            (SLOW_THRESHOLD, Duration::from_secs(12))
        );
        assert!(
            slow.last
                .as_ref()
                .is_some_and(|(endpoint, fault)| endpoint.contains(":1")
                    && fault.to_string().contains("no leader"))
        );

        let (heard, result) = told(SLOW_THRESHOLD * 3, Ok(())).await;
        assert!(result.is_ok());
        assert_eq!(
            heard
                .iter()
                .map(|slow| slow.last.clone())
                .collect::<Vec<_>>(),
            [None],
            "nothing has failed so far"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn finished_call_is_not_reported() {
        let (heard, result) = told(SLOW_THRESHOLD - Duration::from_millis(100), Ok(())).await;
        assert!(result.is_ok());
        assert_eq!(heard, []);
    }
}
