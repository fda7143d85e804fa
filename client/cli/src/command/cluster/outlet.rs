//! `proofline cluster outlet`

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use clap::{Args, Subcommand, ValueEnum};
use proofline_client::{Link, check_outlet, generate_key, generate_rsa_key, write_key, write_pem};
use proofline_ledger::Endpoint;
use proofline_proto::{
    feature::Feature,
    v1::{self, command::Action, outlet::Kind},
};
use proofline_views::{self as views, Connection, describe, report::admin::OutletKeyReport};

use crate::{
    arguments::{SeverityName, SigningArguments},
    command::signing::submit,
    exit::UsageError,
    output::{CommandOutput, facts, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum OutletCommand {
    /// Make a key file, to copy into the outlet keys directory of every node
    #[command(
        after_help = "Example:\n  proofline cluster outlet key outlets/ssf-2026.key.pem --kind rsa"
    )]
    Key {
        /// New file, named <KEY_ID>.key.pem, or <KEY_ID>.secret for a shared secret
        file: PathBuf,
        /// RSA (2048 bits) for RS256, Ed25519 for EdDSA and webhooks, or a shared secret for a
        /// webhook whose receiver checks only HMAC
        #[arg(long, value_enum)]
        kind: KeyKind,
    },
    /// Register an outlet, or replace it; takes two registrars
    #[command(subcommand)]
    Register(OutletRegistration),
    /// List outlets, with waiting messages and nodes that cannot send
    #[command(after_help = "Example:\n  proofline cluster outlet list --tenant acme")]
    List {
        /// Tenant, or '*' for all
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
    },
    /// List the deliveries of an outlet or of a containment
    #[command(after_help = "Example:\n  \
                      proofline cluster outlet deliveries idp --tenant acme\n  \
                      proofline cluster outlet deliveries --containment 7 --tenant acme")]
    Deliveries {
        /// Id of the outlet
        #[arg(
            required_unless_present = "containment",
            conflicts_with = "containment"
        )]
        outlet: Option<String>,
        /// Number of the containment
        #[arg(long, value_name = "ID")]
        containment: Option<u64>,
        /// Tenant, or '*' for all
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
    },
    /// Resume a paused outlet, or one that was disabled because its endpoint was gone
    #[command(after_help = "Example:\n  \
                      proofline cluster outlet resume idp --reason 'new token' --signer \
                      alice=alice.key.pem")]
    Resume(OutletChange),
    /// Send a Shared Signals verification event to test delivery
    #[command(after_help = "Example:\n  \
                      proofline cluster outlet verify idp --reason 'new receiver' --signer \
                      alice=alice.key.pem\n  \
                      proofline cluster outlet deliveries idp --tenant acme")]
    Verify {
        /// Id of the outlet
        id: String,
        /// Text that the receiver asked to get back, at most 256 bytes. A strict receiver refuses
        /// any other [default: none]
        #[arg(long)]
        state: Option<String>,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Remove an outlet and its waiting messages; takes two registrars
    #[command(after_help = "Example:\n  \
                      proofline cluster outlet remove idp --reason replaced --signer alice=a.pem \
                      --sign-to remove-idp.command")]
    Remove(OutletChange),
}

#[derive(Debug, Args)]
pub(crate) struct OutletChange {
    /// Id of the outlet
    id: String,
    /// Reason, recorded in the log
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    signing: SigningArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum KeyKind {
    Rsa,
    Ed25519,
    Secret,
}

#[derive(Debug, Subcommand)]
pub(crate) enum OutletRegistration {
    /// A push stream of Shared Signals: signed CAEP events
    #[command(
        after_help = "Example:\n  proofline cluster outlet register stream idp --tenant acme --issuer https://ledger.example --audience https://idp.example/ssf \\
    --endpoint https://idp.example/ssf/push --key-id ssf-2026 --bearer --signer alice=alice.key.pem --sign-to idp.command"
    )]
    Stream {
        #[command(flatten)]
        common: OutletArguments,
        /// `iss` of every token, as `issuer` in the configuration of the nodes
        #[arg(long, value_name = "URL")]
        issuer: String,
        /// `aud` of every token, as the receiver expects it
        #[arg(long)]
        audience: String,
        /// Signature algorithm of the tokens; the CAEP interoperability profile needs RS256
        #[arg(long, value_enum, default_value_t = AlgorithmName::Rs256)]
        algorithm: AlgorithmName,
        /// Subject of the tokens: the person (simple), or session, user, application and tenant
        /// (complex)
        #[arg(long, value_enum, default_value_t = SubjectName::Simple)]
        subject: SubjectName,
        /// Send the bearer token from the file <ID>.token on the node
        #[arg(long)]
        bearer: bool,
    },
    /// A webhook as Standard Webhooks defines it
    #[command(
        after_help = "Examples:\n  proofline cluster outlet register webhook on-call --tenant acme --endpoint https://pager.example/proofline --key-id hook-2026 \\
    --approvals --findings-from high --signer alice=alice.key.pem --sign-to on-call.command
  proofline cluster outlet register webhook gateway --tenant acme --endpoint https://gateway.example/proofline --key-id hook-2026 \\
    --escalations-only --signer alice=alice.key.pem --sign-to gateway.command"
    )]
    Webhook {
        #[command(flatten)]
        common: OutletArguments,
        /// Also send each new approval request, with the command that resolves it, and its answer
        #[arg(long, conflicts_with = "escalations_only")]
        approvals: bool,
        /// Also send findings of this severity or higher, once per rule and session
        #[arg(
            long,
            value_enum,
            value_name = "SEVERITY",
            conflicts_with = "escalations_only"
        )]
        findings_from: Option<SeverityName>,
    },
    /// A channel of Slack: a sentence and a link for each message
    #[command(
        after_help = "The address of an incoming webhook is a secret. Put it into the file <KEY_ID>.url in the outlet keys directory of \
    every node, and give only its scheme and host as --endpoint.

Example:\n  proofline cluster outlet register slack on-call --tenant acme --key-id on-call --console https://console.example.com \\
    --approvals --findings-from high --signer alice=alice.key.pem --sign-to on-call.command",
        mut_arg("endpoint", |argument| argument.required(false).default_value("https://hooks.slack.com").help("Scheme and host of the secret address")),
        mut_arg("key_id", |argument| argument.help("Secret address: the name of its file on the nodes, without .url"))
    )]
    Slack {
        #[command(flatten)]
        common: OutletArguments,
        /// Also send each new approval request, and its answer
        #[arg(long, conflicts_with = "escalations_only")]
        approvals: bool,
        /// Also send findings of this severity or higher, once per rule and session
        #[arg(
            long,
            value_enum,
            value_name = "SEVERITY",
            conflicts_with = "escalations_only"
        )]
        findings_from: Option<SeverityName>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct OutletArguments {
    /// Id of the outlet: a-z 0-9 . _ -
    id: String,
    /// Tenant, or '*' for all
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// https URL to which messages are posted. If it has a secret, end it with ... before that, and
    /// put the whole URL into the file <ID>.url on the nodes
    #[arg(long, value_name = "URL")]
    endpoint: String,
    /// Signing key: the name of its file on the nodes, without .key.pem or .secret
    #[arg(long)]
    key_id: String,
    /// Address of the shared console that links point to [default: each reader's personal console]
    #[arg(long, value_name = "URL")]
    console: Option<String>,
    /// Outlet that receives messages which are not acknowledged in time
    #[arg(
        long,
        value_name = "ID",
        requires = "escalate_after",
        default_value = "",
        hide_default_value = true
    )]
    escalate_to: String,
    /// Seconds until an unacknowledged message is escalated
    #[arg(
        long,
        value_name = "SECONDS",
        requires = "escalate_to",
        default_value_t = 0,
        hide_default_value = true
    )]
    escalate_after: u32,
    /// Send only messages that another outlet escalates
    #[arg(long)]
    escalations_only: bool,
    #[command(flatten)]
    signing: SigningArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum AlgorithmName {
    Rs256,
    Eddsa,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SubjectName {
    Simple,
    Complex,
}

impl OutletRegistration {
    /// Returns the outlet to register, and its signers.
    fn into_parts(self) -> Result<(v1::Outlet, SigningArguments)> {
        let format = if matches!(self, Self::Slack { .. }) {
            v1::WebhookFormat::Slack
        } else {
            v1::WebhookFormat::Unspecified
        };

        Ok(match self {
            Self::Webhook {
                common,
                approvals,
                findings_from,
            }
            | Self::Slack {
                common,
                approvals,
                findings_from,
            } => {
                // The ledger refuses it too, but by then the secret is on the disk of every node.
                ensure!(
                    format != v1::WebhookFormat::Slack
                        || Endpoint::parse(&common.endpoint)
                            .is_some_and(|endpoint| endpoint.path.is_empty()),
                    UsageError(
                        "give only the scheme and host as --endpoint: the whole address is a \
                         secret, for the file <KEY_ID>.url"
                    )
                );

                let webhook = v1::Webhook {
                    endpoint: common.endpoint.clone(),
                    key_id: common.key_id.clone(),
                    format: format.into(),
                };
                let (outlet, signing) = common.into_parts(Kind::Webhook(webhook));
                let findings_from = findings_from
                    .map_or(v1::Severity::Unspecified, Into::into)
                    .into();
                let outlet = v1::Outlet {
                    approvals,
                    findings_from,
                    ..outlet
                };
                (outlet, signing)
            }
            Self::Stream {
                common,
                issuer,
                audience,
                algorithm,
                subject,
                bearer,
            } => {
                let algorithm = match algorithm {
                    AlgorithmName::Rs256 => v1::SigningAlgorithm::Rs256,
                    AlgorithmName::Eddsa => v1::SigningAlgorithm::Eddsa,
                };
                let subject_form = match subject {
                    SubjectName::Simple => v1::SubjectForm::Simple,
                    SubjectName::Complex => v1::SubjectForm::Complex,
                };
                let authorization = if bearer {
                    v1::ReceiverAuthorization::BearerToken
                } else {
                    v1::ReceiverAuthorization::None
                };

                let stream = v1::SharedSignals {
                    issuer,
                    audience,
                    endpoint: common.endpoint.clone(),
                    algorithm: algorithm.into(),
                    key_id: common.key_id.clone(),
                    subject_form: subject_form.into(),
                    authorization: authorization.into(),
                };
                common.into_parts(Kind::SharedSignals(stream))
            }
        })
    }
}

impl OutletArguments {
    fn into_parts(self, kind: Kind) -> (v1::Outlet, SigningArguments) {
        let outlet = v1::Outlet {
            outlet_id: self.id,
            tenant_id: self.tenant,
            kind: Some(kind),
            escalate_to: self.escalate_to,
            escalate_after_s: self.escalate_after,
            escalations_only: self.escalations_only,
            console_url: self.console.unwrap_or_default(),
            ..v1::Outlet::default()
        };
        (outlet, self.signing)
    }
}

pub(super) async fn run(
    command: OutletCommand,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        OutletCommand::Key { file, kind } => key(&file, kind),
        OutletCommand::Register(registration) => {
            let (outlet, signing) = registration.into_parts()?;
            check_outlet(&outlet).map_err(UsageError)?;
            if let Some(Kind::SharedSignals(stream)) = &outlet.kind {
                errln!("warning: {}", stream_effect(stream.subject_form()));
            }

            let action = Action::RegisterOutlet(v1::RegisterOutlet {
                outlet: Some(outlet),
            });
            submit(action, &signing, &connect()?).await
        }
        OutletCommand::List { tenant } => list(&tenant, &connect()?).await,
        OutletCommand::Deliveries {
            outlet,
            containment,
            tenant,
        } => deliveries(&tenant, outlet.as_deref(), containment, &connect()?).await,
        OutletCommand::Resume(change) => {
            let action = Action::ResumeOutlet(v1::ResumeOutlet {
                outlet_id: change.id,
                reason: change.reason,
            });
            submit(action, &change.signing, &connect()?).await
        }
        OutletCommand::Verify {
            id,
            state,
            reason,
            signing,
        } => {
            let connection = connect()?;
            let state = match state {
                Some(state) => state,
                None => default_state(&connection).await?,
            };

            let action = Action::VerifyOutlet(v1::VerifyOutlet {
                outlet_id: id,
                state,
                reason,
            });
            submit(action, &signing, &connection).await
        }
        OutletCommand::Remove(change) => {
            let action = Action::RemoveOutlet(v1::RemoveOutlet {
                outlet_id: change.id,
                reason: change.reason,
            });
            submit(action, &change.signing, &connect()?).await
        }
    }
}

/// Says what a stream's receiver will do, which is more than its containments do.
fn stream_effect(form: v1::SubjectForm) -> &'static str {
    match form {
        v1::SubjectForm::Simple => {
            "each containment of a session, also one by a rule, signs its person out of all \
             applications at this identity provider. The stream cannot name an agent, an instance \
             or a tenant, so their containments are not sent"
        }
        v1::SubjectForm::Complex | v1::SubjectForm::Unspecified => {
            "a receiver that does not know agents' sessions signs the person out of all \
             applications, at each containment of a session. The stream cannot name a person for \
             the containment of an agent, an instance or a tenant"
        }
    }
}

/// Returns an empty state, as the framework specifies. Apply version 1 requires one, and gets a
/// random one.
async fn default_state(connection: &Connection) -> Result<String> {
    let call = |link: Link| async move {
        link.browse_api()
            .get_own_roles(v1::GetOwnRolesRequest {})
            .await
    };
    if connection
        .with_short_timeout()
        .client
        .call(call)
        .await
        .is_ok_and(|own| Feature::SharedSignalsStreams.is_in(own.apply_version))
    {
        return Ok(String::new());
    }

    errln!(
        "note: no node confirms apply version 2, so the event gets a random state, which a strict \
         receiver refuses"
    );
    let mut state = [0; 16];
    getrandom::fill(&mut state)?;
    Ok(hex::encode(state))
}

fn key(file: &Path, kind: KeyKind) -> Result<CommandOutput> {
    let suffix = if kind == KeyKind::Secret {
        ".secret"
    } else {
        ".key.pem"
    };
    let id = file
        .file_name()
        .and_then(|name| name.to_str())
        .and_then(|name| name.strip_suffix(suffix));
    let id =
        id.with_context(|| format!("name the file <KEY_ID>{suffix}, so that the nodes find it"))?;

    let public_key = match kind {
        KeyKind::Rsa => {
            write_pem(file, &generate_rsa_key()?)?;
            // Receivers fetch the public key from the nodes.
            String::new()
        }
        KeyKind::Secret => {
            let mut secret = zeroize::Zeroizing::new([0; 32]);
            getrandom::fill(secret.as_mut_slice())?;
            write_pem(
                file,
                &zeroize::Zeroizing::new(format!(
                    "whsec_{}\n",
                    BASE64_STANDARD.encode(secret.as_slice())
                )),
            )?;
            errln!(
                "warning: anyone with this secret can forge messages. Give it to one receiver \
                 only, or use --kind ed25519"
            );
            String::new()
        }
        KeyKind::Ed25519 => {
            let key = generate_key()?;
            write_key(file, &key)?;
            format!(
                "whpk_{}",
                BASE64_STANDARD.encode(key.verifying_key().as_bytes())
            )
        }
    };

    let shown = file.display().to_string();
    let text = facts([
        ("file", shown.clone()),
        ("key id", id.to_owned()),
        ("public key", public_key.clone()),
    ]);
    let report = OutletKeyReport {
        file: shown,
        key_id: id.to_owned(),
        public_key,
    };
    Ok(CommandOutput::new(text, report))
}

async fn list(tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let list = views::outlet::list(tenant, connection).await?.value;
    let mut text = table(
        [
            "ID", "TENANT", "KIND", "ENDPOINT", "STATE", "WAITING", "LAST",
        ],
        list.outlets.iter().map(|outlet| views::outlet::row(outlet)),
    );

    for status in &list.outlets {
        let id = status
            .outlet
            .as_ref()
            .map_or("", |outlet| &outlet.outlet_id);
        for node in status.nodes.iter().filter(|node| !node.problem.is_empty()) {
            text += &proofline_verifier::escape(&format!(
                "{id}: node {}: {}",
                node.node_id, node.problem
            ));
            text.push('\n');
        }
        if status.dropped > 0 {
            text += &proofline_verifier::escape(&format!(
                "{id}: {} messages were dropped, because too many waited",
                status.dropped
            ));
            text.push('\n');
        }
        if status.not_addressable > 0 {
            text += &proofline_verifier::escape(&format!(
                "{id}: {} changes have no subject that this stream can name",
                status.not_addressable
            ));
            text.push('\n');
        }
    }
    Ok(CommandOutput::new(text, list))
}

async fn deliveries(
    tenant: &str,
    outlet: Option<&str>,
    containment: Option<u64>,
    connection: &Connection,
) -> Result<CommandOutput> {
    let list = views::outlet::deliveries(tenant, outlet, containment, connection)
        .await?
        .value;
    let headings = [
        "ENTRY", "OUTLET", "ABOUT", "RESULT", "STATUS", "ERROR", "ATTEMPTS", "AFTER",
    ];
    let mut text = table(
        headings,
        list.deliveries
            .iter()
            .map(|recorded| delivery_row(recorded)),
    );
    if !list.pending.is_empty() {
        text += "waiting\n";
        text += &table(
            ["ENTRY", "ABOUT", "SINCE", "JTI"],
            list.pending.iter().map(|pending| pending_row(pending)),
        );
    }
    Ok(CommandOutput::new(text, list))
}

fn delivery_row(recorded: &v1::RecordedDelivery) -> [String; 8] {
    let delivery = recorded.delivery.clone().unwrap_or_default();
    [
        recorded.index.to_string(),
        delivery.outlet_id.clone(),
        about(
            delivery.containment_id,
            recorded.of_event,
            delivery.entry_index,
        ),
        describe::delivery_result(delivery.result()),
        if delivery.http_status == 0 {
            "-".to_owned()
        } else {
            delivery.http_status.to_string()
        },
        delivery.error.clone(),
        delivery.attempts.to_string(),
        describe::delay(
            recorded
                .committed_unix_ns
                .saturating_sub(recorded.change_unix_ns),
        ),
    ]
}

fn pending_row(pending: &v1::PendingDelivery) -> [String; 4] {
    let kind = pending
        .signal
        .as_ref()
        .map(v1::Signal::kind)
        .unwrap_or_default();
    // The answer to a request has the same kind, and a later ordinal.
    let is_of_event = pending.ordinal == 0
        && matches!(
            kind,
            v1::SignalKind::ApprovalWaits | v1::SignalKind::Finding
        );
    let about = about(pending.containment_id, is_of_event, pending.entry_index);
    [
        pending.entry_index.to_string(),
        about,
        describe::time(pending.change_unix_ns),
        pending.jti.clone(),
    ]
}

/// Names a containment, or what else a message is about.
fn about(containment: u64, is_of_event: bool, entry: u64) -> String {
    match containment {
        0 if is_of_event => format!("event {entry}"),
        0 => format!("command {entry}"),
        containment => containment.to_string(),
    }
}
