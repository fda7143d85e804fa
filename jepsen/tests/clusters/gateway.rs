//! Three nodes with the collector of the airline's agents, and the command line as its operators
//! use it.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use proofline_client::{Client, Profile, RetryPolicy};
use proofline_cluster::{Binaries, Cluster, Plan, TENANT, Tls, spiffe};
use proofline_proto::v1;

const COLLECTOR: &str = "airline-gateway";

pub(crate) struct Gateway {
    pub(crate) cluster: Cluster,
    pub(crate) binaries: Binaries,
    pub(crate) root: tempfile::TempDir,
    vantage: &'static str,
}

impl Gateway {
    /// Founds the nodes, and registers a collector that may claim a vantage.
    pub(crate) async fn found(vantage: &'static str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let binaries = Binaries::beside_current().unwrap();
        let plan = Plan::create(&root.path().join("cluster"), 3, Tls::Mutual).unwrap();
        plan.add_client(COLLECTOR).unwrap();
        let cluster = Cluster::found(plan, binaries.clone()).await.unwrap();
        let it = Self {
            cluster,
            binaries,
            root,
            vantage,
        };
        run(it
            .proofline("admin")
            .args(["access", "keys", "generate"])
            .arg(it.key()));
        let mut register = it.proofline("admin");
        register
            .args([
                "access",
                "collector",
                "register",
                COLLECTOR,
                "--tenant",
                TENANT,
                "--vantage",
                vantage,
                "--key",
            ])
            .arg(it.key());
        run(register.args([
            "--spiffe-id",
            &spiffe(COLLECTOR),
            "--signer",
            &it.signer("alice"),
        ]));
        it
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.cluster.plan
    }

    fn key(&self) -> PathBuf {
        self.root.path().join("collector.key.pem")
    }

    pub(crate) fn signer(&self, operator: &str) -> String {
        format!(
            "{operator}={}",
            self.plan().operator_key(operator).display()
        )
    }

    pub(crate) fn proofline(&self, identity: &str) -> Command {
        let mut command = Command::new(self.binaries.path("proofline"));
        command
            .arg("--profile")
            .arg(self.plan().profile(identity))
            .args(["--timeout", "120"]);
        command
    }

    /// The import of a file, or of standard input.
    pub(crate) fn import(&self, file: impl AsRef<Path>) -> Command {
        let mut command = self.proofline(COLLECTOR);
        command
            .args(["event", "import", "otlp"])
            .arg(file.as_ref())
            .args(["--collector", COLLECTOR, "--key"])
            .arg(self.key());
        command.args([
            "--tenant",
            TENANT,
            "--issuer",
            "https://idp.airline.example",
            "--vantage",
            self.vantage,
            "--journals",
        ]);
        command.arg(self.root.path().join("journals"));
        command
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(
            &Profile::load(&self.plan().profile("admin")).unwrap(),
            RetryPolicy::default(),
        )
        .unwrap()
    }

    pub(crate) async fn status(&self) -> v1::ClusterStatusResponse {
        self.client()
            .call(|link| async move {
                link.control_api()
                    .cluster_status(v1::ClusterStatusRequest {})
                    .await
            })
            .await
            .unwrap()
    }
}

/// Runs a command that is to succeed, and returns what it prints.
pub(crate) fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let (out, error) = (
        String::from_utf8_lossy(&output.stdout).into_owned(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    );
    assert!(
        output.status.success(),
        "{command:?} ended with {}:\n{out}{error}",
        output.status
    );
    out
}

fn package() -> PathBuf {
    std::env::var("CARGO_MANIFEST_DIR").unwrap().into()
}

/// The airline's rule pack and tool map.
pub(crate) fn rules() -> PathBuf {
    package().join("../client/rules")
}

pub(crate) fn data() -> PathBuf {
    proofline_cluster::recordings::airline_runs().unwrap()
}

/// The hundred runs, a line each.
pub(crate) fn lines() -> Vec<String> {
    let file = flate2::read::GzDecoder::new(fs::File::open(data()).unwrap());
    BufReader::new(file).lines().map(Result::unwrap).collect()
}
