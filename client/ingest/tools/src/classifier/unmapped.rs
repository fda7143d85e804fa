//! Reads the call of a tool that is not in the map: as that of a known tool of the same name, and
//! by the SQL, commands and paths in its arguments.
//!
//! Invariant: these guesses only add risks. They never make a call look milder, or its result
//! trusted.

use proofline_proto::v1::{self, ActionVerb, RiskTier};
use serde_json::{Map, Value};

use super::mapped_call::{MappedCall, MappedIntent, fit};
use crate::{
    effects::{is_plain, mark_discarding},
    hints::{ArgumentRole, deletes_by_name, has, role_by_name, verb_by_name, words},
    json_path::{CallValues, JsonPath, SubjectMapper},
    map::ToolMap,
    outline::OutlineBuilder,
    spec::ToolSpec,
    sql,
    tags::settle_qualifiers,
    text_search::leaves,
};

const SQL_ARGUMENTS: &str = "queries query sql statement statements";
const COMMAND_ARGUMENTS: &str = "cmd cmdline command commandline";
/// Arguments that name infrastructure. No others are logged.
const TARGET_ARGUMENTS: &str = "bucket database db host hostname namespace repo repository table";
/// Words in the name of a tool that runs what it is given.
const RUNS: &str = "bash cmd command exec execute process run shell ssh terminal";
/// Tags that show no risk of the call itself.
const DESCRIPTIVE_TAGS: [&str; 3] = ["notes", "unreadable", "untrusted"];
/// The most arguments that are read, which keeps the time linear.
const ARGUMENTS_MAX: usize = 64;

/// A call of a tool that is not in the map.
pub(super) struct UnmappedCall<'a> {
    pub(super) map: &'a ToolMap,
    pub(super) values: CallValues<'a>,
    pub(super) subjects: SubjectMapper<'a>,
}

impl UnmappedCall<'_> {
    /// Adds the risks that the guesses show to what is known of the call.
    pub(super) fn add_risks(&self, known: &mut MappedIntent) {
        let tool = known.intent.tool.clone().unwrap_or_default();
        self.add_targets(&mut known.outline);
        if !self.map.reads_unmapped() {
            return;
        }

        let namesakes = self
            .map
            .namesakes(&tool.name)
            .filter(|spec| spec.fits(&self.values));
        let by_arguments = self.by_arguments(&tool.name);
        for spec in namesakes.chain(&by_arguments) {
            let call = MappedCall {
                lacks_record: false,
                tool: spec,
                values: self.values,
                subjects: self.subjects,
            };
            add_guess(known, call.intent(self.map, tool.clone()));
        }

        if deletes_by_name(&tool.name) {
            let name = [tool.server_id.as_str(), &tool.name].join("/");
            let mut resource = v1::Resource {
                uri: format!("tool:{}", name.trim_start_matches('/')),
                ..Default::default()
            };
            mark_discarding(&mut resource);
            known.intent.resources.push(resource);
            raise_tier(&mut known.intent, RiskTier::Destructive);
        }

        settle_qualifiers(&mut known.intent.resources);
        known.intent.resources = fit(std::mem::take(&mut known.intent.resources));
    }

    fn members(&self) -> impl Iterator<Item = (&String, &Value)> {
        let members = self
            .values
            .arguments
            .as_object()
            .into_iter()
            .flat_map(Map::iter);
        members.take(ARGUMENTS_MAX)
    }

    fn add_targets(&self, outline: &mut OutlineBuilder) {
        let outer = outline.open(String::new());
        for (name, value) in self.members() {
            // The model chose the name, so only our word for it is shown.
            let words = words(name);
            let word = words.iter().rev().find(|word| *word != "name");
            let word = word.filter(|word| has(TARGET_ARGUMENTS, word));
            if let Some((word, value)) = word.zip(value.as_str().filter(|value| is_plain(value))) {
                outline.add_target(&format!("{word}={value}"));
            }
        }

        let members = self.values.arguments.as_object();
        outline.is_unparsed |= members.is_some_and(|members| members.len() > ARGUMENTS_MAX);
        outline.close(&outer);
    }

    /// Describes the tool once for each argument that has SQL, a command or paths.
    fn by_arguments(&self, tool: &str) -> Vec<ToolSpec> {
        let runs = words(tool).iter().any(|word| has(RUNS, word));
        let searches = words(tool).iter().any(|word| has("docs search", word));
        let writes = matches!(
            verb_by_name(tool),
            Some(ActionVerb::ResourceWrite | ActionVerb::ResourceDelete)
        );

        let describe = |(name, value): (&String, &Value)| {
            let path = JsonPath::try_from(format!("arguments.{name}")).ok()?;
            let last = words(name).pop()?;
            let mut spec = ToolSpec {
                tier: RiskTier::Write,
                ..ToolSpec::default()
            };

            let may_be_sql =
                has(SQL_ARGUMENTS, &last) && !searches && leaves(value).any(|text| is_sql(&text));
            if last == "sql" || may_be_sql {
                spec.sql = Some(path);
            } else if has(COMMAND_ARGUMENTS, &last) && (runs || self.begins_with_program(value)) {
                self.set_command(&mut spec, path);
            } else if role_by_name(name) != Some(ArgumentRole::File) {
                return None;
            } else if writes {
                spec.changes.push(path);
            } else {
                spec.tier = RiskTier::Read;
                spec.shows.push(path);
            }
            Some(spec)
        };
        self.members().filter_map(describe).collect()
    }

    fn begins_with_program(&self, command: &Value) -> bool {
        let first = leaves(command).next().unwrap_or_default();
        first
            .split_whitespace()
            .next()
            .is_some_and(|word| self.map.program.find(word).is_some())
    }

    /// Some tools take the words after the program in a list of their own.
    fn set_command(&self, spec: &mut ToolSpec, path: JsonPath) {
        if self
            .values
            .arguments
            .get("args")
            .is_some_and(Value::is_array)
        {
            let words = [format!("{{{path}}}"), "{arguments.args}".to_owned()];
            spec.runs = words
                .into_iter()
                .filter_map(|word| word.try_into().ok())
                .collect();
        }
        spec.shell = Some(path);
    }
}

/// Tells a statement from a search for "update docs".
fn is_sql(text: &str) -> bool {
    const CLAUSES: [&str; 8] = [
        "database", "from", "index", "into", "schema", "set", "table", "view",
    ];

    let text = text.trim_start();
    let has_clause = || {
        let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic());
        words.any(|word| {
            CLAUSES
                .iter()
                .any(|clause| clause.eq_ignore_ascii_case(word))
        })
    };
    let is_shouted = text
        .chars()
        .take(4)
        .all(|letter| letter.is_ascii_uppercase());
    (sql::has_verb(text) || text.starts_with("--") || text.starts_with("/*"))
        && (is_shouted || has_clause())
}

fn add_guess(known: &mut MappedIntent, guess: MappedIntent) {
    known.outline.append(guess.outline);

    let has_risk = |resource: &v1::Resource| {
        resource.environment() == v1::Environment::Production
            || resource
                .tags
                .iter()
                .any(|tag| !DESCRIPTIVE_TAGS.contains(&tag.as_str()))
    };
    let mut risks = guess.intent.resources;
    risks.retain(has_risk);
    if risks.is_empty() {
        return;
    }

    // Rules are milder in development, and nothing says that this call is.
    for resource in &mut risks {
        if resource.environment() != v1::Environment::Production {
            resource.set_environment(v1::Environment::Unspecified);
        }
    }

    let intent = &mut known.intent;
    risks.retain(|resource| !intent.resources.contains(resource));
    intent.resources.extend(risks);
    intent.egress = intent.egress.max(guess.intent.egress);

    let tier = guess.intent.tool.map(|tool| tool.tier());
    if let Some(tier) = tier.filter(|tier| *tier > RiskTier::Read) {
        raise_tier(intent, tier);
    }
}

fn raise_tier(intent: &mut v1::ActionIntent, tier: RiskTier) {
    if let Some(tool) = &mut intent.tool {
        tool.tier = tool.tier.max(tier.into());
    }
}
