//! The mark that the privacy filter leaves on a batch, and the list of the keys that marks name.

use crate::{v1, wire};

/// The number of `Event.filtered`.
const FIELD: u32 = 18;

impl v1::FilterMark {
    /// Returns whether an encoded event has a mark.
    pub fn is_on(event: &[u8]) -> bool {
        wire::field(event, FIELD.into()).is_some()
    }

    /// Returns an encoded event that has no mark with this one.
    pub fn added_to(&self, event: &[u8]) -> Vec<u8> {
        wire::with_field(event, FIELD, self)
    }
}

impl v1::PseudonymKeyList {
    /// Returns the keys that are not retired.
    pub fn in_use(&self) -> impl Iterator<Item = &v1::ListedKey> {
        self.keys.iter().filter(|key| !key.retired)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn added_mark_is_canonical() {
        let mark = v1::FilterMark {
            pseudonym_key: vec![7; 4],
        };
        let full = v1::Event {
            tenant_id: "acme".to_owned(),
            unasked: true,
            body: Some(v1::event::Body::Heartbeat(v1::Heartbeat::default())),
            ..Default::default()
        };

        for event in [v1::Event::default(), full] {
            let plain = event.encode_to_vec();
            let marked = v1::Event {
                filtered: Some(mark.clone()),
                ..event
            };
            assert_eq!(mark.added_to(&plain), marked.encode_to_vec());
            assert!(v1::FilterMark::is_on(&marked.encode_to_vec()));
            assert!(!v1::FilterMark::is_on(&plain));
        }
    }
}
