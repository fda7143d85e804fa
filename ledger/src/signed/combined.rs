//! The equation of `ed25519_dalek::verify_batch`, with one term for each key instead of one for
//! each of its signatures.
//!
//! ```text
//! sum of z·R  +  sum of (z·k)·A  =  (sum of z·S)·B
//! ```
//! The coefficients `z` are the library's. They decide whether a signature with a part of small
//! order passes, and nodes of all releases must agree on that too. A test compares the two.

use std::cell::RefCell;
use std::collections::HashMap;

use curve25519_dalek::traits::{IsIdentity as _, VartimeMultiscalarMul as _};
use curve25519_dalek::{
    EdwardsPoint, Scalar, constants::ED25519_BASEPOINT_POINT, edwards::CompressedEdwardsY,
};
use ed25519_dalek::{Signature, VerifyingKey};
use sha2::{Digest as _, Sha512};
use strobe_rs::{SecParam, Strobe};

use super::KEYS_MAX;

thread_local! {
    static PRIME_ORDER: RefCell<HashMap<VerifyingKey, bool>> = RefCell::default();
}

/// Returns whether the equation holds. The three lists run in parallel.
pub(super) fn holds(messages: &[&[u8]], signatures: &[Signature], keys: &[VerifyingKey]) -> bool {
    let hash = |((message, signature), key): ((&&[u8], &Signature), &VerifyingKey)| {
        Sha512::new()
            .chain_update(signature.r_bytes())
            .chain_update(key)
            .chain_update(message)
            .finalize()
            .into()
    };
    let hashes: Vec<[u8; 64]> = messages
        .iter()
        .zip(signatures)
        .zip(keys)
        .map(hash)
        .collect();

    let mut terms = Vec::with_capacity(keys.len() + 2);
    let mut key_terms = HashMap::new();
    let mut base_scalar = Scalar::ZERO;

    for (((signature, key), hash), z) in signatures
        .iter()
        .zip(keys)
        .zip(&hashes)
        .zip(coefficients(&hashes, signatures))
    {
        let s = Scalar::from_canonical_bytes(*signature.s_bytes()).into_option();
        let (Some(r), Some(s)) = (CompressedEdwardsY(*signature.r_bytes()).decompress(), s) else {
            return false;
        };

        base_scalar -= z * s;
        terms.push((z, r));

        // The signatures of one key share a term, if that key has prime order.
        let share = z * Scalar::from_bytes_mod_order_wide(hash);
        let term_index = *key_terms.entry(key).or_insert(terms.len());
        match terms.get_mut(term_index).filter(|_| has_prime_order(key)) {
            Some((sum, _)) => *sum += share,
            None => terms.push((share, key.to_edwards())),
        }
    }

    terms.push((base_scalar, ED25519_BASEPOINT_POINT));
    EdwardsPoint::vartime_multiscalar_mul(
        terms.iter().map(|term| &term.0),
        terms.iter().map(|term| &term.1),
    )
    .is_identity()
}

/// Scalars add up modulo the prime order, which changes the product for any other key. Finding out
/// costs as much as a check.
fn has_prime_order(key: &VerifyingKey) -> bool {
    PRIME_ORDER.with_borrow_mut(|known| {
        if known.len() >= KEYS_MAX {
            known.clear();
        }
        *known
            .entry(*key)
            .or_insert_with(|| key.to_edwards().is_torsion_free())
    })
}

/// Draws 128 bits for each signature from a Merlin transcript of all of them, so that no signer can
/// choose its coefficient.
fn coefficients(hashes: &[[u8; 64]], signatures: &[Signature]) -> impl Iterator<Item = Scalar> {
    let mut strobe = Strobe::new(b"Merlin v1.0", SecParam::B128);
    let mut absorb = |label: &str, bytes: &[u8]| {
        strobe.meta_ad(label.as_bytes(), false);
        strobe.meta_ad(
            &u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes(),
            true,
        );
        strobe.ad(bytes, false);
    };

    absorb("dom-sep", b"ed25519 batch verification");
    hashes.iter().for_each(|hash| absorb("hram", hash));
    signatures
        .iter()
        .for_each(|signature| absorb("sig.s", signature.s_bytes()));

    strobe.meta_ad(b"rng", false);
    strobe.key(&[0; 32], false);
    std::iter::repeat_with(move || {
        let mut drawn = [0; 16];
        strobe.meta_ad(&16_u32.to_le_bytes(), false);
        strobe.prf(&mut drawn, false);
        u128::from_le_bytes(drawn).into()
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::indexing_slicing)]
    use curve25519_dalek::constants::EIGHT_TORSION;

    use super::*;

    /// Six signatures of the empty message by two keys. `torsions` go into the first key and into
    /// the first signature.
    fn signed(seed: u32, torsions: (usize, usize)) -> (Vec<Signature>, Vec<VerifyingKey>) {
        let point =
            |of: &Scalar, torsion: usize| EdwardsPoint::mul_base(of) + EIGHT_TORSION[torsion];
        let sign = |n: u32| {
            let (secret, nonce) = (Scalar::from(n % 2 + 7), Scalar::from(seed * 6 + n + 1));
            let key = VerifyingKey::from(point(
                &secret,
                if n.is_multiple_of(2) { torsions.0 } else { 0 },
            ));
            let r = point(&nonce, if n == 0 { torsions.1 } else { 0 })
                .compress()
                .0;
            let k = Scalar::from_bytes_mod_order_wide(
                &Sha512::digest([r, key.to_bytes()].concat()).into(),
            );
            (
                Signature::from_components(r, (nonce + k * secret).to_bytes()),
                key,
            )
        };
        (0..6).map(sign).unzip()
    }

    /// Asserts that the library agrees, and returns the verdict.
    fn compared((signatures, keys): &(Vec<Signature>, Vec<VerifyingKey>)) -> bool {
        let verdict = holds(&[&[][..]; 6], signatures, keys);
        assert_eq!(
            verdict,
            ed25519_dalek::verify_batch(&[&[][..]; 6], signatures, keys).is_ok(),
            "{signatures:?}"
        );
        verdict
    }

    #[test]
    fn small_order_points_match_the_library() {
        let passed = |torsions| {
            (0..64)
                .filter(|seed| compared(&signed(*seed, torsions)))
                .count()
        };
        assert_eq!(passed((0, 0)), 64);
        for torsions in [(0, 1), (0, 4), (1, 0), (4, 0), (2, 3)] {
            assert!((1..64).contains(&passed(torsions)), "{torsions:?}");
        }
    }

    #[test]
    fn any_changed_bit_of_a_signature_is_refused() {
        let whole = signed(0, (0, 0));
        for bit in 0..512 {
            let (mut changed, mut bytes) = (whole.clone(), whole.0[bit % 6].to_bytes());
            bytes[bit / 8] ^= 1 << (bit % 8);
            changed.0[bit % 6] = bytes.into();
            assert!(!compared(&changed), "{bit}");
        }
    }

    #[test]
    fn cancelling_errors_and_unreduced_s_fail() {
        let mut swapped = signed(0, (0, 0));
        let [one, other] = [swapped.0[0], swapped.0[2]];
        swapped.0[0] = Signature::from_components(*one.r_bytes(), *other.s_bytes());
        swapped.0[2] = Signature::from_components(*other.r_bytes(), *one.s_bytes());
        assert!(!compared(&swapped));

        let (mut unreduced, mut s, mut carry) = (signed(0, (0, 0)), *one.s_bytes(), true);
        for (byte, more) in s.iter_mut().zip((-Scalar::ONE).to_bytes()) {
            (*byte, carry) = byte.carrying_add(more, carry);
        }
        unreduced.0[0] = Signature::from_components(*one.r_bytes(), s);
        assert!(!compared(&unreduced));
    }
}
