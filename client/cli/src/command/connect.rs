//! `proofline connect`: gives a coding agent a caller, hooks and telemetry, and tests them.
//!
//! The agent's settings are changed last, once the relay knows the token: a hook that it refuses
//! would block every call.

mod local_relay;

use std::{
    env,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use proofline_connect::{
    Agent, FileChange, Hook, Installation, Locations, NewCaller, RegisteredCaller, RelayConfig,
    Settings, StatusError, Telemetry, Token, check_relay, diagnose,
};
use proofline_verifier::escape_json;
use proofline_views::report::agents::{ConnectReport, ConnectResult, PlannedChange};

use self::local_relay::DevelopmentCluster;
use super::doctor;
use crate::{
    arguments::GlobalOptions,
    exit::{Exit, UsageError},
    output::CommandOutput,
    prompt::confirm,
};

const DEFAULT_RELAY: &str = "http://127.0.0.1:7460";
/// How long a relay may take to read its changed configuration.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
#[command(
    after_help = "Exit code 6: the relay's administrator must add the caller first. Exit code 7: a check failed.\n\n\
    Examples:\n  proofline connect claude-code\n  proofline connect codex --relay https://relay.acme.example --tenant acme --subject 00u1\n  \
    proofline connect claude-code --undo"
)]
#[allow(clippy::struct_excessive_bools)]
pub(crate) struct ConnectArguments {
    /// Coding agent to connect
    #[arg(value_enum, value_name = "AGENT")]
    agent: Agent,
    /// Make the changes without asking
    #[arg(long, short)]
    yes: bool,
    /// Show the changes, and make none
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Remove the settings, the caller and the token that this command added
    #[arg(long)]
    undo: bool,
    /// Print settings that need only HTTP, for macOS or Windows, and leave those of this machine
    /// alone (claude-code only)
    #[arg(long, conflicts_with = "undo")]
    print: bool,
    /// URL of the relay [default: that in its configuration, or http://127.0.0.1:7460]
    #[arg(long, value_name = "URL", env = "PROOFLINE_RELAY")]
    relay: Option<String>,
    /// Configuration that gets the caller [default: that of the development cluster or the system,
    /// if you can write it]
    #[arg(long, value_name = "FILE", env = "PROOFLINE_RELAY_CONFIG")]
    relay_config: Option<PathBuf>,
    /// Token of a caller that the relay has already
    #[arg(long, value_name = "FILE", conflicts_with_all = ["name", "subject", "issuer"])]
    token_file: Option<PathBuf>,
    /// Name of the new caller, and id of its agent [default: USER-AGENT]
    #[arg(long)]
    name: Option<String>,
    /// The identity provider's id of the person for whom the agent acts [default: your user name]
    #[arg(long, value_name = "ID")]
    subject: Option<String>,
    /// That provider, exactly as your other callers name it. Erasures and queries find a person by
    /// issuer and subject together
    #[arg(long, value_name = "URL", requires = "subject")]
    issuer: Option<String>,
    /// Tenant [default: the relay's only one]
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: Option<String>,
    /// Install only the hooks
    #[arg(long)]
    no_telemetry: bool,
    /// Do not activate the shipped rules in a development cluster that has none
    #[arg(long)]
    no_rules: bool,
}

pub(super) async fn run(
    arguments: ConnectArguments,
    global: &GlobalOptions,
) -> Result<CommandOutput> {
    let locations = Locations::from_environment(arguments.agent)?;
    if arguments.undo {
        undo(&arguments, &locations)
    } else {
        connect(&arguments, &locations, global).await
    }
}

async fn connect(
    arguments: &ConnectArguments,
    locations: &Locations,
    global: &GlobalOptions,
) -> Result<CommandOutput> {
    let agent = arguments.agent;
    if arguments.print && agent != Agent::ClaudeCode {
        bail!(UsageError(
            "only claude-code has HTTP hooks. The hooks of codex and gemini-cli run \
             proofline-relay, which needs Linux"
        ));
    }

    let (relay, config) = arguments.relay(global)?;
    let token_file = arguments
        .token_file
        .clone()
        .unwrap_or_else(|| locations.token_file());
    let has_token = arguments.token_file.is_some() || (!arguments.print && token_file.exists());
    let token = if has_token {
        Token::read(&token_file)?
    } else {
        Token::generate()?
    };
    let new_token = (!has_token && !arguments.print)
        .then(|| FileChange::new(token_file.clone(), Some(format!("{}\n", token.secret()))));
    let new_token = new_token.transpose()?;

    let probe = Hook::http(agent, &relay, &token);
    let is_known = match probe.status().await {
        Ok(_) => true,
        Err(StatusError::UnknownCaller) if arguments.token_file.is_none() => false,
        Err(StatusError::UnknownCaller) => bail!(
            "the relay at {relay} does not know the token in {}",
            token_file.display()
        ),
        Err(StatusError::Other(error)) => {
            return Err(
                error.context("nothing was changed: start the relay, or name another with --relay")
            );
        }
    };

    let hook = if arguments.print {
        probe.clone()
    } else {
        Hook::command(agent, &local_relay::program()?, &relay, Some(&token_file))?
    };
    let settings = Settings {
        agent,
        hook,
        telemetry: (!arguments.no_telemetry).then(|| Telemetry::new(&relay, &token)),
    };
    let printed = arguments.print.then(|| settings.to_text()).transpose()?;
    let mut report = ConnectReport {
        settings: printed,
        ..empty_report(agent)
    };

    if !is_known && config.is_none() {
        if let Some(new_token) = &new_token
            && !arguments.dry_run
        {
            new_token.apply()?;
        }

        let tenant = arguments
            .tenant
            .clone()
            .unwrap_or_else(|| "TENANT".to_owned());
        let caller = arguments.caller(tenant, token)?;
        report.instructions = Some(instructions(arguments, &relay, &caller)?);
        report.result = ConnectResult::NeedsAdministrator;
        return Ok(output(report, String::new(), ""));
    }

    let own_config = if arguments.token_file.is_none() {
        config.as_ref()
    } else {
        None
    };
    let caller = own_config
        .map(|config| arguments.caller(config.tenant(arguments.tenant.as_deref())?, token.clone()))
        .transpose()?;
    let caller = own_config.zip(caller);
    let registered = caller.as_ref().map(|(config, caller)| RegisteredCaller {
        config: config.path.clone(),
        name: caller.name.clone(),
    });

    let installation = (!arguments.print)
        .then(|| Installation::connect(locations, &settings, registered))
        .transpose()?;
    let earlier = installation
        .as_ref()
        .and_then(|installation| installation.earlier_caller.as_ref());
    let relay_change = caller.as_ref().map(|(config, caller)| {
        config.with_caller(
            agent,
            caller,
            earlier
                .filter(|earlier| earlier.config == config.path)
                .map(|earlier| earlier.name.as_str()),
        )
    });
    let relay_change = relay_change.transpose()?;

    let cluster = match &config {
        Some(config) if !arguments.no_rules => {
            DevelopmentCluster::without_rules(config, global).await?
        }
        _ => None,
    };

    report.changes.extend(
        new_token
            .iter()
            .map(|change| without_diff(format!("Create the token {}", change.path.display()))),
    );
    report.changes.extend(
        relay_change
            .iter()
            .chain(
                installation
                    .iter()
                    .map(|installation| &installation.settings),
            )
            .filter_map(|change| described(change, Some(&token))),
    );
    report.changes.extend(
        cluster
            .iter()
            .map(|cluster| without_diff(cluster.summary())),
    );
    if !arguments.approve(&report.changes)? {
        report.settings = None;
        return Ok(output(report, String::new(), ""));
    }

    // The agent's settings wait until the relay knows the token: a hook that it refuses would block
    // every call.
    new_token
        .iter()
        .chain(installation.iter().map(|installation| &installation.record))
        .chain(&relay_change)
        .try_for_each(FileChange::apply)?;
    wait_for_caller(
        &probe,
        caller.as_ref().map(|(_, caller)| caller.name.as_str()),
    )
    .await?;
    if let Some(cluster) = &cluster {
        cluster.activate_rules().await?;
    }

    let checks = match &installation {
        Some(installation) => {
            installation.settings.apply()?;
            diagnose(locations).await
        }
        None => check_relay(agent, &probe).await.1,
    };
    report.checks = doctor::results(agent, checks);
    report.result = if doctor::has_failed(&report.checks) {
        ConnectResult::CheckFailed
    } else {
        ConnectResult::Connected
    };

    let kept = installation
        .and_then(|installation| installation.other_telemetry)
        .map(|setting| {
            format!(
                "Telemetry was left alone, because `{setting}` sends it elsewhere. To record \
                 model calls, forward it to the relay.\n"
            )
        });
    let next = match caller
        .as_ref()
        .and_then(|(config, caller)| local_relay::next_steps(config, caller))
    {
        Some(steps) => steps,
        None => "A registrar must allow each MCP server that it uses, with `proofline agent \
                 server register`."
            .to_owned(),
    };
    Ok(output(report, kept.unwrap_or_default(), &next))
}

fn undo(arguments: &ConnectArguments, locations: &Locations) -> Result<CommandOutput> {
    let installation = Installation::undo(locations)?;
    let caller = installation
        .earlier_caller
        .as_ref()
        .filter(|caller| caller.config.exists());
    let relay_change = caller
        .map(|caller| RelayConfig::read(&caller.config)?.without_caller(&caller.name))
        .transpose()?;
    let token_file = FileChange::new(locations.token_file(), None)?;
    let token = (!token_file.is_empty())
        .then(|| Token::read(&token_file.path))
        .transpose()?;

    let mut report = empty_report(arguments.agent);
    report.changes.extend(
        [&installation.settings]
            .into_iter()
            .chain(&relay_change)
            .filter_map(|change| described(change, token.as_ref())),
    );
    report.changes.extend(
        token
            .iter()
            .map(|_| without_diff(format!("Delete the token {}", token_file.path.display()))),
    );
    if !arguments.approve(&report.changes)? {
        return Ok(output(report, String::new(), ""));
    }

    [&installation.settings]
        .into_iter()
        .chain(&relay_change)
        .chain([&token_file, &installation.record])
        .try_for_each(FileChange::apply)?;

    let is_managed = token.is_some() && installation.earlier_caller.is_none();
    let note = if is_managed {
        "Ask the relay's administrator to remove the caller.\n"
    } else {
        ""
    };
    report.result = ConnectResult::Disconnected;
    Ok(output(report, note.to_owned(), ""))
}

impl ConnectArguments {
    /// Returns the relay's URL, and its configuration unless others manage it.
    fn relay(&self, global: &GlobalOptions) -> Result<(String, Option<RelayConfig>)> {
        let given = self.relay.as_deref().map(|url| url.trim_end_matches('/'));
        if let Some(url) = given {
            let is_url = url.starts_with("http://") || url.starts_with("https://");
            ensure!(
                is_url,
                "--relay is {url:?}: expected http://HOST:PORT. `proofline-relay setup` prints \
                 hooks for a Unix socket"
            );
        }

        let config = match &self.relay_config {
            Some(path) => Some(RelayConfig::read(path)?),
            None => local_relay::find(global, given)?,
        };
        let url = match (given, &config) {
            (Some(url), _) => url.to_owned(),
            (None, Some(config)) => config
                .address()?
                .context("the relay serves other machines: give its URL with --relay")?,
            (None, None) => DEFAULT_RELAY.to_owned(),
        };
        Ok((url, config))
    }

    fn caller(&self, tenant: String, token: Token) -> Result<NewCaller> {
        let home_name = || {
            Some(
                PathBuf::from(env::var_os("HOME")?)
                    .file_name()?
                    .to_str()?
                    .to_owned(),
            )
        };
        let user = || {
            env::var("USER")
                .ok()
                .filter(|user| !user.is_empty())
                .or_else(home_name)
                .context("USER is not set: give --name and --subject")
        };

        let suffix = if self.print { "-http" } else { "" };
        let name = self.name.clone().map_or_else(
            || user().map(|user| format!("{user}-{}{suffix}", self.agent.name())),
            Ok,
        )?;
        let subject = self.subject.clone().map_or_else(user, Ok)?;

        let is_name =
            |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
        ensure!(
            (1..=100).contains(&name.len()) && name.chars().all(is_name),
            "{name:?}: give a --name of up to 100 letters, digits, `.`, `_` and `-`"
        );
        let is_subject = (1..=200).contains(&subject.len())
            && subject != "*"
            && !subject.contains(char::is_control);
        ensure!(
            is_subject,
            "{subject:?}: give the id of one person as --subject, in up to 200 bytes"
        );

        let is_issuer = |issuer: &String| {
            (1..=200).contains(&issuer.len())
                && !issuer.contains(|letter: char| letter.is_whitespace() || letter.is_control())
        };
        ensure!(
            self.issuer.iter().all(is_issuer),
            "give an --issuer of up to 200 bytes without spaces, such as https://login.example.com"
        );

        Ok(NewCaller {
            name,
            tenant,
            subject,
            issuer: self.issuer.clone(),
            token,
        })
    }

    /// Shows the changes, and returns whether to make them.
    fn approve(&self, changes: &[PlannedChange]) -> Result<bool> {
        if !self.dry_run && !changes.is_empty() {
            err!("{}", listed(changes));
            let is_approved =
                self.yes || confirm("Make these changes?", "give --yes to make these changes")?;
            ensure!(is_approved, "nothing was changed");
        }
        Ok(!self.dry_run)
    }
}

/// Waits until the relay has read its changed configuration.
async fn wait_for_caller(probe: &Hook, name: Option<&str>) -> Result<()> {
    let deadline = Instant::now() + RELOAD_TIMEOUT;
    loop {
        match probe.status().await {
            Ok(status) if name.is_none_or(|name| name == status.caller) => return Ok(()),
            Ok(_) | Err(StatusError::UnknownCaller) => ensure!(
                Instant::now() < deadline,
                "the relay has not taken the caller, so the agent's settings are unchanged: see \
                 its log, and whether it runs with this configuration. `--undo` removes the caller"
            ),
            Err(StatusError::Other(error)) => return Err(error),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn instructions(arguments: &ConnectArguments, relay: &str, caller: &NewCaller) -> Result<String> {
    let agent = arguments.agent.name();
    let next = if arguments.print {
        "The settings block every call until then, and are untested."
    } else {
        "Then run this command again."
    };
    Ok(format!(
        "The relay at {relay} does not know this caller yet. Send its administrator these steps; \
         they contain no secret.\n\n\
         1. Check the tenant and the subject, and add this to the relay's configuration. It needs \
         no restart.\n\n\
         {}\n\
         2. Add \"{agent}\" to `tools` of that tenant.\n\
         3. Have the rule pack `coding-agents` in force: `proofline rules show`.\n\n\
         {next}\n",
        caller.to_toml()?
    ))
}

fn empty_report(agent: Agent) -> ConnectReport {
    ConnectReport {
        agent: agent.name(),
        result: ConnectResult::Planned,
        changes: Vec::new(),
        settings: None,
        instructions: None,
        checks: Vec::new(),
    }
}

fn without_diff(summary: String) -> PlannedChange {
    PlannedChange {
        summary,
        diff: String::new(),
    }
}

fn described(change: &FileChange, token: Option<&Token>) -> Option<PlannedChange> {
    let secrets = token
        .into_iter()
        .flat_map(|token| [token.clone(), token.for_telemetry()]);
    let diff = secrets.fold(change.diff(), |diff, token| {
        diff.replace(token.secret(), "[token]")
    });
    (!change.is_empty()).then(|| PlannedChange {
        summary: format!("Change {}", change.path.display()),
        diff,
    })
}

fn listed(changes: &[PlannedChange]) -> String {
    let lines = |change: &PlannedChange| {
        let diff: String = change
            .diff
            .lines()
            .map(|line| format!("  {}\n", escape_json(&line.replace('\t', "    "))))
            .collect();
        format!("{}\n{diff}\n", escape_json(&change.summary))
    };
    changes.iter().map(lines).collect()
}

fn output(report: ConnectReport, note: String, next_steps: &str) -> CommandOutput {
    let agent = report.agent;
    let checks = doctor::lines(&report.checks);
    let limits = Agent::ALL
        .into_iter()
        .filter(|known| known.name() == agent)
        .flat_map(Agent::limits);
    let limits: String = limits.map(|limit| format!("- {limit}\n")).collect();

    let next = match report.settings {
        Some(_) => "Merge the settings into ~/.claude/settings.json on the other machine. They \
                    contain the token."
            .to_owned(),
        None => format!(
            "{agent} is connected: start it anew. While the relay is down, its calls are blocked; \
             `proofline connect {agent} --undo` disconnects it.\n\
             {next_steps}"
        ),
    };

    let (text, exit) = match report.result {
        ConnectResult::Planned => (
            format!("{}Nothing was changed.\n", listed(&report.changes)),
            Exit::Done,
        ),
        ConnectResult::Connected => (
            format!("{checks}\n{note}{next}\n\nWhat still gets through:\n{limits}"),
            Exit::Done,
        ),
        ConnectResult::CheckFailed => (
            format!(
                "{checks}\n\
                 {note}The changes were made, but a check failed. Fix it, then run `proofline \
                 doctor {agent}`.\n"
            ),
            Exit::Degraded,
        ),
        ConnectResult::NeedsAdministrator => (
            report.instructions.clone().unwrap_or_default(),
            Exit::Denied,
        ),
        ConnectResult::Disconnected if report.changes.is_empty() => {
            (format!("{agent} was not connected.\n"), Exit::Done)
        }
        ConnectResult::Disconnected => (
            format!("{agent} is disconnected: start it anew.\n{note}"),
            Exit::Done,
        ),
    };

    let output = match report.settings.clone() {
        Some(settings) => {
            CommandOutput::new(settings, report).with_note(text.trim_end().to_owned())
        }
        None => CommandOutput::new(text, report),
    };
    output.with_exit(exit)
}
