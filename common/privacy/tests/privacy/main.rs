//! Tests of the redactor and the event filter. Every secret in them is made up.

#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod addresses;
mod commands;
mod events;
mod names;
mod patterns;
mod secrets;

/// Returns a token of a known format. It is assembled here, so that secret scanners do not flag the
/// sources.
fn token(prefix: &str, length: usize) -> String {
    prefix
        .chars()
        .chain("aB3dE6gH9jK2mN5pQ8sT1vW4yZ7".chars().cycle().take(length))
        .collect()
}

fn private_key(body: &str) -> String {
    format!(
        "-----BEGIN RSA {0} KEY-----\n{body}\n-----END RSA {0} KEY-----",
        "PRIVATE"
    )
}
