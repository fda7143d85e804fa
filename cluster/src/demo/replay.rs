//! Plays the sample's runs against the ledger, as their gateway would: a call has an outcome only
//! if the ledger allowed it.

use std::{collections::VecDeque, mem};

use anyhow::{Context as _, Result};
use proofline_cluster::TENANT;
use proofline_proto::{
    units::SECOND_NS,
    v1::{self, Verdict, command::Action, event::Body},
};
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, Workspace};
use proofline_util::clock;
use proofline_verifier::EntryIndex;

use super::gateway::{Content, Gateway, Report};
use crate::{
    admin::Admin,
    sample::{self, Answer, Risk, Run, ToolCall},
};

const GROUP_NS: u64 = 4 * 3_600 * SECOND_NS;
const APPROVAL_LIFE_NS: u64 = 1_800 * SECOND_NS;

/// What the ledger decided on the sample's calls.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) calls: u64,
    pub(super) denied: u64,
    pub(super) answered: u64,
    pub(super) pending: u64,
}

/// Registers the sample's purposes, agents and servers.
pub(super) async fn register(admin: &Admin) -> Result<()> {
    for purpose in sample::PURPOSES {
        admin.submit(&["alice"], purpose.declaration()).await?;
    }

    for agent in sample::AGENTS {
        let registration = v1::RegisterAgent {
            tenant_id: TENANT.to_owned(),
            agent_id: agent.id.to_owned(),
            business_owner: agent.owner.to_owned(),
            technical_owner: "platform".to_owned(),
            revocation_paths: vec!["idp:revoke-session".to_owned()],
            ..Default::default()
        };
        admin
            .submit(&["alice"], Action::RegisterAgent(registration))
            .await?;
    }

    for server in sample::SERVERS {
        let server = v1::RegisterServer {
            tenant_id: TENANT.to_owned(),
            server_id: server.to_owned(),
            approved: true,
            ..Default::default()
        };
        admin
            .submit(&["alice"], Action::RegisterServer(server))
            .await?;
    }
    Ok(())
}

/// Plays the runs in their order. To save commits, those that start in the same four hours and hold
/// nothing go side by side.
pub(super) async fn play(runs: &[Run], gateway: &mut Gateway, admin: &Admin) -> Result<Tally> {
    let map = ToolMap::shipped("claude-code")
        .context("the tool map claude-code is missing")?
        .with(sample::TOOL_MAP.parse()?)
        .with_outlines();

    // A run with a held call has no group, and is played alone.
    let group = |run: &Run| {
        let has_held_call = run
            .calls
            .iter()
            .any(|call| matches!(call.action.risk, Risk::Held(_)));
        (!has_held_call).then_some(run.started_ns / GROUP_NS)
    };

    let mut tally = Tally::default();
    for runs in runs.chunk_by(|run, next| group(run).is_some() && group(run) == group(next)) {
        let scripts = runs.iter().map(|run| Script::new(run, &map)).collect();
        play_together(scripts, &mut tally, gateway, admin).await?;
    }
    Ok(tally)
}

/// Each round appends the next call of every run.
async fn play_together(
    mut scripts: Vec<Script>,
    tally: &mut Tally,
    gateway: &mut Gateway,
    admin: &Admin,
) -> Result<()> {
    while scripts.iter().any(|script| !script.turns.is_empty()) {
        let mut reports = Vec::new();
        let mut proposed = Vec::new();
        for script in &mut scripts {
            let Some(mut turn) = script.turns.pop_front() else {
                continue;
            };
            reports.extend(script.outcome.take());
            reports.extend(mem::take(&mut turn.before));
            reports.push(turn.intent.clone());
            proposed.push((script, turn, reports.len() - 1));
        }

        let decided = gateway.append(reports).await?;
        for (script, turn, position) in proposed {
            let (index, receipt) = decided.get(position).context("no receipt")?;
            tally.calls += 1;

            match (receipt.verdict(), turn.risk) {
                (Verdict::Allow, _) => script.outcome = Some(turn.outcome),
                (
                    Verdict::RequireApproval,
                    Risk::Held(answer @ (Answer::Grant(_) | Answer::Deny(_))),
                ) => {
                    tally.answered += 1;
                    script.outcome = resolve(turn, answer, *index, receipt, gateway, admin).await?;

                    // The responder answered just now, so the run cannot end at its planned time.
                    for report in &mut script.ending {
                        report.event.observed_unix_ns = clock::now_unix_ns();
                    }
                }
                (Verdict::RequireApproval, _) => {
                    tally.pending += 1;
                    // The agent is still waiting.
                    *script = Script::default();
                }
                (Verdict::Deny | Verdict::StepUp | Verdict::Unspecified, _) => tally.denied += 1,
            }
        }
    }

    let endings = scripts
        .into_iter()
        .flat_map(|script| script.outcome.into_iter().chain(script.ending))
        .collect();
    gateway.append(endings).await?;
    Ok(())
}

/// Answers a request as a responder, and repeats the call if it is granted. Returns its outcome.
async fn resolve(
    Turn {
        mut intent,
        mut outcome,
        ..
    }: Turn,
    answer: Answer,
    index: EntryIndex,
    receipt: &v1::EventReceipt,
    gateway: &mut Gateway,
    admin: &Admin,
) -> Result<Option<Report>> {
    let (verdict, reason) = match answer {
        Answer::Grant(reason) => (Verdict::Allow, reason),
        Answer::Deny(reason) => (Verdict::Deny, reason),
        Answer::Pending => return Ok(None),
    };

    let session = intent.event.session.as_ref().context("no session")?;
    let resolution = v1::ResolveApproval {
        tenant_id: TENANT.to_owned(),
        session_id: session.session_id.clone(),
        intent_index: index.0,
        action_digest: receipt.action_digest.to_vec(),
        verdict: verdict.into(),
        expires_unix_ns: clock::now_unix_ns() + APPROVAL_LIFE_NS,
        reason: reason.to_owned(),
        ..Default::default()
    };
    let responder = if index.0.is_multiple_of(2) {
        "rita"
    } else {
        "sam"
    };
    admin
        .submit(&[responder], Action::ResolveApproval(resolution))
        .await?;
    if verdict == Verdict::Deny {
        return Ok(None);
    }

    intent.event.observed_unix_ns = clock::now_unix_ns();
    intent.event.event_id = event_id(intent.event.observed_unix_ns, &intent.event.event_id);
    if let Some(Body::ActionOutcome(outcome)) = &mut outcome.event.body {
        outcome.intent_event_id.clone_from(&intent.event.event_id);
    }

    let (_, receipt) = gateway.append_one(intent).await?;
    outcome.event.observed_unix_ns = clock::now_unix_ns();
    Ok((receipt.verdict() == Verdict::Allow).then_some(outcome))
}

/// The events of a run and its sub-agent that are not appended yet.
#[derive(Default)]
struct Script {
    /// Of the call that was allowed last.
    outcome: Option<Report>,
    turns: VecDeque<Turn>,
    /// What follows the last call.
    ending: Vec<Report>,
}

struct Turn {
    before: Vec<Report>,
    intent: Report,
    outcome: Report,
    risk: Risk,
}

impl Script {
    fn new(run: &Run, map: &ToolMap) -> Self {
        let mut script = Self::default();
        script.add(run, "", map);
        script
    }

    fn add(&mut self, run: &Run, parent: &str, map: &ToolMap) {
        let mut session = Session {
            run,
            parent,
            prompt_id: Vec::new(),
            events: 0,
        };

        self.ending.push(session.report(
            run.started_ns,
            Body::RunStarted(v1::RunStarted::default()),
            None,
        ));
        let prompt = Some(Content::Prompt(run.prompt.clone()));
        let prompt = session.report(
            run.started_ns,
            Body::IntentDeclared(v1::IntentDeclared::default()),
            prompt,
        );
        session.prompt_id.clone_from(&prompt.event.event_id);
        self.ending.push(prompt);

        let workspace = Workspace::new(sample::PROJECT, sample::PROJECT);
        let mut classifier =
            CallClassifier::new(map, sample::ISSUER, &Pseudonyms::AsGiven).in_workspace(workspace);
        classifier.set_agent(Some("claude-code"));
        for call in &run.calls {
            let mut turn = session.turn(call, &mut classifier);
            turn.before.splice(0..0, mem::take(&mut self.ending));
            self.turns.push_back(turn);
        }

        if let Some(helper) = &run.helper {
            let spawned = v1::SubAgentSpawned {
                child_session_id: helper.session.clone(),
                child_agent_id: helper.agent.id.to_owned(),
                ..Default::default()
            };
            self.ending.push(session.report(
                helper.started_ns,
                Body::SubAgentSpawned(spawned),
                None,
            ));
            self.add(helper, &run.session, map);
        }

        let ended = v1::RunEnded {
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        self.ending
            .push(session.report(run.ended_ns, Body::RunEnded(ended), None));
    }
}

/// Builds the events of one run.
struct Session<'a> {
    run: &'a Run,
    parent: &'a str,
    prompt_id: Vec<u8>,
    events: u32,
}

impl Session<'_> {
    fn turn(&mut self, call: &ToolCall, classifier: &mut CallClassifier<'_>) -> Turn {
        let model_call = v1::ModelCall {
            provider: "example".to_owned(),
            request_model: "large".to_owned(),
            input_tokens: call.input_tokens,
            output_tokens: call.output_tokens,
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        let before = vec![self.report(
            call.started_ns - SECOND_NS,
            Body::ModelCall(model_call),
            None,
        )];

        let action = &call.action;
        let tool_call = Call {
            server: action.server,
            tool: action.tool,
            arguments: &action.arguments,
        };
        let meaning = classifier.intend(&tool_call);
        let currency = meaning.intent.currency.clone();
        let intent = self.report(
            call.started_ns,
            Body::ActionIntent(meaning.intent),
            meaning.arguments.map(Content::Arguments),
        );

        let (status, effects, result) = match &action.result {
            Ok(result) => (
                v1::OutcomeStatus::Succeeded,
                classifier.happen(&tool_call, Some(result)),
                result.clone(),
            ),
            Err(error) => (
                v1::OutcomeStatus::Failed,
                Default::default(),
                error.as_str().into(),
            ),
        };
        let outcome = v1::ActionOutcome {
            intent_event_id: intent.event.event_id.clone(),
            status: status.into(),
            records: effects.records,
            bytes_in: proofline_tools::ToolResult::read(result.clone()).size_bytes(),
            accesses: effects.accesses,
            amount_minor: effects.amount_minor,
            currency,
            duration_ms: call.duration_ms,
            ..Default::default()
        };

        let ended_ns = call.started_ns + call.duration_ms * 1_000_000;
        Turn {
            before,
            intent,
            outcome: self.report(
                ended_ns,
                Body::ActionOutcome(outcome),
                Some(Content::Result(result)),
            ),
            risk: action.risk,
        }
    }

    fn report(&mut self, at_ns: u64, body: Body, content: Option<Content>) -> Report {
        self.events += 1;

        let event = v1::Event {
            event_id: event_id(
                at_ns,
                format!("{} {}", self.run.session, self.events).as_bytes(),
            ),
            tenant_id: TENANT.to_owned(),
            observed_unix_ns: at_ns,
            vantage: v1::Vantage::GatewayObserved.into(),
            session: Some(v1::SessionRef {
                session_id: self.run.session.clone(),
                parent_session_id: self.parent.to_owned(),
                parent_event_id: if matches!(body, Body::ActionIntent(_)) {
                    self.prompt_id.clone()
                } else {
                    Vec::new()
                },
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(v1::Principal {
                    kind: v1::PrincipalKind::Human.into(),
                    issuer: sample::ISSUER.to_owned(),
                    subject: self.run.person.subject.to_owned(),
                    ..Default::default()
                }),
                agent: Some(v1::Agent {
                    agent_id: self.run.agent.id.to_owned(),
                    ..Default::default()
                }),
                purpose_id: self.run.agent.purpose.id.to_owned(),
                ..Default::default()
            }),
            body: Some(body),
            ..Default::default()
        };
        Report { event, content }
    }
}

/// Returns a UUIDv7 whose random bits come from a name.
fn event_id(at_ns: u64, name: &[u8]) -> Vec<u8> {
    let mut bits = [0; 10];
    blake3::Hasher::new()
        .update(name)
        .finalize_xof()
        .fill(&mut bits);
    uuid::Builder::from_unix_timestamp_millis(at_ns / 1_000_000, &bits)
        .into_uuid()
        .as_bytes()
        .to_vec()
}
