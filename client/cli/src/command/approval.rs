//! `proofline approval`

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use proofline_proto::v1::{self, command::Action};
use proofline_util::clock;
use proofline_verifier::escape;
use proofline_views::{
    self as views, Connection, Listing,
    approval::{Approval, ApprovalState, PARTIAL_APPROVAL_LIFE, Signers, StaleReason},
    describe,
};

use super::signing::{signer_ids, submit};
use crate::{
    arguments::SigningArguments,
    output::{CommandOutput, Length, content_block, facts, table, text_block},
};

/// Limit of calls per list whose arguments are read: each read adds a log entry.
pub(super) const READ_MAX: usize = 50;
/// How long an answer is valid by default.
const DEFAULT_LIFE: Duration = Duration::from_mins(30);
/// Characters of a call that a list shows.
const CALL_CHARACTERS: usize = 100;

#[derive(Debug, Subcommand)]
pub(crate) enum ApprovalCommand {
    /// List pending approval requests
    #[command(after_help = "Example:\n  proofline approval list --tenant acme")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Also list resolved requests
        #[arg(long)]
        answered: bool,
        /// Also list stale requests: imported calls, expired requests, finished calls
        #[arg(long)]
        all: bool,
    },
    /// Show one call with its arguments in clear text; the log records that you read them
    #[command(after_help = "Example:\n  proofline approval show 4711 --tenant acme")]
    Show {
        /// Number of the approval request, as in `approval list`
        intent: u64,
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
    },
    /// Approve this exact call; first shows which later calls that also allows
    #[command(after_help = "Examples:\n  \
                      proofline approval grant 4711 --tenant acme --reason 'called the customer' \
                      --signer rita=rita.key.pem\n  \
                      proofline approval grant 4712 --tenant acme --reason 'release day' --scope-hours 8")]
    Grant {
        #[command(flatten)]
        answer: ResolveArguments,
        /// Also approve this person's later calls with the same agent, tool, outline and targets,
        /// for this many hours, at most 720
        #[arg(long, value_name = "HOURS", value_parser = clap::value_parser!(u64).range(1..=720))]
        scope_hours: Option<u64>,
    },
    /// Deny this call
    #[command(after_help = "Example:\n  \
                      proofline approval deny 4711 --tenant acme --reason 'not ours' --signer \
                      rita=rita.key.pem")]
    Deny(ResolveArguments),
    /// Withdraw an approval that is unused or still covers later calls; the agent must then request
    /// it again
    #[command(after_help = "Example:\n  \
                      proofline approval withdraw 4711 --tenant acme --reason 'wrong customer' \
                      --signer rita=rita.key.pem")]
    Withdraw {
        /// Number of the approval request, as in `approval list --answered`
        intent: u64,
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ResolveArguments {
    /// Number of the approval request, as in `approval list`
    intent: u64,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Reason, recorded in the log
    #[arg(long)]
    reason: String,
    /// Minutes that the decision is valid, at most 1,440 [default: 30; 1,380 while the call needs
    /// further approvers]
    #[arg(long, value_name = "MINUTES", value_parser = clap::value_parser!(u64).range(1..=1440))]
    holds_for: Option<u64>,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn run(
    command: ApprovalCommand,
    connection: &Connection,
) -> Result<CommandOutput> {
    match command {
        ApprovalCommand::List {
            tenant,
            answered,
            all,
        } => list(&tenant, answered, all, connection).await,
        ApprovalCommand::Show { intent, tenant } => show(intent, &tenant, connection).await,
        ApprovalCommand::Grant {
            answer: arguments,
            scope_hours,
        } => {
            let scope = scope_hours.map(Duration::from_hours);
            answer(arguments, v1::Verdict::Allow, scope, connection).await
        }
        ApprovalCommand::Deny(arguments) => {
            answer(arguments, v1::Verdict::Deny, None, connection).await
        }
        ApprovalCommand::Withdraw {
            intent,
            tenant,
            reason,
            signing,
        } => {
            let granted = views::approval::find(intent, &tenant, Listing::All, connection)
                .await?
                .value;
            let granted = granted
                .with_context(|| format!("entry {intent} of tenant {tenant} was never approved"))?;

            let withdrawal = v1::WithdrawApproval {
                tenant_id: granted.tenant_id.clone(),
                session_id: granted.session_id.clone(),
                intent_index: granted.intent_index,
                action_digest: granted.action_digest.clone(),
                reason,
            };
            submit(Action::WithdrawApproval(withdrawal), &signing, connection).await
        }
    }
}

/// Lists approval requests. JSON has all unresolved ones, each with a `live` flag; the table has
/// only the live ones unless `all` is set.
async fn list(
    tenant: &str,
    answered: bool,
    all: bool,
    connection: &Connection,
) -> Result<CommandOutput> {
    let mut list = views::approval::list(tenant, Listing::all_if(answered), connection)
        .await?
        .value;

    let mut rows = Vec::new();
    let mut read = 0;
    let mut stale = Vec::new();
    for request in &mut list.approvals {
        if !all && let ApprovalState::Stale(reason) = request.state() {
            stale.push(reason);
        } else if request.verdict() == v1::Verdict::Unspecified && read < READ_MAX {
            read += 1;
            request.read_arguments(connection).await?;
            rows.push(row(request, request.call.truncated(CALL_CHARACTERS)));
        } else {
            let call = std::iter::once(request.call.tool.clone())
                .chain(request.answers())
                .collect::<Vec<_>>();
            rows.push(row(request, call.join("; ")));
        }
    }

    let headings = [
        "INTENT", "ASKED", "SESSION", "AGENT", "PERSON", "RULES", "STATE", "CALL",
    ];
    Ok(CommandOutput::new(table(headings, rows), list).with_note(left_out(&stale)))
}

/// Describes how many approval requests a list omits, and why.
fn left_out(stale: &[StaleReason]) -> String {
    let count = |wanted: StaleReason| stale.iter().filter(|reason| **reason == wanted).count();
    let imported = count(StaleReason::Imported);
    let expired = count(StaleReason::Expired);
    let reasons = [
        (
            imported,
            "happened more than a day before they were recorded",
        ),
        (expired, "expired without an answer"),
        (
            stale.len() - imported - expired,
            "finished without an answer",
        ),
    ];

    let reasons: Vec<_> = reasons
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, why)| format!("{count} {why}"))
        .collect();
    if reasons.is_empty() {
        String::new()
    } else {
        format!("not listed: {} (use --all)", reasons.join("; "))
    }
}

/// Looks up a request. For a repeated call, fails with the number of the request that waits.
async fn find(
    intent: u64,
    tenant: &str,
    listing: Listing,
    connection: &Connection,
) -> Result<Option<Approval>> {
    let found = views::approval::find(intent, tenant, listing, connection).await?;

    // The entry may not exist, or this profile may not read it.
    if found.value.is_none()
        && let Ok(Some(pending)) = views::approval::pending_for(intent, tenant, connection).await
    {
        anyhow::bail!("the call of entry {intent} waits as request {pending}: use that number");
    }
    Ok(found.value)
}

/// Shows one action as a whole.
async fn show(intent: u64, tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let request = find(intent, tenant, Listing::All, connection).await?;
    let mut request = request.with_context(|| {
        format!(
            "tenant {tenant} lists no approval request for entry {intent}: `proofline review \
             action {intent}` shows what the log has"
        )
    })?;

    request.read_arguments(connection).await?;
    request.read_targets(connection).await;
    request.read_prompt(connection).await?;
    request.read_scope(connection).await?;

    let names = [
        "intent", "asked", "session", "agent", "for", "rules", "state", "call",
    ];
    let answers = request
        .answers()
        .into_iter()
        .map(|answer| ("answer", answer));
    let resources = request.intent.iter().flat_map(|it| &it.resources);
    let fields = names
        .into_iter()
        .zip(row(&request, call_line(&request)))
        .chain(resources.map(|it| ("resource", it.uri.clone())))
        .chain(answers);
    let text = facts(Vec::from_iter(fields)) + &details(&request);
    Ok(CommandOutput::new(text, request))
}

/// A command line is left to [`details`], which shows it as it was typed.
fn call_line(request: &Approval) -> String {
    if request
        .call
        .shown
        .as_ref()
        .is_some_and(|shown| shown.is_command)
    {
        request.call.tool.clone()
    } else {
        request.call.to_string()
    }
}

/// Formats the command line, the prompt, the untrusted targets, the scope, and last of all a
/// warning if the arguments are incomplete.
fn details(request: &Approval) -> String {
    let command = request
        .call
        .shown
        .iter()
        .filter(|shown| shown.is_command)
        .map(|shown| text_block("command", shown, Length::Whole));
    let prompt = request
        .prompt
        .iter()
        .map(|prompt| content_block(prompt, Length::Excerpt));
    let scope = request.scope.iter().map(|scope| {
        scope
            .resources
            .iter()
            .fold(format!("{}\n", escape(&scope.to_string())), |text, uri| {
                text + "  " + &escape(uri) + "\n"
            })
    });
    let targets = request.untrusted_targets.iter().map(|target| {
        let excerpt: String = target
            .excerpt
            .iter()
            .map(|excerpt| format!("  │ {}\n", escape(excerpt)))
            .collect();
        format!(
            "UNTRUSTED TARGET: {}\n{excerpt}",
            escape(&target.to_string())
        )
    });

    let notices = request.intent.iter().flat_map(|it| it.approval_notices());
    let notices = notices.map(|(heading, notice)| format!("{heading}: {}\n", escape(&notice)));

    command
        .chain(prompt)
        .chain(targets)
        .chain(notices)
        .chain(scope)
        .chain(
            request
                .call
                .warning()
                .map(|warning| format!("INCOMPLETE: {warning}\n")),
        )
        .collect()
}

fn row(request: &Approval, call: String) -> [String; 8] {
    [
        request.intent_index.to_string(),
        describe::time(request.asked_unix_ns),
        request.session_id.clone(),
        request.agent_id.clone(),
        request
            .requester
            .as_ref()
            .map_or_else(String::new, |requester| requester.subject.clone()),
        request.rules.join(" "),
        request.state_in_words(),
        call,
    ]
}

async fn answer(
    arguments: ResolveArguments,
    verdict: v1::Verdict,
    scope: Option<Duration>,
    connection: &Connection,
) -> Result<CommandOutput> {
    let request = find(
        arguments.intent,
        &arguments.tenant,
        Listing::Active,
        connection,
    )
    .await?;
    let mut request = request.with_context(|| {
        format!(
            "entry {} of tenant {} does not wait for an approval",
            arguments.intent, arguments.tenant
        )
    })?;

    // Show the call before signing, so that the approver knows what they approve.
    request.read_arguments(connection).await?;
    request.read_targets(connection).await;
    request.read_prompt(connection).await?;

    // The minute keeps the longest scope within the limit if clocks differ.
    let now = connection.ledger_time().await;
    let scope_until_unix_ns =
        scope.map(|scope| clock::to_unix_ns(now + scope - Duration::from_mins(1)));
    match scope_until_unix_ns {
        Some(until) => request.choose_scope(until, connection).await?,
        None if verdict == v1::Verdict::Allow => request.read_scope(connection).await?,
        None => (),
    }

    let mut approval = v1::ResolveApproval {
        tenant_id: request.tenant_id.clone(),
        session_id: request.session_id.clone(),
        intent_index: request.intent_index,
        action_digest: request.action_digest.clone(),
        verdict: verdict.into(),
        reason: arguments.reason,
        scope_until_unix_ns: scope_until_unix_ns.unwrap_or(0),
        ..Default::default()
    };
    if verdict == v1::Verdict::Allow {
        let signers = signer_ids(&arguments.signing.signers, connection)?;
        views::approval::check_approvers(&request, &signers, connection).await?;
        views::approval::name_approvers(
            &mut approval,
            &request,
            Signers::Keys(&signers),
            connection,
        )
        .await?;
    }

    let effect = match verdict {
        v1::Verdict::Allow if approval.partial => "to approve",
        v1::Verdict::Allow => "to let through",
        _ => "to refuse",
    };
    err!(
        "{effect} {}: {}\n{}",
        arguments.intent,
        escape(&call_line(&request)),
        details(&request)
    );

    let life = match arguments.holds_for {
        Some(minutes) => Duration::from_mins(minutes),
        None if approval.partial => PARTIAL_APPROVAL_LIFE,
        None => DEFAULT_LIFE,
    };
    approval.expires_unix_ns = clock::to_unix_ns(now + life);

    let remaining = v1::ApproverQuorum::remaining(&request.still_needed, &approval.approvers);
    let is_partial = approval.partial;
    let output = submit(
        Action::ResolveApproval(approval),
        &arguments.signing,
        connection,
    )
    .await?;
    Ok(if is_partial {
        output.with_note(format!(
            "the call stays held: it still needs {}",
            v1::ApproverQuorum::describe(&remaining)
        ))
    } else {
        output
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_requests_are_counted_by_reason() {
        assert_eq!(
            left_out(&[
                StaleReason::Imported,
                StaleReason::Finished(7),
                StaleReason::Imported
            ]),
            "not listed: 2 happened more than a day before they were recorded; 1 finished without \
             an answer (use --all)"
        );
        assert_eq!(left_out(&[]), "");
    }
}
