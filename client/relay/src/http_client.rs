//! The HTTP client for servers that the configuration names: MCP servers, token issuers and the identity team's relay.

use proofline_client::bypasses_web_proxy;
use reqwest::{Client, ClientBuilder, Url};

/// Starts a client for the origin of `url`. It uses the environment's web proxy unless that origin is on this machine.
pub(crate) fn builder_for(url: &Url) -> ClientBuilder {
    // Another part of the process may have chosen before.
    drop(tokio_rustls::rustls::crypto::ring::default_provider().install_default());

    if url.host_str().is_some_and(bypasses_web_proxy) { Client::builder().no_proxy() } else { Client::builder() }
}
