//! TLS, certificates and outgoing HTTP. The listeners are in `api::listeners`.

pub mod certificates;
pub(crate) mod http_client;
pub(crate) mod status;
pub mod tls;
