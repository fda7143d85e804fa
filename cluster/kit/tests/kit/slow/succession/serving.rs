//! An ended log on a server of its own.

use std::{fs, process::Stdio};

use proofline_cluster::{Binaries, TENANT};
use proofline_kit::{Kit, REGISTRARS, TIMEOUT, eventually, expect, prelude::*};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
};

/// Starts a server, and returns it with its address. Returns its last line if it ends instead.
async fn start(kit: &Kit, log: u32, source: &str) -> Result<(Child, String), String> {
    let (root, node) = (&kit.plan().root, kit.node(0).client);
    let config = format!(
        "log = {log}\n\
         {source}\n\
         client_listen = '127.0.0.1:0'\n\
         nodes = [{{ name = 'node-1', client_address = '{node}' }}]\n\
         [client_tls]\n\
         certificate = 'clients/shelf.pem'\n\
         key = 'clients/shelf.key.pem'\n\
         roots = 'tls/clients-root.pem'\n"
    );
    fs::write(root.join("shelf.toml"), config).unwrap();
    let mut command = Command::new(Binaries::beside_current().unwrap().path("proofline-node"));
    command
        .current_dir(root)
        .args(["serve-log", "--config", "shelf.toml"])
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let _publishing = kit.keep_publishing();
    let mut server = command.spawn().unwrap();
    let (mut lines, mut last) = (
        BufReader::new(server.stderr.as_mut().unwrap()).lines(),
        String::new(),
    );
    while !last.contains("clients=") {
        last = tokio::time::timeout(TIMEOUT, lines.next_line())
            .await
            .unwrap()
            .unwrap()
            .ok_or(last)?;
    }
    Ok((server, last.split_once("clients=").unwrap().1.to_owned()))
}

/// Starts a server, and names it in the profiles.
async fn serve(kit: &Kit, log: u32, source: &str) -> Result<Child, String> {
    let (server, address) = start(kit, log, source).await?;
    for profile in ["auditor", "tenant", "gateway"].map(|identity| kit.plan().profile(identity)) {
        let logs = format!("\n[[logs]]\nnumber = {log}\nendpoints = ['https://{address}']\n");
        fs::write(&profile, fs::read_to_string(&profile).unwrap() + &logs).unwrap();
    }
    Ok(server)
}

/// A ledger with a session in log 0, and with two further logs. Both ended logs have moved to
/// `cold`.
async fn with_moved_logs() -> Kit {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    kit.append_through(&mut gateway, &[0]).await;
    for (identity, tenant) in [("shelf", "*"), ("tenant", TENANT)] {
        kit.plan().add_client(identity).unwrap();
        kit.grant(identity, proofline_proto::v1::Role::Auditor, tenant)
            .await;
    }
    kit.end_log();
    kit.end_log();
    expect(
        &kit.typed("auditor", "evidence archive export archive"),
        0,
        "",
    );
    expect(&kit.typed("auditor", "cluster backup backup"), 0, "");
    expect(
        &kit.typed("auditor", "cluster trust-policy --out all.policy"),
        0,
        "",
    );
    fs::rename(
        kit.plan().root.join("node-1/logs"),
        kit.plan().root.join("cold"),
    )
    .unwrap();
    kit
}

#[tokio::test]
async fn collector_proves_its_entry_until_it_is_revoked() {
    let kit = with_moved_logs().await;
    let _servers = [
        serve(&kit, 0, "directory = 'cold/0'").await.unwrap(),
        serve(&kit, 1, "directory = 'cold/1'").await.unwrap(),
    ];
    let session = kit.typed(
        "auditor",
        &format!("session list --tenant {TENANT} --log 0 --output json"),
    );
    let listed: serde_json::Value = serde_json::from_slice(&session.stdout).unwrap();
    let index = listed["sessions"][0]["first_index"].as_str().unwrap();

    let prove = |index: &str| {
        kit.typed(
            "gateway",
            &format!("evidence prove --index {index} --out own.tlog-proof --force"),
        )
    };
    expect(&prove(index), 0, "VERIFIED");
    expect(&prove("0"), 6, "LACKS_ROLE");

    expect(
        &kit.typed(
            "admin",
            &format!("access collector revoke gateway --reason stolen {REGISTRARS}"),
        ),
        0,
        "",
    );
    expect(&prove(index), 6, "COLLECTOR_REVOKED");
}

#[tokio::test]
async fn archive_readers_are_authorized_and_logged() {
    let kit = with_moved_logs().await;
    assert!(
        serve(&kit, 0, "directory = 'node-1'")
            .await
            .unwrap_err()
            .contains("no erasure would reach it")
    );
    assert!(
        serve(&kit, 0, "directory = 'cold/1'")
            .await
            .unwrap_err()
            .contains("it is not the log")
    );
    assert!(
        serve(&kit, 2, "directory = 'cold/1'")
            .await
            .unwrap_err()
            .contains("log 2 has not ended")
    );
    let _servers = [
        serve(&kit, 0, "directory = 'cold/0'").await.unwrap(),
        serve(&kit, 1, "directory = 'cold/1'").await.unwrap(),
    ];

    let export =
        format!("evidence export --tenant {TENANT} --session s --reason case-7 --out s.zip");
    expect(&kit.typed("tenant", &export), 0, "");
    expect(
        &kit.typed("tenant", "evidence verify s.zip --policy all.policy"),
        0,
        "VERIFIED",
    );
    expect(
        &kit.typed("auditor", "log tail --from 0 --once --output json"),
        0,
        &format!("log 0 at {}: case-7", proofline_cluster::spiffe("shelf")),
    );

    expect(&kit.typed("tenant", "log show 0"), 0, "");
    let revoke = format!(
        "access role revoke {} auditor --tenant {TENANT} {REGISTRARS}",
        proofline_cluster::spiffe("tenant")
    );
    expect(&kit.typed("admin", &revoke), 0, "");
    expect(&kit.typed("tenant", "log show 0"), 6, "AUDITOR");
}

#[tokio::test]
async fn tile_evidence_reports_missing_signatures() {
    let kit = with_moved_logs().await;
    let from_tiles = async |log, archive| {
        serve(
            &kit,
            log,
            &format!("directory = 'rebuilt/{log}'\narchive = '{archive}'"),
        )
        .await
        .unwrap()
    };
    let _servers = [
        from_tiles(0, "archive").await,
        from_tiles(1, "backup/archive").await,
    ];
    kit.typed(
        "tenant",
        &format!("evidence export --tenant {TENANT} --session s --reason case-7 --out s.zip"),
    );
    expect(
        &kit.typed("tenant", "evidence verify s.zip --policy all.policy"),
        0,
        "signatures",
    );
}

#[tokio::test]
async fn readers_get_signatures_from_backup_server() {
    let kit = with_moved_logs().await;
    expect(
        &kit.typed("auditor", "cluster status"),
        0,
        "log 0: NO COPY responds",
    );
    let from_backup = async |log| {
        start(
            &kit,
            log,
            &format!("directory = 'rebuilt/{log}'\nbackup = 'backup'"),
        )
        .await
        .unwrap()
    };
    let servers = [from_backup(0).await, from_backup(1).await];
    let is_listed = || {
        let status = String::from_utf8(kit.typed("auditor", "cluster status").stdout).unwrap();
        servers
            .iter()
            .all(|(_, address)| status.contains(&format!("ONE COPY, on {address}")))
    };
    eventually("both servers are listed", async || is_listed()).await;
    expect(
        &kit.typed(
            "tenant",
            &format!("evidence export --tenant {TENANT} --session s --reason case-7 --out s.zip"),
        ),
        0,
        "",
    );
    let verified = kit.typed(
        "tenant",
        "evidence verify s.zip --policy all.policy --output json",
    );
    expect(&verified, 0, "batch-signatures");
    assert!(!String::from_utf8_lossy(&verified.stdout).contains("signatures-missing"));
    expect(
        &kit.typed("auditor", "cluster backup second-backup"),
        0,
        "verified",
    );
}
