//! Host names and addresses.

use std::net::IpAddr;

/// Returns whether a URL's host is this machine. Such a request takes no web proxy, which would
/// reach another one and see its token.
pub fn is_this_machine(host: &str) -> bool {
    let host = host
        .trim_matches(['[', ']'])
        .trim_end_matches('.')
        .to_ascii_lowercase();
    match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_names_and_addresses_are_local() {
        for host in [
            "localhost",
            "LocalHost.",
            "idp.localhost",
            "127.0.0.1",
            "127.8.9.1",
            "[::1]",
            "[::ffff:7f00:1]",
            "0.0.0.0",
        ] {
            assert!(is_this_machine(host), "{host}");
        }
        for host in [
            "",
            "crm.example",
            "localhost.example",
            "notlocalhost",
            "127.0.0.1.example",
            "192.0.2.1",
            "[2001:db8::1]",
        ] {
            assert!(!is_this_machine(host), "{host}");
        }
    }
}
