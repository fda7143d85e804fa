//! Which requests must not use the web proxy that the environment names.

use std::net::IpAddr;

/// Returns whether a URL's host is this machine. A web proxy would reach another one, and would see the request's token in clear.
#[must_use]
pub fn bypasses_web_proxy(host: &str) -> bool {
    let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_bypasses_the_proxy() {
        for host in ["localhost", "LocalHost.", "idp.localhost", "127.0.0.1", "127.8.9.1", "[::1]", "[::ffff:7f00:1]", "0.0.0.0"] {
            assert!(bypasses_web_proxy(host), "{host}");
        }
        for host in ["", "crm.example", "localhost.example", "notlocalhost", "127.0.0.1.example", "192.0.2.1", "[2001:db8::1]"] {
            assert!(!bypasses_web_proxy(host), "{host}");
        }
    }
}
