//! The TOML schema of one tool in a tool map.

use std::collections::BTreeMap;

use proofline_proto::v1;
use serde::{Deserialize, Deserializer, de};
use thiserror::Error;

use crate::{
    condition::Condition,
    enums,
    json_path::{CallValues, JsonPath, PathRoot, Template},
    shell::Dialect,
    token::TokenPolicy,
};

/// What rules can limit, if a map finds it in a call's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    /// An amount, even one that only the result has.
    PaidAmount,
    /// An amount.
    Amount,
    /// An amount, and a resource that it counts for.
    ResourceAmount,
    /// A number of records.
    Records,
}

/// The description of one tool.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ToolSpec {
    #[serde(default = "tool_call", deserialize_with = "enums::verb")]
    pub(crate) verb: v1::ActionVerb,
    #[serde(default, deserialize_with = "enums::tier")]
    pub(crate) tier: v1::RiskTier,
    #[serde(default, deserialize_with = "enums::egress")]
    pub(crate) egress: v1::Egress,
    /// What a shell is given: a line, or the words of a command.
    pub(crate) shell: Option<JsonPath>,
    /// The words of the command that does the same as the tool. One whose argument is missing is
    /// left out.
    #[serde(default)]
    pub(crate) runs: Vec<Template>,
    /// The statements that a database is given.
    pub(crate) sql: Option<JsonPath>,
    /// The files that it writes or removes, if they are judged but not logged.
    #[serde(skip)]
    pub(crate) changes: Vec<JsonPath>,
    /// Inline code in any language.
    #[serde(skip)]
    pub(crate) code: Option<JsonPath>,
    /// Whether its outline names no program or script that the table lacks.
    #[serde(skip)]
    pub(crate) hides_names: bool,
    /// The language of the shell.
    #[serde(default)]
    pub(crate) dialect: Dialect,
    /// The directory in which the call runs, if an argument names another than the session's.
    pub(crate) directory: Option<JsonPath>,
    /// Patterns of the files whose content it shows.
    #[serde(default)]
    pub(crate) shows: Vec<JsonPath>,
    #[serde(default)]
    pub(crate) resource: Vec<ToolResource>,
    /// The arguments that choose whom or what the call goes to. Without the key they are derived.
    #[serde(default, deserialize_with = "argument_paths")]
    pub(crate) targets: Option<Vec<JsonPath>>,
    /// The list whose length is how many records came back; one for each resource without it.
    pub(crate) records: Option<JsonPath>,
    /// The argument that says how many records the call asks for: a number, or a list.
    #[serde(default, deserialize_with = "argument_path")]
    pub(crate) requested_records: Option<JsonPath>,
    /// How many the tool returns at most without that argument.
    pub(crate) default_records: Option<u64>,
    pub(crate) amount: Option<AmountSpec>,
    #[serde(default)]
    pub(crate) compare: Vec<Comparison>,
    #[serde(default)]
    pub(crate) count: Vec<CountLimit>,
    /// Conditions of this tool alone, by their names.
    #[serde(default)]
    pub(crate) when: BTreeMap<String, Condition>,
    /// The access token that an allowed call gets.
    pub(crate) token: Option<TokenPolicy>,
    /// Where it gets the call of another tool, which it runs.
    pub(crate) dispatches: Option<DispatchSpec>,
    /// The coding agents that have a tool of this name, if the entry is from such an agent's map.
    #[serde(skip)]
    pub(crate) agents: Vec<&'static str>,
}

impl ToolSpec {
    /// Returns whether a call has the arguments by which the tool can be told from another of its
    /// name.
    pub(crate) fn fits(&self, call: &CallValues<'_>) -> bool {
        let is_given = |path: &JsonPath| !path.is_missing(call);
        let mut uris = self
            .resource
            .iter()
            .map(|resource| &resource.uri)
            .peekable();
        let has_resource = uris.peek().is_none() || uris.any(|uri| uri.arguments().all(is_given));
        has_resource && self.shell.iter().chain(&self.sql).all(is_given)
    }

    pub(crate) fn gives(&self, quantity: Quantity) -> bool {
        let is_asked = |it: &AmountSpec| matches!(&it.source, AmountSource::Paid { place, .. } if place.root == PathRoot::Arguments);
        let names_resource = |it: &ToolResource| it.uri.is_of_intent();
        match quantity {
            Quantity::PaidAmount => self.amount.is_some(),
            Quantity::Amount => self.amount.as_ref().is_some_and(is_asked),
            Quantity::ResourceAmount => {
                self.gives(Quantity::Amount) && self.resource.iter().any(names_resource)
            }
            Quantity::Records => {
                self.requested_records().is_some() || self.default_records.is_some()
            }
        }
    }

    /// Returns whether the resources that its arguments name are the records that it asks for.
    pub(crate) fn requests_its_resources(&self) -> bool {
        let is_named = |it: &ToolResource| it.uri.is_of_intent() && it.uri.arguments().count() > 0;
        !self.gives(Quantity::Records)
            && self.verb != v1::ActionVerb::Payment
            && self.resource.iter().any(is_named)
    }

    /// Returns the argument with the number of records, which `records` may name too.
    pub(crate) fn requested_records(&self) -> Option<&JsonPath> {
        let mut paths = self.requested_records.iter().chain(&self.records);
        paths.find(|path| path.root == PathRoot::Arguments)
    }

    /// Returns whether its intent depends on `known`.
    pub(crate) fn reads_record(&self) -> bool {
        self.described_paths()
            .any(|path| path.root == PathRoot::Known)
    }

    /// Returns the paths of what the call acts on, runs or pays.
    pub(crate) fn operand_paths(&self) -> impl Iterator<Item = &JsonPath> {
        let uris = self.resource.iter().map(|resource| &resource.uri);
        let amount = self.amount.iter().map(|amount| match &amount.source {
            AmountSource::Paid { place, .. } | AmountSource::Refunded { place, .. } => place,
        });
        let named = uris.chain(&self.runs).flat_map(Template::paths);
        named.chain(&self.shell).chain(&self.sql).chain(amount)
    }

    /// Returns the paths from which its intent gets resources, owners and tags.
    pub(crate) fn described_paths(&self) -> impl Iterator<Item = &JsonPath> {
        let of_resources = self.resource.iter().flat_map(|resource| {
            let templates = std::iter::once(&resource.uri).chain(&resource.tags);
            templates.flat_map(Template::paths).chain(&resource.owner)
        });
        let compared = self
            .compare
            .iter()
            .map(|comparison| [&comparison.one, &comparison.other])
            .filter(|pair| pair.iter().all(|path| path.root != PathRoot::Result));

        of_resources
            .chain(compared.flatten())
            .chain(self.count.iter().map(|limit| &limit.of))
            .chain(self.when.values().flat_map(Condition::paths))
    }
}

/// Where a dispatcher gets its inner call.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DispatchSpec {
    #[serde(deserialize_with = "required_argument_path")]
    pub(crate) tool: JsonPath,
    #[serde(deserialize_with = "required_argument_path")]
    pub(crate) arguments: JsonPath,
}

/// A resource that a tool accesses.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ToolResource {
    pub(crate) uri: Template,
    #[serde(default)]
    pub(crate) system: String,
    #[serde(default, deserialize_with = "enums::kind")]
    pub(crate) kind: v1::ResourceKind,
    #[serde(default, deserialize_with = "enums::classification")]
    pub(crate) classification: v1::Classification,
    #[serde(default, deserialize_with = "enums::environment")]
    pub(crate) environment: v1::Environment,
    #[serde(default)]
    pub(crate) region: String,
    #[serde(default)]
    pub(crate) tags: Vec<Template>,
    /// Whether the call may leave out the values in `uri`.
    #[serde(default)]
    pub(crate) optional: bool,
    /// The user whose it is.
    pub(crate) owner: Option<JsonPath>,
    /// Where a result shows the whole of it: what `known` is for later calls of the trace.
    pub(crate) record: Option<JsonPath>,
}

/// Where to find the amount of money that a call moves.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "RawAmount")]
pub(crate) struct AmountSpec {
    pub(crate) source: AmountSource,
    /// A code of ISO 4217; empty if the map names none.
    pub(crate) currency: String,
    /// The map names a currency, and does not say whether its amounts are major or minor units.
    pub(crate) lacks_units: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum AmountSource {
    /// The sum of what is paid.
    Paid { place: JsonPath, minor_units: u64 },
    /// The sum of what is negative in a list of payments, as far as this call added to it.
    Refunded { place: JsonPath, minor_units: u64 },
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawAmount {
    paid: Option<JsonPath>,
    refunded: Option<JsonPath>,
    minor_units: Option<u64>,
    currency: Option<String>,
}

#[derive(Debug, Error)]
enum AmountError {
    #[error("an amount needs exactly one of `paid` and `refunded`")]
    Source,
    #[error("a currency is a code of three capital letters, such as EUR, and {0:?} is none")]
    Currency(String),
}

impl TryFrom<RawAmount> for AmountSpec {
    type Error = AmountError;

    fn try_from(written: RawAmount) -> Result<Self, AmountError> {
        let minor_units = written.minor_units.unwrap_or(1);
        let source = match (written.paid, written.refunded) {
            (Some(place), None) => AmountSource::Paid { place, minor_units },
            // What the call itself asks to refund is no list of payments.
            (None, Some(place)) if place.root == PathRoot::Arguments => {
                AmountSource::Paid { place, minor_units }
            }
            (None, Some(place)) => AmountSource::Refunded { place, minor_units },
            (Some(_), Some(_)) | (None, None) => return Err(AmountError::Source),
        };

        match written.currency {
            Some(code) if !proofline_format::is_currency(&code) => Err(AmountError::Currency(code)),
            currency => Ok(Self {
                source,
                lacks_units: currency.is_some() && written.minor_units.is_none(),
                currency: currency.unwrap_or_default(),
            }),
        }
    }
}

fn argument_paths<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<JsonPath>>, D::Error> {
    let paths = Vec::<JsonPath>::deserialize(from)?;
    match paths.iter().find(|path| path.root != PathRoot::Arguments) {
        Some(path) => Err(de::Error::custom(format!(
            "the target \"{path}\" must begin with `arguments`"
        ))),
        None => Ok(Some(paths)),
    }
}

fn argument_path<'de, D: Deserializer<'de>>(from: D) -> Result<Option<JsonPath>, D::Error> {
    required_argument_path(from).map(Some)
}

fn required_argument_path<'de, D: Deserializer<'de>>(from: D) -> Result<JsonPath, D::Error> {
    match JsonPath::deserialize(from)? {
        path if path.root == PathRoot::Arguments => Ok(path),
        path => Err(de::Error::custom(format!(
            "\"{path}\" must begin with `arguments`: a call is judged before it has a result"
        ))),
    }
}

fn tool_call() -> v1::ActionVerb {
    v1::ActionVerb::ToolCall
}

/// Tags a call whose values at two JSON paths differ.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Comparison {
    pub(crate) tag: String,
    pub(crate) one: JsonPath,
    pub(crate) other: JsonPath,
    /// Of lists: the members of each element that count.
    #[serde(default)]
    pub(crate) by: Vec<String>,
}

/// Tags a call that has more matching values than allowed.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CountLimit {
    pub(crate) tag: String,
    pub(crate) of: JsonPath,
    /// How the values that count begin.
    #[serde(default)]
    pub(crate) begins: String,
    pub(crate) more_than: usize,
}
