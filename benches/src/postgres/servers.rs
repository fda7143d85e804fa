//! A primary with its standbys, of which one must have synced each commit.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use proofline_cluster::Port;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio_postgres::{Client, Config, NoTls};

use crate::{load::BenchOptions, peer::when_ready};

const SETTINGS: [&str; 6] = [
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "synchronous_commit=on",
    "shared_buffers=512MB",
    "max_wal_size=4GB",
    "jit=off",
];

/// The servers and their directory. All are removed on drop.
pub(crate) struct PostgresServers {
    children: Vec<Child>,
    programs: PathBuf,
    /// The primary's is the first.
    ports: Vec<Port>,
    directory: TempDir,
}

impl Drop for PostgresServers {
    fn drop(&mut self) {
        for child in &mut self.children {
            // This is PostgreSQL's immediate shutdown: its children go with it.
            let _ = kill_process(Pid::from_child(child), Signal::QUIT);
            let _ = child.wait();
        }
    }
}

impl PostgresServers {
    /// As root, they run as the user `postgres`, who must be able to reach the benchmark's directory.
    pub(crate) async fn start(bench: &BenchOptions, count: u64) -> Result<Self> {
        let versions = fs::read_dir("/usr/lib/postgresql")
            .context("PostgreSQL is not installed; `make bench` installs it")?;
        let programs = versions
            .filter_map(|entry| Some(entry.ok()?.path().join("bin")))
            .max();
        let mut servers = Self {
            children: Vec::new(),
            programs: programs.context("no PostgreSQL version")?,
            ports: (0..count).map(|_| Port::any()).collect::<Result<_>>()?,
            directory: tempfile::tempdir_in(bench.data())?,
        };
        if geteuid().is_root() {
            let mode = fs::metadata(bench.data())?.permissions().mode();
            fs::set_permissions(bench.data(), fs::Permissions::from_mode(mode | 0o111))?;
            succeed(
                Command::new("chown")
                    .arg("postgres")
                    .arg(servers.directory.path()),
            )?;
        }

        let options = [
            "--auth=trust",
            "--encoding=UTF8",
            "--locale=C",
            "--username=postgres",
            "--no-sync",
        ];
        succeed(servers.next_command("initdb").args(options))?;
        servers.start_next()?;
        let primary = when_ready(async || servers.connect().await).await?;

        for number in 1..count {
            let options = format!(
                "--host=127.0.0.1 --port={} --username=postgres --write-recovery-conf --no-sync \
                 --checkpoint=fast --create-slot --slot=standby{number}",
                servers.port(0)?
            );
            succeed(
                servers
                    .next_command("pg_basebackup")
                    .args(options.split(' ')),
            )?;
            servers.start_next()?;
        }
        let standbys = format!(
            "select count(*) = {} from pg_stat_replication where sync_state = 'quorum'",
            count - 1
        );
        until_true(&primary, &standbys).await?;
        Ok(servers)
    }

    pub(crate) async fn connect(&self) -> Result<Client> {
        let mut config = Config::new();
        config
            .host("127.0.0.1")
            .port(self.port(0)?)
            .user("postgres")
            .dbname("postgres");
        let (client, connection) = config.connect(NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// Waits until every standby has applied everything.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        let primary = self.connect().await?;
        let end = primary
            .query_one("select pg_current_wal_flush_lsn()::text", &[])
            .await?;
        let end: String = end.try_get(0)?;
        let query =
            format!("select count(*) = 0 from pg_stat_replication where replay_lsn < '{end}'");
        until_true(&primary, &query).await
    }

    fn port(&self, number: usize) -> Result<u16> {
        Ok(self
            .ports
            .get(number)
            .context("no such server")?
            .address()
            .port())
    }

    fn start_next(&mut self) -> Result<()> {
        let mut server = self.next_command("postgres");
        server.args(["-p", &self.port(self.children.len())?.to_string()]);
        let quorum = (self.ports.len() > 1).then_some("synchronous_standby_names=ANY 1 (*)");
        for setting in SETTINGS.into_iter().chain(quorum) {
            server.args(["-c", setting]);
        }

        server
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        self.children.push(server.spawn()?);
        Ok(())
    }

    /// Returns a command for the directory of the next server.
    fn next_command(&self, program: &str) -> Command {
        let mut command = Command::new("setpriv");
        if geteuid().is_root() {
            command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
        }
        command
            .arg(self.programs.join(program))
            .arg("-D")
            .arg(self.directory.path().join(self.children.len().to_string()))
            .current_dir("/");
        command
    }
}

fn succeed(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

async fn until_true(client: &Client, query: &str) -> Result<()> {
    let poll = async {
        while !client.query_one(query, &[]).await?.try_get::<_, bool>(0)? {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    };
    tokio::time::timeout(Duration::from_secs(120), poll)
        .await
        .with_context(|| query.to_owned())?
}
