//! Clusters that outlive the command that started them.

use std::{
    fs,
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use proofline_client::{Client, Profile, RetryPolicy};
use proofline_cluster::{
    Binaries, Cluster, OutletKeyKind, Plan, PlannedRelay, RelaySettings, Tls, terminate,
};
use proofline_proto::v1;

use crate::admin::{self, Admin, quoted};

/// File with the nodes' process ids, one per line, in node order.
const PROCESSES: &str = "processes";
/// File with the relay's process id.
const RELAY_PROCESS: &str = "relay-process";
/// File with the process id of the demo's console.
const CONSOLE_PROCESS: &str = "console-process";
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The documented exit code for a degraded cluster.
const DEGRADED: u8 = 7;

pub(crate) async fn up(root: &Path, nodes: u64, tls: Tls, apply_version: u32) -> Result<()> {
    let binaries = Binaries::beside_current()?;
    let cluster = if root.join("cluster.json").exists() {
        let plan = Plan::load(root)?;
        if let Some(process) = running(&plan).first().filter(|_| is_whole(&plan)) {
            bail!(
                "the cluster in {0} is running already (process {process}); `proofline-cluster \
                 down --dir {0}` stops it",
                root.display()
            );
        }

        eprintln!("starting the cluster in {} again", root.display());
        stop_relay_and_nodes(&plan)?;
        let mut cluster = Cluster::new(plan, binaries).lasting();
        cluster.start_all().await?;
        cluster
    } else {
        eprintln!("making a cluster of {nodes} nodes in {}", root.display());
        let plan = Plan::create(root, nodes, tls)?;
        plan.begin_under(apply_version)?;
        add_outlet_keys(&plan)?;

        Cluster::new(plan, binaries).lasting().bootstrap().await?
    };

    let plan = cluster.plan.clone();
    let relay = leave_running(cluster).await?;
    print_next_steps(&plan, &relay);
    Ok(())
}

/// Starts an existing cluster and its relay anew, unless all of their processes run.
pub(crate) async fn ensure_running(plan: &Plan) -> Result<()> {
    if is_whole(plan) {
        return Ok(());
    }

    stop_relay_and_nodes(plan)?;
    let mut cluster = Cluster::new(plan.clone(), Binaries::beside_current()?).lasting();
    cluster.start_all().await?;
    leave_running(cluster).await.map(drop)
}

/// Returns whether the relay and every node run.
fn is_whole(plan: &Plan) -> bool {
    let nodes = plan
        .nodes
        .iter()
        .filter(|node| !plan.lost.contains(&node.node_id));
    running(plan).len() == nodes.count() && !recorded(plan, RELAY_PROCESS).is_empty()
}

/// Generates the keys that the guides' outlets sign with.
pub(crate) fn add_outlet_keys(plan: &Plan) -> Result<()> {
    plan.add_outlet_key("ssf", OutletKeyKind::Rsa)?;
    plan.add_outlet_key("hook", OutletKeyKind::Ed25519)
}

/// Lets the nodes outlive this process, and starts their relay.
pub(crate) async fn leave_running(cluster: Cluster) -> Result<PlannedRelay> {
    let plan = cluster.plan.clone();
    let ids: Vec<String> = cluster.detach().iter().map(ToString::to_string).collect();
    fs::write(plan.root.join(PROCESSES), ids.join("\n"))?;

    // A relay may have outlived its nodes, and would hold the port and the journal.
    stop(|| recorded(&plan, RELAY_PROCESS))?;
    let relay = match PlannedRelay::reopen(&plan, |taken| {
        eprintln!("{taken} is taken, so the relay moves to another port")
    })? {
        Some(relay) => relay,
        None => {
            // With these, the command in a held call's message needs no environment.
            let grant_options = serde_json::json!([
                format!("--profile={}", plan.profile("admin").display()),
                format!("--signer=rita={}", plan.operator_key("rita").display()),
            ]);
            let lines = format!(
                "tools = [\"claude-code\"]\ncontent = \"all\"\ngrant_options = {grant_options}"
            );
            let settings = RelaySettings {
                prefers_default_address: true,
                lines: &lines,
                ..Default::default()
            };
            let relay = PlannedRelay::add(&plan, settings).await?;
            let config = fs::read_to_string(&relay.config)?;
            fs::write(
                &relay.config,
                format!("activated_tool_maps = true\n{config}"),
            )?;

            Admin::from_plan(&plan)?.equip().await?;
            relay
        }
    };

    let process = relay.start(&Binaries::beside_current()?).await?.id();
    fs::write(plan.root.join(RELAY_PROCESS), process.to_string())?;
    Ok(relay)
}

pub(crate) fn record_console(plan: &Plan, process: u32) -> Result<()> {
    Ok(fs::write(
        plan.root.join(CONSOLE_PROCESS),
        process.to_string(),
    )?)
}

pub(crate) fn stop_console(plan: &Plan) -> Result<()> {
    stop(|| recorded(plan, CONSOLE_PROCESS))
}

fn print_next_steps(plan: &Plan, relay: &PlannedRelay) {
    let nodes = if plan.nodes.len() == 1 {
        "node is"
    } else {
        "nodes are"
    };
    print_line!(
        "{} {nodes} ready. Logs: {}/node-*.log",
        plan.nodes.len(),
        plan.root.display()
    );
    for node in &plan.nodes {
        print_line!(
            "  {}  clients {}  tiles and metrics {}",
            node.name,
            node.client,
            node.tiles
        );
    }

    print_line!(
        "\nNext:\n  {}\n  proofline cluster status",
        admin::exports(plan)
    );
    print_line!(
        "\nYour agents report to the relay at http://{}. Their first event:\n  {}",
        relay.address,
        first_event(relay)
    );
    if !relay.has_default_address() {
        print_line!(
            "\nThat is not the default address, so hooks and guards need:\n  \
             export PROOFLINE_RELAY=http://{}",
            relay.address
        );
    }

    let endpoint = format!(
        "http://{}/otlp/$(cat {})",
        relay.address,
        quoted(&relay.token)
    );
    print_line!(
        "\nOr point their OpenTelemetry exporter at it:\n  \
         export OTEL_EXPORTER_OTLP_ENDPOINT=\"{endpoint}\""
    );

    print_line!(
        "\nTo put the shipped rules in force, those for coding agents among them:\n  {}",
        activation(plan)
    );
    print_line!(
        "\nTo guard Claude Code (or codex, gemini-cli) with them:\n  \
         proofline --profile {} connect claude-code",
        quoted(&plan.profile("admin"))
    );
    print_line!("\nThe relay's configuration is {}.", relay.config.display());
}

/// Returns a shell command that records an event.
fn first_event(relay: &PlannedRelay) -> String {
    let event = r#"{"events": [{"session": "run-1", "model_call": {"provider": "example", "request_model": "small"}}]}"#;
    let token = quoted(&relay.token);
    format!(
        "curl --noproxy '*' -H \"Authorization: Bearer $(cat {token})\" \
         'http://{}/v1/events?wait=1' --data '{event}'",
        relay.address
    )
}

/// Returns a shell command that activates the shipped rules.
fn activation(plan: &Plan) -> String {
    format!(
        "proofline --profile {} rules activate proofline coding-agents --reason 'first rules'",
        quoted(&plan.profile("admin"))
    )
}

pub(crate) fn down(root: &Path, remove: bool) -> Result<()> {
    let plan = Plan::load(root)?;
    stop_console(&plan)?;
    let had_relay = !recorded(&plan, RELAY_PROCESS).is_empty();
    let nodes = running(&plan).len();
    stop_relay_and_nodes(&plan)?;

    let noun = if nodes == 1 { "node" } else { "nodes" };
    print_line!("{nodes} {noun} stopped");
    if had_relay {
        let restart = if remove {
            String::new()
        } else {
            format!("`proofline-cluster up --dir {}` or ", quoted(&plan.root))
        };
        print_line!(
            "The relay stopped too: connected agents are blocked until {restart}`proofline \
             connect AGENT --undo`"
        );
    }

    if remove {
        if let Some(node) = plan
            .nodes
            .iter()
            .find(|node| is_in_use(&plan.root.join(&node.name)))
        {
            bail!(
                "{} still runs, because it was started by hand: stop it, then remove the cluster",
                node.name
            );
        }
        fs::remove_dir_all(&plan.root)
            .with_context(|| format!("cannot remove {}", plan.root.display()))?;
        print_line!("{} removed", plan.root.display());
    }
    Ok(())
}

pub(crate) async fn status(root: &Path) -> Result<ExitCode> {
    let plan = Plan::load(root)?;
    let processes = running(&plan).len();

    let retry = RetryPolicy {
        within: Duration::from_secs(3),
        attempt: Duration::from_secs(2),
    };
    let client = Client::connect(&Profile::load(&plan.profile("admin"))?, retry)?;
    let response = client.send(&v1::ClusterStatusRequest {}).await;
    let Ok(status) = response else {
        print_line!(
            "{processes} of {} processes run, and no node answers",
            plan.nodes.len()
        );
        return Ok(ExitCode::from(DEGRADED));
    };

    let answering = status
        .nodes
        .iter()
        .filter(|node| node.error.is_empty())
        .count();
    if answering <= status.nodes.len() / 2 {
        print_line!(
            "NO QUORUM: only {answering} of {} nodes answer, and appending needs a majority",
            status.nodes.len()
        );
    }

    let leader = if status.leader_id == 0 {
        "none".to_owned()
    } else {
        format!("node-{}", status.leader_id)
    };
    print_line!(
        "{}  leader: {leader}  term {}  may lose {} more",
        status.origin,
        status.term,
        status.failure_tolerance
    );

    for node in &status.nodes {
        if !node.error.is_empty() {
            print_line!(
                "  {:<8} does not answer: {}  {}",
                node.name,
                node.error,
                node.client_address
            );
            continue;
        }
        let role = format!("{:?}", node.role());
        print_line!(
            "  {:<8} {:<10} {:>10} entries, checkpoint {:>10}  {}",
            node.name,
            role,
            node.tree_size,
            node.checkpoint_size,
            node.client_address
        );
    }

    let has_relay = !recorded(&plan, RELAY_PROCESS).is_empty();
    if !has_relay {
        print_line!(
            "The relay does not run, so connected agents are blocked: `proofline-cluster up --dir \
             {}` starts it",
            quoted(&plan.root)
        );
    }

    let is_healthy =
        has_relay && status.leader_id != 0 && status.nodes.iter().all(|node| node.error.is_empty());
    Ok(if is_healthy {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(DEGRADED)
    })
}

/// Returns whether any node process holds the lock on a data directory.
fn is_in_use(data: &Path) -> bool {
    let locked = fs::File::open(data.join("identity")).map(|identity| identity.try_lock());
    matches!(locked, Ok(Err(fs::TryLockError::WouldBlock)))
}

/// Returns the recorded processes that still run a node of this cluster: a process id may have been
/// reused.
fn running(plan: &Plan) -> Vec<u32> {
    recorded(plan, PROCESSES)
}

/// Stops the relay first: it flushes to the nodes on shutdown.
fn stop_relay_and_nodes(plan: &Plan) -> Result<()> {
    stop(|| recorded(plan, RELAY_PROCESS))?;
    stop(|| running(plan))
}

/// Terminates processes, and waits until they have exited.
fn stop(running: impl Fn() -> Vec<u32>) -> Result<()> {
    for process in running() {
        // One that is gone by now has stopped; one that stays is named below.
        let _ = terminate(process);
    }

    let deadline = Instant::now() + STOP_TIMEOUT;
    while !running().is_empty() {
        if Instant::now() > deadline {
            bail!(
                "processes {:?} did not stop within {} s",
                running(),
                STOP_TIMEOUT.as_secs()
            );
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn recorded(plan: &Plan, file: &str) -> Vec<u32> {
    let recorded = fs::read_to_string(plan.root.join(file)).unwrap_or_default();
    recorded
        .lines()
        .filter_map(|line| line.parse().ok())
        .filter(|process| is_process_of(plan, *process))
        .collect()
}

fn is_process_of(plan: &Plan, process: u32) -> bool {
    let arguments = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    let root = plan.root.as_os_str().as_encoded_bytes();
    let names = |program: &[u8]| {
        arguments
            .windows(program.len())
            .any(|window| window == program)
    };
    let is_ours = names(b"proofline-node") || names(b"proofline-relay") || names(b"\0console\0");

    // The root must end there: a process of `cluster2` is not one of `cluster`.
    is_ours
        && [b"/", b"\0"]
            .into_iter()
            .any(|end| names(&[root, end].concat()))
}
