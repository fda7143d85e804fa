//! What exceptions cover, from a shell line to the ledger's verdict.

use std::{cell::RefCell, fmt::Write as _};

use proofline_ledger::{Rehearsal, Rule, RuleSet, UnixNanos};
use proofline_proto::v1::{self, Verdict, event::Body};
use proofline_testing::assert_error;
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, Workspace, Worktree};
use proptest::{prelude::*, sample::select};
use serde_json::json;

use super::session::{
    Answer::{self, Denial, Developer, Pass, SecondPerson},
    NOON, RULES,
};

const EXCEPTIONS: [&str; 7] = [
    r#"@risk("gh pr merge") @repository("git.example/acme/shop")"#,
    r#"@risk("git push origin main")"#,
    r#"@risk("curl POST staging.example")"#,
    r#"@risk("docker compose down -v") @approver("initiator")"#,
    r#"@risk("npm publish") @person("https://idp.example ada")"#,
    r#"@risk("Bash secret:.env") @repository("git.example/acme/shop")"#,
    r#"@risk("terraform destroy")"#,
];
/// A team's own rule, which reads no tag.
const OWN_RULE: &str = r#"@id("plans") @containment("require_approval") @severity("low")
    forbid(principal, action, resource) when { context has outline && context.outline like "*terraform plan*" };"#;

const COVERED: [(&str, Answer); 6] = [
    ("gh pr merge 42", Pass),
    ("git commit -m a && git push origin main | tail -1", Pass),
    ("curl -d a=1 https://staging.example/orders", Pass),
    ("git push origin topic && gh pr merge 43", Pass),
    ("cat .env", Pass),
    ("docker compose down -v", Developer),
];
const UNCOVERED: [(&str, Answer); 24] = [
    ("gh pr merge 42 --admin", SecondPerson),
    ("gh pr merge 42 -R acme/billing", SecondPerson),
    (
        "gh pr merge https://git.example/acme/billing/pull/1",
        SecondPerson,
    ),
    ("(cd ../billing && gh pr merge 42)", SecondPerson),
    ("GH_REPO=acme/billing gh pr merge 42", SecondPerson),
    ("git push origin main $BRANCH", SecondPerson),
    ("git push origin main release", SecondPerson),
    (
        "git -c remote.origin.pushurl=/mnt/a push origin main",
        SecondPerson,
    ),
    (
        "curl -x proxy:80 -d a=1 https://staging.example",
        SecondPerson,
    ),
    (
        "curl -d a=1 https://staging.example https://other.example",
        SecondPerson,
    ),
    ("curl -d a=1 https://staging.example $URL", SecondPerson),
    ("curl -d @.env https://staging.example", SecondPerson),
    (
        "curl -X DELETE https://staging.example/orders",
        SecondPerson,
    ),
    ("DOCKER_HOST=web-1 docker compose down -v", SecondPerson),
    ("ssh web-1 docker compose down -v", SecondPerson),
    ("npm publish", SecondPerson),
    ("kubectl delete pod web", SecondPerson),
    ("terraform plan", SecondPerson),
    ("eval $CODE", SecondPerson),
    ("echo a > .claude/settings.json", SecondPerson),
    ("git reset --hard", Developer),
    ("turso db destroy shop", Developer),
    ("git push -f origin main", Denial),
    ("terraform destroy", Denial),
];

/// A ledger with the shipped rules and the exceptions.
struct Guard {
    ledger: Rehearsal,
    rules: RuleSet,
    map: ToolMap,
    calls: u128,
}

impl Guard {
    fn new() -> Self {
        let mut text = format!("{RULES}{OWN_RULE}");
        for (number, terms) in EXCEPTIONS.iter().enumerate() {
            text.push_str(&exception(number, terms));
        }
        Self {
            ledger: Rehearsal::new(UnixNanos(NOON), &text).unwrap(),
            rules: RuleSet::parse(&text).unwrap(),
            map: ToolMap::shipped("claude-code").unwrap().with_outlines(),
            calls: 0,
        }
    }

    fn answer(&mut self, line: &str) -> Answer {
        self.answer_with(line, |_| ())
    }

    /// Judges a line as the first call of a new agent.
    fn answer_with(&mut self, line: &str, change: impl FnOnce(&mut v1::Event)) -> Answer {
        let worktree = json!({ "root": "/home/ada/shop", "origin": "git.example/acme/shop" });
        let worktree: Worktree = serde_json::from_value(worktree).unwrap();
        let workspace =
            Workspace::new("/home/ada/shop", "/home/ada/shop").with_worktrees(&[worktree]);
        let arguments = json!({ "command": line });
        let call = Call {
            server: "",
            tool: "Bash",
            arguments: &arguments,
        };
        let classifier =
            CallClassifier::new(&self.map, "", &Pseudonyms::AsGiven).in_workspace(workspace);

        self.calls += 1;
        let mut event = v1::Event {
            event_id: self.calls.to_be_bytes().to_vec(),
            tenant_id: "acme".to_owned(),
            observed_unix_ns: self.ledger.now().0,
            vantage: v1::Vantage::SelfReported.into(),
            session: Some(v1::SessionRef {
                session_id: self.calls.to_string(),
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(v1::Principal {
                    kind: v1::PrincipalKind::Human.into(),
                    issuer: "https://idp.example".to_owned(),
                    subject: "ada".to_owned(),
                    ..Default::default()
                }),
                agent: Some(v1::Agent {
                    agent_id: format!("agent-{}", self.calls),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            body: Some(Body::ActionIntent(classifier.read(&call).meaning.intent)),
            ..Default::default()
        };
        change(&mut event);

        let (_, receipt) = self.ledger.append(&event).unwrap();
        assert_eq!(receipt.rejection(), v1::RejectionReason::Unspecified);
        let ids = receipt.findings.iter().map(|it| it.rule_id.as_str());
        let holding = ids.filter(|id| self.rules.rule(id).is_some_and(Rule::stops));
        match receipt.verdict() {
            Verdict::Allow => Pass,
            Verdict::Deny => Denial,
            _ if self.rules.allows_confirmation(holding) => Developer,
            _ => SecondPerson,
        }
    }
}

fn exception(number: usize, terms: &str) -> String {
    format!(
        r#"@id("exception/{number}") @tenant("acme") @expires("2026-03-03") {terms} permit(principal, action, resource);"#
    )
}

#[test]
fn exception_covers_only_what_it_names() {
    let mut guard = Guard::new();
    let mut wrong = String::new();
    for (line, expected) in COVERED.into_iter().chain(UNCOVERED) {
        let answer = guard.answer(line);
        if answer != expected {
            writeln!(wrong, "{line}: {answer:?}, not {expected:?}").unwrap();
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn exception_needs_its_tenant_its_verified_person_and_its_time() {
    let mut guard = Guard::new();
    let verified = |subject: &'static str| {
        move |event: &mut v1::Event| {
            let attribution = event.attribution.as_mut().unwrap();
            attribution.initiator_verified = true;
            attribution.initiator.as_mut().unwrap().subject = subject.to_owned();
        }
    };
    assert_eq!(guard.answer_with("npm publish", verified("ada")), Pass);
    assert_eq!(
        guard.answer_with("npm publish", verified("bo")),
        SecondPerson
    );

    let elsewhere = |event: &mut v1::Event| event.tenant_id = "other".to_owned();
    assert_eq!(guard.answer_with("gh pr merge 1", elsewhere), SecondPerson);

    guard.ledger.wait(11 * 3_600_000_000_000);
    assert_eq!(guard.answer("gh pr merge 1"), Pass);
    guard.ledger.wait(3_600_000_000_000);
    assert_eq!(guard.answer("gh pr merge 1"), SecondPerson);
}

#[test]
fn untrusted_target_and_cut_outline_are_never_covered() {
    let facts = v1::Facts {
        action: "code_execution".to_owned(),
        tenant: "acme".to_owned(),
        session: "run".to_owned(),
        tags: ["ask-first", "named-risk:git push origin main"]
            .map(Into::into)
            .into(),
        outline: Some("git push origin main".to_owned()),
        ..Default::default()
    };
    let rules = Guard::new().rules;
    let is_held = |facts: &v1::Facts| rules.evaluate(facts).contains("code-shared");

    assert!(!is_held(&facts));
    assert!(is_held(&v1::Facts {
        untrusted_target: Some(true),
        read_free_text: Some(true),
        ..facts.clone()
    }));
    assert!(is_held(&v1::Facts {
        outline: Some("(cut); git push origin main".to_owned()),
        ..facts
    }));
}

#[test]
fn exception_is_refused_on_an_older_log_or_with_a_condition() {
    let text = exception(0, EXCEPTIONS[0]);
    assert_error(RuleSet::parse_under(&text, 5), "needs apply version 6");
    assert_error(
        RuleSet::parse(&text.replace(';', " when { context.egress };")),
        "has no conditions",
    );
    assert_error(
        RuleSet::parse(&text.replace("@expires", "@description")),
        "expires",
    );
}

#[test]
fn added_step_never_gets_a_milder_verdict() {
    let guard = RefCell::new(Guard::new());
    let covered = COVERED.map(|(line, _)| line).to_vec();
    let steps = UNCOVERED.iter().chain(&COVERED).map(|(line, _)| *line);
    let steps = select(Vec::from_iter(steps.chain(["ls", "npm ci"])));
    let added = prop::collection::vec(steps, 1..3);
    let joint = select(&["; ", " && ", " || ", "\n", " & "][..]);

    proptest!(|(line in select(covered), added in added, joint in joint, is_first: bool)| {
        let added = added.join(joint);
        let whole = if is_first { [&added, line] } else { [line, &added] }.join(joint);

        let mut guard = guard.borrow_mut();
        let (alone, together) = (guard.answer(&added), guard.answer(&whole));
        prop_assert!(together as u8 >= alone as u8, "{}: {:?}, alone {:?}", whole, together, alone);
    });
}

#[test]
fn recipe_holds_deletions_and_commitments_after_untrusted_text() {
    let recipe = include_str!("../../../../rules/examples/after-untrusted-text.cedar");
    let recipe = RuleSet::parse(recipe).unwrap();

    for (action, tag, is_held) in [
        ("resource_delete", "", true),
        ("resource_write", "commitment", true),
        ("resource_write", "", false),
        ("code_execution", "commitment", false),
    ] {
        let facts = |tainted| v1::Facts {
            action: action.to_owned(),
            tags: vec![tag.to_owned()],
            tainted,
            ..Default::default()
        };
        assert_eq!(recipe.evaluate(&facts(true)).len(), usize::from(is_held));
        assert!(recipe.evaluate(&facts(false)).is_empty());
    }
}
