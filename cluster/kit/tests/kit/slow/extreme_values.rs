//! No request makes the node or the relay panic, which would end its process. The requests are
//! well-formed, with extreme values.

use std::{
    panic,
    sync::{Mutex, Once},
    time::Duration,
};

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{Kit, inputs::RULES, payloads, prelude::*};
use proofline_proto::v1::{self, command::Action};
use proptest::{
    prelude::Rng as _,
    test_runner::{RngAlgorithm, TestRng},
};
use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint},
};
use prost_types::{
    FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};
use serde_json::{Value, json};

use crate::abuse::RawCodec;

const NUMBERS: [u64; 12] = [
    0,
    1,
    2,
    3,
    7,
    255,
    65_536,
    0xffff_ffff,
    1_000_000_000_000,
    1_800_000_000_000_000_000,
    u64::MAX / 2,
    u64::MAX,
];
const TEXTS: [&str; 9] = [
    TENANT,
    TENANT,
    "s",
    "gateway",
    "agent-1",
    "",
    "*",
    "ü\u{0}\u{202e}𝄞",
    "a://[:/%zz",
];
const BYTE_LENGTHS: [usize; 6] = [0, 1, 16, 32, 32, 64];
const REQUESTS_PER_METHOD: usize = 24;
/// Some calls wait for something that never comes.
const WAIT: Duration = Duration::from_millis(100);

/// Where code outside the tests has panicked.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// A handler's panic only breaks its request here, so the hook has to see it.
fn watch_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if info
                .location()
                .is_none_or(|location| !location.file().starts_with("cluster/kit/"))
            {
                PANICS.lock().unwrap().push(info.to_string());
            }
            print(info);
        }));
    });
}

fn assert_no_panic() {
    let panics = PANICS.lock().unwrap().clone();
    assert_eq!(panics, [""; 0]);
}

/// Makes messages from their descriptors.
struct Generator {
    descriptors: FileDescriptorSet,
    random: TestRng,
}

impl Generator {
    fn new() -> Self {
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &[7; 32]);
        Self {
            descriptors: FileDescriptorSet::decode(proofline_proto::DESCRIPTORS).unwrap(),
            random,
        }
    }

    fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[self.random.next_u32() as usize % from.len()].clone()
    }

    /// Sets about half of the fields. A message that is not in `proofline.v1` stays empty.
    fn message(&mut self, name: &str, depth: u32) -> Vec<u8> {
        let mut messages = self
            .descriptors
            .file
            .iter()
            .flat_map(|file| &file.message_type);
        let message = messages
            .find(|message| name.strip_prefix(".proofline.v1.") == Some(message.name()))
            .filter(|_| depth > 0);
        let mut fields = message
            .map(|message| message.field.clone())
            .unwrap_or_default();
        let members: Vec<_> = fields
            .extract_if(.., |field| {
                field.oneof_index.is_some() && !field.proto3_optional()
            })
            .collect();
        fields.extend((!members.is_empty()).then(|| self.pick(&members)));

        let mut out = Vec::new();
        for field in fields {
            let is_needed = field.oneof_index.is_some() || field.name() == "tenant_id";
            let times: &[u8] = if field.label() == Label::Repeated {
                &[0, 1, 3]
            } else {
                &[u8::from(is_needed), 1]
            };
            for _ in 0..self.pick(times) {
                let (tag, number) = (field.number().cast_unsigned(), self.pick(&NUMBERS));
                match field.r#type() {
                    Type::Message => prost::encoding::bytes::encode(
                        tag,
                        &self.message(field.type_name(), depth - 1),
                        &mut out,
                    ),
                    Type::String if field.name() == "tenant_id" && number != 0 => {
                        prost::encoding::string::encode(tag, &TENANT.to_owned(), &mut out)
                    }
                    Type::String => prost::encoding::string::encode(
                        tag,
                        &self.pick(&TEXTS).to_owned(),
                        &mut out,
                    ),
                    Type::Bytes => prost::encoding::bytes::encode(
                        tag,
                        &vec![number.to_le_bytes()[0]; self.pick(&BYTE_LENGTHS)],
                        &mut out,
                    ),
                    Type::Fixed64 | Type::Sfixed64 | Type::Double => {
                        prost::encoding::fixed64::encode(tag, &number, &mut out)
                    }
                    Type::Fixed32 | Type::Sfixed32 | Type::Float => {
                        prost::encoding::fixed32::encode(
                            tag,
                            &u32::try_from(number).unwrap_or(u32::MAX),
                            &mut out,
                        )
                    }
                    kind => {
                        encode_key(tag, WireType::Varint, &mut out);
                        encode_varint(
                            if kind == Type::Enum {
                                number % 8
                            } else {
                                number
                            },
                            &mut out,
                        );
                    }
                }
            }
        }
        out
    }

    /// Returns each method's path and the name of its request.
    fn methods(&self) -> Vec<(String, String)> {
        let services = self
            .descriptors
            .file
            .iter()
            .filter(|file| file.package() == "proofline.v1")
            .flat_map(|file| &file.service);
        let methods = services.flat_map(|service| {
            service
                .method
                .iter()
                .map(move |method| (service.name(), method))
        });
        methods
            .map(|(service, method)| {
                (
                    format!("/proofline.v1.{service}/{}", method.name()),
                    method.input_type().to_owned(),
                )
            })
            .collect()
    }

    /// Replaces every number, and some of the other values.
    fn distort(&mut self, value: &mut Value) {
        match value {
            _ if self.pick(&[true, false, false, false, false, false, false]) => {
                let others = [
                    json!(self.pick(&NUMBERS)),
                    json!(self.pick(&TEXTS)),
                    json!(-1),
                    json!(1e308),
                    json!([[]]),
                    json!("é".repeat(999)),
                ];
                *value = self.pick(&others);
            }
            Value::Object(members) => members.values_mut().for_each(|member| self.distort(member)),
            Value::Array(items) => items.iter_mut().for_each(|item| self.distort(item)),
            Value::Number(_) => *value = json!(self.pick(&NUMBERS)),
            _ => (),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_grpc_request_panics_the_node() {
    watch_panics();
    let (kit, mut generator) = (Kit::start(), Generator::new());
    let mut gateway = kit.collector("gateway").await;
    let given = payloads::commit(&kit, &mut gateway, b"a prompt", &[0]).await;
    payloads::put(&kit, 0, &given).await.unwrap();
    let _publishing = kit.keep_publishing();

    let mut accepted = 0;
    for (path, request) in generator.methods() {
        let identity = if path.contains(".Ingest/") || path.contains("/PutPayload") {
            "gateway"
        } else {
            "admin"
        };
        let channel = kit.channel(0, identity);
        let requests: Vec<_> = (0..REQUESTS_PER_METHOD)
            .map(|_| generator.message(&request, 4))
            .collect();

        let call = async |request| {
            let mut grpc = tonic::client::Grpc::new(channel.clone());
            grpc.ready().await.unwrap();
            let response = grpc
                .server_streaming(
                    tonic::Request::new(request),
                    path.parse().unwrap(),
                    RawCodec::<()>::default(),
                )
                .await;
            response?.into_inner().message().await
        };
        for some in requests.chunks(8) {
            let results = futures::future::join_all(
                some.iter()
                    .map(|request| tokio::time::timeout(WAIT, call(request.clone()))),
            )
            .await;
            accepted += results
                .iter()
                .filter(|result| matches!(result, Ok(Ok(_))))
                .count();
        }
    }

    assert!(accepted > 0);
    kit.append_through(&mut gateway, &[0]).await;
    assert_no_panic();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_signed_event_or_command_panics_the_node() {
    watch_panics();
    let (kit, mut generator) = (Kit::start(), Generator::new());
    kit.activate(&[&kit.write("rules.cedar", RULES)]);
    let mut gateway = kit.collector("gateway").await;

    let mut recorded = 0;
    for _ in 0..10 {
        let event = |_| {
            let extreme =
                v1::Event::decode(&generator.message(".proofline.v1.Event", 4)[..]).unwrap();
            let plain = proofline_kit::inputs::run_started("s");
            v1::Event {
                body: extreme.body,
                observed_unix_ns: extreme.observed_unix_ns,
                ..plain
            }
            .encode_to_vec()
        };
        let response = kit
            .repeat_through("gateway", gateway.sign((0..200).map(event).collect()), &[0])
            .await;
        recorded += response
            .events
            .iter()
            .filter(|event| event.rejection() == v1::RejectionReason::Unspecified)
            .count();
    }

    let mut executed = 0;
    for _ in 0..400 {
        let action = v1::Command::decode(&generator.message(".proofline.v1.Command", 4)[..])
            .unwrap()
            .action
            .unwrap();
        if !matches!(action, Action::EndLog(_) | Action::RetireNode(_)) {
            let signers = if proofline_verifier::command_authority(&action).0
                == v1::OperatorRole::Responder
            {
                ["rita", "sam"]
            } else {
                ["alice", "bob"]
            };
            let request = v1::SubmitCommandRequest {
                command: Some(kit.signed(&signers, action)),
            };
            executed += usize::from(
                kit.control(0, "admin")
                    .submit_command(request)
                    .await
                    .is_ok(),
            );
        }
    }

    assert!(
        recorded > 100 && executed > 5,
        "{recorded} events, {executed} commands"
    );
    kit.text(&["evidence", "replay"]);
    assert_no_panic();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_http_request_panics_the_relay() {
    watch_panics();
    let (kit, mut generator) = (Kit::start(), Generator::new());
    let relay = kit.add_relay(RelaySettings::default());

    let usage = json!({ "provider": "example", "request_model": "small", "input_tokens": 1, "output_tokens": 1 });
    let span = proofline_kit::inputs::span(
        1,
        0,
        &[
            ("gen_ai.operation.name", "execute_tool"),
            ("gen_ai.tool.name", "search"),
        ],
    );
    let mut accepted = 0;
    for round in 0..60 {
        let (id, arguments) = (
            format!("call-{round}"),
            json!({ "command": "rm -rf 'é", "url": "https://a.example", "amount": 1 }),
        );
        let requests = [
            (
                "/v1/ask".to_owned(),
                json!({ "id": id, "session": "s", "agent": "a", "tool": "Bash", "arguments": arguments, "timeout_ms": 1 }),
            ),
            (
                format!("/v1/ask/{id}/outcome"),
                json!({ "status": "failed", "error_type": "timeout", "result": { "rows": 1 } }),
            ),
            (
                "/v1/events".to_owned(),
                json!({ "events": [{ "session": "s", "observed_unix_ns": 1, "model_call": usage }] }),
            ),
            (
                "/v1/traces".to_owned(),
                json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] }),
            ),
        ];
        for (path, mut body) in requests {
            generator.distort(&mut body);
            accepted += usize::from(
                relay
                    .call_as("POST", &path, &body, "Content-Type: application/json\r\n")
                    .await
                    .0
                    < 300,
            );
        }
    }

    assert!(accepted > 20, "{accepted}");
    assert_eq!(relay.ask("last", "search").await.1["go"], true);
    assert_no_panic();
}
