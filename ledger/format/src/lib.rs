//! The limits and forms of events and bundles. The ledger judges by them, and tool maps need them
//! without the rest of the ledger.

mod bundle;
mod event;
mod glob;
pub mod limits;

pub use bundle::{
    BundleFile, MalformedBundle, NO_TOOL_MAPS, pack_bundle, tool_maps_digest, unpack_bundle,
};
pub use event::{LOSS_REPORT, misformed, requirements};
pub use glob::matches_glob;

use crate::limits::{EVENT_LIST_MAX, ID_BYTES_MAX};

/// Begins the error type of a command that ran and did not succeed, as in `exit_code_2`.
pub const EXIT_CODE: &str = "exit_code_";

/// Returns whether a string is a valid identifier: non-empty, within the length limit, without
/// control characters.
#[inline]
pub fn is_identifier(text: &str) -> bool {
    !text.is_empty() && text.len() <= ID_BYTES_MAX && !has_control(text)
}

/// Returns whether a token can have an audience and scopes. A scope has no blank, quote or
/// backslash (RFC 6749, section 3.3).
pub fn is_token_access(audience: &str, scopes: &[String]) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\');
    let is_scope = |scope: &String| is_identifier(scope) && scope.bytes().all(is_plain);

    is_identifier(audience)
        && (1..=EVENT_LIST_MAX).contains(&scopes.len())
        && scopes.iter().all(is_scope)
}

/// Returns whether a text has the form of a currency code of ISO 4217.
pub fn is_currency(code: &str) -> bool {
    code.len() == 3 && code.bytes().all(|letter| letter.is_ascii_uppercase())
}

#[inline]
fn has_control(text: &str) -> bool {
    // Nearly every name is printable ASCII. A loop without an early exit can be vectorized.
    let is_plain = text.bytes().fold(true, |is_plain, byte| {
        is_plain & matches!(byte, b' '..=b'~')
    });
    !is_plain && text.chars().any(char::is_control)
}
