//! What the node serves: the gRPC services, tiles and metrics over HTTP, and the access control in
//! front of both.

pub mod access;
pub(crate) mod gauges;
pub mod grpc;
pub mod http;
pub mod listeners;
