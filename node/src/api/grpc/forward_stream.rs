//! Forwards a collector's stream to the leader, with a limit on the bytes buffered across all
//! streams.

use futures::{Stream, StreamExt as _};
use proofline_proto::peer::{Item, ProposeRequest, item};
use prost::Message as _;
use tokio::{sync::mpsc, time::timeout};
use tonic::Status;

use crate::{context::ForwardLimiter, raft::inbox::AdmissionError};

impl ForwardLimiter {
    /// Forwards batches to `requests` until they end, the receiver closes, or one is refused; the
    /// error goes to `refused`.
    ///
    /// A batch holds one permit per byte until the connection has taken it. Every wait has a
    /// timeout, so a stalled stream ends instead of blocking the others.
    pub(super) async fn forward_stream(
        self,
        batches: impl Stream<Item = Result<item::Item, Status>>,
        requests: mpsc::Sender<ProposeRequest>,
        refused: mpsc::Sender<Result<std::convert::Infallible, Status>>,
    ) {
        let mut batches = std::pin::pin!(batches);
        while let Some(batch) = batches.next().await {
            let forwarded = match batch {
                Ok(item) => {
                    let request = ProposeRequest {
                        item: Some(Item { item: Some(item) }),
                    };
                    self.forward_one(request, &requests).await
                }
                Err(status) => Err(Some(status)),
            };

            match forwarded {
                Ok(()) => (),
                Err(None) => return,
                Err(Some(status)) => return drop(refused.send(Err(status)).await),
            }
        }
    }

    /// Forwards one request. `Err(None)` means that the receiver is gone.
    async fn forward_one(
        &self,
        request: ProposeRequest,
        requests: &mpsc::Sender<ProposeRequest>,
    ) -> Result<(), Option<Status>> {
        let full = |_| Some(AdmissionError::Full.into());

        // A request larger than the whole budget takes all of it, or it could never be sent.
        let bytes = u32::try_from(request.encoded_len().min(self.bytes_max)).unwrap_or(u32::MAX);
        let held = timeout(self.timeout, self.permits.acquire_many(bytes))
            .await
            .map_err(full)?
            .map_err(|_| None)?;

        timeout(self.timeout, requests.send(request))
            .await
            .map_err(full)?
            .map_err(|_| None)?;

        // The channel has capacity 1, so once it is free again the connection has taken this
        // request.
        drop(
            timeout(self.timeout, requests.reserve())
                .await
                .map_err(full)?
                .map_err(|_| None)?,
        );
        drop(held);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::stream;
    use proofline_proto::v1;
    use tonic::Code;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn batch(bytes: usize) -> Result<item::Item, Status> {
        Ok(item::Item::Batch(v1::Batch {
            events: vec![vec![0; bytes].into()],
            ..Default::default()
        }))
    }

    #[tokio::test]
    async fn streams_share_one_byte_budget() {
        let forwarding = ForwardLimiter::new(1_000, LONG);
        let (first, mut taken) = mpsc::channel(1);
        let (second, mut also_taken) = mpsc::channel(1);
        let (refused, _refusals) = mpsc::channel(1);
        tokio::spawn(forwarding.clone().forward_stream(
            stream::iter([batch(900)]),
            first,
            refused.clone(),
        ));
        tokio::task::yield_now().await;
        tokio::spawn(forwarding.clone().forward_stream(
            stream::iter([batch(900)]),
            second,
            refused,
        ));
        tokio::task::yield_now().await;
        assert!(
            also_taken.try_recv().is_err(),
            "the second waits for the room that the first holds"
        );
        taken.recv().await.unwrap();
        also_taken.recv().await.unwrap();
    }

    #[tokio::test]
    async fn oversized_batch_takes_the_whole_budget() {
        let forwarding = ForwardLimiter::new(100, LONG);
        let (requests, mut taken) = mpsc::channel(1);
        let (refused, _refusals) = mpsc::channel(1);
        let mut forwarded = std::pin::pin!(forwarding.clone().forward_stream(
            stream::iter([batch(900)]),
            requests,
            refused
        ));
        assert!(
            futures::FutureExt::now_or_never(forwarded.as_mut()).is_none(),
            "it waits until the connection takes the batch"
        );
        assert_eq!(forwarding.permits.available_permits(), 0);
        taken.try_recv().unwrap();
        forwarded.await;
        assert_eq!(forwarding.permits.available_permits(), 100);
    }

    #[tokio::test]
    async fn stalled_stream_ends_and_frees_its_budget() {
        let forwarding = ForwardLimiter::new(1_000, Duration::from_millis(20));
        let (requests, _nobody_takes) = mpsc::channel(1);
        let (refused, mut refusals) = mpsc::channel(1);
        forwarding
            .clone()
            .forward_stream(stream::iter([batch(900)]), requests, refused)
            .await;
        let status = refusals.recv().await.unwrap().unwrap_err();
        assert_eq!(status.code(), Code::ResourceExhausted, "{status:?}");
        assert_eq!(forwarding.permits.available_permits(), 1_000);
    }
}
