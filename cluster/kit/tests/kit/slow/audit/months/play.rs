//! Does random things to a ledger while its clock runs, and notes each in the truth.

use std::{collections::BTreeMap, time::Duration};

use proofline_kit::prelude::*;
use proofline_ledger::approval_digest;
use proofline_proto::v1::{self, command::Action, event::Body};
use proofline_util::clock::now_unix_ns;

use super::{
    super::stage::Stage,
    truth::{
        ANSWER_NS, Access, Call, Containment, DAY_NS, Erasure, HOUR_NS, Incident, Month, Request,
        STAGES, Truth, Verdict,
    },
};

pub(super) const TENANTS: [&str; 2] = ["acme", "globex"];
pub(super) const AGENTS: [&str; 2] = ["billing", "reporter"];
const PURPOSES: [&str; 2] = ["refunds", "reports"];
const TOOLS: [&str; 5] = ["read", "list", "send", "refund", "purge"];
/// The console shows this many answers on a page.
const REQUESTS_MAX: usize = 25;
const EXIT_DEFERRED: i32 = 1;
/// Nothing happens this close to a deadline, so that the test's own delays decide nothing.
const MARGIN_NS: u64 = HOUR_NS / 12;

const RULES: &str = r#"@id("refunds") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };
@id("no-purge") @containment("deny") @severity("critical")
forbid(principal, action in Action::"intent", resource) when { context.tool == "purge" || context.vantage == "self_reported" };"#;

#[derive(Clone, Debug)]
struct Session {
    tenant: &'static str,
    agent: &'static str,
    purpose: &'static str,
    id: String,
    /// Empty unless it is a sub-agent's.
    parent: String,
}

/// A blocked call that may still be reported as run.
struct Blocked {
    session: Session,
    event_id: Vec<u8>,
    /// Its position in the truth.
    call: usize,
}

pub(super) struct Play {
    pub(super) stage: Stage,
    pub(super) truths: BTreeMap<&'static str, Truth>,
    /// That of the newest log.
    origin: String,
    random: blake3::OutputReader,
    /// By tenant and purpose: the tools, and the expiry.
    grants: BTreeMap<[&'static str; 2], (Vec<&'static str>, u64)>,
    sessions: u64,
    blocked: Vec<Blocked>,
    /// The session of each containment, in the order of their numbers.
    contained: Vec<Session>,
    /// The sessions that may act again.
    released: Vec<Session>,
    /// The session of each request that something may still happen to, and its position in the
    /// truth.
    requests: Vec<(Session, usize)>,
}

impl Play {
    pub(super) async fn begin(seed: u64) -> Self {
        let mut stage = Stage::found(proofline_ledger::limits::APPLY_VERSION);
        stage.activate(RULES, "first");
        for tenant in TENANTS {
            stage.add_tenant(tenant);
            for agent in AGENTS {
                let owners = "--business-owner finance --technical-owner platform --revocation-path idp:revoke";
                stage.sign(
                    "alice",
                    &format!("agent register {agent} --tenant {tenant} {owners}"),
                );
            }
        }

        // Things begin before the first month, so that some last into it.
        let first = Month::after(stage.first_day, 0);
        stage.kit.advance(Duration::from_nanos(
            first.start_ns - DAY_NS - now_unix_ns(),
        ));
        Self {
            stage,
            truths: TENANTS.map(|tenant| (tenant, Truth::default())).into(),
            origin: proofline_cluster::ORIGIN.to_owned(),
            random: blake3::Hasher::new()
                .update(&seed.to_be_bytes())
                .finalize_xof(),
            grants: BTreeMap::new(),
            sessions: 0,
            contained: Vec::new(),
            released: Vec::new(),
            blocked: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// Plays until a time has passed, and something has happened after it.
    pub(super) async fn until(&mut self, end_ns: u64) {
        while now_unix_ns() < end_ns {
            self.pause(end_ns);
            self.step().await;
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        let mut bytes = [0; 4];
        self.random.fill(&mut bytes);
        u32::from_be_bytes(bytes) as usize % bound
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn truth(&mut self, tenant: &str) -> &mut Truth {
        self.truths.get_mut(tenant).unwrap()
    }

    /// Lets time pass. It passes slowly around the end of a month, so that things straddle it.
    fn pause(&mut self, end_ns: u64) {
        let left = Duration::from_nanos(end_ns - now_unix_ns());
        let longest_s = match self.below(60) {
            _ if left < Duration::from_hours(6) => 2 * 3_600,
            0 => 17 * 86_400,
            1..=4 => 3 * 86_400,
            5..=20 => 14 * 3_600,
            _ => 2 * 3_600,
        };
        let pause = Duration::from_secs(1 + self.below(longest_s) as u64);

        match left
            .checked_sub(Duration::from_hours(5))
            .filter(|_| left >= Duration::from_hours(6))
        {
            Some(most) if pause > Duration::from_hours(5 * 24) => {
                self.stage.kit.restart_ahead(pause.min(most))
            }
            most => self.stage.kit.advance(pause.min(most.unwrap_or(pause))),
        }
    }

    async fn step(&mut self) {
        let tenant = self.pick(&TENANTS);
        match self.below(48) {
            0..=7 => drop(self.work(tenant).await),
            8..=11 => self.declare(tenant).await,
            12..=15 => self.ask(tenant).await,
            16..=22 => self.follow_request().await,
            23..=24 => self.run_blocked_call().await,
            25 => self.claim(tenant).await,
            26 => self.import(tenant).await,
            27..=28 => self.contain(tenant).await,
            29 | 40 => self.release(tenant).await,
            41..=43 => self.report_twice(tenant).await,
            44..=47 => self.advance_erasure(tenant).await,
            30..=36 => self.advance_incident(tenant).await,
            37..=38 => self.sign_off(tenant).await,
            _ => self.end_log(),
        }
    }

    fn session(&mut self, tenant: &'static str) -> Session {
        self.sessions += 1;
        Session {
            tenant,
            agent: self.pick(&AGENTS),
            purpose: self.pick(&["refunds", "refunds", "reports", "reports", ""]),
            id: format!("run-{}", self.sessions),
            parent: String::new(),
        }
    }

    fn event(&self, session: &Session, body: Body) -> v1::Event {
        let mut event = self.stage.event(
            [session.tenant, session.agent, &session.id, session.purpose],
            body,
        );
        event
            .session
            .as_mut()
            .unwrap()
            .parent_session_id
            .clone_from(&session.parent);
        event
    }

    async fn append(&mut self, event: &v1::Event) -> (u64, v1::Verdict) {
        self.truth(&event.tenant_id).events_ns.push(now_unix_ns());
        self.stage.append(event).await
    }

    async fn command(&self, operators: &[&str], action: Action) {
        let kit = &self.stage.kit;
        let command = kit.signed_for(&self.origin, operators, action);
        kit.client("admin").submit(command).await.unwrap();
    }

    /// Records a call that must get a verdict, and returns its entry and its event's id.
    async fn call(
        &mut self,
        session: &Session,
        tool: &'static str,
        verdict: Verdict,
    ) -> (u64, Vec<u8>) {
        let mut event = self.event(session, Body::ActionIntent(intent(tool)));
        event.history = verdict == Verdict::Imported;
        let (entry, found) = self.append(&event).await;
        let expected = match verdict {
            Verdict::Allowed => v1::Verdict::Allow,
            Verdict::Held => v1::Verdict::RequireApproval,
            Verdict::Denied => v1::Verdict::Deny,
            Verdict::Imported => v1::Verdict::Unspecified,
        };
        assert_eq!(found, expected, "{tool} in {session:?}");

        let call = self.add_call(session, tool, verdict);
        if matches!(verdict, Verdict::Held | Verdict::Denied) {
            self.blocked.push(Blocked {
                session: session.clone(),
                event_id: event.event_id.clone(),
                call,
            });
        }
        (entry, event.event_id)
    }

    /// Adds a call to the truth, and returns its position.
    fn add_call(&mut self, session: &Session, tool: &'static str, verdict: Verdict) -> usize {
        let at_ns = now_unix_ns();
        let grant = self.grants.get(&[session.tenant, session.purpose]);
        let is_granted =
            grant.is_some_and(|(tools, expires_ns)| tools.contains(&tool) && at_ns <= *expires_ns);

        let calls = &mut self.truth(session.tenant).calls;
        calls.push(Call {
            at_ns,
            agent: session.agent,
            tool,
            verdict,
            is_granted,
            continues: None,
            ran_ns: None,
        });
        calls.len() - 1
    }

    /// Reports a success for each report of a call. `blocked` is the position of a blocked call.
    async fn outcome(&mut self, session: &Session, reports: &[Vec<u8>], blocked: Option<usize>) {
        let mut records = 0;
        for intent_event_id in reports.iter().cloned() {
            let outcome = v1::ActionOutcome {
                intent_event_id,
                status: v1::OutcomeStatus::Succeeded.into(),
                records: self.below(500) as u64,
                ..Default::default()
            };
            records = records.max(outcome.records);
            self.append(&self.event(session, Body::ActionOutcome(outcome)))
                .await;
        }

        let root_session = if session.parent.is_empty() {
            &session.id
        } else {
            &session.parent
        }
        .clone();
        let truth = self.truth(session.tenant);
        truth.accesses.push(Access {
            at_ns: now_unix_ns(),
            root_session,
            records,
            is_blocked: blocked.is_some(),
            called_ns: blocked.map_or_else(now_unix_ns, |call| truth.calls[call].at_ns),
        });
        if let Some(call) = blocked {
            truth.calls[call].ran_ns = Some(now_unix_ns());
        }
    }

    /// A hook and a gateway report one call, in either order. The hook may be denied, and they
    /// count its records differently. The session may have been contained and released.
    async fn report_twice(&mut self, tenant: &'static str) {
        let released = self.released.iter().rposition(|it| it.tenant == tenant);
        let session = match released {
            Some(position) => self.released.remove(position),
            None => self.session(tenant),
        };
        let is_denied = self.below(2) == 0;

        let mut reports = [("hook", is_denied), ("mcp", false)];
        reports.rotate_left(self.below(2));
        let mut ids = Vec::new();
        for (protocol, is_denied) in reports {
            let mut asked = intent("send");
            asked.tool.as_mut().unwrap().call_id = "shared".to_owned();
            let mut event = self.event(&session, Body::ActionIntent(asked));
            protocol.clone_into(&mut event.correlation.get_or_insert_default().protocol);
            if is_denied {
                event.set_vantage(v1::Vantage::SelfReported);
            }

            self.append(&event).await;
            ids.push(event.event_id);
        }

        let verdict = if is_denied {
            Verdict::Denied
        } else {
            Verdict::Allowed
        };
        let call = self.add_call(&session, "send", verdict);
        if !is_denied || self.below(2) == 0 {
            ids.rotate_left(self.below(2));
            self.outcome(&session, &ids, is_denied.then_some(call))
                .await;
        }
    }

    /// Asks to erase a contained session, or releases the hold that such an order waits for.
    async fn advance_erasure(&mut self, tenant: &'static str) {
        let truth = self.truth(tenant).clone();
        let open = truth.erasures.iter().position(|it| it.erased_ns.is_none());
        let is_new =
            |it: &&Containment| truth.erasures.iter().all(|done| done.session != it.session);
        let containment = match open {
            Some(open) => truth
                .containments
                .iter()
                .find(|it| it.session == truth.erasures[open].session),
            None => truth.containments.iter().find(is_new),
        };
        let Some(Containment { id, session, .. }) = containment else {
            return;
        };

        self.truth(tenant).changes_ns.push(now_unix_ns());
        match open {
            None => {
                let signers = "--signer alice=./keys/alice.key.pem --signer bob=./keys/bob.key.pem";
                let line = format!(
                    "payload erase --session {session} --ground test --tenant {tenant} {signers}"
                );
                proofline_kit::expect(&self.stage.run("admin", &line), EXIT_DEFERRED, "");
                let child = format!("{session}-child");
                let subject = if self.truth(tenant).children.contains(&child) {
                    format!("{session}, {child}")
                } else {
                    session.clone()
                };
                self.truth(tenant).erasures.push(Erasure {
                    session: session.clone(),
                    subject,
                    requested_ns: now_unix_ns(),
                    erased_ns: None,
                });
            }
            Some(open) => {
                // Only containments place holds here, so both have the same numbers.
                let release = v1::ReleaseHold {
                    hold_id: *id,
                    reason: "no longer needed".to_owned(),
                };
                self.command(&["rita", "sam"], Action::ReleaseHold(release))
                    .await;
                self.truth(tenant).erasures[open].erased_ns = Some(now_unix_ns());
            }
        }
    }

    /// Plays a session with a few calls, of which a sub-agent may make some.
    async fn work(&mut self, tenant: &'static str) -> Session {
        let root = self.session(tenant);
        let child = Session {
            id: format!("{}-child", root.id),
            parent: root.id.clone(),
            ..root.clone()
        };

        for number in 0..=self.below(4) {
            let session = if number > 0 && self.below(3) == 0 {
                self.truth(tenant).children.push(child.id.clone());
                &child
            } else {
                &root
            };
            match self.pick(&["read", "read", "list", "send", "purge"]) {
                "purge" => drop(self.call(session, "purge", Verdict::Denied).await),
                tool => {
                    let (_, event_id) = self.call(session, tool, Verdict::Allowed).await;
                    self.outcome(session, &[event_id], None).await;
                }
            }
        }
        root
    }

    async fn import(&mut self, tenant: &'static str) {
        let session = self.session(tenant);
        self.call(&session, "send", Verdict::Imported).await;
    }

    async fn run_blocked_call(&mut self) {
        let Some(Blocked {
            session,
            event_id,
            call,
        }) = self.blocked.pop()
        else {
            return;
        };
        self.outcome(&session, &[event_id], Some(call)).await;

        // A run ends the request of a held call.
        self.requests.retain(|(open, _)| open.id != session.id);
        let mut requests = self.truth(session.tenant).requests.iter_mut();
        if let Some(request) = requests.find(|it| it.session == session.id) {
            request.ran_ns.get_or_insert(now_unix_ns());
        }
    }

    async fn declare(&mut self, tenant: &'static str) {
        let purpose = self.pick(&PURPOSES);
        let mut tools: Vec<_> = TOOLS.into_iter().filter(|_| self.below(2) == 0).collect();
        tools.push("archive");
        let expires_ns = (self.below(2) == 0)
            .then(|| now_unix_ns() + HOUR_NS * (1 + self.below(200) as u64) + MARGIN_NS);

        let declaration = v1::DeclarePurpose {
            tenant_id: tenant.to_owned(),
            purpose_id: purpose.to_owned(),
            allowed_tools: tools.iter().map(ToString::to_string).collect(),
            expires_unix_ns: expires_ns.unwrap_or(0),
            ..Default::default()
        };
        self.command(&["alice"], Action::DeclarePurpose(declaration))
            .await;
        self.grants
            .insert([tenant, purpose], (tools, expires_ns.unwrap_or(u64::MAX)));
        self.truth(tenant).changes_ns.push(now_unix_ns());
    }

    async fn ask(&mut self, tenant: &'static str) {
        if self.truth(tenant).requests.len() == REQUESTS_MAX {
            return;
        }

        let session = self.session(tenant);
        let (entry, _) = self.call(&session, "refund", Verdict::Held).await;
        let call = self.truth(tenant).calls.len() - 1;
        let requests = &mut self.truth(tenant).requests;
        requests.push(Request {
            call,
            entry,
            asked_ns: now_unix_ns(),
            session: session.id.clone(),
            ..Request::default()
        });
        let position = requests.len() - 1;
        self.requests.push((session, position));
    }

    /// Takes the newest open request one step further.
    async fn follow_request(&mut self) {
        let Some((session, position)) = self.requests.pop() else {
            return;
        };
        let mut request = self.truth(session.tenant).requests[position].clone();
        let now_ns = now_unix_ns();

        match (request.answered, self.below(6)) {
            (None, _) if now_ns + MARGIN_NS > request.asked_ns + DAY_NS => return,
            (Some((at_ns, _)), _) if now_ns + MARGIN_NS > at_ns + ANSWER_NS => return,
            (None, 0) => {
                self.call(&session, "refund", Verdict::Held).await;
                self.blocked.pop();
                self.continue_call(&session, &request);
            }
            (None, choice) => {
                self.command(&["rita"], answer(&session, request.entry, Some(choice > 1)))
                    .await;
                request.answered = Some((now_ns, choice > 1));
            }
            (Some(_), 0..=1) => {
                self.command(&["sam"], answer(&session, request.entry, None))
                    .await;
                request.withdrawn_ns = Some(now_ns);
            }
            (Some(_), _) => {
                self.call(&session, "refund", Verdict::Allowed).await;
                self.continue_call(&session, &request);
                request.used_ns = Some(now_ns);
            }
        }

        let is_open = request.answered.is_none_or(|(_, is_granted)| is_granted)
            && request.withdrawn_ns.or(request.used_ns).is_none();
        self.truth(session.tenant).requests[position] = request;
        self.requests.extend(is_open.then_some((session, position)));
    }

    /// Notes that the newest attempt belongs to the call of a request.
    fn continue_call(&mut self, session: &Session, request: &Request) {
        let newest = self.truth(session.tenant).calls.last_mut().unwrap();
        newest.continues = Some(request.call);
    }

    async fn claim(&mut self, tenant: &'static str) {
        let claim = v1::ApprovalResolved {
            approver: Some(v1::Principal {
                kind: v1::PrincipalKind::Human.into(),
                subject: "rita".to_owned(),
                ..Default::default()
            }),
            verdict: v1::Verdict::Allow.into(),
            ..Default::default()
        };
        let session = self.session(tenant);
        self.append(&self.event(&session, Body::ApprovalResolved(claim)))
            .await;
        self.truth(tenant).claims_ns.push(now_unix_ns());
    }

    /// Contains a new session, and may open an incident for it.
    async fn contain(&mut self, tenant: &'static str) {
        let root = self.work(tenant).await;
        let session = root.id.clone();
        let target = v1::Target {
            kind: v1::TargetKind::Session.into(),
            tenant_id: tenant.to_owned(),
            id: session.clone(),
        };
        let contain = v1::Contain {
            target: Some(target),
            action: v1::ContainmentAction::SuspendSession.into(),
            reason: "looks wrong".to_owned(),
            ..Default::default()
        };
        self.command(&["rita"], Action::Contain(contain)).await;
        self.contained.push(root);
        let id = self.contained.len() as u64;
        self.truth(tenant).containments.push(Containment {
            id,
            session: session.clone(),
            began_ns: now_unix_ns(),
            released_ns: None,
        });
        if self.below(3) == 0 {
            return;
        }

        let opening = v1::OpenIncident {
            tenant_id: tenant.to_owned(),
            incident_id: format!("incident-{id}"),
            title: "a bad run".to_owned(),
            severity: v1::Severity::High.into(),
            containment_ids: vec![id],
        };
        let incident = Incident {
            id: opening.incident_id.clone(),
            session,
            steps_ns: vec![now_unix_ns()],
        };
        self.command(&["rita"], Action::OpenIncident(opening)).await;
        self.truth(tenant).incidents.push(incident);
    }

    async fn release(&mut self, tenant: &'static str) {
        let containments = &mut self.truth(tenant).containments;
        let Some(oldest) = containments
            .iter_mut()
            .find(|known| known.released_ns.is_none())
        else {
            return;
        };

        oldest.released_ns = Some(now_unix_ns());
        let release = v1::Release {
            containment_id: oldest.id,
            reason: "harmless".to_owned(),
            ..Default::default()
        };
        let position = usize::try_from(release.containment_id).unwrap() - 1;
        self.released.push(self.contained[position].clone());
        self.command(&["rita", "sam"], Action::Release(release))
            .await;
    }

    async fn advance_incident(&mut self, tenant: &'static str) {
        let incidents = &mut self.truth(tenant).incidents;
        let Some(newest) = incidents
            .iter_mut()
            .rfind(|incident| incident.steps_ns.len() < STAGES.len())
        else {
            return;
        };

        newest.steps_ns.push(now_unix_ns());
        let mut step = v1::AdvanceIncident {
            tenant_id: tenant.to_owned(),
            incident_id: newest.id.clone(),
            stage: newest.steps_ns.len().try_into().unwrap(),
            ..Default::default()
        };
        if step.stage() == v1::IncidentStage::Classified {
            step.set_cause(v1::IncidentCause::OverPrivilege);
        }
        self.command(&["sam"], Action::AdvanceIncident(step)).await;
    }

    async fn sign_off(&mut self, tenant: &'static str) {
        let agent = self.pick(&AGENTS);
        let first = Month::after(self.stage.first_day, 0);
        let review = v1::SignOffReview {
            tenant_id: tenant.to_owned(),
            agent_id: agent.to_owned(),
            from_unix_ns: first.start_ns - DAY_NS,
            to_unix_ns: first.start_ns + 365 * DAY_NS,
            decision: v1::ReviewDecision::Keep.into(),
            reason: "looks fine".to_owned(),
        };
        self.command(&["bob"], Action::SignOffReview(review)).await;
        self.truth(tenant).sign_offs.push((agent, now_unix_ns()));
    }

    fn end_log(&mut self) {
        if self.below(3) > 0 {
            return;
        }

        self.origin = self.stage.kit.end_log();
        for truth in self.truths.values_mut() {
            truth.changes_ns.push(now_unix_ns());
            truth.log_began_ns = now_unix_ns();
        }
    }
}

fn intent(tool: &str) -> v1::ActionIntent {
    v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        tool: Some(v1::Tool {
            name: tool.to_owned(),
            ..Default::default()
        }),
        action_digest: blake3::hash(tool.as_bytes()).as_bytes().to_vec(),
        ..Default::default()
    }
}

/// Grants or refuses the refund of a session, or with `None` withdraws the answer.
fn answer(session: &Session, intent_index: u64, is_granted: Option<bool>) -> Action {
    let digest = approval_digest(
        session.tenant,
        &session.id,
        session.agent,
        &intent("refund"),
    );
    let (tenant_id, session_id) = (session.tenant.to_owned(), session.id.clone());
    let (action_digest, reason) = (digest.0.to_vec(), "checked".to_owned());

    let Some(is_granted) = is_granted else {
        return Action::WithdrawApproval(v1::WithdrawApproval {
            tenant_id,
            session_id,
            intent_index,
            action_digest,
            reason,
        });
    };
    Action::ResolveApproval(v1::ResolveApproval {
        tenant_id,
        session_id,
        intent_index,
        action_digest,
        verdict: if is_granted {
            v1::Verdict::Allow
        } else {
            v1::Verdict::Deny
        }
        .into(),
        expires_unix_ns: now_unix_ns() + ANSWER_NS,
        reason,
        ..Default::default()
    })
}
