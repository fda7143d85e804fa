use proofline_proto::content::{DroppedPayload, RESULT};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;

const DANA: &str = "dana@acme.example";

/// A service whose ledger has no rules, and knows the agents that it is given.
struct Fixture {
    service: FilterService,
    known_agents: Vec<String>,
    is_dana_contained: bool,
    /// What the node says of the rules, if it has any.
    rules: Option<v1::GetRulesResponse>,
    /// `None` in an outage.
    head: Option<v1::GetCollectorHeadResponse>,
    directory: TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self::with_map("")
    }

    /// Takes the map from the copy on disk, as after a restart in an outage.
    fn with_map(text: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = proofline_format::BundleFile {
            name: "own".to_owned(),
            tool_maps: vec!["own".to_owned()],
            text: text.to_owned(),
        };
        let kept = v1::GetRulesResponse {
            bundle: Some(proofline_format::pack_bundle(&[file]).unwrap()),
            apply_version: 6,
            ..Default::default()
        };
        std::fs::write(
            maps::copy_path("gateway", directory.path()),
            kept.encode_to_vec(),
        )
        .unwrap();

        let profile = directory.path().join("profile.toml");
        std::fs::write(&profile, "policy = 'policy.txt'").unwrap();
        std::fs::write(directory.path().join("policy.txt"), "log first").unwrap();
        Self {
            service: FilterService::new(&profile, "gateway", directory.path()).unwrap(),
            known_agents: Vec::new(),
            is_dana_contained: false,
            rules: None,
            head: Some(v1::GetCollectorHeadResponse {
                registration: Some(v1::RegisterCollector {
                    tenant_id: "acme".to_owned(),
                    ..Default::default()
                }),
                apply_version: 7,
                ..Default::default()
            }),
            directory,
        }
    }

    fn respond(&mut self, step: FilterStep, items: Vec<FilterItem>) -> FilterResponse {
        let mut request = FilterRequest {
            step: step.into(),
            items,
            ..Default::default()
        };
        loop {
            let response = self.service.respond(request.clone());
            if response.calls.is_empty() {
                return response;
            }
            for mut call in response.calls {
                if call.method.ends_with("Head") {
                    call.response = self.head.as_ref().map(|head| head.encode_to_vec());
                } else if call.method.ends_with("Rules") && self.rules.is_some() {
                    call.response = self.rules.as_ref().map(|rules| rules.encode_to_vec());
                } else if !call.may_fail {
                    let asked = v1::GetSessionBindingRequest::decode(&*call.request).unwrap();
                    let binding = v1::GetSessionBindingResponse {
                        agent_known: self.known_agents.contains(&asked.agent_id),
                        target_contained: self.is_dana_contained
                            && asked.target.is_some_and(|it| it.id == DANA),
                        ..Default::default()
                    };
                    call.response = Some(binding.encode_to_vec());
                }
                request.calls.push(call);
            }
        }
    }

    fn run(&mut self, step: FilterStep, item: FilterItem) -> (v1::Event, FilterItem) {
        let mut response = self.respond(step, vec![item]);
        assert_eq!(response.error, "");
        let item = response.items.remove(0);
        (decode(&item.event).unwrap(), item)
    }

    fn agent(&mut self, id: &str) -> String {
        let mut event = event(Body::Heartbeat(Default::default()));
        let agent = v1::Agent {
            agent_id: id.to_owned(),
            ..Default::default()
        };
        event.attribution.get_or_insert_default().agent = Some(agent);
        let (signed, _) = self.run(FilterStep::Sign, item(&event, &[]));
        signed.attribution.unwrap().agent.unwrap().agent_id
    }

    fn intend(
        &mut self,
        stated: v1::ActionIntent,
        arguments: &Value,
    ) -> (v1::ActionIntent, FilterItem) {
        let given = item(
            &event(Body::ActionIntent(stated)),
            &[(ARGUMENTS, arguments)],
        );
        match self.run(FilterStep::Record, given) {
            (
                v1::Event {
                    body: Some(Body::ActionIntent(intent)),
                    ..
                },
                item,
            ) => (intent, item),
            other => panic!("{other:?}"),
        }
    }

    fn report(&mut self, tool: &str, arguments: &Value, result: &Value) -> (v1::Event, FilterItem) {
        let outcome = v1::ActionOutcome {
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        let given = FilterItem {
            intent: self.intend(call(tool), arguments).1.event,
            arguments: Some(arguments.to_string().into_bytes()),
            ..item(&event(Body::ActionOutcome(outcome)), &[(RESULT, result)])
        };
        self.run(FilterStep::Record, given)
    }
}

fn event(body: Body) -> v1::Event {
    v1::Event {
        tenant_id: "acme".to_owned(),
        body: Some(body),
        ..Default::default()
    }
}

fn item(event: &v1::Event, content: &[(&str, &Value)]) -> FilterItem {
    let content = content.iter().map(|(name, value)| v1::FilterContent {
        name: (*name).to_owned(),
        data: value.to_string().into_bytes(),
    });
    FilterItem {
        event: event.encode_to_vec(),
        content: content.collect(),
        ..Default::default()
    }
}

fn call(tool: &str) -> v1::ActionIntent {
    v1::ActionIntent {
        tool: Some(v1::Tool {
            name: tool.to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

#[test]
fn only_a_new_agent_gets_a_pseudonym() {
    let mut fixture = Fixture::new();
    fixture.known_agents = vec![DANA.to_owned(), "claude-code".to_owned()];

    assert_eq!(fixture.agent(DANA), DANA);
    assert_eq!(fixture.agent(&format!("{DANA}~1f")), format!("{DANA}~1f"));
    assert!(fixture.agent("kim@acme.example").starts_with("p-"));
    assert!(
        fixture
            .agent(&format!("claude-code~{DANA}"))
            .starts_with("claude-code~p-")
    );
}

#[test]
fn signed_event_passes_the_filter_unchanged() {
    let mut fixture = Fixture::new();
    let command =
        json!({"command": format!("curl -u {DANA}:Xk7secret9z https://x.example > /home/dana/a")});
    let (_, recorded) = fixture.intend(call("Bash"), &command);
    let (mut signed, _) = fixture.run(FilterStep::Sign, recorded);

    let filter = EventFilter::new(&Default::default(), PseudonymKey::new([0; 32]));
    assert!(!filter.would_change(&mut signed) && !filter.would_change_names(&mut signed));
    assert!(!proofline_privacy::may_have_digest(&signed.encode_to_vec()));
    assert!(!format!("{signed:?}").contains("dana"), "{signed:?}");
}

#[test]
fn graver_of_the_stated_and_the_mapped_counts() {
    let mut fixture = Fixture::with_map(
        "[tool.pay]\ntier = 'write'\namount = { paid = 'arguments.n', minor_units = 1 }\n[[tool.pay.resource]]\nuri = 'bank:mapped'",
    );
    for (stated_amount, expected) in [(5, 7), (9, 9)] {
        let mut stated = v1::ActionIntent {
            amount_minor: stated_amount,
            resources: vec![v1::Resource {
                uri: "bank:stated".to_owned(),
                ..Default::default()
            }],
            ..call("pay")
        };
        stated
            .tool
            .as_mut()
            .unwrap()
            .set_tier(v1::RiskTier::Destructive);
        let (merged, _) = fixture.intend(stated, &json!({"n": 7}));

        let uris: Vec<_> = merged.resources.iter().map(|it| it.uri.as_str()).collect();
        assert_eq!(uris, ["bank:stated", "bank:mapped"]);
        assert_eq!(merged.amount_minor, expected);
        assert_eq!(merged.tool.unwrap().tier(), v1::RiskTier::Destructive);
    }
}

#[test]
fn record_of_an_earlier_result_is_known_and_a_missing_one_unreadable() {
    let mut fixture = Fixture::with_map(
        "[[tool.get.resource]]\nuri = 'booking:{arguments.id}'\nrecord = 'result'\n\
         [[tool.cancel.resource]]\nuri = 'booking:{arguments.id}'\ntags = ['was:{known.price}']",
    );
    fixture.report("get", &json!({"id": 1}), &json!({"price": 40}));

    let (known, _) = fixture.intend(call("cancel"), &json!({"id": 1}));
    assert_eq!(known.resources[0].tags, ["was:40"]);
    assert_ne!(
        fixture
            .intend(call("cancel"), &json!({"id": 2}))
            .1
            .unreadable,
        ""
    );
}

#[test]
fn result_with_too_many_owners_is_dropped_and_its_outcome_kept() {
    let mut fixture = Fixture::with_map(
        "[[tool.list.resource]]\nuri = 'crm:all'\nowner = 'result.users'\n[[tool.list.resource]]\nuri = 'crm:more'\nowner = 'result.others'",
    );
    let names = |prefix: &str| Vec::from_iter((0..40).map(|number| format!("{prefix}{number}")));
    let (outcome, item) = fixture.report(
        "list",
        &json!({}),
        &json!({"users": names("u"), "others": names("o")}),
    );

    assert!(item.content.is_empty(), "{outcome:?}");
    assert!(DroppedPayload::from_commitment(&outcome.payloads[0]).is_some());
}

#[test]
fn unknown_field_is_refused_with_its_position() {
    let known = item(&event(Body::Heartbeat(Default::default())), &[]);
    let mut later = known.clone();
    later.event.extend(b"\xf8\x7f\x01");

    let response = Fixture::new().respond(FilterStep::Record, vec![known, later]);
    assert_eq!((response.invalid_item, response.items.len()), (Some(1), 0));
}

#[test]
fn repeat_of_an_unfiltered_event_is_the_same() {
    let mut fixture = Fixture::new();
    let (_, repeat) = fixture.run(FilterStep::Record, note(DANA));

    assert!(
        fixture
            .respond(FilterStep::Compare, vec![note(DANA), repeat.clone()])
            .same
    );
    assert!(
        !fixture
            .respond(FilterStep::Compare, vec![note("kim@acme.example"), repeat])
            .same
    );
}

fn note(value: &str) -> FilterItem {
    let annotation = v1::Annotation {
        value: value.to_owned(),
        ..Default::default()
    };
    item(&event(Body::Annotation(annotation)), &[])
}

#[test]
fn only_the_first_event_of_a_batch_has_the_mark() {
    let mut fixture = Fixture::new();
    let (_, signed_before) = fixture.run(FilterStep::Sign, note(DANA));
    let signed = fixture.respond(FilterStep::Sign, vec![note("a"), signed_before]);

    let marks = signed
        .items
        .iter()
        .map(|it| decode(&it.event).unwrap().filtered);
    let key_lengths: Vec<_> = marks.map(|mark| Some(mark?.pseudonym_key.len())).collect();
    assert_eq!(key_lengths, [Some(4), None]);
}

#[test]
fn collector_without_the_tenants_keys_names_the_file() {
    let mut fixture = Fixture::new();
    let list = &mut fixture.head.as_mut().unwrap().pseudonym_keys;
    list.get_or_insert_default().used_before_list = true;

    assert_eq!(
        fixture.respond(FilterStep::Record, vec![note("a")]).error,
        ""
    );
    let refused = fixture.respond(FilterStep::Record, vec![note(DANA)]);
    assert!(
        refused.error.contains("tenant-keys/acme/pseudonym.key"),
        "{refused:?}"
    );
}

#[test]
fn event_of_an_outage_without_keys_is_filtered_before_its_signature() {
    let mut fixture = Fixture::new();
    let head = fixture.head.take();
    let (_, recorded) = fixture.run(FilterStep::Record, note(DANA));
    assert_ne!(
        fixture
            .respond(FilterStep::Sign, vec![recorded.clone()])
            .error,
        ""
    );

    fixture.head = head;
    let (signed, _) = fixture.run(FilterStep::Sign, recorded);
    assert!(!format!("{signed:?}").contains(DANA));
}

#[test]
fn no_key_is_created_while_the_ledger_lists_none() {
    let mut fixture = Fixture::new();
    fixture.head.as_mut().unwrap().apply_version = 6;
    let command = json!({ "command": format!("mail {DANA}") });
    let mut intent = call("Bash");
    intent.resources.push(v1::Resource {
        uri: format!("mailto:{DANA}"),
        ..Default::default()
    });

    let given = item(&event(Body::ActionIntent(intent)), &[(ARGUMENTS, &command)]);
    let error = fixture.respond(FilterStep::Record, vec![given]).error;
    assert!(error.contains("pseudonym.key is missing"), "{error}");
}

#[test]
fn new_session_sees_the_containment_of_a_clear_address_begin_and_end() {
    let mut fixture = Fixture::new();
    for (session, is_contained, is_clear) in [
        ("before", false, false),
        ("during", true, true),
        ("after", false, false),
        ("during", false, true),
        ("", true, true),
        ("", false, false),
    ] {
        let mut event = event(Body::RunStarted(Default::default()));
        event.session.get_or_insert_default().session_id = session.to_owned();
        let attribution = event.attribution.get_or_insert_default();
        attribution.initiator.get_or_insert_default().subject = DANA.to_owned();

        fixture.is_dana_contained = is_contained;
        let (signed, _) = fixture.run(FilterStep::Sign, item(&event, &[]));
        assert_eq!(
            signed.initiator().unwrap().subject == DANA,
            is_clear,
            "{session}"
        );
    }
}

#[test]
fn contained_credential_keeps_its_id_in_the_log_but_not_in_the_journal() {
    let mut fixture = Fixture::new();
    for (session, is_contained) in [("before", false), ("during", true), ("after", false)] {
        let credential = v1::Credential {
            credential_id: DANA.to_owned(),
            ..Default::default()
        };
        let mut event = event(Body::RunStarted(Default::default()));
        event.session.get_or_insert_default().session_id = session.to_owned();
        event.attribution.get_or_insert_default().credential = Some(credential);

        fixture.is_dana_contained = is_contained;
        let (journaled, recorded) = fixture.run(FilterStep::Record, item(&event, &[]));
        let (signed, signed_item) = fixture.run(FilterStep::Sign, recorded);
        let (signed_again, _) = fixture.run(FilterStep::Sign, signed_item);

        assert_ne!(journaled.credential().unwrap().credential_id, DANA);
        let id = &signed.credential().unwrap().credential_id;
        assert_eq!(id == DANA, is_contained, "{session}");
        assert_eq!(signed_again, signed);
    }
}

#[test]
fn version_goes_back_only_with_a_new_trust_policy() {
    let mut fixture = Fixture::new();
    let version_after = |fixture: &mut Fixture, activated_index, apply_version| {
        fixture.rules = Some(v1::GetRulesResponse {
            rule_set: Some(v1::RuleSetSummary {
                activated_index,
                ..Default::default()
            }),
            apply_version,
            ..Default::default()
        });
        let response = fixture.respond(FilterStep::Propose, Vec::new());
        assert_eq!(response.error, "");
        response.apply_version
    };

    assert_eq!(version_after(&mut fixture, 90, 8), 8);
    assert_eq!(version_after(&mut fixture, 20, 7), 8, "a node that lags");

    std::fs::write(fixture.directory.path().join("policy.txt"), "log restored").unwrap();
    assert_eq!(version_after(&mut fixture, 20, 7), 7);
    assert_eq!(version_after(&mut fixture, 10, 6), 7, "a node that lags");
}

#[test]
fn dispatched_call_and_its_outcome_are_the_inner_tools() {
    let mut fixture = Fixture::with_map("[tool.refund.amount]\npaid = 'arguments.cents'");
    let arguments = json!({ "name": "refund", "arguments": { "cents": 700 } });

    let (intent, _) = fixture.intend(call("call_tool"), &arguments);
    assert_eq!(
        (&*intent.tool.unwrap().name, intent.amount_minor),
        ("refund", 700)
    );

    let (reported, _) = fixture.report("call_tool", &arguments, &json!("paid"));
    assert!(matches!(reported.body, Some(Body::ActionOutcome(it)) if it.amount_minor == 700));
}

#[test]
fn long_number_outlasts_the_redaction_of_its_neighbour() {
    let mut fixture = Fixture::with_map("[[tool.block.resource]]\nuri = 'card:{arguments.card}'");
    let mut given = item(
        &event(Body::ActionIntent(call("block"))),
        &[(ARGUMENTS, &Value::Null)],
    );
    given.content[0].data =
        br#"{"card": 89490200001234567891, "password": "s3cr3t-Pa55word"}"#.into();

    let (event, item) = fixture.run(FilterStep::Record, given);
    let stored = String::from_utf8_lossy(&item.content[0].data);
    assert!(
        stored.contains("89490200001234567891") && !stored.contains("s3cr3t"),
        "{stored}"
    );
    assert!(format!("{event:?}").contains("card:89490200001234567891"));
}
