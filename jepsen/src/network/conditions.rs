//! The fault settings of a link, and its packet counters.

use std::{ops::AddAssign, time::Duration};

use serde::Serialize;

use crate::random::PerMille;

/// What one directed link does to each packet. The default forwards everything at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkConditions {
    /// Nothing passes.
    pub cut: bool,
    /// What becomes of connections that are opened in this direction.
    pub calls: ConnectionPolicy,
    /// How long every packet takes.
    pub delay: Duration,
    /// The maximum random extra delay of a packet. Packets stay in order.
    pub jitter: Duration,
    /// Packets that are lost.
    pub loss: PerMille,
    /// Packets that come twice.
    pub duplication: PerMille,
    /// Packets that overtake those before them.
    pub reordering: PerMille,
    /// TCP segments of which one bit of the payload is flipped, under a checksum that is right.
    pub alteration: PerMille,
}

impl LinkConditions {
    /// Lets nothing pass.
    pub fn cut() -> Self {
        Self {
            cut: true,
            ..Self::default()
        }
    }
}

/// What a link does to TCP connections that the sender opens. Those that the receiver opened pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConnectionPolicy {
    /// They pass.
    #[default]
    Pass,
    /// The packets that open them do not pass; what is open stays so.
    NotOpened,
    /// None of their packets pass.
    Cut,
}

/// What a link did since the switch started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LinkCounts {
    /// Packets that arrived, copies included.
    pub delivered: u64,
    /// Packets that a cut stopped.
    pub cut: u64,
    /// Packets that were dropped at random.
    pub lost: u64,
    /// Packets that were held back.
    pub delayed: u64,
    /// Packets that came twice.
    pub duplicated: u64,
    /// Packets that overtook others.
    pub reordered: u64,
    /// Packets of which a bit was flipped.
    pub altered: u64,
    /// Packets that overflowed a queue, here or in the receiver's device.
    pub overflowed: u64,
}

impl LinkCounts {
    /// Returns what happened since an earlier count.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            delivered: self.delivered.saturating_sub(earlier.delivered),
            cut: self.cut.saturating_sub(earlier.cut),
            lost: self.lost.saturating_sub(earlier.lost),
            delayed: self.delayed.saturating_sub(earlier.delayed),
            duplicated: self.duplicated.saturating_sub(earlier.duplicated),
            reordered: self.reordered.saturating_sub(earlier.reordered),
            altered: self.altered.saturating_sub(earlier.altered),
            overflowed: self.overflowed.saturating_sub(earlier.overflowed),
        }
    }
}

impl AddAssign for LinkCounts {
    fn add_assign(&mut self, other: Self) {
        self.delivered += other.delivered;
        self.cut += other.cut;
        self.lost += other.lost;
        self.delayed += other.delayed;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.altered += other.altered;
        self.overflowed += other.overflowed;
    }
}
