//! Operators and collectors over the end of a log. `proofline-jepsen succession` does the same
//! under load and faults.

use std::{fs, path::Path, process::Stdio};

use proofline_client::{AppendError, AppendReport};
use proofline_cluster::{Binaries, ORIGIN, Plan, PlannedNode, Tls};
use proofline_kit::{
    Kit, REGISTRARS, TIMEOUT, World, expect,
    prelude::*,
    succession::{collector, events, signer},
};
use proofline_proto::{logs, v1};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
};

#[tokio::test(flavor = "multi_thread")]
async fn two_registrars_end_a_log_in_turn() {
    let world = World::start(3, Tls::Mutual).await;
    let (admin, alice) = (
        |line: &str| world.typed("admin", line),
        "--signer alice=keys/alice.key.pem",
    );
    let grant = format!("access role grant spiffe://a.example/b auditor --tenant acme {alice}");
    expect(&admin(&format!("{grant} --sign-to early.command")), 0, "");
    expect(
        &admin(&format!("cluster logs end --reason year {alice}")),
        2,
        "two registrars",
    );
    expect(&world.typed("auditor", "cluster logs prepare"), 6, "");
    let prepared: Value =
        serde_json::from_slice(&admin("cluster logs prepare --output json").stdout).unwrap();
    let end = format!(
        "cluster logs end --reason year --log-key {}",
        prepared["log_key"].as_str().unwrap()
    );
    expect(
        &admin(&format!("{end} {alice} --sign-to end.command")),
        0,
        prepared["origin"].as_str().unwrap(),
    );
    expect(
        &admin("cluster logs sign end.command"),
        1,
        "is not an order",
    );
    expect(
        &admin("access command sign end.command --signer bob=keys/bob.key.pem --yes"),
        0,
        "",
    );
    for _ in 0..2 {
        expect(
            &admin("access command submit end.command"),
            0,
            "log 1 has begun",
        );
    }
    expect(
        &admin(&format!("{end} {REGISTRARS}")),
        1,
        "has begun with this key already",
    );
    expect(
        &admin("access command submit early.command"),
        1,
        "make and sign it again",
    );
    expect(&admin("cluster logs list"), 0, "as planned");
    expect(
        &admin("cluster logs confirm --reason checked"),
        1,
        "no recovery waits",
    );

    // A profile that has not heard of the successor.
    fs::remove_file(world.plan().profile("admin").with_extension("logs")).unwrap();
    expect(&admin(&grant), 0, "committed as entry 10000000000");
    expect(&admin("cluster status"), 0, "in log 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn collector_recovers_from_a_forged_successor() {
    // Another ledger of the same name plays the node that lies.
    let (world, liar) = (World::start(2, Tls::Off).await, Kit::without_tls());
    let signer = signer(&world, "gateway").await;
    let request = v1::GetCollectorHeadRequest {
        collector_id: "gateway".to_owned(),
        lane: 0,
    };
    let head = world
        .client("gateway")
        .ingest_api()
        .get_collector_head(request)
        .await
        .unwrap()
        .into_inner();
    liar.command(
        &["alice"],
        v1::command::Action::RegisterCollector(head.registration.unwrap()),
    )
    .await
    .unwrap();
    liar.end_log();
    let _publishing = liar.keep_publishing();
    let reach = |nodes: &[&PlannedNode]| {
        let endpoints: Vec<_> = nodes
            .iter()
            .map(|node| format!("http://{}", node.client))
            .collect();
        fs::write(
            world.plan().profile("gateway"),
            format!("origin = {ORIGIN:?}\nendpoints = {endpoints:?}\npolicy = '../policy.txt'\n"),
        )
        .unwrap();
        collector(&world, &signer)
    };
    let log_of = |done: AppendReport| logs::log_of(done.receipts[0].first_index);
    assert_eq!(
        log_of(reach(&[liar.node(0)]).append(events("s", 1)).await.unwrap()),
        1
    );

    let mut gateway = reach(&[world.node(0), world.node(1), liar.node(0)]);
    assert!(matches!(
        gateway.recover().await,
        Err(AppendError::AcknowledgedAndLost { .. })
    ));
    assert_eq!(log_of(gateway.append(events("s", 1)).await.unwrap()), 0);
    drop(gateway);
    assert_eq!(
        log_of(
            reach(&[liar.node(0), world.node(0), world.node(1)])
                .append(events("s", 2))
                .await
                .unwrap()
        ),
        0
    );
}

const BOTH: &str =
    "--signer alice=alice/alice.signing-key.pem --signer bob=bob/bob.signing-key.pem --yes";

/// A directory in which every step is a command of the product.
struct Site<'a>(&'a Path);

impl Site<'_> {
    fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = Command::new(
            Binaries::beside_current()
                .unwrap()
                .path(words.next().unwrap()),
        );
        command
            .args(words)
            .current_dir(self.0)
            .env("PROOFLINE_PROFILE", "alice/profile.toml")
            .kill_on_drop(true);
        command
    }

    async fn done(&self, line: &str) -> String {
        let output = self.command(line).output().await.unwrap();
        expect(&output, 0, "");
        String::from_utf8(output.stdout).unwrap()
    }

    async fn ask(
        &self,
        PlannedNode {
            name,
            peer,
            client,
            tiles,
            ..
        }: &PlannedNode,
    ) {
        let ports = format!(
            "--peer-port {} --client-port {} --tiles-listen {tiles}",
            peer.port(),
            client.port()
        );
        self.done(&format!(
            "proofline access join node {name} --host 127.0.0.1 {ports} --dir {name}"
        ))
        .await;
    }

    async fn take_answer(&self, name: &str) {
        let (_, fingerprint) =
            proofline_joining::JoinResponse::read(&self.0.join(format!("{name}.answer"))).unwrap();
        let mut command = self.command(&format!(
            "proofline access join answer {name}.answer --dir {name} --fingerprint"
        ));
        expect(
            &command.arg(fingerprint.to_string()).output().await.unwrap(),
            0,
            "",
        );
    }

    fn start(&self, name: &str) -> Child {
        let config = self.0.join(name).join("node.toml");
        fs::write(
            &config,
            fs::read_to_string(&config)
                .unwrap()
                .replace("0.0.0.0", "127.0.0.1"),
        )
        .unwrap();
        self.command(&format!("proofline-node run --config {name}/node.toml"))
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    }

    async fn found(&self, ports: &Plan) -> Vec<Child> {
        self.done("proofline ca init --domain ledger.example").await;
        for node in &ports.nodes[..5] {
            self.ask(node).await;
        }
        for name in ["alice", "bob"] {
            self.done(&format!(
                "proofline access join person {name} --signs registrar --dir {name}"
            ))
            .await;
        }
        let founders = ["node-1", "node-2", "node-3", "alice", "bob"];
        self.done(&format!(
            "proofline access admit {}.request --roots roots --new-log ledger.example/agents --yes",
            founders.join(".request ")
        ))
        .await;
        for name in founders {
            self.take_answer(name).await;
        }
        founders[..3].iter().map(|name| self.start(name)).collect()
    }

    async fn admit(&self, name: &str, nodes: &mut Vec<Child>) {
        let mut admit = self.command(&format!(
            "proofline access admit {name}.request --roots roots {BOTH}"
        ));
        let mut admit = admit
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut lines, mut said) = (
            BufReader::new(admit.stderr.take().unwrap()).lines(),
            String::new(),
        );
        while let Some(line) = tokio::time::timeout(TIMEOUT, lines.next_line())
            .await
            .expect(&said)
            .unwrap()
        {
            if line.contains("is admitted") {
                self.take_answer(name).await;
                nodes.push(self.start(name));
            }
            said += &line;
        }
        assert!(
            admit.wait().await.unwrap().success() && !said.contains("NOT PROVEN"),
            "{said}"
        );
        self.renew_policy().await;
    }

    async fn renew_policy(&self) {
        self.done("proofline cluster trust-policy --out new.policy")
            .await;
        fs::rename(
            self.0.join("new.policy"),
            self.0.join("alice/ledger.policy"),
        )
        .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn survivor_regrows_under_a_new_peer_root() {
    let root = tempfile::tempdir().unwrap();
    let (site, ports) = (
        Site(root.path()),
        Plan::create(&root.path().join("ports"), 6, Tls::Off).unwrap(),
    );
    let mut nodes = site.found(&ports).await;
    site.done(&format!(
        "proofline evidence checkpoint --node {}",
        ports.nodes[0].client
    ))
    .await;
    for node in &mut nodes {
        node.kill().await.unwrap();
    }

    site.done(
        "proofline-node recover plan --config node-1/node.toml --profile alice/profile.toml \
         --reason fire --out plan",
    )
    .await;
    assert!(
        site.done(&format!("proofline cluster logs sign plan/order {BOTH}"))
            .await
            .contains("2, 3")
    );
    site.done("proofline ca new-peer-root --survivor node-1 --out node-1")
        .await;
    site.done("proofline-node recover begin --config node-1/node.toml --plan plan")
        .await;
    nodes.push(site.start("node-1"));
    site.renew_policy().await;
    for name in ["node-4", "node-5"] {
        site.admit(name, &mut nodes).await;
    }
    let status: Value =
        serde_json::from_str(&site.done("proofline cluster status --output json").await).unwrap();
    let ids: Vec<_> = status["status"]["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| node["node_id"].as_str().unwrap())
        .collect();
    assert_eq!(
        ids,
        ["1", "4", "5"],
        "the ids of lost nodes are not used again"
    );
    serve_the_first_log(&site, &ports).await;
}

async fn serve_the_first_log(site: &Site<'_>, ports: &Plan) {
    site.done("proofline access join log-server shelf --host 127.0.0.1 --dir shelf")
        .await;
    site.done(&format!(
        "proofline access admit shelf.request --roots roots {BOTH}"
    ))
    .await;
    site.take_answer("shelf").await;
    fs::rename(site.0.join("node-1/data/logs/0"), site.0.join("shelf/0")).unwrap();
    let (node, shelf, file) = (
        ports.nodes[0].client,
        ports.nodes[5].client,
        site.0.join("shelf/profile.toml"),
    );
    let profile = fs::read_to_string(&file).unwrap();
    let (nodes, tls) = (
        format!("[{{ name = 'node-1', client_address = '{node}' }}]"),
        profile.split_once("[tls]").unwrap().1,
    );
    fs::write(
        site.0.join("shelf/serve.toml"),
        format!(
            "log = 0\n\
             directory = '0'\n\
             client_listen = '{shelf}'\n\
             nodes = {nodes}\n\
             [client_tls]{tls}"
        ),
    )
    .unwrap();
    let _server = site
        .command("proofline-node serve-log --config shelf/serve.toml")
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    fs::write(
        file,
        format!("{profile}\n[[logs]]\nnumber = 0\nendpoints = ['https://{shelf}']\n"),
    )
    .unwrap();
    // A node that joined the successor never had the first log.
    site.done(&format!(
        "proofline log show 0 --profile shelf/profile.toml --node {}",
        ports.nodes[3].client
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_restores_without_old_node_keys() {
    let root = tempfile::tempdir().unwrap();
    let (site, ports) = (
        Site(root.path()),
        Plan::create(&root.path().join("ports"), 5, Tls::Off).unwrap(),
    );
    let mut nodes = site.found(&ports).await;
    site.done("proofline cluster backup backup").await;
    for (node, planned) in nodes.iter_mut().zip(&ports.nodes) {
        node.kill().await.unwrap();
        fs::remove_dir_all(site.0.join(&planned.name)).unwrap();
    }

    site.done("proofline access admit node-4.request --roots roots --restores backup --yes")
        .await;
    site.take_answer("node-4").await;
    site.done(
        "proofline-node recover plan --config node-4/node.toml --backup backup --reason flood \
         --out plan",
    )
    .await;
    assert!(
        site.done(&format!("proofline cluster logs sign plan/order {BOTH}"))
            .await
            .contains("every entry after the backup")
    );
    let begin = "proofline-node recover begin --config node-4/node.toml --plan plan";
    expect(
        &site.command(begin).output().await.unwrap(),
        1,
        "the lost machines could come back",
    );
    site.done("proofline ca new-peer-root --survivor node-4 --out node-4")
        .await;
    assert!(site.done(begin).await.contains("every call is denied"));
    nodes.push(site.start("node-4"));
    let (profile, address) = (site.0.join("alice/profile.toml"), |place: usize| {
        ports.nodes[place].client.to_string()
    });
    fs::write(
        &profile,
        fs::read_to_string(&profile)
            .unwrap()
            .replace(&address(0), &address(3)),
    )
    .unwrap();
    site.renew_policy().await;
    site.admit("node-5", &mut nodes).await;
    assert!(
        site.done("proofline cluster backup backup")
            .await
            .contains("/log-1-")
    );
}
