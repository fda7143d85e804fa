//! Reads of the published log, over gRPC and as tiles over HTTP.

use proofline_cluster::{TENANT, http};
use proofline_kit::{Kit, inputs::event, prelude::*};
use proofline_proto::v1;
use proofline_verifier::TreeHash as _;
use tonic::Code;

#[tokio::test]
async fn unpublished_entries_are_out_of_range() {
    let kit = Kit::start();
    kit.publish();
    let mut audit = kit.audit(0, "auditor");
    let beyond = audit
        .get_inclusion_proof(v1::GetInclusionProofRequest { index: 10_000 })
        .await
        .unwrap_err();
    assert_eq!(beyond.code(), Code::OutOfRange);
    let unknown = v1::GetSessionProofRequest {
        tenant_id: TENANT.to_owned(),
        session_id: "nope".to_owned(),
        position: 0,
    };
    assert_eq!(
        audit.get_session_proof(unknown).await.unwrap_err().code(),
        Code::NotFound
    );
    let large = v1::ListSessionsRequest {
        tenant_id: TENANT.to_owned(),
        page_size: 1_001,
        ..Default::default()
    };
    assert_eq!(
        audit.list_sessions(large).await.unwrap_err().code(),
        Code::InvalidArgument
    );
}

#[tokio::test]
async fn tiles_are_open_and_entry_bundles_are_not() {
    let kit = Kit::with_apply_version(1);
    let mut gateway = kit.collector("gateway").await;
    kit.ingest(0, "gateway")
        .append(gateway.sign(vec![event("s"); 600]))
        .await
        .unwrap();
    kit.publish();
    let size = kit.status(0).await.nodes[0].tree_size;
    let width = usize::try_from(size).unwrap() - 2 * 256;
    let [part, wider] = [width, width + 1].map(|width| format!("/tile/0/002.p/{width}"));
    let (plan, node) = (kit.plan(), kit.node(0));
    for (path, status, bytes) in [
        ("/tile/0/000", 200, 8192),
        ("/tile/0/001", 200, 8192),
        (part.as_str(), 200, width * 32),
        ("/tile/1/000.p/2", 200, 64),
        ("/tile/0/002", 404, 0),
        (wider.as_str(), 404, 0),
        ("/tile/1/000.p/3", 404, 0),
        ("/tile/64/000", 400, 0),
        ("/tile/0/0", 400, 0),
        ("/tile/entries/000", 401, 0),
    ] {
        let response = http::get(plan, node, path).await.unwrap();
        assert_eq!(response.status, status, "{path}");
        assert!(
            status != 200 || response.body.len() == bytes,
            "{path} has {} bytes",
            response.body.len()
        );
    }
    let kept = async |path| {
        http::get(plan, node, path)
            .await
            .unwrap()
            .cache_control
            .unwrap_or_default()
    };
    assert!(
        kept("/tile/0/000").await.contains("immutable"),
        "what never changes"
    );
    assert!(
        kept(&part).await.contains("immutable"),
        "a part is named by its width"
    );
    assert!(
        kept("/checkpoint").await.ends_with("max-age=1"),
        "what changes every moment"
    );
    assert_eq!(
        http::get(plan, node, "/tile/0/002")
            .await
            .unwrap()
            .cache_control,
        None,
        "what is not there yet"
    );

    // Bundles hold what was signed, for those who may read all of it.
    plan.add_client("stranger").unwrap();
    let bundle = async |client| {
        http::get_as(plan, node, "/tile/entries/000", Some(client))
            .await
            .unwrap()
    };
    assert_eq!(bundle("stranger").await.status, 403);
    let whole = bundle("auditor").await;
    assert_eq!(whole.status, 200);
    assert!(
        whole
            .cache_control
            .is_some_and(|kept| kept.contains("private"))
    );

    let first = http::get(plan, node, "/tile/0/000").await.unwrap().body;
    let entry = kit
        .audit(0, "auditor")
        .get_entry(v1::GetEntryRequest { index: 7 })
        .await
        .unwrap()
        .into_inner()
        .entry;
    assert_eq!(
        first[7 * 32..8 * 32],
        *proofline_verifier::LogHash::leaf(&entry).as_bytes()
    );
    assert_eq!(kit.metric(0, "proofline_tree_size_entries").await, size);
}
