//! Reflection, and who may ask for it.

use std::collections::{BTreeMap, BTreeSet};

use proofline_kit::{Kit, channel, prelude::*};
use proofline_testing::assert_error;
use prost::Message as _;
use prost_types::FileDescriptorProto;
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

const SERVICES: [&str; 7] = [
    "proofline.v1.Audit",
    "proofline.v1.Browse",
    "proofline.v1.Cluster",
    "proofline.v1.Control",
    "proofline.v1.Ingest",
    "proofline.v1.Logs",
    "proofline.v1.Payloads",
];

async fn reflected(of: Channel, request: MessageRequest) -> MessageResponse {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(request),
    };
    let mut answers = ServerReflectionClient::new(of)
        .server_reflection_info(tokio_stream::iter([request]))
        .await
        .unwrap()
        .into_inner();
    answers
        .message()
        .await
        .unwrap()
        .unwrap()
        .message_response
        .unwrap()
}

async fn files(of: Channel, request: MessageRequest) -> Vec<FileDescriptorProto> {
    match reflected(of, request).await {
        MessageResponse::FileDescriptorResponse(files) => files
            .file_descriptor_proto
            .iter()
            .map(|file| FileDescriptorProto::decode(file.as_slice()).unwrap())
            .collect(),
        other => panic!("no files: {other:?}"),
    }
}

#[tokio::test]
async fn reflection_answers_v1alpha() {
    use tonic_reflection::pb::v1alpha::{
        ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    };

    let kit = Kit::start();
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut client = ServerReflectionClient::new(kit.channel(0, "admin"));
    let mut responses = client
        .server_reflection_info(tokio_stream::iter([request]))
        .await
        .unwrap()
        .into_inner();

    let response = responses.message().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(listed)) = response else {
        panic!("no services: {response:?}");
    };
    assert!(
        SERVICES
            .iter()
            .all(|name| listed.service.iter().any(|service| service.name == *name))
    );
}

#[tokio::test]
async fn reflection_lists_every_service_and_type() {
    let kit = Kit::start();
    let MessageResponse::ListServicesResponse(listed) = reflected(
        kit.channel(0, "admin"),
        MessageRequest::ListServices(String::new()),
    )
    .await
    else {
        panic!("no services are listed")
    };
    let ours: BTreeSet<&str> = listed
        .service
        .iter()
        .map(|service| service.name.as_str())
        .filter(|name| !name.starts_with("grpc."))
        .collect();
    assert_eq!(
        ours,
        SERVICES.into(),
        "what is served here, and nothing that nodes have among themselves"
    );

    // As a tool does it: the file of the service, then whatever is imported, until nothing is
    // missing.
    let mut found = BTreeMap::new();
    let mut missing = Vec::new();
    for service in SERVICES.into_iter().chain(["grpc.health.v1.Health"]) {
        for file in files(
            kit.channel(0, "admin"),
            MessageRequest::FileContainingSymbol(service.to_owned()),
        )
        .await
        {
            missing.extend(file.dependency.clone());
            found.insert(file.name().to_owned(), file);
        }
    }
    while let Some(name) = missing.pop() {
        if found.contains_key(&name) {
            continue;
        }
        for file in files(
            kit.channel(0, "admin"),
            MessageRequest::FileByFilename(name.clone()),
        )
        .await
        {
            missing.extend(file.dependency.clone());
            found.insert(file.name().to_owned(), file);
        }
    }
    let messages: Vec<&str> = found
        .values()
        .flat_map(|file| &file.message_type)
        .map(|message| message.name())
        .collect();
    for name in ["ChangeMembershipRequest", "SignedCommand", "Event"] {
        assert!(
            messages.contains(&name),
            "{name} is missing from {messages:?}"
        );
    }
}

#[tokio::test]
async fn health_and_reflection_need_a_certificate() {
    let kit = Kit::start();
    let stranger = channel(kit.plan(), kit.node(0), None);
    let request = HealthCheckRequest {
        service: String::new(),
    };

    // The node ends the connection, which may overtake its TLS alert.
    assert_error(
        HealthClient::new(stranger.clone()).check(request).await,
        "transport::Error(Transport",
    );
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    assert_error(
        ServerReflectionClient::new(stranger)
            .server_reflection_info(tokio_stream::iter([request]))
            .await,
        "transport::Error(Transport",
    );
}
