//! `proofline incident`

use anyhow::{Result, bail};
use clap::{Args, Subcommand, ValueEnum};
use proofline_client::{CallError, Link};
use proofline_proto::v1::{self, command::Action};
use serde_json::json;

use super::{contain, lineage, signing::submit};
use crate::{
    arguments::{DirectionName, KeyArguments, SeverityName, SigningArguments, WindowBound},
    connection::Connection,
    describe, form,
    output::{CommandOutput, table},
};

const PAGE_SIZE: u32 = 500;

#[derive(Debug, Subcommand)]
pub(crate) enum IncidentCommand {
    /// Open an incident and start its clock: 24 hours to contain and preserve, 72 to scope, classify and revoke
    #[command(
        after_help = "Example:\n  proofline incident open inc-7 --tenant acme --title 'payroll read at night' --severity high --signer rita=rita.key.pem"
    )]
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
    #[command(
        after_help = "Example:\n  proofline incident advance inc-7 classified --cause over-privilege --tenant acme --note 'token of the admin' --signer rita=rita.key.pem"
    )]
    Advance(Box<AdvanceArguments>),
    /// Count what the contained sessions and agents reached: systems, resources, sessions, agents, credentials
    #[command(after_help = "Example:\n  proofline incident scope inc-7 --tenant acme --purpose inc-7")]
    Scope {
        /// Id of the incident
        id: String,
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Stop before this entry index or time [default: the end of the log now; waits until that is provable]
        #[arg(long, value_name = "INDEX|TIME")]
        to: Option<WindowBound>,
        /// Purpose of the query: recorded in the log with your identity
        #[arg(long, value_name = "TEXT", default_value = "")]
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

pub(super) async fn run(command: IncidentCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        IncidentCommand::Open { id, tenant, title, severity, containment, signing } => {
            let severity = v1::Severity::from(severity).into();
            let open = v1::OpenIncident { tenant_id: tenant, incident_id: id, title, severity, containment_ids: containment };
            submit(Action::OpenIncident(open), &signing, connection).await
        }
        IncidentCommand::Advance(it) => {
            let AdvanceArguments { id, stage, tenant, cause, note, containment, signing } = *it;
            let step = v1::AdvanceIncident {
                tenant_id: tenant,
                incident_id: id,
                stage: v1::IncidentStage::from(stage).into(),
                cause: cause.map_or(v1::IncidentCause::Unspecified, Into::into).into(),
                note,
                containment_ids: containment,
            };
            submit(Action::AdvanceIncident(step), &signing, connection).await
        }
        IncidentCommand::Scope { id, tenant, to, purpose } => scope(&id, tenant, to, purpose, connection).await,
        IncidentCommand::List { tenant, closed } => list(&tenant, closed, connection).await,
    }
}

/// Counts the targets of the incident's containments and everything below them, like the blast radius of one session.
async fn scope(id: &str, tenant: String, to: Option<WindowBound>, purpose: String, connection: &Connection) -> Result<CommandOutput> {
    let incident = incidents(&tenant, true, connection).await?.into_iter().find(|it| it.incident_id == id);
    let taken_in = incident.map(|it| it.containments).unwrap_or_default();
    let known = contain::containments(&tenant, true, connection).await?;
    let keys = keys_of(tenant, known.into_iter().filter(|it| it.incident_id == id || taken_in.contains(&it.containment_id)));
    if [&keys.session, &keys.agent, &keys.credential, &keys.server].iter().all(|it| it.is_empty()) {
        bail!("incident {id:?} of this tenant has no containment of a session, agent, credential or server (`proofline contain list`)");
    }
    // A server has no downward edges: the sessions that used it are found upwards.
    let direction = if keys.server.is_empty() { DirectionName::Down } else { DirectionName::Both };
    let reached = lineage::reached_from(&keys, direction, to, purpose, "proofline.incident-scope/v1", connection).await?;
    Ok(reached.with_unproven(
        "which containments the incident has, which comes from the node. What is below them is proven as far as the summary says",
    ))
}

/// Returns the primary targets of containments. Their other targets were only seen with them, and lead to unrelated entries.
fn keys_of(tenant: String, containments: impl Iterator<Item = v1::ContainmentSummary>) -> KeyArguments {
    let mut keys = KeyArguments { tenant: Some(tenant), ..KeyArguments::default() };
    for target in containments.filter_map(|it| it.targets.into_iter().next()) {
        match target.kind() {
            v1::TargetKind::Session => keys.session.push(target.id),
            v1::TargetKind::Agent => keys.agent.push(target.id),
            v1::TargetKind::AgentInstance => keys.agent.extend(target.id.split('/').next().map(str::to_owned)),
            v1::TargetKind::Credential => keys.credential.push(target.id),
            v1::TargetKind::Server => keys.server.push(target.id),
            v1::TargetKind::Tenant | v1::TargetKind::Unspecified => (),
        }
    }
    for of in [&mut keys.session, &mut keys.agent, &mut keys.credential, &mut keys.server] {
        of.sort_unstable();
        of.dedup();
    }
    keys
}

async fn list(tenant: &str, closed: bool, connection: &Connection) -> Result<CommandOutput> {
    let found = incidents(tenant, closed, connection).await?;
    let json = found.iter().map(|it| form::to_json("IncidentSummary", it)).collect::<Result<Vec<_>, _>>()?;
    let headings = ["INCIDENT", "TITLE", "SEVERITY", "OPENED", "REACHED", "NEXT", "DUE", "CONTAINMENTS"];
    Ok(CommandOutput::new("proofline.incidents/v1", json!({ "incidents": json }), table(headings, found.into_iter().map(row))))
}

pub(super) async fn incidents(tenant: &str, closed: bool, connection: &Connection) -> Result<Vec<v1::IncidentSummary>, CallError> {
    let ask = |link: Link, after_incident_id| {
        let request = v1::ListIncidentsRequest { tenant_id: tenant.to_owned(), closed, after_incident_id, page_size: PAGE_SIZE };
        async move { link.control_api().list_incidents(request).await }
    };
    connection.all_pages(ask, |page| (page.incidents, page.next_after)).await
}

fn row(incident: v1::IncidentSummary) -> [String; 8] {
    let opened = incident.steps.first().map_or_else(String::new, |step| describe::time(step.at_unix_ns));
    let reached = incident.steps.last().map_or_else(String::new, |step| describe::incident_stage(step.stage()));
    let next = if incident.next() == v1::IncidentStage::Unspecified { String::new() } else { describe::incident_stage(incident.next()) };
    let due = if incident.next_due_unix_ns == 0 { String::new() } else { describe::time(incident.next_due_unix_ns) };
    let severity = incident.severity().as_str_name().trim_start_matches("SEVERITY_").to_ascii_lowercase();
    let containments: Vec<_> = incident.containments.iter().map(ToString::to_string).collect();
    [incident.incident_id, incident.title, severity, opened, reached, next, due, containments.join(" ")]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contained_session_is_asked_about_without_those_who_share_its_identities() {
        let target = |kind: v1::TargetKind, id: &str| v1::Target { kind: kind.into(), tenant_id: "acme".to_owned(), id: id.to_owned() };
        let over = |targets: &[v1::Target]| v1::ContainmentSummary { targets: targets.to_vec(), ..Default::default() };
        let (session, instance) = (target(v1::TargetKind::Session, "run-42"), target(v1::TargetKind::AgentInstance, "billing/pod-7"));
        let with_identities = over(&[session.clone(), instance.clone(), target(v1::TargetKind::Credential, "token")]);
        let keys = keys_of("acme".to_owned(), [with_identities, over(&[session])].into_iter());
        assert_eq!((keys.session, keys.agent, keys.credential), (vec!["run-42".to_owned()], Vec::new(), Vec::new()));
        assert_eq!(keys_of("acme".to_owned(), [over(&[instance])].into_iter()).agent, ["billing"]);
    }
}
