//! Bounds the memory that partially received gRPC messages take.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::{body::Body as AxumBody, extract::Request};
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::raft::inbox::AdmissionError;

/// Bytes in front of each message: a flag, and its length.
const PREFIX_BYTES: usize = 5;

/// Longest message that is counted in full: the decoder rejects longer ones.
const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Limits the bytes of partially received messages over all calls: no handler has seen them yet, so
/// nothing else bounds them. A message counts with its full length once that is known, because its
/// whole buffer is allocated then, however slowly it arrives. Clones share one budget.
#[derive(Clone, Debug)]
pub(super) struct PartialMessageLimiter {
    permits: Arc<Semaphore>,
}

impl PartialMessageLimiter {
    /// Creates a budget of `bytes`.
    pub(super) fn new(bytes: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(bytes)),
        }
    }

    /// Counts the incoming bytes of a call. Over the limit its body ends with `RESOURCE_EXHAUSTED`:
    /// nothing was appended.
    pub(super) fn count(self, request: Request) -> Request {
        request.map(|inner| {
            AxumBody::new(LimitedBody {
                inner,
                permits: self.permits,
                held: None,
                messages: FrameTracker::default(),
            })
        })
    }
}

/// A body that holds permits for its partially received message.
struct LimitedBody {
    inner: AxumBody,
    permits: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
    messages: FrameTracker,
}

impl LimitedBody {
    /// Adjusts the permits held to `bytes`.
    fn hold(&mut self, bytes: usize) -> Result<(), AdmissionError> {
        let held = self
            .held
            .as_ref()
            .map_or(0, OwnedSemaphorePermit::num_permits);
        if bytes <= held {
            // Dropping the split-off permits releases them.
            drop(
                self.held
                    .as_mut()
                    .and_then(|permit| permit.split(held - bytes)),
            );
            return Ok(());
        }

        let more = u32::try_from(bytes - held).map_err(|_| AdmissionError::Full)?;
        let more = Arc::clone(&self.permits)
            .try_acquire_many_owned(more)
            .map_err(|_| AdmissionError::Full)?;
        match &mut self.held {
            Some(permit) => permit.merge(more),
            none => *none = Some(more),
        }
        Ok(())
    }
}

impl Body for LimitedBody {
    type Data = Bytes;
    type Error = axum::BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Some(frame) = ready!(Pin::new(&mut self.inner).poll_frame(cx)).transpose()? else {
            return Poll::Ready(None);
        };

        if let Some(data) = frame.data_ref() {
            self.messages.arrived(data);
            let claimed = self.messages.claimed();
            self.hold(claimed).map_err(Status::from)?;
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// Tracks the gRPC message frames in a body, without decoding them.
#[derive(Debug, Default)]
struct FrameTracker {
    /// Bytes of the message that is arriving.
    unfinished: usize,
    /// Its length, from the prefix bytes received so far.
    length: u64,
}

impl FrameTracker {
    fn arrived(&mut self, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.unfinished < PREFIX_BYTES {
                // The flag is shifted out: it precedes the four bytes of the length.
                self.length = (self.length << 8 | u64::from(*first)) & u64::from(u32::MAX);
                self.unfinished += 1;
                bytes = rest;
            } else {
                let taken = self.missing().min(bytes.len());
                self.unfinished += taken;
                bytes = bytes.get(taken..).unwrap_or_default();
            }

            if self.unfinished >= PREFIX_BYTES && self.missing() == 0 {
                *self = Self::default();
            }
        }
    }

    /// Returns the bytes to reserve for the partial message: all of it, once its length is known.
    fn claimed(&self) -> usize {
        if self.unfinished < PREFIX_BYTES {
            self.unfinished
        } else {
            (self.unfinished + self.missing()).min(MESSAGE_BYTES_MAX)
        }
    }

    fn missing(&self) -> usize {
        usize::try_from(self.length)
            .unwrap_or(usize::MAX)
            .saturating_add(PREFIX_BYTES)
            .saturating_sub(self.unfinished)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    fn message(bytes: usize) -> Vec<u8> {
        [
            &[0][..],
            &u32::try_from(bytes).unwrap().to_be_bytes(),
            &vec![7; bytes],
        ]
        .concat()
    }

    #[test]
    fn only_unfinished_messages_count() {
        let three = [message(3), message(0), message(10)].concat();
        for cut in 1..three.len() {
            let mut messages = FrameTracker::default();
            three.chunks(cut).for_each(|part| messages.arrived(part));
            assert_eq!(messages.claimed(), 0, "cut every {cut} bytes");
            messages.arrived(&message(10)[..4]);
            assert_eq!(messages.claimed(), 4, "the length is not known yet");
            messages.arrived(&message(10)[4..9]);
            assert_eq!(messages.claimed(), 15, "all of the message");
        }
    }

    fn counted(limiter: &PartialMessageLimiter, parts: Vec<Vec<u8>>) -> AxumBody {
        let frames = parts
            .into_iter()
            .map(|part| Ok::<_, axum::Error>(Frame::data(Bytes::from(part))));
        let body = AxumBody::new(StreamBody::new(futures::stream::iter(frames)));
        limiter.clone().count(Request::new(body)).into_body()
    }

    #[tokio::test]
    async fn complete_messages_free_their_budget() {
        let unfinished = PartialMessageLimiter::new(1_000);
        let halves = |_| [message(900)[..300].to_vec(), message(900)[300..].to_vec()];
        let body = counted(&unfinished, (0..10).flat_map(halves).collect());
        assert_eq!(body.collect().await.unwrap().to_bytes().len(), 9_050);
        assert_eq!(unfinished.permits.available_permits(), 1_000);
    }

    #[tokio::test]
    async fn over_budget_call_ends_and_frees_its_bytes() {
        let unfinished = PartialMessageLimiter::new(3_000);
        let mut first = counted(&unfinished, vec![message(2_000)[..5].to_vec()]);
        first.frame().await.unwrap().unwrap();
        let error = counted(&unfinished, vec![message(2_000)[..5].to_vec()])
            .collect()
            .await
            .unwrap_err();
        let status = Status::from_error(Box::new(error));
        assert_eq!(status.code(), tonic::Code::ResourceExhausted, "{status:?}");
        drop(first);
        assert_eq!(unfinished.permits.available_permits(), 3_000);
    }
}
