//! The limits of the ledger that collectors must know too.

/// Longest event, in bytes. Leaves space in its entry for the position, the decision and the
/// session root.
pub const EVENT_BYTES_MAX: usize = 60_000;
/// Most values in any repeated field of an event, at any depth.
pub const EVENT_LIST_MAX: usize = 64;
/// Longest identifier, in bytes.
pub const ID_BYTES_MAX: usize = 256;
/// Most bytes of the rules and tool maps of one activation, inflated: 1 MiB.
pub const BUNDLE_BYTES_MAX: usize = 1 << 20;
/// Most files of one activation.
pub const BUNDLE_FILES_MAX: usize = 32;
/// Longest lifetime of an access token, in seconds.
pub const TOKEN_LIFETIME_MAX_S: u32 = 900;
