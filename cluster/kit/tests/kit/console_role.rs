//! The role CONSOLE: a node holds each call to the person that it names, and records that person.

use proofline_client::Client;
use proofline_cluster::{TENANT, spiffe};
use proofline_kit::{Kit, eventually, inputs::event, prelude::*, status::reason};
use proofline_proto::v1::{self, Role, command::Action};
use tonic::{Code, Status};

const ISSUER: &str = "https://login.test";

fn person(subject: &str, tenants: &[&str], content: &[&str]) -> v1::NamedReader {
    let owned = |ids: &[&str]| ids.iter().map(|it| (*it).to_owned()).collect();
    v1::NamedReader {
        issuer: ISSUER.to_owned(),
        subject: subject.to_owned(),
        tenant_ids: owned(tenants),
        content_tenant_ids: owned(content),
    }
}

fn is_allowed<T>(answer: Result<T, Status>) -> bool {
    answer
        .map_err(|status| assert_eq!(reason(&status), "LACKS_ROLE", "{status:?}"))
        .is_ok()
}

/// Returns whether a client may read an entry of the tenant, search its payloads, read the whole
/// log, and back it up.
async fn rights(client: &Client, index: u64) -> [bool; 4] {
    let (link, names) = (client.link(), vec!["prompt".to_owned()]);
    let scope = Some(v1::SearchScope {
        tenant_id: TENANT.to_owned(),
        names,
        ..Default::default()
    });
    let search = v1::SearchPayloadsRequest {
        scope,
        text: "a".to_owned(),
        limit: 1,
        ..Default::default()
    };
    [
        is_allowed(
            link.audit_api()
                .get_entry(v1::GetEntryRequest { index })
                .await,
        ),
        is_allowed(link.payloads_api().search_payloads(search).await),
        is_allowed(
            link.audit_api()
                .read_entries(v1::ReadEntriesRequest {
                    limit: 1,
                    ..Default::default()
                })
                .await,
        ),
        is_allowed(
            link.logs_api()
                .begin_backup(v1::BeginBackupRequest::default())
                .await,
        ),
    ]
}

#[tokio::test]
async fn console_needs_both_own_and_user_access() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let index = kit
        .ingest(0, "gateway")
        .append(gateway.sign(vec![event("s")]))
        .await
        .unwrap()
        .into_inner()
        .first_index;
    for (identity, tenant) in [("wide", "*"), ("narrow", "other")] {
        kit.plan().add_client(identity).unwrap();
        kit.grant(identity, Role::Console, tenant).await;
        kit.publish();
    }
    let _publishing = kit.keep_publishing();
    let (wide, all) = (kit.client("wide"), person("ann", &["*"], &["*"]));

    assert_eq!(rights(&wide, index).await, [true, false, true, false]);
    assert_eq!(
        rights(&wide.naming(&all).for_log(0), index).await,
        [true, true, true, false]
    );
    assert_eq!(
        rights(
            &wide.naming(&person("ben", &[TENANT], &[])).for_log(0),
            index
        )
        .await,
        [true, false, false, false]
    );
    assert_eq!(
        rights(&wide.naming(&person("cy", &["other"], &[TENANT])), index).await,
        [false; 4]
    );
    assert_eq!(
        rights(&kit.client("narrow").naming(&all), index).await,
        [false; 4]
    );
    // No other role names a person.
    assert_eq!(
        rights(&kit.client("admin").naming(&all), index).await,
        [false; 4]
    );

    let target = Some(v1::Target {
        kind: v1::TargetKind::Agent.into(),
        tenant_id: TENANT.to_owned(),
        id: "a".to_owned(),
    });
    let action = v1::ContainmentAction::QuarantineAgent.into();
    let command = Some(kit.signed(
        &["rita"],
        Action::Contain(v1::Contain {
            target,
            action,
            reason: "a".to_owned(),
            ..Default::default()
        }),
    ));
    assert!(!is_allowed(
        wide.naming(&all)
            .link()
            .control_api()
            .submit_command(v1::SubmitCommandRequest { command })
            .await
    ));

    let own_roles = async |person| {
        wide.naming(&person)
            .link()
            .browse_api()
            .get_own_roles(v1::GetOwnRolesRequest {})
            .await
    };
    let grants = own_roles(person("dee", &["*"], &[TENANT]))
        .await
        .unwrap()
        .into_inner()
        .grants;
    assert_eq!(
        grants
            .iter()
            .map(|it| (it.tenant_id.as_str(), it.role()))
            .collect::<Vec<_>>(),
        [("*", Role::Responder), (TENANT, Role::Auditor)]
    );
    for subject in ["", "a\nb", &"x".repeat(256)] {
        assert_eq!(
            own_roles(person(subject, &["*"], &[]))
                .await
                .unwrap_err()
                .code(),
            Code::InvalidArgument
        );
    }

    let log = || {
        String::from_utf8(
            kit.run(
                "auditor",
                &["log", "tail", "--once", "--from", "0", "--output", "json"],
            )
            .stdout,
        )
        .unwrap()
    };
    let is_recorded = |log: &str, subject| {
        log.contains(&format!("\"{} for {ISSUER} {subject}\"", spiffe("wide")))
    };
    eventually("each person is recorded", async || {
        ["ann", "ben", "dee"]
            .into_iter()
            .all(|subject| is_recorded(&log(), subject))
    })
    .await;
    assert!(!is_recorded(&log(), "cy"));
}

#[tokio::test]
async fn role_needs_apply_version_3() {
    let kit = Kit::with_apply_version(1);
    let grant = Some(v1::RoleGrant {
        spiffe_id: spiffe("console"),
        role: Role::Console.into(),
        tenant_id: "*".to_owned(),
    });
    let refused = kit
        .command(&["alice"], Action::GrantRole(v1::GrantRole { grant }))
        .await
        .unwrap_err();
    assert!(refused.message().contains("version 3"), "{refused:?}");
}
