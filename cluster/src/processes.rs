//! Node processes: started, watched, killed and stopped by id.

use std::{
    fs::File,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::Instant;

use crate::plan::{Plan, PlannedNode, Tls};

/// Timeout for a node to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a graceful stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The program of a node.
const NODE: &str = "proofline-node";
/// Interval for polling a condition that has no event to wait for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The directory of the programs.
#[derive(Clone, Debug)]
pub struct Binaries {
    directory: PathBuf,
}

/// Cargo puts a test into `build/PACKAGE/HASH/out`, below the directory of the programs.
const TEST_DEPTH: usize = 5;

impl Binaries {
    /// Finds the programs next to the running one: a test or a tool of the same build.
    ///
    /// # Errors
    /// When `proofline-node` is not there.
    pub fn beside_current() -> Result<Self> {
        let current = std::env::current_exe()?;
        let found = current
            .ancestors()
            .skip(1)
            .take(TEST_DEPTH)
            .find(|directory| directory.join("proofline-node").is_file());
        let directory = found.with_context(|| {
            format!(
                "there is no proofline-node next to {}: copy it there, or build it with `cargo \
                 build --workspace`",
                current.display()
            )
        })?;
        Ok(Self {
            directory: directory.to_owned(),
        })
    }

    /// Uses the programs in a directory.
    pub fn in_directory(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
        }
    }

    /// Returns the path of a program.
    pub fn path(&self, program: &str) -> PathBuf {
        self.directory.join(program)
    }
}

/// One running node. Killed when dropped.
#[derive(Debug)]
pub struct NodeProcess {
    child: Child,
}

impl NodeProcess {
    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Kills the process as `kill -9` does, and waits until it is gone.
    ///
    /// # Errors
    /// When the process cannot be waited for.
    pub fn kill(mut self) -> Result<ExitStatus> {
        self.child.kill()?;
        Ok(self.child.wait()?)
    }

    /// Sends SIGTERM, and waits until the process has exited.
    ///
    /// # Errors
    /// When it does not stop in time; it is killed then.
    pub async fn stop(mut self) -> Result<ExitStatus> {
        terminate(self.child.id())?;
        self.ended(STOP_TIMEOUT).await
    }

    /// Waits until the process ends by itself.
    ///
    /// # Errors
    /// When it does not end in time; it is killed then.
    pub async fn ended(&mut self, within: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + within;
        loop {
            // Check the deadline before the status: this task may have been stalled for a while.
            let is_over = Instant::now() >= deadline;
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if is_over {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        self.child.kill()?;
        bail!(
            "process {} did not end within {} s",
            self.child.id(),
            within.as_secs()
        )
    }

    /// Returns how the process ended, if it did.
    ///
    /// # Errors
    /// When the process status cannot be read.
    pub fn status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // Already gone is fine: then there is nothing to clean up.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends SIGTERM to a process.
///
/// # Errors
/// When there is no such process, or it belongs to another user.
pub fn terminate(process: u32) -> Result<()> {
    let id = i32::try_from(process)
        .ok()
        .and_then(Pid::from_raw)
        .with_context(|| format!("{process} is no process"))?;
    kill_process(id, Signal::TERM).with_context(|| format!("process {process} cannot be signalled"))
}

/// The nodes of a plan, as processes.
#[derive(Debug)]
pub struct Cluster {
    /// Stopped before the plan releases their ports: fields are dropped in this order.
    running: Vec<Option<NodeProcess>>,
    binaries: Binaries,
    /// Whether each node gets a process group of its own.
    is_lasting: bool,
    /// The cluster's files and addresses.
    pub plan: Plan,
}

impl Cluster {
    /// Prepares the nodes of a new plan and starts them all.
    ///
    /// # Errors
    /// When a node cannot be prepared or does not become ready.
    pub async fn found(plan: Plan, binaries: Binaries) -> Result<Self> {
        Self::new(plan, binaries).bootstrap().await
    }

    /// As [`Self::found`], for a cluster that [`Self::new`] has made.
    ///
    /// # Errors
    /// When a node cannot be prepared or does not become ready.
    pub async fn bootstrap(mut self) -> Result<Self> {
        for node in &self.plan.nodes {
            self.initialise(node, &["--bootstrap"])?;
        }
        self.start_all().await?;
        Ok(self)
    }

    /// Starts nodes outside this process's group from now on, so that those which are detached
    /// survive the end of its terminal.
    pub fn lasting(self) -> Self {
        Self {
            is_lasting: true,
            ..self
        }
    }

    /// Creates a cluster from a plan, without starting any node.
    pub fn new(plan: Plan, binaries: Binaries) -> Self {
        let running = plan.nodes.iter().map(|_| None).collect();
        Self {
            plan,
            binaries,
            running,
            is_lasting: false,
        }
    }

    /// Adds a node to the plan and prepares its directory, without starting it or making it a
    /// member.
    ///
    /// # Errors
    /// When its files cannot be written.
    pub fn add_node(&mut self) -> Result<(PlannedNode, proofline_proto::v1::NodeKey)> {
        let (node, key) = self.plan.add_node()?;
        self.running.push(None);
        self.initialise(&node, &[])?;
        Ok((node, key))
    }

    /// Starts every node that is neither running nor lost, and waits until all are ready.
    ///
    /// # Errors
    /// When a node ends or does not become ready in time.
    pub async fn start_all(&mut self) -> Result<()> {
        let kept = self
            .plan
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| !self.plan.lost.contains(&node.node_id));
        let indexes: Vec<_> = kept.map(|(index, _)| index).collect();

        // A node is ready once it knows a leader, which takes a majority: start all before waiting
        // for any.
        for &index in &indexes {
            if self.running.get(index).is_some_and(Option::is_none) {
                self.start(index)?;
            }
        }
        for index in indexes {
            self.ready(index).await?;
        }
        Ok(())
    }

    /// Runs `proofline-node init` for a node.
    ///
    /// # Errors
    /// When it fails; the message is the node's.
    pub fn initialise(&self, node: &PlannedNode, flags: &[&str]) -> Result<()> {
        let mut command = self.command(node, NODE, "init");
        let output = command
            .args(flags)
            .output()
            .with_context(|| "cannot run proofline-node")?;
        if !output.status.success() {
            bail!(
                "{} could not be initialised: {}",
                node.name,
                String::from_utf8_lossy(&output.stderr)
            );
        }
        Ok(())
    }

    /// Starts the node at `index` without waiting for it.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn start(&mut self, index: usize) -> Result<()> {
        self.start_with(index, &[])
    }

    /// Starts a node through a wrapper program that changes its view of the machine and then
    /// executes it.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn start_by(&mut self, index: usize, program: &[&str]) -> Result<()> {
        let node = self.node(index)?.clone();
        let own = self.command(&node, NODE, "run");
        let (first, others) = program.split_first().context("no program is named")?;
        let mut command = Command::new(first);
        command
            .args(others)
            .arg(own.get_program())
            .args(own.get_args());

        let process = self.spawn_command(&node, command)?;
        if let Some(slot) = self.running.get_mut(index) {
            *slot = Some(process);
        }
        Ok(())
    }

    /// Starts a node with variables in its environment.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn start_with(&mut self, index: usize, environment: &[(&str, &str)]) -> Result<()> {
        self.start_program(index, NODE, environment)
    }

    /// Starts another program instead of a node: a build of the node with a deliberate fault.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn start_program(
        &mut self,
        index: usize,
        program: &str,
        environment: &[(&str, &str)],
    ) -> Result<()> {
        let node = self.node(index)?.clone();
        let process = self.spawn(&node, program, environment)?;
        if let Some(slot) = self.running.get_mut(index) {
            *slot = Some(process);
        }
        Ok(())
    }

    fn spawn(
        &self,
        node: &PlannedNode,
        program: &str,
        environment: &[(&str, &str)],
    ) -> Result<NodeProcess> {
        let mut command = self.command(node, program, "run");
        command.envs(environment.iter().copied());
        self.spawn_command(node, command)
    }

    fn spawn_command(&self, node: &PlannedNode, mut command: Command) -> Result<NodeProcess> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log(node))?;
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        if self.is_lasting {
            command.process_group(0);
        }

        Ok(NodeProcess {
            child: command
                .spawn()
                .with_context(|| format!("cannot start {}", node.name))?,
        })
    }

    fn command(&self, node: &PlannedNode, program: &str, subcommand: &str) -> Command {
        let mut command = Command::new(self.binaries.path(program));
        command
            .args([subcommand, "--config"])
            .arg(self.plan.config(node));
        if self.plan.tls == Tls::Off {
            command.arg("--insecure-loopback");
        }
        command
    }

    /// Returns the log file of a node.
    pub fn log(&self, node: &PlannedNode) -> PathBuf {
        self.plan.root.join(format!("{}.log", node.name))
    }

    /// Waits until the node at `index` is live, whether or not it knows a leader.
    ///
    /// # Errors
    /// On timeout.
    pub async fn alive(&self, index: usize) -> Result<()> {
        let node = self.node(index)?;
        let deadline = Instant::now() + READY_TIMEOUT;
        while crate::http::get(&self.plan, node, "/livez").await.is_err() {
            if Instant::now() > deadline {
                bail!(
                    "{} does not serve:\n{}",
                    node.name,
                    end_of_log(&self.log(node))
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until the node at `index` accepts clients and knows a leader.
    ///
    /// # Errors
    /// When it exits or times out; the message includes the end of its log.
    pub async fn ready(&mut self, index: usize) -> Result<()> {
        let node = self.node(index)?.clone();
        let deadline = Instant::now() + READY_TIMEOUT;
        while Instant::now() < deadline {
            let process = self
                .running
                .get_mut(index)
                .and_then(Option::as_mut)
                .context("the node is not running")?;
            if let Some(status) = process.status()? {
                bail!(
                    "{} ended with {status}:\n{}",
                    node.name,
                    end_of_log(&self.log(&node))
                );
            }

            if knows_a_leader(&self.plan, &node).await {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        bail!(
            "{} is not ready after {} s:\n{}",
            node.name,
            READY_TIMEOUT.as_secs(),
            end_of_log(&self.log(&node))
        )
    }

    /// Kills the node at `index` as `kill -9` does.
    ///
    /// # Errors
    /// When it is not running.
    pub fn kill(&mut self, index: usize) -> Result<()> {
        self.take(index)?.kill()?;
        Ok(())
    }

    /// Stops the node at `index` gracefully, and waits.
    ///
    /// # Errors
    /// When it is not running, or does not stop with exit code 0.
    pub async fn stop(&mut self, index: usize) -> Result<()> {
        let status = self.take(index)?.stop().await?;
        if status.success() {
            Ok(())
        } else {
            bail!("the node ended with {status}")
        }
    }

    /// Stops every node that runs.
    ///
    /// # Errors
    /// When one does not stop cleanly.
    pub async fn stop_all(&mut self) -> Result<()> {
        for index in 0..self.running.len() {
            if self.running.get(index).is_some_and(Option::is_some) {
                self.stop(index).await?;
            }
        }
        Ok(())
    }

    /// Takes ownership of a node's process.
    ///
    /// # Errors
    /// When it is not running.
    pub fn take(&mut self, index: usize) -> Result<NodeProcess> {
        self.running
            .get_mut(index)
            .and_then(Option::take)
            .context("the node is not running")
    }

    /// Returns the process id of the node at `index`, if it is running.
    pub fn process_id(&self, index: usize) -> Option<u32> {
        self.running.get(index)?.as_ref().map(NodeProcess::id)
    }

    fn node(&self, index: usize) -> Result<&PlannedNode> {
        self.plan
            .nodes
            .get(index)
            .with_context(|| format!("there is no node at index {index}"))
    }

    /// Leaves the processes running after this is dropped, and returns their ids.
    pub fn detach(mut self) -> Vec<u32> {
        let processes = self.running.iter_mut().filter_map(Option::take);
        processes
            .map(|process| std::mem::ManuallyDrop::new(process).id())
            .collect()
    }
}

/// Returns the last lines of a log file, for an error message.
pub(crate) fn end_of_log(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines
        .iter()
        .rev()
        .take(20)
        .rev()
        .copied()
        .collect::<Vec<_>>()
        .join("\n")
}

/// Probes a node's `/readyz`. With TLS, the listener uses the cluster's own root and needs no
/// client certificate.
async fn knows_a_leader(plan: &Plan, node: &PlannedNode) -> bool {
    crate::http::get(plan, node, "/readyz")
        .await
        .is_ok_and(|response| response.status == 200)
}
