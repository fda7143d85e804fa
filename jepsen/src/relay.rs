//! A real `proofline-relay` among the clients: its process, and a caller that records what it
//! acknowledges.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_cluster::{Binaries, PlannedRelay, Port, http};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    history::{Action, Actor, Answer, NodeId, Outcome, RelayEvent},
    nodes::NodeProcess,
};

const PROGRAM: &str = "proofline-relay";
/// Longer than the relay waits for the ledger's verdict.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const ASK_TIMEOUT_MS: u64 = 2_000;
const LISTENS_WITHIN: Duration = Duration::from_secs(60);
pub(crate) const POLL: Duration = Duration::from_millis(100);

/// A relay's configuration and data directory, and its process while it runs.
#[derive(Debug)]
pub struct Relay {
    process: Option<NodeProcess>,
    name: String,
    run: String,
    config: PathBuf,
    log: PathBuf,
    token: String,
    port: Port,
    /// Its `data_dir`.
    pub data: PathBuf,
}

impl Relay {
    /// Writes a configuration like that of `planned`, with the same key, and an address and a data
    /// directory of its own.
    ///
    /// # Errors
    /// When the files cannot be read or written.
    pub fn configure(
        planned: &PlannedRelay,
        name: &str,
        data: &Path,
        run: &str,
        logs: &Path,
    ) -> Result<Self> {
        let (port, config) = (
            Port::any()?,
            planned.config.with_file_name(format!("{name}.run.toml")),
        );
        let mut text = fs::read_to_string(&planned.config)?;
        let own = [
            (
                "data_dir = \"data\"".to_owned(),
                format!("data_dir = \"{}\"", data.display()),
            ),
            (planned.address.to_string(), port.address().to_string()),
            ("relay.sock".to_owned(), format!("{name}.sock")),
        ];
        for (planned, own) in own {
            ensure!(
                text.contains(&planned),
                "the relay's configuration has no {planned:?} to replace"
            );
            text = text.replace(&planned, &own);
        }
        fs::write(&config, text)?;
        let (token, log) = (
            fs::read_to_string(&planned.token)?,
            logs.join(format!("{name}.log")),
        );
        Ok(Self {
            process: None,
            name: name.to_owned(),
            run: run.to_owned(),
            config,
            log,
            token,
            port,
            data: data.to_owned(),
        })
    }

    /// Starts the relay, and waits until it answers or has ended.
    ///
    /// # Errors
    /// When it does neither in time.
    pub async fn start(&mut self) -> Result<()> {
        self.process = Some(NodeProcess::start_here(
            &self.name,
            &self.run,
            &self.log,
            self.command("run")?,
        )?);
        let until = Instant::now() + LISTENS_WITHIN;
        while self.ended()?.is_none() && self.health().await.is_err() {
            ensure!(
                Instant::now() < until,
                "{} does not answer: {}",
                self.name,
                self.last_words()
            );
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Runs another command of the program with this configuration, and returns what it printed.
    ///
    /// # Errors
    /// When it fails; the message is the relay's.
    pub async fn run_command(&self, name: &str) -> Result<String> {
        let mut command = self.command(name)?;
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        if !output.status.success() {
            bail!(
                "`{PROGRAM} {name}` failed: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn command(&self, name: &str) -> Result<Command> {
        let mut command = Command::new(Binaries::beside_current()?.path(PROGRAM));
        command.args([name, "--config"]).arg(&self.config);
        Ok(command)
    }

    /// Returns the process.
    ///
    /// # Errors
    /// When it was not started.
    pub fn process(&mut self) -> Result<&mut NodeProcess> {
        self.process
            .as_mut()
            .with_context(|| format!("{} is not running", self.name))
    }

    /// Returns how the process ended, if it did so by itself.
    ///
    /// # Errors
    /// When it was not started.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.process()?.status()?)
    }

    /// Ends the process as `kill -9` does.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Returns the last line of its log.
    pub fn last_words(&self) -> String {
        match fs::read_to_string(&self.log) {
            Ok(log) => log.lines().last().unwrap_or("its log is empty").to_owned(),
            Err(error) => format!("its log cannot be read: {error}"),
        }
    }

    /// Returns the status of `/v1/health`, and how many acknowledged events the ledger does not
    /// have yet.
    ///
    /// # Errors
    /// When the relay does not answer.
    pub async fn health(&self) -> Result<(u16, u64)> {
        let (status, health) = self.request("GET", "/v1/health", &Value::Null).await?;
        Ok((
            status,
            health
                .get("waiting")
                .and_then(Value::as_u64)
                .with_context(|| format!("no `waiting` in {health}"))?,
        ))
    }

    /// Returns how many records damage has cost it since its start.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn damaged_records(&self) -> Result<u64> {
        let (_, health) = self.request("GET", "/v1/health", &Value::Null).await?;
        health
            .get("damaged_records")
            .and_then(Value::as_u64)
            .with_context(|| format!("no `damaged_records` in {health}"))
    }

    /// Stops it with SIGTERM.
    ///
    /// # Errors
    /// When it does not end in time.
    pub async fn stop(&mut self) -> Result<()> {
        self.process
            .take()
            .context("the relay is not running")?
            .stop(LISTENS_WITHIN)
            .await?;
        Ok(())
    }

    async fn request(&self, method: &str, path: &str, body: &Value) -> Result<(u16, Value)> {
        let (address, body): (SocketAddr, _) = (
            self.port.address(),
            if body.is_null() {
                String::new()
            } else {
                body.to_string()
            },
        );
        let response = timeout(
            ANSWER_WITHIN,
            http::call(address, method, path, &self.token, &body),
        )
        .await
        .context("no answer in time")??;
        let body = serde_json::from_slice(&response.body)
            .unwrap_or_else(|_| String::from_utf8_lossy(&response.body).into());
        Ok((response.status, body))
    }
}

/// Sends events to relays, each in a session of its own, and records the answers in the history.
#[derive(Debug)]
pub struct RelayCaller {
    actor: Actor,
    sessions: u64,
}

impl RelayCaller {
    /// Records as `actor`.
    pub fn new(actor: Actor) -> Self {
        Self { actor, sessions: 0 }
    }

    /// Sends `count` model calls in one request. Returns whether they were acknowledged.
    pub async fn report(&mut self, relay: &Relay, count: u64) -> bool {
        let sessions: Vec<_> = (0..count).map(|_| self.new_session()).collect();
        let event = |session| json!({ "session": session, "model_call": { "provider": "example", "request_model": "small" } });
        let body = json!({ "events": sessions.iter().map(event).collect::<Vec<_>>() });
        self.post(relay, RelayEvent::ModelCall, sessions, "/v1/events", &body)
            .await
    }

    /// Sends an annotation of `bytes` bytes. Returns whether it was acknowledged.
    pub async fn annotate(&mut self, relay: &Relay, bytes: usize) -> bool {
        let session = self.new_session();
        let body = json!({ "events": [{ "session": session, "annotation": { "key": "note", "value": "x".repeat(bytes) } }] });
        self.post(
            relay,
            RelayEvent::Annotation,
            vec![session],
            "/v1/events",
            &body,
        )
        .await
    }

    /// Asks whether a tool may run. Returns the id of the call if so.
    pub async fn ask(&mut self, relay: &Relay) -> Option<String> {
        let id = self.new_session();
        let body =
            json!({ "id": id, "session": id, "tool": "lookup", "timeout_ms": ASK_TIMEOUT_MS });
        self.post(
            relay,
            RelayEvent::Intent,
            vec![id.clone()],
            "/v1/ask",
            &body,
        )
        .await
        .then_some(id)
    }

    /// Reports that a call failed, with an error of `bytes` bytes. Returns whether that was
    /// acknowledged.
    pub async fn report_outcome(&mut self, relay: &Relay, id: &str, bytes: usize) -> bool {
        let body = json!({ "status": "failed", "error_type": "x".repeat(bytes) });
        self.post(
            relay,
            RelayEvent::Outcome,
            vec![id.to_owned()],
            &format!("/v1/ask/{id}/outcome"),
            &body,
        )
        .await
    }

    fn new_session(&mut self) -> String {
        self.sessions += 1;
        self.last_session()
    }

    /// Returns the session of the newest event.
    pub fn last_session(&self) -> String {
        format!("relayed-{}", self.sessions)
    }

    async fn post(
        &mut self,
        relay: &Relay,
        event: RelayEvent,
        sessions: Vec<String>,
        path: &str,
        body: &Value,
    ) -> bool {
        let operation = self
            .actor
            .begin(NodeId(0), Action::Relay { event, sessions })
            .await;
        let is_allowed = |answer: &Value| {
            event != RelayEvent::Intent || answer.get("go") == Some(&Value::Bool(true))
        };
        let outcome = match relay.request("POST", path, body).await {
            Ok((200..300, answer)) if is_allowed(&answer) => Outcome::Ok {
                answer: Answer::Relayed,
            },
            Ok((status @ (400 | 413), answer)) => Outcome::Fail {
                reason: format!("{status} {answer}"),
                for_good: true,
            },
            // A write that failed may have reached the disk.
            Ok((status, answer)) => Outcome::Info {
                reason: format!("{status} {answer}"),
            },
            Err(error) => Outcome::Info {
                reason: format!("{error:#}"),
            },
        };
        let acknowledged = matches!(outcome, Outcome::Ok { .. });
        operation.end(outcome).await;
        acknowledged
    }
}
