//! `proofline incident`

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use itertools::Itertools as _;
use proofline_proto::v1::{self, command::Action};
use proofline_views::{
    self as views, Connection, Listing, describe,
    incident::Incident,
    lineage::{Window, WindowBound},
};

use super::{query_result, signing::submit, targets};
use crate::{
    arguments::{SeverityName, SigningArguments},
    output::{CommandOutput, not_proven, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum IncidentCommand {
    /// Open an incident and start its clock: 24 hours to contain and preserve, 72 to scope,
    /// classify and revoke
    #[command(after_help = "Example:\n  \
                      proofline incident open inc-7 --tenant acme --title 'payroll read at night' \
                      --severity high --signer rita=rita.key.pem")]
    Open {
        /// Id for the new incident, which `contain --incident` takes
        id: String,
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Title
        #[arg(long)]
        title: String,
        /// Severity
        #[arg(long, value_enum)]
        severity: SeverityName,
        /// Link an earlier containment, such as a rule's, repeatable
        #[arg(long, value_name = "ID")]
        containment: Vec<u64>,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Record that the incident has reached its next stage
    #[command(after_help = "Example:\n  \
                      proofline incident advance inc-7 classified --cause over-privilege --tenant \
                      acme --note 'token of the admin' --signer rita=rita.key.pem")]
    Advance(Box<AdvanceArguments>),
    /// Count what the contained sessions and agents reached: systems, resources, sessions, agents,
    /// credentials
    #[command(
        after_help = "Example:\n  proofline incident scope inc-7 --tenant acme --reason inc-7"
    )]
    Scope {
        /// Id of the incident
        id: String,
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Start at this entry index or time [default: the first entry of its subjects]
        #[arg(long, value_name = "INDEX|TIME")]
        from: Option<WindowBound>,
        /// Stop before this entry index or time [default: the release of its containments, or else
        /// now]
        #[arg(long, value_name = "INDEX|TIME")]
        to: Option<WindowBound>,
        /// Reason for the query: recorded in the log with your identity
        #[arg(long = "reason", value_name = "TEXT", default_value = "")]
        purpose: String,
    },
    /// List incidents with their stages and deadlines
    #[command(after_help = "Example:\n  proofline incident list --tenant acme")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Also list closed incidents
        #[arg(long)]
        closed: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct AdvanceArguments {
    /// Id of the incident
    id: String,
    /// Stage that the incident has reached
    #[arg(value_enum)]
    stage: StageName,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Cause of the incident, for the stage `classified`
    #[arg(long, value_enum)]
    cause: Option<CauseName>,
    /// What was done or found, recorded in the log
    #[arg(long, default_value = "")]
    note: String,
    /// Link a containment that began without the incident, repeatable
    #[arg(long, value_name = "ID")]
    containment: Vec<u64>,
    #[command(flatten)]
    signing: SigningArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StageName {
    Contained,
    Preserved,
    Scoped,
    Classified,
    CredentialsRevoked,
    PolicyRebuilt,
    Closed,
}

impl From<StageName> for v1::IncidentStage {
    fn from(name: StageName) -> Self {
        match name {
            StageName::Contained => Self::Contained,
            StageName::Preserved => Self::Preserved,
            StageName::Scoped => Self::Scoped,
            StageName::Classified => Self::Classified,
            StageName::CredentialsRevoked => Self::CredentialsRevoked,
            StageName::PolicyRebuilt => Self::PolicyRebuilt,
            StageName::Closed => Self::Closed,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum CauseName {
    OverPrivilege,
    UnsafeToolUse,
    MisScopedDeployment,
    Compromise,
}

impl From<CauseName> for v1::IncidentCause {
    fn from(name: CauseName) -> Self {
        match name {
            CauseName::OverPrivilege => Self::OverPrivilege,
            CauseName::UnsafeToolUse => Self::UnsafeToolUse,
            CauseName::MisScopedDeployment => Self::MisScopedDeployment,
            CauseName::Compromise => Self::Compromise,
        }
    }
}

pub(super) async fn run(
    command: IncidentCommand,
    connection: &Connection,
) -> Result<CommandOutput> {
    match command {
        IncidentCommand::Open {
            id,
            tenant,
            title,
            severity,
            containment,
            signing,
        } => {
            let severity = v1::Severity::from(severity).into();
            let open = v1::OpenIncident {
                tenant_id: tenant,
                incident_id: id,
                title,
                severity,
                containment_ids: containment,
            };
            submit(Action::OpenIncident(open), &signing, connection).await
        }
        IncidentCommand::Advance(arguments) => {
            let step = v1::AdvanceIncident {
                tenant_id: arguments.tenant,
                incident_id: arguments.id,
                stage: v1::IncidentStage::from(arguments.stage).into(),
                cause: arguments
                    .cause
                    .map_or(v1::IncidentCause::Unspecified, Into::into)
                    .into(),
                note: arguments.note,
                containment_ids: arguments.containment,
            };
            let action = Action::AdvanceIncident(step);
            submit(action, &arguments.signing, connection).await
        }
        IncidentCommand::Scope {
            id,
            tenant,
            from,
            to,
            purpose,
        } => {
            let window = Window { from, to, purpose };
            scope(&id, &tenant, &window, connection).await
        }
        IncidentCommand::List { tenant, closed } => list(&tenant, closed, connection).await,
    }
}

/// Counts the targets of the incident's containments and everything below them, like the blast
/// radius of one session.
async fn scope(
    id: &str,
    tenant: &str,
    window: &Window,
    connection: &Connection,
) -> Result<CommandOutput> {
    let scope = views::incident::scope(id, tenant, window, connection)
        .await?
        .value;

    let at_targets = scope
        .targets
        .as_ref()
        .map_or_else(String::new, targets::report);
    let text = format!(
        "period: {}\n{}{at_targets}{}",
        scope.period,
        query_result::blast_radius(&scope.radius),
        not_proven(&scope.not_proven)
    );
    if scope.has_halt {
        let note = "incomplete: the incident has halted the tenant, and these figures cover only its \
                    other containments. `proofline log calls` lists every call";
        let output = CommandOutput::new(text, scope).with_note(note.to_owned());
        return Ok(output.with_exit(crate::exit::Exit::Undecided));
    }

    let exit = query_result::exit_of(scope.radius.summary.completeness());
    Ok(CommandOutput::new(text, scope).with_exit(exit))
}

async fn list(tenant: &str, closed: bool, connection: &Connection) -> Result<CommandOutput> {
    let list = views::incident::list(tenant, Listing::all_if(closed), connection)
        .await?
        .value;
    let headings = [
        "INCIDENT",
        "TITLE",
        "SEVERITY",
        "OPENED",
        "REACHED",
        "NEXT",
        "DUE",
        "CONTAINMENTS",
        "MISSED",
    ];
    Ok(CommandOutput::new(
        table(headings, list.incidents.iter().map(row)),
        list,
    ))
}

fn row(incident: &Incident) -> [String; 9] {
    [
        incident.incident_id.clone(),
        incident.title.clone(),
        incident.severity().label().to_ascii_lowercase(),
        incident
            .opened()
            .map_or_else(String::new, |step| describe::time(step.at_unix_ns)),
        incident
            .stage()
            .map_or_else(String::new, describe::incident_stage),
        incident
            .next_stage()
            .map_or_else(String::new, describe::incident_stage),
        incident.deadline().map_or_else(String::new, describe::time),
        incident.containments.iter().join(" "),
        incident.missed_deadlines.join(" "),
    ]
}
