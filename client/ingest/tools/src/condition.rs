//! Conditions: patterns that are matched against a call, and how a match changes its
//! classification.

use std::collections::{BTreeSet, HashMap};

use proofline_proto::v1;
use regex::Regex;
use serde::{Deserialize, Deserializer, de};
use serde_json::Value;

use crate::{
    enums,
    json_path::{CallValues, JsonPath, JsonPathError, SubjectMapper, Template},
    tags::add_tags,
    workspace::FilePath,
};

/// Matches of one pattern in one text that count: more than anybody names files in one patch.
const MATCHES_MAX: usize = 10_000;

/// What conditions can search in a shell line.
#[derive(Clone, Copy)]
pub(crate) struct ShellTexts<'a> {
    pub(crate) commands: &'a [String],
    pub(crate) reads: &'a BTreeSet<String>,
    pub(crate) writes: &'a BTreeSet<String>,
    pub(crate) changes: &'a BTreeSet<String>,
}

/// A condition: its match targets, its patterns, and the effect of a match.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Condition {
    #[serde(deserialize_with = "one_or_more")]
    of: Vec<MatchTarget>,
    /// One of them must be found.
    matches: Vec<Pattern>,
    /// None of them may be found in the same text.
    #[serde(default)]
    unless: Vec<Pattern>,
    /// A resource that the call touches, too. The rest is said of it; without it, of the one that
    /// was looked at, or of the first.
    uri: Option<Template>,
    #[serde(default)]
    system: String,
    #[serde(default, deserialize_with = "enums::kind")]
    kind: v1::ResourceKind,
    #[serde(default, deserialize_with = "enums::classification")]
    classification: v1::Classification,
    #[serde(default, deserialize_with = "enums::environment")]
    environment: v1::Environment,
    #[serde(default)]
    pub(crate) tags: Vec<Template>,
    #[serde(default, deserialize_with = "enums::verb")]
    pub(crate) verb: v1::ActionVerb,
    #[serde(default, deserialize_with = "enums::tier")]
    tier: v1::RiskTier,
    #[serde(default, deserialize_with = "enums::egress")]
    egress: v1::Egress,
}

/// The part of a call that a condition is matched against.
#[derive(Clone, Debug)]
enum MatchTarget {
    /// Each command that a shell is given.
    Commands,
    /// The URI of each resource.
    Resources,
    /// The name of each file that a command or a search may show.
    Reads,
    /// The name of each file that a command writes, moves or removes.
    Writes,
    /// The same without temporary files, and without those that inline code only names.
    Changes,
    /// Each string at a JSON path, or `true` or `false`.
    Texts(JsonPath),
}

impl TryFrom<String> for MatchTarget {
    type Error = JsonPathError;

    fn try_from(text: String) -> Result<Self, JsonPathError> {
        match text.as_str() {
            "commands" => Ok(Self::Commands),
            "resources" => Ok(Self::Resources),
            "reads" => Ok(Self::Reads),
            "writes" => Ok(Self::Writes),
            "changes" => Ok(Self::Changes),
            _ => text.try_into().map(Self::Texts),
        }
    }
}

fn one_or_more<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<MatchTarget>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a name, or a list of them")]
    enum Names {
        One(String),
        More(Vec<String>),
    }
    let names = match Names::deserialize(from)? {
        Names::One(name) => vec![name],
        Names::More(names) => names,
    };
    let explain = |error: JsonPathError| {
        de::Error::custom(format!(
            "{error}; expected a JSON path, `commands`, `reads`, `writes`, `changes` or `resources`"
        ))
    };
    names
        .into_iter()
        .map(|name| MatchTarget::try_from(name).map_err(explain))
        .collect()
}

/// A regular expression that matches in linear time, for any pattern and input.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Pattern(Regex);

impl TryFrom<String> for Pattern {
    type Error = regex::Error;

    fn try_from(text: String) -> Result<Self, regex::Error> {
        Regex::new(&text).map(Self)
    }
}

/// The classification of a call before it runs, which each matching condition refines.
#[derive(Debug)]
pub(crate) struct CallClassification {
    pub(crate) verb: v1::ActionVerb,
    pub(crate) tier: v1::RiskTier,
    pub(crate) egress: v1::Egress,
    pub(crate) resources: Vec<v1::Resource>,
    /// The files that conditions have found in the arguments.
    pub(crate) files: Vec<FilePath>,
    /// Stands for the tool where something is to be said of a call that touches nothing by name.
    pub(crate) tool_uri: String,
    /// The index of each resource by its URI, as far as `resources` has been indexed.
    by_uri: HashMap<String, usize>,
    indexed: usize,
}

/// A pattern's match: the resource that matched, if any, and the named groups.
struct PatternMatch {
    resource: Option<usize>,
    groups: Value,
}

impl Condition {
    /// Returns the JSON paths that it matches, or puts into names and tags.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &JsonPath> {
        let matched = self.of.iter().filter_map(|target| {
            if let MatchTarget::Texts(path) = target {
                Some(path)
            } else {
                None
            }
        });
        let templates = self.uri.iter().chain(&self.tags);
        matched.chain(templates.flat_map(Template::paths))
    }

    pub(crate) fn is_disabled(&self) -> bool {
        self.matches.is_empty()
    }

    pub(crate) fn matches_commands(&self) -> bool {
        self.of
            .iter()
            .any(|target| matches!(target, MatchTarget::Commands))
    }

    pub(crate) fn matches_change(&self, file: &str) -> bool {
        let mut targets = self.of.iter();
        targets.any(|it| matches!(it, MatchTarget::Changes)) && !self.find(file, None).is_empty()
    }

    pub(crate) fn matches_files_or_resources(&self) -> bool {
        self.of.iter().any(|target| {
            matches!(
                target,
                MatchTarget::Reads
                    | MatchTarget::Writes
                    | MatchTarget::Changes
                    | MatchTarget::Resources
            )
        })
    }

    pub(crate) fn apply(
        &self,
        call: &CallValues<'_>,
        line: ShellTexts<'_>,
        subjects: SubjectMapper<'_>,
        meaning: &mut CallClassification,
    ) {
        let in_files = |files: &BTreeSet<String>| -> Vec<PatternMatch> {
            files
                .iter()
                .flat_map(|file| self.find(file, None))
                .collect()
        };
        let search = |target: &MatchTarget| -> Vec<PatternMatch> {
            match target {
                MatchTarget::Commands => line
                    .commands
                    .iter()
                    .flat_map(|command| self.find(command, None))
                    .collect(),
                MatchTarget::Reads => in_files(line.reads),
                MatchTarget::Writes => in_files(line.writes),
                MatchTarget::Changes => in_files(line.changes),
                MatchTarget::Resources => meaning
                    .resources
                    .iter()
                    .enumerate()
                    .flat_map(|(at, resource)| self.find(&resource.uri, Some(at)))
                    .collect(),
                MatchTarget::Texts(path) => {
                    let flags = path
                        .values(call)
                        .into_iter()
                        .filter_map(Value::as_bool)
                        .map(|flag| if flag { "true" } else { "false" });
                    path.texts(call)
                        .into_iter()
                        .chain(flags)
                        .flat_map(|text| self.find(text, None))
                        .collect()
                }
            }
        };
        let found: Vec<PatternMatch> = self.of.iter().flat_map(search).collect();
        if found.is_empty() {
            return;
        }

        // A condition can replace the verb, but it can only raise the tier and the egress.
        if self.verb != v1::ActionVerb::Unspecified {
            meaning.verb = self.verb;
        }
        meaning.tier = meaning.tier.max(self.tier);
        meaning.egress = meaning.egress.max(self.egress);

        for PatternMatch { resource, groups } in found {
            let call = CallValues {
                matched: Some(&groups),
                ..*call
            };
            let tags: Vec<String> = self
                .tags
                .iter()
                .filter_map(|tag| tag.fill(&call, subjects))
                .collect();
            let uri = self
                .uri
                .as_ref()
                .and_then(|uri| uri.fill_all(&call, subjects).texts.pop());

            // A file that was matched by its name is known already.
            if let Some(uri) = self
                .uri
                .as_ref()
                .filter(|_| !self.matches_files_or_resources())
            {
                meaning.files.extend(uri.files(&call, subjects));
            }

            let at = meaning.resource_index(uri, resource);
            if let Some(resource) = meaning.resources.get_mut(at) {
                self.mark(resource, &tags);
            }
        }
    }

    fn find(&self, text: &str, resource: Option<usize>) -> Vec<PatternMatch> {
        if self.unless.iter().any(|pattern| pattern.0.is_match(text)) {
            return Vec::new();
        }

        let groups = |Pattern(pattern): &Pattern| -> Vec<Value> {
            let names = || pattern.capture_names().flatten();
            let named_groups = |found: regex::Captures<'_>| {
                names()
                    .filter_map(|name| {
                        Some((name.to_owned(), found.name(name)?.as_str().to_owned()))
                    })
                    .collect()
            };
            pattern
                .captures_iter(text)
                .take(MATCHES_MAX)
                .map(named_groups)
                .collect()
        };
        self.matches
            .iter()
            .filter(|pattern| pattern.0.is_match(text))
            .flat_map(groups)
            .map(|groups| PatternMatch { resource, groups })
            .collect()
    }

    fn mark(&self, resource: &mut v1::Resource, tags: &[String]) {
        if resource.system.is_empty() {
            resource.system.clone_from(&self.system);
        }
        if resource.kind() == v1::ResourceKind::Unspecified {
            resource.kind = self.kind.into();
        }
        resource.classification = resource.classification.max(self.classification.into());
        resource.environment = resource.environment.max(self.environment.into());
        add_tags(
            resource,
            &tags.iter().map(String::as_str).collect::<Vec<_>>(),
        );
    }
}

impl CallClassification {
    pub(crate) fn new(
        verb: v1::ActionVerb,
        tier: v1::RiskTier,
        egress: v1::Egress,
        tool_uri: String,
        resources: Vec<v1::Resource>,
    ) -> Self {
        Self {
            verb,
            tier,
            egress,
            resources,
            tool_uri,
            files: Vec::new(),
            by_uri: HashMap::new(),
            indexed: 0,
        }
    }

    /// Changes the resource with a URI, which is added if it is missing.
    pub(crate) fn update(&mut self, uri: &str, change: impl FnOnce(&mut v1::Resource)) {
        let index = self.resource_index(Some(uri.to_owned()), None);
        self.resources.get_mut(index).map(change);
    }

    /// Returns the index of the resource with `uri`, which is added if it is missing. Without a URI
    /// it returns `at`, or else the first resource.
    fn resource_index(&mut self, uri: Option<String>, at: Option<usize>) -> usize {
        for (index, resource) in self.resources.iter().enumerate().skip(self.indexed) {
            self.by_uri.entry(resource.uri.clone()).or_insert(index);
        }
        self.indexed = self.resources.len();

        let known = match &uri {
            Some(uri) => self.by_uri.get(uri).copied(),
            None => at.or((!self.resources.is_empty()).then_some(0)),
        };
        known.unwrap_or_else(|| {
            let uri = uri.unwrap_or_else(|| self.tool_uri.clone());
            self.resources.push(v1::Resource {
                uri,
                ..Default::default()
            });
            self.resources.len() - 1
        })
    }
}
