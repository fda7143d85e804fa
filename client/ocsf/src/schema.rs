//! Constants and helpers that export and import share.

pub(super) use proofline_proto::units::MILLISECOND_NS;
use serde_json::Value;

pub(super) const PRODUCT: &str = "Proofline";
pub(super) const API_ACTIVITY: u64 = 6003;

/// Removes nulls and empty texts, lists and objects, which OCSF leaves out. Tells whether anything
/// remains.
pub(super) fn prune(value: &mut Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(_) | Value::Number(_) => true,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => {
            items.retain_mut(prune);
            !items.is_empty()
        }
        Value::Object(members) => {
            members.retain(|_, member| prune(member));
            !members.is_empty()
        }
    }
}
