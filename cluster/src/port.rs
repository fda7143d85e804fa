//! Reserves ports for programs that bind them later. Each port has one holder on this machine.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener},
    ops::Range,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{self, UnixDatagram},
    },
    sync::Arc,
};

use anyhow::{Context as _, Result};

/// The range to search: below the ephemeral ports (from 32768 on Linux, 49152 elsewhere), because a
/// program binds its port some time after it was found free.
const PORTS: Range<u16> = 12_000..32_000;

/// A reserved port: no other cluster gets it while this is held, even if nothing listens on it. An
/// unrelated process may still bind it first, in which case the intended program exits with an
/// error.
#[derive(Clone, Debug)]
pub struct Port {
    address: SocketAddr,
    /// An abstract socket named after the port. The system grants a name once, and releases it when
    /// its holder exits for any reason.
    _name: Arc<UnixDatagram>,
}

impl Port {
    /// Reserves a free loopback port, starting the search at a random one.
    ///
    /// # Errors
    /// When none is free.
    pub fn any() -> Result<Self> {
        let mut random = [0; 2];
        getrandom::fill(&mut random).context("the system has no random numbers")?;
        let begin = usize::from(u16::from_ne_bytes(random)) % PORTS.len();

        let mut ports = PORTS.cycle().skip(begin).take(PORTS.len());
        ports
            .find_map(|port| Self::at((Ipv4Addr::LOCALHOST, port).into()))
            .with_context(|| format!("no port of {PORTS:?} is free"))
    }

    /// Reserves the port of an address, unless it is reserved or in use.
    pub fn at(address: SocketAddr) -> Option<Self> {
        // Reserve first, so that the probe never binds a port that another cluster is about to use.
        let port = Self::keep(address)?;
        let is_free = TcpListener::bind(address).is_ok();
        is_free.then_some(port)
    }

    /// Reserves the port of a program that may be running, so that it gets it again after a
    /// restart. `None` if it is reserved already.
    pub fn keep(address: SocketAddr) -> Option<Self> {
        let name =
            net::SocketAddr::from_abstract_name(format!("proofline-cluster/{}", address.port()))
                .ok()?;
        Some(Self {
            address,
            _name: Arc::new(UnixDatagram::bind_addr(&name).ok()?),
        })
    }

    /// Returns the address to listen on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_exclusive_and_not_in_use() {
        // Below those that `any` looks through, so that no other test takes it in the end.
        let held = (11_000..PORTS.start)
            .find_map(|port| Port::at((Ipv4Addr::LOCALHOST, port).into()))
            .unwrap();
        let address = held.address();
        assert!(
            Port::at(address).is_none(),
            "it is held, though nobody listens"
        );
        let listener = TcpListener::bind(address).unwrap();
        drop(held);
        assert!(
            Port::at(address).is_none(),
            "somebody listens, though it is not held"
        );
        let kept = Port::keep(address).unwrap();
        drop(listener);
        assert!(
            Port::at(address).is_none(),
            "it is kept for the program that stopped"
        );
        drop(kept);
        assert!(Port::at(address).is_some(), "it is given back");
    }
}
