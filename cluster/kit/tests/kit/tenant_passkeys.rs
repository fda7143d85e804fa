//! A tenant's passkeys are in no other tenant's evidence.

use proofline_kit::{AuditFile, Kit, prelude::*, succession::append_batch};
use proofline_proto::v1;
use prost::Message as _;

/// Of a key that nobody has.
const ENROLMENT: &str = "passkey:CgRkYW5hEk8KED9qWJgO6ph0gR-yEZmfll0SIQNQ9gg8i5_Wq7PB_Gp8zX4t3vZp9OXMcVANLfLIjnzKyBoYaHR0cHM6Ly9zaWduLmV4YW1wbGUuY29t";
const FINGERPRINT: &str = "035c-91c4-1f51-e53b-3177-e77d";

fn enrol(kit: &Kit, tenants: &str) {
    let line = format!(
        "access operator register dana --passkey {ENROLMENT} --fingerprint {FINGERPRINT} \
         --page https://sign.example.com --person 00u7 {tenants}"
    );
    kit.sign_as_registrars(&Vec::from_iter(line.split(' ')));
}

fn enrolled_tenants(kit: &Kit) -> Vec<&'static str> {
    let listed = kit.text(&["access", "operator", "list"]);
    let mut tenants = vec!["acme", "globex", "initech"];
    tenants.retain(|tenant| listed.contains(&format!("passkey for {tenant}")));
    tenants
}

fn names_another_tenant(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    text.contains("globex") || text.contains("initech")
}

#[tokio::test(flavor = "multi_thread")]
async fn pack_and_registrations_name_no_other_tenant() {
    let kit = Kit::start();
    enrol(&kit, "--tenant acme --tenant globex");
    assert_eq!(enrolled_tenants(&kit), ["acme", "globex"]);
    enrol(&kit, "--tenant initech --tenant acme");
    assert_eq!(enrolled_tenants(&kit), ["acme", "initech"]);

    let request = v1::GetRegistrationsRequest {
        tenant_id: "acme".to_owned(),
        passkey_operator_ids: vec!["dana".to_owned()],
        ..Default::default()
    };
    kit.publish();
    let mut audit = kit.audit(0, "auditor");
    let proofs = audit.get_registrations(request).await.unwrap().into_inner();
    assert_eq!(
        proofs.registrations.len(),
        3,
        "the genesis, and two enrolments"
    );
    assert!(!names_another_tenant(&proofs.encode_to_vec()));

    let revoke = ["access", "operator", "revoke", "dana", "--reason", "lost"];
    kit.sign_as_registrars(&[&revoke[..], &["--passkey", FINGERPRINT]].concat());
    assert_eq!(enrolled_tenants(&kit), [""; 0]);

    let file = kit.path("pack.zip");
    let _publishing = kit.keep_publishing();
    append_batch(&kit, "gateway", 1).await;
    kit.json_for_tenant(&["audit", "--from", "0", "--out", &file]);
    let pack = AuditFile::read(file.as_ref());
    assert_eq!(
        pack.table("changes", "change|subject|applies_to")
            .into_iter()
            .filter(|row| row.contains("dana"))
            .collect::<Vec<_>>(),
        ["registered", "registered", "revoked"].map(|it| format!("passkey {it}|dana|this tenant"))
    );
    for (name, bytes) in &pack.members {
        assert!(!names_another_tenant(bytes), "{name}");
    }
}
