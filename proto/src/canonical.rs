//! Allocation-free reading and writing of the canonical encoding, the only one that the ledger
//! accepts and hashes. Not part of the public API.
//!
//! It is what prost writes: fields in the order of their numbers, the shortest varints, no default
//! values and no unknown fields. `build/canonical.rs` generates the calls for each message. The
//! ledger's tests compare both directions with prost.
//!
//! Only the field presence check is inlined. Most fields are absent, and inlining the rest made the
//! code larger and no faster.

use std::ops::Range;

use prost::encoding::{WireType, encoded_len_varint};

/// A message that can be decoded in place, reusing the allocations of its previous value.
pub trait Refill: Default {
    /// Decodes the canonical encoding `bytes` into `self`. Returns `None` if it is not canonical;
    /// `self` is then partly overwritten.
    fn refill(&mut self, bytes: &[u8]) -> Option<()>;
}

impl<T: Refill> Refill for Box<T> {
    fn refill(&mut self, bytes: &[u8]) -> Option<()> {
        T::refill(self, bytes)
    }
}

const fn key(number: u32, wire_type: WireType) -> u64 {
    (number as u64) << 3 | wire_type as u64
}

/// Reads the fields of one message. Read all of them in field number order, then call
/// [end](Self::end).
pub(crate) struct Reader<'a> {
    /// The key of the next field; 0 at the end.
    key: u64,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Self {
            key: 0,
            rest: bytes,
        };
        reader.advance().map(|()| reader)
    }

    /// Fails if input remains: an unknown, duplicate or out-of-order field.
    #[inline]
    pub(crate) fn end(self) -> Option<()> {
        (self.key == 0).then_some(())
    }

    #[inline]
    fn advance(&mut self) -> Option<()> {
        self.key = if self.rest.is_empty() {
            0
        } else {
            self.varint().filter(|key| *key != 0)?
        };
        Some(())
    }

    #[inline]
    fn varint(&mut self) -> Option<u64> {
        let (value, rest) = match self.rest {
            [byte @ ..0x80, rest @ ..] => (u64::from(*byte), rest),
            longer => long_varint(longer)?,
        };
        self.rest = rest;
        Some(value)
    }

    #[inline]
    pub(crate) fn is_at(&self, number: u32) -> bool {
        self.key == key(number, WireType::LengthDelimited)
    }

    /// Takes the content of the field that the reader [is at](Self::is_at).
    #[inline]
    pub(crate) fn content(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.varint()?).ok()?;
        let (content, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        self.advance().map(|()| content)
    }

    /// Reads a field with `read` if it is next. Otherwise resets `into` with `clear`.
    #[inline(always)]
    fn field<T>(
        &mut self,
        key: u64,
        into: &mut T,
        clear: fn(&mut T),
        read: fn(&mut Self, &mut T) -> Option<()>,
    ) -> Option<()> {
        if self.key == key {
            return read(self, into);
        }
        clear(into);
        Some(())
    }

    #[inline(always)]
    pub(crate) fn uint64(&mut self, number: u32, into: &mut u64) -> Option<()> {
        self.field(
            key(number, WireType::Varint),
            into,
            |it| *it = 0,
            Self::take_uint64,
        )
    }

    #[inline(never)]
    fn take_uint64(&mut self, into: &mut u64) -> Option<()> {
        *into = self.varint().filter(|value| *value != 0)?;
        self.advance()
    }

    pub(crate) fn uint32(&mut self, number: u32, into: &mut u32) -> Option<()> {
        let mut wide = 0;
        self.uint64(number, &mut wide)?;
        u32::try_from(wide).ok().map(|value| *into = value)
    }

    #[inline(always)]
    pub(crate) fn enumeration(&mut self, number: u32, into: &mut i32) -> Option<()> {
        let mut wide = 0;
        self.uint64(number, &mut wide)?;
        i32::try_from(wide.cast_signed())
            .ok()
            .map(|value| *into = value)
    }

    pub(crate) fn bool(&mut self, number: u32, into: &mut bool) -> Option<()> {
        let mut wide = 0;
        self.uint64(number, &mut wide)?;
        *into = wide == 1;
        (wide <= 1).then_some(())
    }

    #[inline(always)]
    pub(crate) fn fixed64(&mut self, number: u32, into: &mut u64) -> Option<()> {
        self.field(
            key(number, WireType::SixtyFourBit),
            into,
            |it| *it = 0,
            Self::take_fixed64,
        )
    }

    #[inline(never)]
    fn take_fixed64(&mut self, into: &mut u64) -> Option<()> {
        let (bytes, rest) = self
            .rest
            .split_first_chunk()
            .filter(|(bytes, _)| **bytes != [0; 8])?;
        (*into, self.rest) = (u64::from_le_bytes(*bytes), rest);
        self.advance()
    }

    #[inline(always)]
    pub(crate) fn bytes(&mut self, number: u32, into: &mut Vec<u8>) -> Option<()> {
        self.field(
            key(number, WireType::LengthDelimited),
            into,
            Vec::clear,
            Self::take_bytes,
        )
    }

    #[inline(never)]
    fn take_bytes(&mut self, into: &mut Vec<u8>) -> Option<()> {
        into.clear();
        self.content()
            .filter(|content| !content.is_empty())
            .map(|content| into.extend_from_slice(content))
    }

    #[inline(always)]
    pub(crate) fn string(&mut self, number: u32, into: &mut String) -> Option<()> {
        self.field(
            key(number, WireType::LengthDelimited),
            into,
            String::clear,
            Self::take_string,
        )
    }

    #[inline(never)]
    fn take_string(&mut self, into: &mut String) -> Option<()> {
        into.refill(self.content().filter(|content| !content.is_empty())?)
    }

    #[inline]
    pub(crate) fn message(&mut self, number: u32, into: &mut Option<impl Refill>) -> Option<()> {
        if self.is_at(number) {
            return into.get_or_insert_default().refill(self.content()?);
        }
        *into = None;
        Some(())
    }

    /// Reads a list of strings or messages.
    #[inline]
    pub(crate) fn repeated<T: Refill>(&mut self, number: u32, into: &mut Vec<T>) -> Option<()> {
        let mut count = 0;
        while self.is_at(number) {
            if count == into.len() {
                into.push(T::default());
            }
            into.get_mut(count)?.refill(self.content()?)?;
            count += 1;
        }
        into.truncate(count);
        Some(())
    }
}

/// Reads a varint of two bytes or more, and returns it with what follows.
fn long_varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let length = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let (own, rest) = bytes.split_at(length);
    let value = own
        .iter()
        .rfold(0, |high, byte| high << 7 | u64::from(byte & 0x7f));
    let overflows = length == 10 && own.last() != Some(&1);
    (encoded_len_varint(value) == length && !overflows).then_some((value, rest))
}

impl Refill for String {
    #[inline]
    fn refill(&mut self, bytes: &[u8]) -> Option<()> {
        // Events of one collector repeat most of their names, and comparing is cheaper than
        // checking UTF-8.
        if self.as_bytes() != bytes {
            self.clear();
            self.push_str(str::from_utf8(bytes).ok()?);
        }
        Some(())
    }
}

/// Writes the fields of a message. Call it in the order of their numbers.
pub struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    #[inline(always)]
    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.0.push(value.to_le_bytes()[0]);
    }

    /// Writes a key followed by a varint.
    #[inline(never)]
    fn head(&mut self, key: u64, value: u64) {
        self.varint(key);
        self.varint(value);
    }

    #[inline(always)]
    pub fn uint64(&mut self, number: u32, value: u64) {
        if value != 0 {
            self.head(key(number, WireType::Varint), value);
        }
    }

    #[inline(always)]
    pub fn enumeration(&mut self, number: u32, value: i32) {
        self.uint64(number, i64::from(value).cast_unsigned());
    }

    pub fn fixed64(&mut self, number: u32, value: u64) {
        if value != 0 {
            self.varint(key(number, WireType::SixtyFourBit));
            self.0.extend_from_slice(&value.to_le_bytes());
        }
    }

    /// Writes a field of bytes or a string.
    #[inline(always)]
    pub fn bytes(&mut self, number: u32, value: &[u8]) {
        if !value.is_empty() {
            self.element(number, value);
        }
    }

    /// Writes one list element or an encoded message, even if it is empty.
    #[inline(never)]
    pub fn element(&mut self, number: u32, value: &[u8]) {
        self.head(key(number, WireType::LengthDelimited), value.len() as u64);
        self.0.extend_from_slice(value);
    }

    /// Writes the nested message that `fields` produces. If its length prefix needs more bytes than
    /// `at_least` does, the message is shifted.
    #[inline(always)]
    pub fn message<T>(
        &mut self,
        number: u32,
        at_least: usize,
        fields: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.head(key(number, WireType::LengthDelimited), at_least as u64);
        let begin = self.0.len();
        let made = fields(self);
        self.set_length(begin - encoded_len_varint(at_least as u64)..begin);
        made
    }

    /// Replaces the estimated length prefix with the actual length of the bytes after it.
    #[inline(never)]
    fn set_length(&mut self, guess: Range<usize>) {
        let length = (self.0.len() - guess.end) as u64;
        let mut varint = (0..encoded_len_varint(length)).map(|at| {
            let rest = length >> (7 * at);
            rest.to_le_bytes()[0] | if rest < 0x80 { 0 } else { 0x80 }
        });
        match self
            .0
            .get_mut(guess.clone())
            .filter(|room| room.len() == varint.len())
        {
            Some(room) => room.fill_with(|| varint.next().unwrap_or_default()),
            None => drop(self.0.splice(guess, varint)),
        }
    }
}
