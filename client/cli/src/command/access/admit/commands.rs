//! Admission to a running ledger: each request becomes commands that registrars sign.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{CallError, CommandError, IfExists, Reason, Signatory, sign_command};
use proofline_joining::{JoinRequest, RequestedIdentity};
use proofline_proto::v1::{self, command::Action};
use proofline_util::clock;
use proofline_verifier::{command_authority, decode_canonical};
use proofline_views::Connection;
use prost::Message as _;

use super::{
    AdmissionResult, AdmitArguments, Certifier, RequestFile, answer,
    new_log::{grants, operator},
    new_node::{self, NewNode},
    preflight::Registry,
    write_answer,
};
use crate::command::signing::{practice_signatories, send, signatories};

/// Long enough for the second registrar to sign.
const COMMAND_LIFETIME: Duration = Duration::from_secs(8 * 3_600);

pub(super) async fn admit(
    files: &mut [RequestFile],
    certifier: &Certifier,
    arguments: &AdmitArguments,
    connection: &Connection,
) -> Result<Vec<AdmissionResult>> {
    let logs = connection.client.learn_logs().await?;

    let nodes = files
        .iter()
        .filter(|file| matches!(file.request.wants, RequestedIdentity::Node { .. }))
        .count();
    ensure!(
        nodes <= 1,
        "admit one node at a time: each must catch up before the next one joins. Leave out the \
         requests that are admitted already"
    );
    let replacement = if nodes == 0 {
        None
    } else {
        Some(NewNode::plan(files, arguments, connection).await?)
    };

    let signatories = if arguments.signers.is_empty() && connection.is_development() {
        practice_signatories(v1::OperatorRole::Registrar, 2, connection)?
    } else {
        signatories(&arguments.signers, connection)?
    };
    let registry = Registry::read(connection).await?;

    let mut commands = Vec::new();
    for file in files.iter() {
        let mut actions = actions(file, replacement.as_ref());
        if arguments.rekey {
            // The requester may be the only other registrar, and cannot connect yet.
            actions.retain(|action| !registry.has_operator(action));
        }
        for action in &mut actions {
            registry.keep_groups(action);
            if let Action::RegisterCollector(v1::RegisterCollector {
                no_history: no_history @ true,
                collector_id,
                ..
            }) = action
                && connection.apply_version().await? < 3
            {
                *no_history = false;
                errln!(
                    "note: forbidding history to {collector_id:?} needs apply version 3: register \
                     it again after the upgrade"
                );
            }
            if let (
                Action::RegisterOperator(registration),
                RequestedIdentity::Person { tenant, .. },
            ) = (action, &file.request.wants)
                && let Some(operator) = registration.operator.take()
            {
                let id = operator.operator_id.clone();
                *registration = proofline_views::command_names::operator_registration(
                    operator,
                    Some(tenant),
                    connection,
                )
                .await
                .with_context(|| format!("the subject that {id} gave to `access join`"))?;
            }
        }

        actions
            .iter()
            .try_for_each(|action| registry.check_action(action))
            .with_context(|| file.path.display().to_string())?;

        let signed = sign(
            &file.request,
            actions,
            &signatories,
            logs.newest_origin(),
            connection.ledger_time().await,
        )?;
        signed
            .iter()
            .try_for_each(|(command, _)| registry.check_signers(command))?;
        commands.push(signed);
    }
    let (text, endpoints) = ledger_for_answers(connection).await?;

    certifier.record(files)?;
    let mut outcomes = Vec::new();
    for (file, signed) in files.iter_mut().zip(commands) {
        // The signatures so far travel to the next registrar in the request file.
        if signed
            .iter()
            .any(|(command, needed)| command.signatures.len() < *needed)
        {
            file.request.commands = signed
                .iter()
                .map(|(command, _)| hex::encode(command.encode_to_vec()))
                .collect();
            file.request.write(&file.path, IfExists::Replaced)?;
            outcomes.push(AdmissionResult::Pending {
                whom: "another registrar",
            });
            continue;
        }

        for (command, _) in signed {
            submit(command, connection)
                .await
                .with_context(|| file.path.display().to_string())?;
        }

        let mut answer = answer(file, &connection.profile.origin, &text, &endpoints)?;
        if let Some(replacement) = &replacement
            && matches!(file.request.wants, RequestedIdentity::Node { .. })
        {
            answer.place = Some(replacement.place());
        }
        outcomes.push(write_answer(file, &answer)?);
    }

    // Other requests may be admitted with the node's, or while it is still pending.
    let of_node = files
        .iter()
        .position(|file| matches!(file.request.wants, RequestedIdentity::Node { .. }))
        .and_then(|position| outcomes.get(position));
    if let Some(replacement) = &replacement
        && let Some(AdmissionResult::Admitted {
            answer,
            fingerprint,
        }) = of_node
    {
        new_node::wait(replacement, answer, fingerprint, connection).await?;
    }
    Ok(outcomes)
}

/// Returns the trust policy and the endpoints that requesters get: the profile's, with the changes
/// that were followed since.
async fn ledger_for_answers(connection: &Connection) -> Result<(String, Vec<String>)> {
    connection.client.learn_members().await;
    let endpoints = connection
        .client
        .current_links()
        .iter()
        .map(|link| link.endpoint().to_owned())
        .collect();

    // Without a checkpoint, the requester follows the changes itself.
    drop(connection.with_short_timeout().checked_checkpoint().await);
    let followed = connection.policy()?.encode();
    let path = &connection.profile.policy;
    if followed == connection.profile.load_policy()?.encode() {
        return Ok((
            proofline_client::read_text(path).with_context(|| path.display().to_string())?,
            endpoints,
        ));
    }
    Ok((followed, endpoints))
}

fn actions(file: &RequestFile, replacement: Option<&NewNode>) -> Vec<Action> {
    let grant = |grant| Action::GrantRole(v1::GrantRole { grant: Some(grant) });
    match &file.request.wants {
        RequestedIdentity::Person { .. } => {
            let operator = operator(file).map(|operator| {
                Action::RegisterOperator(v1::RegisterOperator {
                    operator: Some(operator),
                    ..Default::default()
                })
            });
            operator
                .into_iter()
                .chain(grants(file).into_iter().map(grant))
                .collect()
        }
        RequestedIdentity::Collector {
            tenant,
            agents,
            relay,
            ..
        } => {
            let registration = v1::RegisterCollector {
                collector_id: file.request.name.clone(),
                public_key: file.signing_key.clone(),
                spiffe_id: file.spiffe_id(),
                tenant_id: tenant.clone(),
                agents: agents.clone(),
                vantages: file
                    .vantages
                    .iter()
                    .map(|name| v1::Vantage::from(*name).into())
                    .collect(),
                no_history: *relay,
                ..Default::default()
            };

            // The role lets the collector watch containments.
            let role = v1::RoleGrant {
                spiffe_id: file.spiffe_id(),
                role: v1::Role::Collector.into(),
                tenant_id: tenant.clone(),
            };
            vec![Action::RegisterCollector(registration), grant(role)]
        }
        RequestedIdentity::Node { .. } => replacement
            .map(|node| node.actions(file))
            .unwrap_or_default(),
    }
}

/// Signs each action, or the command that another registrar signed for it. Returns each command
/// with the number of signatures that it needs.
fn sign(
    request: &JoinRequest,
    actions: Vec<Action>,
    signatories: &[Signatory],
    origin: &str,
    now: SystemTime,
) -> Result<Vec<(v1::SignedCommand, usize)>> {
    let earlier: Vec<v1::SignedCommand> = request
        .commands
        .iter()
        .map(|text| Ok(decode_canonical("SignedCommand", &hex::decode(text)?)?))
        .collect::<Result<_>>()?;

    let sign = |action: Action| {
        let needed = command_authority(&action).1;
        let bytes = v1::Command {
            action: Some(action.clone()),
        }
        .encode_to_vec();

        let known = earlier.iter().find(|signed| {
            signed.command == bytes
                && signed.expires_unix_ns > clock::to_unix_ns(now)
                && signed.origin == origin
        });
        let command = match known {
            Some(known) => {
                let mut command = known.clone();
                let has_signed = |signatory: &Signatory| {
                    known
                        .signatures
                        .iter()
                        .any(|signature| signature.operator_id == signatory.operator_id)
                };
                for signatory in signatories
                    .iter()
                    .filter(|signatory| !has_signed(signatory))
                {
                    signatory.sign(&mut command)?;
                }
                command
            }
            None => sign_command(origin, action, now + COMMAND_LIFETIME, signatories)?,
        };
        Ok((command, needed))
    };

    actions.into_iter().map(sign).collect()
}

/// Submits a command. Idempotent: one that an earlier attempt committed counts as success.
async fn submit(command: v1::SignedCommand, connection: &Connection) -> Result<()> {
    match send(command, connection).await {
        Ok(answer) => {
            err!("{}", answer.text);
            Ok(())
        }
        Err(error) if is_done(&error) => Ok(()),
        Err(error) => Err(error),
    }
}

fn is_done(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(CommandError::Call(CallError::Refused(refusal))) if refusal.reason == Reason::AlreadyDone)
}
