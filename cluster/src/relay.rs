//! The relay of a development cluster, with its own registration, profile, configuration and
//! caller.

use std::{
    fs::{self, File},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{
    Client, IfExists, Profile, RetryPolicy, Signatory, generate_key, read_key, sign_command,
    write_file, write_key,
};
use proofline_proto::{
    feature::Feature,
    v1::{self, command::Action},
};
use proofline_text::text_file::read_text;
use proofline_util::clock;
use serde::Deserialize;
use tokio::net::TcpStream;

use crate::{
    plan::{ORIGIN, Plan, TENANT, spiffe},
    port::Port,
    processes::{Binaries, end_of_log},
};

/// Name of the collector and of its files.
const RELAY: &str = "relay";
const CONFIG: &str = "relay.toml";
/// The relay's default address.
const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7460);
const READY_TIMEOUT: Duration = Duration::from_secs(20);

/// The used part of a relay's configuration.
#[derive(Deserialize)]
struct Config {
    #[serde(default)]
    listen: Listen,
}

#[derive(Default, Deserialize)]
struct Listen {
    http: Option<SocketAddr>,
}

/// The settings of a new relay.
#[derive(Clone, Copy, Debug)]
pub struct RelaySettings<'a> {
    /// Name of its collector, and of its directory.
    pub name: &'a str,
    /// Its vantage.
    pub vantage: v1::Vantage,
    /// Whether it listens on the default address, if that is free. Otherwise it takes any port.
    pub prefers_default_address: bool,
    /// Additional lines for its tenant's configuration.
    pub lines: &'a str,
    /// The quota of its collector. 0 is the ledger's default.
    pub events_per_hour: u64,
    /// The quota for its content. 0 is the ledger's default.
    pub payload_bytes_per_hour: u64,
}

impl Default for RelaySettings<'_> {
    fn default() -> Self {
        Self {
            name: RELAY,
            vantage: v1::Vantage::SelfReported,
            prefers_default_address: false,
            lines: "",
            events_per_hour: 0,
            payload_bytes_per_hour: 0,
        }
    }
}

/// A relay, and how to call it.
#[derive(Clone, Debug)]
pub struct PlannedRelay {
    /// Its configuration.
    pub config: PathBuf,
    /// Where it listens.
    pub address: SocketAddr,
    /// File with the token of its one caller, who may name every agent and every person.
    pub token: PathBuf,
    _port: Port,
}

impl PlannedRelay {
    /// Finds the stopped relay of a cluster, if there is one. If its address is taken, moves it to
    /// a free port, and calls `moved` with the old address.
    ///
    /// # Errors
    /// When its configuration cannot be read or written.
    pub fn reopen(plan: &Plan, moved: impl FnOnce(SocketAddr)) -> Result<Option<Self>> {
        let directory = plan.root.join(RELAY);
        let path = directory.join(CONFIG);
        if !path.exists() {
            return Ok(None);
        }

        // People edit the configuration, so it alone says where the relay listens.
        let text = read_text(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let config = toml::from_str::<Config>(&text)
            .with_context(|| format!("cannot read {}", path.display()))?;
        let configured = config.listen.http.unwrap_or(DEFAULT_ADDRESS);
        if let Some(port) = Port::at(configured) {
            return Self::at(&directory, port).map(Some);
        }

        let port = Port::any()?;
        let written = format!("\"{configured}\"");
        ensure!(
            text.contains(&written),
            "{configured} is taken: give the relay another address as `listen.http` in {}",
            path.display()
        );
        write_file(
            &path,
            text.replace(&written, &format!("\"{}\"", port.address()))
                .as_bytes(),
            IfExists::Replaced,
        )?;

        moved(configured);
        Self::at(&directory, port).map(Some)
    }

    /// Writes the address to a separate file, for scripts.
    fn at(directory: &Path, port: Port) -> Result<Self> {
        fs::write(directory.join("address"), port.address().to_string())?;
        Ok(Self {
            config: directory.join(CONFIG),
            address: port.address(),
            token: directory.join("token"),
            _port: port,
        })
    }

    /// Registers a collector with a running cluster, and writes what its relay needs. The
    /// configuration ends with its one caller.
    ///
    /// # Errors
    /// When a file cannot be written, or the cluster does not take the registration.
    pub async fn add(plan: &Plan, settings: RelaySettings<'_>) -> Result<Self> {
        let RelaySettings {
            name,
            vantage,
            events_per_hour,
            payload_bytes_per_hour,
            ..
        } = settings;
        let relay = Self::configure(plan, settings)?;
        let key = generate_key()?;
        write_key(
            &plan
                .profile(name)
                .with_file_name(format!("{name}.signing-key.pem")),
            &key,
        )?;

        let client = Client::connect(
            &Profile::load(&plan.profile("admin"))?,
            RetryPolicy::default(),
        )?;
        let registration = v1::RegisterCollector {
            collector_id: name.to_owned(),
            public_key: key.verifying_key().to_bytes().to_vec(),
            spiffe_id: spiffe(name),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![vantage.into()],
            events_per_hour,
            payload_bytes_per_hour,
            no_history: client
                .active_rules("", 0)
                .await?
                .is_some_and(|rules| Feature::HistoryImports.is_in(rules.apply_version)),
            ..Default::default()
        };

        let alice = Signatory {
            operator_id: "alice".to_owned(),
            key: read_key(&plan.operator_key("alice"))?,
        };
        let expires = clock::now() + Duration::from_secs(60);
        let role = v1::RoleGrant {
            spiffe_id: spiffe(name),
            role: v1::Role::Collector.into(),
            tenant_id: TENANT.to_owned(),
        };
        let actions = [
            Action::RegisterCollector(registration),
            Action::GrantRole(v1::GrantRole { grant: Some(role) }),
        ];
        for action in actions {
            let command = sign_command(ORIGIN, action, expires, std::slice::from_ref(&alice))?;
            client.submit(command).await?;
        }

        Ok(relay)
    }

    /// Writes the profile, the token and the configuration of a relay. It also needs its
    /// collector's key and registration.
    ///
    /// # Errors
    /// When a file cannot be written, or no port is free.
    pub fn configure(plan: &Plan, settings: RelaySettings<'_>) -> Result<Self> {
        let RelaySettings {
            name,
            vantage,
            prefers_default_address,
            lines,
            ..
        } = settings;
        let directory = plan.root.join(name);
        fs::create_dir_all(&directory)?;

        let profile = plan.add_client(name)?;
        let own = format!(
            "\n[collector]\n\
             id = \"{name}\"\n\
             key = \"{name}.signing-key.pem\"\n\
             tenant = \"{TENANT}\"\n"
        );
        fs::write(&profile, fs::read_to_string(&profile)? + &own)?;

        let default_port = if prefers_default_address {
            Port::at(DEFAULT_ADDRESS)
        } else {
            None
        };
        let relay = Self::at(&directory, default_port.map_or_else(Port::any, Ok)?)?;

        let mut token = [0; 32];
        getrandom::fill(&mut token).context("the system has no random numbers")?;
        write_file(
            &relay.token,
            hex::encode(token).as_bytes(),
            IfExists::Replaced,
        )?;
        fs::set_permissions(
            &relay.token,
            std::os::unix::fs::PermissionsExt::from_mode(0o600),
        )?;

        let vantage = vantage.label().replace('_', "-").to_ascii_lowercase();
        let config = format!(
            "data_dir = \"data\"\n\n\
             [listen]\n\
             http = \"{}\"\n\
             socket = \"relay.sock\"\n\n\
             [[tenant]]\n\
             id = \"{TENANT}\"\n\
             profile = {profile:?}\n\
             vantage = \"{vantage}\"\n\
             {lines}\n\
             [[caller]]\n\
             name = \"you\"\n\
             tenant = \"{TENANT}\"\n\
             token_file = \"token\"\n\
             agents = [\"agent-1\", \"*\"]\n\
             subjects = [\"you\", \"*\"]\n",
            relay.address
        );
        fs::write(&relay.config, config)?;
        Ok(relay)
    }

    /// Returns whether it listens on the default address.
    pub fn has_default_address(&self) -> bool {
        self.address == DEFAULT_ADDRESS
    }

    /// Starts the relay, and waits until it listens. It outlives this process.
    ///
    /// # Errors
    /// When it ends or does not listen in time.
    pub async fn start(&self, binaries: &Binaries) -> Result<Child> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.config.with_extension("log"))?;
        let mut command = Command::new(binaries.path("proofline-relay"));
        command
            .args(["run", "--config"])
            .arg(&self.config)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0);
        let mut child = command.spawn().context("cannot start the relay")?;

        let deadline = Instant::now() + READY_TIMEOUT;
        while TcpStream::connect(self.address).await.is_err() {
            let log = self.config.with_extension("log");
            ensure!(
                child.try_wait()?.is_none(),
                "the relay ended: {}\n{}",
                log.display(),
                end_of_log(&log)
            );
            ensure!(
                Instant::now() < deadline,
                "the relay does not listen: {}\n{}",
                log.display(),
                end_of_log(&log)
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(child)
    }
}
