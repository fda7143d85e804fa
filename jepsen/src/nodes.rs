//! The nodes of a run: real processes, each with its own network namespace, disk and clock.

mod clock;
mod disk;
mod fleet;
mod learners;
mod observer;
mod process;

pub use clock::{Clock, ClockError};
pub use disk::{Disk, DiskError, PowerLoss};
pub(crate) use fleet::CLIENT_PORT;
pub use fleet::{Fleet, FleetPlan, NodeHost, StartMode, Surprise, WallClocks};
pub use observer::{ClusterObserver, ClusterView};
pub use process::{NodeProcess, ProcessError};

use crate::network::Port;

/// A slot for a node: a namespace, an address and a disk. A node that was wiped is succeeded by
/// another in the same slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct Place(pub usize);

impl Place {
    /// Returns the slot's port on the switch.
    pub fn port(self) -> Port {
        Port(self.0)
    }
}
