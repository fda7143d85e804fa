//! Turns a request into events: an access for each resource, and the credential that it created.

use proofline_format::{limits::ID_BYTES_MAX, misformed};
use proofline_proto::{
    units::HOUR_NS,
    v1::{self, OutcomeStatus, PrincipalKind, event::Body},
};
use proofline_tools::Pseudonyms;
use proofline_verifier::model::targets::{OPEN_SINCE_TAG, digest, is_token_id};
use prost::Message as _;
use serde_json::json;

use crate::record::{Access, Format, Identity, RecordError, Request};

const URI_BYTES_MAX: usize = 4_096;
/// The protocol of a gap.
const UNREADABLE: &str = "proofline-import/unreadable-record";

/// Settings for all records of an import.
pub struct AuditMapping {
    pub tenant_id: String,
    /// The name of the cluster, the Vault or the account.
    pub system: String,
    /// The identity provider of users; empty if that is the target itself.
    pub issuer: String,
    /// Beginnings of resource names, and their replacements.
    pub renamed: Vec<(String, String)>,

    pub pseudonyms: Pseudonyms,
    /// Says which users stay as they are, for a later filter that gives them their pseudonyms.
    pub keeps: fn(&str) -> bool,
    pub credentials: CredentialIds,
    pub digest_key: [u8; 32],

    /// Identities whose requests are all noise. A name may end in `*`.
    pub skipped: Vec<String>,
    /// Identities whose requests never are.
    pub kept: Vec<String>,
}

/// How the ids of a target's own credentials enter the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialIds {
    Digest,
    AsGiven,
}

impl AuditMapping {
    /// Returns why a request is not worth a permanent entry.
    pub fn noise(&self, request: &Request) -> Option<&'static str> {
        let name = request.identity.as_ref().map_or("", Identity::name);
        let matches = |pattern: &String| {
            pattern
                .strip_suffix('*')
                .map_or(pattern == name, |it| name.starts_with(it))
        };
        let has_token = request.credential.as_deref().is_some_and(is_token_id);

        if self.kept.iter().any(matches) {
            return None;
        }
        let is_skipped = !has_token && self.skipped.iter().any(matches);
        request
            .noise
            .or(is_skipped.then_some("identities given with --skip"))
    }

    pub fn events(&self, request: &Request) -> Result<Vec<v1::Event>, RecordError> {
        let accesses = request
            .accesses
            .iter()
            .map(|it| (&it.key, Body::DataAccess(self.access(request, it))));
        let issuance = request.issued.iter().map(|issued| {
            let credential = v1::Credential {
                issuer: self.system.clone(),
                audience: self.uri(request.format, &issued.source),
                not_after_unix_ns: issued.expires_unix_ns.unwrap_or(0),
                ..self.credential(request.format, &issued.id)
            };
            (
                &issued.id,
                Body::CredentialIssued(v1::CredentialIssued {
                    credential: Some(credential),
                    ..Default::default()
                }),
            )
        });

        let common = self.without_body(request);
        let event = |(name, body): (&String, Body)| {
            let event = v1::Event {
                event_id: event_id(request, name, &self.digest_key),
                body: Some(body),
                ..common.clone()
            };
            misformed(&event).map_or(Ok(event), |part| Err(RecordError::Malformed(part)))
        };
        let events = accesses.chain(issuance).map(event);
        let mut events = events.collect::<Result<Vec<_>, _>>()?;

        let end = events.first().and_then(|it| self.end_of(request, it));
        events.extend(end);
        Ok(events)
    }

    /// Returns the report that a request stayed open until a time.
    fn end_of(&self, request: &Request, start: &v1::Event) -> Option<v1::Event> {
        let mut end = v1::Event {
            observed_unix_ns: request.ended_unix_ns?,
            event_id: event_id(request, "end", &self.digest_key),
            ..start.clone()
        };
        if let Some(Body::DataAccess(access)) = &mut end.body {
            let tag = format!("{OPEN_SINCE_TAG}{}", request.unix_ns);
            access.resource.as_mut()?.tags.push(tag);
        }
        Some(end)
    }

    /// Returns the gap that a lost record leaves. Only a keyed hash of its remains enters the log:
    /// the id, by which the ledger recognizes a repeat.
    pub fn gap(&self, remains: &[u8]) -> v1::Event {
        let mut id = [0; 16];
        blake3::Hasher::new_keyed(&self.digest_key)
            .update(UNREADABLE.as_bytes())
            .update(remains.trim_ascii())
            .finalize_xof()
            .fill(&mut id);

        v1::Event {
            event_id: id.to_vec(),
            tenant_id: self.tenant_id.clone(),
            vantage: v1::Vantage::TargetObserved.into(),
            attribution: Some(v1::Attribution {
                unattributed: v1::UnattributedReason::SystemInternal.into(),
                ..Default::default()
            }),
            correlation: Some(v1::Correlation {
                protocol: UNREADABLE.to_owned(),
                ..Default::default()
            }),
            body: Some(Body::Heartbeat(v1::Heartbeat {
                events_since_last: 0,
                dropped_since_last: 1,
            })),
            ..Default::default()
        }
    }

    fn without_body(&self, request: &Request) -> v1::Event {
        let attribution = v1::Attribution {
            initiator: request
                .identity
                .as_ref()
                .map(|it| self.principal(request.format, it)),
            credential: request
                .credential
                .as_ref()
                .map(|id| self.credential(request.format, id)),
            unattributed: v1::UnattributedReason::NoIdentityInSource.into(),
            ..Default::default()
        };

        // A session has one credential, so lineage from a record reaches no bystander.
        // The hash is keyed, because a later filter may still replace the user's name.
        let day = request.unix_ns / (24 * HOUR_NS);
        let session = blake3::Hasher::new_keyed(&self.digest_key)
            .update(
                json!([request.format.name(), self.system, day])
                    .to_string()
                    .as_bytes(),
            )
            .update(&attribution.encode_to_vec())
            .finalize();

        v1::Event {
            tenant_id: self.tenant_id.clone(),
            observed_unix_ns: request.unix_ns,
            vantage: v1::Vantage::TargetObserved.into(),
            session: Some(v1::SessionRef {
                session_id: format!("target-{:.24}", session.to_hex().as_str()),
                ..Default::default()
            }),
            attribution: Some(attribution),
            correlation: Some(v1::Correlation {
                protocol: request.format.name().to_owned(),
                request_id: self.bounded(&request.id, ID_BYTES_MAX),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn access(&self, request: &Request, access: &Access) -> v1::DataAccess {
        let mut name = access.name.clone();
        if let Some(user) = &access.user {
            name += &self
                .principal(request.format, &Identity::User(user.clone()))
                .subject;
        }

        let mut tags = vec![format!(
            "operation:{}",
            self.bounded(&request.operation, ID_BYTES_MAX)
        )];
        tags.extend(request.impersonated.iter().map(|it| {
            format!(
                "impersonated:{}",
                self.principal(request.format, it).subject
            )
        }));

        v1::DataAccess {
            resource: Some(v1::Resource {
                uri: self.uri(request.format, &name),
                system: self.system.clone(),
                region: self.bounded(&request.region, ID_BYTES_MAX),
                tags,
                ..Default::default()
            }),
            verb: access.verb.into(),
            status: request.status.into(),
            ..Default::default()
        }
    }

    fn uri(&self, format: Format, name: &str) -> String {
        let uri = match format {
            Format::Kubernetes | Format::Vault => {
                format!("{}://{}/{name}", format.scheme(), self.system)
            }
            Format::CloudTrail => name.to_owned(),
        };
        let renamed = self
            .renamed
            .iter()
            .find_map(|(old, new)| Some(format!("{new}{}", uri.strip_prefix(old)?)));
        self.bounded(&renamed.unwrap_or(uri), URI_BYTES_MAX)
    }

    fn principal(&self, format: Format, identity: &Identity) -> v1::Principal {
        let issuer = match identity {
            Identity::User(_) if !self.issuer.is_empty() => self.issuer.clone(),
            Identity::User(_) | Identity::Service(_) => {
                format!("{}://{}", format.scheme(), self.system)
            }
        };
        let (kind, subject) = match identity {
            Identity::Service(name) => (PrincipalKind::Service, name.clone()),
            Identity::User(name) if (self.keeps)(name) => (PrincipalKind::Human, name.clone()),
            Identity::User(name) => (PrincipalKind::Human, self.pseudonyms.subject(&issuer, name)),
        };

        v1::Principal {
            kind: kind.into(),
            issuer,
            subject: self.bounded(&subject, ID_BYTES_MAX),
            ..Default::default()
        }
    }

    /// The digest is the same in every system, because one may accept another's credentials.
    fn credential(&self, format: Format, id: &str) -> v1::Credential {
        // With `log_raw`, Vault writes the tokens themselves.
        let is_readable = is_token_id(id)
            || (self.credentials == CredentialIds::AsGiven && format != Format::Vault);
        let credential_id = if is_readable {
            self.bounded(id, ID_BYTES_MAX)
        } else {
            digest::credential_digest(&self.digest_key, id)
        };

        v1::Credential {
            credential_id,
            ..Default::default()
        }
    }

    /// A caller must not keep its request out of the log with a name that the ledger rejects. A
    /// long one is cut after a slash, so that the privacy filter sees no half of a secret.
    fn bounded(&self, text: &str, bytes_max: usize) -> String {
        if text.len() <= bytes_max && !text.contains(char::is_control) {
            return text.to_owned();
        }

        let printable = text.split(char::is_control).next().unwrap_or("");
        let slash = printable
            .rmatch_indices('/')
            .find(|(at, _)| *at < bytes_max / 2);
        let start = slash.and_then(|(at, _)| text.get(..=at)).unwrap_or("");
        format!("{start}#{}", digest::text_digest(&self.digest_key, text))
    }
}

/// Derives an id from the content, and from no option, so that a repeat is recognized.
fn event_id(request: &Request, name: &str, key: &[u8; 32]) -> Vec<u8> {
    // The log shows this hash, so it is keyed, and covers a user's name only where no id tells
    // requests apart.
    let user = request
        .identity
        .as_ref()
        .filter(|_| request.id.is_empty())
        .map(Identity::name);
    let is_refused = request.status == OutcomeStatus::Denied;
    let content = json!([
        request.format.name(),
        request.id,
        request.unix_ns,
        user,
        request.credential,
        request.operation,
        is_refused,
        name
    ]);

    let mut bits = [0; 10];
    blake3::Hasher::new_keyed(key)
        .update(content.to_string().as_bytes())
        .finalize_xof()
        .fill(&mut bits);
    uuid::Builder::from_unix_timestamp_millis(request.unix_ns / 1_000_000, &bits)
        .into_uuid()
        .as_bytes()
        .to_vec()
}
