//! Checks which account owns the other end of a connection. Browsers send a cookie to every port of
//! a host, so the cookie may leak to a server of another account.

use std::{fs, net::SocketAddr};

use axum::{extract::connect_info::Connected, serve::IncomingStream};
use tokio::net::TcpListener;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerAccount {
    pub(crate) is_own_account: bool,
}

impl Connected<IncomingStream<'_, TcpListener>> for PeerAccount {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        let owners = || {
            let ours = listed(stream.io().local_addr().ok()?)?;
            let theirs = listed(*stream.remote_addr())?;
            let table = fs::read_to_string("/proc/net/tcp").ok()?;
            Some(owner(&table, &ours, &theirs)? == owner(&table, &theirs, &ours)?)
        };

        // The table is not a snapshot: a read may skip a row while other sockets open and close, so
        // retry. Other systems have no such table.
        Self {
            is_own_account: !cfg!(target_os = "linux")
                || (0..3).find_map(|_| owners()).unwrap_or(false),
        }
    }
}

fn listed(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else {
        return None;
    };
    Some(format!(
        "{:08X}:{:04X}",
        u32::from_ne_bytes(address.ip().octets()),
        address.port()
    ))
}

/// Only an established socket counts: a closed one is listed as root's.
fn owner<'a>(table: &'a str, local: &str, remote: &str) -> Option<&'a str> {
    let row = format!(" {local} {remote} 01 ");
    table.split_once(&row)?.1.split_whitespace().nth(3)
}
