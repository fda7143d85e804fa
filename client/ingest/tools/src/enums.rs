//! Parses the protobuf enums as a tool map spells them.

use proofline_proto::v1;
use serde::{Deserialize as _, Deserializer, de};

/// The valid verbs, for error messages.
const VERBS: &str = "tool_call, resource_read, resource_write, resource_delete, code_execution, \
                     network_egress, message_send, payment, config_change, spawn, \
                     credential_request";

pub(crate) fn verb<'de, D: Deserializer<'de>>(from: D) -> Result<v1::ActionVerb, D::Error> {
    named(
        from,
        "verb",
        "ACTION_VERB_",
        v1::ActionVerb::from_str_name,
        VERBS,
    )
}

pub(crate) fn tier<'de, D: Deserializer<'de>>(from: D) -> Result<v1::RiskTier, D::Error> {
    named(
        from,
        "tier",
        "RISK_TIER_",
        v1::RiskTier::from_str_name,
        "read, write, destructive, provision",
    )
}

pub(crate) fn egress<'de, D: Deserializer<'de>>(from: D) -> Result<v1::Egress, D::Error> {
    named(
        from,
        "egress",
        "EGRESS_",
        v1::Egress::from_str_name,
        "internal, external",
    )
}

pub(crate) fn kind<'de, D: Deserializer<'de>>(from: D) -> Result<v1::ResourceKind, D::Error> {
    named(
        from,
        "kind",
        "RESOURCE_KIND_",
        v1::ResourceKind::from_str_name,
        "record, table, file, api, message_channel",
    )
}

pub(crate) fn classification<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<v1::Classification, D::Error> {
    named(
        from,
        "classification",
        "CLASSIFICATION_",
        v1::Classification::from_str_name,
        "public, internal, confidential, restricted",
    )
}

pub(crate) fn environment<'de, D: Deserializer<'de>>(from: D) -> Result<v1::Environment, D::Error> {
    named(
        from,
        "environment",
        "ENVIRONMENT_",
        v1::Environment::from_str_name,
        "development, test, staging, production",
    )
}

/// Reads a value of an enum of the contract: lower case, without its prefix.
fn named<'de, D: Deserializer<'de>, E>(
    from: D,
    what: &str,
    prefix: &str,
    parse: impl Fn(&str) -> Option<E>,
    such_as: &str,
) -> Result<E, D::Error> {
    let text = String::deserialize(from)?;
    let found = parse(&format!("{prefix}{}", text.to_ascii_uppercase()));
    found.ok_or_else(|| {
        de::Error::custom(format!(
            "{text:?} is not a valid {what}: expected one of {such_as}"
        ))
    })
}
