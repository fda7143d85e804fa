//! `proofline-relay mcp -- COMMAND`: starts a stdio server, and proxies between it and its client
//! line by line.

use std::{
    ffi::OsString,
    io::BufRead as _,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    path::Path,
    pin::pin,
    process::{ExitCode, ExitStatus, Stdio},
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use proofline_connect::{RelayClient, RemoteArguments};
use rustix::process::{Pid, Signal, getppid, kill_process, set_parent_process_death_signal};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Stdout},
    process::{ChildStdin, ChildStdout, Command},
    signal::unix::{SignalKind, signal},
    sync::{Mutex, mpsc},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    client::McpClient,
    gate::{CallGate, GateDecision},
    ledger::LedgerHandle,
};

/// How long a server may take to end once its client has gone.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// What a shell adds to the number of the signal that ended a program.
const SIGNALLED: i32 = 128;

/// The arguments of `proofline-relay mcp`.
#[derive(Clone, Debug, Args)]
pub struct McpArguments {
    /// Name of the server, as in tool maps [default: the name of its program]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Session of the agent; Claude Code and Codex set it themselves
    #[arg(long, value_name = "ID", env = "CLAUDE_CODE_SESSION_ID")]
    pub session: Option<String>,
    /// Agent, if the caller reports for several
    #[arg(long, value_name = "ID")]
    pub agent: Option<String>,
    /// Person that the agent acts for, if the caller reports for several
    #[arg(long = "person", value_name = "ID")]
    pub subject: Option<String>,
    /// Declared purpose that limits the session
    #[arg(long, value_name = "ID")]
    pub purpose: Option<String>,
    /// Become the server, which is killed when the proxy with this process id ends
    #[arg(long, value_name = "PID", hide = true)]
    pub server_of: Option<i32>,
    /// Program of the server, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    /// How to reach the relay.
    #[command(flatten)]
    pub relay: RemoteArguments,
}

/// Runs a server behind the proxy, and returns the server's exit code.
///
/// # Errors
/// The server cannot be started, or the relay's address or token cannot be read.
pub async fn mcp(arguments: McpArguments) -> Result<ExitCode> {
    let [program, rest @ ..] = arguments.command.as_slice() else {
        bail!("no server is named: proofline-relay mcp -- COMMAND")
    };

    if let Some(proxy) = arguments.server_of {
        // Only the child can ask for that signal, and safe code cannot run between fork and exec.
        set_parent_process_death_signal(Some(Signal::KILL))?;
        ensure!(Pid::as_raw(getppid()) == proxy, "the proxy has ended");
        return Err(std::process::Command::new(program).args(rest).exec())
            .with_context(|| format!("cannot start {}", program.display()));
    }

    let remote = RelayClient::new(&arguments.relay)?;
    let program_name = || {
        Path::new(program)
            .file_name()
            .unwrap_or(program)
            .to_string_lossy()
            .into_owned()
    };
    let mcp_client = McpClient {
        ledger: LedgerHandle::remote(remote),
        server: arguments.name.clone().unwrap_or_else(program_name),
        transport: "stdio",
        agent: arguments.agent.clone(),
        subject: arguments.subject.clone(),
        purpose: arguments.purpose.clone(),
        named_session: arguments.session.clone().filter(|id| !id.is_empty()),
        connection: uuid::Uuid::now_v7().to_string(),
        protocol: OnceLock::new(),
    };

    let mut signals = [
        signal(SignalKind::terminate())?,
        signal(SignalKind::interrupt())?,
        signal(SignalKind::hangup())?,
    ];

    // This program runs once more, and becomes the server: see `--server-of` above.
    let mut command = Command::new("/proc/self/exe");
    command
        .args(["mcp", "--server-of", &std::process::id().to_string(), "--"])
        .args(&arguments.command);
    // The token is the proxy's own.
    command
        .env_remove("PROOFLINE_TOKEN")
        .env_remove("PROOFLINE_TOKEN_FILE");
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true);

    let mut server = command
        .spawn()
        .with_context(|| format!("cannot start {}", program.display()))?;
    let (input, output) = server
        .stdin
        .take()
        .zip(server.stdout.take())
        .context("the server has no standard streams")?;

    let proxy = StdioProxy {
        gate: Arc::default(),
        mcp_client,
        client: Mutex::new(tokio::io::stdout()),
    };

    let terminated = CancellationToken::new();
    let pid = server
        .id()
        .and_then(|id| Pid::from_raw(id.try_into().ok()?));
    let passing_signals = async {
        let [terminate, interrupt, hangup] = &mut signals;
        loop {
            let received = tokio::select! {
                _ = terminate.recv() => Signal::TERM,
                _ = interrupt.recv() => Signal::INT,
                _ = hangup.recv() => Signal::HUP,
            };

            // It may have ended already. It is not reaped while this runs, so the id is still its
            // own.
            let _ = pid.map(|pid| kill_process(pid, received));
            terminated.cancel();
        }
    };
    let serving = async {
        proxy
            .run(lines(), input, output, terminated.cancelled())
            .await;
        timeout(SHUTDOWN_TIMEOUT, server.wait()).await
    };

    let in_time = tokio::select! {
        ended = serving => ended.ok(),
        () = passing_signals => None,
    };
    let ended = match in_time {
        Some(ended) => ended?,
        None => {
            server.start_kill()?;
            server.wait().await?
        }
    };

    proxy.gate.close(&proxy.mcp_client).await;
    Ok(exit_code(ended))
}

/// Reads the client's lines in a thread that ends only with the process, because a read from
/// standard input cannot be cancelled.
fn lines() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut client = std::io::stdin().lock();
        loop {
            let mut line = Vec::new();
            let is_line = client
                .read_until(b'\n', &mut line)
                .is_ok_and(|read| read > 0);
            if !is_line || sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status
        .code()
        .or_else(|| status.signal().map(|signal| SIGNALLED + signal))
        .and_then(|code| u8::try_from(code).ok());
    code.map_or(ExitCode::FAILURE, ExitCode::from)
}

struct StdioProxy {
    gate: Arc<CallGate>,
    mcp_client: McpClient,
    client: Mutex<Stdout>,
}

impl StdioProxy {
    /// Passes lines on until the server ends, or until its client has gone and the server had time
    /// to end.
    async fn run(
        &self,
        lines: mpsc::Receiver<Vec<u8>>,
        input: ChildStdin,
        output: ChildStdout,
        terminated: impl Future<Output = ()>,
    ) {
        // This future owns the server's input, and closes it when it ends.
        let client = async move {
            tokio::select! { () = self.to_server(lines, input) => (), () = terminated => () }
        };
        let mut server = pin!(self.to_client(output));

        tokio::select! {
            () = client => drop(timeout(SHUTDOWN_TIMEOUT, server.as_mut()).await),
            () = server.as_mut() => (),
        }
    }

    /// An authorization request blocks later lines, so that messages stay in order.
    async fn to_server(&self, mut lines: mpsc::Receiver<Vec<u8>>, mut input: ChildStdin) {
        while let Some(line) = lines.recv().await {
            let passed = match self.gate.decide(&self.mcp_client, &line).await {
                GateDecision::Forward(..) => input.write_all(&line).await,
                GateDecision::Respond(answer) | GateDecision::Unreadable(answer) => {
                    self.write_to_client(&with_newline(&answer)).await
                }
            };
            if passed.is_err() {
                return;
            }
        }
    }

    async fn to_client(&self, output: ChildStdout) {
        let mut output = BufReader::new(output);
        loop {
            let mut line = Vec::new();
            let is_line = output
                .read_until(b'\n', &mut line)
                .await
                .is_ok_and(|read| read > 0);

            self.gate.on_server_message(&self.mcp_client, &line);
            if !is_line || self.write_to_client(&line).await.is_err() {
                return;
            }
        }
    }

    async fn write_to_client(&self, line: &[u8]) -> std::io::Result<()> {
        let mut client = self.client.lock().await;
        client.write_all(line).await?;
        client.flush().await
    }
}

fn with_newline(answer: &Value) -> Vec<u8> {
    format!("{answer}\n").into_bytes()
}
