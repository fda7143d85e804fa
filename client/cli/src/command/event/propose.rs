//! `proofline event propose`

use std::{
    ffi::OsString,
    os::unix::process::ExitStatusExt as _,
    process::ExitStatus,
    str::FromStr,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Error, Result, anyhow, bail};
use clap::Args;
use proofline_client::{
    Permit, Proposal, ProposalDecision, ProposalResult, ProposeError, RetryPolicy,
};
use proofline_format::misformed;
use proofline_proto::v1::{self, FindingKind, OutcomeStatus, event::Body};
use proofline_tools::{CallEffects, MapChoice, UNREADABLE, UnreadableValue, needs_refusal};
use proofline_views::{Connection, Proto, report::ingest::ProposalReport};
use prost::Message as _;
use tokio::process::Command;

use crate::{
    arguments::{CallArguments, ClassifiedCall, CollectorArguments, VantageName, seconds},
    exit::Exit,
    identity::NamedKey,
    output::{CommandOutput, facts},
};

/// Timeout for flushing the journal at exit; the next command sends the rest.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a call is proposed while the tool maps keep changing, or a node lags behind them.
const STALE_ATTEMPTS_MAX: u32 = 10;

const PROPOSE_HELP: &str = "\
The command runs only if the verdict is ALLOW. Its output and exit code are passed on, and its outcome is recorded. Otherwise nothing \
runs, and the exit code says why: 6 denied by a rule or a containment, 8 needs approval, 9 the person must sign in again, \
1 the ledger rejected the description of the call, 5 no verdict in time.

An approval covers exactly this tool, server and arguments in this session. With --wait the command runs as soon as it is approved. \
Each call uses a free lane, from 63 down to 1; `append` and `import` use lane 0 unless you give another.

Examples:
  proofline event propose --session run-42 --agent billing-01 --person 00u1 --tool refund --arguments '{\"customer\": 7}' --tenant acme --wait 600 -- ./refund 7
  proofline event propose --session run-42 --agent billing-01 --person 00u1 --tool refund --tenant acme --output json";

#[derive(Debug, Args)]
#[command(after_help = PROPOSE_HELP)]
pub(crate) struct ProposeArguments {
    #[command(flatten)]
    pub(crate) identity: CollectorArguments,
    /// Tenant of the session [default: the profile's]
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: Option<String>,
    /// Where the collector observes the call [default: the profile's, else self-reported]
    #[arg(long, value_enum)]
    pub(crate) vantage: Option<VantageName>,
    /// Session of the agent
    #[arg(long, value_name = "ID")]
    pub(crate) session: String,
    /// Agent that is about to act
    #[arg(long, value_name = "ID")]
    pub(crate) agent: String,
    /// Person for whom it acts: the subject at the identity provider. An e-mail address is recorded
    /// as its pseudonym
    #[arg(long = "person")]
    pub(crate) subject: String,
    /// Identity provider of the subject
    #[arg(long, value_name = "URI", default_value = "")]
    pub(crate) issuer: String,
    /// Declared purpose that limits the call and the session's later calls
    #[arg(long, value_name = "ID")]
    pub(crate) purpose: Option<String>,
    #[command(flatten)]
    pub(crate) call: CallArguments,
    /// Seconds to wait for the verdict
    #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds)]
    pub(crate) within: Duration,
    /// Seconds to wait for an approval, if the call needs one
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = seconds)]
    pub(crate) wait: Duration,
    /// Without COMMAND: seconds until the outcome counts as unknown, unless
    /// `proofline event outcome` reports it
    #[arg(long, value_name = "SECONDS", default_value = "900", value_parser = seconds, conflicts_with = "command")]
    pub(crate) outcome_within: Duration,
    /// Command to run if the call is allowed [default: print a permit for
    /// `proofline event outcome`]
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

/// Names an action that was allowed: its lane, and the id of its intent.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{lane}-{}", hex::encode(event_id))]
pub(crate) struct PermitName {
    pub(crate) lane: u32,
    pub(crate) event_id: Vec<u8>,
}

impl FromStr for PermitName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text
            .split_once('-')
            .and_then(|(lane, id)| Some((lane.parse().ok()?, hex::decode(id).ok()?)));
        match parts {
            Some((lane @ 1..64, event_id)) if event_id.len() == 16 => Ok(Self { lane, event_id }),
            _ => Err("expected a permit, as `proofline event propose` prints it"),
        }
    }
}

/// Names an action that was denied or held. No journal keeps its intent, so the name has all that
/// its outcome needs of it.
#[derive(Clone, Debug, derive_more::Display)]
#[display("{}{lane}-{}", Self::PREFIX, hex::encode(intent.encode_to_vec()))]
pub(crate) struct StoppedName {
    pub(crate) lane: u32,
    pub(crate) intent: Box<v1::Event>,
}

impl StoppedName {
    pub(crate) const PREFIX: &str = "stopped-";

    fn new(decision: &ProposalDecision, intent: v1::Event) -> Self {
        let intent = v1::Event {
            event_id: decision.event_id.clone(),
            body: None,
            correlation: None,
            tool_maps_digest: Vec::new(),
            ..intent
        };
        Self {
            lane: decision.lane,
            intent: Box::new(intent),
        }
    }
}

impl FromStr for StoppedName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (lane, intent) = text.strip_prefix(Self::PREFIX)?.split_once('-')?;
            let intent = v1::Event::decode(hex::decode(intent).ok()?.as_slice()).ok()?;
            let is_whole = intent.event_id.len() == 16
                && intent.session.is_some()
                && intent.attribution.is_some();
            let lane = lane.parse().ok().filter(|lane| (1..64).contains(lane))?;
            is_whole.then(|| Self {
                lane,
                intent: Box::new(intent),
            })
        };
        parse().ok_or(
            "expected the `stopped` of an action, as `proofline event propose --output json` \
             prints it",
        )
    }
}

pub(super) async fn run(
    arguments: ProposeArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let own = arguments.identity.named(connection)?;
    let mut prepared = prepare(&arguments, &own, connection).await?;
    let proposer = arguments.identity.proposer(connection)?;

    let mut attempts = 1..STALE_ATTEMPTS_MAX;
    let proposed = loop {
        match proposer.propose(&prepared.proposal).await {
            Ok(ProposalResult::Rejected(it))
                if it.receipt.rejection() == v1::RejectionReason::StaleToolMaps
                    && attempts.next().is_some() =>
            {
                prepared = prepare(&arguments, &own, connection).await?;
            }
            proposed => break proposed,
        }
    };

    let PreparedProposal {
        event,
        intent,
        unreadable,
        effects,
        ..
    } = prepared;
    let output = match proposed {
        Ok(ProposalResult::Allowed(permit))
            if needs_refusal(&intent, &permit.decided().receipt.findings) =>
        {
            Ok(refuse(permit, event, &unreadable).await)
        }
        Ok(ProposalResult::Allowed(permit)) if arguments.command.is_empty() => {
            Ok(permitted(&permit))
        }
        Ok(ProposalResult::Allowed(permit)) => execute(&arguments.command, permit, effects).await,
        Ok(other) => {
            unreadable.iter().for_each(|value| errln!("note: {value}"));
            not_allowed(other, event)
        }
        Err(error) => Err(no_verdict(error)),
    };

    // Until a loss is reported, a session that began among the lost events looks complete.
    let closing = async {
        let reported = proposer.report_losses().await;
        proposer.close().await.and(reported)
    };
    match tokio::time::timeout(CLOSE_TIMEOUT, closing).await {
        Ok(Ok(())) => {}
        // The missing verdict is the error to report.
        Ok(Err(_)) | Err(_) if output.is_err() => {}
        Ok(Err(_)) | Err(_) => {
            errln!(
                "note: the journal still has events for the log; the next `proofline event \
                 propose` sends them"
            )
        }
    }
    output
}

/// A proposal, and what it was made of.
struct PreparedProposal {
    proposal: Proposal,
    event: v1::Event,
    intent: v1::ActionIntent,
    unreadable: Vec<UnreadableValue>,
    effects: CallEffects,
}

/// Fetches the tool maps, and reads the call with them.
async fn prepare(
    options: &ProposeArguments,
    own: &NamedKey,
    connection: &Connection,
) -> Result<PreparedProposal> {
    let client = connection.client.with_retry(RetryPolicy {
        within: options.within,
        attempt: options.within.div_f32(2.0),
    });
    let map = &options.call.map;
    let maps = if connection.is_development() {
        map.load_choosing(connection, &client, &own.id, MapChoice::with_activated)
            .await
    } else {
        map.load_from_log(connection, &client, &own.id).await
    };
    let maps = maps.context("no verdict, and nothing was run")?;

    let ClassifiedCall {
        intent,
        arguments,
        unreadable,
        effects,
        ..
    } = options
        .call
        .classify(&maps.selection.tools, &options.issuer)?;
    let vantage = if options.vantage.is_some() {
        options.vantage
    } else {
        own.vantage()?
    };

    let initiator = v1::Principal {
        kind: v1::PrincipalKind::Human.into(),
        issuer: options.issuer.clone(),
        subject: options.subject.clone(),
        ..Default::default()
    };
    let agent = v1::Agent {
        agent_id: options.agent.clone(),
        ..Default::default()
    };
    let mut event = v1::Event {
        tenant_id: options.tenant.clone().or(own.tenant.clone()).context(
            "no tenant: give --tenant, set PROOFLINE_TENANT, or use the profile of a collector",
        )?,
        vantage: v1::Vantage::from(vantage.unwrap_or(VantageName::SelfReported)).into(),
        session: Some(v1::SessionRef {
            session_id: options.session.clone(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(initiator),
            agent: Some(agent),
            purpose_id: options.purpose.clone().unwrap_or_default(),
            ..Default::default()
        }),
        body: Some(Body::ActionIntent(intent.clone())),
        ..Default::default()
    };
    maps.name_in(&mut event);
    event.tool_maps_digest = maps.selection.digest;

    // The ledger would record a permanent rejection.
    let with_id = v1::Event {
        event_id: vec![0; 16],
        ..event.clone()
    };
    if let Some(part) = misformed(&with_id) {
        bail!("the event is malformed: {part}");
    }

    let proposal = Proposal::new(event.clone())?
        .without_tool_maps()
        .within(options.within)
        .waiting_for_approval(options.wait);
    let proposal = if options.command.is_empty() {
        proposal.reported_elsewhere(options.outcome_within)
    } else {
        proposal
    };
    let proposal = match arguments {
        Some(text) => proposal.with_arguments(&text)?,
        None => proposal,
    };

    Ok(PreparedProposal {
        proposal,
        event,
        intent,
        unreadable,
        effects,
    })
}

/// Refuses a call that the rules have allowed without knowing all of it.
async fn refuse(permit: Permit, event: v1::Event, unreadable: &[UnreadableValue]) -> CommandOutput {
    let stopped = Some(StoppedName::new(permit.decided(), event).to_string());
    let denied = ProposalReport {
        stopped,
        ..proposal_report("deny", permit.decided())
    };
    let values: Vec<_> = unreadable.iter().map(ToString::to_string).collect();

    // The log says ALLOW, so it must also say that the call did not run.
    let outcome = v1::ActionOutcome {
        status: v1::OutcomeStatus::Denied.into(),
        error_type: UNREADABLE.to_owned(),
        ..Default::default()
    };
    report(permit, outcome).await;

    let error = anyhow!(
        "refused, because the rules cannot judge it: {}. {} Nothing was run",
        values.join("; "),
        unreadable.first().map_or("", UnreadableValue::remedy)
    );
    CommandOutput::new(String::new(), denied)
        .with_error(error)
        .with_exit(Exit::Denied)
}

/// Runs an allowed command, and reports its outcome.
async fn execute(
    command: &[OsString],
    permit: Permit,
    effects: CallEffects,
) -> Result<CommandOutput> {
    let (program, arguments) = command.split_first().context("no command is named")?;
    let began = Instant::now();
    let mut child = match Command::new(program).args(arguments).spawn() {
        Ok(child) => child,
        Err(error) => {
            let outcome = v1::ActionOutcome {
                status: OutcomeStatus::Cancelled.into(),
                ..Default::default()
            };
            report(permit, outcome).await;
            return Err(Error::from(error).context(format!(
                "{} was allowed, but cannot be run",
                program.display()
            )));
        }
    };

    let status = loop {
        tokio::select! {
            status = child.wait() => break status?,
            // The child gets the signal too, and its reaction is the outcome.
            Ok(()) = tokio::signal::ctrl_c() => {}
        }
    };
    report(permit, outcome_of(status, began.elapsed(), effects)).await;

    let code = status
        .code()
        .or_else(|| Some(128 + status.signal()?))
        .and_then(|code| u8::try_from(code).ok());
    Ok(CommandOutput::printed().with_exit(code.map_or(Exit::Failed, Exit::OfCommand)))
}

fn outcome_of(status: ExitStatus, took: Duration, effects: CallEffects) -> v1::ActionOutcome {
    let error_type = match (status.code(), status.signal()) {
        (Some(0), _) => String::new(),
        (Some(code), _) => format!("exit code {code}"),
        (None, signal) => format!("signal {}", signal.unwrap_or_default()),
    };
    let (outcome_status, effects) = match status.code() {
        Some(0) => (OutcomeStatus::Succeeded, effects),
        Some(_) => (OutcomeStatus::Failed, CallEffects::default()),
        // A command that was killed may have done its work.
        None => (OutcomeStatus::Unknown, CallEffects::default()),
    };

    let mut outcome = v1::ActionOutcome {
        status: outcome_status.into(),
        error_type,
        duration_ms: u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
        records: effects.records,
        accesses: effects.accesses,
        amount_minor: effects.amount_minor,
        ..Default::default()
    };
    outcome.pack_accesses();
    outcome
}

/// The action has run even if the report fails. Closing the lane warns about an unsent report.
async fn report(permit: Permit, outcome: v1::ActionOutcome) {
    drop(permit.report(outcome).await);
}

/// Prints the permit with which another process reports the outcome.
fn permitted(permit: &Permit) -> CommandOutput {
    let decided = permit.decided();
    let name = PermitName {
        lane: decided.lane,
        event_id: decided.event_id.clone(),
    }
    .to_string();

    let text = facts([
        ("verdict", "ALLOW".to_owned()),
        ("entry", decided.index.to_string()),
        ("permit", name.clone()),
        (
            "afterwards",
            format!("proofline event outcome {name} succeeded (or failed)"),
        ),
    ]);
    CommandOutput::new(
        text,
        ProposalReport {
            permit: Some(name),
            ..proposal_report("allow", decided)
        },
    )
}

/// Explains why nothing runs, and what to do next.
fn not_allowed(proposed: ProposalResult<Permit>, event: v1::Event) -> Result<CommandOutput> {
    let has_intent = !matches!(proposed, ProposalResult::Rejected(_));
    let (word, decided, exit, message) = match proposed {
        ProposalResult::Allowed(_) => bail!("what is allowed is run"),
        ProposalResult::Denied(decision) => {
            let message = format!(
                "denied by {} (entry {}); nothing was run",
                reasons(&decision),
                decision.index
            );
            ("deny", decision, Exit::Denied, message)
        }
        ProposalResult::ApprovalNeeded(decision) => {
            let how = if decision.receipt.action_digest.is_empty() {
                "which is impossible without the arguments of the call: give --arguments".to_owned()
            } else {
                format!(
                    "an approver can grant it with `proofline approval grant {} \
                     --tenant {} --reason reviewed`. Then propose the same call again, or wait for \
                     the approval with --wait",
                    decision.index,
                    proofline_text::shell::quote(&event.tenant_id)
                )
            };
            let message = format!(
                "{} requires an approval; {how}. Nothing was run",
                reasons(&decision)
            );
            ("require_approval", decision, Exit::ApprovalNeeded, message)
        }
        ProposalResult::StepUpNeeded(decision) => {
            let message = format!(
                "{} requires that the person signs in again; then propose the same call again. \
                 Nothing was run",
                reasons(&decision)
            );
            ("step_up", decision, Exit::SignInNeeded, message)
        }
        ProposalResult::Rejected(decision) => {
            let reason = decision.receipt.rejection().label().to_ascii_lowercase();
            let field = if decision.receipt.field.is_empty() {
                String::new()
            } else {
                format!(", {}", decision.receipt.field)
            };
            let message = format!(
                "the ledger rejected the description of the call: {reason}{field} (entry {}). \
                 Nothing was run",
                decision.index
            );
            ("rejected", decision, Exit::Failed, message)
        }
    };

    let stopped = has_intent.then(|| StoppedName::new(&decided, event).to_string());
    let report = ProposalReport {
        stopped,
        ..proposal_report(word, &decided)
    };
    Ok(CommandOutput::new(String::new(), report)
        .with_error(anyhow!(message))
        .with_exit(exit))
}

/// Names the rules and containments that caused the verdict.
fn reasons(decided: &ProposalDecision) -> String {
    let counts = |finding: &&v1::Finding| match finding.kind() {
        FindingKind::Match | FindingKind::RuleError => true,
        FindingKind::BuiltIn => finding.severity() == v1::Severity::Critical,
        FindingKind::Unspecified | FindingKind::ObserveOnly | FindingKind::Approved => false,
    };
    let name = |finding: &v1::Finding| match finding.containment_id {
        0 => finding.rule_id.clone(),
        id => format!("{} (containment {id})", finding.rule_id),
    };
    let named: Vec<_> = decided
        .receipt
        .findings
        .iter()
        .filter(counts)
        .map(name)
        .collect();
    if named.is_empty() {
        "the ledger".to_owned()
    } else {
        named.join(", ")
    }
}

/// The errors of a lane have exit codes and hints of their own.
fn no_verdict(error: ProposeError) -> Error {
    let error = match error {
        ProposeError::Append(error) => Error::from(error),
        error => Error::from(error),
    };
    error.context("no verdict, and nothing was run")
}

fn proposal_report(verdict: &'static str, decision: &ProposalDecision) -> ProposalReport {
    ProposalReport {
        go: verdict == "allow",
        verdict,
        index: decision.index.into(),
        event_id: hex::encode(&decision.event_id),
        receipt: Proto(decision.receipt.clone()),
        permit: None,
        stopped: None,
    }
}
