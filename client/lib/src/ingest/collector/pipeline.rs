//! Pipelines many batches over one stream, which is reopened whenever it breaks.

use proofline_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{Collector, WINDOW, is_epoch_over};
use crate::{
    connection::{
        client::{Link, with_timeout},
        fault::Fault,
        retry::RetryState,
    },
    ingest::{append_error::AppendError, journal::Submission},
};

/// One stream to one node.
#[derive(Debug)]
pub(super) struct Pipeline {
    link: Link,
    requests: mpsc::Sender<v1::AppendRequest>,
    receipts: Streaming<v1::AppendResponse>,
    /// The newest batch sent on this stream.
    sent: Option<Submission>,
}

impl Collector {
    /// Sends all signed batches, and reads receipts until at most `max_pending` are pending.
    /// Batches of a broken stream are retried on the next one, in order, byte for byte.
    pub(super) async fn send_with_retry(
        &mut self,
        max_pending: usize,
    ) -> Result<Vec<v1::AppendResponse>, AppendError> {
        let mut receipts = Vec::new();
        let mut attempts = self.client.attempts();
        loop {
            let fault = match self
                .send_once(max_pending, &mut receipts, &mut attempts)
                .await
            {
                Ok(Ok(())) => return Ok(receipts),
                Ok(Err(fault)) => fault,
                Err(error) if self.is_log_ended_error(&error) => break,
                Err(error) => return Err(error),
            };

            let link = self
                .pipeline
                .take()
                .map_or_else(|| self.client.link().clone(), |pipeline| pipeline.link);
            if is_epoch_over(&fault) {
                return Err(self.taken_over());
            }

            let fault = self.client.follow(self.client.newest_log(), fault).await;
            if self.is_outdated() {
                break;
            }

            self.client.fail_over(&link, &fault);
            attempts.back_off(&link.endpoint(), fault).await?;
        }

        receipts.extend(self.migrate().await?);
        Ok(receipts)
    }

    /// Uses the stream until it breaks or enough receipts have arrived. Each receipt resets the
    /// retry timeout.
    async fn send_once(
        &mut self,
        max_pending: usize,
        receipts: &mut Vec<v1::AppendResponse>,
        attempts: &mut RetryState,
    ) -> Result<Result<(), Fault>, AppendError> {
        if let Err(fault) = self.connect_stream().await {
            return Ok(Err(fault));
        }
        if let Err(fault) = self.send_unsent().await {
            return Ok(Err(fault));
        }

        while self.waiting() > max_pending {
            match self.next_receipt().await {
                Ok(receipt) => receipts.push(self.take_receipt(receipt)?),
                Err(fault) => return Ok(Err(fault)),
            }
            *attempts = self.client.attempts();
        }
        Ok(Ok(()))
    }

    async fn connect_stream(&mut self) -> Result<(), Fault> {
        if self.pipeline.is_some() {
            return Ok(());
        }

        let link = self.client.link().clone();
        let (requests, batches) = mpsc::channel(WINDOW);
        let mut ingest = link.ingest_api();
        let response = with_timeout(
            self.client.retry().attempt,
            ingest.append_stream(ReceiverStream::new(batches)),
        )
        .await;

        self.pipeline = Some(Pipeline {
            link,
            requests,
            receipts: response?.into_inner(),
            sent: None,
        });
        Ok(())
    }

    async fn send_unsent(&mut self) -> Result<(), Fault> {
        let Some(pipeline) = &mut self.pipeline else {
            return Err(broken());
        };

        for (submission, waiting) in self.journal.state().waiting() {
            if Some(submission) <= pipeline.sent {
                continue;
            }

            let request = v1::AppendRequest {
                batch: Some(waiting.batch.clone()),
            };
            let sent =
                tokio::time::timeout(self.client.retry().attempt, pipeline.requests.send(request))
                    .await;
            match sent {
                Ok(Ok(())) => pipeline.sent = Some(submission),
                // The peer closed the stream; its response says why.
                Ok(Err(_)) => return Ok(()),
                Err(_) => return Err(Fault::TimedOut(self.client.retry().attempt)),
            }
        }
        Ok(())
    }

    async fn next_receipt(&mut self) -> Result<v1::AppendResponse, Fault> {
        let Some(pipeline) = &mut self.pipeline else {
            return Err(broken());
        };
        with_timeout(self.client.retry().attempt, pipeline.receipts.message())
            .await?
            .ok_or_else(broken)
    }

    fn take_receipt(
        &mut self,
        receipt: v1::AppendResponse,
    ) -> Result<v1::AppendResponse, AppendError> {
        self.client.renew_in_background();
        let Some((submission, batch)) = self
            .journal
            .state()
            .first_waiting()
            .map(|(submission, waiting)| (submission, waiting.batch.clone()))
        else {
            return Ok(receipt);
        };
        self.acknowledge(submission, &batch, receipt)
    }
}

fn broken() -> Fault {
    Fault::Connection("the stream ended before every batch had its receipt".to_owned())
}
