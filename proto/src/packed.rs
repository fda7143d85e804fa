//! The accesses of an outcome that do not fit into its list, as one compressed field.
//!
//! A collector packs an outcome before it is signed, and every reader unpacks it when it decodes the
//! event. So no other code sees the field.

use std::io::Read as _;

use flate2::{Compression, bufread};
use prost::Message as _;

use crate::{v1, v1::event::Body, wire};

/// The accesses that stay in the list.
const LISTED: usize = 64;
/// The most accesses in the field.
pub const ACCESSES_MAX: usize = 1_024;
/// The most bytes that the field inflates to.
pub const INFLATED_BYTES_MAX: usize = 256 << 10;

/// The numbers of `Event.action_outcome` and `ActionOutcome.packed_accesses`.
const PATH: [u64; 2] = [25, 12];

/// The field is not the deflated, canonical encoding of an outcome with only accesses, or is too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

impl std::fmt::Display for Malformed {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("its packed accesses cannot be read")
    }
}

impl v1::ActionOutcome {
    /// Packs the accesses after the first 64. Only a log of apply version 7 accepts that.
    pub fn pack_accesses(&mut self) {
        if self.accesses.len() <= LISTED {
            return;
        }

        let rest = Self {
            accesses: self.accesses.split_off(LISTED),
            ..Self::default()
        };
        bufread::DeflateEncoder::new(&rest.encode_to_vec()[..], Compression::default())
            .read_to_end(&mut self.packed_accesses)
            .expect("reading from memory does not fail");
    }

    /// Moves the packed accesses to the end of the list.
    pub fn unpack_accesses(&mut self) -> Result<(), Malformed> {
        if self.packed_accesses.is_empty() {
            return Ok(());
        }

        // Counted first: two bytes decode to an access of hundreds.
        let inflated = inflate(&self.packed_accesses).ok_or(Malformed)?;
        let mut fields = &inflated[..];
        if std::iter::from_fn(|| wire::Field::take(&mut fields)).count() > ACCESSES_MAX {
            return Err(Malformed);
        }

        let rest = Self {
            accesses: Self::decode(&inflated[..]).map_err(|_| Malformed)?.accesses,
            ..Self::default()
        };
        if rest.encode_to_vec() != inflated {
            return Err(Malformed);
        }
        self.accesses.extend(rest.accesses);
        self.packed_accesses = Vec::new();
        Ok(())
    }
}

impl v1::Event {
    /// Returns whether it is an outcome with packed accesses.
    pub fn is_packed(&self) -> bool {
        matches!(&self.body, Some(Body::ActionOutcome(it)) if !it.packed_accesses.is_empty())
    }

    /// See [`v1::ActionOutcome::pack_accesses`].
    pub fn pack_accesses(&mut self) {
        if let Some(Body::ActionOutcome(outcome)) = &mut self.body {
            outcome.pack_accesses();
        }
    }

    /// See [`v1::ActionOutcome::unpack_accesses`].
    pub fn unpack_accesses(&mut self) -> Result<(), Malformed> {
        match &mut self.body {
            Some(Body::ActionOutcome(outcome)) => outcome.unpack_accesses(),
            _ => Ok(()),
        }
    }
}

/// Returns the packed accesses of an encoded event, as an encoded `ActionOutcome`.
pub fn inflated(event: &[u8]) -> Option<Vec<u8>> {
    inflate(PATH.into_iter().try_fold(event, wire::field)?)
}

fn inflate(mut packed: &[u8]) -> Option<Vec<u8>> {
    let mut inflated = Vec::new();
    bufread::DeflateDecoder::new(&mut packed)
        .take(INFLATED_BYTES_MAX as u64 + 1)
        .read_to_end(&mut inflated)
        .ok()?;
    (packed.is_empty() && inflated.len() <= INFLATED_BYTES_MAX).then_some(inflated)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(count: usize) -> v1::ActionOutcome {
        let access = |number| v1::DataAccess {
            document_ids: vec![format!("c{number}")],
            ..Default::default()
        };
        v1::ActionOutcome {
            accesses: (0..count).map(access).collect(),
            ..Default::default()
        }
    }

    fn packed(count: usize) -> v1::ActionOutcome {
        let mut packed = outcome(count);
        packed.pack_accesses();
        packed
    }

    #[test]
    fn unpacking_restores_the_list() {
        for count in [0, LISTED, LISTED + 1, LISTED + ACCESSES_MAX] {
            let mut packed = packed(count);
            assert!(packed.accesses.len() <= LISTED);
            assert_eq!(packed.unpack_accesses(), Ok(()));
            assert_eq!(packed, outcome(count));
        }
    }

    #[test]
    fn long_cut_and_padded_fields_are_malformed() {
        let (mut cut, mut padded) = (packed(100), packed(100));
        cut.packed_accesses.pop();
        padded.packed_accesses.push(0);

        for mut wrong in [packed(LISTED + ACCESSES_MAX + 1), cut, padded] {
            assert_eq!(wrong.unpack_accesses(), Err(Malformed));
        }
    }
}
