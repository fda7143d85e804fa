//! The Proofline API: message types, error reasons, and, with the `grpc` feature, the client and server stubs.
//!
//! This crate holds no decision logic. `docs/FORMATS.md` specifies what the messages mean and which bytes are hashed and signed. The types
//! are generated from this crate's `.proto` files.

#[doc(hidden)]
pub mod canonical;
pub mod console;
pub mod logs;
mod reason;

/// Generated code, exempt from lints.
#[allow(clippy::all, clippy::pedantic, clippy::restriction, unreachable_pub)]
#[rustfmt::skip]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/commands.rs"));
    include!(concat!(env!("OUT_DIR"), "/canonical.rs"));

    pub mod proofline {
        pub mod v1 {
            include!(concat!(env!("OUT_DIR"), "/proofline.v1.rs"));
        }
        pub mod peer {
            pub mod v1 {
                include!(concat!(env!("OUT_DIR"), "/proofline.peer.v1.rs"));
            }
        }
    }
}

/// Messages between the nodes of one cluster.
pub use generated::proofline::peer::v1 as peer;
/// Events, entries, proofs and the public services.
pub use generated::proofline::v1;
pub use reason::Reason;

/// The public API as a serialised `FileDescriptorSet`, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
