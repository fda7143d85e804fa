//! An event as the relay queues it for delivery.

use proofline_proto::v1;
use prost::Message as _;

/// The `Correlation::protocol` of events that came through the relay.
pub(crate) const PROTOCOL: &str = "proofline-relay";

/// An encoded event in the queue. Release 0.2.0 kept its payloads under tag 2.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct QueuedEvent {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) event: bytes::Bytes,
    #[prost(string, tag = "3")]
    pub(crate) session: String,
}

impl QueuedEvent {
    pub(crate) fn new(event: &v1::Event) -> Self {
        let session = event
            .session
            .as_ref()
            .map_or_else(String::new, |session| session.session_id.clone());
        Self {
            event: event.encode_to_vec().into(),
            session,
        }
    }
}
