//! Ports for programs that listen on them later: each is given to one holder on this machine.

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

/// Where ports are looked for: below those from which systems take one for each outgoing connection (Linux from 32768, others
/// from 49152), because a program binds its port some time after it was found free.
const PORTS: Range<u16> = 12_000..32_000;

/// A port that was free, and that no other cluster gets while this is held, also while nobody listens on it. A stranger may still
/// take it before its program binds it: then that program says so and ends.
#[derive(Clone, Debug)]
pub struct Port {
    address: SocketAddr,
    /// Named after the port. The system gives a name once, and takes it back when its holder is gone, however it ended.
    _name: Arc<UnixDatagram>,
}

impl Port {
    /// Takes a free port of the loopback address, beginning at a random one.
    ///
    /// # Errors
    /// When none is free.
    pub fn any() -> Result<Self> {
        let mut random = [0; 2];
        getrandom::fill(&mut random).context("the system gives no randomness")?;
        let begin = usize::from(u16::from_ne_bytes(random)) % PORTS.len();
        let mut ports = PORTS.cycle().skip(begin).take(PORTS.len());
        ports.find_map(|port| Self::at((Ipv4Addr::LOCALHOST, port).into())).with_context(|| format!("no port of {PORTS:?} is free"))
    }

    /// Takes the port of an address, unless somebody holds it or listens there.
    pub(crate) fn at(address: SocketAddr) -> Option<Self> {
        let name = net::SocketAddr::from_abstract_name(format!("proofline-cluster/{}", address.port())).ok()?;
        let name = UnixDatagram::bind_addr(&name).ok()?;
        let address = TcpListener::bind(address).ok()?.local_addr().ok()?;
        Some(Self { address, _name: Arc::new(name) })
    }

    /// Returns where its program is to listen.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_given_to_one_holder_at_a_time_and_not_where_somebody_listens() {
        // Below those that `any` looks through, so that no other test takes it in the end.
        let held = (11_000..PORTS.start).find_map(|port| Port::at((Ipv4Addr::LOCALHOST, port).into())).unwrap();
        let address = held.address();
        assert!(Port::at(address).is_none(), "it is held, though nobody listens");
        let listener = TcpListener::bind(address).unwrap();
        drop(held);
        assert!(Port::at(address).is_none(), "somebody listens, though it is not held");
        drop(listener);
        assert!(Port::at(address).is_some(), "it is given back");
    }
}
