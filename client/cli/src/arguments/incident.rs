//! Arguments of incidents and holds.

use clap::{Args, Subcommand, ValueEnum};
use proofline_proto::v1::{self, command::Action};

use super::{Signing, WindowEnd};

#[derive(Debug, Subcommand)]
pub(crate) enum IncidentCommand {
    #[command(flatten)]
    Change(IncidentChange),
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
        to: Option<WindowEnd>,
        /// Why you ask: recorded in the log with your identity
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

// Operators sign these. A doc comment here would be the help of `incident`.
#[derive(Debug, Subcommand)]
pub(crate) enum IncidentChange {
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
        signing: Signing,
    },
    /// Record that the incident has reached its next stage
    #[command(
        after_help = "Example:\n  proofline incident advance inc-7 classified --cause over-privilege --tenant acme --note 'token of the admin' --signer rita=rita.key.pem"
    )]
    Advance(Box<AdvanceArguments>),
}

impl IncidentChange {
    /// Returns the command, and who signs it.
    pub(crate) fn into_parts(self) -> (Action, Signing) {
        match self {
            Self::Open { id, tenant, title, severity, containment, signing } => {
                let severity = v1::Severity::from(severity).into();
                let open = v1::OpenIncident { tenant_id: tenant, incident_id: id, title, severity, containment_ids: containment };
                (Action::OpenIncident(open), signing)
            }
            Self::Advance(it) => {
                let step = v1::AdvanceIncident {
                    tenant_id: it.tenant,
                    incident_id: it.id,
                    stage: v1::IncidentStage::from(it.stage).into(),
                    cause: it.cause.map_or(v1::IncidentCause::Unspecified, Into::into).into(),
                    note: it.note,
                    containment_ids: it.containment,
                };
                (Action::AdvanceIncident(step), it.signing)
            }
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct AdvanceArguments {
    /// Id of the incident
    pub(crate) id: String,
    /// Stage that the incident has reached
    #[arg(value_enum)]
    pub(crate) stage: StageName,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: String,
    /// Cause of the incident, for the stage `classified`
    #[arg(long, value_enum)]
    pub(crate) cause: Option<CauseName>,
    /// What was done or found, recorded in the log
    #[arg(long, default_value = "")]
    pub(crate) note: String,
    /// Link a containment that began without the incident, repeatable
    #[arg(long, value_name = "ID")]
    pub(crate) containment: Vec<u64>,
    #[command(flatten)]
    pub(crate) signing: Signing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SeverityName {
    Info,
    Low,
    Medium,
    High,
    Critical,
}

impl From<SeverityName> for v1::Severity {
    fn from(name: SeverityName) -> Self {
        match name {
            SeverityName::Info => Self::Info,
            SeverityName::Low => Self::Low,
            SeverityName::Medium => Self::Medium,
            SeverityName::High => Self::High,
            SeverityName::Critical => Self::Critical,
        }
    }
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

#[derive(Debug, Subcommand)]
pub(crate) enum HoldCommand {
    #[command(flatten)]
    Change(HoldChange),
    /// List the holds in force
    #[command(after_help = "Example:\n  proofline hold list --tenant acme")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Also list released holds
        #[arg(long)]
        released: bool,
    },
}

// As with incidents.
#[derive(Debug, Subcommand)]
pub(crate) enum HoldChange {
    /// Protect payloads from erasure; each containment does so by itself
    #[command(
        after_help = "Example:\n  proofline hold place session run-42 --tenant acme --matter 'case 12' --authority 'district court' --signer rita=rita.key.pem"
    )]
    Place(Box<HoldArguments>),
    /// Release a hold; takes two responders
    #[command(
        after_help = "Example:\n  proofline hold release 3 --reason 'case settled' --signer rita=rita.key.pem --signer sam=sam.key.pem"
    )]
    Release {
        /// Number of the hold
        id: u64,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: Signing,
    },
}

impl HoldChange {
    /// Returns the command, and who signs it.
    pub(crate) fn into_parts(self) -> (Action, Signing) {
        match self {
            Self::Place(it) => {
                let target = v1::Target { kind: v1::TargetKind::from(it.kind).into(), tenant_id: it.tenant, id: it.id };
                (Action::PlaceHold(v1::PlaceHold { target: Some(target), matter: it.matter, authority: it.authority }), it.signing)
            }
            Self::Release { id, reason, signing } => (Action::ReleaseHold(v1::ReleaseHold { hold_id: id, reason }), signing),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct HoldArguments {
    /// What to protect
    #[arg(value_enum)]
    pub(crate) kind: HeldKind,
    /// Id, as in events; omit it for a tenant
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) id: String,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: String,
    /// Case or matter that the hold is for
    #[arg(long)]
    pub(crate) matter: String,
    /// Court, authority or person that ordered the hold
    #[arg(long)]
    pub(crate) authority: String,
    #[command(flatten)]
    pub(crate) signing: Signing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum HeldKind {
    Session,
    Agent,
    Credential,
    Server,
    Tenant,
}

impl From<HeldKind> for v1::TargetKind {
    fn from(kind: HeldKind) -> Self {
        match kind {
            HeldKind::Session => Self::Session,
            HeldKind::Agent => Self::Agent,
            HeldKind::Credential => Self::Credential,
            HeldKind::Server => Self::Server,
            HeldKind::Tenant => Self::Tenant,
        }
    }
}
