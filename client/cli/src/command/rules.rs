//! `proofline rules`

mod activate;
mod addresses;
mod bundle;
mod dead_rules;
mod exception;
mod explain;
mod learn;
mod observed;
pub(super) mod pack;
mod rehearsal;
mod scenario;
mod show;
mod simulate;
mod trial;
mod unknown_names;

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
};

use anyhow::Result;
use clap::{Args, Subcommand};
use proofline_ledger::{ImpossibleLiteral, RuleSet, UnixNanos};
use proofline_proto::{feature::Feature, v1};
use proofline_tools::ToolMap;
use proofline_verifier::escape;
use proofline_views::describe;
use proofline_views::{
    self as views, Connection,
    report::rules::{RuleCheck, RuleSchema},
    rules::{RuleMode, RuleSummary, format_problems},
};

use crate::{
    arguments::{ToolMapArguments, WindowArguments},
    exit::Exit,
    output::{CommandOutput, table},
};

const TEST_HELP: &str = "\
A scenario is JSON: events, and the findings and verdict expected of each. An event without expectations must be allowed, \
without findings. \"as\" names an intent, and \"@name\" refers to its event id.

  {\"scenario\": \"a table dropped at night\", \"at\": \"2026-03-02T02:00:00Z\",
   \"defaults\": {\"tenant_id\": \"acme\", \"vantage\": \"gateway_observed\", \"session\": {\"session_id\": \"s-1\"},
                \"attribution\": {\"initiator\": {\"kind\": \"human\", \"issuer\": \"https://idp\", \"subject\": \"u-1\"},
                                \"agent\": {\"agent_id\": \"billing-01\"}}},
   \"steps\": [{\"event\": {\"action_intent\": {\"verb\": \"resource_delete\", \"tool\": {\"name\": \"drop\"}}},
              \"verdict\": \"deny\", \"findings\": [\"no-drop\"]}]}

A call is read by the maps of --tools. With a result it has run, unless it is denied. \"event\" can give it a session or a person:

  {\"call\": {\"server\": \"crm\", \"tool\": \"refund\", \"arguments\": {\"amount\": 900}, \"result\": {\"ok\": true}},
   \"event\": {\"session\": {\"session_id\": \"s-2\"}}, \"verdict\": \"require_approval\", \"findings\": [\"large-refund\"]}

Other steps:  {\"wait_s\": 60}, {\"command\": {\"register_agent\": {...}}}; {\"repeat\": 9, \"event\": ...} checks the last one.
A file holds one scenario or a list of them.

Example:
  proofline rules test rules.cedar scenarios/*.json";

#[derive(Debug, Subcommand)]
pub(crate) enum RulesCommand {
    /// Check a rule set: syntax, schema, limits, and whether each rule can match
    #[command(after_help = "Example:\n  proofline rules check rules.cedar")]
    Check {
        /// Cedar file, or a shipped pack: proofline, coding-agents, airline
        file: PathBuf,
        /// Accept a set that denies every event
        #[arg(long)]
        denies_everything: bool,
        #[command(flatten)]
        maps: ToolMapArguments,
    },
    /// Run scenarios against a rule set offline, and compare findings and verdicts
    #[command(after_help = TEST_HELP)]
    Test {
        /// Cedar file, or a shipped pack: proofline, coding-agents, airline
        file: PathBuf,
        /// Scenario files (JSON)
        #[arg(required = true)]
        scenarios: Vec<PathBuf>,
        #[command(flatten)]
        maps: ToolMapArguments,
    },
    /// Show how tool maps read one call and how rules judge it, without recording it
    #[command(after_help = "Example:\n  \
                      proofline rules explain proofline coding-agents --tools claude-code --tool \
                      Bash --arguments '{\"command\": \"git reset --hard\"}'")]
    Explain(explain::ExplainArguments),
    /// Apply a rule set to past events, and show the findings it would add and remove
    #[command(after_help = "Example:\n  \
                      proofline rules simulate rules.cedar --from 10000 --out simulation.json")]
    Simulate(SimulateArguments),
    /// Write rules that alert when a session goes far beyond its agent's usual volume
    #[command(after_help = "Example:\n  \
                      proofline rules learn --from 30d --out usual.cedar")]
    Learn(learn::LearnArguments),
    /// Put a rule set and tool maps in force for all tenants; takes two registrars. Simulates it on
    /// recent events first, unless you give a report
    #[command(after_help = "Examples:\n  \
                      proofline rules activate proofline coding-agents --reason 'first packs' \
                      \\\n      \
                      --signer alice=alice.key.pem --signer bob=bob.key.pem\n  \
                      proofline rules activate proofline coding-agents --observe --reason 'trial week' \
                      \\\n      \
                      --signer alice=alice.key.pem --signer bob=bob.key.pem\n  \
                      proofline rules activate mine.cedar --add --reason 'one more rule' \
                      \\\n      \
                      --signer alice=alice.key.pem --signer bob=bob.key.pem\n  \
                      proofline rules activate --except 'gh pr merge' --tenant acme --days 30 \
                      --reason 'CI guards main' \\\n      \
                      --signer alice=alice.key.pem --signer bob=bob.key.pem\n  \
                      proofline rules activate rules.cedar --simulation simulation.json --reason \
                      'reviewed' \\\n      \
                      --signer alice=alice.key.pem --signer bob=bob.key.pem")]
    Activate(activate::ActivateArguments),
    /// List what the rules in observe mode would have stopped
    #[command(after_help = "Example:\n  proofline rules observed --tenant acme --from 7d")]
    Observed {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Show the rules in force, or one rule in full
    #[command(after_help = "Examples:\n  \
                      proofline rules show\n  \
                      proofline rules show D09-around-a-denial\n  \
                      proofline rules show --text > rules.cedar")]
    Show {
        /// Id of a rule or finding, as verdicts name it
        #[arg(value_name = "ID", conflicts_with = "text")]
        rule: Option<String>,
        /// Show the set that this entry activated
        #[arg(
            long,
            value_name = "INDEX",
            default_value_t = 0,
            hide_default_value = true
        )]
        activated: u64,
        /// Print only the Cedar text
        #[arg(long)]
        text: bool,
    },
    /// Print the Cedar schema for rules
    #[command(after_help = "Example:\n  proofline rules schema > proofline.cedarschema")]
    Schema,
}

#[derive(Debug, Args)]
pub(crate) struct SimulateArguments {
    #[command(flatten)]
    rules: pack::Selection,
    /// Tool map to try on the stored arguments and results, as for `rules activate`. The log records that
    /// read. Repeatable [default: those in force]
    #[arg(long, value_name = "MAP")]
    tools: Vec<PathBuf>,
    /// First entry index
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Stop before this entry index [default: the newest checkpoint]
    #[arg(long)]
    to: Option<u64>,
    /// Judge only the newest 20,000 events, which takes seconds on a log of any length
    #[arg(long, conflicts_with_all = ["from", "to"])]
    recent: bool,
    /// File for the report, which `rules activate --simulation` takes
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) async fn run(
    command: RulesCommand,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        RulesCommand::Check {
            file,
            denies_everything,
            maps,
        } => {
            let connection = connect();
            let known = connection.as_ref().ok().cloned();
            let maps = maps.load_if_connected(connection).await?;
            check(
                &file,
                denies_everything,
                &maps.selection.tools,
                known.as_ref(),
            )
            .await
        }
        RulesCommand::Test {
            file,
            scenarios,
            maps,
        } => {
            let maps = maps.load()?.selection.tools.for_newest_version();
            scenario::run(&pack::read(&file)?, &maps, &scenarios)
        }
        RulesCommand::Explain(arguments) => explain::run(&arguments, connect).await,
        RulesCommand::Schema => Ok(CommandOutput::new(
            RuleSet::schema().to_owned(),
            RuleSchema {
                schema_text: RuleSet::schema(),
            },
        )),
        RulesCommand::Simulate(arguments) => simulate::run(&arguments, &connect()?).await,
        RulesCommand::Learn(arguments) => learn::run(&arguments, &connect()?).await,
        RulesCommand::Activate(arguments) => activate::run(arguments, &connect()?).await,
        RulesCommand::Observed { tenant, window } => {
            observed::run(&tenant, &window.into(), &connect()?).await
        }
        RulesCommand::Show {
            rule,
            activated,
            text,
        } => show(rule.as_deref(), activated, text, &connect()?).await,
    }
}

async fn check(
    file: &Path,
    denies_everything: bool,
    maps: &ToolMap,
    connection: Option<&Connection>,
) -> Result<CommandOutput> {
    let set = match RuleSet::parse(&pack::read(file)?) {
        Ok(set) => set,
        Err(problems) => {
            let text = format!("{}\n", format_problems(&file.to_string_lossy(), &problems));
            return Ok(CommandOutput::new(text, RuleCheck::invalid(&problems))
                .with_exit(Exit::ProvenWrong));
        }
    };

    let digest = hex::encode(set.digest().0);
    let mut text = tables(&set, Feature::NEWEST_VERSION);
    let rules = describe::count(set.rules().count(), "rule");
    let _ = writeln!(text, "{rules}, digest {digest}");
    err!("{}", dead_rules::warnings(&set, maps));
    err!("{}", unknown_names::warnings(&set, maps, connection).await);
    let output = CommandOutput::new(text + &warnings(&set), RuleCheck::valid(&set));
    if set.denies_everything() && !denies_everything {
        return Ok(output.with_error(anyhow::anyhow!(
            "the set denies every event, even the most harmless one. If that is intended, give \
             --denies-everything"
        )));
    }
    Ok(match addresses::refuse(&set, None, connection) {
        Ok(()) => output,
        Err(error) => output.with_error(error),
    })
}

fn warnings(set: &RuleSet) -> String {
    let exceptions = set.dead_exceptions(UnixNanos(views::clock::now_ns()));
    let exceptions = exceptions
        .iter()
        .map(|it| format!("warning: {}\n", escape(it)));
    let literals = set.impossible_literals().into_iter().map(
        |ImpossibleLiteral {
             rule,
             fact,
             literal,
             hint,
             ..
         }| {
            format!(
                "warning: {}\n",
                escape(&format!(
                    "rule {rule}: `{fact}` is never \"{literal}\": {hint}"
                ))
            )
        },
    );
    exceptions.chain(literals).collect()
}

/// Lists the rules of a set, and then its exceptions.
fn tables(set: &RuleSet, apply_version: u32) -> String {
    let (exceptions, rules): (Vec<_>, Vec<_>) = set.rules().partition(|it| it.is_exception());
    let rules = rules
        .into_iter()
        .map(|rule| row(&RuleSummary::new(rule, apply_version)));
    let expired = Vec::from_iter(set.expired_exceptions(proofline_views::clock::now_ns()));
    let exceptions = exceptions.into_iter().map(|it| {
        let mark = if expired.contains(&it.id.as_str()) {
            "EXPIRED: "
        } else {
            ""
        };
        [it.id.clone(), format!("{mark}{}", it.description)]
    });

    table(
        ["RULE", "WHEN IT MATCHES", "WHEN IT ERRS", "SEVERITY", "ASI"],
        rules,
    ) + &table(["EXCEPTION", "TERMS"], exceptions)
}

fn row(rule: &RuleSummary) -> [String; 5] {
    let mode = if rule.mode == RuleMode::Observe {
        " (observe only)"
    } else {
        ""
    };
    [
        rule.id.clone(),
        format!("{}{mode}", rule.containment),
        rule.on_error.to_owned(),
        rule.severity.clone(),
        escape(&rule.asi),
    ]
}

async fn show(
    rule: Option<&str>,
    activated_index: u64,
    only_text: bool,
    connection: &Connection,
) -> Result<CommandOutput> {
    let index = (activated_index != 0).then_some(activated_index);
    let mut found = views::rules::activated(index, connection).await?.value;

    // A caller without any grant uses a listener without TLS, and has every role.
    let grants = connection
        .client
        .send(&v1::GetOwnRolesRequest {})
        .await?
        .grants;
    let set = found.parse_for(|tenant| {
        let mut granted = grants.iter().map(|grant| grant.tenant_id.as_str());
        grants.is_empty() || granted.any(|it| it == "*" || it == tenant)
    })?;

    if only_text {
        let text = set
            .iter()
            .flat_map(|set| set.text().lines())
            .map(|line| format!("{}\n", escape(line)))
            .collect();
        return Ok(CommandOutput::new(text, found));
    }

    if let Some(id) = rule {
        return show::show(id, set.as_ref(), found.apply_version);
    }
    let Some((set, activation)) = set.zip(found.rule_set.as_ref()) else {
        return Ok(CommandOutput::new(
            "no rules are in force\n".to_owned(),
            found,
        ));
    };

    let rules = tables(&set, found.apply_version);
    let file = |file: &views::rules::ToolMapFile| {
        [
            file.name.clone(),
            file.tool_maps.join(" "),
            file.sha256.clone(),
        ]
    };
    let maps = if found.tool_map_files.is_empty() {
        String::new()
    } else {
        table(
            ["FILE", "TOOL MAPS", "SHA-256"],
            found.tool_map_files.iter().map(file),
        )
    };

    let views::rules::Activation {
        activated_index,
        activated,
        digest,
        simulation_digest,
        ..
    } = activation;
    Ok(CommandOutput::new(
        format!(
            "{rules}{maps}in force since entry {activated_index}, {activated}\n\
             digest {digest}\n\
             simulation {simulation_digest}\n"
        ),
        found,
    ))
}
