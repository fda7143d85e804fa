//! Random sub-agents, credentials, stores and tokens over some months. The story depends on its seed
//! alone, and not on when logs end, which apply version they have, or what another tenant does.

use std::time::Duration;

use proofline_kit::{Kit, prelude::*};
use proofline_proto::{
    test_limits::SmallLimits,
    v1::{self, command::Action, event::Body},
};

use super::{
    super::stage::Stage,
    oracle::{Activity, Event, Oracle, Query, Session},
};

const RULES: &str = r#"@id("no-purge") @containment("deny") @severity("critical")
forbid(principal, action in Action::"intent", resource) when { context.tool == "purge" };"#;

pub(super) struct Story {
    pub(super) stage: Stage,
    pub(super) oracle: Oracle,
    random: blake3::OutputReader,
    tool_maps_digest: Vec<u8>,
    /// The calls without an outcome: their session, their entry and their event id.
    running: Vec<(usize, u64, Vec<u8>)>,
    tokens: Vec<String>,
}

impl Story {
    pub(super) async fn begin(seed: u64, version: u32, limits: SmallLimits) -> Self {
        let mut stage = Stage::on(Kit::with_version_and_limits(version, limits));

        // Only rules with tool maps grant tokens.
        let (rules, map) = (
            stage.kit.write("own.cedar", RULES),
            proofline_kit::inputs::recording("office.toml"),
        );
        stage
            .kit
            .activate(&[&rules, "--tools", map.to_str().unwrap()]);
        let call = |link: proofline_client::Link| async move {
            link.control_api()
                .get_rules(v1::GetRulesRequest::default())
                .await
        };
        let bundle = stage
            .kit
            .client("admin")
            .call(call)
            .await
            .unwrap()
            .bundle
            .unwrap();

        stage.add_tenant("acme");
        stage.add_tenant("globex");

        let key = v1::RegisterTokenKey {
            tenant_id: "acme".to_owned(),
            collector_id: "acme-gateway".to_owned(),
            issuer: "https://tokens.example".to_owned(),
            key: Some(v1::TokenKey {
                key_id: "key".to_owned(),
                algorithm: v1::TokenAlgorithm::Rs256.into(),
                public_key: vec![0xab; 256],
            }),
        };
        let command = stage.kit.signed_for(
            proofline_cluster::ORIGIN,
            &["alice", "bob"],
            Action::RegisterTokenKey(key),
        );
        stage.kit.client("admin").submit(command).await.unwrap();

        Self {
            stage,
            oracle: Oracle::default(),
            random: blake3::Hasher::new()
                .update(&seed.to_be_bytes())
                .finalize_xof(),
            running: Vec::new(),
            tokens: Vec::new(),
            tool_maps_digest: proofline_ledger::tool_maps_digest(&bundle).to_vec(),
        }
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        let mut bytes = [0; 4];
        self.random.fill(&mut bytes);
        u32::from_be_bytes(bytes) as usize % bound
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn name(&mut self, kind: &str, count: usize) -> String {
        format!("{kind}{}", self.below(count))
    }

    /// Returns a session of an agent.
    fn actor(&mut self) -> usize {
        let sessions = self.oracle.sessions.iter().enumerate();
        let actors: Vec<_> = sessions
            .filter(|(_, it)| it.agent != "target")
            .map(|(at, _)| at)
            .collect();
        self.pick(&actors)
    }

    pub(super) async fn play(&mut self, steps: usize) {
        for _ in 0..steps {
            if self.oracle.sessions.len() < 3 {
                self.start(None).await;
                continue;
            }

            let session = self.actor();
            match self.below(30) {
                0..=1 => self.start(None).await,
                2..=5 => self.start(Some(session)).await,
                6 => self.hand_off(session).await,
                7..=15 => self.call(session).await,
                16..=21 => self.finish_call().await,
                22..=25 => self.use_memory(session).await,
                26..=28 => self.use_token().await,
                _ => self.stage.kit.advance(Duration::from_hours(4 * 24)),
            }
        }
    }

    /// Returns a query of any kind.
    pub(super) fn query(&mut self) -> Query {
        let session = self.pick(&self.oracle.sessions.clone());
        let (option, value) = match self.below(10) {
            0..=2 => ("session", session.id),
            3 => ("agent", session.agent),
            4 => ("person", session.person),
            5 => ("credential", self.name("key-", 5)),
            6 if !self.tokens.is_empty() => ("credential", self.pick(&self.tokens.clone())),
            6 | 7 => ("resource", self.name("file://", 5)),
            8 => ("resource", self.name("memory:notes/r", 3)),
            _ => ("tool", self.pick(&["read", "purge"]).to_owned()),
        };

        let indexes: Vec<_> = self.oracle.events.iter().map(|it| it.index).collect();
        let (one, other) = (self.pick(&indexes), self.pick(&indexes));
        Query {
            option,
            value,
            direction: self.pick(&["none", "up", "down", "down", "both"]),
            data: self.pick(&["none", "memory", "all"]),
            window: self.pick(&[
                0..u64::MAX,
                one..u64::MAX,
                one.min(other)..one.max(other) + 1,
            ]),
        }
    }

    /// Lets the other tenant use the same names.
    pub(super) async fn add_noise(&mut self) {
        for session in 0..3 {
            let mut event = self.event(session, Body::ActionIntent(intent("write", "file://0")));
            "globex".clone_into(&mut event.tenant_id);
            self.stage.append(&event).await;
        }
    }

    pub(super) fn event(&self, session: usize, body: Body) -> v1::Event {
        let Session {
            id,
            agent,
            instance,
            person,
            ..
        } = &self.oracle.sessions[session];
        let mut event = self.stage.event(["acme", agent, id, ""], body);
        let attribution = event.attribution.as_mut().unwrap();
        attribution
            .initiator
            .as_mut()
            .unwrap()
            .subject
            .clone_from(person);
        attribution
            .agent
            .as_mut()
            .unwrap()
            .instance_id
            .clone_from(instance);
        event
    }

    fn name_credential(&mut self, session: usize, event: &mut v1::Event, credential_id: String) {
        self.oracle.sessions[session].credential = Some(credential_id.clone());
        event.attribution.as_mut().unwrap().credential = Some(v1::Credential {
            credential_id,
            ..Default::default()
        });
    }

    async fn record(&mut self, session: usize, event: &v1::Event, activity: Activity) -> u64 {
        let (index, _) = self.stage.append(event).await;
        let credential = self.oracle.credential_of(session);
        self.oracle.events.push(Event {
            index,
            session,
            credential,
            activity,
        });
        index
    }

    fn add_session(&mut self, agent: String, above: Option<usize>) -> usize {
        let position = self.oracle.sessions.len();
        let session = Session {
            id: format!("run-{position}"),
            agent,
            instance: self.name("pod-", 2),
            person: self.name("person-", 6),
            above,
            credential: None,
        };
        self.oracle.sessions.push(session);
        position
    }

    /// A sub-agent either names its parent once, or is spawned.
    async fn start(&mut self, above: Option<usize>) {
        let agent = self.name("agent-", 5);
        let session = self.add_session(agent.clone(), above);
        let mut event = self.event(session, Body::RunStarted(v1::RunStarted::default()));

        match above {
            Some(parent) if self.below(2) == 0 => {
                event.session.as_mut().unwrap().parent_session_id = format!("run-{parent}")
            }
            Some(parent) => {
                let spawn = v1::SubAgentSpawned {
                    child_session_id: format!("run-{session}"),
                    child_agent_id: agent,
                    ..Default::default()
                };
                self.record(
                    parent,
                    &self.event(parent, Body::SubAgentSpawned(spawn)),
                    Activity::Spawn(session),
                )
                .await;
            }
            None => {
                let credential = self.name("key-", 5);
                self.name_credential(session, &mut event, credential);
            }
        }
        self.record(session, &event, Activity::Start).await;
    }

    async fn hand_off(&mut self, session: usize) {
        let next = self.actor();
        let handoff = v1::HandedOff {
            to_session_id: format!("run-{next}"),
            ..Default::default()
        };
        self.record(
            session,
            &self.event(session, Body::HandedOff(handoff)),
            Activity::HandOff(next),
        )
        .await;
    }

    async fn call(&mut self, session: usize) {
        let (tool, file) = (
            self.pick(&["read", "write", "purge", "deploy"]),
            self.name("file://", 5),
        );
        let mut event = self.event(session, Body::ActionIntent(intent(tool, &file)));
        if self.below(3) == 0 {
            let renewed = self.name("key-", 5);
            self.name_credential(session, &mut event, renewed);
        }
        event.token_request = (tool == "deploy").then(|| v1::TokenRequest {
            audience: "cluster".to_owned(),
            scopes: vec!["deploy".to_owned()],
            lifetime_s: 60,
            key_id: "key".to_owned(),
            tool_maps_digest: self.tool_maps_digest.clone(),
        });

        let index = self.record(session, &event, Activity::Start).await;
        let token = event
            .token_request
            .map(|_| format!("{index}-{}", hex::encode(&event.event_id[8..])));
        self.tokens.extend(token.clone());
        self.oracle.events.last_mut().unwrap().activity = Activity::Call { tool, file, token };
        self.running.push((session, index, event.event_id));
    }

    /// Denied calls run too.
    async fn finish_call(&mut self) {
        if self.running.is_empty() {
            return;
        }
        let position = self.below(self.running.len());
        let (session, call, intent_event_id) = self.running.remove(position);
        let records = 1 + self.below(500) as u64;

        let outcome = v1::ActionOutcome {
            intent_event_id,
            status: v1::OutcomeStatus::Succeeded.into(),
            records,
            ..Default::default()
        };
        let event = v1::Event {
            attribution: Some(v1::Attribution {
                unattributed: v1::UnattributedReason::SystemInternal.into(),
                ..Default::default()
            }),
            ..self.event(session, Body::ActionOutcome(outcome))
        };
        self.record(session, &event, Activity::Outcome { call, records })
            .await;
    }

    async fn use_memory(&mut self, session: usize) {
        let record_id = self.name("r", 3);
        let (verb, activity) = match self.below(2) {
            0 => (
                v1::MemoryVerb::Upsert,
                Activity::Remember(record_id.clone()),
            ),
            _ => (v1::MemoryVerb::Search, Activity::Recall(record_id.clone())),
        };
        let access = v1::MemoryAccess {
            store_id: "notes".to_owned(),
            record_id,
            verb: verb.into(),
            records: 1,
        };
        self.record(
            session,
            &self.event(session, Body::MemoryAccess(access)),
            activity,
        )
        .await;
    }

    /// A target's session may have the uses of several tokens.
    async fn use_token(&mut self) {
        if self.tokens.is_empty() {
            return;
        }
        let known = self
            .oracle
            .sessions
            .iter()
            .rposition(|it| it.agent == "target")
            .filter(|_| self.below(2) == 0);
        let session = known.unwrap_or_else(|| self.add_session("target".to_owned(), None));

        let mut event = self.event(session, Body::DataAccess(v1::DataAccess::default()));
        event.set_vantage(v1::Vantage::TargetObserved);
        let token = self.pick(&self.tokens.clone());
        self.name_credential(session, &mut event, token);
        self.record(session, &event, Activity::TokenUse).await;
    }
}

pub(super) fn intent(tool: &str, uri: &str) -> v1::ActionIntent {
    let verb = if tool == "write" {
        v1::ActionVerb::ResourceWrite
    } else {
        v1::ActionVerb::ToolCall
    };
    v1::ActionIntent {
        verb: verb.into(),
        tool: Some(v1::Tool {
            name: tool.to_owned(),
            ..Default::default()
        }),
        resources: vec![v1::Resource {
            uri: uri.to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    }
}
