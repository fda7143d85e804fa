//! Recognises what a later release has added to a message: fields whose numbers this one does not
//! know. Entries are searched down to the events and commands that they carry as bytes.
//!
//! Invariant: only additions count. A known field that is repeated, misplaced or encoded in another
//! way has no agreed meaning, whoever wrote it.

use prost::encoding::{WireType, decode_varint, encoded_len_varint};

/// The numbers of a message's fields, each with the position of the message that it holds.
type KnownFields = &'static [(u64, Option<usize>)];

/// As in prost. An order to end a log carries commands, so nesting has no natural end.
const DEPTH_MAX: u32 = 100;

/// Ordered by name.
static MESSAGES: &[(&str, KnownFields)] = include!(concat!(env!("OUT_DIR"), "/schema.rs"));

/// Returns whether the encoding of the named message has a field that this release does not know.
#[must_use]
pub fn has_unknown_field(message: &str, bytes: &[u8]) -> bool {
    fields_of(message).is_some_and(|known| has_unknown(known, bytes, 0))
}

/// Returns whether `bytes` are the encoding `canonical` of the named message, apart from unknown
/// fields.
#[must_use]
pub fn only_adds_fields(message: &str, bytes: &[u8], canonical: &[u8]) -> bool {
    fields_of(message).is_some_and(|known| only_adds(known, bytes, canonical).is_some())
}

/// Returns the exact content of a message's first field with this number.
#[must_use]
pub fn field(mut bytes: &[u8], number: u64) -> Option<&[u8]> {
    std::iter::from_fn(|| Field::take(&mut bytes))
        .find(|field| field.number() == number)
        .map(|field| field.content)
}

fn fields_of(message: &str) -> Option<KnownFields> {
    let position = MESSAGES.binary_search_by_key(&message, |(name, _)| name);
    Some(MESSAGES.get(position.ok()?)?.1)
}

fn has_unknown(known: KnownFields, mut bytes: &[u8], depth: u32) -> bool {
    std::iter::from_fn(|| Field::take(&mut bytes)).any(|field| match field.kind(known) {
        FieldKind::Unknown => true,
        FieldKind::Scalar => false,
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
            FieldKind::Scalar => None,
            FieldKind::Message(inner) => Some(inner),
        };

        let expected = Field::take(&mut canonical).filter(|it| it.key == field.key)?;
        if field.content != expected.content {
            only_adds(inner?, field.content, expected.content)?;
        }
    }
    canonical.is_empty().then_some(())
}

struct Field<'a> {
    key: u64,
    content: &'a [u8],
}

enum FieldKind {
    Unknown,
    Scalar,
    Message(KnownFields),
}

impl<'a> Field<'a> {
    /// Returns `None` at the end, and for what no release writes.
    fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let key = take_shortest_varint(bytes)?;
        let length = match WireType::try_from(key & 7).ok()? {
            WireType::Varint => encoded_len_varint(take_shortest_varint(&mut &**bytes)?),
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::LengthDelimited => usize::try_from(take_shortest_varint(bytes)?).ok()?,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let content = bytes.split_off(..length)?;
        Some(Self { key, content }).filter(|field| field.number() > 0)
    }

    fn number(&self) -> u64 {
        self.key >> 3
    }

    fn kind(&self, known: KnownFields) -> FieldKind {
        let Some((_, held)) = known.iter().find(|(number, _)| *number == self.number()) else {
            return FieldKind::Unknown;
        };
        held.and_then(|position| MESSAGES.get(position))
            .map_or(FieldKind::Scalar, |(_, inner)| FieldKind::Message(inner))
    }
}

fn take_shortest_varint(bytes: &mut &[u8]) -> Option<u64> {
    let before = bytes.len();
    let value = decode_varint(bytes).ok()?;
    (before - bytes.len() == encoded_len_varint(value)).then_some(value)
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
