//! The administrator of a development cluster, who holds every operator's key.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use anyhow::{Result, ensure};
use proofline_client::{
    Client, Profile, RetryPolicy, Signatory, generate_key, read_key, sign_command, write_key,
};
use proofline_cluster::{Binaries, ORIGIN, Plan, TENANT, spiffe};
use proofline_proto::v1::{self, command::Action};
use proofline_text::shell;
use proofline_verifier::EntryIndex;
use serde_json::Value;

/// The collector of the administrator's profile.
const COLLECTOR: &str = "dev";

pub(crate) struct Admin {
    pub(crate) plan: Plan,
    pub(crate) client: Client,
}

impl Admin {
    pub(crate) fn from_plan(plan: &Plan) -> Result<Self> {
        Ok(Self {
            plan: plan.clone(),
            client: Client::connect(
                &Profile::load(&plan.profile("admin"))?,
                RetryPolicy::default(),
            )?,
        })
    }

    /// Signs a command with these operators' keys, and submits it.
    pub(crate) async fn submit(&self, operators: &[&str], action: Action) -> Result<EntryIndex> {
        let signatory = |name: &&str| {
            anyhow::Ok(Signatory {
                operator_id: (*name).to_owned(),
                key: read_key(&self.plan.operator_key(name))?,
            })
        };
        let signatories = operators
            .iter()
            .map(signatory)
            .collect::<Result<Vec<_>>>()?;

        let expires = SystemTime::now() + Duration::from_secs(60);
        let command = sign_command(ORIGIN, action, expires, &signatories)?;
        Ok(self.client.submit(command).await?.index)
    }

    /// Gives the administrator's profile a collector, and lets it sign with the practice keys.
    pub(crate) async fn equip(&self) -> Result<()> {
        let profile = self.plan.profile("admin");
        let key_file = format!("{COLLECTOR}.signing-key.pem");
        let key = generate_key()?;
        write_key(&profile.with_file_name(&key_file), &key)?;

        let registration = v1::RegisterCollector {
            collector_id: COLLECTOR.to_owned(),
            public_key: key.verifying_key().to_bytes().to_vec(),
            spiffe_id: spiffe("admin"),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![
                v1::Vantage::SelfReported.into(),
                v1::Vantage::GatewayObserved.into(),
            ],
            ..Default::default()
        };
        self.submit(&["alice"], Action::RegisterCollector(registration))
            .await?;

        let collector = format!(
            "\n[collector]\nid = \"{COLLECTOR}\"\nkey = \"{key_file}\"\ntenant = \"{TENANT}\"\n\
             vantage = \"self-reported\"\n"
        );
        fs::write(
            self.plan.profile(COLLECTOR),
            fs::read_to_string(&profile)? + &collector,
        )?;

        // The profile itself stays as it is, because people copy it and add their own collector.
        let marker =
            "# While this file exists, admin.toml signs with the practice keys in ../keys.\n";
        Ok(fs::write(
            profile.with_extension("development"),
            marker.to_owned() + &collector,
        )?)
    }

    pub(crate) async fn set_retention(&self, days: u32) -> Result<EntryIndex> {
        let retention = v1::SetRetention {
            tenant_id: TENANT.to_owned(),
            days,
            reason: "development cluster".to_owned(),
        };
        self.submit(&["alice", "bob"], Action::SetRetention(retention))
            .await
    }

    /// Activates files or packs of rules as two people would: simulated against the log, then
    /// signed by both. Returns the entry.
    pub(crate) async fn activate(&self, rules: &[&str], reason: &str) -> Result<String> {
        let directory = tempfile::tempdir()?;
        let report = directory
            .path()
            .join("simulation.json")
            .display()
            .to_string();
        let [alice, bob] = ["alice", "bob"]
            .map(|name| format!("--signer={name}={}", self.plan.operator_key(name).display()));

        self.run(&[&["rules", "simulate", "--out", &report], rules].concat())
            .await?;

        let activate = [
            "rules",
            "activate",
            "--simulation",
            report.as_str(),
            "--reason",
            reason,
            alice.as_str(),
            bob.as_str(),
        ];
        let result = self.run(&[activate.as_slice(), rules].concat()).await?;
        result
            .get("index")
            .and_then(Value::as_str)
            .map(str::to_owned)
            .ok_or_else(|| anyhow::anyhow!("no entry is named in {result}"))
    }

    /// Runs the command line, and returns its JSON.
    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<Value> {
        let mut command = tokio::process::Command::from(command_line(&self.plan)?);
        let output = command
            .args(["--output", "json"])
            .args(arguments)
            .kill_on_drop(true)
            .output()
            .await?;

        ensure!(
            output.status.success(),
            "proofline {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice(&output.stdout)?)
    }
}

/// Returns `proofline` with the administrator's profile.
pub(crate) fn command_line(plan: &Plan) -> Result<std::process::Command> {
    let mut command = std::process::Command::new(Binaries::beside_current()?.path("proofline"));
    command.arg("--profile").arg(plan.profile("admin"));
    Ok(command)
}

/// Returns the shell command after which `proofline` works with this cluster.
pub(crate) fn exports(plan: &Plan) -> String {
    format!(
        "export PROOFLINE_PROFILE={} PROOFLINE_TENANT={TENANT}",
        quoted(&plan.profile("admin"))
    )
}

/// Quotes a path for a shell.
pub(crate) fn quoted(path: &Path) -> String {
    shell::quote(&path.to_string_lossy())
}
