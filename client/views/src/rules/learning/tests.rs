use proofline_ledger::{EntryIndex, Rehearsal, UnixNanos, entry};
use proofline_proto::v1::{self, event::Body};

use super::*;
use crate::rules::limits::{LimitScope, SessionPeaks};

const RULES: &str = r#"
    @id("keep-facts") @containment("alert") @severity("info")
    forbid(principal, action, resource);
    @id("hold") @containment("require_approval") @severity("low")
    forbid(principal, action in Action::"intent", resource) when { context.tool == "pay" };
    @id("stop") @containment("suspend_session") @severity("low")
    forbid(principal, action in Action::"intent", resource) when { context.tool == "escape" };
"#;

struct Log {
    ledger: Rehearsal,
    /// The session, agent and vantage of the next events.
    template: v1::Event,
    size: u64,
}

impl Log {
    fn new() -> Self {
        Self {
            ledger: Rehearsal::new(UnixNanos(1_772_452_800_000_000_000), RULES).unwrap(),
            template: v1::Event::default(),
            size: 0,
        }
    }

    fn enter(&mut self, tenant: &str, agent: &str, session: &str, parent: &str) {
        let person = v1::Principal {
            kind: v1::PrincipalKind::Human.into(),
            issuer: "https://idp.example".into(),
            subject: "u-1".into(),
            ..Default::default()
        };
        self.template = v1::Event {
            tenant_id: tenant.into(),
            vantage: v1::Vantage::GatewayObserved.into(),
            observed_unix_ns: self.ledger.now().0,
            session: Some(v1::SessionRef {
                session_id: session.into(),
                parent_session_id: parent.into(),
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(person),
                agent: Some(v1::Agent {
                    agent_id: agent.into(),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            ..Default::default()
        };
    }

    fn next_id(&self) -> Vec<u8> {
        u128::from(self.size + 1).to_be_bytes().into()
    }

    fn append(&mut self, body: Body) -> v1::Facts {
        let event = v1::Event {
            event_id: self.next_id(),
            body: Some(body),
            ..self.template.clone()
        };
        let (index, receipt) = self.ledger.append(&event).unwrap();
        assert_eq!(receipt.rejection, 0, "{receipt:?}");

        self.size = index.0 + 1;
        self.ledger.facts(index).unwrap().unwrap_or_default()
    }

    fn prompt(&mut self, template: &str) {
        self.append(Body::IntentDeclared(v1::IntentDeclared {
            template: template.into(),
            ..Default::default()
        }));
    }

    /// File 0 has no digest.
    fn ask(&mut self, tool: &str, file: u8) -> v1::Facts {
        self.append(Body::ActionIntent(v1::ActionIntent {
            verb: v1::ActionVerb::ResourceRead.into(),
            tool: Some(v1::Tool {
                name: tool.into(),
                ..Default::default()
            }),
            resources: vec![v1::Resource {
                uri: format!("file:{file}"),
                ..Default::default()
            }],
            action_digest: if file == 0 {
                Vec::new()
            } else {
                vec![file; 32]
            },
            ..Default::default()
        }))
    }

    fn read(&mut self, file: u8, bytes_in: u64) {
        let intent_event_id = self.next_id();
        self.ask("read", file);
        self.append(Body::ActionOutcome(v1::ActionOutcome {
            intent_event_id,
            status: v1::OutcomeStatus::Succeeded.into(),
            bytes_in,
            ..Default::default()
        }));
    }

    fn entries(&self) -> impl Iterator<Item = LogEntry> {
        (0..u64::MAX)
            .map_while(|index| entry::entry(self.ledger.store(), EntryIndex(index)).unwrap())
            .map(|it| LogEntry::parse(&it).unwrap())
    }

    fn history(&self, to: u64) -> History {
        let mut history = History::new(None, [None, Some(WindowBound::Index(to))]);
        for entry in self.entries() {
            let index = EntryIndex(entry.index.0);
            history.add_entry(entry);
            if let Some(facts) = self.ledger.facts(index).unwrap() {
                history.add_facts(index.0, &facts);
            }
        }
        history
    }

    fn learn(&self, to: u64) -> LearnedLimits {
        LearnedLimits::new(&self.history(to), 0..to, None).unwrap()
    }
}

#[test]
fn limit_is_four_times_the_usual_of_measured_sessions() {
    let mut log = Log::new();
    for number in 1..=20 {
        log.enter(
            "acme",
            &format!("coder~{number}"),
            &format!("s-{number}"),
            "",
        );
        (1..=number).for_each(|file| log.read(file, 1_000));

        log.enter("globex", "coder", &format!("s-{number}"), "");
        log.read(1, 0);
    }

    // Neither a contained session nor its earlier child counts.
    log.enter("acme", "coder", "child", "bad");
    (1..30).for_each(|file| log.read(file, 1_000));
    log.enter("acme", "coder", "bad", "");
    log.ask("escape", 1);
    log.enter("acme", "new", "only", "");
    log.read(1, 1);

    let end = log.size;
    let learned = log.learn(end);
    let set = RuleSet::parse(&learned.rules).unwrap();
    let limits = |tenant, agent| {
        MEASURES.map(|measure| LimitScope::new(tenant, agent).limit_in(&set, measure))
    };
    assert_eq!(
        limits("acme", "coder~other"),
        [Some(72), Some(72), Some(72_000)]
    );
    assert_eq!(limits("globex", "coder"), [Some(10), Some(20), None]);
    assert_eq!(limits("acme", "new"), [None; 3]);
    assert_eq!(learned.limits.len(), 9);

    log.enter("acme", "coder~20", "s-20", "");
    log.ask("escape", 1);
    assert_eq!(log.learn(end).rules, learned.rules);
    assert_ne!(log.learn(log.size + 2).limits[0].sessions.to_string(), "20");
}

#[test]
fn rule_fires_only_for_its_own_agent_above_its_limit() {
    let long = "a".repeat(200);
    let names = [
        ("a.b", "c"),
        ("a", "b.c"),
        ("a", "b*"),
        ("a", "b\"\\é"),
        ("a", &long),
    ];
    let scopes = names.map(|(tenant, agent)| LimitScope::new(tenant, agent));
    let set = RuleSet::parse(
        &scopes
            .each_ref()
            .map(|it| it.rule(MEASURES[0], 12, 3, 20))
            .concat(),
    )
    .unwrap();

    for scope in scopes {
        let fired = |session_resources| {
            Vec::from_iter(set.evaluate(&v1::Facts {
                action: "tool_call".into(),
                tenant: scope.tenant.clone(),
                agent: format!("{}~7", scope.agent),
                session_resources,
                ..Default::default()
            }))
        };
        assert_eq!(
            [fired(12), fired(13)],
            [vec![], vec![scope.rule_id(MEASURES[0])]]
        );
    }
}

#[test]
fn only_a_persons_prompt_ends_a_turn() {
    let mut log = Log::new();
    for (session, parent, template) in [
        ("typed", "", ""),
        ("scheduled", "", "automatic"),
        ("child", "typed", ""),
    ] {
        log.enter("acme", "coder", session, parent);
        for file in [1, 2, 1] {
            log.prompt(template);
            log.read(file, 5);
        }
    }

    let entries: Vec<_> = log.entries().collect();
    let shown = SessionPeaks::from_entries(&entries)
        .into_iter()
        .map(|it| (it.peaks, it.is_partial));
    assert_eq!(
        Vec::from_iter(shown),
        [
            ([2, 1, 15], false),
            ([2, 3, 15], false),
            ([2, 3, 15], false)
        ]
    );

    let (_, facts) = log.history(log.size).peaks().pop_first().unwrap();
    assert_eq!(facts, [[2, 2, 2], [3, 3, 1], [15, 15, 15]]);
}

#[test]
fn repeats_are_those_of_the_last_32_calls() {
    let mut log = Log::new();
    let mut calls: [Vec<(&str, u8)>; 2] = Default::default();
    let mut random = [0; 300];
    blake3::Hasher::new().finalize_xof().fill(&mut random);

    for number in random {
        let (session, file) = (usize::from(number % 2), number / 2 % 4);
        let tool = ["read", "read", "list", "pay"][usize::from(number / 8 % 4)];
        log.enter("acme", "coder", &format!("s-{session}"), "");
        let repeats = log.ask(tool, file).repeats;

        let earlier = calls[session]
            .iter()
            .rev()
            .take(31)
            .filter(|it| **it == (tool, file))
            .count() as u64;
        assert_eq!(repeats, (file > 0).then_some(earlier + 1));

        // A held attempt stays out of the window, and so does a second report.
        if file > 0 && tool != "pay" {
            calls[session].push((tool, file));
            log.template.set_vantage(v1::Vantage::SelfReported);
            log.ask(tool, file);
        }
    }
}

#[test]
fn turns_that_an_older_log_did_not_measure_teach_nothing() {
    let mut log = Log::new();
    log.enter("acme", "coder", "hooks", "");
    log.prompt("");
    log.read(1, 5);
    log.enter("acme", "coder", "runs", "");
    log.append(Body::RunStarted(v1::RunStarted::default()));
    log.read(1, 5);

    let mut history = History::new(None, [None; 2]);
    for mut entry in log.entries().filter(|entry| entry.event.is_some()) {
        let index = EntryIndex(entry.index.0);
        entry.decision.as_mut().unwrap().relations = None;
        history.add_entry(entry);
        history.add_facts(index.0, &log.ledger.facts(index).unwrap().unwrap());
    }

    let (_, peaks) = history.peaks().pop_first().unwrap();
    assert_eq!(peaks.map(|peaks| peaks.len()), [2, 1, 2]);
}
