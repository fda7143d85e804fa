//! Events of about 350 bytes, each different, made cheaply: the load generator shares the machine
//! with what it measures.

use proofline_apply_bench::intent;
use proofline_proto::v1;
use proofline_util::clock;
use prost::{Message as _, bytes::Bytes};

/// An encoded event whose id is replaced for each copy.
#[derive(Clone, Debug)]
pub(crate) struct EventTemplate {
    encoded: Vec<u8>,
}

/// The event id is the first field: one byte of key, one of length, then sixteen.
const ID: std::ops::Range<usize> = 2..18;

impl EventTemplate {
    /// Makes the template of one session.
    pub(crate) fn new(session: &str) -> Self {
        Self::for_session(session, "agent-7", "file:///srv/app/config.toml")
    }

    /// Makes the template of a note in a session: as long as the others, with nothing in it to
    /// decide or to remember.
    pub(crate) fn bare(session: &str) -> Self {
        let usual = Self::new(session);
        let note = |value: String| {
            let body = Some(v1::event::Body::Annotation(v1::Annotation {
                key: "note".to_owned(),
                value,
            }));
            v1::Event {
                payloads: Vec::new(),
                body,
                ..intent(session, "agent-7", "", clock::now_unix_ns())
            }
            .encode_to_vec()
        };
        let filled = (0..usual.len())
            .map(|length| note("n".repeat(length)))
            .find(|it| it.len() >= usual.len());
        filled.map_or(usual, |encoded| Self { encoded })
    }

    /// Makes the template of what an agent does to a resource in a session.
    pub(crate) fn for_session(session: &str, agent: &str, resource: &str) -> Self {
        Self {
            encoded: intent(session, agent, resource, clock::now_unix_ns()).encode_to_vec(),
        }
    }

    /// Returns the event numbered `number`.
    pub(crate) fn event(&self, number: u128) -> Bytes {
        let mut encoded = self.encoded.clone();
        if let Some(id) = encoded.get_mut(ID) {
            id.copy_from_slice(&number.to_be_bytes());
        }
        encoded.into()
    }

    /// Returns the length of each event, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.encoded.len()
    }
}
