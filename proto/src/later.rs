//! Recognises what a later release has added to a message: fields whose numbers this one does not
//! know. Entries are searched down to the events and commands that they carry as bytes.
//!
//! Invariant: only additions count. A known field that is repeated, misplaced or encoded in another
//! way has no agreed meaning, whoever wrote it.

use crate::wire::{DEPTH_MAX, Field, FieldKind, KnownFields, fields_of};

/// Returns whether the encoding of the named message has a field that this release does not know.
pub fn has_unknown_field(message: &str, bytes: &[u8]) -> bool {
    fields_of(message).is_some_and(|known| has_unknown(known, bytes, 0))
}

/// Returns whether `bytes` are the encoding `canonical` of the named message, apart from unknown
/// fields.
pub fn only_adds_fields(message: &str, bytes: &[u8], canonical: &[u8]) -> bool {
    fields_of(message).is_some_and(|known| only_adds(known, bytes, canonical).is_some())
}

fn has_unknown(known: KnownFields, mut bytes: &[u8], depth: u32) -> bool {
    std::iter::from_fn(|| Field::take(&mut bytes)).any(|field| match field.kind(known) {
        FieldKind::Unknown => true,
        FieldKind::Scalar | FieldKind::Text => false,
        FieldKind::Message(inner) => {
            depth < DEPTH_MAX && has_unknown(inner, field.content, depth + 1)
        }
    })
}

/// prost has decoded `canonical`, which limits the depth.
fn only_adds(known: KnownFields, mut bytes: &[u8], mut canonical: &[u8]) -> Option<()> {
    while !bytes.is_empty() {
        let field = Field::take(&mut bytes)?;
        let inner = match field.kind(known) {
            FieldKind::Unknown => continue,
            FieldKind::Scalar | FieldKind::Text => None,
            FieldKind::Message(inner) => Some(inner),
        };

        let expected = Field::take(&mut canonical).filter(|it| it.key == field.key)?;
        if field.content != expected.content {
            only_adds(inner?, field.content, expected.content)?;
        }
    }
    canonical.is_empty().then_some(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::v1;

    /// Field 99, with the value 1.
    const INVENTED: [u8; 3] = [0x98, 0x06, 0x01];
    const INDEX: [u8; 2] = [0x08, 0x07];
    const ALLOW: [u8; 2] = [0x08, 0x01];

    fn decision(content: &[&[u8]]) -> Vec<u8> {
        let content = content.concat();
        [vec![0x22, u8::try_from(content.len()).unwrap()], content].concat()
    }

    fn is_later(parts: &[&[u8]]) -> bool {
        let bytes = parts.concat();
        let canonical = v1::EntryCore::decode(&bytes[..]).unwrap().encode_to_vec();
        has_unknown_field("EntryCore", &bytes) && only_adds_fields("EntryCore", &bytes, &canonical)
    }

    #[test]
    fn unknown_field_is_an_addition_at_any_depth() {
        assert!(is_later(&[&INDEX, &INVENTED]));
        assert!(is_later(&[&INDEX, &INVENTED, &decision(&[&ALLOW])]));
        assert!(is_later(&[&INDEX, &decision(&[&ALLOW, &INVENTED])]));
        assert!(!has_unknown_field("EntryCore", &decision(&[&ALLOW])));
    }

    #[test]
    fn unknown_field_excuses_no_second_encoding() {
        let second_verdict = decision(&[&[0x08, 0x02], &ALLOW]);
        assert!(!is_later(&[&INDEX, &second_verdict, &INVENTED]));
        assert!(!is_later(&[&decision(&[&ALLOW]), &INDEX, &INVENTED]));
        assert!(!is_later(&[&[0x08, 0x00], &INVENTED]));
        assert!(!is_later(&[&[0x08, 0x87, 0x00], &INVENTED]));
    }
}
