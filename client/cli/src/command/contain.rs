//! `proofline contain`

mod continuing;
pub(crate) mod effect;
mod open_calls;
mod outlets;
mod release;
mod warnings;

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use proofline_client::{Link, Reason};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::escape;
use proofline_views::{
    self as views, Connection, Listing, Proto,
    containment::{Containment, ContainmentChange},
    describe,
    error::could_not_check,
    report::admin::{CommandResult, NewContainment},
};

use self::warnings::TargetNote;
use super::signing::{cover_older_spellings, refused_as, sign_and_submit};
use crate::{
    arguments::{NameArguments, OutputFormat, SigningArguments},
    exit::Exit,
    output::{CommandOutput, print_json, print_text, table},
};

/// Delay before a broken stream is reopened.
const RECONNECT_DELAY: Duration = Duration::from_millis(500);
/// The containment is in force, and its report must not wait long.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The target of a containment, and its action.
#[derive(Debug, Subcommand)]
pub(crate) enum StopCommand {
    /// Stop a session and every session below it, until you have looked into it
    #[command(after_help = "Example:\n  \
                      proofline contain suspend run-42 --tenant acme --reason 'reads the payroll' \
                      --signer rita=rita.key.pem")]
    Suspend(SessionArguments),
    /// Stop a session and every session below it, and report it to outlets as revoked
    #[command(after_help = "Example:\n  \
                      proofline contain revoke run-42 --tenant acme --reason 'incident 4711' \
                      --signer rita=rita.key.pem")]
    Revoke(SessionArguments),
    /// Stop every session that uses a credential, and say which ones continue
    #[command(after_help = "Example:\n  \
                      proofline contain credential tok-7 --tenant acme --reason leaked --signer \
                      rita=rita.key.pem")]
    Credential(TargetArguments),
    /// Stop an agent in all its sessions; for a product, every agent NAME~DIGEST
    #[command(after_help = "Example:\n  \
                      proofline contain agent billing-01 --tenant acme --reason 'prompt injected' \
                      --signer rita=rita.key.pem")]
    Agent(TargetArguments),
    /// Stop one running instance of an agent: AGENT_ID/INSTANCE_ID
    #[command(after_help = "Example:\n  \
                      proofline contain instance billing-01/pod-7f9c --tenant acme --reason 'host \
                      compromised' --signer rita=rita.key.pem")]
    Instance(TargetArguments),
    /// Stop every session that runs for a person or a workload, by its subject
    #[command(after_help = "Example:\n  \
                      proofline contain person 00u1 --issuer https://idp.acme.example --tenant acme \
                      --reason 'laptop stolen' --signer rita=rita.key.pem")]
    Person {
        #[command(flatten)]
        names: NameArguments,
        #[command(flatten)]
        target: TargetArguments,
    },
    /// Stop every call to an MCP server
    #[command(after_help = "Example:\n  \
                      proofline contain server mcp-files --tenant acme --reason 'tools changed' \
                      --signer rita=rita.key.pem")]
    Server(TargetArguments),
    /// Kill switch: stop every agent of a tenant, or of all tenants
    #[command(after_help = "Example:\n  \
                      proofline contain halt --tenant '*' --reason 'incident 4711' --signer \
                      rita=rita.key.pem")]
    Halt {
        #[command(flatten)]
        why: ContainmentArguments,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SessionArguments {
    /// Also stop the credentials and agent instances that the session shows, in every session that
    /// uses them; not those that only the agent reported
    #[arg(long)]
    with_identities: bool,
    #[command(flatten)]
    target: TargetArguments,
}

#[derive(Debug, Args)]
pub(crate) struct TargetArguments {
    /// Id, as in events
    id: String,
    #[command(flatten)]
    why: ContainmentArguments,
}

/// Tenant, reason and signers of a containment.
#[derive(Debug, Args)]
pub(crate) struct ContainmentArguments {
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Reason, recorded in the log
    #[arg(long)]
    reason: String,
    /// Incident to link this to
    #[arg(long, value_name = "ID", default_value = "")]
    incident: String,
    #[command(flatten)]
    signing: SigningArguments,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ContainCommand {
    #[command(flatten)]
    Stop(StopCommand),
    /// List the containments in force
    #[command(after_help = "Example:\n  proofline contain list --tenant acme")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Also list released containments
        #[arg(long)]
        released: bool,
    },
    /// Follow every change of the containments as it is committed
    #[command(
        after_help = "Example:\n  proofline contain watch --tenant acme --from 0 --output json"
    )]
    Watch {
        /// Tenant, or '*' for all
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// First entry index
        #[arg(long, default_value_t = 0)]
        from: u64,
    },
    /// Show what a containment stopped, what ran despite it, and who was notified
    #[command(after_help = "Example:\n  proofline contain effect 7 --tenant acme")]
    Effect {
        /// Number of the containment
        id: u64,
        /// Tenant, or '*' for all
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
    },
    /// Release a containment; takes two responder keys
    #[command(after_help = "Example:\n  \
                      proofline contain release 7 --tenant acme --reason 'false alarm' --signer \
                      rita=rita.key.pem --signer sam=sam.key.pem")]
    Release {
        /// Number of the containment
        id: u64,
        /// Tenant that the containment must belong to, or '*' for any
        #[arg(long, env = "PROOFLINE_TENANT", default_value = "*")]
        tenant: String,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        /// Incident to link this to
        #[arg(long, value_name = "ID", default_value = "")]
        incident: String,
        /// Keep the hold that the containment placed, which defers erasures and expiry
        #[arg(long, conflicts_with = "with_hold")]
        keep_hold: bool,
        /// Release its hold even if that would stay, as after an incident. With --sign-to FILE, that
        /// command goes to FILE.hold
        #[arg(long)]
        with_hold: bool,
        #[command(flatten)]
        signing: SigningArguments,
    },
}

impl StopCommand {
    /// Returns the command to sign, and its signers.
    fn into_parts(self) -> (v1::Contain, SigningArguments) {
        use v1::{ContainmentAction as Do, TargetKind as Kind};

        let with_identities = matches!(&self, Self::Suspend(session) | Self::Revoke(session) if session.with_identities);
        let (kind, action, id, why) = match self {
            Self::Suspend(SessionArguments { target, .. }) => {
                (Kind::Session, Do::SuspendSession, target.id, target.why)
            }
            Self::Revoke(SessionArguments { target, .. }) => {
                (Kind::Session, Do::RevokeSession, target.id, target.why)
            }
            Self::Credential(target) => (
                Kind::Credential,
                Do::RevokeCredential,
                target.id,
                target.why,
            ),
            Self::Agent(target) => (Kind::Agent, Do::QuarantineAgent, target.id, target.why),
            Self::Instance(target) => (
                Kind::AgentInstance,
                Do::QuarantineAgent,
                target.id,
                target.why,
            ),
            Self::Person { target, .. } => (Kind::Person, Do::SuspendPerson, target.id, target.why),
            Self::Server(target) => (Kind::Server, Do::BlockServer, target.id, target.why),
            Self::Halt { why } => (Kind::Tenant, Do::HaltAgents, String::new(), why),
        };

        let target = Some(v1::Target {
            kind: kind.into(),
            tenant_id: why.tenant,
            id,
        });
        let contain = v1::Contain {
            target,
            action: action.into(),
            reason: why.reason,
            incident_id: why.incident,
            with_identities,
        };
        (contain, why.signing)
    }
}

async fn stop(mut command: StopCommand, connection: &Connection) -> Result<CommandOutput> {
    if let StopCommand::Person { names, target } = &mut command {
        let name = names.resolve(
            &target.why.tenant,
            v1::Dimension::Principal,
            &target.id,
            connection,
        );
        target.id = name.await?.into_key()?;
    }

    let (mut contain, signing) = command.into_parts();
    let with_identities = contain.with_identities;
    if let Some(typed) = contain.target.take() {
        let action = |target| {
            Action::Contain(v1::Contain {
                target: Some(target),
                ..contain.clone()
            })
        };
        if typed.kind() == v1::TargetKind::Person {
            let others =
                views::names::other_issuers(&typed.tenant_id, &[&typed.id], connection).await;
            for person in others {
                errln!(
                    "note: this does not cover the same subject as {}",
                    escape(&person.to_string())
                );
            }
        }
        contain.target = Some(cover_older_spellings(&typed, action, &signing, connection).await?);
    }
    let tenant = contain
        .target
        .as_ref()
        .map_or_else(String::new, |target| target.tenant_id.clone());

    let submission = match sign_and_submit(Action::Contain(contain.clone()), &signing, connection)
        .await
    {
        // Apply version 1 always contains a session with its identities.
        Err(error)
            if contain.with_identities && refused_as(&error) == Some(Reason::LaterApplyVersion) =>
        {
            let action = Action::Contain(v1::Contain {
                with_identities: false,
                ..contain
            });
            sign_and_submit(action, &signing, connection).await?
        }
        result => result?,
    };

    if submission.exit != Exit::Done {
        return Ok(submission.into());
    }
    let Some(&CommandResult {
        index,
        proven,
        checkpoint_size,
        ..
    }) = submission.committed()
    else {
        return Ok(submission.into());
    };

    // The containment is in force: optional lookups must not delay reporting it.
    let quick_connection = connection.with_short_timeout();

    // Show the number, which a release needs, and the targets.
    let listed = views::containment::list(&tenant, Listing::Active, &quick_connection)
        .await
        .inspect_err(|error| {
            errln!(
                "warning: {}",
                could_not_check("what the containment covers", error)
            )
        })
        .ok();
    let Some(began) = listed.and_then(|list| {
        list.value
            .containments
            .into_iter()
            .find(|containment| containment.cause_index == index.0)
    }) else {
        return Ok(submission.into());
    };

    let mut text = format!(
        "{}containment {} in force since entry {}, covers\n",
        submission.text, began.containment_id, began.cause_index
    );
    for target in &began.targets {
        text.push_str(&target_line(target));
    }

    let mut doubt = String::new();
    let mut uncovered_credentials = None;
    if let Some(first) = began.subject() {
        if first.kind() == v1::TargetKind::Session {
            text.push_str("and every session below it\n");
            text.push_str(&in_use(&began.in_use));
            if with_identities {
                let found =
                    warnings::uncovered_credentials(first, &began.targets, connection).await;
                if let Some(warning) = warnings::uncovered_credentials_warning(first, &found) {
                    errln!("{warning}");
                }
                uncovered_credentials = Some(found);
            }
            if began.incomplete {
                text.push_str(
                    "warning: the session has used more credentials or instances than the ledger \
                     keeps, so some are left out. `proofline lineage --session ID --direction up` \
                     has all credentials\n",
                );
            }
        }
        let (target, incident) = tokio::join!(
            warnings::unknown_target_warning(first, &quick_connection),
            warnings::unknown_incident_warning(&began.incident_id, &tenant, &quick_connection)
        );
        let unchecked =
            |question, error| Some(format!("warning: {}\n", could_not_check(question, &error)));
        text.extend(match target {
            Ok(Some(TargetNote::Coverage(line))) => Some(line.to_owned()),
            Ok(Some(TargetNote::Doubt(line))) => {
                doubt = line;
                None
            }
            Ok(None) => None,
            Err(error) => unchecked("whether this id stops what you mean", error),
        });
        text.extend(
            incident.unwrap_or_else(|error| unchecked("whether the incident exists", error)),
        );
    }

    let continuing = continuing::find(&began, LOOKUP_TIMEOUT, connection).await;
    let (open, open_calls) =
        open_calls::describe(began.containment_id, &tenant, &quick_connection).await;

    // Messages have had no time to be delivered, but some never will be.
    let is_final = |state| state == views::containment::NotificationState::CannotNameTarget;
    let (unreached, outlets) =
        outlets::describe(&began, &tenant, is_final, &quick_connection).await;

    let report = NewContainment {
        outlets,
        target_warning: (!doubt.is_empty()).then(|| doubt.trim_end().to_owned()),
        open_calls,
        uncovered_credentials,
        containment: began,
        continuing_sessions: continuing.sessions,
        proven,
        checkpoint_size,
    };
    let text = format!("{doubt}{text}{unreached}{}{open}", continuing.text);
    Ok(CommandOutput::new(text, report).with_exit(continuing.exit))
}

pub(super) async fn run(
    command: ContainCommand,
    connection: &Connection,
    format: OutputFormat,
) -> Result<CommandOutput> {
    match command {
        ContainCommand::Stop(command) => stop(command, connection).await,
        ContainCommand::List { tenant, released } => list(&tenant, released, connection).await,
        ContainCommand::Watch { tenant, from } => watch(&tenant, from, connection, format).await,
        ContainCommand::Effect { id, tenant } => effect::run(id, &tenant, connection).await,
        ContainCommand::Release {
            id,
            tenant,
            reason,
            incident,
            keep_hold,
            with_hold,
            signing,
        } => {
            let release = v1::Release {
                containment_id: id,
                reason,
                incident_id: incident,
                ends_hold: !keep_hold
                    && !with_hold
                    && views::retention::takes_standing_orders(connection).await,
            };
            if with_hold {
                release::with_hold(release, &tenant, signing, connection).await
            } else {
                release::alone(release, &tenant, &signing, connection).await
            }
        }
    }
}

/// Lists the identities that the session used and that remain usable elsewhere.
fn in_use(identities: &[v1::IdentityInUse]) -> String {
    if identities.is_empty() {
        return String::new();
    }

    let mut text = "seen with it, and NOT contained\n".to_owned();
    for identity in identities {
        let target = identity
            .target
            .as_ref()
            .map_or_else(String::new, describe::target);
        let others = match identity.other_sessions {
            0 => "in no other session".to_owned(),
            1 => "in 1 other session".to_owned(),
            number => format!("in {number} other sessions"),
        };
        text.push_str(&format!("  {}, {others}\n", escape(&target)));
    }
    text.push_str("--with-identities stops them, too, in every session\n");
    text
}

fn target_line(target: &v1::Target) -> String {
    format!("  {}\n", escape(&describe::target(target)))
}

pub(super) async fn list(
    tenant: &str,
    released: bool,
    connection: &Connection,
) -> Result<CommandOutput> {
    // A node without a leader answers too, from what it had applied.
    let mut exit = Exit::Done;
    if let Err(error) = connection.with_short_timeout().client.all_published().await {
        exit = Exit::Undecided;
        errln!(
            "warning: {}",
            could_not_check("whether this list is current", &error.into())
        );
    }

    let list = views::containment::list(tenant, Listing::all_if(released), connection)
        .await?
        .value;
    if list.containments.is_empty() {
        super::suggestion::warn_of_unknown_tenant(tenant, connection).await;
    }

    let headings = [
        "ID", "ACTION", "TARGET", "TARGETS", "BEGAN", "BY", "REASON", "STATE",
    ];
    let text = table(headings, list.containments.iter().map(row));
    Ok(CommandOutput::new(text, list).with_exit(exit))
}

fn row(containment: &Containment) -> [String; 8] {
    let targets = containment.targets.len();
    [
        containment.containment_id.to_string(),
        describe::containment_action(containment.action()),
        containment
            .subject()
            .map_or_else(String::new, describe::target),
        if containment.incomplete {
            format!("{targets}, not all")
        } else {
            targets.to_string()
        },
        describe::minute(containment.began_unix_ns),
        containment.ordered_by(),
        containment.reason.clone(),
        containment.state_label(),
    ]
}

/// Streams changes, reconnecting when a node fails. No change is printed twice.
async fn watch(
    tenant: &str,
    from: u64,
    connection: &Connection,
    format: OutputFormat,
) -> Result<CommandOutput> {
    let mut next = from;
    loop {
        let call = |link: Link| {
            let request = v1::WatchContainmentRequest {
                tenant_id: tenant.to_owned(),
                from_index: next,
            };
            async move { link.control_api().watch_containment(request).await }
        };
        let mut changes = connection.client.call(call).await?;

        // A broken stream resumes where it ended, on any node that responds.
        loop {
            let response = match changes.message().await {
                Ok(Some(response)) => response,
                Ok(None) => break,
                Err(status) => {
                    errln!(
                        "the node stopped answering ({}); continuing from entry {next}",
                        status.message()
                    );
                    tokio::time::sleep(RECONNECT_DELAY).await;
                    break;
                }
            };

            next = response.next_index;
            let Some(change) = &response.containment else {
                continue;
            };
            match format {
                OutputFormat::Table => print_text(&format!(
                    "entry {}  {}",
                    response.index,
                    describe::containment(change)
                ))?,
                OutputFormat::Json => print_json(&ContainmentChange {
                    response: Proto(response),
                })?,
            }
        }
    }
}
