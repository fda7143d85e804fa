//! Finds the relay that the user may configure, and the development cluster that it belongs to.

use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use proofline_connect::{NewCaller, RelayConfig, command::connect::LocalRelay};
use proofline_proto::v1;
use proofline_text::shell;
use proofline_views::Connection;

use crate::{
    arguments::GlobalOptions,
    command::rules::{self, RulesCommand},
    exit::Exit,
};

const OF_CLUSTER: &str = "relay/relay.toml";
const OF_SYSTEM: [&str; 2] = [
    "/etc/proofline-relay/relay.toml",
    "/etc/proofline/relay.toml",
];

/// The relays on this machine.
pub(super) struct OwnRelay<'a> {
    global: &'a GlobalOptions,
    /// The cluster that is to get rules.
    cluster: Option<DevelopmentCluster>,
}

impl<'a> OwnRelay<'a> {
    pub(super) fn new(global: &'a GlobalOptions) -> Self {
        Self {
            global,
            cluster: None,
        }
    }
}

impl LocalRelay for OwnRelay<'_> {
    fn find(&self, address: Option<&str>) -> Result<Option<RelayConfig>> {
        find(self.global, address)
    }

    async fn plan_rules(&mut self, config: &RelayConfig) -> Result<Option<String>> {
        self.cluster = DevelopmentCluster::without_rules(config, self.global).await?;
        Ok(self.cluster.as_ref().map(DevelopmentCluster::summary))
    }

    async fn activate_rules(&self) -> Result<()> {
        match &self.cluster {
            Some(cluster) => cluster.activate_rules().await,
            None => Ok(()),
        }
    }

    fn next_steps(&self, config: &RelayConfig, caller: &NewCaller) -> Option<String> {
        next_steps(config, caller)
    }
}

/// Returns the first configuration that the user can write and whose relay has this address, if one
/// is given: that of the profile's development cluster, that of the default one, or the system's.
fn find(global: &GlobalOptions, address: Option<&str>) -> Result<Option<RelayConfig>> {
    let of_profile = global
        .profile
        .as_deref()
        .and_then(|profile| Some(profile.parent()?.parent()?.join(OF_CLUSTER)));
    let state = env::var_os("XDG_STATE_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(Path::new(&env::var_os("HOME")?).join(".local/state")));
    // With a profile, another cluster's relay is not what the user means.
    let default = state
        .filter(|_| global.profile.is_none() || address.is_some())
        .map(|state| state.join("proofline/cluster").join(OF_CLUSTER));

    for path in of_profile
        .into_iter()
        .chain(default)
        .chain(OF_SYSTEM.map(PathBuf::from))
    {
        if File::options().append(true).open(&path).is_err() {
            continue;
        }
        let config = RelayConfig::read(&path)?;
        if address.is_none()
            || config.address()?.as_deref()
                == address
                    .map(|address| address.replace("//localhost:", "//127.0.0.1:"))
                    .as_deref()
        {
            return Ok(Some(config));
        }
    }
    Ok(None)
}

/// Returns the commands that a user of a relay's development cluster needs next, or `None` if it
/// has no such cluster.
fn next_steps(config: &RelayConfig, caller: &NewCaller) -> Option<String> {
    let root = config.cluster_directory()?;
    let quoted = |file: &str| shell::quote(&root.join(file).to_string_lossy());
    Some(format!(
        "In a terminal of your own:\n  \
         export PROOFLINE_PROFILE={} PROOFLINE_TENANT={}\n  \
         proofline session list --newest   # what it did; `session show ID` has the commands\n  \
         proofline approval grant NUMBER --reason REASON --signer rita={}   # approve a call\n  \
         proofline agent server register NAME --approved --signer alice={}   # allow each MCP \
         server that it uses",
        quoted("clients/admin.toml"),
        shell::quote(&caller.tenant),
        quoted("keys/rita.key.pem"),
        quoted("keys/alice.key.pem")
    ))
}

/// A cluster that `proofline-cluster up` made. Its directory has the keys of its registrars.
struct DevelopmentCluster {
    root: PathBuf,
    connection: Connection,
}

#[derive(Parser)]
struct RulesLine {
    #[command(subcommand)]
    command: RulesCommand,
}

impl DevelopmentCluster {
    /// Returns the development cluster of a relay, if it has one and no rules are in force there.
    async fn without_rules(config: &RelayConfig, global: &GlobalOptions) -> Result<Option<Self>> {
        let Some(root) = config.cluster_directory() else {
            return Ok(None);
        };
        let admin = GlobalOptions {
            profile: Some(root.join("clients/admin.toml")),
            held: None,
            node: None,
            ..global.clone()
        };
        let connection = crate::connection::open(&admin)?;
        let request = v1::GetRulesRequest::default();
        let has_rules = !connection.client.send(&request).await?.rules.is_empty();
        Ok((!has_rules).then(|| Self {
            root: root.to_owned(),
            connection,
        }))
    }

    fn summary(&self) -> String {
        format!(
            "Activate the rule packs proofline and coding-agents: the development cluster in {} \
             has no rules",
            self.root.display()
        )
    }

    async fn activate_rules(&self) -> Result<()> {
        let [alice, bob] = ["alice", "bob"].map(|name| {
            format!(
                "--signer={name}={}",
                self.root.join(format!("keys/{name}.key.pem")).display()
            )
        });
        let directory = tempfile::tempdir()?;
        let simulation = directory
            .path()
            .join("simulation.json")
            .display()
            .to_string();
        let simulate = vec!["simulate", "--out", &simulation];
        let activate = vec![
            "activate",
            "--simulation",
            &simulation,
            "--reason",
            "proofline connect",
            &alice,
            &bob,
        ];
        for words in [simulate, activate] {
            let line = RulesLine::try_parse_from(
                ["rules"]
                    .into_iter()
                    .chain(words)
                    .chain(["proofline", "coding-agents"]),
            )?;
            let output = Box::pin(rules::run(line.command, || Ok(self.connection.clone())))
                .await
                .context("cannot activate the rules")?;
            ensure!(
                output.exit == Exit::Done,
                "cannot activate the rules: {}",
                output.text
            );
        }
        Ok(())
    }
}
