//! Connecting to a ledger: profiles, TLS, failover between nodes, and retries.

pub(crate) mod certificate;
pub(crate) mod client;
pub(crate) mod coalescing;
pub(crate) mod fault;
pub(crate) mod followed_policy;
pub(crate) mod known_logs;
pub(crate) mod known_members;
pub(crate) mod profile;
pub(crate) mod refusal;
pub(crate) mod renewal;
pub(crate) mod retry;
pub(crate) mod slow_call;
pub(crate) mod tls_files;
pub(crate) mod transport;

pub use certificate::{OwnCertificate, RenewalError};
pub use client::{Client, Link, LogChannel, LogMetadata, RpcRequest};
pub use coalescing::CoalescingStream;
pub use fault::Fault;
pub use followed_policy::FollowedPolicy;
pub use known_logs::KnownLogs;
pub use profile::{EndedLog, Endpoint, Profile, ProfileError, TlsFiles};
pub use proofline_util::host::is_this_machine as bypasses_web_proxy;
pub use refusal::Refusal;
pub use renewal::{PublishedCertificates, RenewedCertificate};
pub use retry::{CallError, RetryPolicy};
pub use slow_call::SlowCall;
pub use transport::TlsError;
