//! A seeded pseudo-random number generator.

/// A stream of numbers: the same seed and the same purpose give the same stream, in every version
/// of this harness.
///
/// Algorithm: SplitMix64. Good enough to choose faults, useless for secrets.
#[derive(Clone, Debug)]
pub struct Random {
    state: u64,
}

/// A probability in thousandths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PerMille(pub u16);

impl Random {
    /// Begins the stream of one purpose: streams of different purposes do not depend on each other.
    pub fn new(seed: u64, purpose: &str) -> Self {
        // FNV-1a keeps the purposes apart.
        let hash = purpose
            .bytes()
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
            });
        let mut stream = Self { state: seed ^ hash };
        stream.next();
        stream
    }

    /// Returns the next number.
    #[allow(
        clippy::should_implement_trait,
        reason = "a stream without an end is no iterator to be collected"
    )]
    pub fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`; 0 when the bound is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next().checked_rem(bound).unwrap_or(0)
    }

    /// Returns a number from `from` up to and including `to`.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from.saturating_add(self.below(to.saturating_sub(from).saturating_add(1)))
    }

    /// Tells whether something happens that happens so often.
    pub fn happens(&mut self, chance: PerMille) -> bool {
        chance.0 > 0 && self.below(1_000) < u64::from(chance.0)
    }

    /// Returns one of several, or none of none.
    pub fn one_of<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        let place = self.index_below(items.len());
        items.get(place)
    }

    /// Returns a random index below `count`.
    pub fn index_below(&mut self, count: usize) -> usize {
        usize::try_from(self.below(count as u64)).unwrap_or(0)
    }

    /// Brings things into another order.
    pub fn shuffle<T>(&mut self, things: &mut [T]) {
        for end in (1..things.len()).rev() {
            let other = self.index_below(end + 1);
            things.swap(end, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_and_a_purpose_decide_the_stream() {
        let take = |seed, purpose| {
            let mut stream = Random::new(seed, purpose);
            [stream.next(), stream.next()]
        };
        assert_eq!(take(7, "links"), take(7, "links"));
        assert_ne!(take(7, "links"), take(8, "links"));
        assert_ne!(take(7, "links"), take(7, "faults"));
        // Pinned: an old seed must still give the old run.
        assert_eq!(
            take(1, "schedule"),
            [0x9158_0312_e1b5_14e6, 0xb9da_94ef_eb4c_b104]
        );
    }

    #[test]
    fn chances_match_their_probability() {
        let mut stream = Random::new(1, "chance");
        let happened = (0..10_000)
            .filter(|_| stream.happens(PerMille(200)))
            .count();
        assert!((1_800..2_200).contains(&happened), "{happened}");
        assert!(!(0..1_000).any(|_| stream.happens(PerMille(0))));
    }
}
