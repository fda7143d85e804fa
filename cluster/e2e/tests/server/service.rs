//! A node that root prepares belongs to the account that owns its directory.

use std::{fs, process::Stdio};

use proofline_cluster::{Binaries, Plan, Tls};
use proofline_kit::{POLL_INTERVAL, TIMEOUT};
use tokio::{net::TcpStream, process::Command};

const NOBODY: &str = "65534";

#[tokio::test]
#[ignore = "needs root"]
async fn root_starts_node_as_directory_owner() {
    let root = tempfile::tempdir().unwrap();
    let plan = Plan::create(&root.path().join("cluster"), 1, Tls::Mutual).unwrap();
    // The other account may not reach the target directory.
    let (built, program) = (
        Binaries::beside_current().unwrap().path("proofline-node"),
        root.path().join("proofline-node"),
    );
    assert!(
        Command::new("cp")
            .arg(built)
            .arg(&program)
            .status()
            .await
            .unwrap()
            .success()
    );
    assert!(
        Command::new("chown")
            .args(["--recursive", &format!("{NOBODY}:{NOBODY}")])
            .arg(root.path())
            .status()
            .await
            .unwrap()
            .success()
    );

    let mut init = Command::new(program);
    init.args(["init", "--bootstrap", "--start", "--config"])
        .arg(plan.config(&plan.nodes[0]));
    let mut node = init
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let listens = async {
        while TcpStream::connect(plan.nodes[0].client).await.is_err() {
            assert_eq!(node.try_wait().unwrap(), None);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(TIMEOUT, listens)
        .await
        .expect("the node listens");

    let status = fs::read_to_string(format!("/proc/{}/status", node.id().unwrap())).unwrap();
    assert!(
        ["Uid", "Gid"]
            .iter()
            .all(|id| status.contains(&format!("{id}:\t{NOBODY}\t{NOBODY}\t{NOBODY}"))),
        "{status}"
    );
    node.kill().await.unwrap();
    let foreign = Command::new("find")
        .arg(root.path())
        .args(["-not", "-uid", NOBODY])
        .output()
        .await
        .unwrap();
    assert!(
        foreign.status.success() && foreign.stdout.is_empty(),
        "{foreign:?}"
    );
}
