//! `proofline approval`

pub(super) mod call;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use proofline_client::Link;
use proofline_ledger::limits::APPROVAL_WAITS_NS;
use proofline_proto::v1::{self, command::Action};
use serde_json::json;

use self::call::PendingCall;
use super::signing::submit;
use crate::{
    arguments::SigningArguments,
    connection::Connection,
    describe, form,
    output::{CommandOutput, facts, table},
};

const PAGE_SIZE: u32 = 1_000;
/// Limit of calls per list whose arguments are read: each read adds a log entry.
pub(super) const READ_MAX: usize = 50;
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
        /// Also list stale requests: imported calls, expired requests, finished actions
        #[arg(long)]
        all: bool,
    },
    /// Show one action with its arguments in clear text; the log records that you read them
    #[command(after_help = "Example:\n  proofline approval show 4711 --tenant acme")]
    Show {
        /// Number of the approval request, as in `approval list`
        intent: u64,
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
    },
    /// Approve this exact action, once
    #[command(
        after_help = "Example:\n  proofline approval grant 4711 --tenant acme --reason 'called the customer' --signer rita=rita.key.pem"
    )]
    Grant(ResolveArguments),
    /// Deny this action
    #[command(after_help = "Example:\n  proofline approval deny 4711 --tenant acme --reason 'not ours' --signer rita=rita.key.pem")]
    Deny(ResolveArguments),
    /// Withdraw an unused approval; the agent must then request it again
    #[command(
        after_help = "Example:\n  proofline approval withdraw 4711 --tenant acme --reason 'wrong customer' --signer rita=rita.key.pem"
    )]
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
    /// Minutes that the decision is valid, at most 1,440
    #[arg(long, value_name = "MINUTES", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=1440))]
    holds_for: u64,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn run(command: ApprovalCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        ApprovalCommand::List { tenant, answered, all } => list(&tenant, answered, all, connection).await,
        ApprovalCommand::Show { intent, tenant } => show(intent, &tenant, connection).await,
        ApprovalCommand::Grant(it) => answer(it, v1::Verdict::Allow, connection).await,
        ApprovalCommand::Deny(it) => answer(it, v1::Verdict::Deny, connection).await,
        ApprovalCommand::Withdraw { intent, tenant, reason, signing } => {
            let granted = request_at(intent, &tenant, true, connection).await?;
            let granted = granted.with_context(|| format!("entry {intent} of tenant {tenant} was never approved"))?;
            let withdrawal = v1::WithdrawApproval {
                tenant_id: granted.tenant_id,
                session_id: granted.session_id,
                intent_index: granted.intent_index,
                action_digest: granted.action_digest,
                reason,
            };
            submit(Action::WithdrawApproval(withdrawal), &signing, connection).await
        }
    }
}

/// Lists approval requests. JSON has all unresolved ones, each with a `live` flag; the table has only the live ones unless `all` is set.
async fn list(tenant: &str, answered: bool, all: bool, connection: &Connection) -> Result<CommandOutput> {
    let (mut json, mut rows, mut read, mut moot) = (Vec::new(), Vec::new(), 0, Vec::new());
    for asked in approvals(tenant, answered, connection).await? {
        let why_moot = StaleReason::of(&asked, now_ns());
        moot.extend(why_moot);
        let is_shown = all || why_moot.is_none();
        let is_read = is_shown && asked.verdict() == v1::Verdict::Unspecified && read < READ_MAX;
        read += usize::from(is_read);
        let call = if is_read { PendingCall::read(&asked, connection).await? } else { PendingCall::named(&asked)? };
        json.push(json_of(&asked, &call)?);
        if is_shown {
            let shown = if is_read { call.truncated(CALL_CHARACTERS) } else { call.tool };
            rows.push(row(asked, shown));
        }
    }
    let headings = ["INTENT", "ASKED", "SESSION", "AGENT", "FOR", "RULES", "STATE", "CALL"];
    let answer = CommandOutput::new("proofline.approvals/v1", json!({ "approvals": json }), table(headings, rows));
    Ok(if all { answer } else { answer.with_note(left_out(&moot)) })
}

/// Why an unresolved approval request is no longer pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StaleReason {
    /// The event happened long before it was recorded: it was imported.
    Imported,
    /// It was not resolved within a day.
    Expired,
    /// This entry shows that the action ran or was abandoned, or that its run or session ended.
    Finished(u64),
}

impl StaleReason {
    fn of(request: &v1::Approval, now_ns: u64) -> Option<Self> {
        // Nodes of earlier releases do not say when the event happened.
        let is_past = request.observed_unix_ns != 0 && request.asked_unix_ns.saturating_sub(request.observed_unix_ns) > APPROVAL_WAITS_NS;
        match (request.verdict(), request.over_by_index) {
            (v1::Verdict::Unspecified, _) if is_past => Some(Self::Imported),
            (v1::Verdict::Unspecified, index @ 1..) => Some(Self::Finished(index)),
            (v1::Verdict::Unspecified, 0) if now_ns.saturating_sub(request.asked_unix_ns) > APPROVAL_WAITS_NS => Some(Self::Expired),
            _ => None,
        }
    }
}

pub(super) fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

/// Describes how many approval requests a list omits, and why.
fn left_out(moot: &[StaleReason]) -> String {
    let count = |wanted: StaleReason| moot.iter().filter(|it| **it == wanted).count();
    let (past, lapsed) = (count(StaleReason::Imported), count(StaleReason::Expired));
    let reasons = [
        (past, "happened more than a day before they were recorded"),
        (lapsed, "expired without an answer"),
        (moot.len() - past - lapsed, "finished without an answer"),
    ];
    let reasons: Vec<_> = reasons.iter().filter(|(count, _)| *count > 0).map(|(count, why)| format!("{count} {why}")).collect();
    if reasons.is_empty() { String::new() } else { format!("not listed: {} (use --all)", reasons.join("; ")) }
}

/// Shows one action as a whole.
async fn show(intent: u64, tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let asked = request_at(intent, tenant, true, connection).await?;
    let asked = asked.with_context(|| format!("entry {intent} of tenant {tenant} never needed an approval"))?;
    let call = PendingCall::read(&asked, connection).await?;
    let json = json_of(&asked, &call)?;
    let said = call.to_string();
    let [intent, at, session, agent, requester, rules, state, _] = row(asked, String::new());
    let text = facts([
        ("intent", intent),
        ("asked", at),
        ("session", session),
        ("agent", agent),
        ("for", requester),
        ("rules", rules),
        ("state", state),
        ("call", said),
    ]);
    Ok(CommandOutput::new("proofline.approval/v1", json, text))
}

fn json_of(request: &v1::Approval, call: &PendingCall) -> Result<serde_json::Value> {
    let mut json = form::to_json("Approval", request)?;
    if let Some(members) = json.as_object_mut() {
        members.insert("call".to_owned(), call.json());
        members.insert("live".to_owned(), json!(is_pending(request)));
    }
    Ok(json)
}

pub(super) async fn approvals(tenant: &str, answered: bool, connection: &Connection) -> Result<Vec<v1::Approval>> {
    let (mut found, mut after) = (Vec::new(), 0);
    loop {
        let page = page(tenant, answered, after, PAGE_SIZE, connection).await?;
        found.extend(page.approvals);
        if page.next_after == 0 {
            return Ok(found);
        }
        after = page.next_after;
    }
}

async fn page(tenant: &str, answered: bool, after: u64, page_size: u32, connection: &Connection) -> Result<v1::ListApprovalsResponse> {
    let call = |link: Link| {
        let request = v1::ListApprovalsRequest { tenant_id: tenant.to_owned(), answered, page_size, after_intent_index: after };
        async move { link.control_api().list_approvals(request).await }
    };
    Ok(connection.client.call(call).await?)
}

/// Returns the approval request of one intent, by reading a page of one that starts at it.
pub(super) async fn request_at(intent: u64, tenant: &str, answered: bool, connection: &Connection) -> Result<Option<v1::Approval>> {
    let found = page(tenant, answered, intent.saturating_sub(1), 1, connection).await?.approvals;
    Ok(found.into_iter().find(|asked| asked.intent_index == intent))
}

pub(super) fn is_pending(request: &v1::Approval) -> bool {
    request.verdict() == v1::Verdict::Unspecified && StaleReason::of(request, now_ns()).is_none()
}

pub(super) fn state(request: &v1::Approval) -> String {
    match (request.verdict(), request.used_by_index) {
        (v1::Verdict::Unspecified, _) => match StaleReason::of(request, now_ns()) {
            None => "waits".to_owned(),
            Some(StaleReason::Imported) => "imported".to_owned(),
            Some(StaleReason::Expired) => "expired".to_owned(),
            Some(StaleReason::Finished(index)) => format!("over by entry {index}"),
        },
        _ if request.withdrawn_index != 0 => format!("withdrawn by entry {}", request.withdrawn_index),
        (verdict, 0) => format!("{} until {}", describe::verdict(verdict), describe::time(request.expires_unix_ns)),
        (_, index) => format!("used by entry {index}"),
    }
}

fn row(request: v1::Approval, call: String) -> [String; 8] {
    let state = state(&request);
    let requester = request.requester.map(|it| it.subject).unwrap_or_default();
    let asked = describe::time(request.asked_unix_ns);
    [request.intent_index.to_string(), asked, request.session_id, request.agent_id, requester, request.rules.join(" "), state, call]
}

async fn answer(arguments: ResolveArguments, verdict: v1::Verdict, connection: &Connection) -> Result<CommandOutput> {
    let asked = request_at(arguments.intent, &arguments.tenant, false, connection).await?;
    let asked =
        asked.with_context(|| format!("entry {} of tenant {} does not wait for an approval", arguments.intent, arguments.tenant))?;
    // Show the call before signing, so that the approver knows what they approve.
    let call = PendingCall::read(&asked, connection).await?;
    anstream::eprintln!("{} {}: {call}", if verdict == v1::Verdict::Allow { "lets through" } else { "refuses" }, arguments.intent);
    let expires = SystemTime::now() + Duration::from_secs(arguments.holds_for * 60);
    let approval = v1::ResolveApproval {
        tenant_id: asked.tenant_id,
        session_id: asked.session_id,
        intent_index: asked.intent_index,
        action_digest: asked.action_digest,
        verdict: verdict.into(),
        expires_unix_ns: u64::try_from(expires.duration_since(UNIX_EPOCH)?.as_nanos())?,
        reason: arguments.reason,
    };
    submit(Action::ResolveApproval(approval), &arguments.signing, connection).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_question_that_somebody_waits_for_is_live() {
        let asked = |observed_unix_ns, over_by_index| v1::Approval {
            asked_unix_ns: 2 * APPROVAL_WAITS_NS,
            observed_unix_ns,
            over_by_index,
            ..Default::default()
        };
        let (now, earlier_release) = (2 * APPROVAL_WAITS_NS, 0);
        let of = |it: &v1::Approval| StaleReason::of(it, now);
        assert_eq!([of(&asked(now, 0)), of(&asked(earlier_release, 0))], [None, None]);
        let moot = [of(&asked(1, 0)).unwrap(), of(&asked(now, 7)).unwrap(), of(&asked(1, 7)).unwrap()];
        assert_eq!(moot, [StaleReason::Imported, StaleReason::Finished(7), StaleReason::Imported]);
        let answered = v1::Approval { verdict: v1::Verdict::Allow.into(), ..asked(1, 0) };
        assert_eq!(of(&answered), None);
        assert_eq!(StaleReason::of(&asked(now, 0), now + APPROVAL_WAITS_NS + 1), Some(StaleReason::Expired));
        assert_eq!(
            left_out(&moot),
            "not listed: 2 happened more than a day before they were recorded; 1 finished without an answer (use --all)"
        );
        assert_eq!(left_out(&[]), "");
    }
}
