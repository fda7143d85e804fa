//! The choice of a sample: docs/reference/formats.md, section 22.4.

use std::collections::BTreeSet;

/// BLAKE3 `derive_key` context of a draw.
const SAMPLE_CONTEXT: &str = "proofline/v1 audit sample";

/// Returns the positions that a seed chooses from a population, ascending. They depend on nothing
/// that an exporter can vary, such as the checkpoint. A population that is not larger than the
/// sample is taken whole.
pub fn sample_positions(tenant: &str, seed: &str, population: u64, size: u32) -> Vec<u64> {
    if population <= u64::from(size) {
        return (0..population).collect();
    }

    let mut common = blake3::Hasher::new_derive_key(SAMPLE_CONTEXT);
    for text in [tenant, seed] {
        common
            .update(&(text.len() as u64).to_be_bytes())
            .update(text.as_bytes());
    }
    common.update(&population.to_be_bytes());

    // Drawing from 128 bits makes the bias of the remainder negligible. A position that is drawn
    // twice counts once.
    let mut chosen = BTreeSet::new();
    for draw in 0_u64.. {
        if chosen.len() as u64 == u64::from(size) {
            break;
        }
        let mut random = [0; 16];
        common
            .clone()
            .update(&draw.to_be_bytes())
            .finalize_xof()
            .fill(&mut random);
        chosen.extend(u64::try_from(
            u128::from_be_bytes(random) % u128::from(population),
        ));
    }
    chosen.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_position_is_about_equally_likely() {
        let mut chosen = [0_u32; 20];
        for seed in 0..2_000 {
            let sample = sample_positions("acme", &seed.to_string(), 20, 5);
            assert_eq!(sample.len(), 5);
            chosen
                .iter_mut()
                .zip(0..)
                .for_each(|(times, position)| *times += u32::from(sample.contains(&position)));
        }
        assert!(
            chosen.iter().all(|times| (420..580).contains(times)),
            "{chosen:?}"
        );
    }

    #[test]
    fn samples_nest_and_small_population_is_whole() {
        let (small, large) = (
            sample_positions("acme", "seed", 1_000_000, 25),
            sample_positions("acme", "seed", 1_000_000, 40),
        );
        assert!(small.iter().all(|position| large.contains(position)));
        assert_ne!(small, sample_positions("acme", "seeds", 1_000_000, 25));
        assert_eq!(sample_positions("acme", "seed", 3, 25), [0, 1, 2]);
        assert_eq!(sample_positions("acme", "seed", 0, 25), [0; 0]);
    }
}
