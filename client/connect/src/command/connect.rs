//! `connect`: gives a coding agent a caller, hooks and telemetry, and tests them.
//!
//! The agent's settings are changed last, once the relay knows the token: a hook that it refuses
//! would block every call.

mod output;
mod service;

use std::{
    env,
    io::{self, IsTerminal as _},
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;

use self::output::{described, empty_report, instructions, listed, output, without_diff};
use super::{
    Outcome, doctor,
    login::{self, LoginArguments, offered_clients},
};
use crate::{
    agent::{Agent, Locations, home},
    doctor::{check_relay, diagnose, version_notice},
    file_change::FileChange,
    hook::{Hook, StatusError},
    install::{Installation, RegisteredCaller},
    login::LoginFile,
    relay_config::{NewCaller, RelayConfig},
    remote::{ADDRESS, RelayClient, RemoteArguments},
    report::{ConnectReport, ConnectResult, PlannedChange},
    settings::{Settings, Telemetry},
    token::Token,
};

/// How long a relay may take to read its changed configuration.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const NEXT_STEP: &str =
    "A registrar must allow each MCP server that it uses, with `proofline agent server register`.";

#[derive(Debug, Args)]
#[command(
    after_help = "Exit code 6: the relay's administrator must add the caller first. Exit code 7: a check failed.\n\n\
    Examples:\n  proofline connect claude-code\n  proofline connect codex --relay https://relay.acme.example --tenant acme --person 00u1\n  \
    proofline connect claude-code --undo"
)]
#[allow(clippy::struct_excessive_bools)]
pub struct ConnectArguments {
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
    /// Print settings that need only HTTP, for a machine without our programs, and leave those of
    /// this machine alone (claude-code only)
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
    #[arg(long = "person", value_name = "ID")]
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
    /// Also start the development cluster whenever you log in, with a user service of systemd
    #[arg(long, conflicts_with = "print")]
    service: bool,
    /// Reach the relay through the proxy that HTTPS_PROXY names
    #[arg(long, conflicts_with = "print")]
    use_proxy: bool,
}

/// What a program that knows development clusters adds to the command.
#[allow(async_fn_in_trait)]
pub trait LocalRelay {
    /// Returns the configuration that the user may change, of the relay with this address if one is
    /// given.
    ///
    /// # Errors
    /// It cannot be read.
    fn find(&self, _address: Option<&str>) -> Result<Option<RelayConfig>> {
        Ok(None)
    }

    /// Says what [`Self::activate_rules`] would do, if the relay's cluster needs it.
    async fn plan_rules(&mut self, _config: &RelayConfig) -> Result<Option<String>> {
        Ok(None)
    }

    /// Does what [`Self::plan_rules`] has planned.
    async fn activate_rules(&self) -> Result<()> {
        Ok(())
    }

    /// Returns the commands that the user of a development cluster needs next.
    fn next_steps(&self, _config: &RelayConfig, _caller: &NewCaller) -> Option<String> {
        None
    }
}

/// For a machine that has no cluster.
#[derive(Debug)]
pub struct NoLocalRelay;

impl LocalRelay for NoLocalRelay {}

/// # Errors
/// A file or the relay cannot be used, or the user declines the changes.
pub async fn run(
    arguments: ConnectArguments,
    local: impl LocalRelay,
) -> Result<Outcome<ConnectReport>> {
    if let Some(error) = arguments.usage_error() {
        bail!(error);
    }
    let locations = Locations::from_environment(arguments.agent)?;
    if arguments.undo {
        return undo(&arguments, &locations);
    }

    let (relay, config) = arguments.relay(&local)?;
    let client = RelayClient::anonymous(&RemoteArguments::new(&relay, arguments.use_proxy))?;
    let service = service::plan(arguments.service, config.as_ref())?;

    // A relay that does not answer is reported by the other way.
    let may_sign_in =
        config.is_none() && !arguments.wants_token() && !locations.token_file().exists();
    if may_sign_in
        && offered_clients(&client)
            .await
            .is_ok_and(|clients| !clients.is_empty())
    {
        return connect_person(&arguments, &locations, &relay, client).await;
    }

    let target = Target {
        relay,
        client,
        config,
        service,
    };
    connect(&arguments, &locations, target, local).await
}

/// The relay to connect to.
struct Target {
    relay: String,
    client: RelayClient,
    /// `None` if others manage it.
    config: Option<RelayConfig>,
    /// The files of the user service.
    service: Vec<FileChange>,
}

/// Connects with the person's own sign-in. Telemetry would need a token that never expires.
async fn connect_person(
    arguments: &ConnectArguments,
    locations: &Locations,
    relay: &str,
    client: RelayClient,
) -> Result<Outcome<ConnectReport>> {
    let agent = arguments.agent;
    let hook = Hook::command(agent, &program()?, relay, None)?;
    let settings = Settings {
        agent,
        hook: hook.through_proxy(arguments.use_proxy),
        telemetry: None,
    };
    let installation = Installation::connect(locations, &settings, None)?;

    let is_signed_in = match LoginFile::for_relay(relay)?.token().await {
        Ok(token) => client.with_token(token).status(agent).await.is_ok(),
        Err(_) => false,
    };
    let mut report = empty_report(agent);
    report
        .changes
        .extend((!is_signed_in).then(|| without_diff(format!("Sign in for {relay}"))));
    report
        .changes
        .extend(described(&installation.settings, None));
    if !arguments.approve(&report.changes)? {
        return Ok(output(report, String::new(), ""));
    }

    if !is_signed_in {
        let login = LoginArguments {
            relay: relay.to_owned(),
            issuer: None,
            github_actions: None,
            use_proxy: arguments.use_proxy,
        };
        login::sign_in(&login).await?;
    }
    installation.record.apply()?;
    installation.settings.apply()?;

    report.conclude(doctor::results(agent.name(), diagnose(locations).await));
    Ok(output(report, String::new(), NEXT_STEP))
}

async fn connect(
    arguments: &ConnectArguments,
    locations: &Locations,
    Target {
        relay,
        client,
        config,
        service,
    }: Target,
    mut local: impl LocalRelay,
) -> Result<Outcome<ConnectReport>> {
    let agent = arguments.agent;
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

    let client = client.with_token(token.clone());
    let is_known = match client.status(agent).await {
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
        Hook::http(agent, &relay, &token)
    } else {
        Hook::command(agent, &program()?, &relay, Some(&token_file))?
            .through_proxy(arguments.use_proxy)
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

    let rules = match &config {
        Some(config) if !arguments.no_rules => local.plan_rules(config).await?,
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
    report
        .changes
        .extend(service.iter().filter_map(|change| described(change, None)));
    report.changes.extend(rules.map(without_diff));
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
        .chain(&service)
        .try_for_each(FileChange::apply)?;
    wait_for_caller(
        &client,
        agent,
        caller.as_ref().map(|(_, caller)| caller.name.as_str()),
    )
    .await?;
    local.activate_rules().await?;

    let checks = match &installation {
        Some(installation) => {
            installation.settings.apply()?;
            diagnose(locations).await
        }
        None => {
            let (_, checks) = check_relay(agent, &settings.hook).await;
            checks.into_iter().chain(version_notice(agent)).collect()
        }
    };
    report.conclude(doctor::results(agent.name(), checks));

    let kept = installation
        .and_then(|installation| installation.other_telemetry)
        .map(|setting| {
            format!(
                "Telemetry was left alone, because `{setting}` sends it elsewhere. To record \
                 model calls, forward it to the relay.\n"
            )
        });
    let next = caller.and_then(|(config, caller)| local.next_steps(config, &caller));
    let next = next.unwrap_or_else(|| NEXT_STEP.to_owned()) + service::offer(config.as_ref());
    Ok(output(report, kept.unwrap_or_default(), &next))
}

fn undo(arguments: &ConnectArguments, locations: &Locations) -> Result<Outcome<ConnectReport>> {
    let service = if arguments.service {
        service::removal()?
    } else {
        Vec::new()
    };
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
            .chain(&service)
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
        .chain(&service)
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
    /// Says why arguments that parse cannot be used.
    pub fn usage_error(&self) -> Option<&'static str> {
        match self.agent {
            Agent::Codex | Agent::GeminiCli if self.print => Some(
                "only claude-code has HTTP hooks. On the other machine, run `proofline-guard \
                 connect`",
            ),
            Agent::ClaudeCode | Agent::Codex | Agent::GeminiCli => None,
        }
    }

    fn wants_token(&self) -> bool {
        self.print || self.token_file.is_some() || self.name.is_some() || self.subject.is_some()
    }

    /// Returns the relay's URL, and its configuration unless others manage it.
    fn relay(&self, local: &impl LocalRelay) -> Result<(String, Option<RelayConfig>)> {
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
            None => local.find(given)?,
        };
        let url = match (given, &config) {
            (Some(url), _) => url.to_owned(),
            (None, Some(config)) => config
                .address()?
                .context("the relay serves other machines: give its URL with --relay")?,
            (None, None) => ADDRESS.to_owned(),
        };
        Ok((url, config))
    }

    fn caller(&self, tenant: String, token: Token) -> Result<NewCaller> {
        let home_name = || Some(home().ok()?.file_name()?.to_str()?.to_owned());
        let user = || {
            env::var("USER")
                .ok()
                .filter(|user| !user.is_empty())
                .or_else(home_name)
                .context("USER is not set: give --name and --person")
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
            "{subject:?}: give the id of one person as --person, in up to 200 bytes"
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
            eprint!("{}", listed(changes));
            let is_approved = self.yes || confirm()?;
            ensure!(is_approved, "nothing was changed");
        }
        Ok(!self.dry_run)
    }
}

/// Waits until the relay has read its changed configuration.
async fn wait_for_caller(relay: &RelayClient, agent: Agent, name: Option<&str>) -> Result<()> {
    let deadline = Instant::now() + RELOAD_TIMEOUT;
    loop {
        match relay.status(agent).await {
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

fn confirm() -> Result<bool> {
    ensure!(
        io::stdin().is_terminal(),
        "no terminal to ask on: give --yes to make these changes"
    );
    eprint!("Make these changes? [y/N] ");

    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Returns the program that hooks run.
fn program() -> Result<PathBuf> {
    find_program(&["proofline-guard", "proofline-relay"]).context(
        "hooks need the program proofline-guard or proofline-relay, which is neither beside this \
         one nor in PATH: install it",
    )
}

/// Looks beside this program, and then in PATH.
fn find_program(names: &[&str]) -> Option<PathBuf> {
    let own = env::current_exe().ok();
    let beside = own.as_ref().and_then(|own| own.parent()).map(PathBuf::from);
    let path = env::var_os("PATH").unwrap_or_default();

    let in_directory = |directory: PathBuf| {
        let file = move |name: &&str| directory.join(format!("{name}{}", env::consts::EXE_SUFFIX));
        names.iter().map(file)
    };
    let directories = beside.into_iter().chain(env::split_paths(&path));
    directories
        .flat_map(in_directory)
        .find(|program| program.is_file())
}
