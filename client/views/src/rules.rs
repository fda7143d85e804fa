//! Rules: the active set, what each rule means, and its recent findings.

pub mod changes;
pub mod learning;
pub mod limits;
pub mod observed;
pub mod simulation;
pub mod trial;

use std::{cmp::Reverse, collections::BTreeMap};

use anyhow::{Context as _, Result, anyhow};
use proofline_ledger::{BundleFile, Mode, Rule, RuleProblem, RuleSet, unpack_bundle};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{built_in_description, escape, rule_description};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::WithBasis,
    clock::{HOUR_NS, now_ns},
    connection::Connection,
    describe,
    json::{Decimal, Proto},
    lineage,
};

/// The prefix of the findings that the ledger makes without any rule.
pub const BUILT_IN: &str = "built-in/";

/// An activated rule set, and the history of activations.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ActivatedRules {
    /// Null if no rules are in force.
    pub rule_set: Option<Activation>,
    /// The Cedar text.
    pub rules: String,
    /// The exceptions that tenants have activated apart from the rules. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exceptions: Vec<Proto<v1::TenantExceptions>>,
    engine: String,
    /// Newest first.
    pub activations: Vec<Activation>,
    /// The files of the tool maps that were activated with the rules, in order.
    pub tool_map_files: Vec<ToolMapFile>,
    #[serde(skip)]
    pub apply_version: u32,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ToolMapFile {
    pub name: String,
    /// The maps that it is part of.
    pub tool_maps: Vec<String>,
    /// In hex.
    pub sha256: String,
    pub text: String,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Activation {
    /// The entry that activated the rule set.
    pub activated_index: Decimal,
    /// RFC 3339.
    pub activated: String,
    /// The digest of the rule set, in hex.
    pub digest: String,
    /// The digest of the simulation report that the activation signed, in hex.
    pub simulation_digest: String,
    #[serde(skip)]
    pub summary: v1::RuleSetSummary,
}

/// Fetches the set that an entry activated, or the one in force.
pub async fn activated(
    by_index: Option<u64>,
    connection: &Connection,
) -> Result<WithBasis<ActivatedRules>> {
    let request = v1::GetRulesRequest {
        activated_index: by_index.unwrap_or(0),
        ..Default::default()
    };
    let response = connection.client.send(&request).await?;

    let mut tool_map_files = Vec::new();
    if let Some(bundle) = &response.bundle {
        let files = unpack_bundle(&bundle.files, &bundle.deflated)
            .context("the node sent damaged tool maps: ask another one with --node")?;
        for (file, listed) in files.into_iter().zip(&bundle.files) {
            let BundleFile {
                name,
                tool_maps,
                text,
            } = file;
            if !tool_maps.is_empty() {
                tool_map_files.push(ToolMapFile {
                    name,
                    tool_maps,
                    sha256: hex::encode(&listed.sha256),
                    text,
                });
            }
        }
    }

    let activation = |summary: v1::RuleSetSummary| Activation {
        activated_index: summary.activated_index.into(),
        activated: describe::time(summary.activated_unix_ns),
        digest: hex::encode(&summary.digest),
        simulation_digest: hex::encode(&summary.simulation_digest),
        summary,
    };
    Ok(connection.reported(ActivatedRules {
        tool_map_files,
        apply_version: response.apply_version,
        rule_set: response.rule_set.map(activation),
        rules: response.rules,
        exceptions: Proto::all(response.exceptions),
        engine: response.engine,
        activations: response.activations.into_iter().map(activation).collect(),
    }))
}

impl ActivatedRules {
    /// Returns the tool maps as an activation carries them.
    pub fn bundled_maps(&self) -> Vec<BundleFile> {
        let files = self.tool_map_files.iter().cloned();
        files
            .map(|file| BundleFile {
                name: file.name,
                tool_maps: file.tool_maps,
                text: file.text,
            })
            .collect()
    }

    /// Returns the tenants' own exceptions as a rule set takes them.
    pub fn own_exceptions(&self) -> Vec<v1::TenantExceptions> {
        self.exceptions.iter().map(|it| it.0.clone()).collect()
    }

    /// Parses the rules, and leaves out the exceptions of the tenants that a reader may not see. Also
    /// takes those out of the texts, which then no longer have their digest.
    pub fn parse_for(&mut self, may_see: impl Fn(&str) -> bool) -> Result<Option<RuleSet>> {
        self.exceptions.retain(|it| may_see(&it.tenant_id));
        let Some(all) = self.parse()? else {
            return Ok(None);
        };
        let is_hidden = |rule: &Rule| all.tenant_of(&rule.id).is_some_and(|it| !may_see(it));
        if !all.rules().any(is_hidden) {
            return Ok(Some(all));
        }

        // The set is from before tenants had their own.
        let invalid = |problems: Vec<RuleProblem>| anyhow!(format_problems("the rules", &problems));
        let shared = RuleSet::parse_activated(&self.rules).map_err(invalid)?;
        let (rules, exceptions) = shared.split_exceptions();
        let visible = exceptions.into_iter().filter(|(tenant, _)| may_see(tenant));
        self.rules = visible.fold(rules, |rules, (_, own)| rules + "\n" + &own);

        let visible = RuleSet::parse_activated(&self.rules).map_err(invalid)?;
        Ok(Some(
            visible.adding(&self.own_exceptions()).map_err(invalid)?,
        ))
    }

    /// Parses the rules with the tenants' exceptions, and checks them against the digest that every
    /// decision names.
    pub fn parse(&self) -> Result<Option<RuleSet>> {
        let parse = |activation: &Activation| {
            let parsed = RuleSet::parse_activated(&self.rules)
                .ok()
                .filter(|set| set.digest().0.as_slice() == activation.summary.digest)
                .and_then(|set| set.adding(&self.own_exceptions()).ok());
            parsed.context("the node sent rules with a wrong digest: ask another one with --node")
        };
        self.rule_set.as_ref().map(parse).transpose()
    }
}

/// The annotations of one rule.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RuleSummary {
    pub id: String,
    /// What happens when it matches.
    pub containment: &'static str,
    /// What happens when it cannot be evaluated.
    pub on_error: &'static str,
    /// The severity of its findings, in lower case.
    pub severity: String,
    pub mode: RuleMode,
    /// OWASP's codes for the risks that it covers.
    pub asi: String,
    pub description: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RuleMode {
    Enforce,
    Observe,
}

impl RuleSummary {
    pub fn new(rule: &Rule, apply_version: u32) -> Self {
        Self {
            id: rule.id.clone(),
            containment: rule.consequence.name(),
            on_error: rule.on_error(apply_version).name(),
            severity: rule.severity.label().to_ascii_lowercase(),
            mode: if rule.mode == Mode::Observe {
                RuleMode::Observe
            } else {
                RuleMode::Enforce
            },
            asi: rule.asi.clone(),
            description: rule.description.clone(),
        }
    }
}

/// One rule in full, or the meaning of a finding that no rule of the set makes.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum RuleDetail {
    Rule {
        #[serde(flatten)]
        summary: RuleSummary,
        /// The Cedar text.
        source: String,
    },
    Finding {
        id: String,
        description: &'static str,
        /// Always null: the set has no rule with this id.
        source: (),
    },
}

impl RuleDetail {
    /// Looks an id up in a set, then among the built-in findings and the shipped rules.
    pub fn find(id: &str, set: Option<&RuleSet>, apply_version: u32) -> Option<Self> {
        let in_set = |set: &RuleSet| {
            Some(Self::Rule {
                summary: RuleSummary::new(set.rule(id)?, apply_version),
                source: set.source(id).unwrap_or_default().to_owned(),
            })
        };
        set.and_then(in_set).or_else(|| {
            Some(Self::Finding {
                id: id.to_owned(),
                description: rule_description(id)?,
                source: (),
            })
        })
    }
}

/// Formats the problems of a rule file, one on each line.
pub fn format_problems(file: &str, problems: &[RuleProblem]) -> String {
    problems
        .iter()
        .map(|problem| format!("{file}:{}", escape(&problem.to_string())))
        .collect::<Vec<_>>()
        .join("\n")
}

/// The descriptions of the active rules, by id.
#[derive(Clone, Debug, Default)]
pub struct RuleDescriptions(BTreeMap<String, String>);

impl RuleDescriptions {
    /// Fetches the active rules. If the caller may not read them, or the request times out, only
    /// the built-in findings have descriptions.
    pub async fn in_force(connection: &Connection) -> Self {
        let set = activated(None, &connection.with_short_timeout())
            .await
            .and_then(|rules| rules.parse());
        set.ok()
            .flatten()
            .map_or_else(Self::default, |set| Self::from_set(&set))
    }

    pub fn from_set(set: &RuleSet) -> Self {
        Self(
            set.rules()
                .map(|rule| (rule.id.clone(), rule.description.clone()))
                .collect(),
        )
    }

    /// Returns what a finding means, or the empty string.
    pub fn get(&self, rule_id: &str) -> &str {
        self.0
            .get(rule_id)
            .map(String::as_str)
            .or_else(|| built_in_description(rule_id))
            .unwrap_or_default()
    }
}

/// The active rules, each with its finding count in one tenant, kept current from a stream.
#[derive(Clone, Debug)]
pub struct ActiveRules {
    pub set: Option<v1::RuleSetSummary>,
    pub text: String,
    pub tool_map_files: Vec<ToolMapFile>,
    /// The most severe first.
    pub rules: Vec<(Rule, v1::KeyCount)>,
    /// The ids of the exceptions among them that have expired.
    pub expired: Vec<String>,
    /// From when findings count as recent: a day before the load.
    pub since_unix_ns: u64,
    /// Positions of the rules with recent findings: the most severe first, then in stream order.
    recent: Vec<usize>,
}

impl ActiveRules {
    pub async fn load(tenant: &str, connection: &Connection) -> Result<WithBasis<Self>> {
        let mut active = activated(None, connection).await?.value;
        let set = active.parse_for(|it| it == tenant)?;
        let mut rules: Vec<_> = set.iter().flat_map(RuleSet::rules).cloned().collect();
        rules.sort_by_key(|rule| Reverse(rule.severity));

        let keys: Vec<_> = rules
            .iter()
            .map(|rule| lineage::key(tenant, Dimension::Rule, &rule.id))
            .collect();
        let since_unix_ns = now_ns().saturating_sub(24 * HOUR_NS);
        let counts = lineage::count(&keys, since_unix_ns, connection).await?;
        let expired = set
            .iter()
            .flat_map(|it| it.expired_exceptions(now_ns()))
            .map(str::to_owned)
            .collect();

        Ok(counts.map(|counts| Self {
            set: active.rule_set.map(|activation| activation.summary),
            text: set.map_or_else(String::new, |set| set.text().to_owned()),
            tool_map_files: active.tool_map_files,
            recent: counts
                .iter()
                .enumerate()
                .filter(|(_, count)| count.recent > 0)
                .map(|(position, _)| position)
                .collect(),
            rules: rules.into_iter().zip(counts).collect(),
            expired,
            since_unix_ns,
        }))
    }

    /// Returns the rules with recent findings.
    pub fn recent(&self) -> impl Iterator<Item = &(Rule, v1::KeyCount)> {
        self.recent
            .iter()
            .filter_map(|position| self.rules.get(*position))
    }
}
