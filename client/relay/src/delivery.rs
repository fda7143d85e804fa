//! Delivery to the ledger, under the tenant's registration as a collector.

pub(crate) mod circuit_breaker;
pub(crate) mod forwarder;
pub(crate) mod lost_directory;
pub(crate) mod progress;
pub(crate) mod registration;
pub(crate) mod staleness;
