//! Reads a target's API Activity as data accesses.

use std::collections::{BTreeMap, BTreeSet};

use proofline_format::{limits::EVENT_BYTES_MAX, misformed};
use proofline_proto::v1::{self, ActionVerb, OutcomeStatus, PrincipalKind};
use proofline_traces::Pseudonyms;
use prost::Message as _;
use serde_json::{Value, json};
use thiserror::Error;

use super::schema::{API_ACTIVITY, MILLISECOND_NS, PRODUCT, prune};

const AGENT: [&str; 4] = [
    "ai_agent.uid",
    "ai_agent.name",
    "actor.app_uid",
    "actor.app_name",
];
const USER: [&str; 3] = ["actor.user.uid", "actor.user.email_addr", "actor.user.name"];
const CREDENTIAL: [&str; 3] = [
    "api.token.uid",
    "actor.session.credential_uid",
    "actor.user.credential_uid",
];
const SYSTEM: [&str; 3] = [
    "api.service.name",
    "api.service.uid",
    "metadata.product.name",
];
/// From 1973 to 2286. Seconds and microseconds fall outside.
const TIMES_MS: std::ops::Range<u64> = 100_000_000_000..10_000_000_000_000;
const DAY_MS: u64 = 86_400_000;

/// Why a record gives no event.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("Proofline exported this record, so the ledger has it already")]
    Own,
    #[error("it is not an OCSF event: it has no class_uid")]
    NoClass,
    #[error("its time is missing, or is neither milliseconds since 1970 nor RFC 3339")]
    NoTime,
    #[error("it names no resource, no URL and no operation")]
    NoResource,
    #[error("its event would have more than {EVENT_BYTES_MAX} bytes")]
    TooLong,
    #[error(
        "the ledger would reject its event ({0}); an id has 1 to 256 bytes and no control \
         characters"
    )]
    Misformed(&'static str),
}

/// Settings for all records of an import.
pub struct OcsfMapping {
    pub tenant_id: String,
    pub issuer: String,
    pub pseudonyms: Pseudonyms,
    /// Says which users stay as they are, for a later filter that gives them their pseudonyms.
    pub keeps: fn(&str) -> bool,
    /// Attributes that name the agent; empty for the usual ones.
    pub agent_from: Vec<String>,
    /// Beginnings of resource names, and their replacements.
    pub renamed: Vec<(String, String)>,
}

struct OcsfRecord(Value);

impl OcsfRecord {
    /// Finds an attribute by its dotted name, also in a record that a SIEM has flattened.
    fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).or_else(|| {
            name.split('.')
                .try_fold(&self.0, |value, part| value.get(part))
        })
    }

    /// Returns the first of these attributes that has a value.
    fn text(&self, names: &[impl AsRef<str>]) -> Option<String> {
        names.iter().find_map(|name| text(self.get(name.as_ref())?))
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.text(&[name])?.split('.').next()?.parse().ok()
    }

    /// Returns the first of these members that each object of a list has. A SIEM flattens a list to
    /// `list.0.uid`, `list[0].uid`, or a column `list.uid` or `list{}.uid`.
    fn each(&self, list: &str, members: &[&str]) -> Vec<String> {
        if let Some(objects) = self.get(list) {
            return one_or_many(objects)
                .iter()
                .filter_map(|object| members.iter().find_map(|member| text(object.get(member)?)))
                .collect();
        }

        let is_position = |text: &&str| {
            text.chars()
                .all(|character| character.is_ascii_digit() || ".[]{}".contains(character))
        };
        let mut found = BTreeMap::new();
        for member in members {
            for (name, values) in self.0.as_object().into_iter().flatten() {
                let position = name
                    .strip_prefix(list)
                    .and_then(|rest| rest.strip_suffix(member)?.strip_suffix('.'));
                let Some(position) = position.filter(is_position) else {
                    continue;
                };

                for (row, value) in one_or_many(values).iter().enumerate() {
                    if let Some(value) = text(value) {
                        found.entry((position, row)).or_insert(value);
                    }
                }
            }
        }
        found.into_values().collect()
    }

    fn is_own(&self) -> bool {
        let names_us = |name| {
            self.text(&[name])
                .is_some_and(|product| product.eq_ignore_ascii_case(PRODUCT))
        };
        names_us("metadata.product.name")
            || self
                .text(&["schema"])
                .is_some_and(|schema| schema.starts_with("proofline."))
    }

    fn unix_ms(&self) -> Option<u64> {
        let written = |name| {
            let time = self.text(&[name])?.parse::<jiff::Timestamp>().ok()?;
            u64::try_from(time.as_millisecond()).ok()
        };
        [self.number("time"), written("time"), written("time_dt")]
            .into_iter()
            .flatten()
            .find(|unix_ms| TIMES_MS.contains(unix_ms))
    }

    fn credential(&self) -> Option<String> {
        // A longer list says what the user has, not what was used.
        let only = || {
            let mut ids = self.each("actor.user.programmatic_credentials", &["uid"]);
            if ids.len() == 1 { ids.pop() } else { None }
        };
        self.text(&CREDENTIAL).or_else(only)
    }

    fn resources(&self) -> Vec<String> {
        let named = BTreeSet::from_iter(self.each("resources", &["uid", "name"]));
        if named.is_empty() {
            // A query string may hold secrets, and the log is permanent.
            let url = self
                .text(&["http_request.url.url_string"])
                .and_then(|url| url.split(['?', '#']).next().map(without_user));
            let call = || {
                Some(format!(
                    "api://{}/{}",
                    self.text(&SYSTEM).unwrap_or_default(),
                    self.text(&["api.operation"])?
                ))
            };
            return url.or_else(call).into_iter().collect();
        }

        // Object stores list the bucket with the object, and only the object was accessed. `0` is
        // the character after `/`, so the range holds the names below `outer`.
        let is_around = |outer: &String| {
            let stem = outer.strip_suffix('/').unwrap_or(outer);
            named
                .range(format!("{stem}/")..format!("{stem}0"))
                .any(|inner| inner != outer)
        };
        named
            .iter()
            .filter(|name| !is_around(name))
            .cloned()
            .collect()
    }

    fn access(&self, uri: String) -> v1::DataAccess {
        let verb = match self.number("activity_id") {
            Some(1 | 3) => ActionVerb::ResourceWrite,
            Some(2) => ActionVerb::ResourceRead,
            Some(4) => ActionVerb::ResourceDelete,
            _ => ActionVerb::Unspecified,
        };
        let status = match (self.number("action_id"), self.number("status_id")) {
            (Some(2), _) => OutcomeStatus::Denied,
            (_, Some(1)) => OutcomeStatus::Succeeded,
            (_, Some(2)) => OutcomeStatus::Failed,
            _ => OutcomeStatus::Unknown,
        };

        let resource = v1::Resource {
            uri,
            system: self.text(&SYSTEM).unwrap_or_default(),
            region: self.text(&["cloud.region"]).unwrap_or_default(),
            tags: self
                .text(&["api.operation"])
                .map(|operation| format!("operation:{operation}"))
                .into_iter()
                .collect(),
            ..Default::default()
        };
        v1::DataAccess {
            resource: Some(resource),
            verb: verb.into(),
            status: status.into(),
            ..Default::default()
        }
    }

    /// Derives the id of one access. It depends neither on what a pipeline added to the record nor
    /// on the options of the import, so that a second import is recognized as a duplicate.
    fn event_id(&self, unix_ms: u64, resource: &str) -> Vec<u8> {
        let own = self.text(&["metadata.original_event_uid", "metadata.uid"]);
        let request = self.text(&["api.request.uid"]);

        // The log shows this hash, so it covers a user's name only where no id tells two records
        // apart.
        let user = if own.is_none() && request.is_none() {
            self.text(&USER)
        } else {
            None
        };
        let who = [
            self.text(&AGENT),
            self.credential(),
            self.text(&["actor.session.uid"]),
            user,
        ];
        let what = [
            "metadata.product.name",
            "metadata.sequence",
            "api.operation",
            "activity_id",
            "action_id",
            "status_id",
        ]
        .map(|name| self.text(&[name]));

        let mut bits = [0; 10];
        blake3::Hasher::new()
            .update(
                json!([own, request, who, what, resource])
                    .to_string()
                    .as_bytes(),
            )
            .finalize_xof()
            .fill(&mut bits);
        uuid::Builder::from_unix_timestamp_millis(unix_ms, &bits)
            .into_uuid()
            .as_bytes()
            .to_vec()
    }
}

fn one_or_many(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => {
            Some(text.trim().to_owned()).filter(|text| !text.is_empty() && text != "-")
        }
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

fn without_user(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    let user_end = rest
        .split('/')
        .next()
        .and_then(|authority| authority.rfind('@'))
        .map_or(0, |at| at + 1);
    format!("{scheme}://{}", rest.get(user_end..).unwrap_or_default())
}

impl OcsfMapping {
    /// Returns an event for each resource of an API Activity, and none for another class.
    pub fn events(&self, mut record: Value) -> Result<Vec<v1::Event>, RecordError> {
        prune(&mut record);
        let record = OcsfRecord(record);
        if record.is_own() {
            return Err(RecordError::Own);
        }
        if record.number("class_uid").ok_or(RecordError::NoClass)? != API_ACTIVITY {
            return Ok(Vec::new());
        }

        let unix_ms = record.unix_ms().ok_or(RecordError::NoTime)?;
        let resources = record.resources();
        if resources.is_empty() {
            return Err(RecordError::NoResource);
        }

        let attribution = self.attribution(&record);
        let common = v1::Event {
            tenant_id: self.tenant_id.clone(),
            observed_unix_ns: unix_ms * MILLISECOND_NS,
            vantage: v1::Vantage::TargetObserved.into(),
            session: Some(session(&record, &attribution, unix_ms)),
            attribution: Some(attribution),
            correlation: Some(v1::Correlation {
                protocol: "ocsf".to_owned(),
                protocol_version: record.text(&["metadata.version"]).unwrap_or_default(),
                request_id: record
                    .text(&["api.request.uid", "metadata.uid"])
                    .unwrap_or_default(),
                ..Default::default()
            }),
            ..Default::default()
        };

        let event = |resource: String| {
            let event_id = record.event_id(unix_ms, &resource);
            let renamed = self
                .renamed
                .iter()
                .find_map(|(old, new)| Some(format!("{new}{}", resource.strip_prefix(old)?)));
            let access = record.access(renamed.unwrap_or(resource));
            let event = v1::Event {
                event_id,
                body: Some(v1::event::Body::DataAccess(access)),
                ..common.clone()
            };

            match misformed(&event) {
                Some(part) => Err(RecordError::Misformed(part)),
                None if event.encoded_len() > EVENT_BYTES_MAX => Err(RecordError::TooLong),
                None => Ok(event),
            }
        };
        resources.into_iter().map(event).collect()
    }

    fn attribution(&self, record: &OcsfRecord) -> v1::Attribution {
        let agent = if self.agent_from.is_empty() {
            record.text(&AGENT)
        } else {
            record.text(&self.agent_from)
        };

        let kind = match record.number("actor.user.type_id") {
            Some(3) => PrincipalKind::System,
            Some(4) => PrincipalKind::Service,
            _ => PrincipalKind::Human,
        };
        let initiator = record.text(&USER).map(|user| v1::Principal {
            kind: kind.into(),
            issuer: self.issuer.clone(),
            subject: if (self.keeps)(&user) {
                user
            } else {
                self.pseudonyms.subject(&self.issuer, &user)
            },
            ..Default::default()
        });

        let unattributed = if agent.is_some() && initiator.is_some() {
            v1::UnattributedReason::Unspecified
        } else {
            v1::UnattributedReason::NoIdentityInSource
        };
        v1::Attribution {
            initiator,
            agent: agent.map(|agent_id| v1::Agent {
                agent_id,
                ..Default::default()
            }),
            credential: record.credential().map(|credential_id| v1::Credential {
                credential_id,
                ..Default::default()
            }),
            unattributed: unattributed.into(),
            ..Default::default()
        }
    }
}

/// Makes a session for one actor on one day. The target's own session is only an alias: several
/// agents may share it, and the ledger would reject all but the first, or credit the first with
/// what has no agent.
fn session(record: &OcsfRecord, attribution: &v1::Attribution, unix_ms: u64) -> v1::SessionRef {
    let named = record.text(&["actor.session.uid"]);
    let hash = blake3::Hasher::new()
        .update(json!([named, unix_ms / DAY_MS]).to_string().as_bytes())
        .update(&attribution.encode_to_vec())
        .finalize();
    v1::SessionRef {
        session_id: format!("ocsf-{:.24}", hash.to_hex().as_str()),
        aliases: named
            .map(|value| v1::Alias {
                kind: v1::AliasKind::IdpSid.into(),
                value,
            })
            .into_iter()
            .collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_event_id_ignores_agent_source() {
        let event = |user: &str, agent_from: &[&str]| {
            let mapping = OcsfMapping {
                tenant_id: "acme".to_owned(),
                issuer: "https://idp.test".to_owned(),
                pseudonyms: Pseudonyms::AsGiven,
                keeps: |_| false,
                agent_from: agent_from.iter().map(|it| (*it).to_owned()).collect(),
                renamed: Vec::new(),
            };
            let record = json!({
                "class_uid": API_ACTIVITY,
                "time": 1_750_000_000_000_u64,
                "actor": { "user": { "name": user } },
                "src_endpoint": { "name": "support" },
                "resources": [{ "uid": "s3://files/a" }],
            });
            mapping.events(record).unwrap().remove(0)
        };
        let (plain, named) = (event("dana", &[]), event("dana", &["src_endpoint.name"]));
        assert_eq!(plain.event_id, named.event_id);
        assert_ne!(plain.event_id, event("omar", &[]).event_id);
        assert_eq!(
            named.attribution.unwrap().agent.unwrap().agent_id,
            "support"
        );
    }
}
