//! The memory and the time that the import of a target's log takes. The log is one JSON document,
//! which is the hardest form to read in bounded memory.

use std::{
    io::{BufWriter, Write},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{generate_key, write_key};
use proofline_cluster::{Binaries, TENANT, Tls, spiffe};
use proofline_proto::v1::{self, command::Action};
use proofline_util::clock;
use proofline_verifier::format_rfc3339;
use serde_json::{Value, json};

use crate::{load::BenchOptions, usage};

const MEMORY_MAX_MIB: u64 = 256;
const COLLECTOR: &str = "cluster-audit";
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, clap::Args)]
pub(crate) struct LogShape {
    /// Size of the log
    #[arg(long, default_value_t = 1_024)]
    mib: usize,
    /// One in this many records is an access; the others are the API server's own
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    one_in: u64,
}

/// Imports the log twice, and prints a line for each run.
#[expect(clippy::print_stdout, reason = "the result of the benchmark")]
pub(crate) async fn run(bench: &BenchOptions, shape: &LogShape) -> Result<()> {
    let running = bench.cluster(1, Tls::Mutual).await?;
    let plan = &running.cluster.plan;

    let key = generate_key()?;
    let key_file = plan.root.join("audit.key.pem");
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
    running
        .govern(
            &running.client("admin")?,
            &["alice"],
            Action::RegisterCollector(registration),
        )
        .await?;

    let log = plan.root.join("audit.json");
    let accesses = write_log(&log, shape)?;

    let mut command = Command::new(Binaries::beside_current()?.path("proofline"));
    command.args([
        "event",
        "import",
        "audit",
        "--output",
        "json",
        "--tenant",
        TENANT,
        "--collector",
        COLLECTOR,
    ]);
    command
        .arg("--profile")
        .arg(plan.profile("admin"))
        .arg("--key")
        .arg(key_file)
        .arg(log);

    for expected in [accesses, 0] {
        println!("{}", import(&mut command, expected)?);
    }
    Ok(())
}

/// Returns the number of accesses.
fn write_log(path: &Path, shape: &LogShape) -> Result<u64> {
    let time = format_rfc3339(clock::now_unix_ns());
    let [access, noise] =
        ["system:serviceaccount:shop:bot", "system:apiserver"].map(|user| template(user, &time));

    let mut file = BufWriter::new(std::fs::File::create(path)?);
    file.write_all(br#"{"kind":"EventList","items":["#)?;

    let mut bytes = 0;
    let mut number = 0_u64;
    while bytes < shape.mib << 20 {
        let template = if number.is_multiple_of(shape.one_in) {
            &access
        } else {
            &noise
        };
        let record = template
            .replace("NUMBER", &format!("{number:012}"))
            .replace("TOKEN", &format!("{:012}", number / 1_000));

        write!(file, "{}{record}", if number == 0 { "" } else { "," })?;
        bytes += record.len();
        number += 1;
    }

    file.write_all(b"]}")?;
    file.flush()?;
    Ok(number.div_ceil(shape.one_in))
}

/// An event at the level Metadata.
fn template(user: &str, time: &str) -> String {
    let event = json!({
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "level": "Metadata",
        "auditID": "00000000-0000-4000-8000-NUMBER",
        "stage": "ResponseComplete",
        "requestURI": "/api/v1/namespaces/shop/configmaps/NUMBER",
        "verb": "get",
        "user": {
            "username": user,
            "groups": ["system:serviceaccounts", "system:authenticated"],
            "extra": { "authentication.kubernetes.io/credential-id": ["JTI=00000000-0000-4000-8000-TOKEN"] },
        },
        "sourceIPs": ["192.0.2.1"],
        "userAgent": "kubectl/v1.34.3 (linux/amd64)",
        "objectRef": { "resource": "configmaps", "namespace": "shop", "name": "NUMBER", "apiVersion": "v1" },
        "responseStatus": { "metadata": {}, "code": 200 },
        "requestReceivedTimestamp": time,
        "stageTimestamp": time,
        "annotations": { "authorization.k8s.io/decision": "allow", "authorization.k8s.io/reason": "" },
    });
    event.to_string()
}

fn import(command: &mut Command, expected: u64) -> Result<String> {
    let started = Instant::now();
    let process = command.stdout(Stdio::piped()).spawn()?;
    let id = process.id();

    let watcher = thread::spawn(move || {
        let samples = std::iter::from_fn(|| usage::peak_mib(id).ok());
        samples.inspect(|_| thread::sleep(POLL_INTERVAL)).last()
    });
    let output = process.wait_with_output()?;
    let peak_mib = watcher
        .join()
        .ok()
        .flatten()
        .context("the import's memory was not read")?;

    let result: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(
        output.status.success()
            && result.pointer("/summary/appended") == Some(&json!(expected.to_string())),
        "{expected} events were to be appended: {result}"
    );

    let line = format!(
        "{expected} events appended in {:.0} s, with at most {peak_mib} MiB",
        started.elapsed().as_secs_f64()
    );
    ensure!(
        peak_mib <= MEMORY_MAX_MIB,
        "{line}; the limit is {MEMORY_MAX_MIB} MiB"
    );
    Ok(line)
}
