//! The event filter.

use proofline_privacy::{EventFilter, PseudonymKey, Redactor, rename_initiator};
use proofline_proto::{
    content,
    v1::{self, event::Body},
};
use proofline_testing::quick_or_full;
use proptest::prelude::*;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};

use crate::{commands::fragments, token};

const KEY: PseudonymKey = PseudonymKey::new([7; 32]);
const DANA: &str = "dana@acme.example";

fn filter() -> EventFilter {
    EventFilter::new(&Redactor::default(), KEY)
}

#[test]
fn address_spellings_share_one_pseudonym() {
    let dana = KEY.subject("", DANA);
    for template in [
        "{}",
        "mailto:{}?cc=x",
        "crm://{}/orders",
        "Dana <{}>.",
        "write to {}.",
        "/mail/{}.json",
        "/GoogleDrive-{}/a",
        "?q=to%3D{}",
    ] {
        for written in [DANA, "dana%40acme.example", "Dana@ACME.example"] {
            assert_eq!(
                filter().text(&template.replace("{}", written)),
                template.replace("{}", &dana)
            );
        }
    }
    assert_eq!(
        filter().case_sensitive("Dana@acme.example"),
        KEY.subject("", "Dana@acme.example")
    );
}

#[test]
fn home_paths_hide_but_distinguish_users() {
    for template in [
        "/home/{}/a",
        "file:///Users/{}/a",
        "file:/mnt/c/Users/{}/shop/a.py",
        "/c/Users/{}",
        r"C:\Users\{}\.ssh\id",
        r"c:\\users\\{}\\a",
        r"\\wsl$\Ubuntu\home\{}\a",
        "file:///C:/Users/{}/a",
        "file:~/.claude/projects/-Users-{}-shop/memory",
        "file:~/.claude/projects/C--Users-{}-shop/memory",
        "ENOENT: '/var/home/{}/a'",
        "~{}/a",
    ] {
        let [dana, kim] = ["danasmith", "kim"]
            .map(|name| filter().text(&template.replace("{}", name)).into_owned());
        assert!(
            !dana.contains("dana")
                && dana != kim
                && dana.starts_with(template.split("{}").next().unwrap()),
            "{dana}"
        );
    }
    assert!(!filter().text(r"C:\Users\Dana Smith\a").contains("Smith"));
}

#[test]
fn values_matched_by_rules_and_maps_are_kept() {
    for text in [
        "git@github.com:acme/shop.git",
        "ssh://git@github.com/acme/shop",
        "ssh -p 22 root@host.example",
        "postgres://app@db.example/orders",
        "pkg@1.2.3",
        "@scope/pkg@1.2.3-beta.rc",
        "actions/checkout@v4.1.x",
        "file:assets/icon@2x.png",
        "deployer@shop.iam.gserviceaccount.com",
        "https://acme.example/@kim",
        "file:~/.ssh/id_rsa",
        "file:~/app/src/home/index.ts",
        "file:/Users/Shared/a",
        "https://idp.example/scim/Users/dana",
        "crm://customers/7?order=12&key=PROJ-1",
        "secret:credentials",
        "secret:.env",
        "secret://prod/db-password",
        "arn:aws:secretsmanager:eu-west-1:123456789012:secret:prod/db-AbCdEf",
        "projects/shop/secrets/token:latest",
        "credential:deploy-key-1",
        "token:tok-12345678",
    ] {
        assert_eq!(filter().text(text), text);
    }
}

#[test]
fn ids_stay_valid_and_distinct() {
    let long = |last: &str| format!("{} {last}@a.io", "k@a.io ".repeat(33));
    let [one, other] = [long("a"), long("b")].map(|id| filter().id(&id).into_owned());
    assert!(
        one.len() <= 256 && one != other && filter().id(&one) == one,
        "{one}"
    );
    assert_ne!(
        filter().id(&token("ghp_", 36)),
        filter().id(&token("ghp_", 37))
    );
}

#[test]
fn filtering_preserves_ownership() {
    let resource = v1::Resource {
        tags: vec![format!("owner:{DANA}"), "owner:kim@acme.example".to_owned()],
        ..Default::default()
    };
    let initiator = v1::Principal {
        subject: DANA.to_owned(),
        ..Default::default()
    };
    let mut event = v1::Event {
        attribution: Some(v1::Attribution {
            initiator: Some(initiator),
            ..Default::default()
        }),
        payloads: vec![v1::Commitment {
            key_ref: content::owners_ref([DANA]),
            ..Default::default()
        }],
        body: Some(Body::DataAccess(v1::DataAccess {
            resource: Some(resource),
            ..Default::default()
        })),
        ..Default::default()
    };
    let owners = |event: &v1::Event| match &event.body {
        Some(Body::DataAccess(it)) => (
            it.resource.clone().unwrap().tags,
            event.payloads[0].key_ref.clone(),
        ),
        _ => panic!("another body"),
    };
    let expected = |dana: &str| {
        (
            vec![
                format!("owner:{dana}"),
                format!("owner:{}", KEY.address("kim@acme.example")),
            ],
            format!("owners:{dana}"),
        )
    };
    assert!(filter().filter(&mut event));
    assert_eq!(owners(&event), expected(&KEY.address(DANA)));
    rename_initiator(&mut event, &KEY.address(DANA), DANA);
    assert_eq!(
        owners(&event),
        expected(DANA),
        "a running session keeps its initiator in clear"
    );
}

/// Builds a message in which every string is an address that names its field. Of a `oneof`, only
/// `body` is set.
fn filled(
    message: &MessageDescriptor,
    path: &str,
    body: &str,
    kind: v1::PrincipalKind,
) -> DynamicMessage {
    let mut built = DynamicMessage::new(message.clone());
    for field in message
        .fields()
        .filter(|field| field.containing_oneof().is_none() || field.name() == body)
    {
        let path = format!("{path}.{}", field.name());
        let value = match field.kind() {
            Kind::String => {
                Value::String(format!("<{}@acme.example>", path.trim_start_matches('.')))
            }
            Kind::Enum(kinds) if kinds.name() == "PrincipalKind" => Value::EnumNumber(kind.into()),
            Kind::Message(inner) => Value::Message(filled(&inner, &path, body, kind)),
            _ => continue,
        };
        built.set_field(
            &field,
            if field.is_list() {
                Value::List(vec![value])
            } else {
                value
            },
        );
    }
    built
}

#[test]
fn all_but_the_tenant_id_is_filtered() {
    let definition = DescriptorPool::decode(proofline_proto::DESCRIPTORS)
        .unwrap()
        .get_message_by_name("proofline.v1.Event")
        .unwrap();
    let mut clear = std::collections::BTreeSet::new();
    for body in definition
        .oneofs()
        .flat_map(|oneof| oneof.fields().collect::<Vec<_>>())
    {
        for kind in [v1::PrincipalKind::Human, v1::PrincipalKind::Agent] {
            let filled = filled(&definition, "", body.name(), kind);
            let mut event: v1::Event = filled.transcode_to().unwrap();
            filter().filter(&mut event);
            assert!(filter().would_change_names(&mut event));
            filter().filter_new_names(&mut event);
            assert!(!filter().would_change(&mut event) && !filter().would_change_names(&mut event));
            clear.extend(
                format!("{event:?}")
                    .split('<')
                    .filter_map(|rest| Some(rest.split_once('@')?.0.to_owned())),
            );
        }
    }
    assert_eq!(Vec::from_iter(clear), ["tenant_id"]);
}

const PIECES: &[&str] = &[
    "dana",
    "@",
    "%40",
    "acme.example",
    ".",
    "/home/",
    "/Users/",
    "C:\\Users\\",
    "-Users-",
    "~",
    "/",
    " ",
    ":",
    "https://",
    "?token=",
    "&",
    "password=",
    "\"",
    "ssh ",
    "é",
    "Smith",
    "x1",
    "[REDACTED:",
    "]",
    "user-",
];

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(256, 8_000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn filter_is_idempotent_and_precheck_is_sound(text in fragments(PIECES)) {
        let credential = v1::Credential { credential_id: text.clone(), audience: text, ..Default::default() };
        let mut event = v1::Event { attribution: Some(v1::Attribution { credential: Some(credential), ..Default::default() }), ..Default::default() };
        let (may_change, would_change) = (filter().may_change(&event.encode_to_vec()), filter().would_change(&mut event));
        let is_changed = filter().filter(&mut event);
        prop_assert!(is_changed == would_change && (may_change || !is_changed));
        prop_assert!(!filter().filter(&mut event), "{:?}", event);
    }
}
