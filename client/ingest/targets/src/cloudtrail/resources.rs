//! Finds the resources of a CloudTrail record. Most records list none, so a change is named by the
//! parameter that its operation is about: `DeleteFunction` by `functionName`.
//!
//! Invariants: a value leaves the parameters only if its member is named like an identifier, and
//! it has the form of one. Where the subject is in doubt, the record names only its operation.

use std::{cmp::Reverse, collections::BTreeSet};

use proofline_proto::v1::{ActionVerb, OutcomeStatus};
use serde_json::Value;

use crate::{fields::Fields, record::Access};

/// The endings of members that identify a resource, the most precise first.
const ENDINGS: [&str; 4] = ["arn", "identifier", "id", "name"];
/// A member with such a name may hold a secret or a person's name, or is recorded only as a digest.
const CONFIDENTIAL: [&str; 9] = [
    "accesskey",
    "accountname",
    "apikey",
    "clientid",
    "credential",
    "external",
    "password",
    "session",
    "token",
];
/// Requests of all services name these in order to use them, and not to change them.
const USED: [&str; 5] = ["role", "key", "account", "owner", "client"];

const NAME_BYTES_MAX: usize = 512;
const DEPTH_MAX: usize = 5;

/// A member of a request or a response that identifies something.
struct Identifier<'a> {
    /// The member's name in lower case and without its ending, such as `function`.
    kind: String,
    /// The position of its ending in [`ENDINGS`].
    ending: usize,
    value: &'a str,
}

/// One call of an API.
pub(super) struct ApiCall<'a> {
    pub(super) record: Fields<'a>,
    pub(super) service: &'a str,
    pub(super) operation: &'a str,
    pub(super) verb: ActionVerb,
    pub(super) status: OutcomeStatus,
}

impl ApiCall<'_> {
    /// Returns an access for each resource, or else one for the operation.
    pub(super) fn accesses(&self) -> Vec<Access> {
        let listed = self.listed();
        let mut accesses = if listed.is_empty() {
            self.named_accesses()
        } else {
            self.listed_accesses(&listed)
        };

        // A copy onto itself is only written.
        let source = self.source().filter(|source| {
            let is_source = |it: &Access| is_same(&it.name, &source.name);
            !accesses.iter().any(is_source)
        });
        accesses.extend(source);
        accesses
    }

    /// Returns the name of the operation as a resource.
    pub(super) fn api(&self) -> String {
        format!("api://{}/{}", self.service, self.operation)
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.record.at("requestParameters").text(name)
    }

    fn listed(&self) -> BTreeSet<&str> {
        let arns = self.record.list("resources");
        let mut arns: BTreeSet<_> = arns.filter_map(|it| it.text("ARN")).collect();
        if arns.is_empty() {
            let role = self.parameter("roleArn");
            let role = role.filter(|_| self.operation.starts_with("AssumeRole"));
            let secret = self.parameter("secretId");
            arns.extend(role.or(secret.filter(|it| it.starts_with("arn:"))));
        }
        arns
    }

    fn listed_accesses(&self, arns: &BTreeSet<&str>) -> Vec<Access> {
        let source = self.source().map(|it| it.name);
        let object = self.parameter("bucketName").zip(self.parameter("key"));
        let object = object.map(|(bucket, key)| format!(":::{bucket}/{key}"));

        // S3 lists the bucket with the object, and only the object was accessed.
        let is_container = |outer: &str| {
            let prefix = format!("{outer}/");
            let next = arns.range(prefix.as_str()..).next().copied();
            let mut inner = next.into_iter().chain(source.as_deref());
            inner.any(|it| it.starts_with(&prefix))
        };

        let access = |arn: &&str| {
            let verb = if object.as_ref().is_some_and(|it| arn.ends_with(it)) {
                self.verb
            } else if source.as_ref().is_some_and(|it| is_same(arn, it)) {
                ActionVerb::ResourceRead
            } else if is_container(arn) {
                return None;
            } else {
                self.verb
            };
            Some(Access::new((*arn).to_owned(), verb))
        };
        arns.iter().filter_map(access).collect()
    }

    fn named_accesses(&self) -> Vec<Access> {
        // What a failed request names may be any text: the service has not accepted it.
        let is_named =
            self.verb != ActionVerb::ResourceRead && self.status != OutcomeStatus::Failed;
        let subjects = if is_named {
            self.subjects()
        } else {
            Vec::new()
        };
        let mut accesses: Vec<_> = subjects
            .iter()
            .map(|it| self.access(it, self.verb))
            .collect();

        // Earlier releases recorded this access under the operation's name, and its id must stay.
        match accesses.first_mut() {
            Some(first) => first.key = self.api(),
            None => accesses.push(Access::new(self.api(), self.verb)),
        }
        accesses
    }

    /// Returns the identifiers of what the operation is about, in the order of their values.
    fn subjects(&self) -> Vec<Identifier<'_>> {
        let noun = noun(self.operation);
        let mut request = identifiers(self.record.at("requestParameters"), is_list_wrapper);
        let mut response = identifiers(self.record.at("responseElements"), |_| true);
        request.retain(|it| !it.kind.starts_with("source"));
        response.retain(|it| find_kind(noun, &it.kind).is_some_and(|(_, is_last)| is_last));

        // `DeleteRolePolicy` deletes no role.
        let is_deletion = self.verb == ActionVerb::ResourceDelete;
        let is_alone = |it: &Identifier<'_>| request.iter().all(|other| other.kind == it.kind);
        let rank = |it: &Identifier<'_>| match find_kind(noun, &it.kind) {
            Some((start, is_last)) => (is_last || !is_deletion).then_some(start),
            None if it.kind.is_empty() => (!is_confidential(noun)).then_some(noun.len()),
            // A name that the operation does not explain may be a label, or that of a person.
            None => {
                let is_name = ENDINGS.get(it.ending) == Some(&"name") && !is_user(&it.kind);
                let is_used = USED.iter().any(|kind| it.kind.ends_with(kind));
                (is_alone(it) && !is_deletion && !is_name && !is_used).then_some(usize::MAX)
            }
        };

        let order = |it: &Identifier<'_>, is_response: bool| {
            Some((rank(it)?, Reverse(it.kind.len()), is_response, it.ending))
        };
        let of_request = request.iter().map(|it| order(it, false));
        let of_response = response.iter().map(|it| order(it, true));
        let orders: Vec<_> = of_request.chain(of_response).collect();
        let best = orders.iter().flatten().min().copied();

        let all = request.into_iter().chain(response).zip(orders);
        let mut subjects: Vec<_> = all
            .filter(|(_, order)| best.is_some() && *order == best)
            .map(|(it, _)| it)
            .collect();
        for unnamed in subjects.iter_mut().filter(|it| it.kind.is_empty()) {
            unnamed.kind = noun.to_ascii_lowercase();
        }
        subjects.retain(|it| is_plain(it.value));
        subjects.sort_by_key(|it| it.value);
        subjects.dedup_by_key(|it| it.value);
        subjects
    }

    /// Returns the read of what a copy is made from.
    fn source(&self) -> Option<Access> {
        if !self.operation.contains("Copy") {
            return None;
        }

        let Some(header) = self.parameter("x-amz-copy-source") else {
            let request = identifiers(self.record.at("requestParameters"), is_list_wrapper);
            let is_source = |it: &&Identifier<'_>| {
                let kind = it.kind.strip_prefix("source");
                let is_copied =
                    |kind: &str| kind.is_empty() || find_kind(noun(self.operation), kind).is_some();
                kind.is_some_and(is_copied) && is_plain(it.value)
            };
            let source = request.iter().find(is_source)?;
            return Some(self.access(source, ActionVerb::ResourceRead));
        };

        // The header is a URL's path and query. S3 lists some sources with their keys decoded.
        let path = header.split("?versionId=").next()?.trim_start_matches('/');
        let listed = self.listed();
        let partition = listed.first().and_then(|it| it.split(':').nth(1));
        let arn = |path: &str| match path.starts_with("arn:") {
            true => path.to_owned(),
            false => format!("arn:{}:s3:::{path}", partition.unwrap_or("aws")),
        };
        let name = Some(arn(path)).filter(|it| listed.contains(it.as_str()));
        let name = name.unwrap_or_else(|| {
            arn(percent_encoding::percent_decode_str(path)
                .decode_utf8_lossy()
                .trim_start_matches('/'))
        });

        let is_known = self.status != OutcomeStatus::Failed || listed.contains(name.as_str());
        is_known.then(|| Access::new(name, ActionVerb::ResourceRead))
    }

    fn access(&self, identifier: &Identifier<'_>, verb: ActionVerb) -> Access {
        let Identifier { kind, value, .. } = identifier;
        let service = self.service.trim_end_matches(".amazonaws.com");

        if is_user(kind) {
            Access {
                key: (*value).to_owned(),
                user: Some((*value).to_owned()),
                ..Access::new(format!("aws://{service}/user/"), verb)
            }
        } else if value.starts_with("arn:") {
            Access::new((*value).to_owned(), verb)
        } else {
            Access::new(format!("aws://{service}/{value}"), verb)
        }
    }
}

/// Returns an operation without its verb and its version: `FunctionCode` of
/// `UpdateFunctionCode20150331v2`.
fn noun(operation: &str) -> &str {
    let name = operation.split("20").next().unwrap_or(operation);
    let mut capitals = name.match_indices(char::is_uppercase);
    let start = capitals.find(|(at, _)| *at > 0);
    start.and_then(|(at, _)| name.get(at..)).unwrap_or("")
}

/// Returns where a noun has a kind as whole words, and whether those are its last.
fn find_kind(noun: &str, kind: &str) -> Option<(usize, bool)> {
    // A copy has two resources of its kind.
    let of_copy = || {
        kind.strip_prefix("target")
            .or(kind.strip_prefix("destination"))
    };
    find_words(noun, kind).or_else(|| find_words(noun, of_copy()?))
}

fn find_words(noun: &str, kind: &str) -> Option<(usize, bool)> {
    let lower = noun.to_ascii_lowercase();
    let mut matches = lower.match_indices(kind).filter(|_| !kind.is_empty());
    matches.find_map(|(start, _)| {
        let rest = noun.get(start + kind.len()..)?;
        let rest = rest
            .strip_prefix("es")
            .or(rest.strip_prefix('s'))
            .unwrap_or(rest);
        let begins_word = noun.get(start..)?.starts_with(char::is_uppercase);
        (begins_word && !rest.starts_with(char::is_lowercase)).then_some((start, rest.is_empty()))
    })
}

/// Returns the identifiers in a part of a record, and in those of its members that `enters` names.
fn identifiers(part: Fields<'_>, enters: fn(&str) -> bool) -> Vec<Identifier<'_>> {
    let mut found = Vec::new();
    let mut objects = vec![(part.0, 0)];

    while let Some((object, depth)) = objects.pop() {
        for (member, content) in object.as_object().into_iter().flatten() {
            let kind = kind_of(member).filter(|(kind, _)| depth == 0 || !kind.is_empty());
            let values = content
                .as_array()
                .map_or(std::slice::from_ref(content), Vec::as_slice);

            for value in values {
                // EC2 logs some texts as `{"content": TEXT, "tag": 1}`.
                match (value.get("content").unwrap_or(value), &kind) {
                    (Value::String(value), Some((kind, ending))) => found.push(Identifier {
                        kind: kind.clone(),
                        ending: *ending,
                        value,
                    }),
                    (Value::Object(_), _) if depth < DEPTH_MAX && enters(member) => {
                        objects.push((value, depth + 1));
                    }
                    _ => (),
                }
            }
        }
    }
    found
}

/// EC2 puts its parameters into these. Any other object is the caller's data, such as an item of a
/// table or the environment of a function.
fn is_list_wrapper(member: &str) -> bool {
    member == "items" || member.ends_with("Set") || member.ends_with("Request")
}

/// Splits the name of a member such as `dBSnapshotIdentifier` or `instanceIds`.
fn kind_of(member: &str) -> Option<(String, usize)> {
    let singular = member.strip_suffix('s').unwrap_or(member);
    let lower = singular.to_ascii_lowercase();
    let mut endings = ENDINGS.iter().enumerate();
    let (ending, kind) = endings.find_map(|(at, it)| Some((at, lower.strip_suffix(it)?)))?;

    let is_word = kind.is_empty()
        || is_user(kind)
        || singular.get(kind.len()..)?.starts_with(char::is_uppercase);
    (is_word && !is_confidential(&lower)).then(|| (kind.to_owned(), ending))
}

fn is_confidential(words: &str) -> bool {
    let words = words.to_ascii_lowercase();
    CONFIDENTIAL.iter().any(|it| words.contains(it))
}

fn is_user(kind: &str) -> bool {
    kind.ends_with("user")
}

/// Tells an identifier from free text, and from what CloudTrail has hidden.
fn is_plain(value: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:@$".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&value.len())
        && value.bytes().all(is_allowed)
        && !value.contains("://")
        && !value.starts_with("HIDDEN_")
}

/// Returns whether a resource is the one with this ARN, or with this `aws://` name.
fn is_same(resource: &str, name: &str) -> bool {
    let id = name
        .strip_prefix("aws://")
        .and_then(|it| it.split_once('/'));
    let start = id.and_then(|(_, id)| resource.strip_suffix(id));
    resource == name || start.is_some_and(|it| it.ends_with([':', '/']))
}
