//! `proofline access list` and `remove`

use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Args;
use proofline_joining::{RootStore, passphrase};
use proofline_proto::v1::{self, command::Action};
use proofline_text::shell::quote;
use proofline_verifier::escape;
use proofline_views::{
    Connection,
    access::{self, Holder, Removal},
    describe, enrolment,
};

use crate::{
    arguments::SigningArguments,
    command::signing::{signatories_for, submit_for},
    exit::Exit,
    output::{CommandOutput, table},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Roles and collector registrations end at once. A signing key and passkeys take two registrars: unless you give --signer twice, their revocation is \
written to a file for the second one.

Example:
  proofline access remove bob --reason left --roots roots")]
pub(crate) struct RemoveArguments {
    /// Name or SPIFFE id, as in `proofline access list`
    name: String,
    /// Reason, recorded in the log
    #[arg(long)]
    reason: String,
    /// Directory of the root keys; without it, their keeper must run `proofline ca remove`
    #[arg(long, env = "PROOFLINE_ROOTS", value_name = "DIR")]
    roots: Option<PathBuf>,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn list(connection: &Connection) -> Result<CommandOutput> {
    let list = access::list(connection).await?.value;
    let row = |holder: &Holder| {
        let calls = holder
            .grants
            .iter()
            .map(|grant| format!("{} of {}", lower_case(grant.role()), grant.tenant_id));
        let signs = holder.operator.iter().flat_map(|key| {
            key.roles()
                .map(lower_case)
                .chain(key.groups.iter().map(|it| format!("group:{it}")))
        });
        let passkeys = holder
            .passkeys
            .iter()
            .map(|passkey| format!("passkey for {}", enrolment::tenants(passkey).join(" and ")));
        let appends = holder.collectors.iter().map(|collector| {
            format!(
                "events of {} as {}",
                collector.tenant_id, collector.collector_id
            )
        });
        let joined = |parts: Vec<String>| {
            if parts.is_empty() {
                "-".to_owned()
            } else {
                parts.join(", ")
            }
        };
        [
            holder.name.clone(),
            joined(calls.collect()),
            joined(signs.chain(passkeys).chain(appends).collect()),
        ]
    };

    Ok(CommandOutput::new(
        table(["NAME", "CALLS AS", "SIGNS"], list.holders.iter().map(row)),
        list,
    ))
}

fn lower_case(role: impl std::fmt::Debug) -> String {
    format!("{role:?}").to_lowercase()
}

pub(super) async fn remove(
    arguments: RemoveArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let RemoveArguments {
        name,
        reason,
        roots,
        signing,
    } = arguments;
    let roots = roots
        .map(|roots| RootStore::open(&roots, || Ok(passphrase("the roots")?.to_string())))
        .transpose()?;
    let (named, others): (Vec<_>, Vec<_>) = access::list(connection)
        .await?
        .value
        .holders
        .into_iter()
        .partition(|holder| holder.name == name || holder.spiffe_id == name);
    let holder = match named.as_slice() {
        [] => bail!(
            "nobody named {name:?} has access: see `proofline access list`. `proofline ca remove` \
             only stops renewals"
        ),
        [holder] => holder,
        several => {
            let ids: Vec<_> = several
                .iter()
                .map(|holder| holder.spiffe_id.as_str())
                .collect();
            bail!(
                "{} holders have this name: give one of {}",
                ids.len(),
                ids.join(", ")
            )
        }
    };
    ensure!(
        others.iter().any(Holder::is_administrator),
        "no other certificate may submit commands for all tenants: admit one first"
    );
    let by = signatories_for(v1::OperatorRole::Registrar, 2, &signing, connection)?;
    let is_own_key = |key: &&v1::OperatorKey| {
        by.iter()
            .any(|signer| signer.operator_id == key.operator_id)
    };
    ensure!(
        !holder.operator.as_deref().iter().any(is_own_key),
        "{name} cannot sign this: other registrars must"
    );
    let origin = connection
        .client
        .learn_logs()
        .await?
        .newest_origin()
        .to_owned();

    let mut removal = Removal {
        name: holder.name.clone(),
        done: Vec::new(),
        left: Vec::new(),
    };
    let mut exit = Exit::Done;
    let at_once = SigningArguments {
        sign_to: None,
        ..signing.clone()
    };
    let mut failure = None;
    for action in revocations(holder, &reason, by.len() > 1 && signing.sign_to.is_none()) {
        let words = describe::action_detail(&action);
        match submit_for(&origin, action, &by, &at_once, connection).await {
            Ok(submitted) if submitted.exit == Exit::Done => removal.done.push(words),
            Ok(submitted) => {
                err!("{}", submitted.text);
                exit = submitted.exit;
                removal
                    .left
                    .push(format!("check that this is in the log: {words}"));
            }
            Err(error) => {
                removal.left.push(words);
                failure = Some(error);
            }
        }
    }
    match &roots {
        _ if holder.spiffe_id.is_empty() => (),
        Some(roots) if roots.remove(&holder.spiffe_id)?.is_some() => removal
            .done
            .push(format!("stop renewing {}", holder.spiffe_id)),
        Some(_) => removal.left.push(format!(
            "these roots did not sign for {}: stop its renewal at its issuer",
            holder.spiffe_id
        )),
        None => removal.left.push(format!(
            "the keeper of the root keys runs: proofline ca remove {}",
            quote(&holder.spiffe_id)
        )),
    }
    let mut next = String::new();
    if let Some(key) = holder
        .operator
        .as_ref()
        .filter(|_| by.len() < 2 || signing.sign_to.is_some())
    {
        let file = signing
            .sign_to
            .clone()
            .unwrap_or_else(|| format!("remove-{}.command", holder.name.replace('/', "-")).into());
        let action = Action::RevokeOperator(v1::RevokeOperator {
            operator_id: key.operator_id.clone(),
            reason,
        });
        let registrars = others
            .iter()
            .filter_map(|summary| summary.operator.as_ref())
            .filter(|operator| {
                operator
                    .roles()
                    .any(|role| role == v1::OperatorRole::Registrar)
            });
        if registrars.count() < 2 {
            removal.left.push(describe::action_detail(&action));
            failure = Some(anyhow!(
                "two registrars must remain: admit another one, and repeat this command"
            ));
        } else {
            removal.left.push(format!(
                "a second registrar signs {}: {}",
                file.display(),
                describe::action_detail(&action)
            ));
            next = format!(
                "\nnext: proofline access command sign {} --submit\n",
                quote(&file.to_string_lossy())
            );
            let to_file = SigningArguments {
                sign_to: Some(file),
                ..signing
            };
            failure = submit_for(&origin, action, &by, &to_file, connection)
                .await
                .context("the signing key is not revoked")
                .err()
                .or(failure);
        }
    }
    let lines = removal
        .done
        .iter()
        .map(|step| ("done", step))
        .chain(removal.left.iter().map(|step| ("LEFT", step)));
    let text = lines
        .map(|(state, what)| format!("{state}  {}\n", escape(what)))
        .collect::<String>()
        + &next;
    let output = CommandOutput::new(text, removal).with_exit(exit);
    Ok(match failure {
        Some(error) => output.with_error(error),
        None => output,
    })
}

fn revocations(holder: &Holder, reason: &str, with_key: bool) -> Vec<Action> {
    let grants = holder.grants.iter().map(|grant| {
        Action::RevokeRole(v1::RevokeRole {
            grant: Some(grant.0.clone()),
        })
    });
    let collectors = holder
        .collectors
        .iter()
        .map(|collector| v1::RevokeCollector {
            collector_id: collector.collector_id.clone(),
            reason: reason.to_owned(),
        });
    let key = holder.operator.iter().filter(|_| with_key);
    let key = key.map(|operator| v1::RevokeOperator {
        operator_id: operator.operator_id.clone(),
        reason: reason.to_owned(),
    });

    grants
        .chain(collectors.map(Action::RevokeCollector))
        .chain(key.map(Action::RevokeOperator))
        .collect()
}
