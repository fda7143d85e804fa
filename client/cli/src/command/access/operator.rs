//! `proofline access operator`

mod passkey_commands;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand, ValueEnum};
use itertools::Itertools as _;
use proofline_proto::v1::{self, command::Action};
use proofline_views::{self as views, Connection, enrolment};

use crate::{
    arguments::{PublicKeyArguments, SigningArguments},
    command::signing::submit,
    exit::UsageError,
    output::{CommandOutput, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum OperatorCommand {
    /// Register an operator's signing key, replace the key and its roles, or enrol a passkey
    #[command(
        after_help = "Examples:\n  proofline access operator register carol --public-key 3d40... --role registrar \
        --signer alice=alice.key.pem --signer bob=bob.key.pem
  proofline access operator register erin --public-key 91aa... --group finance --person erin@example.com \\
    --tenant acme --sign-to erin.command
  proofline access operator register dana --passkey passkey:CgRk... --fingerprint 91c2-07fe-5b3a-d418-6e0c-22a9 \\
    --page https://sign.example.com --tenant acme --person dana@example.com --sign-to dana.command",
        mut_group("PublicKeyArguments", |group| group.arg("passkey"))
    )]
    Register {
        /// Operator id
        id: String,
        #[command(flatten)]
        public_key: PublicKeyArguments,
        /// Role of the signing key, which decides what it may sign, repeatable
        #[arg(
            long = "role",
            value_enum,
            required_unless_present_any = ["passkey", "groups"],
            conflicts_with = "passkey"
        )]
        roles: Vec<OperatorRoleName>,
        /// Group for which this person approves the calls whose rules name it, repeatable. It gives no
        /// other right
        #[arg(
            long = "group",
            value_name = "GROUP",
            requires = "subject",
            conflicts_with = "confirm_only"
        )]
        groups: Vec<String>,
        #[command(flatten)]
        passkey: PasskeyArguments,
        /// This person's subject in events, or their e-mail address; operators cannot approve their
        /// own requests
        #[arg(long = "person", default_value = "")]
        subject: String,
        /// Tenant whose key gives the pseudonym of an address. With --passkey: a tenant that it may
        /// sign for, repeatable
        #[arg(long = "tenant", env = "PROOFLINE_TENANT", value_name = "TENANT")]
        tenants: Vec<String>,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Revoke an operator's signing key and all their passkeys, or one passkey
    #[command(after_help = "Example:\n  \
                      proofline access operator revoke carol --reason left --signer alice=a.pem \
                      --signer bob=b.pem")]
    Revoke {
        /// Operator id
        id: String,
        /// Revoke only the passkey with this fingerprint, as in `proofline access operator list`
        #[arg(long, value_name = "FINGERPRINT")]
        passkey: Option<String>,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// List the operators with the roles of their signing keys, and their passkeys
    #[command(after_help = "Example:\n  proofline access operator list")]
    List,
}

#[derive(Debug, Args)]
pub(crate) struct PasskeyArguments {
    /// Enrolment that the signing page printed. A passkey answers approvals, contains, and handles
    /// incidents
    #[arg(long, value_name = "TEXT", requires_all = ["fingerprint", "page", "tenants"])]
    passkey: Option<String>,
    /// Fingerprint of the passkey, as the person reads it to you from their own screen
    #[arg(long, requires = "passkey")]
    fingerprint: Option<String>,
    /// Address of your signing page; a passkey that was made on another host is refused
    #[arg(long, value_name = "URL", requires = "passkey")]
    page: Option<String>,
    /// Let the passkey only confirm calls that agents make for this person, where the rules allow
    /// that
    #[arg(long, requires = "passkey")]
    confirm_only: bool,
    /// Let a passkey with --group also answer other approvals, contain, and handle incidents
    #[arg(long, requires_all = ["passkey", "groups"])]
    responder: bool,
}

impl PasskeyArguments {
    /// Returns the passkey, if one is given, once it is known to be this person's and of the right
    /// page.
    fn checked(self, operator_id: &str) -> Result<Option<v1::Passkey>> {
        let (Some(text), Some(fingerprint), Some(page)) =
            (self.passkey, self.fingerprint, self.page)
        else {
            return Ok(None);
        };

        let (named, passkey) = enrolment::parse(&text)?;
        ensure!(
            named == operator_id,
            "this passkey was made for operator {named:?}, not {operator_id:?}"
        );
        ensure!(
            page.strip_prefix(&passkey.page_origin)
                .is_some_and(|path| path.is_empty() || path.starts_with('/')),
            "this passkey was made on {:?}, not on {page}: the host of that page could sign \
             with it",
            passkey.page_origin
        );
        ensure!(
            enrolment::has_fingerprint(&passkey, &fingerprint),
            "the enrolment does not have the fingerprint {fingerprint}: it may have been replaced \
             on its way to you"
        );
        Ok(Some(passkey))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OperatorRoleName {
    Registrar,
    Responder,
}

impl From<OperatorRoleName> for v1::OperatorRole {
    fn from(name: OperatorRoleName) -> Self {
        match name {
            OperatorRoleName::Registrar => Self::Registrar,
            OperatorRoleName::Responder => Self::Responder,
        }
    }
}

pub(super) async fn run(
    command: OperatorCommand,
    connection: &Connection,
) -> Result<CommandOutput> {
    match command {
        OperatorCommand::Register {
            id,
            public_key,
            roles,
            groups,
            passkey,
            subject,
            tenants,
            signing,
        } => {
            let confirms_only = passkey.confirm_only || !(groups.is_empty() || passkey.responder);
            match passkey.checked(&id)? {
                Some(passkey) => {
                    ensure!(
                        !subject.is_empty(),
                        UsageError(
                            "a passkey needs --person, so that nobody approves their own agent's \
                             call"
                        )
                    );
                    ensure!(
                        tenants.iter().all(|tenant| tenant != "*"),
                        UsageError("a passkey is for named tenants, not for '*'")
                    );

                    let mut tenants =
                        views::command_names::passkey_subjects(&tenants, &subject, connection)
                            .await?;
                    for tenant in &mut tenants {
                        tenant.confirms_only = confirms_only;
                        tenant.groups.clone_from(&groups);
                    }
                    let registration = v1::RegisterPasskey {
                        operator_id: id,
                        passkey: Some(passkey),
                        tenants,
                        tenant_id: None,
                    };
                    passkey_commands::enrol(registration, signing, connection).await
                }
                None => {
                    ensure!(
                        tenants.len() <= 1,
                        UsageError("a signing key has one subject: give --tenant once")
                    );

                    let roles = roles
                        .into_iter()
                        .map(|name| v1::OperatorRole::from(name).into())
                        .collect();
                    let operator = v1::OperatorKey {
                        operator_id: id,
                        public_key: public_key.load()?,
                        roles,
                        subject,
                        groups,
                    };
                    let tenant = tenants.first().map(String::as_str);
                    let registration =
                        views::command_names::operator_registration(operator, tenant, connection)
                            .await?;
                    submit(Action::RegisterOperator(registration), &signing, connection).await
                }
            }
        }
        OperatorCommand::Revoke {
            id,
            passkey: None,
            reason,
            signing,
        } => {
            let revocation = v1::RevokeOperator {
                operator_id: id,
                reason,
            };
            submit(Action::RevokeOperator(revocation), &signing, connection).await
        }
        OperatorCommand::Revoke {
            id,
            passkey: Some(fingerprint),
            reason,
            signing,
        } => passkey_commands::revoke(&id, &fingerprint, &reason, signing, connection).await,
        OperatorCommand::List => list(connection).await,
    }
}

pub(crate) async fn list(connection: &Connection) -> Result<CommandOutput> {
    let list = views::registry::operators(connection).await?.value;
    let active = list
        .operators
        .iter()
        .filter(|summary| summary.revoked_at_index == 0)
        .filter_map(|summary| summary.operator.as_ref());
    let note = active.filter_map(clear_subject_warning).join("\n");

    let text = table(
        HEADINGS,
        list.operators.iter().flat_map(|operator| rows(operator)),
    );
    Ok(CommandOutput::new(text, list).with_note(note))
}

/// Warns of an operator whose subject is an address, which the ledger cannot match with the
/// pseudonym in events.
pub(crate) fn clear_subject_warning(operator: &v1::OperatorKey) -> Option<String> {
    proofline_client::has_address(&operator.subject).then(|| {
        format!(
            "warning: the log has the address of operator {} in clear, while events have its \
             pseudonym. So they cannot approve those calls, or before apply version 7 can approve \
             their own. Register them again with `proofline access operator register --person ADDRESS --tenant \
             TENANT`",
            proofline_verifier::escape(&operator.operator_id)
        )
    })
}

const HEADINGS: [&str; 5] = ["OPERATOR", "ROLES", "SUBJECT", "PUBLIC KEY", "STATE"];

/// Returns a row for the signing key, and one for each passkey.
fn rows(summary: &v1::OperatorSummary) -> Vec<[String; 5]> {
    let operator = summary.operator.clone().unwrap_or_default();
    let roles: Vec<_> = operator
        .roles()
        .map(|role| role.label().to_ascii_lowercase())
        .chain(operator.groups.iter().map(|it| format!("group:{it}")))
        .collect();
    let key: String = hex::encode(&operator.public_key).chars().take(16).collect();
    let state = match summary.revoked_at_index {
        0 => "registered".to_owned(),
        index => format!("revoked at {index}"),
    };

    let passkey_row = |registration: &v1::RegisterPasskey| {
        let tenants = enrolment::tenants(registration).join(" ");
        let subjects: BTreeSet<_> = registration
            .tenants
            .iter()
            .map(|tenant| tenant.subject.as_str())
            .collect();
        let subjects = Vec::from_iter(subjects).join(" ");
        let fingerprint = registration
            .passkey
            .as_ref()
            .map_or_else(|| "?".to_owned(), enrolment::fingerprint);
        let role = if registration
            .tenants
            .iter()
            .all(|tenant| tenant.confirms_only)
        {
            format!("confirms own calls in {tenants}")
        } else {
            format!("passkey for {tenants}")
        };
        let groups = BTreeSet::from_iter(registration.tenants.iter().flat_map(|it| &it.groups));
        [
            registration.operator_id.clone(),
            groups
                .iter()
                .fold(role, |text, it| format!("{text} group:{it}")),
            subjects,
            fingerprint,
            state.clone(),
        ]
    };

    let has_row = !key.is_empty() || summary.passkeys.is_empty();
    let key_row = has_row.then(|| {
        [
            operator.operator_id,
            roles.join(" "),
            operator.subject,
            key,
            state.clone(),
        ]
    });
    key_row
        .into_iter()
        .chain(summary.passkeys.iter().map(passkey_row))
        .collect()
}
