//! `proofline log calls`

use std::{collections::BTreeSet, io};

use anyhow::Result;
use clap::{Args, builder::PossibleValuesParser};
use proofline_proto::{feature::Feature, v1::Dimension};
use proofline_verifier::{escape, escape_json};
use proofline_views::{
    Connection, Document as _,
    calls::{
        self, CallFilter, CallOutcome, CallQuery, CallRow, CallTable, CallVerdict, RiskGroup,
        RowLimit,
    },
    describe, lineage,
    rules::RuleDescriptions,
};

use crate::{
    arguments::{FILTERS, NameArguments, OutputFormat, unix_ns},
    command::{query_result, suggestion},
    exit::Exit,
    output::{CommandOutput, print_piecewise, whole_lines},
    progress,
};

const HEADINGS: [&str; 10] = [
    "ENTRY", "HAPPENED", "PERSON", "AGENT", "STATE", "RULE", "OUTCOME", "CALL", "RESOURCE",
    "DECISION",
];
const TABLE_ROWS: usize = 100;

#[derive(Debug, Default, Args)]
#[command(after_help = "\
A row is a whole call, however often it was asked for. STATE is made from its verdicts, its approval and its result. DECISION names a denial at another reporter, or \
who answered its approval request.

A call must match every filter. The command proves that none is missing, and the log records the query. Without a person, agent, \
session, tool, resource or rule it reads the whole log from --from on, and only a reader of all tenants gets a proof. \
Exit code 4: the result is incomplete.

Examples:
  proofline log calls --verdict deny --from 24h --tenant acme
  proofline log calls --verdict held --by-risk --from 30d --tenant acme
  proofline log calls --person 00u1 --from yesterday --to today --tenant acme
  proofline log calls --resource 'postgres://prod/*' --tenant acme --format csv > calls.csv")]
pub(crate) struct CallsArguments {
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(super) tenant: String,
    /// Person that the calls were made for: SUBJECT, or "ISSUER SUBJECT"
    #[arg(long, help_heading = FILTERS)]
    pub(super) person: Option<String>,
    /// Agent that made them
    #[arg(long, value_name = "ID", help_heading = FILTERS)]
    pub(super) agent: Option<String>,
    /// Session, with those of its sub-agents
    #[arg(long, value_name = "ID", help_heading = FILTERS)]
    pub(super) session: Option<String>,
    /// With --session: leave out the calls of its sub-agents
    #[arg(long, requires = "session", help_heading = FILTERS)]
    pub(super) without_sub_agents: bool,
    /// Tool: NAME, or SERVER/NAME
    #[arg(long, help_heading = FILTERS)]
    pub(super) tool: Option<String>,
    /// Part of the outline, such as 'git push'
    #[arg(long, value_name = "TEXT", help_heading = FILTERS)]
    pub(super) outline: Option<String>,
    /// Resource, or its beginning followed by *
    #[arg(long, value_name = "URI", help_heading = FILTERS)]
    pub(super) resource: Option<String>,
    /// Rule that matched any report, whether it decided or only alerted
    #[arg(long, value_name = "ID", help_heading = FILTERS)]
    pub(super) rule: Option<String>,
    /// Verdict on any report; allow is a call that nobody stopped, held is require-approval or
    /// step-up, and unasked calls were reported afterwards
    #[arg(long, value_parser = verdict_names(), help_heading = FILTERS)]
    pub(super) verdict: Option<String>,
    /// How they ended
    #[arg(long, value_parser = CallOutcome::ALL.map(CallOutcome::name), help_heading = FILTERS)]
    pub(super) outcome: Option<String>,
    /// They happened at this time or later (RFC 3339, a date, yesterday, 24h)
    #[arg(long, value_name = "TIME", value_parser = unix_ns, help_heading = FILTERS)]
    pub(super) from: Option<u64>,
    /// They happened before this time
    #[arg(long, value_name = "TIME", value_parser = unix_ns, help_heading = FILTERS)]
    pub(super) to: Option<u64>,
    #[command(flatten)]
    pub(super) names: NameArguments,
    /// Show only this many of the newest [default: 100 in a table, else all]
    #[arg(long, value_name = "N")]
    pub(super) limit: Option<usize>,
    /// Count the calls that the limit leaves out too, which reads all of them
    #[arg(long)]
    pub(super) count: bool,
    /// Group the held calls by their risks, with the command that makes an exception for each
    #[arg(long, conflicts_with_all = ["format", "limit"])]
    pub(super) by_risk: bool,
    /// Print CSV
    #[arg(long, value_parser = ["csv"])]
    pub(super) format: Option<String>,
    /// Reason for the query: recorded in the log with your identity
    #[arg(long = "reason", value_name = "TEXT", default_value = "")]
    pub(super) purpose: String,
}

pub(super) async fn run(
    arguments: CallsArguments,
    connection: &Connection,
    format: OutputFormat,
) -> Result<CommandOutput> {
    let is_table =
        matches!(format, OutputFormat::Table) && arguments.format.is_none() && !arguments.by_risk;
    let filter = arguments.filter(connection).await?;
    let query = CallQuery {
        tenant: &arguments.tenant,
        filter: &filter,
        limit: match arguments.limit.or(is_table.then_some(TABLE_ROWS)) {
            None => RowLimit::All,
            Some(limit) if arguments.count => RowLimit::NewestWithTotal(limit),
            Some(limit) => RowLimit::Newest(limit),
        },
        purpose: &arguments.purpose,
        connection,
    };
    let counter = progress::counter("entries");
    let table = query.run(|| counter.inc(1)).await;
    counter.finish_and_clear();

    let mut table = table?;
    let exit = match &table.summary {
        Some(summary) => query_result::exit_of(summary.completeness()),
        None if table.unserved_logs.is_empty() => Exit::Done,
        None => Exit::Undecided,
    };

    let mut notes = notes(&table);
    if arguments.resource.is_some() || arguments.rule.is_some() {
        notes.push(
            "`proofline log query` also lists accesses and findings of other events".to_owned(),
        );
    }
    if table.total.is_some_and(|it| it.0 == 0) {
        suggestion::warn_of_unknown_tenant(&arguments.tenant, connection).await;
        for (kind, values) in &filter.keys {
            let starts = values
                .iter()
                .map(|it| lineage::key(&arguments.tenant, *kind, it));
            let query = lineage::Window::default().entries_of(starts.collect());
            notes.extend(suggestion::reason(&query, "", connection).await?);
        }
    }

    if arguments.by_risk {
        if !Feature::Exceptions.is_in(connection.apply_version().await?) {
            notes.push(
                "risks are named from apply version 6 on: run `proofline cluster upgrade`"
                    .to_owned(),
            );
        }
        table.by_risk = Some(table.calls.group_by_risk(&arguments.tenant)?);
    }

    if arguments.format.is_some() {
        print_piecewise(str::to_owned, |out| {
            out.write_all(CallRow::csv_heading().as_bytes())?;
            let mut rows = table.calls.iter();
            rows.try_for_each(|row| out.write_all(row.map_err(io::Error::other)?.csv().as_bytes()))
        })?;
        errln!("{}", notes.join("\n"));
        return Ok(CommandOutput::printed().with_exit(exit));
    }
    if let OutputFormat::Json = format {
        let print =
            |out: &mut dyn io::Write| Ok(serde_json::to_writer_pretty(out, &table.with_schema())?);
        print_piecewise(escape_json, print)?;
        return Ok(CommandOutput::printed().with_exit(exit));
    }

    let text = if let Some(groups) = &table.by_risk {
        groups_text(groups)
    } else {
        let rows = table.calls.page(0..table.calls.len())?;
        notes.extend(reasons(rows.iter(), connection).await);
        if let Some(CallRow { index, .. }) = rows.first() {
            notes.push(format!(
                "why:    proofline review action {index}\n\
                 prove:  proofline evidence prove --index {index} --out {index}.tlog-proof\n\
                 verify: proofline evidence verify {index}.tlog-proof"
            ));
        }
        whole_lines(HEADINGS, rows.iter().map(row))
    };
    Ok(CommandOutput::new(text, table)
        .with_note(notes.join("\n"))
        .with_exit(exit))
}

impl CallsArguments {
    async fn filter(&self, connection: &Connection) -> Result<CallFilter> {
        let mut filter = CallFilter {
            outline: self.outline.clone(),
            verdicts: self
                .verdict
                .as_deref()
                .map_or_else(Vec::new, CallFilter::verdicts_named),
            outcome: CallOutcome::ALL
                .into_iter()
                .find(|it| self.outcome.as_deref() == Some(it.name())),
            from_unix_ns: self.from,
            to_unix_ns: self.to,
            without_sub_agents: self.without_sub_agents,
            ..CallFilter::default()
        };

        for (kind, typed) in [
            (Dimension::Principal, &self.person),
            (Dimension::Agent, &self.agent),
            (Dimension::Session, &self.session),
            (Dimension::Tool, &self.tool),
            (Dimension::Resource, &self.resource),
            (Dimension::Rule, &self.rule),
        ] {
            if let Some(typed) = typed {
                let name = self
                    .names
                    .resolve(&self.tenant, kind, typed, connection)
                    .await?;
                filter.add(&self.tenant, &name, connection).await?;
            }
        }
        Ok(filter)
    }
}

fn verdict_names() -> PossibleValuesParser {
    PossibleValuesParser::new(
        CallVerdict::ALL
            .map(CallVerdict::name)
            .into_iter()
            .chain([CallFilter::HELD]),
    )
}

/// Says what the table rests on.
fn notes(table: &CallTable) -> Vec<String> {
    let listed = table.calls.len() as u64;
    let mut count = calls::count_in_words(
        table.total.map_or(listed, |it| it.0),
        table.possible_repeats.0,
    );
    if let (None, Some(since)) = (table.total, table.listed_since_unix_ns) {
        count += &format!(" since {}", describe::time(since.0));
    }
    let mut notes = vec![match &table.summary {
        None => format!("{count}, NOT PROVEN: {}", calls::UNPROVEN),
        Some(it) if it.completeness() == lineage::Completeness::Complete => {
            format!("{count}, complete by proof")
        }
        Some(it) => format!("{count}, INCOMPLETE: {}", it.detail()),
    }];

    if let Some(summary) = &table.summary {
        notes.extend(summary.losses());
        notes.extend(
            summary
                .other_issuers
                .iter()
                .map(|it| format!("not included: the same subject as {it}")),
        );
    } else {
        notes.extend(calls::unserved_notice(&table.unserved_logs));
    }
    notes.extend(table.targets.iter().flat_map(|it| it.notes()));
    notes.extend(calls::late_notice(table.late));
    match table.total {
        Some(total) if total.0 == listed => (),
        total => notes.push(format!(
            "THERE ARE MORE: only the newest {listed} are listed; raise --limit{}",
            if total.is_none() {
                ", or add --count"
            } else {
                ""
            }
        )),
    }
    notes.iter().map(|note| escape(note)).collect()
}

/// Describes each deciding rule once.
async fn reasons(calls: impl Iterator<Item = &CallRow>, connection: &Connection) -> Vec<String> {
    let ids: BTreeSet<_> = calls
        .flat_map(|call| &call.reports)
        .flat_map(|it| &it.deciding_rules)
        .collect();
    if ids.is_empty() {
        return Vec::new();
    }

    let rules = RuleDescriptions::in_force(connection).await;
    let described = ids.into_iter().filter(|id| !rules.get(id).is_empty());
    described
        .map(|id| escape(&format!("{id}: {}", rules.get(id))))
        .collect()
}

fn groups_text(groups: &[RiskGroup]) -> String {
    let row = |group: &RiskGroup| {
        [
            group
                .risk
                .as_deref()
                .unwrap_or("(no exception can cover these)")
                .to_owned(),
            group.repository.as_deref().unwrap_or("-").to_owned(),
            group.held.to_string(),
            group.approved.to_string(),
            group.confirmed.to_string(),
            group.refused.to_string(),
        ]
    };
    let headings = [
        "RISK",
        "REPOSITORY",
        "HELD",
        "APPROVED",
        "CONFIRMED",
        "REFUSED",
    ];
    let table = whole_lines(headings, groups.iter().map(row));

    let commands = groups.iter().filter_map(|it| it.command.as_deref());
    commands.fold(table + "\n", |text, command| text + &escape(command) + "\n")
}

fn row(call: &CallRow) -> [String; 10] {
    let resource = match call.resources.as_slice() {
        [first, _, ..] => format!("{first} (+{})", call.resources.len() - 1),
        one => one.concat(),
    };
    let cells = [
        call.index.to_string(),
        describe::minute(call.happened_unix_ns.0),
        call.person.clone(),
        call.agent.clone(),
        call.state.to_string(),
        call.strictest()
            .map_or_else(String::new, |it| it.deciding_rules.join(" ")),
        match call.target {
            Some(seen) => format!("{} (target: {seen})", call.outcome.name()),
            None => call.outcome.name().to_owned(),
        },
        call.outline.clone(),
        resource,
        call.decision(),
    ];
    cells.map(|cell| {
        if cell.is_empty() {
            "-".to_owned()
        } else {
            cell
        }
    })
}
