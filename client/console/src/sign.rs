//! The signing form and its handler. The key is decrypted for one signature, with the passphrase
//! from that form.

mod passkey;

use proofline_views::approval::{PARTIAL_APPROVAL_LIFE, Signers};
use std::{sync::Mutex, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use maud::{Html, html};
use proofline_client::{Signatory, is_locked, read_key_with, sign_command};
use proofline_proto::v1::{self, command::Action};
use proofline_util::clock;
use proofline_verifier::{command_authority, decode_canonical};
use proofline_views::{
    Listing, approval,
    clock::{SECOND_NS, now_ns},
    command_file::{COMMAND_LIFETIME, CommandFile},
    command_names, describe,
    error::in_one_line,
};
use prost::Message as _;
use zeroize::Zeroizing;

use crate::{
    context::RequestContext,
    html::{self, Tone, sentence, text},
    options::{CommandOutcome, SignerKey},
    params::QueryParams,
    reader::{Flash, locked},
    shell::CommandLine,
};

/// The defaults of `--valid-for` and `--holds-for`.
const FILE_LIFE: Duration = Duration::from_hours(8);
pub(crate) const ANSWER_HOLDS_MINUTES: u64 = 30;
/// The causes of an incident, by their names on the command line.
pub(crate) const CAUSES: [(&str, v1::IncidentCause); 4] = [
    ("over-privilege", v1::IncidentCause::OverPrivilege),
    ("unsafe-tool-use", v1::IncidentCause::UnsafeToolUse),
    (
        "mis-scoped-deployment",
        v1::IncidentCause::MisScopedDeployment,
    ),
    ("compromise", v1::IncidentCause::Compromise),
];

/// The severities of an incident. The first is the default.
pub(crate) const SEVERITIES: [(&str, v1::Severity); 4] = [
    ("high", v1::Severity::High),
    ("critical", v1::Severity::Critical),
    ("medium", v1::Severity::Medium),
    ("low", v1::Severity::Low),
];

/// Serializes key decryption, which is memory-hard on purpose.
static OPENING: Mutex<()> = Mutex::new(());

fn signer(at: &RequestContext) -> Result<&SignerKey> {
    let signer = at.console.signer.as_ref().context(
        "the profile names no operator: start the console with --signer OPERATOR=KEYFILE",
    )?;
    let pem = Zeroizing::new(
        proofline_client::read_text(&signer.file)
            .with_context(|| format!("cannot read {}", signer.file.display()))?,
    );

    let lock = CommandLine::new("access keys lock").operand(signer.file.display());
    ensure!(
        is_locked(&pem),
        "your key has no passphrase, so every program of your account can sign with it. Give it \
         one with `{lock}`"
    );
    Ok(signer)
}

/// The form for a new command, or without `action` for the file of this page. It carries the
/// command that the page describes.
pub(crate) fn form(
    at: &RequestContext,
    action: Option<&Action>,
    extra: Html,
    button: &str,
) -> Html {
    let signer = if at.reader.person.is_some() {
        passkey::signing(at, action).map(|_| None)
    } else {
        signer(at).map(Some)
    };
    let signer = match signer {
        Ok(signer) => signer,
        Err(error) => {
            let problem = html! {
                strong { "This console cannot sign. " }
                (text(&sentence(&in_one_line(&error))))
            };
            return html! { (html::note(Tone::Open, problem)) };
        }
    };

    let subject = match action {
        Some(action) => {
            let command = v1::Command {
                action: Some(action.clone()),
            };
            QueryParams::single("command", hex::encode(command.encode_to_vec()))
        }
        None => QueryParams::single("flash", at.query.text("flash")),
    };

    html! {
        form.sign method="post" action="/sign" {
            (html::hidden(&subject.and("tenant", &at.tenant).and("back", at.part("page", 0))))
            @if let Some(action) = action {
                label {
                    @match action {
                        Action::OpenIncident(_) => "Title",
                        Action::AdvanceIncident(_) => "Note",
                        _ => "Reason"
                    }
                    ", recorded in the log"
                    input
                        name="reason"
                        required
                        maxlength="250"
                        autocomplete="off"
                        value=(at.flash.typed.text("reason"));
                }
            }
            @if let Some(signer) = signer {
                label {
                    span { "Passphrase of " (text(&signer.operator_id)) "'s key" }
                    input type="password" name="passphrase" required autocomplete="off";
                }
            }
            (extra)
            button.primary { (button) }
            @if signer.is_none() {
                p.muted { "The signing page shows the command again, and asks for your passkey." }
            }
        }
    }
}

/// Returns the link to the signing page for a form's command.
pub(crate) async fn passkey_link(at: &RequestContext) -> Result<String> {
    let action = action(&at.query, now_ns())?;
    let mut action = command_names::private_action(action, at.connection()).await?;
    let subject = at
        .reader
        .person
        .as_ref()
        .map_or("", |it| &it.own_calls.subject);
    name_approvers(at, &mut action, Signers::Passkey(subject)).await?;
    passkey::link(at, &action)
        .await
        .context("nothing was signed")
}

/// Submits the command that the signing page has sent back. Returns the page that shows the result.
pub(crate) async fn submit_returned(at: &RequestContext) -> Result<(String, Flash)> {
    let (signed, action) = passkey::returned(at)?;
    let signers = signed
        .signatures
        .iter()
        .map(|signature| signature.operator_id.clone())
        .collect();
    check_approvers(at, &action, signers).await?;
    send(at, signed, action).await
}

/// Completes an approval whose call needs a group.
async fn name_approvers(
    at: &RequestContext,
    action: &mut Action,
    signers: Signers<'_>,
) -> Result<()> {
    let Action::ResolveApproval(answer) = action else {
        return Ok(());
    };
    let found = approval::find(
        answer.intent_index,
        &answer.tenant_id,
        Listing::All,
        at.connection(),
    );
    if let Some(request) = found.await?.value {
        // As in `check_approvers`, the person may not list the operators.
        approval::name_approvers(answer, &request, signers, &at.console.connection).await?;
    }

    if answer.partial {
        answer.expires_unix_ns = now_ns() + PARTIAL_APPROVAL_LIFE.as_secs() * SECOND_NS;
    }
    Ok(())
}

async fn check_approvers(at: &RequestContext, action: &Action, signers: Vec<String>) -> Result<()> {
    if let Action::ResolveApproval(resolve) = action
        && resolve.verdict() == v1::Verdict::Allow
        && let Some(request) = approval::find(
            resolve.intent_index,
            &resolve.tenant_id,
            Listing::All,
            at.connection(),
        )
        .await?
        .value
    {
        // A person of one tenant may not list the operators. Only the verdict of this check reaches
        // them.
        approval::check_approvers(&request, &signers, &at.console.connection).await?;
    }
    Ok(())
}

/// Signs a form's command, and submits it if that was the last signature needed. Returns the page
/// that shows the result.
pub(crate) async fn submit(at: &RequestContext) -> Result<(String, Flash)> {
    let command = signed(at).await.context("nothing was signed")?;
    if !command.is_signed_by_enough() {
        return Ok((
            at.address("/command", &QueryParams::default()),
            Flash {
                file: Some(command.bytes()?.into()),
                ..Flash::default()
            },
        ));
    }

    let action = command.action().clone();
    send(at, command.into_signed(), action).await
}

async fn send(
    at: &RequestContext,
    signed: v1::SignedCommand,
    action: Action,
) -> Result<(String, Flash)> {
    let CommandOutcome {
        index,
        is_verified,
        message,
    } = at
        .console
        .operations
        .submit(at.connection().clone(), signed)
        .await?;

    let message = [in_words(&action).as_str()]
        .into_iter()
        .chain(message.lines())
        .map(sentence)
        .collect::<Vec<_>>()
        .join(" ");

    let next = match action {
        Action::Contain(command) if !command.incident_id.is_empty() => {
            at.link("/incident", "id", command.incident_id)
        }
        Action::Contain(_) => at.link("/incident", "entry", index),
        Action::Release(command) => at.link("/incident", "containment", command.containment_id),
        Action::OpenIncident(command) => at.link("/incident", "id", command.incident_id),
        Action::AdvanceIncident(command) => at.link("/incident", "id", command.incident_id),
        Action::SealSession(command) => at.link("/session", "id", command.session_id),
        Action::ResolveApproval(_) => at.address("/approvals", &QueryParams::default()),
        _ => at.address("/command", &QueryParams::default()),
    };

    let message = if is_verified {
        Ok(message)
    } else {
        Err(message)
    };
    let flash = Flash {
        message: Some(message),
        ..Flash::default()
    };
    Ok((next, flash))
}

/// Says what a command has done.
fn in_words(action: &Action) -> String {
    match action {
        Action::Contain(v1::Contain {
            target: Some(target),
            reason,
            ..
        }) => {
            format!(
                "contained {} {}: {reason}",
                html::words(target.kind()),
                target.id
            )
        }
        Action::ResolveApproval(answer) if answer.partial => format!(
            "approved the call of entry {}, which stays held until the others have: {}",
            answer.intent_index, answer.reason
        ),
        Action::ResolveApproval(answer) if answer.verdict() == v1::Verdict::Allow => format!(
            "approved the call of entry {}, if it is repeated within {ANSWER_HOLDS_MINUTES} minutes: {}",
            answer.intent_index, answer.reason
        ),
        Action::ResolveApproval(answer) => format!(
            "refused the call of entry {}: {}",
            answer.intent_index, answer.reason
        ),
        Action::AdvanceIncident(step) => {
            format!(
                "incident {} has reached the stage \"{}\"",
                step.incident_id,
                html::words(step.stage())
            )
        }
        other => describe::action_detail(other),
    }
}

async fn signed(at: &RequestContext) -> Result<CommandFile> {
    if at.query.get("flash").is_some() {
        let file = at
            .flash
            .file
            .as_ref()
            .context("the console no longer has the file: open it again")?;
        let mut command = CommandFile::parse(file)?;
        command.check_ledger(&at.connection().profile.origin)?;
        if !command.is_signed_by_enough() {
            command.sign(&signatory(at).await?)?;
        }
        return Ok(command);
    }

    let now = at.connection().ledger_time().await;
    let action = action(&at.query, clock::to_unix_ns(now))?;
    let mut action = command_names::private_action(action, at.connection()).await?;
    let signatory = signatory(at).await?;
    let signers = vec![signatory.operator_id.clone()];
    name_approvers(at, &mut action, Signers::Keys(&signers)).await?;
    check_approvers(at, &action, signers).await?;

    // A command that needs a second signature travels as a file, which takes longer.
    let (_, signatures_needed) = command_authority(&action);
    let life = if signatures_needed > 1 {
        FILE_LIFE
    } else {
        COMMAND_LIFETIME
    };

    let logs = at.connection().client.learn_logs().await?;
    let signed = sign_command(logs.newest_origin(), action, now + life, &[signatory])?;
    CommandFile::new(signed)
}

/// Completes a form's command with the user's input.
fn action(form: &QueryParams, now_unix_ns: u64) -> Result<Action> {
    let command: v1::Command = decode_canonical("Command", &hex::decode(form.needed("command")?)?)?;
    let reason = form.text("reason").trim().to_owned();
    ensure!(!reason.is_empty(), "give a reason");

    Ok(match command.action {
        Some(Action::Contain(command)) => Action::Contain(v1::Contain { reason, ..command }),
        Some(Action::Release(command)) => Action::Release(v1::Release { reason, ..command }),
        Some(Action::SealSession(command)) => {
            Action::SealSession(v1::SealSession { reason, ..command })
        }
        Some(Action::OpenIncident(command)) => Action::OpenIncident(v1::OpenIncident {
            title: reason,
            severity: form
                .choice("severity", &SEVERITIES)?
                .map_or(command.severity, Into::into),
            ..command
        }),
        Some(Action::AdvanceIncident(command)) => {
            let cause = form.choice("cause", &CAUSES)?.unwrap_or_default().into();
            Action::AdvanceIncident(v1::AdvanceIncident {
                note: reason,
                cause,
                containment_ids: Vec::from_iter(form.number("containment")?),
                ..command
            })
        }
        Some(Action::ResolveApproval(command)) => {
            let verdict = match form.text("verdict") {
                "approve" => v1::Verdict::Allow,
                "deny" => v1::Verdict::Deny,
                _ => bail!("choose whether to approve or to deny"),
            };
            let expires_unix_ns = now_unix_ns + ANSWER_HOLDS_MINUTES * 60 * SECOND_NS;
            Action::ResolveApproval(v1::ResolveApproval {
                reason,
                verdict: verdict.into(),
                expires_unix_ns,
                ..command
            })
        }
        _ => bail!("the console makes no such command"),
    })
}

async fn signatory(at: &RequestContext) -> Result<Signatory> {
    let signer = signer(at)?.clone();
    let passphrase = Zeroizing::new(at.query.needed("passphrase")?.to_owned());

    let opening = tokio::task::spawn_blocking(move || {
        let _alone = locked(&OPENING);
        Ok(Signatory {
            key: read_key_with(&signer.file, || Ok(passphrase))?,
            operator_id: signer.operator_id,
        })
    });
    opening.await?
}
