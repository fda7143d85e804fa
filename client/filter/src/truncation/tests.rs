use prost_reflect::Kind;

use super::*;

fn outcome(outcome: v1::ActionOutcome) -> v1::Event {
    let session = Some(v1::SessionRef {
        session_id: "s".repeat(ID_BYTES_MAX),
        ..Default::default()
    });
    v1::Event {
        event_id: vec![7; 16],
        session,
        body: Some(Body::ActionOutcome(outcome)),
        ..Default::default()
    }
}

fn truncated(report: v1::ActionOutcome) -> v1::ActionOutcome {
    let before = outcome(report);
    let after = truncate_event(before.clone());
    assert_eq!(exceeded_limit(&after), None);
    assert_eq!(
        (&after.event_id, &after.session),
        (&before.event_id, &before.session)
    );
    let Some(Body::ActionOutcome(report)) = after.body else {
        panic!("{after:?}")
    };
    report
}

fn read(uri: String) -> v1::DataAccess {
    v1::DataAccess {
        resource: Some(v1::Resource {
            uri,
            ..Default::default()
        }),
        verb: v1::ActionVerb::ResourceRead.into(),
        status: v1::OutcomeStatus::Succeeded.into(),
        records: 1,
        ..Default::default()
    }
}

#[test]
fn event_is_truncated_only_above_the_limit() {
    let sized = |bytes| {
        outcome(v1::ActionOutcome {
            error_type: "x".repeat(bytes),
            ..Default::default()
        })
    };
    let text = 50_000 + EVENT_BYTES_MAX - sized(50_000).encoded_len();
    assert_eq!(truncate_event(sized(text)), sized(text));
    assert_eq!(
        exceeded_limit(&sized(text + 1)),
        Some(ExceededLimit::Bytes(EVENT_BYTES_MAX + 1))
    );
    assert!(truncate_event(sized(text + 1)).encoded_len() < 5_000);
}

#[test]
fn text_is_cut_at_char_boundary_resources_kept() {
    let accesses: Vec<_> = (0..LIST_MAX)
        .map(|number| read(format!("file:///{number}")))
        .collect();
    let status = v1::OutcomeStatus::Failed.into();
    let cut = truncated(v1::ActionOutcome {
        status,
        error_type: "€".repeat(30_000),
        accesses: accesses.clone(),
        ..Default::default()
    });
    assert!(
        cut.error_type.starts_with("€€") && cut.error_type.ends_with("€[cut from 90000 bytes]"),
        "{}",
        cut.error_type
    );
    assert_eq!((cut.status, cut.accesses), (status, accesses));
}

#[test]
fn document_ids_are_cut_before_any_resource() {
    let padded = |number| v1::DataAccess {
        document_ids: vec!["d".repeat(200); LIST_MAX],
        ..read(format!("file:///{number}"))
    };
    let cut = truncated(v1::ActionOutcome {
        accesses: (0..LIST_MAX).map(padded).collect(),
        ..Default::default()
    });
    assert_eq!(
        cut.accesses[63].resource.as_ref().unwrap().uri,
        "file:///63"
    );
    assert_eq!(cut.accesses[63].document_ids[1], "[cut: 63 more]");
}

#[test]
fn padding_hides_no_restricted_resource() {
    let mut accesses: Vec<_> = (0..500)
        .map(|number| read(format!("file:///{number}")))
        .collect();
    let secret = accesses[300].resource.as_mut().unwrap();
    (secret.classification, secret.tags) = (
        v1::Classification::Restricted.into(),
        vec!["untrusted".to_owned()],
    );
    let report = v1::ActionOutcome {
        accesses,
        ..Default::default()
    };
    let limit = ExceededLimit::Values {
        field: "action_outcome.accesses".to_owned(),
        count: 500,
    };
    assert_eq!(exceeded_limit(&outcome(report.clone())), Some(limit));

    let last = truncated(report).accesses.pop().unwrap();
    assert_eq!(
        (last.verb(), last.records),
        (v1::ActionVerb::ResourceRead, 437)
    );
    let resource = last.resource.unwrap();
    assert_eq!(
        (resource.classification(), resource.uri.as_str()),
        (v1::Classification::Restricted, "[cut: 437 more]")
    );
    assert_eq!(resource.tags, ["untrusted"]);
}

#[test]
fn padding_hides_no_untrusted_target() {
    let origin = |number| {
        if number == 300 {
            v1::ValueOrigin::Nowhere
        } else {
            v1::ValueOrigin::Prompt
        }
    };
    let targets = (0..500)
        .map(|number| v1::TargetOrigin {
            origin: origin(number).into(),
            ..Default::default()
        })
        .collect();
    let event = v1::Event {
        provenance: Some(v1::Provenance {
            targets,
            read_free_text: true,
            ..Default::default()
        }),
        ..Default::default()
    };
    let last = truncate_event(event)
        .provenance
        .unwrap()
        .targets
        .pop()
        .unwrap();
    assert_eq!(
        (last.origin(), last.argument.as_str()),
        (v1::ValueOrigin::Nowhere, "[cut: 437 more]")
    );
}

/// Fills every field outside a `oneof` with more than fits, at every depth.
fn padded(descriptor: &MessageDescriptor) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor
        .fields()
        .filter(|field| field.containing_oneof().is_none())
    {
        let value = match field.kind() {
            Kind::String => Value::String("x".repeat(300)),
            Kind::Bytes => Value::Bytes(vec![1; 300].into()),
            Kind::Message(inner) => Value::Message(padded(&inner)),
            _ => continue,
        };
        let count = if field.name() == "payloads" {
            16
        } else {
            LIST_MAX + 1
        };
        message.set_field(
            &field,
            if field.is_list() {
                Value::List(vec![value; count])
            } else {
                value
            },
        );
    }
    message
}

#[test]
fn every_body_fits_however_it_is_padded() {
    let descriptor = EVENT.clone();
    let bodies: Vec<_> = descriptor
        .oneofs()
        .flat_map(|body| body.fields().collect::<Vec<_>>())
        .collect();
    assert!(bodies.len() > 20);
    let envelope = padded(&descriptor);
    for body in bodies {
        let mut event = envelope.clone();
        event.set_field(
            &body,
            Value::Message(padded(body.kind().as_message().unwrap())),
        );
        assert_eq!(
            exceeded_limit(&truncate_event(event.transcode_to().unwrap())),
            None,
            "{}",
            body.name()
        );
    }
}

#[test]
fn no_list_of_an_event_is_packed() {
    let mut messages = vec![super::EVENT.clone()];
    while let Some(message) = messages.pop() {
        for field in message.fields() {
            assert!(!field.is_packed(), "{}", field.full_name());
            messages.extend(field.kind().as_message().cloned());
        }
    }
}
