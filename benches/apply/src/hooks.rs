//! The events that a relay records for a coding agent's hooks: 20 people at work, in sessions of 150
//! calls. Their fields and sizes are those of Claude Code's calls.

use proofline_apply_bench::{TENANT, scatter};
use proofline_proto::v1::{self, event::Body};

pub(crate) const PACK: &str = include_str!("../../../client/rules/coding-agents.cedar");

const CALLS_PER_SESSION: u64 = 150;
const PEOPLE: u64 = 20;
const FILES: u64 = 400;

/// Returns the intent and the outcome of the call with this number.
pub(crate) fn call(number: u64, unix_ns: u64) -> [v1::Event; 2] {
    let person = number % PEOPLE;
    let session = number / (CALLS_PER_SESSION * PEOPLE) * PEOPLE + person;
    let (intent, resource) = intent(number, person);

    let payload = |name: &str, salt, size_bytes| v1::Commitment {
        name: name.to_owned(),
        algorithm: v1::CommitmentAlgorithm::Blake3Keyed.into(),
        digest: random(number, salt, 32),
        size_bytes,
        media_type: "application/json".to_owned(),
        ..Default::default()
    };
    let common = common(number, session, person, unix_ns);

    let access = v1::DataAccess {
        resource: Some(resource),
        verb: intent.verb,
        records: 1,
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let outcome = v1::ActionOutcome {
        intent_event_id: random(number, 1, 16),
        status: v1::OutcomeStatus::Succeeded.into(),
        records: 1,
        bytes_in: 900 + scatter(number, 2) % 200,
        duration_ms: scatter(number, 3) % 900,
        accesses: vec![access],
        report_digest: random(number, 4, 16),
        ..Default::default()
    };

    let memory = v1::CollectorMemory {
        id: random(session, 5, 8),
        claims_whole: true,
        project: random(person, 6, 8),
        keys: vec![7; 8],
        local_only: true,
        project_path: random(person, 7, 16),
        ..Default::default()
    };
    let asked = v1::Event {
        event_id: random(number, 1, 16),
        payloads: vec![payload("gen_ai.tool.call.arguments", 8, 45)],
        collector_memory: Some(memory),
        body: Some(Body::ActionIntent(intent)),
        ..common.clone()
    };
    let ended = v1::Event {
        event_id: random(number, 9, 16),
        observed_unix_ns: unix_ns - scatter(number, 9) % 1_000_000,
        payloads: vec![payload("gen_ai.tool.call.result", 10, outcome.bytes_in)],
        body: Some(Body::ActionOutcome(outcome)),
        ..common
    };
    [asked, ended]
}

fn common(number: u64, session: u64, person: u64, unix_ns: u64) -> v1::Event {
    let text = |salt| hex::encode(random(number, salt, 16));
    let unix_ns = unix_ns - 1_000_000 - scatter(number, 11) % 100_000_000;

    v1::Event {
        tenant_id: TENANT.to_owned(),
        observed_unix_ns: unix_ns,
        vantage: v1::Vantage::SelfReported.into(),
        session: Some(v1::SessionRef {
            session_id: hex::encode(random(session, 12, 18)),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(v1::Principal {
                kind: v1::PrincipalKind::Human.into(),
                subject: format!("person-{person}"),
                ..Default::default()
            }),
            agent: Some(v1::Agent {
                agent_id: "claude-code".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        }),
        correlation: Some(v1::Correlation {
            protocol: "proofline-relay/hook".to_owned(),
            request_id: format!("you/claude-code:{}.{}", text(13), text(14)),
            tool_maps: vec!["claude-code shipped:36a9cc705f815b7b".to_owned()],
            ..Default::default()
        }),
        request: Some(Box::new(v1::CallerRequest {
            kind: v1::RequestKind::ReusableCall.into(),
            key: random(number, 15, 16),
            fingerprint: random(number, 0, 32),
            received_unix_ns: unix_ns - scatter(number, 12) % 1_000_000,
            kept_s: 3_600,
        })),
        ..Default::default()
    }
}

/// A third of the calls run a command, and the others read a file.
fn intent(number: u64, person: u64) -> (v1::ActionIntent, v1::Resource) {
    let is_command = scatter(number, 5).is_multiple_of(3);
    let (name, verb, effect, uri) = if is_command {
        let uri = "shell:Bash".to_owned();
        (
            "Bash",
            v1::ActionVerb::CodeExecution,
            v1::CallEffect::Ordinary,
            uri,
        )
    } else {
        let uri = format!(
            "file:~/project-{person}/src/module_{}.py",
            scatter(number, 6) % FILES
        );
        (
            "Read",
            v1::ActionVerb::ResourceRead,
            v1::CallEffect::Read,
            uri,
        )
    };

    let mut resource = v1::Resource {
        uri,
        ..Default::default()
    };
    resource.set_environment(v1::Environment::Development);
    let step = is_command.then(|| v1::OutlineStep {
        program: "pytest".to_owned(),
        effect: effect.into(),
        ..Default::default()
    });

    let intent = v1::ActionIntent {
        verb: verb.into(),
        tool: Some(v1::Tool {
            name: name.to_owned(),
            call_id: format!("toolu_01{}", hex::encode(random(number, 7, 11))),
            ..Default::default()
        }),
        resources: vec![resource.clone()],
        action_digest: random(number, 8, 32),
        outline: Some(v1::Outline {
            steps: Vec::from_iter(step),
            effect: effect.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    (intent, resource)
}

fn random(number: u64, salt: u64, bytes: usize) -> Vec<u8> {
    let words = (0..).map(|word| scatter(scatter(number, salt), word));
    words.flat_map(u64::to_be_bytes).take(bytes).collect()
}
