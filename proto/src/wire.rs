//! Reads and edits encoded messages field by field, without decoding them.

use prost::Message;
use prost::encoding::{self, WireType, decode_varint, encoded_len_varint};

/// The fields of a message.
pub(crate) type KnownFields = &'static [KnownField];

/// A field's number and name, whether it is a string, and the position of the message that it holds.
pub(crate) type KnownField = (u64, &'static str, bool, Option<usize>);

/// As in prost. An order to end a log carries commands, so nesting has no natural end.
pub(crate) const DEPTH_MAX: u32 = 100;

/// Ordered by name.
static MESSAGES: &[(&str, KnownFields)] = include!(concat!(env!("OUT_DIR"), "/schema.rs"));

/// Returns the exact content of a message's first field with this number.
pub fn field(mut bytes: &[u8], number: u64) -> Option<&[u8]> {
    std::iter::from_fn(|| Field::take(&mut bytes))
        .find(|field| field.number() == number)
        .map(|field| field.content)
}

/// Returns a message with one more field, where the canonical encoding has it. All other bytes stay.
pub fn with_field(bytes: &[u8], number: u32, value: &impl Message) -> Vec<u8> {
    let mut later = bytes;
    let mut rest = bytes;
    while Field::take(&mut rest).is_some_and(|field| field.number() < number.into()) {
        later = rest;
    }

    let mut edited = bytes.split_at(bytes.len() - later.len()).0.to_vec();
    encoding::message::encode(number, value, &mut edited);
    edited.extend_from_slice(later);
    edited
}

/// Returns the path of the first string in the named message that `matches` accepts, such as
/// `action_intent.tool.name`. `matches` gets a field's own name, and its content.
pub fn find_text<'a>(
    message: &str,
    bytes: &'a [u8],
    matches: &mut impl FnMut(&str, &'a [u8]) -> bool,
) -> Option<String> {
    find_below(fields_of(message)?, bytes, matches, 0)
}

fn find_below<'a>(
    known: KnownFields,
    mut bytes: &'a [u8],
    matches: &mut impl FnMut(&str, &'a [u8]) -> bool,
    depth: u32,
) -> Option<String> {
    std::iter::from_fn(|| Field::take(&mut bytes)).find_map(|field| {
        let (_, name, ..) = field.definition(known)?;
        match field.kind(known) {
            FieldKind::Text => matches(name, field.content).then(|| (*name).to_owned()),
            FieldKind::Message(inner) if depth < DEPTH_MAX => {
                let below = find_below(inner, field.content, matches, depth + 1)?;
                Some(format!("{name}.{below}"))
            }
            FieldKind::Message(_) | FieldKind::Scalar | FieldKind::Unknown => None,
        }
    })
}

pub(crate) fn fields_of(message: &str) -> Option<KnownFields> {
    let position = MESSAGES.binary_search_by_key(&message, |(name, _)| name);
    Some(MESSAGES.get(position.ok()?)?.1)
}

pub(crate) struct Field<'a> {
    pub(crate) key: u64,
    pub(crate) content: &'a [u8],
}

pub(crate) enum FieldKind {
    Unknown,
    Scalar,
    Text,
    Message(KnownFields),
}

impl<'a> Field<'a> {
    /// Returns `None` at the end, and for what no release writes.
    pub(crate) fn take(bytes: &mut &'a [u8]) -> Option<Self> {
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

    fn definition(&self, known: KnownFields) -> Option<&'static KnownField> {
        known.iter().find(|(number, ..)| *number == self.number())
    }

    pub(crate) fn kind(&self, known: KnownFields) -> FieldKind {
        match self.definition(known) {
            None => FieldKind::Unknown,
            Some((_, _, true, _)) => FieldKind::Text,
            Some((.., held)) => held
                .and_then(|position| MESSAGES.get(position))
                .map_or(FieldKind::Scalar, |(_, inner)| FieldKind::Message(inner)),
        }
    }
}

fn take_shortest_varint(bytes: &mut &[u8]) -> Option<u64> {
    let before = bytes.len();
    let value = decode_varint(bytes).ok()?;
    (before - bytes.len() == encoded_len_varint(value)).then_some(value)
}
