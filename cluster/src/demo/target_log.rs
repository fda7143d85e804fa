//! The one access of the demo's month that only its target saw.

use std::{fs, path::Path};

use anyhow::Result;
use proofline_client::{generate_key, write_key};
use proofline_cluster::{TENANT, spiffe};
use proofline_proto::{
    units::HOUR_NS,
    v1::{self, command::Action},
};
use proofline_util::clock;
use proofline_verifier::format_rfc3339;
use serde_json::json;

use super::text;
use crate::admin::Admin;

const COLLECTOR: &str = "cluster-audit";
pub(super) const ACCOUNT: &str = "system:serviceaccount:tools:report-bot";

/// Imports a Kubernetes audit log in which an account that asks nobody reads a secret.
pub(super) async fn import(admin: &Admin, work: &Path) -> Result<()> {
    let key = generate_key()?;
    let key_file = work.join("cluster-audit.key.pem");
    write_key(&key_file, &key)?;

    let registration = v1::RegisterCollector {
        collector_id: COLLECTOR.to_owned(),
        public_key: key.verifying_key().to_bytes().to_vec(),
        spiffe_id: spiffe("admin"),
        tenant_id: TENANT.to_owned(),
        agents: vec!["*".to_owned()],
        vantages: vec![v1::Vantage::TargetObserved.into()],
        ..Default::default()
    };
    admin
        .submit(&["alice"], Action::RegisterCollector(registration))
        .await?;

    let record = json!({
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "auditID": "6f1d0c52-3b7e-4a19-9c44-0d2e8b5a7f31",
        "stage": "ResponseComplete",
        "verb": "get",
        "user": { "username": ACCOUNT },
        "objectRef": { "namespace": "payments", "resource": "secrets", "name": "database" },
        "responseStatus": { "code": 200 },
        "requestReceivedTimestamp": format_rfc3339(clock::now_unix_ns() - 3 * HOUR_NS),
    });
    let log = work.join("kubernetes-audit.log");
    fs::write(&log, format!("{record}\n"))?;

    let command = ["event", "import", "audit", &text(&log), "--system", "prod"];
    let collector = [
        "--tenant",
        TENANT,
        "--collector",
        COLLECTOR,
        "--key",
        &text(&key_file),
    ];
    admin.run(&[command, collector].concat()).await.map(drop)
}
