//! The placeholder for resources that did not fit into an event.

use crate::v1::Resource;

/// The system of a placeholder. Its lineage key lists the entries that may have any resource.
pub const SYSTEM: &str = "[cut]";

/// Returns whether a URI is that of a placeholder: `[cut: N more]`.
pub fn is_placeholder(uri: &str) -> bool {
    uri.starts_with("[cut: ") && uri.ends_with(" more]")
}

/// Returns the system of a placeholder for resources that all have the scheme of this URI.
pub fn system_for(uri: &str) -> String {
    match uri.split_once(':') {
        Some((scheme, _)) => format!("{SYSTEM} {scheme}"),
        None => SYSTEM.to_owned(),
    }
}

/// Returns the narrowest system for a placeholder. Only readers of apply version 7 look for any but
/// [`SYSTEM`].
pub fn narrowest_system<'a>(
    kept: impl Iterator<Item = &'a Resource> + Clone,
    omitted: impl Iterator<Item = &'a Resource>,
) -> String {
    // A query for a system finds the entry only by a resource that is kept.
    let system = |resource: &Resource| match &resource.system {
        system if is_placeholder(&resource.uri) => system.clone(),
        system if system.is_empty() || kept.clone().any(|it| it.system == *system) => {
            system_for(&resource.uri)
        }
        _ => SYSTEM.to_owned(),
    };

    let mut systems = omitted.map(system);
    let first = systems.next();
    first
        .filter(|first| systems.all(|it| it == *first))
        .unwrap_or_else(|| SYSTEM.to_owned())
}

/// Returns whether a resource is a placeholder that may stand for one whose URI begins with `prefix`.
pub fn may_hide(resource: &Resource, prefix: &str) -> bool {
    match resource.system.strip_prefix(SYSTEM).map(str::trim_start) {
        Some("") => true,
        Some(scheme) => resource.system == system_for(prefix) || scheme.starts_with(prefix),
        None => false,
    }
}
