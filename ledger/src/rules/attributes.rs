//! The attributes available to rules, each read from the fact of the same name, and the schema
//! derived from them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::LazyLock;

use cedar_policy::RestrictedExpression;
use proofline_proto::v1::Facts;

use super::input::RuleInput;
use crate::limits::COUNT_MAX;
use crate::model::act::{ACTIONS, Intent};

/// How an attribute is read.
#[derive(Clone, Copy)]
enum Accessor {
    Bool(fn(&Facts) -> bool),
    Long(fn(&Facts) -> u64),
    Text(fn(&Facts) -> &str),
    Set(fn(&Facts) -> &[String]),
    OptionalBool(fn(&Facts) -> Option<bool>),
    OptionalLong(fn(&Facts) -> Option<u64>),
    OptionalText(fn(&Facts) -> Option<&str>),
    /// A text of the event. An empty one is absent.
    EventText(fn(RuleInput<'_>) -> Option<&str>),
}

/// An attribute's value for some facts.
#[derive(Clone, Copy, Debug)]
pub(super) enum AttributeValue<'a> {
    Bool(bool),
    Long(i64),
    Text(&'a str),
    Set(&'a [String]),
}

/// One attribute of a rule's `context`.
#[derive(Clone, Copy)]
pub(super) struct Attribute {
    pub(super) name: &'static str,
    read: Accessor,
}

impl std::fmt::Debug for Attribute {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.name)
    }
}

impl Attribute {
    /// Reads the attribute. One that is absent reads as zero: validation ensures that no rule looks
    /// at it.
    #[inline]
    pub(super) fn read<'a>(&self, input: RuleInput<'a>) -> AttributeValue<'a> {
        let facts = input.facts;
        match self.read {
            Accessor::Bool(read) => AttributeValue::Bool(read(facts)),
            Accessor::Long(read) => {
                AttributeValue::Long(i64::try_from(read(facts).min(COUNT_MAX)).unwrap_or(i64::MAX))
            }
            Accessor::Text(read) => AttributeValue::Text(read(facts)),
            Accessor::Set(read) => AttributeValue::Set(read(facts)),
            Accessor::OptionalText(read) => AttributeValue::Text(read(facts).unwrap_or("")),
            Accessor::EventText(read) => AttributeValue::Text(read(input).unwrap_or("")),
            Accessor::OptionalBool(read) => AttributeValue::Bool(read(facts).unwrap_or(false)),
            Accessor::OptionalLong(read) => AttributeValue::Long(
                i64::try_from(read(facts).unwrap_or(0).min(COUNT_MAX)).unwrap_or(i64::MAX),
            ),
        }
    }

    /// Returns what `context has NAME` is for these facts.
    pub(super) fn is_present(&self, input: RuleInput<'_>) -> bool {
        let facts = input.facts;
        match self.read {
            _ if self.is_of_person() => !facts.person.is_empty(),
            Accessor::Bool(_) | Accessor::Long(_) | Accessor::Text(_) | Accessor::Set(_) => true,
            Accessor::OptionalBool(read) => read(facts).is_some(),
            Accessor::OptionalLong(read) => read(facts).is_some(),
            Accessor::OptionalText(read) => read(facts).is_some(),
            Accessor::EventText(read) => read(input).is_some_and(|text| !text.is_empty()),
        }
    }

    fn is_optional(&self) -> bool {
        !self.is_of_person() && !self.is_present((&Facts::default()).into())
    }

    /// Rules may read these without a test. Yet `has` is false without a person, as it was for
    /// the rules of earlier versions.
    pub(super) fn is_of_person(&self) -> bool {
        self.name.starts_with("person") && !ADDED_IN_7.contains(&self.name)
    }

    /// Reads the attribute as a value of the rule language.
    pub(super) fn value(&self, input: RuleInput<'_>) -> RestrictedExpression {
        match self.read(input) {
            AttributeValue::Bool(flag) => RestrictedExpression::new_bool(flag),
            AttributeValue::Long(number) => RestrictedExpression::new_long(number),
            AttributeValue::Text(text) => RestrictedExpression::new_string(text.to_owned()),
            AttributeValue::Set(texts) => RestrictedExpression::new_set(
                texts
                    .iter()
                    .map(|text| RestrictedExpression::new_string(text.clone())),
            ),
        }
    }

    fn cedar_type(&self) -> &'static str {
        match self.read {
            Accessor::Bool(_) | Accessor::OptionalBool(_) => "Bool",
            Accessor::Long(_) | Accessor::OptionalLong(_) => "Long",
            Accessor::Text(_) | Accessor::OptionalText(_) | Accessor::EventText(_) => "String",
            Accessor::Set(_) => "Set<String>",
        }
    }
}

macro_rules! attributes {
    ($($kind:ident { $($name:ident)* })*) => {
        &[$($(attributes!(@ $kind $name),)*)*]
    };
    (@ Bool $name:ident) => { Attribute { name: stringify!($name), read: Accessor::Bool(|facts| facts.$name) } };
    (@ Long $name:ident) => { Attribute { name: stringify!($name), read: Accessor::Long(|facts| facts.$name) } };
    (@ OptionalBool $name:ident) => { Attribute { name: stringify!($name), read: Accessor::OptionalBool(|facts| facts.$name) } };
    (@ OptionalLong $name:ident) => { Attribute { name: stringify!($name), read: Accessor::OptionalLong(|facts| facts.$name) } };
    (@ OptionalText $name:ident) => { Attribute { name: stringify!($name), read: Accessor::OptionalText(|facts| facts.$name.as_deref()) } };
    (@ EventText $name:ident) => { Attribute { name: stringify!($name), read: Accessor::EventText(|input| input.$name()) } };
    (@ Text $name:ident) => { Attribute { name: stringify!($name), read: Accessor::Text(|facts| &facts.$name) } };
    (@ Set $name:ident) => { Attribute { name: stringify!($name), read: Accessor::Set(|facts| &facts.$name) } };
}

/// Every fact is an attribute; a test compares this list with the protobuf schema.
pub(super) const ATTRIBUTES: &[Attribute] = attributes! {
    Text {
        action tenant agent session vantage tool server status error_type environment credential_kind credential_audience purpose
        session_purpose
        agent_state child_agent step_up_acr person person_issuer currency
    }
    Set { resources systems tags regions session_tool_names session_tags credential_scopes }
    Bool {
        egress unattributed asserted_delegation writes first_seen_resource first_seen_tool first_seen_server tainted overflow
        turn_first_read resource_unread denied_by_other_tool foreign_owner mixed_owner owner_unknown credential_expired human_credential
        credential_replayed standing_credential purpose_declared purpose_expired purpose_changed tool_in_purpose resources_in_purpose
        classification_in_purpose regions_in_purpose owned server_known tool_drift scopes_widened memory_tainted memory_foreign
        intent_unknown outcome_of_denied person_verified
    }
    Long {
        classification risk_tier records bytes_read bytes_out amount tokens hour weekday observed_hour observed_weekday observed_gap_s
        session_calls session_tools session_servers session_resources session_systems session_records session_bytes_read
        session_bytes_out session_amount session_tokens session_denied session_failed session_writes session_writes_failed session_deletes
        session_credentials session_scopes session_spawned session_classification session_egress depth reach_resources reach_systems
        turn_calls turn_writes refusals_here failures_here reads_here credential_age_s credential_ttl_s agent_calls_hour agent_tokens_hour agent_denied_hour
        agent_new_tools_hour agent_new_resources_hour agent_new_credentials_hour step_up_age_s
        person_amount_day agent_amount_day resource_amount_day person_records_day agent_records_day
    }
    OptionalBool { approval_covers amount_in_purpose untrusted_target read_free_text history scope_covers unsourced_local purpose_unknown records_unknown }
    OptionalLong { session_denied_recent session_spawned_recent reach_outside_development repeats }
    OptionalText { effect outline }
    EventText { verified_workload verified_instance verified_repository verified_revision reported_model }
};

/// The attributes that apply version 4 added.
const ADDED_IN_4: [&str; 3] = ["effect", "outline", "scope_covers"];

/// Those that apply version 5 added, beside the attributes of the person.
const ADDED_IN_5: [&str; 2] = ["repeats", "unsourced_local"];

/// Those that apply version 7 added.
const ADDED_IN_7: [&str; 8] = [
    "agent_amount_day",
    "agent_records_day",
    "currency",
    "person_amount_day",
    "person_records_day",
    "purpose_unknown",
    "records_unknown",
    "resource_amount_day",
];

/// The schema of the newest apply version, in Cedar's own notation.
pub(crate) static SCHEMA: LazyLock<String> = LazyLock::new(|| schema(ATTRIBUTES.iter()));

/// The schema of apply version 6.
pub(super) static SCHEMA_6: LazyLock<String> = LazyLock::new(|| schema(before_7()));

/// The schema of apply version 5.
pub(super) static SCHEMA_5: LazyLock<String> = LazyLock::new(|| schema(before_6()));

/// The schema of apply version 4.
pub(super) static SCHEMA_4: LazyLock<String> = LazyLock::new(|| schema(before_5()));

/// The schema of apply version 3.
pub(super) static SCHEMA_3: LazyLock<String> =
    LazyLock::new(|| schema(before_5().filter(|attribute| !ADDED_IN_4.contains(&attribute.name))));

/// The schema without the optional attributes, as earlier versions have it. It is part of the
/// digest of every rule set, so a set keeps its digest across an upgrade.
pub(crate) static BASE_SCHEMA: LazyLock<String> =
    LazyLock::new(|| schema(before_5().filter(|attribute| !attribute.is_optional())));

fn before_7() -> impl Iterator<Item = &'static Attribute> {
    ATTRIBUTES
        .iter()
        .filter(|it| !ADDED_IN_7.contains(&it.name))
}

fn before_6() -> impl Iterator<Item = &'static Attribute> {
    before_7().filter(|it| !matches!(it.read, Accessor::EventText(_)))
}

fn before_5() -> impl Iterator<Item = &'static Attribute> {
    before_6()
        .filter(|attribute| !attribute.is_of_person() && !ADDED_IN_5.contains(&attribute.name))
}

fn schema<'a>(attributes: impl Iterator<Item = &'a Attribute>) -> String {
    let sorted: BTreeMap<&str, &Attribute> = attributes
        .map(|attribute| (attribute.name, attribute))
        .collect();

    let mut schema = String::from("entity Agent;\nentity Session;\ntype Facts = {\n");
    for (name, attribute) in sorted {
        // Writing to a string does not fail.
        let _ = writeln!(
            schema,
            "  {name}{}: {},",
            if attribute.is_optional() { "?" } else { "" },
            attribute.cedar_type()
        );
    }
    schema.push_str("};\naction intent;\naction report;\n");

    for (action, intent) in ACTIONS {
        let group = if intent == Intent::Yes {
            "intent"
        } else {
            "report"
        };
        let _ = writeln!(
            schema,
            "action {action} in [{group}] appliesTo {{ principal: [Agent], resource: [Session], \
             context: Facts }};"
        );
    }

    schema
}
