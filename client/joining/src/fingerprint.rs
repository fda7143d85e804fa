//! Short fingerprints that two people can compare over the phone.

use std::{fmt, str::FromStr};

use anyhow::{Result, ensure};
use sha2::{Digest as _, Sha256};

/// Letters and digits that are hard to confuse.
const ALPHABET: &[u8; 32] = b"abcdefghjkmnpqrstuvwxyz023456789";
/// 80 bits: finding another file with the same fingerprint is infeasible.
const LETTERS: usize = 16;
const GROUP: usize = 4;

/// Identifies a file that two people must agree on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint(String);

impl Fingerprint {
    /// Computes the fingerprint of bytes.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let digest = Sha256::digest(bytes);
        let bits = digest
            .iter()
            .flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1))
            .collect::<Vec<_>>();
        let letter = |bits: &[u8]| {
            ALPHABET.get(
                bits.iter()
                    .fold(0_usize, |number, bit| number << 1 | usize::from(*bit)),
            )
        };
        Self(
            bits.chunks(5)
                .take(LETTERS)
                .filter_map(letter)
                .map(|letter| char::from(*letter))
                .collect(),
        )
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, letter) in self.0.chars().enumerate() {
            if at > 0 && at % GROUP == 0 {
                out.write_str("-")?;
            }
            write!(out, "{letter}")?;
        }
        Ok(())
    }
}

impl FromStr for Fingerprint {
    type Err = anyhow::Error;

    /// Parses a typed fingerprint, ignoring case, dashes and spaces.
    fn from_str(text: &str) -> Result<Self> {
        let letters: String = text
            .chars()
            .filter(|character| character.is_ascii_alphanumeric())
            .map(|character| character.to_ascii_lowercase())
            .collect();
        ensure!(
            letters.len() == LETTERS,
            "a fingerprint has {LETTERS} letters and digits, as in {}",
            Self::from_bytes(b"")
        );
        Ok(Self(letters))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proofline_testing::assert_error;

    use super::Fingerprint;

    #[test]
    fn fingerprint_parses_in_any_typed_form() {
        let fingerprint = Fingerprint::from_bytes(b"answer");
        let text = fingerprint.to_string();
        assert_eq!((text.len(), text.matches('-').count()), (19, 3), "{text}");
        for typed in [
            text.clone(),
            text.to_uppercase(),
            text.replace('-', " "),
            text.replace('-', ""),
        ] {
            assert_eq!(typed.parse::<Fingerprint>().unwrap(), fingerprint);
        }
        assert_ne!(Fingerprint::from_bytes(b"other"), fingerprint);
        assert_error("abcd-efgh".parse::<Fingerprint>(), "letters and digits");
    }
}
