//! The network between the nodes: a namespace for each, joined by a switch of our own.
//!
//! Every packet between two nodes, and between clients and nodes, passes through one thread that
//! forwards, delays, drops, duplicates, reorders or corrupts it according to the conditions of its
//! directed link. Nothing leaves the machine: a namespace has its loopback device and one TUN
//! device whose other end is the switch. All randomness comes from the run's seed.

mod conditions;
mod namespace;
mod packet;
mod partition;
mod switch;

use std::net::Ipv4Addr;

pub use conditions::{ConnectionPolicy, LinkConditions, LinkCounts};
pub(crate) use namespace::NAMES as NAMESPACE_NAMES;
pub use namespace::{Namespace, NamespaceError};
pub use partition::Partition;
pub use switch::{Switch, SwitchControl, SwitchError};

/// A port of the switch: nodes from 0, then the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct Port(pub usize);

impl Port {
    /// Returns the port's address. Every run uses the same addresses, which exist only in its
    /// namespaces.
    pub fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, u8::try_from(self.0 + 1).unwrap_or(u8::MAX))
    }
}

/// One direction between two ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub struct Link {
    /// The sender.
    pub from: Port,
    /// The receiver.
    pub to: Port,
}

impl Link {
    /// Returns both directions between two ports.
    pub fn both(one: Port, other: Port) -> [Self; 2] {
        [
            Self {
                from: one,
                to: other,
            },
            Self {
                from: other,
                to: one,
            },
        ]
    }
}
