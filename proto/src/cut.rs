//! The placeholder for resources that did not fit into an event.

/// The system of a placeholder. Its lineage key lists the entries that may have any resource.
pub const SYSTEM: &str = "[cut]";

/// Returns whether a URI is that of a placeholder: `[cut: N more]`.
pub fn is_placeholder(uri: &str) -> bool {
    uri.starts_with("[cut: ") && uri.ends_with(" more]")
}
